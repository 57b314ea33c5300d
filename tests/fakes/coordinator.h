#ifndef TESTS_FAKES_COORDINATOR_H
#define TESTS_FAKES_COORDINATOR_H

/*
 * A coordinator that knows nothing but the wire: a thread that answers each
 * message as the test says, on a plain socket. (One of nanomsg drops what it has
 * not handed over yet when the sender closes.)
 *
 * A connection that has not said hello is answered with HELLO_WANTED. What the
 * test does not answer itself gets a plausible reply: BEGIN a new xid, REGISTER
 * a new branch, IDS the next block, COMMIT and ROLLBACK the end.
 */

#include "base/arena.h"
#include "base/wire/msg.h"
#include "base/wire/sp.h"
#include "tests/fakes/patience.h"

#include <pthread.h>

#define FAKE_TYPES 80
#define FAKE_PEERS 64

struct fake_peer {
	int fd;     /* -1: the place is free */
	bool known; /* it said hello */
	struct sp sp;
	struct buf in, out;
};

enum fake_verdict {
	FAKE_DEFAULT, /* answer as described above */
	FAKE_REPLY,   /* answer with *reply (.id is set) */
	FAKE_SILENCE, /* do not answer */
};

struct fake_coordinator {
	/* Asked for every message after hello and ping; set before start. */
	enum fake_verdict (*answer)(void *ctx, const struct msg *m,
				    struct msg *reply);
	void *ctx;

	char address[128];
	pthread_mutex_t lock;
	pthread_cond_t heard;
	pthread_t thread;
	int socket, wake;
	bool stop;
	bool mute;                     /* answer nothing at all */
	bool old;                      /* welcome as release 0.8.0 did */
	uint64_t application_data_max; /* as it says in its welcome */
	unsigned seen[FAKE_TYPES];
	struct fake_peer peers[FAKE_PEERS];
	struct fake_peer *newest; /* by its hello: where commands go */
	uint64_t next_xid;
	uint64_t next_branch;
	uint64_t next_id;
	/* of the last hello and the last BRANCH_DONE */
	char instance[256];
	size_t n_resources;
	uint64_t done_id;
	uint64_t done_status;
	uint64_t done_statuses[16]; /* of the last ones, by id */
	uint64_t done_command;
	bool done_in_progress;
	char done_error_name[64];
	char done_text[256];
	char done_detail[256];
	uint64_t last_client_key;
	struct buf
		told[FAKE_TYPES]; /* the last message of each type, as bytes */
	struct arena arena;       /* of fake_told() */
};

/* All zero but .answer and .ctx. Picks an address (ipc) of its own if there is
 * none yet; start after stop is a restart that has forgotten the connections. */
void fake_start(struct fake_coordinator *f);
void fake_stop(struct fake_coordinator *f);

void fake_mute(struct fake_coordinator *f, bool mute);
void fake_command(struct fake_coordinator *f, struct msg m);
/* The last message of this type, of which there must be one. Its texts live until
 * fake_stop(). */
struct msg fake_told(struct fake_coordinator *f, enum msg_type type);
unsigned fake_seen(struct fake_coordinator *f, enum msg_type type);
/* Wait until that many came; false if they never do. */
bool fake_wait(struct fake_coordinator *f, enum msg_type type, unsigned n);

#endif
