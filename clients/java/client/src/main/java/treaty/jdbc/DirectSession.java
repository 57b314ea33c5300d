package treaty.jdbc;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.regex.Pattern;
import treaty.Computation;
import treaty.ConflictException;
import treaty.TreatyException;
import treaty.internal.Backoff;
import treaty.internal.Context;
import treaty.internal.Json;
import treaty.internal.OwnSql;
import treaty.internal.Scope;
import treaty.jdbc.SqlText.Kind;
import treaty.jdbc.SqlText.Lock;

/**
 * A checkout of a connection to PostgreSQL with capture. It does the proxy's job: a local transaction joins before its
 * first statement that can write, and is sealed and registered before its COMMIT. A statement in autocommit is wrapped
 * in a local transaction of its own. After a locking statement, the local transaction waits for the global
 * transactions that hold the locked rows. With treaty.reads, a {@link ReadProbe} surrounds each statement that scans.
 * Both are left to the extension's hook where that is active. A guarded statement without an xid takes the same steps,
 * with enter_outside() in place of the join, and without a seal.
 */
final class DirectSession extends Session {
    private static final int CAPTURE_VERSION_MIN = 6;
    private static final int REREADS_MAX = 10;
    private static final Duration REPEAT_TIME = Duration.ofSeconds(10);
    /** In the seal's result for a branch that has changed nothing. */
    private static final Pattern ONLY_LOCKS = Pattern.compile("\"verb\" *: *\"LOCK\"");
    /** These classes of SQLSTATE do not depend on a row's values. */
    private static final Pattern OTHER_CAUSE = Pattern.compile("0[8A]|2[5-8]|3[4BDF]|4[02]|5|XX");
    /** Of a wait that has not shown an error to stand. */
    private static final Pattern FAILED_WAIT = Pattern.compile("08|25|3B|40|55|57");
    /** SET CONSTRAINTS can fail on a row, as a query can. */
    private static final Pattern CHECKS = Pattern.compile("(?i)\\bCONSTRAINTS\\b");
    /** The name of a setting that does not exist. By reading it, a join fails if it answers otherwise than expected. */
    private static final String OTHER_JOIN = "the join has changed, so the client sends it again";
    private static final Duration WRONG_GUESS_PAUSE = Duration.ofMinutes(1);

    private final String url;
    private final Savepoints savepoints = new Savepoints();
    private Membership membership = Membership.NONE;
    /** Whether the last join has found treaty.reads. */
    private boolean probes;
    /** Whether the last join has found the extension's hook active. It holds only for that local transaction. */
    private boolean hooked;
    /** The application has unwrapped the connection in this local transaction, and can set savepoints unseen. */
    private boolean exposed;
    /** The arguments of enter_outside() for the local transaction's last guarded statement, or null. */
    private String outsideEntry;
    /** Whether that call is known to hold. */
    private boolean enteredOutside;
    /** Of the cursors that the local transaction has declared. */
    private Lock cursorLock = Lock.NONE;
    /** The last SET LOCAL treaty.strict that is known to hold, or null. */
    private String strictMark;
    /** The application prepares statements here, so no pooler minds that the join and the seal are prepared too. */
    private boolean prepares;
    /** The probe of the statement that carries the join, if that relies on its gate. */
    private ReadProbe leadingGate;
    /** Of the open work at the coordinator. */
    private String workKey;
    /** The local transaction has a branch. */
    private boolean registered;
    /** The local transaction has written, and must not commit. */
    private SQLException refusal;

    private enum Membership {
        NONE, WROTE_OUTSIDE, JOINED,
        /** A ROLLBACK TO may have undone the join. */
        MUST_REJOIN
    }

    /** How a statement waits for undecided rows. */
    private enum Guard {
        NONE,
        /** It is an outside write that takes the full steps only if it finds no row. */
        BY_KEY,
        FULL
    }

    DirectSession(Hook hook, Connection connection, Postgres postgres, String url) {
        super(hook, connection, postgres);
        this.url = url;
    }

    /** Throws unless the session's database has a capture that this class works with. */
    static void requireCapture(Session session, SQLException notAProxy) throws SQLException {
        if (session.query("SELECT pg_catalog.to_regprocedure('treaty_at.version()')") == null) {
            throw noCapture(notAProxy);
        }
        int version = Integer.parseInt(session.query("SELECT treaty_at.version()"));
        if (version < CAPTURE_VERSION_MIN) {
            throw new SQLException("refused: capture's functions in the database " + session.connection.getCatalog()
                    + " have version " + version + ", and this package needs " + CAPTURE_VERSION_MIN + " or later;"
                    + " run \"treaty at install DSN\"", "0A000");
        }
    }

