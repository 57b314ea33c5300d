#include "tests/random/sides.h"

#include "base/os/clock.h"
#include "tests/live/support/native.h"
#include "tests/live/support/sql.h"
#include "tests/random/calls.h"

#include <sqlite3.h>
#include <stdio.h>
#include <unistd.h>

/* ---- opening ---- */

/* No test here ends a server: nothing must reach the disk. */
static const char *const calm[] = {
	[DIALECT_POSTGRES] =
		"ALTER SYSTEM SET fsync = off;\n"
		"ALTER SYSTEM SET full_page_writes = off;\n"
		"SELECT pg_reload_conf();\n"
		"ALTER ROLE treaty SET synchronous_commit = off;\n"
		"ALTER ROLE treaty SET lock_timeout = '2s';\n"
		"CREATE ROLE stranger IN ROLE pg_read_all_data, pg_write_all_data;\n"
		"REVOKE TEMP ON DATABASE postgres FROM PUBLIC;\n"
		"CREATE SCHEMA ext;\n"
		"CREATE EXTENSION citext SCHEMA ext;\n"
		"CREATE EXTENSION seg SCHEMA ext;\n"
		/* A copy has the same type OIDs. */
		"CREATE DATABASE twin TEMPLATE postgres",
	[DIALECT_MYSQL] =
		"SET GLOBAL innodb_flush_log_at_trx_commit = 0;\n"
		"SET GLOBAL innodb_lock_wait_timeout = 2 /*!80000 , "
		"GLOBAL information_schema_stats_expiry = 0 */;\n"
		"SET GLOBAL sync_binlog = 0, GLOBAL log_bin_trust_function_creators = 1;\n"
		"CREATE DATABASE elsewhere;\n"
		"CREATE DATABASE twin",
};

static void do_all(struct db *db, const char *sql)
{
	while (sql) {
		const char *end = strstr(sql, ";\n");
		char *one = mem_text(&mem_heap,
				     (struct bytes){ (const uint8_t *)sql,
						     end ? (size_t)(end - sql)
							 : strlen(sql) });

		sql_do(db, one);
		mem_free(&mem_heap, one);
		sql = end ? end + 2 : NULL;
	}
}

/* Once for each program: what both sides need of the server. */
static void prepare(struct sides *s)
{
	static bool done;
	const char *base = s->dialect == DIALECT_POSTGRES ? servers.postgresql
			   : servers.mysql[0]             ? servers.mysql
							  : servers.mariadb;
	const char *slash = strrchr(base, '/');
	struct db *db;

	(void)snprintf(s->dsn, sizeof s->dsn, "%s", base);
	(void)snprintf(s->twin_dsn, sizeof s->twin_dsn, "%.*s/twin",
		       (int)(slash - base), base);
	s->schema = s->dialect == DIALECT_POSTGRES ? "public" : slash + 1;
	s->twin_schema = s->dialect == DIALECT_POSTGRES ? "public" : "twin";
	if (done)
		return;
	db = sql_open(base);
	do_all(db, calm[s->dialect]);
	/* Nobody gives up a lock while a direct writer waits, either. And the cases have
	 * locking reads that only a scan can follow. */
	if (s->captured)
		do_all(db,
		       "ALTER DATABASE postgres SET treaty.lock_wait = '1ms';\n"
		       "ALTER DATABASE postgres SET treaty.scan_for_locks = on");
	db_free(db);
	REQUIRE(captured_install(base, s->captured));
	done = true;
}

static void prepare_files(struct sides *s)
{
	static int n;

	(void)snprintf(s->dsn, sizeof s->dsn, "sqlite:%s/random%d.db?create=1",
		       servers.dir, n);
	(void)snprintf(s->twin_dsn, sizeof s->twin_dsn,
		       "sqlite:%s/twin%d.db?create=1", servers.dir, n);
	s->schema = s->twin_schema = "main";
	n++;
}

static void open_twin(struct sides *s, struct side_hand *h)
{
	struct db_error e = { 0 };
	int rc = E_IO;

	if (s->dialect == DIALECT_POSTGRES) {
		h->native = native_pg(s->twin_dsn);
		rc = db_of_pg(&h->db, &mem_heap, h->native, &e);
	} else if (s->dialect == DIALECT_MYSQL) {
		h->native = native_my(s->twin_dsn);
		rc = db_of_mysql(&h->db, &mem_heap, h->native, &e);
	} else {
		char file[300];
		sqlite3 *conn = NULL;

		(void)snprintf(file, sizeof file, "%s",
			       s->twin_dsn + strlen("sqlite:"));
		file[strcspn(file, "?")] = '\0';
		REQUIRE(sqlite3_open_v2(file, &conn, SQLITE_OPEN_READWRITE,
					NULL) == SQLITE_OK);
		sqlite3_busy_timeout(conn, 2000);
		sqlite3_exec(conn, "PRAGMA foreign_keys = ON", NULL, NULL,
			     NULL);
		h->native = conn;
		rc = db_of_sqlite(&h->db, &mem_heap, conn, &e);
	}
	REQUIRE(rc == OK);
	/* The driver's first use reads the session's settings, which changes ROW_COUNT(). */
	sql_do(h->db, "SELECT 1");
}

