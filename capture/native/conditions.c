#include "capture/native/conditions.h"

#include "capture/native/literal.h"

#include <access/transam.h>
#include <catalog/partition.h>
#include <catalog/pg_proc.h>
#include <nodes/makefuncs.h>
#include <nodes/nodeFuncs.h>
#include <optimizer/optimizer.h>
#include <utils/array.h>
#include <utils/typcache.h>

/* The longest array of keys that is searched key by key. */
enum { KEYS_MAX = 1000 };

/*
 * True if the type's input function is the server's own, and reads an image's text as the
 * same value under all settings.
 */
static bool is_parseable(Oid type)
{
	Oid input, parameter;

	getTypeInputInfo(getBaseType(type), &input, &parameter);
	switch (input) {
	case F_BOOLIN:
	case F_INT2IN:
	case F_INT4IN:
	case F_INT8IN:
	case F_NUMERIC_IN:
	case F_FLOAT4IN:
	case F_FLOAT8IN:
	case F_TEXTIN:
	case F_VARCHARIN:
	case F_BPCHARIN:
	case F_BYTEAIN:
	case F_UUID_IN:
	case F_INET_IN:
	case F_DATE_IN:
	case F_TIME_IN:
	case F_TIMESTAMP_IN:
	case F_TIMESTAMPTZ_IN:
	case F_ENUM_IN:
		return true;
	default:
		return false;
	}
}

/*
 * True if a function may get a value from a rival's image, which the statement might
 * never have seen. A leakproof function raises no error that depends on its arguments.
 * The four listed ones are not marked so, but they are common in conditions, and they are
 * the server's own code.
 */
static bool is_harmless_function(Oid function)
{
	switch (function) {
	case F_LOWER_TEXT:
	case F_UPPER_TEXT:
	case F_TEXTLIKE:
	case F_TEXTICLIKE:
		return true;
	default:
		return function < FirstNormalObjectId &&
		       get_func_leakproof(function) &&
		       func_volatile(function) != PROVOLATILE_VOLATILE;
	}
}

/*
 * True for an operator whose function is harmless, and for a comparison of a type's
 * default B-tree family or its negation. Only a superuser can define such a family.
 */
static bool is_harmless_operator(Oid operator, const List *arguments)
{
	Oid family;

	if (is_harmless_function(get_opcode(operator)))
		return true;
	family = lookup_type_cache(exprType(linitial(arguments)),
				   TYPECACHE_BTREE_OPFAMILY)
			 ->btree_opf;
	return family && (op_in_opfamily(operator, family) ||
			  op_in_opfamily(get_negator(operator), family));
}

/*
 * True for a function that a test must not call even on constants: it is not the server's
 * own, or it may give the scan another value.
 */
static bool is_foreign_function(Oid function, void *unused)
{
	return function >= FirstNormalObjectId ||
	       func_volatile(function) == PROVOLATILE_VOLATILE;
}

/*
 * What a walk over one clause has found: the columns and executor parameters that it
 * uses, and whether it calls a function on values alone.
 */
struct findings {
	const struct conditions *c;
	bool computes_values;
	Bitmapset *columns, *params;
};

/*
 * True if an image cannot supply the Var: a system column, a whole row, a generated
 * column, or a type that is not parsed. A Var of the join's other side comes from the
 * partner's row instead.
 */
static bool is_unknown_column(const Var *var, struct findings *f)
{
	TupleDesc table = RelationGetDescr(f->c->scan->ss_currentRelation);

	if (var->varno == INNER_VAR || var->varno == OUTER_VAR)
		return var->varattno <= 0;
	if (var->varattno <= 0 || var->varattno > table->natts ||
	    TupleDescAttr(table, var->varattno - 1)->attgenerated ||
	    !is_parseable(var->vartype))
		return true;
	f->columns = bms_add_member(f->columns, var->varattno - 1);
	return false;
}

/*
 * True if the test cannot evaluate the Param. The statement's own parameters, such as $1,
 * always have their values.
 */
static bool is_unknown_param(const Param *param, struct findings *f)
{
	if (param->paramkind == PARAM_EXTERN)
		return false;
	f->params = bms_add_member(f->params, param->paramid);
	return param->paramkind != PARAM_EXEC || !f->c->takes_params;
}

