package treaty.spring;

import java.lang.System.Logger.Level;
import java.time.Duration;
import org.springframework.boot.SpringApplicationRunListener;
import org.springframework.context.ConfigurableApplicationContext;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Scope;

/** Puts the thread that starts the application outside global transactions: Flyway, data.sql, runners and the like. */
class StartupListener implements SpringApplicationRunListener {
    private Context previous;

    @Override
    public void contextPrepared(ConfigurableApplicationContext context) {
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
