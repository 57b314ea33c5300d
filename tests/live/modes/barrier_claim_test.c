#include "rm-agent/barrier/barrier_claim.h"
#include "rm-agent/barrier/barrier_rule.h"
#include "tests/bench/distance.h"
#include "tests/live/support/cashier.h"
#include "tests/live/support/servers.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* One thread drives both connections, so a wait without a limit would never end. */

static int claim(struct cashier *t, const char *gid, const char *op,
		 enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = {
		.trans_type = "saga", .gid = gid, .branch_id = "7", .op = op
	};

	assert_int_equal(cashier_begin(t), OK);
	return t->kind == CASHIER_PG
		       ? barrier_claim_pg(t->native, &b, false, verdict)
		       : barrier_claim_mysql(t->native, &b, false, verdict);
}

static void check_repeats(enum cashier_kind kind)
{
	static const char *const repeats[] = { "action", "compensate" };
	enum treaty_barrier_verdict verdict;
	struct cashier hung, other;

	cashier_open(&hung, kind, cashier_dsn(kind));
	cashier_open(&other, kind, cashier_dsn(kind));
	cashier_tables(&hung);
	if (kind == CASHIER_MYSQL)
		assert_int_equal(
			cashier_sql(&other,
				    "SET innodb_lock_wait_timeout = 7777"),
			OK);
	assert_int_equal(claim(&hung, "a", "action", &verdict), OK);
	for (size_t i = 0; i < ARRAY_LEN(repeats); i++) {
		assert_int_equal(claim(&other, "a", repeats[i], &verdict),
				 E_TIMEOUT);
		assert_non_null(strstr(treaty_last_error(),
				       "branch 7 of a is still running"));
		cashier_rollback(&other);
	}
	assert_int_equal(claim(&other, "b", "action", &verdict), OK);
	assert_int_equal(verdict, TREATY_BARRIER_RUN);
	if (kind == CASHIER_MYSQL)
		assert_int_equal(
			cashier_number(&other,
				       "SELECT @@innodb_lock_wait_timeout"),
			7777);
	assert_int_equal(cashier_commit(&other), OK);

	assert_int_equal(cashier_commit(&hung), OK);
	assert_int_equal(claim(&other, "a", "action", &verdict), OK);
	assert_int_equal(verdict, TREATY_BARRIER_DUPLICATE);
	cashier_rollback(&other);
	cashier_close(&other);
	cashier_close(&hung);
}

static void test_a_repeat_does_not_wait_for_a_hung_call(void **state)
{
	(void)state;
	check_repeats(CASHIER_PG);
	check_repeats(CASHIER_MYSQL);
}

/* A whole local transaction. Returns the verdict, or the negative error. */
static int tcc_call(struct cashier *t, const char *gid, const char *op,
		    bool require_try, bool claims)
{
	const struct treaty_barrier b = {
		.trans_type = "tcc", .gid = gid, .branch_id = "7", .op = op
	};
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	int rc = cashier_begin(t);

	if (rc == OK && !claims)
		rc = (require_try ? barrier_call_tried
				  : barrier_call)(t->db, &b, &verdict);
	else if (rc == OK)
		rc = t->kind == CASHIER_PG
			     ? barrier_claim_pg(t->native, &b, require_try,
						&verdict)
			     : barrier_claim_mysql(t->native, &b, require_try,
						   &verdict);
	if (rc == OK)
		rc = cashier_commit(t);
	else
		cashier_rollback(t);
	return rc == OK ? (int)verdict : rc;
}

/* The twin has the statements of older replicas, one by one. */
static void test_merged_statements_leave_the_same_rows(void **state)
{
	static const char *const ops[] = { "try", "confirm", "cancel" };

	(void)state;
	for (enum cashier_kind kind = 0; kind < CASHIER_SQLITE; kind++) {
		struct cashier t;

		cashier_open(&t, kind, cashier_dsn(kind));
		cashier_tables(&t);
		for (int n = 0; n < 3 * 27; n++) {
			char gid[20];

			(void)snprintf(gid, sizeof gid, "?%d%s", n,
				       n < 54 ? "" : "'\\");
			for (int digit = 1; digit < 27; digit *= 3) {
				const char *op = ops[n / digit % 3];
				int expected;

				gid[0] = 't';
				expected =
					tcc_call(&t, gid, op, n >= 27, false);
				gid[0] = 'm';
				assert_int_equal(
					tcc_call(&t, gid, op, n >= 27, true),
					expected);
			}
		}
		assert_int_equal(
			cashier_number(
				&t,
				"SELECT COUNT(*) FROM (SELECT 1 FROM barrier GROUP BY trans_type, SUBSTR(gid, 2), branch_id, op, barrier_id, reason HAVING COUNT(*) <> 2) odd"),
			0);
		cashier_close(&t);
	}
}

