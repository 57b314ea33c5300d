#ifndef TESTS_RANDOM_PROXY_SIDE_H
#define TESTS_RANDOM_PROXY_SIDE_H

/*
 * Treaty's side of a case as a service in another language has it: ordinary
 * connections to a real treaty-proxy, and a real treatyd.
 */

#include "rm-agent/db/db.h"
#include "tests/live/support/proxied.h"
#include "tests/random/answer.h"
#include "tests/random/bound.h"
#include "tests/random/case.h"

#include <treaty/treaty.h>

struct proxy_side {
	enum dialect dialect;
	const char *dsn;
	struct treatyd treatyd;
	struct proxied proxy;
	struct treaty *treaty; /* only begins and ends global transactions */
	void *hands[CASE_HANDS];
	struct buf
		undone; /* the xids rolled back since the last look, as SQL */
};

/* These end the program if they fail. `dsn` is borrowed. */
void proxy_side_open(struct proxy_side *s, enum dialect dialect,
		     const char *dsn);
/* Only .treatyd and .treaty, for connections that libtreaty wraps. */
void proxy_side_open_coordinator(struct proxy_side *s);
void proxy_side_close(struct proxy_side *s);
/* Replaces the connections. The proxy keeps running. */
void proxy_side_reconnect(struct proxy_side *s);

struct treaty_tx *proxy_side_begin(struct proxy_side *s);
/* Releases `tx`. False, with the reason in *why, unless the outcome is complete. */
bool proxy_side_end(struct proxy_side *s, struct treaty_tx *tx, bool commit,
		    struct buf *why);

/* Odd blocks set treaty_xid_once before each statement, as a pool's hook does;
 * the others set treaty_xid. */
void proxy_side_ask(struct proxy_side *s, const struct case_step *step,
		    struct treaty_tx *tx, const struct bound *b,
		    struct answer *out);

/* A proxy has no neutral call: gives those steps one of the other two. */
void proxy_side_fit_case(struct random_case *c);

#endif