    private static SQLException noCapture(SQLException cause) {
        return new SQLException("this database has neither capture nor a proxy: run \"treaty at install DSN\" and"
                + " \"treaty agent\", or connect through treaty-proxy", cause.getSQLState(), cause);
    }

    @Override
    boolean mayHideWrite(SqlText text) {
        return text.mayWrite();
    }

    @Override
    Object execute(Context context, SqlText text, boolean repeatable, Computation<Object, SQLException> call)
            throws SQLException {
        String xid = context.scope().xid();
        if (xid != null && text.kind() == Kind.ESCAPE) {
            throw new SQLException("refused: in the global transaction " + xid + ", PREPARE TRANSACTION, or transaction"
                    + " control in a text or batch of several statements, would let writes escape; send BEGIN, COMMIT"
                    + " and savepoints by themselves", "0A000");
        }
        if (postgres.isIdle()) {
            abandon(new SQLException("a local transaction has ended without the hook"));
        }
        if (text.ends()) {
            return end(text, call);
        }
        prepares |= call instanceof StatementCall own && own.statement() instanceof PreparedStatement;
        boolean autocommit = postgres.isIdle() && connection.getAutoCommit();
        Guard guard = xid != null ? Guard.FULL : guardOutside(text, repeatable, call);
        if (autocommit && guard == Guard.BY_KEY) {
            try {
                Object result = runWrappedOnce(context, false, text, call, call);
                if (!((StatementCall) call).changedNoRow(result)) {
                    return result;
                }
            } catch (SQLException e) {
                if (!mayDependOnRows(Postgres.fieldsOf(e))) {
                    throw e;
                }
            }
        }
        if (autocommit && text.kind() == Kind.QUERY && guard != Guard.NONE) {
            return runWrapped(context, text, repeatable, call);
        } else if (autocommit && text.kind() == Kind.QUERY && text.changesRows()) {
            return runWrappedOnce(context, false, text, call, call);
        }
        if (text.kind() == Kind.ESCAPE && text.writes() && canGuardOutside()) {
            askCapture("SELECT treaty_at.require_hook()"); // no probe fits between the text's own transaction control
        }
        if (text.kind() == Kind.ESCAPE) {
            savepoints.loseTrack(); // also if it fails halfway
        }
        try {
            Object result = autocommit ? call.call() : runInTransaction(context, text, guard, repeatable, call);
            savepoints.note(text.kind(), result instanceof Savepoint set ? Savepoints.nameOf(set) : text.savepoint());
            return result;
        } finally {
            if (postgres.isIdle() || connection.isClosed()) {
                abandon(new SQLException("a local transaction has ended in the middle of a statement"));
            } else if (local == null) {
                local = context;
            }
        }
    }

    /** Decides whether a statement without an xid is guarded. clients/README.md has the rule. */
    private Guard guardOutside(SqlText text, boolean repeatable, Computation<Object, SQLException> call) throws SQLException {
        if (text.kind() != Kind.QUERY || !text.accessesRows() || !canGuardOutside()) {
            return Guard.NONE;
        }
        boolean guarded = text.writesOrLocks() || text.fetches() && cursorLock != Lock.NONE
                || hook.context().scope().barrierGid() != null
                || text.changesRows() && text.scans() != SqlText.Scans.NONE && hook.writingRoutines(url)
                        .isCalledIn(text.source(), () -> askCapture("SELECT treaty_at.writing_routines()"));
        if (!guarded) {
            return Guard.NONE;
        }
        return text.isSingleChange() && repeatable && !(enteredOutside && hooked)
                && new ReadProbe(connection, postgres, url, hook.compiledProbes(), call).isByKey() ? Guard.BY_KEY : Guard.FULL;
    }

    private boolean canGuardOutside() {
        return !hasJoined() && !postgres.isAborted() && !OwnSql.isRunning();
    }

    /** Runs Connection.releaseSavepoint(). */
    Object release(String name, Computation<Object, SQLException> call) throws SQLException {
        call.call();
        savepoints.note(Kind.RELEASE, name);
        return null;
    }

