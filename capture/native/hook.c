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

/*
 * How often a statement may start again with a new snapshot. After that it gets the
 * conflict.
 */
enum { REPEATS_MAX = 10 };

/* The hooks of the libraries that were loaded before this one, or NULL. */
static ExecutorStart_hook_type next_start;
static ExecutorRun_hook_type next_run;
static ExecutorFinish_hook_type next_finish;
static ProcessUtility_hook_type next_utility;

/*
 * How many running statements enclose the one that starts now; 0 for the client's own
 * statement. DECLARE and the others of only_wraps_query() do not count.
 */
static int depth;

/* While a DECLARE runs, the depth at which its cursor's query starts. Otherwise -1. */
static int declaring_depth = -1;

/*
 * The depth inside the outermost running statement that writes or locks rows, or 0 if
 * there is none. Without an xid, a plain read waits only inside such a statement.
 */
static int writing_depth;

/*
 * Leaves a statement, normally or by an error. At depth 0 the client's own statement is
 * about to return, which is the last moment to deal with the errors that its functions
 * have caught.
 */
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

/*
 * True if this local transaction's scans must wait. Keep it equal to
 * treaty_at.reads_wait(), which it calls to raise the error for an invalid setting.
 */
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

/*
 * True for a statement that must not wait as the application's do. A foreign key's own
 * check or action is covered by the locks of the row triggers. Capture's PL/pgSQL
 * searches for holders, and would wait for the very rows that it looks for; its
 * statements begin with a mark, or read treaty_at.change. Those two signs count only
 * below depth 0, so a client's own statement is never exempt by them.
 */
static bool is_internal(const QueryDesc *desc, int flags)
{
	static const char mark[] = "/* treaty_at */";

	/*
	 * A foreign key's query skips triggers. So does the last SELECT of an SQL
	 * function, which is not exempt.
	 */
	if (InNoForceRLSOperation() && (flags & EXEC_FLAG_SKIP_TRIGGERS) &&
	    desc->dest->mydest != DestSQLFunction)
		return true;
	return depth > 0 &&
	       (!strncmp(desc->sourceText, mark, strlen(mark)) ||
		list_member_oid(
			desc->plannedstmt->relationOids,
			get_relname_relid("change", session_facts()->schema)));
}

/*
 * True if a range table entry is neither a system catalog nor one of capture's tables. It
 * avoids session_facts(), which needs a snapshot, because the end of a cursor has none.
 */
static bool is_applications(const PlannedStmt *plan, Index entry)
{
	Oid rel = rt_fetch(entry, plan->rtable)->relid;

	return rel >= FirstNormalObjectId &&
	       get_rel_namespace(rel) != get_namespace_oid("treaty_at", true);
}

/* True if the plan writes or locks rows of the application's tables. */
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

/*
 * True if the session has set treaty.bypass, with which a write without an xid does not
 * wait.
 */
static bool bypasses(void)
{
	bool is_on = false;

	return parse_bool(setting_value("treaty.bypass"), &is_on) && is_on;
}

/*
 * True if the hook must watch the statement. With an xid, or behind a participant's
 * barrier, that is every statement of the application in a hooked transaction. Otherwise
 * it is a write or a locking read, together with the reads of its triggers and functions.
 * The first such statement also does the work of treaty_at.enter_outside(), if the client
 * has not called that.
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

/*
 * True if the node scans a table that can have undecided rows: a permanent or unlogged
 * plain table of the application.
 */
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

/*
 * True if the plan calls a function that is not built in. The planner lists only such
 * functions in invalItems.
 */
static bool calls_own_function(const PlannedStmt *plan)
{
	for (int i = 0; i < list_length(plan->invalItems); i++)
		if (list_nth_node(PlanInvalItem, plan->invalItems, i)
			    ->cacheId == PROCOID)
			return true;
	return false;
}

