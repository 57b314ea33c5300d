#include "rm-agent/at/session/error.h"

#include "base/wire/msg.h"
#include "base/wire/row_name.h"
#include "rm-agent/at/session/wrapped.h"
#include "undo/quote.h"

void at_error_clear(struct treaty_at *at)
{
	struct at_error *e = &at->error;

	buf_clear(&e->text);
	buf_clear(&e->fields);
	buf_clear(&e->row);
	e->sqlstate[0] = '\0';
	e->holder[0] = '\0';
	e->class = DB_NONE;
	e->statement_only = false;
	e->shown = (struct treaty_at_error){ .message = "",
					     .sqlstate = e->sqlstate,
					     .holder = e->holder };
}

static int show(struct treaty_at *at, int code)
{
	struct at_error *e = &at->error;

	e->shown.code = code;
	e->shown.message = buf_text(&e->text);
	return agent_fail(code, "%s", e->shown.message);
}

int at_fail(struct treaty_at *at, int code, const char *fmt, ...)
{
	va_list args;

	at_error_clear(at);
	va_start(args, fmt);
	buf_vprintf(&at->error.text, fmt, args);
	va_end(args);
	return show(at, code);
}

/* Also true for the table of the owner, whose name starts alike. */
static bool names_undo_table(const struct treaty_at *at,
			     const struct db_error *d)
{
	return at->resource &&
	       strstr(d->message,
		      (const char *)at_resource_undo_table(at->resource).data);
}

static int fail_as(struct treaty_at *at, int code, const struct db_error *d,
		   const char *what)
{
	struct at_error *e = &at->error;

	at_error_clear(at);
	if (!d->sqlstate[0] && !d->native) /* the driver's own */
		buf_printf(&e->text, "%s: ", what);
	buf_put_text(&e->text, d->message);
	memcpy(e->sqlstate, d->sqlstate, sizeof d->sqlstate);
	e->shown.native = d->native;
	e->class = d->class;
	if (db_table_is_missing(d) && names_undo_table(at, d)) {
		at_resource_suspect_tables(at->resource);
		buf_put_text(
			&e->text,
			"; that is a table of Treaty, which a migration may have dropped; try again, and the agent creates it if it may");
	} else if (d->class == DB_PERMISSION && names_undo_table(at, d)) {
		buf_put_text(
			&e->text,
			"; that is a table of Treaty, which the service's role needs: ");
		at_resource_put_grant(at->resource, &e->text);
	} else if (d == db_error(at->db))
		buf_put(&e->fields, db_facts(at->db).error_fields);
	(void)show(at, code);
	return agent_fail(code, "%s: %s", what, d->message);
}

int at_fail_db(struct treaty_at *at, int code, const char *what)
{
	if (code == E_NOMEM)
		return at_fail(at, code, "%s: out of memory", what);
	return fail_as(at, code, db_error(at->db), what);
}

int at_db_code(struct treaty_at *at, int code, const char *what)
{
	return code == OK ? OK : at_fail_db(at, code, what);
}

int at_fail_waiting(struct treaty_at *at, const struct db_error *error,
		    const struct agent_conflict *c)
{
	struct buf what;
	int rc;

	if (!c)
		return fail_as(at, error->err, error, AT_WAITING_FOR_CHECK);
	buf_init(&what, at->mem);
	buf_put_text(&what, "waiting for ");
	if (c->shown_len)
		lock_key_print(&what, (struct bytes){ c->shown, c->shown_len });
	else
		buf_put_text(&what, "a row");
	buf_printf(&what, ", which the global transaction %s holds%s",
		   c->holder,
		   c->holder_hung ? " while it is hung and needs an operator"
				  : "");
	rc = fail_as(at, error->err, error, buf_text(&what));
	buf_fini(&what);
	memcpy(at->error.holder, c->holder, sizeof at->error.holder);
	at->error.shown.holder_age_ms = c->holder_age_ms;
	return rc;
}

/* Let the server word a mistake of the application: `sql` has the same mistake
 * and no effect. Frees `sql`. OK if the server accepts it. */
static int provoke(struct treaty_at *at, struct buf *sql)
{
	struct db_result none;
	const int rc = db_exec_text(at->db, sql, &at->call_arena, &none);

	buf_fini(sql);
	return rc == OK ? OK : at_fail_db(at, rc, "running the statement");
}

int at_fail_no_table(struct treaty_at *at, struct bytes schema,
		     struct bytes name)
{
	struct buf sql;
	int rc;

	buf_init(&sql, at->mem);
	buf_put_text(&sql, "SELECT 1 FROM ");
	quote_table(&sql, at->dialect, schema, name);
	buf_put_text(&sql, " LIMIT 0");
	rc = provoke(at, &sql);
	return rc != OK ? rc
			: at_fail(at, E_INVALID, "there is no table %.*s",
				  SPAN(name));
}