/*
 * True if the test must not evaluate a node that calls a function. Without a column below
 * the node, any built-in function that is not volatile will do. With a column, the
 * function must be harmless.
 */
static bool is_unknown_call(Node *node, struct findings *f)
{
	if (!contain_var_clause(node)) {
		f->computes_values = true;
		return check_functions_in_node(node, is_foreign_function, NULL);
	}
	switch (nodeTag(node)) {
	case T_FuncExpr:
		return !is_harmless_function(((FuncExpr *)node)->funcid);
	case T_OpExpr:
	case T_DistinctExpr:
		return !is_harmless_operator(((OpExpr *)node)->opno,
					     ((OpExpr *)node)->args);
	case T_ScalarArrayOpExpr:
		return !is_harmless_operator(((ScalarArrayOpExpr *)node)->opno,
					     ((ScalarArrayOpExpr *)node)->args);
	default:
		return true;
	}
}

/*
 * A tree walker: true if any part of the expression cannot be evaluated on an image. A
 * kind of node that is not listed here counts as such a part.
 */
static bool is_untestable(Node *node, void *findings)
{
	if (!node)
		return false;
	switch (nodeTag(node)) {
	case T_Var:
		return is_unknown_column((Var *)node, findings);
	case T_Param:
		return is_unknown_param((Param *)node, findings);
	case T_FuncExpr:
	case T_OpExpr:
	case T_DistinctExpr:
	case T_ScalarArrayOpExpr:
	case T_NullIfExpr:
	case T_CoerceViaIO:
	case T_ArrayCoerceExpr:
	case T_SQLValueFunction:
	case T_CaseTestExpr:
		if (is_unknown_call(node, findings))
			return true;
		break;
	case T_List:
	case T_Const:
	case T_RelabelType:
	case T_ArrayExpr:
	case T_BoolExpr:
	case T_NullTest:
	case T_BooleanTest:
	case T_CoalesceExpr:
		break;
	default:
		return true;
	}
	return expression_tree_walker(node, is_untestable, findings);
}

static List *weaken_all(struct conditions *c, const List *clauses);

/*
 * Returns a clause that is testable, and that passes at least the rows which `clause`
 * passes. NULL stands for a clause that passes every row.
 *
 * A testable clause stays as it is. An AND drops its untestable parts. An OR keeps a
 * weaker form of each part, and passes every row if any part does. Anything else becomes
 * NULL; that includes NOT, because a weaker clause below it would pass fewer rows.
 */
static Expr *weaken(struct conditions *c, Expr *clause)
{
	struct findings f = { .c = c };
	List *parts;

	check_stack_depth();
	if (!is_untestable((Node *)clause, &f)) {
		c->columns = bms_join(c->columns, f.columns);
		c->is_constant &= !f.computes_values && !f.params;
		c->params = bms_join(c->params, f.params);
		return clause;
	}
	c->is_weakened = true;
	if (!is_andclause(clause) && !is_orclause(clause))
		return NULL;
	parts = weaken_all(c, ((BoolExpr *)clause)->args);
	if (is_andclause(clause))
		return parts ? make_ands_explicit(parts) : NULL;
	return list_length(parts) == list_length(((BoolExpr *)clause)->args)
		       ? make_orclause(parts)
		       : NULL;
}

/* Weakens each clause of a list, and leaves out those that then pass every row. */
static List *weaken_all(struct conditions *c, const List *clauses)
{
	List *kept = NIL;

	for (int i = 0; i < list_length(clauses); i++) {
		Expr *clause = weaken(c, list_nth(clauses, i));

		if (clause)
			kept = lappend(kept, clause);
	}
	return kept;
}

/* Replaces each Var of `varno` by that entry of a target list. */
struct substitution {
	int varno;
	const List *entries;
};

static Node *substitute(Node *node, void *substitution)
{
	const struct substitution *s = substitution;

	if (node && IsA(node, Var) && ((Var *)node)->varno == s->varno) {
		const TargetEntry *entry =
			list_nth(s->entries, ((Var *)node)->varattno - 1);

		return (Node *)entry->expr;
	}
	return expression_tree_mutator(node, substitute, substitution);
}

/*
 * An index-only scan's clauses refer to the index's columns. Rewrites them to the table's
 * columns, which an image has.
 */
