#ifndef PROXY_MY_WIRE_TEXT_H
#define PROXY_MY_WIRE_TEXT_H

/*
 * Recognises the statements whose effect on the session the protocol does not
 * report. Whether a text may run is the AT engine's decision, not this module's.
 * Most texts cost a look at their first word.
 *
 * Pure.
 */

#include "sqlparse/sql.h"

/* 64 characters of 4 bytes, and a NUL. */
#define MYWIRE_DATABASE_SIZE 257

enum mywire_text_kind {
	MYWIRE_TEXT_ORDINARY,
	MYWIRE_TEXT_ENDS_TRANSACTION, /* COMMIT or ROLLBACK, also AND CHAIN */
	MYWIRE_TEXT_SETS_TRANSACTION, /* SET TRANSACTION, for the next one */
	MYWIRE_TEXT_USE,              /* alone, or among other statements */
	MYWIRE_TEXT_KILL_QUERY,
	MYWIRE_TEXT_SHOW_CONDITIONS, /* SHOW WARNINGS, SHOW ERRORS */
	MYWIRE_TEXT_SHOW_COUNT,      /* SHOW COUNT(*) WARNINGS or ERRORS */
};

struct mywire_text {
	enum mywire_text_kind kind;
	bool alone; /* the text is one statement */
	/* Of any of its statements. */
	bool begins, ends; /* a transaction */
	bool sets_sql_mode, sets_charset;
	/* USE: the database once all of the text has run; "" if not known. */
	char database[MYWIRE_DATABASE_SIZE];
	uint64_t connection_id; /* KILL QUERY */
	bool errors_only;       /* SHOW */
	uint64_t offset, limit;
};

/* The settings by which the server reads a text. The protocol reports few of them, so
 * each is known by the hash of the last text that has set it. */
struct mywire_syntax {
	uint64_t sql_mode, charset;
};

/* `sql`, of which `text` was read, is about to run. */
void mywire_note_syntax(struct mywire_syntax *s, const struct mywire_text *text,
			struct bytes sql);
/* Whether the two might find other tokens or characters in `sql`. */
bool mywire_syntax_differs(struct mywire_syntax a, struct mywire_syntax b,
			   struct bytes sql);

/* `several`: the server accepts several statements in it. */
void mywire_read_text(struct mywire_text *out, const struct mem *mem,
		      const struct sql_options *options, bool several,
		      struct bytes sql);

/* Whether an INSERT takes its rows from a SELECT. */
bool mywire_inserts_from_query(const struct mem *mem,
			       const struct sql_options *options,
			       struct bytes sql);

/* Whether `text` is this word, ignoring the case of ASCII letters. */
bool mywire_is_word(struct bytes text, const char *lower_case);

#endif
