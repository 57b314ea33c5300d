#include "proxy/my/connection.h"

#include "rm-agent/at/text/glance.h"

/*
 * Spares the server the SET autocommit=1 and SET autocommit=0 that a connection pool sends
 * between two transactions.
 *
 * Directly after a COMMIT or ROLLBACK that has left nothing open, that pair has no effect. The
 * server answers it once. From then on the first SET is held back, and both are answered with
 * copies of those replies. Any other command sends the held SET ahead, except the ping with
 * which a pool tests an idle connection.
 *
 * This lies below the gate, which still sees every statement.
 */

#define SET_ON "SET autocommit=1"
/* A KILL QUERY that was meant for the client's command may hit the held one. */
#define SET_ON_ATTEMPTS 3

static bool may_change_tracking(struct bytes sql)
{
	static const char *const setters[] = { "SET", "/*", NULL };
	static const char *const callers[] = { "CALL", "EXECUTE", NULL };

	sql = glance_skip(DIALECT_MYSQL, sql);
	return glance_starts(sql, setters)
		       ? glance_contains(sql, "session_track")
		       : glance_starts(sql, callers);
}

/* Also forgets the replies if the command may change what the server reports in them. */
static enum toggle_step classify_command(struct myproxy *c,
					 struct bytes message)
{
	const uint8_t command = message.len > 0 ? message.data[0] : 0;
	struct bytes sql = { 0 };

	if (command == MYWIRE_QUERY &&
	    !mywire_read_query(c->capabilities, message, &sql))
		return TOGGLE_NONE;
	if (command == MYWIRE_STMT_PREPARE)
		sql = (struct bytes){ message.data + 1, message.len - 1 };
	else if (mywire_is_word(sql, "commit") ||
		 mywire_is_word(sql, "rollback"))
		return TOGGLE_END;
	else if (mywire_is_word(sql, "set autocommit=1") ||
		 mywire_is_word(sql, "set autocommit = 1"))
		return TOGGLE_ON;
	else if (mywire_is_word(sql, "set autocommit=0") ||
		 mywire_is_word(sql, "set autocommit = 0"))
		return TOGGLE_OFF;
	if (command == MYWIRE_RESET_CONNECTION ||
	    command == MYWIRE_CHANGE_USER || may_change_tracking(sql))
		c->toggle.on.len = c->toggle.off.len = 0;
	return TOGGLE_NONE;
}

/* Waits for the reply, because the next command must not run without autocommit. */
static void send_held_set(struct myproxy *c)
{
	struct bytes reply = { 0 };
	struct buf query;

	buf_init(&query, &c->arena.as_mem);
	mywire_put_query_head(&query, c->capabilities);
	buf_put_text(&query, SET_ON);
	(void)myproxy_check(c, buf_error(&query));
	for (int i = 0; i < SET_ON_ATTEMPTS && c->broken == OK; i++) {
		c->server_seq = 0;
		mywire_put_message(&c->s->server.out, &c->server_seq,
				   buf_bytes(&query));
		if (myproxy_read_server(c, &reply) == OK && reply.len > 0 &&
		    reply.data[0] == MYWIRE_OK)
			return;
	}
	if (c->broken == OK)
		(void)myproxy_protocol_error(c, "the server refused " SET_ON);
}

bool myproxy_spares_command(struct myproxy *c, struct bytes message)
{
	struct myproxy_toggle *t = &c->toggle;
	const enum toggle_step step = classify_command(c, message);
	const struct toggle_reply *reply = step == TOGGLE_ON ? &t->on : &t->off;
	const bool is_alone = c->n_pending == 0 &&
			      stream_peek(&c->s->client).len == 0 &&
			      stream_peek(&c->s->server).len == 0;
	const bool was_held = t->is_held;
	const enum toggle_step last = was_held ? TOGGLE_ON : t->done;
	const bool is_next =
		is_alone && (step == TOGGLE_END || step == last + 1);

	if (was_held && is_alone && message.len == 1 &&
	    message.data[0] == MYWIRE_PING)
		return false;
	t->sent = is_next ? step : TOGGLE_NONE;
	t->done = TOGGLE_NONE;
	t->status = myproxy_status(c);
	t->is_held = false;
	if (is_next && step == (was_held ? TOGGLE_OFF : TOGGLE_ON) &&
	    reply->len > 0 && reply->status == t->status &&
	    stream_supply(&c->s->server,
			  (struct bytes){ reply->packet, reply->len })) {
		t->is_held = !was_held;
		return true;
	}
	if (was_held && (message.len == 0 || message.data[0] != MYWIRE_QUIT))
		send_held_set(c);
	return c->broken != OK;
}

void myproxy_note_toggle(struct myproxy *c, struct bytes message,
			 const struct mywire_ok *ok)
{
	struct myproxy_toggle *t = &c->toggle;
	struct toggle_reply *reply = t->sent == TOGGLE_ON ? &t->on : &t->off;
	const unsigned state = MYWIRE_IN_TRANSACTION | MYWIRE_AUTOCOMMIT;
	const bool is_clean =
		ok && ok->warnings == 0 &&
		(ok->status & state) ==
			(t->sent == TOGGLE_ON ? MYWIRE_AUTOCOMMIT : 0u);

	t->done = is_clean ? t->sent : TOGGLE_NONE;
	t->sent = TOGGLE_NONE;
	if (t->done < TOGGLE_ON ||
	    MYWIRE_HEADER + message.len > sizeof reply->packet)
		return;
	mywire_set_int(reply->packet, message.len, 3);
	reply->packet[3] = 1; /* the sequence number */
	memcpy(reply->packet + MYWIRE_HEADER, message.data, message.len);
	reply->len = MYWIRE_HEADER + message.len;
	reply->status = t->status;
}
