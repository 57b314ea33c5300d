#include "rm-agent/tx.h"

#include "base/log.h"
#include "base/wire/xa_gid.h"
#include "rm-agent/call.h"
#include "rm-agent/calls/scope.h"
#include "rm-agent/calls/work_key.h"
#include "rm-agent/deferred.h"
#include "rm-agent/pending.h"
#include "rm-agent/unbound.h"

enum ask { ASK_COMMIT, ASK_ROLLBACK, ASKS };

/* Why it may not be asked; NULL: it may. */
static const char *const why_not[TX_STATES][ASKS] = {
	[TX_COMMITTED] = { "it is committed already",
			   "it is committed already" },
	[TX_ROLLED_BACK] = { "it is rolled back already",
			     "it is rolled back already" },
	[TX_ROLLBACK_UNKNOWN] = { "its rollback was asked for before", NULL },
};

enum outcome { OUTCOME_NONE, OUTCOME_COMMIT, OUTCOME_ROLLBACK };

static enum outcome outcome_of(uint64_t status)
{
	static const enum outcome of[GTX_STATUSES] = {
		[GTX_COMMITTING] = OUTCOME_COMMIT,
		[GTX_COMMIT_RETRYING] = OUTCOME_COMMIT,
		[GTX_ASYNC_COMMITTING] = OUTCOME_COMMIT,
		[GTX_COMMITTED] = OUTCOME_COMMIT,
		[GTX_COMMIT_FAILED] = OUTCOME_COMMIT,
		[GTX_COMMIT_RETRY_TIMEOUT] = OUTCOME_COMMIT,
		[GTX_STOP_COMMIT] = OUTCOME_COMMIT,
		[GTX_ROLLBACKING] = OUTCOME_ROLLBACK,
		[GTX_ROLLBACK_RETRYING] = OUTCOME_ROLLBACK,
		[GTX_TIMEOUT_ROLLBACKING] = OUTCOME_ROLLBACK,
		[GTX_TIMEOUT_ROLLBACK_RETRYING] = OUTCOME_ROLLBACK,
		[GTX_ROLLBACKED] = OUTCOME_ROLLBACK,
		[GTX_ROLLBACK_FAILED] = OUTCOME_ROLLBACK,
		[GTX_TIMEOUT_ROLLBACKED] = OUTCOME_ROLLBACK,
		[GTX_TIMEOUT_ROLLBACK_FAILED] = OUTCOME_ROLLBACK,
		[GTX_ROLLBACK_RETRY_TIMEOUT] = OUTCOME_ROLLBACK,
		[GTX_STOP_ROLLBACK] = OUTCOME_ROLLBACK,
	};

	return status < GTX_STATUSES ? of[status] : OUTCOME_NONE;
}

/* ---- begin and join ---- */

struct treaty_tx *tx_new(struct treaty *t)
{
	static _Atomic uint64_t serials;
	struct treaty_tx *tx = mem_alloc(&mem_heap, sizeof *tx);

	if (tx) {
		tx->t = t;
		tx->status = GTX_BEGIN;
		tx->serial = atomic_fetch_add(&serials, 1) + 1;
	}
	return tx;
}

int tx_set_xid(struct treaty_tx *tx, struct bytes xid)
{
	struct bytes coordinator;
	uint64_t n;

	if (xid_parse(xid, &coordinator, &n) != OK)
		return E_INVALID;
	memcpy(tx->xid, xid.data, xid.len);
	tx->xid[xid.len] = '\0';
	mem_free(&mem_heap, tx->deferred);
	tx->deferred = NULL;
	return OK;
}

