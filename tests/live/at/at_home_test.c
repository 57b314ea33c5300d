#include "tests/live/support/at_world.h"
#include "tests/live/support/live.h"
#include "tests/live/support/sql.h"

#include "base/log.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Two coordinators on one database: the one that is its home, and the other,
 * which is refused or takes over.
 */

static const struct treaty_at_options at_once = { .no_thread = true };

static const char home_sql[] = "SELECT coordinator FROM undo_log_home";

static void check_home(struct at_world *w, const char *coordinator)
{
	char *home = world_look(w, home_sql);

	if (strncmp(home, coordinator, strlen(coordinator)) != 0)
		fail_msg("home is %s, not %s", home, coordinator);
	free(home);
}

/* The same database through another coordinator. */
static void open_other(struct at_world *other, const struct at_world *w)
{
	world_open(other, w->dsn, &at_once);
	other->desk.port = 7092;
}

/* A whole global transaction. */
static void change(struct at_world *w, const char *sql, int expected)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, expected);
	assert_int_equal(at_desk_commit(&w->desk, tx), 0);
}

static void check_text(const struct at_world *w, const char *part)
{
	const char *text = treaty_at_error(w->at)->message;

	if (!strstr(text, part))
		fail_msg("\"%s\" does not say \"%s\"", text, part);
}

#define MORE "UPDATE t SET n = n + 1 WHERE id = 1"
#define LESS "UPDATE t SET n = n - 1 WHERE id = 2"

static void test_a_home_that_nobody_needs_is_taken_over(void **state)
{
	struct at_world w, other;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		open_other(&other, &w);
		for (int i = 0; i < 3; i++) {
			change(&w, MORE, OK);
			check_home(&w, "127.0.0.1:7091\n");
			change(&other, LESS, OK);
			check_home(&w, "127.0.0.1:7092\n");
		}
		assert_int_equal(world_sum(&w), 30);
		world_close(&other);
	}
}

static void test_another_coordinator_is_refused_until_all_is_done(void **state)
{
	struct at_world w, other;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		open_other(&other, &w);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, MORE, OK);
		change(&other, LESS, E_DENIED);
		check_text(&other, "the coordinator 127.0.0.1:7091, whose "
				   "transaction 127.0.0.1:7091:1001 has");
		check_text(&other, "UPDATE undo_log_home SET coordinator = "
				   "'127.0.0.1:7092'");
		(void)at_desk_begin(&other.desk);
		world_exec(&other, "BEGIN", OK);
		world_exec(&other, LESS, E_DENIED);
		world_exec(&other, "ROLLBACK", OK);
		assert_int_equal(world_sum(&w), 31);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		change(&other, LESS, OK);
		assert_int_equal(world_sum(&w), 29);
		world_close(&other);
	}
}

struct client {
	struct at_world at;
	struct at_desk *desk;
	pthread_t thread;
	int expected;
};

static void *be_served(void *arg)
{
	struct client *c = arg;
	struct treaty_tx *tx = at_desk_begin(c->desk);
	int rc = treaty_at_exec(c->at.at, LESS, NULL, 0, NULL);

	REQUIRE(rc == c->expected);
	REQUIRE(at_desk_rollback(c->desk, tx) == 0);
	return NULL;
}

static void serve_all(struct client *clients, size_t n, int expected)
{
	for (size_t i = 0; i < n; i++) {
		clients[i].expected = expected;
		assert_int_equal(pthread_create(&clients[i].thread, NULL,
						be_served, &clients[i]),
				 0);
	}
	for (size_t i = 0; i < n; i++)
		assert_int_equal(pthread_join(clients[i].thread, NULL), 0);
}