/* The state of watch_node()'s walk over one plan. */
struct walk {
	QueryDesc *desc;
	struct query *q; /* made at the first node that needs it */
	bool waits, decides_at_once;
	JoinState *join; /* the join directly above the current node, or NULL */
	Bitmapset *seen; /* node ids; several nodes can share a subplan */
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

/*
 * Walks the plan's tree of states. It hands each scan of an application's table to
 * reads.c, and each LockRows node to locks.c.
 *
 * reads.c also needs the hash join or nested loop directly above a scan, where only a
 * Hash or Material node may lie in between. So the two children are visited first, with
 * w->join set. planstate_tree_walker() then visits the subplans and the members of an
 * Append without a join, and skips the children as already seen.
 */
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

/*
 * Watches a statement that the executor has initialized, and makes the waits that are
 * possible before it runs. `repeats` is how often it has started again so far. Returns
 * true if it must start again with a new snapshot, which is allowed only here, while
 * nothing has run.
 */
static bool watch_statement(QueryDesc *desc, bool waits, int repeats)
{
	const List *subplans = desc->estate->es_subplanstates;
	/*
	 * A parallel worker has no hook, and a cursor's rows may be read after the seal.
	 * So these two kinds of statement wait for all their scans at the start.
	 */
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
	/* A repeat first calls ExecutorFinish(), which would run a write in a CTE. */
	w.q->may_repeat = depth == 0 && repeats < REPEATS_MAX &&
			  !desc->plannedstmt->hasModifyingCTE;
	/*
	 * A write without an xid may have its values from a plain read of the undone row,
	 * which has not waited. So it must fail, and not run again.
	 */
	if (desc->operation != CMD_SELECT && setting_only_writes_wait())
		w.q->may_repeat = false;
	reads_start(w.q);
	w.q->may_repeat = false;
	return w.q->must_repeat;
}

/*
 * Puts C in front of the triggers of the statement's own write, and of each write in a
 * CTE.
 */
static void attach_triggers(const QueryDesc *desc)
{
	const List *in_ctes = desc->estate->es_auxmodifytables;

	if (IsA(desc->planstate, ModifyTableState))
		triggers_attach((ModifyTableState *)desc->planstate);
	for (int i = 0; i < list_length(in_ctes); i++)
		triggers_attach(list_nth(in_ctes, i));
}

/*
 * Initializes the executor for one try of a statement, attaches the triggers, and watches
 * the plan. Returns true if the statement must start again with a new snapshot.
 */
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

	/*
	 * In a function, an earlier expression may have taken an advisory lock that
	 * guards this statement.
	 */
	if (is_watched && depth > 0)
		advisory_keep(desc->snapshot);
	/*
	 * A function may read tables, and nothing can wait in parallel mode. So run such
	 * a plan without workers. The plan may be cached, so change a copy.
	 */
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
	/* The pruning of partitions may have called a function that has caught an error. */
	return_to(depth, false);
	return must_repeat;
}

/*
 * The ExecutorStart hook. A wait can show that the statement's snapshot is useless, for
 * example because it has only the first of a holder's two branches. If the statement may
 * repeat, its executor is then ended before it has yielded a row, and started again with
 * a new snapshot. Only READ COMMITTED repeats, because every wait under an old snapshot
 * ends in a conflict.
 */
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

/*
 * Makes a repeated statement's new snapshot the active one. The caller of the executor
 * has pushed the first snapshot, under which stable functions and parallel workers would
 * otherwise read. Returns true if it has pushed one.
 */
static bool push_repeated_snapshot(const QueryDesc *desc)
{
	const struct query *q = query_find(desc->estate);

	if (!q || !q->is_repeated)
		return false;
	PushActiveSnapshot(desc->snapshot);
	return true;
}

/*
 * True for a write that has met a concurrently updated row, and has rechecked its newer
 * version (EvalPlanQual).
 */
static bool has_rechecked(const PlanState *node)
{
	return IsA(node, ModifyTableState) &&
	       ((ModifyTableState *)node)->mt_epqstate.recheckplanstate;
}

/*
 * The table of a write that may have met a row which no scan has tested: by a recheck, or
 * by ON CONFLICT DO UPDATE. InvalidOid for any other node.
 */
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

/*
 * Call it in the PG_CATCH() block of a statement's run. If the statement is inside a
 * function, that function may catch the error, so caught.c remembers it.
 */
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

/*
 * Makes the waits that are possible only after the run: for the locked rows that locks.c
 * could not settle one by one, and for the changes that have committed since the
 * snapshot.
 */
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

/* Enters a running statement. return_to() leaves it. */
static void descend_into(const QueryDesc *desc)
{
	depth++;
	if (!writing_depth && !sql_is_running() &&
	    writes_or_locks(desc->plannedstmt))
		writing_depth = depth;
}

/*
 * The ExecutorRun hook. The checks come before it returns, so that a conflict fails the
 * statement. A cursor gets here once for each fetch.
 */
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

/*
 * The ExecutorFinish hook. The AFTER triggers fire here, and a write in a CTE runs to its
 * end, so both count as inside the statement.
 */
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

/*
 * COPY TO of a table has no plan, and reads every row under the active snapshot. So it
 * waits for every holder of the table.
 */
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

/*
 * True for a utility statement that only passes a query to the executor. That query
 * counts as the client's own, at the same depth.
 */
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

/*
 * The ProcessUtility hook. It counts the depth through CALL, DO and the like, so that
 * their statements count as a function's, and it makes COPY of a table wait.
 */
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
		/* A function may catch a deferred constraint's error, as of SET CONSTRAINTS. */
		if (outer_depth > 0 && session_is_hooked())
			caught_note(InvalidOid);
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
