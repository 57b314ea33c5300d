#ifndef RM_AGENT_DB_DRIVER_H
#define RM_AGENT_DB_DRIVER_H

/*
 * What each of the three drivers does for db.h, and what they share.
 *
 * Rules
 * -----
 *  - A driver's functions are only called when the connection is free: db.c
 *    has asked state() before, except for state(), forget() and close().
 *  - On failure they fill db->error through driver_fail() and return its err.
 */

#include "base/buf.h"
#include "rm-agent/db/charset.h"
#include "rm-agent/db/db.h"
#include "rm-agent/db/kept.h"
#include "rm-agent/db/number.h"

struct driver {
	enum dialect dialect;
	int (*exec)(struct db *db, const struct db_stmt *stmt,
		    struct arena *arena, struct db_result *out);
	/* NULL: one after the other */
	int (*exec_all)(struct db *db, const struct db_stmt *stmts, size_t n,
			struct arena *arena, struct db_result *results,
			size_t *done);
	/* db_exec_reads(); NULL: as exec_all. */
	int (*exec_reads)(struct db *db, const struct db_stmt *stmts, size_t n,
			  struct arena *arena, struct db_result *results,
			  size_t *done);
	/* db_exec_each() in one go. E_UNSUPPORTED: not with these parameters or
	 * this server, nothing is done. NULL: never. */
	int (*exec_each)(struct db *db, const struct db_stmt *stmt,
			 size_t times, struct arena *arena, uint64_t *affected);
	int (*command)(struct db *db, const char *sql);
	int (*commit)(struct db *db);
	/* db_commit_after() with one statement, in one go. *ran false: not here,
	 * nothing is done. NULL: never. */
	int (*commit_after)(struct db *db, const struct db_stmt *stmt,
			    struct arena *arena, size_t *failed, bool *ran);
	enum db_state (*state)(struct db *db);
	bool (*autocommit)(struct db *db);
	int (*identity)(struct db *db, struct buf *out);
	/* Read again what is kept of the session's settings. */
	int (*refresh)(struct db *db);
	/* Close one kept statement; never fails visibly. NULL: the driver
	 * notices by itself what is gone, and closes them all in close(). */
	void (*drop)(struct db *db, struct kept_stmt *stmt);
	int (*native)(struct db *db, const void *result, bool was_in_tx);
	bool (*unclear)(struct db *db); /* db_commit_is_unclear() */
	/* db_facts(), into a zeroed struct, and db_abort(). Both may be NULL. */
	void (*facts)(struct db *db, struct db_facts *out);
	void (*abort)(struct db *db);
	/* Free the struct; close the connection if it is owned. */
	void (*close)(struct db *db);
};

struct db {
	const struct driver *driver;
	const struct mem *mem;
	bool owned;
	bool mariadb;
	bool guards_commits; /* db_guard_commits() */
	bool stale; /* settings must be read again before the next statement */
	uint64_t lock_releases;
	uint64_t instance;     /* see instance_cached() */
	const char *host_list; /* of the alias that opened it, or NULL */
	db_catalog_reader *catalog_reader;
	void *catalog_ctx;
	struct kept kept;
	struct charset charset; /* of the session's SQL and text */
	struct db_error error;
	/* See alias.h. */
	bool (*is_current)(void *ctx, struct db *db);
	void *current_ctx;
	const _Atomic unsigned *epoch;
	unsigned opened_epoch;
	bool expired;
};

/* The parts all drivers begin with. E_NOMEM. */
MUST_CHECK int driver_init(struct db *db, const struct driver *driver,
			   const struct mem *mem);
void driver_fini(struct db *db);

/* Record a failure and return err. */
int driver_fail(struct db *db, int err, enum db_class class,
		const char *sqlstate, int native, const char *message);
int driver_nomem(struct db *db);
/* Fill an error that belongs to no connection yet. */
int error_set(struct db_error *e, int err, enum db_class class,
	      const char *sqlstate, int native, const char *message);

/* Room for a result of so many columns and rows. E_NOMEM. */
MUST_CHECK int driver_result(struct db_result *r, struct arena *arena,
			     size_t columns, size_t rows);

#define URL_ESCAPE_ADVICE                                                      \
	"write special characters in a password or a name as %XX: %25 for %, %40 for @, %2F for /"

/* Connect, see db_open(). `dsn` is what stands in db_open(). */
MUST_CHECK int pg_open(struct db **out, const struct mem *mem, const char *dsn,
		       bool for_app, struct db_error *error);
MUST_CHECK int my_open(struct db **out, const struct mem *mem, const char *dsn,
		       bool for_app, struct db_error *error);
MUST_CHECK int lite_open(struct db **out, const struct mem *mem,
			 const char *path, struct db_error *error);

#endif
