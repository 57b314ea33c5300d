#ifndef RM_AGENT_AT_PREVIOUS_PREVIOUS_H
#define RM_AGENT_AT_PREVIOUS_PREVIOUS_H

/*
 * Tracks what the application's previous statement has left in a MySQL or MariaDB
 * session: ROW_COUNT(), FOUND_ROWS() and the conditions (warnings and errors).
 *
 * The driver announces each of Treaty's own commands, so this module knows which
 * values the server still has. A statement that reads an overwritten value gets it
 * as a constant ("pinned"), or is refused if the value is not known. Values come
 * from the statement's reply. The server is asked only for one that the reply does
 * not give and that the application is likely to read.
 *
 * All zero is a new session. One thread at a time, as the connection.
 */

#include "rm-agent/db/db.h"
#include "sqlparse/sql.h"

enum previous_item {
	PREVIOUS_ROW_COUNT,
	PREVIOUS_FOUND_ROWS,
	PREVIOUS_CONDITIONS, /* their number, errors included */
	PREVIOUS_ITEMS
};

struct previous_value {
	int64_t n;
	bool known;
	bool overwritten; /* the server's value is not the application's */
	bool wanted;      /* if not known, read it before it is overwritten */
};

struct previous {
	struct previous_value values[PREVIOUS_ITEMS];
	int64_t n_errors;
	/* Set by an owner that has a copy of the conditions, and answers SHOW WARNINGS
	 * from it. */
	bool copied;
	bool renamed; /* the present result needs previous_restore_name() */
	bool paused;  /* the driver's commands are not Treaty's own */
	struct db *db;
};

struct previous_reply {
	bool failed;
	uint64_t rows;    /* returned, or else affected */
	uint64_t matched; /* by an UPDATE; UINT64_MAX: not known */
	unsigned warnings;
};

/* ---- previous.c ---- */

/* From now on the driver announces its commands. `p` must outlive their use. */
void previous_attach(struct previous *p, struct db *db);
/* Call it before Treaty sends any command on behalf of `sql`. Returns whether the
 * text may read one of the values. */
bool previous_expect(struct previous *p, struct bytes sql);
/* Treaty's own command is about to be sent. Empty `sql` stands for any command. */
void previous_overwrite(struct previous *p, struct bytes sql);
/* The application's text has run. Without `reply` it is taken to succeed. */
void previous_note(struct previous *p, const struct sql_options *options,
		   struct bytes sql, const struct previous_reply *reply);
/* The application has received an error that the server does not have. */
void previous_note_error(struct previous *p);
/* ROW_COUNT() is `n`, whatever the server has. */
void previous_hold_row_count(struct previous *p, int64_t n);
/* Whether previous_pin() may change or refuse `sql`. Does not tokenize it. */
bool previous_affects(const struct previous *p, struct bytes sql);

/* ---- pin.c ---- */

/* If `sql` reads an overwritten value, appends the text to send in its place.
 * E_UNSUPPORTED or E_NOMEM, with a static message in *why. */
MUST_CHECK int previous_pin(struct previous *p,
			    const struct sql_options *options, struct bytes sql,
			    struct buf *out, const char **why);
/* A pinned text is prepared anew, and its names would mean other tables. */
#define PREVIOUS_ELSEWHERE                                                     \
	"refused: the statement reads the previous statement's state, and was prepared in another database; prepare it again"
/* Turns the name of a pinned text's column into the original one, in place.
 * Returns its length; a name that became shorter is followed by a NUL. */
size_t previous_restore_name(char *name, size_t len);

#endif
