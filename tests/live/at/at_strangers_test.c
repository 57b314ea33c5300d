#include "tests/live/support/captured.h"
#include "tests/live/support/live.h"
#include "tests/live/support/native.h"
#include "tests/live/support/proxied.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include <treaty/at.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <pthread.h>
#include <unistd.h>

/*
 * Two open local transactions write different keys, first on the plain database and then with
 * Treaty. Where the second statement does not wait for the first transaction there, it must not
 * wait here, so Treaty adds no edge from which a deadlock could form.
 *
 * Each form meets an INSERT into the gaps beside its key. Then COUNT pairs follow, spread evenly
 * over all forms, keys, tables, isolation levels and ways. Without COUNT, only a sample of each
 * part runs. SERVERS_MARIADB=mysql runs on MySQL.
 */

/* In SQL, @ is the table, $ the key, + a missing key beside it, # its code, and ~ an upsert's clause. */
#define INTO "INTO @ (k, code, n) "
#define ROW  INTO "VALUES ($, #, 1)"
#define TWO  ROW ", (+, 'c+', 1)"
#define COPY "INSERT " INTO "SELECT $, #, 1"
#define SAME " WHERE k = $ AND code = #"

static const struct {
	const char *mysql, *postgres; /* NULL: the same */
} forms[] = {
	{ "INSERT " ROW, NULL },
	{ "INSERT " TWO, NULL },
	{ COPY, NULL },
	{ "INSERT IGNORE " ROW, "INSERT " ROW " ON CONFLICT DO NOTHING" },
	{ "INSERT IGNORE " TWO, "INSERT " TWO " ON CONFLICT DO NOTHING" },
	{ "INSERT IGNORE " INTO "VALUES ($, 'c+', 1)",
	  "INSERT " INTO "VALUES ($, 'c+', 1) ON CONFLICT DO NOTHING" },
	{ "INSERT IGNORE " INTO "SELECT $, #, 1",
	  "INSERT " INTO "SELECT $, #, 1 ON CONFLICT DO NOTHING" },
	{ "INSERT " ROW " ~ n = 2", NULL },
	{ "INSERT " ROW " ~ n = @.n", NULL },
	{ "INSERT " TWO " ~ n = 2", NULL },
	{ "INSERT " TWO " ~ n = @.n", NULL },
	{ "INSERT " INTO "VALUES ($, 'c+', 1) ~ n = 2", NULL },
	{ "INSERT " INTO "VALUES ($ - 0, LOWER(#), 1) ~ n = 2", NULL },
	{ "INSERT " INTO "SELECT $, #, 1 ~ n = 2", NULL },
	{ "REPLACE " ROW, "INSERT " ROW " ~ n = 2 WHERE @.n < 0" },
	{ "REPLACE " TWO, "INSERT " TWO " ~ n = 2 RETURNING n" },
	{ "UPDATE @ SET n = 3" SAME, NULL },
	{ "UPDATE @ SET n = 3 WHERE k = $", NULL },
	{ "UPDATE @ SET n = 3 WHERE k IN ($, +)", NULL },
	{ "DELETE FROM @" SAME, NULL },
	{ "SELECT n FROM @" SAME " FOR UPDATE", NULL },
	/* Only for the table "parent". */
	{ "INSERT INTO child VALUES (+, $, 1)", NULL },
	{ "UPDATE child SET n = 3 WHERE id = $", NULL },
	{ "UPDATE child SET n = 3, k = $ WHERE id = $", NULL },
	{ "DELETE FROM child WHERE id = $", NULL },
};

#define CHILD_FORMS 4
#define PARENT      (ARRAY_LEN(tables) - 1)

