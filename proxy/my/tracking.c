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
}

/* The name is only compared, so any that was not used before will do. A real one
 * cannot end with a space. */
void myproxy_lose_database(struct myproxy *c)
{
	(void)snprintf(c->database, sizeof c->database, "(unknown %u) ",
		       ++c->n_unknown_databases);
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

void myproxy_note_passed(struct myproxy *c, bool keeps_conditions)
{
	struct mywire_diagnostics *d = &c->diagnostics;

	d->row_count = myproxy_last_row_count(c);
	d->holds_row_count = false;
	d->holds_conditions = d->holds_conditions && keeps_conditions;
}

void myproxy_note_reset(struct myproxy *c)
{
	c->generation++;
	mywire_statements_clear(&c->statements);
	c->diagnostics.holds_conditions = false;
	c->diagnostics.holds_row_count = false;
	c->diagnostics.row_count = 0;
	if (c->db) {
		c->db->failed = c->db->ours = false;
		db_forget_kept(&c->db->db);
	}
	at_gate_session_reset(c->s->gate);
	xid_state_reset(&c->s->xid);
}
