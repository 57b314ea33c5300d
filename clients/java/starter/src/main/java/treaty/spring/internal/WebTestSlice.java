package treaty.spring.internal;

import java.util.List;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.AnnotatedBeanDefinitionReader;
import org.springframework.context.annotation.Bean;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import treaty.Once;
import treaty.spring.TreatyAutoConfiguration;

/** Gives Treaty's beans to a WebMvcTest in the test mode. Any other WebMvcTest has none, and so needs no coordinator. */
public final class WebTestSlice implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        MergedAnnotations all = MergedAnnotations.search(MergedAnnotations.SearchStrategy.TYPE_HIERARCHY)
                .withEnclosingClasses(TestContextAnnotationUtils::searchEnclosingClass).from(test);
        // By name, because JUnit may be absent, and Spring Boot 4 has moved WebMvcTest.
        boolean isSlice = all.stream().anyMatch(each -> each.getType().getSimpleName().equals("WebMvcTest"));
        boolean isInMode = all.stream("org.junit.jupiter.api.extension.ExtendWith")
                .anyMatch(each -> List.of(each.getStringArray("value")).contains("treaty.junit.WithoutCoordinator"));
        return isSlice && isInMode ? new Customizer() : null;
    }

    /** Is part of the key under which Spring caches the context, so all instances are equal. */
    private record Customizer() implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            new AnnotatedBeanDefinitionReader((BeanDefinitionRegistry) context.getBeanFactory()).register(Beans.class);
        }
    }

    @ImportAutoConfiguration(TreatyAutoConfiguration.class)
    static class Beans {
        /** The slice has no DataSource, and in the test mode Once uses none. */
        @Bean
        @ConditionalOnMissingBean
        Once treatyOnceWithoutDatabase() {
            return new Once(new DelegatingDataSource());
        }
    }
}
