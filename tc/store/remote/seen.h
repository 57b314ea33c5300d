#ifndef TC_STORE_REMOTE_SEEN_H
#define TC_STORE_REMOTE_SEEN_H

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

struct seen;

struct seen_batch {
	uint64_t epoch; /* 0: none yet */
	uint64_t mark;  /* of that epoch */
	uint64_t batch;
};

/* Opens or creates the file. E_IO, E_CORRUPT, E_NOMEM; *error has the text. */
MUST_CHECK int seen_open(struct seen **out, const struct mem *mem,
			 const char *path, struct buf *error);
/* Accepts NULL, as do the functions below. */
void seen_close(struct seen *s);

struct seen_batch seen_last(struct seen *s);
/* Ignores a batch that is not later than the mark. E_IO: the file was not updated. */
int seen_raise(struct seen *s, const struct seen_batch *batch);
/* Resets the mark durably, after an accepted loss or a move of the store. E_IO. */
MUST_CHECK int seen_forget(struct seen *s);

#endif
