#include "rm-agent/seata/cluster.h"

#include "base/base.h"
#include "base/buf.h"
#include "base/wire/msg.h"
#include "tests/fakes/seata_client.h"

#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

/* Two servers that let us in; what else they do a test says. */

#define MUCH ((size_t)32 << 20) /* more than the sockets' buffers hold */

struct server {
	int listener;
	int port;
	struct seata_client tm, rm;
};

struct rig {
	struct server servers[2];
	struct cluster *c;
};

static void listen_somewhere(struct server *s)
{
	struct sockaddr_in a = { .sin_family = AF_INET,
				 .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof a;

	s->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(bind(s->listener, (struct sockaddr *)&a, len), 0);
	assert_int_equal(listen(s->listener, 4), 0);
	assert_int_equal(getsockname(s->listener, (struct sockaddr *)&a, &len),
			 0);
	s->port = ntohs(a.sin_port);
}

static void say(struct rig *r, const struct msg *m)
{
	struct buf body;

	buf_init(&body, &mem_heap);
	assert_int_equal(msg_encode(&body, m), OK);
	assert_int_equal(cluster_send(r->c, buf_bytes(&body)), OK);
	buf_fini(&body);
}

/* One connection, and its registration. */
static void let_in(struct server *s, struct seata_client *c, uint64_t type)
{
	const struct seata_msg yes = { .type = seata_answer_type(type),
				       .yes = 1 };
	struct seata_heard h;

	seata_client_init(c);
	c->fd = accept(s->listener, NULL, NULL);
	assert_true(c->fd >= 0);
	assert_int_equal(seata_hear(c, &h, PATIENCE_MS), OK);
	assert_int_equal(h.m.type, type);
	seata_say(c, SEATA_ANSWER, h.frame.id, &yes);
	seata_ping(c);
	do /* then it has heard that, too */
		assert_int_equal(seata_hear(c, &h, PATIENCE_MS), OK);
	while (h.frame.kind != SEATA_PONG);
}

static void start(struct rig *r)
{
	struct cluster_options o = { .application = "stock",
				     .message_max = 2 * MUCH,
				     .patience_ms = PATIENCE_MS };
	const char *why = "";
	char addresses[80];

	for (size_t i = 0; i < 2; i++)
		listen_somewhere(&r->servers[i]);
	(void)snprintf(addresses, sizeof addresses,
		       "seata://127.0.0.1:%d,127.0.0.1:%d", r->servers[0].port,
		       r->servers[1].port);
	o.addresses = addresses;
	assert_int_equal(cluster_open(&r->c, &o, &why), OK);
	say(r, &(struct msg){ .type = MSG_HELLO, .id = 1 });
	for (size_t i = 0; i < 2; i++) {
		struct server *s = &r->servers[i];

		let_in(s, &s->tm, SEATA_JOIN_TM);
		let_in(s, &s->rm, SEATA_JOIN_RM);
	}
}

static void stop(struct rig *r)
{
	cluster_close(r->c);
	for (size_t i = 0; i < 2; i++) {
		seata_client_fini(&r->servers[i].tm);
		seata_client_fini(&r->servers[i].rm);
		(void)close(r->servers[i].listener);
	}
}

static long used_ms(void)
{
	struct rusage u;

	assert_int_equal(getrusage(RUSAGE_SELF, &u), 0);
	return (u.ru_utime.tv_sec + u.ru_stime.tv_sec) * 1000 +
	       (u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1000;
}

/* Ask server i for a branch whose data it will not take off the socket. */
static void get_stuck(struct rig *r, size_t i, const char *data)
{
	char xid[40];

	(void)snprintf(xid, sizeof xid, "127.0.0.1:%d:1", r->servers[i].port);
	say(r, &(struct msg){
		       .type = MSG_REGISTER,
		       .id = 2 + i,
		       .xid = bytes_of(xid),
		       .mode = MODE_TCC,
		       .resource = BYTES("points"),
		       .application_data = { (const uint8_t *)data, MUCH } });
}

static void test_servers_that_read_nothing_cost_nothing(void **state)
{
	char *data = mem_alloc(&mem_heap, MUCH);
	struct rig r;
	long before;

	(void)state;
	memset(data, 'x', MUCH);
	start(&r);
	get_stuck(&r, 0, data);
	get_stuck(&r, 1, data);
	before = used_ms();
	(void)usleep(1000000);
	assert_in_range(used_ms() - before, 0, 200);
	stop(&r);
	mem_free(&mem_heap, data);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_servers_that_read_nothing_cost_nothing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
