/* Decides for each of the client's requests whether it is copied to the server, answered
 * by the proxy, run by the engine or refused. */

#include "proxy/pg/connection.h"
#include "proxy/pg/wire/result.h"

#include "sqlparse/sql.h"

static bool at_rest(const struct pg_connection *c)
{
	return pg_tracker_at_rest(&c->tracker) && c->server_left == 0;
}

static bool is_judged(struct pg_connection *c)
{
	return at_gate_judges(c->s->gate, session_scope(c->s));
}

static const char *current_xid(const struct pg_connection *c)
{
	const char *xid = xid_state_current(&c->s->xid);

	return xid ? xid : "";
}

static bool reads_backslashes(const struct pg_connection *c)
{
	return strcmp(c->standard_strings, "off") == 0;
}

static void count_statement(struct pg_connection *c)
{
	session_count(c->s, xid_state_current(&c->s->xid) ? COUNT_IN_XID
							  : COUNT_PASSED);
}

/* ---- what becomes of a request ---- */

static enum pg_step consume(struct pg_connection *c, const struct pg_message *m)
{
	stream_skip(&c->s->client, m->size);
	return PG_STEP_DONE;
}

static enum pg_step forward(struct pg_connection *c, const struct pg_message *m,
			    struct pg_sent sent)
{
	sent.type = m->type;
	if (pg_has_memory(c, pg_tracker_sent(&c->tracker, sent)))
		buf_put(&c->s->server.out, pg_message_bytes(m));
	return consume(c, m);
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

static void answer(struct pg_connection *c, uint8_t type)
{
	c->intervened = true;
	pg_put_message(&c->s->client.out, type, BYTES(""));
}

/* A statement has run or failed without the tracker seeing it. */
static void note_statement(struct pg_connection *c)
{
	struct pg_tracker *t = &c->tracker;

	c->intervened = true;
	t->ran = t->status != 'I';
	if (t->ran)
		return;
	pg_portals_drop(&t->names, 0, UINT64_MAX);
	pg_apply_events(c, PG_ENDED);
}

void pg_end_group(struct pg_connection *c)
{
	struct pg_tracker *t = &c->tracker;
	struct buf *out = &c->s->server.out;

	if (c->in_batch && !c->closing) {
		if (at_end_batch(at_gate_engine(c->s->gate)) != OK)
			pg_send_gate_error(c);
		note_statement(c);
	}
	c->intervened = c->in_batch = c->owes_ready = t->skipping = false;
	if (c->closing)
		return;
	if (!t->implicit) {
		if (t->status == 'I')
			pg_portals_drop(&t->names, 0, UINT64_MAX);
		pg_put_ready(&c->s->client.out, t->status);
	} else if (pg_has_memory(c, pg_tracker_commit_implicit(t, out)) &&
		   pg_has_memory(c,
				 pg_tracker_sent(
					 t, (struct pg_sent){ .type = 'S' }))) {
		pg_put_message(out, 'S', BYTES(""));
	}
}

/* The client has got an error for the request; do what the server does after one. */
static enum pg_step fail_request(struct pg_connection *c,
				 const struct pg_message *m)
{
	if (!c->closing)
		pg_fail_transaction(c);
	note_statement(c);
	drop_held(c);
	if (m->type == 'Q' || m->type == 'F')
		pg_end_group(c);
	else
		c->tracker.skipping = true;
	return consume(c, m);
}

static enum pg_step refuse_request(struct pg_connection *c,
				   const struct pg_message *m,
				   const char *sqlstate, const char *message)
{
	if (!at_rest(c))
		return PG_STEP_REST;
	pg_send_error(c, sqlstate, message);
	return fail_request(c, m);
}

/* The server words the error, unless the request would have to be judged. */
static enum pg_step handle_malformed(struct pg_connection *c,
				     const struct pg_message *m)
{
	if (is_judged(c) || (m->type == 'Q' && c->intervened))
		return refuse_request(c, m, "08P01", "invalid message format");
	return forward(c, m, (struct pg_sent){ 0 });
}

/* Asks the gate about a text. False: that needs the session, which is not at rest. */
static bool route_text(struct pg_connection *c, struct bytes sql,
		       enum at_route *route)
{
	struct at_gate *gate = c->s->gate;
	const struct at_gate_scope scope = session_scope(c->s);
	const bool judged = at_gate_judges(gate, scope);

