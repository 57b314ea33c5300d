#include "tc/door/seata/wire.h"

#include "base/command.h"
#include "tc/door/seata/locks.h"
#include "tc/door/seata/shared.h"

static int refuse_message(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

/* ---- requests ---- */

static int with_prefix(struct bytes *out, struct bytes resource,
		       struct arena *arena)
{
	struct buf name;

	buf_init(&name, &arena->as_mem);
	buf_put_text(&name, SEATA_PREFIX);
	buf_put(&name, resource);
	*out = buf_bytes(&name);
	return buf_error(&name);
}

static int resource_of(struct bytes *out, const struct seata_msg *m,
		       struct arena *arena, const char **why)
{
	if (m->resource.len == 0)
		return refuse_message(E_INVALID, why,
				      "a branch without a resource");
	return with_prefix(out, m->resource, arena);
}

static int translate_begin(struct request *out, const struct seata_msg *m,
			   const struct seata_rules *rules, struct arena *arena)
{
	struct bytes saga = BYTES(SEATA_SAGA_NAME);

	out->type = RQ_BEGIN;
	out->name = m->name;
	/* A negative timeout counts as unset. */
	out->timeout_ms = m->timeout_ms > INT32_MAX ? 0 : m->timeout_ms;
	if (m->name.len < saga.len ||
	    memcmp(m->name.data, saga.data, saga.len) != 0)
		return OK;
	return with_prefix(&out->engine, rules->saga, arena);
}

static int translate_lock_keys(struct request *out, const struct seata_msg *m,
			       const struct seata_rules *rules,
			       struct arena *arena, const char **why)
{
	struct bytes shared = seata_shared_find(rules->shared, m->resource);
	enum seata_key_style style = shared.len == 0 ? SEATA_OWN
				     : seata_shared_folds(m->resource)
					     ? SEATA_COMMON_FOLDED
					     : SEATA_COMMON;
	struct seata_keys keys;
	int rc = resource_of(&out->resource, m, arena, why);

	if (rc != OK || m->mode != MODE_AT)
		return rc;
	rc = seata_locks(arena, shared.len ? shared : out->resource, style,
			 m->lock_keys, rules->lock_keys_max, &keys);
	out->lock_keys = keys.keys;
	out->n_lock_keys = keys.n;
	out->n_shared_keys = keys.n_shared;
	if (rc == E_INVALID)
		*why = "lock keys without a table in front";
	else if (rc == E_LIMIT)
		*why = "more lock keys than lock_keys_max, or hundreds of "
		       "tables";
	return rc;
}

static int translate_register(struct request *out, const struct seata_msg *m,
			      const struct seata_rules *rules,
			      struct arena *arena, const char **why)
{
	if (m->mode > MODE_SAGA_ANNOTATION)
		return refuse_message(E_INVALID, why,
				      "a branch type that does not "
				      "exist");
	out->type = RQ_REGISTER;
	out->mode = (enum branch_mode)m->mode;
	out->application_data = m->application_data;
	return translate_lock_keys(out, m, rules, arena, why);
}

/*
 * Interprets the saga engine's final report as Seata's server does. Finished: the saga
 * failed before any change. CommitRetrying: a step's outcome is unknown. UnKnown: any
 * other failure, which is compensated.
 */
static int translate_saga_outcome(struct request *out,
				  const struct seata_msg *m, const char **why)
{
	out->type = RQ_OUTCOME;
	switch (m->status) {
	case GTX_COMMITTED:
	case GTX_COMMIT_RETRYING:
	case GTX_ROLLBACKED:
		out->outcome = (enum gtx_status)m->status;
		return OK;
	case GTX_FINISHED:
		out->outcome = GTX_ROLLBACKED;
		return OK;
	case GTX_UNKNOWN:
	case GTX_ROLLBACK_RETRYING:
	case GTX_TIMEOUT_ROLLBACK_RETRYING:
		out->outcome = GTX_ROLLBACK_RETRYING;
		return OK;
	default:
		return refuse_message(
			E_INVALID, why,
			"a status in which no saga can end or get stuck");
	}
}

static void translate_xid_request(struct request *out, enum request_type type,
				  const struct seata_msg *m)
{
	out->type = type;
	out->xid = m->xid;
}

int seata_request_of(struct request *out, const struct seata_msg *m,
		     const struct seata_rules *rules, struct arena *arena,
		     const char **why)
{
	*out = (struct request){ .xid = m->xid };
	switch (m->type) {
	case SEATA_BEGIN:
		return translate_begin(out, m, rules, arena);
	case SEATA_COMMIT:
		translate_xid_request(out, RQ_COMMIT, m);
		return OK;
	case SEATA_ROLLBACK:
		translate_xid_request(out, RQ_ROLLBACK, m);
		return OK;
	case SEATA_STATUS:
		translate_xid_request(out, RQ_STATUS, m);
		return OK;
	case SEATA_GLOBAL_REPORT:
		return translate_saga_outcome(out, m, why);
	case SEATA_REGISTER:
		return translate_register(out, m, rules, arena, why);
	case SEATA_LOCK_QUERY:
		out->type = RQ_LOCK_CHECK;
		return translate_lock_keys(out, m, rules, arena, why);
	case SEATA_REPORT:
		out->type = RQ_REPORT;
		out->branch = m->branch;
		out->report = m->status == BRANCH_PREPARE_FAILED
				      ? BRANCH_PHASE_ONE_FAILED
				      : (enum branch_status)m->status;
		out->application_data = m->application_data;
		return OK;
	default:
		return refuse_message(
			E_UNSUPPORTED, why,
			"a message that is not for a coordinator");
	}
}

/* ---- statuses ---- */

/* Maps a status to one that every client version has. */
static enum gtx_status portable_status(enum gtx_status status)
{
	switch (status) {
	case GTX_COMMIT_RETRY_TIMEOUT:
		return GTX_COMMIT_FAILED;
	case GTX_ROLLBACK_RETRY_TIMEOUT:
		return GTX_ROLLBACK_FAILED;
	case GTX_STOP_COMMIT:
		return GTX_COMMIT_RETRYING;
	case GTX_STOP_ROLLBACK:
		return GTX_ROLLBACK_RETRYING;
	case GTX_DELETING:
		return GTX_UNKNOWN;
	default:
		return status;
	}
}

/* Clients recognise a rolled-back commit only by a timeout status. */
static enum gtx_status refused_commit_status(enum gtx_status status)
{
	switch (portable_status(status)) {
	case GTX_ROLLBACKED:
	case GTX_TIMEOUT_ROLLBACKED:
		return GTX_TIMEOUT_ROLLBACKED;
	case GTX_ROLLBACK_FAILED:
	case GTX_TIMEOUT_ROLLBACK_FAILED:
		return GTX_TIMEOUT_ROLLBACK_FAILED;
	default:
		return GTX_TIMEOUT_ROLLBACKING;
	}
}

/* Clients before 1.7 recognise only one status for an unfinished rollback. */
static enum gtx_status legacy_rollback_status(enum gtx_status status)
{
	switch (status) {
	case GTX_ROLLBACKING:
	case GTX_TIMEOUT_ROLLBACKING:
	case GTX_TIMEOUT_ROLLBACK_RETRYING:
	case GTX_ROLLBACK_FAILED:
	case GTX_TIMEOUT_ROLLBACK_FAILED:
		return GTX_ROLLBACK_RETRYING;
	default:
		return status;
	}
}

/* True if another coordinator issued the xid. */
static bool is_foreign_xid(const struct reply *r)
{
	return r->err == E_NOTFOUND && r->xid.len == 0;
}

/* False if no status would be truthful. */
static bool commit_status(uint64_t *out, const struct seata_request_info *info,
			  const struct reply *r)
{
	bool in_progress = r->status == GTX_COMMITTING ||
			   r->status == GTX_ASYNC_COMMITTING;

	switch (r->err) {
	case OK:
		*out = in_progress && !info->waited
			       ? GTX_COMMITTED
			       : portable_status(r->status);
		return true;
	case E_STATE:
		*out = refused_commit_status(r->status);
		return true;
	/* Seata's client treats Unknown after a commit as success. Finished raises
	 * CommitHeuristic, which means that the outcome is unknown. */
	case E_NOTFOUND:
	case E_UNKNOWN:
	case E_INVALID: /* not this coordinator's xid */
		*out = GTX_FINISHED;
		return true;
	default:
		return false;
	}
}

static bool rollback_status(uint64_t *out, const struct reply *r)
{
	switch (r->err) {
	case OK:
	case E_STATE:
		*out = portable_status(r->status);
		return true;
	/* The client reads Finished as "rolled back", which is sound: it sends a rollback
	 * only in place of a commit. */
	case E_NOTFOUND:
		*out = is_foreign_xid(r) ? GTX_ROLLBACK_FAILED : GTX_FINISHED;
		return true;
	case E_UNKNOWN: /* it may have been committed */
	case E_INVALID:
		*out = GTX_ROLLBACK_FAILED;
		return true;
	default:
		return false;
	}
}

static bool current_status(uint64_t *out, const struct reply *r)
{
	*out = r->err == OK ? portable_status(r->status)
	       : r->err == E_NOTFOUND && !is_foreign_xid(r) ? GTX_FINISHED
							    : GTX_UNKNOWN;
	return r->err != E_NOMEM && r->err != E_CLOSED;
}

/* The saga engine only logs this status. For an unknown saga a retry would not help. */
static uint64_t reported_status(const struct reply *r)
{
	if (r->err == OK || r->err == E_STATE)
		return portable_status(r->status);
	return r->err == E_NOTFOUND ? GTX_FINISHED : GTX_UNKNOWN;
}

/* ---- replies ---- */

static uint64_t error_code_of(const struct seata_request_info *info, int err)
{
	switch (err) {
	case E_CONFLICT:
	case E_DEADLOCK:
	case E_TIMEOUT:
		return info->fail_fast ? SEATA_CODE_LOCK_CONFLICT_FAIL_FAST
				       : SEATA_CODE_LOCK_CONFLICT;
	case E_STATE:
		return SEATA_CODE_NOT_ACTIVE;
	case E_NOTFOUND:
	case E_UNKNOWN:
		return info->type == SEATA_REPORT ? SEATA_CODE_NO_BRANCH
						  : SEATA_CODE_NO_TRANSACTION;
	default:
		break;
	}
	switch (info->type) {
	case SEATA_BEGIN:
		return SEATA_CODE_BEGIN_FAILED;
	case SEATA_REGISTER:
		return SEATA_CODE_REGISTER_FAILED;
	case SEATA_REPORT:
		return SEATA_CODE_REPORT_FAILED;
	case SEATA_LOCK_QUERY:
		return SEATA_CODE_LOCK_QUERY_FAILED;
	default:
		return SEATA_CODE_NONE;
	}
}

/* Signals a refused commit in the way that this client detects. False: send no reply. */
static bool refuse_commit(struct seata_msg *out,
			  enum seata_failure_signal failure_signal)
{
	if (failure_signal == SEATA_SIGNAL_WRONG_TYPE)
		out->type = SEATA_STATUS_DONE;
	return failure_signal != SEATA_SIGNAL_NO_REPLY;
}

bool seata_msg_of_reply(struct seata_msg *out,
			const struct seata_request_info *info,
			const struct reply *r)
{
	*out = (struct seata_msg){ .type = seata_answer_type(info->type),
				   .ok = r->err == OK,
				   .text = r->text,
				   .code = SEATA_CODE_NONE };
	if (r->err != OK)
		out->code = error_code_of(info, r->err);
	switch (info->type) {
	case SEATA_BEGIN:
		out->xid = r->err == OK ? r->xid : (struct bytes){ 0 };
		return true;
	case SEATA_COMMIT:
		return commit_status(&out->status, info, r) &&
		       (r->err == OK ||
			refuse_commit(out, info->failure_signal));
	case SEATA_ROLLBACK:
		if (!rollback_status(&out->status, r))
			return false;
		if (info->failure_signal != SEATA_SIGNAL_STATUS)
			out->status = legacy_rollback_status(
				(enum gtx_status)out->status);
		return true;
	case SEATA_STATUS:
		return current_status(&out->status, r);
	case SEATA_GLOBAL_REPORT:
		out->status = reported_status(r);
		return true;
	case SEATA_REGISTER:
		out->branch = r->err == OK ? r->branch : 0;
		return true;
	case SEATA_REPORT:
		/* A report after the decision cannot affect it, so it is acknowledged.
		 * Otherwise the client would retry and then hide its original error. A
		 * TCC try, however, must learn that its context will never reach phase
		 * two. */
		if (r->err == E_STATE && r->status != GTX_BEGIN &&
		    !info->saves_context)
			out->ok = 1;
		return true;
	case SEATA_LOCK_QUERY:
		out->yes = r->err == OK;
		out->ok = r->err == OK || r->err == E_CONFLICT;
		return true;
	default:
		return true;
	}
}

bool seata_refusal(struct seata_msg *out, const struct seata_request_info *info,
		   struct bytes why)
{
	const struct reply r = { .err = E_INVALID, .text = why };

	return seata_msg_of_reply(out, info, &r);
}

struct seata_msg seata_msg_of_command(const struct command *c)
{
	struct bytes prefix = BYTES(SEATA_PREFIX);
	struct bytes name = c->resource;

	REQUIRE(name.len >= prefix.len &&
		memcmp(name.data, prefix.data, prefix.len) == 0);
	name.data += prefix.len;
	name.len -= prefix.len;
	return (struct seata_msg){
		.type = c->type == COMMAND_COMMIT ? SEATA_BRANCH_COMMIT
						  : SEATA_BRANCH_ROLLBACK,
		.xid = c->xid,
		.branch = c->branch,
		.mode = (uint64_t)c->mode,
		.resource = name,
		.application_data = c->application_data,
	};
}
