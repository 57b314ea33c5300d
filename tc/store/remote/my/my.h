#ifndef TC_STORE_REMOTE_MY_MY_H
#define TC_STORE_REMOTE_MY_MY_H

/* The dialect (remote_kind.h) for MariaDB and MySQL, including Galera. */

#include "base/myclient/myclient.h"
#include "tc/store/remote/remote_kind.h"

extern const struct remote_sql my_sql;

struct my_session {
	const struct mem *mem;
	MYSQL *conn;
	size_t packet;   /* no text may be longer (max_allowed_packet) */
	struct buf text; /* what is sent next */
	bool waits;      /* wsrep_sync_wait is on */
	/* For my_replica.c */
	bool allow_replica;   /* as the URL says */
	bool channels_hidden; /* the user may not list the replication channels */
	uint64_t
		checked_ms; /* when the server was last found to be no replica */
};

/* ---- my_url.c ---- */

int my_read_url(struct remote_place *p, const char *url, struct buf *error);

/* ---- my_text.c ---- */

/*
 * Expands a statement of my_sql.c with its parameters:
 *
 *   ;    separates statements, which are sent together
 *   $2   the second parameter; a column becomes a comma-separated list
 *   $*   all columns, as rows: (a, b), (c, d)
 *   $6#  a piece of the sixth parameter; $# is the piece's index, from 0
 *
 * A statement with columns or pieces is repeated as often as needed to stay within
 * max_allowed_packet.
 */
struct my_writing {
	const char *sql; /* the next one */
	const struct remote_args *args;
	size_t at[REMOTE_ARGS_MAX]; /* how far each column or piece went */
	unsigned piece;
	size_t room; /* bytes of values, in one statement */
};

void mytext_begin(struct my_writing *w, const struct remote_statement *s,
		  size_t packet);
/* Append the next one, with a semicolon. False: there is none. */
bool mytext_next(struct my_writing *w, struct buf *out);

/* ---- my_link.c ---- */

/* Reports the connection's error. The connection is then closed, which rolls back. */
int mylink_fail(struct remote_link *l, const char *doing, MYSQL *conn);
/* The same for the outcome of a call of myclient.h; OK if it is done. */
int mylink_check(struct remote_link *l, const char *doing, MYSQL *conn,
		 enum myclient_outcome outcome);

/* As remote_kind.h has them. */
int my_run(struct remote_link *l, const char *doing,
	   struct remote_statement *statements, size_t n);
struct bytes my_value(const struct remote_result *r, int row, int column);
uint64_t my_number(struct bytes digits);
void my_clear(void *native);
/* The value in the column of that name; empty if there is none. */
struct bytes my_named(const struct remote_result *r, int row, const char *name);
/* The value of a variable in the result of SHOW STATUS or SHOW VARIABLES; likewise. */
struct bytes my_shown(const struct remote_result *r, const char *name);

/* ---- my_replica.c; on an open connection, with the errors of my_run() ---- */

/* E_AGAIN if the server is read-only, or replicates from another one. */
int myreplica_refuse(struct remote_link *l);
/* Logs a warning if the server might be a replica. */
int myreplica_warn(struct remote_link *l);

/* ---- my_group.c ---- */

int my_make_tables(struct remote_link *l);
int my_end_sessions(struct remote_link *l, uint64_t epoch);
int my_status(struct remote_link *l, struct remote_status *out);
int my_copies(struct remote_link *l, enum group_copies *out);
void my_check_settings(struct remote_link *l);

#endif
