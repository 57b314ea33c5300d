#include "tc/core/operate.h"

#include "base/lock_key.h"
#include "tc/core/answer.h"
#include "tc/core/database_waits.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

#include <inttypes.h>

/*
 * One lock key is free before its branch is done. The branch's row remembers
 * it: at a restart it is not claimed again.
 */

/* A branch that is to lose it, staged. */
struct loss {
	struct branch *branch;
	size_t at;              /* in its locks */
	struct bytes *released; /* owned; what was released before, and this */
	struct loss *next;
};

static bool find_key(const struct branch *b, struct bytes key, size_t *at)
{
	for (size_t i = 0; b->locks && i < b->locks->n; i++)
		if (bytes_equal(b->locks->keys[i], key) ||
		    bytes_equal(lock_set_shown(b->locks)[i], key)) {
			*at = i;
			return true;
		}
	return false;
}

static bool was_released(const struct branch *b, struct bytes key)
{
	const struct trouble *t = branch_trouble(b);

	for (size_t i = 0; i < t->n_released; i++)
		if (bytes_equal(t->released[i], key))
			return true;
	return false;
}

static void say(struct core *c, const struct branch *b,
		const struct request *rq, struct bytes key, bool shared)
{
	struct bytes how = operate_text(c, rq, "released");
	struct bytes what;
	struct buf text;

	buf_init(&text, &c->fx.arena.as_mem);
	lock_key_print(&text, key);
	what = fx_take(&c->fx, &text);
	row_history(c, &(struct history){
			       .gtx = b->gtx->party.number,
			       .kind = HISTORY_OPERATOR,
			       .branch = b->id,
			       .text = fx_printf(
				       &c->fx,
				       "branch %" PRIu64 ": %slock %.*s %.*s",
				       b->id, shared ? "shared " : "",
				       (int)what.len, (const char *)what.data,
				       (int)how.len, (const char *)how.data),
		       });
}

/* Its keys without that one; in the step's arena. */
static const struct bytes *keys_without(struct core *c, const struct branch *b,
					size_t at)
{
	const struct lock_set *locks = b->locks;
	struct bytes *keys =
		mem_array(&c->fx.arena.as_mem, locks->n, sizeof *keys);
	size_t n = 0;

	for (size_t i = 0; keys && i < locks->n; i++)
		if (i != at)
			keys[n++] = locks->keys[i];
	return keys;
}

static const struct bytes *released_with(struct core *c, const struct branch *b,
					 struct bytes key)
{
	const struct trouble *t = branch_trouble(b);
	struct bytes *keys =
		mem_array(&c->fx.arena.as_mem, t->n_released + 1, sizeof *keys);

	if (!keys)
		return NULL;
	for (size_t i = 0; i < t->n_released; i++)
		keys[i] = t->released[i];
	keys[t->n_released] = key;
	return keys;
}

static int stage_loss(struct core *c, const struct request *rq, struct loss *l)
{
	struct branch *b = l->branch;
	struct bytes key = lock_set_shown(b->locks)[l->at];
	const bool shared = lock_set_shares(b->locks, l->at);
	struct branch_record r = branch_record(b);

	r.lock_keys = keys_without(c, b, l->at);
	r.n_lock_keys = b->locks->n - 1;
	r.n_shared_keys = b->locks->n_shared - shared;
	r.released = released_with(c, b, key);
	r.n_released++;
	if (!r.lock_keys || !r.released || branch_trouble_reserve(c, b) != OK ||
	    branch_released(&l->released, c->mem, r.released, r.n_released) !=
		    OK)
		return E_NOMEM;
	row_put_branch(c, b, b->gtx, &r, true);
	say(c, b, rq, key, shared);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

static void commit_loss(struct core *c, const struct loss *l)
{
	struct branch *b = l->branch;

	mem_free(c->mem, b->trouble->released);
	b->trouble->released = l->released;
	b->trouble->n_released++;
	b->seq = row_seq(c);
	lock_set_drop(b->locks, &c->locks, l->at);
	if (b->locks->n > 0)
		return;
	lock_set_free(b->locks, &c->locks);
	b->locks = NULL;
}

struct losses {
	struct loss *first;
	bool known; /* a branch lost it before */
};

/* Put every branch that has it on the list; it grows by what is staged. */
static int stage(struct core *c, const struct request *rq, const struct gtx *g,
		 const struct branch *only, struct losses *out)
{
	struct bytes key = rq->lock_keys[0];

	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);
		struct loss *l;
		size_t at = 0;

		if (only && b != only)
			continue;
		out->known |= was_released(b, key);
		if (!find_key(b, key, &at))
			continue;
		l = arena_alloc(&c->fx.arena, sizeof *l);
		if (!l)
			return E_NOMEM;
		*l = (struct loss){ .branch = b, .at = at, .next = out->first };
		out->first = l;
		if (stage_loss(c, rq, l) != OK)
			return E_NOMEM;
	}
	return OK;
}

static void discard(struct core *c, const struct losses *all)
{
	for (const struct loss *l = all->first; l; l = l->next)
		mem_free(c->mem, l->released);
}

static int release(struct core *c, const struct request *rq, struct gtx *g,
		   const struct branch *only)
{
	struct answer a = answer_about(rq, OK, g);
	struct losses all = { 0 };
	struct ask *ask;
	int rc = stage(c, rq, g, only, &all);

	if (rc == OK && !all.first)
		return operate_refuse(c, rq, g, all.known ? OK : E_NOTFOUND,
				      all.known
					      ? NULL
					      : "no branch of this transaction "
						"holds that lock key");
	a.branch = rq->branch;
	if (rc == OK)
		rc = answer_stage(c, &a, row_seq(c), 0, &ask);
	if (rc != OK) {
		discard(c, &all);
		return rc;
	}
	for (const struct loss *l = all.first; l; l = l->next)
		commit_loss(c, l);
	c->commit_seq = row_seq(c); /* answers about locks rest on it */
	answer_commit(c, ask);
	return OK;
}

/* Whether the lock is in a database under capture, where a release here would change nothing. */
static bool is_captured_lock(const struct core *c, const struct request *rq,
			     const struct gtx *g)
{
	size_t at;

	if (!g) {
		for (size_t i = 0; i < c->orphaned.n; i++) {
			const struct orphaned_entry *e =
				&c->orphaned.entries[i];

			if (e->expires_ms > c->now_ms && e->captured[0] &&
			    bytes_equal(bytes_of(e->captured), rq->xid))
				return true;
		}
		return false;
	}
	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (branch_is_captured(b) &&
		    (rq->branch ? b->id == rq->branch
				: find_key(b, rq->lock_keys[0], &at)))
			return true;
	}
	return false;
}

int handle_release(struct core *c, const struct request *rq)
{
	static const char captured[] =
		"under capture the lock is in the database, and stays until the transaction ends there: "
		"follow \"treaty tx show\", or free all its rows with \"treaty at resolve DSN XID --keep\" or \"--undo\"";
	struct gtx *g = gtx_of_xid(c, rq->xid);
	struct branch *only;
	int rc;

	if (rq->n_lock_keys != 1 || rq->lock_keys[0].len == 0)
		return request_deny(c, rq, E_INVALID,
				    "exactly one lock key is required");
	if (is_captured_lock(c, rq, g))
		return g ? operate_refuse(c, rq, g, E_STATE, captured)
			 : request_deny(c, rq, E_STATE, captured);
	rc = operate_find(c, rq, &g, &only);
	return rc != OK || !g ? rc : release(c, rq, g, only);
}