static void test_a_first_try_or_confirm_takes_one_round_trip(void **state)
{
	static struct distance relays[CASHIER_SQLITE];

	(void)state;
	for (enum cashier_kind kind = 0; kind < CASHIER_SQLITE; kind++) {
		struct cashier t;
		char dsn[200];

		distance_start_for(&relays[kind], cashier_dsn(kind), dsn,
				   sizeof dsn);
		cashier_open(&t, kind, dsn);
		cashier_tables(&t);
		/* The relay counts from the server's last reply. */
		assert_int_equal(db_command(t.db, "SELECT 1"), OK);
		relays[kind].round_trips = 0;
		assert_int_equal(tcc_call(&t, "host:8091:5", "try", true, true),
				 TREATY_BARRIER_RUN);
		assert_int_equal(
			tcc_call(&t, "host:8091:5", "confirm", true, true),
			TREATY_BARRIER_RUN);
		/* Four begin and commit. MySQL's confirm has no pipeline. */
		assert_int_equal(relays[kind].round_trips,
				 kind == CASHIER_PG || db_is_mariadb(t.db) ? 6
									   : 9);
		cashier_close(&t);
	}
}

static void *repeat_confirms(void *cashier)
{
	for (int i = 0; i < 100; i++) {
		const int got = tcc_call(cashier, "a", "confirm", true, true);

		if (got != TREATY_BARRIER_DUPLICATE && got != E_TIMEOUT)
			return NULL;
	}
	return cashier;
}

static void test_repeated_confirms_do_not_deadlock(void **state)
{
	struct cashier t[4];
	pthread_t threads[4];
	void *passed;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(t); i++)
		cashier_open(&t[i], CASHIER_MYSQL, cashier_dsn(CASHIER_MYSQL));
	cashier_tables(t);
	assert_int_equal(tcc_call(t, "a", "confirm", false, true),
			 TREATY_BARRIER_RUN);
	for (size_t i = 0; i < ARRAY_LEN(t); i++)
		assert_int_equal(pthread_create(&threads[i], NULL,
						repeat_confirms, &t[i]),
				 0);
	for (size_t i = 0; i < ARRAY_LEN(t); i++) {
		assert_int_equal(pthread_join(threads[i], &passed), 0);
		assert_non_null(passed);
		cashier_close(&t[i]);
	}
}

static void test_postgresql_flushes_a_call_and_keeps_stronger_settings(
	void **state)
{
	static const char *const settings[][2] = { { "off", "on" },
						   { "local", "local" },
						   { "remote_apply",
						     "remote_apply" } };
	struct cashier t;

	(void)state;
	cashier_open(&t, CASHIER_PG, cashier_dsn(CASHIER_PG));
	cashier_tables(&t);
	for (size_t i = 0; i < 2 * ARRAY_LEN(settings); i++) {
		const char *const *setting = settings[i / 2];
		enum treaty_barrier_verdict verdict;
		char gid[20], sql[100];
		const struct treaty_barrier b = { .trans_type = "tcc",
						  .gid = gid,
						  .branch_id = "7",
						  .op = "try" };

		(void)snprintf(gid, sizeof gid, "flushed%zu", i);
		(void)snprintf(sql, sizeof sql, "SET synchronous_commit = %s",
			       setting[0]);
		assert_int_equal(db_command(t.db, sql), OK);
		assert_int_equal(cashier_begin(&t), OK);
		assert_int_equal(
			i % 2 ? barrier_claim_pg(t.native, &b, false, &verdict)
			      : barrier_call(t.db, &b, &verdict),
			OK);
		assert_int_equal(
			cashier_number(
				&t,
				"SELECT (current_setting('synchronous_commit') = '%s')::int",
				setting[1]),
			1);
		assert_int_equal(cashier_commit(&t), OK);
		assert_int_equal(
			cashier_number(
				&t,
				"SELECT (current_setting('synchronous_commit') = '%s')::int",
				setting[0]),
			1);
	}
	cashier_close(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_repeat_does_not_wait_for_a_hung_call),
		cmocka_unit_test(test_merged_statements_leave_the_same_rows),
		cmocka_unit_test(
			test_a_first_try_or_confirm_takes_one_round_trip),
		cmocka_unit_test(
			test_postgresql_flushes_a_call_and_keeps_stronger_settings),
		cmocka_unit_test(test_repeated_confirms_do_not_deadlock),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
