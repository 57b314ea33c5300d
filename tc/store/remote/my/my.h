#ifndef TC_STORE_REMOTE_MY_MY_H
#define TC_STORE_REMOTE_MY_MY_H

/* A store on MariaDB or MySQL, Galera included: what remote_kind.h asks for. */

#include "base/mysql_url.h"
#include "tc/store/remote/remote_kind.h"

#include <mysql.h>

extern const struct remote_sql my_sql;

struct my_session {
	const struct mem *mem;
	MYSQL *conn;
	size_t packet;   /* no text may be longer (max_allowed_packet) */
	struct buf text; /* what is sent next */
	bool waits; /* for what other nodes of its cluster have committed */
};

/* ---- my_url.c ---- */

int my_read_url(struct remote_place *p, const char *url, struct buf *error);

/* ---- my_text.c ---- */

/*
 * A statement with its values in it. In a text of my_sql.c
 *
 *   ;    parts statements, which are sent together
 *   $2   is the second argument; a column gives its values with commas between
 *   $*   is all columns, as rows: (a, b), (c, d)
 *   $6#  is a piece of the sixth; $# says which one, from 0 on
 *
 * With columns and pieces a statement comes as often as it takes, so that none is
 * too long.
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

/* From an error of the connection. Whatever was done since the last COMMIT goes with
 * the session. */
int mylink_fail(struct remote_link *l, const char *doing, MYSQL *conn);
/* What the client library waits for, `*wanted`, has happened. False: it is too late,
 * and the session is of no use any more. */
bool mylink_await(struct remote_link *l, const char *doing, MYSQL *conn,
		  uint64_t patience_ms, int *wanted);

/* As remote_kind.h has them. */
int my_run(struct remote_link *l, const char *doing,
	   struct remote_statement *statements, size_t n);
struct bytes my_value(const struct remote_result *r, int row, int column);
uint64_t my_number(struct bytes digits);
void my_clear(void *native);

/* ---- my_group.c ---- */

int my_make_tables(struct remote_link *l);
int my_end_sessions(struct remote_link *l, uint64_t epoch);
int my_copies(struct remote_link *l, enum group_copies *out);
int my_identity(struct remote_link *l, uint64_t *out);

#endif
