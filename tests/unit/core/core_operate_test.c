/* Each action of an operator in each state: what is allowed, and what must be
 * true of every one of them, whatever the state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/json.h"
#include "base/xid.h"
#include "tests/fakes/saga_desk.h"

static struct desk *d;
static struct bytes xid;
static uint64_t b1, b2; /* branches; 0: none */

static const struct reply *ask(struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

static struct request by_eve(enum request_type type, uint64_t branch)
{
	static const struct bytes key = { (const uint8_t *)"a", 1 };
	struct request rq = { .type = type,
			      .xid = xid,
			      .branch = branch,
			      .actor = BYTES("user eve"),
			      .reason = BYTES("ticket 7") };

	if (type == RQ_RELEASE) {
		rq.lock_keys = &key;
		rq.n_lock_keys = 1;
	}
	if (type == RQ_RESOLVE)
		rq.resolution = RESOLVE_KEEP_CURRENT;
	return rq;
}

static void must(enum request_type type, uint64_t branch)
{
	assert_int_equal(ask(by_eve(type, branch))->err, OK);
}

/* ---- the states ---- */

static void two_branches(void)
{
	desk_peer(d, 1, "app", "i1", "R");
	xid = desk_begin(d);
	b1 = desk_register(d, xid, 1, MODE_TCC, "R", "a");
	b2 = desk_register(d, xid, 1, MODE_TCC, "R", "b");
}

static void decided(bool commit)
{
	two_branches();
	desk_ask_end(d, xid, commit, 0);
}

static void failed(bool commit, enum branch_status how)
{
	decided(commit);
	desk_done(d, desk_command(d, b1), how, "no");
}

static void open_(void)
{
	two_branches();
}

static void first(void)
{
	decided(true);
}

static void first_back(void)
{
	decided(false);
}

static void retrying(void)
{
	failed(true, BRANCH_COMMIT_RETRYABLE);
}

static void retrying_back(void)
{
	failed(false, BRANCH_ROLLBACK_NOTA);
}

static void hung(void)
{
	failed(true, BRANCH_COMMIT_UNRETRYABLE);
}

static void hung_back(void)
{
	failed(false, BRANCH_ROLLBACK_UNRETRYABLE);
}

static void timed_out_hung(void)
{
	two_branches();
	desk_pass(d, 61 * 1000);
	desk_done(d, desk_command(d, b1), BRANCH_ROLLBACK_UNRETRYABLE, "no");
	assert_int_equal(desk_status(d, xid), GTX_TIMEOUT_ROLLBACK_FAILED);
}

static void stopped(void)
{
	decided(true);
	must(RQ_STOP, 0);
}

static void stopped_back(void)
{
	decided(false);
	must(RQ_STOP, 0);
}

static void stopped_hung(void)
{
	hung_back();
	must(RQ_STOP, 0);
}

static void stopped_one(void)
{
	decided(false);
	must(RQ_STOP, b1);
}

static void one_given_up(void)
{
	hung_back();
	must(RQ_GIVE_UP, b1);
}

static void one_done(void)
{
	failed(false, BRANCH_ROLLBACKED);
}

static void ended(void)
{
	one_done();
	desk_done(d, desk_command(d, b2), BRANCH_ROLLBACKED, "");
}

static void ended_given_up(void)
{
	hung();
	must(RQ_GIVE_UP, 0);
}

static void ended_deleted(void)
{
	hung_back();
	must(RQ_DELETE, 0);
}

static void never_begun(void)
{
	xid = BYTES("tc:1:99999999");
	b1 = 9998;
}

/* Branches with something to resolve. */
static void one_branch(enum branch_mode mode)
{
	desk_peer(d, 1, "app", "i1", "R");
	xid = desk_begin(d);
	b1 = desk_register(d, xid, 1, mode, "R", "a");
}

static void at_open(void)
{
	one_branch(MODE_AT);
}

static void at_commits(void)
{
	one_branch(MODE_AT);
	desk_ask_end(d, xid, true, 0);
}

static void at_dirty(void)
{
	one_branch(MODE_AT);
	desk_ask_end(d, xid, false, 0);
	desk_done(d, desk_command(d, b1), BRANCH_ROLLBACK_UNRETRYABLE, "dirty");
}

static void at_dirty_stopped(void)
{
	at_dirty();
	must(RQ_STOP, 0);
}

static void xa_retrying(void)
{
	one_branch(MODE_XA);
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, b1), BRANCH_COMMIT_RETRYABLE, "later");
}

