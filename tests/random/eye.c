#include "tests/random/eye.h"

#include "tests/live/support/native.h"
#include "tests/random/answer.h"

#include <sqlite3.h>
#include <stdio.h>

/* ---- opening ---- */

void eye_open(struct eye *e, enum dialect dialect, const char *dsn)
{
	char file[300];
	sqlite3 *lite = NULL;

	e->dialect = dialect;
	if (dialect == DIALECT_POSTGRES) {
		e->native = native_pg(dsn);
		(void)eye_run(e, "SET client_min_messages = warning", NULL);
		return;
	}
	if (dialect == DIALECT_MYSQL) {
		e->native = native_my(dsn);
		REQUIRE(mysql_set_server_option(
				e->native, MYSQL_OPTION_MULTI_STATEMENTS_ON) ==
			0);
		return;
	}
	(void)snprintf(file, sizeof file, "%s", dsn + strlen("sqlite:"));
	file[strcspn(file, "?")] = '\0';
	REQUIRE(sqlite3_open(file, &lite) == SQLITE_OK);
	sqlite3_busy_timeout(lite, 2000);
	e->native = lite;
	(void)eye_run(e, "PRAGMA foreign_keys = ON", NULL);
}

void eye_close(struct eye *e)
{
	if (e->dialect == DIALECT_POSTGRES)
		PQfinish(e->native);
	else if (e->dialect == DIALECT_MYSQL)
		mysql_close(e->native);
	else
		(void)sqlite3_close(e->native);
}

/* ---- running ---- */

static bool run_pg(PGconn *conn, const char *sql, struct buf *out)
{
	PGresult *r;
	bool good = PQsendQuery(conn, sql);

	while ((r = PQgetResult(conn))) {
		good &= PQresultStatus(r) != PGRES_FATAL_ERROR;
		for (int i = 0; out && i < PQntuples(r); i++) {
			for (int c = 0; c < PQnfields(r); c++) {
				const char *v = PQgetvalue(r, i, c);

				put_datum(out, 0,
					  PQgetisnull(r, i, c)
						  ? (struct bytes){ 0 }
						  : bytes_of(v));
			}
			buf_put_char(out, '\n');
		}
		PQclear(r);
	}
	return good;
}

static void put_rows_my(MYSQL_RES *r, struct buf *out)
{
	MYSQL_ROW row;

	while ((row = mysql_fetch_row(r))) {
		unsigned long *len = mysql_fetch_lengths(r);

		for (unsigned c = 0; out && c < mysql_num_fields(r); c++)
			put_datum(out, 0,
				  (struct bytes){ (const uint8_t *)row[c],
						  len[c] });
		if (out)
			buf_put_char(out, '\n');
	}
}

static bool run_my(MYSQL *conn, const char *sql, struct buf *out)
{
	int more = mysql_query(conn, sql);

	while (more == 0) {
		MYSQL_RES *r = mysql_store_result(conn);

		if (r)
			put_rows_my(r, out);
		mysql_free_result(r);
		more = mysql_next_result(conn);
	}
	return more < 0;
}

static bool run_lite(sqlite3 *conn, const char *sql, struct buf *out)
{
	bool good = true;

	while (*sql) {
		sqlite3_stmt *stmt = NULL;
		const char *begin = sql;

		if (sqlite3_prepare_v2(conn, sql, -1, &stmt, &sql) !=
		    SQLITE_OK) {
			/* What is behind the one that is wrong. */
			sql = strstr(begin, ";\n");
			sql = sql ? sql + 2 : "";
			good = false;
		}
		while (sqlite3_step(stmt) == SQLITE_ROW) {
			for (int c = 0; out && c < sqlite3_column_count(stmt);
			     c++) {
				const uint8_t *v = sqlite3_column_blob(stmt, c);
				int n = sqlite3_column_bytes(stmt, c);
				int type = sqlite3_column_type(stmt, c);

				if (!v && type != SQLITE_NULL)
					v = (const uint8_t *)"";
				put_datum(out, type,
					  (struct bytes){ v, (size_t)n });
			}
			if (out)
				buf_put_char(out, '\n');
		}
		good &= sqlite3_finalize(stmt) == SQLITE_OK;
	}
	return good;
}

bool eye_run(struct eye *e, const char *sql, struct buf *out)
{
	if (e->dialect == DIALECT_POSTGRES)
		return run_pg(e->native, sql, out);
	if (e->dialect == DIALECT_MYSQL)
		return run_my(e->native, sql, out);
	return run_lite(e->native, sql, out);
}

static bool run_buf(struct eye *e, struct buf *sql, struct buf *out)
{
	bool good = eye_run(e, buf_text(sql), out);

	REQUIRE(buf_error(sql) == OK);
	buf_clear(sql);
	return good;
}

/* ---- tables ---- */

const char *eye_make(struct eye *e, const struct case_list *tables)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	if (e->dialect == DIALECT_SQLITE) /* a DROP deletes */
		buf_put_text(&sql, "PRAGMA foreign_keys = OFF;\n");
	/* Children come after their parents. */
	for (int t = CASE_TABLES - 1; t >= 0; t--)
		buf_printf(&sql, "DROP TABLE IF EXISTS t%d%s;\n", t,
			   e->dialect == DIALECT_POSTGRES ? " CASCADE" : "");
	if (e->dialect == DIALECT_SQLITE)
		buf_put_text(&sql, "PRAGMA foreign_keys = ON");
	REQUIRE(run_buf(e, &sql, NULL));
	buf_fini(&sql);
	for (size_t i = 0; i < tables->n; i++)
		if (!eye_run(e, tables->at[i], NULL))
			return tables->at[i];
	return NULL;
}

