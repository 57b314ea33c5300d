#include "tc/core/operate.h"

#include "tc/core/answer.h"
#include "tc/core/request.h"

/*
 * Which action where.
 */

/* Where a transaction, or a branch, is for an operator. */
enum stand {
	STAND_OPEN,            /* nothing is decided */
	STAND_FORWARD,         /* the same, a saga: it is on its way */
	STAND_FIRST,           /* decided; nothing of it has failed yet */
	STAND_RETRYING,        /* something failed and is tried again */
	STAND_HUNG,            /* it needs an operator */
	STAND_STOPPED,         /* all of it; of a branch: it alone */
	STAND_STOPPED_FORWARD, /* a saga on its way */
	STAND_STOPPED_WHOLE,   /* a branch, with the whole */
	STAND_DONE,            /* a branch is finished */
	STAND_GIVEN_UP,        /* a branch was */
	STANDS,                /* how many */
};

enum permission {
	PERMIT_NO, /* .why says what to do */
	PERMIT_YES,
	PERMIT_IS_SO, /* nothing is left to do; OK */
};

struct permit {
	enum permission is;
	const char *why;
};

#define YES     { PERMIT_YES, NULL }
#define IS_SO   { PERMIT_IS_SO, NULL }
#define NO(why) { PERMIT_NO, why }

#define UNDECIDED                                                              \
	"it is undecided: commit it, roll it back, or wait for its timeout "   \
	"to roll it back"
#define FORWARD                                                                \
	"the saga is still running forward: compensate it first, and "         \
	"force-complete it if a compensation fails"
#define NOT_FAILED                                                             \
	"no attempt has failed yet: pause it first if you cannot wait"
#define GOES_ON "phase two is still running: pause it first"

#define ROW(a) [(a) - RQ_STOP]

/* clang-format off: one line a rule is what makes this a table. */
/* What is not written here is forbidden; core_operate_test.c walks all. */
static const struct permit whole[][STANDS] = {
	ROW(RQ_STOP)[STAND_OPEN] = NO(UNDECIDED),
	ROW(RQ_STOP)[STAND_FORWARD] = YES,
	ROW(RQ_STOP)[STAND_FIRST] = YES,
	ROW(RQ_STOP)[STAND_RETRYING] = YES,
	ROW(RQ_STOP)[STAND_HUNG] = YES,
	ROW(RQ_STOP)[STAND_STOPPED] = IS_SO,
	ROW(RQ_STOP)[STAND_STOPPED_FORWARD] = IS_SO,

	ROW(RQ_RESUME)[STAND_OPEN] = IS_SO,
	ROW(RQ_RESUME)[STAND_FORWARD] = IS_SO,
	ROW(RQ_RESUME)[STAND_FIRST] = YES, /* branches of it */
	ROW(RQ_RESUME)[STAND_RETRYING] = YES,
	ROW(RQ_RESUME)[STAND_HUNG] = YES,
	ROW(RQ_RESUME)[STAND_STOPPED] = YES,
	ROW(RQ_RESUME)[STAND_STOPPED_FORWARD] = YES,

	ROW(RQ_GIVE_UP)[STAND_OPEN] = NO(UNDECIDED),
	ROW(RQ_GIVE_UP)[STAND_FORWARD] = NO(FORWARD),
	ROW(RQ_GIVE_UP)[STAND_FIRST] = NO(NOT_FAILED),
	ROW(RQ_GIVE_UP)[STAND_RETRYING] = YES,
	ROW(RQ_GIVE_UP)[STAND_HUNG] = YES,
	ROW(RQ_GIVE_UP)[STAND_STOPPED] = YES,
	ROW(RQ_GIVE_UP)[STAND_STOPPED_FORWARD] = NO(FORWARD),

	ROW(RQ_DELETE)[STAND_OPEN] = NO(UNDECIDED),
	ROW(RQ_DELETE)[STAND_FORWARD] = NO(FORWARD),
	ROW(RQ_DELETE)[STAND_FIRST] = NO(GOES_ON),
	ROW(RQ_DELETE)[STAND_RETRYING] = NO(GOES_ON),
	ROW(RQ_DELETE)[STAND_HUNG] = YES,
	ROW(RQ_DELETE)[STAND_STOPPED] = YES,
	ROW(RQ_DELETE)[STAND_STOPPED_FORWARD] = NO(FORWARD),

	ROW(RQ_RELEASE)[STAND_OPEN] = NO(UNDECIDED),
	ROW(RQ_RELEASE)[STAND_FORWARD] = NO("a saga holds no row locks"),
	ROW(RQ_RELEASE)[STAND_FIRST] = NO(GOES_ON),
	ROW(RQ_RELEASE)[STAND_RETRYING] = NO(GOES_ON),
	ROW(RQ_RELEASE)[STAND_HUNG] = YES,
	ROW(RQ_RELEASE)[STAND_STOPPED] = YES,
	ROW(RQ_RELEASE)[STAND_STOPPED_FORWARD] =
		NO("a saga holds no row locks"),
};

