#include "capture/native/hook.h"

#include "capture/native/advisory.h"
#include "capture/native/branch.h"
#include "capture/native/caught.h"
#include "capture/native/locks.h"
#include "capture/native/reads.h"
#include "capture/native/triggers.h"

#include <access/parallel.h>
#include <access/transam.h>
#include <catalog/namespace.h>
#include <nodes/nodeFuncs.h>
#include <parser/parsetree.h>
#include <tcop/utility.h>

/* Then the statement gets the conflict. */
enum { REPEATS_MAX = 10 };

static ExecutorStart_hook_type next_start;
static ExecutorRun_hook_type next_run;
static ExecutorFinish_hook_type next_finish;
static ProcessUtility_hook_type next_utility;

/* How many statements enclose the one that starts now. DECLARE and the like do not count. */
static int depth;

/* The statement that starts at this depth is a DECLARE's, or -1. */
static int declaring_depth = -1;

/* The depth inside the outermost running statement that writes or locks, or 0. */
static int writing_depth;

static void return_to(int outer_depth, bool is_failing)
{
	depth = outer_depth;
	if (depth < writing_depth)
		writing_depth = 0;
	if (depth > 0)
		return;
	caught_await(is_failing);
	sql_raise_swallowed(is_failing);
}

/* As reads_wait(), which raises the errors. */
static bool reads_wait(void)
{
	const char *reads = setting_reads();

	if (!*setting_value("treaty.xid"))
		return !strcmp(reads, "wait") &&
		       session_facts()->keeps_former_rows;
	if (!*reads || !strcmp(reads, "undecided"))
		return false;
	if (strcmp(reads, "wait") != 0 || !session_facts()->keeps_former_rows)
		sql_call("reads_wait", GetActiveSnapshot(), 0, NULL);
	return true;
}

/* A foreign key's check or action, or a search of capture's own. */
static bool is_internal(const QueryDesc *desc, int flags)
{
	static const char mark[] = "/* treaty_at */";

	/* The last SELECT of an SQL function has that flag too. */
	if (InNoForceRLSOperation() && (flags & EXEC_FLAG_SKIP_TRIGGERS) &&
	    desc->dest->mydest != DestSQLFunction)
		return true;
	return depth > 0 &&
	       (!strncmp(desc->sourceText, mark, strlen(mark)) ||
		list_member_oid(
			desc->plannedstmt->relationOids,
			get_relname_relid("change", session_facts()->schema)));
}

/* A cursor's end has no snapshot for session_facts(). */
static bool is_applications(const PlannedStmt *plan, Index entry)
{
	Oid rel = rt_fetch(entry, plan->rtable)->relid;

	return rel >= FirstNormalObjectId &&
	       get_rel_namespace(rel) != get_namespace_oid("treaty_at", true);
}

/* Whether it writes or locks rows of the application's tables. */
static bool writes_or_locks(const PlannedStmt *plan)
{
	for (int i = 0; i < list_length(plan->resultRelations); i++)
		if (is_applications(plan,
				    list_nth_int(plan->resultRelations, i)))
			return true;
	for (int i = 0; i < list_length(plan->rowMarks); i++) {
		const PlanRowMark *mark = list_nth(plan->rowMarks, i);

		if (RowMarkRequiresRowShareLock(mark->markType) &&
		    is_applications(plan, mark->rti))
			return true;
	}
	return false;
}

static bool bypasses(void)
{
	bool is_on = false;

	return parse_bool(setting_value("treaty.bypass"), &is_on) && is_on;
}

/*
 * Whether the hook must watch a statement. Without an xid that is a write or a locking read, with
 * the reads of its triggers and functions. The first one does enter_outside() for a session whose
 * client has not.
 */
static bool must_watch(const QueryDesc *desc, int flags)
{
	const PlannedStmt *plan = desc->plannedstmt;

	if (!setting_only_writes_wait())
		return session_is_hooked() && !is_internal(desc, flags);
	if (IsParallelWorker() || !(writing_depth || writes_or_locks(plan)) ||
	    bypasses() || is_internal(desc, flags))
		return false;
	if (!*setting_value("treaty.outside") && branch_enter_outside())
		setting_set_local("treaty.outside", "writes");
	return session_is_hooked();
}