static const struct {
	const char *name, *columns, *arbiter;
} tables[] = {
	{ "one_key", "PRIMARY KEY (k)", "k" },
	{ "two_keys", "PRIMARY KEY (k), UNIQUE (code)", "k" },
	{ "numbered", "id ! PRIMARY KEY, UNIQUE (k)", "k" },
	{ "composite",
	  "day date NOT NULL DEFAULT '2020-01-01', PRIMARY KEY (k, code, day)",
	  "k, code, day" },
	{ "parent", "PRIMARY KEY (k)", "k" },
};

/* Each play has a range of 100 keys at the table's end, in which 10, 20, 30 and 40 exist. */
static const int keys[] = { 20, 24, 94, 30, 26, 96 };
static const char *const levels[] = { "REPEATABLE READ", "READ COMMITTED" };

enum way { LIBRARY, PROXY, OUTSIDE, PLAIN };
static const char *const way_names[] = { "libtreaty", "the proxy",
					 "the strict proxy, outside" };

struct writer {
	void *native;
	struct treaty_at *at; /* only for libtreaty */
	struct treaty_tx *tx;
	char sql[400], error[600];
	_Atomic bool done;
};

struct pair {
	size_t form[2], table, level;
	int key[2];
	enum way way;
};

static struct {
	struct treatyd treatyd;
	struct proxied proxy;
	struct treaty *treaty;
	struct db *eye;
	bool mysql;
	struct writer writers[PLAIN + 1][2];
	int base;
	unsigned compared, wrong;
} w;

static const char *expand(char out[400], const char *form, size_t table,
			  int key)
{
	FILE *f = fmemopen(out, 400, "w");

	for (; *form; form++)
		if (*form == '@')
			(void)fputs(tables[table].name, f);
		else if (*form == '$' || *form == '+')
			(void)fprintf(f, "%d", w.base + key + (*form == '+'));
		else if (*form == '#')
			(void)fprintf(f, "'c%d'", w.base + key);
		else if (*form == '!')
			(void)fputs(w.mysql ? "int AUTO_INCREMENT" : "serial",
				    f);
		else if (*form == '~' && w.mysql)
			(void)fputs("ON DUPLICATE KEY UPDATE", f);
		else if (*form == '~')
			(void)fprintf(f, "ON CONFLICT (%s) DO UPDATE SET",
				      tables[table].arbiter);
		else
			(void)fputc(*form, f);
	(void)fclose(f);
	return out;
}

/* Keeps the writer's first error. */
static void execute(struct writer *x, const char *sql)
{
	const char *error = "";

	if (x->at) {
		REQUIRE(!x->tx || treaty_bind(x->tx) == OK);
		if (treaty_at_exec(x->at, sql, NULL, 0, NULL) != OK)
			error = treaty_at_error(x->at)->message;
		(void)treaty_unbind(w.treaty);
	} else if (w.mysql) {
		if (mysql_query(x->native, sql) == 0)
			mysql_free_result(mysql_store_result(x->native));
		error = mysql_error(x->native);
	} else {
		PQclear(PQexec(x->native, sql));
		error = PQerrorMessage(x->native);
	}
	if (!x->error[0])
		(void)snprintf(x->error, sizeof x->error, "%.500s", error);
}

static void *execute_form(void *arg)
{
	struct writer *x = arg;

	execute(x, x->sql);
	x->done = true;
	return NULL;
}

static void begin_writer(struct writer *x, enum way way, size_t level)
{
	char sql[200];

	x->error[0] = '\0';
	x->done = false;
	live_print(sql, sizeof sql,
		   "SET SESSION %s TRANSACTION ISOLATION LEVEL %s",
		   w.mysql ? "" : "CHARACTERISTICS AS", levels[level]);
	execute(x, sql);
	if (way == LIBRARY || way == PROXY) {
		REQUIRE(treaty_begin(w.treaty, "stranger", 0, &x->tx) == OK);
		(void)treaty_unbind(w.treaty);
	}
	if (way == PROXY || way == OUTSIDE)
		REQUIRE(proxied_set(db_dialect(w.eye), x->native, "treaty_xid",
				    x->tx ? treaty_xid(x->tx) : ""));
	execute(x, "BEGIN");
}

