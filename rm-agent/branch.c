#include "rm-agent/call.h"
#include "rm-agent/calls/work_key.h"
#include "rm-agent/deferred.h"
#include "rm-agent/tx.h"

#include "base/hash.h"

#include <stdio.h>

int agent_tx_check(struct treaty_tx *tx)
{
	int rc;

	if (!tx || tx->is_mark)
		return agent_fail(E_STATE, "there is no global transaction");
	rc = handle_check_fork(tx->t);
	if (rc == OK)
		rc = bound_elsewhere(tx);
	if (rc == OK && tx->state != TX_ACTIVE)
		rc = agent_fail(E_STATE,
				"transaction %s is ended, it takes no more "
				"branches",
				tx->xid);
	return rc;
}

uint64_t agent_tx_serial(const struct treaty_tx *tx)
{
	return tx->serial;
}

/* ---- conflicts ---- */

/* The key of a conflict, or its label. */
static struct bytes shown_key(const struct msg *reply)
{
	return reply->name.len > 0 ? reply->name : reply->key;
}

static void keep_conflict(struct agent_conflict *out, const struct msg *reply)
{
	const struct bytes shown = shown_key(reply);

	if (shown.len > 0 && shown.len <= AGENT_KEY_MAX) {
		memcpy(out->shown, shown.data, shown.len);
		out->shown_len = shown.len;
	}
	if (reply->holder.len > 0 && reply->holder.len <= XID_LEN_MAX) {
		memcpy(out->holder, reply->holder.data, reply->holder.len);
		out->holder[reply->holder.len] = '\0';
	}
	if (reply->key.len > 0 && reply->key.len <= AGENT_KEY_MAX) {
		memcpy(out->key, reply->key.data, reply->key.len);
		out->key_len = reply->key.len;
	}
	out->holder_age_ms = reply->holder_age_ms;
	out->holder_hung = reply->holder_hung;
	out->undo_age_us = reply->undo_age_us;
	out->undo_precedes_begin = reply->undo_precedes_begin;
	out->knows_scans = reply->knows_scans;
}

static const char *advice(int err, bool hung)
{
	if (hung)
		return "it is hung, and keeps the row until an operator resolves it";
	if (err == E_DEADLOCK)
		return "waiting would never end; roll this transaction back "
		       "and begin again";
	if (err == E_TIMEOUT)
		return "it was waited for as long as allowed (lock_wait_ms); "
		       "try again later";
	return "try again, or look at the holder with `treaty tx show`";
}

static int conflicting(const struct msg *reply, const char *xid)
{
	int err = -(int)reply->err;
	struct buf row;

	buf_init(&row, &mem_heap);
	if (reply->key.len > 0)
		lock_key_print(&row, shown_key(reply));
	else
		buf_put_text(&row, "a row");
	if (bytes_equal(reply->holder, BYTES(MSG_SOMEBODY)))
		(void)agent_fail(err,
				 "%s wants %s, which another transaction "
				 "holds: %s",
				 xid[0] ? xid
					: "a statement without a "
					  "transaction",
				 buf_text(&row),
				 err == E_TIMEOUT ? "it was waited for as long "
						    "as allowed (lock_wait_ms)"
						  : "try again");
	else
		(void)agent_fail(
			err,
			"%s wants %s, which transaction %.*s holds (begun "
			"%llu ms ago): %s",
			xid[0] ? xid : "a statement without a transaction",
			buf_text(&row), (int)reply->holder.len,
			(const char *)reply->holder.data,
			(unsigned long long)reply->holder_age_ms,
			advice(err, reply->holder_hung));
	buf_fini(&row);
	return err;
}

static bool is_conflict(const struct msg *reply)
{
	return reply->holder.len > 0 && (reply->err == (uint64_t)-E_CONFLICT ||
					 reply->err == (uint64_t)-E_DEADLOCK ||
					 reply->err == (uint64_t)-E_TIMEOUT);
}

/* Ask for locks, with a branch or without. tx, branch_id and pause may be
 * NULL. */
