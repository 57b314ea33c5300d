package treaty.jdbc;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Classifies the statements of one JDBC call by their keywords. The proxy or the database covers what this misses.
 * clients/README.md defines the terms.
 */
final class SqlText {
    private static final Set<String> WRITES = Set.of("INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE");
    private static final Set<String> RUNS =
            Set.of("CALL", "DO", "EXECUTE", "COPY", "FETCH", "MOVE", "TRUNCATE", "{");
    private static final Set<String> CODE = Set.of("CALL", "DO", "{");
    private static final Set<String> PASSIVE = Set.of("SET", "SHOW", "LOCK", "RESET", "DISCARD");
    private static final Set<String> QUERIES = Set.of("SELECT", "WITH", "VALUES", "TABLE", "DECLARE", "EXPLAIN");
    private static final Set<String> SCANS =
            Set.of("SELECT", "WITH", "VALUES", "TABLE", "UPDATE", "DELETE", "MERGE", "DECLARE", "EXECUTE");
    /** The body of a DO is a string, and still has its comments. */
    private static final Pattern LOCKING_CLAUSE = Pattern.compile(
            "(?i)\\bFOR_(?:(KEY_)?SHARE|(?:NO_KEY_)?UPDATE)\\b".replace("_", "(?:\\s|--.*+|/\\*(?s:.*?)\\*/)++"));

    private final List<String> texts;
    private final String savepoint;
    private Kind kind = Kind.PASSIVE;
    private boolean writes;
    private boolean plainWrite;
    private boolean calls;
    private boolean mayWrite;
    private boolean changesRows;
    private boolean accessesRows;
    private boolean writesOrLocks;
    private boolean singleChange;
    private final boolean singleStatement;
    private boolean chains;
    private Lock lock = Lock.NONE;
    private Lock cursorLock = Lock.NONE;
    private boolean fetches;
    private boolean locksTable;
    private boolean nowait;
    private boolean namesTable;
    private Scans scans = Scans.NONE;

    /** What a probe can learn of the rows that a text reads. */
    enum Scans {
        NONE, PLAN, TABLES,
        /** Capture finds the tables in the text of a CALL or DO. */
        CODE
    }

    /** A statement's effect on its local transaction. */
    enum Kind {
        /** No statement can write, and some may have to precede the snapshot. */
        PASSIVE,
        QUERY, BEGIN, COMMIT, ROLLBACK, SAVEPOINT, RELEASE, ROLLBACK_TO,
        /** PREPARE TRANSACTION, or transaction control among several statements. */
        ESCAPE;

        boolean controls() {
            return this != PASSIVE && this != QUERY;
        }

        boolean namesSavepoint() {
            return this == SAVEPOINT || this == RELEASE || this == ROLLBACK_TO;
        }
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
        this.texts = texts;
        int statements = 0;
        boolean isFirst = true;
        for (String text : texts) {
            for (var lexer = new SqlLexer(text, postgres, backslashes); !lexer.atEnd();) {
                if (add(lexer)) {
                    statements++;
                    scans = scans != Scans.NONE && !isFirst ? Scans.TABLES : scans;
                }
                isFirst = false;
            }
        }
        plainWrite &= statements == 1;
        singleChange &= statements == 1;
        singleStatement = statements == 1 && kind == Kind.QUERY;
        if (statements > 1 && kind.controls()) {
            kind = Kind.ESCAPE;
        }
        savepoint = postgres && kind.namesSavepoint() ? Savepoints.nameIn(String.join("\n;", texts)) : null;
    }

    /** Returns its distinct texts as one. A line break ends the last comment of each. */
    String source() {
        return String.join("\n;", new LinkedHashSet<>(texts));
    }

    /** The name that it sets, releases or rolls back to, as {@link Savepoints} has it. */
    String savepoint() {
        return savepoint;
    }

    Kind kind() {
        return kind;
    }

    /** It is exactly one statement, of the kind QUERY. */
    boolean isSingleStatement() {
        return singleStatement;
    }

    boolean locksTable() {
        return locksTable;
    }

    /** A locking clause has NOWAIT. */
    boolean nowait() {
        return nowait;
    }

    boolean ends() {
        return kind == Kind.COMMIT || kind == Kind.ROLLBACK;
    }

    /** A COMMIT or ROLLBACK begins the next local transaction. */
    boolean chains() {
        return chains;
    }

    /** A statement has the keyword of a write. */
    boolean writes() {
        return writes;
    }

    /** It is one write without WITH, so it fails as a whole, and its row count covers its changes. */
    boolean isPlainWrite() {
        return plainWrite;
    }

