#ifndef CONSUME_REDIS_ENTRY_H
#define CONSUME_REDIS_ENTRY_H

/* Turns an entry of a Redis stream into an event. */

#include "brokers/consume/event.h"

struct redisReply;

/* `fields` is the entry's array of names and values. E_NOMEM. */
MUST_CHECK int redis_entry_read(struct treaty_event *e, const char *stream,
				const char *entry,
				const struct redisReply *fields);

#endif
