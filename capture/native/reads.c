#include "capture/native/reads.h"

#include "capture/native/conditions.h"
#include "capture/native/probe.h"
#include "capture/native/rivals.h"

#include <utils/datum.h>

/* Beyond any of these, the probe decides. */
enum {
	HOLDERS_MAX = 64,
	KEPT_IMAGES_MAX = 2000,
	KEPT_BYTES_MAX = 4 * 1024 * 1024,
	COMPARISONS_MAX = 200000,
};

/* After so many searches by key, it pays to ask whether the table has any change. */
enum { KEY_SEARCHES_BEFORE_TABLE = 32 };

/* The value of a parameter at the last test. One of an InitPlan may have had none yet. */
struct tested_param {
	bool was_pending, is_null;
	Datum value;
};

struct scan_watch {
	struct query *q;
	ScanState *scan;
	JoinState *join;
	Oid rel;
	struct conditions *conditions;
	struct conditions *for_newer;
	MemoryContext per_test, per_image;
	bool is_done; /* no further test can find anything */
	int n_tests;
	struct tested_param *params; /* in `per_test` */

	/* Parsed images, for a scan that is tested again, or against a join's other side. */
	List *images;
	bool keeps_only_fitting, has_partner_ended;
	size_t kept_bytes;
	int64 n_comparisons;
};

struct holder {
	Datum xid;
	NullableDatum lock;
};

/* One test of a scan. */
struct test {
	struct scan_watch *w;
	struct conditions *conditions;
	bool is_for_newer;
	List *holders;
};

/*
 * Whether a fitting change is one for which the probe would wait too. A join, or a
 * condition that only the probe understands, could still rule it out.
 */
static bool is_conclusive(const struct test *t)
{
	const struct conditions *c = t->conditions;

	return list_length(t->w->q->scans) == 1 && !t->w->q->skips_in_scan &&
	       (c->may_test ? c->is_exact : c->has_key);
}

static bool fits(const struct test *t, const struct rival *rival)
{
	MemoryContext previous = MemoryContextSwitchTo(t->w->per_image);
	bool is_fitting = false;

	for (int i = 0; !is_fitting && i < rival->n_images; i++)
		is_fitting = conditions_pass(
			t->conditions,
			conditions_parse(t->conditions, rival->images[i]));
	MemoryContextSwitchTo(previous);
	MemoryContextReset(t->w->per_image);
	return is_fitting;
}

/* Notes a fitting change's holder, or returns true if the probe must decide. */
static bool test_rival(const struct rival *rival, void *test)
{
	struct test *t = test;
	struct holder *holder;

	for (int i = 0; i < list_length(t->holders); i++) {
		holder = list_nth(t->holders, i);
		if (datum_image_eq(holder->xid, rival->holder, false, -1))
			return false;
	}
	if (!fits(t, rival))
		return false;
	if (!is_conclusive(t) || list_length(t->holders) == HOLDERS_MAX)
		return true;
	holder = palloc(sizeof(*holder));
	holder->xid = PointerGetDatum(DatumGetTextPCopy(rival->holder));
	holder->lock = rival->lock;
	t->holders = lappend(t->holders, holder);
	return false;
}

static struct rival_search search_of(const struct scan_watch *w,
				     bool (*visit)(const struct rival *,
						   void *),
				     void *argument)
{
	return (struct rival_search){ .rel = w->rel,
				      .me = w->q->me,
				      .snapshot = w->q->estate->es_snapshot,
				      .visit = visit,
				      .argument = argument };
}

/* Waits for the conclusive changes. True if the probe must decide. */
static bool run_test(struct test *t)
{
	struct scan_watch *w = t->w;
	struct rival_search search = search_of(w, test_rival, t);
	MemoryContext previous;
	bool needs_probe;
	List *keys;

	MemoryContextReset(w->per_test);
	w->params = NULL;
	previous = MemoryContextSwitchTo(w->per_test);
	search.is_for_newer = t->is_for_newer;
	if (t->conditions->has_key && conditions_keys(t->conditions, &keys))
		needs_probe = rivals_of_keys(&search, keys);
	else if (t->conditions->has_tag)
		needs_probe = rivals_of_tag(&search, t->conditions->layout,
					    t->conditions->tag_slot,
					    conditions_tag(t->conditions));
	else
		needs_probe = rivals_in_table(&search);
	for (int i = 0;
	     !needs_probe && !w->q->must_repeat && i < list_length(t->holders);
	     i++) {
		const struct holder *holder = list_nth(t->holders, i);

		needs_probe = probe_await_holder(w->q, w->rel, holder->xid,
						 holder->lock, t->is_for_newer);
	}
	MemoryContextSwitchTo(previous);
	return needs_probe;
}

static bool test_scan(struct scan_watch *w)
{
	return run_test(&(struct test){ .w = w, .conditions = w->conditions });
}

