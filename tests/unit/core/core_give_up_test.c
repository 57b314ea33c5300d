/* An end that nobody confirmed, and a lock that was taken from its branch. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/json.h"
#include "base/xid.h"
#include "tests/fakes/saga_desk.h"

static struct desk *d;

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	config.retry_ms_first = 100;
	config.retry_ms_max = 400;
	config.attempts_max = 0;
	d = saga_desk_new(&config);
	desk_peer(d, 9, "app", "i1", "R");
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static const struct reply *ask(struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

static struct request by_eve(enum request_type type, struct bytes xid,
			     uint64_t branch)
{
	return (struct request){ .type = type,
				 .xid = xid,
				 .branch = branch,
				 .actor = BYTES("user eve"),
				 .reason = BYTES("ticket 7") };
}

static void must(enum request_type type, struct bytes xid, uint64_t branch)
{
	assert_int_equal(ask(by_eve(type, xid, branch))->err, OK);
}

static const struct reply *release(struct bytes xid, uint64_t branch,
				   const char *key)
{
	struct request rq = by_eve(RQ_RELEASE, xid, branch);
	struct bytes k = bytes_of(key);

	rq.lock_keys = &k;
	rq.n_lock_keys = 1;
	return ask(rq);
}

static const struct reply *status(struct bytes xid)
{
	return ask((struct request){ .type = RQ_STATUS, .xid = xid });
}

static uint64_t number(struct bytes xid)
{
	struct bytes coordinator;
	uint64_t n;

	assert_int_equal(xid_parse(xid, &coordinator, &n), OK);
	return n;
}

static size_t rows_of(struct bytes xid)
{
	size_t n = 0;

	for (size_t i = 0; i < d->n_rows; i++)
		n += d->rows[i].gtx == number(xid);
	return n;
}

static bool has(struct bytes text, const char *part)
{
	return text.len > 0 && strstr((const char *)text.data, part);
}

/* Can somebody else have these rows now? */
static bool is_free(const char *keys)
{
	struct bytes xid = desk_begin(d);
	uint64_t id = desk_ask_register(d, xid, 9, MODE_AT, "R", keys, 0, 0);
	bool free = desk_reply(d, id)->err == OK;

	desk_ask_end(d, xid, true, 0);
	return free;
}

static const struct archive *archived(struct bytes xid)
{
	for (size_t i = d->n_archives; i-- > 0;)
		if (d->archives[i].gtx == number(xid))
			return &d->archives[i];
	fail_msg("not in the archive");
	return NULL;
}

struct seen {
	struct branch_view branches[8];
	size_t n;
};

static void see(void *ctx, struct branch_view v)
{
	struct seen *s = ctx;

	s->branches[s->n++] = v;
}

static struct gtx_view look(struct bytes xid, struct seen *s)
{
	struct gtx_view v;

	*s = (struct seen){ .n = 0 };
	assert_int_equal(core_show(d->core, number(xid), d->now_ms, &v, see, s),
			 OK);
	return v;
}

/* Two AT branches, rolled back; the second one is dirty, the first waits. */
static struct bytes dirty(uint64_t *b1, uint64_t *b2)
{
	struct bytes xid = desk_begin(d);

	*b1 = desk_register(d, xid, 9, MODE_AT, "R", "ab");
	*b2 = desk_register(d, xid, 9, MODE_AT, "R", "cd");
	desk_ask_end(d, xid, false, 0);
	desk_done(d, desk_command(d, *b2), BRANCH_ROLLBACK_UNRETRYABLE,
		  "dirty row");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_FAILED);
	return xid;
}

/* ---- give up ---- */