int at_fail_no_column(struct treaty_at *at, struct bytes schema,
		      struct bytes table, struct bytes name)
{
	struct buf sql;
	int rc;

	buf_init(&sql, at->mem);
	buf_put_text(&sql, "EXPLAIN INSERT INTO ");
	quote_table(&sql, at->dialect, schema, table);
	buf_put_text(&sql, " (");
	quote_name(&sql, at->dialect, name);
	buf_printf(&sql, ") VALUES (%s)", at->server->any_value);
	rc = provoke(at, &sql);
	return rc != OK ? rc
			: at_fail(at, E_INVALID, "there is no column %.*s",
				  SPAN(name));
}

int at_fail_statement(struct treaty_at *at, const struct sql_script *script,
		      const struct sql_statement *st)
{
	struct sql_place p = sql_place(script, st->reason_at);

	return at_fail(at, E_UNSUPPORTED,
		       "refused, cannot be undone: %s (line %zu, column %zu)",
		       st->reason ? st->reason : sql_kind_name(st->kind),
		       p.line, p.column);
}

int at_fail_elsewhere(struct treaty_at *at, struct bytes database)
{
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: the statement was prepared in the database %.*s, which is not the current one; prepare it again, or qualify its table names",
		SPAN(database));
}

int at_fail_agent(struct treaty_at *at, int code)
{
	at_error_clear(at);
	buf_put_text(&at->error.text, treaty_last_error());
	return show(at, code);
}

static const char *conflict_word(int code)
{
	if (code == E_DEADLOCK)
		return "waiting for it would never end";
	if (code == E_TIMEOUT)
		return "it was not given up in the time to wait";
	if (code == E_AGAIN)
		return "that transaction is rolling back";
	return "it is refused at once";
}

static int fail_conflict(struct treaty_at *at, int code,
			 const struct agent_conflict *c, const char *undone)
{
	struct at_error *e = &at->error;
	bool said = strcmp(c->holder, MSG_SOMEBODY) != 0;

	if (!c->holder[0])
		return at_fail_agent(at, code);
	at_error_clear(at);
	buf_put_text(&e->text, said ? "row " : "a row");
	if (!said)
		buf_put_text(&e->text,
			     " is held by another global transaction");
	else if (c->shown_len)
		lock_key_print(&e->text,
			       (struct bytes){ c->shown, c->shown_len });
	else
		buf_put_text(&e->text, "(key too long to show)");
	if (said)
		buf_printf(&e->text,
			   " is held by the global transaction %s for %llu ms",
			   c->holder, (unsigned long long)c->holder_age_ms);
	if (c->holder_hung)
		buf_printf(
			&e->text,
			", which is hung; %s, and no retry can succeed until an operator resolves the holder (see \"treaty tx show %s\")",
			undone, c->holder);
	else
		buf_printf(&e->text, " and %s; %s, try again later",
			   conflict_word(code), undone);
	if (said && !c->holder_hung && at->queues)
		row_name_put(&e->row, (struct bytes){ c->key, c->key_len },
			     bytes_of(c->holder));
	else if (said && !c->holder_hung && at->proxy && code == E_TIMEOUT &&
		 at->link.current(at->link.ctx))
		buf_put_text(
			&e->text,
			"; a block with several attempts queues for a hot row without holding a connection");
	memcpy(e->holder, c->holder, sizeof e->holder);
	e->shown.holder_age_ms = c->holder_age_ms;
	return show(at, code);
}

int at_fail_conflict(struct treaty_at *at, int code,
		     const struct agent_conflict *c)
{
	return fail_conflict(at, code, c,
			     "the local transaction is rolled back");
}

int at_fail_conflict_only(struct treaty_at *at, int code,
			  const struct agent_conflict *c)
{
	int rc = fail_conflict(at, code, c,
			       "the statement is undone, the local transaction "
			       "goes on");

	at->error.statement_only = true;
	return rc;
}

int at_fail_nowait(struct treaty_at *at, int code,
		   const struct agent_conflict *c)
{
	const bool is_pg = at->dialect == DIALECT_POSTGRES;
	struct at_error *e = &at->error;
	const int rc = fail_conflict(at, code, c, "the statement has NOWAIT");

	if (!c->holder[0])
		return rc;
	memcpy(e->sqlstate, is_pg ? "55P03" : "HY000", sizeof e->sqlstate);
	if (!is_pg)
		e->shown.native = db_is_mariadb(at->db) ? 1205 : 3572;
	e->statement_only = true;
	/* MariaDB's error is that of any lock timeout, so every package takes it for a conflict. */
	if (!db_is_mariadb(at->db))
		buf_clear(&e->row);
	return rc;
}
