/* Seata's clients at a real treatyd: the setting, and what outlives kill -9. Their
 * published library is in tests/live/seata. */
#include "tests/fakes/seata_client.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"

#include "base/status.h"

#include <treaty/at.h>

#include <setjmp.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define DB   "jdbc:mysql://db/shop"
#define FLAG "--seata-listen=tcp://127.0.0.1:0"

struct service {
	struct seata_client tm, rm;
};

/* "" if no such door is open. */
static void find_address(const struct treatyd *d, char to[64])
{
	char path[128], line[128];
	FILE *f;

	(void)snprintf(path, sizeof path, "%s/address", d->data);
	f = fopen(path, "re");
	assert_non_null(f);
	to[0] = '\0';
	while (fgets(line, sizeof line, f))
		(void)sscanf(line, "seata %63s", to);
	(void)fclose(f);
}

/* The answer to it; commands that come before are passed over. */
static struct seata_msg send_request(struct seata_client *c,
				     const struct seata_msg *m)
{
	uint32_t id = seata_ask(c, m);
	struct seata_heard h;

	do
		assert_int_equal(seata_hear(c, &h, PATIENCE_MS), OK);
	while (h.frame.kind != SEATA_ANSWER || h.frame.id != id);
	return h.m;
}

static void join(struct service *s, const struct treatyd *d)
{
	struct seata_msg m = { .type = SEATA_JOIN_TM,
			       .version = BYTES("2.6.0"),
			       .application = BYTES("shop"),
			       .group = BYTES("g") };
	char address[64];

	find_address(d, address);
	assert_int_equal(seata_connect(&s->tm, address), OK);
	assert_int_equal(seata_connect(&s->rm, address), OK);
	assert_int_equal(send_request(&s->tm, &m).yes, 1);
	m.type = SEATA_JOIN_RM;
	m.resources = BYTES(DB);
	assert_int_equal(send_request(&s->rm, &m).yes, 1);
}

static void begin(struct service *s, char xid[64])
{
	const struct seata_msg m = { .type = SEATA_BEGIN,
				     .timeout_ms = 600000,
				     .name = BYTES("buy") };
	struct bytes got = send_request(&s->tm, &m).xid;

	assert_true(got.len > 0 && got.len < 64);
	memcpy(xid, got.data, got.len);
	xid[got.len] = '\0';
}

static struct seata_msg add_branch(struct service *s, const char *xid,
				   const char *rows)
{
	const struct seata_msg m = { .type = SEATA_REGISTER,
				     .xid = bytes_of(xid),
				     .resource = BYTES(DB),
				     .lock_keys = bytes_of(rows) };

	return send_request(&s->rm, &m);
}

/* It is told to undo the branch, and says that it did. */
static void undo(struct service *s, const char *xid, uint64_t branch)
{
	struct seata_msg done = { .type = SEATA_BRANCH_ROLLBACK_DONE,
				  .ok = 1,
				  .xid = bytes_of(xid),
				  .branch = branch,
				  .status = BRANCH_ROLLBACKED };
	struct seata_heard h;

	assert_int_equal(seata_hear(&s->rm, &h, PATIENCE_MS), OK);
	assert_int_equal(h.m.type, SEATA_BRANCH_ROLLBACK);
	assert_int_equal(h.m.branch, branch);
	seata_say(&s->rm, SEATA_ANSWER, h.frame.id, &done);
}

static void test_branches_and_locks_outlive_the_coordinator(void **state)
{
	struct treatyd d = { 0 };
	struct service s;
	struct seata_heard h;
	char xid[64], other[64];
	uint64_t branch;
	uint32_t id;

	(void)state;
	seata_client_init(&s.tm);
	seata_client_init(&s.rm);
	assert_true(treatyd_start(&d, FLAG, NULL));
	join(&s, &d);
	begin(&s, xid);
	branch = add_branch(&s, xid, "orders:1,2").branch;
	assert_true(branch > 0);

	treatyd_kill(&d);
	assert_true(treatyd_start(&d, FLAG, NULL));
	join(&s, &d);
	begin(&s, other);
	assert_int_equal(add_branch(&s, other, "orders:2").code,
			 SEATA_CODE_LOCK_CONFLICT);
	id = seata_ask(&s.tm, &(struct seata_msg){ .type = SEATA_ROLLBACK,
						   .xid = bytes_of(xid) });
	undo(&s, xid, branch);
	assert_int_equal(seata_hear(&s.tm, &h, PATIENCE_MS), OK);
	assert_int_equal(h.frame.id, id);
	assert_int_equal(h.m.status, GTX_ROLLBACKED);
	assert_int_equal(add_branch(&s, other, "orders:2").ok, 1);

	seata_client_fini(&s.tm);
	seata_client_fini(&s.rm);
	assert_int_equal(treatyd_stop(&d), 0);
	treatyd_remove(&d);
}

