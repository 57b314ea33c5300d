#include "proxy/pg/connection.h"

#include "proxy/pg/request.h"
#include "proxy/refusals.h"
#include "rm-agent/db/charset.h"
#include "rm-agent/db/pg/pg.h"

#include <stdio.h>
#include <stdlib.h>

/* ---- the server's reports ---- */

/* "15.4 (Debian)" is 150004, "9.6.2" is 90602. */
static int parse_version(const char *text)
{
	long part[3] = { 0 };

	for (size_t i = 0; i < ARRAY_LEN(part); i++) {
		char *end;

		part[i] = strtol(text, &end, 10);
		if (part[i] < 0 || part[i] > 9999)
			return 0;
		if (*end != '.')
			break;
		text = end + 1;
	}
	return (int)(part[0] * 10000 +
		     (part[0] >= 10 ? part[1] : part[1] * 100 + part[2]));
}

static void note_parameter(struct pg_connection *c, struct bytes body)
{
	struct reader r = reader_of(body);
	struct bytes name = pg_read_string(&r);
	const char *value = (const char *)pg_read_string(&r).data;
	struct treaty_at *at = c->s->gate ? at_gate_engine(c->s->gate) : NULL;

	if (bytes_equal(name, BYTES("application_name")))
		session_set_name(c->s->application, bytes_of(value));
	if (bytes_equal(name, BYTES("server_version"))) {
		c->version = parse_version(value);
		return;
	}
	if (bytes_equal(name, BYTES("server_encoding")))
		(void)snprintf(c->server_encoding, sizeof c->server_encoding,
			       "%s", value);
	else if (bytes_equal(name, BYTES("client_encoding")))
		(void)snprintf(c->client_encoding, sizeof c->client_encoding,
			       "%s", value);
	else if (bytes_equal(name, BYTES("standard_conforming_strings")))
		(void)snprintf(c->standard_strings, sizeof c->standard_strings,
			       "%s", value);
	else
		return;
	/* A function or a reload of the configuration can change these, too. */
	if (at) {
		db_forget_kept(at_db(at));
		at_gate_session_changed(c->s->gate);
	}
}

void pg_note_report(struct pg_connection *c, const struct pg_message *m)
{
	struct reader r = reader_of(m->body);

	if (m->type == 'S')
		note_parameter(c, m->body);
	if (m->type == 'K') {
		c->backend_pid = (int)read_u32(&r);
		session_set_key(c->s, m->body);
	}
}

/* ---- copying ---- */

void pg_apply_events(struct pg_connection *c, unsigned events)
{
	if (events & PG_RESET)
		xid_state_reset(&c->s->xid);
	if (events & PG_ENDED)
		xid_state_transaction_ended(&c->s->xid);
	if (!pg_tracker_at_rest(&c->tracker))
		return;
	if (c->tracker.status == 'I')
		at_gate_idle(c->s->gate);
	else
		at_gate_answered(c->s->gate);
}

/* If the error is that of at_gate_read_check(), sends the refusal in its place. */
static bool send_audit_refusal(struct pg_connection *c,
			       const struct pg_message *error)
{
	struct buf text;
	bool refused;

	buf_init(&text, &mem_heap);
	refused = at_gate_put_refusal(c->s->gate, &text,
				      pg_find_field(error->body, 'M'));
	if (refused) {
		session_count(c->s, COUNT_REFUSED);
		refusals_note(c->s, "0A000", buf_text(&text), BYTES(""), NULL);
		pg_put_error(&c->s->client.out, "ERROR", "0A000",
			     buf_bytes(&text), BYTES(""));
	}
	buf_fini(&text);
	return refused;
}

/* Likewise for a cancel by the deadlock detector. */
static bool send_verdict(struct pg_connection *c,
			 const struct pg_message *error)
{
	if (!bytes_equal(pg_find_field(error->body, 'C'), BYTES("57014")) ||
	    !at_gate_explains_cancel(c->s->gate))
		return false;
	pg_send_gate_error(c, BYTES(""));
	return true;
}

/* Keeps an error for pg_release_error(), if it must wait. */
static bool hold_error(struct pg_connection *c, const struct pg_message *error)
{
	if (!c->holds_errors ||
	    !bytes_equal(pg_find_field(error->body, 'V'), BYTES("ERROR")))
		return false;
	buf_put(&c->held_error, pg_message_bytes(error));
	c->resting = c->intervened = true;
	return pg_has_memory(c, buf_error(&c->held_error));
}

void pg_release_error(struct pg_connection *c)
{
	struct at_gate *gate = c->s->gate;
	struct pg_message error;

	if (pg_frame(buf_bytes(&c->held_error), &error) != PG_FRAME_WHOLE)
		return;
	(void)pg_trip_fail(c, pg_of(at_db(at_gate_engine(gate))), &error);
	if (at_gate_error_stands(gate))
		buf_put(&c->s->client.out, pg_message_bytes(&error));
	else
		pg_send_gate_error(c, BYTES(""));
	buf_clear(&c->held_error);
}

