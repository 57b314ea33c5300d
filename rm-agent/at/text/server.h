#ifndef RM_AGENT_AT_TEXT_SERVER_H
#define RM_AGENT_AT_TEXT_SERVER_H

/*
 * What differs between PostgreSQL, MySQL or MariaDB, and SQLite, as data: how each server
 * behaves, and how it spells a clause. Operations that differ are in session/backend.h.
 *
 * Pure.
 */

#include "base/dialect.h"
#include "sqlparse/sql.h"

struct server_facts {
	enum sql_dialect parser;

	bool error_fails_transaction; /* then the server itself refuses all but a rollback */
	bool settings_roll_back; /* with the transaction or savepoint that made them */
	bool begin_commits;    /* the transaction that is open */
	bool savepoint_begins; /* a transaction, and its RELEASE commits */
	bool idle_savepoints; /* without autocommit they exist before a transaction is reported */
	bool interrupt_is_unclear; /* an interrupted statement may have taken effect */
	bool single_writer; /* a writer locks the whole database, and no row */
	bool gap_locks; /* from REPEATABLE READ on, a locking read keeps new rows out */
	bool snapshot_reads; /* a plain read misses changes, even in rows that it has locked */
	bool keeps_row_locks; /* after ROLLBACK TO */
	bool untyped_columns; /* each value has a type of its own */
	bool local_create_time; /* a restart or failover can change that of a table */

	/* Ends of a SELECT, which are empty without .snapshot_reads. */
	const char *all_rows; /* see MY_ALL_ROWS */
	const char *current;  /* reads the current rows, and locks them */
	const char *current_shared;
	const char *all_current; /* .all_rows and .current */
	/* As strong as the row locks of an UPDATE, and of a DELETE. */
	const char *update_lock, *delete_lock;
	bool locks_by_name; /* they take OF */

	const char *ordered_join;  /* starts at its left table */
	const char *no_rows;       /* a query */
	const char *any_value;     /* in VALUES, for any column */
	const char *begin_empty;   /* a transaction that is not meant for use */
	const char *upsert_clause; /* for messages */
	const char *usual_schema;  /* NULL: the database */
	const char *no_affinity;   /* an operator that takes it from a value */
	/* A function that tells apart values which compare equal, or NULL. */
	const char *exact;
};

extern const struct server_facts server_facts[];

#endif
