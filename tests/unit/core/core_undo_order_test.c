#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/lock_key.h"
#include "tests/fakes/desk.h"

/*
 * The order of a rollback. A transaction is written as letters, oldest branch first:
 * A is AT, T is TCC, X is XA, and S is the TCC branch of a Seata client. Every branch
 * has a resource and a peer of its own.
 */

#define BRANCHES_MAX 8

static struct desk *d;
static struct bytes xid;
static const char *kinds;
static uint64_t ids[BRANCHES_MAX];
static bool ended[BRANCHES_MAX];

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	d = desk_new(&config, true);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static const char *resource_of(size_t i)
{
	static char name[] = SEATA_PREFIX "0";

	name[strlen(SEATA_PREFIX)] = (char)('0' + i);
	return kinds[i] == 'S' ? name : name + strlen(SEATA_PREFIX);
}

static void connect_all(void)
{
	for (size_t i = 0; kinds[i]; i++)
		desk_peer(d, i + 1, "app", resource_of(i), resource_of(i));
}

static void register_all(const char *letters)
{
	kinds = letters;
	connect_all();
	xid = desk_begin(d);
	for (size_t i = 0; kinds[i]; i++) {
		enum branch_mode mode = kinds[i] == 'A'   ? MODE_AT
					: kinds[i] == 'X' ? MODE_XA
							  : MODE_TCC;

		ids[i] = desk_register(d, xid, i + 1, mode, resource_of(i), "");
		ended[i] = false;
	}
}

static void roll_back(const char *letters)
{
	register_all(letters);
	desk_ask_end(d, xid, false, 0);
}

/* The letter of each open branch that has got a command; '.' for the others. */
static const char *running(void)
{
	static char text[BRANCHES_MAX + 1];
	size_t i = 0;

	for (; kinds[i]; i++)
		text[i] = (char)(!ended[i] && desk_command(d, ids[i]) ? kinds[i]
								      : '.');
	text[i] = '\0';
	return text;
}

static const char *after_undo_of(size_t i)
{
	desk_done(d, desk_command(d, ids[i]), BRANCH_ROLLBACKED, NULL);
	ended[i] = true;
	return running();
}

static void operate(enum request_type type, size_t i)
{
	const struct request rq = { .type = type,
				    .xid = xid,
				    .branch = ids[i],
				    .actor = BYTES("user alice"),
				    .reason = BYTES("test") };

	assert_int_equal(desk_reply(d, desk_ask(d, rq))->err, OK);
}

static void test_at_branches_go_newest_first_across_resources(void **state)
{
	(void)state;
	roll_back("AAA");
	assert_string_equal(running(), "..A");
	assert_string_equal(after_undo_of(2), ".A.");
	assert_string_equal(after_undo_of(1), "A..");
	assert_string_equal(after_undo_of(0), "...");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

static void test_cancels_wait_for_newer_undos_but_not_the_reverse(void **state)
{
	(void)state;
	roll_back("TATATT");
	assert_string_equal(running(), "...ATT");
	assert_string_equal(after_undo_of(4), "...A.T");
	assert_string_equal(after_undo_of(3), ".AT..T");
	assert_string_equal(after_undo_of(1), "T.T..T");
}

static void test_an_undo_that_overtook_a_cancel_is_retried(void **state)
{
	(void)state;
	roll_back("AT");
	const struct command early = *desk_command(d, ids[0]);

	(void)after_undo_of(1);
	desk_done(d, &early, BRANCH_ROLLBACK_UNRETRYABLE, "dirty");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_RETRYING);
	desk_pass(d, 2000);
	assert_int_equal(desk_command(d, ids[0])->attempt, 2);
	desk_done(d, desk_command(d, ids[0]), BRANCH_ROLLBACK_UNRETRYABLE,
		  "dirty");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_FAILED);
}

static void test_a_seata_branch_waits_for_an_overtaken_cancel(void **state)
{
	(void)state;
	roll_back("ASAT");
	assert_string_equal(running(), "..AT");
	assert_string_equal(after_undo_of(2), "...T");
	assert_string_equal(after_undo_of(3), ".S..");
	assert_string_equal(after_undo_of(1), "A...");
}

static void test_cancels_of_seata_clients_go_one_by_one(void **state)
{
	(void)state;
	roll_back("SST");
	assert_string_equal(running(), "..T");
	assert_string_equal(after_undo_of(2), ".S.");
	assert_string_equal(after_undo_of(1), "S..");
}

static void test_xa_branches_neither_wait_nor_hold_up_others(void **state)
{
	(void)state;
	roll_back("XAXAX");
	assert_string_equal(running(), "X.XAX");
	assert_string_equal(after_undo_of(4), "X.XA.");
	assert_string_equal(after_undo_of(3), "XAX..");
}

static void test_a_commit_runs_all_branches_at_once(void **state)
{
	(void)state;
	register_all("ASTSXA");
	desk_ask_end(d, xid, true, 0);
	assert_string_equal(running(), "ASTSXA");
}