static int ask_begin(struct treaty_tx *tx, const struct msg *m)
{
	struct call c = { 0 };
	int rc = call_wait(tx->t, m, tx->t->agent->options.request_timeout_ms,
			   "begin", &c);

	/* One that was begun and never heard of ends by its time-out. */
	if (rc == E_UNKNOWN)
		rc = E_TIMEOUT;
	if (rc == OK && c.reply.err != 0)
		rc = call_refused(&c, "begin", m->name);
	else if (rc == OK && tx_set_xid(tx, c.reply.xid) != OK)
		rc = agent_fail(
			E_CORRUPT,
			"begin: the coordinator answered with something that is not an xid");
	call_fini(&c);
	return rc;
}

int tx_begin_now(struct treaty_tx *tx)
{
	struct msg m = { .type = MSG_BEGIN, .generated_key = true };

	if (!tx->deferred)
		return OK;
	deferred_put(tx->deferred, &m);
	return ask_begin(tx, &m);
}

/* A business key only helps operators, so its loss is logged, and is no error. */
static void warn_if_label_is_dropped(const struct treaty_tx *tx)
{
	struct agent *a = tx->t->agent;
	bool warn;

	handle_lock(tx->t);
	warn = a->seata && !a->warned_of_labels;
	a->warned_of_labels |= warn;
	handle_unlock(tx->t);
	if (warn)
		LOG_WARN("Seata's server does not store business keys",
			 LOG_S("xid", tx->xid));
}

/* Its name is m's, which is a C string. */
static int begin(struct treaty *t, const struct msg *m, bool deferred,
		 struct treaty_tx **out)
{
	struct treaty_hook_event e = {
		.step = TREATY_STEP_BEGIN,
		.xid = "",
		.name = m->name.len ? (const char *)m->name.data : "",
		.resource = ""
	};
	struct treaty_tx *tx;
	int rc = hooks_run(t, &e);

	if (rc != OK)
		return rc;
	tx = tx_new(t);
	if (!tx)
		return agent_fail(E_NOMEM, "begin: out of memory");
	tx->began = true;
	tx->message = m->kind == KIND_MESSAGE;
	tx->deferred = deferred ? deferred_new(t, m) : NULL;
	if (tx->deferred)
		memcpy(tx->xid, TREATY_NOT_BEGUN, sizeof TREATY_NOT_BEGUN);
	else
		rc = ask_begin(tx, m);
	if (rc == OK && m->label.len > 0)
		warn_if_label_is_dropped(tx);
	e.after = true;
	e.error = rc;
	e.xid = tx->xid;
	if (rc == OK && !tx->message)
		bind_now(tx);
	(void)hooks_run(t, &e);
	if (rc == OK)
		*out = tx;
	else
		mem_free(&mem_heap, tx);
	return rc;
}

static int begin_plain(struct treaty *t, const struct treaty_begin_options *o,
		       struct treaty_tx **out)
{
	const struct msg m = {
		.type = MSG_BEGIN,
		.name = bytes_of(o->name),
		.label = bytes_of(o->business_key),
		.timeout_ms = o->timeout_ms,
		.ordered = o->ordered,
		.traceparent = trace_of_begin(o->traceparent),
	};
	int rc = bind_check(t);

	if (rc == OK && unbound_is_in_call(t))
		rc = unbound_refuse(t, "a new transaction");
	return rc == OK ? begin(t, &m, o->deferred, out) : rc;
}

int agent_begin_message(struct treaty *t, const struct agent_message *o,
			struct treaty_tx **out)
{
	const struct msg m = {
		.type = MSG_BEGIN,
		.kind = KIND_MESSAGE,
		.name = bytes_of(o->name),
		.label = bytes_of(o->business_key),
		.timeout_ms = o->timeout_ms,
		.ordered = o->ordered,
		.check = o->check,
		.participant = o->participant,
		.call_timeout_ms = o->call_timeout_ms,
		.traceparent = trace_of_begin(NULL),
	};
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	rc = unbound_check_independent(t, "a message of its own");
	if (rc == OK)
		rc = begin(t, &m, false, out);
	handle_leave(t);
	return rc;
}

