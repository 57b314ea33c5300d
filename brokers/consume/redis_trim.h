#ifndef CONSUME_REDIS_TRIM_H
#define CONSUME_REDIS_TRIM_H

/*
 * Detects entries that were trimmed from a Redis stream before the group read
 * them. XREADGROUP skips such entries without a sign, so a script compares the
 * stream's counters with the group's before each read, in the same round trip.
 * A second script after the read makes the group's counter durable.
 *
 * It needs Redis 7.0, and the commands EVAL, XINFO, XRANGE and XGROUP SETID.
 * Without them the consumer logs one warning and reads unchecked.
 */

#include "brokers/consume/redis_link.h"

/* All zero on each new connection, except for .warned. */
struct redis_trim {
	bool unavailable;
	bool warned;
	bool calibrated; /* the group's counter was verified on this server */
	bool saving;     /* the reply of the second script is outstanding */
};

/* Queues the check, and takes its reply. False: the connection has ended. */
void redis_trim_queue_check(const struct redis_trim *t, struct redis_link *l,
			    const struct source_config *c);
bool redis_trim_read_check(struct redis_trim *t, struct redis_link *l,
			   const struct source_config *c);

/* Likewise for saving the counter; queue it directly after the read. */
void redis_trim_queue_save(struct redis_trim *t, struct redis_link *l,
			   const struct source_config *c);
bool redis_trim_read_save(struct redis_trim *t, struct redis_link *l,
			  const struct source_config *c);

#endif
