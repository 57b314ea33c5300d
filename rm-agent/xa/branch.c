#include "base/myclient/myclient.h"
#include "base/os/library_call.h"
#include "rm-agent/at/session/branch_sql.h"
#include "rm-agent/calls/scope.h"
#include "rm-agent/handle.h"
#include "rm-agent/xa/resource.h"

#include <fcntl.h>
#include <libpq-fe.h>
#include <stdio.h>

/*
 * Phase one of a branch: start, end, rollback. Registered before its first
 * statement, so that the coordinator knows of everything that could ever be
 * prepared.
 */

#define ROLLBACK_ONLY "the branch is rollback-only: "

/* ---- small things ---- */

static void set_why(struct treaty_xa *xa, const char *why)
{
	size_t len = strnlen(why, sizeof xa->why - 1);

	memcpy(xa->why, why, len);
	xa->why[len] = '\0';
}

static bool state_is(struct treaty_xa *xa, enum xa_state state)
{
	bool yes;

	pthread_mutex_lock(&xa->r->lock);
	yes = xa->state == state;
	pthread_mutex_unlock(&xa->r->lock);
	return yes;
}

static void move(struct treaty_xa *xa, enum xa_state state)
{
	pthread_mutex_lock(&xa->r->lock);
	(void)xa_move(xa, state);
	pthread_mutex_unlock(&xa->r->lock);
}

static void count(struct treaty_xa *xa, uint64_t *what)
{
	pthread_mutex_lock(&xa->r->lock);
	(*what)++;
	pthread_mutex_unlock(&xa->r->lock);
}

/* The branch's transaction if it is still the thread's, else NULL. */
static struct treaty_tx *tx_of(struct treaty_xa *xa)
{
	struct treaty_tx *tx = treaty_current(xa->r->t);

	return tx && agent_tx_serial(tx) == xa->serial ? tx : NULL;
}

/* Fails with a statement's error. No server says whose lock a statement has waited for. */
static int fail_statement(const struct treaty_xa *xa, int rc, const char *what,
			  const char *why)
{
	if (!xa->has_sibling || (rc != E_TIMEOUT && rc != E_STATE))
		return agent_fail(rc, "%s%s", what, why);
	return agent_fail(
		rc,
		"%s%s; a lock timeout may be on the transaction's own lock, because %s has an earlier branch on this database: do both parts in one branch",
		what, why, xa->gid.gtrid);
}

/* ---- waiting ---- */

bool treaty_xa_pinned(struct treaty_xa *xa)
{
	return xa && (state_is(xa, XA_PINNED) || state_is(xa, XA_FINISHING));
}

int treaty_xa_wait(struct treaty_xa *xa, uint32_t timeout_ms)
{
	LIBRARY_CALL;
	const uint64_t until_ms = clock_ms() + timeout_ms;
	bool free;

	if (!xa)
		return agent_fail(E_INVALID, "an argument is NULL");
	if (handle_check_fork(xa->r->t) != OK)
		return E_STATE;
	pthread_mutex_lock(&xa->r->lock);
	do {
		free = xa->state != XA_PINNED && xa->state != XA_FINISHING;
	} while (!free && xa_wait_until(xa->r, until_ms));
	pthread_mutex_unlock(&xa->r->lock);
	if (free)
		return OK;
	return agent_fail(E_TIMEOUT,
			  "the connection still holds branch %llu of %s, which "
			  "waits for its second phase; use another connection",
			  (unsigned long long)xa->gid.branch, xa->gid.gtrid);
}

/* ---- start ---- */

static int ready(struct treaty_xa *xa)
{
	int rc = treaty_xa_wait(xa, xa->r->opt.pinned_wait_ms);

	if (rc != OK)
		return rc;
	if (!state_is(xa, XA_IDLE))
		return agent_fail(E_STATE,
				  "branch %llu of %s is open on this "
				  "connection; end it first",
				  (unsigned long long)xa->gid.branch,
				  xa->gid.gtrid);
	switch (db_state(xa->db)) {
	case DB_GONE:
		return agent_fail(E_CLOSED, "the database connection is lost; "
					    "open another");
	case DB_BUSY:
		return agent_fail(E_STATE, "results are pending on the "
					   "connection; read them first");
	case DB_IDLE:
		break;
	default:
		return agent_fail(E_STATE, "a local transaction is open on the "
					   "connection; end it first");
	}
	if (!db_autocommit(xa->db))
		return agent_fail(E_STATE, "autocommit is off on the "
					   "connection; SET autocommit = 1");
	return OK;
}

