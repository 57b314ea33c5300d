#include "proxy/my/connection.h"

/*
 * Sends the client's statement to the server and waits for the reply. It goes as
 * the client's own bytes where possible. Otherwise it is encoded anew: with a text
 * of the engine, or with what the server has missed of earlier executions.
 */

/* Below any server's max_allowed_packet in practice. */
#define LONG_DATA_PIECE ((size_t)512 * 1024)

void myproxy_read_parameters(struct myproxy *c, struct bytes message,
			     struct myproxy_request *request)
{
	request->malformed =
		request->command == MYWIRE_STMT_BULK_EXECUTE
			? !mywire_read_bulk(message, request->statement,
					    &request->bulk)
			: mywire_read_execute(c->capabilities, message,
					      request->statement, &c->arena,
					      &request->execute) != OK;
}

int myproxy_prepare(struct myproxy *c, struct bytes text, struct buf *error,
		    struct mywire_statement **out)
{
	struct mywire_statement *st =
		mywire_statement_new(&mem_heap, BYTES(""), "");
	enum mywire_part part = MYWIRE_PART_OTHER;
	struct bytes message = { 0 };
	struct mywire_reply reply;
	int rc = st ? OK : E_NOMEM;

	buf_clear(&c->scratch);
	buf_put_u8(&c->scratch, MYWIRE_STMT_PREPARE);
	buf_put(&c->scratch, text);
	myproxy_send_own(c);
	mywire_reply_init(&reply, c->capabilities, MYWIRE_STMT_PREPARE, false);
	while (rc == OK && reply.state != MYWIRE_REPLY_DONE) {
		rc = myproxy_read_part(c, &reply, &message, &part);
		if (rc == OK && part == MYWIRE_PART_COLUMN)
			buf_put_bytes(&st->columns, message);
	}
	*out = NULL;
	if (rc == OK && part == MYWIRE_PART_ERROR) {
		buf_clear(error);
		buf_put(error, message);
	} else if (rc == OK) {
		rc = mywire_statement_prepared(st, reply.statement_id,
					       reply.n_params, reply.n_columns);
		*out = rc == OK ? st : NULL;
	}
	if (!*out)
		mywire_statement_free(st);
	return myproxy_check(c, rc);
}

static void send_long_data(struct myproxy *c, uint32_t id,
			   const struct mywire_execute *execute)
{
	for (size_t i = 0; i < execute->n_values; i++) {
		struct reader data = reader_of(execute->values[i].data);

		while (execute->values[i].is_long) {
			size_t n = reader_left(&data);

			n = n < LONG_DATA_PIECE ? n : LONG_DATA_PIECE;
			buf_clear(&c->scratch);
			buf_put_u8(&c->scratch, MYWIRE_STMT_LONG_DATA);
			mywire_put_int(&c->scratch, id, 4);
			mywire_put_int(&c->scratch, i, 2);
			buf_put(&c->scratch, read_raw(&data, n));
			myproxy_send_own(c);
			if (reader_left(&data) == 0)
				break;
		}
	}
}

static void send_query(struct myproxy *c, const struct myproxy_request *request,
		       struct bytes text)
{
	struct bytes message = buf_bytes(&c->request);

	if (text.len == 0) {
		myproxy_to_server(c, message);
		return;
	}
	message.len -= request->sql.len; /* leaves the query attributes */
	buf_clear(&c->scratch);
	buf_put(&c->scratch, message);
	buf_put(&c->scratch, text);
	myproxy_send_own(c);
}

/* MariaDB's bulk execution, with the types that the server has missed. */
static void send_bulk_with_types(struct myproxy *c,
				 const struct myproxy_request *request)
{
	struct reader rows = request->bulk.rows;

	buf_clear(&c->scratch);
	mywire_put_bulk_head(&c->scratch, request->statement);
	buf_put(&c->scratch, read_raw(&rows, reader_left(&rows)));
	myproxy_send_own(c);
}

