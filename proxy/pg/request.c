#include "proxy/pg/request.h"

#include "sqlparse/sql.h"

bool pg_is_judged(struct pg_connection *c)
{
	return at_gate_judges(c->s->gate, session_scope(c->s));
}

/* A replication connection takes no query of the extended protocol. */
static struct at_gate_scope scope_for_text(const struct pg_connection *c)
{
	struct at_gate_scope scope = session_scope(c->s);

	scope.guards = !c->replication;
	return scope;
}

bool pg_text_is_judged(struct pg_connection *c, struct bytes sql)
{
	return at_gate_judges_text(c->s->gate, scope_for_text(c), sql);
}

bool pg_reads_backslashes(const struct pg_connection *c)
{
	return strcmp(c->standard_strings, "off") == 0;
}

void pg_count_statement(struct pg_connection *c)
{
	session_count(c->s, xid_state_current(&c->s->xid) ? COUNT_IN_XID
							  : COUNT_PASSED);
}

/* ---- reads in autocommit ---- */

/* Whether this group has reads that the server must check before it commits. If so,
 * *sql is the check. */
static bool reads_need_check(struct pg_connection *c, struct bytes *sql)
{
	c->reads |= at_gate_take_reads(c->s->gate);
	return c->reads == AT_READS_UNCHECKED && !c->in_batch &&
	       !c->tracker.skipping &&
	       pg_has_memory(c, at_gate_read_check(c->s->gate, sql));
}

/* Extended protocol: the check joins the group's implicit transaction. */
static void check_portals(struct pg_connection *c)
{
	struct bytes sql;

	if (c->check_due && reads_need_check(c, &sql))
		(void)pg_has_memory(c, pg_tracker_run_hidden(&c->tracker,
							     &c->s->server.out,
							     sql));
	c->check_due = false;
}

static void send_own_query(struct pg_connection *c, struct bytes sql,
			   bool hidden)
{
	const struct pg_sent sent = { .type = 'Q',
				      .own = true,
				      .hidden = hidden };
	struct buf *out = &c->s->server.out;
	size_t begun;

	if (!pg_has_memory(c, pg_tracker_sent(&c->tracker, sent)))
		return;
	begun = pg_begin(out, 'Q');
	pg_put_string(out, sql);
	pg_end(out, begun);
}

/* ---- what becomes of a request ---- */

enum pg_step pg_consume(struct pg_connection *c, const struct pg_message *m)
{
	stream_skip(&c->s->client, m->size);
	return PG_STEP_DONE;
}

enum pg_step pg_forward(struct pg_connection *c, const struct pg_message *m,
			struct pg_sent sent)
{
	sent.type = m->type;
	c->check_due |= m->type == 'B' || m->type == 'E';
	if (pg_has_memory(c, pg_tracker_sent(&c->tracker, sent)))
		buf_put(&c->s->server.out, pg_message_bytes(m));
	return pg_consume(c, m);
}

void pg_note_statement(struct pg_connection *c)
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

	if (c->in_batch && (t->ran || t->status != 'I') && !c->closing) {
		if (at_end_batch(at_gate_engine(c->s->gate)) != OK)
			pg_send_gate_error(c, BYTES(""));
		/* A group that has only bound portals leaves a `once` unused. */
		if (t->ran)
			pg_note_statement(c);
		else
			pg_apply_events(c, 0);
	}
	c->intervened = c->in_batch = c->owes_ready = t->skipping = false;
	c->holds_errors = false;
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

enum pg_step pg_fail_request(struct pg_connection *c,
			     const struct pg_message *m)
{
	if (!c->closing)
		pg_fail_transaction(c);
	pg_note_statement(c);
	if (m->type == 'Q' || m->type == 'F')
		pg_end_group(c);
	else
		c->tracker.skipping = true;
	return pg_consume(c, m);
}

enum pg_step pg_refuse_request(struct pg_connection *c,
			       const struct pg_message *m, const char *sqlstate,
			       const char *message)
{
	if (!pg_at_rest(c))
		return PG_STEP_REST;
	pg_send_error(c, sqlstate, message);
	return pg_fail_request(c, m);
}

enum pg_step pg_handle_malformed(struct pg_connection *c,
				 const struct pg_message *m)
{
	if (pg_is_judged(c) || (m->type == 'Q' && c->intervened))
		return pg_refuse_request(c, m, "08P01",
					 "invalid message format");
	return pg_forward(c, m, (struct pg_sent){ 0 });
}

