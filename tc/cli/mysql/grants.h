#ifndef TC_CLI_MYSQL_GRANTS_H
#define TC_CLI_MYSQL_GRANTS_H

/*
 * Reads from the grant tables of MySQL or MariaDB who may write the connection's default database.
 * That needs SELECT on the database `mysql`. Results live in the arena; codes as db_exec().
 */

#include "rm-agent/db/db.h"

/* The columns of grants.held, which has one row for each account, holder and privilege. */
enum {
	HELD_USER,
	HELD_HOST,
	HELD_FROM,   /* "login", "treaty" or, for another role, "role" */
	HELD_HOLDER, /* the name of that login or role */
	HELD_PRIVILEGE, /* SELECT, INSERT, UPDATE, DELETE, ALTER, or DROP for TRUNCATE */
	HELD_DATABASE, /* the grant's pattern, or "*" */
	HELD_TABLE,    /* may be empty */
	HELD_COLUMN,   /* likewise */
	HELD_SCOPE,    /* "wide" if it also covers other databases */
};

/* The columns of grants.accounts. MariaDB's roles are no accounts, and MySQL's are locked. */
enum {
	ACCOUNT_USER,
	ACCOUNT_HOST,
	ACCOUNT_STATE,         /* "open" or "locked" */
	ACCOUNT_SERVICE_ROLE,  /* its DB_SERVICE_ROLE, or empty */
	ACCOUNT_DEFAULT_ROLES, /* with commas; MariaDB has at most one */
};

struct grants {
	struct db_result accounts, held;
};

MUST_CHECK int grants_read(struct grants *out, struct db *db,
			   struct arena *arena);

static inline bool grants_cell_is(const struct db_result *r, size_t row,
				  size_t column, const char *text)
{
	return bytes_equal(db_value(r, row, column).data, bytes_of(text));
}

/* Whether a row of .held belongs to a row of .accounts. */
bool grants_belongs(const struct grants *g, size_t held, size_t account);

/* Appends "user@host, …" for the open accounts that can write without a service role, except
 * those of the user `except`, which may be NULL. */
void grants_put_writers(struct buf *out, const struct grants *g,
			const char *except);

/* Whether the server activates every role at each login, and so a service role too. */
MUST_CHECK int grants_activate_all_roles(struct db *db, struct arena *arena,
					 bool *out);

#endif