    /** If the deadlock detector has caused a cancel, the error says why. */
    @Override
    SQLException explain(Context context, SQLException error) {
        if (context.scope().xid() == null || !"57014".equals(error.getSQLState())) {
            return error;
        }
        Map<String, Object> verdict;
        try {
            verdict = hook.coordinator(context).verdict(context.scope().xid());
        } catch (TreatyException unknown) {
            return error;
        }
        if (!(verdict.get("message") instanceof String message)) {
            return error;
        }
        context.scope().noteRow((String) verdict.get("row"));
        return new SQLException(message, "deadlock".equals(verdict.get("reason")) ? "40001" : "25000", error);
    }

    private Object runInTransaction(Context context, SqlText text, Guard guard, boolean repeatable,
            Computation<Object, SQLException> call) throws SQLException {
        Kind kind = text.kind() == Kind.PASSIVE && hasJoined() && context.scope().xid() != null
                && CHECKS.matcher(text.source()).find() ? Kind.QUERY : text.kind();
        if (kind == Kind.ROLLBACK_TO || kind == Kind.ESCAPE) {
            membership = membership == Membership.JOINED ? Membership.MUST_REJOIN : membership;
            strictMark = null;
            enteredOutside = false;
            return call.call();
        } else if (postgres.isAborted() || kind == Kind.PASSIVE || kind == Kind.BEGIN) {
            String xid = context.scope().xid();
            if (text.locksTable() && xid != null && membership == Membership.NONE && !postgres.isAborted()) {
                nameLocker(xid);
            }
            return call.call();
        }
        Object result = enterAndRun(context, guard == Guard.FULL, "", text, call, () -> {
            if (guard == Guard.BY_KEY) {
                chooseOutsideEntry();
                probes |= !enteredOutside; // the server then decides whether an error waits
            }
            return guard == Guard.NONE && kind == Kind.QUERY ? call.call() : withRewind(kind, text.savepoint(), () -> {
                if (guard == Guard.NONE) {
                    return call.call();
                } else if (guard == Guard.BY_KEY) {
                    Object byKey = awaitingCauses(text, call);
                    if (!((StatementCall) call).changedNoRow(byKey)) {
                        return byKey;
                    }
                    enter(context, true, "");
                }
                return callAndWait(text, repeatable, true, call);
            });
        });
        boolean wrote = text.writes() && mayHaveChanged(result);
        if (context.scope().xid() == null) {
            membership = wrote && membership == Membership.NONE ? Membership.WROTE_OUTSIDE : membership;
        } else if (open == null && text.mayWrite()) {
            noteWrite(wrote);
        }
        return result;
    }

    /** Calls enter(), and takes a statement's steps. Where it can, the join shares the round trip of the first step. */
    private Object enterAndRun(Context context, boolean waits, String begin, SqlText text,
            Computation<Object, SQLException> code, Computation<Object, SQLException> steps) throws SQLException {
        Hook.LastJoin last = context.scope().xid() == null ? null : hook.lastJoins().get(url);
        if (last != null && System.nanoTime() - last.trustedAtNs() >= 0 && code instanceof StatementCall call
                && canCarryJoin(text, call, last.answer())) {
            // The server skips the statement unless the guess is right, so none runs without its probes.
            call.follow(new StatementCall.Lead(begin + "SELECT CASE WHEN " + ReadProbe.CONFIRM + " <> '" + last.answer()
                    + "' THEN pg_catalog.current_setting('" + OTHER_JOIN + "') END" + joinClause(context.scope()),
                    context.scope().xid()));
            noteReads(last.answer());
            membership = Membership.JOINED;
            local = context;
            try {
                return steps.call();
            } catch (SQLException e) {
                if (!String.valueOf(e.getMessage()).contains(OTHER_JOIN) && !isMissing(e)) {
                    throw e;
                }
                hook.lastJoins().put(url, new Hook.LastJoin("", System.nanoTime() + WRONG_GUESS_PAUSE.toNanos()));
                rollBack(); // nothing else has run in this local transaction
                membership = Membership.NONE;
            } finally {
                call.follow(null);
                leadingGate = null;
            }
        }
        enter(context, waits, begin);
        return steps.call();
    }

    /** Returns whether the call begins its local transaction, and needs no step before it if the join gives this answer. */
    private boolean canCarryJoin(SqlText text, StatementCall call, String answer) throws SQLException {
        if (answer.isEmpty() || !postgres.isIdle() || postgres.autosaves() || postgres.inlinesValues()
                || !text.isSingleStatement() || text.calls() || text.lock() != Lock.NONE || text.nowait()
                || !call.canFollowLead()) {
            return false;
        } else if (!answer.equals("on") || text.scans() == SqlText.Scans.NONE) {
            return true;
        }
        var probe = new ReadProbe(connection, postgres, url, hook.compiledProbes(), call);
        leadingGate = text.scans() == SqlText.Scans.PLAN && probe.findGate() ? probe : null;
        return leadingGate != null;
    }

