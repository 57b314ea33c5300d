#ifndef TC_CORE_SAGAS_SAGA_LOAD_H
#define TC_CORE_SAGAS_SAGA_LOAD_H

/*
 * Sagas at start and in the end, and their invariants.
 */

#include "tc/core/sagas/saga_run.h"

/* Rows, then all of it at EV_READY. */
MUST_CHECK int sagas_load(struct core *c, const struct row *row);
MUST_CHECK int sagas_ready(struct core *c);
MUST_CHECK int sagas_init(struct core *c);
void sagas_fini(struct core *c); /* after every transaction */
void sagas_sweep(struct core *c);
void sagas_check(const struct core *c);
void saga_check(const struct core *c, const struct gtx *g, size_t jobs[PLACES]);

#endif
