#ifndef RM_AGENT_AT_CAPTURE_GATED_H
#define RM_AGENT_AT_CAPTURE_GATED_H

/*
 * Runs a repeated statement behind its gate, which takes the place of the probes of probe.h.
 * capture/reads/gate.sql has the steps.
 *
 * Rules
 * -----
 *  - Behind a shut gate the statement returns and changes no row, and must run again with its probes.
 *  - Sessions share a gate only if their joins have given the same GATED_SURROUNDINGS. So no role runs
 *    a text that another has compiled.
 *  - A gated text stays prepared only as long as the application's own statement would keep its
 *    types. So DDL fails it only where it would fail that.
 */

#include "rm-agent/at/capture/agent/gate_cache.h"
#include "rm-agent/at/session/run.h"

/* A column of the join, for capture_local.surroundings. */
#define GATED_SURROUNDINGS                                                     \
	"pg_catalog.format('%I %I %s %s', session_user, current_user,"         \
	" pg_catalog.current_setting('transaction_isolation'), pg_catalog.current_setting('search_path'))"

/* One execution. All is in the call arena. */
struct gated {
	struct capture_gate gate;
	struct bytes key;
	bool keep; /* for at_run.keep */
	struct db_stmt
		check; /* follows the text, unless a read has returned rows */
};

static inline bool gated_is_read(const struct gated *g)
{
	return g->gate.text.len > 0 && g->gate.compiled.len == 0;
}

/* Finds or compiles the gate of a read, UPDATE or DELETE that would get probes, and that has no
 * locking clause. Without one, out->gate.text is empty. Codes as at_run_statement(). */
MUST_CHECK int gated_find(struct treaty_at *at, struct at_run *run,
			  struct bytes text, struct gated *out);

/* Whether the statement's result stands. `answer` is that of .check, or NULL if none was needed. */
bool gated_has_run(struct treaty_at *at, const struct gated *g,
		   const struct db_result *answer);

#endif
