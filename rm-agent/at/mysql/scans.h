#ifndef RM_AGENT_AT_MYSQL_SCANS_H
#define RM_AGENT_AT_MYSQL_SCANS_H

/*
 * Extends wait_keys.h to the tables that a statement reads without naming a key.
 *
 * For each, the lock check has a scan (base/wire/marks.h) in place of keys. treatyd waits for the branches
 * that meet it, and tells when the last such one was undone. The argument of wait_keys.h carries
 * over, because a branch has its marks for as long as its keys: from before its local commit until
 * after its undo. A branch that registers after the check has not committed before the snapshot,
 * so only the present holders are waited for.
 *
 * A scan must meet every branch that has changed a row which the statement may have found or
 * missed. It has a group for each column that is narrowed to some values (text/equalities.h):
 *
 *  - by constants;
 *  - by equality with a column of a source, which is a table that is itself narrowed. A query gets
 *    that column's values. They are those of a committed state, because the same check covers the
 *    source.
 *
 * That query must see the source as the statement does. Under REPEATABLE READ it runs after the
 * statement, in its snapshot or under its locks. Otherwise it runs before and after, and misses only
 * a value that both came and went between the two.
 *
 * A column that only has bounds gets a range. A plain read also has a group for the changes that it
 * can notice: new and removed rows, and updates of the columns that it mentions.
 *
 * Without any of these, a scan meets each branch of the table. So do those for the tables that a
 * view, a function or a trigger reads. If these are not known, a scan meets each branch of the server.
 *
 * A coarse scan spares a query: it goes without a source, or replaces keys that need a lookup. It
 * still meets every change that matters, so if its check passes, the read is right. Otherwise the
 * read runs again with those queries, as the connection's reads of that table then do for a while.
 *
 * Failures set the connection's error.
 */

#include "rm-agent/at/read/table_scan.h"
#include "rm-agent/at/read/wait_keys.h"

/* The tables of one statement. */
struct scans {
	struct scanned_table *tables;
	size_t n;
	struct statement_check *check;
	struct mentions *mentions; /* of a plain read, from its first scan on */
	struct lock_keys *keys;    /* gets the scans */
	bool is_any;               /* it has got one */
	bool is_wide;              /* … that no column narrows */
	bool is_hidden; /* … for a function or a trigger, which may read the snapshot */
};

MUST_CHECK int scans_init(struct scans *s, struct work *w, size_t n_tables,
			  struct lock_keys *keys,
			  struct statement_check *check);

/* Notes w->target as the statement's `table`, whose equalities `e` has just found. With `is_named`,
 * keys cover its rows, and it can only be a source. */
MUST_CHECK int scans_note_table(struct scans *s, struct work *w,
				const struct sql_table *table,
				struct equalities *e, bool is_named);
/* Whether the table that was noted last gets a coarse scan in place of its keys. */
bool scans_skip_lookup(struct scans *s, const struct work *w);
/* Adds the scans of the noted tables. With `only_joins`, leaves out those without a source. */
MUST_CHECK int scans_add_noted(struct scans *s, struct work *w,
			       bool only_joins);
/* Whether a read needs scans_add_noted() also before it runs. */
bool scans_need_early_joins(const struct work *w);

/* Whether a write's target has a trigger that may read tables. */
bool scans_has_reading_trigger(const struct target *target);
MUST_CHECK int scans_add_calls(struct scans *s, struct work *w);
MUST_CHECK int scans_add_triggers(struct scans *s, struct work *w,
				  const struct table *table);

#endif