static void end_global(struct writer *x, enum way way, bool commit)
{
	if (way == PROXY)
		REQUIRE(proxied_set(db_dialect(w.eye), x->native, "treaty_xid",
				    ""));
	if (x->tx)
		(void)live_end(w.treaty, x->tx, commit);
	x->tx = NULL;
}

static bool a_statement_waits(void)
{
	if (!w.mysql)
		return sql_number(
			w.eye,
			"SELECT count(*) FROM pg_locks WHERE NOT granted AND locktype = 'transactionid'");
	return sql_number(
		w.eye,
		db_is_mariadb(w.eye)
			? "SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_row_lock_current_waits'"
			: "SELECT count(*) FROM performance_schema.data_lock_waits");
}

static int64_t checksum(size_t table)
{
	char sql[400];

	return sql_number(
		w.eye,
		expand(sql,
		       "SELECT sum((k - $) * (100 - n) * ASCII(RIGHT(code, 1))) FROM @ WHERE k > $",
		       table, 0));
}

struct play_result {
	bool waited, failed, restored;
	int64_t rows;
};

static struct play_result play(const struct pair *p, enum way way)
{
	struct writer *x = w.writers[way];
	struct play_result r = { 0 };
	pthread_t second;
	char sql[400];
	int64_t before;

	w.base += 100;
	for (int key = 10; key <= 40; key += 10)
		sql_do(w.eye, expand(sql, "INSERT " INTO "VALUES ($, #, 0)",
				     p->table, key));
	if (p->table == PARENT)
		sql_do(w.eye,
		       expand(sql,
			      "INSERT INTO child SELECT k, k, 0 FROM @ WHERE k > $",
			      p->table, 0));
	before = checksum(p->table);
	for (int i = 0; i < 2; i++) {
		const char *other = w.mysql ? NULL : forms[p->form[i]].postgres;

		expand(x[i].sql, other ? other : forms[p->form[i]].mysql,
		       p->table, p->key[i]);
		begin_writer(&x[i], way, p->level);
		/* After a write without images, the engine knows less about the transaction. */
		if (way == OUTSIDE)
			execute(&x[i],
				expand(sql, "INSERT INTO earlier VALUES ($)", 0,
				       i));
	}
	execute_form(&x[0]);
	REQUIRE(pthread_create(&second, NULL, execute_form, &x[1]) == 0);
	for (unsigned polls = 1; !x[1].done && !r.waited; polls++) {
		(void)usleep(300);
		r.waited = polls % 16 == 0 && a_statement_waits();
	}
	execute(&x[0], x[0].error[0] ? "ROLLBACK" : "COMMIT");
	REQUIRE(pthread_join(second, NULL) == 0);
	execute(&x[1], x[1].error[0] ? "ROLLBACK" : "COMMIT");
	r.failed = x[0].error[0] || x[1].error[0];
	r.rows = checksum(p->table);
	for (int i = 0; i < 2; i++)
		end_global(&x[i], way, false);
	r.restored = way >= OUTSIDE || checksum(p->table) == before;
	return r;
}

static bool is_promised(const struct pair *p)
{
	const char *first = forms[p->form[0]].mysql,
		   *second = forms[p->form[1]].mysql;

	/* Oracle's MySQL would not report the default in that key, so Treaty refuses it. */
	if (w.mysql && !db_is_mariadb(w.eye) &&
	    strstr(tables[p->table].columns, "DEFAULT") &&
	    (strcmp(first, COPY) == 0 || strcmp(second, COPY) == 0))
		return false;
	if (p->table != PARENT)
		return !strstr(first, "child") && !strstr(second, "child");
	if (p->key[0] == p->key[1] && strstr(first, "child"))
		return false; /* one row */
	/* One row too, by the cascade. A global transaction then waits for the missing key. */
	if (w.mysql && p->way < OUTSIDE && p->key[0] == p->key[1] &&
	    strstr(first, "DELETE FROM @") && strstr(second, "child"))
		return false;
	/* The manual's limits: REPLACE is refused here, and a cascade locks its children's gaps. */
	return !w.mysql ||
	       !(strstr(first, "REPLACE") || strstr(second, "REPLACE") ||
		 (strstr(first, "DELETE FROM @") &&
		  strstr(second, "INTO child")));
}