	*route = AT_ROUTE_PASS;
	if (judged && !at_rest(c))
		return at_gate_passes(gate, scope, sql);
	if (judged && c->tracker.implicit)
		at_gate_implicit(gate);
	*route = at_gate_route(gate, scope, sql);
	if (judged && c->tracker.implicit && at_gate_engine(gate)) {
		c->tracker.implicit = false;
		c->in_batch = true;
	}
	if (*route == AT_ROUTE_REFUSE)
		pg_send_gate_error(c);
	return true;
}

/* ---- SET treaty_xid ---- */

static bool parse_xid_command(const struct pg_connection *c, struct bytes sql,
			      struct xid_command *out)
{
	const struct sql_options options = { .backslash_strings =
						     reads_backslashes(c) };

	return xid_command_parse(out, &mem_heap, DIALECT_POSTGRES, &options,
				 sql) != XID_COMMAND_NONE;
}

static enum pg_step set_xid(struct pg_connection *c, const struct pg_message *m,
			    const struct xid_command *command)
{
	struct buf why;
	int rc;

	if (c->replication)
		return refuse_request(
			c, m, "0A000",
			"refused: a replication connection cannot take part in a global transaction");
	if (!at_rest(c))
		return PG_STEP_REST;
	buf_init(&why, &mem_heap);
	rc = session_set_xid(c->s, command, &why);
	if (rc != OK)
		pg_send_error(c, XID_SQLSTATE, buf_text(&why));
	buf_fini(&why);
	if (rc != OK)
		return fail_request(c, m);
	c->intervened = true;
	pg_put_complete(&c->s->client.out, BYTES("SET"));
	if (m->type == 'Q')
		pg_end_group(c);
	return consume(c, m);
}

/* ---- simple protocol ---- */

static enum pg_step forward_query(struct pg_connection *c,
				  const struct pg_message *m,
				  const struct pg_effect *effect)
{
	struct pg_names *names = &c->tracker.names;
	struct pg_sent sent = { .hidden = c->in_batch || c->tracker.implicit };
	enum pg_step step;

	if (effect->block != PG_BLOCK_SAME || effect->resets ||
	    effect->deallocates[0]) {
		sent.statement = pg_statement_of_effect(&mem_heap, effect);
		(void)pg_has_memory(c, sent.statement ? OK : E_NOMEM);
	}
	/* A Query drops the unnamed statement and portal. */
	if (m->type == 'Q') {
		sent.slot = pg_slot_find(names, BYTES(""));
		pg_portal_drop(names, pg_portal_find(names, BYTES("")));
	}
	c->intervened = c->resting = c->owes_ready = sent.hidden;
	count_statement(c);
	step = forward(c, m, sent);
	pg_statement_release(sent.statement);
	return step;
}

static enum pg_step handle_query(struct pg_connection *c,
				 const struct pg_message *m)
{
	struct xid_command command;
	struct pg_effect effect;
	enum at_route route;
	struct bytes sql;

	if (!pg_read_text(m->body, &sql))
		return handle_malformed(c, m);
	if (parse_xid_command(c, sql, &command))
		return set_xid(c, m, &command);
	if (!route_text(c, sql, &route))
		return PG_STEP_REST;
	if (route == AT_ROUTE_REFUSE)
		return fail_request(c, m);
	if (!pg_has_memory(c, pg_effect_of(&mem_heap, sql, reads_backslashes(c),
					   &effect)))
		return PG_STEP_DONE;
	if (route == AT_ROUTE_PASS)
		return forward_query(c, m, &effect);
	count_statement(c);
	if (pg_engine_query(c, sql) && effect.resets)
		pg_apply_events(c, PG_RESET);
	note_statement(c);
	pg_end_group(c);
	return consume(c, m);
}

static enum pg_step handle_function_call(struct pg_connection *c,
					 const struct pg_message *m)
{
	if (is_judged(c))
		return refuse_request(
			c, m,
			xid_state_current(&c->s->xid) ? "0A000" : XID_SQLSTATE,
			"refused: a fast-path function call, as for large objects, cannot be undone; first SET treaty_xid = '' to run it outside any global transaction");
	at_gate_passed_unknown(c->s->gate);
	return forward_query(c, m, &(struct pg_effect){ 0 });
}

/* ---- Parse ---- */

static enum pg_step handle_parse(struct pg_connection *c,
				 const struct pg_message *m)
{
	enum pg_outlook binds = PG_AHEAD_NO;
	struct xid_command command;
	struct pg_statement *s;
	struct pg_parse parse;
	bool sets_xid, answers;

	if (!pg_read_parse(m->body, &parse))
		return handle_malformed(c, m);
	sets_xid = parse_xid_command(c, parse.sql, &command);
	if (sets_xid && command.kind == XID_COMMAND_BAD)
		return set_xid(c, m, &command);
	/* The server gets a named one, so that DEALLOCATE finds it. It only checks the
	 * name of a setting when the statement runs. */
	answers = sets_xid && parse.name.len == 0;
	if (answers && !at_rest(c))
		return PG_STEP_REST;
	if (!sets_xid && is_judged(c))
		binds = pg_ahead_binds(stream_peek(&c->s->client), m->size,
				       c->s->message_max, parse.name);
	if (binds == PG_AHEAD_WAIT)
		return PG_STEP_INPUT;
	s = pg_statement_new(&mem_heap, m->body, reads_backslashes(c));
	if (!pg_has_memory(c, s ? OK : E_NOMEM))
		return PG_STEP_DONE;
	s->sets_xid = sets_xid;
	if (binds == PG_AHEAD_YES) {
		c->held = pg_statement_hold(s);
	} else if (answers) {
		define_unnamed(c, s);
		answer(c, '1');
	} else {
		forward_parse(c, s, false);
	}
	pg_statement_release(s);
	return consume(c, m);
}

/* ---- Bind and Execute ---- */

static struct pg_portal *add_portal(struct pg_connection *c, struct bytes name,
				    struct pg_statement *s,
				    enum pg_portal_kind kind)
{
	struct pg_portal *portal =
		pg_portal_add(&c->tracker.names, name, s, c->tracker.next);

