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
        var sent = new StringBuilder();
        for (String sql : parts.stream().skip(1).filter(part -> !part.startsWith("+")).toList()) {
            var text = new SqlText(List.of(sql), true, false);
            String own = savepoints.prepare(text.kind(), text.savepoint());
            sent.append(own == null ? "" : " | +" + own).append(" | ").append(sql);
            savepoints.note(text.kind(), text.savepoint());
        }
        assertEquals(line, Objects.requireNonNullElse(savepoints.rewind(), "nothing") + sent);
    }
}
