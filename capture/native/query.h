#ifndef CAPTURE_NATIVE_QUERY_H
#define CAPTURE_NATIVE_QUERY_H

/*
 * A statement that the executor hook watches, and callbacks around the nodes of its plan.
 * reads.c and locks.c use those to act before a scan yields a row, or after a row is
 * locked. All of it lives in the executor's memory context, and ends with the statement.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

struct query {
	QueryDesc *desc;
	EState *estate;
	const char *me;      /* the xid for whose changes it does not wait */
	Oid user;            /* the role that has started it */
	TimestampTz started; /* no later than its snapshot */
	/* It is the client's own statement and has not run yet, so it can start again. */
	bool may_repeat;
	/* Its snapshot shows an undone change, or lies between two branches of a holder. */
	bool must_repeat;
	/* It has started again, and so has a newer snapshot than the active one. */
	bool is_repeated;
	/* Its caller, or a stable function that it calls, may read under the same snapshot. */
	bool shares_snapshot;
	/* It is a cursor or a parallel plan, so every wait must come before it runs. */
	bool decides_at_once;
	/* The probe has covered all its scans, so they need no further test. */
	bool is_decided;
	/* It has followed a row to a version that is newer than its snapshot (EvalPlanQual). */
	bool has_rechecked;
	/* `scans` lacks a scan with SKIP LOCKED; see locks_skip_in_scan(). */
	bool skips_in_scan;
	List *scans;   /* struct scan_watch, of reads.c */
	List *lockers; /* struct locker, of locks.c */

	/* Private. */
	struct query *next;
	int n_nodes;
	struct watched_node *nodes; /* by plan_node_id */
	MemoryContextCallback end;
};

/*
 * What runs around each request for a node's next row. Each callback may be NULL.
 * after_row() gets NULL when the node has no more rows.
 */
struct node_callbacks {
	void (*before_row)(void *argument);
	void (*after_row)(void *argument, TupleTableSlot *row);
	void *argument;
	/* Runs before after_row(). If it returns true, the node goes on to its next row. */
	bool (*drops_row)(void *argument, TupleTableSlot *row);
};

/*
 * Begins to watch a statement. Call it after ExecutorStart() has made the statement's
 * EState.
 */
struct query *query_new(QueryDesc *desc);

/* NULL if the statement is not watched. */
struct query *query_find(const EState *estate);

/*
 * Adds callbacks to a node before it runs. A node takes up to two sets, which run in the
 * order of these calls.
 */
void query_watch_node(struct query *q, PlanState *node,
		      struct node_callbacks callbacks);

#pragma GCC visibility pop

#endif
