#ifndef RM_AGENT_DB_MY_MY_H
#define RM_AGENT_DB_MY_MY_H

/*
 * MySQL and MariaDB: what the files of this driver share.
 *
 * Statements go through the binary protocol: the text protocol rounds FLOAT to
 * six digits.
 *
 * The driver reaches the server through a struct my_transport: a client library
 * (my_client.c), or the session of a client of treaty-proxy. Both describe
 * parameters and columns with the client library's structs.
 */

#include "base/myclient/myclient.h"
#include "rm-agent/db/driver.h"

struct my_db;

/* What a transport knows of its session without asking the server. */
struct my_session_facts {
	unsigned status;      /* SERVER_STATUS_… of the last OK or EOF packet */
	bool found_rows;      /* CLIENT_FOUND_ROWS */
	const char *database; /* the current one; "" for none */
	const char *info;     /* as mysql_info(); may be NULL */
	uint32_t connection_id; /* of the handshake */
};

struct my_handle_facts {
	bool valid; /* false after the session was reset or lost */
	size_t n_params;
	size_t n_columns;
};

/* Text is in the session's character set. Failures go through my_fail(). */
struct my_transport {
	/* DB_GONE, DB_BUSY, or DB_IDLE if it can take a command. */
	enum db_state (*state)(struct my_db *m);
	struct my_session_facts (*session)(struct my_db *m);
	int (*prepare)(struct my_db *m, struct bytes text, void **handle);
	struct my_handle_facts (*describe)(void *handle);
	void (*close_handle)(struct my_db *m, void *handle);
	/* While it is on, several commands may be sent; it is turned off before
	 * the first receive(). False: this transport cannot pipeline. */
	bool (*pipeline)(struct my_db *m, bool on);
	/* Each send that returns OK needs one receive(), in order. Outside a
	 * pipeline either of the two may report the statement's error. */
	int (*send)(struct my_db *m, void *handle, MYSQL_BIND *params);
	int (*send_text)(struct my_db *m, struct bytes text);
	/* `handle` is NULL for a text, whose values are all VALUE_TEXT, not
	 * converted, with a NUL behind them. `out` NULL discards the reply. */
	int (*receive)(struct my_db *m, void *handle, struct arena *arena,
		       struct db_result *out);
	/* Reports the error of the application's own last command. */
	int (*last_error)(struct my_db *m);
	void (*close)(struct my_db *m);
};

/* The result of my_stamp_test_server(). */
enum my_stamps { MY_STAMPS_UNTESTED, MY_STAMPS_WORK, MY_STAMPS_FAIL };

struct my_db {
	struct db db;
	const struct my_transport *transport;
	void *ctx;      /* of a transport other than my_client.c */
	MYSQL *conn;    /* my_client.c only; else NULL */
	bool deferring; /* my_client.c: the pipeline is on */
	size_t unread;  /* my_client.c: replies that were deferred */
	uint64_t
		role_user; /* my_client.c: hashes the user whose role was looked for */
	/* my_client.c: an empty statement, which a reset detaches. NULL without a role. */
	MYSQL_STMT *role_witness;
	unsigned long version;  /* of the server: 101106 for 10.11.6 */
	uint64_t connection_id; /* CONNECTION_ID() at the last db_refresh() */
	struct charset results; /* of text that comes back */
	bool lost;              /* the client library does not tell */
	bool failed;            /* the server rolled the transaction back, which
				   server_status does not show after an error */
	bool ours;              /* the transaction was begun by db_begin() */
	bool rollback_on_timeout;
	bool no_blocks; /* BEGIN NOT ATOMIC … END is not known */
	enum my_stamps stamps;
	uint32_t stamp_suffix; /* of the stamps' variable */
	/* If set, called before each command, while no reply is outstanding. It may
	 * run a query. */
	void (*on_command)(void *ctx, struct bytes sql);
	void *on_command_ctx;
	/* A second such hook, which runs no query. */
	void (*observer)(void *ctx, struct bytes sql);
	void *observer_ctx;
};

