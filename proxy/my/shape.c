#include "proxy/my/connection.h"

#include "proxy/refusals.h"
#include "rm-agent/at/shape/mysql_shape.h"
#include "rm-agent/at/text/glance.h"

#include <stdio.h>
#include <stdlib.h>

/*
 * The AT engine's shape on the wire: struct at_run for a client's statement.
 *
 * The engine may run a protected statement again, or fail after it, so its reply
 * is held back until the engine is done. Any other reply is streamed, except for
 * its last message, which carries the status of the transaction.
 */

#define CHANGED "  Changed: " /* in the info of an UPDATE */

struct wire_call {
	struct myproxy *c;
	struct treaty_at *at;
	struct myproxy_request *request;
	struct buf held;
	uint8_t held_seq; /* of its first packet */
	bool settled; /* the engine has reported the last of several statements */
	bool native; /* the server's error for the statement is in c->last */
	struct mywire_ok total; /* of a bulk execution */
	struct mysql_batch_ids ids;
	uint64_t n_rows, n_matched, n_changed;
};

static void note_refusal(struct myproxy *c, const char *sqlstate,
			 const char *message, struct bytes sql)
{
	const struct sql_options options = myproxy_sql_options(c);

	session_count(c->s, COUNT_REFUSED);
	refusals_note(c->s, sqlstate, message, sql, &options);
}

void myproxy_unsupported(struct myproxy *c, struct bytes sql,
			 const char *message)
{
	note_refusal(c, "0A000", message, sql);
	myproxy_error(c, TREATY_MYSQL_ERRNO, "0A000", "%s", message);
}

void myproxy_gate_error(struct myproxy *c, struct bytes sql)
{
	const struct at_gate_error e = at_gate_error(c->s->gate);
	struct bytes message = bytes_of(e.message), converted;

	if (e.conflict)
		session_count(c->s, COUNT_CONFLICTS);
	else if (e.number == TREATY_MYSQL_ERRNO)
		note_refusal(c, e.sqlstate, e.message, sql);
	/* Treaty writes UTF-8; the server's messages are converted already. */
	if (c->db && (e.conflict || e.number == TREATY_MYSQL_ERRNO) &&
	    charset_from_utf8(&c->db->results, &c->arena, message,
			      &converted) == OK)
		message = converted;
	/* MySQL's errors have no field for the row's name. Clients keep 511 bytes of a message. */
	if (e.row.len > 0 && message.len + e.row.len + strlen(" [row ]") > 511)
		message = BYTES(
			"a row is held by another global transaction; queue for it");
	if (e.row.len > 0)
		myproxy_error(c, e.number, e.sqlstate, "%.*s [row %.*s]",
			      (int)message.len, (const char *)message.data,
			      (int)e.row.len, (const char *)e.row.data);
	else
		myproxy_error(c, e.number, e.sqlstate, "%.*s", (int)message.len,
			      (const char *)message.data);
	if (e.lost)
		(void)myproxy_check(c, E_CLOSED);
}

/* ---- running ---- */

static void drop_reply(struct at_run *run)
{
	struct wire_call *call = run->ctx;
	struct myproxy *c = call->c;

	if (call->held.len > 0 && call->request->statement)
		call->request->statement->client_lacks_columns =
			c->capabilities & MYWIRE_CACHE_METADATA;
	buf_clear(&call->held);
	c->client_seq = call->held_seq;
	if (!myproxy_last_is_error(c))
		buf_clear(&c->last);
}

/* The OK of an INSERT of several rows. A duplicate counts as 0 rows if it is ignored,
 * and as 2 if it is replaced or updated. */
static void put_insert_ok(struct myproxy *c, struct mywire_ok ok,
			  uint64_t records)
{
	const uint64_t duplicates = ok.affected > records
					    ? ok.affected - records
					    : records - ok.affected;
	char info[100];

	(void)snprintf(info, sizeof info,
		       "Records: %llu  Duplicates: %llu  Warnings: %u",
		       (unsigned long long)records,
		       (unsigned long long)duplicates, ok.warnings);
	ok.info = bytes_of(info);
	mywire_put_ok(&c->last, &ok);
}

