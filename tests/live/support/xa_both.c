#include "tests/live/support/xa_both.h"

void xa_both_leave_no_trace(struct xa_world *w)
{
	struct treaty_xa_stats stats;

	OKAY(treaty_xa_wait(w->xa, PATIENCE_MS));
	xa_begin(w);
	xa_work(w, "UPDATE t SET v = 6 WHERE id = 1");
	OKAY(treaty_xa_end(w->xa));
	OKAY(treaty_rollback(w->tx, NULL));
	xa_until_listed(w, 0);
	assert_int_equal(xa_count(w, XA_CHANGED), 5);
	xa_release(w);

	OKAY(treaty_xa_wait(w->xa, PATIENCE_MS));
	xa_begin(w);
	xa_work(w, "UPDATE t SET v = 7 WHERE id = 1");
	OKAY(treaty_xa_rollback(w->xa));
	assert_int_equal(treaty_commit(w->tx), TREATY_E_STATE);
	xa_release(w);
	assert_int_equal(xa_count(w, XA_CHANGED), 5);
	/* A worker counts a branch only after the server has finished it. */
	for (uint64_t end = live_now_ms() + PATIENCE_MS;; live_nap(5)) {
		treaty_xa_stats(w->xa, &stats);
		if (stats.finished >= 2 || live_now_ms() > end)
			break;
	}
	assert_int_equal(stats.prepared, 2);
	assert_int_equal(stats.finished, 2);
	assert_int_equal(stats.pinned, 0);
	assert_int_equal(stats.alarms, 0);
}

void xa_both_time_out(struct xa_world *w)
{
	int rc = TREATY_E_ROLLED_BACK;

	/* If it is over before the start, the next one has more time. */
	for (uint32_t ms = 300; rc != TREATY_OK; ms *= 4) {
		assert_true(ms < PATIENCE_MS);
		if (w->tx)
			xa_release(w);
		OKAY(treaty_begin(w->t, "xa", ms, &w->tx));
		rc = treaty_xa_start(w->xa);
	}
	xa_work(w, XA_CHANGE);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_TIMEOUT_ROLLBACKED);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_ROLLED_BACK);
	assert_int_equal(xa_listed(w), 0);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	xa_release(w);
}

static void try_natively(struct xa_world *w, const char *sql)
{
	if (w->pg) {
		PQclear(PQexec(w->pg, sql));
		return;
	}
	(void)mysql_query(w->my, sql);
	(void)!treaty_xa_check(w->xa);
}

/* A branch that votes yes has both writes, and shows neither before the decision. */
static bool votes_yes(struct xa_world *w, const char *const control[3],
		      bool commit)
{
	static const char sum[] = "SELECT sum(v) FROM t";
	const int64_t before = xa_count(w, sum);
	int64_t early, late;
	bool yes;

	xa_begin(w);
	xa_work(w, "UPDATE t SET v = v + 1 WHERE id = 1");
	for (size_t i = 0; i < 3; i++)
		try_natively(w, control[i]);
	try_natively(w, "UPDATE t SET v = v + 2 WHERE id = 2");
	yes = treaty_xa_end(w->xa) == TREATY_OK;
	early = xa_count(w, sum) - before;
	if (!yes)
		assert_int_equal(treaty_commit(w->tx), TREATY_E_STATE);
	commit = commit && yes;
	OKAY(commit ? treaty_commit(w->tx) : treaty_rollback(w->tx, NULL));
	xa_until_status(w, treaty_xid(w->tx),
			commit ? TREATY_STATUS_COMMITTED
			       : TREATY_STATUS_ROLLBACKED);
	xa_until_listed(w, 0);
	xa_release(w);
	late = xa_count(w, sum) - before - early;
	/* Only PostgreSQL lets a program commit inside a branch. */
	if ((early != 0 && (yes || w->my)) || late != (commit ? 3 : 0))
		fail_msg("%s; %s; %s: %lld before the decision, %lld after it",
			 control[0], control[1], control[2], (long long)early,
			 (long long)late);
	if (w->my)
		xa_work(w, "SET autocommit = 1");
	return yes;
}