static void test_many_at_once_have_one_answer(void **state)
{
	static const struct treaty_at_options patient = { .no_thread = true,
							  .lock_wait_ms =
								  PATIENCE_MS,
							  .retry_for_ms =
								  PATIENCE_MS };
	static struct client clients[8];
	struct at_world w, other;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 2, &at_once) {
		open_other(&other, &w);
		for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
			world_open_second(&clients[i].at, &other, &patient);
			clients[i].desk = &other.desk;
		}
		tx = at_desk_begin(&w.desk);
		world_exec(&w, MORE, OK);
		serve_all(clients, ARRAY_LEN(clients), E_DENIED);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		serve_all(clients, ARRAY_LEN(clients), OK);
		assert_int_equal(world_sum(&w), 30);
		for (size_t i = 0; i < ARRAY_LEN(clients); i++)
			world_close_second(&clients[i].at);
		world_close(&other);
	}
}

/* As the text says; the old home's branch can still be undone. */
static void test_an_operator_moves_the_home(void **state)
{
	struct at_world w, other;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		open_other(&other, &w);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, MORE, OK);
		change(&other, LESS, E_DENIED);
		world_sql(&w, "UPDATE undo_log_home SET coordinator = "
			      "'127.0.0.1:7092'");
		change(&other, LESS, OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 29);
		world_close(&other);
	}
}

/* An agent that knows no home writes its records all the same. */
static void test_records_of_an_old_agent_count(void **state)
{
	static const char *const old[] = {
		"INSERT INTO undo_log VALUES (5, '10.0.0.9:7090:4', 1, 'x', "
		"'', 0, now(), now())",
		"INSERT INTO undo_log VALUES (5, '10.0.0.9:7090:4', 1, 'x', "
		"'', 0, now(), now())",
		"INSERT INTO undo_log VALUES (5, '10.0.0.9:7090:4', 1, 'x', "
		"x'', 0, '2026-12-21', '2026-12-21')",
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		world_sql(&w, "UPDATE undo_log_home SET coordinator = ''");
		world_sql(&w, old[which]);
		change(&w, MORE, E_DENIED);
		check_text(&w, "10.0.0.9:7090,");
		world_sql(&w, "DELETE FROM undo_log");
		change(&w, MORE, OK);
	}
}

/* ---- while a branch is on its way ---- */

struct intruder {
	struct at_world *at;
	struct treaty_tx *victim;
	bool stays; /* undecided */
	struct treaty_tx *tx;
};

/* Between the look at the home and the undo record. */
static void intrude(void *ctx)
{
	struct intruder *i = ctx;

	if (i->tx)
		return;
	i->tx = at_desk_begin(&i->at->desk);
	world_exec(i->at, LESS, OK);
	if (!i->stays)
		assert_int_equal(at_desk_commit(&i->at->desk, i->tx), 0);
	at_desk_bind(i->victim);
}

static void test_a_move_before_the_undo_record_is_noticed(void **state)
{
	/* On MariaDB one row would hold the home by then; see the next test. */
	static const char *const more[] = {
		MORE, "UPDATE t SET n = n + (id = 1) WHERE id IN (1, 3)"
	};
	struct at_world w, other;

	(void)state;
	/* SQLite's write lock is the branch's: nobody can come between. */
	EACH_WORLD(w, 2, &at_once) {
		struct treaty_at_stats stats;
		struct intruder i = { .at = &other };

		open_other(&other, &w);
		world_sql(&w, "INSERT INTO t VALUES (3, 0, 'c')");
		change(&w, MORE, OK); /* now it knows */
		w.desk.on_enlist = intrude;
		w.desk.on_enlist_ctx = &i;
		i.victim = at_desk_begin(&w.desk);
		world_exec(&w, more[which], OK); /* by trying again */
		assert_non_null(i.tx);
		treaty_at_stats(w.at, &stats);
		assert_int_equal(stats.retries, 1);
		check_home(&w, "127.0.0.1:7091\n");
		assert_int_equal(at_desk_commit(&w.desk, i.victim), 0);
		i = (struct intruder){ .at = &other, .stays = true };
		i.victim = at_desk_begin(&w.desk);
		world_exec(&w, more[which], E_DENIED);
		check_home(&w, "127.0.0.1:7092\n");
		assert_int_equal(at_desk_rollback(&other.desk, i.tx), 0);
		w.desk.on_enlist = NULL;
		change(&w, MORE, OK);
		assert_int_equal(world_sum(&w), 32);
		world_close(&other);
	}
}

