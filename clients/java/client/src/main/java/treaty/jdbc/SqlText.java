package treaty.jdbc;

import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Classifies the statements of one JDBC call by their keywords. The proxy or the database covers what this misses. */
final class SqlText {
    private static final Set<String> WRITES = Set.of("INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE");
    private static final Set<String> RUNS =
            Set.of("CALL", "DO", "EXECUTE", "COPY", "FETCH", "MOVE", "EXPLAIN", "TRUNCATE", "{");
    private static final Set<String> INERT = Set.of("SET", "SHOW", "LOCK", "RESET", "DISCARD");
    private static final Set<String> QUERIES = Set.of("SELECT", "WITH", "VALUES");
    /** The body of a DO is a string, and still has its comments. */
    private static final Pattern LOCKING_CLAUSE = Pattern.compile(
            "(?i)\\bFOR_(?:(KEY_)?SHARE|(?:NO_KEY_)?UPDATE)\\b".replace("_", "(?:\\s|--.*+|/\\*(?s:.*?)\\*/)++"));

    private Control control = Control.NONE;
    private boolean inert = true;
    private boolean writes;
    private boolean calls;
    private boolean mayWrite;
    private boolean touchesRows;
    private boolean chains;
    private Lock lock = Lock.NONE;
    private Lock cursorLock = Lock.NONE;
    private boolean fetches;

    /** A statement's effect on its local transaction. */
    enum Control {
        NONE, BEGIN, COMMIT, ROLLBACK, SAVEPOINT, ROLLBACK_TO,
        /** PREPARE TRANSACTION, or any of the above among several statements. */
        TANGLED
    }

    /** The locking clauses of a text. A later constant needs a wider wait. */
    enum Lock {
        NONE, ROWS,
        /** A foreign key's check takes this lock too, so the wait ignores it unless told. */
        KEY_SHARE;

        Lock or(Lock other) {
            return compareTo(other) < 0 ? other : this;
        }

        static Lock in(String words) {
            Lock found = NONE;
            for (Matcher clause = LOCKING_CLAUSE.matcher(words); clause.find();) {
                found = found.or(clause.group(1) == null ? ROWS : KEY_SHARE);
            }
            return found;
        }
    }

    /** `backslashes` says whether a backslash escapes in any string. */
    SqlText(List<String> texts, boolean postgres, boolean backslashes) {
        int statements = 0;
        for (String text : texts) {
            for (var lexer = new SqlLexer(text, postgres, backslashes); !lexer.atEnd();) {
                statements += add(lexer) ? 1 : 0;
            }
        }
        if (statements > 1 && control != Control.NONE) {
            control = Control.TANGLED;
        }
    }

    Control control() {
        return control;
    }

    boolean ends() {
        return control == Control.COMMIT || control == Control.ROLLBACK;
    }

    /** A COMMIT or ROLLBACK begins the next local transaction. */
    boolean chains() {
        return chains;
    }

    /** No statement can write, and some may have to precede the snapshot. */
    boolean isInert() {
        return inert;
    }

    /** A statement has the keyword of a write. */
    boolean writes() {
        return writes;
    }

    /** A statement is a CALL or TRUNCATE. */
    boolean calls() {
        return calls;
    }

    /** A statement writes, or can call a function. */
    boolean mayWrite() {
        return mayWrite;
    }

    /** A statement that may write is neither DDL nor a command that cannot run in a transaction. */
    boolean touchesRows() {
        return touchesRows;
    }

    /** An EXECUTE may have a locking clause. */
    Lock lock() {
        return lock;
    }

    /** Of the cursors that it declares, which lock rows as they are read. */
    Lock cursorLock() {
        return cursorLock;
    }

    /** A statement is a FETCH or MOVE. */
    boolean fetches() {
        return fetches;
    }

    /** Reads a statement, and returns whether it has any token. */
    private boolean add(SqlLexer lexer) {
        String[] head = {"", "", ""};
        int words = 0;
        String previous = "";
        boolean parenthesis = false;
        boolean write = false;
        String clause = ""; // the words since the last FOR, while they may become a locking clause
        Lock locks = Lock.NONE;
        for (String raw = lexer.next(); !raw.isEmpty() && !raw.equals(";"); raw = lexer.next()) {
            String token = raw.toUpperCase(Locale.ROOT);
            if (token.equals("FOR")) {
                clause = token;
            } else if (!clause.isEmpty()) {
                clause += " " + token;
                locks = locks.or(Lock.in(clause));
                clause = token.equals("NO") || token.equals("KEY") ? clause : "";
            }
            if (token.equals("(")) {
                parenthesis = true;
            } else {
                boolean inWith = head[0].equals("WITH") && (previous.equals("(") || previous.equals(")"));
                write |= WRITES.contains(token) && (words == 0 || inWith && !token.equals("REPLACE"));
                chains = token.equals("CHAIN") && previous.equals("AND");
                if (words < head.length) {
                    head[words] = token;
                }
                words++;
            }
            previous = token;
        }
        lock = lock.or(locks);
        switch (head[0]) {
            case "DO" -> lock = lock.or(Lock.in(lexer.text()));
            case "EXECUTE" -> lock = lock.or(Lock.ROWS);
            case "DECLARE" -> cursorLock = cursorLock.or(locks);
            case "FETCH", "MOVE" -> fetches = true;
            default -> { }
        }
        Control found = controlOf(head);
        if (found != Control.NONE) {
            control = found;
        } else if (words > 0 && !INERT.contains(head[0])) {
            boolean runs = write || RUNS.contains(head[0]);
            inert = false;
            writes |= write;
            calls |= head[0].equals("CALL") || head[0].equals("TRUNCATE") || head[1].equals("CALL");
            mayWrite |= runs || parenthesis;
            touchesRows |= runs || parenthesis && QUERIES.contains(head[0]);
        }
        return words > 0;
    }

    private static Control controlOf(String[] head) {
        return switch (head[0]) {
            case "PREPARE" -> head[1].equals("TRANSACTION") && !head[2].equals("AS") ? Control.TANGLED : Control.NONE;
            case "BEGIN", "START" -> Control.BEGIN;
            case "COMMIT", "END" -> head[1].equals("PREPARED") ? Control.NONE : Control.COMMIT;
            case "ROLLBACK", "ABORT" -> head[1].equals("PREPARED") ? Control.NONE
                    : head[1].equals("TO") || head[2].equals("TO") ? Control.ROLLBACK_TO : Control.ROLLBACK;
            case "SAVEPOINT", "RELEASE" -> Control.SAVEPOINT;
            default -> Control.NONE;
        };
    }
}