static int ask_locks(struct treaty *t, const struct msg *m, const char *what,
		     struct treaty_tx *tx, uint64_t *branch_id,
		     const struct agent_pause *pause,
		     struct agent_conflict *conflict)
{
	const uint64_t timeout_ms =
		t->agent->options.request_timeout_ms + m->wait_ms;
	struct agent_conflict ignored;
	struct call c = { 0 };
	int rc = pause ? call_poll(t, m, timeout_ms, what, pause, &c)
		       : call_wait(t, m, timeout_ms, what, &c);

	if (!conflict)
		conflict = &ignored;
	*conflict = (struct agent_conflict){ 0 };
	/* It may be begun though the branch is refused. */
	if (rc == OK && tx && tx->deferred &&
	    tx_set_xid(tx, c.reply.xid) != OK && c.reply.err == 0)
		rc = agent_fail(
			E_CORRUPT,
			"begin: the coordinator answered with something that is not an xid");
	if (rc == OK)
		keep_conflict(conflict, &c.reply);
	conflict->has_sibling = rc == OK && c.reply.has_sibling;
	if (rc == OK && is_conflict(&c.reply))
		rc = conflicting(&c.reply, tx ? tx->xid : "");
	else if (rc == OK && c.reply.err != 0)
		rc = call_refused(&c, what, tx ? bytes_of(tx->xid) : m->xid);
	else if (rc == OK && branch_id)
		*branch_id = c.reply.branch;
	call_fini(&c);
	return rc;
}

/* ---- branches ---- */

void agent_branch_print(char out[24], uint64_t branch)
{
	char digits[20];
	size_t n = 0;

	do {
		digits[n++] = (char)('0' + branch % 10);
		branch /= 10;
	} while (branch > 0);
	for (size_t i = 0; i < n; i++)
		out[i] = digits[n - 1 - i];
	out[n] = '\0';
}

static uint64_t client_key(struct treaty *t)
{
	uint64_t key;

	handle_lock(t);
	do
		key = random_next(&t->agent->random);
	while (key == 0);
	handle_unlock(t);
	return key;
}

static int ask_register(struct treaty_tx *tx, struct msg m, uint64_t *branch_id,
			struct agent_conflict *conflict)
{
	if (tx->deferred) {
		deferred_put(tx->deferred, &m);
		return ask_locks(tx->t, &m, "register the first branch", tx,
				 branch_id, NULL, conflict);
	}
	m.xid = bytes_of(tx->xid);
	return ask_locks(tx->t, &m, "register a branch of", tx, branch_id, NULL,
			 conflict);
}

static int hooked_register(struct treaty_tx *tx, const struct agent_branch *b,
			   uint64_t *branch_id, struct agent_conflict *conflict)
{
	const struct msg m = {
		.type = MSG_REGISTER,
		.mode = (uint64_t)b->mode,
		.resource = b->resource,
		.application = b->application,
		.application_data = b->application_data,
		.sql = b->sql,
		.client_key = client_key(tx->t),
		.wait_ms = b->wait_ms,
		.participant = b->participant,
		.call_timeout_ms = b->call_timeout_ms,
		.deliver_after_ms = b->deliver_after_ms,
		.message_key = b->key,
		.schedule_ms = b->schedule_ms,
		.n_schedule = b->n_schedule,
		.topic = b->topic,
		.input = b->key_labels,
		.marks = b->marks,
		.list = b->lock_keys,
		.n_list = b->n_lock_keys,
		.n_shared = b->n_shared_keys,
	};
	char *resource = mem_text(&mem_heap, b->resource);
	struct treaty_hook_event e = { .step = TREATY_STEP_REGISTER,
				       .xid = tx->xid,
				       .name = "",
				       .resource = resource };
	int rc;

	if (!resource)
		return agent_fail(E_NOMEM, "register: out of memory");
	rc = hooks_run(tx->t, &e);
	if (rc == OK) {
		rc = ask_register(tx, m, branch_id, conflict);
		e.after = true;
		e.error = rc;
		e.branch = rc == OK ? *branch_id : 0;
		(void)hooks_run(tx->t, &e);
	} else {
		(void)agent_fail(rc,
				 "register a branch of %s: a hook refused "
				 "it",
				 tx->xid);
	}
	mem_free(&mem_heap, resource);
	return rc;
}

