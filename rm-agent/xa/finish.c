#include "rm-agent/xa/resource.h"

#include "base/myclient/myclient.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>

/*
 * Phase two of one branch. Where the preparing session must finish it (MySQL)
 * and is in this process, it does; else a connection of our own does, when
 * that session is certainly gone. See verdict.h for what is made of it.
 */

#define GONE_WAIT_MS  125 /* InnoDB must refresh innodb_trx in between */
#define GONE_WAITS    8
#define GRACE_MS      200 /* the list of sessions may be 100 ms old */
#define EVICT_ATTEMPT 3

struct finishing {
	struct xa_resource *r;
	const struct xa_gid *gid;
	struct xa_mark mark;
	bool commit;
	uint64_t attempt;
	struct buf *why;
};

static enum branch_status later(const struct finishing *f)
{
	return f->commit ? BRANCH_COMMIT_RETRYABLE : BRANCH_ROLLBACK_RETRYABLE;
}

static enum branch_status later_because(const struct finishing *f,
					const char *text)
{
	buf_put_text(f->why, text);
	return later(f);
}

static enum branch_status later_db(const struct finishing *f, struct db *db,
				   int rc)
{
	buf_printf(f->why, "%s: %s",
		   rc == E_UNKNOWN ? "the connection was lost meanwhile; "
				     "whether it is done will be looked up"
				   : "the database could not do it",
		   rc == E_NOMEM ? "out of memory" : db_error(db)->message);
	return later(f);
}

static enum branch_status judged(const struct finishing *f,
				 enum xa_answer answer, bool is_listed,
				 enum xa_trace trace)
{
	struct xa_verdict v = xa_judge(f->commit, answer, is_listed, trace);

	buf_put_text(f->why, v.text);
	/* Recovery may come second, and then finds nothing: no wonder. */
	if (v.alarm && (f->attempt > 0 || answer == XA_ANSWER_DONE)) {
		LOG_ERROR("an XA branch needs attention",
			  LOG_S("xid", f->gid->gtrid),
			  LOG_U("branch", f->gid->branch),
			  LOG_S("resource", f->r->id), LOG_S("why", v.text));
		pthread_mutex_lock(&f->r->lock);
		f->r->stats.alarms++;
		pthread_mutex_unlock(&f->r->lock);
	}
	return v.status;
}

/* The facts behind an answer, and what they mean. */
static enum branch_status judge(const struct finishing *f, struct db *db,
				enum xa_answer answer)
{
	const struct xa_server *s = f->r->server;
	enum xa_trace trace = f->commit ? XA_TRACE_COMMITTED : XA_TRACE_ABORTED;
	bool is_listed = false;
	int rc = OK;

	if (answer == XA_ANSWER_NOTA)
		rc = s->listed(db, f->gid, &is_listed);
	if (rc == OK && !is_listed && (answer == XA_ANSWER_NOTA || s->verify))
		rc = s->trace(db, f->gid, &f->mark, &trace);
	/* XA RECOVER lists the branches of all databases. One without even a locked row
	 * in our table is another database's, whose phase two verifies the commit. */
	if (rc == OK && f->attempt == 0 && f->commit &&
	    answer == XA_ANSWER_DONE && trace == XA_TRACE_ABORTED)
		return BRANCH_COMMITTED;
	return rc == OK ? judged(f, answer, is_listed, trace)
			: later_db(f, db, rc);
}

/* ---- on a session of our own ---- */

/* Any session can finish a detached branch, but a stand-in leaves it to a living program. */
static uint64_t session_to_await(const struct finishing *f)
{
	if (!f->r->stands_in || xa_has_thread(f->gid) || !f->mark.xact[0])
		return f->gid->session;
	return f->gid->session >> 32 << 32 |
	       (uint32_t)strtoull(f->mark.xact, NULL, 10);
}

/* Whether this is a stand-in that has no session by which to tell that the program has gone. */
static bool may_live(const struct finishing *f)
{
	if (!f->r->stands_in)
		return false;
	return f->r->server->pinned
		       ? (uint32_t)session_to_await(f) == XA_NO_THREAD
		       : !f->mark.real_pid;
}

/* A branch whose program may live is only looked up, because an operator may have finished it. */
static int finish_unless_may_live(const struct finishing *f, struct db *db,
				  enum xa_answer *answer)
{
	*answer = XA_ANSWER_NOTA;
	return may_live(f)
		       ? OK
		       : f->r->server->finish(db, f->gid, f->commit, answer);
}

