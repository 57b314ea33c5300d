package treaty.internal;

/** The release whose behaviour a program gets, in ascending order. */
public enum Compat {
    V0_5, V0_6;

    /**
     * Parses the option or TREATY_COMPAT; null is 0.5 in every release. Java's package began with 0.5, so the older
     * values, which services in other languages may need in a shared environment, mean 0.5 too.
     */
    public static Compat parse(String value) {
        return switch (value == null ? "0.5" : value) {
            case "0.3", "0.4", "0.5" -> V0_5;
            case "0.6" -> V0_6;
            default -> throw new IllegalArgumentException(
                    "compat (TREATY_COMPAT) must be 0.3, 0.4, 0.5 or 0.6, not \"" + value + "\"");
        };
    }
}
