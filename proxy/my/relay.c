#include "proxy/my/connection.h"

/*
 * Copies the server's replies to the client. Rows are streamed, in bounded memory
 * whatever their size. Packets are numbered for the client, which changes nothing
 * unless the proxy has added or changed commands.
 */

/* Commands are forwarded ahead of their replies until so much is unsent. */
#define AHEAD_BYTES_MAX ((size_t)64 * 1024)

static void emit_message(struct myproxy *c, const struct myproxy_delivery *d,
			 struct bytes message)
{
	if (!d->held) {
		myproxy_to_client(c, message);
		return;
	}
	if (d->held_max > 0 && d->held->len > d->held_max)
		return;
	mywire_put_message(d->held, &c->client_seq, message);
	(void)myproxy_check(c, buf_error(d->held));
}

static void emit_list(struct myproxy *c, const struct myproxy_delivery *d,
		      const struct buf *messages)
{
	struct reader r = reader_of(buf_bytes(messages));

	(void)myproxy_check(c, buf_error(messages));
	while (c->broken == OK && reader_left(&r) > 0)
		emit_message(c, d, read_bytes(&r));
}

/* ---- rows and files ---- */

/* One row that is not buffered whole, or is not numbered as the client expects. */
static int stream_row(struct myproxy *c, bool watch_client)
{
	struct stream *server = &c->s->server;
	struct buf *out = &c->s->client.out;
	size_t length;

	do {
		if (myproxy_await_server(c, MYWIRE_HEADER, watch_client) != OK)
			return c->broken;
		length = mywire_length(stream_peek(server).data);
		stream_skip(server, MYWIRE_HEADER);
		mywire_put_header(out, &c->client_seq, length);
		for (size_t left = length; left > 0;) {
			struct bytes piece;

			if (myproxy_await_server(c, 1, watch_client) != OK)
				return c->broken;
			piece = stream_peek(server);
			piece.len = piece.len < left ? piece.len : left;
			buf_put(out, piece);
			stream_skip(server, piece.len);
			left -= piece.len;
		}
	} while (length == MYWIRE_PAYLOAD_MAX);
	return OK;
}

/* Returns when the next message is no row. */
static int stream_rows(struct myproxy *c, struct mywire_reply *reply,
		       bool watch_client)
{
	struct stream *server = &c->s->server;
	int rc;

	while ((rc = myproxy_await_server(c, MYWIRE_HEADER + 1,
					  watch_client)) == OK) {
		struct bytes in = stream_peek(server);

		if (!mywire_reply_is_row(reply, mywire_length(in.data),
					 in.data[MYWIRE_HEADER]))
			break;
		in.len = mywire_reply_take_rows(reply, in, &c->client_seq);
		buf_put(&c->s->client.out, in);
		stream_skip(server, in.len);
		if (in.len == 0) {
			c->mid_row = stream_row(c, watch_client) != OK;
			reply->n_rows++;
		}
		(void)myproxy_check(c, buf_error(&c->s->client.out));
	}
	return rc;
}

/* LOAD DATA LOCAL: the client sends packets up to an empty message. */
static int relay_local_file(struct myproxy *c)
{
	struct stream *client = &c->s->client, *server = &c->s->server;
	size_t length = 0, previous;
	int rc;

	do {
		rc = stream_need(client, MYWIRE_HEADER);
		if (rc != OK)
			break;
		REQUIRE(client->in);
		if (stream_peek(client).data[3] != c->client_seq++)
			return myproxy_protocol_error(
				c, "the client's packets are out of order");
		previous = length;
		length = mywire_length(stream_peek(client).data);
		stream_skip(client, MYWIRE_HEADER);
		mywire_put_header(&server->out, &c->server_seq, length);
		rc = stream_move(client, server, length);
		if (rc == OK && stream_unsent(server) > AHEAD_BYTES_MAX)
			rc = stream_flush(server);
	} while (rc == OK && (length > 0 || previous == MYWIRE_PAYLOAD_MAX));
	return myproxy_check(c, rc);
}

/* ---- column definitions ---- */