    private boolean hasJoined() {
        return membership == Membership.JOINED || membership == Membership.MUST_REJOIN;
    }

    private boolean errorsWait() {
        return probes && (hasJoined() || outsideEntry != null);
    }

    /**
     * Runs a statement's steps inside a savepoint that the session knows. After unwrap(), the application can set another
     * one between any two statements. A later rewind would destroy that, so treaty_rewind then lasts for one statement.
     */
    private Object withRewind(Kind kind, String name, Computation<Object, SQLException> steps) throws SQLException {
        prepareRewind(kind, name);
        try {
            return steps.call();
        } finally {
            releaseRewind();
        }
    }

    private void prepareRewind(Kind kind, String name) throws SQLException {
        if (exposed) {
            savepoints.loseTrack();
        }
        String command = errorsWait() && !postgres.autosaves() ? savepoints.prepare(kind, name) : null;
        try {
            if (command != null) {
                send(command);
            }
        } catch (SQLException e) {
            savepoints.loseTrack();
            throw e;
        }
    }

    /** Ends the savepoint that lasts for one statement after unwrap(). */
    void releaseRewind() throws SQLException {
        if (exposed && savepoints.isInOwn() && !connection.isClosed() && !postgres.isAborted()) {
            savepoints.loseTrack();
            send(Savepoints.RELEASE_OWN);
        }
    }

    /** Prepares for a COPY on the unwrapped connection. Returns null unless it is a COPY FROM whose error must wait. */
    ErrorWait startCopy(String sql) throws SQLException {
        var text = new SqlText(List.of(sql), true, postgres.backslashesEscape());
        if (!text.calls() || !exposed || !errorsWait() || postgres.isIdle() || postgres.isAborted()) {
            return null;
        }
        prepareRewind(Kind.QUERY, null);
        long sent = System.nanoTime();
        return error -> awaitCauses(error, text, sent, () -> null);
    }

    /** Shows the xid to the deadlock detector without taking the snapshot; see capture/locks/detector.sql. */
    private void nameLocker(String xid) throws SQLException {
        String prefix = "treaty lock ";
        String name = query("SHOW application_name");
        String set = "SET LOCAL application_name = '" + prefix + xid.substring(Math.max(0, xid.length() - 51)) + "'";
        if (!name.startsWith(prefix)) {
            set += "; SET LOCAL treaty.application_name = E'" + name.replace("\\", "\\\\").replace("'", "''") + "'";
        }
        send(set);
    }

    private Object callAndWait(SqlText text, boolean repeatable, boolean explicit,
            Computation<Object, SQLException> call) throws SQLException {
        cursorLock = cursorLock.or(text.cursorLock());
        Lock lock = text.fetches() ? text.lock().or(cursorLock) : text.lock();
        if (probes || lock != Lock.NONE) {
            long sent = System.nanoTime();
            lockWait = () -> null; // even if a further fetch needs no wait, its error must be seen
            fetchErrorWait = error -> {
                if (exposed || postgres.autosaves()) {
                    savepoints.loseTrack();
                }
                awaitCauses(error, text, sent, call);
            };
        }
        if (hooked) {
            return awaitingCauses(text, call);
        }
        boolean waits = lock != Lock.NONE;
        if (probes && repeatable && !waits && text.scans() == SqlText.Scans.PLAN) {
            ReadProbe gate = leadingGate != null ? leadingGate
                    : new ReadProbe(connection, postgres, url, hook.compiledProbes(), call);
            if (gate == leadingGate || gate.findGate()) {
                Object result = awaitingCauses(text, call, gate::runGated);
                if (afterCall(() -> gate.passedGate(result))) {
                    return result;
                }
            }
        }
        // Capture finds the locked rows, which it keeps locked under an xid, by the plan.
        boolean probed = (probes || waits && hasJoined()) && text.scans() != SqlText.Scans.NONE;
        Computation<Object, SQLException> wait = () -> {
            if (waits) {
                lockWait = () -> waitAfter("wait_for_locked_rows(" + (lock == Lock.KEY_SHARE) + ")");
                lockWait.call();
            }
            return null;
        };
        if (probed && text.nowait()) {
            return withNowait(() -> callWithProbe(text, repeatable, false, call, wait));
        } else if (probed) {
            boolean rereads = explicit && repeatable && !waits && !text.writes() && text.scans() == SqlText.Scans.PLAN;
            return callWithProbe(text, repeatable, rereads, call, wait);
        }
        Computation<Object, SQLException> steps = () -> {
            Object result = awaitingCauses(text, call);
            wait.call();
            return result;
        };
        return text.nowait() ? withNowait(steps) : steps.call();
    }

