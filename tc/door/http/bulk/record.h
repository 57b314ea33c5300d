#ifndef TC_DOOR_HTTP_BULK_RECORD_H
#define TC_DOOR_HTTP_BULK_RECORD_H

/*
 * The stored form of bulk jobs. They are rows of ROW_META, which version 0.2.0 skips.
 *
 *   id = BULK_ROWS + (job << BULK_PART_BITS) + part
 *
 * Part 0 is the job's head. Each later part is a chunk of up to BULK_CHUNK_MAX items, in
 * the order of their numbers. The head of job 0 holds only the last id that was given.
 * Bodies are tagged (base/tagged.h), with version 1. A chunk's items are one field:
 *
 *   item = number u64, revision u64, outcome u8, status + 1 (0: unknown) u8, -err u8,
 *          name bytes, detail bytes
 *
 * An optional second field has each item's business key as bytes, in the same order.
 */

#include "tc/door/http/bulk/action.h"

#define BULK_ROWS      (UINT64_C(1) << 61)
#define BULK_ROWS_END  (BULK_ROWS + (UINT64_C(1) << 60))
#define BULK_PART_BITS 24
#define BULK_CHUNK_MAX 256

/* Stored; never renumber. */
enum bulk_state {
	BULK_COUNTING,
	BULK_RUNNING,
	BULK_COMPLETED,
	BULK_CANCELLED,
};

struct bulk_head {
	uint64_t id;
	const struct bulk_action *action;
	struct bytes filter; /* a JSON object */
	uint64_t limit;      /* 0: none */
	uint64_t through;    /* the newest transaction at the job's creation */
	uint64_t total;      /* matches, including those beyond the limit */
	bool dry_run;
	enum bulk_state state;
	struct bytes actor, reason, cancelled_by;
	uint64_t created_wall_ms, ended_wall_ms;
};

struct bulk_items {
	bool dry_run; /* the results are those of a dry run */
	size_t n;
	struct bulk_item item[BULK_CHUNK_MAX];
};

/* Check buf_error() after a put. What a get returns borrows from the body; its errors are
 * E_CORRUPT and E_VERSION. */
void bulk_head_put(struct buf *out, const struct bulk_head *head);
MUST_CHECK int bulk_head_get(struct bulk_head *head, struct bytes body);
void bulk_items_put(struct buf *out, const struct bulk_items *items);
MUST_CHECK int bulk_items_get(struct bulk_items *items, struct bytes body);

#endif
