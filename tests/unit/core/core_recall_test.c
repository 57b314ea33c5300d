/* Outcomes and keys that only the store still has (tc/core/recall.h). The desk is the store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tc/core/parts/record.h"
#include "tests/fakes/saga_desk.h"

#define KEPT 2 /* tombstones of each line */

static struct desk *d;

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	config.recall = true;
	config.tombstones_max = KEPT;
	d = saga_desk_new(&config);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static size_t questions(void)
{
	struct recall all[8];

	return core_recalls(d->core, all, ARRAY_LEN(all));
}

static uint64_t first_question(void)
{
	struct recall q;

	assert_int_equal(core_recalls(d->core, &q, 1), 1);
	return q.id;
}

static void answer_all(void)
{
	while (questions() > 0)
		assert_int_equal(
			desk_step(d, desk_recalled(d, first_question())), OK);
}

static const struct reply *send_request(struct request rq)
{
	uint64_t id = desk_ask(d, rq);

	answer_all();
	return desk_reply(d, id);
}

static struct request keyed(const char *key)
{
	return (struct request){ .type = RQ_BEGIN,
				 .application = BYTES("shop"),
				 .business_key = bytes_of(key),
				 .content = 77 };
}

static struct bytes commit_new(struct request begin)
{
	const struct reply *r = send_request(begin);
	struct bytes xid = r->xid;

	assert_int_equal(r->err, OK);
	assert_false(r->existed);
	assert_int_equal(
		send_request((struct request){ .type = RQ_COMMIT, .xid = xid })
			->err,
		OK);
	return xid;
}

/* Evicts every tombstone that there is. */
static void evict_all(void)
{
	static char key[] = "a";

	for (int i = 0; i < KEPT; i++) {
		key[0]++;
		(void)commit_new(keyed(key));
		(void)commit_new(keyed(""));
	}
}

/* The result of a begin with a new key, while the table has `count` of 10 keys. */
static int begin_beside(uint64_t count, uint64_t oldest_ms)
{
	static char key[] = "new a";

	key[4]++;
	core_note_key_table(d->core,
			    (struct key_table_state){ count, 10, oldest_ms });
	return send_request(keyed(key))->err;
}

static struct request keyed_message(const char *key)
{
	struct request begin = keyed(key);

	begin.kind = KIND_MESSAGE;
	begin.name = BYTES("mail");
	return begin;
}

static uint64_t newest_key_ms(void)
{
	struct tombstone_record r;

	assert_int_equal(record_get_tombstone(&r, d->keys[d->n_keys - 1].body),
			 OK);
	return r.ended_wall_ms;
}

static void test_only_chosen_keys_count_towards_keys_max(void **state)
{
	uint64_t chosen_ms;
	size_t n_keys;

	(void)state;
	/* Version 0.9.0 has filled the table. */
	assert_int_equal(begin_beside(19, 1), OK);
	assert_int_equal(begin_beside(20, 1), E_LIMIT);
	assert_int_equal(begin_beside(0, 0), OK);
	(void)commit_new(keyed("chosen"));
	evict_all();
	desk_store(d);
	chosen_ms = newest_key_ms();
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(begin_beside(10, 1), OK);
	assert_int_equal(begin_beside(9, chosen_ms), OK);
	assert_int_equal(begin_beside(10, chosen_ms), E_LIMIT);

	/* Keys for a resend get a row only below half of the limit, and then widen it. */
	for (uint64_t count = 5; count >= 4; count--) {
		char key[] = "tx-resend.00";

		core_note_key_table(d->core, (struct key_table_state){
						     count, 10, chosen_ms });
		for (int i = 0; i <= 2 * KEPT; i++) {
			key[10] = (char)('0' + count);
			key[11] = (char)('a' + i);
			desk_store(d);
			n_keys = d->n_keys;
			(void)commit_new(keyed_message(key));
		}
		desk_store(d);
		assert_int_equal(d->n_keys - n_keys, count == 4);
		assert_int_equal(begin_beside(10, chosen_ms),
				 count == 4 ? OK : E_LIMIT);
	}

	/* That of a transaction never gets one. */
	core_note_key_table(d->core, (struct key_table_state){ 0, 10, 0 });
	n_keys = d->n_keys;
	for (char key[] = "tx-resend.a"; key[10] <= 'a' + 2 * KEPT; key[10]++)
		(void)commit_new(keyed(key));
	desk_store(d);
	assert_int_equal(d->n_keys, n_keys);
}

