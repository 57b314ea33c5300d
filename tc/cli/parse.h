#ifndef TC_CLI_PARSE_H
#define TC_CLI_PARSE_H

/*
 * JSON that a coordinator sent, as a tree.
 *
 * Rules
 * -----
 *  - A number that a double does not hold stays as it was written, for it may be the id
 *    of an order that people look for. To cJSON it is raw, and no number.
 */

#include "base/buf.h"

#include <cJSON.h>

/* One value, with nothing but blanks around it. NULL: it is none. */
cJSON *parse_json(struct buf *text);

#endif