/* INSERT … RETURNING for the engine. The client gets the OK of a plain INSERT. */
static int run_returning(struct at_run *run, struct bytes text,
			 struct arena *arena, struct at_done *out)
{
	struct wire_call *call = run->ctx;
	struct myproxy *c = call->c;
	const struct sql_options options = myproxy_sql_options(c);
	struct db_stmt stmt = { .sql = text,
				.params = run->params,
				.n_params = run->n_params,
				.as = run->request.as,
				.n_as = run->request.n_as,
				.keep = at_text_recurs(call->at) &&
					run->request.same_text };
	const struct db_error *e = db_error(at_db(call->at));
	struct mywire_ok ok = { 0 };
	int rc;

	rc = db_exec(at_db(call->at), &stmt, arena, &out->rows);
	run->result.native = rc != OK && e->native != 0 && c->broken == OK;
	if (run->result.native)
		myproxy_error(c, (unsigned)e->native, e->sqlstate, "%s",
			      e->message);
	if (rc != OK)
		return rc;
	ok.affected = out->affected = out->matched = out->rows.affected;
	ok.insert_id = out->insert_id = out->rows.last_insert_id;
	ok.warnings = (uint16_t)out->rows.warnings;
	if (ok.affected != 1 ||
	    mywire_inserts_from_query(&mem_heap, &options, text))
		put_insert_ok(c, ok, ok.affected);
	else
		mywire_put_ok(&c->last, &ok);
	out->warnings = ok.warnings;
	myproxy_note_conditions(c, true, false);
	return OK;
}

/* See at_request.matches_none. `ok` points into c->last, which is replaced. */
static void add_summary(struct myproxy *c, struct mywire_ok ok)
{
	struct buf old = c->last;

	(void)snprintf(c->info, sizeof c->info, MY_NO_MATCH, ok.warnings);
	ok.info = bytes_of(c->info);
	buf_init(&c->last, old.mem);
	mywire_put_ok(&c->last, &ok);
	buf_fini(&old);
}

/* Tells the engine what the reply in c->last means. */
static int note_reply(struct at_run *run, const struct myproxy_sent *sent,
		      bool asked, struct at_done *out)
{
	struct myproxy *c = ((struct wire_call *)run->ctx)->c;
	struct mywire_ok ok = { 0 };
	int rc = OK;

	/* The next statement of the same text runs in that database. */
	myproxy_note_use(c, &sent->text);
	run->result.native = myproxy_last_is_error(c);
	if (run->result.native) {
		rc = myproxy_db_error(c, buf_bytes(&c->last));
	} else if (mywire_read_ok(buf_bytes(&c->last), &ok)) {
		if (ok.info.len > 0)
			(void)snprintf(c->info, sizeof c->info, "%.*s",
				       (int)ok.info.len,
				       (const char *)ok.info.data);
		else if (run->request.matches_none)
			add_summary(c, ok);
		out->affected = ok.first == MYWIRE_EOF ? sent->reply.n_rows
						       : ok.affected;
		out->matched = my_matched_rows(c->info, out->affected);
		out->changed = my_changed_rows(c->info, out->affected);
		out->insert_id = ok.insert_id;
	}
	out->warnings = ok.warnings;
	if (!sent->delivery.rows)
		myproxy_note_conditions(c, true, asked);
	return rc;
}

/* The server runs it even if the client's statement has failed. */
static void receive_behind(struct myproxy *c, struct at_behind *behind,
			   void *handle, struct arena *arena, bool wanted)
{
	const struct db_error error = c->db->db.error;

	behind->rc = c->db->transport->receive(c->db, handle, arena,
					       wanted ? &behind->result : NULL);
	behind->ran = wanted &&
		      (behind->rc == OK || c->db->db.error.class != DB_STALE);
	if (!wanted)
		c->db->db.error = error;
}

/* Any query of a block is held back, so its result needs a limit. A write's has none, because the
 * engine would take the error for a sign that it has changed nothing. */
