#ifndef RM_AGENT_AT_RESOURCE_UNDOING_H
#define RM_AGENT_AT_RESOURCE_UNDOING_H

/*
 * One try to undo one branch, for phase_two.c and child_check.c. `treaty tx resolve` uses it
 * for the records of Seata's clients, without a resource.
 */

#include "rm-agent/at/cascade/counters.h"
#include "rm-agent/at/resource/resource_impl.h"
#include "rm-agent/db/catalog.h"
#include "undo/compensate.h"

struct undoing {
	struct at_resource *r;
	struct db *db;
	const struct agent_command *command;
	struct agent_result *result;
	struct arena arena;
	struct value ids[2];
	struct standing standing; /* of the server of .db */
	struct record record;
	/* Recognizes values of the record that must not be written; or NULL. */
	bool (*is_placeholder)(struct value v);
	struct plan *plan;
	const struct catalog_table *tables; /* of the record, as they are now */
	/* The second way, see be_careful(). */
	bool careful;
	bool updates_first; /* the third */
	bool unchecked;     /* foreign keys are off */
	/* MySQL: values that only a lax sql_mode lets in are written back, too,
	 * and all is read again. */
	bool lax;
	bool migrated; /* the record was adapted to altered tables */
	bool spoiled;  /* the session is not as others expect it */
	/* PostgreSQL: foreign keys with an ON DELETE action into tables that phase
	 * two may not read, and their counters before the first write. */
	const struct catalog_link **hidden;
	struct counters *counters;
	size_t n_hidden;
};

/* Keys of a read, rows of a write; see undo/compensate.h. */
#define AT_ONCE 1000

/* What the coordinator and the operator hear; both return rc. */
int undoing_say(struct undoing *u, int rc, enum branch_status status,
		const char *text);
/* The database failed at `what`; it may be better later. */
int undoing_retry(struct undoing *u, int rc, const char *what);

/* Runs `work` in a local transaction, and commits if it returns OK. */
MUST_CHECK int undoing_once(struct undoing *u, int (*work)(struct undoing *u));
/* Whether undoing_once() should run again after it returned rc. */
bool undoing_may_retry(const struct undoing *u, int rc);
/* Locks and checks the rows of .record, with the command's resolution. E_DIRTY: the
 * result's detail has the difference. */
MUST_CHECK int undoing_check(struct undoing *u);
/* Restores the rows, after undoing_check() has returned OK. */
MUST_CHECK int undoing_write(struct undoing *u);

/* The branch is undone: its row in the table of Seata's client goes, too. */
MUST_CHECK int guard_forget(struct undoing *u);
/* We have no record of the branch: see that they have none either, and that none can
 * come. E_STATE: they have one. */
MUST_CHECK int guard_defend(struct undoing *u);

/*
 * Look for rows of others that refer to rows which the undo will delete; these
 * become dirty. All rows are read, none is written. Codes as db_exec().
 */
MUST_CHECK int undoing_look(struct undoing *u);
/* After the last write. E_DIRTY: a DELETE of the undo cascaded into rows that
 * undoing_look() could not see. Other codes as db_exec(). */
MUST_CHECK int undoing_check_hidden(struct undoing *u);

#endif
