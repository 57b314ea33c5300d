#ifndef TC_CLI_CAPTURE_REPORT_H
#define TC_CLI_CAPTURE_REPORT_H

/*
 * What `treaty at check` and `treaty at install` say about capture: the tables that it
 * covers, its problems, and the transactions that hold rows.
 */

#include "base/json.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/capture/agent/vacuum.h"
#include "rm-agent/at/check/check.h"
#include "tc/cli/cli.h"

/* The queries of capture_report_read_upkeep(), and their columns. */
#define NO_AGENT "SELECT 'no_agent', * FROM treaty_at.agent_problems()"
#define VACUUM_BLOCKED                                                                               \
	"SELECT 'vacuum_blocked', pg_catalog.format('%s has held vacuum back for %s transactions%s," \
	" so the tables of treaty_at grow, and hot rows get slower', blocker, age,"                  \
	" ', since ' || pg_catalog.date_trunc('second', since)), remedy"                             \
	" FROM (" VACUUM_BLOCKERS                                                                    \
	" LIMIT 5) oldest WHERE age >= " VACUUM_BLOCKER_AGE
enum { UPKEEP_CODE, UPKEEP_PROBLEM, UPKEEP_REMEDY };

struct capture_report {
	struct capture_state state;
	bool has_agent; /* so a role needs no grant for direct connections */
	bool in_use;
	struct db_result tables, problems, holders; /* empty unless .in_use */
	struct db_result drains, undeclared;        /* likewise */
	struct bytes native_library; /* empty while the extension is off */
	bool is_native;              /* it serves this session */
	struct db_result upkeep;     /* see capture_report_read_upkeep() */
};

/* *out lives in the arena. Codes as db_exec(). */
MUST_CHECK int capture_report_read(struct capture_report *out, struct db *db,
				   struct arena *arena);

/* Adds the warnings about a database in operation, which would be premature after an install.
 * Each has a code: "no_agent" or "vacuum_blocked". Codes as db_exec(). */
MUST_CHECK int capture_report_read_upkeep(struct capture_report *r,
					  struct db *db, struct arena *arena);

/* As at_check(), for a database that uses capture. `only` may be NULL. A table that is left out
 * on purpose counts as partly protected, and a fatal problem as a missing privilege. */
MUST_CHECK int capture_report_verdicts(const struct capture_report *r,
				       const char *const *only,
				       struct arena *arena,
				       struct check_report *out);

/* `installed_in` is the database's name after an install, and otherwise empty. */
void capture_report_print(struct cli *c, const struct capture_report *r,
			  const struct check_report *verdicts,
			  struct bytes installed_in);
/* Adds the member "capture". */
void capture_report_put_json(struct json *j, const struct capture_report *r);

#endif