static size_t find_held_max(const struct wire_call *call, struct bytes sql)
{
	static const char *const queries[] = { "SELECT", "TABLE", "(", NULL };
	static const char *const with[] = { "WITH", NULL };
	const struct bytes text = glance_skip(DIALECT_MYSQL, sql);

	return glance_starts(text, queries) ||
			       (glance_starts(text, with) &&
				!glance_contains(text, "returning"))
		       ? call->c->s->message_max
		       : 0;
}

static void refuse_long_result(struct at_run *run)
{
	struct myproxy *c = ((struct wire_call *)run->ctx)->c;

	drop_reply(run);
	buf_clear(&c->last);
	myproxy_unsupported(
		c, run->sql,
		"refused: in a global transaction treaty-proxy buffers a result until its rows are decided, and this one is bigger than the setting message_max; read it in pages, or outside the transaction");
}

static int run_on_wire(struct at_run *run, struct bytes text, bool rows,
		       struct arena *arena, struct at_done *out)
{
	struct wire_call *call = run->ctx;
	struct myproxy *c = call->c;
	bool kept = true, asked = false, sent_behind = false;
	struct myproxy_sent sent;
	void *behind = NULL;
	int rc;

	drop_reply(run);
	buf_clear(&c->last);
	c->info[0] = '\0';
	if (rows)
		return run_returning(run, text, arena, out);
	rc = text.len ? shape_from_utf8(call->at, text, &text) : OK;
	if (rc != OK)
		return rc;
	/* If it cannot be prepared, the engine runs it by itself and learns why. */
	if (run->request.behind &&
	    my_statement(c->db, &run->request.behind->stmt, arena, &behind,
			 &kept) != OK)
		behind = NULL;
	if (myproxy_send_request(c, call->request, text, &sent) == OK) {
		asked = behind && !sent.failed;
		if (asked) {
			myproxy_send_own_query(c, BYTES("SHOW WARNINGS"));
			sent_behind = my_send(c->db, &run->request.behind->stmt,
					      arena, behind) == OK;
		}
		sent.delivery.held = run->request.plain ? NULL : &call->held;
		sent.delivery.held_max =
			find_held_max(call, text.len ? text : run->sql);
		rc = myproxy_receive_request(c, call->request, &sent);
		if (rc == OK && sent.delivery.held_max > 0 &&
		    call->held.len > sent.delivery.held_max)
			refuse_long_result(run);
		if (run->request.plain)
			call->held_seq = c->client_seq;
		rc = rc == OK ? note_reply(run, &sent, asked, out)
			      : myproxy_db_lost(c);
		if (rc == OK && run->request.key_column)
			rc = myproxy_cut_key_column(c, &sent, call->held_seq,
						    arena, out);
	} else {
		rc = myproxy_db_lost(c);
	}
	if (sent_behind)
		receive_behind(c, run->request.behind, behind, arena, rc == OK);
	if (behind && !kept)
		c->db->transport->close_handle(c->db, behind);
	return rc;
}

/* ---- what the client receives ---- */

/* Releases the held reply, and leaves its end in c->last. */
static void settle_reply(struct at_run *run, int rc, bool more)
{
	struct wire_call *call = run->ctx;
	struct myproxy *c = call->c;

	if (rc == OK) {
		buf_put(&c->s->client.out, buf_bytes(&call->held));
		buf_clear(&call->held);
		/* The engine's COMMIT has come after the statement's own OK. */
		myproxy_update_ok(c, run->result.insert_id, more);
		return;
	}
	drop_reply(run);
	/* Of a COMMIT that may have happened, Treaty's message says more. */
	if (!run->result.native || rc == E_UNKNOWN || !myproxy_last_is_error(c))
		myproxy_gate_error(c, call->request->sql);
	else if (c->db->lost)
		(void)myproxy_check(c, E_CLOSED);
}

