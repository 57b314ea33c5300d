#ifndef TESTS_FAKES_RELAY_RIG_H
#define TESTS_FAKES_RELAY_RIG_H

/*
 * The relay as it runs, between a fake coordinator and a broker of the test's
 * own.
 */

#include "base/buf.h"
#include "base/command.h"
#include "base/status.h"
#include "brokers/relay/config.h"
#include "brokers/relay/relay.h"
#include "tests/fakes/asserts.h"
#include "tests/fakes/coordinator.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

struct relay_rig {
	struct fake_coordinator fake;
	struct relay *relay;
	char file[32];
	uint64_t id;
	const char *participant; /* {"headers":{…}}; NULL: none */
};

/* The relay says hello, and then what it offers; or both at once. */
static inline void rig_wait_offer(struct relay_rig *r, unsigned hellos,
				  size_t topics)
{
	size_t n = 0;

	assert_true(fake_wait(&r->fake, MSG_HELLO, hellos + 1));
	for (int i = 0; i < PATIENCE_MS && n != topics; i++) {
		usleep(1000);
		(void)pthread_mutex_lock(&r->fake.lock);
		n = r->fake.n_resources;
		(void)pthread_mutex_unlock(&r->fake.lock);
	}
	assert_int_equal(n, topics);
}

/* Another relay for what is in the file, and the end of the one before it. */
static inline void rig_reload(struct relay_rig *r)
{
	struct relay *before = r->relay;
	struct relay_config *c;
	struct buf why;

	buf_init(&why, &mem_heap);
	if (relay_config_load(&c, r->file, &why) != OK ||
	    relay_start(&r->relay, c, before, &why) != OK)
		fail_msg("%s", buf_text(&why));
	buf_fini(&why);
	if (before)
		relay_stop(before);
}

/* With one section, which offers so many topics. */
static inline void rig_start(struct relay_rig *r, const char *section,
			     size_t topics)
{
	FILE *f;
	int fd;

	fake_start(&r->fake);
	memcpy(r->file, "/tmp/treaty-relay-XXXXXX", 25);
	fd = mkstemp(r->file);
	REQUIRE(fd >= 0);
	f = fdopen(fd, "w");
	REQUIRE(f);
	(void)fprintf(f, "address = %s\n%s", r->fake.address, section);
	assert_int_equal(fclose(f), 0);
	rig_reload(r);
	rig_wait_offer(r, 0, topics);
}

static inline void rig_stop(struct relay_rig *r)
{
	relay_stop(r->relay);
	fake_stop(&r->fake);
	(void)unlink(r->file);
}

/* Does not wait for its end. */
static inline void rig_order(struct relay_rig *r, const char *to,
			     struct bytes payload)
{
	char resource[128];

	(void)snprintf(resource, sizeof resource, "msg:%s", to);
	r->id++;
	fake_command(
		&r->fake,
		(struct
		 msg){ .id = r->id,
		       .xid = BYTES("fake:1:9"),
		       .branch = r->id,
		       .command = COMMAND_COMMIT,
		       .mode = MODE_MSG,
		       .resource = bytes_of(resource),
		       .application_data = payload,
		       .participant = bytes_of(r->participant),
		       .message_key = BYTES("customer 7"),
		       .timeout_ms = 30000,
		       .traceparent = BYTES(
			       "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"),
		       .attempt = 1 });
}

/* Gives how the delivery ended; r->fake.done_text says why. */
static inline uint64_t rig_deliver(struct relay_rig *r, const char *to,
				   struct bytes payload)
{
	for (int i = 0; i < PATIENCE_MS; i++) {
		unsigned n = fake_seen(&r->fake, MSG_BRANCH_DONE);

		rig_order(r, to, payload);
		assert_true(fake_wait(&r->fake, MSG_BRANCH_DONE, n + 1));
		/* A broker can confirm before the worker has returned. treatyd then
		 * repeats the command, too. */
		if (!strstr(r->fake.done_text, "for this branch still runs"))
			break;
		r->id--;
		usleep(1000);
	}
	return r->fake.done_status;
}

#endif
