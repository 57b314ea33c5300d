package treaty.jdbc;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import treaty.Computation;
import treaty.jdbc.SqlText.Scans;

/**
 * Passes statements' plans to capture, which waits for the undecided changes that fit them. It uses statements of its
 * own, so the application's results, warnings and generated keys stay as they are.
 */
record ReadProbe(Connection connection, Postgres postgres) {
    /** A longer batch has no plans. */
    static final int STATEMENTS_MAX = 100;
    /** Precedes the join in its SELECT, so it costs no round trip, and holds behind PgBouncer. */
    static final String START = "CASE WHEN coalesce(pg_catalog.current_setting('treaty.reads', true), '') = '' THEN 'off'"
            + " WHEN pg_catalog.to_regprocedure('treaty_at.before_read(text)') IS NULL THEN 'missing'"
            + " ELSE pg_catalog.set_config('treaty.probes', 'on', true) END";

    /** One statement of a call. The parameters are null unless it is prepared. */
    record Query(String sql, Parameters parameters) { }

    /** Waits before a call that scans, and returns whether after_read() must follow it. */
    boolean before(Computation<Object, SQLException> call) throws SQLException {
        if (!(call instanceof StatementCall own) || own.queries().size() > STATEMENTS_MAX) {
            return await(null, 0);
        }
        int timeout = own.statement().getQueryTimeout();
        boolean again = false;
        for (Query query : own.queries()) {
            Scans scans = new SqlText(List.of(query.sql()), true, postgres.backslashesEscape()).scans();
            if (scans != Scans.NONE) {
                again |= await(scans == Scans.PLAN ? planOf(query, timeout) : null, timeout);
            }
        }
        return again;
    }

    /** Returns null if a parameter is unknown. */
    private String planOf(Query query, int timeout) throws SQLException {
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

    private boolean await(String plan, int timeout) throws SQLException {
        try (PreparedStatement wait = connection.prepareStatement("SELECT treaty_at.before_read(?)::text")) {
            wait.setQueryTimeout(timeout);
            wait.setString(1, plan);
            wait.execute();
            return Session.firstValue(wait).equals("true");
        }
    }
}
