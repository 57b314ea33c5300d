#include "tests/fakes/asserts.h"
#include "tests/fakes/free_port.h"
#include "tests/live/support/relay_world.h"
#include "tests/live/support/servers.h"

#include <nats/nats.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <cmocka.h>

/*
 * Messages into JetStream, with a real treatyd, nats-server and treaty-relay,
 * each of which is killed in the middle: every message that was submitted is in
 * the stream, once, and nothing else is.
 */

#define LARGE 20000 /* max_payload */

struct world {
	struct relay_world relay;
	struct proc server;
	int port;
	char config[160], password[160], section[400];
	natsConnection *nats;
	jsCtx *js;
};

static void write_file(const char *path, const char *fmt, ...)
	PRINTF_LIKE(2, 3);
static void write_file(const char *path, const char *fmt, ...)
{
	FILE *f = fopen(path, "we");
	va_list args;

	REQUIRE(f);
	va_start(args, fmt);
	(void)vfprintf(f, fmt, args);
	va_end(args);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(chmod(path, 0600), 0);
}

static const char *section(struct world *w, const char *topics)
{
	live_print(w->section, sizeof w->section,
		   "[nats://hub]\naddress = 127.0.0.1:%d\nuser = shop\n"
		   "password_file = %s\ntopics = %s\n",
		   w->port, w->password, topics);
	return w->section;
}

/* The server's; `more` at the end of it. */
static void configure(const struct world *w, const char *more)
{
	write_file(w->config,
		   "listen: 127.0.0.1:%d\n"
		   "jetstream { store_dir: \"%s/jetstream\" }\n"
		   "authorization { user: shop, password: secret }\n"
		   "max_payload: %d\n%s\n",
		   w->port, servers.dir, LARGE, more);
}

/* ---- a client of the test's own ---- */

static void connect_client(struct world *w)
{
	char url[60];

	live_print(url, sizeof url, "nats://shop:secret@127.0.0.1:%d", w->port);
	assert_int_equal(natsConnection_ConnectTo(&w->nats, url), NATS_OK);
	assert_int_equal(natsConnection_JetStream(&w->js, w->nats, NULL),
			 NATS_OK);
}

static void disconnect_client(struct world *w)
{
	jsCtx_Destroy(w->js);
	natsConnection_Destroy(w->nats);
}

static void make_stream(struct world *w, const char *name, const char *subject,
			jsStorageType storage)
{
	const char *subjects[] = { subject };
	jsStreamConfig c;

	assert_int_equal(jsStreamConfig_Init(&c), NATS_OK);
	c.Name = name;
	c.Subjects = subjects;
	c.SubjectsLen = 1;
	c.Storage = storage;
	assert_int_equal(js_AddStream(NULL, w->js, &c, NULL, NULL), NATS_OK);
}

static long long length(const struct world *w, const char *stream)
{
	jsStreamInfo *info = NULL;
	long long n = -1;

	if (js_GetStreamInfo(&info, w->js, stream, NULL, NULL) == NATS_OK)
		n = (long long)info->State.Msgs;
	jsStreamInfo_Destroy(info);
	return n;
}

static int up(void **state)
{
	struct world *w = calloc(1, sizeof *w);

	assert_non_null(w);
	assert_int_equal(servers_start(&servers, 0), 0);
	w->port = free_port();
	live_print(w->config, sizeof w->config, "%s/nats.conf", servers.dir);
	live_print(w->password, sizeof w->password, "%s/password", servers.dir);
	configure(w, "");
	write_file(w->password, "secret\n");
	nats_start(&w->server, w->config, w->port);
	connect_client(w);
	make_stream(w, "ORDERS", "orders.>", js_FileStorage);
	w->relay.to = "nats://hub/orders.created";
	relay_world_up(&w->relay, section(w, "orders.created"));
	*state = w;
	return 0;
}

static int down(void **state)
{
	struct world *w = *state;

	relay_world_down(&w->relay);
	disconnect_client(w);
	proc_kill(&w->server);
	servers_stop(&servers);
	free(w);
	return 0;
}

/* ---- many of them, while everything dies ---- */

static long long arrived(void *ctx)
{
	return length(ctx, "ORDERS");
}

static void crash(void *ctx)
{
	struct world *w = ctx;

	disconnect_client(w);
	proc_kill(&w->server);
	live_nap(50); /* what comes now finds nobody */
	nats_start(&w->server, w->config, w->port);
	connect_client(w);
}

static void test_each_message_arrives_once_whoever_dies(void **state)
{
	struct world *w = *state;
	long long n;

	relay_world_crowd(&w->relay,
			  &(struct relay_broker){ arrived, crash, w, NULL });
	n = length(w, "ORDERS");
	for (long long i = 1; i <= n; i++) {
		char payload[100];
		natsMsg *m = NULL;

		assert_int_equal(
			js_GetMsg(&m, w->js, "ORDERS", (uint64_t)i, NULL, NULL),
			NATS_OK);
		live_print(payload, sizeof payload, "%.*s",
			   natsMsg_GetDataLength(m), natsMsg_GetData(m));
		assert_int_equal(relay_world_saw(&w->relay, payload), 0);
		natsMsg_Destroy(m);
	}
	assert_int_equal(relay_world_missing(&w->relay), 0);
}

