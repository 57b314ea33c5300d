#ifndef TC_STORE_BATCH_H
#define TC_STORE_BATCH_H

/*
 * What one batch changes, as one value: cheaper to make durable than a row for
 * each object, most of which are gone a moment later.
 *
 *   turn_put(&body, &effect, place);      for each effect
 *   …
 *   struct reader r = reader_of(body);
 *   while (turn_next(&r, &effect, &place))
 *           …                             .failed, or reader_done() if whole
 *
 * FX_REPLY and FX_COMMAND are not in it. Effects that are read borrow from the
 * body.
 *
 * Pure.
 */

#include "base/buf.h"
#include "tc/core/core.h"

/* `place`: an FX_HISTORY's among all lines; others have none. */
void turn_put(struct buf *body, const struct effect *fx, uint64_t place);

/* False at the end, and at what cannot be read (r->failed then). */
bool turn_next(struct reader *r, struct effect *fx, uint64_t *place);

#endif