    /** Runs a statement, or with a null text the seal. Its error waits for the undecided changes that may have caused it. */
    private Object awaitingCauses(SqlText text, Computation<Object, SQLException> call) throws SQLException {
        return awaitingCauses(text, call, call);
    }

    /** The same, if `run` stands in for the call. */
    private Object awaitingCauses(SqlText text, Computation<Object, SQLException> call, Computation<Object, SQLException> run)
            throws SQLException {
        long sent = System.nanoTime();
        try {
            return run.call();
        } catch (SQLException e) {
            awaitCauses(e, text, sent, call);
            throw e;
        }
    }

    /** Throws unless the error stands. The local transaction is then as the error has left it. */
    private void awaitCauses(SQLException error, SqlText text, long sent, Computation<Object, SQLException> call)
            throws SQLException {
        Map<String, Object> fields = Postgres.fieldsOf(error);
        if (!mayDependOnRows(fields) || !errorsWait() || postgres.isIdle()) {
            return;
        }
        boolean autosave = !postgres.isAborted(); // the driver has undone the statement
        if (!autosave && savepoints.rewind() == null) { // a further fetch, or a COPY with autosave
            if (!hasJoined()) {
                return;
            }
            throw new SQLException("refused: a further fetch or a COPY in " + local.scope().xid() + " has failed with "
                    + fields.get("state") + ", and an undecided row may have caused that. The hook cannot check it after"
                    + " unwrap(), with autosave=always or inside an unknown savepoint; read a query without a fetch size,"
                    + " and copy without autosave", "0A000", error);
        }
        if (text != null) {
            fields.put("statement", ReadProbe.forJsonb(text.source()));
        }
        SQLException earlier = refusal;
        refusal = new SQLException("the wait after an SQL error was interrupted", "25000");
        try {
            if (!autosave) {
                send(savepoints.rewind());
                enteredOutside = false;
            }
            if (!hasJoined()) {
                enterOutside("");
            } else if (!autosave) {
                join("", local.scope());
            }
            new ReadProbe(connection, postgres, url, null, call).failAgain(() -> {
                fields.put("age_ms", (System.nanoTime() - sent) / 1e6);
                return Json.write(fields);
            }, autosave);
        } catch (SQLException failure) {
            refusal = autosave || postgres.isAborted() ? earlier : refusal;
            if (replaces(failure)) {
                throw failure;
            }
        }
    }

    /** Returns whether a wait has failed, so that the error before it does not count. */
    private static boolean replaces(SQLException failure) {
        return Postgres.fieldsOf(failure) == null || FAILED_WAIT.matcher(failure.getSQLState()).lookingAt();
    }

    /** Takes the fields of a server's error, or null. */
    private static boolean mayDependOnRows(Map<String, Object> fields) {
        return fields != null && !OTHER_CAUSE.matcher((String) fields.get("state")).lookingAt();
    }

    /** Tells capture of a NOWAIT, which no plan shows. A failed transaction loses the setting by its rollback. */
    private Object withNowait(Computation<Object, SQLException> steps) throws SQLException {
        send("SET LOCAL treaty.nowait = on");
        try {
            return steps.call();
        } finally {
            if (!connection.isClosed() && !postgres.isAborted()) {
                send("SET LOCAL treaty.nowait = off");
            }
        }
    }

    /** The wait for locked rows precedes after_read(), which forgets the rows that have changed meanwhile. */
    private Object callWithProbe(SqlText text, boolean repeatable, boolean rereads,
            Computation<Object, SQLException> call, Computation<Object, SQLException> waitForLockedRows) throws SQLException {
        var probe = new ReadProbe(connection, postgres, url, probes ? hook.compiledProbes() : null, call);
        ReadProbe.Next next = probe.before(text, repeatable);
        Object result = awaitingCauses(text, call);
        if (next == ReadProbe.Next.AFTER_TEXT) {
            try {
                if (probe.afterText()) {
                    waitForLockedRows.call();
                    return result;
                }
                next = probe.before(text, false);
            } catch (SQLException e) {
                waitFailed = true;
                throw e;
            }
            result = awaitingCauses(text, call); // it closes the earlier rows
        }
        waitForLockedRows.call();
        int left = rereads && probe.canReread() ? REREADS_MAX : 0;
        for (; left > 0 && next == ReadProbe.Next.AFTER_READ; left--) {
            next = afterCall(() -> probe.mustReread() ? probe.before(text, false) : null);
            if (next == null) {
                return result;
            }
            result = awaitingCauses(text, call);
        }
        if (next == ReadProbe.Next.AFTER_READ) {
            waitAfter("after_read()");
        }
        return result;
    }

