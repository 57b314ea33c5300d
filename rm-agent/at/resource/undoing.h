#ifndef RM_AGENT_AT_RESOURCE_UNDOING_H
#define RM_AGENT_AT_RESOURCE_UNDOING_H

/*
 * The state of one attempt to roll back a branch, shared by phase_two.c, shapes.c,
 * child_check.c, guard.c and generation.c. If the branch has no undo record, the last one checks that the
 * undo table is still the one that it wrote to. `treaty tx resolve` uses this state without
 * a resource, for the records of Seata clients.
 */

#include "rm-agent/at/resource/counters.h"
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
	struct value written,
		clock; /* the record's time and the database's, in UTC */
	/* Recognizes values of the record that must not be written; or NULL. */
	bool (*is_placeholder)(struct value v);
	struct plan *plan;
	struct buf notes; /* plan_put_notes() of the plan that is written */
	const struct catalog_table
		*tables; /* the record's tables in today's catalog */
	/* After shapes_load(): references that own .tables, ended by NULL. */
	struct shared_table **shapes;
	/* The second strategy, after a constraint violation: see be_careful(). */
	bool careful;
	bool updates_first; /* the third strategy */
	bool unchecked;     /* foreign keys are off */
	/* MySQL: also restores values that only a lax sql_mode accepts, and rereads the
	 * rows to verify them. */
	bool lax;
	bool migrated; /* the record was adapted to altered tables */
	bool spoiled;  /* session state changed; do not reuse the connection */
	/* PostgreSQL: foreign keys with an ON DELETE action into tables that phase
	 * two may not read, and their counters before the first write. */
	const struct catalog_link **hidden;
	struct counters *counters;
	size_t n_hidden;
};

/* The batch size in keys per read and rows per write; see undo/compensate.h. */
#define AT_ONCE 1000

/* Sets the status and error text for the coordinator and the operator. Returns rc. */
int undoing_say(struct undoing *u, int rc, enum branch_status status,
		const char *text);
/* Reports rc by its name as retryable, unless it is OK. Returns rc. */
int undoing_code(struct undoing *u, int rc);
/* Reports a retryable database error during `what`. Returns rc. */
int undoing_retry(struct undoing *u, int rc, const char *what);

/* The same for a write, which is final if the database has refused the data. `typed`: it had
 * an operator's values. */
int undoing_fail_write(struct undoing *u, int rc, const char *what, bool typed);
/* `what` for such a write, with the types of the columns; `table` may be NULL for all. */
const char *undoing_describe_values(struct undoing *u,
				    const struct table *table);
/* For plan_each_typed(): refuses the resolution unless the value is stored as typed. */
MUST_CHECK int undoing_compare_typed(void *undoing,
				     const struct typed_cell *cell);

/* Runs `work` in a local transaction, and commits if it returns OK. */
MUST_CHECK int undoing_once(struct undoing *u, int (*work)(struct undoing *u));
/* Whether undoing_once() should run again after it returned rc. */
bool undoing_may_retry(const struct undoing *u, int rc);
/* Adds the schemas that .record's tables need to PostgreSQL's search_path, until the
 * transaction ends. The tables must exist. */
MUST_CHECK int undoing_extend_path(struct undoing *u);
/* Locks and checks the rows of .record, with the command's resolution. E_DIRTY: the
 * result's detail has the difference. */
MUST_CHECK int undoing_check(struct undoing *u);
/* Whether the setting undo_columns names the table. */
bool undoing_lists_table(const struct undoing *u, struct bytes schema,
			 struct bytes name);
/* versions.c: calls plan_advance() for each version of a table of .record. E_NOMEM. */
MUST_CHECK int undoing_advance_versions(struct undoing *u, size_t table);
/* Its last step, for a .plan that has its verdicts. */
MUST_CHECK int undoing_resolve(struct undoing *u);
/* Restores the rows, after undoing_check() has returned OK. */
MUST_CHECK int undoing_write(struct undoing *u);

/* Whether this attempt may use the cached descriptions. It may run queries. */
bool shapes_apply(const struct undoing *u);
/* As catalog_load_shape() for each table of .record; one that is gone stays zero. Forgets the
 * statements that may have been prepared for another definition. shapes_release() must follow. */
MUST_CHECK int shapes_load(struct undoing *u, struct catalog_table *out);
void shapes_release(struct undoing *u);

/* For a branch without an undo record. E_UNKNOWN unless it wrote to this undo table. */
MUST_CHECK int generation_check(struct undoing *u);
/* Reports that the branch's undo table is gone. Returns E_UNKNOWN. */
int generation_lost(struct undoing *u);

/* Deletes the guard row from Seata's undo table after a rollback. */
MUST_CHECK int guard_forget(struct undoing *u);
/* For a branch without an agent's undo record, inserts a rollback fence into Seata's
 * undo table. E_STATE: that table has a record of the branch. */
MUST_CHECK int guard_defend(struct undoing *u);

/*
 * Finds other transactions' child rows that reference rows which the undo will delete,
 * and marks those parents dirty. Writes nothing. Codes as db_exec().
 */
MUST_CHECK int undoing_look(struct undoing *u);
/* After the last write. E_DIRTY: a DELETE of the undo cascaded into rows that
 * undoing_look() could not see. Other codes as db_exec(). */
MUST_CHECK int undoing_check_hidden(struct undoing *u);

#endif