static void test_what_is_given_up_ends_as_decided_and_says_what_is_not_known(
	void **state)
{
	uint64_t b1, b2;
	struct bytes xid = dirty(&b1, &b2);
	const struct archive *a;
	const struct reply *r;

	(void)state;
	assert_false(is_free("a"));
	r = ask(by_eve(RQ_GIVE_UP, xid, 0));
	assert_int_equal(r->err, OK);
	assert_int_equal(r->status, GTX_ROLLBACKED);
	assert_int_equal(r->mark, END_GIVEN_UP);
	assert_true(has(r->change, "force-completed by user eve: ticket 7"));
	assert_true(has(r->change, "RollbackFailed -> Rollbacked, completed"));
	assert_true(has(r->change, "left unconfirmed"));
	a = archived(xid);
	assert_int_equal(a->status, GTX_ROLLBACKED);
	assert_int_equal(a->mark, END_GIVEN_UP);
	assert_true(json_valid(a->unconfirmed));
	assert_true(has(
		a->unconfirmed,
		"\"mode\":\"AT\",\"resource\":\"R\",\"status\":"
		"\"PhaseTwo_RollbackFailed_Unretryable\",\"error\":"
		"\"dirty row\",\"why\":\"force-completed by user eve: ticket "
		"7\"}"));
	assert_true(has(a->unconfirmed, "\"status\":\"Registered\""));
	assert_true(has(a->summary, "\"mode\":\"AT\",\"status\":\"Unknown\""));
	assert_true(is_free("abcd"));
	assert_int_equal(core_stats(d->core).given_up, 1);
	assert_int_equal(desk_line(d, "force-completed by user eve")->kind,
			 HISTORY_OPERATOR);
}

static void test_the_truth_is_told_for_good(void **state)
{
	uint64_t b1, b2;
	struct bytes xid = dirty(&b1, &b2);
	const struct reply *r;

	(void)state;
	must(RQ_GIVE_UP, xid, 0);
	for (int again = 0; again < 2; again++) {
		r = status(xid);
		assert_int_equal(r->err, OK);
		assert_int_equal(r->status, GTX_ROLLBACKED);
		assert_int_equal(r->mark, END_GIVEN_UP);
		assert_true(has(r->text, "the transaction was force-completed "
					 "before every "
					 "participant had confirmed it"));
		assert_int_equal(core_end_mark(d->core, number(xid)),
				 END_GIVEN_UP);
		assert_int_equal(
			ask((struct request){ .type = RQ_COMMIT, .xid = xid })
				->err,
			E_STATE);
		assert_int_equal(desk_crash(d), OK);
	}
	assert_int_equal(rows_of(xid), 1); /* the tombstone */
}

/* A participant that comes back later asks how it was decided, and takes "not
 * known" for a rollback. */
static void test_others_do_not_push_it_out(void **state)
{
	struct core_config config = d->config;
	struct bytes xid = desk_begin(d), other = { 0 };
	uint64_t b = desk_register(d, xid, 9, MODE_XA, "R", "");

	(void)state;
	config.tombstones_max = 2;
	assert_int_equal(core_reconfigure(d->core, &config), OK);
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, b), BRANCH_COMMIT_RETRYABLE, "later");
	must(RQ_GIVE_UP, xid, 0);
	for (int i = 0; i < 5; i++) {
		struct bytes next = desk_begin(d);

		desk_ask_end(d, next, true, 0);
		other = other.len ? other : next;
	}
	assert_int_equal(status(other)->err, E_NOTFOUND);
	for (int again = 0; again < 2; again++) {
		assert_int_equal(status(xid)->err, OK);
		assert_int_equal(status(xid)->status, GTX_COMMITTED);
		assert_int_equal(desk_crash(d), OK);
	}
}

static void test_a_late_answer_harms_nothing(void **state)
{
	uint64_t b1, b2, c1;
	struct bytes xid = dirty(&b1, &b2), other;
	struct command late;

	(void)state;
	must(RQ_RETRY, xid, b2);
	late = *desk_command(d, b2);
	must(RQ_GIVE_UP, xid, b2); /* while it is under way */
	desk_done(d, &late, BRANCH_ROLLBACKED, "");
	desk_done(d, &late, BRANCH_ROLLBACK_UNRETRYABLE, "dirty");
	desk_done(d, desk_command(d, b1), BRANCH_ROLLBACKED, "");
	assert_int_equal(archived(xid)->mark, END_GIVEN_UP);
	desk_done(d, &late, BRANCH_ROLLBACKED, "");
	desk_done(d, &late, BRANCH_ROLLBACK_RETRYABLE, "");
	assert_int_equal(status(xid)->status, GTX_ROLLBACKED);
	assert_int_equal(status(xid)->mark, END_GIVEN_UP);
	/* Its peer has its place back. */
	other = desk_begin(d);
	c1 = desk_register(d, other, 9, MODE_TCC, "R", "");
	desk_ask_end(d, other, true, 0);
	assert_non_null(desk_command(d, c1));
}

