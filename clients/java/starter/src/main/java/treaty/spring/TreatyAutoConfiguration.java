package treaty.spring;

import static treaty.spring.TreatyProperties.path;

import jakarta.persistence.EntityManagerFactory;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.aop.Advisor;
import org.springframework.aop.config.AopConfigUtils;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.util.ClassUtils;
import org.springframework.web.servlet.handler.MappedInterceptor;
import treaty.Barrier;
import treaty.Once;
import treaty.Treaty;
import treaty.internal.Tls;
import treaty.spring.internal.AdvicePostProcessor;
import treaty.spring.internal.AnnotationAdvice;
import treaty.spring.internal.BulkheadPostProcessor;
import treaty.spring.internal.CircuitBreakerPostProcessor;
import treaty.spring.internal.DefaultClient;
import treaty.spring.internal.DisconnectResolver;
import treaty.spring.internal.HealthRegistrar;
import treaty.spring.internal.ListenerAdvisor;
import treaty.spring.internal.ScheduledJobs;
import treaty.spring.internal.Synchronizations;
import treaty.spring.internal.ThreadSetup;
import treaty.spring.internal.UnlistedNames;
import treaty.spring.internal.jpa.HibernateNames;
import treaty.spring.internal.jpa.RequestSessions;

/** Configures the client, the annotations, and the hooks for DataSources, executors, routes and HTTP clients. */
@AutoConfiguration
@ConditionalOnProperty(name = "treaty.enabled", matchIfMissing = true)
@EnableConfigurationProperties(TreatyProperties.class)
@Import({TreatyAutoConfiguration.AutoProxy.class, HttpServiceGroups.class, HealthRegistrar.class})
public class TreatyAutoConfiguration {
    TreatyAutoConfiguration() { }

    @Bean
    @ConditionalOnMissingBean
    Treaty treaty(TreatyProperties properties, Environment environment, ListableBeanFactory beans) {
        List<String> urls = properties.coordinatorUrl();
        if (urls == null || urls.isEmpty()) {
            urls = List.of(environment.getProperty("TREATY_SERVER", String[].class, new String[0]));
        }
        return Treaty.builder().coordinatorUrl(String.join(",", urls))
                .token(properties.token() == null || properties.token().isEmpty() ? null : properties.token())
                .tokenFile(path(properties.tokenFile()))
                .tls(Tls.context(path(properties.caFile()), path(properties.cert()), path(properties.key())))
                .retryTime(properties.retryTime()).outside(properties.outside())
                .noReceipts(Binder.get(environment).bind("treaty.no-receipts", Bindable.listOf(String.class)).orElse(null))
                .declines(declines(environment)).application(environment.getProperty("spring.application.name"))
                .json(new JacksonMapper(beans)).framework(new SpringFramework()).build();
    }

    private static List<Class<? extends Exception>> declines(Environment environment) {
        List<Class<? extends Exception>> types = new ArrayList<>();
        for (String name : Binder.get(environment).bind("treaty.declines", Bindable.listOf(String.class)).orElse(List.of())) {
            try {
                types.add(ClassUtils.forName(name, ClassUtils.getDefaultClassLoader()).asSubclass(Exception.class));
            } catch (ClassNotFoundException | ClassCastException e) {
                throw new IllegalArgumentException("treaty.declines lists " + name + ", which is no exception class of"
                        + " this application; give its qualified name", e);
            }
        }
        return types;
    }

    /** Is lazy, like Once, because an application may have no single DataSource. */
    @Bean
    @Lazy
    @ConditionalOnMissingBean
    Barrier treatyBarrier(Treaty treaty, TreatyProperties properties, DataSource dataSource,
            PlatformTransactionManager manager) {
        return new Barrier(new SpringTransactions(manager, dataSource), treaty.json(), properties.barrierTable());
    }

