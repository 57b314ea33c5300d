#ifndef CONSUME_REDIS_LINK_H
#define CONSUME_REDIS_LINK_H

/*
 * A consumer's session with the Redis server that has its stream.
 *
 * A cluster's redirections are followed. Any other failure ends the session, because
 * the consumer must then find out which entries are pending; it is logged if it is new.
 */

#include "base/backoff.h"
#include "base/os/clock.h"
#include "brokers/consume/source.h"
#include "brokers/redis/client.h"

#define REDIS_LINK_PIPELINE_MAX 8

struct redis_link {
	const struct source_config *c;
	struct redis_options options;
	struct redis_client *client;
	struct redis_client *redis; /* `client` during a session; else NULL */
	struct redis_call calls[REDIS_LINK_PIPELINE_MAX];
	size_t n_calls, n_read;
	bool works;
	/* A reply may have come from another server, which can happen within a session.
	 * The caller resets it. */
	bool switched;
	struct backoff backoff;
	char error[REDIS_ERROR_SIZE]; /* why it is not connected */
};

/* Contacts no server; `l` must not move. E_INVALID: *why names the option at fault. */
MUST_CHECK int redis_link_init(struct redis_link *l,
			       const struct source_config *c, struct buf *why);
void redis_link_fini(struct redis_link *l);

/* Begins a session, whose first command connects. During the backoff it waits a little
 * and returns false. */
bool redis_link_connect(struct redis_link *l);
void redis_link_end(struct redis_link *l, const char *why);
/* It gives what it is for. Until then a new connection is no reason to try the
 * next one soon, or to log the same error again. */
void redis_link_works(struct redis_link *l);

/* Send a command, whose arguments end with NULL, with the next get(). It may use no
 * key but the stream. */
void redis_link_put(struct redis_link *l, const char *const argv[]);
/* The next reply, to be freed. NULL: it is no good one, and there is no
 * connection any more. */
struct redisReply *redis_link_get(struct redis_link *l);
/* Likewise, but an error reply is returned, and keeps the connection. */
struct redisReply *redis_link_reply(struct redis_link *l);
/* redis_link_put() and redis_link_get(). */
struct redisReply *redis_link_ask(struct redis_link *l,
				  const char *const argv[]);
/* Likewise, when the reply says nothing. */
bool redis_link_got(struct redis_link *l);

#endif
