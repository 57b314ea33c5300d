#ifndef CAPTURE_NATIVE_STORE_H
#define CAPTURE_NATIVE_STORE_H

/*
 * Reads and writes capture's own tables, without SQL and without a check of privileges.
 *
 * A table opens only if it is as the install has made it, so its columns have the types
 * that the code expects. Every lock lasts until the local transaction ends.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

enum store_table {
	STORE_CHANGE,
	STORE_BRANCH,
	STORE_FORMER,
	STORE_FLOOR,
	STORE_UNCOVERED,
	STORE_RENAMING,
	STORE_SERVER,
	STORE_BYPASSED,
	STORE_OVERRULED,
	STORE_TABLES
};

enum store_index {
	CHANGE_BY_LOCK,
	CHANGE_BY_XID,     /* and local_xact */
	CHANGE_BY_TABLE,   /* table_key() and xact_key() */
	CHANGE_BY_KEY,     /* the hash of new_key, or else of old_key */
	CHANGE_BY_OLD_KEY, /* the hash of an old_key that has changed */
	CHANGE_BY_LAYOUT,  /* rel and layout, if it has an image */
	CHANGE_BY_TAG,     /* tag1 and local_xact; the other two follow */
	CHANGE_BY_TAG2,
	CHANGE_BY_TAG3,
	BRANCH_BY_XID,
	FLOOR_BY_SINCE,
	UNCOVERED_BY_TIME,
	BYPASSED_BY_XID,
	OVERRULED_BY_XID,
	STORE_INDEXES
};

/* The columns of treaty_at.change. */
enum {
	CHANGE_XID,
	CHANGE_XACT,
	CHANGE_TIME,
	CHANGE_REL,
	CHANGE_LOCK,
	CHANGE_OLD_KEY,
	CHANGE_NEW_KEY,
	CHANGE_OLD_IMAGE,
	CHANGE_NEW_IMAGE,
	CHANGE_PLACE,
	CHANGE_LAYOUT,
	CHANGE_TAG, /* three */
	CHANGE_COLUMNS = CHANGE_TAG + 3
};

void store_init(void);

/* NULL if the table is missing or unusual. store_close() takes NULL too. */
Relation store_open(enum store_table table, LOCKMODE mode);
void store_close(Relation table);

/* Inserts a row with its index entries. The table is open with RowExclusiveLock. */
void store_insert(enum store_table which, Relation table, const Datum *values,
		  const bool *nulls);

/* A copy of the first row that the snapshot shows, or NULL. */
HeapTuple store_first_row(Relation table, Snapshot snapshot);

/* An index scan. After search_next(), `values` and `nulls` are the row's. */
struct search {
	Relation table, index;
	IndexScanDesc scan;
	TupleTableSlot *slot;
	const Datum *values;
	const bool *nulls;
	ScanDirection direction;
};

/* False, with nothing to end, if the table or that index cannot be used. */
bool search_begin(struct search *s, enum store_index index, Snapshot snapshot,
		  int n_keys);

/* Starts over at the rows that equal these `n_keys` values. */
void search_equal(struct search *s, const Datum *values);

/* With two keys: the rows of a table or a tag, from this local transaction on. */
void search_from(struct search *s, int64 first_key, uint64 xact);

/* For CHANGE_BY_LAYOUT: the table's rows with a higher layout, or with a lower one. */
void search_beside(struct search *s, Oid rel, int64 layout, bool is_higher);

/* Without keys: the rows in the order of ORDER BY … DESC. */
void search_from_newest(struct search *s);

bool search_next(struct search *s);
TransactionId search_xmin(const struct search *s);
void search_end(struct search *s);

#pragma GCC visibility pop

#endif
