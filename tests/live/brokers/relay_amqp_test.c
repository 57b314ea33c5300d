#include "tests/fakes/asserts.h"
#include "tests/live/support/rabbit_proc.h"
#include "tests/live/support/relay_world.h"
#include "tests/live/support/servers.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <cmocka.h>

/*
 * Messages to RabbitMQ, with a real treatyd, rabbitmq-server and treaty-relay,
 * each of which is killed in the middle: every message that was submitted is in
 * its queue, and what is there twice has the same message_id.
 */

#define LARGE 20000 /* max_message_size */

struct world {
	struct relay_world relay;
	struct rabbit rabbit;
	char password[160], section[500];
	amqp_connection_state_t client;
};

static void write_password(const struct world *w, const char *text)
{
	FILE *f = fopen(w->password, "we");

	REQUIRE(f);
	assert_true(fputs(text, f) >= 0);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(chmod(w->password, 0600), 0);
}

static const char *section(struct world *w, const char *topics)
{
	live_print(w->section, sizeof w->section,
		   "[amqp://shop]\naddress = 127.0.0.1:%d\nuser = guest\n"
		   "password_file = %s\nbound_queues = orders\ntopics = %s\n",
		   w->rabbit.port, w->password, topics);
	return w->section;
}

/* ---- a client of the test's own ---- */

static amqp_bytes_t text(const char *t)
{
	return amqp_cstring_bytes(t);
}

static void connect_client(struct world *w)
{
	w->client = rabbit_client(&w->rabbit);
	assert_non_null(w->client);
}

static void disconnect_client(struct world *w)
{
	(void)amqp_destroy_connection(w->client);
}

/* Declared if it is not there. How many messages it has. */
static long long queue(struct world *w, const char *name)
{
	const amqp_queue_declare_ok_t *q = amqp_queue_declare(
		w->client, 1, text(name), 0, 1, 0, 0, amqp_empty_table);
	long long n = q ? (long long)q->message_count : -1;

	assert_true(n >= 0);
	amqp_maybe_release_buffers(w->client);
	return n;
}

static void bind_queue(struct world *w, const char *exchange, const char *key,
		       const char *name)
{
	(void)queue(w, name);
	assert_non_null(amqp_exchange_declare(w->client, 1, text(exchange),
					      text("topic"), 0, 1, 0, 0,
					      amqp_empty_table));
	assert_non_null(amqp_queue_bind(w->client, 1, text(name),
					text(exchange), text(key),
					amqp_empty_table));
}

/* Take the first one out of a queue, which has it. */
static void take(struct world *w, const char *name, amqp_message_t *out)
{
	amqp_rpc_reply_t r = amqp_basic_get(w->client, 1, text(name), 1);

	assert_int_equal(r.reply_type, AMQP_RESPONSE_NORMAL);
	assert_int_equal(r.reply.id, AMQP_BASIC_GET_OK_METHOD);
	r = amqp_read_message(w->client, 1, out, 0);
	assert_int_equal(r.reply_type, AMQP_RESPONSE_NORMAL);
	amqp_maybe_release_buffers(w->client);
}

/* With the queue "orders". */
static struct world *start_broker(void)
{
	struct world *w = calloc(1, sizeof *w);
	char conf[60];

	assert_non_null(w);
	assert_int_equal(servers_start(&servers, 0), 0);
	live_print(w->password, sizeof w->password, "%s/password", servers.dir);
	live_print(conf, sizeof conf, "max_message_size = %d\n", LARGE);
	write_password(w, "guest\n");
	rabbit_start(&w->rabbit, servers.dir, conf);
	connect_client(w);
	(void)queue(w, "orders");
	return w;
}

static int up(void **state)
{
	struct world *w = start_broker();

	bind_queue(w, "sales", "new.#", "orders");
	w->relay.to = "amqp://shop/sales/new.eu";
	relay_world_up(&w->relay, section(w, "sales/new.eu"));
	*state = w;
	return 0;
}

static int down(void **state)
{
	struct world *w = *state;

	relay_world_down(&w->relay);
	disconnect_client(w);
	rabbit_stop(&w->rabbit);
	servers_stop(&servers);
	free(w);
	return 0;
}

