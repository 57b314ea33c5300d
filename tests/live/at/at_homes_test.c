#include "tests/live/support/child.h"
#include "tests/live/support/live.h"
#include "tests/live/support/native.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include "base/hash.h"
#include "base/log.h"

#include <treaty/at.h>

#include <setjmp.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * Two treatyds, and processes of each that move money between the same rows of
 * the same three databases. Whenever the ones pause, the others take the homes
 * over. Were it possible for a moment that both have undecided changes, an undo
 * would meet a row that is not as it left it and hang, or write over committed
 * work and change the sum. Everybody is killed now and then.
 */

#define MOVERS 2 /* of each treatyd */
#define ROWS   2
#define FULL   100000

/* ---- a mover ---- */

struct mover {
	struct treaty *t;
	struct treaty_at *at[3];
	uint64_t seed;
};

static void must(int rc, const char *what)
{
	if (rc == TREATY_OK)
		return;
	fprintf(stderr, "%s: %s\n", what, treaty_last_error());
	_exit(1);
}

static void connect_all(struct mover *m, const char *address)
{
	sqlite3 *lite;

	m->t = live_open(address, "movers", 2);
	must(treaty_at_wrap_pg(m->t, native_pg(servers.postgresql), NULL,
			       &m->at[0]),
	     "PostgreSQL");
	must(treaty_at_wrap_mysql(m->t, native_my(servers.mariadb), NULL,
				  &m->at[1]),
	     "MariaDB");
	must(sqlite3_open(servers.sqlite + strlen("sqlite:"), &lite), "open");
	sqlite3_busy_timeout(lite, 20000);
	must(treaty_at_wrap_sqlite(m->t, lite, NULL, &m->at[2]), "SQLite");
}

/* Some are branches of one statement, others of two with a snapshot in front. */
static int add(struct mover *m, int change)
{
	struct treaty_at *at = m->at[random_next(&m->seed) % 3];
	bool alone = random_next(&m->seed) % 2;
	char sql[100];
	int rc = TREATY_OK;

	live_print(sql, sizeof sql, "UPDATE acc SET n = n + (%d) WHERE id = %d",
		   change, (int)(random_next(&m->seed) % ROWS));
	if (!alone)
		rc = treaty_at_begin(at);
	if (!alone && rc == TREATY_OK)
		rc = treaty_at_exec(at, "SELECT COUNT(*) FROM acc", NULL, 0,
				    NULL);
	if (rc == TREATY_OK)
		rc = treaty_at_exec(at, sql, NULL, 0, NULL);
	if (!alone && rc == TREATY_OK)
		return treaty_at_commit(at);
	if (!alone)
		(void)treaty_at_rollback(at);
	return rc;
}

static void move_money(struct mover *m)
{
	int amount = 1 + (int)(random_next(&m->seed) % 9);
	struct treaty_tx *tx;
	int rc;

	if (treaty_begin(m->t, "move", 1500, &tx) != TREATY_OK)
		return;
	rc = add(m, -amount);
	if (rc == TREATY_OK)
		rc = add(m, amount);
	if (rc == TREATY_OK && random_next(&m->seed) % 3)
		rc = treaty_commit(tx);
	else
		rc = treaty_rollback(tx, "not moved") ? TREATY_E_UNKNOWN
						      : TREATY_E_ROLLED_BACK;
	(void)treaty_release(tx);
	if (rc == TREATY_OK)
		child_tell("c");
}

static void drop_line(void *ctx, struct bytes line)
{
	(void)ctx;
	(void)line;
}

[[noreturn]] static void serve(const char *mode, const char *address)
{
	struct mover m = { .seed = (uint64_t)getpid() };

	log_set_sink(drop_line, NULL);
	connect_all(&m, address);
	while (strcmp(mode, "heal") == 0)
		live_nap(1000);
	for (;;) {
		int n = 1 + (int)(random_next(&m.seed) % 5);

		while (n-- > 0)
			move_money(&m);
		live_nap(random_next(&m.seed) % 300);
	}
}