/* Adjacent replies for the client are copied in one piece. Rows need not be whole, so
 * their size is not limited. */
void pg_copy_replies(struct pg_connection *c)
{
	struct session *s = c->s;
	const struct bytes input = stream_peek(&s->server);
	size_t at = 0, copied = 0;

	if (!input.data)
		return;
	while (at < input.len) {
		struct bytes rest = { input.data + at, input.len - at };
		size_t part;

		if (c->server_left == 0) {
			struct pg_message m;
			enum pg_framing framing = pg_frame(rest, &m);
			unsigned events;

			c->closing |= framing == PG_FRAME_BAD;
			if (framing != PG_FRAME_WHOLE &&
			    (framing != PG_FRAME_PARTIAL || m.type == 'S' ||
			     m.type == 'E' || pg_tracker_needs_body(m.type)))
				break;
			if (m.type == 'S')
				pg_note_report(c, &m);
			events = pg_tracker_received(&c->tracker, &m);
			if (m.type == 'Z' || (events & PG_RESET))
				pg_apply_events(c, events);
			if (m.type == 'E' && (events & PG_FOR_CLIENT)) {
				buf_put(&s->client.out,
					(struct bytes){ input.data + copied,
							at - copied });
				copied = at;
				if (send_audit_refusal(c, &m) ||
				    send_verdict(c, &m) || hold_error(c, &m))
					events = 0;
			}
			c->server_left = m.size;
			c->server_part_hidden = !(events & PG_FOR_CLIENT);
		}
		part = rest.len < c->server_left ? rest.len : c->server_left;
		if (c->server_part_hidden) {
			buf_put(&s->client.out,
				(struct bytes){ input.data + copied,
						at - copied });
			copied = at + part;
		}
		c->server_left -= part;
		at += part;
	}
	if (at > copied)
		buf_put(&s->client.out,
			(struct bytes){ input.data + copied, at - copied });
	stream_skip(&s->server, at);
}

/* ---- errors of the proxy ---- */

/* Converts the message to the client's encoding; failing that, to ASCII. */
static void put_own_error(struct pg_connection *c, const char *severity,
			  const char *sqlstate, const char *message,
			  struct bytes row)
{
	struct charset charset = { 0 };
	struct bytes text = bytes_of(message);
	struct arena arena;

	arena_init(&arena, &mem_heap, 1024);
	if (c->client_encoding[0] &&
	    (charset_set(&charset, c->client_encoding) != OK ||
	     charset_from_utf8(&charset, &arena, text, &text) != OK)) {
		char *ascii = arena_text(&arena, bytes_of(message));

		for (char *p = ascii; p && *p; p++)
			if (*p & 0x80)
				*p = '?';
		text = bytes_of(ascii ? ascii : "out of memory");
	}
	pg_put_error(&c->s->client.out, severity, sqlstate, text, row);
	charset_fini(&charset);
	arena_fini(&arena);
}

void pg_send_error(struct pg_connection *c, const char *sqlstate,
		   const char *message)
{
	session_count(c->s, COUNT_REFUSED);
	refusals_note(c->s, sqlstate, message, BYTES(""), NULL);
	put_own_error(c, "ERROR", sqlstate, message, BYTES(""));
}

void pg_send_fatal(struct pg_connection *c, const char *sqlstate,
		   const char *message)
{
	if (!c->closing && c->server_left == 0)
		put_own_error(c, "FATAL", sqlstate, message, BYTES(""));
	c->closing = true;
}

void pg_send_gate_error(struct pg_connection *c, struct bytes sql)
{
	const struct sql_options options = { .backslash_strings =
						     pg_reads_backslashes(c) };
	struct at_gate_error e = at_gate_error(c->s->gate);
	struct buf *out = &c->s->client.out;

	if (e.fields.len > 0) {
		size_t begun = pg_begin(out, 'E');

		pg_put_string(out, e.fields);
		pg_end(out, begun);
		c->closing |= e.lost;
	} else if (e.lost) {
		pg_send_fatal(c, e.sqlstate, e.message);
	} else {
		session_count(c->s,
			      e.conflict ? COUNT_CONFLICTS : COUNT_REFUSED);
		if (!e.conflict)
			refusals_note(c->s, e.sqlstate, e.message, sql,
				      &options);
		put_own_error(c, "ERROR", e.sqlstate, e.message, e.row);
	}
}

bool pg_has_memory(struct pg_connection *c, int rc)
{
	if (rc != OK)
		pg_send_fatal(c, "53200", "treaty-proxy is out of memory");
	return rc == OK;
}