static void next_statement(struct at_run *run, int rc)
{
	struct wire_call *call = run->ctx;
	struct myproxy *c = call->c;

	settle_reply(run, rc, !run->result.last);
	call->settled = run->result.last;
	if (run->result.last)
		return;
	myproxy_finish(c);
	buf_clear(&c->last);
	call->held_seq = c->client_seq;
}

/* ---- parameters ---- */

static int convert_parameter(struct treaty_at *at, const struct mywire_value *v,
			     struct value *out, struct bytes *type)
{
	static char empty[1];
	unsigned long length = (unsigned long)v->data.len;
	MYSQL_BIND b = { .buffer_type = (enum enum_field_types)v->type,
			 .buffer = length ? (void *)(uintptr_t)v->data.data
					  : empty,
			 .length = &length,
			 .is_unsigned = v->is_unsigned };
	union my_fixed fixed;

	if (v->is_null) {
		b.buffer = NULL;
	} else if (v->is_long &&
		   (mywire_is_fixed(v->type) || v->type == MYWIRE_TYPE_NULL)) {
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: long data was sent for a parameter that is no string");
	} else if (mywire_is_fixed(v->type)) {
		if (!myproxy_fixed_of(v, &fixed))
			return at_fail(
				at, E_UNSUPPORTED,
				"refused: a time parameter has a time zone offset, or is malformed; bind it as a string");
		b.buffer = &fixed;
		if (v->type <= MYWIRE_TYPE_LONG)
			b.buffer_type = MYSQL_TYPE_LONGLONG;
	}
	*type = mysql_param_type(&b);
	return mysql_param_value(at, &b, NULL, out);
}

static int convert_parameters(struct wire_call *call, struct at_run *run)
{
	const struct mywire_statement *st = call->request->statement;
	struct treaty_at *at = call->at;
	struct value *values = arena_array(at_call_arena(at), st->n_params + 1,
					   sizeof *values);
	struct bytes *types =
		arena_array(at_call_arena(at), st->n_params + 1, sizeof *types);
	int rc = values && types ? OK : at_fail(at, E_NOMEM, "out of memory");

	for (size_t i = 0; rc == OK && i < st->n_params; i++)
		rc = convert_parameter(at, &call->request->execute.values[i],
				       &values[i], &types[i]);
	run->params = values;
	run->types = types;
	run->n_params = st->n_params;
	if (strcmp(st->database, call->c->database) != 0)
		run->elsewhere = st->database;
	return rc;
}

/* ---- one text, or one row of parameters ---- */

static struct at_run run_of(struct wire_call *call)
{
	return (struct at_run){
		.shape.must_return = my_has_returning(at_db(call->at)),
		.shape.takes_behind = true,
		.shape.several =
			call->c->multi_statements && !call->request->statement,
		.next = next_statement,
		.run = run_on_wire,
		.drop = drop_reply,
		.ctx = call,
	};
}

static int run_through_engine(struct wire_call *call, struct at_run *run)
{
	int rc = call->request->statement ? convert_parameters(call, run) : OK;

	if (rc == OK)
		rc = shape_to_utf8(call->at, call->request->sql, &run->sql);
	if (rc == OK)
		rc = at_run_statement(call->at, run);
	arena_reset(at_call_arena(call->at));
	return rc;
}

