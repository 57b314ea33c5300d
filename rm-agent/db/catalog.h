#ifndef RM_AGENT_DB_CATALOG_H
#define RM_AGENT_DB_CATALOG_H

/*
 * What the database knows about a table: columns, key, and everything that
 * decides whether a change to it can be taken back.
 *
 * Rules
 * -----
 *  - Names are resolved as the connection would (search_path, current
 *    database, SQLite's temp before main before attached).
 *  - A table that exists is always described; whether it can be protected is
 *    a verdict with a reason for the developer, not an error.
 *  - Nothing is kept here. The description lives in the arena; whoever caches
 *    it runs the probe to notice that the schema changed.
 */

#include "rm-agent/db/db.h"

struct table;      /* undo/table.h */
struct value_rule; /* rm-agent/db/value_rule.h */

enum catalog_verdict {
	CATALOG_OK = 0,
	/* Triggers or cascading foreign keys may change rows that an image
	 * cannot see; a setting may turn the refusal into a warning. */
	CATALOG_HIDDEN_CHANGES = 1,
	CATALOG_REFUSED = 2, /* no key, not a table, not transactional, … */
};

/* What happens to a table's rows. */
enum catalog_event {
	ON_INSERT = 1,
	ON_UPDATE = 2,
	ON_DELETE = 4,
	/* Existing rows are locked by their key: SELECT … FOR UPDATE, and an
	 * INSERT with a conflict clause. */
	ON_LOCK = 8,
	ON_ALL = 15,
	ON_INSERT_UNDONE = 16, /* by a DELETE */
	ON_UPDATE_UNDONE = 32, /* by an UPDATE of the columns that changed */
	ON_DELETE_UNDONE = 64, /* by an INSERT of all columns */
	ON_WRITE = 127 & ~ON_LOCK, /* any write, and its undo */
};

/* The kinds of reasons; catalog_code_name() gives their released names. */
enum catalog_code {
	CATALOG_WHY_NOT_A_TABLE, /* a view; a foreign, virtual or system table */
	CATALOG_WHY_STORAGE, /* temporary, unlogged, versioned, no transactions */
	CATALOG_WHY_PARTITION,
	CATALOG_WHY_INHERITANCE,
	CATALOG_WHY_NO_KEY,
	CATALOG_WHY_COLUMN,    /* its values would not come back exactly */
	CATALOG_WHY_NOT_VALID, /* old rows may break a constraint */
	CATALOG_WHY_RULE,
	CATALOG_WHY_CONFLICT_CLAUSE, /* SQLite: in the table's definition */
	CATALOG_WHY_UNREADABLE,      /* this user may not read every column */
	CATALOG_WHY_RIGHTS,  /* this user cannot see triggers or foreign keys */
	CATALOG_WHY_TRIGGER, /* it may write */
	CATALOG_WHY_GUARD,   /* a trigger may reject the undo */
	CATALOG_WHY_FUNCTION, /* a default, check, index or policy may write */
	CATALOG_WHY_CASCADE,  /* ON DELETE CASCADE, SET NULL or SET DEFAULT */
	CATALOG_WHY_UPDATE_CASCADE, /* the same actions ON UPDATE */
	CATALOG_WHY_UNKNOWN, /* the server reports something that is not known here */
};

/* Whether a reason holds for every row, or is checked when the statement runs. */
enum catalog_check {
	CATALOG_ALWAYS,
	CATALOG_BEFORE, /* on the rows that it is about to change */
	CATALOG_AFTER,  /* on the rows that it has written */
};

/* One reason why some writes are not protected; see catalog_judge.h. */
struct catalog_reason {
	enum catalog_code code;
	enum catalog_verdict verdict;
	unsigned events; /* of enum catalog_event */
	/* One flag per column, or NULL. An UPDATE is affected only if it
	 * assigns one of them. With .by_default, any write is affected only if
	 * one of them gets its DEFAULT. */
	const bool *columns;
	bool by_default;
	/* Unless CATALOG_ALWAYS, it holds if .rows, a condition over unqualified
	 * columns, is true for a row; or else if one of the columns flagged in
	 * .fixed has changed. */
	enum catalog_check check;
	struct bytes rows;
	const bool *fixed;
	/* CATALOG_WHY_FUNCTION: the function, which the application may trust. */
	struct bytes function_schema, function;
	struct bytes what, remedy; /* sentences without capital and full stop */
};

/* How a column is spelled in SQL so that no setting of the session (time zone,
 * character set, sql_mode, DateStyle, …) changes the value. %C stands for the
 * column (qualified as need be), %P for a placeholder: see catalog_put_sql(). */