static void xa_heuristic(void)
{
	one_branch(MODE_XA);
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, b1), BRANCH_COMMIT_UNRETRYABLE, "gone");
}

static void message(const char *check)
{
	const struct reply *r;

	desk_peer(d, 1, "app", "i1", "R");
	r = ask((struct request){ .type = RQ_BEGIN,
				  .kind = KIND_MESSAGE,
				  .name = BYTES("m"),
				  .check = bytes_of(check),
				  .timeout_ms = 1000 });
	xid = r->xid;
	b1 = desk_register(d, xid, 0, MODE_MSG, "R", "");
}

static void prepared(void)
{
	message("");
}

static void in_doubt(void)
{
	message("R");
	desk_pass(d, 1100);
}

static void dead_letter(void)
{
	message("");
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, b1), BRANCH_COMMIT_UNRETRYABLE, "no");
}

static void saga(void)
{
	saga_agents();
	saga_put(TRIP);
	xid = saga_start("trip", "");
	saga_done("book", "1");
}

static void saga_stopped(void)
{
	saga();
	must(RQ_STOP, 0);
}

static void saga_back(void)
{
	saga();
	saga_refused("fly", "full");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKING);
}

static void saga_back_stopped(void)
{
	saga_back();
	must(RQ_STOP, 0);
}

static void saga_back_retrying(void)
{
	saga_back();
	saga_unknown("unbook");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_RETRYING);
}

static void saga_back_hung(void)
{
	saga_back_retrying();
	desk_pass(d, 60 * 1000);
	saga_unknown("unbook");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_FAILED);
}

static void saga_hung(void)
{
	saga_agents();
	saga_put("{\"name\":\"f\",\"recovery\":\"forward\",\"steps\":["
		 "{\"name\":\"a\",\"action\":\"book\"}]}");
	xid = saga_start("f", "");
	for (int i = 0; desk_status(d, xid) == GTX_BEGIN && i < 9; i++) {
		saga_unknown("book");
		desk_pass(d, 60 * 1000);
	}
	assert_int_equal(desk_status(d, xid), GTX_COMMIT_FAILED);
}

/* ---- what is expected ---- */

enum { N = E_STATE, NF = E_NOTFOUND, UK = E_UNKNOWN, INV = E_INVALID };

