#include "rm-agent/session/seata/translate.h"

#include "base/command.h"
#include "base/utf8.h"
#include "rm-agent/session/seata/lock_keys.h"

#define TIMEOUT_MS 60000 /* Seata's default; 0 would expire at once */

/* Makes the server reply SEATA_CODE_LOCK_CONFLICT_FAIL_FAST if the lock holder must undo
 * rows that this branch may have locked in the database. */
#define HOLDS_ROW_LOCKS BYTES("{\"autoCommit\":false}")

static int refuse_request(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

/* ---- requests ---- */

static int encode_begin(const struct msg *m, struct seata_msg *out,
			const char **why)
{
	if (m->kind != KIND_PLAIN)
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server keeps no messages; this needs "
			"treatyd");
	if (m->timeout_ms > INT32_MAX)
		return refuse_request(
			E_INVALID, why,
			"Seata's server takes time-outs of at most 24 "
			"days");
	*out = (struct seata_msg){ .type = SEATA_BEGIN,
				   .name = m->name,
				   .timeout_ms = m->timeout_ms ? m->timeout_ms
							       : TIMEOUT_MS };
	return OK;
}

static int encode_lock_keys(const struct msg *m, struct buf *lock_keys,
			    const char **why)
{
	int rc = seata_format_lock_keys(lock_keys, m->list,
					m->n_list - m->n_shared);

	if (rc == E_UNSUPPORTED)
		return refuse_request(
			rc, why,
			"a row whose key is empty or blank cannot be "
			"locked on a Seata server");
	return rc == OK ? OK
			: refuse_request(rc, why, "its rows cannot be named");
}

static int encode_register(const struct msg *m, struct buf *lock_keys,
			   struct seata_msg *out, const char **why)
{
	if (m->mode != MODE_AT && m->mode != MODE_TCC && m->mode != MODE_XA)
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server has branches of the modes AT, "
			"TCC and XA only; this needs treatyd");
	if (m->participant.len > 0)
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server calls no URLs; this needs "
			"treatyd");
	if (m->application.len > 0)
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server takes a branch for that of who "
			"registers it; let the other application do so");
	if (memchr(m->resource.data, ',', m->resource.len))
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server takes no resource with a comma "
			"in its name");
	if (!utf8_valid(m->application_data))
		return refuse_request(
			E_INVALID, why,
			"Seata's server keeps application data only if "
			"they are text in UTF-8");
	*out = (struct seata_msg){ .type = SEATA_REGISTER,
				   .xid = m->xid,
				   .mode = m->mode,
				   .resource = m->resource,
				   .application_data =
					   m->mode == MODE_AT
						   ? HOLDS_ROW_LOCKS
						   : m->application_data };
	return encode_lock_keys(m, lock_keys, why);
}

static int encode_report(const struct msg *m, struct seata_msg *out,
			 const char **why)
{
	*out = (struct seata_msg){ .type = SEATA_STATUS, .xid = m->xid };
	if (m->status == BRANCH_PHASE_ONE_DONE && m->application_data.len == 0)
		return OK;
	if (!utf8_valid(m->application_data))
		return refuse_request(
			E_INVALID, why,
			"Seata's server keeps application data only if "
			"they are text in UTF-8");
	out->type = SEATA_REPORT;
	out->branch = m->branch;
	out->status = m->status;
	out->application_data = m->application_data;
	return OK;
}

static int encode_lock_query(const struct msg *m, struct buf *lock_keys,
			     struct seata_msg *out, const char **why)
{
	int rc = encode_lock_keys(m, lock_keys, why);

	*out = (struct seata_msg){ .type = SEATA_LOCK_QUERY,
				   .xid = m->xid,
				   .mode = MODE_AT,
				   .resource = m->resource };
	return rc == OK && lock_keys->len == 0 ? E_NOTFOUND : rc;
}