static const char *const levels[] = { "READ COMMITTED", "REPEATABLE READ",
				      "SERIALIZABLE" };

struct visitors {
	struct at_world *stranger, *neighbour;
	struct treaty_tx *host;
	bool came;
};

static void visit(void *ctx)
{
	struct visitors *v = ctx;

	if (v->came)
		return;
	v->came = true;
	change(v->stranger, LESS, E_DENIED);
	check_text(v->stranger, "changing rows");
	change(v->neighbour, LESS, OK); /* the lock is shared */
	at_desk_bind(v->host);
}

static void test_the_after_image_holds_the_home_on_mariadb(void **state)
{
	struct at_world w, other, neighbour;
	struct treaty_at_stats stats;
	char sql[100];

	(void)state;
	world_open_on(&w, 1, &at_once);
	if (!db_is_mariadb(w.eye)) { /* MySQL reads the after image by itself */
		world_close(&w);
		return;
	}
	open_other(&other, &w);
	world_open(&neighbour, w.dsn, &at_once);
	neighbour.desk.next_number += 1000;
	change(&w, MORE, OK);
	for (size_t l = 0; l < ARRAY_LEN(levels); l++) {
		struct visitors v = { &other, &neighbour, NULL, false };

		live_print(sql, sizeof sql,
			   "SET SESSION TRANSACTION ISOLATION LEVEL %s",
			   levels[l]);
		world_exec(&w, sql, OK);
		w.desk.on_enlist = visit;
		w.desk.on_enlist_ctx = &v;
		v.host = at_desk_begin(&w.desk);
		world_exec(&w, MORE, OK);
		assert_true(v.came);
		check_home(&w, "127.0.0.1:7091\n");
		assert_int_equal(at_desk_rollback(&w.desk, v.host), 0);
	}
	treaty_at_stats(w.at, &stats);
	assert_int_equal(stats.retries, 0);
	assert_int_equal(world_sum(&w), 28);
	world_close(&neighbour);
	world_close(&other);
	world_close(&w);
}

/* A deferred transaction gets its xid from whoever answers the registration. */
static void rename_coordinator(void *ctx)
{
	struct treaty_tx *tx = ctx;

	tx->xid[strlen("127.0.0.1:709")] = '3';
}

static void test_a_held_home_counts_for_its_coordinator_only(void **state)
{
	static const struct treaty_at_options once = { .no_thread = true,
						       .retries = 1 };
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, &once);
	change(&w, MORE, OK);
	w.desk.on_enlist = rename_coordinator;
	w.desk.on_enlist_ctx = at_desk_begin(&w.desk);
	world_exec(&w, MORE, E_CONFLICT);
	check_text(&w, "taken over the home");
	assert_int_equal(world_count(&w, "SELECT COUNT(*) FROM undo_log"), 0);
	assert_int_equal(world_sum(&w), 31);
	at_desk_bind(NULL);
	world_close(&w);
}

static void test_a_move_between_two_statements_is_noticed(void **state)
{
	struct at_world w, other;
	struct treaty_tx *theirs;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		open_other(&other, &w);
		for (int i = 0; i < 3; i++) /* all is prepared by then */
			change(&w, MORE, OK);
		theirs = at_desk_begin(&other.desk);
		world_exec(&other, LESS, OK);
		change(&w, MORE, E_DENIED);
		assert_int_equal(world_sum(&w), 32);
		assert_int_equal(at_desk_rollback(&other.desk, theirs), 0);
		change(&w, MORE, OK);
		assert_int_equal(world_sum(&w), 34);
		world_close(&other);
	}
}