static void close_twin(const struct sides *s, struct side_hand *h)
{
	db_free(h->db);
	if (s->dialect == DIALECT_POSTGRES)
		PQfinish(h->native);
	else if (s->dialect == DIALECT_MYSQL)
		mysql_close(h->native);
	else
		(void)sqlite3_close(h->native);
}

/* Nobody gives up a lock while another one waits. */
static const struct treaty_at_options options = {
	.no_thread = true,
	.lock_wait_ms = 1,
	.retries = 1,
	.retry_for_ms = 1,
};

/* Of each world, only .native and .at. */
static void wrap_captured(struct sides *s)
{
	for (int i = 0; i < CASE_HANDS; i++) {
		struct at_world *w = &s->worlds[i];

		w->native = native_pg(s->dsn);
		REQUIRE(treaty_at_wrap_pg(s->proxy.treaty, w->native, &options,
					  &w->at) == TREATY_OK);
	}
	REQUIRE(treaty_at_exec(s->worlds[CASE_STRANGER].at, "SET ROLE stranger",
			       NULL, 0, NULL) == TREATY_OK);
}

static void unwrap_captured(struct sides *s)
{
	for (int i = 0; i < CASE_HANDS; i++) {
		treaty_at_unwrap(s->worlds[i].at);
		PQfinish(s->worlds[i].native);
	}
}

static void open_worlds(struct sides *s)
{
	struct at_world *first = &s->worlds[0];

	if (s->proxied) {
		struct db *db = sql_open(s->dsn);

		proxy_side_open(&s->proxy, s->dialect, s->dsn);
		sql_do(db, "DELETE FROM undo_log");
		if (s->dialect == DIALECT_MYSQL)
			sql_do(db, "DELETE FROM elsewhere.undo_log");
		db_free(db);
		return;
	}
	if (s->captured) {
		proxy_side_open_coordinator(&s->proxy);
		wrap_captured(s);
		return;
	}
	world_open(first, s->dsn, &options);
	first->desk.alone = true;
	for (int i = 1; i < CASE_STRANGER; i++)
		world_open_second(&s->worlds[i], first, &options);
	/* The next connection copies this DSN. */
	if (s->dialect == DIALECT_MYSQL)
		memcpy(strrchr(first->dsn, '/'), "/elsewhere",
		       sizeof "/elsewhere");
	world_open_second(&s->worlds[CASE_STRANGER], first, &options);
	if (s->dialect == DIALECT_POSTGRES)
		world_exec(&s->worlds[CASE_STRANGER], "SET ROLE stranger",
			   TREATY_OK);
	world_sql(first, "DELETE FROM undo_log");
	world_sql(&s->worlds[CASE_STRANGER], "DELETE FROM undo_log");
}

static void close_worlds(struct sides *s)
{
	if (s->captured && !s->proxied)
		unwrap_captured(s);
	if (s->proxied || s->captured) {
		proxy_side_close(&s->proxy);
		return;
	}
	for (int i = CASE_HANDS - 1; i > 0; i--)
		world_close_second(&s->worlds[i]);
	world_close(&s->worlds[0]);
}

void sides_open(struct sides *s, enum dialect dialect, bool proxied,
		enum captured captured)
{
	memset(s, 0, sizeof *s);
	s->dialect = dialect;
	s->proxied = proxied;
	s->captured = captured;
	if (dialect == DIALECT_SQLITE)
		prepare_files(s);
	else
		prepare(s);
	open_worlds(s);
	eye_open(&s->eye, dialect, s->dsn);
	eye_open(&s->twin_eye, dialect, s->twin_dsn);
	for (int i = 0; i < CASE_HANDS; i++)
		open_twin(s, &s->twins[i]);
}

void sides_restart(struct sides *s)
{
	close_worlds(s);
	if (s->captured)
		REQUIRE(eye_run(
			&s->eye,
			"SELECT treaty_at.release(xid) FROM treaty_at.holders()",
			NULL));
	open_worlds(s);
}

