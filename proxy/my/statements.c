#include "proxy/my/connection.h"
#include "proxy/refusals.h"

#include <stdio.h>
#include <treaty/mysql.h>

/*
 * Serves the commands that carry SQL or name a prepared statement. A statement is
 * answered by the proxy (SET treaty_xid), forwarded, or run by the AT engine.
 */

#define ER_UNKNOWN_STMT_HANDLER            1243
#define ER_MAX_PREPARED_STMT_COUNT_REACHED 1461
#define ER_MALFORMED_PACKET                1835

/* Ids of the proxy's own statements. MariaDB's have 31 bits, and MySQL counts from
 * 1 in each session. */
#define LOCAL_ID_FIRST 0xf0000000u
#define LOCAL_ID_COUNT 0x0ff00000u
#define STATEMENTS_MAX 16382 /* the default of max_prepared_stmt_count */

static bool gate_judges(struct myproxy *c)
{
	return at_gate_judges(c->s->gate, session_scope(c->s));
}

static bool gate_judges_text(struct myproxy *c, struct bytes sql)
{
	return at_gate_judges_text(c->s->gate, session_scope(c->s), sql);
}

/* ---- SET treaty_xid ---- */

/* In a prepared statement the value may be a parameter: then *n_params is 1. */
static enum xid_command_kind parse_xid_command(struct myproxy *c,
					       struct bytes sql, bool prepared,
					       struct xid_command *out,
					       size_t *n_params)
{
	const struct sql_options options = myproxy_sql_options(c);
	struct xid_command with_literal;
	struct buf text;

	*n_params = 0;
	if (xid_command_parse(out, &mem_heap, DIALECT_MYSQL, &options, sql) !=
		    XID_COMMAND_BAD ||
	    !prepared)
		return out->kind;
	while (sql.len > 0 && strchr(" \t\r\n;", sql.data[sql.len - 1]))
		sql.len--;
	if (sql.len == 0 || sql.data[sql.len - 1] != '?')
		return out->kind;
	buf_init(&text, &c->arena.as_mem);
	buf_put(&text, (struct bytes){ sql.data, sql.len - 1 });
	buf_put_text(&text, " ''");
	if (xid_command_parse(&with_literal, &mem_heap, DIALECT_MYSQL, &options,
			      buf_bytes(&text)) == XID_COMMAND_SET &&
	    with_literal.len == 0) {
		*out = with_literal;
		*n_params = 1;
	}
	return out->kind;
}

static int set_xid(struct myproxy *c, const struct xid_command *command)
{
	struct buf why;

	if (myproxy_await_replies(c) != OK)
		return c->broken;
	/* A failed write may have left no transaction open. */
	if (c->status_unsure && command->len > 0 &&
	    at_gate_check_xid(c->s->gate, "any") != OK &&
	    myproxy_confirm_status(c) != OK)
		return c->broken;
	buf_init(&why, &c->arena.as_mem);
	if (session_set_xid(c->s, command, &why) == OK) {
		myproxy_ok(c);
	} else {
		refusals_note(c->s, XID_SQLSTATE, buf_text(&why), BYTES(""),
			      NULL);
		myproxy_error(c, TREATY_MYSQL_ERRNO, XID_SQLSTATE, "%s",
			      buf_text(&why));
	}
	myproxy_finish(c);
	return c->broken;
}

static int prepare_locally(struct myproxy *c, struct mywire_statement *st,
			   size_t n_params)
{
	const struct mywire_ok eof = { .first = MYWIRE_EOF,
				       .short_eof = true,
				       .status = myproxy_status(c) };
	uint32_t id;

	do
		id = LOCAL_ID_FIRST + c->n_local_statements++ % LOCAL_ID_COUNT;
	while (mywire_statements_find(&c->statements, id));
	if (myproxy_check(c, mywire_statement_prepared(st, id, n_params, 0))) {
		mywire_statement_free(st);
		return c->broken;
	}
	st->is_local = true;
	mywire_statements_add(&c->statements, st);
	buf_clear(&c->last);
	buf_put_u8(&c->last, MYWIRE_OK);
	mywire_put_int(&c->last, id, 4);
	mywire_put_int(&c->last, 0, 2); /* columns */
	mywire_put_int(&c->last, n_params, 2);
	mywire_put_int(&c->last, 0, 3); /* filler, warnings */
	if (c->capabilities & MYWIRE_OPTIONAL_METADATA)
		buf_put_u8(&c->last, 1);
	myproxy_finish(c);
	if (n_params == 0)
		return c->broken;
	buf_clear(&c->last);
	mywire_put_parameter_column(&c->last, c->capabilities);
	myproxy_finish(c);
	buf_clear(&c->last);
	if (!(c->capabilities & MYWIRE_DEPRECATE_EOF))
		mywire_put_ok(&c->last, &eof);
	myproxy_finish(c);
	return c->broken;
}