    private Object waitAfter(String function) throws SQLException {
        return afterCall(() -> {
            send("SELECT treaty_at." + function);
            return null;
        });
    }

    private <T> T afterCall(Computation<T, SQLException> wait) throws SQLException {
        try {
            return wait.call();
        } catch (SQLException e) {
            waitFailed = true;
            if (!postgres.isAborted()) { // the driver's autosave has undone the wait, but not the statement
                refusal = e;
            }
            throw e;
        }
    }

    /** Joins the context's global transaction, or says whether code without one may write, and whether it `waits`. */
    private void enter(Context context, boolean waits, String begin) throws SQLException {
        String xid = context.scope().xid();
        if (xid == null && !hasJoined()) {
            // "on" also stops the hidden writes of unbound code if the role is not strict.
            String mark = context.scope() == Scope.UNBOUND ? "on" : "off";
            local = context;
            String commands = begin;
            if (!mark.equals(strictMark)) {
                String enclosing = hook.outsideOf();
                commands += "SET LOCAL treaty.strict = " + mark + "; "
                        + (enclosing == null ? "" : "SET LOCAL treaty.outside_of = '" + enclosing + "'; ");
            }
            if (waits) {
                chooseOutsideEntry();
            }
            if (waits && !enteredOutside) {
                enterOutside(commands);
            } else if (!commands.isEmpty()) {
                send(commands);
            }
            strictMark = mark;
        } else if (xid == null) {
            throw new SQLException("refused: the open local transaction belongs to " + local.scope().xid()
                    + ", whose block has ended; commit it inside the block", "25000");
        } else if (membership == Membership.WROTE_OUTSIDE) {
            throw new SQLException("refused: the open local transaction has written outside any global transaction,"
                    + " so it cannot join " + xid + "; end it first", "25000");
        } else {
            if (membership != Membership.JOINED || !xid.equals(local.scope().xid())) {
                join(begin, context.scope());
            }
            local = open == null ? context : local;
        }
    }

    /** Returns the global transaction that code without an xid belongs to, and does not wait for, or "". */
    private String ownXid() {
        String gid = hook.context().scope().barrierGid();
        String own = gid != null ? gid : hook.outsideOf();
        return Scope.isXid(own) ? own : ""; // a gid can be any text
    }

    private void chooseOutsideEntry() {
        String gid = hook.context().scope().barrierGid();
        String entry = "'" + ownXid() + "', " + (gid != null);
        enteredOutside &= entry.equals(outsideEntry);
        outsideEntry = entry;
    }

    private void enterOutside(String commands) throws SQLException {
        if (!enteredOutside) {
            noteReads(askCapture(commands + ReadProbe.enterOutside(outsideEntry)));
            enteredOutside = true;
        }
    }

    private void join(String begin, Scope scope) throws SQLException {
        String answer = askCapture(() -> queryWithXid(begin + "SELECT " + ReadProbe.CONFIRM + joinClause(scope), scope.xid()));
        hook.lastJoins().compute(url,
                (key, last) -> new Hook.LastJoin(answer, last == null ? System.nanoTime() : last.trustedAtNs()));
        noteReads(answer);
        membership = Membership.JOINED;
    }

    private static String joinClause(Scope scope) {
        return " FROM (SELECT pg_catalog.set_config('treaty.probes', 'on', true)"
                + ", pg_catalog.set_config('treaty.inherits', 'on', true)"
                + ", pg_catalog.set_config('treaty.deadlocks', 'full', true)"
                + ", treaty_at.join(?, seal => true)"
                + (scope.queues() ? ", pg_catalog.set_config('treaty.queue', 'on', true)" : "")
                + ", pg_catalog.set_config('treaty.keeps', 'on', true)) joined";
    }

    /** Returns the single value of a query whose only ? stands for the xid. */
    private String queryWithXid(String sql, String xid) throws SQLException {
        if (!prepares) {
            return query(sql.replace("?", "'" + xid + "'"));
        }
        try (PreparedStatement statement = connection.prepareStatement(sql)) {
            statement.setString(1, xid);
            statement.execute();
            return firstValue(statement);
        }
    }