/* ---- one at a time ---- */

static void test_a_subject_without_a_stream_waits_for_one(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;

	relay_world_reload(&w->relay, section(w, "orders.created bills.paid"),
			   "was read again");
	relay_world_send(&w->relay, "nats://hub/bills.paid", xid);
	assert_true(relay_world_tells(&w->relay, xid,
				      "no JetStream stream has this subject"));
	make_stream(w, "BILLS", "bills.*", js_FileStorage);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "BILLS"), 1);
}

static void test_events_for_a_stream_in_memory_are_held(void **state)
{
	static const char remedies[] =
		"file storage, or accept that loss with weak_durability = yes";
	static const char strict[] = "orders.created clicks.seen views.seen";
	static const char weak[] =
		"orders.created views.seen\nweak_durability = yes";
	char click[TREATY_XID_MAX + 1], view[TREATY_XID_MAX + 1],
		order[TREATY_XID_MAX + 1];
	struct world *w = *state;

	make_stream(w, "CLICKS", "clicks.*", js_MemoryStorage);
	make_stream(w, "VIEWS", "views.*", js_MemoryStorage);
	assert_true(relay_world_check_says(&w->relay, section(w, strict),
					   remedies));
	assert_true(
		relay_world_check_says(&w->relay, section(w, weak), "is good"));
	relay_world_reload(&w->relay, section(w, strict), "was read again");
	relay_world_send(&w->relay, "nats://hub/clicks.seen", click);
	relay_world_send(&w->relay, "nats://hub/views.seen", view);
	assert_true(relay_world_tells(&w->relay, click, remedies));
	assert_true(relay_world_tells(&w->relay, view, remedies));
	relay_world_send(&w->relay, w->relay.to, order);
	assert_int_equal(live_settled(w->relay.t, order),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "CLICKS"), 0);

	assert_int_equal(js_DeleteStream(w->js, "CLICKS", NULL, NULL), NATS_OK);
	make_stream(w, "CLICKS", "clicks.*", js_FileStorage);
	assert_int_equal(live_settled(w->relay.t, click),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "CLICKS"), 1);
	assert_int_equal(length(w, "VIEWS"), 0);

	relay_world_reload(&w->relay, section(w, weak), "was read again");
	assert_int_equal(live_settled(w->relay.t, view),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "VIEWS"), 1);
}

static void test_a_wrong_password_is_told_and_can_be_mended(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = length(w, "ORDERS");

	write_file(w->password, "wrong\n");
	relay_world_reload(&w->relay,
			   section(w, "orders.created\ntimeout = 1s"),
			   "Authorization Violation");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(
		relay_world_tells(&w->relay, xid, "Authorization Violation"));
	write_file(w->password, "secret\n");
	relay_world_reload(&w->relay, section(w, "orders.created"),
			   "connected to the broker");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "ORDERS"), before + 1);
}

static void test_what_is_too_large_is_a_dead_letter(void **state)
{
	static char payload[LARGE + 3];
	const struct treaty_msg_delivery d = {
		.size = sizeof d,
		.to = "nats://hub/orders.created",
		.payload = payload
	};
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = length(w, "ORDERS");

	memset(payload, '1', LARGE);
	payload[0] = payload[LARGE] = '"';
	assert_int_equal(treaty_msg_publish(w->relay.t, "large", &d, xid),
			 TREATY_OK);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMIT_FAILED);
	assert_true(relay_world_tells(&w->relay, xid,
				      "larger than the server's max_payload"));
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "ORDERS"), before + 1);
}

/* What a frozen server had read and not done is done when it thaws, and by then
 * the relay has sent it again. */
static void test_a_frozen_broker_gets_it_once(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = length(w, "ORDERS");

	relay_world_reload(&w->relay,
			   section(w, "orders.created\ntimeout = 1s"),
			   "was read again");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	proc_freeze(&w->server);
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid,
				      "no acknowledgement in time"));
	assert_int_equal(kill(w->server.pid, SIGCONT), 0);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "ORDERS"), before + 2);
}

static void restart(struct world *w, const char *more)
{
	configure(w, more);
	proc_kill(&w->server);
	nats_start(&w->server, w->config, w->port);
}

/* The test's own client cannot read a stream meanwhile. */
static void restart_with_rights(struct world *w, const char *subjects)
{
	char more[200];

	live_print(
		more, sizeof more,
		"authorization { users: [{ user: shop, password: secret, permissions: { publish: [%s] } }] }",
		subjects);
	write_file(
		w->config,
		"listen: 127.0.0.1:%d\njetstream { store_dir: \"%s/jetstream\" }\n%s\n",
		w->port, servers.dir, more);
	proc_kill(&w->server);
	nats_start(&w->server, w->config, w->port);
}

