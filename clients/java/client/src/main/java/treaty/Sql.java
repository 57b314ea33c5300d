package treaty;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import treaty.internal.OwnSql;

/** Runs the statements of the barrier and of Once on one connection. */
final class Sql {
    private final Connection connection;
    private final boolean postgres;

    Sql(Connection connection) throws SQLException {
        String product = connection.getMetaData().getDatabaseProductName();
        this.connection = connection;
        this.postgres = product.equals("PostgreSQL");
        if (!postgres && !product.equals("MySQL") && !product.equals("MariaDB")) {
            throw new SQLException("Treaty's tables need PostgreSQL, MySQL or MariaDB, not " + product
                    + "; run the tests on one of these, or skip createTable() in their profile");
        }
    }

    boolean isPostgres() {
        return postgres;
    }

    /** Returns the number of changed rows. */
    int update(String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(sql)) {
            return OwnSql.call(bind(statement, values)::executeUpdate);
        }
    }

    /** Returns the first value of the first row, or null. */
    String query(String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(sql);
                ResultSet rows = OwnSql.call(bind(statement, values)::executeQuery)) {
            return rows.next() ? rows.getString(1) : null;
        }
    }

    /** Returns the generated id of a row, or null if none was inserted. */
    String insertReturningId(String sql, Object... values) throws SQLException {
        if (postgres) {
            return query(sql + " RETURNING id", values);
        }
        try (PreparedStatement statement = connection.prepareStatement(sql, Statement.RETURN_GENERATED_KEYS)) {
            if (bind(statement, values).executeUpdate() == 0) {
                return null;
            }
            try (ResultSet keys = statement.getGeneratedKeys()) {
                keys.next();
                return keys.getString(1);
            }
        }
    }

    /** Returns an INSERT that skips a duplicate. The text starts with the table's name. */
    String insertIfAbsent(String rest) {
        return postgres ? "INSERT INTO " + rest + " ON CONFLICT DO NOTHING" : "INSERT IGNORE INTO " + rest;
    }

    /** Looks where CREATE TABLE would put the table. DDL for an existing table would wait for open work. */
    boolean hasTable(String table) throws SQLException {
        if (postgres) {
            return query("SELECT to_regclass(" + (table.contains(".") ? "" : "quote_ident(current_schema()) || '.' || ")
                    + "?)", table) != null;
        }
        return query("SELECT 1 FROM information_schema.tables WHERE " + mysqlName(table)) != null;
    }

    static String mysqlName(String table) {
        int dot = table.indexOf('.');
        return "table_schema = " + (dot < 0 ? "DATABASE()" : "'" + table.substring(0, dot) + "'")
                + " AND table_name = '" + table.substring(dot + 1) + "'";
    }

    private static PreparedStatement bind(PreparedStatement statement, Object... values) throws SQLException {
        for (int i = 0; i < values.length; i++) {
            statement.setObject(i + 1, values[i]);
        }
        return statement;
    }
}