static int admit_server(struct treaty_xa *xa)
{
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = identity_admit(xa->r->identity, xa->db, &why);
	if (rc != OK)
		(void)agent_fail(rc, "%s", buf_text(&why));
	buf_fini(&why);
	return rc;
}

/* MySQL has no transaction id. Its field tells a stand-in the thread that the gid lacks.
 * After PQreset(), the pid in the gid is that of an earlier session. */
static void put_branch_data(struct buf *out, const struct treaty_xa *xa,
			    const char *xact)
{
	PGconn *pg = db_pg(xa->db);
	const bool real_pid = pg && xa->detaching != 0 &&
			      xa->detaching == (uint32_t)PQbackendPID(pg);
	char thread[12];

	(void)snprintf(thread, sizeof thread, "%u", (unsigned)xa->detaching);
	xa_data_put(out, xa->session, real_pid,
		    !pg && xa->detaching ? thread : xact);
}

static int enlist(struct treaty_xa *xa, struct treaty_tx *tx, uint64_t *branch)
{
	struct agent_branch b = { .mode = MODE_XA,
				  .resource = bytes_of(xa->r->id) };
	struct agent_conflict found = { 0 };
	char stamp[IDENTITY_STAMP_MAX];
	struct buf data, sql;
	int rc;

	if (!agent_joins_seata(xa->r->t))
		b.participant = identity_stamp(xa->r->identity, xa->db, stamp);
	buf_init(&data, &mem_heap);
	buf_init(&sql, &mem_heap);
	put_branch_data(&data, xa, "");
	branch_sql_put_client(&sql, xa->db);
	rc = buf_error(&data) != OK ? buf_error(&data) : buf_error(&sql);
	b.sql = buf_bytes(&sql);
	b.application_data = buf_bytes(&data);
	if (rc == OK)
		rc = agent_register(tx, &b, branch, &found);
	else
		rc = agent_fail(rc, "out of memory");
	buf_fini(&data);
	buf_fini(&sql);
	xa->has_sibling = found.has_sibling;
	return rc;
}

/* To the server each branch is a transaction of its own, which cannot see a sibling's rows. */
static int check_sibling(struct treaty_xa *xa, struct treaty_tx *tx,
			 uint64_t branch)
{
	if (!xa->has_sibling || xa->disjoint)
		return OK;
	agent_tx_open(tx);
	agent_tx_ended(tx, true);
	(void)!agent_report(tx, branch, BRANCH_PHASE_ONE_FAILED,
			    (struct bytes){ 0 });
	return agent_fail(
		E_STATE,
		"%s already has a branch on %s, whose rows a second one could not see, so it must roll back; do both parts in one branch, or call treaty_xa_set_disjoint() if they share no row",
		treaty_xid(tx), xa->r->id);
}

/* For a rollback that finds the branch still open. Locked. */
static void note_session(struct treaty_xa *xa)
{
	PGconn *pg = db_pg(xa->db);
	MYSQL *my = db_mysql(xa->db);

	xa->thread = pg ? (uint32_t)PQbackendPID(pg) : mysql_thread_id(my);
	xa->socket = fcntl(pg ? PQsocket(pg) : myclient_socket(my),
			   F_DUPFD_CLOEXEC, 0);
}

static void show_gid(struct treaty_xa *xa)
{
	struct buf text;

	buf_init(&text, &mem_heap);
	if (db_dialect(xa->db) == DIALECT_POSTGRES)
		xa_gid_put_text(&text, &xa->gid);
	else
		xa_gid_put_parts(&text, &xa->gid);
	memset(xa->text, 0, sizeof xa->text);
	if (buf_error(&text) == OK && text.len < sizeof xa->text)
		memcpy(xa->text, text.data, text.len);
	buf_fini(&text);
}