static void test_one_branch_is_given_up_and_the_others_go_on(void **state)
{
	uint64_t b1, b2;
	struct bytes xid = dirty(&b1, &b2);
	const struct reply *r;
	struct gtx_view v;
	struct seen s;

	(void)state;
	r = ask(by_eve(RQ_GIVE_UP, xid, b2));
	assert_int_equal(r->status, GTX_ROLLBACK_RETRYING);
	assert_true(has(r->change, "PhaseTwo_RollbackFailed_Unretryable -> "
				   "Unknown"));
	assert_true(is_free("cd"));
	assert_false(is_free("a"));
	assert_int_equal(desk_crash(d), OK);
	desk_peer(d, 9, "app", "i1", "R");
	v = look(xid, &s);
	assert_int_equal(v.status, GTX_ROLLBACK_RETRYING);
	assert_int_equal(v.n_given_up, 1);
	assert_int_equal(s.n, 2);
	assert_true(s.branches[1].given_up);
	assert_false(s.branches[0].given_up);
	assert_int_equal(s.branches[1].status, BRANCH_UNKNOWN);
	assert_int_equal(s.branches[1].n_lock_keys, 0);
	assert_string_equal(s.branches[1].why,
			    "force-completed by user eve: ticket 7");
	assert_null(desk_command(d, b2));
	desk_done(d, desk_command(d, b1), BRANCH_ROLLBACKED, "");
	assert_int_equal(archived(xid)->mark, END_GIVEN_UP);
	assert_true(has(archived(xid)->unconfirmed, "dirty row"));
	assert_false(has(archived(xid)->unconfirmed, "Registered"));
	assert_int_equal(status(xid)->mark, END_GIVEN_UP);
	assert_int_equal(rows_of(xid), 1);
}

static void test_the_last_open_branch_ends_it(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b1 = desk_register(d, xid, 9, MODE_TCC, "R", "");
	uint64_t b2 = desk_register(d, xid, 9, MODE_TCC, "R", "");

	(void)state;
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, b1), BRANCH_COMMITTED, "");
	desk_done(d, desk_command(d, b2), BRANCH_COMMIT_NOTA, "gone");
	must(RQ_GIVE_UP, xid, b2);
	assert_int_equal(status(xid)->status, GTX_COMMITTED);
	assert_int_equal(archived(xid)->mark, END_GIVEN_UP);
	assert_true(has(archived(xid)->unconfirmed, "XAER_NOTA"));
	must(RQ_GIVE_UP, xid, b2);
	must(RQ_GIVE_UP, xid, 0);
}

static void test_who_waits_for_the_end_is_told_how_it_was(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_TCC, "R", ""), id;

	(void)state;
	id = desk_ask_end(d, xid, true, 50000);
	desk_done(d, desk_command(d, b), BRANCH_COMMIT_RETRYABLE, "later");
	assert_null(desk_find_reply(d, id));
	must(RQ_GIVE_UP, xid, 0);
	assert_int_equal(desk_reply(d, id)->status, GTX_COMMITTED);
	assert_int_equal(desk_reply(d, id)->mark, END_GIVEN_UP);
}