static void emit_column(struct myproxy *c, const struct myproxy_delivery *d,
			struct bytes column)
{
	if (d->restore_names) {
		struct reader r = reader_of(column);
		struct buf name;

		buf_clear(&c->scratch);
		for (int i = 0; i < 4;
		     i++) /* catalog, schema, two table names */
			mywire_put_string(&c->scratch, mywire_read_string(&r));
		buf_init(&name, &c->arena.as_mem);
		buf_put(&name, mywire_read_string(&r));
		name.len = previous_restore_name((char *)name.data, name.len);
		mywire_put_string(&c->scratch, buf_bytes(&name));
		buf_put(&c->scratch, read_raw(&r, reader_left(&r)));
		(void)myproxy_check(c, buf_error(&name));
		(void)myproxy_check(c, buf_error(&c->scratch));
		column = buf_bytes(&c->scratch);
	}
	emit_message(c, d, column);
}

/* MariaDB skips the definitions if it has sent the same ones for that statement
 * before. Returns whether the proxy has sent them in its place. */
static bool resend_columns(struct myproxy *c, const struct mywire_reply *reply,
			   const struct myproxy_delivery *d)
{
	struct reader columns = reader_of(buf_bytes(&d->statement->columns));

	if (!d->resend_columns || reply->has_definitions)
		return false;
	(void)myproxy_check(c, buf_error(&d->statement->columns));
	buf_clear(&c->scratch);
	mywire_put_lenenc(&c->scratch, reply->n_columns);
	buf_put_u8(&c->scratch, 1);
	emit_message(c, d, buf_bytes(&c->scratch));
	while (c->broken == OK && reader_left(&columns) > 0)
		emit_column(c, d, read_bytes(&columns));
	return true;
}

/* ---- one reply ---- */

static int deliver_part(struct myproxy *c, const struct mywire_reply *reply,
			const struct myproxy_delivery *d, enum mywire_part part,
			struct bytes message)
{
	struct mywire_statement *cache =
		c->capabilities & MYWIRE_CACHE_METADATA ? d->statement : NULL;

	if (part == MYWIRE_PART_RESULT_SET && cache) {
		cache->client_lacks_columns = false;
		if (reply->has_definitions)
			buf_clear(&cache->columns);
		if (resend_columns(c, reply, d))
			return c->broken;
	}
	if (part == MYWIRE_PART_COLUMN && cache)
		buf_put_bytes(&cache->columns, message);
	if (part == MYWIRE_PART_ROW && d->rows)
		return OK;
	if (part == MYWIRE_PART_OK && reply->ok.first == MYWIRE_EOF && d->rows)
		emit_list(c, d, d->rows);
	if (part == MYWIRE_PART_LOCAL_FILE && d->held)
		return myproxy_protocol_error(
			c,
			"the server asked for a file in a protected statement");
	if (reply->state == MYWIRE_REPLY_DONE && part != MYWIRE_PART_COLUMN)
		buf_put(&c->last, message);
	else if (part == MYWIRE_PART_COLUMN)
		emit_column(c, d, message);
	else
		emit_message(c, d, message);
	return part == MYWIRE_PART_LOCAL_FILE ? relay_local_file(c) : c->broken;
}

int myproxy_deliver(struct myproxy *c, struct mywire_reply *reply,
		    const struct myproxy_delivery *d)
{
	int rc = c->broken;

	buf_clear(&c->last);
	while (rc == OK && reply->state != MYWIRE_REPLY_DONE) {
		enum mywire_part part;
		struct bytes message;

		if (!d->held && !d->rows && reply->state == MYWIRE_REPLY_ROWS)
			rc = stream_rows(c, reply, d->watch_client);
		else if (!d->held)
			rc = myproxy_await_server(c, 1, d->watch_client);
		if (rc == OK)
			rc = myproxy_read_part(c, reply, &message, &part);
		if (rc == OK)
			rc = deliver_part(c, reply, d, part, message);
	}
	return rc;
}

int myproxy_discard(struct myproxy *c, uint8_t command)
{
	struct mywire_reply reply;
	enum mywire_part part;
	struct bytes message;
	int rc = OK;

	mywire_reply_init(&reply, c->capabilities, command, false);
	while (rc == OK && reply.state != MYWIRE_REPLY_DONE)
		rc = myproxy_read_part(c, &reply, &message, &part);
	return rc;
}

/* ---- commands that pass ---- */

