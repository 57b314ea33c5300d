#ifndef RM_AGENT_CALLS_HEADER_H
#define RM_AGENT_CALLS_HEADER_H

/*
 * The headers of calls between services: their names, and the syntax of tokens and
 * receipts (docs/reference/http-api.md). A header in any other form counts as absent.
 * Every value may be NULL.
 */

#include "rm-agent/calls/scope.h"

#define HEADER_XID       "TX-XID"
#define HEADER_CALL      "TX-Call"
#define HEADER_RECEIPT   "TX-Receipt"
#define HEADER_CONFLICT  "TX-Conflict"
#define HEADER_THROWN    "TX-Thrown"
#define HEADER_REFUSED   "TX-Refused"
#define HEADER_READ_ONLY "TX-Read-Only"

/* For tokens and keys, which must differ between processes. */
uint64_t header_random(void);

bool header_method_may_write(const char *method);
bool header_is(const char *value, const char *expected);

void header_new_token(char out[TOKEN_LEN + 1], bool may_write);
bool header_is_token(const char *value);

/* False unless it is a receipt with that token. */
bool header_read_receipt(const char *value, const char *token,
			 uint64_t keys[RECEIPT_KEYS_MAX], size_t *n_keys);

/* Appends up to the end of `text`, of the path, or of `out`, which has ROUTE_MAX + 1 bytes.
 * Anything but printable ASCII becomes '?', because errors and the console show it. */
void header_append_name(char *out, const char *text);

#endif