/* The engine needs images of each row, so they run one by one. */
static int run_bulk_rows(void *ctx)
{
	struct wire_call *call = ctx;
	struct myproxy_request *request = call->request;
	struct reader rows = request->bulk.rows;
	int rc = mysql_batch_ids_begin(call->at, request->sql, &call->ids);

	call->total = (struct mywire_ok){ 0 };
	call->n_rows = call->n_matched = call->n_changed = 0;
	while (rc == OK && reader_left(&rows) > 0) {
		struct at_run run = run_of(call);
		struct mywire_ok ok = { 0 };
		const char *changed;

		rc = mywire_read_bulk_row(&rows, request->statement,
					  request->execute.values);
		call->native = false;
		if (rc != OK)
			return at_fail(
				call->at, rc,
				rc == E_UNSUPPORTED
					? "refused: an array of parameters asks for a column's default or old value; leave the column out of the statement"
					: "refused: an array of parameters is malformed");
		rc = run_through_engine(call, &run);
		call->native = rc != OK && run.result.native;
		if (rc != OK)
			return mysql_batch_ids_failed(call->at, &call->ids, rc);
		(void)mywire_read_ok(buf_bytes(&call->c->last), &ok);
		call->n_rows++;
		call->n_matched += my_matched_rows(call->c->info, 0);
		changed = strstr(call->c->info, CHANGED);
		if (changed)
			call->n_changed +=
				strtoull(changed + strlen(CHANGED), NULL, 10);
		call->total.affected += ok.affected;
		call->total.warnings += ok.warnings;
		if (run.result.insert_id)
			ok.insert_id = run.result.insert_id;
		if (mysql_batch_ids_replaces(&call->ids, call->total.insert_id,
					     ok.insert_id))
			call->total.insert_id = ok.insert_id;
		rc = mysql_batch_ids_row(call->at, &call->ids, ok.insert_id);
	}
	if (call->ids.first)
		call->total.insert_id = call->ids.first;
	return rc == OK ? mysql_batch_ids_end(call->at, &call->ids) : rc;
}

static int run_bulk(struct wire_call *call, struct at_run *run)
{
	static const char *const inserts[] = { "INSERT", "REPLACE", NULL };
	struct myproxy_request *request = call->request;
	const struct mywire_statement *st = request->statement;
	struct myproxy *c = call->c;
	int rc;

	if (st->n_columns > 0 || st->has_long_data)
		return at_fail(
			call->at, E_UNSUPPORTED,
			"refused: a statement that returns rows or has long data has an array of parameters; run it row by row");
	request->execute = (struct mywire_execute){
		.values = arena_array(&c->arena, st->n_params,
				      sizeof *request->execute.values),
		.n_values = st->n_params,
	};
	if (!request->execute.values)
		return at_fail(call->at, E_NOMEM, "out of memory");
	rc = mysql_batch_run(call->at, run_bulk_rows, call);
	run->result.native = call->native;
	if (rc != OK)
		return rc;
	previous_hold_row_count(&c->previous, (int64_t)call->total.affected);
	if (strstr(c->info, CHANGED)) {
		(void)snprintf(c->info, sizeof c->info,
			       "Rows matched: %llu" CHANGED
			       "%llu  Warnings: %u",
			       (unsigned long long)call->n_matched,
			       (unsigned long long)call->n_changed,
			       call->total.warnings);
		call->total.info = bytes_of(c->info);
	}
	buf_clear(&c->last);
	if (call->n_rows > 1 &&
	    glance_starts(glance_skip(DIALECT_MYSQL, st->sql), inserts))
		put_insert_ok(c, call->total, call->n_rows);
	else
		mywire_put_ok(&c->last, &call->total);
	return OK;
}

void myproxy_run_in_engine(struct myproxy *c, struct myproxy_request *request)
{
	struct wire_call call = { .c = c,
				  .at = at_gate_engine(c->s->gate),
				  .request = request,
				  .held_seq = c->client_seq };
	struct at_run run = run_of(&call);
	int rc;

	buf_init(&call.held, &mem_heap);
	/* The server must get exactly the values that the engine has seen. A cursor
	 * would hide the rows from the engine. */
	request->encode = true;
	request->execute.flags &= (uint8_t)~MYWIRE_EXECUTE_CURSOR;
	if (request->malformed)
		rc = at_fail(
			call.at, E_INVALID,
			"refused: the statement's parameters are malformed");
	else if (request->statement && request->statement->lost_long_data)
		rc = at_fail(
			call.at, E_LIMIT,
			"refused: the statement's long data is for no parameter, or bigger than the setting message_max of treaty-proxy");
	else if (request->command == MYWIRE_STMT_BULK_EXECUTE)
		rc = run_bulk(&call, &run);
	else
		rc = run_through_engine(&call, &run);
	if (!call.settled)
		settle_reply(&run, rc, false);
	buf_fini(&call.held);
}
