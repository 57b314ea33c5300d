#ifndef RM_AGENT_DB_MY_MY_STAMP_H
#define RM_AGENT_DB_MY_MY_STAMP_H

/*
 * Stamps: a kept query proves that no DDL has touched its tables since its first execution.
 *
 * MySQL prepares a statement again after DDL on one of its tables. That includes a trigger, a
 * foreign key that refers to the table, and a temporary table that hides it. From 8.0.22 on, a
 * user variable keeps the type that it had at the preparation. (In MySQL's manual: "Caching of
 * Prepared Statements and Stored Programs", and "User-Defined Variables".)
 *
 * So the query gets a variable as its first column. The variable is an integer only during the
 * query's first execution, and a string afterwards. While the column is an integer, the server has
 * not prepared the query again. A parameter would not do, because its type survives DDL.
 *
 * The variable's name is random, so no application assigns it. A reset of the session ends the
 * statement, and the stamp with it.
 *
 * A stamp also breaks without DDL: by FLUSH TABLES, ANALYZE TABLE, a full table cache, or another
 * parameter's new type. It says nothing about privileges, or about the columns of other tables.
 */

#include "rm-agent/db/db.h"

/* Once for each connection, tests that the server and the client library behave that way. A
 * failed query only postpones the test; the caller's next one meets the cause. */
void my_stamp_test_server(struct db *db);
/* Whether that test has passed. Never with a pooler, which may prepare a query anew unseen. */
bool my_can_stamp(struct db *db);

/* Adds the stamp to a kept query that begins with "SELECT ". False: it is unchanged. */
bool my_stamp_add(struct db *db, struct db_stmt *stmt, struct arena *arena);
/* Judges the result of its last execution. Returns the clock_us() since which the tables are
 * unchanged, or 0 if the stamp is broken. The result keeps its first column. */
uint64_t my_stamp_take(struct db *db, const struct db_stmt *stmt,
		       const struct db_result *result);

/* A stamped query that only takes a table's metadata lock: that of a write, or of a read.
 * False: no memory. */
bool my_stamp_query(struct db *db, struct bytes schema, struct bytes name,
		    bool writes, struct arena *arena, struct db_stmt *out);
/* Runs that query. If the server refuses it, as for a missing table or privilege, *since_us is
 * 0. Other codes as db_exec(). */
MUST_CHECK int my_stamp_table(struct db *db, struct bytes schema,
			      struct bytes name, bool writes,
			      struct arena *arena, uint64_t *since_us);

/* db_tables_changed(), except for the stamped queries. */
void my_forget_unstamped(struct db *db);

/* ---- for the driver ---- */

struct my_db;

/* Whether the statement has a stamp, and its next execution is the first. */
bool my_stamp_is_due(struct db *db, const struct db_stmt *stmt);
/* They go around an execution for which my_stamp_is_due(). */
MUST_CHECK int my_stamp_begin(struct my_db *m);
/* Keeps db_error(). */
void my_stamp_end(struct my_db *m, const struct db_stmt *stmt, bool executed);

#endif
