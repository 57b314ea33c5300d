#include "capture/native/reads.h"

#include "capture/native/conditions.h"
#include "capture/native/probe.h"
#include "capture/native/rivals.h"

#include <utils/datum.h>

/*
 * Limits on the work for one scan. Beyond any of them, the probe decides, so they affect
 * only the speed.
 */
enum {
	HOLDERS_MAX = 64,
	KEPT_IMAGES_MAX = 2000,
	KEPT_BYTES_MAX = 4 * 1024 * 1024,
	COMPARISONS_MAX = 200000,
};

/*
 * After so many searches by key or tag for one scan, it pays to ask once whether the
 * table has any rival at all.
 */
enum { KEY_SEARCHES_BEFORE_TABLE = 32 };

/*
 * The value of an executor parameter at a scan's last test. `was_pending` means that its
 * InitPlan had not run yet.
 */
struct tested_param {
	bool was_pending, is_null;
	Datum value;
};

/* One watched scan of a statement. */
struct scan_watch {
	struct query *q;
	ScanState *scan;
	JoinState *join; /* directly above the scan, or NULL */
	Oid rel;
	struct conditions *conditions;
	/* The conditions without executor parameters, for reads_check_newer(). */
	struct conditions *for_newer;
	MemoryContext per_test, per_image;
	bool is_done; /* no further test can find anything */
	int n_tests;
	struct tested_param *params; /* in `per_test` */

	/* Parsed images, for a scan that is tested again, or against a join's other side. */
	List *images;
	/* The first is set by leave_to_join(), and the second when the other side has ended. */
	bool keeps_only_fitting, has_partner_ended;
	size_t kept_bytes;
	int64 n_comparisons;
};

/* A rival that a test must wait for, with the lock of one of its fitting changes. */
struct holder {
	Datum xid;
	NullableDatum lock;
};

/*
 * One test of a scan against the rivals' changes. `holders` collects a struct holder for
 * each rival to wait for.
 */
struct test {
	struct scan_watch *w;
	struct conditions *conditions;
	bool is_for_newer;
	List *holders;
};

/*
 * True if the probe would also wait for a change that fits this test, so that C may wait
 * for its holder without the probe. That holds only for a statement's single scan, with
 * all its conditions tested. Otherwise a join, or a condition that only the probe
 * understands, could still rule the change out. For a role that may not read the images,
 * the primary key is all that either of them uses.
 */
static bool is_conclusive(const struct test *t)
{
	const struct conditions *c = t->conditions;

	return list_length(t->w->q->scans) == 1 && !t->w->q->skips_in_scan &&
	       (c->may_test ? c->is_exact : c->has_key);
}

/*
 * True if the change's old or new image passes the scan's conditions. The old image
 * stands for a row that the change hides, and the new one for a row that it shows.
 */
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

/*
 * The visitor of a test. It notes the holder of a fitting change, once for each holder.
 * It returns true, which ends the search, if the probe must decide.
 */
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

/*
 * Tests a scan with the current values of its conditions. It finds the rivals' changes by
 * the narrowest index that the conditions allow: by primary key, by the tag of an indexed
 * column, or else by table. It waits for the holders only after the search has ended.
 * Returns true if the probe must decide instead.
 */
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

/*
 * Lets the probe wait for the whole plan. It covers every scan under the statement's
 * snapshot, so no scan needs another test.
 */
static void decide_by_probe(struct query *q)
{
	probe_await_plan(q, false);
	q->is_decided = true;
}

static bool is_any_rival(const struct rival *rival, void *unused)
{
	return true;
}

/*
 * The visitor of load_images(). It parses a change's images into w->images. It returns
 * true, which ends the search, if there are too many or one cannot be tested.
 */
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

/*
 * Parses the images of all the table's rivals into w->images. False if that list is
 * incomplete, so that the probe must decide.
 */
static bool load_images(struct scan_watch *w)
{
	struct rival_search search = search_of(w, keep_images, w);
	MemoryContext previous =
		MemoryContextSwitchTo(w->q->estate->es_query_cxt);
	bool has_all = !rivals_in_table(&search);

	MemoryContextSwitchTo(previous);
	return has_all;
}

/*
 * Tests w->images with the scan's current conditions, or, given a `partner` row from the
 * join's other side, with the join's conditions. True if the probe must decide.
 */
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

/*
 * True if an executor parameter of the scan's conditions has changed since the last test,
 * as it does for each outer row of a nested loop. With `remember`, it stores the current
 * values in the current memory context instead, and its result means nothing.
 */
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

/*
 * Tests a scan whose parameters have new values. A scan by key or tag searches the index
 * again, which is cheap. Any other would read all the table's changes for each outer row,
 * so it parses their images once, and tests them in memory from then on. The snapshot
 * stays the same, so a table without rivals needs no further test. Returns true if the
 * probe must decide.
 */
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

/*
 * Runs before each row of a scan whose conditions need values from the run. It tests the
 * scan before its first row, and again whenever those values have changed.
 */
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

/*
 * Runs after each row of the join's other side, before the join uses that row; see
 * leave_to_join().
 */
static void after_partner_row(void *watch, TupleTableSlot *row)
{
	struct scan_watch *w = watch;

	w->has_partner_ended = !row;
	if (row && !w->q->is_decided && test_kept_images(w, row))
		decide_by_probe(w->q);
}

/*
 * Runs after each row of the join. A join can end without reading its other side, if the
 * watched side is empty or has only NULL keys, as a rival may have left it. The kept
 * images have then not met every partner, so the probe decides.
 */
static void after_joined_row(void *watch, TupleTableSlot *row)
{
	struct scan_watch *w = watch;

	if (!row && !w->has_partner_ended && !w->q->is_decided)
		decide_by_probe(w->q);
}

/*
 * The node below a Hash or Material node, which only pass rows on, or else the node
 * itself.
 */
static PlanState *source_of(PlanState *node)
{
	return IsA(node, HashState) || IsA(node, MaterialState)
		       ? outerPlanState(node)
		       : node;
}

/*
 * True if a row of this side of the join has no effect on the result unless it has a
 * partner.
 */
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
 * Postpones the decision on a scan that images fit, if the join above it can still rule
 * them out. Returns false if the probe must decide now.
 *
 * A scan below a hash join, or on the inner side of a nested loop without parameters, has
 * no condition from the join, so many images fit it. Such an image matters only if the
 * other side yields a partner for it. So the fitting images are kept, and each row of the
 * other side is tested against them as it comes. That is enough under three conditions:
 *
 *  - The join drops this side's unmatched rows.
 *  - Neither the scan nor the join computes anything that could fail on an undecided row
 *    before its partner has come; see conditions_add_join().
 *  - The other side does not rely on this side in the same way.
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
	/*
	 * If rivals hid both rows of a pair, neither side would yield the other's
	 * partner.
	 */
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

/*
 * Under READ COMMITTED, a write or locking read that meets a concurrently updated row
 * goes on with its newer version. The snapshot does not show that change's images, so the
 * tests before the scan have missed it. This tests the changes that have committed since
 * the snapshot, in each table that the statement writes or locks. The values of executor
 * parameters are gone by now, so conditions with such a parameter count as true.
 */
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