static int encode_xid_request(enum seata_type type, const struct msg *m,
			      struct seata_msg *out)
{
	*out = (struct seata_msg){ .type = type, .xid = m->xid };
	return OK;
}

int seata_encode_request(const struct msg *m, struct buf *lock_keys,
			 struct seata_msg *out, const char **why)
{
	int rc;

	switch (m->type) {
	case MSG_BEGIN:
		return encode_begin(m, out, why);
	case MSG_REGISTER:
		rc = encode_register(m, lock_keys, out, why);
		break;
	case MSG_LOCK_CHECK:
		rc = encode_lock_query(m, lock_keys, out, why);
		break;
	case MSG_REPORT:
		return encode_report(m, out, why);
	case MSG_COMMIT:
		return encode_xid_request(SEATA_COMMIT, m, out);
	case MSG_ROLLBACK:
		return encode_xid_request(SEATA_ROLLBACK, m, out);
	case MSG_STATUS:
		return encode_xid_request(SEATA_STATUS, m, out);
	case MSG_IDS:
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server gives out no numbers; this needs "
			"treatyd");
	case MSG_SUBSCRIBE:
	case MSG_UNSUBSCRIBE:
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server has no topics; this needs "
			"treatyd");
	case MSG_CANCEL:
	case MSG_RESERVE:
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server has no messages; this needs "
			"treatyd");
	default:
		return refuse_request(
			E_UNSUPPORTED, why,
			"Seata's server runs no sagas for others; this "
			"needs treatyd");
	}
	out->lock_keys = buf_bytes(lock_keys);
	return rc;
}

/* ---- replies ---- */

static enum seata_reply_kind set_reply_error(struct msg *reply, int err)
{
	reply->err = (uint64_t)-err;
	return SEATA_REPLY_FINAL;
}

/* Decodes a failure other than a lock conflict. The outcome is unknown unless the code
 * guarantees that nothing changed. */
static enum seata_reply_kind decode_error(const struct seata_msg *answer,
					  struct msg *reply)
{
	reply->text = answer->text;
	switch (answer->code) {
	case SEATA_CODE_NO_TRANSACTION:
		return SEATA_REPLY_UNKNOWN_XID;
	case SEATA_CODE_NO_BRANCH:
		return set_reply_error(reply, E_NOTFOUND);
	case SEATA_CODE_NOT_ACTIVE:
	case SEATA_CODE_STATUS_INVALID:
	case SEATA_CODE_TIMEOUT:
		return set_reply_error(reply, E_STATE);
	case SEATA_CODE_BUSY:
	case SEATA_CODE_NOT_LEADER:
		return SEATA_REPLY_RETRY;
	default:
		return set_reply_error(reply, E_UNKNOWN);
	}
}

static enum seata_reply_kind set_lock_conflict(struct msg *reply,
					       bool retryable)
{
	reply->holder = BYTES(MSG_SOMEBODY);
	(void)set_reply_error(reply, E_CONFLICT);
	return retryable ? SEATA_REPLY_LOCKED : SEATA_REPLY_FINAL;
}

static enum seata_reply_kind decode_begin(const struct seata_msg *answer,
					  struct msg *reply)
{
	enum seata_reply_kind kind;

	reply->xid = answer->xid;
	reply->status = GTX_BEGIN;
	if (answer->ok)
		return SEATA_REPLY_FINAL;
	kind = decode_error(answer, reply);
	return kind == SEATA_REPLY_FINAL ? set_reply_error(reply, E_IO)
					 : kind; /* nothing began */
}

static enum seata_reply_kind decode_lock_reply(const struct seata_msg *answer,
					       struct msg *reply)
{
	reply->branch = answer->branch;
	if (answer->ok && (answer->yes || answer->type == SEATA_REGISTER_DONE))
		return SEATA_REPLY_FINAL;
	if (answer->ok || answer->code == SEATA_CODE_LOCK_CONFLICT)
		return set_lock_conflict(reply, true);
	if (answer->code == SEATA_CODE_LOCK_CONFLICT_FAIL_FAST)
		return set_lock_conflict(reply, false);
	return decode_error(answer, reply);
}