void xa_both_any_control(struct xa_world *w)
{
	const char *const sql[] = {
		"SAVEPOINT a",
		"ROLLBACK TO a",
		"COMMIT",
		"ROLLBACK",
		"BEGIN",
		w->pg ? "SET TRANSACTION READ ONLY" : "SET autocommit = 0"
	};
	const size_t n = ARRAY_LEN(sql);
	unsigned prepared = 0;

	for (size_t i = 0; i < n * n * n; i++) {
		const char *const control[] = { sql[i / n / n], sql[i / n % n],
						sql[i % n] };

		if (votes_yes(w, control, false)) {
			assert_true(votes_yes(w, control, true));
			prepared++;
		}
	}
	assert_true(prepared >= 8);
}

bool xa_both_run_case(struct xa_world *w, const char *setting,
		      const char *write, enum xa_ending ending)
{
	const int64_t before = xa_count(w, XA_CHANGED);
	const bool one_phase = ending == XA_ONE_PHASE;
	int64_t early, late;
	struct treaty_xa_stats stats;
	bool yes = false, commit;
	int status;

	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	OKAY(ending == XA_READ_ONLY ? treaty_xa_start_read_only(w->xa)
				    : treaty_xa_start(w->xa));
	try_natively(w, setting);
	try_natively(w, write);
	if (ending == XA_ABANDONED)
		OKAY(treaty_xa_rollback(w->xa));
	else
		yes = (one_phase ? treaty_xa_end_one_phase(w->xa)
				 : treaty_xa_end(w->xa)) == TREATY_OK;
	early = xa_count(w, XA_CHANGED) - before;
	commit = yes && ending != XA_ROLLED_BACK;
	status = live_end(w->t, w->tx, commit);
	w->tx = NULL;
	OKAY(treaty_xa_wait(w->xa, PATIENCE_MS));
	late = xa_count(w, XA_CHANGED) - before;
	if (status != (commit ? TREATY_STATUS_COMMITTED
			      : TREATY_STATUS_ROLLBACKED) ||
	    early != (yes && one_phase) || late != commit)
		fail_msg(
			"%s; %s; ending %d: %s, with %lld before the decision and %lld after it",
			setting, write, ending, treaty_status_name(status),
			(long long)early, (long long)late);
	xa_until_listed(w, 0);
	treaty_xa_stats(w->xa, &stats);
	assert_int_equal(stats.alarms, 0);
	if (w->my ? (w->my->server_status & SERVER_STATUS_IN_TRANS) != 0
		  : PQtransactionStatus(w->pg) != PQTRANS_IDLE)
		fail_msg("%s; %s; ending %d: a transaction stays open", setting,
			 write, ending);
	return yes;
}

void xa_both_one_phase(struct xa_world *w)
{
	/* Not after another branch has failed. */
	xa_begin(w);
	OKAY(treaty_xa_rollback(w->xa));
	OKAY(treaty_xa_start(w->xa));
	xa_work(w, XA_CHANGE);
	assert_int_equal(treaty_xa_end_one_phase(w->xa), TREATY_E_STATE);
	xa_voted_no(w);

	xa_begin(w);
	xa_work(w, XA_CHANGE);
	OKAY(treaty_xa_end_one_phase(w->xa));
	assert_false(treaty_xa_pinned(w->xa));
	assert_int_equal(xa_listed(w), 0);
	assert_int_equal(xa_count(w, XA_CHANGED), 5);
	xa_commits(w);
}

void xa_both_killed_undecided(struct xa_world *w)
{
	xa_child(w, XA_DIES_PREPARED);
	assert_int_equal(xa_listed(w), 1);
	xa_world_agent(w);
	xa_until_listed(w, 0);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
}

void xa_both_killed_decided(struct xa_world *w)
{
	xa_child(w, XA_DIES_COMMITTED);
	assert_int_equal(xa_listed(w), 1);
	xa_world_handle(w);
	OKAY(treaty_xa_serve(w->t, w->dsn, &xa_world_options));
	xa_until(w, XA_CHANGED, 5);
	xa_until_listed(w, 0);
}