struct catalog_column {
	/* In a select list; its type is that of the table's column: hand it
	 * to db_exec() in db_stmt.as. Usually just "%C". */
	struct bytes read;
	/* A parameter in UTF-8 compared with or assigned to the column on a
	 * connection of the application. Usually just "%P". */
	struct bytes param;
	/* Key columns with .folds, and columns that a unique index or a foreign
	 * key is about: text that is the same for all values that the column
	 * takes as equal; else, or if the value itself serves, empty. SQLite:
	 * also an expression. */
	struct bytes lock;
	/* MySQL: SELECT * and an INSERT without a column list leave it out. */
	bool invisible;
	/* A trigger or ON UPDATE may change it in an UPDATE that does not assign it. */
	bool set_by_update;
	/* PostgreSQL: the value that triggers give it at an INSERT, as a scalar subquery.
	 * Between its two parts goes a select list with the given value of each column
	 * flagged in .inserted_from, which is NULL if there is no such prediction. */
	struct bytes inserted[2];
	const bool *inserted_from;
	uint32_t type_oid; /* PostgreSQL */
	size_t number; /* PostgreSQL: attnum, which counts dropped columns too */
	/* PostgreSQL, for a NOT NULL column without a default: the value that ADD COLUMN
	 * gave the existing rows, until the table is rewritten. Otherwise NULL. */
	struct value backfill;
};

/* What a foreign key does to the referencing rows. */
enum catalog_action {
	CATALOG_NO_ACTION,
	CATALOG_RESTRICT,
	CATALOG_CASCADE,
	CATALOG_SET_NULL,
	CATALOG_SET_DEFAULT,
};

/* A foreign key between this table and another one, or itself. One that is on a
 * partition, at either end, is listed as if it were on the partitioned table. */
struct catalog_link {
	bool refers; /* this table's own; else the other one refers to this */
	struct bytes schema, name;  /* the other table */
	const struct bytes *theirs; /* columns there, and their partners here */
	const size_t *ours;
	size_t n;
	/* What becomes of the rows that refer when the other one is deleted or
	 * gets another value: they are changed or deleted, too. */
	bool on_delete, on_update;
	/* MySQL and SQLite report the actions only where .refers is false. */
	enum catalog_action delete_action, update_action;
	struct bytes constraint; /* its name; SQLite: empty */
	/* Beside .theirs: whether ON DELETE SET NULL or SET DEFAULT sets the
	 * referencing column. PostgreSQL's column list may leave some out. */
	const bool *sets;
	/* The oid of the partition to which the key applies at each end; empty: it
	 * applies to the whole table. */
	struct bytes our_partition, their_partition;
	bool deferrable; /* only PostgreSQL reports it */
	/* Of this table's own: there may be rows that refer to nothing, and this
	 * user could see that. */
	bool unproven;
};

/* One over expressions, or over the beginning of columns. */
struct catalog_derived {
	struct bytes name;
	/* A text over the table's columns that is the same for all rows which the
	 * index takes as equal; NULL for those that it does not look at. */
	struct bytes sql;
};

/* A unique index beside the key, over whole columns. Those with a condition
 * count as if they had none. */
struct catalog_unique {
	const size_t *columns; /* places */
	size_t n;
};