    private void noteReads(String answer) {
        probes = !answer.startsWith("off");
        hooked = answer.endsWith("hooked");
    }

    /** Sends a query that may be the first to find capture's schema or functions gone. */
    private String askCapture(String sql) throws SQLException {
        return askCapture(() -> query(sql));
    }

    private static boolean isMissing(SQLException error) {
        return ("3F000".equals(error.getSQLState()) || "42883".equals(error.getSQLState())) // no such schema or function
                && String.valueOf(error.getMessage()).contains("treaty_at");
    }

    private String askCapture(Computation<String, SQLException> query) throws SQLException {
        try {
            return query.call();
        } catch (SQLException e) {
            if (isMissing(e)) {
                hook.direct().clear();
                throw noCapture(e);
            }
            throw e;
        }
    }

    /** Makes the global transaction wait for the local one, if that has written. */
    private void noteWrite(boolean certain) throws SQLException {
        try {
            if (certain || query("SELECT treaty_at.has_written()::text").equals("true")) {
                open = start(local.scope(), STILL_OPEN);
                if (local.scope().receipts().isAsked()) {
                    beginEffect(local);
                } else if (!local.scope().isBlock()) {
                    // Even a request that fails may have opened the work, which then needs an end.
                    workKey = UUID.randomUUID().toString();
                    request(() -> hook.coordinator(local).openWork(local.scope().xid(), workKey));
                }
            }
        } catch (SQLException e) {
            refusal = e;
            throw e;
        }
    }

    /** Runs the application's COMMIT or ROLLBACK. */
    private Object end(SqlText text, Computation<Object, SQLException> call) throws SQLException {
        boolean commits = text.kind() == Kind.COMMIT;
        boolean aborted = postgres.isAborted();
        Context ended = local;
        Object result;
        try {
            if (commits) {
                sealAndRegister();
            }
            result = commits ? commit(call) : call.call();
        } catch (SQLException e) {
            rollBackAfter(e); // it may be sealed and registered, and must take no more statements
            finish(e, false);
            throw e;
        }
        if (commits) {
            finish(aborted ? new SQLException(STORED_NOTHING) : null, false);
        } else {
            finish(new SQLException("a local transaction was rolled back"), true);
        }
        local = postgres.isIdle() ? null : ended;
        return result;
    }

    /** Without an xid no seal has run the deferred checks, so the COMMIT's error waits for what may have caused it. */
    private Object commit(Computation<Object, SQLException> call) throws SQLException {
        long sent = System.nanoTime();
        try {
            return call.call();
        } catch (SQLException e) {
            Map<String, Object> fields = Postgres.fieldsOf(e);
            if (outsideEntry == null || hasJoined() || !mayDependOnRows(fields)) {
                throw e;
            }
            fields.put("age_ms", (System.nanoTime() - sent) / 1e6);
            try (PreparedStatement wait = connection.prepareStatement("SELECT treaty_at.after_failed_commit(?, ?)")) {
                wait.setString(1, ownXid());
                wait.setString(2, Json.write(fields));
                wait.execute();
            } catch (SQLException failure) {
                if (replaces(failure)) {
                    throw failure;
                }
            }
            throw e;
        }
    }

    private void sealAndRegister() throws SQLException {
        if (refusal != null) {
            throw new SQLException("the local transaction is rolled back: " + refusal.getMessage(),
                    refusal.getSQLState(), refusal);
        } else if (postgres.isAborted() || membership == Membership.NONE || membership == Membership.WROTE_OUTSIDE) {
            return;
        }
        String xid = local.scope().xid();
        if (membership == Membership.MUST_REJOIN) {
            join("", local.scope());
        }
        savepoints.clear(); // a deferred constraint's error ends them all
        String branch = (String) awaitingCauses(null, () -> queryWithXid("SELECT treaty_at.seal(?)", xid));
        if (branch != null && ONLY_LOCKS.matcher(branch).find()) {
            registerLocks(xid, branch);
        } else if (branch != null) {
            open = open != null ? open : start(local.scope(), "a local COMMIT is still in flight");
            beginEffect(local);
            request(() -> hook.coordinator(local).register(xid, branch));
            registered = true;
        }
    }