static void test_a_table_may_have_the_names_of_the_home(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	char *rows;

	(void)state;
	world_open_on(&w, 1, &at_once);
	world_sql(&w,
		  "CREATE TABLE treaty_home (id int, coordinator "
		  "varchar(9), n int, PRIMARY KEY (coordinator, id));\n"
		  "INSERT INTO treaty_home VALUES (2, 'a', 0), (1, 'b', 0)");
	tx = at_desk_begin(&w.desk);
	for (int i = 0; i < 3; i++)
		world_exec(&w,
			   "UPDATE treaty_home SET n = n + 1 WHERE id = 2 AND "
			   "coordinator = 'a'",
			   OK);
	assert_int_equal(world_count(&w, "SELECT SUM(n) FROM treaty_home"), 3);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	rows = world_look(&w, "SELECT * FROM treaty_home ORDER BY id");
	assert_string_equal(rows, "1|b|0\n2|a|0\n");
	free(rows);
	world_sql(&w, "DROP TABLE treaty_home");
	world_close(&w);
}

/* What it remembers of the home is out of date. */
static void test_a_locking_read_sees_no_undecided_change(void **state)
{
	static const char read[] = "SELECT n FROM t WHERE id = 2 FOR UPDATE";
	static const struct treaty_at_options polite = { .no_thread = true,
							 .respect_global_locks =
								 true };
	struct at_world w, other;
	struct treaty_tx *theirs, *mine;

	(void)state;
	EACH_WORLD(w, 2, &polite) {
		open_other(&other, &w);
		for (int open = 0; open < 2; open++) {
			change(&w, MORE, OK);
			world_exec(&w, LESS, OK); /* in no transaction */
			theirs = at_desk_begin(&other.desk);
			world_exec(&other, LESS, OK);
			mine = at_desk_begin(&w.desk);
			if (open) {
				world_exec(&w, "BEGIN", OK);
				world_exec(&w, read, E_CONFLICT);
				world_exec(&w, "ROLLBACK", OK);
			}
			world_exec(&w, read, E_DENIED);
			assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
			world_exec(&w, LESS, E_DENIED);
			world_exec(&w, "INSERT INTO t VALUES (3, 0, 'c')",
				   E_DENIED);
			assert_int_equal(at_desk_rollback(&other.desk, theirs),
					 0);
			world_exec(&w, read, OK);
		}
		assert_int_equal(world_sum(&w), 30);
		world_close(&other);
	}
}

/* The same between the look at the home and the INSERT. */
static void test_a_polite_insert_looks_behind_itself(void **state)
{
	static const struct treaty_at_options polite = { .no_thread = true,
							 .respect_global_locks =
								 true };
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &polite) {
		world_exec(&w, "INSERT INTO t VALUES (3, 0, 'c')", OK);
		world_sql(&w, "UPDATE undo_log_home SET coordinator = 'x:1'");
		/* Taken back, and tried again with the home taken over. */
		world_exec(&w, "INSERT INTO t VALUES (4, 0, 'c')", OK);
		check_home(&w, "127.0.0.1:7091\n");
		assert_int_equal(world_count(&w, "SELECT COUNT(*) FROM t"), 4);
	}
}

/* BEGIN at an isolation level, with a snapshot of now. */
static void begin_at(struct at_world *w, const char *level)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	buf_printf(&sql, "SET TRANSACTION ISOLATION LEVEL %s", level);
	if (w->dialect == DIALECT_POSTGRES)
		world_exec(w, "BEGIN", OK);
	world_exec(w, buf_text(&sql), OK);
	if (w->dialect == DIALECT_MYSQL)
		world_exec(w, "BEGIN", OK);
	world_exec(w, "SELECT 1", OK);
	/* SERIALIZABLE would lock what the intruder wants. */
	world_exec(w, "SELECT n FROM t WHERE id = 1", OK);
	buf_fini(&sql);
}

static void test_an_old_snapshot_hides_no_move(void **state)
{
	struct at_world w, other;

	(void)state;
	EACH_WORLD(w, 2, &at_once) {
		open_other(&other, &w);
		for (size_t l = 0; l < ARRAY_LEN(levels); l++) {
			struct intruder i = { .at = &other };

			change(&w, MORE, OK);
			i.victim = at_desk_begin(&w.desk);
			begin_at(&w, levels[l]);
			world_exec(&w, MORE, OK);
			w.desk.on_enlist = intrude;
			w.desk.on_enlist_ctx = &i;
			world_exec(&w, "COMMIT", E_CONFLICT);
			assert_non_null(i.tx);
			w.desk.on_enlist = NULL;
			world_exec(&w, "ROLLBACK", OK);
			check_home(&w, "127.0.0.1:7092\n");
			assert_int_equal(world_sum(&w), 30);
		}
		world_close(&other);
	}
}