/* ---- the test ---- */

static const char *const dsns[] = { servers.postgresql, servers.mariadb,
				    servers.sqlite };

static void fill(void)
{
	for (size_t i = 0; i < ARRAY_LEN(dsns); i++) {
		struct db *db =
			i == 2 ? sql_open_file("test.db") : sql_open(dsns[i]);

		if (i == 2)
			sql_do(db, "PRAGMA journal_mode = WAL");
		sql_do(db, "CREATE TABLE acc (id int NOT NULL PRIMARY KEY, "
			   "n int NOT NULL)");
		for (int row = 0; row < ROWS; row++) {
			char sql[80];

			live_print(sql, sizeof sql,
				   "INSERT INTO acc VALUES (%d, %d)", row,
				   FULL);
			sql_do(db, sql);
		}
		db_free(db);
	}
}

/* What the dead have left of committed branches is deleted by age, by whoever
 * comes next. */
static void make_old(void)
{
	static const char *const sql[] = {
		"UPDATE undo_log SET log_created = log_created - "
		"interval '1 hour'",
		"UPDATE undo_log SET log_created = log_created - "
		"INTERVAL 1 HOUR",
		"UPDATE undo_log SET log_created = "
		"strftime('%Y-%m-%d %H:%M:%f', log_created, '-1 hour')",
	};

	for (size_t i = 0; i < ARRAY_LEN(dsns); i++)
		(void)sql_ask(dsns[i], sql[i]);
}

static int64_t total(const char *sql)
{
	int64_t n = 0;

	for (size_t i = 0; i < ARRAY_LEN(dsns); i++)
		n += sql_ask(dsns[i], sql);
	return n;
}

/* Until each side has committed so many more. */
static void await_both(struct child movers[2][MOVERS], int more)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	for (int side = 0; side < 2; side++) {
		int had = movers[side][0].told, now = had;

		while (now < had + more) {
			assert_true(live_now_ms() < end);
			child_hear(&movers[side][0], 20, false);
			now = movers[side][0].told;
		}
	}
}

static void check_all_is_done(const struct treatyd *d)
{
	struct child healer = child_spawn("heal", d->agents);

	assert_true(live_quiet(d));
	child_kill(&healer);
}

static void test_two_coordinators_take_turns_and_no_money_is_lost(void **state)
{
	struct child movers[2][MOVERS];
	struct treatyd d[2] = { 0 };
	uint64_t seed = live_seed(7);

	(void)state;
	fill();
	for (int side = 0; side < 2; side++) {
		assert_true(treatyd_start(&d[side], NULL));
		for (int i = 0; i < MOVERS; i++)
			movers[side][i] = child_spawn("move", d[side].agents);
	}
	await_both(movers, 5);
	for (int round = 0; round < 4; round++) {
		int side = round % 2;
		struct child *victim =
			&movers[side][random_next(&seed) % MOVERS];

		live_nap(random_next(&seed) % 200);
		child_kill(victim);
		if (round == 1) {
			treatyd_kill(&d[side]);
			assert_true(treatyd_start(&d[side], NULL));
		}
		make_old();
		*victim = child_spawn("move", d[side].agents);
	}
	await_both(movers, 3);
	for (int side = 0; side < 2; side++)
		for (int i = 0; i < MOVERS; i++)
			child_kill(&movers[side][i]);
	for (int side = 0; side < 2; side++)
		check_all_is_done(&d[side]);
	assert_int_equal(total("SELECT SUM(n) FROM acc"), 3 * ROWS * FULL);
	for (int side = 0; side < 2; side++)
		treatyd_remove(&d[side]);
}

static int up(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_two_coordinators_take_turns_and_no_money_is_lost),
	};

	if (child_is(argc, argv))
		serve(argv[1], argv[2]);
	return cmocka_run_group_tests(tests, up, servers_down);
}