/* ---- many of them, while everything dies ---- */

/* The crowd has a broker of its own, and goes straight to its queue. With EXCHANGE=1 it goes
 * through an exchange, so RabbitMQ must also recover a binding after kill -9. */
static int up_for_crashes(void **state)
{
	struct world *w;

	if (getenv("EXCHANGE"))
		return up(state);
	w = start_broker();
	w->relay.to = "amqp://shop/orders";
	relay_world_up(&w->relay, section(w, "orders"));
	*state = w;
	return 0;
}

/* It declares nothing, so that a lost queue does not look like lost messages. */
static long long arrived(void *ctx)
{
	struct world *w = ctx;
	const amqp_queue_declare_ok_t *q = amqp_queue_declare(
		w->client, 1, text("orders"), 1, 1, 0, 0, amqp_empty_table);
	const long long n = q ? (long long)q->message_count : -1;

	if (n < 0)
		fail_msg("RabbitMQ has lost the queue itself");
	amqp_maybe_release_buffers(w->client);
	return n;
}

static void crash(void *ctx)
{
	struct world *w = ctx;

	disconnect_client(w);
	rabbit_crash(&w->rabbit);
	connect_client(w);
}

static void explain(void *ctx)
{
	struct world *w = ctx;

	rabbit_print_bindings(&w->rabbit);
}

struct letter {
	char id[200], payload[60];
};

static int by_id(const void *a, const void *b)
{
	return strcmp(((const struct letter *)a)->id,
		      ((const struct letter *)b)->id);
}

static void test_each_message_arrives_whoever_dies(void **state)
{
	struct world *w = *state;
	long long n, twice = 0;
	struct letter *all;

	rabbit_sync_definitions(&w->rabbit);
	relay_world_crowd(&w->relay,
			  &(struct relay_broker){ arrived, crash, w, explain });
	n = queue(w, "orders");
	all = calloc((size_t)n, sizeof *all);
	assert_non_null(all);
	for (long long i = 0; i < n; i++) {
		amqp_message_t m;

		take(w, "orders", &m);
		live_print(all[i].id, sizeof all[i].id, "%.*s",
			   (int)m.properties.message_id.len,
			   (const char *)m.properties.message_id.bytes);
		live_print(all[i].payload, sizeof all[i].payload, "%.*s",
			   (int)m.body.len, (const char *)m.body.bytes);
		twice += relay_world_saw(&w->relay, all[i].payload) > 0;
		amqp_destroy_message(&m);
	}
	print_message("%lld of %lld are there again\n", twice, n);
	assert_int_equal(relay_world_missing(&w->relay), 0);
	/* Whoever drops what has a message_id that he knows has each once. */
	qsort(all, (size_t)n, sizeof *all, by_id);
	for (long long i = 1; i < n; i++)
		if (strcmp(all[i - 1].id, all[i].id) == 0) {
			assert_string_equal(all[i - 1].payload, all[i].payload);
			twice--;
		}
	assert_int_equal(twice, 0);
	free(all);
}

/* ---- one at a time ---- */

