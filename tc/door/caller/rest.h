#ifndef TC_DOOR_CALLER_REST_H
#define TC_DOOR_CALLER_REST_H

/*
 * How a saga's step wants its URL to be called (tc/saga/read/read_http.c), with
 * members of the call's input in the place of {name} and {name.below}.
 *
 * Rules
 * -----
 *  - The input is the same each time that a call is repeated, and so is this.
 *  - A value is a text, a number, true or false, and not empty. In the path
 *    everything but letters, digits and "-._~" of it is escaped, so it stays
 *    one segment; "." and ".." are for url_parse() to refuse. In a header it
 *    must be fit for one as it is (participant_check()).
 *
 * Pure.
 */

#include "base/arena.h"
#include "tc/door/participant.h"

struct caller_rest {
	const char *method;   /* NULL: as usual */
	struct bytes path;    /* to come behind the URL's own; may be empty */
	struct bytes pattern; /* the same with its {names} unfilled */
	struct bytes done;    /* JSON list of statuses, or empty */
	bool gives_no_receipt;
};

/*
 * Its headers and refusals join *p, in the place of those that have been there.
 * `http` may be empty. What is read lives in the arena.
 *
 * OK
 * E_INVALID   *why: the input lacks a value, or this makes no sense
 * E_LIMIT     too many headers; *why
 * E_NOMEM
 */
MUST_CHECK int caller_rest_read(struct caller_rest *out, struct participant *p,
				struct arena *arena, struct bytes http,
				struct bytes input, struct buf *why);

#endif