static inline void my_announce(struct my_db *m, struct bytes sql)
{
	if (m->on_command)
		m->on_command(m->on_command_ctx, sql);
	if (m->observer)
		m->observer(m->observer_ctx, sql);
}

static inline struct my_db *my_of(struct db *db)
{
	return CONTAINER_OF(db, struct my_db, db);
}

static inline struct my_session_facts my_session_of(struct db *db)
{
	return my_of(db)->transport->session(my_of(db));
}

/* INSERT … RETURNING is known there: MariaDB from 10.5. */
static inline bool my_has_returning(struct db *db)
{
	return db->mariadb && my_of(db)->version >= 100500;
}

/* ---- my_value.c ---- */

/* A cell of type VALUE_INT, VALUE_FLOAT, VALUE_DATE, VALUE_TIME or VALUE_TIMESTAMP. */
union my_fixed {
	long long i;
	float f;
	double d;
	MYSQL_TIME t;
};

enum value_type my_value_type(const MYSQL_FIELD *f);
/* Fills the columns that driver_result() has made room for. */
MUST_CHECK int my_describe_columns(struct my_db *m, const MYSQL_FIELD *f,
				   struct arena *arena, struct db_result *out);
MUST_CHECK int my_fixed_value(struct my_db *m, const MYSQL_FIELD *f,
			      const union my_fixed *fixed, struct arena *arena,
			      struct value *out);
/* A cell of any other type; *out may point into `data`. */
MUST_CHECK int my_string_value(struct my_db *m, const MYSQL_FIELD *f,
			       struct bytes data, struct arena *arena,
			       struct value *out);
/* The summary of an UPDATE that found no row; a format for its warning count. */
#define MY_NO_MATCH "Rows matched: 0  Changed: 0  Warnings: %u"
/* From "Rows matched: 3  Changed: 2  Warnings: 0", if the server said so. */
uint64_t my_matched_rows(const char *info, uint64_t affected);
/* The second of those numbers, in any language of lc_messages. */
uint64_t my_changed_rows(const char *info, uint64_t affected);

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
			    struct arena *arena, void **out, bool *kept);
/* Binds the parameters and sends; the transport's receive() must follow. */
MUST_CHECK int my_send(struct my_db *m, const struct db_stmt *stmt,
		       struct arena *arena, void *handle);
/* A SELECT, which may run again. */
bool my_only_reads(const struct db_stmt *stmt);
/* Through the text protocol; see my_transport.receive. */
MUST_CHECK int my_query(struct my_db *m, struct bytes sql, struct arena *arena,
			struct db_result *out);
/* The same without a result. */
int my_command(struct db *db, const char *sql);
void my_drop(struct db *db, struct kept_stmt *stmt);

/* ---- my_bulk.c ---- */

/* See driver.h. */
int my_exec_each(struct db *db, const struct db_stmt *stmt, size_t times,
		 struct arena *arena, uint64_t *affected);

/* ---- my_pipeline.c: see driver.h ---- */

int my_exec_reads(struct db *db, const struct db_stmt *stmts, size_t n,
		  struct arena *arena, struct db_result *results, size_t *done);
/* Runs short ASCII texts, in one round trip if the transport can. Each runs even after an
 * earlier one has failed. The error is the first one, unless the connection is lost.
 * *done counts the texts before the first failure. */
MUST_CHECK int my_query_all(struct db *db, const struct buf *texts, size_t n,
			    struct arena *arena, struct db_result *results,
			    size_t *done);
int my_commit_after(struct db *db, const struct db_stmt *stmt,
		    struct arena *arena, size_t *failed, bool *ran);

/* ---- my_role.c ---- */

/* Activates the login's DB_SERVICE_ROLE. Without one, it takes one round trip. Codes as db_exec(). */
MUST_CHECK int my_activate_role(struct my_db *m, bool *has_role);

/* ---- my.c ---- */

/* NULL: out of memory. Freed by db_free(). */
struct my_db *my_new(const struct mem *mem,
		     const struct my_transport *transport, bool mariadb,
		     unsigned long version);

/* A COMMIT has failed, as db.error says: E_UNKNOWN, or rolled back. */
int my_not_committed(struct my_db *m);

#endif