/* What is wrong with one exchange or queue holds up no other. */
static void test_what_is_not_there_is_waited_for(void **state)
{
	char nowhere[TREATY_XID_MAX + 1], unbound[TREATY_XID_MAX + 1],
		nobody[TREATY_XID_MAX + 1], good[TREATY_XID_MAX + 1];
	struct world *w = *state;

	relay_world_reload(&w->relay,
			   section(w, "sales/new.eu nowhere/x sales/old bills"),
			   "was read again");
	relay_world_send(&w->relay, "amqp://shop/nowhere/x", nowhere);
	relay_world_send(&w->relay, "amqp://shop/sales/old", unbound);
	relay_world_send(&w->relay, "amqp://shop/bills", nobody);
	assert_true(relay_world_tells(&w->relay, nowhere,
				      "no exchange 'nowhere' in vhost '/'"));
	assert_true(relay_world_tells(&w->relay, unbound, "bind one"));
	assert_true(relay_world_tells(&w->relay, nobody, "there is no queue"));
	relay_world_send(&w->relay, w->relay.to, good);
	assert_int_equal(live_settled(w->relay.t, good),
			 TREATY_STATUS_COMMITTED);

	bind_queue(w, "nowhere", "x", "bills");
	bind_queue(w, "sales", "old", "bills");
	assert_int_equal(live_settled(w->relay.t, nowhere),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(live_settled(w->relay.t, unbound),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(live_settled(w->relay.t, nobody),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(queue(w, "bills"), 3);
}

static void declare(struct world *w, const char *name, bool durable,
		    bool exclusive, bool auto_delete, const char *type)
{
	amqp_table_entry_t entry = { text("x-queue-type"),
				     { .kind = AMQP_FIELD_KIND_UTF8,
				       .value.bytes = text(type) } };

	assert_non_null(amqp_queue_declare(w->client, 1, text(name), 0, durable,
					   exclusive, auto_delete,
					   (amqp_table_t){ 1, &entry }));
}

/* Sends to a new section's only topic. Expects `problem` as its error, or the commit for NULL. */
static void send_through(struct world *w, const char *topic, const char *more,
			 const char *problem, char xid[TREATY_XID_MAX + 1])
{
	char to[80];

	live_print(w->section, sizeof w->section,
		   "[amqp://shop]\naddress = 127.0.0.1:%d\ntopics = %s\n%s\n",
		   w->rabbit.port, topic, more);
	relay_world_reload(&w->relay, w->section, "was read again");
	live_print(to, sizeof to, "amqp://shop/%s", topic);
	relay_world_send(&w->relay, to, xid);
	if (!problem) {
		assert_int_equal(live_settled(w->relay.t, xid),
				 TREATY_STATUS_COMMITTED);
		return;
	}
	assert_true(relay_world_tells(&w->relay, xid, problem));
	assert_true(relay_world_tells(&w->relay, xid, "weak_durability = yes"));
	assert_true(relay_world_check_says(&w->relay, w->section, problem));
}

static void test_events_are_held_until_their_queue_is_durable(void **state)
{
	static const char *const names[] = { "transient", "exclusive",
					     "auto-delete" };
	char held[TREATY_XID_MAX + 1], xid[TREATY_XID_MAX + 1];
	struct world *w = *state;

	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		const amqp_queue_delete_ok_t *deleted;

		declare(w, names[i], i > 0, i == 1, i == 2, "classic");
		send_through(w, names[i], "", "declare it only durable", held);
		deleted = amqp_queue_delete(w->client, 1, text(names[i]), 0, 0);
		REQUIRE(deleted);
		assert_int_equal(deleted->message_count, 0);
		assert_true(relay_world_tells(&w->relay, held,
					      "there is no queue"));
		/* This type would be refused if the relay had created the queue. */
		declare(w, names[i], true, false, false,
			i ? "quorum" : "stream");
		assert_int_equal(live_settled(w->relay.t, held),
				 TREATY_STATUS_COMMITTED);
	}
	declare(w, "views", false, false, false, "classic");
	send_through(w, "views", "weak_durability = yes", NULL, xid);
}

static void test_events_are_held_while_durability_is_unknown(void **state)
{
	char held[3][TREATY_XID_MAX + 1], xid[TREATY_XID_MAX + 1], more[300];
	struct world *w = *state;

	bind_queue(w, "audit", "all", "ledger");
	declare(w, "screen", false, false, false, "classic");
	send_through(w, "audit/all", "", "list them in bound_queues", held[0]);
	send_through(w, "audit/all", "bound_queues = ledger screen",
		     "is transient", held[1]);
	rabbit_add_publisher(&w->rabbit, "publisher", "guest");
	live_print(
		more, sizeof more,
		"bound_queues = ledger\nuser = publisher\npassword_file = %s",
		w->password);
	send_through(w, "audit/all", more, "the configure right", held[2]);
	assert_int_equal(queue(w, "ledger"), 0);
	send_through(w, "audit/all", "bound_queues = ledger", NULL, xid);
	for (size_t i = 0; i < ARRAY_LEN(held); i++)
		assert_int_equal(live_settled(w->relay.t, held[i]),
				 TREATY_STATUS_COMMITTED);
	assert_int_equal(queue(w, "ledger"), 4);
}

static void test_a_wrong_password_is_told_and_can_be_mended(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = queue(w, "orders");

	write_password(w, "wrong\n");
	relay_world_reload(&w->relay, section(w, "sales/new.eu\ntimeout = 3s"),
			   "Login was refused");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "Login was refused"));
	write_password(w, "guest\n");
	relay_world_reload(&w->relay, section(w, "sales/new.eu"),
			   "connected to the broker");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(queue(w, "orders"), before + 1);
}

