#ifndef RM_AGENT_DB_MY_MY_H
#define RM_AGENT_DB_MY_MY_H

/*
 * MySQL and MariaDB: what the files of this driver share.
 *
 * Statements go through the binary protocol: the text protocol rounds FLOAT to
 * six digits.
 */

#include "myclient/myclient.h"
#include "rm-agent/db/driver.h"

struct my_db {
	struct db db;
	MYSQL *conn;
	struct charset results; /* of text that comes back */
	bool lost;              /* the client library does not tell */
	bool failed;            /* the server rolled the transaction back, which
				   server_status does not show after an error */
	bool ours;              /* the transaction was begun by db_begin() */
	bool rollback_on_timeout;
	bool no_blocks; /* BEGIN NOT ATOMIC … END is not known */
};

static inline struct my_db *my_of(struct db *db)
{
	return CONTAINER_OF(db, struct my_db, db);
}

/* ---- my_error.c ---- */

/* From an error of the connection or of one of its statements. */
int my_fail(struct my_db *m, unsigned native, const char *sqlstate,
	    const char *message);
/* Whether a failed COMMIT with this error has certainly not committed. */
bool my_surely_rolled_back(enum db_class class);
/* The classes for an error before there is a connection. */
int my_connect_failed(MYSQL *conn, struct db_error *error);

/* ---- my_param.c ---- */

/* What mysql_stmt_bind_param() wants, in the arena. Codes as db_exec(). */
MUST_CHECK int my_bind_params(struct my_db *m, const struct db_stmt *stmt,
			      struct arena *arena, MYSQL_BIND **out);

/* ---- my_exec.c ---- */

int my_exec(struct db *db, const struct db_stmt *stmt, struct arena *arena,
	    struct db_result *out);
/* Prepared, or the one that is kept; *kept: it must not be closed. */
MUST_CHECK int my_statement(struct my_db *m, const struct db_stmt *stmt,
			    struct arena *arena, MYSQL_STMT **out, bool *kept);
/* Begin to run a prepared one; the answer is read as well, unless that was
 * switched off. Then my_receive() reads it. */
MUST_CHECK int my_send(struct my_db *m, const struct db_stmt *stmt,
		       struct arena *arena, MYSQL_STMT *handle);
MUST_CHECK int my_receive(struct my_db *m, MYSQL_STMT *handle,
			  struct arena *arena, struct db_result *out);
/* A SELECT, which may run again. */
bool my_only_reads(const struct db_stmt *stmt);
/* Through the text protocol, no rows. */
int my_command(struct db *db, const char *sql);
void my_drop(struct db *db, struct kept_stmt *stmt);

/* ---- my_bulk.c ---- */

/* See driver.h. */
int my_exec_each(struct db *db, const struct db_stmt *stmt, size_t times,
		 struct arena *arena, uint64_t *affected);

/* ---- my_line.c: see driver.h ---- */

int my_exec_reads(struct db *db, const struct db_stmt *stmts, size_t n,
		  struct arena *arena, struct db_result *results, size_t *done);
int my_commit_after(struct db *db, const struct db_stmt *stmt,
		    struct arena *arena, size_t *failed, bool *ran);

/* ---- my.c ---- */

/* A COMMIT has failed, as db.error says: E_UNKNOWN, or rolled back. */
int my_not_committed(struct my_db *m);

#endif
