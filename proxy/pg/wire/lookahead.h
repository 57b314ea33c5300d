#ifndef PROXY_PG_WIRE_LOOKAHEAD_H
#define PROXY_PG_WIRE_LOOKAHEAD_H

/*
 * Looks at the client's buffered messages behind the present one. A client gets no
 * reply before it has sent Sync or Flush, so the proxy may wait for those.
 *
 * `limit` is the most input that may be buffered. What lies beyond it is not waited
 * for, and the answer is no.
 *
 * Pure.
 */

#include "proxy/pg/wire/message.h"

enum pg_outlook {
	PG_AHEAD_NO,
	PG_AHEAD_YES,
	PG_AHEAD_WAIT, /* more input is needed to tell */
};

/* Bind, optionally Describe, and Execute of one portal. */
struct pg_execution {
	struct pg_bind bind;
	bool describes;
	uint32_t row_limit;
	size_t end; /* the offset behind the Execute */
};

/* Whether a Bind of `statement` starts at the offset `at` of `input`. */
enum pg_outlook pg_ahead_binds(struct bytes input, size_t at, size_t limit,
			       struct bytes statement);
/* Whether an execution does. */
enum pg_outlook pg_ahead_executes(struct bytes input, size_t at, size_t limit,
				  struct pg_execution *out);
/* Whether a Sync does, behind nothing that can fail or that the client waits for. */
enum pg_outlook pg_ahead_syncs(struct bytes input, size_t at, size_t limit);

#endif