static const struct permit one[][STANDS] = {
	ROW(RQ_STOP)[STAND_OPEN] = NO(UNDECIDED),
	ROW(RQ_STOP)[STAND_FIRST] = YES,
	ROW(RQ_STOP)[STAND_RETRYING] = YES,
	ROW(RQ_STOP)[STAND_HUNG] = YES,
	ROW(RQ_STOP)[STAND_STOPPED] = IS_SO,
	ROW(RQ_STOP)[STAND_STOPPED_WHOLE] = IS_SO,
	ROW(RQ_STOP)[STAND_DONE] = NO("this branch has already completed"),
	ROW(RQ_STOP)[STAND_GIVEN_UP] = NO("this branch was force-completed"),

	ROW(RQ_RESUME)[STAND_OPEN] = IS_SO,
	ROW(RQ_RESUME)[STAND_FIRST] = IS_SO,
	ROW(RQ_RESUME)[STAND_RETRYING] = IS_SO,
	ROW(RQ_RESUME)[STAND_HUNG] = IS_SO,
	ROW(RQ_RESUME)[STAND_STOPPED] = YES,
	ROW(RQ_RESUME)[STAND_STOPPED_WHOLE] =
		NO("the whole transaction is paused: resume the transaction, "
		   "not the branch"),
	ROW(RQ_RESUME)[STAND_DONE] = IS_SO,
	ROW(RQ_RESUME)[STAND_GIVEN_UP] = IS_SO,

	ROW(RQ_GIVE_UP)[STAND_OPEN] = NO(UNDECIDED),
	ROW(RQ_GIVE_UP)[STAND_FIRST] = NO(NOT_FAILED),
	ROW(RQ_GIVE_UP)[STAND_RETRYING] = YES,
	ROW(RQ_GIVE_UP)[STAND_HUNG] = YES,
	ROW(RQ_GIVE_UP)[STAND_STOPPED] = YES,
	ROW(RQ_GIVE_UP)[STAND_STOPPED_WHOLE] = YES,
	ROW(RQ_GIVE_UP)[STAND_DONE] = NO("this branch has already completed: "
					 "there is nothing to force-complete"),
	ROW(RQ_GIVE_UP)[STAND_GIVEN_UP] = IS_SO,

	ROW(RQ_RELEASE)[STAND_OPEN] = NO(UNDECIDED),
	ROW(RQ_RELEASE)[STAND_FIRST] = NO(GOES_ON),
	ROW(RQ_RELEASE)[STAND_RETRYING] = NO(GOES_ON),
	ROW(RQ_RELEASE)[STAND_HUNG] = YES,
	ROW(RQ_RELEASE)[STAND_STOPPED] = YES,
	ROW(RQ_RELEASE)[STAND_STOPPED_WHOLE] = YES,
	ROW(RQ_RELEASE)[STAND_DONE] = IS_SO, /* its locks are free */
	ROW(RQ_RELEASE)[STAND_GIVEN_UP] = IS_SO,
};
/* clang-format on */

static struct permit look_up(const struct permit rules[][STANDS],
			     enum request_type type, enum stand stand)
{
	struct permit p;

	REQUIRE(type >= RQ_STOP && type <= RQ_RELEASE);
	REQUIRE((int)stand >= 0 && stand < STANDS);
	p = rules[type - RQ_STOP][stand];
	if (p.is == PERMIT_NO && !p.why)
		p.why = "this action does not apply to a single branch";
	return p;
}

