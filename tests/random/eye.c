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
	buf_init(&e->look, &mem_heap);
	buf_init(&e->empty, &mem_heap);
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
	(void)eye_run(e, "PRAGMA foreign_keys = ON;\nPRAGMA synchronous = OFF",
		      NULL);
}

void eye_close(struct eye *e)
{
	buf_fini(&e->look);
	buf_fini(&e->empty);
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

/* Runs a query whose rows are statements, and appends those to *out. */
static void put_statements(struct eye *e, const char *query, struct buf *out)
{
	char *copy, *rest, *line;
	struct buf said;

	buf_init(&said, &mem_heap);
	REQUIRE(eye_run(e, query, &said));
	copy = rest = mem_text(&mem_heap, buf_bytes(&said));
	REQUIRE(copy);
	/* "type:statement|" */
	while ((line = strsep(&rest, "\n")) && *line) {
		line[strlen(line) - 1] = '\0';
		buf_printf(out, "%s;\n", strchr(line, ':') + 1);
	}
	mem_free(&mem_heap, copy);
	buf_fini(&said);
}

#define PG_TABLES                                                              \
	" FROM pg_class WHERE relnamespace = 'public'::regnamespace AND "      \
	"relname NOT LIKE 'undo_log%' AND NOT relispartition AND relkind IN "
#define MY_TABLES                                                              \
	" FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND " \
	"TABLE_NAME NOT LIKE 'undo_log%'"
#define LITE_TABLES                                                            \
	" FROM sqlite_master WHERE name NOT LIKE 'undo_log%' AND name NOT "    \
	"LIKE 'sqlite%' AND type IN "

/* Queries of the catalog that give statements. Tables are emptied in descending
 * order, so that those which triggers write come last. */
static const struct {
	const char *no_checks, *checks, *drop, *empty, *look;
} catalog[] = {
	[DIALECT_POSTGRES] = {
		"", "",
		"SELECT 'DROP ' || CASE relkind WHEN 'v' THEN 'VIEW' ELSE 'TABLE' END "
		"|| ' IF EXISTS ' || relname || ' CASCADE'" PG_TABLES "('r', 'p', 'v') "
		"UNION ALL SELECT 'DROP FUNCTION ' || proname || ' CASCADE' "
		"FROM pg_proc WHERE pronamespace = 'public'::regnamespace",
		"SELECT 'DELETE FROM ' || relname" PG_TABLES "('r', 'p')",
		"SELECT format('SELECT %L, * FROM %s', relname, relname)"
		PG_TABLES "('r', 'p')",
	},
	[DIALECT_MYSQL] = {
		"SET foreign_key_checks = 0;\n", "SET foreign_key_checks = 1;\n",
		"SELECT CONCAT('DROP ', IF(TABLE_TYPE = 'VIEW', 'VIEW ', 'TABLE '), "
		"TABLE_NAME)" MY_TABLES ";\n"
		"SELECT CONCAT('DROP FUNCTION ', ROUTINE_NAME) FROM "
		"information_schema.ROUTINES WHERE ROUTINE_SCHEMA = DATABASE()",
		"SELECT CONCAT('DELETE FROM ', TABLE_NAME)" MY_TABLES
		" AND TABLE_TYPE <> 'VIEW' ORDER BY TABLE_NAME DESC",
		/* MySQL prints the DECIMAL 2.5 and the DOUBLE 2.5 alike. */
		"SELECT CONCAT('SELECT ''', TABLE_NAME, ''', ', GROUP_CONCAT("
		"COLUMN_NAME, IF(DATA_TYPE = 'json', CONCAT(', JSON_TYPE(', "
		"COLUMN_NAME, '->''$.p'')'), '') ORDER BY ORDINAL_POSITION), "
		"' FROM ', TABLE_NAME) FROM information_schema.COLUMNS WHERE "
		"TABLE_SCHEMA = DATABASE() AND TABLE_NAME IN (SELECT TABLE_NAME"
		MY_TABLES " AND TABLE_TYPE <> 'VIEW') GROUP BY TABLE_NAME",
	},
	[DIALECT_SQLITE] = {
		"PRAGMA foreign_keys = OFF;\n", "PRAGMA foreign_keys = ON;\n",
		"SELECT 'DROP ' || type || ' ' || name" LITE_TABLES "('table', 'view')",
		"SELECT 'DELETE FROM ' || name" LITE_TABLES "('table') ORDER BY name DESC",
		"SELECT 'SELECT ''' || name || ''', * FROM ' || name" LITE_TABLES "('table')",
	},
};

const char *eye_make(struct eye *e, const struct case_list *tables)
{
	const char *failed = NULL;
	struct buf sql;

	buf_init(&sql, &mem_heap);
	buf_put_text(&sql, catalog[e->dialect].no_checks);
	put_statements(e, catalog[e->dialect].drop, &sql);
	REQUIRE(run_buf(e, &sql, NULL));
	for (size_t i = 0; i < tables->n && !failed; i++)
		if (!eye_run(e, tables->at[i], NULL))
			failed = tables->at[i];
	buf_fini(&sql);
	REQUIRE(eye_run(e, catalog[e->dialect].checks, NULL));
	buf_clear(&e->empty);
	buf_clear(&e->look);
	put_statements(e, catalog[e->dialect].empty, &e->empty);
	put_statements(e, catalog[e->dialect].look, &e->look);
	return failed;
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

/* Runs each statement, whether or not the ones before it fail. */
static void run_each(struct eye *e, const struct case_list *list)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	for (size_t i = 0; i < list->n;) {
		int more;

		if (e->dialect == DIALECT_SQLITE) {
			(void)eye_run(e, list->at[i++], NULL);
			continue;
		}
		if (e->dialect == DIALECT_POSTGRES) {
			/* With the extension, an error just after a rollback would be a conflict. */
			buf_put_text(&sql,
				     "SET LOCAL treaty.reads = 'undecided';\n");
			buf_put_text(
				&sql,
				"DO $fill$ BEGIN SET CONSTRAINTS ALL IMMEDIATE;\n");
			while (i < list->n)
				buf_printf(
					&sql,
					"BEGIN %s; EXCEPTION WHEN OTHERS THEN NULL; END;\n",
					list->at[i++]);
			buf_put_text(&sql, "END $fill$");
			if (!run_buf(e, &sql, NULL)) {
				(void)fputs(PQerrorMessage(e->native), stderr);
				REQUIRE(false);
			}
			break;
		}
		/* MySQL stops at a failure; the next round continues behind it. */
		buf_clear(&sql);
		for (size_t k = i; k < list->n; k++)
			buf_printf(&sql, "%s;\n", list->at[k]);
		for (more = mysql_query(e->native, buf_text(&sql)); more == 0;
		     i++)
			more = mysql_next_result(e->native);
		i++;
	}
	buf_fini(&sql);
}

void eye_fill(struct eye *e, const struct random_case *c)
{
	struct buf sql;

	run_each(e, &c->resets);
	buf_init(&sql, &mem_heap);
	buf_put_text(&sql,
		     e->dialect == DIALECT_POSTGRES
			     ? "SET LOCAL session_replication_role = replica;\n"
			     : catalog[e->dialect].no_checks);
	buf_put(&sql, buf_bytes(&e->empty));
	for (size_t i = 0; i < c->tables.n && !c->masks_keys; i++) {
		int t = table_of(c->tables.at[i]);

		if (t < 0 || !is_numbered(c->tables.at[i]))
			continue;
		buf_printf(
			&sql,
			e->dialect == DIALECT_POSTGRES
				? "SELECT setval('t%d_c0_seq', 100, false);\n"
			: e->dialect == DIALECT_MYSQL
				? "ALTER TABLE t%d AUTO_INCREMENT = 100;\n"
				: "DELETE FROM sqlite_sequence WHERE name = 't%d';\n",
			t);
	}
	buf_put_text(&sql, catalog[e->dialect].checks);
	REQUIRE(run_buf(e, &sql, NULL));
	buf_fini(&sql);
	run_each(e, &c->rows);
}

void snapshot_tables(struct eye *e, struct buf *out)
{
	REQUIRE(e->look.len == 0 || eye_run(e, buf_text(&e->look), out));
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
	struct buf sql;

	buf_init(&sql, &mem_heap);
	for (size_t i = 0; i < tables->n; i++)
		if (table_of(tables->at[i]) >= 0 && is_numbered(tables->at[i]))
			buf_printf(&sql, numbers[e->dialect],
				   table_of(tables->at[i]),
				   table_of(tables->at[i]));
	if (sql.len)
		put_statements(e, buf_text(&sql), out);
	buf_fini(&sql);
}
