#include "proxy/my/connection.h"

#include "rm-agent/db/my/my.h"

#include <stdio.h>

/* Keeps the proxy's picture of the server session up to date. */

#define TOKENS_MAX 1000000 /* as for the parser */

/* After a deadlock the engine refuses everything until the client rolls back. A
 * driver that saw no open transaction would skip that ROLLBACK. */
uint16_t myproxy_status(const struct myproxy *c)
{
	const unsigned lasting = MYWIRE_IN_TRANSACTION | MYWIRE_AUTOCOMMIT |
				 MYWIRE_NO_BACKSLASH_ESCAPES |
				 MYWIRE_IN_READ_ONLY | MYWIRE_ANSI_QUOTES;

	return (uint16_t)((c->status & lasting) |
			  (c->db && c->db->failed ? MYWIRE_IN_TRANSACTION : 0));
}

struct sql_options myproxy_sql_options(const struct myproxy *c)
{
	return (struct sql_options){
		.tokens_max = TOKENS_MAX,
		.ansi_quotes = c->status & MYWIRE_ANSI_QUOTES,
		.no_backslash_escapes = c->status & MYWIRE_NO_BACKSLASH_ESCAPES,
		.mariadb = c->greeting.mariadb,
		.version = c->greeting.version,
	};
}

void myproxy_set_database(struct myproxy *c, struct bytes name)
{
	if (name.len >= sizeof c->database) {
		myproxy_lose_database(c);
		return;
	}
	if (name.len > 0)
		memcpy(c->database, name.data, name.len);
	c->database[name.len] = '\0';
	session_set_name(c->s->database, name);
}

/* The name is only compared, so any that was not used before will do. A real one
 * cannot end with a space. */
void myproxy_lose_database(struct myproxy *c)
{
	(void)snprintf(c->database, sizeof c->database, "(unknown %u) ",
		       ++c->n_unknown_databases);
	session_set_name(c->s->database, BYTES(""));
}

void myproxy_note_use(struct myproxy *c, const struct mywire_text *text)
{
	const bool failed = myproxy_last_is_error(c);

	if (text->kind == MYWIRE_TEXT_USE && !failed && text->database[0])
		myproxy_set_database(c, bytes_of(text->database));
	else if (text->kind == MYWIRE_TEXT_USE && !(failed && text->alone))
		myproxy_lose_database(c);
}

void myproxy_show_failure(struct myproxy *c)
{
	if (c->db && c->db->failed && !myproxy_last_is_error(c))
		myproxy_update_ok(c, 0, false);
}

int myproxy_confirm_status(struct myproxy *c)
{
	int rc;

	if (!c->status_unsure)
		return OK;
	buf_clear(&c->scratch);
	buf_put_u8(&c->scratch, MYWIRE_PING);
	myproxy_send_own(c);
	rc = myproxy_discard(c, MYWIRE_PING);
	if (rc == OK && c->status_unsure)
		rc = myproxy_protocol_error(c, "the server refused a ping");
	myproxy_note_idle(c);
	return rc;
}

void myproxy_note_idle(struct myproxy *c)
{
	if (!c->status_unsure && !(myproxy_status(c) & MYWIRE_IN_TRANSACTION))
		at_gate_idle(c->s->gate);
}

void myproxy_note_passed(struct myproxy *c)
{
	c->previous.values[PREVIOUS_ROW_COUNT] =
		(struct previous_value){ .n = myproxy_last_row_count(c),
					 .known = true };
}

void myproxy_note_conditions(struct myproxy *c, bool copy, bool asked)
{
	struct previous *p = &c->previous;
	struct mywire_reply reply;
	enum mywire_part part;
	struct bytes message;
	struct mywire_ok ok;
	const bool any =
		!mywire_read_ok(buf_bytes(&c->last), &ok) || ok.warnings > 0;

	if (any)
		p->copied = asked || (copy && !c->db->lost);
	if (!asked && !(any && p->copied))
		return;
	if (!asked)
		myproxy_send_own_query(c, BYTES("SHOW WARNINGS"));
	mywire_diagnostics_begin(&c->diagnostics);
	mywire_reply_init(&reply, c->capabilities, MYWIRE_QUERY, false);
	while (reply.state != MYWIRE_REPLY_DONE &&
	       myproxy_read_part(c, &reply, &message, &part) == OK)
		if (any && part == MYWIRE_PART_ROW)
			mywire_diagnostics_add_row(&c->diagnostics, message);
	if (myproxy_last_is_error(c)) { /* an error packet has no count */
		p->values[PREVIOUS_CONDITIONS].n =
			(int64_t)c->diagnostics.n_conditions;
		p->values[PREVIOUS_CONDITIONS].known = true;
		p->n_errors = (int64_t)c->diagnostics.n_errors;
	}
}

void myproxy_note_reset(struct myproxy *c)
{
	c->generation++;
	mywire_statements_clear(&c->statements);
	c->previous = (struct previous){ .db = c->previous.db };
	myproxy_note_passed(c);
	if (c->db) {
		c->db->failed = c->db->ours = false;
		db_forget_kept(&c->db->db);
	}
	at_gate_session_reset(c->s->gate);
	xid_state_reset(&c->s->xid);
}
