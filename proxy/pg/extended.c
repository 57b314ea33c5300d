/* Parse, Bind, Execute, Describe and Close. */

#include "base/utf8.h"
#include "proxy/pg/request.h"
#include "proxy/pg/wire/result.h"

static const char *current_xid(const struct pg_connection *c)
{
	const char *xid = xid_state_current(&c->s->xid);

	return xid ? xid : "";
}

static void forward_parse(struct pg_connection *c, struct pg_statement *s,
			  bool hidden)
{
	struct pg_sent sent = { .type = 'P',
				.hidden = hidden,
				.statement = s,
				.slot = pg_slot_get(&c->tracker.names,
						    s->parse.name) };

	s->unsent = false;
	s->parsed = true;
	if (pg_has_memory(c, sent.slot ? pg_tracker_sent(&c->tracker, sent)
				       : E_NOMEM))
		pg_put_parse(&c->s->server.out, &s->parse);
}

static void drop_held(struct pg_connection *c)
{
	pg_statement_release(c->held);
	c->held = NULL;
}

/* The server must have the statement before a request names it. */
static void send_statement_first(struct pg_connection *c,
				 struct pg_statement *s)
{
	if (s && (s == c->held || s->unsent))
		forward_parse(c, s, s != c->held);
	drop_held(c);
}

/* Defines the unnamed statement without the server. */
static void define_unnamed(struct pg_connection *c, struct pg_statement *s)
{
	struct pg_slot *slot = pg_slot_get(&c->tracker.names, BYTES(""));

	s->unsent = true;
	if (pg_has_memory(c, slot ? OK : E_NOMEM))
		pg_slot_confirm(&c->tracker.names, slot, s);
}

static void answer_empty(struct pg_connection *c, uint8_t type)
{
	c->intervened = true;
	pg_put_message(&c->s->client.out, type, BYTES(""));
}

/* ---- Parse ---- */

enum pg_step pg_handle_parse(struct pg_connection *c,
			     const struct pg_message *m)
{
	enum pg_outlook binds = PG_AHEAD_NO;
	struct xid_command command;
	struct pg_statement *s;
	struct pg_parse parse;
	bool sets_xid, answers;

	if (!pg_read_parse(m->body, &parse))
		return pg_handle_malformed(c, m);
	sets_xid = pg_parse_xid_command(c, parse.sql, &command);
	if (sets_xid && command.kind == XID_COMMAND_BAD)
		return pg_set_xid(c, m, &command);
	/* The server gets a named one, so that DEALLOCATE finds it. It only checks the
	 * name of a setting when the statement runs. */
	answers = sets_xid && parse.name.len == 0;
	if (answers && !pg_at_rest(c))
		return PG_STEP_REST;
	if (!sets_xid && pg_text_is_judged(c, parse.sql))
		binds = pg_ahead_binds(stream_peek(&c->s->client), m->size,
				       c->s->message_max, parse.name);
	if (binds == PG_AHEAD_WAIT)
		return PG_STEP_INPUT;
	s = pg_statement_new(&mem_heap, m->body, pg_reads_backslashes(c));
	if (!pg_has_memory(c, s ? OK : E_NOMEM))
		return PG_STEP_DONE;
	s->sets_xid = sets_xid;
	memcpy(s->encoding, c->client_encoding, sizeof s->encoding);
	if (binds == PG_AHEAD_YES) {
		c->held = pg_statement_hold(s);
	} else if (answers) {
		define_unnamed(c, s);
		answer_empty(c, '1');
	} else {
		forward_parse(c, s, false);
	}
	pg_statement_release(s);
	return pg_consume(c, m);
}

/* ---- Bind and Execute ---- */

/* Whether the engine would read the text in another way than the server has. */
static bool syntax_has_changed(const struct pg_connection *c,
			       const struct pg_statement *s)
{
	const struct bytes sql = s->parse.sql;

	return (s->backslashes != pg_reads_backslashes(c) &&
		memchr(sql.data, '\\', sql.len)) ||
	       (strcmp(s->encoding, c->client_encoding) != 0 &&
		!utf8_is_ascii(sql));
}

static enum pg_step refuse_changed_syntax(struct pg_connection *c,
					  const struct pg_message *m)
{
	if (pg_at_rest(c))
		drop_held(c);
	return pg_refuse_request(
		c, m, "0A000",
		"refused: the statement was prepared under another client_encoding or standard_conforming_strings; prepare it again");
}

static struct pg_portal *add_portal(struct pg_connection *c, struct bytes name,
				    struct pg_statement *s,
				    enum pg_portal_kind kind)
{
	struct pg_portal *portal =
		pg_portal_add(&c->tracker.names, name, s, c->tracker.next);

