#ifndef TC_STORE_SEGMENT_H
#define TC_STORE_SEGMENT_H

/*
 * The search index of the archive, for both stores. A segment describes up to 1,024
 * transactions in a few bytes each, and is one row of a table. README.md has the design and
 * the bytes.
 *
 * Rules
 * -----
 *  - The index yields candidates: every match, but also transactions that were pruned or
 *    that differ in case, and some twice. The archive's record decides (search.h).
 *  - Only the newest segment is ever rewritten, and only with more entries.
 *  - The index belongs to the checkpointer. Other threads read only .indexed_from.
 */

#include "base/arena.h"
#include "base/list.h"
#include "tc/core/core.h"
#include "tc/core/core_view.h"

#include <stdatomic.h>

#define SEGMENT_ENTRIES     1024
#define SEGMENT_BLOOM_BYTES 4096
/* How many of the transactions that the index lacks are added in one checkpoint. */
#define SEGMENT_BACKFILL 10000

struct segment {
	struct list link; /* in archive_index.unwritten */
	uint64_t id;
	uint64_t low, high; /* transaction numbers */
	uint64_t began_from_ms, began_to_ms;
	uint64_t ended_ms; /* the latest */
	struct bytes bloom, facts, names, keys;
};

/* ---- writing ---- */

/* The distinct values of a column within one segment. */
struct segment_dictionary {
	struct buf values;
	uint32_t n;
	uint32_t starts[SEGMENT_ENTRIES + 1];
	uint16_t slots[2 * SEGMENT_ENTRIES]; /* a value's position + 1 */
};

struct archive_index {
	/* The index has every transaction from this number on. */
	_Atomic uint64_t indexed_from;
	uint64_t last_id;      /* of the newest segment; 0: none */
	struct list unwritten; /* struct segment, for the back end to store */
	/* private */
	struct arena arena; /* of .unwritten */
	struct segment open;
	size_t n, n_flushed; /* its entries */
	uint64_t opened_ms, last_gtx, last_began_ms;
	uint8_t bloom[SEGMENT_BLOOM_BYTES];
	struct segment_dictionary shapes, names;
	struct buf entries, keys, name, key, shape, room;
};

/* It covers nothing until archive_index_resume(). */
void archive_index_init(struct archive_index *ix, const struct mem *mem);
void archive_index_fini(struct archive_index *ix);

/* What a load finds. The stamp of the newest segment says whether an older version has added
 * to the archive since. */
struct archive_index_state {
	uint64_t last_id, indexed_from;
	bool is_current, archive_is_empty;
};

void archive_index_resume(struct archive_index *ix,
			  const struct archive_index_state *state);

/* E_NOMEM drops all that was added since archive_index_written(); add that again. */
MUST_CHECK int archive_index_add(struct archive_index *ix,
				 const struct archive *a);
/* Completes .unwritten with the open segment, if that has changed. E_NOMEM as above. */
MUST_CHECK int archive_index_flush(struct archive_index *ix);
/* After a flush: the next entry begins a new segment. */
void archive_index_seal(struct archive_index *ix);
/* Empties .unwritten. */
void archive_index_written(struct archive_index *ix);

/* ---- searching ---- */

#define SEGMENT_TEXT_PROBES   6
#define SEGMENT_NUMBER_PROBES 3

/* Selects the segments whose ranges overlap these, and whose Bloom filter has either all of
 * the first SEGMENT_TEXT_PROBES bits or all of the others. Every value is below 2^63. */
struct segment_probe {
	uint64_t from, before; /* transaction numbers */
	uint64_t since_ms, until_ms;
	uint32_t bits[SEGMENT_TEXT_PROBES + SEGMENT_NUMBER_PROBES];
	bool needs_names, needs_keys; /* otherwise those columns may be empty */
};

bool segment_bloom_passes(struct bytes bloom, const struct segment_probe *p);

/* A number that ends in given digits leaves this remainder. A modulus of 0: none does. */
struct segment_digits {
	uint64_t modulus, remainder;
};

struct segment_scan {
	struct segment_probe probe; /* the caller sets its numbers */
	/* private */
	const struct gtx_filter *filter;
	struct gtx_filter folded;
	struct segment_digits digits, text_digits;
	uint64_t
		branch_after_ms; /* the filter's .branch was registered after this */
	struct bytes names[SEGMENT_ENTRIES], applications[SEGMENT_ENTRIES];
	uint8_t verdicts[SEGMENT_ENTRIES]; /* of the shapes */
};

/* Borrows the filter. It lives in the arena; NULL: out of memory. */
struct segment_scan *segment_scan_new(struct arena *arena,
				      const struct gtx_filter *filter);
/* Passes the number of each candidate to `each`. E_CORRUPT: the segment is malformed. */
MUST_CHECK int segment_scan(struct segment_scan *scan, const struct segment *s,
			    void (*each)(void *ctx, uint64_t gtx), void *ctx);

#endif
