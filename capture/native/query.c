#include "capture/native/query.h"

enum { CALLBACKS_MAX = 2 };

/* A node's own function for its next row, and the callbacks around that. */
struct watched_node {
	ExecProcNodeMtd run;
	int n_callbacks;
	struct node_callbacks callbacks[CALLBACKS_MAX];
};

/*
 * The watched statements that have not ended, the newest first. Cursors can end in any
 * order.
 */
static struct query *queries;

/*
 * Unlinks a query when its memory context goes. Unlike ExecutorEnd(), that also happens
 * after an error.
 */
static void forget_query(void *q)
{
	struct query **link = &queries;

	while (*link != q)
		link = &(*link)->next;
	*link = (*link)->next;
}

struct query *query_new(QueryDesc *desc)
{
	MemoryContext memory = desc->estate->es_query_cxt;
	struct query *q = MemoryContextAlloc(memory, sizeof(*q));

	*q = (struct query){
		.desc = desc,
		.estate = desc->estate,
		.me = MemoryContextStrdup(memory, setting_own_xid()),
		.user = GetUserId(),
		.started = GetCurrentStatementStartTimestamp(),
		.next = queries,
		.end = { .func = forget_query, .arg = q },
	};
	MemoryContextRegisterResetCallback(memory, &q->end);
	queries = q;
	return q;
}

struct query *query_find(const EState *estate)
{
	struct query *q = queries;

	while (q && q->estate != estate)
		q = q->next;
	return q;
}

static bool is_dropped(const struct watched_node *w, TupleTableSlot *row)
{
	for (int i = 0; i < w->n_callbacks; i++)
		if (w->callbacks[i].drops_row &&
		    w->callbacks[i].drops_row(w->callbacks[i].argument, row))
			return true;
	return false;
}

/*
 * Takes the place of a watched node's ExecProcNode function. A PlanState has no member
 * for an extension, so the callbacks are found by the statement and the node's id.
 */
static TupleTableSlot *run_watched(PlanState *node)
{
	const struct watched_node *w =
		&query_find(node->state)->nodes[node->plan->plan_node_id];
	TupleTableSlot *row;

	for (int i = 0; i < w->n_callbacks; i++)
		if (w->callbacks[i].before_row)
			w->callbacks[i].before_row(w->callbacks[i].argument);
	do
		row = w->run(node);
	while (!TupIsNull(row) && is_dropped(w, row));
	for (int i = 0; i < w->n_callbacks; i++)
		if (w->callbacks[i].after_row)
			w->callbacks[i].after_row(w->callbacks[i].argument,
						  TupIsNull(row) ? NULL : row);
	return row;
}

void query_watch_node(struct query *q, PlanState *node,
		      struct node_callbacks callbacks)
{
	int id = node->plan->plan_node_id;
	struct watched_node *w;

	if (id >= q->n_nodes) {
		int n = 2 * id + 2;

		w = MemoryContextAllocZero(q->estate->es_query_cxt,
					   n * sizeof(*w));
		if (q->nodes)
			memcpy(w, q->nodes, q->n_nodes * sizeof(*w));
		q->nodes = w;
		q->n_nodes = n;
	}
	w = &q->nodes[id];
	if (w->n_callbacks == CALLBACKS_MAX)
		elog(ERROR, "node %d of the plan is watched too often", id);
	if (w->n_callbacks == 0) {
		w->run = node->ExecProcNodeReal;
		ExecSetExecProcNode(node, run_watched);
	}
	w->callbacks[w->n_callbacks++] = callbacks;
}