/* The manual's limit: this IGNORE locks its duplicate exclusively, so a new child of that row waits. */
static bool may_wait(const struct pair *p)
{
	const char *first = forms[p->form[0]].mysql;

	return w.mysql && p->key[0] == p->key[1] && strstr(first, "IGNORE") &&
	       (p->way == OUTSIDE || strstr(first, "SELECT")) &&
	       strstr(forms[p->form[1]].mysql, "INTO child");
}

static void compare(const struct pair *p)
{
	const struct writer *x = w.writers[p->way];
	struct play_result plain, r;

	if (!is_promised(p))
		return;
	plain = play(p, PLAIN);
	if (plain.failed)
		return;
	r = play(p, p->way);
	w.compared += !plain.waited;
	if (!r.failed && (plain.waited || !r.waited || may_wait(p)) &&
	    r.restored && r.rows == plain.rows)
		return;
	w.wrong++;
	print_error("%s through %s at %s: %s | %s | %s%s\n",
		    r.failed   ? "an error"
		    : r.waited ? "a wait"
			       : "wrong rows",
		    way_names[p->way], levels[p->level], x[0].sql, x[1].sql,
		    x[0].error, x[1].error);
}

static size_t next_digit(uint64_t *number, size_t radix)
{
	const size_t digit = *number % radix;

	*number /= radix;
	return digit;
}

static void compare_pairs(void)
{
	const char *wanted = getenv("COUNT");
	const uint64_t count = wanted ? strtoull(wanted, NULL, 10) : 30;
	const uint64_t step = wanted ? 1 : 7;
	const size_t gaps = ARRAY_LEN(forms) * ARRAY_LEN(tables) * 3;

	for (uint64_t i = 0; w.mysql && i < gaps; i += step) {
		struct pair p = { .way = (enum way)((i + i / 3) % PLAIN) };
		uint64_t n = i;

		p.key[0] = keys[next_digit(&n, 3)];
		p.table = next_digit(&n, ARRAY_LEN(tables));
		p.form[0] = n;
		p.key[1] = p.key[0] + (p.key[0] == 24 ? -2 : 2);
		compare(&p);
	}
	/* Each child form beside each form on its own parent, and on the next one. */
	for (uint64_t i = 0; i < ARRAY_LEN(forms) * CHILD_FORMS * 2;
	     i += step) {
		struct pair p = { .table = PARENT,
				  .key = { 0, 20 },
				  .way = (enum way)(i % PLAIN) };
		uint64_t n = i;

		p.key[0] = next_digit(&n, 2) ? 20 : 30;
		p.form[1] = ARRAY_LEN(forms) - 1 - next_digit(&n, CHILD_FORMS);
		p.form[0] = n;
		compare(&p);
	}
	for (uint64_t i = 0; i < count; i++) {
		/* A prime step visits every pair once before any repeats. */
		uint64_t n = i * 196247;
		const size_t first = next_digit(&n, ARRAY_LEN(keys));
		const size_t apart = 1 + next_digit(&n, ARRAY_LEN(keys) - 1);
		struct pair p = {
			.key = { keys[first],
				 keys[(first + apart) % ARRAY_LEN(keys)] }
		};

		p.form[0] = next_digit(&n, ARRAY_LEN(forms));
		p.form[1] = next_digit(&n, ARRAY_LEN(forms));
		p.table = next_digit(&n, ARRAY_LEN(tables));
		p.level = next_digit(&n, ARRAY_LEN(levels));
		p.way = (enum way)next_digit(&n, PLAIN);
		compare(&p);
	}
	print_message("%u pairs did not wait on the plain database\n",
		      w.compared);
	assert_true(w.compared > count / 3);
}

