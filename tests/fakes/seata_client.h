#ifndef TESTS_FAKES_SEATA_CLIENT_H
#define TESTS_FAKES_SEATA_CLIENT_H

/*
 * A connection of one of Seata's clients, made of a blocking socket, for tests: it
 * says what it is told, also what real ones rarely do.
 */

#include "base/wire/seata/frame.h"
#include "base/wire/seata/msg.h"
#include "tests/fakes/patience.h"

struct seata_client {
	int fd; /* -1: not connected */
	uint32_t last_id;
	struct buf in;
	size_t used; /* of it, by what was heard last */
};

struct seata_heard {
	struct seata_frame frame;
	uint64_t type;      /* of the whole */
	size_t n;           /* messages in it */
	struct seata_msg m; /* the first one */
	struct reader rest; /* behind that one */
};

void seata_client_init(struct seata_client *c);
void seata_client_fini(struct seata_client *c);

/* tcp://127.0.0.1:port or ipc:///path. E_IO. */
MUST_CHECK int seata_connect(struct seata_client *c, const char *address);
void seata_disconnect(struct seata_client *c);

/* Any bytes, as they are. */
void seata_write(struct seata_client *c, struct bytes raw);
void seata_ping(struct seata_client *c);
/* One message in a frame with this id. */
void seata_say(struct seata_client *c, enum seata_kind kind, uint32_t id,
	       const struct seata_msg *m);
/* A request with the next id, which is given back. */
uint32_t seata_ask(struct seata_client *c, const struct seata_msg *m);
/* Some in one; their ids are the n before the frame's, which is given back. */
uint32_t seata_ask_merged(struct seata_client *c, const struct seata_msg *m,
			  size_t n);

/* The next frame; valid until the next call. E_TIMEOUT, E_CLOSED. */
MUST_CHECK int seata_hear(struct seata_client *c, struct seata_heard *out,
			  int timeout_ms);

#endif
