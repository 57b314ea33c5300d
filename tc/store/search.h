#ifndef TC_STORE_SEARCH_H
#define TC_STORE_SEARCH_H

/*
 * Runs a query with a filter against the tables of either store.
 *
 * For the archive it takes the highest candidates from the index (segment.h), reads their
 * records, and keeps those that pass. It reads the part of the archive that the index lacks
 * record by record. The audit log is small enough for the database to filter.
 */

#include "tc/store/query.h"
#include "tc/store/segment.h"

#define SEARCH_PAGE 1000 /* the most records that are read at once */

/* A search gives up after this many records that the index lacks, so that it does not hold up
 * the lookups behind it. An archive of version 0.2.0 has fewer by default. */
#define SEARCH_UNINDEXED_MAX 110000

struct segment_head {
	uint64_t id, high;
};

/* A back end's SQL. Records are appended to `out` as in a batch, without their long texts.
 * The caller checks buf_error(). Any error ends the search, and is its result. */
struct search_tables {
	/* Appends a struct segment_head for up to `limit` segments, highest first. */
	int (*list_segments)(struct search_tables *t,
			     const struct segment_probe *probe, size_t limit,
			     struct buf *out);
	/* Passes those that still exist to `each`, in any order, until that fails. */
	int (*read_segments)(struct search_tables *t,
			     const struct segment_probe *probe,
			     const uint64_t *ids, size_t n,
			     int (*each)(void *ctx, const struct segment *),
			     void *ctx);
	/* The numbers descend; the records may come in any order. */
	int (*read_archived)(struct search_tables *t, const uint64_t *numbers,
			     size_t n, struct buf *out);
	/* Highest first. */
	int (*page_archived)(struct search_tables *t, uint64_t before,
			     size_t limit, struct buf *out);
	/* The same; both times are set. It may include entries that fail the filter. */
	int (*page_audits)(struct search_tables *t,
			   const struct audit_filter *filter, struct buf *out);
	int (*reach)(struct search_tables *t, struct store_reach *out);
	const struct archive_index *index;
};

/* Appends the records for query_merge() to `out`. E_NOMEM; E_CORRUPT: a segment is
 * malformed; E_LIMIT: the index lacks too many. */
MUST_CHECK int search_run(struct search_tables *t, const struct store_query *q,
			  struct buf *out);

/* The text for those two errors, which ends in the name of the index's table; else NULL. */
const char *search_error_text(int rc);

/* Those records as rows. */
struct search_rows {
	struct query_rows base;
	struct reader records;
};

struct search_rows search_rows_of(struct bytes records);

#endif
