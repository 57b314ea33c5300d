#ifndef TC_STORE_REMOTE_REMOTE_LINK_H
#define TC_STORE_REMOTE_REMOTE_LINK_H

/*
 * A session with the database that several machines reach, of whatever kind.
 *
 *   struct far_args a = { 0 };
 *   struct far_statement s = { link.place->kind->sql->rows, .args = &a };
 *   farargs_number(&a, table);
 *   …
 *   rc = farlink_run(&link, "reading its rows", &s, 1);
 *   … far_bytes(&s.result, 0, 4) …
 *   farstatements_clear(&s, 1);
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

struct far_kind;

/* A struct store_place, read and copied. */
struct far_place {
	const struct mem *mem;
	const struct far_kind *kind;
	char *url;      /* without what is ours */
	char *schema;   /* of the group's tables */
	char *name;     /* "database D on HOST,HOST", for people */
	char *password; /* or NULL */
	uint64_t timeout_ms;
	struct seen *seen;
	uint64_t accepted; /* as struct store_place has it */
};

/* E_INVALID, E_UNSUPPORTED, E_NOMEM; *error. */
MUST_CHECK int farplace_init(struct far_place *p, const struct mem *mem,
			     const struct store_place *place,
			     struct buf *error);
/* Fine on a zeroed one. */
void farplace_fini(struct far_place *p);

/* ---- what a statement is given ---- */

#define FAR_ARGS_MAX 16

enum far_type { FAR_NUMBER, FAR_BYTES, FAR_COLUMN };

/* Each as PostgreSQL takes it in binary: a number has 8 bytes, a column is an
 * array. */
struct far_args {
	int n;
	const char *values[FAR_ARGS_MAX];
	int lengths[FAR_ARGS_MAX];
	uint8_t numbers[FAR_ARGS_MAX][8];
	enum far_type types[FAR_ARGS_MAX];
};

/* int8; bytea or text, borrowed. */
void farargs_number(struct far_args *a, uint64_t v);
void farargs_bytes(struct far_args *a, struct bytes v);

#define FAR_COLUMN_NUMBERS 20 /* its type, as PostgreSQL counts types */

/* A whole column as one value: int8[] or bytea[]. */
struct far_column {
	struct buf data;
	uint32_t n;
};

void farcolumn_init(struct far_column *c, const struct mem *mem, bool numbers);
void farcolumn_fini(struct far_column *c);
void farcolumn_number(struct far_column *c, uint64_t v);
void farcolumn_bytes(struct far_column *c, struct bytes v);
/* Borrowed. Its memory must have sufficed: ask buf_error(&c->data). */
void farargs_column(struct far_args *a, struct far_column *c);

/* ---- what it gives back ---- */

struct far_result {
	const struct far_kind *kind;
	void *native;     /* the kind's own; NULL: no rows */
	int n;            /* rows */
	uint64_t changed; /* rows that it inserted, updated or deleted */
};

uint64_t far_number(const struct far_result *r, int row, int column);
struct bytes far_bytes(const struct far_result *r, int row, int column);
/* Fine on a zeroed one. */
void farresult_clear(struct far_result *r);

struct far_statement {
	const char *sql;
	const struct far_args *args; /* NULL: none */
	/* The server may keep it ready; one text for each link. */
	bool keep;
	struct far_result result; /* after a call that went well */
	unsigned answers;         /* that are still to come; the kind's own */
};

/* ---- a session ---- */

/* An error that somebody knows what to do about. */
enum far_why {
	FAR_OTHER,
	FAR_NO_TABLES, /* there are none yet */
	FAR_LOCKED,    /* another session holds the row */
	FAR_FENCED,    /* a text of far_sql.h says that the epoch is over */
};

struct far_link {
	const struct far_place *place;
	void *session;       /* the kind's own; NULL: none */
	int stop_fd;         /* readable: every call ends at once; -1 */
	uint64_t timeout_ms; /* for each answer; the place's, unless set */
	bool kept;           /* the server has the statement that it keeps */
	/* The last call went well, but the server had something to say: what it
	 * committed may not be on any replica. */
	bool warned;
	/* About the last error */
	enum far_why why;
	bool over; /* its session is of no use any more */
	struct buf error;
};

/* The place is borrowed. */
void farlink_init(struct far_link *l, const struct far_place *place,
		  int stop_fd);
void farlink_fini(struct far_link *l);
void farlink_close(struct far_link *l); /* the session only */
/* Rest before the next try. True: everything is to end. */
bool farlink_rest(const struct far_link *l, uint64_t ms);
const char *farlink_error(struct far_link *l);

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
MUST_CHECK int farlink_run(struct far_link *l, const char *doing,
			   struct far_statement *statements, size_t n);
void farstatements_clear(struct far_statement *statements, size_t n);

#endif