static void test_a_branch_without_a_peer_holds_up_older_ones(void **state)
{
	(void)state;
	register_all("AA");
	desk_gone(d, 2);
	desk_ask_end(d, xid, false, 0);
	desk_pass(d, 600000);
	assert_string_equal(running(), "..");
	assert_int_equal(desk_crash(d), OK);
	connect_all();
	assert_string_equal(running(), ".A");
	assert_string_equal(after_undo_of(1), "A.");
}

static void test_an_operator_frees_older_branches_by_giving_up(void **state)
{
	(void)state;
	roll_back("AAA");
	desk_done(d, desk_command(d, ids[2]), BRANCH_ROLLBACK_UNRETRYABLE,
		  "dirty");
	operate(RQ_RETRY, 0);
	operate(RQ_STOP, 1);
	operate(RQ_GIVE_UP, 1);
	assert_string_equal(running(), "..A");
	operate(RQ_GIVE_UP, 2);
	ended[2] = true;
	assert_string_equal(running(), "A..");
}

/* As roll_back(), with one lock key for each word of tables[i]. */
static void roll_back_tables(const char *letters, const char *const tables[])
{
	kinds = letters;
	connect_all();
	xid = desk_begin(d);
	for (size_t i = 0; kinds[i]; i++) {
		struct request rq = { .type = RQ_REGISTER,
				      .peer = i + 1,
				      .xid = xid,
				      .mode = kinds[i] == 'T' ? MODE_TCC
							      : MODE_AT,
				      .resource = bytes_of(resource_of(i)) };
		struct buf text[2];
		struct bytes keys[2];

		for (const char *at = tables[i]; *at; at += strspn(at, " ")) {
			const size_t n = rq.n_lock_keys++,
				     len = strcspn(at, " ");

			REQUIRE(n < ARRAY_LEN(keys));
			buf_init(&text[n], &mem_heap);
			lock_key_begin(
				&text[n], rq.resource,
				(struct bytes){ (const uint8_t *)at, len });
			lock_key_value(&text[n], xid);
			keys[n] = buf_bytes(&text[n]);
			at += len;
		}
		rq.lock_keys = keys;
		ids[i] = desk_reply(d, desk_ask(d, rq))->branch;
		ended[i] = false;
		for (size_t k = 0; k < rq.n_lock_keys; k++)
			buf_fini(&text[k]);
	}
	desk_ask_end(d, xid, false, 0);
}

static void test_a_dirty_row_does_not_hold_up_other_tables(void **state)
{
	(void)state;
	roll_back_tables("AAA",
			 (const char *[]){ "s.orders", "s.stock", "s.wallet" });
	assert_string_equal(running(), "AAA");
	desk_done(d, desk_command(d, ids[2]), BRANCH_ROLLBACK_UNRETRYABLE,
		  "dirty");
	(void)after_undo_of(0);
	(void)after_undo_of(1);
	assert_int_equal(core_stats(d->core).locks_now, 1);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_FAILED);
}

static void test_a_hung_cancel_keeps_no_row_locked(void **state)
{
	(void)state;
	roll_back_tables("AAT", (const char *[]){ "s.stock", "s.wallet", "" });
	assert_string_equal(running(), "AAT");
	desk_done(d, desk_command(d, ids[2]), BRANCH_ROLLBACK_UNRETRYABLE,
		  "the provider is down");
	(void)after_undo_of(0);
	(void)after_undo_of(1);
	assert_int_equal(core_stats(d->core).locks_now, 0);
}

static void test_undos_without_a_proof_keep_their_order(void **state)
{
	static const struct {
		const char *kinds, *tables[3], *first;
	} cases[] = {
		{ "AAA", { "a", "main.t", "attached.t" }, "..A" },
		{ "AAA", { "parent", "other", "child parent" }, ".AA" },
		{ "AAA", { "a", "", "c" }, "..A" },
		{ "AAA", { "a", "b", "" }, "..A" },
		{ "ATA", { "a", "", "c" }, "..A" },
		{ "ASA", { "a", "b", "c" }, "..A" },
		{ "ASS", { "a", "b", "c" }, "..S" },
	};

	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		roll_back_tables(cases[i].kinds, cases[i].tables);
		assert_string_equal(running(), cases[i].first);
		(void)tear_down(state);
		(void)set_up(state);
	}
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_at_branches_go_newest_first_across_resources),
		TEST(test_a_dirty_row_does_not_hold_up_other_tables),
		TEST(test_undos_without_a_proof_keep_their_order),
		TEST(test_cancels_wait_for_newer_undos_but_not_the_reverse),
		TEST(test_an_undo_that_overtook_a_cancel_is_retried),
		TEST(test_a_seata_branch_waits_for_an_overtaken_cancel),
		TEST(test_a_hung_cancel_keeps_no_row_locked),
		TEST(test_cancels_of_seata_clients_go_one_by_one),
		TEST(test_xa_branches_neither_wait_nor_hold_up_others),
		TEST(test_a_commit_runs_all_branches_at_once),
		TEST(test_a_branch_without_a_peer_holds_up_older_ones),
		TEST(test_an_operator_frees_older_branches_by_giving_up),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
