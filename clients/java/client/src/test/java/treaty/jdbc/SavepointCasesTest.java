package treaty.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

/** Runs clients/savepoint_cases.txt against a direct session's list of savepoints. */
final class SavepointCasesTest {
    @TestFactory
    Stream<DynamicTest> theSavepointsAgreeWithTheSharedCases() throws IOException {
        List<String> cases = Files.readAllLines(Path.of("../../savepoint_cases.txt")).stream()
                .filter(line -> line.matches("\\w.*")).toList();
        assertFalse(cases.isEmpty());
        return DynamicTest.stream(cases.stream(), line -> line, SavepointCasesTest::check);
    }

    private static void check(String line) {
        List<String> parts = List.of(line.split(" \\| "));
        var savepoints = new Savepoints();
        for (String sql : parts.subList(1, parts.size())) {
            var text = new SqlText(List.of(sql), true, false);
            savepoints.note(text.kind(), text.savepoint());
        }
        assertEquals(parts.get(0), Objects.requireNonNullElse(savepoints.rewind(), "nothing"), line);
    }
}
