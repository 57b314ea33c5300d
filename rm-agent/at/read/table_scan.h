#ifndef RM_AGENT_AT_READ_TABLE_SCAN_H
#define RM_AGENT_AT_READ_TABLE_SCAN_H

/*
 * The scan (base/wire/marks.h) for one table that a statement reads without naming a key. It meets
 * every branch that has changed a row which the statement may have found or missed.
 * mysql/scans.h has the argument, and also narrows a scan by joins.
 */

#include "rm-agent/at/image/work.h"
#include "rm-agent/at/text/equalities.h"
#include "rm-agent/at/text/mentions.h"

#define FILTERS_MAX       4
#define FILTER_VALUES_MAX 500

/* Each row that the statement uses has one of these values in the column. */
struct column_filter {
	size_t column;
	struct value *values;
	size_t n;
};

/* Likewise, it has an ordinal (session/row_marks.h) from .low to .high. */
struct column_range {
	size_t column;
	int64_t low, high;
};

struct scanned_table {
	const struct sql_table *reference;
	/* A copy, because a later description may replace the target. */
	const struct table *table;
	struct column_filter filters[FILTERS_MAX];
	size_t n_filters;
	struct column_range ranges[FILTERS_MAX];
	size_t n_ranges;
	/* If set, an update of other columns cannot change the statement's answer. */
	const struct mentions *mentions;
	/* The rest is for mysql/scans.h. */
	struct column_join joins[COLUMN_JOINS_MAX];
	size_t n_joins;
	bool is_named, is_view, has_source;
	bool skips_lookup; /* it is named, but its scan replaces its keys */
	bool is_source; /* then it gets no more filters, or its scan would miss rows of the query */
	const bool *
		is_indexed; /* for each column: an index is known to start with it */
};

/* The value of an equality. Without work.run, parameters are NULL. */
struct value table_scan_given_value(const struct work *w,
				    const struct equality *e);
/* PostgreSQL: replaces each array among the equalities by its elements, or omits it. */
MUST_CHECK int table_scan_split_arrays(struct work *w, struct equalities *e);

/* Keeps the filter if each of its values has a mark. */
bool table_scan_keep_filter(struct scanned_table *t, struct column_filter f);
/* Keeps one for each column that the equalities compare with constants, or else a range. */
MUST_CHECK int table_scan_filter_by_constants(struct scanned_table *t,
					      struct work *w,
					      const struct equalities *e);

/* Adds the scans for a table, with all that narrows them. OK or E_NOMEM, which sets no error. */
MUST_CHECK int table_scan_add(struct lock_keys *keys,
			      const struct scanned_table *t);

#endif