int treaty_begin_with(struct treaty *t,
		      const struct treaty_begin_options *options,
		      struct treaty_tx **out)
{
	struct treaty_begin_options o = { .size = sizeof o };
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	if (options && options->size >= sizeof options->size) {
		memcpy(&o, options,
		       options->size < sizeof o ? options->size : sizeof o);
		rc = begin_plain(t, &o, out);
	} else {
		rc = agent_fail(E_INVALID, "begin: options without a size");
	}
	handle_leave(t);
	return rc;
}

int treaty_begin(struct treaty *t, const char *name, uint32_t timeout_ms,
		 struct treaty_tx **out)
{
	const struct treaty_begin_options o = { .size = sizeof o,
						.name = name,
						.timeout_ms = timeout_ms };

	return treaty_begin_with(t, &o, out);
}

int treaty_xid_check(const char *xid)
{
	struct bytes coordinator;
	uint64_t n;

	if (xid && xid_parse(bytes_of(xid), &coordinator, &n) == OK)
		return OK;
	return agent_fail(E_INVALID,
			  "\"%.*s\" is not an xid (host:port:number)",
			  TREATY_XID_MAX, xid ? xid : "");
}

int treaty_join(struct treaty *t, const char *xid, struct treaty_tx **out)
{
	struct treaty_tx *tx = NULL;
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	rc = treaty_xid_check(xid);
	if (rc == OK)
		rc = bind_check(t);
	if (rc == OK) {
		tx = tx_new(t);
		if (tx) {
			REQUIRE(tx_set_xid(tx, bytes_of(xid)) == OK);
			rc = work_key_open_for_helper(tx);
		} else {
			rc = agent_fail(E_NOMEM, "join: out of memory");
		}
	}
	if (rc == OK) {
		bind_now(tx);
		*out = tx;
	} else {
		agent_tx_free(tx);
	}
	handle_leave(t);
	return rc;
}

/* ---- commit and rollback ---- */

static int check_end(const struct treaty_tx *tx, enum ask ask)
{
	const char *verb = ask == ASK_COMMIT ? "commit" : "rollback";
	int rc = bound_elsewhere(tx);

	if (rc != OK)
		return rc;
	if (tx->is_mark)
		return agent_fail(
			E_STATE,
			"%s: this object is no global transaction; treaty_release() it",
			verb);
	if (!tx->began)
		return agent_fail(
			E_STATE,
			"%s of %s: it was joined here; only the program that began it may end it (treaty_release() it)",
			verb, tx->xid);
	if (why_not[tx->state][ask])
		return agent_fail(E_STATE, "%s of %s: %s", verb, tx->xid,
				  why_not[tx->state][ask]);
	if (ask == ASK_COMMIT && tx->open)
		return agent_fail(E_STATE,
				  "commit of %s: a branch of it is still being "
				  "worked on; end it or roll it back first",
				  tx->xid);
	if (ask == ASK_COMMIT && tx->unnamed)
		return agent_fail(
			E_STATE,
			"commit of %s: it could not be begun when its xid was asked for, so others may have missed it; it can only be rolled back",
			tx->xid);
	if (ask == ASK_COMMIT && tx->doomed)
		return agent_fail(E_STATE,
				  "commit of %s: a branch of it could not be "
				  "prepared; it can only be rolled back",
				  tx->xid);
	return OK;
}

/* The coordinator's answer, whatever was asked: what has become of it? */
static enum outcome learn(struct treaty_tx *tx, const struct msg *reply)
{
	enum outcome o = outcome_of(reply->status);

	if (o == OUTCOME_NONE)
		return o;
	tx->status = (int)reply->status;
	tx->state = o == OUTCOME_COMMIT ? TX_COMMITTED : TX_ROLLED_BACK;
	return o;
}

/* Only the coordinator that gave out an xid can say that it knows nothing of
 * it; another one may have been asked after a change of address. */
