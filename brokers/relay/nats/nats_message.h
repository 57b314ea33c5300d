#ifndef RELAY_NATS_NATS_MESSAGE_H
#define RELAY_NATS_NATS_MESSAGE_H

/* What goes to a JetStream stream, and what it answers. */

#include "base/buf.h"
#include "brokers/relay/inflight.h"

#include <nats/nats.h>

/* A header of the sender's that would tell the server what to do (Nats-Rollup
 * deletes a stream's messages), or that is no line of its own. NULL: none is. */
const char *nats_message_bad_header(const struct event *e);
/* Answers go to `reply`. Freed by natsMsg_Destroy(), also after a failure. */
MUST_CHECK natsStatus nats_message_make(natsMsg **out, const struct inflight *p,
					const char *reply);
/* Whether the stream has it; if not, *why. */
enum treaty_msg_answer nats_message_judge(natsMsg *m, struct buf *why);

#endif
