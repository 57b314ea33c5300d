#include "rm-agent/msg/consumer.h"

#include "base/json.h"
#include "base/log.h"
#include "rm-agent/barrier/barrier_claim.h"
#include "rm-agent/msg/target.h"

/* What a consumer's callback may ask and do. */

static const char *make_key(const struct agent_command *c)
{
	const char *text = NULL;
	struct buf b;

	buf_init(&b, &mem_heap);
	buf_printf(&b, "%s/%llu/action", c->xid, (unsigned long long)c->branch);
	if (buf_error(&b) == OK)
		text = arena_text(c->arena, buf_bytes(&b));
	buf_fini(&b);
	return text;
}

/* Of the document that was registered with it. NULL: no memory. */
static const char *headers_of(const struct agent_command *c)
{
	struct bytes key, value;
	struct json_walk w;

	if (!json_valid(c->participant))
		return "{}";
	json_walk_init(&w, c->participant);
	while (json_walk(&w, &key, &value))
		if (bytes_equal(key, BYTES("\"headers\"")))
			return arena_text(c->arena, value);
	return "{}";
}

struct treaty_delivery *delivery_new(const struct consumer *consumer,
				     const struct agent_command *c)
{
	struct treaty_delivery *d = arena_alloc(c->arena, sizeof *d);
	const char *table = consumer->barrier_table;

	if (!d)
		return NULL;
	d->command = c;
	/* Another program's may have none. The bytes have a NUL behind them. */
	d->malformed = !payload_read(&d->payload, c->application_data.len
							  ? c->application_data
							  : BYTES("{}"));
	d->key = make_key(c);
	d->headers = headers_of(c);
	if (table)
		d->barrier_table = arena_text(c->arena, bytes_of(table));
	agent_branch_print(d->branch_text, c->branch);
	return d->key && d->headers && (!table || d->barrier_table) ? d : NULL;
}

/* ---- asking ---- */

const char *treaty_delivery_xid(const struct treaty_delivery *d)
{
	return d->command->xid;
}

uint64_t treaty_delivery_id(const struct treaty_delivery *d)
{
	return d->command->branch;
}

const char *treaty_delivery_key(const struct treaty_delivery *d)
{
	return d->key;
}

const char *treaty_delivery_consumer(const struct treaty_delivery *d)
{
	return d->command->resource + sizeof CONSUMER_PREFIX - 1;
}

const char *treaty_delivery_payload(const struct treaty_delivery *d)
{
	return (const char *)d->payload.body.data;
}

const void *treaty_delivery_bytes(const struct treaty_delivery *d, size_t *n)
{
	*n = d->payload.body.len;
	return d->payload.body.data;
}

const char *treaty_delivery_content_type(const struct treaty_delivery *d)
{
	return (const char *)d->payload.content_type.data;
}

bool treaty_delivery_is_tombstone(const struct treaty_delivery *d)
{
	return d->payload.content_type.len == 0;
}

bool treaty_delivery_is_stale(const struct treaty_delivery *d)
{
	return agent_command_is_stale(d->command);
}

const char *treaty_delivery_message_key(const struct treaty_delivery *d)
{
	return d->command->message_key;
}

const char *treaty_delivery_headers(const struct treaty_delivery *d)
{
	return d->headers;
}

uint64_t treaty_delivery_attempt(const struct treaty_delivery *d)
{
	return d->command->attempt;
}

void treaty_delivery_error(struct treaty_delivery *d, const char *text)
{
	size_t len = strlen(text);

	if (len >= sizeof d->error) {
		len = sizeof d->error - 1;
		/* not in the middle of a character */
		while (len > 0 && ((unsigned char)text[len] & 0xc0) == 0x80)
			len--;
	}
	memmove(d->error, text, len);
	d->error[len] = '\0';
}

/* ---- answering ---- */

static enum branch_status status_of(enum treaty_msg_answer answer)
{
	switch (answer) {
	case TREATY_MSG_DONE:
		return BRANCH_COMMITTED;
	case TREATY_MSG_REFUSED:
		return BRANCH_COMMIT_UNRETRYABLE;
	default:
		return BRANCH_COMMIT_RETRYABLE;
	}
}

static void put_error(const struct treaty_delivery *d,
		      enum treaty_msg_answer answer, struct buf *error)
{
	if (answer == TREATY_MSG_DONE || answer == TREATY_MSG_IN_PROGRESS)
		return;
	buf_printf(error, "%s: %s", d->command->resource,
		   d->error[0] ? d->error : "it gave no reason");
	if (answer == TREATY_MSG_REFUSED)
		buf_put_text(error, " (refused for good)");
	else if (answer == TREATY_MSG_LATER)
		buf_put_text(
			error,
			" (it answered TREATY_MSG_LATER without treaty_delivery_later())");
	else if (answer != TREATY_MSG_RETRY)
		buf_printf(error, " (it answered %d, which means nothing)",
			   (int)answer);
	LOG_WARN("a message is not taken", LOG_S("xid", d->command->xid),
		 LOG_U("branch", d->command->branch),
		 LOG_U("attempt", d->command->attempt),
		 LOG_B("error", buf_bytes(error)));
}

void delivery_result(const struct treaty_delivery *d,
		     enum treaty_msg_answer answer, struct agent_result *result)
{
	result->status = status_of(answer);
	result->in_progress = answer == TREATY_MSG_IN_PROGRESS;
	put_error(d, answer, result->error);
}

int treaty_delivery_later(struct treaty_delivery *d)
{
	int rc = agent_answer_later(d->command);

	d->later = d->later || rc == OK;
	return rc;
}

int treaty_delivery_answer(struct treaty_delivery *d,
			   enum treaty_msg_answer answer)
{
	struct buf error, nothing;
	struct agent_result result = { .error = &error,
				       .detail = &nothing,
				       .error_name = &nothing };
	int rc;

	if (answer < TREATY_MSG_RETRY || answer > TREATY_MSG_IN_PROGRESS)
		return agent_fail(
			E_INVALID,
			"delivery %s: %d is not an answer that can be given later",
			d->key, (int)answer);
	buf_init(&error, &mem_heap);
	buf_init(&nothing, &mem_heap);
	delivery_result(d, answer, &result);
	rc = agent_answer(d->command, &result);
	buf_fini(&error);
	return rc;
}

/* ---- the barrier ---- */

static struct treaty_barrier barrier_of(const struct treaty_delivery *d,
					unsigned number)
{
	return (struct treaty_barrier){ .trans_type = "msg",
					.gid = d->command->xid,
					.branch_id = d->branch_text,
					.op = "action",
					.number = number,
					.table = d->barrier_table };
}

static int noted(struct treaty_delivery *d, int rc)
{
	if (rc != OK)
		treaty_delivery_error(d, treaty_last_error());
	return rc;
}

int treaty_delivery_barrier_pg(struct treaty_delivery *d, struct pg_conn *conn,
			       unsigned number,
			       enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = barrier_of(d, number);

	return noted(d, barrier_claim_pg(conn, &b, false, verdict));
}

int treaty_delivery_barrier_mysql(struct treaty_delivery *d,
				  struct st_mysql *conn, unsigned number,
				  enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = barrier_of(d, number);

	return noted(d, barrier_claim_mysql(conn, &b, false, verdict));
}

int treaty_delivery_barrier_sqlite(struct treaty_delivery *d,
				   struct sqlite3 *conn, unsigned number,
				   enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = barrier_of(d, number);

	return noted(d, treaty_barrier_call_sqlite(conn, &b, verdict));
}
