#ifndef RM_AGENT_AT_RESOURCE_LINK_H
#define RM_AGENT_AT_RESOURCE_LINK_H

/*
 * What AT asks of the agent: rm-agent/agent.h as a table of functions.
 *
 * The product has one such table. It is for the tests: with a coordinator of
 * their own behind it they act in the middle of a registration, run phase two
 * when they want to, and need no network for it. A fake on the wire could do
 * none of that at a known moment.
 *
 * Rules
 * -----
 *  - Codes and meanings are those of rm-agent/agent.h.
 *  - A transaction object may be gone by the next call: hold on to its serial,
 *    not to the pointer.
 */

#include "rm-agent/agent.h"
#include "rm-agent/lock_wait.h"
#include "rm-agent/pending.h"

struct at_link {
	void *ctx;
	struct treaty *handle;  /* for its rule; NULL with a fake */
	struct treaty *treatyd; /* for claims; NULL with Seata or a fake */
	struct treaty_tx *(*current)(void *ctx); /* of this thread, or NULL */
	uint64_t (*serial)(const struct treaty_tx *tx);
	const char *(*xid)(const struct treaty_tx *tx);
	bool (*began)(const struct treaty_tx *tx); /* not joined */
	int (*check)(struct treaty_tx *tx);
	int (*begin)(
		struct treaty_tx *tx); /* agent_tx_begin(); NULL with a fake */
	/* handle_check_fork(); NULL with a fake. */
	int (*check_fork)(const struct treaty *ctx);
	int (*enlist)(void *ctx, struct treaty_tx *tx,
		      const struct agent_branch *branch, uint64_t *branch_id,
		      struct agent_conflict *conflict);
	void (*failed)(void *ctx, struct treaty_tx *tx, uint64_t branch_id);
	/* pending_start(); NULL: the coordinator does not track open work. */
	int (*announce)(struct treaty_tx *tx, enum branch_mode mode,
			struct bytes resource, struct pending_work **out);
	/* scope_is_watched(); NULL with a fake, whose transactions have no scope. */
	bool (*is_watched)(const struct treaty_tx *tx);
	/* tx NULL: free of everybody. The last n_shared are wanted shared. */
	int (*lock_check)(void *ctx, struct treaty_tx *tx,
			  struct bytes resource, const struct bytes *keys,
			  size_t n_keys, size_t n_shared, uint64_t wait_ms,
			  struct agent_conflict *conflict);
	/* The same with agent_lock_wait()'s pause, which may be NULL. */
	int (*lock_wait)(void *ctx, struct treaty_tx *tx, struct bytes resource,
			 const struct bytes *keys, size_t n_keys,
			 size_t n_shared, uint64_t wait_ms,
			 const struct agent_pause *pause,
			 struct agent_conflict *conflict);
	uint64_t (*lock_keys_max)(void *ctx);
	bool (*beside_seata)(void *ctx, struct bytes resource);
	/* Its name, as agent_coordinator(). */
	bool (*coordinator)(void *ctx, char *out);
	int (*status)(void *ctx, const char *xid, int *status);
	/* It is a cluster of Seata's: any of its servers may have given out an
	 * xid, and services with Seata's client may write the same database. */
	bool seata;
	bool weak_durability; /* agent_weak_durability() */
	/* agent_lists() */
	const char *undo_columns, *version_columns, *data_columns, *safe_tables;
	int (*offer)(void *ctx, struct bytes resource,
		     const struct agent_handler *handler, void *handler_ctx);
	void *(*offered)(void *ctx, struct bytes resource);
};

/* The link to a real handle. */
struct at_link at_link_to(struct treaty *t);

#endif
