package treaty.spring;

import java.lang.System.Logger.Level;
import java.time.Duration;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringApplicationRunListener;
import org.springframework.boot.SpringBootVersion;
import org.springframework.context.ConfigurableApplicationContext;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Scope;

/** Puts the thread that starts the application outside global transactions: Flyway, data.sql, runners and the like. */
class StartupListener implements SpringApplicationRunListener {
    private Context previous;

    /** Spring Boot 2 knows no other constructor, and must get as far as the check of its version. */
    StartupListener(SpringApplication application, String[] arguments) { }

    @Override
    public void contextPrepared(ConfigurableApplicationContext context) {
        String version = String.valueOf(SpringBootVersion.getVersion()); // old releases may not know theirs
        if (version.matches("null|([12]|3\\.[01])\\..*")) {
            throw new IllegalStateException("Treaty's starter needs Spring Boot 3.2 or later, not " + version
                    + "; on an older release, use Seata's client, which works with treatyd (docs/guides/seata.md)");
        }
        if ("false".equalsIgnoreCase(context.getEnvironment().getProperty("treaty.enabled"))) {
            Coordinator.LOG.log(Level.WARNING, "treaty.enabled is false, so @GlobalTransaction and @JoinsTransaction do"
                    + " nothing, and no global rollback undoes this service's writes");
        }
        if (Context.current().scope() == Scope.UNBOUND) {
            previous = Context.PUBLIC.bind();
        }
    }

    @Override
    public void ready(ConfigurableApplicationContext context, Duration timeTaken) {
        restore();
    }

    @Override
    public void failed(ConfigurableApplicationContext context, Throwable exception) {
        restore();
    }

    private void restore() {
        if (previous != null) {
            previous.bind();
        }
    }
}