/* Registered; begin it in the database. */
static int begin(struct treaty_xa *xa, struct treaty_tx *tx,
		 const struct xa_gid *gid, bool read_only)
{
	int rc = xa->r->server->begin(xa->db, gid, read_only);

	if (rc != OK) {
		rc = xa_fail_db(xa->db, rc == E_UNKNOWN ? E_CLOSED : rc,
				"beginning the branch");
		(void)!xa->r->server->undo(xa->db, gid);
		agent_report_later(tx, gid->branch, BRANCH_PHASE_ONE_FAILED);
		return rc;
	}
	pthread_mutex_lock(&xa->r->lock);
	xa->gid = *gid;
	xa->serial = agent_tx_serial(tx);
	xa->doomed = xa->struck = false;
	note_session(xa);
	xa->mark = (struct xa_mark){ .table = xa->r->table,
				     .read_only = read_only };
	(void)xa_move(xa, XA_ACTIVE);
	pthread_mutex_unlock(&xa->r->lock);
	show_gid(xa);
	agent_tx_open(tx);
	return OK;
}

static int start(struct treaty_xa *xa, bool read_only)
{
	LIBRARY_CALL;
	struct treaty_tx *tx;
	struct xa_gid gid;
	uint64_t branch;
	int rc;

	if (!xa)
		return agent_fail(E_INVALID, "an argument is NULL");
	tx = treaty_current(xa->r->t);
	if (!tx)
		return agent_fail(E_STATE, "this thread has no global "
					   "transaction (treaty_begin, "
					   "treaty_join)");
	rc = agent_tx_check(tx);
	if (rc == OK)
		rc = ready(xa);
	if (rc == OK && db_activate_role(xa->db) != OK)
		rc = xa_fail_db(xa->db, E_IO, "activating the login's role");
	if (rc == OK)
		rc = admit_server(xa);
	if (rc == OK)
		rc = agent_tx_begin(tx);
	if (rc != OK)
		return rc;
	if (xa_gid_make(&gid, bytes_of(treaty_xid(tx)), 1, 0) == E_LIMIT)
		return agent_fail(E_LIMIT,
				  "the xid %s is longer than XA's 64 bytes; "
				  "give the coordinator a shorter name",
				  treaty_xid(tx));
	rc = enlist(xa, tx, &branch);
	if (rc == OK)
		rc = check_sibling(xa, tx, branch);
	if (rc != OK)
		return rc;
	rc = xa_gid_make(&gid, bytes_of(treaty_xid(tx)), branch, xa->session);
	if (rc != OK)
		return agent_fail(rc, "naming the branch: %s", err_name(rc));
	return begin(xa, tx, &gid, read_only);
}

int treaty_xa_start(struct treaty_xa *xa)
{
	return start(xa, false);
}

int treaty_xa_start_read_only(struct treaty_xa *xa)
{
	return start(xa, true);
}

/* ---- voting no ---- */

/* Roll back what is there and say no. `rc` has its text. */
static int vote_no(struct treaty_xa *xa, int rc)
{
	struct treaty_tx *tx = tx_of(xa);

	(void)!xa->r->server->undo(xa->db, &xa->gid);
	if (tx) {
		/* When in doubt the coordinator shall have it rolled back. */
		if (rc != E_UNKNOWN)
			agent_report_later(tx, xa->gid.branch,
					   BRANCH_PHASE_ONE_FAILED);
		agent_tx_ended(tx, true);
	}
	move(xa, XA_IDLE);
	return rc;
}

static int vote_no_db(struct treaty_xa *xa, int rc, const char *what)
{
	rc = xa_fail_db(xa->db, rc, what);
	if (rc == E_UNKNOWN)
		rc = agent_fail(rc,
				"the connection was lost while ending branch "
				"%llu of %s; if it was prepared it is rolled "
				"back with its transaction: roll that back",
				(unsigned long long)xa->gid.branch,
				xa->gid.gtrid);
	return vote_no(xa, rc);
}

static int ended_by_program(void)
{
	return agent_fail(
		E_STATE,
		"the program has ended the branch's transaction itself "
		"(COMMIT or ROLLBACK), or has run RESET ALL: what it "
		"did is not part of the global transaction");
}