static bool asked_the_right_one(struct treaty_tx *tx)
{
	struct bytes coordinator;
	uint64_t n;
	bool right;

	REQUIRE(xid_parse(bytes_of(tx->xid), &coordinator, &n) == OK);
	handle_lock(tx->t);
	/* Of Seata's servers only the right one's word comes here. */
	right = tx->t->agent->seata ||
		bytes_equal(coordinator, bytes_of(tx->t->agent->coordinator));
	handle_unlock(tx->t);
	return right;
}

static void stays_unknown(struct treaty_tx *tx, enum ask ask)
{
	if (tx->state == TX_ACTIVE)
		tx->state = ask == ASK_COMMIT ? TX_COMMIT_UNKNOWN
					      : TX_ROLLBACK_UNKNOWN;
}

/* The coordinator has no record: the transaction is over, and how is no longer known.
 * Even a first commit may come after an operator's, or after a message's check-back. */
static int not_known(struct treaty_tx *tx, enum ask ask)
{
	const char *verb = ask == ASK_COMMIT ? "commit" : "rollback";

	if (ask == ASK_COMMIT)
		stays_unknown(tx, ask);
	if (!asked_the_right_one(tx)) {
		stays_unknown(tx, ask);
		return agent_fail(E_UNKNOWN,
				  "%s of %s: the coordinator that answers now "
				  "is another one; ask again when the one in "
				  "the xid can be reached",
				  verb, tx->xid);
	}
	if (tx->state == TX_COMMIT_UNKNOWN)
		return agent_fail(
			E_UNKNOWN,
			"%s of %s: the coordinator has no record of it, "
			"so its outcome is no longer known; whether it "
			"was committed must be seen from the data",
			verb, tx->xid);
	/* Presumed abort is sound here: the commit is this handle's to send, and it sent
	 * none. A message's check-back agrees, as its local transaction is rolled back. */
	tx->state = TX_ROLLED_BACK;
	tx->status = GTX_ROLLBACKED;
	return OK;
}

static int answered(struct treaty_tx *tx, enum ask ask, const struct call *c)
{
	const char *verb = ask == ASK_COMMIT ? "commit" : "rollback";
	enum outcome o = learn(tx, &c->reply);
	const struct bytes text = c->reply.text;

	if (o == OUTCOME_NONE && c->reply.err == (uint64_t)-E_NOTFOUND)
		return not_known(tx, ask);
	if (o == OUTCOME_NONE && c->reply.err == (uint64_t)-E_UNKNOWN) {
		/* A crash loses a transaction before its first branch. Otherwise the
		 * store was restored or replaced, and only an operator can undo the branches. */
		if (ask == ASK_ROLLBACK && c->reply.maybe_crash &&
		    !tx->has_branch)
			return not_known(tx, ask);
		tx->other_life = true;
		stays_unknown(tx, ask);
	}
	if (o == OUTCOME_NONE && c->reply.err != 0)
		return call_refused(c, verb, bytes_of(tx->xid));
	if (o == OUTCOME_NONE)
		return agent_fail(E_UNKNOWN,
				  "%s of %s: the coordinator answered with "
				  "status %s, which decides nothing",
				  verb, tx->xid,
				  gtx_status_name((int)c->reply.status));
	if (o == OUTCOME_COMMIT && tx->status != GTX_COMMITTED && text.len > 0)
		LOG_WARN(
			"a commit returns before its XA branches have finished",
			LOG_S("xid", tx->xid),
			LOG_S("status", gtx_status_name(tx->status)),
			LOG_B("why", text));
	if ((o == OUTCOME_COMMIT) == (ask == ASK_COMMIT))
		return OK;
	return agent_fail(ask == ASK_COMMIT ? E_ROLLED_BACK : E_STATE,
			  "%s of %s: it is %s (%s)%s%.*s", verb, tx->xid,
			  ask == ASK_COMMIT ? "rolled back" : "committed",
			  gtx_status_name(tx->status), text.len ? ": " : "",
			  (int)text.len, (const char *)text.data);
}