static void send_execute(struct myproxy *c,
			 const struct myproxy_request *request,
			 struct myproxy_sent *out)
{
	struct mywire_statement *own = request->statement;
	struct mywire_statement *st = out->substitute ? out->substitute : own;
	struct mywire_execute execute = request->execute;
	const bool as_it_is = st == own && !request->encode &&
			      (request->malformed || !own->server_lacks_types ||
			       execute.has_types || request->bulk.has_types);

	out->delivery.statement = st;
	out->delivery.resend_columns = st != own || own->client_lacks_columns;
	/* The client would fetch from its own statement. A server need not open a
	 * cursor, and drivers then read the rows at once. */
	if (st != own)
		execute.flags &= (uint8_t)~MYWIRE_EXECUTE_CURSOR;
	out->reply.cursor = execute.flags & MYWIRE_EXECUTE_CURSOR;
	if (as_it_is) {
		myproxy_to_server(c, buf_bytes(&c->request));
	} else if (request->command == MYWIRE_STMT_BULK_EXECUTE &&
		   !request->encode) {
		send_bulk_with_types(c, request);
	} else {
		if (!st->server_has_long_data)
			send_long_data(c, st->id, &execute);
		buf_clear(&c->scratch);
		mywire_put_execute(&c->scratch, c->capabilities, st->id,
				   &execute);
		myproxy_send_own(c);
	}
	st->server_has_long_data = false;
	st->server_lacks_types = false;
}

/* Arranges for SHOW WARNINGS and the like to report the application's last statement. */
static void redirect_diagnostics(struct myproxy *c,
				 const struct myproxy_request *request,
				 struct bytes text, struct myproxy_sent *out)
{
	const struct sql_options options = myproxy_sql_options(c);

	out->text = request->text;
	if (text.len)
		mywire_read_text(&out->text, &mem_heap, &options, false, text);
	out->delivery.restore_names = c->previous.renamed;
	if (c->previous.copied &&
	    (out->text.kind == MYWIRE_TEXT_SHOW_CONDITIONS ||
	     out->text.kind == MYWIRE_TEXT_SHOW_COUNT)) {
		mywire_diagnostics_show(&c->diagnostics, &out->text,
					request->statement != NULL, &out->rows);
		out->delivery.rows = &out->rows;
	}
}

int myproxy_send_request(struct myproxy *c,
			 const struct myproxy_request *request,
			 struct bytes text, struct myproxy_sent *out)
{
	*out = (struct myproxy_sent){ 0 };
	buf_init(&out->rows, &c->arena.as_mem);
	mywire_reply_init(&out->reply, c->capabilities, request->command,
			  false);
	redirect_diagnostics(c, request, text, out);
	if (!request->statement) {
		send_query(c, request, text);
		return c->broken;
	}
	/* The engine's executions open no cursor. MySQL 9 answers such a one with a
	 * malformed result if the statement has had a cursor before. */
	if (!text.len && request->encode && request->statement->n_columns > 0 &&
	    request->statement->asked_for_cursor)
		text = request->sql;
	if (text.len) {
		if (myproxy_prepare(c, text, &c->last, &out->substitute) != OK)
			return c->broken;
		out->failed = !out->substitute;
	}
	if (out->substitute &&
	    out->substitute->n_params != request->statement->n_params)
		(void)myproxy_protocol_error(
			c, "a rewritten statement has other parameters");
	if (!out->failed)
		send_execute(c, request, out);
	if (c->broken != OK)
		mywire_statement_free(out->substitute);
	return c->broken;
}

int myproxy_receive_request(struct myproxy *c,
			    const struct myproxy_request *request,
			    struct myproxy_sent *sent)
{
	int rc = sent->failed
			 ? c->broken
			 : myproxy_deliver(c, &sent->reply, &sent->delivery);

	if (sent->substitute) {
		request->statement->client_lacks_columns |=
			c->capabilities & MYWIRE_CACHE_METADATA &&
			sent->substitute->n_columns > 0;
		myproxy_send_own_statement_command(c, MYWIRE_STMT_CLOSE,
						   sent->substitute->id);
		mywire_statement_free(sent->substitute);
	}
	return rc;
}
