package treaty.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import treaty.internal.Json;

/** Runs clients/sql_cases.txt against the classifier. */
final class SqlCasesTest {
    @TestFactory
    Stream<DynamicTest> theClassifierAgreesWithTheSharedCases() throws IOException {
        List<String> cases = Files.readAllLines(Path.of("../../sql_cases.txt")).stream()
                .filter(line -> line.matches("(\\w+|scans:) .*")).toList();
        assertFalse(cases.isEmpty());
        return DynamicTest.stream(cases.stream(), line -> line, SqlCasesTest::check);
    }

    private static void check(String line) {
        String[] parts = line.split(" \\| ", 2);
        var expected = new HashSet<>(List.of(parts[0].split(" ")));
        boolean backslashes = expected.remove("backslashes");
        var text = new SqlText(List.of((String) Json.parse(parts[1])), true, backslashes);
        Set<String> scans = Set.of("scans:", text.scans().name().toLowerCase(Locale.ROOT));
        assertEquals(expected, line.startsWith("scans:") ? scans : wordsOf(text), line);
    }

    private static Set<String> wordsOf(SqlText text) {
        var words = new HashSet<>(List.of(text.kind().name().toLowerCase(Locale.ROOT)));
        var properties = Map.of("writes", text.writes(), "may_write", text.mayWrite(),
                "changes_rows", text.changesRows(), "states_write", text.statesWrite(), "fetches", text.fetches(),
                "chains", text.chains(), "lock=" + text.lock(), text.lock() != SqlText.Lock.NONE,
                "cursor_lock=" + text.cursorLock(), text.cursorLock() != SqlText.Lock.NONE,
                "locks_table", text.locksTable(), "nowait", text.nowait());
        properties.forEach((word, holds) -> {
            if (holds && text.kind() != SqlText.Kind.ESCAPE) {
                words.add(word.toLowerCase(Locale.ROOT));
            }
        });
        return words;
    }
}
