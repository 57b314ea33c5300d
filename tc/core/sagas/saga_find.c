#include "tc/core/sagas/saga_find.h"

#include "base/hash.h"
#include "tc/core/answer.h"
#include "tc/core/request.h"

/* These are stored, so they do not depend on the core's seed. */
#define ANY_OWNER  UINT64_C(0x7361676172756e73)
#define OWNER_SEED 3

static struct bytes owner_of(const struct gtx *g)
{
	return g->saga->starter.len > 0 ? g->saga->starter : g->application;
}

void saga_put_owner(const struct gtx *g, struct buf *answers)
{
	if (!g->saga->key)
		return;
	buf_put_u64(answers, ANY_OWNER);
	buf_put_u64(answers, hash_bytes(OWNER_SEED, owner_of(g)));
}

static bool tomb_matches(const struct tomb *tomb,
			 const struct saga_search *search)
{
	struct reader in = reader_of(tomb->answers);
	uint64_t wanted = search->own_only
				  ? hash_bytes(OWNER_SEED, search->owner)
				  : ANY_OWNER;

	while (reader_left(&in) >= sizeof wanted)
		if (read_u64(&in) == wanted)
			return true;
	return false;
}

void core_sagas_by_key(const struct core *c, const struct saga_search *search,
		       void (*each)(void *ctx, uint64_t number, bool finished),
		       void *ctx)
{
	const struct saga_key *key = NULL;

	while ((key = saga_keys_next(&c->keys, search->business_key, key))) {
		const struct gtx *g = gtx_find(c, key->number);
		const struct tomb *tomb = tombs_find(&c->tombs, key->number);

		if (search->machine.len > 0 &&
		    !bytes_equal(search->machine, key->name))
			continue;
		if (g && g->saga && g->saga->key == key &&
		    (!search->own_only ||
		     bytes_equal(search->owner, owner_of(g))))
			each(ctx, key->number, false);
		else if (tomb && tomb->keys.business == key &&
			 tomb_matches(tomb, search))
			each(ctx, key->number, true);
	}
}

struct candidates {
	size_t n_unfinished;
	uint64_t unfinished;
	uint64_t newest_finished;
};

static void add_candidate(void *ctx, uint64_t number, bool finished)
{
	struct candidates *found = ctx;

	if (!finished) {
		found->n_unfinished++;
		found->unfinished = number;
	} else if (number > found->newest_finished) {
		found->newest_finished = number;
	}
}

int core_saga_by_key(const struct core *c, const struct saga_search *search,
		     uint64_t *number, const char **why)
{
	struct candidates found = { 0 };

	core_sagas_by_key(c, search, add_candidate, &found);
	if (found.n_unfinished > 1) {
		*why = "several sagas have this business key: specify the "
		       "machine";
		return E_CONFLICT;
	}
	if (found.n_unfinished == 0 && found.newest_finished == 0) {
		*why = search->own_only
			       ? "no saga of yours has this business key"
			       : "no saga has this business key";
		return E_NOTFOUND;
	}
	*number = found.n_unfinished ? found.unfinished : found.newest_finished;
	return OK;
}

int handle_saga_find(struct core *c, const struct request *rq)
{
	const struct peer *p = peers_find(&c->peers, rq->peer);
	const struct saga_search search = {
		.business_key = rq->business_key,
		.machine = rq->name,
		.own_only = true,
		.owner = p ? p->application : rq->application,
	};
	struct answer a;
	const struct gtx *g;
	const char *why;
	uint64_t number;
	int rc = core_saga_by_key(c, &search, &number, &why);

	if (rc != OK)
		return request_deny(c, rq, rc, why);
	g = gtx_find(c, number);
	if (!g) { /* a SHOW would be refused, as the run has ended */
		struct request status = *rq;

		status.type = RQ_STATUS;
		return answer_from_tomb(c, &status,
					tombs_find(&c->tombs, number));
	}
	a = answer_about(rq, OK, g);
	return answer_give(c, &a, answer_rests_on(c, g));
}