static void test_what_is_too_large_is_a_dead_letter(void **state)
{
	static char payload[LARGE + 3];
	const struct treaty_msg_delivery d = { .size = sizeof d,
					       .to = "amqp://shop/sales/new.eu",
					       .payload = payload };
	char large[TREATY_XID_MAX + 1], xids[20][TREATY_XID_MAX + 1];
	struct world *w = *state;

	memset(payload, '1', LARGE + 1);
	payload[0] = payload[LARGE + 1] = '"';
	for (size_t i = 0; i < ARRAY_LEN(xids); i++) {
		if (i == ARRAY_LEN(xids) / 2)
			assert_int_equal(treaty_msg_publish(w->relay.t, "large",
							    &d, large),
					 TREATY_OK);
		relay_world_send(&w->relay, w->relay.to, xids[i]);
	}
	assert_int_equal(live_settled(w->relay.t, large),
			 TREATY_STATUS_COMMIT_FAILED);
	assert_true(relay_world_tells(&w->relay, large,
				      "larger than configured max size"));
	for (size_t i = 0; i < ARRAY_LEN(xids); i++)
		assert_int_equal(live_settled(w->relay.t, xids[i]),
				 TREATY_STATUS_COMMITTED);
}

static void test_an_exchange_that_takes_nothing_makes_a_dead_letter(
	void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;

	assert_non_null(amqp_exchange_declare(w->client, 1, text("inside"),
					      text("direct"), 0, 1, 0, 1,
					      amqp_empty_table));
	relay_world_reload(&w->relay, section(w, "sales/new.eu inside/x"),
			   "was read again");
	relay_world_send(&w->relay, "amqp://shop/inside/x", xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMIT_FAILED);
	assert_true(relay_world_tells(&w->relay, xid, "ACCESS_REFUSED"));
}

/* What it had read it does when it thaws; until then each attempt adds one. */
static void test_a_frozen_broker_gets_it_when_it_thaws(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = queue(w, "orders");

	relay_world_reload(&w->relay, section(w, "sales/new.eu\ntimeout = 3s"),
			   "was read again");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	proc_freeze(&w->rabbit.server);
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "in time"));
	assert_int_equal(kill(w->rabbit.server.pid, SIGCONT), 0);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_true(queue(w, "orders") >= before + 2);
}

/* The broker reads no more from a connection that brought it a message then. */
static void test_a_full_disk_is_waited_for(void **state)
{
	char xids[3][TREATY_XID_MAX + 1];
	struct world *w = *state;

	relay_world_reload(&w->relay, section(w, "sales/new.eu\ntimeout = 3s"),
			   "was read again");
	rabbit_disk(&w->rabbit, "999999GB");
	for (size_t i = 0; i < ARRAY_LEN(xids); i++)
		relay_world_send(&w->relay, w->relay.to, xids[i]);
	assert_true(relay_world_tells(&w->relay, xids[2],
				      "takes no messages now: low on disk"));
	rabbit_disk(&w->rabbit, "1MB");
	for (size_t i = 0; i < ARRAY_LEN(xids); i++)
		assert_int_equal(live_settled(w->relay.t, xids[i]),
				 TREATY_STATUS_COMMITTED);
}