static bool scans_table(const PlanState *node)
{
	Relation table;

	switch (nodeTag(node)) {
	case T_SeqScanState:
	case T_SampleScanState:
	case T_IndexScanState:
	case T_IndexOnlyScanState:
	case T_BitmapHeapScanState:
	case T_TidScanState:
	case T_TidRangeScanState:
	case T_CustomScanState:
		table = ((ScanState *)node)->ss_currentRelation;
		break;
	default:
		return false;
	}
	return table && RelationGetRelid(table) >= FirstNormalObjectId &&
	       table->rd_rel->relkind == RELKIND_RELATION &&
	       table->rd_rel->relpersistence != RELPERSISTENCE_TEMP &&
	       RelationGetNamespace(table) != session_facts()->schema;
}

static bool calls_own_function(const PlannedStmt *plan)
{
	for (int i = 0; i < list_length(plan->invalItems); i++)
		if (list_nth_node(PlanInvalItem, plan->invalItems, i)
			    ->cacheId == PROCOID)
			return true;
	return false;
}

struct walk {
	QueryDesc *desc;
	struct query *q; /* made at the first node that needs it */
	bool waits, decides_at_once;
	JoinState *join;
	Bitmapset *seen; /* several nodes can share a subplan */
};

static struct query *query_of(struct walk *w)
{
	if (!w->q) {
		w->q = query_new(w->desc);
		w->q->shares_snapshot =
			depth > 0 || calls_own_function(w->desc->plannedstmt);
		w->q->decides_at_once = w->decides_at_once;
	}
	return w->q;
}

static bool watch_node(PlanState *node, void *walk)
{
	struct walk *w = walk;
	JoinState *join = w->join;

	if (!node || bms_is_member(node->plan->plan_node_id, w->seen))
		return false;
	w->seen = bms_add_member(w->seen, node->plan->plan_node_id);
	if (w->waits && scans_table(node)) {
		if (locks_skip_in_scan((ScanState *)node))
			query_of(w)->skips_in_scan = true;
		else
			reads_add_scan(query_of(w), (ScanState *)node, join);
	} else if (IsA(node, LockRowsState)) {
		locks_add_node(query_of(w), (LockRowsState *)node);
	}

	if (IsA(node, HashJoinState) || IsA(node, NestLoopState))
		w->join = (JoinState *)node;
	else if (!IsA(node, HashState) && !IsA(node, MaterialState))
		w->join = NULL;
	watch_node(outerPlanState(node), w);
	watch_node(innerPlanState(node), w);
	w->join = NULL; /* for its subplans and members */
	planstate_tree_walker(node, watch_node, w);
	w->join = join;
	return false;
}

/* True if it must start again with a new snapshot. It has had so many `repeats`. */
static bool watch_statement(QueryDesc *desc, bool waits, int repeats)
{
	const List *subplans = desc->estate->es_subplanstates;
	/* A worker has no hook, and a cursor's rows may be read after the seal. */
	struct walk w = { .desc = desc,
			  .waits = waits,
			  .decides_at_once =
				  desc->plannedstmt->parallelModeNeeded ||
				  declaring_depth == depth };

	watch_node(desc->planstate, &w);
	for (int i = 0; i < list_length(subplans); i++)
		watch_node(list_nth(subplans, i), &w);
	if (!w.q)
		return false;
	w.q->is_repeated = repeats > 0;
	/* ExecutorFinish() would run a write in a CTE. */
	w.q->may_repeat = depth == 0 && repeats < REPEATS_MAX &&
			  !desc->plannedstmt->hasModifyingCTE;
	/* An outside write may have values from a read that has not waited. */
	if (desc->operation != CMD_SELECT && setting_only_writes_wait())
		w.q->may_repeat = false;
	reads_start(w.q);
	w.q->may_repeat = false;
	return w.q->must_repeat;
}

static void attach_triggers(const QueryDesc *desc)
{
	const List *in_ctes = desc->estate->es_auxmodifytables;

	if (IsA(desc->planstate, ModifyTableState))
		triggers_attach((ModifyTableState *)desc->planstate);
	for (int i = 0; i < list_length(in_ctes); i++)
		triggers_attach(list_nth(in_ctes, i));
}