static const struct line {
	const char *name;
	void (*make)(void);
	/* STOP, RESUME, GIVE_UP, DELETE, RELEASE: of all, of the first */
	int all[5], one[5];
	/* COMMIT, ROLLBACK, RETRY of all; RETRY, RESOLVE of the first */
	int decide[5];
	bool has_branch;
} lines[] = {
#define LINE(state, ...) { #state, state, __VA_ARGS__ }
	LINE(open_, { N, OK, N, N, N }, { N, OK, N, INV, N },
	     { OK, OK, N, N, INV }, true),
	LINE(first, { OK, OK, N, N, N }, { OK, OK, N, INV, N },
	     { OK, N, OK, OK, INV }, true),
	LINE(first_back, { OK, OK, N, N, N }, { OK, OK, N, INV, N },
	     { N, OK, OK, OK, INV }, true),
	LINE(retrying, { OK, OK, OK, N, N }, { OK, OK, OK, INV, N },
	     { OK, N, OK, OK, INV }, true),
	LINE(retrying_back, { OK, OK, OK, N, N }, { OK, OK, OK, INV, N },
	     { N, OK, OK, OK, INV }, true),
	/* A commit has no locks any more. */
	LINE(hung, { OK, OK, OK, OK, NF }, { OK, OK, OK, INV, NF },
	     { OK, N, OK, OK, INV }, true),
	LINE(hung_back, { OK, OK, OK, OK, OK }, { OK, OK, OK, INV, OK },
	     { N, OK, OK, OK, INV }, true),
	LINE(timed_out_hung, { OK, OK, OK, OK, OK }, { OK, OK, OK, INV, OK },
	     { N, OK, OK, OK, INV }, true),
	LINE(stopped, { OK, OK, OK, OK, NF }, { OK, N, OK, INV, NF },
	     { OK, N, N, N, INV }, true),
	LINE(stopped_back, { OK, OK, OK, OK, OK }, { OK, N, OK, INV, OK },
	     { N, OK, N, N, INV }, true),
	LINE(stopped_hung, { OK, OK, OK, OK, OK }, { OK, N, OK, INV, OK },
	     { N, OK, N, N, INV }, true),
	LINE(stopped_one, { OK, OK, N, N, N }, { OK, OK, OK, INV, OK },
	     { N, OK, OK, N, INV }, true),
	LINE(one_given_up, { OK, OK, OK, N, N }, { N, OK, OK, INV, OK },
	     { N, OK, OK, OK, INV }, true),
	LINE(one_done, { OK, OK, N, N, N }, { N, OK, N, INV, OK },
	     { N, OK, OK, OK, INV }, true),
	LINE(ended, { N, OK, N, N, OK }, { N, OK, N, INV, OK },
	     { N, OK, OK, OK, N }, true),
	LINE(ended_given_up, { N, OK, OK, N, OK }, { N, OK, OK, INV, OK },
	     { OK, N, OK, OK, N }, true),
	LINE(ended_deleted, { N, OK, N, OK, OK }, { N, OK, N, INV, OK },
	     { N, OK, OK, OK, N }, true),
	LINE(never_begun, { UK, UK, UK, UK, UK }, { UK, UK, UK, INV, UK },
	     { UK, UK, UK, UK, UK }, true),
	LINE(prepared, { N, OK, N, N, N }, { N, OK, N, INV, N },
	     { OK, OK, N, N, INV }, true),
	LINE(in_doubt, { N, OK, N, N, N }, { N, OK, N, INV, N },
	     { OK, OK, OK, OK, INV }, true),
	LINE(dead_letter, { OK, OK, OK, OK, NF }, { OK, OK, OK, INV, NF },
	     { OK, N, OK, OK, INV }, true),
	LINE(saga, { OK, OK, N, N, N }, { 0 }, { N, OK, N, 0, 0 }, false),
	LINE(saga_stopped, { OK, OK, N, N, N }, { 0 }, { N, N, N, 0, 0 },
	     false),
	LINE(saga_back, { OK, OK, N, N, N }, { 0 }, { N, OK, N, 0, 0 }, false),
	LINE(saga_back_stopped, { OK, OK, OK, OK, NF }, { 0 },
	     { N, N, N, 0, 0 }, false),
	LINE(saga_back_retrying, { OK, OK, OK, N, N }, { 0 },
	     { N, OK, OK, 0, 0 }, false),
	LINE(saga_back_hung, { OK, OK, OK, OK, NF }, { 0 }, { N, OK, OK, 0, 0 },
	     false),
	LINE(saga_hung, { OK, OK, OK, OK, NF }, { 0 }, { N, OK, OK, 0, 0 },
	     false),
	LINE(at_open, { N, OK, N, N, N }, { N, OK, N, INV, N },
	     { OK, OK, N, N, N }, true),
	LINE(at_commits, { OK, OK, N, N, N }, { OK, OK, N, INV, N },
	     { OK, N, OK, OK, N }, true),
	LINE(at_dirty, { OK, OK, OK, OK, OK }, { OK, OK, OK, INV, OK },
	     { N, OK, OK, OK, OK }, true),
	LINE(at_dirty_stopped, { OK, OK, OK, OK, OK }, { OK, N, OK, INV, OK },
	     { N, OK, N, N, OK }, true),
	LINE(xa_retrying, { OK, OK, OK, N, N }, { OK, OK, OK, INV, N },
	     { OK, N, OK, OK, N }, true),
	LINE(xa_heuristic, { OK, OK, OK, OK, NF }, { OK, OK, OK, INV, NF },
	     { OK, N, OK, OK, OK }, true),
#undef LINE
};