/* STOP, RESUME, GIVE_UP, DELETE, RELEASE; of all of it, or of one branch. */
static struct permit gtx_permit(enum request_type type, enum stand stand)
{
	return look_up(whole, type, stand);
}

static struct permit branch_permit(enum request_type type, enum stand stand)
{
	return look_up(one, type, stand);
}

static enum stand gtx_stand(const struct gtx *g)
{
	if (g->stopped.len > 0)
		return gtx_way(g) == GTX_BEGIN ? STAND_STOPPED_FORWARD
					       : STAND_STOPPED;
	if (gtx_status_hung((int)g->status))
		return STAND_HUNG;
	switch (gtx_way(g)) {
	case GTX_BEGIN:
		return g->kind == KIND_SAGA ? STAND_FORWARD : STAND_OPEN;
	case GTX_COMMIT_RETRYING:
	case GTX_ROLLBACK_RETRYING:
	case GTX_TIMEOUT_ROLLBACK_RETRYING:
		return STAND_RETRYING;
	default:
		return STAND_FIRST;
	}
}

static enum stand branch_stand(const struct branch *b)
{
	if (branch_trouble(b)->given_up.len > 0)
		return STAND_GIVEN_UP;
	if (branch_finished(b->status))
		return STAND_DONE;
	if (b->gtx->status == GTX_BEGIN)
		return STAND_OPEN;
	if (b->gtx->stopped.len > 0)
		return STAND_STOPPED_WHOLE;
	if (branch_trouble(b)->stopped.len > 0)
		return STAND_STOPPED;
	if (branch_hung(b->status))
		return STAND_HUNG;
	switch (b->status) {
	case BRANCH_COMMIT_RETRYABLE:
	case BRANCH_COMMIT_NOTA:
	case BRANCH_ROLLBACK_RETRYABLE:
	case BRANCH_ROLLBACK_NOTA:
		return STAND_RETRYING;
	default:
		return STAND_FIRST;
	}
}

/* ---- finding it ---- */

int operate_refuse(struct core *c, const struct request *rq,
		   const struct gtx *g, int err, const char *what)
{
	struct answer a = answer_about(rq, err, g);

	a.branch = rq->branch;
	a.what = what;
	return answer_give(c, &a, answer_rests_on(c, g));
}

/* A lock may be taken from a branch whose transaction hangs over another. */
static struct permit permit(const struct request *rq, const struct gtx *g,
			    const struct branch *b)
{
	enum stand stand = gtx_stand(g);
	struct permit p;

	if (!b)
		return gtx_permit(rq->type, stand);
	p = branch_permit(rq->type, branch_stand(b));
	if (rq->type == RQ_RELEASE && p.is == PERMIT_NO && stand == STAND_HUNG)
		p.is = PERMIT_YES;
	return p;
}

static int find(struct core *c, const struct request *rq, struct gtx **g,
		struct branch **b)
{
	struct permit p;
	int rc = request_gtx(c, rq, g);

	if (rc != OK || !*g)
		return rc;
	*b = rq->branch ? branch_find(c, rq->branch) : NULL;
	if (rq->branch && (!*b || (*b)->gtx != *g)) {
		rc = operate_refuse(c, rq, *g, E_NOTFOUND, NULL);
		*g = NULL;
		return rc;
	}
	p = permit(rq, *g, *b);
	if (p.is == PERMIT_YES)
		return OK;
	rc = operate_refuse(c, rq, *g, p.is == PERMIT_NO ? E_STATE : OK, p.why);
	*g = NULL;
	return rc;
}

int operate_find(struct core *c, const struct request *rq, struct gtx **g,
		 struct branch **b)
{
	*g = NULL;
	*b = NULL;
	return find(c, rq, g, b);
}

struct bytes operate_text(struct core *c, const struct request *rq,
			  const char *what)
{
	struct bytes why = model_cut(rq->reason, c->config.text_max);

	return fx_printf(&c->fx, "%s%s%.*s%s%.*s", what,
			 rq->actor.len ? " by " : "", (int)rq->actor.len,
			 (const char *)rq->actor.data, why.len ? ": " : "",
			 (int)why.len, (const char *)why.data);
}