/* MySQL refuses COMMIT and ROLLBACK in a branch; PostgreSQL obeys. */
static int check_still_open(struct treaty_xa *xa)
{
	return db_dialect(xa->db) == DIALECT_POSTGRES &&
			       db_state(xa->db) == DB_IDLE
		       ? ended_by_program()
		       : OK;
}

/* May it be prepared at all? OK; else it has voted no, or (E_STATE with the
 * state back at ACTIVE) must be asked again. */
static int fit(struct treaty_xa *xa)
{
	switch (db_state(xa->db)) {
	case DB_BUSY:
		move(xa, XA_ACTIVE);
		return agent_fail(E_STATE, "results are pending on the "
					   "connection; read them and end the "
					   "branch again");
	case DB_GONE:
		return vote_no(xa, agent_fail(E_CLOSED,
					      "the connection was lost before "
					      "the branch was prepared; it is "
					      "rolled back"));
	case DB_FAILED:
		return vote_no(
			xa,
			fail_statement(
				xa, E_STATE,
				"a statement of the branch has failed; it is rolled back",
				""));
	default:
		return check_still_open(xa) == OK ? OK : vote_no(xa, E_STATE);
	}
}

/* ---- end ---- */

/* began_us: see struct xa_mark; 0 if the transaction id can be trusted. */
static int report(struct treaty_xa *xa, struct treaty_tx *tx, uint64_t began_us)
{
	struct buf data;
	int rc;

	buf_init(&data, &mem_heap);
	put_branch_data(&data, xa, xa->mark.xact);
	if (began_us)
		buf_printf(&data, "@%llu", (unsigned long long)began_us);
	rc = buf_error(&data) == OK
		     ? agent_report(tx, xa->gid.branch, BRANCH_PHASE_ONE_DONE,
				    buf_bytes(&data))
		     : agent_fail(E_NOMEM, "out of memory");
	buf_fini(&data);
	return rc;
}

/* The coordinator refused the report. Without a record the transaction has ended, and
 * cannot have committed: the commit is sent only after this branch's work returns. */
static int report_refused(int rc)
{
	return rc == E_STATE || rc == E_NOTFOUND ? E_ROLLED_BACK : rc;
}

/* Prepared, but the coordinator did not take it: nobody was promised anything
 * yet, so take it back at once. What fails here is done by recovery. */
static int take_back(struct treaty_xa *xa, struct treaty_tx *tx, int rc)
{
	enum xa_answer answer;
	int undone = xa->r->server->finish(xa->db, &xa->gid, false, &answer);

	if (undone != OK)
		LOG_WARN("a prepared branch is left for recovery",
			 LOG_S("xid", xa->gid.gtrid),
			 LOG_U("branch", xa->gid.branch));
	agent_tx_ended(tx, true);
	if (undone != OK && xa->r->server->pinned &&
	    db_state(xa->db) != DB_GONE)
		move(xa, XA_PINNED);
	else
		move(xa, XA_IDLE);
	return report_refused(rc);
}

static int prepare(struct treaty_xa *xa, struct treaty_tx *tx)
{
	const struct xa_server *s = xa->r->server;
	int rc = s->mark_and_prepare
			 ? s->mark_and_prepare(xa->db, &xa->gid, &xa->mark)
			 : s->prepare(xa->db, &xa->gid);

	if (rc == E_ROLLED_BACK)
		return vote_no(xa, agent_fail(E_STATE,
					      "the branch's transaction had "
					      "failed or was ended by the "
					      "program; it is rolled back"));
	if (rc != OK)
		return vote_no_db(xa, rc, "preparing the branch");
	rc = report(xa, tx, 0);
	if (rc != OK)
		return take_back(xa, tx, rc);
	count(xa, &xa->r->stats.prepared);
	agent_tx_ended(tx, false);
	const bool is_detached = !db_is_mariadb(xa->db) &&
				 !xa_has_thread(&xa->gid) &&
				 db_state(xa->db) == DB_IDLE;

	move(xa, !s->pinned || is_detached ? XA_IDLE : XA_PINNED);
	return OK;
}