bool pg_fetch_bypasses_engine(struct pg_connection *c,
			      const struct pg_effect *effect)
{
	const char *xid = xid_state_current(&c->s->xid);

	if (!effect->fetches || !pg_is_judged(c))
		return false;
	LIST_EACH(node, &c->tracker.names.portals_by_age) {
		const struct pg_portal *portal =
			CONTAINER_OF(node, struct pg_portal, age);

		/* SQL cannot name the unnamed portal. */
		if (portal->key.len > 0 && portal->kind != PG_PORTAL_SETS_XID &&
		    (portal->kind != PG_PORTAL_PASSES || !portal->judged ||
		     strcmp(portal->xid, xid ? xid : "") != 0))
			return true;
	}
	return false;
}

void pg_note_chain(struct pg_connection *c, const struct pg_effect *effect)
{
	if (effect->chains)
		xid_state_transaction_ended(&c->s->xid);
}

bool pg_route_text(struct pg_connection *c, struct bytes sql,
		   const struct pg_effect *effect, enum at_route *route)
{
	struct at_gate *gate = c->s->gate;
	const struct at_gate_scope scope = scope_for_text(c);
	const bool judged = at_gate_judges_text(gate, scope, sql);

	*route = AT_ROUTE_PASS;
	/* It ends the xid, and the server refuses it inside a transaction. */
	if (effect->discards) {
		at_gate_session_changed(gate);
		return true;
	}
	if (pg_fetch_bypasses_engine(c, effect)) {
		if (!pg_at_rest(c))
			return false;
		*route = AT_ROUTE_REFUSE;
		pg_send_error(c, "0A000", PG_FETCH_REFUSED);
		return true;
	}
	if (judged && !pg_at_rest(c)) {
		at_gate_in_block(gate, c->in_block);
		return at_gate_passes(gate, scope, sql);
	}
	if (judged && c->tracker.implicit)
		at_gate_implicit(gate);
	*route = at_gate_route(gate, scope, sql);
	if (judged && c->tracker.implicit && at_gate_engine(gate)) {
		c->tracker.implicit = false;
		c->in_batch = true;
	}
	c->in_batch |= at_gate_holds_batch(gate);
	c->holds_errors |=
		judged && *route == AT_ROUTE_PASS && at_gate_holds_errors(gate);
	if (*route == AT_ROUTE_REFUSE)
		pg_send_gate_error(c, sql);
	return true;
}

/* ---- SET treaty_xid ---- */

bool pg_parse_xid_command(const struct pg_connection *c, struct bytes sql,
			  struct xid_command *out)
{
	const struct sql_options options = { .backslash_strings =
						     pg_reads_backslashes(c) };

	return xid_command_parse(out, &mem_heap, DIALECT_POSTGRES, &options,
				 sql) != XID_COMMAND_NONE;
}

enum pg_step pg_set_xid(struct pg_connection *c, const struct pg_message *m,
			const struct xid_command *command)
{
	struct buf why;
	int rc;

	if (c->replication)
		return pg_refuse_request(
			c, m, "0A000",
			"refused: a replication connection cannot take part in a global transaction");
	if (!pg_at_rest(c))
		return PG_STEP_REST;
	buf_init(&why, &mem_heap);
	rc = session_set_xid(c->s, command, &why);
	if (rc != OK)
		pg_send_error(c, XID_SQLSTATE, buf_text(&why));
	buf_fini(&why);
	if (rc != OK)
		return pg_fail_request(c, m);
	c->intervened = true;
	pg_put_complete(&c->s->client.out, BYTES("SET"));
	if (m->type == 'Q')
		pg_end_group(c);
	return pg_consume(c, m);
}

/* ---- simple protocol ---- */

static enum pg_step forward_query(struct pg_connection *c,
				  const struct pg_message *m,
				  const struct pg_effect *effect)
{
	struct pg_names *names = &c->tracker.names;
	struct pg_sent sent = { .hidden = c->in_batch || c->holds_errors ||
					  c->tracker.implicit };
	enum pg_step step;
	struct bytes check;
	const bool checks = !sent.hidden && reads_need_check(c, &check);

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
	pg_count_statement(c);
	pg_note_chain(c, effect);
	/* A Query commits by itself, so it needs a block. Nothing waits for a reply: if
	 * the block fails, its COMMIT rolls it back. */
	if (checks)
		send_own_query(c, BYTES("BEGIN"), true);
	sent.hidden |= checks;
	step = pg_forward(c, m, sent);
	if (checks) {
		send_own_query(c, check, true);
		send_own_query(c, BYTES("COMMIT"), false);
	}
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
		return pg_handle_malformed(c, m);
	if (pg_parse_xid_command(c, sql, &command))
		return pg_set_xid(c, m, &command);
	if (!pg_has_memory(c, pg_effect_of(&mem_heap, sql,
					   pg_reads_backslashes(c), &effect)))
		return PG_STEP_DONE;
	if (!pg_route_text(c, sql, &effect, &route))
		return PG_STEP_REST;
	if (route == AT_ROUTE_REFUSE)
		return pg_fail_request(c, m);
	if (route == AT_ROUTE_PASS)
		return forward_query(c, m, &effect);
	pg_count_statement(c);
	pg_portal_drop(&c->tracker.names,
		       pg_portal_find(&c->tracker.names, BYTES("")));
	if (pg_engine_query(c, sql) && effect.resets)
		pg_apply_events(c, PG_RESET);
	pg_note_chain(c, &effect);
	pg_note_statement(c);
	pg_end_group(c);
	return pg_consume(c, m);
}

