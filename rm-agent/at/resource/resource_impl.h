#ifndef RM_AGENT_AT_RESOURCE_RESOURCE_IMPL_H
#define RM_AGENT_AT_RESOURCE_RESOURCE_IMPL_H

/*
 * The inside of a resource, for resource.c, undo_table.c, guard.c, owner.c, phase_two.c and
 * keeper.c.
 */

#include "base/log.h"
#include "rm-agent/at/capture/agent/gate_cache.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/capture/agent/waiters.h"
#include "rm-agent/at/resource/resource.h"
#include "rm-agent/at/resource/shared_catalog.h"
#include "rm-agent/at/resource/wait_watch.h"
#include "rm-agent/listed/list_copy.h"

#include <pthread.h>
#include <stdatomic.h>

#define POOL_MAX  8     /* idle connections of phase two */
#define QUEUE_MAX 20000 /* committed branches whose undo rows are still there */

/* On MySQL each running statement may need a connection, so more stay for a while. */
#define POOL_BURST_MAX 64
#define POOL_BURST_MS  10000

struct pooled_db {
	struct db *db;
	uint64_t idle_since_ms;
};

struct committed {
	char xid[XID_LEN_MAX + 1];
	uint64_t branch;
};

/* Lets one writer ask the database for all: about its home (owner.c), or its undo table. */
struct asking {
	pthread_mutex_t lock; /* held while somebody asks */
	uint64_t failed_ms;   /* when he had .failed with .why; 0: had not */
	int failed;
	char why[1000];
};

struct at_resource {
	struct at_link link;
	struct at_options opt;
	struct undo_log log;
	char *schema; /* .log's */
	char *id;
	struct logins *logins; /* of opt.dsn */
	struct identity *identity;
	struct at_undo_sql sql;
	struct undo_log guard_log; /* see guard.c */
	struct at_undo_sql guard;  /* all NULL: none */
	struct shared_catalog catalog;
	struct gate_cache gates;
	atomic_bool only_capture; /* there is no undo table for the parser */
	atomic_bool
		awaits_primary; /* not offered yet: its server is read-only */
	atomic_bool delegates;  /* at_resource_delegates() */
	atomic_bool tables_suspect;  /* check them before the next write */
	atomic_bool is_durable;      /* the server, when last seen */
	_Atomic uint64_t generation; /* of the undo table; 0: none */
	/* The server instance that .generation was read from. */
	_Atomic uint64_t generation_instance;
	/* When a connection last got through a long queue of a pooler, and when it last
	 * did so while writers waited; 0: never. */
	_Atomic uint64_t queued_ms, shared_pool_ms;
	struct capture_waiters waiters;
	struct wait_watch watch;
	struct list_copy
		listed; /* absent unless it is on MySQL, with treatyd */

	pthread_mutex_t lock; /* guards what follows */
	pthread_cond_t changed;
	size_t holders; /* wrapped connections, and the agent that offers it */
	struct pooled_db pool[POOL_BURST_MAX]; /* the oldest first */
	size_t n_pool;
	struct committed *queue;
	size_t n_queue;
	uint64_t deleted;
	bool has_home;              /* its table can be used */
	char home[XID_LEN_MAX + 1]; /* the coordinator last seen there */
	char problem[1000];         /* at_resource_put_problem() */
	struct capture_cache capture;
	bool stopping;
	bool has_thread;
	pthread_t thread;
	pthread_mutex_t flushing; /* one flush at a time */
	struct asking asking;
	uint64_t capture_orphans; /* how often the sweep has found one */
	uint64_t
		capture_published; /* a hash of what capture_publish() last stored */
	char database[200];        /* at_resource_database() */
};

/* A connection of our own to a writable server: an idle one or a new one. db_commit()
 * checks the server again. NULL: *error says why, *rc is the code of db_open() or
 * db_check_writable(). */
struct db *resource_take(struct at_resource *r, struct db_error *error,
			 int *rc);
/* The same without those checks: for reads, and for single statements on PostgreSQL,
 * which enforces its fence itself. */
struct db *resource_take_unchecked(struct at_resource *r,
				   struct db_error *error, int *rc);
/* Put it back; one that is not idle any more is closed. */
void resource_give(struct at_resource *r, struct db *db);
/* Closes connections that have been idle for idle_ms, until only `keep` are left. */
void resource_trim_pool(struct at_resource *r, size_t keep, uint64_t idle_ms);

/* Say what the database has said about `what`; returns rc. */
int resource_fail(struct db *db, int rc, const char *what);

/* ---- undo_table.c ---- */

/* Find the undo table, or make it if allowed: .log and .sql. `db` is the
 * application's connection, `own` one of ours. The text of treaty_last_error() is
 * set. */
MUST_CHECK int undo_table_set_up(struct at_resource *r, struct db *db,
				 struct db *own);

/* Creates the table that has the undo table's name plus `suffix`, unless it exists, and
 * runs `then`. Sets treaty_last_error(), as does the next. */
MUST_CHECK int undo_table_create(struct at_resource *r, struct db *db,
				 const char *create, const char *then,
				 const char *suffix);
/* Notices tables that were dropped or replaced. Creates them again if they are `needed`. */
MUST_CHECK int undo_table_restore(struct at_resource *r, struct db *db,
				  bool needed);
/* The same in the background, where no write needs them yet. */
MUST_CHECK int undo_table_watch(struct at_resource *r, struct db *db);

/* ---- generation.c ---- */

/* Of the table that has the undo table's name plus `suffix`; 0 if there is none. Codes as
 * db_exec(). */
MUST_CHECK int generation_read(const struct at_resource *r, struct db *db,
			       const char *suffix, uint64_t *out);

/* ---- guard.c ---- */

MUST_CHECK int guard_set_up(struct at_resource *r, struct db *own);

/* ---- owner.c ---- */

/* Make its table if need be and allowed. Without it a line is logged. */
void home_set_up(struct at_resource *r, struct db *db);

/* ---- phase_two.c ---- */

bool phase_two_commit_at_once(void *ctx, struct bytes xid, uint64_t branch);
void phase_two_run(void *ctx, const struct agent_command *command,
		   struct agent_result *result);

/* ---- capture/agent/undo.c ---- */

/* The agent_handler's commit_many(). It leaves every unusual branch, and all after an error, to
 * phase_two_run(). */
void capture_release_many(void *ctx,
			  const struct agent_command *const *commands, size_t n,
			  bool *done);

/* ---- keeper.c ---- */

/* The branch is committed: its undo rows may go. E_LIMIT: too many wait. */
MUST_CHECK int keeper_add(struct at_resource *r, struct bytes xid,
			  uint64_t branch);
/* Sleeps, unless the resource stops; then it returns false. */
bool keeper_nap(struct at_resource *r, uint64_t ms);
/* Starts the threads that delete and that watch lock waits. E_IO. */
MUST_CHECK int keeper_start(struct at_resource *r);
/* Delete what waits and stop. */
void keeper_stop(struct at_resource *r);
/* Reads MySQL's settings for durability again. A failure leaves the last verdict. */
void keeper_watch_durability(struct at_resource *r, struct db *db);
/* Whether its database can have a list of tables. */
static inline bool resource_may_have_list(const struct at_resource *r)
{
	return r->log.dialect == DIALECT_MYSQL && r->link.treatyd;
}
/* Old defence rows, and undo rows that a crash has left. */
MUST_CHECK int keeper_purge(struct at_resource *r);

#endif
