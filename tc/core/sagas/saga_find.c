#include "tc/core/sagas/saga_find.h"

#include "base/hash.h"
#include "tc/core/answer.h"
#include "tc/core/recall.h"
#include "tc/core/request.h"
#include "tc/core/sagas/saga_wait.h"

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

static bool owner_matches(struct bytes answers,
			  const struct saga_search *search)
{
	struct reader in = reader_of(answers);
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
			 owner_matches(tomb->answers, search))
			each(ctx, key->number, true);
	}
}

struct candidates {
	const struct core *core;
	const struct request *answer;
	const struct tomb *answered; /* a finished run that has this answer */
	size_t n_unfinished;
	uint64_t unfinished;
	uint64_t newest_finished;
};

static void add_candidate(void *ctx, uint64_t number, bool finished)
{
	struct candidates *found = ctx;
	const struct tomb *tomb = tombs_find(&found->core->tombs, number);

	if (tomb && found->answer &&
	    saga_answer_among(found->core, found->answer, tomb->answers) == OK)
		found->answered = tomb;
	if (!finished) {
		found->n_unfinished++;
		found->unfinished = number;
	} else if (number > found->newest_finished) {
		found->newest_finished = number;
	}
}

/* Is there no active run that could take the answer too? */
static bool is_plain_repeat(const struct candidates *found)
{
	const struct gtx *g = gtx_find(found->core, found->unfinished);

	return !g || (found->answer->task == TASK_ALL &&
		      !saga_shares_wait(found->answered->answers,
					g->saga->machine->def));
}

int core_saga_by_key(const struct core *c, const struct saga_search *search,
		     uint64_t *number, const char **why)
{
	struct candidates found = { .core = c, .answer = search->answer };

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
	if (found.answered && is_plain_repeat(&found))
		*number = found.answered->number;
	return OK;
}

static struct saga_search search_of(const struct core *c,
				    const struct request *rq)
{
	const bool is_answer = rq->type == RQ_SAGA_MOVE;

	return (struct saga_search){
		.business_key = rq->business_key,
		.machine = is_answer ? BYTES("") : rq->name,
		.own_only = rq->reach != REACH_ALL,
		.owner = request_caller(c, rq),
		.answer = is_answer ? rq : NULL,
	};
}

struct key_check {
	const struct core *core;
	struct saga_search search;
	const struct saga_def *def; /* of the active run */
	int rc;
};

/* An equal answer may be a repeat or the active run's own, and an answer to a step
 * that got none may be late. A find does not say which answer will follow. */
static void check_answers(void *ctx, struct bytes answers)
{
	struct key_check *check = ctx;
	const struct request *answer = check->search.answer;
	int known;

	if (!owner_matches(answers, &check->search))
		return;
	known = answer ? saga_answer_among(check->core, answer, answers)
		       : E_NOTFOUND;
	if (known == E_NOMEM)
		check->rc = known;
	else if (known == OK ||
		 (answer ? saga_missed_answer(answers, answer->name)
			 : saga_shares_wait(answers, check->def)))
		check->rc = E_CONFLICT;
}

static void check_finished(void *ctx, uint64_t number, bool finished)
{
	struct key_check *check = ctx;

	if (finished)
		check_answers(check,
			      tombs_find(&check->core->tombs, number)->answers);
}

int saga_check_key(struct core *c, const struct request *rq,
		   const struct gtx *g)
{
	struct key_check check = { c, search_of(c, rq), g->saga->machine->def,
				   OK };
	int rc = OK;

	core_sagas_by_key(c, &check.search, check_finished, &check);
	if (check.rc == OK)
		rc = recall_answers(c, rq->business_key, check_answers, &check);
	return rc == OK ? check.rc : rc;
}

int handle_saga_find(struct core *c, const struct request *rq)
{
	const struct saga_search search = search_of(c, rq);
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
	rc = rq->name.len == 0 ? saga_check_key(c, rq, g) : OK;
	if (rc == E_CONFLICT)
		return request_deny(
			c, rq, rc,
			"a completed saga with this business key waited at a step of the same name: specify the machine");
	if (rc != OK)
		return rc;
	a = answer_about(rq, OK, g);
	return answer_give(c, &a, answer_rests_on(c, g));
}