	if (!pg_has_memory(c, portal ? OK : E_NOMEM))
		return NULL;
	portal->kind = kind;
	portal->judged = kind == PG_PORTAL_ENGINE || pg_is_judged(c);
	memcpy(portal->xid, current_xid(c), strlen(current_xid(c)));
	return portal;
}

/* Runs a statement in the engine. Returns a portal with its result, or NULL if the
 * client has got an error. */
static struct pg_portal *run_in_engine(struct pg_connection *c,
				       struct pg_bound *bound)
{
	struct pg_portal *portal = NULL;
	struct buf result;

	pg_count_statement(c);
	c->in_batch |= bound->in_batch;
	if (pg_engine_execute(c, bound, &result)) {
		if (bound->statement->effect.resets)
			pg_apply_events(c, PG_RESET);
		pg_note_statement(c);
		portal = add_portal(c, bound->bind->portal, bound->statement,
				    PG_PORTAL_RESULT);
	}
	if (portal)
		portal->data = result;
	else
		buf_fini(&result);
	return portal;
}

static bool fetch_rows(struct pg_connection *c, struct pg_portal *portal,
		       uint32_t limit)
{
	c->intervened = true;
	return pg_result_fetch(&c->s->client.out, buf_bytes(&portal->data),
			       &portal->sent, limit);
}

/* Bind and Execute in one step, so that the server sees neither before the engine. */
static enum pg_step execute_at_once(struct pg_connection *c,
				    const struct pg_message *m,
				    struct pg_bound *bound,
				    const struct pg_execution *e)
{
	const bool parses = c->held != NULL;
	struct pg_portal *portal;
	enum pg_step step = PG_STEP_DONE;

	if (parses)
		define_unnamed(c, c->held);
	pg_portal_drop(&c->tracker.names,
		       pg_portal_find(&c->tracker.names, e->bind.portal));
	bound->unanswered = parses ? "12" : "2";
	portal = run_in_engine(c, bound);
	if (!portal) {
		step = pg_fail_request(c, m);
	} else {
		if (parses)
			answer_empty(c, '1');
		answer_empty(c, '2');
		if (e->describes)
			pg_result_describe(&c->s->client.out,
					   buf_bytes(&portal->data));
		(void)fetch_rows(c, portal, e->row_limit);
		stream_skip(&c->s->client, e->end);
		if (bound->repeatable && !pg_engine_repeat(c, bound)) {
			pg_note_statement(c);
			c->tracker.skipping = true;
		}
	}
	drop_held(c);
	mem_free(&mem_heap, bound->repeatable);
	return step;
}

static enum pg_step forward_bind(struct pg_connection *c,
				 const struct pg_message *m,
				 const struct pg_bind *bind,
				 struct pg_statement *s, enum at_route route)
{
	struct pg_portal *portal;

	send_statement_first(c, s);
	portal = add_portal(c, bind->portal, s,
			    route == AT_ROUTE_ENGINE ? PG_PORTAL_ENGINE
						     : PG_PORTAL_PASSES);
	if (portal && route == AT_ROUTE_ENGINE) {
		buf_put(&portal->data, m->body);
		(void)pg_has_memory(c, buf_error(&portal->data));
	}
	return pg_forward(c, m, (struct pg_sent){ 0 });
}

static enum pg_step bind_judged(struct pg_connection *c,
				const struct pg_message *m,
				const struct pg_bind *bind,
				struct pg_statement *s)
{
	const struct bytes input = stream_peek(&c->s->client);
	const size_t limit = c->s->message_max;
	struct pg_execution e;
	enum pg_outlook executes = pg_ahead_executes(input, 0, limit, &e);
	enum pg_outlook syncs = executes == PG_AHEAD_YES
					? pg_ahead_syncs(input, e.end, limit)
					: PG_AHEAD_NO;
	struct pg_bound bound = { .statement = s,
				  .bind = bind,
				  .in_batch = syncs == PG_AHEAD_NO };
	enum at_route route;

	if (executes == PG_AHEAD_WAIT || syncs == PG_AHEAD_WAIT)
		return PG_STEP_INPUT;
	if (syntax_has_changed(c, s))
		return refuse_changed_syntax(c, m);
	if (!pg_route_text(c, s->parse.sql, &s->effect, &route))
		return PG_STEP_REST;
	if (route == AT_ROUTE_REFUSE) {
		if (c->held && s->parse.name.len == 0)
			define_unnamed(c, s);
		drop_held(c);
		return pg_fail_request(c, m);
	}
	if (route == AT_ROUTE_PASS || executes == PG_AHEAD_NO ||
	    (bind->portal.len > 0 &&
	     pg_portal_find(&c->tracker.names, bind->portal)))
		return forward_bind(c, m, bind, s, route);
	if (c->held && s->parse.name.len > 0) {
		send_statement_first(c, s);
		return PG_STEP_REST;
	}
	return execute_at_once(c, m, &bound, &e);
}