/* Only a branch with the same resource and data overcomes a failure. */
static void note_registration(struct treaty_tx *tx,
			      const struct agent_branch *branch, int rc)
{
	const uint64_t hash = hash_bytes(hash_bytes(0, branch->resource),
					 branch->application_data) |
			      1;

	if (rc != OK) {
		scope_note_drop(tx, hash, treaty_last_error());
		return;
	}
	scope_note_success(tx, hash);
	scope_note_write(tx);
}

int agent_register(struct treaty_tx *tx, const struct agent_branch *branch,
		   uint64_t *branch_id, struct agent_conflict *conflict)
{
	int rc = agent_tx_check(tx);

	if (conflict)
		*conflict = (struct agent_conflict){ 0 };
	if (rc == OK)
		rc = handle_enter(tx->t);
	if (rc != OK)
		return rc;
	rc = branch->only_locks ? OK : work_key_open(tx);
	if (rc == OK)
		rc = hooked_register(tx, branch, branch_id, conflict);
	/* AT mode reports its statements, some of which it repeats. */
	if (branch->mode != MODE_AT)
		note_registration(tx, branch, rc);
	tx->has_branch = tx->has_branch || rc == OK;
	tx->has_xa_branch |= rc == OK && branch->mode == MODE_XA;
	handle_leave(tx->t);
	return rc;
}

static struct msg report_of(const struct treaty_tx *tx, uint64_t branch_id,
			    enum branch_status status,
			    struct bytes application_data)
{
	return (struct msg){ .type = MSG_REPORT,
			     .xid = bytes_of(tx->xid),
			     .branch = branch_id,
			     .status = (uint64_t)status,
			     .application_data = application_data };
}

int agent_report(struct treaty_tx *tx, uint64_t branch_id,
		 enum branch_status status, struct bytes application_data)
{
	const struct msg m = report_of(tx, branch_id, status, application_data);
	struct call c = { 0 };
	int rc = handle_enter(tx->t);

	if (rc != OK)
		return rc;
	rc = call_wait(tx->t, &m, tx->t->agent->options.request_timeout_ms,
		       "report a branch of", &c);
	if (rc == OK && c.reply.err != 0)
		rc = call_refused(&c, "report a branch of", m.xid);
	call_fini(&c);
	handle_leave(tx->t);
	return rc;
}

void agent_report_later(struct treaty_tx *tx, uint64_t branch_id,
			enum branch_status status)
{
	const struct msg m =
		report_of(tx, branch_id, status, (struct bytes){ 0 });

	if (handle_enter(tx->t) != OK)
		return;
	call_forget(tx->t, &m);
	handle_leave(tx->t);
}

int agent_data_check(struct treaty_tx *tx, struct bytes application_data)
{
	const struct msg m = { .type = MSG_LOCK_CHECK,
			       .xid = bytes_of(tx->xid),
			       .application_data = application_data };
	struct call c = { 0 };
	uint64_t max;
	int rc = handle_enter(tx->t);

	if (rc != OK)
		return rc;
	handle_lock(tx->t);
	max = tx->t->agent->application_data_max;
	handle_unlock(tx->t);
	if (max && application_data.len > max) {
		rc = call_wait(tx->t, &m,
			       tx->t->agent->options.request_timeout_ms,
			       "ask about the data of", &c);
		if (rc == OK && c.reply.err == (uint64_t)-E_LIMIT)
			rc = agent_fail(
				E_LIMIT,
				"%zu bytes of application data for %s: the coordinator's application_data_max allows %llu",
				application_data.len, tx->xid,
				(unsigned long long)max);
		call_fini(&c);
	}
	handle_leave(tx->t);
	return rc == E_LIMIT ? rc : OK;
}

#define LOOKS_MAX 3

/* Whoever looks needs a place in the queue, and a place has a transaction: one
 * for the time of the look. It has no branch, so it costs no forced write. */