/* As watch_statement(). */
static bool start(QueryDesc *desc, int flags, int repeats)
{
	const PlannedStmt *plan = desc->plannedstmt;
	bool runs = !(flags & EXEC_FLAG_EXPLAIN_ONLY) && !sql_is_running();
	bool is_watched = runs &&
			  (plan->relationOids || plan->parallelModeNeeded) &&
			  must_watch(desc, flags);
	bool waits = is_watched && reads_wait();
	MemoryContext previous;
	bool must_repeat;

	if (is_watched && depth > 0)
		advisory_keep(desc->snapshot);
	/* A function may read tables, and nothing can wait in parallel mode. */
	if (waits && plan->parallelModeNeeded && calls_own_function(plan)) {
		desc->plannedstmt =
			memcpy(palloc(sizeof(*plan)), plan, sizeof(*plan));
		desc->plannedstmt->parallelModeNeeded = false;
	}
	(next_start ? next_start : standard_ExecutorStart)(desc, flags);
	if (!runs)
		return false;
	previous = MemoryContextSwitchTo(desc->estate->es_query_cxt);
	attach_triggers(desc);
	must_repeat = is_watched && watch_statement(desc, waits, repeats);
	MemoryContextSwitchTo(previous);
	return_to(
		depth,
		false); /* the pruning of partitions may have called a function */
	return must_repeat;
}

/* Only READ COMMITTED repeats, because every wait under an old snapshot is a conflict. */
static void on_start(QueryDesc *desc, int flags)
{
	bool must_repeat = start(desc, flags, 0);

	for (int repeats = 1; must_repeat; repeats++) {
		ExecutorFinish(desc);
		ExecutorEnd(desc);
		UnregisterSnapshot(desc->snapshot);
		desc->snapshot = RegisterSnapshot(GetTransactionSnapshot());
		PushActiveSnapshot(desc->snapshot);
		must_repeat = start(desc, flags, repeats);
		PopActiveSnapshot();
	}
}

/* Stable functions and parallel workers read under the active snapshot. True if it has pushed one. */
static bool push_repeated_snapshot(const QueryDesc *desc)
{
	const struct query *q = query_find(desc->estate);

	if (!q || !q->is_repeated)
		return false;
	PushActiveSnapshot(desc->snapshot);
	return true;
}

static bool has_rechecked(const PlanState *node)
{
	return IsA(node, ModifyTableState) &&
	       ((ModifyTableState *)node)->mt_epqstate.recheckplanstate;
}

/* The table of a write that may have met a row which no scan has tested, or 0. */
static Oid untested_table(const PlanState *node)
{
	const ModifyTableState *write = (ModifyTableState *)node;

	if (!IsA(node, ModifyTableState) ||
	    !(has_rechecked(node) ||
	      ((ModifyTable *)node->plan)->onConflictAction ==
		      ONCONFLICT_UPDATE))
		return InvalidOid;
	return RelationGetRelid(write->rootResultRelInfo->ri_RelationDesc);
}

/* In the PG_CATCH() block of a statement's run. A function around it may catch the error. */
static void fail_run(const QueryDesc *desc)
{
	const List *in_ctes = desc->estate->es_auxmodifytables;

	if (depth > 1 && session_is_hooked()) {
		caught_note(untested_table(desc->planstate));
		for (int i = 0; i < list_length(in_ctes); i++)
			caught_note(untested_table(list_nth(in_ctes, i)));
	}
	return_to(depth - 1, true);
}

static void check_after_run(const QueryDesc *desc)
{
	struct query *q = query_find(desc->estate);
	MemoryContext previous;

	if (!q)
		return;
	previous = MemoryContextSwitchTo(q->estate->es_query_cxt);
	q->has_rechecked |= has_rechecked(desc->planstate);
	for (int i = 0; i < list_length(q->estate->es_auxmodifytables); i++)
		q->has_rechecked |= has_rechecked(
			list_nth(q->estate->es_auxmodifytables, i));
	locks_finish_run(q);
	reads_check_newer(q);
	MemoryContextSwitchTo(previous);
}

