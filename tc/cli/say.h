#ifndef TC_CLI_SAY_H
#define TC_CLI_SAY_H

/*
 * What people read, on a terminal that nobody else may steer.
 */

#include "tc/cli/cli.h"

/* "treaty: …" on standard error. */
void complain(const char *fmt, ...) PRINTF_LIKE(1, 2);
/* Text of somebody else: control and direction characters as \xNN, \uNNNN. */
void put_safe(struct buf *out, struct bytes text);
/* 850 -> "850ms", 192000 -> "3m12s", "2h05m", "3d04h". */
void put_span(struct buf *out, uint64_t ms);
/* The other way round: "500ms", "30s", "3m12s", "2h", "1d", at most a year. */
bool parse_span(const char *text, uint64_t *ms);
/* Says that parse_span() has not taken the text. Returns EXIT_USAGE. */
int refuse_span(const char *text);
/* How many columns a terminal takes for it. */
size_t text_width(struct bytes text);

enum paint {
	PAINT_PLAIN,
	PAINT_BOLD,
	PAINT_RED,
	PAINT_YELLOW,
	PAINT_DIM,
	PAINT_CHOSEN,
};
void paint(struct cli *c, enum paint paint); /* PAINT_PLAIN ends it */

/* As much as fits, with a NUL behind it. */
void copy_text(char *to, size_t size, struct bytes from);

#endif
