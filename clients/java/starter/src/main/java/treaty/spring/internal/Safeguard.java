package treaty.spring.internal;

import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import treaty.internal.Behaviour;
import treaty.internal.Compat;
import treaty.internal.Coordinator;

/** A behaviour that its own property turns on or off. Without the property, its level turns it on; a lower one warns. */
public final class Safeguard {
    public static final String INSIDE_RETRIES = "treaty.inside-retries";
    public static final String CIRCUIT_BREAKERS = "treaty.join-circuit-breakers";
    public static final String REFUSE_DEFERRED = "treaty.refuse-deferred";
    public static final String ROLL_BACK_HANDLED = "treaty.roll-back-handled";
    private static final Map<String, Behaviour> BEHAVIOURS = Map.of(
            INSIDE_RETRIES, Behaviour.BEGINS_INSIDE_RETRIES,
            CIRCUIT_BREAKERS, Behaviour.JOINS_CIRCUIT_BREAKERS,
            REFUSE_DEFERRED, Behaviour.REFUSES_DEFERRED_WORK,
            ROLL_BACK_HANDLED, Behaviour.ROLLS_BACK_HANDLED_ERRORS);

    private final String property;
    private final boolean on;
    private final boolean chosen;
    private final Set<String> warned = ConcurrentHashMap.newKeySet();

    public Safeguard(Environment environment, String property) {
        Boolean own = Binder.get(environment).bind(property, Boolean.class).orElse(null);
        this.property = property;
        this.chosen = own != null;
        this.on = chosen ? own : Levels.of(environment).has(BEHAVIOURS.get(property));
    }

    public boolean isOn() {
        return on;
    }

    /** Returns whether the safeguard is on. If it is off by default, this logs the hazard once. */
    public boolean covers(String hazard) {
        if (!on && !chosen && warned.add(hazard)) {
            Coordinator.LOG.log(Level.WARNING, hazard + "; set treaty.compat=" + Compat.ADVISED
                    + " or " + property + "=true");
        }
        return on;
    }
}