/* The probe covers every scan, under the same snapshot. */
static void decide_by_probe(struct query *q)
{
	probe_await_plan(q, false);
	q->is_decided = true;
}

static bool is_any_rival(const struct rival *rival, void *unused)
{
	return true;
}

/* Keeps a change's images, or returns true if it cannot. */
static bool keep_images(const struct rival *rival, void *watch)
{
	struct scan_watch *w = watch;

	if (w->keeps_only_fitting &&
	    !fits(&(struct test){ .w = w, .conditions = w->conditions }, rival))
		return false;
	for (int i = 0; i < rival->n_images; i++) {
		struct parsed_image *image;

		w->kept_bytes += DatumGetInt32(
			DirectFunctionCall1(textoctetlen, rival->images[i]));
		if (w->kept_bytes > KEPT_BYTES_MAX ||
		    list_length(w->images) == KEPT_IMAGES_MAX)
			return true;
		image = conditions_parse(w->conditions, rival->images[i]);
		if (!image)
			return true;
		w->images = lappend(w->images, image);
	}
	return false;
}

static bool load_images(struct scan_watch *w)
{
	struct rival_search search = search_of(w, keep_images, w);
	MemoryContext previous =
		MemoryContextSwitchTo(w->q->estate->es_query_cxt);
	bool has_all = !rivals_in_table(&search);

	MemoryContextSwitchTo(previous);
	return has_all;
}

/* With a `partner`, by the join's clauses. True if the probe must decide. */
static bool test_kept_images(struct scan_watch *w, TupleTableSlot *partner)
{
	w->n_comparisons += list_length(w->images);
	if (w->n_comparisons > COMPARISONS_MAX)
		return true;
	for (int i = 0; i < list_length(w->images); i++) {
		const struct parsed_image *image = list_nth(w->images, i);

		if (partner ? conditions_join(w->conditions, image, partner)
			    : conditions_pass(w->conditions, image))
			return true;
	}
	return false;
}

/* With `remember`, it notes the values instead. */
static bool has_new_params(struct scan_watch *w, bool remember)
{
	const EState *estate = w->q->estate;
	const Bitmapset *ids = w->conditions->params;
	struct tested_param *tested;
	int id = -1;

	if (remember)
		w->params = palloc(bms_num_members(ids) * sizeof(*w->params));
	for (tested = w->params; (id = bms_next_member(ids, id)) >= 0;
	     tested++) {
		const ParamExecData *p = &estate->es_param_exec_vals[id];
		struct tested_param now = { p->execPlan != NULL,
					    p->execPlan || p->isnull,
					    p->value };
		bool is_by_value;
		int16 size;

		if (!tested)
			return true;
		get_typlenbyval(
			list_nth_oid(estate->es_plannedstmt->paramExecTypes,
				     id),
			&size, &is_by_value);
		if (remember && !now.is_null)
			now.value = datumCopy(now.value, is_by_value, size);
		if (remember)
			*tested = now;
		else if (tested->was_pending != now.was_pending ||
			 tested->is_null != now.is_null ||
			 (!now.is_null &&
			  !datumIsEqual(tested->value, now.value, is_by_value,
					size)))
			return true;
	}
	return false;
}

/* For a scan with new values, as on the inner side of a nested loop. */
static bool test_again(struct scan_watch *w)
{
	struct rival_search any = search_of(w, is_any_rival, NULL);

	if (w->conditions->has_key || w->conditions->has_tag) {
		if (w->n_tests == KEY_SEARCHES_BEFORE_TABLE)
			w->is_done = !rivals_in_table(&any);
		return !w->is_done && test_scan(w);
	}
	if (w->n_tests == 1 && !load_images(w))
		return true;
	w->is_done = !w->images;
	MemoryContextReset(w->per_test);
	return test_kept_images(w, NULL);
}

static void before_scanned_row(void *watch)
{
	struct scan_watch *w = watch;
	MemoryContext previous;

	if (w->is_done || w->q->is_decided ||
	    (w->n_tests > 0 && !has_new_params(w, false)))
		return;
	if (w->n_tests == 0 ? test_scan(w) : test_again(w))
		decide_by_probe(w->q);
	w->n_tests++;
	w->is_done |= bms_is_empty(w->conditions->params);
	previous = MemoryContextSwitchTo(w->per_test);
	has_new_params(w, true);
	MemoryContextSwitchTo(previous);
}

static void after_partner_row(void *watch, TupleTableSlot *row)
{
	struct scan_watch *w = watch;

	w->has_partner_ended = !row;
	if (row && !w->q->is_decided && test_kept_images(w, row))
		decide_by_probe(w->q);
}

/* A join skips its other side if this one is empty or has only NULL keys, as a rival may have left it. */
static void after_joined_row(void *watch, TupleTableSlot *row)
{
	struct scan_watch *w = watch;

	if (!row && !w->has_partner_ended && !w->q->is_decided)
		decide_by_probe(w->q);
}

