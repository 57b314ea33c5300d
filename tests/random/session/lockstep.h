#ifndef TESTS_RANDOM_SESSION_LOCKSTEP_H
#define TESTS_RANDOM_SESSION_LOCKSTEP_H

/*
 * Runs each step of a script through Treaty and then on the twin, and stops at the
 * first difference.
 *
 *  - Answers must be equal, including the order of rows under ORDER BY. So must the
 *    tables after each global transaction. The twin rolls back by restoring a copy.
 *  - A refusal is accepted only if the grammar allows it, if a migration has given the
 *    statement a hidden write, or if the schema changed during the local transaction.
 *  - A conflict needs a rival's global lock. A migration may also fail one local
 *    transaction with 40001: the open one, or on PostgreSQL a later one.
 *  - After either, both sides roll back locally and reset their session state.
 *  - A locking read never returns the rival's undecided value, nor does a write copy it.
 *  - A write behind a strict proxy never keeps the rival from rolling back.
 *
 * Under capture, only what captured_refusal() lists may be refused, and hidden writes must
 * equal the twin's. A migration excuses nothing, but may itself fail on undecided rows.
 * Locking reads do not wait, and a writer without an xid must respect the rival's locks.
 *
 * Connections stay open from case to case, except after a migration or a failure.
 */

#include "tests/random/play.h"
#include "tests/random/session/script.h"

/* *why (emptied) gets the difference. A failing script loses the steps after it. */
enum play_result lockstep_play(struct play *p, enum dialect dialect,
			       struct script *s, struct buf *why);
/* Drops the steps that the script does not need to fail with this result. */
void lockstep_reduce(struct play *p, enum dialect dialect, struct script *s,
		     enum play_result result);

#endif
