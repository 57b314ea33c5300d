#include "tests/live/support/sql.h"

#include "tests/live/support/servers.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <libpq-fe.h>
#include <sqlite3.h>

struct arena sql_arena;

struct db *sql_open(const char *dsn)
{
	struct db_error error = { 0 };
	struct db *db;

	if (db_open(&db, &mem_heap, dsn, &error) != OK)
		fail_msg("%s: %s", dsn, error.message);
	return db;
}

struct db *sql_open_file(const char *name)
{
	char dsn[300];

	(void)snprintf(dsn, sizeof dsn, "sqlite:%s/%s?create=1", servers.dir,
		       name);
	return sql_open(dsn);
}

static struct db_result run(struct db *db, struct arena *arena, const char *sql)
{
	struct db_stmt stmt = { .sql = bytes_of(sql) };
	struct db_result r;

	if (db_exec(db, &stmt, arena, &r) != OK)
		fail_msg("%s: %s", sql, db_error(db)->message);
	return r;
}

void sql_script(struct db *db, const char *sql)
{
	if (db_sqlite(db)) {
		if (sqlite3_exec(db_sqlite(db), sql, NULL, NULL, NULL))
			fail_msg("%s: %s", sqlite3_errmsg(db_sqlite(db)), sql);
		return;
	}
	PQclear(PQexec(db_pg(db), sql));
	if (*PQerrorMessage(db_pg(db)))
		fail_msg("%s%s", PQerrorMessage(db_pg(db)), sql);
}

int64_t sql_number(struct db *db, const char *sql)
{
	struct db_result r;
	struct arena arena;
	int64_t n = 0;

	arena_init(&arena, &mem_heap, 0);
	r = run(db, &arena, sql);
	if (r.n_rows > 0 && db_value(&r, 0, 0).type != VALUE_NULL)
		n = strtoll(arena_text(&arena, db_value(&r, 0, 0).data), NULL,
			    10);
	arena_fini(&arena);
	return n;
}

void sql_do(struct db *db, const char *sql)
{
	(void)sql_number(db, sql);
}

int64_t sql_ask(const char *dsn, const char *sql)
{
	struct db *db = sql_open(dsn);
	int64_t n = sql_number(db, sql);

	db_free(db);
	return n;
}

/* ---- results that stay ---- */

int sql_up(void **state)
{
	arena_init(&sql_arena, &mem_heap, 0);
	return servers_up(state);
}

int sql_down(void **state)
{
	arena_fini(&sql_arena);
	return servers_down(state);
}

struct db_result sql_run(struct db *db, const char *sql)
{
	return run(db, &sql_arena, sql);
}
