#include "rm-agent/session/seata/translate.h"

#include "base/command.h"
#include "base/utf8.h"
#include "rm-agent/session/seata/lock_keys.h"

#define TIMEOUT_MS 60000 /* Seata's own default; it takes 0 for "at once" */

/* So the server says when the holder of a row must undo rows that we may have
 * locked in the database (SEATA_CODE_LOCK_CONFLICT_FAIL_FAST). */
#define HOLDS_ROWS BYTES("{\"autoCommit\":false}")

static int refuse(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

/* ---- asking ---- */

static int ask_begin(const struct msg *m, struct seata_msg *out,
		     const char **why)
{
	if (m->kind != KIND_PLAIN)
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server keeps no messages; this needs "
			      "treatyd");
	if (m->timeout_ms > INT32_MAX)
		return refuse(E_INVALID, why,
			      "Seata's server takes time-outs of at most 24 "
			      "days");
	*out = (struct seata_msg){ .type = SEATA_BEGIN,
				   .name = m->name,
				   .timeout_ms = m->timeout_ms ? m->timeout_ms
							       : TIMEOUT_MS };
	return OK;
}

static int put_rows(const struct msg *m, struct buf *rows, const char **why)
{
	int rc = rows_put(rows, m->list, m->n_list - m->n_shared);

	if (rc == E_UNSUPPORTED)
		return refuse(rc, why,
			      "a row whose key is empty or blank cannot be "
			      "locked on a Seata server");
	return rc == OK ? OK : refuse(rc, why, "its rows cannot be named");
}

static int ask_register(const struct msg *m, struct buf *rows,
			struct seata_msg *out, const char **why)
{
	if (m->mode != MODE_AT && m->mode != MODE_TCC && m->mode != MODE_XA)
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server has branches of the modes AT, "
			      "TCC and XA only; this needs treatyd");
	if (m->participant.len > 0)
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server calls no URLs; this needs "
			      "treatyd");
	if (m->application.len > 0)
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server takes a branch for that of who "
			      "registers it; let the other application do so");
	if (memchr(m->resource.data, ',', m->resource.len))
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server takes no resource with a comma "
			      "in its name");
	if (!utf8_valid(m->application_data))
		return refuse(E_INVALID, why,
			      "Seata's server keeps application data only if "
			      "they are text in UTF-8");
	*out = (struct seata_msg){ .type = SEATA_REGISTER,
				   .xid = m->xid,
				   .mode = m->mode,
				   .resource = m->resource,
				   .application_data =
					   m->mode == MODE_AT
						   ? HOLDS_ROWS
						   : m->application_data };
	return put_rows(m, rows, why);
}

static int ask_report(const struct msg *m, struct seata_msg *out,
		      const char **why)
{
	*out = (struct seata_msg){ .type = SEATA_STATUS, .xid = m->xid };
	if (m->status == BRANCH_PHASE_ONE_DONE && m->application_data.len == 0)
		return OK;
	if (!utf8_valid(m->application_data))
		return refuse(E_INVALID, why,
			      "Seata's server keeps application data only if "
			      "they are text in UTF-8");
	out->type = SEATA_REPORT;
	out->branch = m->branch;
	out->status = m->status;
	out->application_data = m->application_data;
	return OK;
}

static int ask_locks(const struct msg *m, struct buf *rows,
		     struct seata_msg *out, const char **why)
{
	int rc = put_rows(m, rows, why);

	*out = (struct seata_msg){ .type = SEATA_LOCK_QUERY,
				   .xid = m->xid,
				   .mode = MODE_AT,
				   .resource = m->resource };
	return rc == OK && rows->len == 0 ? E_NOTFOUND : rc;
}

static int ask_about(enum seata_type type, const struct msg *m,
		     struct seata_msg *out)
{
	*out = (struct seata_msg){ .type = type, .xid = m->xid };
	return OK;
}

int seata_encode_request(const struct msg *m, struct buf *rows,
			 struct seata_msg *out, const char **why)
{
	int rc;

	switch (m->type) {
	case MSG_BEGIN:
		return ask_begin(m, out, why);
	case MSG_REGISTER:
		rc = ask_register(m, rows, out, why);
		break;
	case MSG_LOCK_CHECK:
		rc = ask_locks(m, rows, out, why);
		break;
	case MSG_REPORT:
		return ask_report(m, out, why);
	case MSG_COMMIT:
		return ask_about(SEATA_COMMIT, m, out);
	case MSG_ROLLBACK:
		return ask_about(SEATA_ROLLBACK, m, out);
	case MSG_STATUS:
		return ask_about(SEATA_STATUS, m, out);
	case MSG_IDS:
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server gives out no numbers; this needs "
			      "treatyd");
	case MSG_SUBSCRIBE:
	case MSG_UNSUBSCRIBE:
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server has no topics; this needs "
			      "treatyd");
	case MSG_CANCEL:
	case MSG_RESERVE:
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server has no messages; this needs "
			      "treatyd");
	default:
		return refuse(E_UNSUPPORTED, why,
			      "Seata's server runs no sagas for others; this "
			      "needs treatyd");
	}
	out->lock_keys = buf_bytes(rows);
	return rc;
}