static void connect_writer(struct writer *x, enum way way, const char *dsn)
{
	int rc;

	if (way == PROXY || way == OUTSIDE)
		x->native = proxied_connect(&w.proxy, db_dialect(w.eye), dsn);
	else
		x->native = w.mysql ? (void *)native_my(dsn) : native_pg(dsn);
	if (way != LIBRARY)
		return;
	if (w.mysql)
		rc = treaty_at_wrap_mysql(w.treaty, x->native, NULL, &x->at);
	else
		rc = treaty_at_wrap_pg(w.treaty, x->native, NULL, &x->at);
	assert_int_equal(rc, OK);
}

static void disconnect_writer(struct writer *x)
{
	if (x->at)
		treaty_at_unwrap(x->at);
	if (w.mysql)
		mysql_close(x->native);
	else
		PQfinish(x->native);
}

static void open_world(const char *dsn, enum captured captured)
{
	static const char *const strict[] = { "--strict", NULL };
	struct writer *first = w.writers[LIBRARY];
	char form[400], sql[400];

	w.eye = sql_open(dsn);
	w.mysql = db_dialect(w.eye) == DIALECT_MYSQL;
	w.base = 100000000;
	w.compared = w.wrong = 0;
	sql_do(w.eye, "DROP TABLE IF EXISTS earlier, child");
	sql_do(w.eye, "CREATE TABLE earlier (k int PRIMARY KEY)");
	for (size_t t = 0; t < ARRAY_LEN(tables); t++) {
		sql_do(w.eye, expand(sql, "DROP TABLE IF EXISTS @", t, 0));
		live_print(
			form, sizeof form,
			"CREATE TABLE @ (k bigint NOT NULL, code varchar(20) NOT NULL, n int, %s)",
			tables[t].columns);
		sql_do(w.eye, expand(sql, form, t, 0));
	}
	sql_do(w.eye,
	       "CREATE TABLE child (id bigint PRIMARY KEY, k bigint, n int, FOREIGN KEY (k) REFERENCES parent (k) ON DELETE CASCADE)");
	assert_true(captured_install(dsn, captured));
	w.treaty = live_open(w.treatyd.agents, "strangers", 2);
	assert_true(proxied_start(&w.proxy, &w.treatyd, dsn, NULL, strict));
	for (enum way way = LIBRARY; way <= PLAIN; way++)
		for (int i = 0; i < 2; i++) {
			/* JDBC's default, with which a count of 1 is ambiguous. */
			native_my_flags = i ? 0 : CLIENT_FOUND_ROWS;
			connect_writer(&w.writers[way][i], way, dsn);
		}
	/* A snapshot must not predate the database's first branch. */
	begin_writer(first, LIBRARY, 1);
	execute(first, "INSERT INTO earlier VALUES (0)");
	execute(first, "COMMIT");
	end_global(first, LIBRARY, false);
	assert_string_equal(first->error, "");
}

static int close_world(void **state)
{
	(void)state;
	for (enum way way = LIBRARY; way <= PLAIN; way++)
		for (int i = 0; i < 2; i++)
			disconnect_writer(&w.writers[way][i]);
	(void)treaty_close(w.treaty);
	db_free(w.eye);
	return proxied_stop(&w.proxy) ? 0 : -1;
}

static void test_innodb_pairs_wait_only_as_without_treaty(void **state)
{
	(void)state;
	open_world(servers.mariadb, CAPTURED_NOT);
	compare_pairs();
	assert_int_equal(w.wrong, 0);
}

#define CROWD 9

static pthread_barrier_t round_start;

/* Adds 1 to two new keys of its own in each round, and with `shared` to one new key of all.
 * Every other global transaction rolls back. */