/* An answer that stood in line for the disk behind somebody else's row. */
static void test_who_asked_again_hears_of_an_end_in_the_meantime(void **state)
{
	struct bytes xid = desk_begin(d), other = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_TCC, "R", ""), again;

	(void)state;
	desk_ask_end(d, xid, true, 0);
	d->auto_store = false;
	(void)desk_ask_register(d, other, 9, MODE_TCC, "R", "", 0, 0);
	again = desk_ask_end(d, xid, true, 50000);
	desk_done(d, desk_command(d, b), BRANCH_COMMITTED, "");
	assert_null(desk_find_reply(d, again));
	desk_store(d);
	assert_int_equal(desk_reply(d, again)->status, GTX_COMMITTED);
}

static void test_a_timed_out_one_stays_timed_out(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_TCC, "R", "");

	(void)state;
	desk_pass(d, 61 * 1000);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACK_RETRYABLE, "later");
	must(RQ_STOP, xid, 0);
	must(RQ_GIVE_UP, xid, 0);
	assert_int_equal(status(xid)->status, GTX_TIMEOUT_ROLLBACKED);
}

/* Undo is a stack, and who asked for an order relies on it: the one in the middle
 * held up nobody, so its end lets nobody go. */
static void test_what_waited_itself_lets_nobody_pass(void **state)
{
	struct request rq = { .type = RQ_BEGIN };
	uint64_t b[3];

	(void)state;
	for (int i = 0; i < 4; i++) {
		bool ordered = i & 1, whole = i & 2;
		enum branch_mode mode = ordered ? MODE_TCC : MODE_AT;
		struct bytes xid;

		rq.ordered = ordered;
		xid = ask(rq)->xid;
		for (int k = 0; k < 3; k++)
			b[k] = desk_register(d, xid, 9, mode, "R", "");
		desk_ask_end(d, xid, false, 0);
		must(RQ_STOP, xid, whole ? 0 : b[1]);
		must(RQ_GIVE_UP, xid, b[1]);
		if (whole)
			must(RQ_RESUME, xid, 0);
		desk_done(d, desk_command(d, b[2]), BRANCH_ROLLBACK_RETRYABLE,
			  "later");
		assert_null(desk_command(d, b[0]));
		desk_pass(d, 100);
		assert_null(desk_command(d, b[0]));
		desk_done(d, desk_command(d, b[2]), BRANCH_ROLLBACKED, "");
		desk_done(d, desk_command(d, b[0]), BRANCH_ROLLBACKED, "");
		assert_int_equal(archived(xid)->mark, END_GIVEN_UP);
	}
}

static void test_a_dead_letter_is_given_up(void **state)
{
	struct bytes xid =
		ask((struct request){ .type = RQ_BEGIN, .kind = KIND_MESSAGE })
			->xid;
	uint64_t b = desk_register(d, xid, 0, MODE_MSG, "R", "");

	(void)state;
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, b), BRANCH_COMMIT_UNRETRYABLE, "never");
	assert_int_equal(core_stats(d->core).dead_letters_now, 1);
	must(RQ_GIVE_UP, xid, b);
	assert_int_equal(core_stats(d->core).dead_letters_now, 0);
	assert_int_equal(archived(xid)->kind, KIND_MESSAGE);
	assert_true(has(archived(xid)->unconfirmed, "\"mode\":\"MSG\""));
}

static void test_a_saga_ends_as_it_is(void **state)
{
	struct core_config config = desk_config();
	const struct archive *a;
	struct bytes xid;

	(void)state;
	config.attempts_max = 1;
	assert_int_equal(core_reconfigure(d->core, &config), OK);
	saga_agents();
	saga_put(TRIP);
	xid = saga_start("trip", "k");
	saga_done("book", "1");
	saga_refused("fly", "full");
	saga_unknown("unbook");
	desk_pass(d, 60 * 1000);
	saga_unknown("unbook");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_FAILED);
	must(RQ_GIVE_UP, xid, 0);
	a = archived(xid);
	assert_int_equal(a->status, GTX_ROLLBACKED);
	assert_int_equal(a->mark, END_GIVEN_UP);
	assert_true(has(a->detail, "\"status\":\"hung\""));
	assert_true(has(a->unconfirmed, "[{\"saga\":\"RollbackFailed\","));
	assert_int_equal(rows_of(xid), 1);
	/* Its key is still given. */
	assert_true(
		desk_reply(d, saga_ask_start("trip", "k", "{}", 0))->existed);
	assert_int_equal(saga_drop("trip", "1")->err, OK);
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(status(xid)->mark, END_GIVEN_UP);
}

