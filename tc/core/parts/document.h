#ifndef TC_CORE_PARTS_DOCUMENT_H
#define TC_CORE_PARTS_DOCUMENT_H

/*
 * Reads and extends JSON objects that treatyd has written, such as the detail of an audit entry.
 *
 * Pure.
 */

#include "base/json.h"

/* The value of a member, as JSON; null if it is absent, or `object` is not a JSON object. */
struct bytes json_member_of(struct bytes object, const char *name);

/* Like json_init() and json_object(), but begins with the members of `object`, which may be empty. */
void json_reopen(struct json *j, struct buf *out, struct bytes object);

#endif