static void test_tls_needs_the_certificate_of_that_name(void **state)
{
	static const char fmt[] = "[amqp://shop]\naddress = %s:%d\n"
				  "topics = sales/new.eu\ntimeout = 3s\n"
				  "bound_queues = orders\ntls.ca_file = %s\n";
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;

	live_print(w->section, sizeof w->section, fmt, "127.0.0.1",
		   w->rabbit.tls_port, w->rabbit.certificate);
	relay_world_reload(&w->relay, w->section,
			   "hostname verification failed");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid,
				      "hostname verification failed"));
	live_print(w->section, sizeof w->section, fmt, "localhost",
		   w->rabbit.tls_port, w->rabbit.certificate);
	relay_world_reload(&w->relay, w->section, "was read again");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
}

static void want_text(amqp_bytes_t got, struct bytes want)
{
	assert_int_equal(got.len, want.len);
	assert_memory_equal(got.bytes, want.data, want.len);
}

static void test_bytes_and_properties_arrive(void **state)
{
	struct treaty_msg_delivery d = {
		.size = sizeof d,
		.to = "amqp://shop/forms",
		.headers =
			"{\"amqp-priority\":\"5\",\"amqp-expiration\":\"600000\","
			"\"amqp-type\":\"paid\",\"amqp-correlation-id\":\"c7\"}",
		.bytes = "\0\377",
		.n_bytes = 2,
		.content_type = "avro/binary"
	};
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	amqp_message_t m;

	(void)queue(w, "forms");
	relay_world_reload(&w->relay, section(w, "sales/new.eu forms"),
			   "was read again");
	assert_int_equal(treaty_msg_publish(w->relay.t, "n", &d, xid),
			 TREATY_OK);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	take(w, "forms", &m);
	want_text(m.body, BYTES("\0\377"));
	want_text(m.properties.content_type, BYTES("avro/binary"));
	want_text(m.properties.expiration, BYTES("600000"));
	want_text(m.properties.type, BYTES("paid"));
	want_text(m.properties.correlation_id, BYTES("c7"));
	assert_int_equal(m.properties.priority, 5);
	amqp_destroy_message(&m);

	d.headers = "{\"amqp-priority\":\"256\"}";
	assert_int_equal(treaty_msg_publish(w->relay.t, "n", &d, xid),
			 TREATY_OK);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMIT_FAILED);
	assert_true(relay_world_tells(&w->relay, xid, "from 0 to 255"));
}

static void test_check_config_asks_the_broker(void **state)
{
	struct world *w = *state;

	assert_true(relay_world_check_says(
		&w->relay, section(w, "sales/new.eu orders"), "is good"));
	assert_true(relay_world_check_says(
		&w->relay, section(w, "orders mails"), "no queue \"mails\""));
	assert_true(relay_world_check_says(&w->relay, section(w, "mails/sent"),
					   "no exchange 'mails'"));
	assert_true(relay_world_check_says(&w->relay,
					   section(w, "orders\nvhost = eu"),
					   "vhost eu not found"));
}

int main(void)
{
	const struct CMUnitTest crashes[] = {
		cmocka_unit_test(test_each_message_arrives_whoever_dies),
	};
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_what_is_not_there_is_waited_for),
		cmocka_unit_test(
			test_a_wrong_password_is_told_and_can_be_mended),
		cmocka_unit_test(test_what_is_too_large_is_a_dead_letter),
		cmocka_unit_test(
			test_an_exchange_that_takes_nothing_makes_a_dead_letter),
		cmocka_unit_test(test_bytes_and_properties_arrive),
		cmocka_unit_test(
			test_events_are_held_until_their_queue_is_durable),
		cmocka_unit_test(
			test_events_are_held_while_durability_is_unknown),
		cmocka_unit_test(test_check_config_asks_the_broker),
		cmocka_unit_test(test_a_frozen_broker_gets_it_when_it_thaws),
		cmocka_unit_test(test_a_full_disk_is_waited_for),
		cmocka_unit_test(test_tls_needs_the_certificate_of_that_name),
	};
	int failed = cmocka_run_group_tests(crashes, up_for_crashes, down);

	return failed + cmocka_run_group_tests(tests, up, down);
}
