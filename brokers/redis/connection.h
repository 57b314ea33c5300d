#ifndef REDISCLIENT_CONNECTION_H
#define REDISCLIENT_CONNECTION_H

/*
 * One blocking connection to a Redis server or a Sentinel, with its login and its
 * backoff. A call that fails closes it and leaves the reason in `error`.
 */

#include "base/backoff.h"
#include "base/os/clock.h"
#include "brokers/redis/options.h"

#include <hiredis/hiredis.h>

struct redis_tls;

struct redis_connection {
	struct redis_address address;
	redisContext *redis;    /* NULL: closed */
	bool refused;           /* nothing listened at the last attempt */
	struct backoff backoff; /* the owner ends it */
	char error[REDIS_ERROR_SIZE];
};

/* `tls` may be NULL. `timeout_ms` also limits each later read and write. */
bool redis_connection_open(struct redis_connection *c,
			   const struct redis_tls *tls,
			   const struct redis_login *login,
			   uint64_t timeout_ms);
void redis_connection_set_timeout(struct redis_connection *c, uint64_t ms);
void redis_connection_close(struct redis_connection *c);
/* Closes it, and starts the next pause. NULL: hiredis has the reason. */
void redis_connection_fail(struct redis_connection *c, const char *why);

/* Buffers a command, whose arguments end with NULL. */
void redis_connection_put(struct redis_connection *c, const char *const argv[]);
/* Sends the buffer and waits for the next reply, which the caller frees. NULL: the
 * connection has failed, or was closed. */
redisReply *redis_connection_reply(struct redis_connection *c);
/* Likewise, but an error reply fails the connection too. */
redisReply *redis_connection_get(struct redis_connection *c);
/* redis_connection_put() and redis_connection_get(). */
redisReply *redis_connection_call(struct redis_connection *c,
				  const char *const argv[]);
/* Likewise, for a command whose reply does not matter. */
bool redis_connection_run(struct redis_connection *c, const char *const argv[]);

/* The text of a reply; empty if it has none. */
struct bytes redis_reply_text(const redisReply *r);
/* Whether it is an error whose first word is `code`. */
bool redis_reply_is(const redisReply *r, const char *code);
/* NULL is fine. */
void redis_reply_free(redisReply *r);

#endif