/* Nothing was written: no promise to keep, so no second phase. */
static int end_read_only(struct treaty_xa *xa, struct treaty_tx *tx)
{
	int rc = xa->r->server->commit(xa->db, &xa->gid);

	if (rc == E_ROLLED_BACK)
		return vote_no(xa, agent_fail(E_STATE,
					      "the branch's transaction had "
					      "failed; it is rolled back"));
	if (rc != OK)
		return vote_no_db(xa, rc, "ending the read-only branch");
	rc = agent_report(tx, xa->gid.branch, BRANCH_RDONLY,
			  (struct bytes){ 0 });
	agent_tx_ended(tx, rc != OK);
	count(xa, &xa->r->stats.read_only);
	move(xa, XA_IDLE);
	return report_refused(rc);
}

/* Told first, so that the second phase can look what became of it. */
static int one_phase(struct treaty_xa *xa, struct treaty_tx *tx)
{
	int rc = report(xa, tx, 0);

	if (rc != OK)
		return vote_no(xa, report_refused(rc));
	rc = xa->r->server->commit(xa->db, &xa->gid);
	if (rc == E_UNKNOWN) {
		/* The decision itself is in doubt: the commit may be asked
		 * for, the second phase looks. It must know that the id may not be
		 * durable, or only a rollback is safe. */
		if (xa->mark.began_us)
			rc = report(xa, tx, xa->mark.began_us);
		agent_tx_ended(tx, xa->mark.began_us && rc != OK);
		move(xa, XA_IDLE);
		return agent_fail(E_UNKNOWN,
				  "the connection was lost while committing "
				  "branch %llu of %s in one phase",
				  (unsigned long long)xa->gid.branch,
				  xa->gid.gtrid);
	}
	if (rc == E_ROLLED_BACK)
		return vote_no(xa, agent_fail(E_STATE,
					      "the branch's transaction had "
					      "failed; it is rolled back"));
	if (rc != OK)
		return vote_no_db(xa, rc, "committing the branch");
	agent_tx_ended(tx, false);
	move(xa, XA_IDLE);
	return OK;
}

static bool server_error(struct treaty_xa *xa)
{
	MYSQL *conn = db_mysql(xa->db);

	if (!conn || mysql_errno(conn) == 0)
		return false;
	set_why(xa, mysql_error(conn));
	return true;
}

/* ACTIVE to ENDING; else voted no, or misuse. */
static int begin_end(struct treaty_xa *xa, struct treaty_tx **tx)
{
	bool struck;

	if (!xa)
		return agent_fail(E_INVALID, "an argument is NULL");
	if (handle_check_fork(xa->r->t) != OK)
		return E_STATE;
	if (!state_is(xa, XA_ACTIVE))
		return agent_fail(E_STATE, "no branch is open on this "
					   "connection (treaty_xa_start)");
	*tx = tx_of(xa);
	pthread_mutex_lock(&xa->r->lock);
	(void)xa_move(xa, XA_ENDING);
	struck = xa->struck;
	pthread_mutex_unlock(&xa->r->lock);
	if (!*tx)
		return vote_no(xa,
			       agent_fail(E_STATE,
					  "the global transaction %s is not "
					  "bound to this thread any more; "
					  "the branch is rolled back",
					  xa->gid.gtrid));
	if (struck)
		return vote_no(
			xa,
			agent_fail(
				E_ROLLED_BACK,
				"the global transaction %s was "
				"rolled back meanwhile, as after its timeout",
				xa->gid.gtrid));
	if (server_error(xa))
		xa->doomed = true;
	if (xa->doomed)
		return vote_no(xa, fail_statement(xa, E_STATE, ROLLBACK_ONLY,
						  xa->why));
	return fit(xa);
}

static int mark(struct treaty_xa *xa, bool *wrote)
{
	int rc = xa->r->server->mark(xa->db, &xa->gid, &xa->mark, wrote);

	if (rc == E_ROLLED_BACK)
		return vote_no(xa, ended_by_program());
	if (rc == E_UNKNOWN) /* long before the prepare */
		rc = E_CLOSED;
	return rc == OK ? OK : vote_no_db(xa, rc, "ending the branch");
}

