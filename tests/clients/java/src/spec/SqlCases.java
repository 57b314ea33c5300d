package treaty.jdbc; // the classifier is private to its package

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import treaty.internal.Json;

/** Runs the shared SQL cases of clients/README.md, whose path is the argument. */
public final class SqlCases {
    private SqlCases() { }

    public static void main(String[] arguments) throws IOException {
        List<String> cases = new ArrayList<>();
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            if (line.startsWith("java: ")) {
                cases.set(cases.size() - 1, line.substring("java: ".length()));
            } else if (line.startsWith("scans: ")) {
                String[] parts = line.substring("scans: ".length()).split(" \\| ", 2);
                var scans = new SqlText(List.of((String) Json.parse(parts[1])), true, false).scans();
                if (!scans.name().equalsIgnoreCase(parts[0])) {
                    throw new AssertionError(line + ": got " + scans);
                }
            } else if (line.matches("\\w+ .*")) {
                cases.add(line);
            }
        }
        if (cases.isEmpty()) {
            throw new AssertionError("the file has no case");
        }
        for (String line : cases) {
            String[] parts = line.split(" \\| ", 2);
            var expected = new HashSet<>(List.of(parts[0].split(" ")));
            boolean backslashes = expected.remove("backslashes");
            Set<String> words = wordsOf(new SqlText(List.of((String) Json.parse(parts[1])), true, backslashes));
            if (!words.equals(expected)) {
                throw new AssertionError(line + ": got " + words);
            }
        }
        System.out.println("ok " + cases.size() + " shared SQL cases");
    }

    private static Set<String> wordsOf(SqlText text) {
        var words = new HashSet<>(List.of(text.kind().name().toLowerCase(Locale.ROOT)));
        var properties = Map.of("writes", text.writes(), "may_write", text.mayWrite(),
                "changes_rows", text.changesRows(), "states_write", text.statesWrite(), "fetches", text.fetches(),
                "chains", text.chains(), "lock=" + text.lock(), text.lock() != SqlText.Lock.NONE,
                "cursor_lock=" + text.cursorLock(), text.cursorLock() != SqlText.Lock.NONE);
        properties.forEach((word, holds) -> {
            if (holds && text.kind() != SqlText.Kind.ESCAPE) {
                words.add(word.toLowerCase(Locale.ROOT));
            }
        });
        return words;
    }
}
