#include "base/log.h"
#include "tests/fakes/asserts.h"
#include "tests/live/support/cashier.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"

#include <treaty/saga.h>
#include <treaty/tcc.h>

#include <stdatomic.h>
#include <stdio.h>

/* The barrier's stored results and its rules for confirm, on three real databases. */

#define ON(c, function, ...)                                                   \
	((c)->kind == CASHIER_PG      ? function##_pg(__VA_ARGS__)             \
	 : (c)->kind == CASHIER_MYSQL ? function##_mysql(__VA_ARGS__)          \
				      : function##_sqlite(__VA_ARGS__))

static struct treaty_barrier action_of(const char *gid)
{
	return (struct treaty_barrier){ "saga", gid, "7", "action", 1, NULL };
}

static void store_result(struct cashier *c, struct treaty_barrier b,
			 const char *json, bool commit)
{
	enum treaty_barrier_verdict verdict;

	OKAY(cashier_begin(c));
	OKAY(cashier_barrier(c, &b, &verdict));
	assert_int_equal(verdict, TREATY_BARRIER_RUN);
	OKAY(ON(c, treaty_barrier_store, c->native, &b, json));
	if (commit)
		OKAY(cashier_commit(c));
	else
		cashier_rollback(c);
}

static void want_result(struct cashier *c, struct treaty_barrier b,
			const char *want)
{
	char *json = NULL;

	OKAY(ON(c, treaty_barrier_load, c->native, &b, &json));
	assert_string_equal(json ? json : "none", want);
	treaty_barrier_free(json);
}

static void test_a_result_lives_and_dies_with_its_barrier_row(void **state)
{
	static const char *const qualified[] = { "public.other", "test.other",
						 "main.other" };
	const struct treaty_barrier a = action_of("a"), b = action_of("b");
	struct treaty_barrier other = a;
	struct cashier c;

	(void)state;
	cashier_tables_all();
	EACH_KIND(kind) {
		cashier_open(&c, kind, cashier_dsn(kind));
		store_result(&c, a, "1", false);
		want_result(&c, a, "none");
		store_result(&c, a, "\"'\xc3\xa4\xf0\x9f\x98\x80\"", true);
		want_result(&c, a, "\"'\\u00e4\\ud83d\\ude00\"");
		assert_int_equal(
			ON(&c, treaty_barrier_store, c.native, &a, "2"),
			TREATY_E_STATE);
		assert_int_equal(
			ON(&c, treaty_barrier_store, c.native, &a, "\"\xff\""),
			TREATY_E_INVALID);

		OKAY(cashier_sql(&c, "DELETE FROM barrier"));
		store_result(&c, a, "3", true);
		want_result(&c, a, "3");

		store_result(&c, b, "4", true);
		OKAY(cashier_sql(
			&c,
			"UPDATE barrier_result SET create_time = '2020-01-01' WHERE gid = 'a'"));
		OKAY(cashier_purge(&c, 3600, 0, NULL));
		want_result(&c, a, "none");
		want_result(&c, b, "4");

		other.table = qualified[kind];
		OKAY(cashier_create(&c, other.table));
		store_result(&c, other, "5", true);
		want_result(&c, other, "5");
		cashier_close(&c);
	}
}

static void test_only_a_store_needs_the_result_table(void **state)
{
	struct treaty_barrier b = action_of("a");
	enum treaty_barrier_verdict verdict;
	struct cashier c;

	(void)state;
	b.table = "bare";
	EACH_KIND(kind) {
		cashier_open(&c, kind, cashier_dsn(kind));
		OKAY(cashier_sql(
			&c, "CREATE VIEW bare_result AS SELECT 1 AS taken"));
		OKAY(cashier_create(&c, b.table));
		OKAY(cashier_begin(&c));
		OKAY(cashier_barrier(&c, &b, &verdict));
		assert_int_equal(
			ON(&c, treaty_barrier_store, c.native, &b, "1"),
			TREATY_E_STATE);
		assert_non_null(strstr(treaty_last_error(),
				       "create the table bare_result"));
		cashier_rollback(&c);

		OKAY(cashier_begin(&c));
		OKAY(cashier_barrier(&c, &b, &verdict));
		assert_int_equal(verdict, TREATY_BARRIER_RUN);
		OKAY(cashier_commit(&c));
		want_result(&c, b, "none");
		assert_int_equal(
			cashier_number(&c, "SELECT count(*) FROM bare"), 1);
		cashier_close(&c);
	}
}

struct bank {
	enum cashier_kind kind;
	atomic_bool stores_nothing;
	atomic_int runs, warnings;
};

static void count_warnings(void *ctx, struct bytes line)
{
	struct bank *bank = ctx;
	char text[256];

	(void)snprintf(text, sizeof text, "%.*s", (int)line.len,
		       (const char *)line.data);
	if (strstr(text, "a repeated saga step has no output"))
		atomic_fetch_add(&bank->warnings, 1);
}

/* The action chooses a sum, and its response is lost. The compensation gets that sum as input. */
static enum treaty_saga_answer on_step(void *ctx, struct treaty_saga_call *call)
{
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	struct bank *bank = ctx;
	struct cashier c;
	int rc;

	if (strcmp(treaty_saga_input(call), "0") == 0)
		return TREATY_SAGA_REFUSED;
	rc = cashier_enter(&c, bank->kind, cashier_dsn(bank->kind));
	if (rc == OK)
		rc = ON(&c, treaty_saga_barrier, call, c.native, 2, &verdict);
	if (rc == OK && verdict == TREATY_BARRIER_RUN) {
		const bool undoes = treaty_saga_compensates(call);

		atomic_fetch_add(&bank->runs, 1);
		rc = cashier_move(&c,
				  undoes ? -cashier_sum(treaty_saga_input(call))
					 : 37);
		if (rc == OK && !undoes && bank->stores_nothing)
			rc = treaty_saga_output(call, "{\"sum\":37}");
		else if (rc == OK && !undoes)
			rc = ON(&c, treaty_saga_output, call, c.native,
				"{\"sum\":37}");
	}
	return cashier_leave(&c, rc) == OK && verdict != TREATY_BARRIER_RUN
		       ? TREATY_SAGA_DONE
		       : TREATY_SAGA_UNKNOWN;
}

static void test_a_lost_response_leaves_the_ledger_balanced(void **state)
{
	const struct treaty_saga_service service = { .size = sizeof service,
						     .on_call = on_step };
	const struct treaty_saga_options options = {
		.size = sizeof options,
		.document =
			"{\"name\":\"move\",\"steps\":[{\"name\":\"move\","
			"\"action\":\"bank\",\"compensation\":\"bank\","
			"\"compensation_input\":{\"sum\":\"$.[move].sum ?: 1\"}},"
			"{\"name\":\"no\",\"action\":\"bank\",\"input\":0}]}",
	};
	struct treatyd d = { 0 };

	(void)state;
	cashier_tables_all();
	assert_true(treatyd_start(&d, "--retry-first=20ms", NULL));
	EACH_KIND(kind) {
		struct treaty *t = live_open(d.agents, "bank", 1);
		struct bank bank = { .kind = kind };
		struct treaty_saga_run run;

		log_set_level(LOG_LEVEL_WARN);
		log_set_sink(count_warnings, &bank);
		OKAY(treaty_saga_service_add(t, "bank", &service, &bank));
		OKAY(treaty_saga_start(t, &options, &run));
		treaty_saga_free(run.json);
		assert_int_equal(live_settled(t, run.xid),
				 TREATY_STATUS_ROLLBACKED);
		assert_int_equal(bank.runs, 2);
		assert_int_equal(cashier_left(kind), 0);
		assert_int_equal(bank.warnings, 0);

		bank.stores_nothing = true;
		OKAY(treaty_saga_start(t, &options, &run));
		treaty_saga_free(run.json);
		assert_int_equal(live_settled(t, run.xid),
				 TREATY_STATUS_ROLLBACKED);
		assert_true(bank.warnings > 0);
		OKAY(treaty_close(t));
		log_set_sink(NULL, NULL);
	}
	treatyd_remove(&d);
}

/* Reports success whatever the barrier says. */
static enum treaty_tcc_outcome on_confirm(void *ctx, struct treaty_tcc *op)
{
	enum treaty_barrier_verdict verdict;
	struct bank *bank = ctx;
	struct cashier c;
	int rc = cashier_enter(&c, bank->kind, cashier_dsn(bank->kind));

	if (rc == OK)
		rc = ON(&c, treaty_tcc_barrier, op, c.native, 1, &verdict);
	if (rc == OK && verdict == TREATY_BARRIER_RUN)
		atomic_fetch_add(&bank->runs, 1);
	(void)cashier_leave(&c, rc);
	return TREATY_TCC_DONE;
}

static void test_a_confirm_after_a_cancel_or_without_a_try_hangs(void **state)
{
	static const struct {
		const char *action, *earlier_op;
		bool runs;
	} cases[] = { { "strict", "try", true },
		      { "strict", "other", false },
		      { "released", "other", true },
		      { "released", "cancel", false } };
	struct treatyd d = { 0 };

	(void)state;
	cashier_tables_all();
	assert_true(treatyd_start(&d, "--retry-first=20ms", NULL));
	EACH_KIND(kind) {
		struct treaty_tcc_action action = { .size = sizeof action,
						    .on_confirm = on_confirm,
						    .on_cancel = on_confirm,
						    .require_try = true };
		struct treaty *t =
			live_open(d.agents, cashier_kind_name(kind), 1);
		struct bank bank = { .kind = kind };

		OKAY(treaty_tcc_register(t, "strict", &action, &bank));
		action.size = offsetof(struct treaty_tcc_action, require_try);
		OKAY(treaty_tcc_register(t, "released", &action, &bank));
		for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
			enum treaty_barrier_verdict verdict;
			struct treaty_tcc_branch branch;
			struct treaty_barrier b;
			struct treaty_tx *tx;
			struct cashier c;

			OKAY(treaty_begin(t, "confirm", 60000, &tx));
			OKAY(treaty_tcc_branch(t, cases[i].action, NULL,
					       &branch));
			b = treaty_tcc_barrier_of(&branch);
			b.op = cases[i].earlier_op;
			OKAY(cashier_enter(&c, kind, cashier_dsn(kind)));
			OKAY(cashier_leave(&c,
					   cashier_barrier(&c, &b, &verdict)));
			assert_int_equal(live_end(t, tx, true),
					 cases[i].runs
						 ? TREATY_STATUS_COMMITTED
						 : TREATY_STATUS_COMMIT_FAILED);
			assert_int_equal(atomic_exchange(&bank.runs, 0),
					 cases[i].runs);
		}
		OKAY(treaty_close(t));
	}
	treatyd_remove(&d);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_result_lives_and_dies_with_its_barrier_row),
		cmocka_unit_test(test_only_a_store_needs_the_result_table),
		cmocka_unit_test(
			test_a_lost_response_leaves_the_ledger_balanced),
		cmocka_unit_test(
			test_a_confirm_after_a_cancel_or_without_a_try_hangs),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