/* An undo record as the engine writes it, in a transaction of its own. */
static void write_record(struct at_world *w, struct db *db, const char *level)
{
	struct undo_log log = { w->dialect, { 0 }, BYTES("undo_log") };
	const struct value v[] = {
		{ VALUE_TEXT, BYTES("127.0.0.1:7091:77") },
		{ VALUE_TEXT, BYTES("127.0.0.1:7091") },
		{ VALUE_INT, BYTES("78") },
		{ VALUE_INT, BYTES("1") },
		{ VALUE_TEXT, BYTES("x") },
		{ VALUE_BYTES, BYTES("x") },
		{ VALUE_INT, BYTES("0") },
	};
	struct db_result result;
	struct arena arena;
	struct buf sql;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	buf_printf(&sql, "SET %s ISOLATION LEVEL %s",
		   w->dialect == DIALECT_POSTGRES
			   ? "SESSION CHARACTERISTICS AS TRANSACTION"
			   : "SESSION TRANSACTION",
		   level);
	sql_do(db, buf_text(&sql));
	assert_int_equal(db_begin(db), OK);
	buf_clear(&sql);
	undo_log_put(&sql, &log, UNDO_LOG_INSERT_AT_HOME);
	if (db_exec(db,
		    &(struct db_stmt){ .sql = buf_bytes(&sql),
				       .params = v,
				       .n_params = ARRAY_LEN(v) },
		    &arena, &result) != OK)
		fail_msg("%s", db_error(db)->message);
	arena_fini(&arena);
}

static void test_nobody_takes_over_before_the_commit(void **state)
{
	struct at_world w, other;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 2, &at_once) {
		struct db *branch = sql_open(w.dsn);

		open_other(&other, &w);
		for (size_t l = 0; l < ARRAY_LEN(levels); l++) {
			change(&w, MORE, OK);
			write_record(&w, branch, levels[l]);
			/* Others of the same coordinator do not wait. */
			tx = at_desk_begin(&w.desk);
			world_exec(&w, MORE, OK);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			change(&other, LESS, E_DENIED);
			check_text(&other, "changing rows");
			assert_int_equal(db_commit(branch), OK);
			change(&other, LESS, E_DENIED);
			check_text(&other, "127.0.0.1:7091:77");
			sql_do(branch, "DELETE FROM undo_log");
			change(&other, LESS, OK);
		}
		db_free(branch);
		world_close(&other);
	}
}

/* ---- where the table cannot be had ---- */

static _Atomic int lines;

static void count_line(void *ctx, struct bytes line)
{
	(void)ctx;
	if (memmem(line.data, line.len, "level=warn", 10) &&
	    memmem(line.data, line.len, "undo_log_home", 13))
		lines++;
}

static void test_without_the_table_all_is_as_before(void **state)
{
	static const struct treaty_at_options o = { .no_thread = true,
						    .no_create_undo_table =
							    true };
	struct treaty_tx *tx;
	struct at_world w, other;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		world_sql(&w, "DROP TABLE undo_log_home");
		log_set_sink(count_line, NULL);
		lines = 0;
		world_open(&other, w.dsn, &o);
		other.desk.port = 7092;
		change(&other, LESS, OK);
		assert_int_equal(lines, 1);
		log_set_sink(NULL, NULL);
		tx = at_desk_begin(&other.desk);
		world_exec(&other, LESS, OK);
		assert_int_equal(world_count(&w, "SELECT COUNT(*) FROM "
						 "undo_log"),
				 1);
		assert_int_equal(at_desk_rollback(&other.desk, tx), 0);
		assert_int_equal(world_sum(&w), 29);
		world_close(&other);
		if (which == 2) /* its file goes */
			continue;
		world_open(&other, w.dsn, &at_once); /* makes it anew */
		world_close(&other);
	}
}

