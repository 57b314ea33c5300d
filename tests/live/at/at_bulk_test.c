#include "tests/live/support/write_forms.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <sqlite3.h>

/*
 * A write and its rollback examine their own rows, not the table. The servers' counters are
 * the oracle. On InnoDB, every examined row is also a locked row.
 */

#define TABLE_ROWS 15000

/* SQLite counts no index reads, but instructions. A scan needs three or more for a row. */
#define INSTRUCTIONS_PER_ROW 30

static double sqlite_rows;

static int count_sqlite_row(void *unused)
{
	(void)unused;
	sqlite_rows++;
	return 0;
}

static int watch_sqlite(sqlite3 *conn, char **error,
			const sqlite3_api_routines *api)
{
	(void)error;
	(void)api;
	sqlite3_progress_handler(conn, INSTRUCTIONS_PER_ROW, count_sqlite_row,
				 NULL);
	return SQLITE_OK;
}

static int64_t read_postgres_rows(struct at_world *w)
{
	const struct db_stmt flush = {
		.sql = BYTES("SELECT pg_stat_force_next_flush()::text")
	};
	struct db_error error;
	struct db_result r;
	struct arena arena;

	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(db_exec(w->hand, &flush, &arena, &r), OK);
	assert_int_equal(db_exec(w->eye, &flush, &arena, &r), OK);
	if (w->at->resource)
		assert_int_equal(at_resource_read_committed(w->at->resource,
							    &flush, &arena, &r,
							    &error),
				 OK);
	arena_fini(&arena);
	return world_count(
		w, "SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0))"
		   " FROM pg_stat_user_tables");
}

static struct write_meter read_rows_examined(struct write_rig *rig)
{
	struct write_meter m = { .server = sqlite_rows };
	struct at_world *w = &rig->w;

	if (w->dialect == DIALECT_POSTGRES) {
		m.server = (double)read_postgres_rows(w);
	} else if (w->dialect == DIALECT_MYSQL) {
		char *status = world_look(
			w,
			db_is_mariadb(w->eye)
				? "SHOW GLOBAL STATUS LIKE 'Rows_read'"
				: "SHOW GLOBAL STATUS LIKE 'Innodb_rows_read'");

		m.server = strtod(status + strcspn(status, "|") + 1, NULL);
		free(status);
	}
	return m;
}

/* Without a key no index can be forced, and InnoDB may scan for a large share of a table. */
static bool may_scan(const struct write_rig *rig, const struct write_form *f,
		     int rows)
{
	return rig->w.dialect == DIALECT_MYSQL &&
	       strcmp(f->table, "keyless") == 0 && rows > rig->table_rows / 50;
}

/* 1,100 rows are past MariaDB's limit for IN lists, and more than one batch. */
static void check_every_form(int which)
{
	static const int sizes[] = { 1, 50, 1100 };
	struct write_rig rig = { .table_rows = TABLE_ROWS,
				 .read = read_rows_examined };
	int failures = 0;

	write_rig_open(&rig, world_dsn(which));
	for (const struct write_form *f = write_forms; f->name; f++)
		for (size_t i = 0;
		     write_form_applies(&rig, f) && i < ARRAY_LEN(sizes); i++) {
			struct write_costs c =
				write_form_run(&rig, f, sizes[i]);
			/* The rest is for the catalog. */
			double own = 10.0 * sizes[i] + 500;

			if (may_scan(&rig, f, sizes[i]))
				own += 4 * TABLE_ROWS;
			/* While InnoDB's purge lags, deleted index entries inflate its estimates,
			 * and it may scan for the statement's own condition. */
			rig.rebuilds =
				rig.w.dialect == DIALECT_MYSQL &&
				(c.treaty.server > 3 * c.plain.server + own ||
				 c.rollback.server > own);
			if (rig.rebuilds)
				c = write_form_run(&rig, f, sizes[i]);
			rig.rebuilds = false;
			assert_true(sizes[i] == 1 || c.rollback.server > 0);
			/* An image query repeats the statement's own search. */
			if (c.treaty.server <= 3 * c.plain.server + own &&
			    c.rollback.server <= own)
				continue;
			print_error(
				"%s, %d rows: examined %.0f plain, %.0f with Treaty, %.0f in the rollback\n",
				f->name, sizes[i], c.plain.server,
				c.treaty.server, c.rollback.server);
			failures++;
		}
	world_close(&rig.w);
	assert_int_equal(failures, 0);
}

static void writes_examine_their_own_rows_on_postgresql(void **state)
{
	(void)state;
	check_every_form(0);
}

static void writes_examine_their_own_rows_on_innodb(void **state)
{
	(void)state;
	check_every_form(1);
}

static void writes_examine_their_own_rows_on_sqlite(void **state)
{
	(void)state;
	sqlite3_auto_extension((void (*)(void))watch_sqlite);
	check_every_form(2);
	sqlite3_reset_auto_extension();
}

static const struct write_form *running;
static unsigned meter_readings;

/* Holds a lock on the table's first row between two readings. The third pair is the rollback's.
 * Before it, an UPDATE or DELETE may scan by its own plan. */
static struct write_meter toggle_first_row_lock(struct write_rig *rig)
{
	char sql[100] = "COMMIT";

	if (meter_readings % 2 == 0 &&
	    (meter_readings == 4 || strstr(running->sql, " INTO ")))
		(void)snprintf(
			sql, sizeof sql,
			"BEGIN;\nSELECT n FROM %s WHERE u = 1 FOR UPDATE",
			running->table);
	meter_readings++;
	world_sql(&rig->w, sql);
	return (struct write_meter){ 0 };
}

/* Here the optimizer would prefer a scan. */
static void half_of_a_small_table_locks_no_other_row(void **state)
{
	struct write_rig rig = { .table_rows = 100,
				 .read = toggle_first_row_lock };

	(void)state;
	write_rig_open(&rig, world_dsn(1));
	world_exec(&rig.w, "SET innodb_lock_wait_timeout = 1", OK);
	for (running = write_forms; running->name; running++) {
		/* MySQL scans a table that has only key columns, from a third of its rows on. */
		bool few = !db_is_mariadb(rig.w.eye) &&
			   strcmp(running->table, "all_key") == 0;

		meter_readings = 0;
		if (write_form_applies(&rig, running) &&
		    !may_scan(&rig, running, 50))
			write_form_run(&rig, running, few ? 10 : 50);
	}
	world_close(&rig.w);
}

static void an_upsert_follows_a_renamed_or_hidden_index(void **state)
{
	const char *changes[] = {
		"ALTER TABLE t ADD UNIQUE first_name (s)",
		"ALTER TABLE t RENAME INDEX first_name TO second_name",
		"ALTER TABLE t ALTER INDEX second_name /*M! IGNORED */ /*!80000 INVISIBLE */"
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		world_sql(&w, changes[i]);
		world_exec(
			&w,
			"INSERT INTO t VALUES (3, 1, 'a'), (4, 1, 'c') ON DUPLICATE KEY UPDATE n = 0",
			OK);
		assert_int_equal(world_sum(&w), 21);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
	world_close(&w);
}

static int start_servers(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(writes_examine_their_own_rows_on_postgresql),
		cmocka_unit_test(writes_examine_their_own_rows_on_innodb),
		cmocka_unit_test(writes_examine_their_own_rows_on_sqlite),
		cmocka_unit_test(an_upsert_follows_a_renamed_or_hidden_index),
		cmocka_unit_test(half_of_a_small_table_locks_no_other_row),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