static void test_the_archive_answers_clients_and_agents(void **state)
{
	struct seata_msg m = { .type = SEATA_COMMIT };
	struct treatyd d = { 0 };
	struct service s;
	struct treaty *t;
	char xids[3][64];

	(void)state;
	seata_client_init(&s.tm);
	seata_client_init(&s.rm);
	assert_true(treatyd_start(&d, FLAG, "--tombstones-max=1", NULL));
	join(&s, &d);
	for (int i = 0; i < 3; i++) {
		begin(&s, xids[i]);
		m.xid = bytes_of(xids[i]);
		assert_int_equal(send_request(&s.tm, &m).status, GTX_COMMITTED);
	}
	/* It waits for an fsync, after which the first tombstone is gone. */
	begin(&s, xids[2]);
	assert_int_equal(add_branch(&s, xids[2], "orders:1").ok, 1);

	m.xid = bytes_of(xids[0]);
	assert_int_equal(send_request(&s.tm, &m).status, GTX_COMMITTED);
	m.type = SEATA_STATUS;
	assert_int_equal(send_request(&s.tm, &m).status, GTX_COMMITTED);
	assert_int_equal(add_branch(&s, xids[0], "orders:2").code,
			 SEATA_CODE_NOT_ACTIVE);
	t = live_open(d.agents, "stock", 1);
	assert_int_equal(live_settled(t, xids[0]), GTX_COMMITTED);

	treaty_close(t);
	seata_client_fini(&s.tm);
	seata_client_fini(&s.rm);
	treatyd_remove(&d);
}

static void test_nobody_listens_unless_told_to(void **state)
{
	struct treatyd d = { 0 };
	char address[64];

	(void)state;
	assert_true(treatyd_start(&d, NULL));
	find_address(&d, address);
	assert_string_equal(address, "");
	treatyd_kill(&d);
	/* Others could reach that, and need not prove who they are. */
	assert_false(treatyd_start(&d, "--seata-listen=tcp://0.0.0.0:0", NULL));
	assert_true(treatyd_said(&d, "seata_listen"));
	treatyd_remove(&d);
}

/* ---- a group ---- */

static bool start_node(struct treatyd *d, const char *node)
{
	char store[224];

	live_print(store, sizeof store, "--store=%s", servers.postgresql);
	return treatyd_start(d, store, node, FLAG, "--coordinator=group:1",
			     "--lease=2s", NULL);
}

/* As a client with registry.type = raft: what a node says, or who it sends to. */
static int look_who_leads(const struct treatyd *d, char address[64],
			  unsigned *term)
{
	static const char ask_for[] = "GET /metadata/v1/cluster?group=default";
	char *answer = live_http(d, ask_for, NULL);
	int code = live_http_code(answer);
	const char *at = code == 200 ? strstr(answer, "\"transaction\"") : NULL;
	unsigned port;

	if (code == 200) {
		assert_non_null(at);
		assert_int_equal(sscanf(at,
					"\"transaction\":{\"host\":"
					"\"127.0.0.1\",\"port\":%u}",
					&port),
				 1);
		live_print(address, 64, "tcp://127.0.0.1:%u", port);
		at = strstr(at, "\"term\":");
		assert_non_null(at);
		assert_int_equal(sscanf(at, "\"term\":%u", term), 1);
	}
	free(answer);
	return code;
}

static void await_news(const struct treatyd *d, unsigned term)
{
	char body[32];
	int code = 0;

	live_print(body, sizeof body, "default=%u", term);
	for (uint64_t end = live_now_ms() + PATIENCE_MS; code != 200;) {
		char *answer = live_http(d, "POST /metadata/v1/watch", body);

		assert_true(live_now_ms() < end);
		code = live_http_code(answer);
		free(answer);
	}
}

