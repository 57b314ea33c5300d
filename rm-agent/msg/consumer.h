#ifndef RM_AGENT_MSG_CONSUMER_H
#define RM_AGENT_MSG_CONSUMER_H

/*
 * An offered consumer, and what its callback holds: one delivery.
 *
 * Rules
 * -----
 *  - A consumer lives until treaty_close(), which waits for its callbacks.
 *  - A delivery belongs to the thread that runs the callback, or to whoever will
 *    answer later. It lives in the arena of its command, and may outlive the
 *    consumer, of which it therefore keeps nothing.
 */

#include "base/wire/payload.h"
#include "rm-agent/agent.h"

#include <treaty/msg.h>

struct consumer {
	char *resource;
	char *barrier_table; /* NULL: the default */
	struct treaty_msg_consumer c;
	void *ctx;
};

struct treaty_delivery {
	const struct agent_command *command;
	struct payload payload; /* a NUL follows each of its parts */
	bool malformed;         /* the payload could not be read */
	const char *headers;    /* JSON */
	const char *key;
	const char *barrier_table; /* NULL: the default */
	bool later;                /* treaty_delivery_later() has said OK */
	char branch_text[24];
	char error[1001];
};

/* In the arena of the command, as long as that. NULL: no memory. */
struct treaty_delivery *delivery_new(const struct consumer *consumer,
				     const struct agent_command *command);
/* What the answer means for the coordinator; error is appended to. */
void delivery_result(const struct treaty_delivery *d,
		     enum treaty_msg_answer answer,
		     struct agent_result *result);

#endif
