#ifndef TC_STORE_WINDOW_H
#define TC_STORE_WINDOW_H

/*
 * Batches that no table has yet, and what is left of them when they are taken
 * together: a row that comes and goes within them is one deletion, and most do.
 *
 * Rules
 * -----
 *  - Taking in a batch costs next to nothing; window_look() reads those that
 *    came since the last look, and whoever wants to see an entry calls it first.
 *  - Entries stand in the order in which they first came. They borrow from the
 *    batches and are gone with window_clear().
 *  - One owner at a time. The window must not move.
 */

#include "base/arena.h"
#include "base/list.h"
#include "base/map.h"
#include "tc/store/batch.h"

struct line {
	struct line *next;
	struct bytes at; /* an FX_HISTORY, as batch.h has it */
};

struct entry {
	struct list by_age;
	struct map_node by_key;
	enum { ENTRY_ROW, ENTRY_STORY, ENTRY_AUDIT } kind;
	enum row_table table; /* ROW */
	uint64_t id;          /* the row's; STORY: the transaction's number */
	uint64_t wall_ms;     /* of the last change */
	bool gone;            /* ROW: deleted */
	struct bytes at; /* the last FX_PUT, FX_ARCHIVE or FX_AUDIT, if any */
	/* STORY */
	struct line *first, *last;
	size_t n_lines;
};

struct window {
	const struct mem *mem;
	struct list batches;      /* frames */
	struct list *looked;      /* the last one that the entries know whole */
	const uint8_t *looked_at; /* of the next one: up to there; or NULL */
	size_t size;              /* of the batches, bytes */
	uint64_t since_ms;        /* when the first one came; 0: none */
	uint64_t last_batch;
	struct arena arena;
	struct map by_key;
	struct list entries;
};

MUST_CHECK int window_init(struct window *w, const struct mem *mem);
/* Fine on a zeroed one. */
void window_fini(struct window *w);
void window_clear(struct window *w);

/* Take the frame over. */
void window_add(struct window *w, struct batch *f);
/* E_NOMEM: look again; E_CORRUPT: a batch is not one. */
MUST_CHECK int window_look(struct window *w);
/* The same for one batch; E_AGAIN: there may be more. */
MUST_CHECK int window_look_once(struct window *w);

/* Each after a look; NULL: it has none. */
struct entry *window_story(const struct window *w, uint64_t gtx);
struct entry *window_row(const struct window *w, enum row_table table,
			 uint64_t id);
/* What stands at `at`. */
struct effect entry_effect(struct bytes at, uint64_t *line);

#endif