/* ---- every one of them ---- */

static void begin_desk(const struct line *line)
{
	struct core_config config = desk_config();

	config.attempts_max = 1;
	b1 = b2 = 0;
	d = saga_desk_new(&config);
	if (line->make == retrying || line->make == retrying_back ||
	    line->make == one_given_up || line->make == xa_retrying) {
		config.attempts_max = 0;
		assert_int_equal(core_reconfigure(d->core, &config), OK);
	}
	line->make();
}

static uint64_t number(void)
{
	struct bytes coordinator;
	uint64_t n;

	assert_int_equal(xid_parse(xid, &coordinator, &n), OK);
	return n;
}

/* 0: it is not there. */
static uint64_t revision(void)
{
	struct gtx_view v;

	return core_show(d->core, number(), d->now_ms, &v, NULL, NULL) == OK
		       ? v.revision
		       : 0;
}

/* -1 rollback, 1 commit, 0 neither. */
static int side(enum gtx_status s)
{
	switch (s) {
	case GTX_COMMITTING:
	case GTX_ASYNC_COMMITTING:
	case GTX_COMMIT_RETRYING:
	case GTX_COMMIT_FAILED:
	case GTX_COMMIT_RETRY_TIMEOUT:
	case GTX_COMMITTED:
	case GTX_STOP_COMMIT:
		return 1;
	case GTX_UNKNOWN:
	case GTX_BEGIN:
		return 0;
	default:
		return -1;
	}
}

static int side_now(void)
{
	int s = side(desk_status(d, xid));
	struct gtx_view v;

	/* A saga on its way is shown as what it goes to while it is stopped,
	 * and may still be compensated. */
	if (core_show(d->core, number(), d->now_ms, &v, NULL, NULL) == OK &&
	    v.kind == KIND_SAGA && s > 0)
		return 0;
	return s;
}

static void check_dry(struct request rq, int err)
{
	uint64_t before = revision();
	size_t audits = d->n_audits, taken = d->n_taken;
	size_t history = d->n_history, commands = d->n_commands;
	const struct reply *r;

	rq.dry_run = true;
	r = ask(rq);
	assert_int_equal(r->err, err);
	assert_true(json_valid(r->change));
	assert_int_equal(revision(), before);
	assert_int_equal(d->n_taken, taken);
	assert_int_equal(d->n_audits, audits);
	assert_int_equal(d->n_history, history);
	assert_int_equal(d->n_commands, commands);
}

/* The power goes before its rows are on the disk. */
static void check_lost(const struct line *line, struct request rq)
{
	uint64_t before;

	begin_desk(line);
	rq.xid = xid;
	desk_store(d);
	assert_int_equal(desk_crash(d), OK);
	before = revision();
	d->auto_store = false;
	assert_null(desk_find_reply(d, desk_ask(d, rq)));
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(revision(), before);
	desk_free(d);
}

/* Asking about a message begins anew after a restart. */
static bool restart_shows(const struct line *line)
{
	return line->make == in_doubt;
}

static void check_done(const struct line *line, struct request rq, int err,
		       int before)
{
	size_t audits = d->n_audits;
	const struct reply *r = ask(rq);
	uint64_t rev;
	int after;

	assert_int_equal(r->err, err);
	assert_int_equal(d->n_audits, audits + 1);
	assert_int_equal(d->audits[audits].err, err);
	assert_true(json_valid(d->audits[audits].detail));
	assert_true(err == OK || r->text.len > 0);
	if (err == OK) /* once more; a saga says that nothing fails any more */
		assert_int_equal(ask(rq)->err,
				 rq.type == RQ_RETRY && !line->has_branch ? N
									  : OK);
	after = side_now();
	assert_true(after == before || before == 0);
	rev = revision();
	assert_int_equal(desk_crash(d), OK);
	assert_true(revision() == rev || restart_shows(line));
	assert_int_equal(side_now(), after);
	if (after != 0) /* the opposite is never possible */
		assert_int_equal(
			ask((struct request){ .type = after > 0 ? RQ_ROLLBACK
								: RQ_COMMIT,
					      .xid = xid })
				->err,
			E_STATE);
}

