#ifndef RM_AGENT_AT_IMAGE_WORK_H
#define RM_AGENT_AT_IMAGE_WORK_H

/*
 * One statement on its way through the engine, and the steps that all kinds of
 * statements share.
 */

#include "rm-agent/at/image/description.h"
#include "rm-agent/at/image/image_sql.h"
#include "rm-agent/at/image/replay.h"
#include "rm-agent/at/image/trust_table.h"
#include "undo/image.h"

struct work {
	struct treaty_at *at;
	struct treaty_tx *tx;
	const struct sql_script *script;
	const struct sql_statement *st;
	struct at_run *run;
	struct target *target;
	struct arena *arena;
	struct bytes narrow;   /* SQL: one more condition for .before */
	bool locks_subqueries; /* of the query for .before; see subqueries.h */
	struct image before;
	struct image after;
	struct at_done done;
	struct replay replay;
	size_t n_items; /* that the record had when the statement ran */
	/* What is read first waits for the statement, and goes in front of it. */
	bool at_once;
	struct at_ahead ahead;
	/* In this order, the last of .ahead. */
	bool reads_ahead, looks_ahead;
	struct description_check check;
	struct db_stmt look; /* at the home, behind locked rows; may be empty */
	struct at_behind behind;         /* MariaDB: one row's after image … */
	struct db_stmt join;             /* … with the home; may be empty */
	const struct db_result *derived; /* of .before; see values.h */
	bool checks_after; /* unproven_refuse_after() will see its rows */
	/* Set by an attempt that lookup/peek.h may have misled. It fails with E_AGAIN, and the
	 * caller takes it back and makes one more. */
	bool locks_gaps;
	/* Outside a global transaction: how long read/wait_keys.h may wait with the write's row locks.
	 * 0: as in a global one. */
	uint32_t holding_ms;
	bool uses_defaults; /* to find a plain INSERT's rows, so they must not change */
	/* For mysql/tally.h. */
	struct {
		struct server_counts *deferred; /* a sample's first reading */
		bool counts_restarts;
		struct server_counts before_run;
		uint64_t restarts;
	} tally;
	bool *fresh; /* PostgreSQL: which returned rows are new, by place */
	bool ran;    /* the application's statement has run … */
	bool failed; /* … and failed by itself, so that it changed nothing */
	enum db_class class; /* of the failure of the statement itself */
};

static inline bool work_writes(const struct work *w)
{
	return w->st->verdict == SQL_PROTECT && w->st->kind != SQL_SELECT_LOCK;
}

/* SQLite may hand out its rows after the call, and releases no savepoint until then. */
static inline bool work_may_stream(const struct work *w)
{
	return w->at->dialect == DIALECT_SQLITE && w->st->returning.len > 0;
}

/* Whether the application has passed the target to treaty_at_trust_table(). */
static inline bool work_is_trusted(const struct work *w)
{
	const struct table *t = w->target->table;

	return trust_has_table(&w->at->trust, t->schema, t->name);
}

static inline struct image_source work_source(const struct work *w)
{
	return (struct image_source){ .script = w->script,
				      .st = w->st,
				      .target = w->target };
}

/* How the statement calls its target. */
struct bytes work_qualifier(const struct work *w);
/* Whether one of the assignments names the column. */
bool work_assigns(const struct work *w, const struct sql_assign *assigns,
		  size_t n, struct bytes column);
/* The place of a column that the statement names in the target, or n_columns. */
size_t work_find_column(const struct work *w, struct bytes name);
/* sql_traits() of a span, with SQL_WRITES if it calls a function that is allowed to write. */
unsigned work_traits(const struct work *w, struct sql_span span);
/* Whether PostgreSQL has MERGE … RETURNING, which write/merge.h needs. */
bool merge_reports_rows(const struct work *w);
/* Runs a query of Treaty's without parameters, unless `sql` is incomplete. `what` is for
 * at_fail_db(). Codes as db_exec(), with the connection's error. */
MUST_CHECK int work_query(struct work *w, const struct buf *sql,
			  const char *what, struct db_result *out);
/* Adds .before and .after to the undo record. */
MUST_CHECK int work_record(struct work *w, enum item_kind kind);

/* Find the target and ask whether it can be protected. */
MUST_CHECK int work_target(struct work *w);
/* The description of the target is still true; E_AGAIN: it was not, try
 * again. */
MUST_CHECK int work_check_target(struct work *w);
/* The same, but it may be found out only by work_run(), which must be what comes
 * next. */
MUST_CHECK int work_check_along(struct work *w);
/* The statement failed before it ran, with rc: was the description wrong? Then
 * E_AGAIN, else rc. */
MUST_CHECK int work_explain(struct work *w, int rc);
/* Lock the rows that the statement's own condition meets and read them to
 * .before; work_check_target() in the same round trip. */
MUST_CHECK int work_read_before(struct work *w);
/* Run the application's statement; see at_run.run. With .at_once what went in
 * front of it is judged first, and E_AGAIN is as if it had not run. */
MUST_CHECK int work_run(struct work *w, struct bytes text, bool rows);

#endif