static void descend_into(const QueryDesc *desc)
{
	depth++;
	if (!writing_depth && !sql_is_running() &&
	    writes_or_locks(desc->plannedstmt))
		writing_depth = depth;
}

static void on_run(QueryDesc *desc, RUN_PARAMETERS)
{
	bool has_pushed = push_repeated_snapshot(desc);

	descend_into(desc);
	PG_TRY();
	{
		(next_run ? next_run : standard_ExecutorRun)(desc,
							     RUN_ARGUMENTS);
		check_after_run(desc);
		advisory_keep(NULL);
	}
	PG_CATCH();
	{
		fail_run(desc);
		PG_RE_THROW();
	}
	PG_END_TRY();
	if (has_pushed)
		PopActiveSnapshot();
	return_to(depth - 1, false);
}

/* The triggers fire here, and a write in a CTE completes. */
static void on_finish(QueryDesc *desc)
{
	bool has_pushed = push_repeated_snapshot(desc);

	descend_into(desc);
	PG_TRY();
	{
		(next_finish ? next_finish : standard_ExecutorFinish)(desc);
		if (desc->plannedstmt->hasModifyingCTE)
			check_after_run(desc);
		if (desc->operation != CMD_SELECT)
			advisory_keep(NULL);
	}
	PG_CATCH();
	{
		fail_run(desc);
		PG_RE_THROW();
	}
	PG_END_TRY();
	if (has_pushed)
		PopActiveSnapshot();
	return_to(depth - 1, false);
}

/* COPY of a table has no plan, and reads under the active snapshot. */
static void await_copied_table(const CopyStmt *copy)
{
	Oid rel;

	if (copy->is_from || !copy->relation || setting_only_writes_wait() ||
	    !session_is_hooked() || !reads_wait())
		return;
	rel = RangeVarGetRelid(copy->relation, AccessShareLock, true);
	if (rel)
		reads_await_table(rel);
}

/* Whether the statement's query is the client's own. */
static bool only_wraps_query(const Node *statement)
{
	switch (nodeTag(statement)) {
	case T_DeclareCursorStmt:
	case T_ExecuteStmt:
	case T_CreateTableAsStmt:
	case T_ExplainStmt:
		return true;
	case T_CopyStmt:
		return !((CopyStmt *)statement)->is_from;
	default:
		return false;
	}
}

static void on_utility(PlannedStmt *plan, const char *source, bool is_read_only,
		       ProcessUtilityContext context, ParamListInfo params,
		       QueryEnvironment *environment, DestReceiver *receiver,
		       QueryCompletion *completion)
{
	const Node *statement = plan->utilityStmt;
	int outer_depth = depth, outer_declaring = declaring_depth;
	bool runs_code = IsA(statement, CallStmt) || IsA(statement, DoStmt) ||
			 IsA(statement, CopyStmt) ||
			 IsA(statement, ConstraintsSetStmt);

	if (IsA(statement, CopyStmt))
		await_copied_table((CopyStmt *)statement);
	if (IsA(statement, DeclareCursorStmt))
		declaring_depth = depth;
	if (!only_wraps_query(statement))
		depth++;
	PG_TRY();
	{
		(next_utility ? next_utility : standard_ProcessUtility)(
			plan, source, is_read_only, context, params,
			environment, receiver, completion);
		if (runs_code)
			advisory_keep(NULL);
	}
	PG_CATCH();
	{
		declaring_depth = outer_declaring;
		if (outer_depth > 0 && session_is_hooked())
			caught_note(InvalidOid); /* of a deferred constraint */
		return_to(outer_depth, true);
		PG_RE_THROW();
	}
	PG_END_TRY();
	declaring_depth = outer_declaring;
	return_to(outer_depth, false);
}

void hook_init(void)
{
	next_start = ExecutorStart_hook;
	next_run = ExecutorRun_hook;
	next_finish = ExecutorFinish_hook;
	next_utility = ProcessUtility_hook;
	ExecutorStart_hook = on_start;
	ExecutorRun_hook = on_run;
	ExecutorFinish_hook = on_finish;
	ProcessUtility_hook = on_utility;
}
