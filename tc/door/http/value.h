#ifndef TC_DOOR_HTTP_VALUE_H
#define TC_DOOR_HTTP_VALUE_H

/*
 * Values as texts, the same in paths, queries, headers and members.
 *
 * Pure.
 */

#include "base/base.h"

/* A decimal number without sign, blanks or leading zeros. */
bool http_number(struct bytes text, uint64_t max, uint64_t *number);

/* A JSON value that is a whole number, however it is spelled: 30000, 30000.0, 3e4. */
bool http_json_integer(struct bytes value, uint64_t max, uint64_t *number);

/* "true" or "1", "false" or "0". */
bool http_flag(struct bytes text, bool *flag);

/* Without the blanks around it that come along when something is pasted:
 * ASCII's, and the no-break, zero-width and ideographic ones. */
struct bytes http_trim(struct bytes text);

#endif
