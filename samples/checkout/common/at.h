#ifndef SAMPLES_CHECKOUT_COMMON_AT_H
#define SAMPLES_CHECKOUT_COMMON_AT_H

/*
 * AT mode, in user and goods: a part of somebody else's transaction.
 */

#include "samples/checkout/common/app.h"

/* A mode's start: lets the demo stop a part before its local commit. */
bool at_start(struct app *app);

/*
 * Run `work` on a connection. The route has joined the caller's transaction, so
 * each statement that writes is a branch. `work` fills the answer and returns
 * TREATY_OK, or returns the code of a statement that failed.
 *
 * It needs no table of the requests that it has seen. If a call runs twice, the
 * caller lacks a receipt and cannot commit; and order admits one attempt of a
 * token at a time. A row of such a table could also be undecided, and would
 * prove nothing.
 */
void at_participate(struct app *app, struct exchange *x,
		    int (*work)(struct connection *c, struct exchange *x));

#endif
