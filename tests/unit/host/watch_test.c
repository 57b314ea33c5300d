#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include <netdb.h>
#include <poll.h>
#include <unistd.h>

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "base/buf.h"
#include "tc/host/group/watch.h"
#include "tests/fakes/group_memory.h"
#include "tests/fakes/patience.h"

/* Nodes of a group in memory. Mostly the lease is so long that nothing happens
 * because of it: what counts time is in lease_test.c. */

#define HOUR_MS UINT64_C(3600000)

/* In place of the C library's: a server for names that answers late, and knows none. */
#define LOOKUP_MS 400

int getaddrinfo(const char *name, const char *service,
		const struct addrinfo *hints, struct addrinfo **found)
{
	const struct sockaddr_in here = { .sin_family = AF_INET };
	struct addrinfo *a;

	(void)hints;
	if (inet_addr(name) == INADDR_NONE) {
		(void)poll(NULL, 0, LOOKUP_MS);
		return EAI_AGAIN;
	}
	a = calloc(1, sizeof *a + sizeof here);
	REQUIRE(a);
	a->ai_addr = (struct sockaddr *)(void *)(a + 1);
	a->ai_addrlen = sizeof here;
	memcpy(a->ai_addr, &here, sizeof here);
	((struct sockaddr_in *)(void *)a->ai_addr)->sin_addr.s_addr =
		inet_addr(name);
	((struct sockaddr_in *)(void *)a->ai_addr)->sin_port =
		htons((uint16_t)strtoul(service, NULL, 10));
	*found = a;
	return 0;
}

void freeaddrinfo(struct addrinfo *a)
{
	free(a);
}

struct fixture {
	struct group_memory m;
	struct buf text;
};

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);

	group_memory_init(&f->m);
	buf_init(&f->text, &mem_heap);
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;

	group_memory_fini(&f->m);
	buf_fini(&f->text);
	mem_free(&mem_heap, f);
	return 0;
}

static struct watch *hasty_node(struct fixture *f, const char *name,
				const char *agents, uint64_t lease_ms)
{
	const struct election_config config = { .node = name,
						.agents = agents,
						.http = "http://h:1",
						.version = "1",
						.coordinator = "shop:1",
						.lease_ms = lease_ms };
	struct store_group *g;
	struct watch *w;

	assert_int_equal(group_memory_open(&g, &mem_heap, &f->m), OK);
	assert_int_equal(election_new(&w, &mem_heap, g, &config), OK);
	return w;
}

static struct watch *node(struct fixture *f, const char *name,
			  const char *agents)
{
	return hasty_node(f, name, agents, HOUR_MS);
}

static void await(struct watch *w, enum lease_state state)
{
	struct pollfd p = { .fd = election_fd(w), .events = POLLIN };

	for (int left = PATIENCE_MS; watch_state(w) != state; left -= 10) {
		assert_true(left > 0);
		(void)election_leader(w); /* agents come here, and it looks */
		(void)poll(&p, 1, 10);
		election_drain_fd(w);
	}
}

static const char *report(struct fixture *f, struct watch *w)
{
	buf_clear(&f->text);
	election_write_status(w, &f->text);
	return buf_text(&f->text);
}

static void await_report(struct fixture *f, struct watch *w, const char *part)
{
	for (int left = PATIENCE_MS; !strstr(report(f, w), part); left -= 10) {
		if (left <= 0)
			fail_msg("no %s in %s", part, buf_text(&f->text));
		(void)election_leader(w);
		(void)poll(NULL, 0, 10);
	}
}

/* As hellos do: each may make it look. */
static const char *ask_leader(struct watch *w)
{
	const char *agents = NULL;

	for (int left = PATIENCE_MS; !agents && left > 0; left -= 5) {
		agents = election_leader(w).agents;
		(void)poll(NULL, 0, agents ? 0 : 5);
	}
	return agents ? agents : "nobody";
}

static void lead(struct watch *w)
{
	await(w, LEASE_LOADING);
	election_on_event(w, LEASE_EV_LOADED);
	election_batch_sent(w, watch_clock());
	election_batch_confirmed(w, watch_clock());
}

static void test_one_leads_and_the_other_names_it(void **state)
{
	struct fixture *f = *state;
	struct watch *a = node(f, "a", "tcp://a:7090"), *b;

	lead(a);
	assert_int_equal(election_epoch(a), 1);
	assert_true(election_leader(a).ours && election_leader(a).sure);
	await_report(f, a, "\"node\":\"a\",\"leads\":true");
	b = node(f, "b", "tcp://b:7090");
	assert_string_equal(ask_leader(b), "tcp://a:7090");
	assert_string_equal(election_leader(b).http, "http://h:1");
	assert_false(election_leader(b).ours);
	await_report(f, b, "\"replication\":\"synchronous\"");
	await_report(f, b, "\"node\":\"b\",\"leads\":false");
	assert_int_equal(watch_state(b), LEASE_STANDBY);
	election_free(a);
	election_free(b);
}

