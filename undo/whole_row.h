#ifndef UNDO_WHOLE_ROW_H
#define UNDO_WHOLE_ROW_H

/*
 * Identifies the rows of a table without a key by all their values.
 *
 * Such a table is a multiset: equal rows ("copies") are interchangeable, and only their
 * number matters. Equal means row_equal(), so 'a' differs from 'A' in any collation, 1.0
 * differs from 1.00, NULL equals NULL, and no type needs an equality operator.
 *
 * If a row is in an item's before image, both images hold all its copies. Of any other
 * row, the after image holds only the copies that the statement added. Pure.
 */

#include "base/map.h"
#include "undo/image.h"

struct row_count {
	struct map_node node;
	const struct row *row;
	size_t before, after;
};

/* The distinct rows of two images. It lives in an arena and borrows the rows. */
struct row_counts {
	struct map map;
	const struct table *table;
	struct row_count *list; /* in order of appearance */
	size_t n;
};

/* `after` may be NULL. OK or E_NOMEM. */
MUST_CHECK int row_counts_init(struct row_counts *c, struct arena *arena,
			       const struct image *before,
			       const struct image *after);
/* NULL if neither image has the row. */
struct row_count *row_counts_find(const struct row_counts *c,
				  const struct row *row);

/*
 * Appends a condition that is true for every copy of the image's rows, and never NULL.
 * It may also be true for similar rows, so a caller compares or counts what it finds.
 * The server needs one pass for all rows. `ignored` flags columns that may have any
 * value, or is NULL. `qualifier` is SQL, and may be empty.
 */
void whole_row_put_match(struct buf *out, const struct image *rows,
			 const bool *ignored, struct bytes qualifier);

#endif
