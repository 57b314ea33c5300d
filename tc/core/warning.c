#include "tc/core/warning.h"

#include "base/instant.h"
#include "tc/core/database_waits.h"

#include <inttypes.h>

#define PREPARED_MAX 20 /* branches that are named in one answer */

/* For "%.*s". */
#define TEXT(b) (int)(b).len, (const char *)(b).data

struct warnings {
	struct core *c;
	struct json *json;
	size_t n;
};

static void warn(struct warnings *w, struct bytes text)
{
	if (w->n++ == 0)
		json_array(w->json, "warnings");
	json_text(w->json, NULL, text);
}

struct bytes warning_agent_of(struct core *c, const struct lane *lane)
{
	return lane->application.len == 0 || lane->at
		       ? BYTES("an agent")
		       : fx_printf(&c->fx, "an agent of %.*s",
				   TEXT(lane->application));
}

static void warn_of_prepared(struct warnings *w, const struct branch *b)
{
	struct core *c = w->c;
	const struct prepared_view v = prepared_of(c, b);
	const struct bytes place = resource_label(b->job.lane->resource);
	struct bytes agent, name, statement;
	struct buf text;

	buf_init(&text, &c->fx.arena.as_mem);
	(void)prepared_put_name(&text, &v);
	name = fx_take(&c->fx, &text);
	if (name.len == 0) {
		warn(w,
		     fx_printf(
			     &c->fx,
			     "branch %" PRIu64
			     " may stay prepared in %.*s, where its locks block other writers, and its participant gets no more commands: "
			     "if pg_prepared_xacts or XA RECOVER lists it, %s there, and do not redo or undo its work by hand",
			     b->id, TEXT(place),
			     v.commits ? "commit it" : "roll it back"));
		return;
	}
	warn(w,
	     fx_printf(
		     &c->fx,
		     "do not redo or undo the work of branch %" PRIu64
		     " by hand: unless it has already ended, it stays prepared in %.*s as %.*s, and its locks block other writers",
		     b->id, TEXT(place), TEXT(name)));
	buf_init(&text, &c->fx.arena.as_mem);
	(void)prepared_put_statement(&text, &v);
	statement = fx_take(&c->fx, &text);
	agent = warning_agent_of(c, b->job.lane);
	warn(w, fx_printf(&c->fx,
			  "either let %.*s connect, which %s branch %" PRIu64
			  ", or run this in that database: %.*s",
			  TEXT(agent), v.commits ? "commits" : "rolls back",
			  b->id, TEXT(statement)));
}

/* Recovery presumes the rollback of a transaction that the coordinator has forgotten. */
static void warn_of_presumed_abort(struct warnings *w)
{
	struct fx *fx = &w->c->fx;
	struct bytes until;
	struct buf text;

	buf_init(&text, &fx->arena.as_mem);
	instant_put(&text, w->c->wall_ms + w->c->config.tombstone_keep_ms);
	until = fx_take(fx, &text);
	warn(w,
	     fx_printf(
		     fx,
		     "do either before %.*s (tombstone_keep): treatyd may then forget the commit, and an agent would roll a prepared branch back",
		     TEXT(until)));
}

enum leftover {
	LEFT_CAPTURED,
	LEFT_CAPTURED_HUNG,
	LEFT_AT_COMMIT,
	LEFT_AT_ROLLBACK,
	LEFT_HEURISTIC,
	LEFT_DELIVERY,
	LEFT_CALL,
	LEFTOVERS,
};

static const char *const leftover_warnings[LEFTOVERS] = {
	[LEFT_CAPTURED] =
		"do not redo or undo the work of a captured branch by hand: an agent still applies the decision to its rows",
	[LEFT_CAPTURED_HUNG] =
		"a captured branch has dirty rows or has failed, so the transaction's rows in that database stay changed and locked, as orphans: resolve the branch instead (\"treaty tx resolve\"), or remove the cause and retry it; in other databases an agent applies the decision",
	[LEFT_AT_COMMIT] =
		"do not redo the work of an AT branch: its changes are already committed in its database",
	[LEFT_AT_ROLLBACK] =
		"an AT branch keeps its changes unless an unanswered attempt has undone them: undo them by hand only if \"treaty tx show XID --undo DSN\" shows that they remain",
	[LEFT_HEURISTIC] =
		"an XA branch with a heuristic outcome has already ended in its database: check its data before you correct it",
	[LEFT_DELIVERY] =
		"a message is not delivered again, but an unanswered attempt may have arrived: check the consumer before you do its work by hand",
	[LEFT_CALL] =
		"a participant is not called again, but an unanswered attempt may have taken effect: check its data before you do its work by hand",
};

/* An agent ends all of a transaction's rows in a database together, or none. */
static bool has_hung_captured_branch(const struct gtx *g)
{
	LIST_EACH(node, &g->branches)
		if (branch_is_captured(branch_at(node)) &&
		    branch_hung(branch_at(node)->status))
			return true;
	return false;
}

static enum leftover leftover_of(const struct branch *b)
{
	if (branch_is_captured(b))
		return LEFT_CAPTURED;
	if (b->mode == MODE_AT)
		return gtx_deciding_rollback(b->gtx->status) ? LEFT_AT_ROLLBACK
							     : LEFT_AT_COMMIT;
	if (b->mode == MODE_XA)
		return LEFT_HEURISTIC;
	return b->mode == MODE_MSG ? LEFT_DELIVERY : LEFT_CALL;
}

static bool is_named_by(const struct request *rq, const struct branch *b)
{
	return !branch_finished(b->status) &&
	       (rq->branch == 0 || rq->branch == b->id);
}