/* How long to wait for phase two. */
static uint64_t wait_of(const struct treaty_tx *tx, enum ask ask)
{
	const struct treaty_options *o = &tx->t->agent->options;

	if (ask == ASK_ROLLBACK)
		return tx->no_wait ? 0 : o->rollback_wait_ms;
	return tx->message ? 0 : o->commit_wait_ms;
}

static int ask(struct treaty_tx *tx, enum ask ask, const char *reason)
{
	const struct treaty_options *o = &tx->t->agent->options;
	uint8_t receipts[COMMIT_KEYS_MAX * 8];
	const struct msg m = {
		.type = ask == ASK_COMMIT ? MSG_COMMIT : MSG_ROLLBACK,
		.xid = bytes_of(tx->xid),
		.wait_ms = wait_of(tx, ask),
		.text = bytes_of(reason),
		.receipts = work_key_present(
			ask == ASK_COMMIT ? tx->scope : NULL, receipts),
	};
	struct call c = { .handlers = true };
	const bool awaits_xa =
		ask == ASK_COMMIT && tx->has_xa_branch && m.wait_ms == 0;
	int rc = call_wait(tx->t, &m,
			   o->request_timeout_ms +
				   (awaits_xa ? XA_COMMIT_WAIT_MS : m.wait_ms),
			   ask == ASK_COMMIT ? "commit" : "rollback", &c);

	if (rc == OK)
		rc = answered(tx, ask, &c);
	else if (rc == E_UNKNOWN)
		stays_unknown(tx, ask);
	else if (rc != E_UNKNOWN && tx->state == TX_COMMIT_UNKNOWN)
		rc = agent_fail(E_UNKNOWN,
				"%s of %s: could not be asked again (%s); "
				"the commit before may be done",
				ask == ASK_COMMIT ? "commit" : "rollback",
				tx->xid, treaty_error_text(rc));
	call_fini(&c);
	return rc;
}

static int end(struct treaty_tx *tx, enum ask what, const char *reason)
{
	struct treaty_hook_event e = {
		.step = what == ASK_COMMIT ? TREATY_STEP_COMMIT
					   : TREATY_STEP_ROLLBACK,
		.xid = tx->xid,
		.name = "",
		.resource = "",
		.status = tx->status,
	};
	int rc = check_end(tx, what);

	if (rc != OK)
		return rc;
	rc = hooks_run(tx->t, &e);
	if (rc != OK && what == ASK_COMMIT)
		return agent_fail(rc, "commit of %s: a hook refused it",
				  tx->xid);
	if (tx->deferred && what == ASK_ROLLBACK) {
		deferred_roll_back(tx->deferred, tx->t, bytes_of(reason));
		tx->state = TX_ROLLED_BACK;
		tx->status = GTX_ROLLBACKED;
		rc = OK;
	} else {
		rc = tx_begin_now(tx);
		if (rc == OK)
			rc = ask(tx, what, reason);
	}
	unbind_now(tx);
	e.after = true;
	e.error = rc;
	e.status = tx->status;
	(void)hooks_run(tx->t, &e);
	return rc;
}

/* No commit was sent or will be, so the outcome is certain even without an answer. */
static int roll_back_instead(struct treaty_tx *tx, const char *why)
{
	tx->no_wait = pending_is_open(tx->pending);
	(void)end(tx, ASK_ROLLBACK, why);
	if (tx->state == TX_COMMITTED)
		return agent_fail(
			E_STATE,
			"commit of %s: another party has committed it, although %s",
			tx->xid, why);
	if (tx->state == TX_ACTIVE)
		tx->state = TX_ROLLBACK_UNKNOWN;
	return agent_fail(E_ROLLED_BACK,
			  "commit of %s: it is rolled back, because %s",
			  tx->xid, why);
}

