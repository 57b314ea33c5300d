#ifndef UNDO_COMPENSATE_H
#define UNDO_COMPENSATE_H

/*
 * Undoing a branch: which rows to read, whether that may be undone, and the
 * SQL that does it. The caller runs the SQL, all of it in one local
 * transaction together with the deletion of the branch's undo_log rows.
 *
 *   plan_new(&p, arena, record, now, &why)
 *   while (plan_next_read(p, 500, &s) == OK)
 *           run s; plan_row(p, values) for each row; plan_read_done(p)
 *   while (plan_next_look(p, referrer, 500, &at, &s) == OK)    for each one
 *           run s; plan_refers(p, referrer, values) for each row
 *   plan_resolve(p, json, &why)                        only with an operator
 *   plan_check(p, &difference)                 E_DIRTY: write nothing
 *   while (plan_next_write(p, 500, &s) == OK)
 *           run s; roll back unless it affected s.rows rows
 *
 * What is compared with what
 * --------------------------
 * A row may be touched by several items. Of its touches t1 … tk (in the order
 * of execution, each with a before and an after) only two states can be in the
 * database if nobody interfered, because the undo is one local transaction:
 *
 *   now = after(tk)    nothing is undone yet: undo it
 *   now = before(t1)   an inserted row is gone, or a deleted one back: leave it alone
 *   anything else      dirty
 *
 * An updated row that equals before(t1) is dirty too. The undo deletes its record, so
 * it cannot have done that; another write may have cancelled the branch's by chance.
 * See plan_accept_restored().
 *
 * "No such row" is a state like any other. Between them the record must
 * agree with itself: after(ti) = before(ti+1). Where it does not, something
 * the images could not see wrote the row inside of the branch; dirty, too. When
 * before(t1) = after(tk) but now differs, nothing is left to restore and the
 * row is left alone.
 *
 * A row that the undo deletes may be referred to by rows that others wrote since.
 * The database would delete or change them, too, or refuse. So they are looked
 * for before, while the row is locked, and make it dirty.
 *
 * Then the items are undone one by one from the last to the first, so that
 * each statement of ours meets the state which its item left, and foreign and
 * unique keys hold on the way back as they did on the way there. Inside of an
 * item: first rows that were inserted are deleted, then updated ones restored,
 * then deleted ones inserted; each group from the last row to the first. Rows
 * that an item left as they were cost nothing.
 *
 * Rows that one statement moved past each other's unique values (pos = pos + 1)
 * are undone in the reverse order of the image. If that order was not the
 * statement's, the database refuses a write and nothing is undone; plan_order()
 * finds the right one for another try. PostgreSQL: SET CONSTRAINTS ALL DEFERRED
 * spares deferrable keys from that.
 *
 * Everything is checked before the first write is handed out.
 *
 * Triggers that set columns of the row fire again. A stamped column is written
 * back like any other, but may be another time or number by then; it counts as
 * equal in the comparison with `now`, so that branches can be undone one after the
 * other. Columns that an INSERT overwrites are written by an UPDATE behind it, and so
 * are times that a trigger sets only at some UPDATEs, if the undo's was one of them.
 * Such a time that another program has set since the branch is kept.
 *
 * Tables may have changed since. A new column is fine: it is not compared, an
 * inserted row gets its default. A column that is gone or has another type,
 * a column that can no longer be written, another key, a table that is gone or
 * renamed: E_UNSUPPORTED with what to do. The caller may adapt the record to such
 * changes first.
 *
 * Pure. A plan lives in its arena and borrows the record and the tables.
 */

#include "undo/record.h"

struct plan;

struct statement {
	struct bytes sql;           /* with a NUL behind it */
	const struct value *params; /* $1 … or the ?s from left to right */
	size_t n_params;
	size_t rows;  /* a write: it must match exactly so many rows (MySQL:
			 CLIENT_FOUND_ROWS); a read: at most so many */
	size_t times; /* a write: run it so often, each time with the next
			 n_params, for .rows altogether */
	/* A write that may find rows already right. It can match fewer than .rows,
	 * because a trigger may skip an UPDATE that changes nothing. */
	bool corrects;
	/* A DELETE from a table without a key. One of several rows may match too many;
 * then roll back, and write row by row. */
	bool by_values;
	/* The table, if it writes values that an operator has typed, or a row of which the operator
	 * gave only some columns. The database must check it strictly. */
	const struct table *typed;
};

/*
 * now[i] is the present description of record->tables[i], NULL if there is no
 * such table any more. E_UNSUPPORTED: see above, *why says it. E_NOMEM.
 */
MUST_CHECK int plan_new(struct plan **out, struct arena *arena,
			const struct record *record,
			const struct table *const *now, struct buf *why);

/* How many rows there are to read, and how many tables. */
size_t plan_rows(const struct plan *p);

/*
 * The next read: up to `keys` rows of one table by key, locked (FOR UPDATE)
 * where the dialect can; SQLite must be in a transaction begun IMMEDIATE. Fewer
 * if the database's limit on parameters wants it. The result's columns
 * are those of the record's snapshot of the table, *table, in its order;
 * their classes say what to call values that a driver cannot tell.
 * E_NOTFOUND: that was all. E_NOMEM. E_STATE: the last read is not done.
 */
