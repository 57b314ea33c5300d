#ifndef TC_STORE_REMOTE_REMOTE_CHECKPOINTER_H
#define TC_STORE_REMOTE_REMOTE_CHECKPOINTER_H

/*
 * The thread that brings turns into the tables, and drops what is beyond the limits
 * of archive, history and audit log.
 *
 * Rules
 * -----
 *  - Two windows: `ahead` takes in new batches and is the caller's alone; `behind`
 *    is being written. They change places when the mover is idle.
 *  - Under the lock `behind` is looked at and emptied; its entries may be read by
 *    whoever has the lock.
 *  - One transaction moves a window, or several if it is large, and the last one removes
 *    its turns. Each is fenced by the epoch. They may be repeated, and a load takes the
 *    turns that are left over what the tables have of them already.
 *  - It tries for as long as it takes. Only another coordinator ends it.
 *  - Who asks the tables and looks into the windows later holds them: what was
 *    written since stays in `behind` until all are gone who may have asked before.
 */

#include "tc/store/remote/remote_group.h"
#include "tc/store/window.h"

#include <pthread.h>
#include <stdatomic.h>

struct store_remote_options;

struct remote_checkpointer {
	struct remote_link link;
	const struct store_remote_options *options;
	uint64_t epoch;
	struct window windows[2];
	struct window *ahead, *behind;
	bool started;
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t work; /* there is some, or it is over */
	atomic_bool busy;
	bool stop;
	int side;     /* where those are counted who come now */
	int holds[2]; /* under the lock */
	uint64_t
		wall_ms; /* what is older than its time is dropped, too; 0: not */

	/* the thread's */
	uint64_t checkpointed;    /* up to that turn */
	uint64_t top[ROW_TABLES]; /* no row had a higher id yet */
	uint64_t audit;           /* the last number of the audit log */
	bool counted;             /* by this session: see remote_sql.sweep */
	uint64_t n_archive, n_history, n_audit; /* at most that many */
	/* who ended before is not there any more, or has no lines left */
	uint64_t archive_from_ms, stories_from_ms;
	atomic_bool prune_more;
};

/* The windows, to be filled by a load. E_NOMEM. */
MUST_CHECK int remote_checkpointer_init(
	struct remote_checkpointer *m, const struct remote_place *place,
	int stop_fd, const struct store_remote_options *options);
/* `moved` is where the tables are. E_NOMEM: no thread. */
MUST_CHECK int remote_checkpointer_start(struct remote_checkpointer *m,
					 uint64_t epoch, uint64_t checkpointed);
/* After stop_fd became readable. Fine on a zeroed one. */
void remote_checkpointer_fini(struct remote_checkpointer *m);

/* Have the tables take over what `ahead` has. False: the mover is busy. */
bool remote_checkpointer_hand_over(struct remote_checkpointer *m,
				   uint64_t wall_ms);

/* Before the tables are asked; and when the windows were looked at. Soon: it does
 * not go on meanwhile. */
int remote_checkpointer_hold(struct remote_checkpointer *m);
void remote_checkpointer_release(struct remote_checkpointer *m, int side);

/* remote_prune.c: drop what is beyond the limits. Errors of remote_link_run(). */
MUST_CHECK int remote_checkpointer_prune(struct remote_checkpointer *m);

#endif
