#ifndef TESTS_LIVE_SUPPORT_RELAY_WORLD_H
#define TESTS_LIVE_SUPPORT_RELAY_WORLD_H

/*
 * A treatyd and a treaty-relay, and a crowd of numbered messages that go through
 * them to a broker of the test's own while each of the three is killed.
 *
 * Every second message has a key, whose messages are to arrive in their order.
 */

#include "tests/live/support/broker_proc.h"
#include "tests/live/support/live.h"

#include <stdatomic.h>

#include <treaty/msg.h>

#define RELAY_CROWD 2000 /* messages that are submitted */

struct relay_world {
	struct treatyd d;
	struct treaty *t;
	struct proc relay;
	char dir[160], config[180];
	const char *to; /* where the crowd goes: "redis://cache/orders" */
	atomic_int next, submitted, producers;
	struct relay_letter *letters; /* by number, also those given up */
	int newest[64];               /* of each key, that arrived */
};

/* `section` is the relay's configuration behind the address of treatyd. */
void relay_world_up(struct relay_world *w, const char *section);
void relay_world_down(struct relay_world *w);

/* Have the running relay read another one, until its log says so. */
void relay_world_reload(struct relay_world *w, const char *section,
			const char *says);

/* Whether --check-config --connect says this of a file with that section, and has
 * the exit status that goes with it. */
bool relay_world_check_says(const struct relay_world *w, const char *section,
			    const char *says);

/* What the crowd needs of a broker. */
struct relay_broker {
	long long (*length)(void *ctx); /* of what has arrived so far */
	void (*crash)(void *ctx);       /* kill -9, and start it again */
	void *ctx;
	void (*explain)(
		void *ctx); /* prints its state after a stall; or NULL */
};

/* Send it, kill everybody twice meanwhile, and wait until all is delivered. Another
 * relay with the same file shares the work. */
void relay_world_crowd(struct relay_world *w, const struct relay_broker *b);
/* One that arrived, in the broker's order: how often it had come before. It must
 * have been submitted, and the first time not be older than the newest of its
 * key. */
int relay_world_saw(struct relay_world *w, const char *payload);
/* How many of the crowd have not come. */
int relay_world_missing(const struct relay_world *w);

/* One delivery of {"n":1}; its xid in `xid`, if not NULL. */
void relay_world_send(struct relay_world *w, const char *to, char *xid);
/* Wait until that transaction's last error has this text. */
bool relay_world_tells(struct relay_world *w, const char *xid,
		       const char *text);
/* Wait until the list of agents, which operators see, has it. */
bool relay_world_agents_tell(struct relay_world *w, const char *text);

#endif
