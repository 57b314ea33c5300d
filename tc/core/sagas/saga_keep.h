#ifndef TC_CORE_SAGAS_SAGA_KEEP_H
#define TC_CORE_SAGAS_SAGA_KEEP_H

/*
 * What is kept of a run: in the store a row with its state, and one for each part
 * that was full; in memory the same bytes, and, of the runs that were busy
 * lately, what they mean.
 */

#include "tc/core/sagas/saga_run.h"

/* run->live is as it is stored. Errors as of saga_live_read(). */
MUST_CHECK int saga_wake(struct core *c, struct saga_run *run);
/* What it means is forgotten, and read again when it is needed. */
void saga_sleep(struct core *c, struct saga_run *run);

/* Of a move that is staged; `first` is the id of its first new part. */
MUST_CHECK int saga_parts_stage(struct core *c, const struct saga_run *run,
				uint64_t first, struct saga_move_staged *m);
void saga_parts_discard(struct core *c, struct saga_move_staged *m);
void saga_parts_commit(struct core *c, struct saga_run *run,
		       const struct saga_move_staged *m);
void saga_parts_free(struct core *c, struct saga_run *run);

/* Loading: a row that is a part, and, when all are there, those of a run. */
MUST_CHECK int saga_part_load(struct core *c, const struct row *row,
			      const struct saga_record *r);
MUST_CHECK int saga_parts_take(struct core *c, struct saga_run *run);
void saga_parts_fini(struct core *c); /* those that found no run */

/* Does it mean what is stored? */
void saga_keep_check(const struct core *c, const struct saga_run *run);

void row_put_saga(struct core *c, const struct gtx *g,
		  const struct saga_move_staged *m);
void row_put_saga_part(struct core *c, const struct gtx *g,
		       const struct saga_stored *part, bool forced);
/* And its parts. */
void row_delete_saga(struct core *c, const struct gtx *g);
void row_put_machine(struct core *c, const struct machine *m, bool forced);
void row_delete_machine(struct core *c, const struct machine *m, bool forced);

#endif