static void test_clients_go_on_with_the_next_leader(void **state)
{
	struct treatyd a = { 0 }, b = { 0 };
	char address[64] = "", told[64], xid[64], other[64];
	unsigned term = 0, next = 0;
	struct service s;
	struct seata_heard h;
	uint64_t branch;

	(void)state;
	assert_int_equal(servers_start(&servers, SERVERS_POSTGRESQL), 0);
	seata_client_init(&s.tm);
	seata_client_init(&s.rm);
	assert_true(start_node(&a, "--node=a"));
	assert_true(start_node(&b, "--node=b"));
	assert_int_equal(look_who_leads(&b, address, &term), 307);
	assert_int_equal(look_who_leads(&a, address, &term), 200);
	find_address(&a, told);
	assert_string_equal(told, address);
	join(&s, &a);
	begin(&s, xid);
	branch = add_branch(&s, xid, "orders:1").branch;
	assert_true(branch > 0);

	treatyd_kill(&a);
	await_news(&b, term);
	for (uint64_t end = live_now_ms() + PATIENCE_MS;
	     look_who_leads(&b, address, &next) != 200; live_nap(20))
		assert_true(live_now_ms() < end);
	assert_int_equal(next, term + 1);
	find_address(&b, told);
	assert_string_equal(told, address);
	join(&s, &b);
	begin(&s, other);
	assert_int_equal(add_branch(&s, other, "orders:1").code,
			 SEATA_CODE_LOCK_CONFLICT);
	(void)seata_ask(&s.tm, &(struct seata_msg){ .type = SEATA_ROLLBACK,
						    .xid = bytes_of(xid) });
	undo(&s, xid, branch);
	assert_int_equal(seata_hear(&s.tm, &h, PATIENCE_MS), OK);
	assert_int_equal(h.m.status, GTX_ROLLBACKED);

	seata_client_fini(&s.tm);
	seata_client_fini(&s.rm);
	treatyd_remove(&a);
	treatyd_remove(&b);
	servers_stop(&servers);
}

/* ---- beside an agent ---- */

struct stock {
	struct treaty *t;
	struct treaty_at *at;
	sqlite3 *db;
};

static void open_stock(struct stock *s, const struct treatyd *d)
{
	static const struct treaty_at_options options = { .resource = "shared",
							  .lock_wait_ms = 1,
							  .retries = 1 };
	char file[100];

	(void)snprintf(file, sizeof file, "%s/shop.db", d->data);
	assert_int_equal(sqlite3_open(file, &s->db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(s->db,
				      "CREATE TABLE orders (id INT NOT NULL "
				      "PRIMARY KEY, n INT); INSERT INTO orders "
				      "VALUES (1, 0), (2, 0)",
				      NULL, NULL, NULL),
			 SQLITE_OK);
	s->t = live_open(d->agents, "stock", 1);
	assert_int_equal(treaty_at_wrap_sqlite(s->t, s->db, &options, &s->at),
			 TREATY_OK);
}

static void close_stock(struct stock *s)
{
	treaty_at_unwrap(s->at);
	treaty_close(s->t);
	assert_int_equal(sqlite3_close(s->db), SQLITE_OK);
}

static int change(struct stock *s, const char *id)
{
	char sql[80];

	(void)snprintf(sql, sizeof sql, "UPDATE orders SET n = 1 WHERE id = %s",
		       id);
	return treaty_at_exec(s->at, sql, NULL, 0, NULL);
}

static void test_an_agent_shares_its_rows(void **state)
{
	struct treatyd d = { 0 };
	struct treaty_tx *tx;
	struct service s;
	struct stock own;
	char xid[64];

	(void)state;
	seata_client_init(&s.tm);
	seata_client_init(&s.rm);
	assert_true(treatyd_start(&d, FLAG, "--seata-databases=" DB "=shared",
				  NULL));
	join(&s, &d);
	open_stock(&own, &d);
	assert_int_equal(treaty_begin(own.t, "count", 60000, &tx), TREATY_OK);
	assert_int_equal(change(&own, "1"), TREATY_OK);
	begin(&s, xid);
	assert_int_equal(add_branch(&s, xid, "Orders:1").code,
			 SEATA_CODE_LOCK_CONFLICT);
	assert_int_equal(add_branch(&s, xid, "Orders:2").ok, 1);
	assert_int_not_equal(change(&own, "2"), TREATY_OK);
	assert_non_null(strstr(treaty_last_error(), xid));
	(void)live_end(own.t, tx, false);
	assert_int_equal(add_branch(&s, xid, "Orders:1").ok, 1);

	close_stock(&own);
	seata_client_fini(&s.tm);
	seata_client_fini(&s.rm);
	assert_int_equal(treatyd_stop(&d), 0);
	treatyd_remove(&d);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_branches_and_locks_outlive_the_coordinator),
		cmocka_unit_test(test_the_archive_answers_clients_and_agents),
		cmocka_unit_test(test_nobody_listens_unless_told_to),
		cmocka_unit_test(test_an_agent_shares_its_rows),
		cmocka_unit_test(test_clients_go_on_with_the_next_leader),
	};

	return cmocka_run_group_tests_name("seata", tests, NULL, NULL);
}