static List *in_table_terms(const Plan *plan, List *clauses)
{
	if (!IsA(plan, IndexOnlyScan))
		return clauses;
	return (List *)substitute(
		(Node *)clauses,
		&(struct substitution){ INDEX_VAR,
					((IndexOnlyScan *)plan)->indextlist });
}

/*
 * The conditions of a scan, including those that its index checks. NIL for a custom scan,
 * so that every image passes.
 */
static List *clauses_of(const Plan *plan)
{
	switch (nodeTag(plan)) {
	case T_IndexScan:
		return list_concat_copy(((IndexScan *)plan)->indexqualorig,
					plan->qual);
	case T_IndexOnlyScan:
		return list_concat_copy(((IndexOnlyScan *)plan)->recheckqual,
					plan->qual);
	case T_BitmapHeapScan:
		return list_concat_copy(
			((BitmapHeapScan *)plan)->bitmapqualorig, plan->qual);
	case T_SeqScan:
	case T_TidScan:
	case T_TidRangeScan:
	case T_SampleScan:
		return plan->qual;
	default:
		return NIL;
	}
}

/*
 * True for an equality under which equal values have the same text. Changes are indexed
 * by the hash of that text. Numeric is no such type, because 1.0 equals 1.00.
 */
static bool is_key_equality(Oid operator, Oid collation)
{
	switch (get_opcode(operator)) {
	case F_INT2EQ:
	case F_INT4EQ:
	case F_INT8EQ:
	case F_INT24EQ:
	case F_INT28EQ:
	case F_INT42EQ:
	case F_INT48EQ:
	case F_INT82EQ:
	case F_INT84EQ:
	case F_UUID_EQ:
		return true;
	case F_TEXTEQ:
		return collation && get_collation_isdeterministic(collation);
	default:
		return false;
	}
}

static bool is_column(Node *node, int at)
{
	while (IsA(node, RelabelType))
		node = (Node *)((RelabelType *)node)->arg;
	return IsA(node, Var) && ((Var *)node)->varattno == at + 1;
}

/*
 * If `test` is "column = value" or "column = ANY (array)" for the column `at`, returns
 * the value's or the array's expression. Otherwise NULL.
 */
static Expr *value_for(const Node *test, int at, bool *is_array)
{
	const ScalarArrayOpExpr *any = (ScalarArrayOpExpr *)test;
	const OpExpr *op = (OpExpr *)test;
	Node *value = NULL;

	*is_array = IsA(test, ScalarArrayOpExpr);
	if (*is_array) {
		if (any->useOr && is_column(linitial(any->args), at) &&
		    is_key_equality(any->opno, any->inputcollid))
			value = lsecond(any->args);
	} else if (IsA(test, OpExpr) &&
		   is_key_equality(op->opno, op->inputcollid)) {
		if (is_column(linitial(op->args), at))
			value = lsecond(op->args);
		else if (is_column(lsecond(op->args), at))
			value = linitial(op->args);
	}
	return value && !contain_var_clause(value) ? (Expr *)value : NULL;
}

/*
 * True if the tests give a value for every column of the primary key; one column may have
 * an array of values. It then compiles those expressions for conditions_keys().
 */
static bool find_key(struct conditions *c, const struct columns *key)
{
	Expr *values[RULE_COLUMNS_MAX] = { 0 };

	for (int k = 0; k < key->n; k++) {
		for (int i = 0; !values[k] && i < list_length(c->tests); i++) {
			bool is_array;
			Expr *value = value_for(list_nth(c->tests, i),
						key->at[k], &is_array);

			if (!value || (is_array && c->array_key >= 0))
				continue;
			values[k] = value;
			if (is_array)
				c->array_key = k;
		}
		if (!values[k])
			return false;
	}
	for (c->n_keys = 0; c->n_keys < key->n; c->n_keys++)
		c->keys[c->n_keys] = ExecInitExpr(values[c->n_keys], NULL);
	return true;
}

/*
 * True if the tests compare one of the table's tagged columns with a single value. It
 * then compiles that expression for conditions_tag().
 */