/* ---- delete ---- */

static void test_what_is_deleted_leaves_its_decision_and_what_was_open(
	void **state)
{
	uint64_t b1, b2;
	struct bytes xid = dirty(&b1, &b2);
	const struct reply *r;
	struct command late = *desk_command(d, b2);

	(void)state;
	r = ask(by_eve(RQ_DELETE, xid, 0));
	assert_int_equal(r->status, GTX_ROLLBACKED);
	assert_int_equal(r->mark, END_DELETED);
	assert_int_equal(archived(xid)->mark, END_DELETED);
	assert_true(has(archived(xid)->unconfirmed,
			"\"why\":\"deleted by user eve: ticket 7\""));
	assert_true(is_free("abcd"));
	assert_int_equal(core_stats(d->core).deleted, 1);
	desk_done(d, &late, BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_crash(d), OK);
	r = status(xid);
	assert_int_equal(r->status, GTX_ROLLBACKED);
	assert_int_equal(r->mark, END_DELETED);
	assert_true(has(r->text, "the transaction was deleted"));
	assert_int_equal(rows_of(xid), 1);
}

static void test_nothing_is_said_before_it_is_durable(void **state)
{
	uint64_t b1, b2, id, look_id;
	struct bytes xid = dirty(&b1, &b2), key = BYTES("a");
	struct bytes other = desk_begin(d);
	struct request trial = by_eve(RQ_RESUME, xid, 0);

	(void)state;
	d->auto_store = false;
	id = desk_ask(d, by_eve(RQ_DELETE, xid, 0));
	look_id = desk_ask(d, (struct request){ .type = RQ_LOCK_CHECK,
						.xid = other,
						.resource = BYTES("R"),
						.lock_keys = &key,
						.n_lock_keys = 1 });
	assert_null(desk_find_reply(d, id));
	assert_null(desk_find_reply(d, look_id)); /* it rests on the same */
	trial.dry_run = true;
	id = desk_ask(d, trial);
	assert_null(desk_find_reply(d, id));
	id = desk_ask(d, (struct request){ .type = RQ_STATUS, .xid = xid });
	assert_null(desk_find_reply(d, id));
	desk_store(d);
	assert_int_equal(desk_reply(d, id)->mark, END_DELETED);
	assert_int_equal(desk_reply(d, look_id)->err, OK);
}

/* ---- release ---- */

static void test_a_released_key_is_free_for_good(void **state)
{
	uint64_t b1, b2;
	struct bytes xid = dirty(&b1, &b2);
	const struct reply *r;
	struct seen s;

	(void)state;
	r = release(xid, b1, "a");
	assert_int_equal(r->err, OK);
	assert_int_equal(r->status, GTX_ROLLBACK_FAILED);
	assert_true(has(r->change, "released by user eve: ticket 7"));
	assert_int_equal(look(xid, &s).n_locks, 3);
	assert_true(is_free("a"));
	assert_false(is_free("b"));
	assert_int_equal(desk_crash(d), OK);
	desk_peer(d, 9, "app", "i1", "R");
	look(xid, &s);
	assert_int_equal(s.branches[0].n_lock_keys, 1);
	assert_int_equal(s.branches[0].n_released, 1);
	assert_true(bytes_equal(s.branches[0].released[0], BYTES("a")));
	assert_true(is_free("a"));
	assert_false(is_free("b"));
	assert_int_equal(release(xid, b1, "a")->err, OK); /* it is so */
	assert_int_equal(release(xid, b2, "a")->err, E_NOTFOUND);
	assert_int_equal(release(xid, b1, "b")->err, OK);
	assert_true(is_free("ab"));
	look(xid, &s);
	assert_int_equal(s.branches[0].n_lock_keys, 0);
	assert_int_equal(s.branches[0].n_released, 2);
	/* Its undo goes on without them. */
	must(RQ_GIVE_UP, xid, b2);
	desk_done(d, desk_command(d, b1), BRANCH_ROLLBACKED, "");
	assert_int_equal(status(xid)->status, GTX_ROLLBACKED);
}

