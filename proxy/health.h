#ifndef PROXY_HEALTH_H
#define PROXY_HEALTH_H

/*
 * Checks that phase two can reach its databases, and reports the proxy's problems to
 * the coordinator.
 *
 * Each check is a new login, because an open connection outlives its password. Each
 * database has a thread, so a host that drops packets delays no other check.
 */

#include "rm-agent/db/db.h"

#include <pthread.h>
#include <stdatomic.h>

struct proxy;
struct proxy_database;
struct vacuum_sample;

struct database_health {
	struct proxy *proxy; /* NULL: no thread runs */
	pthread_t thread;
	atomic_bool unreachable;
	struct db_error error;        /* if so; under proxy.problem_lock */
	struct vacuum_sample *vacuum; /* or NULL; under proxy.lock */
};

/* Starts the checks, unless database_check_interval is 0. E_NOMEM. */
MUST_CHECK int health_start(struct proxy *p);
/* Waits for them, once the proxy is stopping. */
void health_join(struct proxy *p);

/* Appends why a served database has no usable undo table, between two texts. */
void health_put_table_problem(const struct proxy_database *d, struct buf *out,
			      const char *before, const char *after);

/* Reports a further problem beside the checks' own. NULL withdraws it. */
void health_report(struct proxy *p, const char *text);

#endif
