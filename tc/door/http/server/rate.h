#ifndef TC_DOOR_HTTP_SERVER_RATE_H
#define TC_DOOR_HTTP_SERVER_RATE_H

/*
 * How much one client may ask of the http door: a bucket of tokens for each
 * address, one for what it asks without saying who it is, one for the rest.
 *
 * Rules
 * -----
 *  - A bucket is full at first, holds `burst` tokens and gets `per_s` of them
 *    each second. A request takes one; without one it is refused.
 *  - A connection by TLS takes one of a stranger's before its handshake, which
 *    is the dearest thing that somebody unknown can ask for. It is given back
 *    when a request on it says who it is.
 *  - What strangers use up nobody who is known misses, not even at the same
 *    address; but there a new connection by TLS has to wait with theirs.
 *  - The memory is fixed. When a place is needed, the fullest bucket goes: its
 *    address hardly notices.
 *
 * Pure: the clock is handed in.
 */

#include "base/base.h"

struct http_rate;

enum http_rate_who { RATE_STRANGER, RATE_KNOWN, RATE_WHO };

struct http_rate_limit {
	uint64_t per_s; /* 0: no limit */
	uint64_t burst; /* 0: twice per_s */
};

struct http_rate_config {
	struct http_rate_limit of[RATE_WHO];
	size_t places; /* a power of 2, >= 8 */
	uint64_t seed; /* of the hash; secret, random */
};

void http_rate_default(struct http_rate_config *config);

/* OK or E_NOMEM. */
MUST_CHECK int http_rate_new(struct http_rate **out, const struct mem *mem,
			     const struct http_rate_config *config);
void http_rate_free(struct http_rate *r); /* NULL is fine */

/* One more of `address`. False: too much; *wait_ms says when the next one
 * would be let in. */
bool http_rate_take(struct http_rate *r, enum http_rate_who who,
		    struct bytes address, uint64_t now_ms, uint64_t *wait_ms);
/* The last one was not meant to count. */
void http_rate_give_back(struct http_rate *r, enum http_rate_who who,
			 struct bytes address);

#endif