static int execute_locally(struct myproxy *c,
			   const struct myproxy_request *request)
{
	const struct mywire_value *value = request->execute.values;
	struct xid_command command;
	size_t n_params;

	if (parse_xid_command(c, request->sql, true, &command, &n_params) !=
		    XID_COMMAND_SET ||
	    n_params != request->statement->n_params || request->malformed ||
	    request->command != MYWIRE_STMT_EXECUTE ||
	    request->statement->lost_long_data ||
	    (n_params && value->is_null)) {
		command = (struct xid_command){
			.kind = XID_COMMAND_BAD,
			.error =
				"SET treaty_xid takes one string: an xid, or '' for none"
		};
	} else if (n_params && value->data.len > 0) {
		command.len = value->data.len < sizeof command.value
				      ? value->data.len
				      : sizeof command.value;
		memcpy(command.value, value->data.data, command.len);
	}
	mywire_statements_drop_long(&c->statements, request->statement);
	return set_xid(c, &command);
}

/* ---- any other statement ---- */

/* Whether the reply can be relayed later, and the next command be taken first. */
static bool may_pipeline(struct myproxy *c,
			 const struct myproxy_request *request)
{
	const struct mywire_statement *st = request->statement;

	return !gate_judges_text(c, request->sql) && !c->s->xid.once &&
	       request->text.kind != MYWIRE_TEXT_USE &&
	       request->text.kind != MYWIRE_TEXT_KILL_QUERY &&
	       !c->previous.copied &&
	       !previous_affects(&c->previous, request->sql) &&
	       !(st && (st->server_lacks_types || st->client_lacks_columns));
}

/* See previous_pin(). False: the statement is refused. */
static bool pin_request(struct myproxy *c,
			const struct myproxy_request *request, struct buf *out)
{
	const struct sql_options options = myproxy_sql_options(c);
	const struct mywire_statement *st = request->statement;
	const char *why = NULL;

	if (request->malformed ||
	    (previous_pin(&c->previous, &options, request->sql, out, &why) ==
		     OK &&
	     out->len == 0))
		return true;
	if (!why && request->command == MYWIRE_STMT_BULK_EXECUTE)
		why = "refused: a statement with an array of parameters reads the previous statement's state; pass the value as a parameter";
	if (!why && st && strcmp(st->database, c->database) != 0)
		why = PREVIOUS_ELSEWHERE;
	if (!why)
		return true;
	myproxy_unsupported(c, request->sql, why);
	return false;
}

static void pass_and_wait(struct myproxy *c,
			  const struct myproxy_request *request, bool in_xid)
{
	const struct sql_options options = myproxy_sql_options(c);
	struct previous_reply reply;
	struct myproxy_sent sent;
	struct buf pinned;

	buf_init(&pinned, &c->arena.as_mem);
	if (!pin_request(c, request, &pinned) ||
	    myproxy_send_request(c, request, buf_bytes(&pinned), &sent) != OK)
		return;
	sent.delivery.watch_client = true;
	if (myproxy_receive_request(c, request, &sent) != OK) {
		buf_clear(&c->last);
		return;
	}
	reply = (struct previous_reply){
		.failed = myproxy_last_is_error(c),
		.rows = sent.reply.ok.first == MYWIRE_EOF
				? sent.reply.n_rows
				: sent.reply.ok.affected,
		.matched = UINT64_MAX,
		.warnings = sent.reply.ok.warnings,
	};
	c->previous.copied &= !reply.failed;
	/* A cursor's rows are not counted yet. */
	previous_note(&c->previous, &options, request->sql,
		      sent.reply.cursor && !reply.failed ? NULL : &reply);
	if (!c->previous.values[PREVIOUS_ROW_COUNT].known)
		myproxy_note_passed(c);
	myproxy_show_failure(c);
	/* Even a read can be a deadlock's victim, and take the transaction along. */
	if (in_xid && c->db && myproxy_last_is_error(c))
		(void)myproxy_db_error(c, buf_bytes(&c->last));
	/* On MariaDB they outlast a COMMIT, but not the undo record before it. */
	if (!sent.delivery.rows)
		myproxy_note_conditions(
			c, in_xid && c->db && c->greeting.mariadb, false);
}

