#ifndef PROXY_PROXY_H
#define PROXY_PROXY_H

/*
 * The proxy as a whole: its databases, listeners and sessions. The daemon and
 * `treaty run` drive it from the main thread. README.md describes the threads.
 */

#include "proxy/config.h"
#include "proxy/database_url.h"
#include "proxy/health.h"
#include "proxy/listener.h"
#include "proxy/primary.h"
#include "proxy/refusals.h"
#include "proxy/session.h"

#define PROXY_DATABASES_MAX 64
#define PROXY_LISTENERS_MAX 64

/* A database that takes part in AT. */
struct proxy_database {
	struct database_url url;
	const struct upstream *upstream;
	atomic_bool served;           /* phase two has started */
	struct at_resource *resource; /* once it is served */
	struct database_health health;
};

/* Of one protocol. */
struct proxy_totals {
	uint64_t open, accepted, rejected, connect_errors;
	uint64_t counts[SESSION_COUNTERS]; /* of sessions that have ended */
	struct refusal_tally refusals[REFUSAL_REASONS];
};

struct proxy {
	/* These do not change while sessions run. */
	struct proxy_config *config;
	struct proxy_database databases[PROXY_DATABASES_MAX];
	struct upstream upstreams[PROXY_DATABASES_MAX];
	struct listener listeners[PROXY_LISTENERS_MAX];
	size_t n_databases, n_upstreams, n_listeners;
	struct tls_config *listener_tls;
	struct treaty *agent;
	uint64_t
		connections_max; /* the setting, or less if descriptors are short */
	const char *pinned_xid; /* `treaty run`: of every session */
	int stop_fd;            /* an eventfd, readable once .stopping is set */
	int ended_fd;           /* an eventfd: see .ended and .heap_freed */

	atomic_bool stop_requested; /* stop_delay has begun */
	atomic_bool stopping;
	/* Counts the reloads of config->trust_*, which change under .lock. */
	atomic_uint trust_version;
	atomic_bool heap_freed; /* an idle session has freed memory */

	/* The main thread's. */
	uint64_t last_id, n_serving, n_refusing;
	uint64_t warned_ms; /* of the last warning about rejected connections */
	pthread_t retry_thread; /* see phase_two.h */
	bool has_retry_thread;

	pthread_mutex_t problem_lock;
	char problem[512]; /* of health_report() */

	pthread_mutex_t lock; /* for the rest */
	struct list sessions;
	struct list ended; /* sessions whose threads are to be joined */
	struct proxy_totals postgres, mysql;
	struct primary_choice primaries[PROXY_DATABASES_MAX]; /* by upstream */
};

static inline struct proxy_totals *proxy_totals_of(struct proxy *p,
						   enum dialect dialect)
{
	return dialect == DIALECT_POSTGRES ? &p->postgres : &p->mysql;
}

/* Reads the URLs, password files and certificates; connects to nothing. *p must
 * not move, and needs proxy_fini() in any case. Errors come with *why. */
MUST_CHECK int proxy_init(struct proxy *p, struct proxy_config *config,
			  struct buf *why);
void proxy_fini(struct proxy *p);

/* Opens the agent, without waiting for the coordinator. */
MUST_CHECK int proxy_open_agent(struct proxy *p, struct buf *why);
/* Opens the listeners, and raises the limit on file descriptors. */
MUST_CHECK int proxy_listen(struct proxy *p, struct buf *why);

/* Accepts clients until `fd` is readable (OK) or the deadline (0: none) has passed
 * (E_TIMEOUT). */
MUST_CHECK int proxy_accept_until(struct proxy *p, int fd,
				  uint64_t deadline_ms);

/* The clients that have not closed their end of the connection. */
size_t proxy_count_clients(struct proxy *p);

/*
 * Closes the listeners and the idle connections, and waits for the others to become
 * idle, but only for stop_timeout or until `fd` (may be -1) is readable. Then it
 * closes those too, which rolls their local transactions back, and returns their
 * number. Phase two goes on until proxy_fini().
 */
size_t proxy_stop(struct proxy *p, int fd);

/* ---- session.c ---- */

/* Starts the thread of a connection. Takes `fd` over. E_NOMEM, E_LIMIT. */
MUST_CHECK int session_start(struct proxy *p, const struct listener *l, int fd,
			     const char *peer, bool over_limit);

/* Under `treaty run` and `treaty dev`, the --database that a login stands for. Else NULL. */
const struct database_url *proxy_command_url(const struct proxy *p,
					     const struct upstream *upstream,
					     struct bytes user,
					     struct bytes database);

#endif
