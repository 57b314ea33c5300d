#ifndef TC_CORE_HOLD_H
#define TC_CORE_HOLD_H

/*
 * The hold: the state of a coordinator whose store was restored to an earlier time. Before
 * the restore it went on and told clients and participants things that the store no longer
 * knows, so it decides nothing by itself until an operator releases the hold.
 *
 * Rules
 * -----
 *  - Every loaded transaction that is undecided, and every saga, is *in doubt*. It has no
 *    timer, check-back, saga call or engine command. Only an operator can change it.
 *  - Nothing begins and no row counts as free, because lost transactions may hold global
 *    locks and business keys. Clients get E_CLOSED, which they retry.
 *  - Phase two of a decided transaction runs: a decision never changes, and repeating its
 *    commands is harmless.
 *  - An operator's commit of a saga ends it as Committed without a call. Its other moves are
 *    stored, and their calls leave after the release.
 *  - All earlier numbers become a gap (parts/ids.h), for good. Any of them may belong to a
 *    transaction that got its first branch, and so its first row, after the backup.
 *  - The hold is a row. The release deletes it and stores its own time, so that a request
 *    for a hold (core_start.hold_wall_ms) takes effect only once.
 */

#include "tc/core/model.h"

#define HOLD_SENTENCES_MAX 4

/* Takes the row META_HOLD or META_RELEASED. OK, E_CORRUPT or E_VERSION. */
MUST_CHECK int hold_load(struct core *c, const struct row *row);
/* At EV_READY, after the numbers are set up and before transactions resume. */
void hold_start(struct core *c, const struct core_start *start);
/* Stages the row META_HOLD, forced. */
void hold_put_row(struct core *c);

/* Starts what a loaded, undecided transaction waits for: its timeout or its inquiry. */
void gtx_await_decision(struct core *c, struct gtx *g);

/* While the core is held: must this request wait for the release? */
bool hold_defers(const struct core *c, const struct request *rq);
/* One unit each: OK or E_NOMEM. */
MUST_CHECK int hold_refuse(struct core *c, const struct request *rq);
MUST_CHECK int handle_end_hold(struct core *c, const struct request *rq);

/* What a release would do now, for people, in the step's arena. Returns how many. */
size_t hold_consequences(struct core *c, struct bytes out[HOLD_SENTENCES_MAX]);

#endif
