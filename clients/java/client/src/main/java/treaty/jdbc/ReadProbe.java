package treaty.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import treaty.Computation;
import treaty.internal.Json;
import treaty.jdbc.ProbeCache.Gate;
import treaty.jdbc.ProbeCache.Probe;
import treaty.jdbc.SqlText.Scans;

/**
 * Makes capture look for the undecided changes that fit one call, by its statements' plans or compiled probes. It uses
 * statements of its own, so the application's results, warnings and generated keys stay as they are.
 *
 * <p>A compiled probe needs the parameters' types and texts. Its queries repeat the application's setters, and the
 * server reads both off what arrives. So they are right for any stringtype, preferQueryMode, Calendar and target type.
 */
final class ReadProbe {
    /** A longer batch has no plans. */
    static final int STATEMENTS_MAX = 100;
    /** COALESCE makes a parameter without a type a text (25), which no setter with a signature declares. */
    private static final String DECLARED_TYPE = "coalesce(nullif(pg_catalog.pg_typeof(coalesce(?))::pg_catalog.oid, 25), 0)";
    private static final Pattern LITERAL = Pattern.compile("['$]|(?<!\\w)\\d");
    private static final Pattern CREATES = Pattern.compile("(?i)\\b(?:DECLARE|INTO)\\b");
    private static final Pattern RETURNING = Pattern.compile("(?i)\\bRETURNING\\b");
    private static final Pattern NUMBER = Pattern.compile("\\d+");
    /** The state of the notice by which a gated write asks for after_gate(). */
    private static final String STALE_GATE = "01T01";
    private static final String HOOKED =
            "pg_catalog.current_setting('treaty.hooked', true) = pg_catalog.current_setting('treaty.xid', true)";
    /**
     * Withdraws the promise of probes unless reads wait, which the join may have decided, and says whether the
     * extension's hook is active. It follows the join in the same statement, so it costs no round trip, and holds
     * behind PgBouncer.
     */
    static final String CONFIRM = "CASE WHEN pg_catalog.concat(pg_catalog.current_setting('treaty.reads', true),"
            + " pg_catalog.current_setting('treaty.default_reads', true)) = ''"
            + " THEN pg_catalog.concat(pg_catalog.set_config('treaty.probes', 'off', true),"
            + " CASE WHEN " + HOOKED + " THEN ', hooked' END)"
            + " WHEN " + HOOKED + " THEN 'on, hooked' ELSE 'on' END";

    private final Connection connection;
    private final Postgres postgres;
    private final String url;
    /** Null unless reads wait, and once a compiled probe has followed the call in vain. */
    private ProbeCache cache;
    /** Null if the call has no plans. */
    private final StatementCall call;
    private final int timeout;
    /** The compiled probe that must follow the call. */
    private Computation<Boolean, SQLException> afterText;
    /** What findGate() has found. */
    private ProbeCache.Entry gateEntry;
    private Probe gated;

    /** One statement of a call. The parameters are null unless it is prepared. */
    record Query(String sql, Parameters parameters) { }

    /** What must follow the call. */
    enum Next { NOTHING, AFTER_READ, AFTER_TEXT }

    ReadProbe(Connection connection, Postgres postgres, String url, ProbeCache cache,
            Computation<Object, SQLException> code) throws SQLException {
        this.connection = connection;
        this.postgres = postgres;
        this.url = url;
        this.cache = cache;
        call = code instanceof StatementCall own && canPlanAhead(own.queries()) ? own : null;
        timeout = call == null ? 0 : call.statement().getQueryTimeout();
    }

    /** Returns the query that takes the join's place without an xid. Its result is like that of {@link #CONFIRM}. */
    static String enterOutside(String arguments) {
        return "SELECT pg_catalog.concat(CASE WHEN pg_catalog.current_setting('treaty.reads', true) <> ''"
                + " OR treaty_at.waits_by_default(true) THEN 'on' ELSE 'off' END,"
                + " CASE WHEN treaty_at.enter_outside(" + arguments + ") THEN ', hooked' END)";
    }

    /**
     * A batch's plans are made before it runs, so no statement may change what a later one means.
     * Any statement but a write might, such as a CALL.
     */
    private boolean canPlanAhead(List<Query> queries) {
        return queries.size() <= 1 || queries.size() <= STATEMENTS_MAX
                && queries.stream().limit(queries.size() - 1).map(Query::sql).distinct().allMatch(sql -> {
                    SqlText text = classify(sql);
                    return (text.isPlainWrite() || text.writes() && text.scans() == Scans.PLAN)
                            && !sql.toLowerCase(Locale.ROOT).matches("(?s).*(set_config|pg_settings).*");
                });
    }

