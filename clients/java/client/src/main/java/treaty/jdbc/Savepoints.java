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
    static final String RELEASE_OWN = "RELEASE treaty_rewind";
    private static final String PADDING = "(?:[\\s;]|--[^\\n\\r]*+|/\\*[^*]*+\\*/)*+";
    /** Matches only a name that the server neither shortens nor folds by its locale. */
    private static final Pattern NAME = Pattern.compile("(?i)" + PADDING
            + "(?:SAVEPOINT|(?:RELEASE|ROLLBACK(?:\\s+\\w+)?\\s+TO)(?:\\s+SAVEPOINT)?)\\s+"
            + "(\"[ !#-~]{1,63}\"|[a-z_][\\w$]{0,62})" + PADDING);

    /** Of the innermost savepoints, as far as they are known. */
    private final List<String> names = new ArrayList<>();
    /** There may be further savepoints around those names. */
    private boolean hasUnknown;
    /** The session's treaty_rewind lies between the unknown savepoints and the known ones. */
    private boolean hasOwn;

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
        hasUnknown = false;
        hasOwn = false;
    }

    void loseTrack() {
        clear();
        hasUnknown = true;
    }

    /**
     * Returns the command that must precede a statement, so that its error can be rewound, or null. If that command
     * fails, call {@link #loseTrack}.
     */
    String prepare(Kind kind, String name) {
        if (!names.isEmpty() || !hasUnknown) {
            return null;
        } else if (kind == Kind.QUERY && !hasOwn) {
            hasOwn = true;
            return "SAVEPOINT treaty_rewind";
        } else if (kind == Kind.SAVEPOINT && hasOwn && name == null) { // else a loop would nest ever deeper
            hasOwn = false;
            return RELEASE_OWN;
        }
        return null;
    }

    /** Returns whether treaty_rewind is the innermost savepoint. */
    boolean isInOwn() {
        return hasOwn && names.isEmpty();
    }

    /** Follows a statement that has succeeded. */
    void note(Kind kind, String name) {
        if (!kind.namesSavepoint() && kind != Kind.ESCAPE) {
            return;
        }
        int index = kind == Kind.SAVEPOINT ? names.size() : names.lastIndexOf(name);
        if (name == null || index < 0) {
            loseTrack();
        } else {
            names.subList(index, names.size()).clear();
            if (kind != Kind.RELEASE) {
                names.add(name);
            }
        }
    }

    /** Returns what takes an aborted transaction back to where it has already fallen, or null if that is unknown. */
    String rewind() {
        if (!names.isEmpty()) {
            return "ROLLBACK TO " + names.getLast();
        }
        return hasOwn ? "ROLLBACK TO treaty_rewind" : hasUnknown ? null : "ROLLBACK AND CHAIN";
    }
}