struct buyer {
	struct writer x;
	pthread_t thread;
	enum way way;
	int place;
	bool shared;
	int64_t added;
	char error[600];
};

static void *buy(void *arg)
{
	struct buyer *b = arg;
	struct writer *x = &b->x;
	const int rounds = getenv("COUNT") && !b->shared ? 200 : 12;

	for (int round = 0; round < rounds; round++) {
		const bool commits = b->way == OUTSIDE || b->shared ||
				     (round + b->place) % 2;
		const int key = 100 * round + (b->shared ? 0 : 4 * b->place);

		begin_writer(x, b->way, 0);
		if (b->shared && b->way != OUTSIDE)
			execute(x,
				"COMMIT"); /* only autocommit can outwait a queue of holders */
		(void)pthread_barrier_wait(&round_start);
		execute(x, expand(x->sql, "INSERT " ROW " ~ n = n - -1",
				  (size_t)round % PARENT, key));
		if (!b->shared)
			execute(x, expand(x->sql, "INSERT IGNORE " ROW,
					  (size_t)round % PARENT, key + 2));
		execute(x, "COMMIT");
		end_global(x, b->way, commits);
		b->added += commits ? 2 - b->shared : 0;
		if (x->error[0])
			memcpy(b->error, x->error, sizeof b->error);
	}
	return NULL;
}

/* It shows the last deadlock. */
static void print_innodb_status(void)
{
	MYSQL *plain = w.writers[PLAIN][0].native;
	MYSQL_RES *status;

	assert_int_equal(mysql_query(plain, "SHOW ENGINE INNODB STATUS"), 0);
	status = mysql_store_result(plain);
	(void)fputs(mysql_fetch_row(status)[2], stderr);
	mysql_free_result(status);
}

static void run_crowd(bool shared)
{
	struct buyer buyers[CROWD];
	int64_t added = 0;
	char sql[400];

	open_world(servers.mariadb, CAPTURED_NOT);
	REQUIRE(pthread_barrier_init(&round_start, NULL, CROWD) == 0);
	for (int i = 0; i < CROWD; i++) {
		struct buyer *b = &buyers[i];

		*b = (struct buyer){ .way = (enum way)(i % PLAIN),
				     .place = i,
				     .shared = shared };
		native_my_flags = i % 2 ? 0 : CLIENT_FOUND_ROWS;
		connect_writer(&b->x, b->way, servers.mariadb);
		REQUIRE(pthread_create(&b->thread, NULL, buy, b) == 0);
	}
	for (int i = 0; i < CROWD; i++) {
		REQUIRE(pthread_join(buyers[i].thread, NULL) == 0);
		disconnect_writer(&buyers[i].x);
		added += buyers[i].added;
	}
	(void)pthread_barrier_destroy(&round_start);
	for (int i = 0; i < CROWD; i++)
		if (buyers[i].error[0]) {
			print_innodb_status();
			fail_msg("%s: %s", way_names[buyers[i].way],
				 buyers[i].error);
		}
	for (size_t t = 0; t < PARENT; t++)
		added -= sql_number(w.eye,
				    expand(sql, "SELECT sum(n) FROM @", t, 0));
	assert_int_equal(added, 0);
}

static void test_a_crowd_inserts_into_one_gap(void **state)
{
	(void)state;
	run_crowd(false);
}

static void test_a_crowd_upserts_one_new_key(void **state)
{
	(void)state;
	run_crowd(true);
}

#define DEADLOCKS                                                              \
	"(SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_deadlocks')"

static void *decline(void *arg)
{
	struct writer *x = arg;

	end_global(x, LIBRARY, false);
	x->done = true;
	return NULL;
}