    /** A branch that only keeps locks is no work. After the decision, nobody needs them. */
    private void registerLocks(String xid, String branch) throws SQLException {
        try {
            request(() -> hook.coordinator(local).register(xid, branch));
        } catch (SQLException e) {
            if (!(e.getCause() instanceof TreatyException cause) || cause instanceof ConflictException
                    || !List.of("wrong_state", "transaction_not_found", "other_life").contains(String.valueOf(cause.code()))) {
                throw e;
            }
            send("SELECT treaty_at.drop_kept_locks()");
        }
    }

    private Object runWrapped(Context context, SqlText text, boolean repeatable, Computation<Object, SQLException> call)
            throws SQLException {
        long deadline = System.nanoTime() + REPEAT_TIME.toNanos();
        var backoff = new Backoff(5, 200);
        while (true) {
            try {
                return runWrappedOnce(context, true, text, call, () -> callAndWait(text, repeatable, false, call));
            } catch (SQLException e) {
                if (!repeatable || !Postgres.mayRepeat(e)
                        || context.scope().queuesAfter(e) // a repeat would keep the connection
                        || System.nanoTime() - deadline > 0 || !Backoff.sleep(backoff.nextMs())) {
                    throw e;
                }
            }
        }
    }

    private Object runWrappedOnce(Context context, boolean waits, SqlText text, Computation<Object, SQLException> call,
            Computation<Object, SQLException> steps) throws SQLException {
        boolean committing = false;
        try {
            Object result = enterAndRun(context, waits, "BEGIN; ", text, call, steps);
            sealAndRegister();
            committing = true;
            commit(() -> {
                send("COMMIT");
                return null;
            });
            finish(null, true);
            return result;
        } catch (Throwable e) {
            String state = e instanceof SQLException error ? String.valueOf(error.getSQLState()) : "";
            boolean unknown = committing && !state.startsWith("40") && !state.startsWith("23") && !state.equals("0A000");
            rollBackAfter(e);
            finish(e, !unknown);
            throw e;
        }
    }

    private void rollBackAfter(Throwable error) {
        try {
            rollBack();
        } catch (SQLException e) {
            error.addSuppressed(e);
            try {
                connection.abort(Runnable::run); // it must not return to the pool in a transaction
            } catch (SQLException closed) {
                error.addSuppressed(closed);
            }
        }
    }

    /**
     * Records the end of the local transaction. After an error the global transaction can commit only if the local one
     * has not written, or was `withdrawn`: rolled back with the application's knowledge.
     */
    private void finish(Throwable error, boolean withdrawn) {
        if (open != null) {
            Scope scope = local.scope();
            boolean lost = error != null && !withdrawn;
            if (lost) {
                scope.lose("a local transaction that had written did not commit", error);
            }
            if (workKey != null || lost && !scope.isBlock()) {
                hook.coordinator(local).endWork(scope.xid(), workKey != null ? workKey : UUID.randomUUID().toString(),
                        lost ? "failed" : error != null ? "rolled_back" : "committed");
            }
            endEffect(lost || registered && error == null);
            open.finish(error);
        }
        open = null;
        local = null;
        membership = Membership.NONE;
        hooked = false;
        exposed = false;
        outsideEntry = null;
        enteredOutside = false;
        cursorLock = Lock.NONE;
        savepoints.clear();
        strictMark = null;
        workKey = null;
        registered = false;
        refusal = null;
    }

    @Override
    void abandon(SQLException why) {
        finish(why, false);
    }

    @Override
    Object expose(Object driverObject, Class<?> type) throws SQLException {
        Context context = contextOf(new SqlText(List.of(), true, false));
        exposed = true;
        boolean autocommit = postgres.isIdle() && connection.getAutoCommit();
        if (autocommit && context.scope().xid() != null) {
            throw new SQLException("refused: in the global transaction " + context.scope().xid() + ", writes through"
                    + " the unwrapped connection would escape in autocommit; begin a local transaction first", "0A000");
        } else if (autocommit || postgres.isAborted()) {
            return driverObject;
        }
        enter(context, canGuardOutside(), "");
        Object watched = errorsWait() ? CopyErrors.watch(driverObject, type, this) : driverObject;
        if (probes && (!hooked || watched == null) && context.scope().xid() != null
                && query("SELECT treaty_at.reads_wait()::text").equals("true")) {
            throw new SQLException("refused: in the global transaction " + context.scope().xid() + (hooked
                    ? ", the errors of a COPY through " + type.getName() + " cannot wait; unwrap PGConnection or BaseConnection"
                    : ", reads through the unwrapped connection cannot wait; run SET LOCAL treaty.reads = 'undecided' first"),
                    "0A000");
        }
        return watched == null ? driverObject : watched;
    }
}
