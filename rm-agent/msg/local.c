#include "base/os/clock.h"
#include "base/os/library_call.h"
#include "rm-agent/at/wrap.h"
#include "rm-agent/barrier/barrier_rule.h"
#include "rm-agent/msg/message.h"
#include "rm-agent/msg/producer.h"

/*
 * A local transaction and its message in one call. The one thing that must not
 * happen is to abort the message of a local transaction that may be committed:
 * whatever is not certain is left to the producer's answer.
 */

struct work {
	int (*on_pg)(void *ctx, struct pg_conn *conn);
	int (*on_mysql)(void *ctx, struct st_mysql *conn);
	int (*on_sqlite)(void *ctx, struct sqlite3 *conn);
	void *ctx;
	const void *conn;
};

static int work(const struct work *w, const struct db *db)
{
	APPLICATION_CALL;

	if (w->on_pg)
		return w->on_pg(w->ctx, db_pg(db));
	if (w->on_mysql)
		return w->on_mysql(w->ctx, db_mysql(db));
	return w->on_sqlite(w->ctx, db_sqlite(db));
}

static int db_failed(const struct treaty_msg *m, struct db *db, int rc,
		     const char *what)
{
	return agent_fail(rc, "message %s, %s: %s", treaty_msg_xid(m), what,
			  rc == E_NOMEM ? "out of memory"
					: db_error(db)->message);
}

/* ---- the ends ---- */

/* Drop the message if the local transaction is certainly gone, and so is each
 * before it. The text of the thread's last error stays. */
static int give_up(struct treaty_msg *m, struct db *db, int rc)
{
	char why[1024];
	size_t len = strlen(treaty_last_error());

	memcpy(why, treaty_last_error(), len + 1);
	if (db_rollback(db) == OK && !m->tied)
		(void)!treaty_msg_abort(m, "its local transaction was rolled "
					   "back");
	return agent_fail(rc, "%s", why);
}

static int committed(struct treaty_msg *m)
{
	int rc = treaty_msg_submit(m);

	/* Without an answer the producer will be asked. A message that has no record any
	 * more was ended by such a check-back, which found this commit. Only a restored
	 * or replaced store may have lost it. */
	if (agent_tx_other_life(m->tx))
		return agent_fail(
			E_CORRUPT,
			"message %s: the local transaction is committed and "
			"the coordinator has no record of the message; it "
			"may be lost, if the coordinator's store was "
			"replaced or restored",
			treaty_msg_xid(m));
	if (rc != E_ROLLED_BACK)
		return OK;
	return agent_fail(E_CORRUPT,
			  "message %s: the local transaction is committed and "
			  "the coordinator has dropped the message. Does the "
			  "producer answer from this database and barrier "
			  "table, is the barrier purged too early?",
			  treaty_msg_xid(m));
}

static int commit(struct treaty_msg *m, struct db *db)
{
	int rc = db_commit(db);

	if (rc == OK)
		return committed(m);
	(void)db_failed(m, db, rc, "committing its local transaction");
	if (rc != E_UNKNOWN)
		return give_up(m, db, rc);
	m->tied = true;
	return rc;
}

/* The work holds its row locks until COMMIT, so a sender that changes the same
 * rows gets here only after this one has committed. */
static int reserve_and_commit(struct treaty_msg *m, struct db *db)
{
	int rc = message_check_deliveries(m);

	if (rc == OK)
		rc = message_reserve(m);
	return rc == OK ? commit(m, db) : give_up(m, db, rc);
}

/* Work that ended the transaction itself may have committed it. */
static int not_ours(struct treaty_msg *m)
{
	m->tied = true;
	return agent_fail(E_STATE,
			  "message %s: the work has ended the local "
			  "transaction, or the connection is lost; whether it "
			  "is committed is found out by the producer's answer",
			  treaty_msg_xid(m));
}

/* ---- work that ends the transaction and begins another ---- */

/* Leaves a tag that ends with the transaction. Rereading the barrier row would
 * not do, because the work may change the role or the search path. */
static int tag_transaction(struct db *db)
{
	return db_command(db, db_pg(db) ? "SET LOCAL treaty.message = 'open'"
					: "SAVEPOINT treaty_message");
}

static bool still_tagged(struct db *db)
{
	const struct db_stmt stmt = {
		.sql = BYTES("SELECT 1 WHERE pg_catalog.current_setting("
			     "'treaty.message', true) = 'open'")
	};
	struct db_result r;
	struct arena arena;
	bool tagged;

	if (!db_pg(db))
		return db_release(db, "treaty_message") == OK;
	arena_init(&arena, &mem_heap, 0);
	tagged = db_exec(db, &stmt, &arena, &r) == OK && r.n_rows == 1;
	arena_fini(&arena);
	return tagged;
}

/* Without the tag, the work may commit only if the barrier row has survived. */
static int check_row(struct treaty_msg *m, struct db *db)
{
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	const struct treaty_barrier b = message_barrier(m);
	int rc = barrier_call(db, &b, &verdict);

	if (rc != OK)
		return rc;
	if (verdict != TREATY_BARRIER_DUPLICATE)
		return agent_fail(
			E_STATE,
			"message %s: its local transaction was rolled back "
			"during the work; prepare a new message",
			treaty_msg_xid(m));
	m->tied = true;
	return OK;
}

/* Rolls back, and then asks as a check-back would. */
static bool may_have_committed(struct treaty_msg *m, struct db *db)
{
	const struct treaty_barrier b = message_barrier(m);
	enum treaty_prepared found;

	return db_rollback(db) != OK ||
	       barrier_query(db, &b, NULL, &found) != OK ||
	       found != TREATY_PREPARED_ABORTED;
}

