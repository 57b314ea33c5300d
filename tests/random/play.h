#ifndef TESTS_RANDOM_PLAY_H
#define TESTS_RANDOM_PLAY_H

/*
 * Play a case through Treaty, then without it, and compare: what each statement
 * answered, and what the tables hold in the end.
 *
 *  - What Treaty refuses, and what global locks stop, is left out without it;
 *    the tables must show that it changed nothing.
 *  - A conflict is a right answer only where another global transaction is open.
 *  - Without Treaty nothing is undone. What a global transaction that was rolled
 *    back did to the rows is known by looking before and after its steps: its
 *    rows from before are there in the end, and those from after are not.
 *  - The result must also equal a serial replay of the committed transactions alone,
 *    unless one of their statements may have read a change that was later undone.
 *  - A refusal is wrong if the generator says that Treaty protects the statement.
 *    Under capture it is wrong unless captured_refusal() lists the statement.
 *  - Where the order of a statement's parts decides whether it fails, the two go on
 *    with other rows, and the case counts as diverged.
 */

#include "tests/random/sides.h"
#include "tests/random/tally.h"

enum play_result {
	PLAY_SAME = 0,
	PLAY_TABLES_FAIL, /* the generator's fault */
	PLAY_ANSWER,      /* a statement answers otherwise */
	PLAY_UNFINISHED,  /* the global transaction does not end */
	PLAY_CONTENT,     /* the tables differ */
	PLAY_REFUSED, /* all is the same, but a protected statement is refused */
};

struct play {
	struct sides sides;
	bool proxied; /* through treaty-proxy; set before the first case */
	enum captured captured; /* the same */
	bool open;
	bool reducing; /* do not wait for cached tables to age, and do not count */
	uint64_t tables;       /* a hash of the tables that exist; 0: none */
	unsigned long scripts; /* session cases played */
	struct tally tally;
};

/* *why (emptied) gets what differs. */
enum play_result play_case(struct play *p, const struct random_case *c,
			   struct buf *why);
/* The next case begins with new connections and tables. */
void play_fini(struct play *p);

#endif