static void test_the_archive_answers_as_the_tombstone_did(void **state)
{
	static const enum request_type types[] = {
		RQ_COMMIT, RQ_ROLLBACK,   RQ_STATUS,    RQ_REGISTER, RQ_REPORT,
		RQ_RETRY,  RQ_LOCK_CHECK, RQ_SAGA_SHOW, RQ_STOP,     RQ_RESUME,
		RQ_DELETE, RQ_GIVE_UP,    RQ_SAGA_MOVE, RQ_OUTCOME,  RQ_RESOLVE,
	};
	struct reply before[2][ARRAY_LEN(types)];
	struct bytes xids[] = { commit_new(keyed("")), desk_begin(d) };

	(void)state;
	(void)desk_ask_end(d, xids[1], false, 0);
	for (int evicted = 0; evicted < 2; evicted++) {
		for (size_t k = 0; k < 2 * ARRAY_LEN(types); k++) {
			struct reply *was = &before[k % 2][k / 2];
			uint64_t id = desk_ask(
				d,
				(struct request){
					.type = types[k / 2],
					.xid = xids[k % 2],
					.resource = BYTES("R"),
					.report = BRANCH_PHASE_ONE_DONE,
					.outcome = GTX_COMMITTED,
					.actor =
						types[k / 2] >= RQ_STOP &&
								types[k / 2] <=
									RQ_DELETE
							? BYTES("user a")
							: BYTES(""),
					.reason = BYTES("a test") });
			const struct reply *r;

			assert_int_equal(questions(), evicted);
			answer_all();
			r = desk_reply(d, id);
			if (!evicted)
				*was = *r;
			assert_int_equal(r->status, k % 2 ? GTX_ROLLBACKED
							  : GTX_COMMITTED);
			assert_int_equal(r->err, was->err);
			assert_true(bytes_equal(r->text, was->text));
		}
		evict_all();
	}
	assert_int_equal(before[0][0].err, OK);
	assert_int_equal(before[1][0].err, E_STATE);
}

static void test_only_an_empty_answer_means_not_found(void **state)
{
	const struct request commit = { .type = RQ_COMMIT,
					.xid = commit_new(keyed("")) };
	struct event failed = { .type = EV_RECALLED, .recalled.err = E_IO };
	uint64_t id, late;

	(void)state;
	evict_all();
	id = desk_ask(d, commit);
	failed.recalled.id = first_question();
	assert_int_equal(desk_step(d, failed), OK);
	assert_int_equal(desk_reply(d, id)->err, E_CLOSED);

	id = desk_ask(d, commit);
	late = first_question();
	desk_pass(d, 2999);
	assert_null(desk_find_reply(d, id));
	desk_pass(d, 1);
	assert_int_equal(desk_reply(d, id)->err, E_CLOSED);
	desk_clear(d); /* the archive, too */
	assert_int_equal(desk_step(d, desk_recalled(d, late)), OK);
	assert_int_equal(d->n_replies, 0);

	assert_int_equal(send_request(commit)->err, E_NOTFOUND);
}

static void test_waiting_requests_are_bounded_and_go_with_their_peer(
	void **state)
{
	struct request status = { .type = RQ_STATUS,
				  .peer = 7,
				  .xid = commit_new(keyed("")) };
	int waiting = 0;

	(void)state;
	desk_peer(d, 7, "shop", "i", "R");
	evict_all();
	for (desk_clear(d); d->n_replies == 0; waiting++) {
		assert_true(waiting < 10000);
		(void)desk_ask(d, status);
	}
	assert_true(waiting > 1000);
	assert_int_equal(d->replies[0].err, E_CLOSED);
	desk_gone(d, 7);
	assert_int_equal(questions(), 0);
}

/* Else the store would not have the record yet, or could still lose it. */
static void test_a_tombstone_stays_until_its_successor_is_durable(void **state)
{
	struct bytes plain, paid;
	uint64_t forced = d->forced_steps;

	(void)state;
	d->auto_store = false;
	plain = commit_new(keyed(""));
	paid = commit_new(keyed("pay"));
	assert_int_equal(d->forced_steps, forced);
	evict_all();
	assert_true(d->forced_steps > forced);
	(void)desk_ask(d, (struct request){ .type = RQ_STATUS, .xid = plain });
	(void)desk_ask(d, keyed("pay"));
	assert_int_equal(questions(), 0);
	desk_store(d);
	assert_int_equal(core_stats(d->core).tombstones_now, 2 * KEPT);
	assert_int_equal(desk_count(d, ROW_TOMBSTONE), 2 * KEPT);
	assert_true(bytes_equal(send_request(keyed("pay"))->xid, paid));
}

