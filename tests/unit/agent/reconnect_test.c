#include "base/arena.h"
#include "base/buf.h"
#include "base/log.h"
#include "base/wire/msg.h"
#include "rm-agent/transport.h"
#include "tests/fakes/patience.h"

#include <netdb.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <netinet/in.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <treaty/treaty.h>

/*
 * Connections that break where it hurts most. The coordinator here is a TCP
 * server in the test's own thread, the agent one without threads, so nothing
 * is read but when the test says so.
 */

#define HEADER_LEN 8 /* of a connection, and of a message */

static uint64_t now_ms(void)
{
	struct timespec ts;

	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

static void nap(int ms)
{
	(void)poll(NULL, 0, ms);
}

/* ---- a coordinator that welcomes ---- */

struct server {
	int listener;
	int fd; /* the newest connection, or -1 */
	unsigned accepted;
	struct bytes leader; /* this one is a standby, and sends agents there */
	char address[64];
	size_t len;
	uint8_t in[4096];
};

/* On a free port of that loopback address; `name` is how an agent calls it. */
static void server_listen(struct server *s, struct sockaddr *here,
			  socklen_t len, const in_port_t *port,
			  const char *name)
{
	struct buf text;

	*s = (struct server){ .fd = -1 };
	s->listener = socket(here->sa_family, SOCK_STREAM | SOCK_NONBLOCK, 0);
	assert_int_equal(bind(s->listener, here, len), 0);
	assert_int_equal(listen(s->listener, 16), 0);
	assert_int_equal(getsockname(s->listener, here, &len), 0);
	buf_init(&text, &mem_heap);
	buf_printf(&text, "tcp://%s:%u", name, ntohs(*port));
	memcpy(s->address, buf_text(&text), text.len + 1);
	buf_fini(&text);
}

static void server_start_as(struct server *s, const char *name)
{
	struct sockaddr_in here = { .sin_family = AF_INET };

	here.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	server_listen(s, (struct sockaddr *)&here, sizeof here, &here.sin_port,
		      name);
}

static void server_start(struct server *s)
{
	server_start_as(s, "127.0.0.1");
}

static void server_start_v6(struct server *s)
{
	struct sockaddr_in6 here = { .sin6_family = AF_INET6,
				     .sin6_addr = IN6ADDR_LOOPBACK_INIT };

	server_listen(s, (struct sockaddr *)&here, sizeof here, &here.sin6_port,
		      "[::1]");
}

static void server_drop(struct server *s)
{
	const struct linger now = { 1, 0 };

	if (s->fd < 0)
		return;
	(void)setsockopt(s->fd, SOL_SOCKET, SO_LINGER, &now, sizeof now);
	(void)close(s->fd);
	s->fd = -1;
	s->len = 0;
}

static void server_stop(struct server *s)
{
	server_drop(s);
	(void)close(s->listener);
}

static void put(struct server *s, const void *data, size_t len)
{
	(void)send(s->fd, data, len, MSG_NOSIGNAL);
}

static void take_in(struct server *s)
{
	static const uint8_t hello[HEADER_LEN] = { 0, 'S', 'P', 0, 0, 0x31 };
	int fd = accept(s->listener, NULL, NULL);

	if (fd < 0)
		return;
	server_drop(s);
	s->fd = fd;
	s->accepted++;
	put(s, hello, sizeof hello);
}

static void answer_hello(struct server *s, const uint8_t *sp, uint64_t id)
{
	const struct msg m = { .type = s->leader.len ? MSG_BYE : MSG_WELCOME,
			       .id = id,
			       .leader = s->leader,
			       .level = LEVEL_OURS,
			       .coordinator = BYTES("test:1") };
	uint8_t head[HEADER_LEN + 4] = { 0 };
	struct buf body;

	buf_init(&body, &mem_heap);
	assert_int_equal(msg_encode(&body, &m), OK);
	head[HEADER_LEN - 1] = (uint8_t)(body.len + 4);
	memcpy(head + HEADER_LEN, sp, 4);
	put(s, head, sizeof head);
	put(s, body.data, body.len);
	buf_fini(&body);
}

static void answer(struct server *s, const uint8_t *message, size_t len)
{
	struct arena arena;
	struct msg m;

	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(msg_decode(&m, &arena.as_mem,
				    (struct bytes){ message + 4, len - 4 }),
			 OK);
	if (m.type == MSG_HELLO)
		answer_hello(s, message, m.id);
	arena_fini(&arena);
}

/* Take one connection in, answer one message. */
static void server_step(struct server *s)
{
	size_t at = HEADER_LEN, len; /* behind the connection's header */
	ssize_t n;

	take_in(s);
	n = s->fd < 0 ? -1
		      : recv(s->fd, s->in + s->len, sizeof s->in - s->len,
			     MSG_DONTWAIT);
	if (n > 0)
		s->len += (size_t)n;
	if (s->len < at + HEADER_LEN)
		return;
	len = (size_t)s->in[at + 6] << 8 | s->in[at + 7];
	if (s->len < at + HEADER_LEN + len)
		return;
	answer(s, s->in + at + HEADER_LEN, len);
	s->len -= HEADER_LEN + len;
	memmove(s->in + at, s->in + at + HEADER_LEN + len, s->len - at);
}

/* Three messages at once and the first bytes of a fourth, then the end. */
static void server_break(struct server *s)
{
	uint8_t messages[3][HEADER_LEN + 21] = { 0 };

	for (int i = 0; i < 3; i++) {
		messages[i][HEADER_LEN - 1] = 21;
		messages[i][HEADER_LEN] = 0x80;
	}
	put(s, messages, sizeof messages);
	put(s, messages, HEADER_LEN + 2);
	nap(50);
	server_drop(s);
	nap(50);
}

/* ---- the agent ---- */

static struct treaty *open_agent(const struct server *s)
{
	struct treaty_options o;
	struct treaty *t;

	treaty_options_init(&o, sizeof o);
	o.address = s->address;
	o.application = "order";
	o.threads = 0;
	o.close_wait_ms = 100;
	assert_int_equal(treaty_open(&t, &o), TREATY_OK);
	return t;
}

static void work(struct server *s, struct treaty *t)
{
	server_step(s);
	assert_int_equal(treaty_process(t, 0), TREATY_OK);
	nap(2);
}

static void await_welcome(struct server *s, struct treaty *t, unsigned after)
{
	uint64_t end = now_ms() + PATIENCE_MS;

	while (s->accepted <= after || !treaty_connected(t)) {
		if (now_ms() > end)
			fail_msg("not welcomed in time; %u connections",
				 s->accepted - after);
		work(s, t);
	}
}

static void test_bytes_of_an_old_connection_do_not_keep_it_out(void **state)
{
	struct server s;
	struct treaty *t;

	(void)state;
	server_start(&s);
	t = open_agent(&s);
	await_welcome(&s, t, 0);
	for (int i = 0; i < 3; i++) {
		unsigned before = s.accepted;

		server_break(&s);
		await_welcome(&s, t, before);
	}
	assert_int_equal(treaty_close(t), TREATY_OK);
	server_stop(&s);
}

static void test_it_connects_once_descriptors_are_available_again(void **state)
{
	struct rlimit usual, none;
	struct server s;
	struct treaty *t;

	(void)state;
	server_start(&s);
	t = open_agent(&s);
	await_welcome(&s, t, 0);
	assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
	none = (struct rlimit){ 3, usual.rlim_max };
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
	server_drop(&s);
	for (uint64_t end = now_ms() + PATIENCE_MS;
	     treaty_connected(t) && now_ms() < end;)
		work(&s, t);
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
	assert_false(treaty_connected(t));
	await_welcome(&s, t, 1);
	assert_int_equal(treaty_close(t), TREATY_OK);
	server_stop(&s);
}

/* One turn of a loop without a session. True if the connection is new. */
static bool turn_transport(struct transport *t)
{
	struct bytes body;

	transport_wait(t, 2);
	transport_read(t);
	assert_false(transport_receive(t, &body));
	transport_flush(t);
	return transport_renewed(t);
}

static int open_transport(struct transport **t, const char *addresses)
{
	const struct tls_files none = { 0 };
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = transport_open(t, addresses, &none, 1024, &why);
	if (rc == E_INVALID)
		assert_non_null(strstr(buf_text(&why), "tcp://host:port"));
	buf_fini(&why);
	return rc;
}

static struct transport *connected_transport(struct server *s)
{
	uint64_t end = now_ms() + PATIENCE_MS;
	struct transport *t;

	assert_int_equal(open_transport(&t, s->address), OK);
	while (!turn_transport(t)) {
		assert_true(now_ms() < end);
		assert_int_equal(transport_send(t, BYTES("early")), E_AGAIN);
		take_in(s);
	}
	return t;
}

static void test_a_peer_that_reads_slowly_gets_every_byte(void **state)
{
	static uint8_t body[1 << 20], got[1 << 16];
	uint64_t end = now_ms() + PATIENCE_MS;
	size_t taken = 0, received = 0, marks = 0;
	struct transport *t;
	struct server s;

	(void)state;
	server_start(&s);
	t = connected_transport(&s);
	memset(body, 0xee, sizeof body);
	while (transport_send(t, (struct bytes){ body, sizeof body }) == OK)
		assert_true(++taken < 100);
	while (received < HEADER_LEN + taken * (HEADER_LEN + 4 + sizeof body)) {
		ssize_t n = recv(s.fd, got, sizeof got, MSG_DONTWAIT);

		assert_true(now_ms() < end);
		if (n <= 0)
			assert_false(turn_transport(t));
		for (ssize_t i = 0; i < n; i++, received++)
			marks += got[i] == 0xee;
	}
	assert_int_equal(marks, taken * sizeof body);
	assert_int_equal(transport_send(t, BYTES("more")), OK);
	transport_close(t);
	server_stop(&s);
}

static void test_the_last_message_outlives_a_failed_write(void **state)
{
	const struct bytes bye = BYTES("\0\0\0\0\0\0\0\7\200\0\0\1bye");
	struct transport *t;
	struct server s;
	struct bytes body;

	(void)state;
	server_start(&s);
	t = connected_transport(&s);
	put(&s, bye.data, bye.len);
	transport_wait(t, PATIENCE_MS);
	server_drop(&s);
	for (int i = 0; i < 3; i++) {
		assert_int_equal(transport_send(t, BYTES("ping")), OK);
		transport_flush(t);
		nap(2);
	}
	transport_read(t);
	assert_true(transport_receive(t, &body));
	assert_true(bytes_equal(body, BYTES("bye")));
	transport_close(t);
	server_stop(&s);
}

static void test_a_malformed_address_is_refused_wherever_it_stands(void **state)
{
	static const char *const bad[] = {
		"tcp://host",         "tcp://:7090",       "tcp://host:0",
		"tcp://host:70900",   "tcp://host:7090/",  "tcp://::1:7090",
		"tcp://[::1:7090",    "tcp://a b:7090",    "ipc://",
		"udp://host:7090",    "tcp://a:1,tcp://b", "tcp://a:1,",
		"tcp://b:,tcp://a:1", "tcp://;a:1",        "tcp://lo;a:1",
		"tcp://*;*;a:1",      "tcp://*;",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
		struct transport *t;

		assert_int_equal(open_transport(&t, bad[i]), E_INVALID);
	}
}

static void assert_reached(struct server *s)
{
	struct treaty *t = open_agent(s);

	await_welcome(s, t, 0);
	assert_int_equal(treaty_close(t), TREATY_OK);
	server_stop(s);
}

static void test_addresses_of_both_kinds_are_reached(void **state)
{
	struct server s;

	(void)state;
	server_start_v6(&s);
	assert_reached(&s);
	/* A name goes on meaning IPv4, also where it has both. */
	server_start_as(&s, "localhost");
	assert_reached(&s);
}

static void assert_comes_from(struct server *s, const char *source,
			      const char *seen)
{
	struct sockaddr_storage peer;
	socklen_t len = sizeof peer;
	char text[sizeof s->address];
	struct treaty *t;

	(void)snprintf(text, sizeof text, "tcp://%.16s;%.32s", source,
		       s->address + 6);
	memcpy(s->address, text, sizeof text);
	t = open_agent(s);
	await_welcome(s, t, 0);
	assert_int_equal(getpeername(s->fd, (struct sockaddr *)&peer, &len), 0);
	assert_int_equal(getnameinfo((struct sockaddr *)&peer, len, text,
				     sizeof text, NULL, 0, NI_NUMERICHOST),
			 0);
	assert_string_equal(text, seen);
	assert_int_equal(treaty_close(t), TREATY_OK);
	server_stop(s);
}

static void test_it_connects_from_the_source_address(void **state)
{
	struct server s;

	(void)state;
	server_start_as(&s, "localhost");
	assert_comes_from(&s, "127.0.0.2", "127.0.0.2");
	server_start(&s);
	assert_comes_from(&s, "*", "127.0.0.1");
	server_start_v6(&s);
	assert_comes_from(&s, "[::1]", "::1");
}

static void append_line(void *log, struct bytes line)
{
	buf_put(log, line);
}

static void test_a_later_invalid_address_is_skipped_with_a_warning(void **state)
{
	struct server first, last;
	struct buf list, log;
	struct transport *t;

	(void)state;
	server_start(&first);
	server_start(&last);
	buf_init(&list, &mem_heap);
	buf_init(&log, &mem_heap);
	buf_printf(&list, "%s,tcp://b:,tcp://me:secret@b:1,%s", first.address,
		   last.address);
	log_set_level(LOG_LEVEL_WARN);
	log_set_sink(append_line, &log);
	assert_int_equal(open_transport(&t, buf_text(&list)), OK);
	log_set_sink(NULL, NULL);
	assert_non_null(strstr(buf_text(&log), "position=2"));
	assert_non_null(strstr(buf_text(&log), "position=3"));
	assert_null(strstr(buf_text(&log), "secret"));
	assert_string_equal(transport_address(t), first.address);
	assert_int_equal(transport_reconnect(t, BYTES("")), OK);
	assert_string_equal(transport_address(t), last.address);
	transport_close(t);
	buf_fini(&list);
	buf_fini(&log);
	server_stop(&first);
	server_stop(&last);
}

static void test_it_changes_between_ipv6_and_ipv4(void **state)
{
	struct server v6, v4;
	struct transport *t;
	struct buf both;

	(void)state;
	server_start_v6(&v6);
	server_start(&v4);
	buf_init(&both, &mem_heap);
	buf_printf(&both, "%s,%s", v6.address, v4.address);
	assert_int_equal(open_transport(&t, buf_text(&both)), OK);
	for (int i = 0; i < 3; i++) {
		struct server *s = i % 2 ? &v4 : &v6;
		unsigned before = s->accepted;

		assert_string_equal(transport_address(t), s->address);
		for (uint64_t end = now_ms() + PATIENCE_MS;
		     s->accepted == before && now_ms() < end; nap(2))
			take_in(s);
		assert_int_equal(s->accepted, before + 1);
		assert_int_equal(transport_reconnect(t, BYTES("")), OK);
	}
	transport_close(t);
	buf_fini(&both);
	server_stop(&v6);
	server_stop(&v4);
}

/* Only the standby is in its list: it finds the leader, and back. */
static void test_it_finds_the_leader_and_the_next_one(void **state)
{
	struct server standby, leader, next;
	struct treaty *t;

	(void)state;
	server_start(&standby);
	server_start(&leader);
	server_start(&next);
	standby.leader = bytes_of(leader.address);
	t = open_agent(&standby);
	for (uint64_t end = now_ms() + PATIENCE_MS;
	     !treaty_connected(t) && now_ms() < end; work(&leader, t))
		server_step(&standby);
	assert_true(treaty_connected(t));
	assert_int_equal(standby.accepted, 1);

	standby.leader = bytes_of(next.address);
	server_stop(&leader);
	for (uint64_t end = now_ms() + PATIENCE_MS;
	     (next.accepted == 0 || !treaty_connected(t)) && now_ms() < end;
	     work(&next, t))
		server_step(&standby);
	assert_int_equal(next.accepted, 1);
	assert_true(treaty_connected(t));
	assert_int_equal(treaty_close(t), TREATY_OK);
	server_stop(&standby);
	server_stop(&next);
}

static void keep_line(void *ctx, struct bytes line)
{
	buf_put(ctx, line);
}

/* The lines that the agent logs up to the first with these words. */
static void log_until(struct server *s, const char *words, struct buf *log)
{
	struct treaty *t = open_agent(s);

	buf_clear(log);
	log_set_sink(keep_line, log);
	for (uint64_t end = now_ms() + PATIENCE_MS;
	     !strstr(buf_text(log), words) && now_ms() < end;)
		work(s, t);
	log_set_sink(NULL, NULL);
	assert_non_null(strstr(buf_text(log), words));
	assert_int_equal(treaty_close(t), TREATY_OK);
}

static void test_a_name_that_does_not_resolve_is_not_called_silent(void **state)
{
	struct server standby, down;
	struct buf log;

	(void)state;
	buf_init(&log, &mem_heap);
	server_start(&standby);
	standby.leader = BYTES("tcp://leader.invalid:7090");
	log_until(&standby, "cannot be resolved", &log);
	assert_non_null(strstr(strstr(buf_text(&log), "cannot be resolved"),
			       "leader.invalid"));
	assert_null(strstr(buf_text(&log), "cannot reach the coordinator"));

	server_start_as(&down, "localhost");
	server_stop(&down);
	standby.leader = bytes_of(down.address);
	log_until(&standby, "cannot reach the coordinator", &log);
	server_stop(&standby);
	buf_fini(&log);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_addresses_of_both_kinds_are_reached),
		cmocka_unit_test(test_it_changes_between_ipv6_and_ipv4),
		cmocka_unit_test(test_it_finds_the_leader_and_the_next_one),
		cmocka_unit_test(
			test_a_name_that_does_not_resolve_is_not_called_silent),
		cmocka_unit_test(
			test_bytes_of_an_old_connection_do_not_keep_it_out),
		cmocka_unit_test(
			test_it_connects_once_descriptors_are_available_again),
		cmocka_unit_test(test_a_peer_that_reads_slowly_gets_every_byte),
		cmocka_unit_test(test_the_last_message_outlives_a_failed_write),
		cmocka_unit_test(
			test_a_malformed_address_is_refused_wherever_it_stands),
		cmocka_unit_test(test_it_connects_from_the_source_address),
		cmocka_unit_test(
			test_a_later_invalid_address_is_skipped_with_a_warning),
	};

	return cmocka_run_group_tests_name("reconnect", tests, NULL, NULL);
}
