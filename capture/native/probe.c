#include "capture/native/probe.h"

#include <commands/explain.h>
#if PG_VERSION_NUM >= 180000
#include <commands/explain_format.h>
#include <commands/explain_state.h>
#endif
#include <nodes/makefuncs.h>
#include <nodes/nodeFuncs.h>
#include <optimizer/optimizer.h>

/*
 * A tree mutator that replaces each of the statement's parameters, such as $1, with its
 * value as a constant. A parameter whose value is not at hand stays as it is.
 */
static Node *bind_values(Node *node, void *values)
{
	const Param *param = (Param *)node;
	ParamListInfo list = values;
	const ParamExternData *value;
	ParamExternData space;
	bool is_by_value;
	int16 size;

	if (!node || !IsA(node, Param))
		return expression_tree_mutator(node, bind_values, values);
	if (param->paramkind != PARAM_EXTERN || param->paramid < 1 ||
	    param->paramid > list->numParams)
		return node;
	value = list->paramFetch
			? list->paramFetch(list, param->paramid, true, &space)
			: &list->params[param->paramid - 1];
	if (value->ptype != param->paramtype)
		return node;
	get_typlenbyval(param->paramtype, &size, &is_by_value);
	return (Node *)makeConst(param->paramtype, param->paramtypmod,
				 param->paramcollid, size, value->value,
				 value->isnull, is_by_value);
}

/*
 * Binds the parameters in a list of clauses. It then folds casts and arrays of constants
 * into constants, as the planner would for these values.
 */
static void bind_clauses(List **clauses, ParamListInfo values)
{
	Node *bound = bind_values((Node *)*clauses, values);

	if (equal(bound, *clauses))
		return;
	*clauses = (List *)eval_const_expressions(NULL, bound);
	/* Folding can negate an operator, and leaves the new one without its function. */
	fix_opfuncids((Node *)*clauses);
}

static void bind_plans(const List *plans, ParamListInfo values);

/*
 * Binds the parameters in the conditions of a plan's scans and joins. A generic plan
 * shows $1 instead of a value, and the probe takes a comparison with a parameter for
 * true. So a node that this function misses only makes the probe wider.
 */
static void bind_plan(Plan *plan, ParamListInfo values)
{
	if (!plan)
		return;
	check_stack_depth();
	bind_clauses(&plan->qual, values);
	switch (nodeTag(plan)) {
	case T_IndexScan:
		bind_clauses(&((IndexScan *)plan)->indexqualorig, values);
		break;
	case T_IndexOnlyScan:
		bind_clauses(&((IndexOnlyScan *)plan)->indexqual, values);
		break;
	case T_BitmapHeapScan:
		bind_clauses(&((BitmapHeapScan *)plan)->bitmapqualorig, values);
		break;
	case T_NestLoop:
	case T_HashJoin:
	case T_MergeJoin:
		bind_clauses(&((Join *)plan)->joinqual, values);
		break;
	case T_Append:
		bind_plans(((Append *)plan)->appendplans, values);
		break;
	case T_MergeAppend:
		bind_plans(((MergeAppend *)plan)->mergeplans, values);
		break;
	case T_SubqueryScan:
		bind_plan(((SubqueryScan *)plan)->subplan, values);
		break;
	default:
		break;
	}
	bind_plan(plan->lefttree, values);
	bind_plan(plan->righttree, values);
}

static void bind_plans(const List *plans, ParamListInfo values)
{
	for (int i = 0; i < list_length(plans); i++)
		bind_plan(list_nth(plans, i), values);
}

/*
 * The running plan, as EXPLAIN (VERBOSE, FORMAT JSON) prints it, which is the probe's
 * input. It explains a copy, with the parameters' values bound, and does not plan again.
 */
static text *explain(const struct query *q)
{
	PlannedStmt *plan = copyObject(q->desc->plannedstmt);
	ExplainState *out = NewExplainState();
	int context;
	Oid user;

	plan->queryId = 0; /* or pg_stat_statements counts another call */
	if (q->desc->params) {
		bind_plan(plan->planTree, q->desc->params);
		bind_plans(plan->subplans, q->desc->params);
	}
	out->verbose = true;
	out->format = EXPLAIN_FORMAT_JSON;
	PushActiveSnapshot(q->estate->es_snapshot);
	/* Another role may fetch from a function's cursor. An error's abort restores the user. */
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(q->user, context | SECURITY_LOCAL_USERID_CHANGE);
	ExplainBeginOutput(out);
	ExplainOnePlan(plan, NULL, out, q->desc->sourceText, q->desc->params,
		       q->desc->queryEnv, EXPLAIN_WITHOUT_STATISTICS);
	ExplainEndOutput(out);
	SetUserIdAndSecContext(user, context);
	PopActiveSnapshot();
	return cstring_to_text_with_len(out->str->data, out->str->len);
}

/*
 * The arguments of treaty_at.decide_for_hook(), whose comment explains them. A `plan`,
 * `rel` or `holder` of 0 is passed as NULL.
 */
struct wait {
	Snapshot snapshot;
	TimestampTz started;
	const text *plan;
	Oid rel;
	Datum holder;
	NullableDatum lock;
	bool has_run, is_shared, may_repeat;
};

static const char *await(struct wait w)
{
	return sql_call("decide_for_hook", w.snapshot, 8,
			(struct sql_argument[]){
				{ TEXTOID, PointerGetDatum(w.plan), !w.plan },
				{ OIDOID, ObjectIdGetDatum(w.rel), !w.rel },
				{ TEXTOID, w.holder, !w.holder },
				{ INT8OID, w.lock.value, w.lock.isnull },
				{ BOOLOID, BoolGetDatum(w.has_run), false },
				{ BOOLOID, BoolGetDatum(w.is_shared), false },
				{ BOOLOID, BoolGetDatum(w.may_repeat), false },
				{ TIMESTAMPTZOID,
				  TimestampTzGetDatum(w.started), false } });
}

void probe_await_plan(struct query *q, bool has_run)
{
	MemoryContext scratch =
		AllocSetContextCreate(q->estate->es_query_cxt, "treaty probe",
				      ALLOCSET_DEFAULT_SIZES);
	MemoryContext previous = MemoryContextSwitchTo(scratch);
	const char *verdict =
		await((struct wait){ .snapshot = q->estate->es_snapshot,
				     .started = q->started,
				     .plan = explain(q),
				     .is_shared = q->shares_snapshot,
				     .has_run = has_run,
				     .may_repeat = q->may_repeat });

	q->must_repeat = strcmp(verdict, "repeat") == 0;
	MemoryContextSwitchTo(previous);
	MemoryContextDelete(scratch);
}

bool probe_await_holder(struct query *q, Oid rel, Datum holder,
			NullableDatum lock, bool has_run)
{
	const char *verdict =
		await((struct wait){ .snapshot = q->estate->es_snapshot,
				     .started = q->started,
				     .rel = rel,
				     .holder = holder,
				     .lock = lock,
				     .is_shared = q->shares_snapshot,
				     .has_run = has_run,
				     .may_repeat = q->may_repeat });

	q->must_repeat = strcmp(verdict, "repeat") == 0;
	return strcmp(verdict, "probe") == 0;
}

void probe_await_table(Oid rel)
{
	await((struct wait){ .snapshot = GetActiveSnapshot(),
			     .started = GetCurrentStatementStartTimestamp(),
			     .rel = rel });
}
