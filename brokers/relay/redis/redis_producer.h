#ifndef RELAY_REDIS_PRODUCER_H
#define RELAY_REDIS_PRODUCER_H

/*
 * Answers the check-backs of messages whose senders use the barrier in Redis
 * (<treaty/barrier_redis.h>). A check-back carries only the xid and the producer's
 * name, so the name says which hash tag the barrier's key has:
 *
 *   producer:redis://cache        the tag "cache"
 *   producer:redis://cache/TAG    each TAG of the section's barrier_tags
 *
 * A section without barrier_tags offers neither: treatyd turns an agent away if its key
 * does not allow all of its resources, and a relay's key may allow only msg:*.
 *
 * Only the check script's "never" drops a message. Every failure is answered with
 * "not known", and the coordinator asks again.
 */

#include "base/buf.h"

struct cluster_config;
struct redis_client;
struct redis_producers;
struct treaty;
struct worker;

/* Validates barrier_tags. E_INVALID: *why. */
MUST_CHECK int redis_producers_check(const struct cluster_config *c,
				     struct buf *why);

/* `worker` is woken for each check-back, and then calls redis_producers_submit(). */
MUST_CHECK int redis_producers_new(struct redis_producers **out,
				   const struct cluster_config *c,
				   const struct worker *worker,
				   struct buf *why);
/* Call it after treaty_close(), a last submit and redis_client_abort(). NULL is fine. */
void redis_producers_free(struct redis_producers *all);

/* Passes the waiting check-backs to the client that also carries the deliveries, and
 * so knows the cluster's nodes and the master's replicas. */
void redis_producers_submit(struct redis_producers *all,
			    struct redis_client *client);

/* Returns the codes of treaty_msg_producer_add(). */
MUST_CHECK int redis_producers_offer(struct redis_producers *all,
				     struct treaty *t);

#endif