/* The number of the table that the statement makes, or -1. */
static int table_of(const char *sql)
{
	return strncmp(sql, "CREATE TABLE t", 14) == 0 ? sql[14] - '0' : -1;
}

/* The database gives its keys out. */
static bool is_numbered(const char *sql)
{
	return strstr(sql, "IDENTITY") || strstr(sql, "AUTO_INCREMENT") ||
	       strstr(sql, "AUTOINCREMENT");
}

static const struct {
	const char *begin, *again, *between, *row, *behind_row, *end;
} fill[] = {
	[DIALECT_POSTGRES] = { "DO $fill$ BEGIN\n",
			       "PERFORM setval('t%d_c0_seq', 100, false);\n",
			       "", "BEGIN ",
			       "; EXCEPTION WHEN OTHERS THEN NULL; END;\n",
			       "END $fill$" },
	[DIALECT_MYSQL] = { "SET foreign_key_checks = 0;\n",
			    "ALTER TABLE t%d AUTO_INCREMENT = 100;\n",
			    "SET foreign_key_checks = 1;\n"
			    "DROP PROCEDURE IF EXISTS fill;\n"
			    "CREATE PROCEDURE fill() BEGIN "
			    "DECLARE CONTINUE HANDLER FOR "
			    "SQLEXCEPTION BEGIN END;\nSTART TRANSACTION;\n",
			    "", ";\n", "COMMIT;\nEND;\nCALL fill()" },
	[DIALECT_SQLITE] = { "PRAGMA foreign_keys = OFF;\nBEGIN;\n",
			     "DELETE FROM sqlite_sequence WHERE name = "
			     "'t%d';\n",
			     "COMMIT;\nPRAGMA foreign_keys = ON;\nBEGIN;\n", "",
			     ";\n", "COMMIT" },
};

void eye_fill(struct eye *e, const struct case_list *tables,
	      const struct case_list *rows)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	buf_put_text(&sql, fill[e->dialect].begin);
	for (size_t i = tables->n; i > 0; i--) {
		int t = table_of(tables->at[i - 1]);

		if (t < 0)
			continue;
		buf_printf(&sql, "DELETE FROM t%d;\n", t);
		if (is_numbered(tables->at[i - 1]))
			buf_printf(&sql, fill[e->dialect].again, t);
	}
	buf_put_text(&sql, fill[e->dialect].between);
	for (size_t i = 0; i < rows->n; i++)
		buf_printf(&sql, "%s%s%s", fill[e->dialect].row, rows->at[i],
			   fill[e->dialect].behind_row);
	buf_put_text(&sql, fill[e->dialect].end);
	REQUIRE(run_buf(e, &sql, NULL) || e->dialect == DIALECT_SQLITE);
	buf_fini(&sql);
}

void eye_look(struct eye *e, const struct case_list *tables, struct buf *out)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	for (size_t i = 0; i < tables->n; i++) {
		int t = table_of(tables->at[i]);

		if (t >= 0)
			buf_printf(&sql, "SELECT 't%d', t%d.* FROM t%d;\n", t,
				   t, t);
	}
	REQUIRE(run_buf(e, &sql, out));
	buf_fini(&sql);
	sort_lines(out);
}

/* Statements that give statements. */
static const char *const numbers[] = {
	[DIALECT_POSTGRES] =
		"SELECT format('SELECT setval(''t%d_c0_seq'', %%s, %%L)', "
		"last_value, is_called) FROM t%d_c0_seq;\n",
	[DIALECT_MYSQL] =
		"SELECT CONCAT('ALTER TABLE t%d AUTO_INCREMENT = ', "
		"AUTO_INCREMENT) FROM information_schema.TABLES WHERE "
		"TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 't%d';\n",
	[DIALECT_SQLITE] =
		"SELECT 'REPLACE INTO sqlite_sequence (rowid, name, seq) "
		"SELECT (SELECT rowid FROM sqlite_sequence WHERE name = '''"
		"|| name || '''), ''' || name || ''', ' || seq "
		"FROM sqlite_sequence WHERE name IN ('t%d', 't%d');\n",
};

void eye_numbers(struct eye *e, const struct case_list *tables, struct buf *out)
{
	struct buf sql, said;
	char *copy, *rest, *line;

	buf_init(&sql, &mem_heap);
	buf_init(&said, &mem_heap);
	for (size_t i = 0; i < tables->n; i++)
		if (table_of(tables->at[i]) >= 0 && is_numbered(tables->at[i]))
			buf_printf(&sql, numbers[e->dialect],
				   table_of(tables->at[i]),
				   table_of(tables->at[i]));
	if (sql.len)
		REQUIRE(run_buf(e, &sql, &said));
	copy = rest = mem_text(&mem_heap, buf_bytes(&said));
	REQUIRE(copy);
	/* "type:statement|" */
	while ((line = strsep(&rest, "\n")) && *line) {
		line[strlen(line) - 1] = '\0';
		buf_printf(out, "%s;\n", strchr(line, ':') + 1);
	}
	mem_free(&mem_heap, copy);
	buf_fini(&said);
	buf_fini(&sql);
}