	if (!pg_has_memory(c, portal ? OK : E_NOMEM))
		return NULL;
	portal->kind = kind;
	portal->judged = is_judged(c);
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

	count_statement(c);
	c->in_batch |= bound->in_batch;
	if (pg_engine_execute(c, bound, &result)) {
		if (bound->statement->effect.resets)
			pg_apply_events(c, PG_RESET);
		note_statement(c);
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
	portal = run_in_engine(c, bound);
	if (!portal) {
		step = fail_request(c, m);
	} else {
		if (parses)
			answer(c, '1');
		answer(c, '2');
		if (e->describes)
			pg_result_describe(&c->s->client.out,
					   buf_bytes(&portal->data));
		(void)fetch_rows(c, portal, e->row_limit);
		stream_skip(&c->s->client, e->end);
		if (bound->repeatable && !pg_engine_repeat(c, bound)) {
			note_statement(c);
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
	return forward(c, m, (struct pg_sent){ 0 });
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
	if (!route_text(c, s->parse.sql, &route))
		return PG_STEP_REST;
	if (route == AT_ROUTE_REFUSE)
		return fail_request(c, m);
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
	step = refuse_request(c, m, "26000", buf_text(&message));
	buf_fini(&message);
	return step;
}

static enum pg_step handle_bind(struct pg_connection *c,
				const struct pg_message *m)
{
	struct pg_tracker *t = &c->tracker;
	const bool judged = is_judged(c);
	struct pg_statement *s = c->held;
	bool certain = true;
	struct pg_bind bind;

	if (!pg_read_bind(m->body, &bind))
		return handle_malformed(c, m);
	if (!s && judged && t->names_in_doubt && bind.statement.len > 0) {
		if (!at_rest(c))
			return PG_STEP_REST;
		if (t->status != 'E' && !pg_verify_names(c))
			return refuse_request(
				c, m, "58000",
				"the server did not list its prepared statements; try again");
	}
	if (!s)
		s = pg_tracker_statement(t, bind.statement, &certain);
	if ((judged && !certain) || (s && s->sets_xid)) {
		if (!at_rest(c))
			return PG_STEP_REST;
		if (bind.n_values > 0)
			return refuse_request(
				c, m, "08P01",
				"SET treaty_xid takes no parameters");
		(void)add_portal(c, bind.portal, s, PG_PORTAL_SETS_XID);
		answer(c, '2');
		return consume(c, m);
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
	if (!at_rest(c) || !route_text(c, bound.statement->parse.sql, &route))
		return PG_STEP_REST;
	if (route == AT_ROUTE_REFUSE)
		return fail_request(c, m);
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
	return portal ? consume(c, m) : fail_request(c, m);
}

static enum pg_step handle_execute(struct pg_connection *c,
				   const struct pg_message *m)
{
	struct xid_command command;
	struct pg_execute execute;
	struct pg_portal *portal;

	if (!pg_read_execute(m->body, &execute))
		return handle_malformed(c, m);
	portal = pg_portal_find(&c->tracker.names, execute.portal);
	if (portal && portal->kind == PG_PORTAL_SETS_XID) {
		if (!parse_xid_command(c, portal->statement->parse.sql,
				       &command))
			return refuse_request(
				c, m, XID_SQLSTATE,
				"prepare SET treaty_xid again, because the session reads strings in another way now");
		return set_xid(c, m, &command);
	}
	if (portal && portal->kind == PG_PORTAL_RESULT) {
		if (!at_rest(c))
			return PG_STEP_REST;
		if (c->tracker.status == 'E')
			return refuse_request(
				c, m, "25P02",
				"current transaction is aborted, commands ignored until end of transaction block");
		if (!fetch_rows(c, portal, execute.row_limit))
			return refuse_request(c, m, "55000",
					      "the portal cannot be run again");
		return consume(c, m);
	}
	if (!portal && is_judged(c))
		return refuse_request(
			c, m, "34000",
			"the portal does not exist, or is a cursor, which a global transaction must read by FETCH");
	if (portal && (is_judged(c) || portal->kind == PG_PORTAL_ENGINE) &&
	    (!portal->judged || strcmp(portal->xid, current_xid(c)) != 0))
		return refuse_request(
			c, m, XID_SQLSTATE,
			"refused: the portal was bound before the xid was set or changed; bind it again");
	if (portal && portal->kind == PG_PORTAL_ENGINE)
		return execute_bound(c, m, portal, execute.row_limit);
	count_statement(c);
	return forward(c, m,
		       (struct pg_sent){ .statement = portal ? portal->statement
							     : NULL });
}

/* ---- Describe, Close and Sync ---- */

static enum pg_step handle_describe(struct pg_connection *c,
				    const struct pg_message *m)
{
	struct pg_statement *s = NULL;
	struct pg_portal *portal = NULL;
	struct pg_target target;
	bool certain = true;

	if (!pg_read_target(m->body, &target))
		return handle_malformed(c, m);
	if (target.portal)
		portal = pg_portal_find(&c->tracker.names, target.name);
	else
		s = pg_tracker_statement(&c->tracker, target.name, &certain);
	if (portal ? portal->kind != PG_PORTAL_SETS_XID &&
			     portal->kind != PG_PORTAL_RESULT
		   : !s || !s->sets_xid || !s->unsent) {
		send_statement_first(c, s);
		return forward(
			c, m,
			(struct pg_sent){ .statement = certain ? s : NULL });
	}
	if (!at_rest(c))
		return PG_STEP_REST;
	c->intervened = true;
	if (!portal)
		pg_put_message(&c->s->client.out, 't', BYTES("\0\0"));
	pg_result_describe(&c->s->client.out,
			   portal ? buf_bytes(&portal->data) : BYTES(""));
	return consume(c, m);
}

static enum pg_step handle_close(struct pg_connection *c,
				 const struct pg_message *m)
{
	struct pg_names *names = &c->tracker.names;
	struct pg_portal *portal;
	struct pg_target target;
	bool only_here;

	if (!pg_read_target(m->body, &target))
		return handle_malformed(c, m);
	if (!target.portal)
		return forward(c, m,
			       (struct pg_sent){ .slot = pg_slot_find(
							 names, target.name) });
	portal = pg_portal_find(names, target.name);
	only_here = portal && portal->kind == PG_PORTAL_SETS_XID && at_rest(c);
	pg_portal_drop(names, portal);
	if (!only_here)
		return forward(c, m, (struct pg_sent){ 0 });
	answer(c, '3');
	return consume(c, m);
}

static enum pg_step handle_sync(struct pg_connection *c,
				const struct pg_message *m)
{
	if (c->tracker.copy_in)
		return forward(c, m, (struct pg_sent){ 0 });
	if (c->in_batch || c->tracker.implicit ||
	    (c->intervened && at_rest(c))) {
		if (!at_rest(c))
			return PG_STEP_REST;
		pg_end_group(c);
		return consume(c, m);
	}
	c->intervened = false;
	return forward(c, m, (struct pg_sent){ 0 });
}

/* ---- any request ---- */

/* Whether a request in flight may end the xid of the next statement. */
static bool xid_is_pending(const struct pg_connection *c)
{
	const struct pg_tracker *t = &c->tracker;
	const struct xid_state *xid = &c->s->xid;

	return xid->said && !at_rest(c) &&
	       (t->n_resets > 0 ||
		(xid->once && (t->n_groups > 0 || t->block == PG_BLOCK_ENDS)));
}

enum pg_step pg_handle_request(struct pg_connection *c,
			       const struct pg_message *m)
{
	switch (m->type) {
	case 'X': /* the server still answers what came before */
		buf_put(&c->s->server.out, pg_message_bytes(m));
		return consume(c, m);
	case 'S':
		return handle_sync(c, m);
	case 'c':
	case 'f':
		return forward(c, m, (struct pg_sent){ 0 });
	case 'H':
		return c->intervened && at_rest(c)
			       ? consume(c, m)
			       : forward(c, m, (struct pg_sent){ 0 });
	default:
		break;
	}
	if (c->tracker.skipping) {
		drop_held(c);
		return consume(c, m);
	}
	if (xid_is_pending(c))
		return PG_STEP_REST;
	switch (m->type) {
	case 'Q':
		return handle_query(c, m);
	case 'F':
		return handle_function_call(c, m);
	case 'P':
		return handle_parse(c, m);
	case 'B':
		return handle_bind(c, m);
	case 'E':
		return handle_execute(c, m);
	case 'D':
		return handle_describe(c, m);
	case 'C':
		return handle_close(c, m);
	default:
		break;
	}
	/* The server ends the session, unless it is a newer one that knows the message. */
	if (!is_judged(c)) {
		at_gate_passed_unknown(c->s->gate);
		buf_put(&c->s->server.out, pg_message_bytes(m));
		return consume(c, m);
	}
	if (!at_rest(c))
		return PG_STEP_REST;
	session_count(c->s, COUNT_PROTOCOL_ERRORS);
	pg_send_fatal(c, "08P01", "invalid frontend message type");
	return PG_STEP_DONE;
}