static int look_once(struct treaty *t, struct msg *m,
		     const struct agent_pause *pause,
		     struct agent_conflict *conflict)
{
	const uint64_t timeout_ms = t->agent->options.request_timeout_ms;
	const struct msg begin = { .type = MSG_BEGIN,
				   .name = BYTES(AGENT_LOCK_PROBE_NAME),
				   .timeout_ms = timeout_ms + m->wait_ms };
	struct msg end = { .type = MSG_ROLLBACK,
			   .text = BYTES("only looked at row locks") };
	struct call c = { 0 };
	int rc = call_wait(t, &begin, timeout_ms, "look at rows", &c);

	if (rc == OK && c.reply.err != 0)
		rc = call_refused(&c, "look at rows", (struct bytes){ 0 });
	if (rc == OK) {
		m->xid = end.xid = c.reply.xid;
		if (pause && pause->probe_xid)
			(void)snprintf(pause->probe_xid, XID_LEN_MAX + 1,
				       "%.*s", (int)m->xid.len,
				       (const char *)m->xid.data);
		rc = ask_locks(t, m, "check rows for", NULL, NULL, pause,
			       conflict);
		call_forget(t, &end);
	}
	call_fini(&c);
	return rc;
}

/* A restart of treatyd loses the look's transaction, which is not the caller's. So another one
 * waits for the rest of the time. */
static int look_for_nobody(struct treaty *t, struct msg *m,
			   const struct agent_pause *pause,
			   struct agent_conflict *conflict)
{
	const uint64_t until_ms = clock_ms() + m->wait_ms;
	int rc = look_once(t, m, pause, conflict);

	for (int i = 1; rc == E_NOTFOUND && i < LOOKS_MAX; i++) {
		const uint64_t now_ms = clock_ms();

		if (m->wait_ms > 0)
			m->wait_ms = until_ms > now_ms ? until_ms - now_ms : 1;
		rc = look_once(t, m, pause, conflict);
	}
	return rc;
}

int agent_lock_check(struct treaty *t, struct treaty_tx *tx,
		     struct bytes resource, const struct bytes *lock_keys,
		     size_t n_lock_keys, size_t n_shared_keys, uint64_t wait_ms,
		     struct agent_conflict *conflict)
{
	return agent_lock_wait(t, tx, resource, lock_keys, n_lock_keys,
			       n_shared_keys, wait_ms, NULL, conflict);
}

int agent_lock_wait(struct treaty *t, struct treaty_tx *tx,
		    struct bytes resource, const struct bytes *lock_keys,
		    size_t n_lock_keys, size_t n_shared_keys, uint64_t wait_ms,
		    const struct agent_pause *pause,
		    struct agent_conflict *conflict)
{
	struct msg m = {
		.type = MSG_LOCK_CHECK,
		.resource = resource,
		.wait_ms = wait_ms,
		.list = lock_keys,
		.n_list = n_lock_keys,
		.n_shared = n_shared_keys,
		.outside_of = bytes_of(tx ? tx->outside_of : ""),
	};
	int rc = handle_enter(t);

	if (conflict)
		*conflict = (struct agent_conflict){ 0 };
	if (rc != OK)
		return rc;
	if (t->agent->seata && n_lock_keys > 0 &&
	    lock_key_is_whole(lock_keys[0])) {
		rc = agent_fail(E_VERSION,
				"Seata's server cannot check a whole resource");
	} else if (tx && tx->outside && wait_ms == 0 && !t->agent->seata) {
		rc = ask_locks(t, &m, "check global locks", NULL, NULL, pause,
			       conflict);
	} else if (tx && !tx->outside) {
		rc = tx_begin_now(tx);
		m.xid = bytes_of(tx->xid);
		if (rc == OK)
			rc = ask_locks(t, &m, "check rows for", tx, NULL, pause,
				       conflict);
	} else {
		rc = look_for_nobody(t, &m, pause, conflict);
	}
	/* The transaction of look_for_nobody() is younger than the statement, so its begin proves nothing. */
	if (tx && tx->outside && conflict)
		conflict->undo_precedes_begin = false;
	if (rc == E_UNKNOWN)
		rc = E_TIMEOUT; /* a question leaves nothing behind */
	handle_leave(t);
	return rc;
}