void sides_reconnect(struct sides *s)
{
	if (s->proxied) {
		proxy_side_reconnect(&s->proxy);
	} else if (s->captured) {
		unwrap_captured(s);
		wrap_captured(s);
	} else {
		sides_restart(s);
	}
}

void sides_close(struct sides *s)
{
	for (int i = 0; i < CASE_HANDS; i++)
		close_twin(s, &s->twins[i]);
	close_worlds(s);
	eye_close(&s->eye);
	eye_close(&s->twin_eye);
}

static void put_undo_records(struct sides *s, const char *condition,
			     struct buf *out)
{
	static const char *const tables[] = { "undo_log",
					      "elsewhere.undo_log" };
	struct buf sql;

	buf_init(&sql, &mem_heap);
	for (int i = 0; i <= (s->dialect == DIALECT_MYSQL); i++)
		buf_printf(&sql,
			   "SELECT 'undo_log', xid, branch_id FROM %s"
			   " WHERE log_status = 0%s;\n",
			   tables[i], condition);
	if (s->captured)
		buf_put_text(&sql, CAPTURED_UNDECIDED_SQL);
	REQUIRE(eye_run(&s->eye, buf_text(&sql), out));
	buf_fini(&sql);
}

void sides_undo_records(struct sides *s, struct buf *out)
{
	struct buf condition;

	buf_init(&condition, &mem_heap);
	if (s->proxied) {
		buf_printf(&condition, " AND xid IN (''%s)",
			   buf_text(&s->proxy.undone));
		buf_clear(&s->proxy.undone);
	}
	put_undo_records(s, buf_text(&condition), out);
	buf_fini(&condition);
}

void sides_await_no_undo_records(struct sides *s, struct buf *out)
{
	put_undo_records(s, "", out);
	for (int ms = 0; out->len > 0 && ms < PATIENCE_MS; ms += 20) {
		(void)usleep(20000);
		buf_clear(out);
		put_undo_records(s, "", out);
	}
}

/* ---- transactions ---- */

struct treaty_tx *sides_begin(struct sides *s)
{
	return s->proxied || s->captured ? proxy_side_begin(&s->proxy)
					 : at_desk_begin(&s->worlds[0].desk);
}

void sides_set_xid(struct sides *s, int who, struct treaty_tx *tx)
{
	if (s->proxied)
		REQUIRE(proxied_set(s->dialect, s->proxy.hands[who],
				    "treaty_xid", tx ? treaty_xid(tx) : ""));
}

bool sides_end(struct sides *s, struct treaty_tx *tx, bool commit,
	       struct buf *why)
{
	struct at_desk *d = &s->worlds[0].desk;
	unsigned left;

	if (s->proxied || s->captured) {
		const bool ended = proxy_side_end(&s->proxy, tx, commit, why);

		if (!commit)
			s->rolled_back_ms = clock_ms();
		return ended;
	}
	left = commit ? at_desk_commit(d, tx) : at_desk_rollback(d, tx);
	if (left)
		buf_printf(why, "%u branches are not %s: %s\n%s\n", left,
			   commit ? "committed" : "rolled back", d->error,
			   d->detail);
	return left == 0;
}

bool sides_rollback(struct sides *s, int who)
{
	return s->proxied ? proxied_rollback(s->dialect, s->proxy.hands[who])
			  : treaty_at_rollback(s->worlds[who].at) == TREATY_OK;
}

/* ---- statements ---- */

static void put_typed(struct buf *out, int type, struct bytes data)
{
	if (type == VALUE_NULL)
		data = (struct bytes){ 0 };
	else if (!data.data)
		data = BYTES("");
	put_datum(out, type, data);
}

static void ask_neutral(struct treaty_at *at, const struct bound *b,
			struct answer *out)
{
	struct treaty_value params[BOUND_MAX];
	struct treaty_result *r = NULL;

	for (size_t i = 0; i < b->n; i++)
		params[i] = (struct treaty_value){
			.type = (enum treaty_type)b->params[i].type,
			.data = b->params[i].data.data,
			.len = b->params[i].data.len
		};
	out->rc = treaty_at_exec(at, b->sql, params, b->n, &r);
	if (out->rc != TREATY_OK) {
		const struct treaty_at_error *e = treaty_at_error(at);

		buf_put_text(&out->said, e->message);
		(void)snprintf(out->sqlstate, sizeof out->sqlstate, "%s",
			       e->sqlstate);
		out->native = e->native;
		treaty_result_free(r);
		return;
	}
	out->affected = treaty_result_affected(r);
	for (size_t i = 0; i < treaty_result_rows(r); i++) {
		for (size_t c = 0; c < treaty_result_columns(r); c++) {
			struct treaty_value v = treaty_result_value(r, i, c);

			put_typed(&out->rows, (int)v.type,
				  (struct bytes){ v.data, v.len });
		}
		buf_put_char(&out->rows, '\n');
	}
	treaty_result_free(r);
}