static void test_a_move_is_to_a_node_that_is_there(void **state)
{
	struct fixture *f = *state;
	struct watch *a = node(f, "a", "tcp://a:7090"), *b, *c;

	lead(a);
	b = node(f, "b", "tcp://b:7090");
	c = node(f, "c", "tcp://c:7090");
	await_report(f, a, "\"node\":\"b\"");
	await_report(f, a, "\"node\":\"c\"");
	assert_int_equal(election_can_transfer(a, BYTES("b")), OK);
	assert_int_equal(election_can_transfer(a, BYTES("a")), E_STATE);
	assert_int_equal(election_can_transfer(a, BYTES("d")), E_NOTFOUND);

	election_on_event(a, LEASE_EV_RELEASED);
	assert_int_equal(election_transfer(a, BYTES("b")), OK);
	election_free(a);
	lead(b);
	assert_int_equal(election_epoch(b), 2);
	assert_string_equal(ask_leader(c), "tcp://b:7090");
	assert_int_equal(watch_state(c), LEASE_STANDBY);
	election_free(b);
	election_free(c);
}

/* A port of ours that refuses connections once it is closed. */
static int listen_somewhere(struct fixture *f)
{
	struct sockaddr_in here = { .sin_family = AF_INET };
	socklen_t len = sizeof here;
	int fd = socket(AF_INET, SOCK_STREAM, 0);

	here.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	assert_int_equal(bind(fd, (struct sockaddr *)&here, len), 0);
	assert_int_equal(listen(fd, 4), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)&here, &len), 0);
	buf_clear(&f->text);
	buf_printf(&f->text, "tcp://127.0.0.1:%u", ntohs(here.sin_port));
	return fd;
}

static void test_a_leader_whose_process_ended_is_followed(void **state)
{
	struct fixture *f = *state;
	int fd = listen_somewhere(f);
	struct watch *a = node(f, "a", buf_text(&f->text)), *b;

	lead(a);
	await_report(f, a, "\"node\":\"a\"");
	b = node(f, "b", "tcp://b:7090");
	(void)ask_leader(b);
	group_memory_session(&f->m, false); /* cut off, but it lives */
	assert_string_not_equal(ask_leader(b), "nobody");
	assert_int_equal(watch_state(b), LEASE_STANDBY);
	(void)close(fd);
	lead(b);
	election_free(a);
	election_free(b);
}

static void test_its_own_earlier_process_is_known_to_be_gone(void **state)
{
	struct fixture *f = *state;
	struct watch *a = node(f, "a", "tcp://a:7090");

	lead(a);
	election_free(a);
	group_memory_session(&f->m, false);
	a = node(f, "a", "tcp://a:7090");
	lead(a);
	election_free(a);
}

static void test_two_nodes_of_one_name_are_noticed(void **state)
{
	struct fixture *f = *state;
	struct watch *a = node(f, "a", "tcp://a:7090"), *twin;
	struct buf error;

	buf_init(&error, &mem_heap);
	lead(a);
	twin = node(f, "a", "tcp://b:7090");
	for (int ms = 0; watch_refuses(twin, &error) == OK; ms += 10) {
		assert_true(ms < PATIENCE_MS);
		group_memory_batch(&f->m);
		(void)election_leader(twin);
		(void)poll(NULL, 0, 10);
	}
	assert_non_null(strstr(buf_text(&error), "a unique name"));
	assert_int_equal(watch_refuses(a, &error), OK);
	buf_fini(&error);
	election_free(a);
	election_free(twin);
}

/* What a process had sent when it was killed may be written when the next one of its
 * name has looked already. */
static void test_a_last_turn_is_of_no_twin(void **state)
{
	struct fixture *f = *state;
	struct watch *killed = node(f, "a", "tcp://a:7090"), *a;
	struct buf error;

	buf_init(&error, &mem_heap);
	lead(killed);
	a = node(f, "a", "tcp://a:7090");
	await_report(f, a, "\"epoch\":\"1\"");
	group_memory_batch(&f->m);
	await_report(f, a, "\"turn\":\"1\"");
	assert_int_equal(watch_refuses(a, &error), OK);
	group_memory_session(&f->m, false);
	lead(a);
	buf_fini(&error);
	election_free(a);
	election_free(killed);
}

