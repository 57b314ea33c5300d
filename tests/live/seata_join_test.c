/* libtreaty speaks Seata's protocol (seata://…) to the door that treatyd has for
 * clients of that kind, on a database that such clients write, too. */
#include "tests/fakes/free_port.h"
#include "tests/fakes/seata_client.h"
#include "tests/fakes/treatyd_proc.h"

#include "base/status.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>
#include <sqlite3.h>
#include <treaty/at.h>
#include <treaty/tcc.h>

#define DB "jdbc:sqlite:shop"

/* As Seata's client wants it, but for the types. */
#define THEIR_TABLE                                                            \
	"CREATE TABLE undo_log (branch_id INTEGER, xid TEXT, context TEXT, "   \
	"rollback_info BLOB, log_status INTEGER, log_created TEXT, "           \
	"log_modified TEXT, UNIQUE (xid, branch_id))"

struct rig {
	struct treatyd d;
	char address[64]; /* tcp://… of the door */
	char flag[96];
	char file[96];
	sqlite3 *db;
	struct treaty *t;
	struct treaty_at *at;
	_Atomic int confirms, cancels;
};

static int64_t query_number(struct rig *r, const char *sql)
{
	sqlite3_stmt *s;
	int64_t n;

	assert_int_equal(sqlite3_prepare_v2(r->db, sql, -1, &s, NULL), 0);
	assert_int_equal(sqlite3_step(s), SQLITE_ROW);
	n = sqlite3_column_int64(s, 0);
	(void)sqlite3_finalize(s);
	return n;
}

static void until(struct rig *r, const char *sql, int64_t wanted)
{
	for (int ms = 0; query_number(r, sql) != wanted; ms += 20) {
		assert_true(ms < PATIENCE_MS);
		(void)usleep(20000);
	}
}

static enum treaty_tcc_outcome confirm(void *ctx, struct treaty_tcc *op)
{
	struct rig *r = ctx;

	assert_string_equal(treaty_tcc_context(op), "{\"n\":1}");
	r->confirms++;
	return TREATY_TCC_DONE;
}

static enum treaty_tcc_outcome cancel(void *ctx, struct treaty_tcc *op)
{
	struct rig *r = ctx;

	(void)op;
	r->cancels++;
	return TREATY_TCC_DONE;
}

static int try(void *ctx, struct treaty_tcc *op, void *arg)
{
	(void)ctx;
	(void)arg;
	return treaty_tcc_set_context(op, "{\"n\":1}");
}

static void open_agent(struct rig *r)
{
	const struct treaty_at_options at = { .resource = DB,
					      .lock_wait_ms = 50,
					      .retries = 1 };
	struct treaty_tcc_action action = { .size = sizeof action,
					    .on_try = try,
					    .on_confirm = confirm,
					    .on_cancel = cancel };
	struct treaty_options o;
	char address[80];

	(void)snprintf(address, sizeof address, "seata://%s",
		       r->address + strlen("tcp://"));
	treaty_options_init(&o, sizeof o);
	o.address = address;
	o.application = "stock";
	o.request_timeout_ms = PATIENCE_MS;
	o.rollback_wait_ms = PATIENCE_MS;

	/* Reads cannot wait there, and the program must accept that. */
	assert_int_equal(treaty_open(&r->t, &o), TREATY_OK);
	assert_int_equal(treaty_at_wrap_sqlite(r->t, r->db, &at, &r->at),
			 TREATY_E_UNSUPPORTED);
	assert_non_null(strstr(treaty_last_error(), "no_wait_reads"));
	assert_int_equal(treaty_close(r->t), TREATY_OK);
	o.no_wait_reads = true;

	assert_int_equal(treaty_open(&r->t, &o), TREATY_OK);
	if (treaty_at_wrap_sqlite(r->t, r->db, &at, &r->at) != TREATY_OK)
		fail_msg("%s", treaty_last_error());
	assert_int_equal(treaty_tcc_register(r->t, "points", &action, r),
			 TREATY_OK);
}

static void start(struct rig *r)
{
	*r = (struct rig){ .at = NULL };
	(void)snprintf(r->address, sizeof r->address, "tcp://127.0.0.1:%d",
		       free_port());
	(void)snprintf(r->flag, sizeof r->flag, "--seata-listen=%s",
		       r->address);
	assert_true(treatyd_start(&r->d, r->flag, NULL));
	(void)snprintf(r->file, sizeof r->file, "%s/shop.db", r->d.dir);
	assert_int_equal(sqlite3_open(r->file, &r->db), SQLITE_OK);
	(void)sqlite3_busy_timeout(r->db, PATIENCE_MS);
	assert_int_equal(
		sqlite3_exec(r->db,
			     "PRAGMA journal_mode = WAL; " THEIR_TABLE
			     "; CREATE TABLE acc (id INTEGER PRIMARY KEY, "
			     "money INTEGER); INSERT INTO acc VALUES "
			     "(1, 100), (2, 100)",
			     NULL, NULL, NULL),
		SQLITE_OK);
	open_agent(r);
}

static void stop(struct rig *r)
{
	treaty_at_unwrap(r->at);
	assert_int_equal(treaty_close(r->t), TREATY_OK);
	(void)sqlite3_close(r->db);
	treatyd_remove(&r->d);
}

static void ok(int rc)
{
	if (rc != TREATY_OK)
		fail_msg("%s: %s", err_name(rc), treaty_last_error());
}

static void move(struct rig *r, int money, int account)
{
	const struct treaty_value v[] = { treaty_int(money),
					  treaty_int(account) };

	ok(treaty_at_exec(r->at,
			  "UPDATE acc SET money = money + ? WHERE id = ?", v, 2,
			  NULL));
}