static void test_events_are_held_until_the_user_may_see_the_storage(
	void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;

	restart_with_rights(w, "\"orders.hidden\"");
	relay_world_reload(&w->relay, section(w, "orders.hidden\ntimeout = 2s"),
			   "was read again");
	relay_world_send(&w->relay, "nats://hub/orders.hidden", xid);
	assert_true(relay_world_tells(
		&w->relay, xid,
		"allow publishing to $JS.API.STREAM.LIST, or accept that loss with weak_durability = yes"));
	restart_with_rights(w, "\"orders.hidden\", \"$JS.API.STREAM.LIST\"");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
}

/* The server's own limit, which it meets before the disk's. */
static void test_a_full_disk_is_waited_for(void **state)
{
	char xid[TREATY_XID_MAX + 1], small[300];
	struct world *w = *state;
	long long before = length(w, "ORDERS");

	relay_world_reload(&w->relay,
			   section(w, "orders.created\ntimeout = 1s"),
			   "was read again");
	live_print(
		small, sizeof small,
		"jetstream { store_dir: \"%s/jetstream\", max_file_store: 1000 }",
		servers.dir);
	restart(w, small);
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "insufficient"));
	restart(w, "");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "ORDERS"), before + 1);
}

/* Start the server with a certificate for this name, which the relay trusts. */
static void restart_with_tls(struct world *w, const char *name)
{
	char order[900], more[400], topics[300];

	live_print(
		order, sizeof order,
		"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256"
		" -nodes -days 2 -subj /CN=hub -addext subjectAltName=%s"
		" -keyout %s/key.pem -out %s/cert.pem 2>%s/openssl.log",
		name, servers.dir, servers.dir, servers.dir);
	assert_int_equal(system(order), 0);
	live_print(
		more, sizeof more,
		"tls { cert_file: \"%s/cert.pem\", key_file: \"%s/key.pem\" }",
		servers.dir, servers.dir);
	restart(w, more);
	live_print(topics, sizeof topics,
		   "orders.created\ntimeout = 1s\ntls.ca_file = %s/cert.pem",
		   servers.dir);
	relay_world_reload(&w->relay, section(w, topics), "was read again");
}

static void test_tls_needs_the_certificate_of_that_name(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;

	restart_with_tls(w, "DNS:another.example");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "mismatch"));
	restart_with_tls(w, "IP:127.0.0.1");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
}

static void test_bytes_arrive_and_a_tombstone_is_refused(void **state)
{
	struct treaty_msg_delivery d = { .size = sizeof d,
					 .to = "nats://hub/orders.created",
					 .headers = "{\"city\":\"杭州\"}",
					 .bytes = "\0\377",
					 .n_bytes = 2,
					 .content_type = "avro/binary" };
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	const char *value;
	natsMsg *m = NULL;

	assert_int_equal(treaty_msg_publish(w->relay.t, "n", &d, xid),
			 TREATY_OK);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(js_GetLastMsg(&m, w->js, "ORDERS", "orders.created",
				       NULL, NULL),
			 NATS_OK);
	assert_int_equal(natsMsg_GetDataLength(m), 2);
	assert_memory_equal(natsMsg_GetData(m), "\0\377", 2);
	assert_int_equal(natsMsgHeader_Get(m, "Content-Type", &value), NATS_OK);
	assert_string_equal(value, "avro/binary");
	assert_int_equal(natsMsgHeader_Get(m, "city", &value), NATS_OK);
	assert_string_equal(value, "杭州");
	natsMsg_Destroy(m);

	d = (struct treaty_msg_delivery){
		.size = sizeof d, .to = d.to, .key = "k", .tombstone = true
	};
	assert_int_equal(treaty_msg_publish(w->relay.t, "n", &d, xid),
			 TREATY_OK);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMIT_FAILED);
	assert_true(relay_world_tells(&w->relay, xid, "has no tombstones"));
}

static void test_check_config_asks_the_broker(void **state)
{
	struct world *w = *state;

	assert_true(relay_world_check_says(
		&w->relay, section(w, "orders.created"), "is good"));
	assert_true(relay_world_check_says(
		&w->relay, section(w, "orders.created mails.sent"),
		"no JetStream stream has the subject mails.sent"));
	write_file(w->password, "wrong\n");
	assert_true(relay_world_check_says(&w->relay,
					   section(w, "orders.created"),
					   "Authorization Violation"));
	write_file(w->password, "secret\n");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_message_arrives_once_whoever_dies),
		cmocka_unit_test(test_a_subject_without_a_stream_waits_for_one),
		cmocka_unit_test(
			test_a_wrong_password_is_told_and_can_be_mended),
		cmocka_unit_test(test_what_is_too_large_is_a_dead_letter),
		cmocka_unit_test(test_bytes_arrive_and_a_tombstone_is_refused),
		cmocka_unit_test(test_check_config_asks_the_broker),
		cmocka_unit_test(test_events_for_a_stream_in_memory_are_held),
		cmocka_unit_test(test_a_frozen_broker_gets_it_once),
		cmocka_unit_test(test_a_full_disk_is_waited_for),
		cmocka_unit_test(
			test_events_are_held_until_the_user_may_see_the_storage),
		cmocka_unit_test(test_tls_needs_the_certificate_of_that_name),
	};

	return cmocka_run_group_tests(tests, up, down);
}