/* The agent may read the home, and the program's own user may not. */
static void test_a_user_without_rights_goes_on(void **state)
{
	struct treaty_at_options o = { .no_thread = true };
	struct at_world w, poor;
	char dsn[400];

	(void)state;
	world_open_on(&w, 0, &at_once);
	world_sql(&w, "CREATE ROLE poor LOGIN;\n"
		      "GRANT ALL ON t, undo_log TO poor");
	o.dsn = w.dsn;
	REQUIRE(strncmp(w.dsn, "postgresql://treaty@", 20) == 0);
	live_print(dsn, sizeof dsn, "postgresql://poor@%s", w.dsn + 20);
	world_open(&poor, dsn, &o);
	log_set_sink(count_line, NULL);
	lines = 0;
	change(&poor, "SELECT n FROM t WHERE id = 1 FOR UPDATE", OK);
	change(&poor, MORE, OK);
	change(&poor, MORE, OK);
	log_set_sink(NULL, NULL);
	assert_int_equal(lines, 1);
	world_close(&poor);
	assert_int_equal(world_sum(&w), 32);
	world_sql(&w, "DROP OWNED BY poor;\nDROP ROLE poor");
	world_close(&w);
}

/* There it is the after image that is refused. */
static void test_a_user_without_rights_goes_on_on_mariadb(void **state)
{
	struct treaty_at_options o = { .no_thread = true };
	struct at_world w, poor;
	char dsn[400];

	(void)state;
	world_open_on(&w, 1, &at_once);
	world_sql(&w, "CREATE USER poor@'%' IDENTIFIED BY 'poor';\n"
		      "GRANT ALL ON test.t TO poor@'%';\n"
		      "GRANT ALL ON test.undo_log TO poor@'%';\n"
		      "GRANT PROCESS ON *.* TO poor@'%'");
	o.dsn = w.dsn;
	live_print(dsn, sizeof dsn, "mysql://poor:poor%s", strchr(w.dsn, '@'));
	world_open(&poor, dsn, &o);
	log_set_sink(count_line, NULL);
	lines = 0;
	change(&poor, MORE, OK);
	change(&poor, MORE, OK);
	log_set_sink(NULL, NULL);
	assert_int_equal(lines, 1);
	world_close(&poor);
	assert_int_equal(world_sum(&w), 32);
	world_sql(&w, "DROP USER poor@'%'");
	world_close(&w);
}

static int up(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_home_that_nobody_needs_is_taken_over),
		cmocka_unit_test(
			test_another_coordinator_is_refused_until_all_is_done),
		cmocka_unit_test(test_many_at_once_have_one_answer),
		cmocka_unit_test(test_an_operator_moves_the_home),
		cmocka_unit_test(test_records_of_an_old_agent_count),
		cmocka_unit_test(test_a_move_before_the_undo_record_is_noticed),
		cmocka_unit_test(
			test_the_after_image_holds_the_home_on_mariadb),
		cmocka_unit_test(
			test_a_held_home_counts_for_its_coordinator_only),
		cmocka_unit_test(test_a_move_between_two_statements_is_noticed),
		cmocka_unit_test(test_a_table_may_have_the_names_of_the_home),
		cmocka_unit_test(test_a_locking_read_sees_no_undecided_change),
		cmocka_unit_test(test_a_polite_insert_looks_behind_itself),
		cmocka_unit_test(test_an_old_snapshot_hides_no_move),
		cmocka_unit_test(test_nobody_takes_over_before_the_commit),
		cmocka_unit_test(test_without_the_table_all_is_as_before),
		cmocka_unit_test(test_a_user_without_rights_goes_on),
		cmocka_unit_test(test_a_user_without_rights_goes_on_on_mariadb),
	};

	return cmocka_run_group_tests(tests, up, servers_down);
}