MUST_CHECK int plan_next_read(struct plan *p, size_t keys,
			      struct statement *out,
			      const struct table **table);
/* One row of the result of the last read; copied. E_NOMEM. E_INVALID: the same
 * row came twice. */
MUST_CHECK int plan_row(struct plan *p, const struct value *values);
/* The result of the last read is complete: what did not come is absent. */
void plan_read_done(struct plan *p);

/* In place of all reads, for a database that has compared the rows itself: call it for each row
 * of the record. `key` is any row with its key, and `now` is borrowed. `interleaved`: an outside
 * write lies between the row's two images. */
void plan_take_verdict(struct plan *p, size_t table, const struct row *key,
		       const struct row *now, bool dirty, bool interleaved);
/* In place of all writes, after plan_check(): what that row shall be, or NULL for no row.
 * Columns that an operator left out of a new row are as the branch knew them. E_NOMEM. */
MUST_CHECK int plan_target(struct plan *p, size_t table, const struct row *key,
			   const struct row **out);

/* A foreign key by which rows of some table refer to one of the record's. */
struct referrer {
	size_t to; /* place of the table referred to in record->tables */
	struct bytes schema, name;        /* the table that refers */
	const struct bytes *from_columns; /* there, and what they refer to */
	const struct bytes *to_columns;
	size_t n;
	/* A DELETE of what is referred to changes or deletes the rows that
	 * refer; else the database refuses it. */
	bool changes;
	/* PostgreSQL: oids of the partitions that it applies to; empty: all. */
	struct bytes from_partition, to_partition;
};

/*
 * The next question who refers to rows that the undo deletes, up to `keys` of
 * them; *at is 0 at first. After the last read and before plan_resolve(). Each
 * row of the answer goes to plan_refers(); types[0..*n_types) say what to call
 * its values. E_NOTFOUND: that was all. E_NOMEM. E_STATE.
 */
MUST_CHECK int plan_next_look(struct plan *p, const struct referrer *r,
			      size_t keys, size_t *at, struct statement *out,
			      const enum value_type **types, size_t *n_types);
/* A row that refers: if the undo does not take care of it by itself, the one
 * referred to is dirty. E_NOMEM. */
MUST_CHECK int plan_refers(struct plan *p, const struct referrer *r,
			   const struct value *values);

/*
 * An operator's decision about dirty rows, as JSON:
 *
 *   {"choice":"undo"}                          for all dirty rows
 *   {"choice":"undo","seen":"5c…"}             only if none has changed again
 *   {"choice":"keep",
 *    "rows":[{"table":"public.account","key":{"id":"1"},"choice":"values",
 *             "seen":"9f…","values":{"balance":"10.00","note":null}},
 *            {"table":"public.log","key":{"id":"7"},"choice":"undo"}]}
 *
 * undo    restore the state before the branch, whatever is there now: first
 *         the row is put back to what the branch left, then all is undone
 * keep    leave the row as it is
 * values  write these columns (others stay; a row that is absent is inserted
 *         with them); "values":null deletes the row
 *
 * With "recompute":true, the "values" are those of "back". If the row has changed since, and
 * after plan_allow_recompute(), the same columns are computed from the row as it is now.
 *
 * Values are written as the difference shows them; one that typed_judge() refuses is
 * E_INVALID. "seen" is the fingerprint in
 * the difference; if given and the row looks different by now, the row stays
 * dirty. Rows that are not dirty are not touched by any of this; a current choice
 * that the undo would override is E_INVALID. A row named here
 * that the branch never touched is E_INVALID, as is anything malformed;
 * *why says what. After the last read and before plan_check() says OK, else
 * E_STATE. E_NOMEM. A failed call changes nothing.
 */
MUST_CHECK int plan_resolve(struct plan *p, struct bytes json, struct buf *why);

/* Before plan_resolve(). Only for a decision that no operator has seen fail: one who has may
 * have reverted the change by hand. */
void plan_allow_recompute(struct plan *p);

/* After plan_resolve(), when an operator has seen the difference `report` and retried. Keeps
 * the dirty rows that it covers and that have their before image again. E_NOMEM. */
MUST_CHECK int plan_accept_restored(struct plan *p, struct bytes report);

/*
 * Before the first read: the setting undo_columns could name this table. If it is `listed`, a
 * row that the branch only updated is compared and restored only in the columns that the branch
 * changed. Otherwise the difference says where that would have helped.
 */
void plan_offer_columns(struct plan *p, size_t table, bool listed);

/* One row's values of a version: before the branch, as its last UPDATE left it, and now. */
struct plan_version {
	struct value before, after, now;
};

/* May replace *value, which starts as the restored one. OK or E_NOMEM. */
typedef int plan_advance_fn(void *ctx, const struct plan_version *row,
			    struct value *value);

/*
 * Before the first read: this column is a version, such as a counter for optimistic locking. It
 * is not compared, and `choose` gives it its value in the undo of an UPDATE. If it were restored,
 * the next writer would reuse the number under which others have read the undone values. E_NOMEM.
 */
