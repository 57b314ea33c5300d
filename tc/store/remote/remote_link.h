#ifndef TC_STORE_REMOTE_REMOTE_LINK_H
#define TC_STORE_REMOTE_REMOTE_LINK_H

/*
 * A connection to the database of a remote store, for either dialect.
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
 *  - The statements of one call are one transaction, and are sent together.
 *  - A call connects if necessary, and blocks for up to the timeout for each response.
 *    A link is used by one thread at a time.
 *  - Texts are byte strings, because a name may contain any byte.
 *  - Error texts name hosts and database, never a password.
 */

#include "tc/store/remote/store_group.h"

struct remote_kind;

/* A parsed copy of a struct store_place. */
struct remote_place {
	const struct mem *mem;
	const struct remote_kind *kind;
	char *url;      /* without Treaty's own parameters */
	char *schema;   /* of the group's tables */
	char *name;     /* "database D on HOST,HOST", for messages */
	char *password; /* or NULL */
	/* The URL's host that a link of this place connected to last; the dialect's. */
	_Atomic size_t *last_host;
	uint64_t timeout_ms;
	struct high_water *seen;
	uint64_t accepted; /* as struct store_place has it, and the rest */
	char *password_file;
	int (*read_secret)(struct buf *out, const char *path,
			   struct buf *error);
	struct store_guard *guard;
	bool any_state;
};

/* E_INVALID, E_UNSUPPORTED, E_NOMEM; *error. */
MUST_CHECK int remote_place_init(struct remote_place *p, const struct mem *mem,
				 const struct store_place *place,
				 struct buf *error);
/* Accepts a zeroed one. */
void remote_place_fini(struct remote_place *p);

/* ---- parameters ---- */

#define REMOTE_ARGS_MAX 16

enum remote_type { REMOTE_NUMBER, REMOTE_BYTES, REMOTE_COLUMN };

/* Values are in PostgreSQL's binary format: a number has 8 bytes, a column is an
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

#define REMOTE_COLUMN_NUMBERS 20 /* PostgreSQL's OID of int8 */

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
/* Borrows the column, whose buf_error(&c->data) must be OK. */
void remote_args_column(struct remote_args *a, struct remote_column *c);

/* ---- results ---- */

struct remote_result {
	const struct remote_kind *kind;
	void *native;     /* the driver's; NULL: no rows */
	int n;            /* rows */
	uint64_t changed; /* rows that it inserted, updated or deleted */
};

uint64_t remote_number(const struct remote_result *r, int row, int column);
struct bytes remote_bytes(const struct remote_result *r, int row, int column);
/* Accepts a zeroed one. */
void remote_result_clear(struct remote_result *r);

struct remote_statement {
	const char *sql;
	const struct remote_args *args; /* NULL: none */
	/* Prepare it once per session. At most one text for each link. */
	bool keep;
	struct remote_result result; /* after a successful call */
	unsigned answers;            /* still expected; the driver's */
};

/* ---- the connection ---- */

/* Errors that callers handle specially. */
enum remote_why {
	REMOTE_OTHER,
	REMOTE_NO_TABLES, /* there are none yet */
	REMOTE_LOCKED,    /* another session holds the row */
	REMOTE_FENCED,    /* a statement found that the epoch is over */
};

struct remote_link {
	const struct remote_place *place;
	void *session;       /* the driver's; NULL: not connected */
	int stop_fd;         /* readable: every call aborts; or -1 */
	uint64_t timeout_ms; /* for each response; by default the place's */
	bool kept;           /* the `keep` statement is prepared */
	/* The last call succeeded with a warning: its commit may not be on any
	 * replica. */
	bool warned;
	/* Set on an open session: from now on all calls are one transaction, which the first
	 * of them must begin. The link does not connect again. */
	bool one_transaction;
	/* About the last error */
	enum remote_why why;
	bool over; /* the connection is unusable */
	struct buf error;
};

/* The place is borrowed. */
void remote_link_init(struct remote_link *l, const struct remote_place *place,
		      int stop_fd);
void remote_link_fini(struct remote_link *l);
void remote_link_close(struct remote_link *l); /* the session only */
/* Sleeps before a retry. True: stop_fd is readable. */
bool remote_link_rest(const struct remote_link *l, uint64_t ms);
const char *remote_link_error(struct remote_link *l);

/*
 * Runs the statements in one transaction; `doing` goes into the error text. An error leaves
 * no results.
 *
 * E_CLOSED   the connection was lost or timed out; the outcome is unknown
 * E_AGAIN    nothing was committed, and a retry may succeed
 * E_IO       the database refused, or reported an unknown error; an operator may have to act
 * E_INVALID  nothing was sent, because a pooler shares the session with other clients
 * E_NOMEM
 */
MUST_CHECK int remote_link_run(struct remote_link *l, const char *doing,
			       struct remote_statement *statements, size_t n);
void remote_statements_clear(struct remote_statement *statements, size_t n);

#endif