static void test_a_key_outlives_its_tombstone_and_a_crash(void **state)
{
	struct request message = keyed("pay"), other = keyed("pay");
	struct bytes xid = commit_new(keyed("pay")), sent;
	const struct reply *r;

	(void)state;
	message.kind = KIND_MESSAGE;
	sent = commit_new(message);
	evict_all();
	desk_clear(d); /* a key needs no archive */
	d->start.has_keys = true;
	assert_int_equal(desk_crash(d), OK);
	r = send_request(keyed("pay"));
	assert_true(r->err == OK && r->existed && r->status == GTX_COMMITTED);
	assert_true(bytes_equal(r->xid, xid));
	assert_true(bytes_equal(send_request(message)->xid, sent));
	other.content++;
	assert_int_equal(send_request(other)->err, E_CONFLICT);
	other.application = BYTES("bank");
	assert_false(send_request(other)->existed);
}

static void test_both_keys_of_a_saga_outlive_its_tombstone(void **state)
{
	struct request start = { .type = RQ_SAGA_START,
				 .text = BYTES(TRIP),
				 .business_key = BYTES("order 5"),
				 .request_key = BYTES("first") };
	struct bytes xid;

	(void)state;
	saga_agents();
	xid = send_request(start)->xid;
	saga_done("book", "1");
	saga_done("fly", "2");
	evict_all();
	start.request_key = BYTES("second"); /* takes two lookups */
	assert_true(bytes_equal(send_request(start)->xid, xid));
	start.request_key = BYTES("first");
	start.business_key = BYTES("");
	assert_true(bytes_equal(send_request(start)->xid, xid));
	assert_int_equal(send_request(start)->status, GTX_COMMITTED);
	assert_int_equal(core_stats(d->core).gtx_now, 0);
}

static void test_two_requests_with_one_new_key_begin_once(void **state)
{
	struct recall both[2];
	struct event stale;
	struct bytes xid;
	uint64_t ids[2];

	(void)state;
	evict_all();
	evict_all();
	for (int evicted = 0; evicted < 2; evicted++) {
		for (int i = 0; i < 2; i++)
			ids[i] = desk_ask(d, keyed(evicted ? "slow" : "quick"));
		assert_int_equal(core_recalls(d->core, both, 2), 2);
		assert_int_equal(desk_step(d, desk_recalled(d, both[0].id)),
				 OK);
		xid = desk_reply(d, ids[0])->xid;
		(void)desk_ask_end(d, xid, true, 0);
		if (evicted) { /* while the second one's lookup is under way */
			d->config.tombstones_max = 1;
			assert_int_equal(core_reconfigure(d->core, &d->config),
					 OK);
			ids[0] = desk_ask(d, keyed("next"));
			assert_int_equal(
				desk_step(d, desk_recalled(d, both[1].id + 1)),
				OK);
			(void)desk_ask_end(d, desk_reply(d, ids[0])->xid, true,
					   0);
		}
		stale = (struct event){ .type = EV_RECALLED,
					.recalled.id = both[1].id };
		assert_int_equal(desk_step(d, stale), OK);
		assert_int_equal(questions(), evicted);
		answer_all();
		assert_true(bytes_equal(desk_reply(d, ids[1])->xid, xid));
	}
}

static void test_only_callers_keys_cost_a_row_or_a_lookup(void **state)
{
	struct request deferred = { .type = RQ_REGISTER,
				    .mode = MODE_SAGA,
				    .resource = BYTES("saga:book"),
				    .business_key = BYTES("by libtreaty") };
	struct request start = { .type = RQ_SAGA_START,
				 .text = BYTES(TRIP),
				 .business_key = BYTES("run-1"),
				 .generated_key = true };
	struct request begin = keyed("its xid was asked for");

	(void)state;
	begin.generated_key = true;
	saga_agents();
	assert_non_null(
		desk_find_reply(d, desk_ask(d, keyed("none is evicted"))));
	(void)commit_new(deferred);
	(void)commit_new(begin);
	(void)send_request(start);
	saga_done("book", "1");
	saga_done("fly", "2");
	assert_int_equal(desk_crash(d), OK);
	evict_all();
	assert_int_equal(d->n_keys, 0);
	evict_all();
	assert_int_equal(d->n_keys, KEPT);
	desk_pass(d, d->config.tombstone_keep_ms);
	assert_int_equal(d->n_keys, KEPT); /* expired keys are not written */
	(void)desk_ask(d, deferred);
	(void)desk_ask(d, begin);
	(void)desk_ask(d, start);
	(void)desk_ask(d, keyed(""));
	assert_int_equal(questions(), 0);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_the_archive_answers_as_the_tombstone_did),
		T(test_only_chosen_keys_count_towards_keys_max),
		T(test_only_an_empty_answer_means_not_found),
		T(test_waiting_requests_are_bounded_and_go_with_their_peer),
		T(test_a_tombstone_stays_until_its_successor_is_durable),
		T(test_a_key_outlives_its_tombstone_and_a_crash),
		T(test_both_keys_of_a_saga_outlive_its_tombstone),
		T(test_two_requests_with_one_new_key_begin_once),
		T(test_only_callers_keys_cost_a_row_or_a_lookup),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