    private SqlText classify(String sql) {
        return new SqlText(List.of(sql), true, postgres.backslashesEscape());
    }

    /** Returns whether the call, which is one statement that can run again, has a gate for runGated(). */
    boolean findGate() throws SQLException {
        gateEntry = call == null ? null : entryOf(call.queries().getFirst());
        gated = gateEntry == null ? null : gateEntry.gated(System.nanoTime());
        return gated != null && call.canReplace(gated.gate().hasRows());
    }

    Object runGated() throws SQLException {
        return call.callAs(gated.gate().sql());
    }

    /** Returns whether that result stands. If not, the gate was shut, and the call has had no effect. */
    boolean passedGate(Object result) throws SQLException {
        boolean passed = true;
        if (gated.gate().reads()) {
            passed = !call.isEmpty(result) || !wasShut();
        } else if (takeNotice() || !gated.gate().byKey() || call.isEmpty(result)) {
            String answer = select(gated.gate().after(), call.queries().getFirst().parameters(), gated.json());
            passed = !answer.equals("shut");
            if (answer.equals("stale")) {
                gateEntry.note(answer, System.nanoTime());
            }
        }
        gateEntry.noteGate(passed, System.nanoTime());
        return passed;
    }

    private boolean wasShut() throws SQLException {
        try (PreparedStatement select = connection.prepareStatement("SELECT treaty_at.was_shut()::text")) {
            select.execute();
            return Session.firstValue(select).equals("true");
        }
    }

    /** Returns whether the gate has left its notice. JDBC can hide that only if it is the only one. */
    private boolean takeNotice() throws SQLException {
        SQLWarning first = call.executed().getWarnings();
        for (SQLWarning notice = first; notice != null; notice = notice.getNextWarning()) {
            if (STALE_GATE.equals(notice.getSQLState())) {
                if (first.getNextWarning() == null) {
                    call.executed().clearWarnings();
                }
                return true;
            }
        }
        return false;
    }

    /** Waits before the call. Only one that is `repeatable` gets AFTER_TEXT. */
    Next before(SqlText text, boolean repeatable) throws SQLException {
        if (call == null) {
            return awaitUnplanned(text.source()) ? Next.AFTER_READ : Next.NOTHING;
        }
        boolean again = false;
        for (Query query : call.queries()) {
            Scans scans = classify(query.sql()).scans();
            ProbeCache.Entry entry = scans == Scans.PLAN ? entryOf(query) : null;
            Probe probe = entry == null ? null : entry.use(() -> compile(query), System.nanoTime());
            if (probe != null && probe.plain() && repeatable && !call.statement().isCloseOnCompletion()) {
                afterText = () -> entry.note(select(probe.after(), query.parameters(), probe.json()), System.nanoTime());
                return Next.AFTER_TEXT;
            } else if (probe != null
                    && entry.note(select(probe.before(), query.parameters(), probe.json()), System.nanoTime())) {
                again = true;
            } else if (scans == Scans.CODE) {
                again |= await(codeOf(query.sql()));
            } else if (scans != Scans.NONE) {
                String plan = scans == Scans.PLAN ? planOf(query) : null;
                again |= plan == null ? awaitUnplanned(query.sql()) : await(plan);
            }
        }
        return again ? Next.AFTER_READ : Next.NOTHING;
    }

    /** Capture finds the routines in a text without a plan. */
    private boolean awaitUnplanned(String sql) throws SQLException {
        boolean hasRoutines = await(codeOf(sql));
        return await(null) || hasRoutines;
    }

    private static String codeOf(String sql) {
        return Json.write(List.of(Map.of("Call", forJsonb(sql))));
    }

    /** jsonb has no lone surrogate and no NUL. */
    static String forJsonb(String sql) {
        return new String(sql.getBytes(UTF_8), UTF_8).replace('\0', ' ');
    }

    /**
     * Takes the steps from after_error() to fail_again(), so it always throws. With autosave, the driver undoes only the
     * call that fails, so they are a single call. Otherwise the first one must not depend on the success of an EXPLAIN.
     */
    void failAgain(Supplier<String> error, boolean autosave) throws SQLException {
        String afterError = "SELECT treaty_at.after_error(?)";
        if (!autosave) {
            select(afterError, null, error.get());
        }
        var values = new ArrayList<String>();
        for (Query query : call == null ? List.<Query>of() : call.queries()) {
            Scans scans = classify(query.sql()).scans();
            if (scans != Scans.NONE) {
                values.add(scans == Scans.PLAN ? planOf(query) : scans == Scans.CODE ? codeOf(query.sql()) : null);
            }
        }
        if (values.contains(null)) { // a plan of only some statements would keep capture from using the batch's text
            values.clear();
        }
        String steps = "SELECT treaty_at.before_read(?); ".repeat(values.size()) + "SELECT treaty_at.fail_again()";
        if (autosave) {
            values.add(0, error.get());
        }
        try (PreparedStatement select = connection.prepareStatement(autosave ? afterError + "; " + steps : steps)) {
            for (int i = 0; i < values.size(); i++) {
                select.setString(i + 1, values.get(i));
            }
            select.setQueryTimeout(timeout);
            select.execute();
        }
    }