static enum pg_step handle_function_call(struct pg_connection *c,
					 const struct pg_message *m)
{
	if (pg_is_judged(c) && !pg_at_rest(c))
		return PG_STEP_REST;
	/* pg_dump reads large objects in this way. */
	if (pg_is_judged(c) && (xid_state_current(&c->s->xid) ||
				!at_gate_is_read_only(c->s->gate)))
		return pg_refuse_request(
			c, m,
			xid_state_current(&c->s->xid) ? "0A000" : XID_SQLSTATE,
			"refused: a fast-path function call, as for large objects, cannot be undone; first SET treaty_xid = '' to run it outside any global transaction, or bypass a strict proxy");
	at_gate_passed_unknown(c->s->gate);
	return forward_query(c, m, &(struct pg_effect){ 0 });
}

/* ---- Sync ---- */

static enum pg_step handle_sync(struct pg_connection *c,
				const struct pg_message *m)
{
	if (c->tracker.copy_in)
		return pg_forward(c, m, (struct pg_sent){ 0 });
	check_portals(c);
	if (c->in_batch || c->holds_errors || c->tracker.implicit ||
	    (c->intervened && pg_at_rest(c))) {
		if (!pg_at_rest(c))
			return PG_STEP_REST;
		pg_end_group(c);
		return pg_consume(c, m);
	}
	c->intervened = false;
	return pg_forward(c, m, (struct pg_sent){ 0 });
}

/* ---- any request ---- */

/* Whether a request in flight may end the xid of the next statement. */
static bool xid_is_pending(const struct pg_connection *c)
{
	const struct pg_tracker *t = &c->tracker;
	const struct xid_state *xid = &c->s->xid;

	return xid->said && !pg_at_rest(c) &&
	       (t->n_resets > 0 ||
		(xid->once && (t->n_groups > 0 || t->block == PG_BLOCK_ENDS)));
}

static enum pg_step dispatch_request(struct pg_connection *c,
				     const struct pg_message *m)
{
	switch (m->type) {
	case 'X': /* the server still answers what came before */
		buf_put(&c->s->server.out, pg_message_bytes(m));
		return pg_consume(c, m);
	case 'S':
		return handle_sync(c, m);
	case 'c':
	case 'f':
		return pg_forward(c, m, (struct pg_sent){ 0 });
	case 'H':
		return c->intervened && pg_at_rest(c)
			       ? pg_consume(c, m)
			       : pg_forward(c, m, (struct pg_sent){ 0 });
	default:
		break;
	}
	if (c->tracker.skipping) {
		pg_statement_release(c->held);
		c->held = NULL;
		return pg_consume(c, m);
	}
	if (xid_is_pending(c))
		return PG_STEP_REST;
	switch (m->type) {
	case 'Q':
		return handle_query(c, m);
	case 'F':
		return handle_function_call(c, m);
	case 'P':
		return pg_handle_parse(c, m);
	case 'B':
		return pg_handle_bind(c, m);
	case 'E':
		return pg_handle_execute(c, m);
	case 'D':
		return pg_handle_describe(c, m);
	case 'C':
		return pg_handle_close(c, m);
	default:
		break;
	}
	/* The server ends the session, unless it is a newer one that knows the message. */
	if (!pg_is_judged(c)) {
		at_gate_passed_unknown(c->s->gate);
		buf_put(&c->s->server.out, pg_message_bytes(m));
		return pg_consume(c, m);
	}
	if (!pg_at_rest(c))
		return PG_STEP_REST;
	session_count(c->s, COUNT_PROTOCOL_ERRORS);
	pg_send_fatal(c, "08P01", "invalid frontend message type");
	return PG_STEP_DONE;
}

enum pg_step pg_handle_request(struct pg_connection *c,
			       const struct pg_message *m)
{
	enum pg_step step;

	if (pg_at_rest(c))
		c->in_block = c->tracker.status != 'I';
	step = dispatch_request(c, m);
	/* The engine may take the transaction over, and audits only what follows. */
	if (step == PG_STEP_REST)
		check_portals(c);
	if (step == PG_STEP_DONE && (m->type == 'S' || m->type == 'Q')) {
		(void)at_gate_take_reads(c->s->gate);
		c->reads = 0;
		c->check_due = false;
	}
	return step;
}
