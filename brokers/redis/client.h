#ifndef REDISCLIENT_CLIENT_H
#define REDISCLIENT_CLIENT_H

/*
 * The Redis client of treaty-relay and libtreaty-consume. It pipelines requests to a
 * single server, to the master that Sentinel names, or to the nodes of a cluster.
 *
 *   submit -> queue -> written to a node -> answered -> confirmed -> done()
 *               ^             |                |            |
 *               +-------------+----------------+------------+
 *                 connection lost    MOVED, ASK,      too few replicas,
 *                                    TRYAGAIN, …      or a failover
 *
 * Rules
 * -----
 *  - Every request follows MOVED and ASK. Only an idempotent one is sent again after
 *    any other failure; the rest fail at once.
 *  - Requests for one key are written in the order of their submission, unless one of
 *    them is retried.
 *  - One thread at a time uses a client. Connecting blocks that thread.
 */

#include "base/list.h"
#include "brokers/redis/connection.h"

struct redis_client;
struct redis_node;

/* What a request may need to know about the server that it is written to. */
struct redis_server {
	redisContext *redis;
	bool cluster;
	char sha[48];   /* of redis_client_setup.script */
	bool has_clock; /* false without a script, or if an ACL forbids TIME */
	/* Its Unix time less our monotonic time; never too large. */
	int64_t clock_offset_ms;
};

/* The owner fills in the first part, and zeroes the rest. */
struct redis_request {
	const char *key; /* selects the node of a cluster */
	bool idempotent;
	/* Hold a reply other than an error until the replicas have the write: as many
	 * as wait_replicas, and all that Sentinel could promote. The command must
	 * write whenever it is repeated, or WAIT would not cover it. */
	bool replicated;
	uint64_t
		send_by_ms; /* an idempotent one is not sent again after that */
	/* Optional; called just before each write. True: the owner has taken the
	 * request back, and done() does not follow. */
	bool (*withdraw)(struct redis_request *r);
	/* Appends one command to server->redis. False: out of memory. */
	bool (*write)(struct redis_request *r,
		      const struct redis_server *server);
	/* The owner frees `reply`. If it is NULL, r->error says why, and the command
	 * may have been executed or not. */
	void (*done)(struct redis_request *r, redisReply *reply);

	struct list link;
	uint64_t due_ms;        /* of the next attempt, or of the reply */
	struct redis_node *ask; /* the target of an ASK */
	bool asking;            /* the reply to ASKING comes first */
	unsigned redirections;
	redisReply *reply; /* while it awaits confirmation */
	char error[REDIS_ERROR_SIZE];
};

struct redis_client_setup {
	const struct redis_options *options; /* must outlive the client */
	const char *script; /* loaded on each connection; or NULL */
	bool eager;         /* connect even without requests */
	/* Optional. One of `address`, which was connected to, and `error` is set. */
	void (*report)(void *ctx, const char *address, const char *error);
	void *ctx;
};

/* Contacts no server. E_INVALID: *why. */
MUST_CHECK int redis_client_new(struct redis_client **out,
				const struct redis_client_setup *setup,
				struct buf *why);
/* NULL is fine. No request may be pending. */
void redis_client_free(struct redis_client *c);

void redis_client_submit(struct redis_client *c, struct redis_request *r);
/* Writes the requests that are due, waits for a reply, a timer or input on `wake_fd`
 * (-1: none), and handles what came. It does not wait if a request has ended. */
void redis_client_run(struct redis_client *c, int wake_fd);
/* Closes the connections to the servers and fails all requests. */
void redis_client_abort(struct redis_client *c, const char *why);
/* Reads the servers' clocks again before the next request. */
void redis_client_resync(struct redis_client *c);

/* A request with a fixed command, for callers that wait for the reply. */
struct redis_call {
	struct redis_request request;
	char *command;
	size_t len;
	bool ended;
	redisReply *reply;
};

/* Submits the command, whose arguments end with NULL. The caller has zeroed `call`
 * and filled in call->request, except for the callbacks. */
void redis_call_submit(struct redis_client *c, struct redis_call *call,
		       const char *const argv[]);
/* Must follow each submit. Returns the reply, which the caller frees, or NULL with
 * call->request.error. */
redisReply *redis_call_wait(struct redis_client *c, struct redis_call *call);

#endif
