#ifndef BASE_REFUSAL_H
#define BASE_REFUSAL_H

/*
 * Which answers of an HTTP service mean "no, and nothing was done", where that
 * is not said with 409: a JSON list of statuses, and of objects whose members
 * the body has.
 *
 *   [402, 422, {"dtm_result": "FAILURE"}]
 *
 * Rules
 * -----
 *  - Statuses are 400 to 499, but not 408, 425 and 429: those say nothing of
 *    the outcome, as those from 500 on.
 *  - An object fits a body that is a JSON object and has the same member for
 *    each of its own, whatever the status. Its values are texts, numbers as
 *    they are written, true, false.
 *
 * Pure.
 */

#include "base/json.h"

#define REFUSALS_MAX 32

/* NULL, or a sentence's end: "must be …". `list` is valid JSON. */
const char *refusals_wrong(struct bytes list);
/* Does a body mean anything? */
bool refusals_read_bodies(struct bytes list);
/* 1: it is one of them; 0; E_NOMEM. No list has none.
 * E_UNKNOWN: the body is not valid JSON, but may contain a listed object. */
MUST_CHECK int refusals_have(struct bytes list, int status, struct bytes body,
			     const struct mem *mem);

#endif