/* Appends to f->why if a stand-in must leave the branch. */
static int check_stand_in(const struct finishing *f, struct db *db)
{
	const struct xa_server *s = f->r->server;
	bool is_listed = false;
	int rc;

	if (!may_live(f))
		return s->stand_in ? s->stand_in(db, f->gid, f->why) : OK;
	rc = s->listed(db, f->gid, &is_listed);
	if (rc == OK && is_listed)
		buf_put_text(f->why, XA_SESSION_UNKNOWN);
	return rc;
}

static int wait_gone(const struct finishing *f, struct db *db, bool *gone)
{
	const uint64_t session = session_to_await(f);
	int rc = f->r->server->session_gone(db, session, gone);

	for (int i = 0; rc == OK && !*gone && i < GONE_WAITS; i++) {
		(void)poll(NULL, 0, GONE_WAIT_MS);
		rc = f->r->server->session_gone(db, session, gone);
	}
	return rc;
}

/* The session lives, and is not in this process: only it can finish what it
 * has prepared. Its agent would have been asked if it could be reached. */
static enum branch_status of_a_living(const struct finishing *f, struct db *db)
{
	const struct xa_server *s = f->r->server;
	bool is_listed = false;
	int rc;

	if (f->r->stands_in) {
		buf_printf(f->why, XA_SESSION_LIVES "%u",
			   (unsigned)session_to_await(f));
		return later(f);
	}
	rc = s->listed(db, f->gid, &is_listed);
	if (rc == OK && is_listed && f->attempt >= EVICT_ATTEMPT)
		rc = s->evict(db, f->gid->session);
	if (rc != OK)
		return later_db(f, db, rc);
	if (is_listed && f->attempt >= EVICT_ATTEMPT)
		LOG_WARN("ended a session that held a decided XA branch",
			 LOG_S("xid", f->gid->gtrid),
			 LOG_U("branch", f->gid->branch),
			 LOG_U("session", f->gid->session & 0xffffffffu));
	return judge(f, db, XA_ANSWER_NOTA);
}

static enum branch_status on_own(const struct finishing *f, struct db *db)
{
	const struct xa_server *s = f->r->server;
	enum xa_answer answer = XA_ANSWER_NOTA;
	const bool waits =
		s->pinned && (db_is_mariadb(db) ||
			      (uint32_t)session_to_await(f) != XA_NO_THREAD);
	bool gone = true;
	int rc = OK;

	if (waits)
		rc = wait_gone(f, db, &gone);
	if (rc == OK && !gone)
		return of_a_living(f, db);
	if (rc == OK && waits)
		(void)poll(NULL, 0, GRACE_MS);
	if (rc == OK)
		rc = finish_unless_may_live(f, db, &answer);
	return rc == OK ? judge(f, db, answer) : later_db(f, db, rc);
}

/* The session ended with its server, and its id may be another session's here. */
static enum branch_status on_successor(const struct finishing *f, struct db *db,
				       const struct standing *standing)
{
	enum xa_answer answer = XA_ANSWER_NOTA;
	int rc = finish_unless_may_live(f, db, &answer);

	if (rc != OK)
		return later_db(f, db, rc);
	if (answer == XA_ANSWER_NOTA &&
	    standing->succession != SUCCESSION_PROVEN)
		return later_because(f, standing->why);
	/* A replica that lagged has given the transaction id to another transaction. */
	if (answer == XA_ANSWER_NOTA && standing->other_timeline) {
		struct finishing untraced = *f;

		untraced.mark.xact[0] = '\0';
		return judge(&untraced, db, answer);
	}
	return judge(f, db, answer);
}

static bool is_same_server(const struct standing *standing)
{
	return standing->succession == SUCCESSION_PROVEN &&
	       !standing->other_machine && !standing->other_timeline;
}

/* The usual commit of a branch without a session. False: elsewhere() must find out. */
static bool committed_at_once(const struct finishing *f)
{
	struct standing standing;
	struct db_error error;
	struct db *db;
	bool proven = false;
	int rc;

	if (!f->commit || f->attempt != 1 || f->r->server->pinned ||
	    f->r->stands_in)
		return false;
	db = xa_take(f->r, &error, &rc);
	if (!db)
		return false;
	if (!db_facts(db).pooled &&
	    identity_judge(f->r->identity, db, f->mark.stamp, &standing) ==
		    OK &&
	    is_same_server(&standing))
		(void)f->r->server->commit_unless_fenced(db, f->gid, &f->mark,
							 &proven);
	xa_give(f->r, db);
	return proven;
}

static enum branch_status elsewhere(const struct finishing *f)
{
	struct standing standing;
	enum branch_status status;
	struct db_error error;
	int rc;
	struct db *db = xa_take_writable(f->r, &error, &rc);