    @Bean
    @Lazy
    @ConditionalOnMissingBean
    Once treatyOnce(DataSource dataSource) {
        return new Once(dataSource);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static Advisor treatyAdvisor(ObjectProvider<Treaty> treaty, Environment environment) {
        return new AnnotationAdvice(treaty, environment).advisor();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static Advisor treatyListenerAdvisor() {
        return new ListenerAdvisor();
    }

    @Bean
    static ScheduledJobs treatyScheduledJobs() {
        return new ScheduledJobs();
    }

    @Bean
    static AdvicePostProcessor treatyAdviceOrder(ListableBeanFactory beans, Environment environment) {
        return new AdvicePostProcessor(beans, environment);
    }

    @Bean
    static ThreadSetup treatyThreadSetup(Environment environment) {
        return new ThreadSetup(environment);
    }

    @Bean
    static DataSourcePostProcessor treatyDataSources(ObjectProvider<Treaty> treaty, Environment environment,
            ListableBeanFactory beans) {
        return new DataSourcePostProcessor(treaty, environment, beans);
    }

    @Bean
    static DefaultClient treatyDefaultClient() {
        return new DefaultClient();
    }

    @Bean
    static Synchronizations treatySynchronizations(Environment environment) {
        return new Synchronizations(environment);
    }

    @Bean
    static ExecutorPostProcessor treatyExecutors() {
        return new ExecutorPostProcessor();
    }

    @Bean
    static GlobalEventListenerFactory treatyEventListenerFactory(Environment environment) {
        return new GlobalEventListenerFactory(environment);
    }

    @Bean
    VersionCheck treatyVersionCheck(ListableBeanFactory beans, TreatyProperties properties) {
        return new VersionCheck(beans, properties);
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = {"org.hibernate.Session", "org.springframework.orm.jpa.EntityManagerHolder"})
    static class HibernateLoads {
        @Bean
        static SmartInitializingSingleton treatyHibernateLoads(ObjectProvider<EntityManagerFactory> factories) {
            return () -> {
                if (HibernateNames.missing(HibernateLoads.class.getClassLoader()).isEmpty()) {
                    factories.forEach(RequestSessions::listenTo);
                }
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.web.client.RestClient")
    static class RestClients {
        @Bean
        static RestClientPostProcessor treatyRestClients(Environment environment) {
            return new RestClientPostProcessor(new OutgoingCalls(environment));
        }

        @Bean
        TreatyInterceptor treatyInterceptor(Environment environment) {
            return new TreatyInterceptor(new OutgoingCalls(environment));
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.web.reactive.function.client.WebClient")
    static class WebClients {
        @Bean
        static WebClientPostProcessor treatyWebClients(Environment environment) {
            return new WebClientPostProcessor(new OutgoingCalls(environment));
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "feign.Capability")
    static class FeignClients {
        @Bean
        TreatyCapability treatyCapability(Environment environment) {
            return new TreatyCapability(new OutgoingCalls(environment));
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.cloud.client.loadbalancer.LoadBalancerLifecycle")
    static class LoadBalancers {
        @Bean
        UnlistedNames treatyUnlistedNames(Environment environment) {
            return new UnlistedNames(new OutgoingCalls(environment)::isListed);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory")
    static class CircuitBreakers {
        @Bean
        static CircuitBreakerPostProcessor treatyCircuitBreakers(Environment environment) {
            return new CircuitBreakerPostProcessor(environment);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = {"io.github.resilience4j.bulkhead.ThreadPoolBulkheadRegistry",
        "io.github.resilience4j.core.ContextPropagator"})
    static class Bulkheads {
        @Bean
        static BulkheadPostProcessor treatyBulkheads(Environment environment) {
            return new BulkheadPostProcessor(environment);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
    @ConditionalOnClass(name = "org.springframework.web.servlet.DispatcherServlet")
    static class Routes {
        @Bean
        RequestFilter treatyFilter() {
            return new RequestFilter();
        }

        @Bean
        ResultAdvice treatyResultAdvice() {
            return new ResultAdvice();
        }

        @Bean
        DisconnectResolver treatyDisconnectResolver() {
            return new DisconnectResolver();
        }

        @Bean
        HandledErrors treatyHandledErrors(ObjectProvider<Treaty> treaty, Environment environment) {
            return new HandledErrors(treaty, environment);
        }

        @Bean
        JoiningInterceptor treatyJoiningInterceptor(ObjectProvider<Once> once) {
            return new JoiningInterceptor(once);
        }

        @Bean
        MappedInterceptor treatyFallbackInterceptor(JoiningInterceptor interceptor) {
            return interceptor.fallback();
        }
    }

    /** The annotations must work even with spring.aop.auto=false. */
    static class AutoProxy implements ImportBeanDefinitionRegistrar {
        @Override
        public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
            AopConfigUtils.registerAutoProxyCreatorIfNecessary(registry);
        }
    }
}