static PlanState *source_of(PlanState *node)
{
	return IsA(node, HashState) || IsA(node, MaterialState)
		       ? outerPlanState(node)
		       : node;
}

static bool drops_unmatched(JoinType type, bool is_inner)
{
	switch (type) {
	case JOIN_INNER:
	case JOIN_SEMI:
		return true;
	case JOIN_LEFT:
	case JOIN_ANTI:
		return is_inner;
	case JOIN_RIGHT:
		return !is_inner;
	default:
		return false;
	}
}

/*
 * A scan below a hash join has no condition from the join, so many images fit it. They
 * matter only if the other side yields a partner, which is tested as those rows come.
 */
static bool leave_to_join(struct scan_watch *w)
{
	const Join *plan = w->join ? (Join *)w->join->ps.plan : NULL;
	List *clauses;
	PlanState *partner;
	bool is_inner;

	if (!plan || w->q->decides_at_once || !w->conditions->may_test)
		return false;
	is_inner = source_of(innerPlanState(w->join)) == &w->scan->ps;
	if (!drops_unmatched(plan->jointype, is_inner))
		return false;
	if (IsA(plan, HashJoin))
		clauses = list_concat_copy(((HashJoin *)plan)->hashclauses,
					   plan->joinqual);
	else if (IsA(plan, NestLoop) && is_inner)
		clauses = plan->joinqual;
	else
		return false;
	partner = is_inner ? outerPlanState(w->join)
			   : source_of(innerPlanState(w->join));
	/* Two sides cannot rely on each other, because both rows of a pair may be hidden. */
	for (int i = 0; i < list_length(w->q->scans); i++) {
		const struct scan_watch *other = list_nth(w->q->scans, i);

		if (other->join == w->join && other->keeps_only_fitting)
			return false;
	}
	w->keeps_only_fitting = true;
	if (!conditions_add_join(w->conditions, clauses,
				 is_inner ? INNER_VAR : OUTER_VAR) ||
	    !load_images(w))
		return false;
	query_watch_node(
		w->q, partner,
		(struct node_callbacks){ .after_row = after_partner_row,
					 .argument = w });
	query_watch_node(w->q, &w->join->ps,
			 (struct node_callbacks){ .after_row = after_joined_row,
						  .argument = w });
	return true;
}

void reads_add_scan(struct query *q, ScanState *scan, JoinState *join)
{
	MemoryContext memory = q->estate->es_query_cxt;
	struct scan_watch *w = palloc(sizeof(*w));

	*w = (struct scan_watch){
		.q = q,
		.scan = scan,
		.join = join,
		.rel = RelationGetRelid(scan->ss_currentRelation),
		.conditions = conditions_new(scan, !q->decides_at_once),
		.per_test = AllocSetContextCreate(memory, "treaty test",
						  ALLOCSET_DEFAULT_SIZES),
		.per_image = AllocSetContextCreate(memory, "treaty image",
						   ALLOCSET_DEFAULT_SIZES),
	};
	q->scans = lappend(q->scans, w);
}

void reads_start(struct query *q)
{
	for (int i = 0;
	     !q->is_decided && !q->must_repeat && i < list_length(q->scans);
	     i++) {
		struct scan_watch *w = list_nth(q->scans, i);

		if (!w->conditions->is_constant && !q->decides_at_once)
			query_watch_node(
				q, &w->scan->ps,
				(struct node_callbacks){
					.before_row = before_scanned_row,
					.argument = w });
		else if (test_scan(w) && !leave_to_join(w))
			decide_by_probe(q);
	}
}

void reads_check_newer(struct query *q)
{
	/* Under an old snapshot, the server refuses a newer version. */
	if (IsolationUsesXactSnapshot())
		return;
	/* A recheck repeats the subqueries for the newer version, in nodes that nothing watches. */
	if (q->has_rechecked && q->estate->es_subplanstates && q->scans) {
		probe_await_plan(q, true);
		return;
	}
	for (int i = 0; i < list_length(q->scans); i++) {
		struct scan_watch *w = list_nth(q->scans, i);
		Index rti = ((Scan *)w->scan->ps.plan)->scanrelid;

		if (exec_rt_fetch(rti, q->estate)->rellockmode ==
		    AccessShareLock)
			continue;
		if (!w->for_newer)
			w->for_newer = bms_is_empty(w->conditions->params)
					       ? w->conditions
					       : conditions_new(w->scan, false);
		if (run_test(&(struct test){ .w = w,
					     .conditions = w->for_newer,
					     .is_for_newer = true })) {
			probe_await_plan(q, true);
			return;
		}
	}
}

void reads_await_table(Oid rel)
{
	struct rival_search any = { .rel = rel,
				    .me = setting_own_xid(),
				    .snapshot = GetActiveSnapshot(),
				    .visit = is_any_rival };

	if (rivals_in_table(&any))
		probe_await_table(rel);
}