/* These write no row, and must work whatever has happened to the transaction. */
static bool bypasses_gate(const struct mywire_text *text)
{
	return text->kind == MYWIRE_TEXT_SHOW_CONDITIONS ||
	       text->kind == MYWIRE_TEXT_SHOW_COUNT ||
	       text->kind == MYWIRE_TEXT_KILL_QUERY;
}

static void route_statement(struct myproxy *c, struct myproxy_request *request)
{
	const struct at_gate_scope scope = session_scope(c->s);
	const bool in_xid = scope.xid && scope.xid[0];
	const bool is_judged = gate_judges_text(c, request->sql);
	enum at_route route = AT_ROUTE_PASS;

	buf_clear(&c->last);
	if (request->statement && is_judged &&
	    mywire_syntax_differs(request->statement->syntax, c->syntax,
				  request->sql)) {
		/* Its literals cannot be told from its names any more. */
		myproxy_unsupported(
			c, BYTES(""),
			"refused: sql_mode or the character set was changed after the statement was prepared; prepare it again");
		return;
	}
	c->previous.renamed = false;
	(void)previous_expect(&c->previous, request->sql);
	if (!bypasses_gate(&request->text)) {
		if (is_judged && myproxy_confirm_status(c) != OK)
			return;
		route = at_gate_route(c->s->gate, scope, request->sql);
	}
	if (route == AT_ROUTE_REFUSE) {
		myproxy_gate_error(c, request->sql);
		return;
	}
	session_count(c->s, in_xid ? COUNT_IN_XID : COUNT_PASSED);
	if (route == AT_ROUTE_ENGINE) {
		myproxy_run_in_engine(c, request);
	} else if (in_xid && !bypasses_gate(&request->text)) {
		at_gate_begin_read(c->s->gate);
		pass_and_wait(c, request, true);
		if (!at_gate_end_read(c->s->gate, myproxy_last_is_error(c)))
			myproxy_gate_error(c, request->sql);
	} else {
		pass_and_wait(c, request, in_xid);
	}
}

static bool ends_transaction(const struct myproxy *c,
			     const struct mywire_text *text, bool was_open)
{
	const uint16_t status = myproxy_status(c);
	/* BEGIN commits an open transaction. */
	const bool ends = text->ends || (text->begins && was_open);

	/* The text has begun another, or failed. Of several statements, the
	 * COMMIT may have run before the failure. */
	if (status & MYWIRE_IN_TRANSACTION)
		return ends && (!text->alone || !myproxy_last_is_error(c));
	/* Without autocommit the server reports a transaction only once a table is
	 * used, but the client's begins at once. */
	if (!(status & MYWIRE_AUTOCOMMIT))
		return ends || was_open;
	return text->kind != MYWIRE_TEXT_SETS_TRANSACTION;
}

/* The kind of a statement that Connector/J sends within one JDBC call, ahead of the
 * application's, or -1. From another client the same text is the application's own. */
static int prelude_kind(const struct myproxy *c,
			const struct myproxy_request *request)
{
	/* A text that ends with '=' is followed by its value. */
	static const char *const preludes[] = {
		"select @@session.transaction_read_only",
		"select @@session.tx_read_only",
		"set sql_select_limit=",  /* after setMaxRows() */
		"set net_write_timeout=", /* for a streamed result */
	};
	struct bytes text = request->sql;
	const uint8_t *sign;

	if (!c->connector_j || request->statement || text.len == 0 ||
	    memchr(text.data, ';', text.len) || myproxy_last_is_error(c))
		return -1;
	sign = memchr(text.data, '=', text.len);
	if (sign)
		text.len = (size_t)(sign - text.data) + 1;
	for (size_t i = 0; i < ARRAY_LEN(preludes); i++)
		if (mywire_is_word(text, preludes[i]))
			return (int)i;
	return -1;
}

static void note_effects(struct myproxy *c,
			 const struct myproxy_request *request, bool was_open,
			 uint64_t cancel_ticket)
{
	const struct mywire_text *text = &request->text;
	const bool failed = myproxy_last_is_error(c);
	char id[24];

	myproxy_note_use(c, text);
	/* The server has checked the privilege. Its own interrupt is lost if the
	 * victim waits for a global lock between two queries. */
	if (text->kind == MYWIRE_TEXT_KILL_QUERY && !failed) {
		(void)snprintf(id, sizeof id, "%llu",
			       (unsigned long long)text->connection_id);
		session_cancel(c->s, bytes_of(id), cancel_ticket);
	}
	if (ends_transaction(c, text, was_open)) {
		const int prelude = was_open ? -1 : prelude_kind(c, request);

		if (prelude >= 0)
			xid_state_prelude_ended(&c->s->xid, (unsigned)prelude);
		else
			xid_state_transaction_ended(&c->s->xid);
	}
	myproxy_note_idle(c);
}

