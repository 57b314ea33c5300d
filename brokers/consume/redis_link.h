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
	bool healthy;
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

/* Begins a session, whose first command connects. During the backoff it sleeps briefly
 * and returns false. */
bool redis_link_connect(struct redis_link *l);
void redis_link_end(struct redis_link *l, const char *why);
/* Resets the backoff and the logged error after a successful stream command. A new
 * connection alone does not prove recovery. */
void redis_link_mark_healthy(struct redis_link *l);

/* Queues a command for the next read. `argv` ends with NULL, and the stream must be its
 * only key. */
void redis_link_queue(struct redis_link *l, const char *const argv[]);
/* Returns the next reply, which the caller frees. Any error ends the session and returns
 * NULL. */
struct redisReply *redis_link_read(struct redis_link *l);
/* Likewise, but an error reply is returned, and keeps the connection. */
struct redisReply *redis_link_read_raw(struct redis_link *l);
/* Sends one command and reads its reply. */
struct redisReply *redis_link_call(struct redis_link *l,
				   const char *const argv[]);
/* Reads and discards a reply. False on error. */
bool redis_link_expect_ok(struct redis_link *l);

#endif