static enum pg_step refuse_unknown_statement(struct pg_connection *c,
					     const struct pg_message *m,
					     struct bytes name)
{
	enum pg_step step;
	struct buf message;

	buf_init(&message, &mem_heap);
	buf_printf(
		&message,
		"prepared statement \"%.*s\" does not exist, or was made by PREPARE and must be run by EXECUTE in a global transaction",
		PG_NAME_MAX, (const char *)name.data);
	step = pg_refuse_request(c, m, "26000", buf_text(&message));
	buf_fini(&message);
	return step;
}

enum pg_step pg_handle_bind(struct pg_connection *c, const struct pg_message *m)
{
	struct pg_tracker *t = &c->tracker;
	const struct pg_statement *named;
	struct pg_statement *s = c->held;
	bool certain = true, judged;
	struct pg_bind bind;

	if (!pg_read_bind(m->body, &bind))
		return pg_handle_malformed(c, m);
	named = s ? s : pg_tracker_statement(t, bind.statement, &certain);
	judged = named ? pg_text_is_judged(c, named->parse.sql)
		       : pg_is_judged(c);
	if (judged && bytes_equal(bind.statement, BYTES(PG_SCRATCH))) {
		drop_held(c);
		return pg_refuse_request(c, m, "42939",
					 "the statement name " PG_SCRATCH
					 " is reserved; choose another");
	}
	if (!s && judged && t->names_in_doubt && bind.statement.len > 0) {
		if (!pg_at_rest(c))
			return PG_STEP_REST;
		if (t->status != 'E' && !pg_verify_names(c))
			return pg_refuse_request(
				c, m, "58000",
				"the server did not list its prepared statements; try again");
	}
	if (!s)
		s = pg_tracker_statement(t, bind.statement, &certain);
	if ((judged && !certain) || (s && s->sets_xid)) {
		if (!pg_at_rest(c))
			return PG_STEP_REST;
		if (bind.n_values > 0)
			return pg_refuse_request(
				c, m, "08P01",
				"SET treaty_xid takes no parameters");
		(void)add_portal(c, bind.portal, s, PG_PORTAL_SETS_XID);
		answer_empty(c, '2');
		return pg_consume(c, m);
	}
	if (judged)
		return s ? bind_judged(c, m, &bind, s)
			 : refuse_unknown_statement(c, m, bind.statement);
	if (s)
		(void)at_gate_route(c->s->gate, session_scope(c->s),
				    s->parse.sql);
	/* A Parse in flight fails if its name is taken. */
	if (!s || (!certain && bind.statement.len > 0 &&
		   pg_slot_find(&t->names, bind.statement)->confirmed))
		at_gate_passed_unknown(c->s->gate);
	return forward_bind(c, m, &bind, s, AT_ROUTE_PASS);
}

/* The server has bound the portal, too, but only the engine runs the statement. */
static enum pg_step execute_bound(struct pg_connection *c,
				  const struct pg_message *m,
				  struct pg_portal *portal, uint32_t row_limit)
{
	enum pg_outlook syncs = pg_ahead_syncs(stream_peek(&c->s->client),
					       m->size, c->s->message_max);
	struct pg_bind bind;
	struct pg_bound bound = { .statement = portal->statement,
				  .bind = &bind,
				  .in_batch = syncs == PG_AHEAD_NO };
	struct buf body = portal->data;
	enum at_route route;
	bool certain;

	if (syncs == PG_AHEAD_WAIT)
		return PG_STEP_INPUT;
	if (pg_at_rest(c) && syntax_has_changed(c, bound.statement))
		return refuse_changed_syntax(c, m);
	if (!pg_at_rest(c) || !pg_route_text(c, bound.statement->parse.sql,
					     &bound.statement->effect, &route))
		return PG_STEP_REST;
	if (route == AT_ROUTE_REFUSE)
		return pg_fail_request(c, m);
	if (route == AT_ROUTE_PASS) {
		portal->kind = PG_PORTAL_PASSES;
		return PG_STEP_DONE; /* the same request again */
	}
	buf_init(&portal->data, &mem_heap);
	(void)pg_statement_hold(bound.statement);
	pg_portal_drop(&c->tracker.names, portal);
	REQUIRE(pg_read_bind(buf_bytes(&body), &bind));
	/* The name may mean another statement by now. */
	if (c->tracker.names_in_doubt ||
	    pg_tracker_statement(&c->tracker, bind.statement, &certain) !=
		    bound.statement)
		bind.statement = BYTES("");
	portal = run_in_engine(c, &bound);
	if (portal)
		(void)fetch_rows(c, portal, row_limit);
	mem_free(&mem_heap, bound.repeatable);
	pg_statement_release(bound.statement);
	buf_fini(&body);
	return portal ? pg_consume(c, m) : pg_fail_request(c, m);
}