/* ---- answers ---- */

static enum words_end fail(struct msg *reply, int err)
{
	reply->err = (uint64_t)-err;
	return WORDS_DONE;
}

/* A request failed, and not for a row. What is not said to have left everything as
 * it was is unknown. */
static enum words_end failed(const struct seata_msg *answer, struct msg *reply)
{
	reply->text = answer->text;
	switch (answer->code) {
	case SEATA_CODE_NO_TRANSACTION:
		return WORDS_GONE;
	case SEATA_CODE_NO_BRANCH:
		return fail(reply, E_NOTFOUND);
	case SEATA_CODE_NOT_ACTIVE:
	case SEATA_CODE_STATUS_INVALID:
	case SEATA_CODE_TIMEOUT:
		return fail(reply, E_STATE);
	case SEATA_CODE_BUSY:
	case SEATA_CODE_NOT_LEADER:
		return WORDS_AGAIN;
	default:
		return fail(reply, E_UNKNOWN);
	}
}

static enum words_end taken(struct msg *reply, bool again)
{
	reply->holder = BYTES(MSG_SOMEBODY);
	(void)fail(reply, E_CONFLICT);
	return again ? WORDS_TAKEN : WORDS_DONE;
}

static enum words_end begun(const struct seata_msg *answer, struct msg *reply)
{
	enum words_end end;

	reply->xid = answer->xid;
	reply->status = GTX_BEGIN;
	if (answer->ok)
		return WORDS_DONE;
	end = failed(answer, reply);
	return end == WORDS_DONE ? fail(reply, E_IO) : end; /* nothing began */
}

static enum words_end locked(const struct seata_msg *answer, struct msg *reply)
{
	reply->branch = answer->branch;
	if (answer->ok && (answer->yes || answer->type == SEATA_REGISTER_DONE))
		return WORDS_DONE;
	if (answer->ok || answer->code == SEATA_CODE_LOCK_CONFLICT)
		return taken(reply, true);
	if (answer->code == SEATA_CODE_LOCK_CONFLICT_FAIL_FAST)
		return taken(reply, false);
	return failed(answer, reply);
}

/* The status counts, also beside an error: it says where the transaction is. */
static enum words_end ended(const struct seata_msg *answer, struct msg *reply)
{
	if (answer->status == GTX_FINISHED)
		return WORDS_GONE;
	if (answer->status <= GTX_BEGIN)
		return WORDS_AGAIN;
	reply->status = answer->status;
	return WORDS_DONE;
}

static enum words_end stands(const struct seata_msg *answer, struct msg *reply)
{
	if (answer->status == GTX_UNKNOWN)
		return WORDS_AGAIN;
	reply->status = answer->status;
	return WORDS_DONE;
}

/* A status in place of a report's answer. */
static enum words_end still_counts(const struct seata_msg *answer,
				   struct msg *reply)
{
	switch (answer->status) {
	case GTX_UNKNOWN:
		return WORDS_AGAIN;
	case GTX_BEGIN:
	case GTX_COMMITTING:
	case GTX_COMMIT_RETRYING:
	case GTX_ASYNC_COMMITTING:
	case GTX_COMMITTED:
		return WORDS_DONE;
	case GTX_FINISHED:
		return WORDS_GONE;
	default:
		reply->text = BYTES("the transaction is rolled back");
		return fail(reply, E_STATE);
	}
}

enum words_end seata_decode_reply(enum msg_type type,
				  const struct seata_msg *answer,
				  struct msg *reply)
{
	*reply = (struct msg){ .type = MSG_REPLY };
	switch (type) {
	case MSG_BEGIN:
		return begun(answer, reply);
	case MSG_REGISTER:
	case MSG_LOCK_CHECK:
		return locked(answer, reply);
	case MSG_COMMIT:
	case MSG_ROLLBACK:
		return ended(answer, reply);
	case MSG_STATUS:
		return stands(answer, reply);
	default:
		break;
	}
	if (answer->type == SEATA_STATUS_DONE)
		return still_counts(answer, reply);
	return answer->ok ? WORDS_DONE : failed(answer, reply);
}

/* ---- commands ---- */

int words_command(const struct seata_msg *m, struct msg *out)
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

/* After a while the server takes a branch that its database does not know for
 * finished; ours says so also of one that is held by a session that lives. */
static uint64_t told_status(uint64_t status)
{
	if (status == BRANCH_COMMIT_NOTA)
		return BRANCH_COMMIT_RETRYABLE;
	if (status == BRANCH_ROLLBACK_NOTA)
		return BRANCH_ROLLBACK_RETRYABLE;
	return status;
}

void words_command_done(const struct msg *done, uint64_t asked,
			struct seata_msg *out)
{
	*out = (struct seata_msg){ .type = seata_answer_type(asked),
				   .ok = 1,
				   .xid = done->xid,
				   .branch = done->branch,
				   .status = told_status(done->status) };
}
