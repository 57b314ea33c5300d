#ifndef BASE_CONF_SETTING_H
#define BASE_CONF_SETTING_H

/*
 * Parses and prints the values of settings. A program describes each of its
 * settings in a table row that names a member of its configuration struct;
 * `config` below points to that struct.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/buf.h"

/* Units for the limits in a table. Times are in milliseconds. */
#define SECOND UINT64_C(1000)
#define MINUTE (60 * SECOND)
#define HOUR   (60 * MINUTE)
#define DAY    (24 * HOUR)
#define YEAR   (365 * DAY)
#define KIB    UINT64_C(1024)
#define MIB    (1024 * KIB)
#define GIB    (1024 * MIB)

/* The .offset and .size of a row. */
#define SETTING_AT(type, member)                                               \
	offsetof(type, member), sizeof(((type *)0)->member)

enum setting_type {
	SET_TEXT,
	SET_WORDS, /* a list of words; several lines of a file add up */
	SET_NUMBER,
	SET_BYTES, /* 4096, 64KiB, 16MiB, 1GiB */
	SET_TIME,  /* milliseconds; 500ms, 5s, 10min, 2h, 7d */
	SET_YES_NO,
	SET_REQUIRED, /* a bool: required or optional */
	SET_LEVEL,    /* debug, info, warn, error, off */
};

struct setting {
	const char *name;  /* as in the file: retry_first */
	const char *group; /* starts a heading in the printed file, or NULL */
	enum setting_type type;
	size_t offset; /* of the member; a text is a `const char *` */
	size_t size;   /* of a numeric member: 1 (bool), 4 or 8 */
	uint64_t min;
	uint64_t max;
	bool reload; /* SIGHUP applies it; otherwise it needs a restart */
	const char *help;
};

bool setting_is_text(const struct setting *s);

/* Sets the member; a text is copied to the arena. E_INVALID: *error says what
 * is allowed. E_NOMEM. */
MUST_CHECK int setting_parse(void *config, struct arena *arena,
			     const struct setting *s, const char *value,
			     struct buf *error);
/* Appends the words of another line to a SET_WORDS. E_NOMEM. */
MUST_CHECK int setting_add(void *config, struct arena *arena,
			   const struct setting *s, const char *value);
/* Copies one value; a text goes to the arena of `to`. E_NOMEM. */
MUST_CHECK int setting_copy(void *to, struct arena *arena,
			    const struct setting *s, const void *from);
bool setting_equal(const struct setting *s, const void *a, const void *b);

/* The value, as a text that setting_parse() accepts. */
void setting_print(struct buf *out, const void *config,
		   const struct setting *s);
/* "name = value" and a newline; each word of a SET_WORDS gets a line. */
void setting_print_lines(struct buf *out, const void *config,
			 const struct setting *s);
/* "a number from 1 to 1000", … */
void setting_print_allowed(struct buf *out, const struct setting *s);
/* The help text, as comment lines. */
void setting_print_help(struct buf *out, const struct setting *s);

#endif