static bool find_tag(struct conditions *c, const struct rules *r)
{
	for (c->tag_slot = 0; c->tag_slot < r->tagged.n; c->tag_slot++) {
		for (int i = 0; i < list_length(c->tests); i++) {
			bool is_array;
			Expr *value =
				value_for(list_nth(c->tests, i),
					  r->tagged.at[c->tag_slot], &is_array);

			if (!value || is_array)
				continue;
			c->tagged = ExecInitExpr(value, NULL);
			c->layout = r->layout;
			return true;
		}
	}
	return false;
}

int64 conditions_tag(struct conditions *c)
{
	bool is_null;
	Datum value;

	ResetExprContext(c->context);
	value = ExecEvalExprSwitchContext(c->tagged, c->context, &is_null);
	return is_null ? 0
		       : tag_of(value, exprType((Node *)c->tagged->expr),
				c->layout);
}

static bool has_right(Relation table, AclMode right)
{
	return pg_class_aclcheck(RelationGetRelid(table), GetUserId(), right) ==
		       ACLCHECK_OK &&
	       MAY_USE_SCHEMA(RelationGetNamespace(table), GetUserId());
}

static bool may_read_all(Relation table)
{
	return !table->rd_rel->relrowsecurity && has_right(table, ACL_SELECT);
}

/*
 * True if the current user may read every row of the table, directly or through the root
 * of its partition tree. Keep it equal to treaty_at.may_read_images().
 */
static bool may_read_images(Relation table)
{
	List *ancestors;
	Relation root;
	bool may_read = may_read_all(table);

	if (may_read || !table->rd_rel->relispartition)
		return may_read;
	ancestors = get_partition_ancestors(RelationGetRelid(table));
	if (!ancestors)
		return false;
	root = RelationIdGetRelation(llast_oid(ancestors));
	may_read = root && may_read_all(root);
	if (root)
		RelationClose(root);
	return may_read;
}

struct conditions *conditions_new(ScanState *scan, bool takes_params)
{
	MemoryContext previous =
		MemoryContextSwitchTo(scan->ps.state->es_query_cxt);
	struct conditions *c = palloc(sizeof(*c));
	Relation table = scan->ss_currentRelation;
	const Plan *plan = scan->ps.plan;
	struct rules *rules;

	*c = (struct conditions){ .may_test = may_read_images(table),
				  .is_constant = true,
				  .scan = scan,
				  .takes_params = takes_params,
				  .context = CreateExprContext(scan->ps.state),
				  .array_key = -1 };
	c->tests = weaken_all(c, in_table_terms(plan, clauses_of(plan)));
	c->is_exact = c->tests && !c->is_weakened;
	/*
	 * A wait by key tells that the key exists, as an INSERT of it would. Keep this
	 * equal to treaty_at.may_seek_keys().
	 */
	if (c->tests && (c->may_test || has_right(table, ACL_INSERT)) &&
	    (rules = rules_dup(table))) {
		c->has_key = find_key(c, &rules->key);
		c->has_tag = !c->has_key && c->may_test && find_tag(c, rules);
		pfree(rules);
	}
	MemoryContextSwitchTo(previous);
	return c;
}

bool conditions_add_join(struct conditions *c, List *clauses, int side)
{
	const Plan *plan = c->scan->ps.plan;
	MemoryContext previous =
		MemoryContextSwitchTo(c->scan->ps.state->es_query_cxt);

	clauses = (List *)substitute(
		(Node *)clauses,
		&(struct substitution){ side, plan->targetlist });
	c->takes_params = false;
	c->ties = weaken_all(c, in_table_terms(plan, clauses));
	c->tie = ExecInitQual(c->ties, NULL);
	MemoryContextSwitchTo(previous);
	for (int i = 0; i < list_length(plan->targetlist); i++)
		if (!IsA(list_nth_node(TargetEntry, plan->targetlist, i)->expr,
			 Var))
			return false;
	return c->ties && !c->is_weakened;
}

static char *text_of(Datum value, Oid type)
{
	bool is_varlena;
	Oid output;

	getTypeOutputInfo(type, &output, &is_varlena);
	return OidOutputFunctionCall(output, value);
}

