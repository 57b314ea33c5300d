#ifndef REDISCLIENT_SENTINEL_H
#define REDISCLIENT_SENTINEL_H

/*
 * Asks the Sentinels for the master and its replicas, and confirms writes against a
 * failover.
 *
 * SENTINEL FAILOVER promotes a replica without telling the master, which accepts
 * writes for about ten more seconds and then discards them. Asking Sentinel does not
 * protect those writes, because it names the new master only after the promotion.
 * Neither does WAIT, which any replica can satisfy. So a write is confirmed by asking
 * each replica that Sentinel could promote whether it has the master's replication
 * stream up to that write. A promoted replica answers that it is a master.
 */

#include "brokers/redis/options.h"

struct redis_sentinels;
struct redis_tls;

/* Both arguments must outlive the result. NULL: out of memory. */
struct redis_sentinels *redis_sentinels_new(const struct redis_options *o,
					    const struct redis_tls *tls);
void redis_sentinels_free(struct redis_sentinels *s); /* NULL is fine */

/* The master according to the Sentinel with the newest configuration. It asks again
 * if its answer is older than `age_ms`, and keeps that answer while no Sentinel
 * responds. NULL: none has ever responded. */
const struct redis_address *redis_sentinels_master(struct redis_sentinels *s,
						   uint64_t age_ms);

/* `info` is the reply of `master` to INFO replication, sent after the writes. True:
 * those writes survive a failover to any replica that is in sync. It waits up to
 * `wait_ms` for replicas that lag. */
bool redis_sentinels_confirm(struct redis_sentinels *s,
			     const struct redis_address *master,
			     const char *info, uint64_t wait_ms);

/* Why the last call failed. */
const char *redis_sentinels_error(const struct redis_sentinels *s);

#endif