static void ask_db(struct db *db, struct arena *arena, const struct bound *b,
		   struct answer *out)
{
	struct db_stmt stmt = { .sql = bytes_of(b->sql),
				.params = b->params,
				.n_params = b->n,
				.even_failed = true };
	struct db_result r;

	out->rc = db_exec(db, &stmt, arena, &r);
	/* PostgreSQL's answer to the COMMIT of what had failed. */
	if (out->rc == OK &&
	    (strncmp(b->sql, "COMMIT", 6) == 0 || strcmp(b->sql, "END") == 0) &&
	    strcmp(r.tag, "ROLLBACK") == 0) {
		out->rc = E_STATE;
		return;
	}
	if (out->rc != OK) {
		buf_put_text(&out->said, db_error(db)->message);
		memcpy(out->sqlstate, db_error(db)->sqlstate,
		       sizeof out->sqlstate);
		out->native = db_error(db)->native;
		return;
	}
	out->affected = r.affected;
	for (size_t i = 0; i < r.n_rows; i++) {
		for (size_t c = 0; c < r.n_columns; c++) {
			struct value v = db_value(&r, i, c);

			put_typed(&out->rows, (int)v.type, v.data);
		}
		buf_put_char(&out->rows, '\n');
	}
}

/* Capture takes a rollback for concurrent with the statements of the next 100 ms, and turns their
 * errors into conflicts ("Errors that wait" in the manual). The twin knows no concurrency. */
static void let_rollback_age(const struct sides *s)
{
	const uint64_t due_ms = s->rolled_back_ms + 101, now_ms = clock_ms();

	if (s->captured && now_ms < due_ms)
		clock_sleep_ms(due_ms - now_ms);
}

void sides_ask(struct sides *s, const struct case_step *step,
	       struct treaty_tx *tx, struct answer *out)
{
	struct at_world *w = &s->worlds[step->who];
	struct call call = { .dialect = s->dialect,
			     .treaty = true,
			     .prepared = step->call == CALL_PREPARED,
			     .exact = step->ordered };
	struct treaty_tx *outside = NULL;
	struct arena arena;
	struct bound b;

	let_rollback_age(s);
	arena_init(&arena, &mem_heap, 0);
	bound_of(&b, &arena, s->dialect, s->schema, step->sql);
	if (!s->proxied && !s->captured)
		at_desk_bind(tx);
	else if (!s->proxied && tx)
		REQUIRE(treaty_bind(tx) == TREATY_OK);
	else if (!s->proxied)
		REQUIRE(treaty_outside(s->proxy.treaty, &outside) == TREATY_OK);
	if (s->proxied) {
		proxy_side_ask(&s->proxy, step, tx, &b, out);
	} else if (step->call == CALL_NEUTRAL) {
		ask_neutral(w->at, &b, out);
	} else {
		call_native(&call, w->native, &b, out);
		/* What the database itself refused has no code of Treaty's. */
		if (out->rc != OK && treaty_at_error(w->at)->code != TREATY_OK)
			out->rc = treaty_at_error(w->at)->code;
	}
	REQUIRE(treaty_release(outside) == TREATY_OK);
	if (s->captured)
		(void)treaty_unbind(s->proxy.treaty);
	if (step->call == CALL_NEUTRAL && !step->ordered)
		sort_lines(&out->rows);
	arena_fini(&arena);
}

void sides_ask_twin(struct sides *s, const struct case_step *step,
		    struct answer *out)
{
	struct side_hand *h = &s->twins[step->who];
	struct call call = { .dialect = s->dialect,
			     .prepared = step->call == CALL_PREPARED,
			     .exact = step->ordered };
	struct arena arena;
	struct bound b;

	arena_init(&arena, &mem_heap, 0);
	bound_of(&b, &arena, s->dialect, s->twin_schema, step->sql);
	if (step->call == CALL_NEUTRAL)
		ask_db(h->db, &arena, &b, out);
	else
		call_native(&call, h->native, &b, out);
	if (step->call == CALL_NEUTRAL && !step->ordered)
		sort_lines(&out->rows);
	arena_fini(&arena);
}