static void test_it_commits_and_undoes(void **state)
{
	struct treaty_tx *tx;
	struct rig r;

	(void)state;
	start(&r);
	ok(treaty_begin(r.t, "buy", 600000, &tx));
	move(&r, -10, 1);
	ok(treaty_tcc_try(r.t, "points", NULL, NULL));
	ok(treaty_commit(tx));
	ok(treaty_release(tx));
	ok(treaty_begin(r.t, "buy", 600000, &tx));
	move(&r, -50, 1);
	move(&r, 50, 2);
	ok(treaty_tcc_try(r.t, "points", NULL, NULL));
	assert_int_equal(query_number(&r, "SELECT money FROM acc WHERE id = 2"),
			 150);
	ok(treaty_rollback(tx, "no"));
	ok(treaty_release(tx));
	assert_int_equal(query_number(&r, "SELECT money FROM acc WHERE id = 1"),
			 90);
	assert_int_equal(query_number(&r, "SELECT money FROM acc WHERE id = 2"),
			 100);
	for (int ms = 0; r.confirms < 1 || r.cancels < 1; ms += 20) {
		assert_true(ms < PATIENCE_MS);
		(void)usleep(20000);
	}
	until(&r, "SELECT count(*) FROM undo_log", 0);
	until(&r, "SELECT count(*) FROM treaty_undo_log", 0);
	stop(&r);
}

static void test_a_transaction_outlives_the_server(void **state)
{
	struct treaty_tx *tx;
	struct rig r;

	(void)state;
	start(&r);
	ok(treaty_begin(r.t, "buy", 600000, &tx));
	move(&r, -10, 1);
	treatyd_kill(&r.d);
	assert_true(treatyd_start(&r.d, r.flag, NULL));
	move(&r, -5, 2);
	ok(treaty_rollback(tx, NULL));
	ok(treaty_release(tx));
	assert_int_equal(query_number(&r, "SELECT sum(money) FROM acc"), 200);
	stop(&r);
}

/* ---- beside a service with Seata's client ---- */

struct service {
	struct seata_client tm, rm;
};

static struct seata_msg say(struct seata_client *c, const struct seata_msg *m)
{
	uint32_t id = seata_ask(c, m);
	struct seata_heard h;

	do
		assert_int_equal(seata_hear(c, &h, PATIENCE_MS), OK);
	while (h.frame.kind != SEATA_ANSWER || h.frame.id != id);
	return h.m;
}

static void join(struct service *s, const struct rig *r)
{
	struct seata_msg m = { .type = SEATA_JOIN_TM,
			       .version = BYTES("2.6.0"),
			       .application = BYTES("shop"),
			       .group = BYTES("g") };

	seata_client_init(&s->tm);
	seata_client_init(&s->rm);
	assert_int_equal(seata_connect(&s->tm, r->address), OK);
	assert_int_equal(seata_connect(&s->rm, r->address), OK);
	assert_int_equal(say(&s->tm, &m).yes, 1);
	m.type = SEATA_JOIN_RM;
	m.resources = BYTES(DB);
	assert_int_equal(say(&s->rm, &m).yes, 1);
}

static struct seata_msg take_row(struct service *s, const char *xid,
				 const char *rows)
{
	const struct seata_msg m = { .type = SEATA_REGISTER,
				     .xid = bytes_of(xid),
				     .resource = BYTES(DB),
				     .lock_keys = bytes_of(rows) };

	return say(&s->rm, &m);
}

static void test_both_kinds_exclude_each_other(void **state)
{
	const struct seata_msg begin = { .type = SEATA_BEGIN,
					 .timeout_ms = 600000 };
	const struct treaty_value one = treaty_int(1);
	struct treaty_tx *tx;
	struct service s;
	struct bytes xid;
	char theirs[64] = "";
	struct rig r;

	(void)state;
	start(&r);
	join(&s, &r);
	xid = say(&s.tm, &begin).xid;
	memcpy(theirs, xid.data, xid.len);
	assert_int_equal(take_row(&s, theirs, "main.acc:1").ok, 1);

	ok(treaty_begin(r.t, "buy", 600000, &tx));
	move(&r, -5, 2);
	assert_int_equal(treaty_at_exec(r.at,
					"UPDATE acc SET money = 0 WHERE id = ?",
					&one, 1, NULL),
			 TREATY_E_TIMEOUT);
	assert_non_null(
		strstr(treaty_last_error(), "another global transaction"));
	assert_int_equal(take_row(&s, theirs, "main.acc:2").code,
			 SEATA_CODE_LOCK_CONFLICT);
	ok(treaty_rollback(tx, NULL));
	assert_int_equal(take_row(&s, theirs, "main.acc:2").ok, 1);
	ok(treaty_release(tx));
	seata_client_fini(&s.tm);
	seata_client_fini(&s.rm);
	stop(&r);
}

static void test_what_seata_cannot_do_is_refused(void **state)
{
	uint64_t id;
	struct rig r;

	(void)state;
	start(&r);
	assert_int_equal(treaty_id_next(r.t, &id), TREATY_E_UNSUPPORTED);
	assert_non_null(strstr(treaty_last_error(), "needs treatyd"));
	stop(&r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_it_commits_and_undoes),
		cmocka_unit_test(test_a_transaction_outlives_the_server),
		cmocka_unit_test(test_both_kinds_exclude_each_other),
		cmocka_unit_test(test_what_seata_cannot_do_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
