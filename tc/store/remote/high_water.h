#ifndef TC_STORE_REMOTE_HIGH_WATER_H
#define TC_STORE_REMOTE_HIGH_WATER_H

/*
 * This node's high-water mark: the last batch of the remote store that it has seen, kept in
 * the file `seen`. Without it, a promoted replica that lacks the last batches would be
 * accepted, and the decisions in them forgotten.
 *
 * Rules
 * -----
 *  - The node that takes an epoch draws a random mark for it. That tells two epochs with
 *    the same number apart, of which one was lost.
 *  - The high-water mark only rises. Each change is written without an fsync: it survives a
 *    crash of the process, and after a power failure may lag, which rejects no store.
 *  - Thread-safe.
 */

#include "base/buf.h"

struct high_water;

struct high_water_batch {
	uint64_t epoch; /* 0: none yet */
	uint64_t mark;  /* of that epoch */
	uint64_t batch;
};

/* Opens or creates the file. E_IO, E_CORRUPT, E_NOMEM; *error has the text. */
MUST_CHECK int high_water_open(struct high_water **out, const struct mem *mem,
			       const char *path, struct buf *error);
/* Accepts NULL, as do the functions below. */
void high_water_close(struct high_water *s);

struct high_water_batch high_water_last(struct high_water *s);
/* Ignores a batch that is not later than the mark. E_IO: the file was not updated. */
int high_water_raise(struct high_water *s,
		     const struct high_water_batch *batch);
/* Resets the mark durably, after an accepted loss or a move of the store. E_IO. */
MUST_CHECK int high_water_reset(struct high_water *s);

#endif
