#ifndef CAPTURE_NATIVE_STORE_H
#define CAPTURE_NATIVE_STORE_H

/*
 * Reads and writes capture's own tables through the heap and index APIs, without SQL.
 * That saves planning and the executor, but it also skips privileges, row-level security,
 * triggers and CHECK constraints. Each caller must make sure that its role may do what it
 * does.
 *
 * A table opens only if it has exactly the columns that the install gives it, so a Datum
 * from it has the type that the code expects. Otherwise the caller falls back to
 * PL/pgSQL. The locks on these tables last until the local transaction ends.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/*
 * Each is the table of that name in the schema treaty_at. store_insert() serves only the
 * first three.
 */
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

/*
 * The indexes that C searches. Loops rely on the order of the two by key, and of the
 * three by tag.
 */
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

/*
 * The columns of treaty_at.change, in the table's order. A row of that table is one of
 * three things:
 *
 *  - A change. It has an old image, a new image or both.
 *  - A further lock that a change holds, as for a unique value. It has no image.
 *  - A kept lock of a locking read. It has no image, and an empty old_key.
 */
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

/*
 * Opens and locks a table. NULL if it is missing, or differs from what the install
 * creates. store_close() accepts NULL too, and keeps the lock.
 */
Relation store_open(enum store_table table, LOCKMODE mode);
void store_close(Relation table);

/*
 * Inserts a row with its index entries. `table` is from store_open(which,
 * RowExclusiveLock), and both arrays have an element for each column.
 */
void store_insert(enum store_table which, Relation table, const Datum *values,
		  const bool *nulls);

/* A copy of the first row that the snapshot shows, or NULL. */
HeapTuple store_first_row(Relation table, Snapshot snapshot);

/*
 * An index scan of one of capture's tables. After search_next(), `values` and `nulls` are
 * the current row's columns, borrowed until the next call.
 */
struct search {
	Relation table, index;
	IndexScanDesc scan;
	TupleTableSlot *slot;
	const Datum *values;
	const bool *nulls;
	ScanDirection direction;
};

/*
 * Opens a scan by the index's first `n_keys` columns; one of the next four functions then
 * positions it. False if the table or the index cannot be used, and then search_end()
 * must not be called.
 */
bool search_begin(struct search *s, enum store_index index, Snapshot snapshot,
		  int n_keys);

/* Starts over at the rows whose keys equal these `n_keys` values. */
void search_equal(struct search *s, const Datum *values);

/*
 * For an index by table or by tag, with two keys: starts over at the rows of `first_key`
 * whose local transaction is `xact` or a later one.
 */
void search_from(struct search *s, int64 first_key, uint64 xact);

/*
 * For CHANGE_BY_LAYOUT: starts over at the table's rows with a higher layout, or with a
 * lower one.
 */
void search_beside(struct search *s, Oid rel, int64 layout, bool is_higher);

/* For a scan without keys: starts over at the highest key, as ORDER BY … DESC does. */
void search_from_newest(struct search *s);

bool search_next(struct search *s);

/* The transaction or subtransaction that has inserted the current row. */
TransactionId search_xmin(const struct search *s);

void search_end(struct search *s);

#pragma GCC visibility pop

#endif