static int serve_statement(struct myproxy *c, struct myproxy_request *request)
{
	const struct sql_options options = myproxy_sql_options(c);
	struct mywire_statement *st = request->statement;
	uint64_t cancel_ticket = 0;
	bool was_open;

	mywire_read_text(&request->text, &mem_heap, &options,
			 c->multi_statements && !st, request->sql);
	mywire_note_syntax(&c->syntax, &request->text, request->sql);
	if (may_pipeline(c, request)) {
		previous_note(&c->previous, &options, request->sql, NULL);
		/* The gate only takes note of it. */
		(void)at_gate_route(c->s->gate, session_scope(c->s),
				    request->sql);
		session_count(c->s, COUNT_PASSED);
		if (st)
			mywire_statements_drop_long(&c->statements, st);
		return myproxy_forward(c, NULL);
	}
	if (myproxy_await_replies(c) != OK)
		return c->broken;
	was_open = myproxy_status(c) & MYWIRE_IN_TRANSACTION;
	if (st && (request->execute.has_types || request->bulk.has_types))
		st->server_lacks_types = !request->malformed;
	if (request->text.kind == MYWIRE_TEXT_KILL_QUERY)
		cancel_ticket = at_gate_cancel_ticket();
	route_statement(c, request);
	/* The server would add unused long data to that of the next execution. */
	if (st && st->server_has_long_data) {
		myproxy_send_own_statement_command(c, MYWIRE_STMT_RESET,
						   st->id);
		if (myproxy_discard(c, MYWIRE_STMT_RESET) != OK)
			return c->broken;
	}
	if (st)
		mywire_statements_drop_long(&c->statements, st);
	if (c->broken == OK)
		note_effects(c, request, was_open, cancel_ticket);
	myproxy_finish(c);
	return c->broken;
}

/* ---- the commands ---- */

static int answer_malformed(struct myproxy *c)
{
	if (myproxy_await_replies(c) == OK) {
		myproxy_error(c, ER_MALFORMED_PACKET, "HY000",
			      "Malformed communication packet");
		myproxy_finish(c);
	}
	return c->broken;
}

int myproxy_serve_query(struct myproxy *c)
{
	struct myproxy_request request = { .command = MYWIRE_QUERY };
	struct xid_command command;
	size_t n_params;

	if (!mywire_read_query(c->capabilities, buf_bytes(&c->request),
			       &request.sql))
		return answer_malformed(c);
	if (parse_xid_command(c, request.sql, false, &command, &n_params) !=
	    XID_COMMAND_NONE)
		return set_xid(c, &command);
	return serve_statement(c, &request);
}

/* Preparing runs nothing, so the text is judged at each execution instead. */
int myproxy_serve_prepare(struct myproxy *c)
{
	const struct bytes sql = { c->request.data + 1, c->request.len - 1 };
	struct mywire_statement *st;
	struct xid_command command;
	size_t n_params;

	if (parse_xid_command(c, sql, true, &command, &n_params) !=
	    XID_COMMAND_NONE) {
		if (myproxy_await_replies(c) != OK)
			return c->broken;
		c->statements.last_id = 0;
		if (command.kind == XID_COMMAND_BAD)
			return set_xid(c, &command);
	}
	if (command.kind == XID_COMMAND_SET &&
	    c->statements.by_id.count >= STATEMENTS_MAX) {
		xid_state_set_failed(&c->s->xid);
		myproxy_error(
			c, ER_MAX_PREPARED_STMT_COUNT_REACHED, "42000",
			"treaty-proxy: the connection has %d prepared statements; close some",
			STATEMENTS_MAX);
		myproxy_finish(c);
		return c->broken;
	}
	st = mywire_statement_new(&mem_heap, sql, c->database);
	if (!st)
		return myproxy_check(c, E_NOMEM);
	st->syntax = c->syntax;
	return command.kind == XID_COMMAND_SET
		       ? prepare_locally(c, st, n_params)
		       : myproxy_forward(c, st);
}

/* The last statement that the server is still preparing, or NULL. */
static struct mywire_statement *being_prepared(struct myproxy *c)
{
	for (size_t i = c->n_pending; i > 0; i--)
		if (c->pending[i - 1].preparing)
			return c->pending[i - 1].preparing;
	return NULL;
}