/* ---- the way ---- */

/* `rc` is the work's. */
static int end_work(struct treaty_msg *m, struct db *db, int rc)
{
	bool tagged;

	if (db_state(db) == DB_IDLE || db_state(db) == DB_GONE)
		return not_ours(m);
	tagged = still_tagged(db);
	if (rc == OK && db_state(db) == DB_GONE) {
		m->tied = true;
		return db_failed(m, db, E_UNKNOWN,
				 "committing its local transaction");
	}
	if (rc == OK && !tagged)
		rc = check_row(m, db);
	if (rc == OK)
		return reserve_and_commit(m, db);
	if (!tagged && may_have_committed(m, db))
		return not_ours(m);
	/* It is an addition that is unknown, not the outcome. */
	if (rc == E_UNKNOWN && m->doubtful)
		rc = E_TIMEOUT;
	if (!treaty_last_error()[0])
		(void)agent_fail(rc,
				 "message %s: the work of its local "
				 "transaction failed with %d",
				 treaty_msg_xid(m), rc);
	return give_up(m, db, rc < 0 ? rc : E_INVALID);
}

struct running_work {
	struct treaty_msg *m;
	struct db *db;
	const struct work *w; /* NULL once it has returned */
};

static void end_unwound_work(const struct running_work *r)
{
	if (!r->w)
		return;
	at_note_barrier(r->w->conn, NULL, 0);
	(void)end_work(
		r->m, r->db,
		agent_fail(
			E_ROLLED_BACK,
			"message %s: an exception or the cancellation of its thread ended the work of its local transaction",
			treaty_msg_xid(r->m)));
}

static int run_work(struct treaty_msg *m, struct db *db, const struct work *w)
{
	const uint64_t began_us = clock_us();
	struct running_work running ON_EXIT(end_unwound_work) = { m, db, NULL };
	int rc = tag_transaction(db);

	if (rc != OK)
		return give_up(m, db,
			       db_failed(m, db, rc,
					 "beginning its local transaction"));
	agent_error_clear();
	at_note_barrier(w->conn, treaty_msg_xid(m), began_us);
	running.w = w;
	rc = work(w, db);
	running.w = NULL;
	at_note_barrier(w->conn, NULL, 0);
	return end_work(m, db, rc);
}

static int run(struct treaty_msg *m, struct db *db, const struct work *w)
{
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	const struct treaty_barrier b = message_barrier(m);
	int rc = db_begin(db);

	/* Without a begin the message is still good for another try. */
	if (rc != OK)
		return db_failed(m, db, rc, "beginning its local transaction");
	rc = barrier_call(db, &b, &verdict);
	m->tied |= rc == OK && verdict == TREATY_BARRIER_DUPLICATE;
	rc = message_judge(m, rc, verdict);
	return rc == OK ? run_work(m, db, w) : give_up(m, db, rc);
}

static int check(const struct treaty_msg *m, const void *conn, bool work_given)
{
	int rc = message_check(m);

	if (rc != OK)
		return rc;
	if (!conn || !work_given)
		return agent_fail(E_INVALID,
				  "message %s: there is no connection or no "
				  "work",
				  treaty_msg_xid(m));
	if (!m->answered_for)
		return agent_fail(E_STATE,
				  "message %s: it has no producer, so a crash "
				  "between commit and submit would lose it",
				  treaty_msg_xid(m));
	return OK;
}

static void free_db(struct db *const *db)
{
	db_free(*db);
}

static int finish(struct treaty_msg *m, int rc, struct db *db,
		  const struct db_error *error, const struct work *w)
{
	LIBRARY_CALL;
	struct db *const owned ON_EXIT(free_db) = db;

	if (rc != OK)
		return agent_fail(rc, "message %s: %s", treaty_msg_xid(m),
				  error->message);
	producer_learn_login(m->t, m->producer, db);
	return run(m, db, w);
}

int treaty_msg_local_pg(struct treaty_msg *m, struct pg_conn *conn,
			int (*on_pg)(void *ctx, struct pg_conn *conn),
			void *ctx)
{
	const struct work w = { .on_pg = on_pg, .ctx = ctx, .conn = conn };
	struct db_error error = { 0 };
	struct db *db = NULL;
	int rc = check(m, conn, on_pg != NULL);

	if (rc != OK)
		return rc;
	rc = db_of_pg(&db, &mem_heap, conn, &error);
	return finish(m, rc, db, &error, &w);
}

int treaty_msg_local_mysql(struct treaty_msg *m, struct st_mysql *conn,
			   int (*on_mysql)(void *ctx, struct st_mysql *conn),
			   void *ctx)
{
	const struct work w = { .on_mysql = on_mysql,
				.ctx = ctx,
				.conn = conn };
	struct db_error error = { 0 };
	struct db *db = NULL;
	int rc = check(m, conn, on_mysql != NULL);

	if (rc != OK)
		return rc;
	rc = db_of_mysql(&db, &mem_heap, conn, &error);
	return finish(m, rc, db, &error, &w);
}

int treaty_msg_local_sqlite(struct treaty_msg *m, struct sqlite3 *conn,
			    int (*on_sqlite)(void *ctx, struct sqlite3 *conn),
			    void *ctx)
{
	const struct work w = { .on_sqlite = on_sqlite,
				.ctx = ctx,
				.conn = conn };
	struct db_error error = { 0 };
	struct db *db = NULL;
	int rc = check(m, conn, on_sqlite != NULL);

	if (rc != OK)
		return rc;
	rc = db_of_sqlite(&db, &mem_heap, conn, &error);
	return finish(m, rc, db, &error, &w);
}