/* Else it would take the lead, and be refused by what it loads. */
static void test_a_node_of_another_coordinator_does_not_stand_by(void **state)
{
	struct fixture *f = *state;
	struct watch *a = node(f, "a", "tcp://a:7090"), *b;
	struct buf error;

	buf_init(&error, &mem_heap);
	lead(a);
	(void)pthread_mutex_lock(&f->m.lock);
	(void)snprintf(f->m.coordinator, sizeof f->m.coordinator, "bank:1");
	(void)pthread_mutex_unlock(&f->m.lock);
	b = node(f, "b", "tcp://b:7090");
	for (int ms = 0; watch_refuses(b, &error) == OK; ms += 10) {
		assert_true(ms < PATIENCE_MS);
		(void)poll(NULL, 0, 10);
	}
	assert_non_null(strstr(buf_text(&error), "coordinator = bank:1"));
	buf_fini(&error);
	election_free(a);
	election_free(b);
}

/* Its session stays, and nothing says that its process has ended. */
static void follow_frozen(struct fixture *f, const char *agents,
			  uint64_t lease_ms)
{
	struct watch *a = hasty_node(f, "a", agents, lease_ms), *b;

	lead(a);
	await_report(f, a, "\"node\":\"a\"");
	b = hasty_node(f, "b", "tcp://b:7090", lease_ms);
	await(b, LEASE_LOADING);
	election_free(a);
	election_free(b);
}

static void test_a_slow_store_does_not_hide_a_frozen_leader(void **state)
{
	struct fixture *f = *state;

	f->m.commit_ms = 1600;
	follow_frozen(f, "tcp://127.0.0.1:1", 3000);
}

static void test_slow_names_do_not_hide_a_frozen_leader(void **state)
{
	follow_frozen(*state, "tcp://a.example:7090", 500);
}

/* It would be waited for as long as the lease is. */
static void test_who_has_stopped_is_not_given_the_lead(void **state)
{
	struct fixture *f = *state;
	struct watch *a = node(f, "a", "tcp://a:7090"), *b;

	lead(a);
	b = node(f, "b", "tcp://b:7090");
	await_report(f, a, "\"node\":\"b\"");
	assert_int_equal(election_successor(a).len, 1);
	election_leave(b);
	election_free(b);
	await_report(f, a, "\"state\":\"stopped\"");
	assert_int_equal(election_can_transfer(a, BYTES("b")), E_STATE);
	assert_int_equal(election_successor(a).len, 0);
	election_free(a);
}

/* What it knew of the others grows old, and it says that the store is away. */
static void test_a_leader_tells_that_the_store_is_away(void **state)
{
	struct fixture *f = *state;
	struct watch *a = hasty_node(f, "a", "tcp://a:7090", 500), *b;

	lead(a);
	b = node(f, "b", "tcp://b:7090");
	await_report(f, a, "\"node\":\"b\"");
	assert_int_equal(election_can_transfer(a, BYTES("b")), OK);
	group_memory_fail(&f->m, E_IO);
	await_report(f, a, "\"error\":\"the database is away\"");
	for (int ms = 0; election_can_transfer(a, BYTES("b")) == OK; ms += 10) {
		assert_true(ms < PATIENCE_MS);
		(void)poll(NULL, 0, 10);
	}
	group_memory_fail(&f->m, OK);
	await_report(f, a, "\"error\":null");
	election_free(a);
	election_free(b);
}

static void test_without_the_store_it_sends_others_to_the_last_leader(
	void **state)
{
	struct fixture *f = *state;
	struct watch *a = node(f, "a", "tcp://a:7090"), *b;

	lead(a);
	b = node(f, "b", "tcp://b:7090");
	assert_string_equal(ask_leader(b), "tcp://a:7090");
	group_memory_fail(&f->m, E_IO);
	(void)poll(NULL, 0, 150);
	assert_string_equal(ask_leader(b), "tcp://a:7090");
	await_report(f, b, "\"error\":\"the database is away\"");
	group_memory_fail(&f->m, OK);
	(void)poll(NULL, 0, 150);
	assert_string_equal(ask_leader(b), "tcp://a:7090");
	await_report(f, b, "\"error\":null");
	election_free(a);
	election_free(b);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_one_leads_and_the_other_names_it),
		T(test_a_move_is_to_a_node_that_is_there),
		T(test_a_leader_whose_process_ended_is_followed),
		T(test_its_own_earlier_process_is_known_to_be_gone),
		T(test_two_nodes_of_one_name_are_noticed),
		T(test_a_last_turn_is_of_no_twin),
		T(test_a_node_of_another_coordinator_does_not_stand_by),
		T(test_a_slow_store_does_not_hide_a_frozen_leader),
		T(test_slow_names_do_not_hide_a_frozen_leader),
		T(test_who_has_stopped_is_not_given_the_lead),
		T(test_a_leader_tells_that_the_store_is_away),
		T(test_without_the_store_it_sends_others_to_the_last_leader),
	};

	return cmocka_run_group_tests_name("watch", tests, NULL, NULL);
}