	if (!db) {
		buf_printf(f->why, "%s%s",
			   error.class == DB_READONLY
				   ? ""
				   : "the agent cannot connect: ",
			   error.message);
		return later(f);
	}
	rc = identity_judge(f->r->identity, db, f->mark.stamp, &standing);
	if (rc == OK && standing.succession != SUCCESSION_NONE &&
	    f->r->stands_in)
		rc = check_stand_in(f, db);
	if (rc != OK)
		status = later_db(f, db, rc);
	else if (standing.succession == SUCCESSION_NONE)
		status = later_because(f, standing.why);
	else if (f->r->stands_in && f->why->len > 0)
		status = later(f);
	else if (!is_same_server(&standing))
		status = on_successor(f, db, &standing);
	else
		status = on_own(f, db);
	xa_give(f->r, db);
	return status;
}

/* ---- on the session that prepared ---- */

/* It was reset behind our back, which MariaDB does not forgive: the session
 * must end before another can finish the branch. */
static enum branch_status disowned(const struct finishing *f)
{
	struct db_error error;
	int rc;
	struct db *db = xa_take(f->r, &error, &rc);

	if (db) {
		(void)!f->r->server->evict(db, f->gid->session);
		xa_give(f->r, db);
	}
	return later_because(f, "the session that prepared the branch does not "
				"know it any more (was it reset?); it is ended "
				"and the branch looked up");
}

/* The session's server is fenced, so only a successor may finish the branch. After that
 * the session is of no use: it still holds the old server's copy of the branch. */
static enum branch_status beside_session(const struct finishing *f,
					 struct treaty_xa *xa)
{
	const enum branch_status status = elsewhere(f);
	const bool done = status != later(f);

	if (done)
		(void)shutdown(myclient_socket(db_mysql(xa->db)), SHUT_RDWR);
	pthread_mutex_lock(&f->r->lock);
	(void)xa_move(xa, done ? XA_IDLE : XA_PINNED);
	pthread_mutex_unlock(&f->r->lock);
	return status;
}

static enum branch_status on_session(const struct finishing *f,
				     struct treaty_xa *xa)
{
	struct xa_resource *r = f->r;
	enum xa_answer answer = XA_ANSWER_DONE;
	enum branch_status status;
	bool lost, proven = false;
	const bool committed =
		f->commit && r->server->commit_unless_fenced(xa->db, f->gid,
							     &f->mark, &proven);
	int rc = committed ? OK : db_check_writable(xa->db);

	if (rc != OK && db_error(xa->db)->class == DB_READONLY)
		return beside_session(f, xa);
	if (rc == OK && !committed)
		rc = r->server->finish(xa->db, f->gid, f->commit, &answer);
	if (rc != OK)
		status = later_db(f, xa->db, rc);
	else if (answer == XA_ANSWER_NOTA)
		status = disowned(f);
	else
		status = proven ? BRANCH_COMMITTED : judge(f, xa->db, answer);
	lost = rc == E_UNKNOWN || db_state(xa->db) == DB_GONE;
	pthread_mutex_lock(&r->lock);
	/* An error that leaves the branch prepared leaves it pinned. */
	(void)xa_move(xa, rc != OK && !lost ? XA_PINNED : XA_IDLE);
	pthread_mutex_unlock(&r->lock);
	return status;
}

static struct treaty_xa *find_locked(struct xa_resource *r,
				     const struct xa_gid *gid)
{
	LIST_EACH(link, &r->all) {
		struct treaty_xa *xa =
			CONTAINER_OF(link, struct treaty_xa, link);

		if (xa->state != XA_IDLE && xa_gid_equal(&xa->gid, gid))
			return xa;
	}
	return NULL;
}

/* The program may have stalled. Closing its own socket can hit no other session, unlike a
 * KILL by an id, which a pooler makes up. Locked. */
static void release_locks(const struct treaty_xa *xa)
{
	const bool ended =
		xa->socket >= 0 && shutdown(xa->socket, SHUT_RDWR) == 0;

	LOG_WARN(
		ended ? "ended a session whose XA branch was still open at the rollback"
		      : "an XA branch is still open at the rollback, and keeps its locks until the program ends it",
		LOG_S("xid", xa->gid.gtrid), LOG_U("branch", xa->gid.branch),
		LOG_S("resource", xa->r->id), LOG_U("session", xa->thread));
}

/* Locked; *out is the session to finish it on, in FINISHING. */
static enum branch_status here(const struct finishing *f, struct treaty_xa *xa,
			       struct treaty_xa **out)
{
	*out = NULL;
	switch (xa->state) {
	case XA_PINNED:
		(void)xa_move(xa, XA_FINISHING);
		*out = xa;
		return later(f);
	case XA_ACTIVE:
		if (f->commit)
			return later_because(f, "the program has not ended the "
						"branch (treaty_xa_end)");
		/* It cannot be prepared any more, so it is as good as gone. */
		xa->struck = true;
		release_locks(xa);
		return BRANCH_ROLLBACKED;
	default:
		return later_because(f, "the branch is just being prepared or "
					"finished");
	}
}

