package treaty.spring.internal;

import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;

/** A behaviour that is on unless its property turns it off. */
public enum Safeguard {
    INSIDE_RETRIES("treaty.inside-retries"),
    CIRCUIT_BREAKERS("treaty.join-circuit-breakers"),
    REFUSE_DEFERRED("treaty.refuse-deferred"),
    ROLL_BACK_HANDLED("treaty.roll-back-handled");

    private final String property;

    Safeguard(String property) {
        this.property = property;
    }

    public boolean isOn(Environment environment) {
        return Binder.get(environment).bind(property, Boolean.class).orElse(true);
    }
}