int myproxy_forward(struct myproxy *c, struct mywire_statement *preparing)
{
	struct reader r = reader_of(buf_bytes(&c->request));
	struct myproxy_pending *p = &c->pending[c->n_pending];
	struct mywire_reply reply;

	*p = (struct myproxy_pending){ .command = read_u8(&r),
				       .seq = c->client_seq,
				       .preparing = preparing };
	p->statement_id = (uint32_t)mywire_read_int(&r, 4);
	p->cursor = p->command == MYWIRE_STMT_EXECUTE &&
		    read_u8(&r) & MYWIRE_EXECUTE_CURSOR;
	myproxy_to_server(c, buf_bytes(&c->request));
	mywire_reply_init(&reply, c->capabilities, p->command, p->cursor);
	c->n_pending += reply.state != MYWIRE_REPLY_DONE;
	if (c->n_pending == MYPROXY_PENDING_MAX ||
	    stream_unsent(&c->s->server) > AHEAD_BYTES_MAX)
		return myproxy_await_replies(c);
	return c->broken;
}

static int register_prepared(struct myproxy *c, struct myproxy_pending *p,
			     const struct mywire_reply *reply)
{
	struct mywire_statement *st = p->preparing;
	int rc;

	c->statements.last_id = 0;
	if (myproxy_last_is_error(c))
		return OK;
	rc = mywire_statement_prepared(st, reply->statement_id, reply->n_params,
				       reply->n_columns);
	if (rc != OK)
		return myproxy_check(c, rc);
	p->preparing = NULL;
	mywire_statements_add(&c->statements, st);
	return OK;
}

/* The statement of a forwarded execution; NULL if there is none. */
static struct mywire_statement *find_executed(struct myproxy *c,
					      const struct myproxy_pending *p)
{
	struct myproxy_request early = { .command = p->command };

	if (p->statement_id != MYWIRE_LAST_PREPARED)
		return mywire_statements_find(&c->statements, p->statement_id);
	early.statement =
		mywire_statements_find(&c->statements, c->statements.last_id);
	if (early.statement && c->early_execute.len > 0)
		myproxy_read_parameters(c, buf_bytes(&c->early_execute),
					&early);
	buf_fini(&c->early_execute);
	return early.statement;
}

static int relay_pending_reply(struct myproxy *c, struct myproxy_pending *p)
{
	const bool executes = p->command == MYWIRE_STMT_EXECUTE ||
			      p->command == MYWIRE_STMT_BULK_EXECUTE;
	const struct myproxy_delivery d = {
		.watch_client = true,
		.statement = executes ? find_executed(c, p) : p->preparing,
	};
	struct mywire_reply reply;
	int rc;

	c->client_seq = p->seq;
	mywire_reply_init(&reply, c->capabilities, p->command, p->cursor);
	rc = myproxy_deliver(c, &reply, &d);
	if (rc != OK)
		return rc;
	if (p->command == MYWIRE_PING)
		myproxy_show_failure(c);
	if (p->command == MYWIRE_PING && c->toggle.is_held &&
	    !myproxy_last_is_error(c))
		myproxy_update_ok(c, 0, false); /* it must show autocommit */
	myproxy_finish(c);
	if (executes || p->command == MYWIRE_QUERY ||
	    p->command == MYWIRE_PING || p->command == MYWIRE_INIT_DB ||
	    p->command == MYWIRE_STMT_RESET)
		myproxy_note_passed(c);
	/* The error of a failed PREPARE replaces the copied conditions. */
	if (p->preparing && myproxy_last_is_error(c)) {
		c->previous.copied = false;
		previous_note(&c->previous, NULL, BYTES(""),
			      &(struct previous_reply){ .failed = true });
	}
	return p->preparing ? register_prepared(c, p, &reply) : c->broken;
}

int myproxy_await_replies(struct myproxy *c)
{
	const uint8_t seq = c->client_seq; /* for the present command's reply */

	if (c->n_pending == 0)
		return c->broken;
	for (size_t i = 0; i < c->n_pending; i++) {
		if (c->broken == OK)
			(void)relay_pending_reply(c, &c->pending[i]);
		mywire_statement_free(c->pending[i].preparing);
	}
	c->n_pending = 0;
	c->client_seq = seq;
	myproxy_note_idle(c);
	return c->broken;
}
