#ifndef TC_CLI_SCREEN_H
#define TC_CLI_SCREEN_H

/*
 * A terminal as a page that is drawn again and again, and its keys. Plain ANSI
 * sequences and termios; what was on the terminal is there again at the end,
 * also after a signal, and while it is stopped (Control-Z).
 *
 * One at a time in a process.
 */

#include "tc/cli/say.h"

enum key {
	KEY_NONE = 0, /* the time is over */
	KEY_UP = 256,
	KEY_DOWN,
	KEY_PAGE_UP,
	KEY_PAGE_DOWN,
	KEY_HOME,
	KEY_END,
	KEY_ESCAPE,
	KEY_RESIZE, /* the terminal has another size now */
	KEY_QUIT,   /* a signal, or nobody is there any more */
};

struct screen {
	size_t rows, columns;
	bool color;
	struct buf frame;
	size_t line; /* how many are drawn already */
	size_t kept; /* the last ones, for what is drawn later */
};

/* Take the terminal over. EXIT_OK, or EXIT_FAILED after complaining. */
MUST_CHECK int screen_open(struct screen *s, bool color);
/* Give it back. Fine if it was not taken. */
void screen_close(struct screen *s);
/* Only restores the terminal, if a screen has it. Allocates nothing. */
void screen_give_back(void);

/* Begin a page; give it lines from top to bottom, each is cut at the edge; show
 * it. Lines behind the last row are dropped. */
void screen_begin(struct screen *s);
void screen_line(struct screen *s, enum paint paint, struct bytes text);
/* Empty lines up to this one. */
void screen_skip(struct screen *s, size_t line);
void screen_show(struct screen *s);

/* A signal has come that ends it; soon there is a KEY_QUIT. */
bool screen_over(void);

/* The next key, at most so long from now: a character, or enum key. */
int screen_key(struct screen *s, uint64_t ms);

#endif