int treaty_commit(struct treaty_tx *tx)
{
	const char *why = NULL;
	int rc;

	if (!tx)
		return agent_fail(E_INVALID, "commit: no transaction");
	rc = handle_enter(tx->t);
	if (rc != OK)
		return rc;
	if (check_end(tx, ASK_COMMIT) == OK && tx->state == TX_ACTIVE)
		why = scope_objection(tx);
	rc = why ? roll_back_instead(tx, why) : end(tx, ASK_COMMIT, NULL);
	handle_leave(tx->t);
	return rc;
}

int treaty_rollback(struct treaty_tx *tx, const char *reason)
{
	int rc;

	if (!tx)
		return agent_fail(E_INVALID, "rollback: no transaction");
	rc = handle_enter(tx->t);
	if (rc != OK)
		return rc;
	rc = end(tx, ASK_ROLLBACK, reason);
	handle_leave(tx->t);
	return rc;
}

int agent_reserve(struct treaty_tx *tx, uint64_t number)
{
	const char *what = "reserve the keys of message";
	const struct msg m = { .type = MSG_RESERVE,
			       .xid = bytes_of(tx->xid),
			       .count = number };
	struct call c = { 0 };
	int rc = handle_enter(tx->t);

	if (rc != OK)
		return rc;
	rc = call_wait(tx->t, &m, tx->t->agent->options.request_timeout_ms,
		       what, &c);
	if (rc == OK && c.reply.err != 0 &&
	    outcome_of(c.reply.status) != OUTCOME_COMMIT)
		rc = call_refused(&c, what, m.xid);
	if (outcome_of(c.reply.status) == OUTCOME_ROLLBACK)
		rc = E_ROLLED_BACK;
	/* The caller rolls back either way, and E_UNKNOWN would say that its local
	 * transaction may be committed. */
	if (rc == E_UNKNOWN)
		rc = c.reply.err != 0 ? E_NOTFOUND : E_TIMEOUT;
	call_fini(&c);
	handle_leave(tx->t);
	return rc;
}

/* A commit that may be done is not called back: it was wanted. */
static void roll_back_later(struct treaty_tx *tx)
{
	const struct msg m = { .type = MSG_ROLLBACK,
			       .xid = bytes_of(tx->xid),
			       .text = BYTES("released undecided") };

	if (!tx->began ||
	    (tx->state != TX_ACTIVE && tx->state != TX_ROLLBACK_UNKNOWN))
		return;
	if (handle_enter(tx->t) != OK)
		return;
	if (tx->deferred)
		deferred_roll_back(tx->deferred, tx->t, m.text);
	else
		call_forget(tx->t, &m);
	handle_leave(tx->t);
}

void agent_tx_free(struct treaty_tx *tx)
{
	if (!tx)
		return;
	unbind_for_good(tx);
	scope_end(tx);
	pending_count_release(tx->pending);
	mem_free(&mem_heap, tx->deferred);
	mem_free(&mem_heap, tx);
}

int treaty_release(struct treaty_tx *tx)
{
	if (!tx)
		return OK;
	if (handle_check_fork(tx->t) != OK || bound_elsewhere(tx) != OK)
		return E_STATE;
	if (tx->is_lent)
		return agent_fail(
			E_STATE,
			"release of %s: treaty_retry() does that after its function has returned",
			tx->xid);
	roll_back_later(tx);
	agent_tx_free(tx);
	return OK;
}

/* ---- questions ---- */

/* Who asks cannot be told an error, and may go on as if there were none. */
static void begin_for_xid(struct treaty_tx *tx)
{
	if (agent_tx_begin(tx) != OK)
		tx->unnamed = true;
}

const char *treaty_xid(const struct treaty_tx *tx)
{
	if (tx && tx->deferred)
		begin_for_xid((struct treaty_tx *)(uintptr_t)tx);
	return tx && !tx->is_mark ? tx->xid : NULL;
}

