#ifndef TC_STORE_BATCH_H
#define TC_STORE_BATCH_H

/*
 * A batch: the changes of one or more steps of the core, encoded as one value. It is
 * the unit of atomicity and of fsync in both stores. README.md has the bytes.
 *
 *   batch_put(&b->bytes, &effect, line);          for each effect
 *   …
 *   struct reader r = reader_of(batch_body(b));
 *   while (batch_next(&r, &effect, &line))
 *           …                                     then reader_done(), or .failed
 *
 * FX_REPLY and FX_COMMAND are not encoded. Decoded effects borrow from the body.
 */

#include "base/buf.h"
#include "base/list.h"
#include "tc/core/core.h"

#define BATCH_HEADER                                                           \
	36 /* bytes in front of the body, for the journal to fill */

struct batch {
	struct list link; /* for its owner */
	uint64_t number;  /* consecutive within a store; stored as "turn" */
	uint64_t wall_ms;
	size_t records;   /* set by batch_encode() */
	struct buf bytes; /* the header, then the body */
};

/* Append the body to .bytes; `room` bytes of it are allocated in advance. NULL: out of
 * memory. */
struct batch *batch_new(const struct mem *mem, uint64_t number,
			uint64_t wall_ms, size_t room);
/* Accepts NULL. */
void batch_free(struct batch *b);
struct bytes batch_body(const struct batch *b);

/* The numbers that a store gives to history lines and audit entries. */
struct batch_sequences {
	uint64_t next_line, next_audit;
};

/* The sequences of a new epoch: above every number given before. */
struct batch_sequences batch_sequences_for(uint64_t epoch, uint64_t last_audit);

/* Encodes the effects as a new batch with the present time and no number. E_NOMEM;
 * E_LIMIT: a record is longer than `record_max`. */
MUST_CHECK int batch_encode(struct batch **out, const struct mem *mem,
			    struct batch_sequences *sequences,
			    const struct effect *effects, size_t n,
			    size_t record_max);

/* `line` is the sequence number of an FX_HISTORY; other effects have none. */
void batch_put(struct buf *body, const struct effect *fx, uint64_t line);
/* False at the end, and at a malformed record (which sets r->failed). */
bool batch_next(struct reader *r, struct effect *fx, uint64_t *line);

#endif