    /** Returns whether the call is one statement that can run again, and has no effect that its plan would hide. */
    boolean canReread() throws SQLException {
        return call != null && call.queries().size() == 1 && !call.statement().isCloseOnCompletion()
                && !CREATES.matcher(call.queries().get(0).sql()).find();
    }

    /** As after_read(). In place of a conflict, it may return true; before() and the call must then be repeated. */
    boolean mustReread() throws SQLException {
        cache = null;
        try (Statement select = connection.createStatement()) {
            select.execute("SELECT treaty_at.after_read_or_repeat()::text");
            return Session.firstValue(select).equals("true");
        }
    }

    /** Returns whether the call's rows are valid. If not, before() and the call must be repeated. */
    boolean afterText() throws SQLException {
        cache = null;
        return afterText.call();
    }

    /** Returns whether the call is one UPDATE or DELETE that needs no probe if it finds its row, and can run again if not. */
    boolean isByKey() throws SQLException {
        Query query = call == null || call.queries().size() != 1 ? null : call.queries().getFirst();
        if (query == null || query.sql().length() > Parameters.COMPILED_LENGTH_MAX || call.statement().isCloseOnCompletion()
                || query.parameters() != null && !query.parameters().canResend()) {
            return false;
        }
        var key = new ProbeCache.Key(url, connection.getMetaData().getUserName(), query.sql(), "by key");
        return cache.entryOf(key).isByKey(() -> {
            String text = serverText(query.sql(), query.parameters() != null, postgres.backslashesEscape());
            return text != null && select("SELECT treaty_at.is_by_key(?)::text", null, text).equals("true");
        }, System.nanoTime());
    }

    private ProbeCache.Entry entryOf(Query query) throws SQLException {
        if (cache == null || query.sql().length() > Parameters.COMPILED_LENGTH_MAX) {
            return null;
        }
        String signature = query.parameters() == null ? "not prepared" : query.parameters().signature();
        return signature == null ? null
                : cache.entryOf(new ProbeCache.Key(url, connection.getMetaData().getUserName(), query.sql(), signature));
    }

    private Probe compile(Query query) throws SQLException {
        int count = query.parameters() == null ? 0 : query.parameters().count();
        String text = serverText(query.sql(), query.parameters() != null, postgres.backslashesEscape());
        // With fewer digits, a float's text is rounded. A change of that setting outdates the probe.
        String json = text == null ? null : select(
                "SELECT CASE WHEN pg_catalog.current_setting('extra_float_digits')::int > 0 THEN treaty_at.compile_text("
                + "declared => " + arrayOf(DECLARED_TYPE, count, "oid") + ", statement => ?) END",
                query.parameters(), text);
        Map<String, Object> members = json == null ? Map.of() : Json.parseObject(json);
        if (!(members.get("types") instanceof List<?> types) || types.size() != count) {
            return null;
        }
        // pgJDBC prepares a text anew whenever its parameters' types change, so each list of types gets its own.
        String arguments = "(texts => " + arrayOf("?::pg_catalog.text", count, "text") + ", compiled => ?) -- " + types;
        boolean plain = Boolean.TRUE.equals(members.get("plain"));
        Gate gate = null;
        boolean reads = plain || members.containsKey("read_gate");
        if (members.getOrDefault("read_gate", members.get("gate")) instanceof String sql && !(count > 0 && postgres.inlinesValues())) {
            gate = new Gate(query.parameters() == null ? sql : "/* " + types + " */ " + driverText(sql),
                    reads, reads || RETURNING.matcher(text).find(), Boolean.TRUE.equals(members.get("by_key")),
                    "SELECT treaty_at.after_gate" + arguments);
        }
        return new Probe(json, plain, "SELECT treaty_at.before_text" + arguments,
                "SELECT treaty_at.after_text" + arguments, gate);
    }