enum pg_step pg_handle_execute(struct pg_connection *c,
			       const struct pg_message *m)
{
	struct xid_command command;
	struct pg_execute execute;
	struct pg_portal *portal;

	if (!pg_read_execute(m->body, &execute))
		return pg_handle_malformed(c, m);
	portal = pg_portal_find(&c->tracker.names, execute.portal);
	if (portal && portal->kind == PG_PORTAL_SETS_XID) {
		if (!pg_parse_xid_command(c, portal->statement->parse.sql,
					  &command))
			return pg_refuse_request(
				c, m, XID_SQLSTATE,
				"prepare SET treaty_xid again, because the session reads strings in another way now");
		return pg_set_xid(c, m, &command);
	}
	if (portal && portal->kind == PG_PORTAL_RESULT) {
		if (!pg_at_rest(c))
			return PG_STEP_REST;
		if (c->tracker.status == 'E')
			return pg_refuse_request(
				c, m, "25P02",
				"current transaction is aborted, commands ignored until end of transaction block");
		if (!fetch_rows(c, portal, execute.row_limit))
			return pg_refuse_request(
				c, m, "55000",
				"the portal cannot be run again");
		return pg_consume(c, m);
	}
	if (!portal && pg_is_judged(c))
		return pg_refuse_request(
			c, m, "34000",
			"the portal does not exist, or is a cursor, which a global transaction must read by FETCH");
	if (portal && (pg_is_judged(c) || portal->kind == PG_PORTAL_ENGINE) &&
	    (!portal->judged || strcmp(portal->xid, current_xid(c)) != 0))
		return pg_refuse_request(
			c, m, XID_SQLSTATE,
			"refused: the portal was bound before the xid was set or changed; bind it again");
	if (portal && portal->kind == PG_PORTAL_ENGINE)
		return execute_bound(c, m, portal, execute.row_limit);
	if (portal && portal->statement &&
	    pg_fetch_bypasses_engine(c, &portal->statement->effect))
		return pg_refuse_request(c, m, "0A000", PG_FETCH_REFUSED);
	pg_count_statement(c);
	if (portal && portal->statement)
		pg_note_chain(c, &portal->statement->effect);
	return pg_forward(
		c, m,
		(struct pg_sent){ .statement =
					  portal ? portal->statement : NULL });
}

/* ---- Describe and Close ---- */

enum pg_step pg_handle_describe(struct pg_connection *c,
				const struct pg_message *m)
{
	struct pg_statement *s = NULL;
	struct pg_portal *portal = NULL;
	struct pg_target target;
	bool certain = true;

	if (!pg_read_target(m->body, &target))
		return pg_handle_malformed(c, m);
	if (target.portal)
		portal = pg_portal_find(&c->tracker.names, target.name);
	else
		s = pg_tracker_statement(&c->tracker, target.name, &certain);
	if (portal ? portal->kind != PG_PORTAL_SETS_XID &&
			     portal->kind != PG_PORTAL_RESULT
		   : !s || !s->sets_xid || !s->unsent) {
		send_statement_first(c, s);
		return pg_forward(
			c, m,
			(struct pg_sent){ .statement = certain ? s : NULL });
	}
	if (!pg_at_rest(c))
		return PG_STEP_REST;
	c->intervened = true;
	if (!portal)
		pg_put_message(&c->s->client.out, 't', BYTES("\0\0"));
	pg_result_describe(&c->s->client.out,
			   portal ? buf_bytes(&portal->data) : BYTES(""));
	return pg_consume(c, m);
}

enum pg_step pg_handle_close(struct pg_connection *c,
			     const struct pg_message *m)
{
	struct pg_names *names = &c->tracker.names;
	struct pg_portal *portal;
	struct pg_target target;
	bool only_here;

	if (!pg_read_target(m->body, &target))
		return pg_handle_malformed(c, m);
	if (!target.portal)
		return pg_forward(
			c, m,
			(struct pg_sent){
				.slot = pg_slot_find(names, target.name) });
	portal = pg_portal_find(names, target.name);
	only_here =
		portal && portal->kind == PG_PORTAL_SETS_XID && pg_at_rest(c);
	pg_portal_drop(names, portal);
	if (!only_here)
		return pg_forward(c, m, (struct pg_sent){ 0 });
	answer_empty(c, '3');
	return pg_consume(c, m);
}
