#ifndef RM_AGENT_AT_READ_WAIT_KEYS_H
#define RM_AGENT_AT_READ_WAIT_KEYS_H

/*
 * The option wait_keys: a statement gives no answer that rests on a change which is, or may yet
 * be, rolled back, or on a part of a transaction. This is the argument for rows that it names by
 * a key (named_keys.h); scans.h extends it to all others.
 *
 * The statement runs unchanged, and its answer is held. One lock check then waits until the
 * keys are free, and tells when a rollback last released one. A writer locks before its local
 * commit and unlocks after its undo. So if that release precedes the statement's snapshot, all
 * that the statement saw of those rows is committed. No lock is taken.
 *
 * The snapshot may also lie between two local commits of one holder. That holder keeps the
 * first one's keys until its global commit, so the check of such a key ends after that commit.
 * treatyd reports it like a rollback if the reader can tell the difference:
 *
 *  - Both branches have changed the key.
 *  - The reader's global transaction has checked a key of each branch, in either order. The
 *    later of those checks follows the commit, and fails (tc/core/parts/split_times.h).
 *
 * The release precedes the snapshot in two cases, and neither needs clocks that agree:
 *
 *  - It is older. A slow answer only makes that test stricter.
 *  - It precedes the global transaction, and that precedes the snapshot. This test is exact,
 *    so a retry never fails for the rollback of its previous attempt.
 *
 * Without an xid, the same check covers a guarded statement (treaty_at.is_guarded) that writes or
 * locks, and behind a barrier a plain read too. Only the first case applies there.
 */

#include "rm-agent/at/image/work.h"

/* What a statement's check covers. */
struct statement_check {
	struct bytes *early_keys; /* in at->call_arena */
	size_t n_early_keys;
	bool has_scan, is_wide, is_hidden; /* as in mysql/scans.h */
	/* A write has failed for a duplicate or a foreign key, and neither it nor the error tells the value. */
	bool is_unnamed;
	bool is_before_run; /* set by wait_keys_before_locking() */
	bool may_be_coarse; /* set by the caller, at a plain read's first run */
	/* A bit for each slot of read_waits.busy_until_ms whose table has got a coarse scan. */
	uint32_t coarse_slots;
};

/* The serial of the bound global transaction if the coordinator has begun it, else 0. */
uint64_t wait_keys_begun_serial(const struct treaty_at *at);
/* The session has no snapshot at this moment. */
void wait_keys_note_no_snapshot(struct treaty_at *at);
/* Each backend passes its notes on. */
void wait_keys_note(struct treaty_at *at, enum backend_note note);

/* Notes a text that is about to run, and sets at->names_keys. It may read the catalog. */
MUST_CHECK int wait_keys_admit(struct treaty_at *at,
			       const struct sql_script *script);
/* InnoDB may keep the row locks of a statement that is taken back, which would block their holder.
 * So a guarded transaction's write or locking read waits for its rows before it runs: the first one,
 * and if at_wait_is_watched() each. This replaces no check. After a conflict the local transaction has failed. */
MUST_CHECK int wait_keys_before_locking(const struct work *w);
/* False if a second run of the read could change something, or be noticed. */
bool wait_keys_may_repeat(const struct work *w);
/* Runs a read of tables by `run`, which must hold the result back; perhaps several times. */
MUST_CHECK int wait_keys_read(struct work *w, int (*run)(struct work *w));
/* backend.check_named_keys. After a failure the caller must take the write back. E_AGAIN, or a
 * holder in *conflict: it may then repeat it. */
MUST_CHECK int wait_keys_check_write(struct work *w, uint64_t began_us,
				     struct agent_conflict *conflict);

#endif