int treaty_xa_end(struct treaty_xa *xa)
{
	LIBRARY_CALL;
	struct treaty_tx *tx;
	bool wrote;
	int rc = begin_end(xa, &tx);

	if (rc == OK && xa->r->server->mark_and_prepare && !xa->mark.read_only)
		return prepare(xa, tx);
	if (rc == OK)
		rc = mark(xa, &wrote);
	if (rc != OK)
		return rc;
	return wrote ? prepare(xa, tx) : end_read_only(xa, tx);
}

int treaty_xa_end_one_phase(struct treaty_xa *xa)
{
	LIBRARY_CALL;
	struct treaty_tx *tx;
	bool wrote;
	int rc = begin_end(xa, &tx);

	if (rc == OK)
		rc = mark(xa, &wrote);
	if (rc != OK)
		return rc;
	if (wrote && agent_tx_doomed(tx))
		return vote_no(
			xa,
			agent_fail(
				E_STATE,
				"another branch of %s has failed, "
				"so this one cannot commit in one phase; it is rolled back",
				xa->gid.gtrid));
	return wrote ? one_phase(xa, tx) : end_read_only(xa, tx);
}

int treaty_xa_rollback(struct treaty_xa *xa)
{
	LIBRARY_CALL;
	if (!xa)
		return agent_fail(E_INVALID, "an argument is NULL");
	if (handle_check_fork(xa->r->t) != OK)
		return E_STATE;
	if (!state_is(xa, XA_ACTIVE))
		return agent_fail(E_STATE, "no branch is open on this "
					   "connection");
	if (db_state(xa->db) == DB_BUSY)
		return agent_fail(E_STATE, "results are pending on the "
					   "connection; read them first");
	move(xa, XA_ENDING);
	return vote_no(xa, OK);
}

/* ---- errors of statements ---- */

int treaty_xa_run(struct treaty_xa *xa, const char *sql)
{
	LIBRARY_CALL;
	struct treaty_tx *tx;
	int rc;

	if (!xa || !sql)
		return agent_fail(E_INVALID, "an argument is NULL");
	if (handle_check_fork(xa->r->t) != OK)
		return E_STATE;
	if (!state_is(xa, XA_ACTIVE))
		return agent_fail(E_STATE, "no branch is open on this "
					   "connection (treaty_xa_start)");
	rc = check_still_open(xa);
	if (rc != OK)
		return rc;
	rc = db_command(xa->db, sql);
	tx = treaty_current(xa->r->t);
	if (rc == OK && scope_awaits_repeat(tx))
		scope_note_success(tx, hash_bytes(0, bytes_of(sql)) | 1);
	if (rc == OK)
		return check_still_open(xa);
	if (db_error_is_conflict(db_error(xa->db)))
		scope_note_conflict(tx, hash_bytes(0, bytes_of(sql)) | 1,
				    db_error(xa->db)->message);
	treaty_xa_doom(xa, db_error(xa->db)->message);
	return fail_statement(xa, rc, ROLLBACK_ONLY, db_error(xa->db)->message);
}

int treaty_xa_check(struct treaty_xa *xa)
{
	if (!xa)
		return agent_fail(E_INVALID, "an argument is NULL");
	if (server_error(xa))
		xa->doomed = true;
	if (db_state(xa->db) == DB_FAILED)
		treaty_xa_doom(xa, "a statement has failed");
	if (!xa->doomed)
		return OK;
	return fail_statement(xa, E_STATE, ROLLBACK_ONLY, xa->why);
}

void treaty_xa_doom(struct treaty_xa *xa, const char *reason)
{
	if (!xa)
		return;
	set_why(xa, reason ? reason : "by the program");
	xa->doomed = true;
}

int treaty_xa_forgive(struct treaty_xa *xa)
{
	if (xa && handle_check_fork(xa->r->t) != OK)
		return E_STATE;
	if (!xa || !state_is(xa, XA_ACTIVE))
		return agent_fail(E_STATE, "no branch is open on this "
					   "connection");
	xa->doomed = false;
	/* The client library remembers the error until the next call. */
	if (server_error(xa) && mysql_query(db_mysql(xa->db), "DO 0"))
		return agent_fail(E_STATE, "the connection does not work: %s",
				  mysql_error(db_mysql(xa->db)));
	return OK;
}