static void check(const struct line *line, enum request_type type, bool one,
		  int err)
{
	struct request rq;

	print_message("%s %d of %s\n", line->name, (int)type,
		      one ? "one" : "all");
	begin_desk(line);
	rq = by_eve(type, one ? b1 : 0);
	check_dry(rq, err);
	check_done(line, rq, err, side_now());
	desk_free(d);
	if (err == OK)
		check_lost(line, rq);
}

static void test_each_action_in_each_state(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(lines); i++)
		for (int t = RQ_STOP; t <= RQ_RELEASE; t++) {
			check(&lines[i], (enum request_type)t, false,
			      lines[i].all[t - RQ_STOP]);
			if (lines[i].has_branch)
				check(&lines[i], (enum request_type)t, true,
				      lines[i].one[t - RQ_STOP]);
		}
}

static void test_each_decision_in_each_state(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
		const struct line *l = &lines[i];

		check(l, RQ_COMMIT, false, l->decide[0]);
		check(l, RQ_ROLLBACK, false, l->decide[1]);
		check(l, RQ_RETRY, false, l->decide[2]);
		if (!l->has_branch)
			continue;
		check(l, RQ_RETRY, true, l->decide[3]);
		check(l, RQ_RESOLVE, true, l->decide[4]);
	}
}

static void test_each_wants_somebody_and_a_reason(void **state)
{
	(void)state;
	begin_desk(&(struct line){ .make = hung_back });
	for (int t = RQ_STOP; t <= RQ_RELEASE; t++) {
		struct request rq = by_eve((enum request_type)t, 0);

		rq.reason.len = 0;
		assert_int_equal(ask(rq)->err, E_INVALID);
		rq = by_eve((enum request_type)t, 0);
		rq.actor.len = 0;
		assert_int_equal(ask(rq)->err, E_INVALID);
		rq.reason.len = 0;
		rq.dry_run = true; /* to look is free */
		assert_int_equal(ask(rq)->err, OK);
	}
	assert_int_equal(d->n_audits, 0);
	desk_free(d);
}

static void test_none_does_what_was_not_seen(void **state)
{
	(void)state;
	begin_desk(&(struct line){ .make = hung_back });
	for (int t = RQ_STOP; t <= RQ_RELEASE; t++) {
		struct request rq = by_eve((enum request_type)t, 0);
		const struct reply *r;

		rq.revision = revision() + 1;
		r = ask(rq);
		assert_int_equal(r->err, E_CONFLICT);
		assert_int_equal(r->revision, revision());
	}
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_FAILED);
	desk_free(d);
}

static void test_a_branch_of_another_transaction_is_not_touched(void **state)
{
	struct bytes other;
	uint64_t b;

	(void)state;
	begin_desk(&(struct line){ .make = hung_back });
	other = desk_begin(d);
	b = desk_register(d, other, 1, MODE_TCC, "R", "");
	for (int t = RQ_STOP; t <= RQ_RELEASE; t++)
		assert_int_equal(ask(by_eve((enum request_type)t, b))->err,
				 t == RQ_DELETE ? E_INVALID : E_NOTFOUND);
	desk_free(d);
}

int main(void)
{
#define T(name) cmocka_unit_test(name)
	const struct CMUnitTest tests[] = {
		T(test_each_action_in_each_state),
		T(test_each_decision_in_each_state),
		T(test_each_wants_somebody_and_a_reason),
		T(test_none_does_what_was_not_seen),
		T(test_a_branch_of_another_transaction_is_not_touched),
	};
#undef T

	return cmocka_run_group_tests(tests, NULL, NULL);
}
