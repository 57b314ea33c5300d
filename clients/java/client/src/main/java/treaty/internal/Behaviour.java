package treaty.internal;

/** The rows of the table in docs/operate/older-releases.md, each with the first level that has it. */
public enum Behaviour {
    REFRESHES_LOADED_ENTITIES(Compat.V0_9),
    WRAPS_DRIVER_ERRORS(Compat.V0_9),
    FAILS_OPEN_TEST_TRANSACTIONS(Compat.V0_9),
    RELIES_ON_DETECTOR(Compat.V0_9),
    KEEPS_ROW_LOCKS(Compat.V0_9),
    INHERITS_WAITING_READS(Compat.V0_9),
    HANDS_OVER_DECLINES(Compat.V0_8),
    REFUSES_UNJOINED_READS(Compat.V0_8),
    FAILS_SWALLOWED_CONFLICTS(Compat.V0_8),
    REFUSES_PARTICIPANT_WRITES(Compat.V0_8),
    FAILS_FALSE_RESULTS(Compat.V0_8),
    REFUSES_UNLISTED_NAMES(Compat.V0_8),
    STARTS_LISTENERS_OUTSIDE(Compat.V0_8),
    WIDENS_BATCHES_AFTER_CALLS(Compat.V0_8),
    ASKS_FOR_RECEIPTS(Compat.V0_7),
    REFUSES_UNJOINED_WRITES(Compat.V0_7),
    REFUSES_INDEPENDENT_CALLS(Compat.V0_7),
    REFUSES_WRITES_BESIDE_BARRIER(Compat.V0_7),
    REFUSES_UNBOUND_CALLS(Compat.V0_7),
    FAILS_HANDLED_PARTICIPANT_CALLS(Compat.V0_7),
    DEFERS_SYNCHRONIZATIONS(Compat.V0_7),
    ROLLS_BACK_ERROR_STATUSES(Compat.V0_7),
    RETRIES_TRY_CONFLICTS(Compat.V0_7),
    QUEUES_FOR_ROWS(Compat.V0_6),
    FAILS_DROPPED_WORK(Compat.V0_6),
    JOINS_TRACES(Compat.V0_6),
    BEGINS_INSIDE_RETRIES(Compat.V0_6),
    JOINS_CIRCUIT_BREAKERS(Compat.V0_6),
    REFUSES_DEFERRED_WORK(Compat.V0_6),
    ROLLS_BACK_HANDLED_ERRORS(Compat.V0_6),
    REFUSES_EARLY_LISTENERS(Compat.V0_6),
    RESETS_LOADED_ENTITIES(Compat.V0_6);

    private final Compat since;

    Behaviour(Compat since) {
        this.since = since;
    }

    public Compat since() {
        return since;
    }
}