bool conditions_keys(struct conditions *c, List **keys)
{
	char *fields[RULE_COLUMNS_MAX];
	ArrayType *array = NULL;
	Datum *elements;
	bool *nulls, is_by_value;
	int16 size;
	char alignment;
	int n;

	*keys = NIL;
	ResetExprContext(c->context);
	for (int k = 0; k < c->n_keys; k++) {
		bool is_null;
		Datum value = ExecEvalExprSwitchContext(c->keys[k], c->context,
							&is_null);

		if (is_null)
			return true;
		if (k == c->array_key)
			array = DatumGetArrayTypeP(value);
		else
			fields[k] = text_of(value,
					    exprType((Node *)c->keys[k]->expr));
	}
	if (!array) {
		*keys = list_make1(literal_join(fields, c->n_keys));
		return true;
	}
	if (ArrayGetNItems(ARR_NDIM(array), ARR_DIMS(array)) > KEYS_MAX)
		return false;
	get_typlenbyvalalign(ARR_ELEMTYPE(array), &size, &is_by_value,
			     &alignment);
	deconstruct_array(array, ARR_ELEMTYPE(array), size, is_by_value,
			  alignment, &elements, &nulls, &n);
	for (int i = 0; i < n; i++) {
		if (nulls[i])
			continue;
		fields[c->array_key] =
			text_of(elements[i], ARR_ELEMTYPE(array));
		*keys = lappend(*keys, literal_join(fields, c->n_keys));
	}
	return true;
}

struct parsed_image *conditions_parse(const struct conditions *c, Datum image)
{
	TupleDesc table = RelationGetDescr(c->scan->ss_currentRelation);
	struct parsed_image *parsed;
	List *fields;
	int n = 0;

	if (!c->may_test || (!c->tests && !c->ties))
		return NULL;
	fields = literal_split(image);
	for (int at = 0; at < table->natts; at++)
		n += !TupleDescAttr(table, at)->attisdropped;
	/* An old snapshot can show an image from before an ALTER TABLE. */
	if (n != list_length(fields))
		return NULL;

	parsed = palloc(sizeof(*parsed));
	parsed->values = palloc0(table->natts * sizeof(Datum));
	parsed->nulls = palloc(table->natts * sizeof(bool));
	n = 0;
	for (int at = 0; at < table->natts; at++) {
		Form_pg_attribute a = TupleDescAttr(table, at);
		char *field = a->attisdropped ? NULL : list_nth(fields, n++);
		Oid input, parameter;

		parsed->nulls[at] = !field || !bms_is_member(at, c->columns);
		if (parsed->nulls[at])
			continue;
		getTypeInputInfo(getBaseType(a->atttypid), &input, &parameter);
		parsed->values[at] =
			OidInputFunctionCall(input, field, parameter, -1);
	}
	return parsed;
}

/*
 * Makes the image the scan tuple of the test's expression context. The test is compiled
 * at the first image, because most scans meet none.
 */
static void show_image(struct conditions *c, const struct parsed_image *image)
{
	TupleDesc table = RelationGetDescr(c->scan->ss_currentRelation);

	if (!c->slot) {
		EState *estate = c->scan->ps.state;
		MemoryContext previous =
			MemoryContextSwitchTo(estate->es_query_cxt);

		c->test = ExecInitQual(c->tests, NULL);
		c->slot = ExecInitExtraTupleSlot(
			estate, CreateTupleDescCopy(table), &TTSOpsVirtual);
		MemoryContextSwitchTo(previous);
	}
	CHECK_FOR_INTERRUPTS();
	ExecClearTuple(c->slot);
	memcpy(c->slot->tts_values, image->values,
	       table->natts * sizeof(Datum));
	memcpy(c->slot->tts_isnull, image->nulls, table->natts * sizeof(bool));
	c->context->ecxt_scantuple = ExecStoreVirtualTuple(c->slot);
}

bool conditions_pass(struct conditions *c, const struct parsed_image *image)
{
	if (!image)
		return true;
	show_image(c, image);
	return ExecQualAndReset(c->test, c->context);
}

bool conditions_join(struct conditions *c, const struct parsed_image *image,
		     TupleTableSlot *partner)
{
	show_image(c, image);
	/*
	 * conditions_add_join() has replaced the scan's side, so each remaining Var of
	 * either side is the partner's.
	 */
	c->context->ecxt_innertuple = c->context->ecxt_outertuple = partner;
	return ExecQualAndReset(c->tie, c->context);
}