/* MariaDB's drivers send PREPARE and EXECUTE in one round trip. Returns whether
 * the execution can follow without waiting for the statement's id. */
static bool forwards_early(struct myproxy *c, struct myproxy_request *request)
{
	const struct sql_options options = myproxy_sql_options(c);
	const struct mywire_statement *st = being_prepared(c);

	if (!st || c->early_execute.len > 0)
		return false;
	for (size_t i = 0; i < c->n_pending; i++)
		if (c->pending[i].statement_id == MYWIRE_LAST_PREPARED)
			return false;
	mywire_read_text(&request->text, &mem_heap, &options, false, st->sql);
	request->sql = st->sql;
	if (!may_pipeline(c, request))
		return false;
	previous_note(&c->previous, &options, st->sql, NULL);
	mywire_note_syntax(&c->syntax, &request->text, st->sql);
	(void)at_gate_route(c->s->gate, session_scope(c->s), st->sql);
	session_count(c->s, COUNT_PASSED);
	buf_put(&c->early_execute, buf_bytes(&c->request));
	(void)myproxy_check(c, buf_error(&c->early_execute));
	return true;
}

/* The id may be that of one of the engine's statements, whose text the client does
 * not choose. So it reaches the server only while there are none. */
static int serve_unknown_statement(struct myproxy *c, uint8_t command,
				   uint32_t id)
{
	if (!c->db && !gate_judges(c) && id != MYWIRE_LAST_PREPARED)
		return myproxy_forward(c, NULL);
	if (command == MYWIRE_STMT_CLOSE || command == MYWIRE_STMT_LONG_DATA ||
	    myproxy_await_replies(c) != OK)
		return c->broken;
	myproxy_error(c, ER_UNKNOWN_STMT_HANDLER, "HY000",
		      "Unknown prepared statement handler (%u)", id);
	myproxy_finish(c);
	return c->broken;
}

/* COM_STMT_SEND_LONG_DATA, _RESET, _CLOSE and _FETCH. A cursor's rows are computed
 * when it is opened, so a fetch runs nothing. */
static int serve_statement_command(struct myproxy *c, uint8_t command,
				   struct mywire_statement *st)
{
	const bool is_local = st->is_local;

	if (command == MYWIRE_STMT_LONG_DATA)
		mywire_statements_add_long(&c->statements, st,
					   buf_bytes(&c->request),
					   c->s->message_max);
	if (command == MYWIRE_STMT_RESET)
		mywire_statements_drop_long(&c->statements, st);
	if (command == MYWIRE_STMT_CLOSE)
		mywire_statements_close(&c->statements, st);
	if (!is_local)
		return myproxy_forward(c, NULL);
	if (command == MYWIRE_STMT_FETCH)
		return answer_malformed(c);
	if (command == MYWIRE_STMT_RESET && myproxy_await_replies(c) == OK) {
		myproxy_ok(c);
		myproxy_finish(c);
	}
	return c->broken;
}

int myproxy_serve_prepared(struct myproxy *c)
{
	struct reader r = reader_of(buf_bytes(&c->request));
	struct myproxy_request request = { .command = read_u8(&r) };
	const bool executes = request.command == MYWIRE_STMT_EXECUTE ||
			      request.command == MYWIRE_STMT_BULK_EXECUTE;
	const uint32_t id = (uint32_t)mywire_read_int(&r, 4);
	const bool is_last = c->greeting.mariadb && id == MYWIRE_LAST_PREPARED;
	struct mywire_statement *st;

	if (r.failed)
		return myproxy_protocol_error(
			c, "the client's command lacks a statement id");
	if (is_last && executes && forwards_early(c, &request))
		return myproxy_forward(c, NULL);
	st = is_last ? NULL : mywire_statements_find(&c->statements, id);
	if (!st && being_prepared(c) && myproxy_await_replies(c) != OK)
		return c->broken;
	if (!st)
		st = mywire_statements_find(
			&c->statements, is_last ? c->statements.last_id : id);
	if (!st)
		return serve_unknown_statement(c, request.command, id);
	/* For the server, the last one may be the engine's. */
	mywire_set_int(c->request.data + 1, st->id, 4);
	if (!executes)
		return serve_statement_command(c, request.command, st);
	request.statement = st;
	request.sql = st->sql;
	myproxy_read_parameters(c, buf_bytes(&c->request), &request);
	return st->is_local ? execute_locally(c, &request)
			    : serve_statement(c, &request);
}
