package treaty.internal;

import java.lang.System.Logger.Level;

/** The release whose behaviour a program gets, in ascending order. */
public enum Compat {
    V0_5, V0_6, V0_7, V0_8, V0_9;

    /** The newest that has behaviours of its own. */
    public static final Compat NEWEST = V0_9;
    /** Follows the setting's name in each hint. */
    public static final String ADVISED = NEWEST + " (see docs/operate/upgrade.md)";

    public boolean has(Behaviour behaviour) {
        return compareTo(behaviour.since()) >= 0;
    }

    /** Returns the value of TREATY_COMPAT for the level. */
    @Override
    public String toString() {
        return name().substring(1).replace('_', '.');
    }

    /**
     * Returns the level of the option, or else of TREATY_COMPAT, or null if neither names one. An unknown value of the
     * variable is ignored, as in 0.5.0, also when Spring has passed it on as the option.
     */
    public static Compat select(String option, String variable) {
        if (option != null && !option.isEmpty() && !option.equals(variable)) {
            return parse(option);
        }
        try {
            return variable == null ? null : parse(variable);
        } catch (IllegalArgumentException e) {
            Coordinator.LOG.log(Level.WARNING, e.getMessage() + ", so " + unnamed() + " applies");
            return null;
        }
    }

    /** Takes an unknown value for none, and leaves the complaint to {@link #select}. */
    public static Compat lenient(String value) {
        try {
            return value == null ? unnamed() : parse(value);
        } catch (IllegalArgumentException e) {
            return unnamed();
        }
    }

    /** Returns the level of code that names none. Both values hold in every release. */
    public static Compat unnamed() {
        return Address.impliesLevel() || TestMode.impliesLevel() ? V0_9 : V0_5;
    }

    /**
     * Java's package began with 0.5, so the older
     * values, which services in other languages may need in a shared environment, mean 0.5 too.
     */
    private static Compat parse(String value) {
        return switch (value) {
            case "0.3", "0.4", "0.5" -> V0_5;
            case "0.6" -> V0_6;
            case "0.7" -> V0_7;
            case "0.8" -> V0_8;
            case "0.9" -> V0_9;
            default -> throw new IllegalArgumentException(
                    "compat (TREATY_COMPAT) must be 0.3, 0.4, 0.5, 0.6, 0.7, 0.8 or 0.9, not \"" + value + "\"");
        };
    }
}
