package treaty.jdbc;

import java.sql.SQLException;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import treaty.Computation;

/** Keeps the names of one database's routines by which a SELECT may write or lock rows, for all threads of a pool. */
final class WritingRoutines {
    private static final long LIFE_NS = TimeUnit.MINUTES.toNanos(1);
    private static final Pattern CALL =
            Pattern.compile("(?:\"([^\"]{1,63})\"|(?<![\\w$\\P{ASCII}])([\\w$\\P{ASCII}]++))\\s*+\\(");

    private volatile Answer answer;

    private record Answer(Set<String> names, long askedNs) { }

    /** Returns whether such a name precedes a parenthesis in the text. `ask` calls writing_routines(). */
    boolean isCalledIn(String sql, Computation<String, SQLException> ask) throws SQLException {
        Answer known = answer;
        if (known == null || System.nanoTime() - known.askedNs() > LIFE_NS) {
            known = new Answer(Pattern.compile(" ").splitAsStream(ask.call()).filter(name -> !name.isEmpty())
                    .collect(Collectors.toSet()), System.nanoTime());
            answer = known;
        }
        return !known.names().isEmpty() && CALL.matcher(sql).results()
                .map(call -> call.group(call.group(1) == null ? 2 : 1).toLowerCase(Locale.ROOT))
                .anyMatch(known.names()::contains);
    }
}