static void test_a_key_of_two_branches_is_free_when_both_lost_it(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b1 = desk_register(d, xid, 9, MODE_AT, "R", "a");

	(void)state;
	desk_register(d, xid, 9, MODE_AT, "R", "ab");
	desk_ask_end(d, xid, false, 0);
	must(RQ_STOP, xid, 0);
	assert_int_equal(release(xid, b1, "a")->err, OK);
	assert_false(is_free("a"));
	assert_int_equal(release(xid, 0, "a")->err, OK);
	assert_true(is_free("a"));
	assert_false(is_free("b"));
	assert_int_equal(release(xid, 0, "a")->err, OK);
	assert_int_equal(release(xid, 0, "z")->err, E_NOTFOUND);
	assert_int_equal(ask(by_eve(RQ_RELEASE, xid, 0))->err, E_INVALID);
}

static void test_a_forced_end_warns_of_what_each_mode_leaves(void **state)
{
	static const struct {
		enum branch_mode mode;
		bool commit;
		const char *warning;
	} cases[] = {
		{ MODE_AT, true, "its changes are already committed" },
		{ MODE_AT, false, "an AT branch keeps its changes unless" },
		{ MODE_TCC, true, "attempt may have taken effect" },
		{ MODE_XA, true, "XA RECOVER lists it, commit it there" },
		{ MODE_XA, false, "XA RECOVER lists it, roll it back there" },
	};

	(void)state;
	for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
		struct bytes xid = desk_begin(d);
		const struct reply *r;

		desk_register(d, xid, 9, cases[i / 2].mode, "R", "");
		desk_ask_end(d, xid, cases[i / 2].commit, 0);
		must(RQ_STOP, xid, 0);
		r = ask(by_eve(i % 2 ? RQ_DELETE : RQ_GIVE_UP, xid, 0));
		assert_int_equal(r->err, OK);
		assert_true(json_valid(r->change));
		assert_true(has(r->change, cases[i / 2].warning));
	}
}

static void test_a_preview_promises_only_what_an_agent_can_do(void **state)
{
	struct bytes xid = desk_begin(d);
	struct request rq = by_eve(RQ_ROLLBACK, xid, 0);
	const struct reply *r;

	(void)state;
	rq.dry_run = true;
	desk_register(d, xid, 9, MODE_TCC, "R", "");
	assert_true(has(ask(rq)->change, "will be rolled back"));
	desk_gone(d, 9);
	desk_peer(d, 10, "another", "i2", "R");
	r = ask(rq);
	assert_false(has(r->change, "will be"));
	assert_true(
		has(r->change, "waits for an agent of app to roll it back"));
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_what_is_given_up_ends_as_decided_and_says_what_is_not_known),
		T(test_the_truth_is_told_for_good),
		T(test_others_do_not_push_it_out),
		T(test_a_late_answer_harms_nothing),
		T(test_one_branch_is_given_up_and_the_others_go_on),
		T(test_the_last_open_branch_ends_it),
		T(test_who_waits_for_the_end_is_told_how_it_was),
		T(test_who_asked_again_hears_of_an_end_in_the_meantime),
		T(test_a_timed_out_one_stays_timed_out),
		T(test_what_waited_itself_lets_nobody_pass),
		T(test_a_dead_letter_is_given_up),
		T(test_a_saga_ends_as_it_is),
		T(test_what_is_deleted_leaves_its_decision_and_what_was_open),
		T(test_nothing_is_said_before_it_is_durable),
		T(test_a_forced_end_warns_of_what_each_mode_leaves),
		T(test_a_preview_promises_only_what_an_agent_can_do),
		T(test_a_released_key_is_free_for_good),
		T(test_a_key_of_two_branches_is_free_when_both_lost_it),
	};
#undef T

	return cmocka_run_group_tests(tests, NULL, NULL);
}