int treaty_tx_status(const struct treaty_tx *tx)
{
	return tx ? tx->status : GTX_UNKNOWN;
}

bool treaty_tx_began(const struct treaty_tx *tx)
{
	return tx && tx->began;
}

const char *treaty_status_name(int status)
{
	return gtx_status_name(status);
}

static int ask_status(struct treaty *t, const struct msg *m, int *status)
{
	struct call c = { 0 };
	int rc = call_wait(t, m, t->agent->options.request_timeout_ms,
			   "status of", &c);

	if (rc == E_UNKNOWN)
		rc = E_TIMEOUT; /* a question leaves nothing behind */
	if (rc == OK && c.reply.err != 0 && c.reply.status == GTX_UNKNOWN)
		rc = call_refused(&c, "status of", m->xid);
	else if (rc == OK)
		*status = (int)c.reply.status;
	call_fini(&c);
	return rc;
}

int treaty_status(struct treaty *t, const char *xid, int *status)
{
	const struct msg m = { .type = MSG_STATUS, .xid = bytes_of(xid) };
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	rc = treaty_xid_check(xid);
	if (rc == OK)
		rc = ask_status(t, &m, status);
	handle_leave(t);
	return rc;
}

/* ---- for the modes ---- */

struct treaty_tx *agent_tx_outside(struct treaty *t)
{
	struct treaty_tx *tx = tx_new(t);

	if (tx) {
		tx->outside = true;
		memcpy(tx->xid, "none", sizeof "none");
	}
	return tx;
}

void agent_tx_excuse(struct treaty_tx *tx, const char *xid)
{
	const size_t len = strlen(xid);

	REQUIRE(tx->outside && len <= XID_LEN_MAX);
	memcpy(tx->outside_of, xid, len + 1);
}

int agent_tx_begin(struct treaty_tx *tx)
{
	int rc;

	if (!tx->deferred)
		return OK;
	rc = agent_tx_check(tx);
	if (rc == OK)
		rc = handle_enter(tx->t);
	if (rc != OK)
		return rc;
	rc = tx_begin_now(tx);
	handle_leave(tx->t);
	return rc;
}

const char *agent_tx_xid(const struct treaty_tx *tx)
{
	return tx->xid;
}

bool agent_tx_other_life(const struct treaty_tx *tx)
{
	return tx->other_life;
}

void agent_tx_open(struct treaty_tx *tx)
{
	tx->open++;
}

void agent_tx_ended(struct treaty_tx *tx, bool voted_no)
{
	REQUIRE(tx->open > 0);
	tx->open--;
	tx->doomed = tx->doomed || voted_no;
}

bool agent_tx_doomed(const struct treaty_tx *tx)
{
	return tx->doomed;
}

int agent_verdict(struct treaty *t, const struct agent_prepared *branch,
		  int *status)
{
	const struct msg m = { .type = MSG_STATUS,
			       .xid = bytes_of(branch->xid),
			       .mode = MODE_XA,
			       .branch = branch->id,
			       .resource = branch->resource,
			       .timeout_ms = branch->again_within_ms };
	struct treaty_tx asked = { .t = t };
	int rc = tx_set_xid(&asked, m.xid);

	if (rc == OK)
		rc = handle_enter(t);
	if (rc != OK)
		return rc;
	rc = ask_status(t, &m, status);
	if (rc == OK && *status == GTX_FINISHED)
		rc = agent_fail(E_UNKNOWN,
				"status of %s: Seata's server knows that it "
				"has ended, and not how",
				branch->xid);
	if (rc == E_NOTFOUND && !asked_the_right_one(&asked))
		rc = E_UNKNOWN;
	handle_leave(t);
	return rc;
}

