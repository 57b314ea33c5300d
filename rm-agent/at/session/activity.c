#include "rm-agent/at/session/activity.h"

#include "base/decimal.h"
#include "base/wire/msg.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/db/wait_source.h"
#include "rm-agent/identity/instance.h"

#include <stdio.h>

#define ER_LOCK_DEADLOCK 1213

static void publish_as(struct treaty_at *at, enum session_activity activity,
		       const char *xid)
{
	struct watched_session *s = &at->activity.watched;
	struct session_state state = { .activity = SESSION_UNSEEN };

	if (xid[0]) {
		state.activity = activity;
		state.id = at->activity.backend ? at->activity.backend
						: db_facts(at->db).session;
		state.began_us = at->activity.began_us;
		state.instance = instance_cached(at->db);
		memcpy(state.xid, xid, strlen(xid) + 1);
		watched_session_move(s, at->resource);
	}
	if (xid[0] || s->state.activity != SESSION_UNSEEN)
		watched_session_set(s, &state);
}

static void publish(struct treaty_at *at, enum session_activity activity)
{
	struct treaty_tx *tx = at->link.treatyd && activity != SESSION_UNSEEN
				       ? at->link.current(at->link.ctx)
				       : NULL;

	publish_as(at, activity, tx && !at->captured ? at->link.xid(tx) : "");
}

void activity_wait_outside(struct treaty_at *at, const char *probe_xid)
{
	publish_as(at, SESSION_WAITS_OUTSIDE, probe_xid);
}

static void publish_rest(struct treaty_at *at)
{
	publish(at,
		db_state(at->db) == DB_IN_TX ? SESSION_IDLE : SESSION_UNSEEN);
}

void activity_begin(struct treaty_at *at)
{
	at->activity.passes = false;
	if (at->activity.depth++ == 0)
		publish(at, SESSION_RUNNING);
}

void activity_note(struct treaty_at *at, enum session_activity activity)
{
	if (at->activity.depth > 0)
		publish(at, activity);
}

int activity_locate(struct treaty_at *at)
{
	const struct db_stmt stmts[] = {
		{ .sql = BYTES("BEGIN") },
		{ .sql = BYTES(
			  "SELECT pg_catalog.pg_backend_pid()::pg_catalog.text, " PG_MICROSECONDS(
				  "pg_catalog.now()")) },
	};
	struct db_result results[ARRAY_LEN(stmts)];
	size_t place, done;
	int rc;

	if (at->activity.backend || !at->link.treatyd ||
	    !db_facts(at->db).pooled)
		return OK;
	place = local_take_begin(at);
	rc = db_exec_all(at->db, &stmts[1 - place], place + 1, &at->call_arena,
			 results, &done);
	if (rc != OK)
		return at_fail_db(at, rc, "asking for the pooler's backend");
	at->activity.backend =
		decimal_prefix(db_value(&results[place], 0, 0).data);
	at->activity.began_us =
		decimal_prefix(db_value(&results[place], 0, 1).data);
	activity_note(at, SESSION_RUNNING);
	return OK;
}

void activity_forget(struct treaty_at *at)
{
	const bool was_located = at->activity.backend != 0;

	at->activity.passes = false;
	at->activity.backend = at->activity.began_us = 0;
	if (at->activity.depth == 0)
		publish(at, SESSION_UNSEEN);
	else if (was_located) /* it keeps the reason of a cancel */
		publish(at, SESSION_RUNNING);
}

void activity_pass(struct treaty_at *at)
{
	publish(at, SESSION_UNSEEN);
	at->activity.passes = true;
}

void activity_rest(struct treaty_at *at)
{
	if (at->activity.passes)
		publish_rest(at);
	at->activity.passes = false;
}

static int fail_by_verdict(struct treaty_at *at, enum wait_reason reason,
			   const char *xid, const char *holder)
{
	struct buf text;
	int rc;

	buf_init(&text, at->mem);
	wait_reason_put_text(&text, reason, bytes_of(xid), bytes_of(holder));
	rc = at_fail(at, reason == WAIT_DEADLOCK ? E_DEADLOCK : E_STATE, "%s",
		     buf_text(&text));
	buf_fini(&text);
	if (reason != WAIT_DEADLOCK)
		return rc;
	if (at->dialect == DIALECT_MYSQL)
		at->error.shown.native = ER_LOCK_DEADLOCK;
	memcpy(at->error.holder, holder, strlen(holder) + 1);
	if (at->queues && holder[0])
		wait_victim_put_row(&at->error.row, bytes_of(holder));
	return rc;
}

static enum wait_reason ask_for_reason(struct treaty_at *at,
				       struct treaty_tx *tx,
				       char holder[XID_LEN_MAX + 1])
{
	const struct msg request = { .type = MSG_VICTIM,
				     .xid = bytes_of(at->link.xid(tx)) };
	enum wait_reason reason = WAIT_REASON_NONE;
	struct arena arena;
	struct msg reply;

	arena_init(&arena, at->mem, 0);
	if (agent_ask_detector(at->link.treatyd, &request, &arena, &reply) ==
		    OK &&
	    reply.count <= WAIT_ENDED && reply.holder.len <= XID_LEN_MAX) {
		reason = (enum wait_reason)reply.count;
		(void)snprintf(holder, XID_LEN_MAX + 1, "%.*s",
			       SPAN(reply.holder));
	}
	arena_fini(&arena);
	return reason;
}

static struct treaty_tx *watched_tx(struct treaty_at *at)
{
	return at->link.treatyd ? at->link.current(at->link.ctx) : NULL;
}

int activity_claim(struct treaty_at *at)
{
	struct treaty_tx *tx = at->captured ? watched_tx(at) : NULL;
	char holder[XID_LEN_MAX + 1];
	const enum wait_reason reason =
		tx ? ask_for_reason(at, tx, holder) : WAIT_REASON_NONE;

	return reason == WAIT_REASON_NONE
		       ? OK
		       : fail_by_verdict(at, reason, at->link.xid(tx), holder);
}

static int explain_cancel(struct treaty_at *at, struct treaty_tx *tx,
			  struct at_run *run, int rc)
{
	char holder[XID_LEN_MAX + 1];
	const enum wait_reason reason =
		at->captured ? ask_for_reason(at, tx, holder)
			     : watched_session_take_reason(
				       &at->activity.watched, holder);

	if (reason == WAIT_REASON_NONE)
		return rc;
	if (run) {
		run->drop(run);
		run->result.native = false;
	}
	/* Under capture it has failed on the server, as after any other conflict. */
	if (!at->captured && local_is_open(at) && !local_is_batch(at))
		local_fail(at);
	return fail_by_verdict(at, reason, at->link.xid(tx), holder);
}

int activity_end(struct treaty_at *at, struct at_run *run, int rc)
{
	const bool is_cancelled =
		rc != OK &&
		(run && run->result.native ? db_error(at->db)->class
					   : at->error.class) == DB_CANCELLED;
	struct treaty_tx *tx = is_cancelled ? watched_tx(at) : NULL;

	if (tx)
		rc = explain_cancel(at, tx, run, rc);
	if (--at->activity.depth == 0)
		publish_rest(at);
	return rc;
}