/* The undo inserts a row into a gap that the other buyer has locked, and so waits for its commit. */
static void test_a_waiting_rollback_holds_up_no_commit(void **state)
{
	struct writer *x = w.writers[LIBRARY];
	pthread_t undo;

	(void)state;
	open_world(servers.mariadb, CAPTURED_NOT);
	sql_do(w.eye,
	       "INSERT INTO parent VALUES (1, 'a', 0), (2, 'b', 0), (3, 'c', 0)");
	sql_do(w.eye,
	       "INSERT INTO child VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0)");
	begin_writer(&x[0], LIBRARY, 0);
	execute(&x[0], "DELETE FROM child WHERE id = 1");
	execute(&x[0], "COMMIT");
	begin_writer(&x[1], LIBRARY, 0);
	/* Otherwise the range would wait for the deleted row. */
	execute(&x[1], "SET @treaty_reads = 'undecided'");
	execute(&x[1], "DELETE FROM child WHERE id <= 2");
	REQUIRE(pthread_create(&undo, NULL, decline, &x[0]) == 0);
	while (!x[0].done && !a_statement_waits())
		(void)usleep(1000);
	sql_do(w.eye, "SET @deadlocks = " DEADLOCKS);
	execute(&x[1], "COMMIT");
	end_global(&x[1], LIBRARY, true);
	REQUIRE(pthread_join(undo, NULL) == 0);
	assert_string_equal(x[1].error, "");
	assert_int_equal(sql_number(w.eye, "SELECT @deadlocks = " DEADLOCKS),
			 1);
	assert_int_equal(sql_number(w.eye, "SELECT sum(id) FROM child"), 4);
}

/* With a shared lock, two sessions that go on to update the row would deadlock. */
static void test_ignore_after_a_write_locks_its_duplicate_exclusively(
	void **state)
{
	struct writer *x = w.writers[OUTSIDE];

	(void)state;
	open_world(servers.mariadb, CAPTURED_NOT);
	sql_do(w.eye, "INSERT INTO one_key VALUES (1, 'a', 0)");
	begin_writer(x, OUTSIDE, 0);
	execute(x, "INSERT INTO earlier VALUES (1)");
	execute(x, "INSERT IGNORE INTO one_key VALUES (1, 'a', 0)");
	assert_int_equal(
		sql_number(
			w.eye,
			db_is_mariadb(w.eye)
				? "SELECT k FROM one_key LOCK IN SHARE MODE SKIP LOCKED"
				: "SELECT k FROM one_key FOR SHARE SKIP LOCKED"),
		0);
	execute(x, "COMMIT");
	assert_string_equal(x->error, "");
}

static void test_parsed_postgresql_pairs_never_wait(void **state)
{
	(void)state;
	open_world(servers.postgresql, CAPTURED_NOT);
	compare_pairs();
	assert_int_equal(w.wrong, 0);
}

static void test_captured_pairs_never_wait(void **state)
{
	(void)state;
	open_world(servers.postgresql, CAPTURED_BY_SUPERUSER);
	compare_pairs();
	assert_int_equal(w.wrong, 0);
}

static int start_servers(void **state)
{
	(void)state;
	if (!treatyd_start(&w.treatyd, "--lazy=1ms", NULL))
		return -1;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

static int stop_servers(void **state)
{
	treatyd_remove(&w.treatyd);
	return servers_down(state);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(
			test_ignore_after_a_write_locks_its_duplicate_exclusively,
			close_world),
		cmocka_unit_test_teardown(
			test_a_waiting_rollback_holds_up_no_commit,
			close_world),
		cmocka_unit_test_teardown(test_a_crowd_inserts_into_one_gap,
					  close_world),
		cmocka_unit_test_teardown(test_a_crowd_upserts_one_new_key,
					  close_world),
		cmocka_unit_test_teardown(
			test_innodb_pairs_wait_only_as_without_treaty,
			close_world),
		cmocka_unit_test_teardown(
			test_parsed_postgresql_pairs_never_wait, close_world),
		cmocka_unit_test_teardown(test_captured_pairs_never_wait,
					  close_world),
	};

	return cmocka_run_group_tests(tests, start_servers, stop_servers);
}
