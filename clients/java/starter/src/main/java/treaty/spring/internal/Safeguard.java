package treaty.spring.internal;

import java.lang.System.Logger.Level;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import treaty.internal.Compat;
import treaty.internal.Coordinator;

/** A behaviour that its own property turns on or off. Without the property, compat 0.6 turns it on, and 0.5 warns. */
public final class Safeguard {
    public static final String INSIDE_RETRIES = "treaty.inside-retries";
    public static final String CIRCUIT_BREAKERS = "treaty.join-circuit-breakers";
    public static final String REFUSE_DEFERRED = "treaty.refuse-deferred";
    public static final String ROLL_BACK_HANDLED = "treaty.roll-back-handled";

    private final String property;
    private final boolean on;
    private final boolean chosen;
    private final Set<String> warned = ConcurrentHashMap.newKeySet();

    public Safeguard(Environment environment, String property) {
        Boolean own = Binder.get(environment).bind(property, Boolean.class).orElse(null);
        this.property = property;
        this.chosen = own != null;
        this.on = chosen ? own : Compat.lenient(environment.getProperty("treaty.compat")) != Compat.V0_5;
    }

    public boolean isOn() {
        return on;
    }

    /** Returns whether the safeguard is on. If it is off by default, this logs the hazard once. */
    public boolean covers(String hazard) {
        if (!on && !chosen && warned.add(hazard)) {
            Coordinator.LOG.log(Level.WARNING, hazard + "; set treaty.compat=0.6 or " + property + "=true");
        }
        return on;
    }
}
