package treaty.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.sql.SQLException;
import java.util.List;
import java.util.StringJoiner;
import org.junit.jupiter.api.Test;
import org.postgresql.core.Parser;

/** The cache of compiled probes against the rules in clients/README.md, and their texts against pgJDBC's parser. */
final class CompiledProbesTest {
    private static final long SECOND_NS = 1_000_000_000;

    private final ProbeCache cache = new ProbeCache();

    private ProbeCache.Entry entryOf(String sql) {
        return cache.entryOf(new ProbeCache.Key("url", "role", sql, ""));
    }

    /** Uses a text at these times, and lists when each use's probe was compiled. */
    private String useAt(int... seconds) throws SQLException {
        var times = new StringJoiner(" ");
        for (int now : seconds) {
            var probe = entryOf("text").use(() -> new ProbeCache.Probe("" + now, false, "", "", null), now * SECOND_NS);
            times.add(probe == null ? "none" : probe.json());
        }
        return times.toString();
    }

    @Test
    void theCacheKeepsTheThousandMostRecentlyUsedTexts() {
        var hot = entryOf("hot");
        var cold = entryOf("cold");
        for (int n = 0; n < 998; n++) {
            entryOf("text " + n);
        }
        assertSame(hot, entryOf("hot"));
        entryOf("one more");
        assertNotSame(cold, entryOf("cold"));
        assertSame(hot, entryOf("hot"));
    }

    @Test
    void aTextIsCompiledAtItsThirdUseAfterAMinuteAndAfterAPause() throws SQLException {
        assertEquals("none none -1 -1 59", useAt(-3, -2, -1, 58, 59));
        for (String answer : List.of("found", "found", "clear", "found", "found")) {
            assertEquals(answer.equals("clear"), entryOf("text").note(answer, 60 * SECOND_NS));
        }
        assertEquals("59", useAt(60));
        entryOf("text").note("found", 60 * SECOND_NS);
        assertEquals("none 65", useAt(64, 65));
        entryOf("text").note("outdated", 70 * SECOND_NS);
        assertEquals("none", useAt(74));
        entryOf("text").use(() -> null, 75 * SECOND_NS);
        assertEquals("none 80", useAt(79, 80));
    }

    @Test
    void aGateThatIsShutThreeTimesInARowPauses() throws SQLException {
        var entry = entryOf("text");
        var probe = new ProbeCache.Probe("", true, "", "", new ProbeCache.Gate("", true, true, false, ""));
        for (int use = 0; use < 3; use++) {
            assertNull(entry.gated(0));
            entry.use(() -> probe, 0);
        }
        for (boolean passed : List.of(false, false, true, false, false, false)) {
            assertSame(probe, entry.gated(0));
            entry.noteGate(passed, 0);
        }
        assertNull(entry.gated(4 * SECOND_NS));
        assertSame(probe, entry.gated(5 * SECOND_NS));
        assertNull(entry.gated(60 * SECOND_NS));
    }

    @Test
    void theDriverTurnsAGatedTextBackIntoTheServers() throws SQLException {
        String sql = "UPDATE t SET a = $1 WHERE j ? '$2 ?' AND b = $2 /* $3 */ AND f($2, $1) RETURNING a$3, $3";
        assertEquals(sql, Parser.parseJdbcSql(ReadProbe.driverText(sql), true, true, true, false, true).get(0).nativeSql);
    }

    @Test
    void placeholdersAreNumberedAsTheDriverDoes() throws SQLException {
        for (String sql : List.of("SELECT ?,?::int", "SELECT j ?? ?, j ??| ?, j???", "SELECT '?''{?', \"?\", ?",
                "SELECT $$?$$, $a$ $$ ? $a$, a$b, ?", "SELECT /* ? /* ? */ ? */ ? -- ?\n, ?", "SELECT E'\\'?', ?",
                "SELECT '\\', ? -- ', ?")) {
            for (boolean standard : List.of(true, false)) {
                assertEquals(Parser.parseJdbcSql(sql, standard, true, true, false, true).get(0).nativeSql,
                        ReadProbe.serverText(sql, true, !standard));
            }
        }
        assertEquals("SELECT j ? 'a'", ReadProbe.serverText("SELECT j ? 'a'", false, false));
        assertNull(ReadProbe.serverText("SELECT j ?? 'a'", false, false));
        assertNull(ReadProbe.serverText("SELECT {fn lcase(?)}", true, false));
    }
}
