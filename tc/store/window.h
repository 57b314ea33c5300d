#ifndef TC_STORE_WINDOW_H
#define TC_STORE_WINDOW_H

/*
 * A window: pending batches, which are in the log but not yet in the tables, and an index
 * of their net effect. A row that is put and deleted within one window leaves only the
 * deletion, and most rows are that short-lived.
 *
 * Rules
 * -----
 *  - Adding a batch only links it. window_index() decodes the batches added since its
 *    last call; call it before reading entries.
 *  - Entries are listed in the order of their first change. They borrow from the batches,
 *    and window_clear() frees both.
 *  - A window is not thread-safe, and must not be moved in memory.
 */

#include "base/arena.h"
#include "base/map.h"
#include "tc/store/batch.h"

struct line {
	struct line *next;
	struct bytes at; /* an encoded FX_HISTORY */
};

struct entry {
	struct list by_age;
	struct map_node by_key;
	/* STORY: the history lines of a transaction, and its archive record if it ended.
	 * KEY: a key row, which the deletion of its tombstone does not cancel. */
	enum { ENTRY_ROW, ENTRY_STORY, ENTRY_AUDIT, ENTRY_KEY } kind;
	enum row_table table; /* ROW */
	uint64_t id;      /* STORY: the transaction's number; KEY: the hash */
	uint64_t wall_ms; /* of the last change */
	bool gone;        /* ROW: deleted */
	struct bytes
		at; /* the last FX_PUT, FX_ARCHIVE or FX_AUDIT, encoded; or empty */
	/* STORY */
	struct line *first, *last;
	size_t n_lines;
	size_t ordinal; /* KEY: how many keys came before it in this window */
};

struct window {
	const struct mem *mem;
	struct list batches;
	struct list *indexed;      /* the last batch that is fully indexed */
	const uint8_t *indexed_to; /* within the next one; or NULL */
	size_t size;               /* of the batches, in bytes */
	uint64_t since_ms;         /* wall time of the first batch; 0: none */
	uint64_t last_batch;
	size_t n_keys; /* entries of kind KEY */
	struct arena arena;
	struct map by_key;
	struct list entries;
};

MUST_CHECK int window_init(struct window *w, const struct mem *mem);
/* Accepts a zeroed window. */
void window_fini(struct window *w);
void window_clear(struct window *w);

/* Takes ownership of the batch. */
void window_add(struct window *w, struct batch *b);
/* E_NOMEM: it may be called again. E_CORRUPT: a batch is malformed. */
MUST_CHECK int window_index(struct window *w);
/* The same for one batch. E_AGAIN: there may be more. */
MUST_CHECK int window_index_one(struct window *w);

/* NULL: the window has no such entry. */
struct entry *window_story(const struct window *w, uint64_t gtx);
struct entry *window_row(const struct window *w, enum row_table table,
			 uint64_t id);
/* The first key with this hash, or the one after `after`. */
const struct entry *window_key(const struct window *w, uint64_t hash,
			       const struct entry *after);
/* Decodes an entry's or a line's `at`. */
struct effect entry_effect(struct bytes at, uint64_t *line);

/* Passes each row that is not deleted to `each`, and stops at its first error. */
MUST_CHECK int window_each_row(const struct window *w,
			       int (*each)(void *ctx, const struct row *row),
			       void *ctx);
/* The highest id of an audit entry, but no less than `at_least`. */
uint64_t window_last_audit(const struct window *w, uint64_t at_least);

#endif
