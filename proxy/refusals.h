#ifndef PROXY_REFUSALS_H
#define PROXY_REFUSALS_H

/*
 * Counts and logs the statements that the proxy or the AT engine refuses. Each reason has
 * a rate limit of its own, so a flood of one does not hide another. Thread-safe.
 */

#include "base/buf.h"
#include "sqlparse/sql.h"

struct session;

#define REFUSAL_REASONS 9

/* Of one protocol and reason; under the proxy's lock. */
struct refusal_tally {
	uint64_t total;
	uint64_t suppressed; /* since the last log line */
	uint64_t window_end_ms;
	unsigned logged; /* in this window */
};

/* `sql` is empty if no statement is at hand; `options` may then be NULL. */
void refusals_note(struct session *s, const char *sqlstate, const char *message,
		   struct bytes sql, const struct sql_options *options);
/* The label of the reason with this index. */
const char *refusals_reason(size_t reason);

#endif