static bool is_recovered_by_agent(struct core *c, const struct branch *b)
{
	return prepared_of(c, b).is &&
	       prepared_is_libtreaty(b->application_data);
}

/* Force complete and delete. */
static void warn_of_forced_end(struct warnings *w, const struct request *rq,
			       const struct gtx *g)
{
	bool left[LEFTOVERS] = { [LEFT_CALL] = g->kind == KIND_SAGA };
	bool recovered = false;
	size_t n_prepared = 0;

	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (!is_named_by(rq, b))
			continue;
		if (!prepared_of(w->c, b).is)
			left[leftover_of(b)] = true;
		else if (n_prepared++ < PREPARED_MAX)
			warn_of_prepared(w, b);
		recovered = recovered || is_recovered_by_agent(w->c, b);
	}
	if (n_prepared > PREPARED_MAX)
		warn(w,
		     fx_printf(
			     &w->c->fx,
			     "the same holds for %zu more XA branches, which \"treaty tx show\" names",
			     n_prepared - PREPARED_MAX));
	if (recovered && !gtx_deciding_rollback(g->status))
		warn_of_presumed_abort(w);
	if (recovered && rq->branch && g->n_open > 1)
		warn(w,
		     BYTES("no agent ends a prepared branch while the rest of its transaction is paused or needs an operator"));
	if (left[LEFT_CAPTURED] && has_hung_captured_branch(g)) {
		left[LEFT_CAPTURED] = false;
		left[LEFT_CAPTURED_HUNG] = true;
	}
	for (int i = 0; i < LEFTOVERS; i++)
		if (left[i])
			warn(w, bytes_of(leftover_warnings[i]));
}

static void warn_of_pause(struct warnings *w, const struct request *rq,
			  const struct gtx *g)
{
	bool prepared = false, recovered = false;

	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (!is_named_by(rq, b))
			continue;
		prepared = prepared || prepared_of(w->c, b).is;
		recovered = recovered || is_recovered_by_agent(w->c, b);
	}
	if (prepared)
		warn(w,
		     BYTES("a prepared XA branch keeps its locks in the database, and blocks other writers during the pause"));
	if (recovered && rq->branch)
		warn(w,
		     BYTES("an agent's recovery may still apply the decision to this branch; to prevent that, pause the whole transaction"));
}

/* A saga's step, a check-back or a resolution. Other branches have a line among the changes. */
static void warn_of_missing_agent(struct warnings *w, const struct request *rq,
				  const struct gtx *g)
{
	const struct gtx_facts f = gtx_facts(g);
	const struct lane *lane = f.hindered ? f.hindered : f.asked;
	struct bytes place;

	if (rq->type == RQ_RESOLVE)
		lane = branch_find(w->c, rq->branch)->job.lane;
	else if (inquiry_is_open(g))
		lane = g->inquiry->job.lane;
	if (!lane || !lane_lacks_agent(lane))
		return;
	place = resource_label(lane->resource);
	warn(w,
	     fx_printf(
		     &w->c->fx,
		     "no agent is connected for %.*s, so this takes effect only when one connects",
		     TEXT(place)));
}

static void warn_of_dirty_rows(struct warnings *w, const struct request *rq,
			       const struct gtx *g)
{
	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (!is_named_by(rq, b) || !branch_hung(b->status) ||
		    branch_trouble(b)->detail.len == 0)
			continue;
		warn(w,
		     b->resolution != RESOLVE_NONE
			     ? BYTES("that resolution has failed before, and fails again unless its obstacle is gone")
			     : BYTES("a branch with dirty rows hangs again, unless they have been corrected by hand"));
		return;
	}
}

void warnings_put(struct core *c, struct json *j, const struct request *rq,
		  const struct answer *a, const struct gtx *g)
{
	struct warnings w = { c, j, 0 };

	if (!g || a->err != OK)
		return;
	if (rq->type == RQ_RETRY)
		warn_of_dirty_rows(&w, rq, g);
	if (rq->type == RQ_RESOLVE &&
	    branch_is_stopped(branch_find(c, rq->branch)))
		warn(&w,
		     BYTES("it is paused, so the resolution is applied only when it is resumed"));
	if (rq->type == RQ_GIVE_UP || rq->type == RQ_DELETE)
		warn_of_forced_end(&w, rq, g);
	else if (rq->type == RQ_STOP)
		warn_of_pause(&w, rq, g);
	else if (rq->type == RQ_RETRY || rq->type == RQ_RESUME ||
		 rq->type == RQ_RESOLVE ||
		 (rq->type == RQ_SAGA_MOVE && rq->move == MOVE_FORWARD))
		warn_of_missing_agent(&w, rq, g);
	else if (rq->type == RQ_SAGA_MOVE && rq->move == MOVE_SKIP &&
		 gtx_facts(g).failing != SKIPPABLE_NOTHING)
		warn(&w,
		     gtx_facts(g).failing == SKIPPABLE_COMPENSATION
			     ? BYTES("skip a compensation only after you have undone its step by hand")
			     : BYTES("skip a step only if its work is done"));
	else if (rq->type == RQ_COMMIT && g->status == GTX_BEGIN &&
		 rq->person.len == 0)
		warn(&w,
		     g->kind == KIND_MESSAGE
			     ? BYTES("the producer has not committed this message, and its local transaction may have rolled back: check its data first")
			     : BYTES("the application has not asked to commit, and may have done only part of its work, such as a debit without its credit: check that no branch is missing, or roll back"));
	if (w.n > 0)
		json_end(j);
}