enum branch_status xa_finish(struct xa_resource *r, const struct xa_gid *gid,
			     const struct xa_mark *mark, bool commit,
			     uint64_t attempt, struct buf *why)
{
	struct finishing f = { .r = r,
			       .gid = gid,
			       .mark = *mark,
			       .commit = commit,
			       .attempt = attempt,
			       .why = why };
	struct treaty_xa *xa, *session = NULL;
	enum branch_status status = BRANCH_UNKNOWN;

	f.mark.table = r->table;
	pthread_mutex_lock(&r->lock);
	xa = find_locked(r, gid);
	if (xa)
		status = here(&f, xa, &session);
	pthread_mutex_unlock(&r->lock);
	if (xa && !session)
		return status;
	if (session)
		return on_session(&f, session);
	return committed_at_once(&f) ? BRANCH_COMMITTED : elsewhere(&f);
}

/* ---- the coordinator's command ---- */

void xa_data_put(struct buf *out, uint64_t session, bool real_pid,
		 const char *xact)
{
	buf_printf(out, "xa1 %s%llu %s", real_pid ? "0" : "",
		   (unsigned long long)session, xact[0] ? xact : "-");
}

int xa_data_get(struct bytes data, uint64_t *session, struct xa_mark *mark)
{
	char text[64] = "", *end, *began;
	size_t len;

	*mark = (struct xa_mark){ 0 };
	if (data.len < 5 || data.len >= sizeof text ||
	    memcmp(data.data, "xa1 ", 4) != 0)
		return E_CORRUPT;
	memcpy(text, data.data, data.len);
	began = strchr(text, '@');
	if (began) {
		*began++ = '\0';
		mark->began_us = strtoull(began, &end, 10);
		if (mark->began_us == 0 || *end)
			return E_CORRUPT;
	}
	*session = strtoull(text + 4, &end, 10);
	if (end == text + 4 || *end != ' ')
		return E_CORRUPT;
	mark->real_pid = text[4] == '0' && *session != 0;
	end++;
	len = strlen(end);
	if (strcmp(end, "-") == 0)
		return OK;
	if (len == 0 || len >= sizeof mark->xact ||
	    strspn(end, "0123456789") != len)
		return E_CORRUPT;
	memcpy(mark->xact, end, len);
	return OK;
}

/* A person has seen what hangs, and says that it is settled. What is not at an
 * end by itself, e.g. prepared still, is none of it. */
static void acknowledge(const struct xa_resource *r,
			const struct agent_command *command,
			struct agent_result *result)
{
	if (command->resolution != RESOLVE_KEEP_CURRENT ||
	    (result->status != BRANCH_COMMIT_UNRETRYABLE &&
	     result->status != BRANCH_ROLLBACK_UNRETRYABLE))
		return;
	LOG_WARN("an XA branch counts as finished by an operator's word",
		 LOG_S("xid", command->xid), LOG_U("branch", command->branch),
		 LOG_S("resource", r->id));
	result->status = command->type == COMMAND_COMMIT ? BRANCH_COMMITTED
							 : BRANCH_ROLLBACKED;
}

static void finish_command(struct xa_resource *r,
			   const struct agent_command *command,
			   struct agent_result *result)
{
	const bool commit = command->type == COMMAND_COMMIT;
	struct xa_mark mark;
	struct xa_gid gid;
	uint64_t session;
	int rc = xa_data_get(command->application_data, &session, &mark);

	if (rc == OK)
		rc = xa_gid_make(&gid, bytes_of(command->xid), command->branch,
				 session);
	if (rc == E_NOMEM)
		return;
	if (rc != OK) {
		buf_put_text(result->error, "the branch's data cannot be read; "
					    "look for it in the database by "
					    "its xid and branch id");
		result->status = commit ? BRANCH_COMMIT_UNRETRYABLE
					: BRANCH_ROLLBACK_UNRETRYABLE;
		return;
	}
	mark.stamp = command->participant;
	result->status = xa_finish(r, &gid, &mark, commit, command->attempt,
				   result->error);
}

void xa_phase_two(void *ctx, const struct agent_command *command,
		  struct agent_result *result)
{
	const struct xa_resource *first = ctx;
	struct xa_resource *r =
		identity_route(first->identity, command->participant);

	finish_command(r, command, result);
	acknowledge(r, command, result);
	if (result->status != BRANCH_COMMITTED &&
	    result->status != BRANCH_ROLLBACKED)
		return;
	pthread_mutex_lock(&r->lock);
	r->stats.finished++;
	pthread_mutex_unlock(&r->lock);
}