/* The status is authoritative, even in an error reply. */
static enum seata_reply_kind decode_decision(const struct seata_msg *answer,
					     struct msg *reply)
{
	if (answer->status == GTX_FINISHED)
		return SEATA_REPLY_UNKNOWN_XID;
	if (answer->status <= GTX_BEGIN)
		return SEATA_REPLY_RETRY;
	reply->status = answer->status;
	return SEATA_REPLY_FINAL;
}

static enum seata_reply_kind decode_status(const struct seata_msg *answer,
					   struct msg *reply)
{
	if (answer->status == GTX_UNKNOWN)
		return SEATA_REPLY_RETRY;
	reply->status = answer->status;
	return SEATA_REPLY_FINAL;
}

/* Decodes the status query that replaced a phase-one report. */
static enum seata_reply_kind decode_status_as_report(
	const struct seata_msg *answer, struct msg *reply)
{
	switch (answer->status) {
	case GTX_UNKNOWN:
		return SEATA_REPLY_RETRY;
	case GTX_BEGIN:
	case GTX_COMMITTING:
	case GTX_COMMIT_RETRYING:
	case GTX_ASYNC_COMMITTING:
	case GTX_COMMITTED:
		return SEATA_REPLY_FINAL;
	case GTX_FINISHED:
		return SEATA_REPLY_UNKNOWN_XID;
	default:
		reply->text = BYTES("the transaction is rolled back");
		return set_reply_error(reply, E_STATE);
	}
}

enum seata_reply_kind seata_decode_reply(enum msg_type type,
					 const struct seata_msg *answer,
					 struct msg *reply)
{
	*reply = (struct msg){ .type = MSG_REPLY };
	switch (type) {
	case MSG_BEGIN:
		return decode_begin(answer, reply);
	case MSG_REGISTER:
	case MSG_LOCK_CHECK:
		return decode_lock_reply(answer, reply);
	case MSG_COMMIT:
	case MSG_ROLLBACK:
		return decode_decision(answer, reply);
	case MSG_STATUS:
		return decode_status(answer, reply);
	default:
		break;
	}
	if (answer->type == SEATA_STATUS_DONE)
		return decode_status_as_report(answer, reply);
	return answer->ok ? SEATA_REPLY_FINAL : decode_error(answer, reply);
}

/* ---- commands ---- */

int seata_decode_command(const struct seata_msg *m, struct msg *out)
{
	if (m->type != SEATA_BRANCH_COMMIT && m->type != SEATA_BRANCH_ROLLBACK)
		return E_INVALID;
	*out = (struct msg){ .type = MSG_COMMAND,
			     .command = m->type == SEATA_BRANCH_COMMIT
						? COMMAND_COMMIT
						: COMMAND_ROLLBACK,
			     .xid = m->xid,
			     .branch = m->branch,
			     .mode = m->mode,
			     .resource = m->resource,
			     .application_data = m->application_data,
			     .attempt = 1 };
	return m->xid.len > 0 && m->branch != 0 ? OK : E_INVALID;
}

/* The server eventually treats XAER_NOTA as finished. The agent also reports it for a
 * branch that a live session still holds, so the server must retry instead. */
static uint64_t reported_branch_status(uint64_t status)
{
	if (status == BRANCH_COMMIT_NOTA)
		return BRANCH_COMMIT_RETRYABLE;
	if (status == BRANCH_ROLLBACK_NOTA)
		return BRANCH_ROLLBACK_RETRYABLE;
	return status;
}

void seata_encode_command_result(const struct msg *done, uint64_t command_type,
				 struct seata_msg *out)
{
	*out = (struct seata_msg){ .type = seata_answer_type(command_type),
				   .ok = 1,
				   .xid = done->xid,
				   .branch = done->branch,
				   .status = reported_branch_status(
					   done->status) };
}