    /** A statement is a CALL, TRUNCATE or COPY FROM. */
    boolean calls() {
        return calls;
    }

    /** Its keywords say that it writes. */
    boolean statesWrite() {
        return writes || calls;
    }

    /** A statement writes, or can call a function. */
    boolean mayWrite() {
        return mayWrite;
    }

    /** A statement that may write is neither DDL nor a command that cannot run in a transaction. */
    boolean changesRows() {
        return changesRows;
    }

    /** A statement reads or writes rows, and is neither DDL nor maintenance. */
    boolean accessesRows() {
        return accessesRows;
    }

    /** Such a statement is a write, a CALL, a DO or a COPY FROM, or has a lock. */
    boolean writesOrLocks() {
        return writesOrLocks;
    }

    /** It is one UPDATE or DELETE, without WITH. */
    boolean isSingleChange() {
        return singleChange;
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

    /** A statement names a table, or can run code that does. A ping such as SELECT 1 does neither. */
    boolean mayRead() {
        return mayWrite || namesTable && scans != Scans.NONE;
    }

    Scans scans() {
        return scans;
    }

    /** Reads a statement, and returns whether it has any token. */
    private boolean add(SqlLexer lexer) {
        String[] head = {"", "", ""};
        int words = 0;
        String previous = "";
        boolean parenthesis = false;
        boolean write = false;
        boolean hasTo = false;
        String clause = ""; // the words since the last FOR, while they may become a locking clause
        Lock locks = Lock.NONE;
        for (String raw = lexer.next(); !raw.isEmpty() && !raw.equals(";"); raw = lexer.next()) {
            String token = raw.toUpperCase(Locale.ROOT);
            namesTable |= token.equals("FROM") || token.equals("TABLE");
            hasTo |= token.equals("TO");
            // MariaDB has LOCK IN SHARE MODE.
            nowait |= token.equals("NOWAIT") && (locks != Lock.NONE || previous.equals("MODE")) && !head[0].equals("LOCK");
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
                if (words == 0 && SCANS.contains(token)
                        || head[0].equals("INSERT") && (token.equals("SELECT") || token.equals("TABLE"))) {
                    scans = Scans.PLAN;
                } else if (head[0].equals("CREATE") || head[0].equals("NOTIFY")
                        || head[0].equals("COPY") && token.equals("TO")) {
                    scans = Scans.TABLES;
                } else if (words == 0 && CODE.contains(token)) {
                    scans = Scans.CODE;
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
            case "LOCK" -> locksTable = true;
            default -> { }
        }
        Kind found = kindOf(head);
        if (found.controls()) {
            kind = found;
        } else if (words > 0 && !PASSIVE.contains(head[0])) {
            boolean runs = write || RUNS.contains(head[0])
                    || head[0].equals("EXPLAIN") && head[1].matches("ANALY[SZ]E");
            kind = kind.controls() ? kind : Kind.QUERY;
            writes |= write;
            plainWrite = WRITES.contains(head[0]);
            calls |= head[0].equals("CALL") || head[0].equals("TRUNCATE") || head[0].equals("COPY") && !hasTo
                    || head[0].equals("{") && head[1].equals("CALL");
            mayWrite |= runs || parenthesis;
            changesRows |= runs || parenthesis && QUERIES.contains(head[0]);
            boolean accesses = runs || QUERIES.contains(head[0]);
            accessesRows |= accesses;
            writesOrLocks |= write || CODE.contains(head[0]) || head[0].equals("EXECUTE")
                    || head[0].equals("COPY") && !hasTo || accesses && locks != Lock.NONE;
            singleChange = head[0].equals("UPDATE") || head[0].equals("DELETE");
        }
        return words > 0;
    }

    private static Kind kindOf(String[] head) {
        return switch (head[0]) {
            case "PREPARE" -> head[1].equals("TRANSACTION") && !head[2].equals("AS") ? Kind.ESCAPE : Kind.QUERY;
            case "BEGIN", "START" -> Kind.BEGIN;
            case "COMMIT", "END" -> head[1].equals("PREPARED") ? Kind.QUERY : Kind.COMMIT;
            case "ROLLBACK", "ABORT" -> head[1].equals("PREPARED") ? Kind.QUERY
                    : head[1].equals("TO") || head[2].equals("TO") ? Kind.ROLLBACK_TO : Kind.ROLLBACK;
            case "SAVEPOINT" -> Kind.SAVEPOINT;
            case "RELEASE" -> Kind.RELEASE;
            default -> Kind.QUERY;
        };
    }
}
