package treaty.jdbc;

import java.sql.SQLException;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import treaty.Computation;

/** Keeps the compiled probes of one pool, for all its threads. clients/README.md has the rules. */
final class ProbeCache {
    private static final int ENTRIES_MAX = 1000;
    private static final int USES_MIN = 3;
    private static final int FINDS_MAX = 3;
    private static final long LIFE_NS = TimeUnit.MINUTES.toNanos(1);
    private static final long PAUSE_NS = TimeUnit.SECONDS.toNanos(5);

    /** The least recently used one is first. */
    private final Map<Key, Entry> entries = new LinkedHashMap<>(16, 0.75f, true);

    /** The signature is that of {@link Parameters}. */
    record Key(String url, String role, String sql, String signature) { }

    /** A result of compile_text(), with the queries that call before_text() and after_text(), and its gate or null. */
    record Probe(String json, boolean plain, String before, String after, Gate gate) { }

    /** The gated text as the driver takes it, and the query that calls after_gate(). */
    record Gate(String sql, boolean reads, boolean hasRows, boolean byKey, String after) { }

    synchronized Entry entryOf(Key key) {
        Entry entry = entries.computeIfAbsent(key, absent -> new Entry());
        if (entries.size() > ENTRIES_MAX) {
            entries.remove(entries.keySet().iterator().next());
        }
        return entry;
    }

    /** The state of one key. Its monitor is never held during a query. */
    static final class Entry {
        private int uses;
        private int findsInRow;
        private long compileAtNs;
        private Probe probe;
        private boolean isByKey;
        private Long askAtNs;
        private int shutInRow;
        private long gateAtNs;

        /** Returns the probe if it has a gate to try now, and is not due to be compiled. Otherwise null. */
        synchronized Probe gated(long nowNs) {
            return probe != null && probe.gate() != null && nowNs - compileAtNs < 0
                    && (shutInRow < FINDS_MAX || nowNs - gateAtNs >= 0) ? probe : null;
        }

        /** A gate that is often shut only costs time, so it pauses. */
        synchronized void noteGate(boolean passed, long nowNs) {
            findsInRow = passed ? 0 : findsInRow;
            shutInRow = passed ? 0 : Math.min(shutInRow + 1, FINDS_MAX);
            gateAtNs = nowNs + PAUSE_NS;
        }

        /** Counts a use by outside code, and returns whether the text is a write by key. It asks from the second use on. */
        boolean isByKey(Computation<Boolean, SQLException> ask, long nowNs) throws SQLException {
            synchronized (this) {
                if (askAtNs == null || nowNs - askAtNs < 0) {
                    askAtNs = askAtNs == null ? Long.valueOf(nowNs) : askAtNs;
                    return isByKey;
                }
                askAtNs = nowNs + LIFE_NS;
            }
            boolean answer = ask.call();
            synchronized (this) {
                isByKey = answer;
            }
            return answer;
        }

        /** Counts a use, compiles the probe if that is due, and returns it or null. */
        Probe use(Computation<Probe, SQLException> compile, long nowNs) throws SQLException {
            synchronized (this) {
                if (uses < USES_MIN) {
                    uses++;
                    compileAtNs = nowNs;
                }
                if (uses < USES_MIN || nowNs - compileAtNs < 0) {
                    return probe;
                }
                compileAtNs = nowNs + PAUSE_NS; // other threads do not compile meanwhile
            }
            Probe compiled = compile.call();
            synchronized (this) {
                probe = compiled;
                compileAtNs = nowNs + (compiled == null ? PAUSE_NS : LIFE_NS);
            }
            return compiled;
        }

        /** Records the answer of before_text() or after_text(), and returns whether it is "clear". */
        synchronized boolean note(String answer, long nowNs) {
            if ("clear".equals(answer)) {
                findsInRow = 0;
                return true;
            } else if (!"found".equals(answer) || ++findsInRow == FINDS_MAX) {
                findsInRow = 0;
                probe = null;
                compileAtNs = nowNs + PAUSE_NS;
            }
            return false;
        }
    }
}
