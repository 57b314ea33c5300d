package treaty.jdbc;

import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import treaty.jdbc.SqlText.Kind;

/** The savepoints of a local transaction on PostgreSQL, by their quoted names. A null name is unknown. */
final class Savepoints {
    private static final String PADDING = "(?:[\\s;]|--[^\\n\\r]*+|/\\*[^*]*+\\*/)*+";
    /** Matches only a name that the server neither shortens nor folds by its locale. */
    private static final Pattern NAME = Pattern.compile("(?i)" + PADDING
            + "(?:SAVEPOINT|(?:RELEASE|ROLLBACK(?:\\s+\\w+)?\\s+TO)(?:\\s+SAVEPOINT)?)\\s+"
            + "(\"[ !#-~]{1,63}\"|[a-z_][\\w$]{0,62})" + PADDING);

    private final List<String> names = new ArrayList<>();
    private boolean unknown;

    static String nameIn(String sql) {
        Matcher match = NAME.matcher(sql);
        String name = match.matches() ? match.group(1) : null;
        return name == null || name.startsWith("\"") ? name : '"' + name.toLowerCase(Locale.ROOT) + '"';
    }

    /** Call it before the savepoint is released. */
    static String nameOf(Savepoint savepoint) {
        try {
            return savepoint == null ? null : nameIn("SAVEPOINT \"" + savepoint.getSavepointName() + '"');
        } catch (SQLException unnamed) {
            try {
                return "\"jdbc_savepoint_" + savepoint.getSavepointId() + '"'; // as pgJDBC's PSQLSavepoint has it
            } catch (SQLException released) {
                return null;
            }
        }
    }

    void clear() {
        names.clear();
        unknown = false;
    }

    void loseTrack() {
        unknown = true;
    }

    /** Follows a statement that has succeeded. */
    void note(Kind kind, String name) {
        if (!kind.namesSavepoint() && kind != Kind.ESCAPE) {
            return;
        }
        int index = kind == Kind.SAVEPOINT ? names.size() : names.lastIndexOf(name);
        unknown |= name == null || index < 0;
        if (!unknown) {
            names.subList(index, names.size()).clear();
            if (kind != Kind.RELEASE) {
                names.add(name);
            }
        }
    }

    /** Returns what takes an aborted transaction back to where it has already fallen, or null if that is unknown. */
    String rewind() {
        return unknown ? null : names.isEmpty() ? "ROLLBACK AND CHAIN" : "ROLLBACK TO " + names.getLast();
    }
}
