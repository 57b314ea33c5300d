#ifndef CAPTURE_NATIVE_QUERY_H
#define CAPTURE_NATIVE_QUERY_H

/*
 * A statement that the hook watches, and callbacks around its plan's nodes. All of it lives
 * in the executor's memory, and ends with that.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

struct query {
	QueryDesc *desc;
	EState *estate;
	const char *me;      /* whose changes it does not wait for */
	Oid user;            /* who has started it */
	TimestampTz started; /* no later than its snapshot */
	bool may_repeat;     /* it is the client's own, and has not run yet */
	bool must_repeat; /* its snapshot has a half-done or an undone change */
	bool is_repeated; /* so it has a newer snapshot than its caller */
	bool shares_snapshot; /* perhaps, with its caller or with a function that it calls */
	bool decides_at_once; /* nothing may wait once it runs */
	bool is_decided;      /* the probe has covered all scans */
	bool has_rechecked;   /* it has followed a row to a newer version */
	bool skips_in_scan; /* so `scans` lacks one; see locks_skip_in_scan() */
	List *scans;        /* of reads.c */
	List *lockers;      /* of locks.c */

	/* Private. */
	struct query *next;
	int n_nodes;
	struct watched_node *nodes; /* by plan_node_id */
	MemoryContextCallback end;
};

/* Each callback may be NULL. `row` is NULL when the node has no more. */
struct node_callbacks {
	void (*before_row)(void *argument);
	void (*after_row)(void *argument, TupleTableSlot *row);
	void *argument;
	/* Before after_row(). After true, the node goes on to its next row. */
	bool (*drops_row)(void *argument, TupleTableSlot *row);
};

/* After standard_ExecutorStart(). */
struct query *query_new(QueryDesc *desc);

/* NULL if the statement is not watched. */
struct query *query_find(const EState *estate);

/* A node takes up to two sets of callbacks. */
void query_watch_node(struct query *q, PlanState *node,
		      struct node_callbacks callbacks);

#pragma GCC visibility pop

#endif