    /** The reverse of serverText(). The driver passes on the $n by which a gate repeats a parameter. */
    static String driverText(String sql) {
        var text = new StringBuilder();
        int copied = 0;
        int count = 0;
        for (var lexer = new SqlLexer(sql, true, false); !lexer.atEnd();) {
            String token = lexer.next();
            int end = Math.min(lexer.position(), sql.length());
            var number = NUMBER.matcher(sql).region(end, sql.length());
            if (token.equals("?")) {
                text.append(sql, copied, end).append('?');
                copied = end;
            } else if (token.equals("$") && number.lookingAt() && number.group().equals(Integer.toString(count + 1))) {
                text.append(sql, copied, end - 1).append('?');
                copied = number.end();
                count++;
            }
        }
        return text.append(sql, copied, sql.length()).toString();
    }

    private static String arrayOf(String element, int count, String type) {
        return "ARRAY[" + String.join(", ", Collections.nCopies(count, element)) + "]::pg_catalog." + type + "[]";
    }

    /** Returns the text as pgJDBC sends it, or null if it has a JDBC escape, or depends on the driver's mode. */
    static String serverText(String sql, boolean prepared, boolean backslashes) {
        var text = new StringBuilder();
        int copied = 0;
        int count = 0;
        for (var lexer = new SqlLexer(sql, true, backslashes); !lexer.atEnd();) {
            String token = lexer.next();
            boolean doubled = token.equals("?") && sql.startsWith("?", lexer.position());
            if (token.equals("{") || doubled && !prepared) {
                return null;
            } else if (token.equals("?") && prepared) {
                text.append(sql, copied, lexer.position() - 1).append(doubled ? lexer.next() : "$" + ++count);
                copied = lexer.position();
            }
        }
        return text.append(sql, copied, sql.length()).toString();
    }

    /** Returns null if a parameter is unknown. */
    private String planOf(Query query) throws SQLException {
        String plan = explainInCapture(query);
        return plan != null ? plan : explain(query);
    }

    /** Keeps a text's literals out of pg_stat_statements. Returns null if the EXPLAIN must be sent after all. */
    private String explainInCapture(Query query) throws SQLException {
        Parameters parameters = query.parameters();
        int count = parameters == null ? 0 : parameters.count();
        if (!(count > 0 && postgres.inlinesValues()) && !LITERAL.matcher(query.sql()).find()) {
            return null;
        }
        String text = serverText(postgres.withoutEscapes(query.sql()), parameters != null, postgres.backslashesEscape());
        if (text == null || count == 0) {
            return text == null ? null : select("SELECT treaty_at.explain(?)", null, text);
        }
        // A parameter without a type becomes a text (25) here.
        // The comment gives each list of types its own prepared statement.
        String values = IntStream.rangeClosed(1, count).mapToObj(n -> "? AS v" + n).collect(Collectors.joining(", "));
        return select("SELECT treaty_at.explain(statement, " + listOf("treaty_at.exact_text(v%d)", count) + ", "
                + listOf("coalesce(nullif(pg_catalog.pg_typeof(v%d)::pg_catalog.oid, 25), 0)", count) + ")"
                + " FROM (SELECT " + values + ", ? AS statement) bound -- " + Objects.hashCode(parameters.signature()),
                parameters, text);
    }

    private static String listOf(String element, int count) {
        return IntStream.rangeClosed(1, count).mapToObj(n -> element.replace("%d", Integer.toString(n)))
                .collect(Collectors.joining(", ", "ARRAY[", "]"));
    }

    private String explain(Query query) throws SQLException {
        String sql = "EXPLAIN (VERBOSE, FORMAT JSON) " + query.sql();
        try (Statement explain = query.parameters() == null ? connection.createStatement() : connection.prepareStatement(sql)) {
            explain.setQueryTimeout(timeout);
            if (query.parameters() == null) {
                explain.execute(sql);
            } else if (query.parameters().applyTo((PreparedStatement) explain)) {
                ((PreparedStatement) explain).execute();
            } else {
                return null;
            }
            return Session.firstValue(explain);
        }
    }

    private boolean await(String plan) throws SQLException {
        return select("SELECT treaty_at.before_read(?)::text", null, plan).equals("true");
    }

    /** Binds the application's parameters, if any, and then `last`. Returns null if one of them is unknown. */
    private String select(String sql, Parameters parameters, String last) throws SQLException {
        try (PreparedStatement select = connection.prepareStatement(sql)) {
            if (parameters != null && !parameters.applyTo(select)) {
                return null;
            }
            select.setString(parameters == null ? 1 : parameters.count() + 1, last);
            select.setQueryTimeout(timeout);
            select.execute();
            return Session.firstValue(select);
        }
    }
}