MUST_CHECK int plan_advance(struct plan *p, size_t table, size_t column,
			    plan_advance_fn *choose, void *ctx);

/* Whether plan_offer_columns() has spared this row from being dirty. */
bool plan_is_rebased(const struct plan *p, size_t table, const struct row *key);

/* Before the first read: no row of this table is undone without an operator's decision.
 * `reason` is borrowed, and escaped for JSON. */
void plan_doubt_table(struct plan *p, size_t table, const char *reason);

/* After plan_check(): appends where the undo deviates from the record, for the history. Of what
 * a resolution writes it gives the numbers, and only the names of other columns. */
void plan_put_notes(const struct plan *p, struct buf *out);

/*
 * Whether it may be undone. Once all is read and until it says OK,
 * else E_STATE.
 *
 * OK       yes; plan_next_write() hands out statements
 * E_DIRTY  no; *difference (JSON, for operators) has gained
 *          {"dirty":n,"rows":[{…row_difference_members()…,"statement":"update",
 *          "seen":"9f…","reason":"…","back":{"balance":"137"}}, …]} with the
 *          first 100 of them, or as many as fit into the buffer's limit; with more,
 *          "unlisted" is a fingerprint of the others, and "seen" one of all. A first
 *          row that does not fit is listed without its columns.
 *          "back" are the values that take the branch's
 *          change back and keep that of whoever wrote the row since: to be
 *          given as "values". null: there are none, "back_why" says why
 * E_NOMEM
 */
MUST_CHECK int plan_check(struct plan *p, struct buf *difference);

/* That difference again, also after a resolution has decided its rows. Appends nothing if no
 * row was dirty. Returns the buffer's error. */
MUST_CHECK int plan_put_difference(const struct plan *p, struct buf *out);

/* Adds to a difference, unless it is empty: "dialect"; "read_at", unless `wall_ms` is 0;
 * "restored", with the "count" and the first "rows" that are undone in any case; and, if there
 * is room, "tables" with the columns of those with dirty rows. Returns the buffer's error. */
MUST_CHECK int plan_complete_report(const struct plan *p, struct buf *report,
				    uint64_t wall_ms);

/* A value that an operator has typed. */
struct typed_cell {
	const struct table *table;
	const struct column *column;
	struct value value;
	/* What the plan `reread` found in its place, and whether it found the row. */
	struct value stored;
	bool found;
};

/* After plan_check(): calls `each` for every typed value, until it returns an error. `reread` is
 * a plan that was made and read anew after the last write, or NULL. */
MUST_CHECK int plan_each_typed(const struct plan *p, const struct plan *reread,
			       int (*each)(void *ctx,
					   const struct typed_cell *),
			       void *ctx);

/* Whether every row is as it was before the branch, unless an operator has decided otherwise
 * in `undo`. For a plan that was made and read anew, behind the last write of `undo`. */
bool plan_is_undone(const struct plan *p, const struct plan *undo);

/* For such a plan: whether a column.conditional holds a time that a trigger has set
 * during `undo`, the plan that wrote the rows. */
bool plan_find_lost_time(const struct plan *p, const struct plan *undo,
			 const struct table **table, size_t *column);

/* MySQL: the key of this table of the record is the index PRIMARY. */
void plan_use_primary(struct plan *p, size_t table);

/* SQLite: VACUUM may have renumbered this table's rows. A row that looks restored may then
 * be another one, so it is dirty. */
void plan_distrust_rowids(struct plan *p, size_t table);

/* Before the first write: of what one statement did, undo the updates before what
 * it inserted. */
void plan_update_first(struct plan *p);

/* A unique index: places of its columns in the record's table. */
struct unique_key {
	const size_t *columns;
	size_t n;
};

/* Have rows that an item updated wait until nobody has their old value in one
 * of these indexes. All of a table at once, before the first write. E_NOMEM. */
MUST_CHECK int plan_order(struct plan *p, size_t table,
			  const struct unique_key *uniques, size_t n);
/* *cycle: rows of the images have exchanged unique values, so no order of UPDATEs can
 * restore them. E_NOMEM. */
MUST_CHECK int plan_find_cycle(const struct image *before,
			       const struct image *after,
			       const struct unique_key *uniques, size_t n,
			       struct arena *arena, bool *cycle);

/* A foreign key of the table to itself: places of its columns and of those that
 * they refer to. */
struct self_reference {
	const size_t *from, *to;
	size_t n;
};

/* Have deleted rows wait for those that they refer to. All as plan_order(). */
MUST_CHECK int plan_parents_first(struct plan *p, size_t table,
				  const struct self_reference *ref);

/* The next write, with up to `rows` rows of an item in one statement. Updates are
 * of one row each, in their order, but on PostgreSQL with `rows` above 1.
 * E_NOTFOUND: that was all. E_NOMEM: ask again. E_STATE: not checked. */
MUST_CHECK int plan_next_write(struct plan *p, size_t rows,
			       struct statement *out);

#endif
