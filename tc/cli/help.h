#ifndef TC_CLI_HELP_H
#define TC_CLI_HELP_H

/*
 * The help pages, and what is read off them.
 */

#include "tc/cli/cli.h"

/* The help of "tx list", "ping", …; of a group, "tx"; of everything for "". */
void print_help(struct cli *c, const char *command);
/* All pages: their commands, "" among them. */
size_t help_pages(void);
const char *help_command(size_t i);
const char *help_text(const char *command); /* NULL: none */
/* Rows for the options that the page does not list; NULL: none. */
const char *help_unlisted(const char *command);

/* An option's row in a page. */
struct help_option {
	struct bytes name;  /* "--limit" */
	char letter;        /* 'n', or 0 */
	struct bytes value; /* "N", or empty */
	struct bytes about;
};

/* Reads the next such row from *at, which may be NULL, and moves *at on. */
bool help_next_option(const char **at, struct help_option *out);
/* The text in front of the first character that is in `stop`. */
struct bytes help_until(const char *text, const char *stop);
/* The first sentence of a page, on one line. */
void put_about(struct buf *out, const char *text);

#endif