int agent_count_branches(struct treaty *t, const char *xid,
			 struct bytes resource, uint64_t *out)
{
	const struct msg m = { .type = MSG_STATUS,
			       .xid = bytes_of(xid),
			       .name = resource,
			       .count = 1 };
	struct call c = { 0 };
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	rc = call_wait(t, &m, t->agent->options.request_timeout_ms, "status of",
		       &c);
	if (rc == E_UNKNOWN)
		rc = E_TIMEOUT; /* a question leaves nothing behind */
	if (rc == OK && c.reply.err != 0)
		rc = call_refused(&c, "status of", m.xid);
	else if (rc == OK)
		*out = c.reply.count;
	call_fini(&c);
	handle_leave(t);
	return rc;
}

void agent_report_orphan(struct treaty *t, const char *xid,
			 struct bytes resource, struct bytes reason,
			 uint64_t valid_ms)
{
	const struct msg m = { .type = MSG_STATUS,
			       .xid = bytes_of(xid),
			       .mode = MODE_AT,
			       .resource = resource,
			       .text = reason,
			       .timeout_ms = valid_ms };
	int status;

	if (handle_enter(t) != OK)
		return;
	(void)ask_status(t, &m, &status);
	handle_leave(t);
}

void agent_report_waiters(struct treaty *t, const struct msg *report)
{
	if (handle_enter(t) != OK)
		return;
	/* The next report replaces one that could not be sent soon. */
	handle_lock(t);
	(void)!call_later(t, report, 1000, NULL);
	handle_unlock(t);
	handle_leave(t);
}

int agent_ask_detector(struct treaty *t, const struct msg *request,
		       struct arena *arena, struct msg *reply)
{
	struct call c = { 0 };
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	call_start(t, request, 1000, &c);
	call_await(&c);
	rc = c.err != OK ? c.err : c.reply.err != 0 ? E_STATE : OK;
	if (rc == OK)
		*reply = (struct msg){
			.count = c.reply.count,
			.existed = c.reply.existed,
			.detail = arena_bytes(arena, c.reply.detail),
			.holder = arena_bytes(arena, c.reply.holder),
		};
	call_fini(&c);
	handle_leave(t);
	return rc;
}

bool agent_coordinator(struct treaty *t, char *out)
{
	bool known = false;

	if (handle_enter(t) != OK)
		return false;
	handle_lock(t);
	known = t->agent->coordinator[0] != '\0';
	memcpy(out, t->agent->coordinator, sizeof t->agent->coordinator);
	handle_unlock(t);
	handle_leave(t);
	return known;
}

bool agent_no_wait_reads(const struct treaty *t)
{
	return t && t->agent && t->agent->options.no_wait_reads;
}

bool agent_weak_durability(const struct treaty *t)
{
	return t && t->agent && t->agent->options.weak_durability;
}

bool agent_joins_seata(const struct treaty *t)
{
	return t && t->agent && t->agent->seata;
}

struct agent_lists agent_lists(const struct treaty *t)
{
	const struct agent *a = t ? t->agent : NULL;

	return a ? (struct agent_lists){ a->undo_columns, a->version_columns,
					 a->data_columns, a->safe_tables }
		 : (struct agent_lists){ 0 };
}

uint64_t agent_lock_keys_max(struct treaty *t)
{
	uint64_t max;

	if (handle_enter(t) != OK)
		return 0;
	handle_lock(t);
	max = t->agent->lock_keys_max;
	handle_unlock(t);
	handle_leave(t);
	return max;
}

bool agent_beside_seata(struct treaty *t, struct bytes resource)
{
	struct bytes all;
	bool yes = false;

	if (handle_enter(t) != OK)
		return false;
	handle_lock(t);
	all = buf_bytes(&t->agent->beside_seata);
	while (all.len > 0 && !yes) {
		size_t len = strlen((const char *)all.data);

		yes = bytes_equal((struct bytes){ all.data, len }, resource);
		all.data += len + 1;
		all.len -= len + 1;
	}
	handle_unlock(t);
	handle_leave(t);
	return yes;
}
