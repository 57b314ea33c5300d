import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** Plain JDBC, once for each set of connection options. */
record OnJdbc(Connection db, int round) {
	static final String ADD = "INSERT INTO author (name, balance) VALUES (?, ?)";
	static final String PAY = "UPDATE author SET balance = balance + ? WHERE id = ?";
	static final Object[] SAMPLE = {Long.MAX_VALUE, new BigDecimal("-0.000001"), 1e-300, false,
			"a'b\\ 🙂", LocalDate.of(2024, 2, 29), new byte[] {0, -1, '\''},
			LocalDateTime.of(2024, 1, 2, 3, 4, 5, 678901000)};

	static void run(String... modes) throws SQLException {
		for (int round = 0; round < modes.length; round++) {
			try (Connection db = DriverManager.getConnection(Main.url + "&" + modes[round])) {
				if (!Main.INIT_SQL.isEmpty())
					db.createStatement().execute(Main.INIT_SQL);
				new OnJdbc(db, round).inAutocommit(modes[round] + ": ");
				new OnJdbc(db, round).inTransaction(modes[round] + ": ");
			}
		}
	}

	static List<String> rows(ResultSet result) throws SQLException {
		List<String> rows = new ArrayList<>();
		while (result.next()) {
			Object[] row = new Object[result.getMetaData().getColumnCount()];
			for (int i = 0; i < row.length; i++)
				row[i] = result.getObject(i + 1);
			rows.add(Arrays.deepToString(row));
		}
		return rows;
	}

	static PreparedStatement bind(PreparedStatement statement, Object... values) throws SQLException {
		for (int i = 0; i < values.length; i++)
			statement.setObject(i + 1, values[i]);
		return statement;
	}

	Object query(String sql, Object... values) throws SQLException {
		try (PreparedStatement statement = db.prepareStatement(sql)) {
			statement.setFetchSize(2);
			return rows(bind(statement, values).executeQuery());
		}
	}

	Object write(String sql, Object... values) throws SQLException {
		try (PreparedStatement statement = db.prepareStatement(sql, Statement.RETURN_GENERATED_KEYS)) {
			return List.of(bind(statement, values).executeUpdate(), rows(statement.getGeneratedKeys()));
		}
	}

	Object batch(String sql, boolean keys) throws SQLException {
		try (PreparedStatement statement = db.prepareStatement(sql,
				keys ? Statement.RETURN_GENERATED_KEYS : Statement.NO_GENERATED_KEYS)) {
			for (int n = 0; n < 7; n++)
				bind(statement, n, 2).addBatch();
			return new Object[] {statement.executeBatch(), keys ? rows(statement.getGeneratedKeys()) : null};
		}
	}

	void inAutocommit(String mode) {
		String insertBook = "INSERT INTO book (price, author_id, title) VALUES (?, ?, 'batch')";
		Main.step(mode + "insert", () -> write(ADD, "new " + round, 1));
		Main.step(mode + "upsert", () -> write(ADD + (Main.pg
				? " ON CONFLICT (name) DO UPDATE SET balance = excluded.balance"
				: " ON DUPLICATE KEY UPDATE balance = VALUES(balance)"), "bob", round));
		Main.step(mode + "cascading delete", () -> write("DELETE FROM book WHERE author_id = ?", 2));
		Main.step(mode + "insert batch", () -> batch(insertBook, false));
		Main.step(mode + "insert batch with keys", () -> batch(insertBook, true));
		Main.step(mode + "update batch", () -> batch(PAY, false));
		Main.step(mode + "insert types", () -> write("INSERT INTO sample (id, big, amount, ratio, flag,"
				+ " note, born, raw, moment) VALUES (3, ?, ?, ?, ?, ?, ?, ?, ?)", SAMPLE));
		Main.step(mode + "update types", () -> write("UPDATE sample SET big = ?, amount = ?, ratio = ?,"
				+ " flag = ?, note = ?, born = ?, raw = ?, moment = ? WHERE id = 1", SAMPLE));
		Main.step(mode + "read types", () -> query("SELECT * FROM sample ORDER BY id FOR UPDATE"));
		Main.step(mode + "delete types", () -> write("DELETE FROM sample WHERE id > ?", 1));
		Main.step(mode + "updateRow()", this::updatableResult);
	}

	Object updatableResult() throws SQLException {
		try (Statement statement = db.createStatement(ResultSet.TYPE_SCROLL_INSENSITIVE,
				ResultSet.CONCUR_UPDATABLE)) {
			ResultSet tags = statement.executeQuery("SELECT id, name FROM tag ORDER BY id");
			tags.next();
			tags.updateString("name", "renamed " + round);
			tags.updateRow();
			tags.last();
			tags.deleteRow();
			tags.moveToInsertRow();
			tags.updateInt("id", 10 + round);
			tags.updateString("name", "inserted");
			tags.insertRow();
		}
		return query("SELECT * FROM tag ORDER BY id");
	}

	void inTransaction(String mode) {
		Main.step(mode + "savepoint", () -> {
			db.setTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED);
			db.setAutoCommit(false);
			batch(PAY, false);
			Savepoint savepoint = db.setSavepoint();
			write(PAY, 6, 3);
			String error = Main.errorOf(() -> write(ADD, "ann", 0));
			db.rollback(savepoint);
			db.commit();
			return error;
		});
		Main.step(mode + "local rollback", () -> {
			write(PAY, 9, 1);
			db.rollback();
			return db.isValid(60);
		});
		Main.step(mode + "join", () -> query("SELECT a.name, a.balance, b.price FROM author a"
				+ " JOIN book b ON b.author_id = a.id ORDER BY b.id"));
		Main.step(mode + "commit by autocommit", () -> {
			Object result = write(PAY, 1, 1);
			db.setAutoCommit(true);
			return result;
		});
	}
}
