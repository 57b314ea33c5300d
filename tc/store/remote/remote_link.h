#ifndef TC_STORE_REMOTE_REMOTE_LINK_H
#define TC_STORE_REMOTE_REMOTE_LINK_H

/*
 * A session with the database that several machines reach, of whatever kind.
 *
 *   struct remote_args a = { 0 };
 *   struct remote_statement s = { link.place->kind->sql->rows, .args = &a };
 *   remote_args_number(&a, table);
 *   …
 *   rc = remote_link_run(&link, "reading its rows", &s, 1);
 *   … remote_bytes(&s.result, 0, 4) …
 *   remote_statements_clear(&s, 1);
 *
 * Rules
 * -----
 *  - Statements of one call are one transaction, sent at once.
 *  - A call connects if there is no session, and blocks: for up to the place's
 *    time-out with each answer. One thread at a time.
 *  - Texts are bytes: a name may have any.
 *  - Errors name hosts and database, and never a password.
 */

#include "tc/store/remote/store_group.h"

struct remote_kind;

/* A struct store_place, read and copied. */
struct remote_place {
	const struct mem *mem;
	const struct remote_kind *kind;
	char *url;      /* without what is ours */
	char *schema;   /* of the group's tables */
	char *name;     /* "database D on HOST,HOST", for people */
	char *password; /* or NULL */
	uint64_t timeout_ms;
	struct seen *seen;
	uint64_t accepted; /* as struct store_place has it */
};

/* E_INVALID, E_UNSUPPORTED, E_NOMEM; *error. */
MUST_CHECK int remote_place_init(struct remote_place *p, const struct mem *mem,
				 const struct store_place *place,
				 struct buf *error);
/* Fine on a zeroed one. */
void remote_place_fini(struct remote_place *p);

/* ---- what a statement is given ---- */

#define REMOTE_ARGS_MAX 16

enum remote_type { REMOTE_NUMBER, REMOTE_BYTES, REMOTE_COLUMN };

/* Each as PostgreSQL takes it in binary: a number has 8 bytes, a column is an
 * array. */
struct remote_args {
	int n;
	const char *values[REMOTE_ARGS_MAX];
	int lengths[REMOTE_ARGS_MAX];
	uint8_t numbers[REMOTE_ARGS_MAX][8];
	enum remote_type types[REMOTE_ARGS_MAX];
};

/* int8; bytea or text, borrowed. */
void remote_args_number(struct remote_args *a, uint64_t v);
void remote_args_bytes(struct remote_args *a, struct bytes v);

#define REMOTE_COLUMN_NUMBERS 20 /* its type, as PostgreSQL counts types */

/* A whole column as one value: int8[] or bytea[]. */
struct remote_column {
	struct buf data;
	uint32_t n;
};

void remote_column_init(struct remote_column *c, const struct mem *mem,
			bool numbers);
void remote_column_fini(struct remote_column *c);
void remote_column_number(struct remote_column *c, uint64_t v);
void remote_column_bytes(struct remote_column *c, struct bytes v);
/* Borrowed. Its memory must have sufficed: ask buf_error(&c->data). */
void remote_args_column(struct remote_args *a, struct remote_column *c);

/* ---- what it gives back ---- */

struct remote_result {
	const struct remote_kind *kind;
	void *native;     /* the kind's own; NULL: no rows */
	int n;            /* rows */
	uint64_t changed; /* rows that it inserted, updated or deleted */
};

uint64_t remote_number(const struct remote_result *r, int row, int column);
struct bytes remote_bytes(const struct remote_result *r, int row, int column);
/* Fine on a zeroed one. */
void remote_result_clear(struct remote_result *r);

struct remote_statement {
	const char *sql;
	const struct remote_args *args; /* NULL: none */
	/* The server may keep it ready; one text for each link. */
	bool keep;
	struct remote_result result; /* after a call that went well */
	unsigned answers; /* that are still to come; the kind's own */
};

/* ---- a session ---- */

/* An error that somebody knows what to do about. */
enum remote_why {
	REMOTE_OTHER,
	REMOTE_NO_TABLES, /* there are none yet */
	REMOTE_LOCKED,    /* another session holds the row */
	REMOTE_FENCED, /* a text of remote_sql.h says that the epoch is over */
};

struct remote_link {
	const struct remote_place *place;
	void *session;       /* the kind's own; NULL: none */
	int stop_fd;         /* readable: every call ends at once; -1 */
	uint64_t timeout_ms; /* for each answer; the place's, unless set */
	bool kept;           /* the server has the statement that it keeps */
	/* The last call went well, but the server had something to say: what it
	 * committed may not be on any replica. */
	bool warned;
	/* About the last error */
	enum remote_why why;
	bool over; /* its session is of no use any more */
	struct buf error;
};

/* The place is borrowed. */
void remote_link_init(struct remote_link *l, const struct remote_place *place,
		      int stop_fd);
void remote_link_fini(struct remote_link *l);
void remote_link_close(struct remote_link *l); /* the session only */
/* Rest before the next try. True: everything is to end. */
bool remote_link_rest(const struct remote_link *l, uint64_t ms);
const char *remote_link_error(struct remote_link *l);

/*
 * Run them in one transaction; `doing` is for people. With an error no result is
 * left.
 *
 * E_CLOSED   the session ended, or there was no answer in time: perhaps they were
 *            committed, perhaps not
 * E_AGAIN    nothing was done, and the same may go well a little later
 * E_IO       nothing was done, and somebody has to do something about it
 * E_NOMEM
 */
MUST_CHECK int remote_link_run(struct remote_link *l, const char *doing,
			       struct remote_statement *statements, size_t n);
void remote_statements_clear(struct remote_statement *statements, size_t n);

#endif