struct catalog_table {
	const struct table *table; /* for CATALOG_REFUSED as much as is known */
	const struct catalog_column *columns; /* beside table->columns */
	size_t n_dropped; /* PostgreSQL: columns ever dropped from it */
	const struct catalog_reason *reasons;
	size_t n_reasons;
	enum catalog_verdict verdict; /* the worst of them */
	/* Verdicts for each kind of statement, by what it and its undo set
	 * off: a trigger on UPDATE says nothing about DELETE, but one on
	 * INSERT fires when a DELETE is undone. Each at most .verdict. */
	enum catalog_verdict on_insert, on_update, on_delete;
	enum catalog_verdict on_delete_kept; /* of one that is never undone */
	const struct catalog_unique *uniques;
	size_t n_uniques;
	const struct catalog_derived *derived;
	size_t n_derived;
	/* Value locks that .uniques and .links do not express. */
	const struct value_rule *rules;
	size_t n_rules;
	const struct catalog_link *links; /* as far as this user sees them */
	size_t n_links;
	bool unseen; /* others may refer to its key, and this user cannot tell */
	bool cascades; /* a row deleted here changes others that refer to it */
	/* PostgreSQL: NOT VALID checks as one condition over its columns. Rows
	 * that break it could not be written back. Empty: none. */
	struct bytes unproven;
	/* Triggers that only set columns of the row. Conditions over its columns
	 * that an old row must meet, so that an UPDATE or an INSERT would write
	 * it as it is; empty: none. */
	bool sets;
	struct bytes kept_by_update, kept_by_insert;
	bool refills; /* some columns are written again behind an INSERT */
	/* PostgreSQL: a trigger skips the rows that an UPDATE would not change. */
	bool skips_unchanged;
	/* No key, but rows can be identified by all their values: undo/whole_row.h. */
	bool keyless;
	/* A condition over a column, %C, that is true if UTF-8 would not restore its
	 * value; empty: never. See encoding.h. */
	struct bytes lossy;
	bool row_security; /* PostgreSQL: some users see some rows only */
	/* PostgreSQL: an INSERT cannot return system columns of it. */
	bool partitioned;
	bool primary;       /* MySQL: its key is the index PRIMARY */
	bool without_rowid; /* SQLite */
	bool triggers;      /* MySQL: it has some that this user sees */
	/* It ends with the session, so that nobody else could undo a change of
	 * it, nor need to. */
	bool temporary;
	const char *queue_sign; /* queue_words_sign() */
	bool has_bare_version;  /* see catalog_is_bare_version() */
	struct bytes why; /* every reason, "; " between; empty for CATALOG_OK */
	/* One statement with one text value that changes when the table's
	 * definition does. May ride in a pipeline with others. */
	struct bytes probe_sql;
	struct bytes probe; /* its value before the description was read */
	/*
	 * PostgreSQL, where it serves: a statement to keep prepared that takes a
	 * fifth of the probe's time. Its text is another one after each change of the
	 * table, and now and then without any. It says only that nothing has
	 * changed since an earlier transaction, so one that ends in "/t" (it is of
	 * this transaction) says nothing. Empty: use the probe.
	 */
	struct bytes glance_sql;
	/* PostgreSQL: the probe, and whether the transaction keeps one snapshot. */
	struct bytes check_sql;
	/* PostgreSQL: the probe for another session; $1 is the oid, which .probe
	 * has in front of its first slash. */
	struct bytes probe_by_oid_sql;
	/* PostgreSQL: a query for the user's privileges on which the description depends,
	 * with the same $1, and its value; empty if there are none. */
	struct bytes rights_sql, rights;
	/* PostgreSQL: the oid that search_path finds; empty if a schema was given. */
	struct bytes resolve_sql;
	/* MySQL, for another user's session: the start of .probe, which covers columns and
	 * keys, and the number of foreign key actions that refer to the table. */
	struct bytes current_sql;
	/* MySQL: the whole probe for such a session. It fails or gives no row unless that
	 * user sees all triggers, and no fewer foreign keys. */
	struct bytes witness_sql;
	/* MySQL, if InnoDB's list of foreign keys is visible, else empty. The first two are
	 * .probe_sql and .witness_sql without that list, and give the start of .probe. The third
	 * gives its rest, and a checksum of the whole list. */
	struct bytes head_sql, head_witness_sql, foreign_scan_sql;
};

/* Whether the column is named `version` or `version_id`, and may be a counter or data. */
bool catalog_is_bare_version(const struct catalog_table *t, size_t column);

/* PostgreSQL: a probe begins with this if a column was added after its snapshot. */
#define CATALOG_PROBE_OUTDATED "!"

/*
 * Describe a table. `schema` may be empty: then as the connection resolves
 * it. Names are as stored, unquoted and case-folded by the caller as its
 * dialect does.
 *
 * OK, E_NOTFOUND (no such table, view or other relation), E_NOMEM, or as
 * db_exec().
 */
MUST_CHECK int catalog_load(struct db *db, struct bytes schema,
			    struct bytes name, struct arena *arena,
			    struct catalog_table *out);

/* The same, for phase two: only .table, .uniques, .links and .cascades are complete,
 * and no column is marked as set by a trigger. In a transaction it waits for running
 * DDL, and the description stays true until the transaction ends. */
MUST_CHECK int catalog_load_shape(struct db *db, struct bytes schema,
				  struct bytes name, struct arena *arena,
				  struct catalog_table *out);

/* Readies the connection for a description that another one has loaded. Codes as db_exec(). */
MUST_CHECK int catalog_adopt(struct db *db, const struct catalog_table *t);

/* True in *same if the definition is as it was. Codes as db_exec(). */
MUST_CHECK int catalog_unchanged(struct db *db, const struct catalog_table *t,
				 struct arena *arena, bool *same);

struct catalog_name {
	struct bytes schema, name;
};

/* The application's tables, sorted by name: no views, partitions, system tables
 * or tables of extensions. MySQL: those of the current database, or of all if
 * there is none. Codes as db_exec(). */
MUST_CHECK int catalog_list(struct db *db, struct arena *arena,
			    const struct catalog_name **out, size_t *n);

struct buf;
/* Append a spelling with its %C and %P filled in, both quoted already. */
void catalog_put_sql(struct buf *out, struct bytes spelling,
		     struct bytes column, struct bytes param);

#endif
