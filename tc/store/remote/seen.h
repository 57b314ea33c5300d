#ifndef TC_STORE_REMOTE_SEEN_H
#define TC_STORE_REMOTE_SEEN_H

/*
 * The last turn of a shared store that this node saw, in a file of its own. A
 * replica that was promoted without the last turns would otherwise be taken for
 * the whole truth, and what was promised in them forgotten.
 *
 * Rules
 * -----
 *  - Epochs have a mark, drawn at random by who takes them: two epochs with the
 *    same number, one of them lost, are not taken for each other.
 *  - It goes up only. The file is written at each step, without a sync: it
 *    survives the process, and after a loss of power may be a little behind,
 *    which refuses nothing.
 *  - Any thread.
 */

#include "base/buf.h"

struct seen;

struct seen_batch {
	uint64_t epoch; /* 0: none yet */
	uint64_t mark;  /* of that epoch */
	uint64_t batch;
};

/* Open or create the file. E_IO: *error; E_CORRUPT: it is no such file; E_NOMEM. */
MUST_CHECK int seen_open(struct seen **out, const struct mem *mem,
			 const char *path, struct buf *error);
/* NULL is fine, here and below. */
void seen_close(struct seen *s);

struct seen_batch seen_last(struct seen *s);
/* A later turn of the same epoch, or one of a later epoch; others are passed
 * over. E_IO: it is not in the file. */
int seen_raise(struct seen *s, const struct seen_batch *batch);
/* An operator accepted that it is lost. E_IO. */
MUST_CHECK int seen_forget(struct seen *s);

#endif
