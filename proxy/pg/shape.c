/* The engine's shape on the wire: it sends the client's own statement, and keeps the
 * server's reply as bytes until the engine has decided what becomes of it. */

#include "proxy/pg/connection.h"
#include "proxy/pg/wire/result.h"

#include "base/bytes.h"
#include "rm-agent/at/shape/pq_call.h"

/* The most executions that share a round trip; their rows are buffered. */
#define REPEATS_MAX 1000

struct wire_call {
	struct pq_call call;
	struct pg_connection *c;
	struct bytes sql;
	struct pg_statement *statement; /* NULL for a Query */
	const struct pg_bind *bind;
	struct buf result;
	char tag[64];
	bool reported; /* the client has the outcome of a Query's statement */
	char *repeatable;       /* see pg_bound */
	const char *unanswered; /* see pg_bound */
	bool revalidating;      /* the reply to our Describe is being read */
	char acknowledged; /* the later of the server's '1' and '2', or 0 */
	/* The statement has run already, with this text and this reply. */
	const char *stored_text;
	struct bytes stored;
};

static struct wire_call *wire_call_of(struct pq_call *call)
{
	return CONTAINER_OF(call, struct wire_call, call);
}

/* ---- sending ---- */

static bool send_statement(struct pg_own *own)
{
	struct wire_call *w = CONTAINER_OF(own, struct wire_call, call.own);
	/* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): it does not know `own` for a member */
	const struct pq_call *call = &w->call;
	struct pg_bind bind = w->bind ? *w->bind : (struct pg_bind){ 0 };
	struct pg_parse parse = {
		.sql = call->text ? bytes_of(call->text) : w->sql,
		.types = w->statement ? pg_statement_types(w->statement)
				      : BYTES(""),
	};

	if (call->engine_rows) {
		bind.result_formats = BYTES("\0\1");
	} else if ((call->hidden > 0 || call->run.request.key_column) &&
		   bind.result_formats.len > 2) {
		/* The client has chosen a format for each of its columns. */
		size_t len = 2 * (call->hidden + call->run.request.key_column) +
			     bind.result_formats.len;
		uint8_t *formats = arena_alloc(at_call_arena(call->at), len);

		if (!formats)
			return false;
		memcpy(formats + 2 * call->hidden, bind.result_formats.data,
		       bind.result_formats.len);
		bind.result_formats = (struct bytes){ formats, len };
	}
	/* Another statement runs in place of the client's. The server must still reject
	 * that one if a migration has changed its result, which the client has cached. */
	if ((own->kept || call->text) && bind.statement.len > 0)
		pg_put_target(&w->c->s->server.out, 'D',
			      (struct pg_target){ .name = bind.statement });
	if (own->kept) {
		parse.name = bind.statement = bytes_of(own->kept);
		if (own->prepare)
			pg_put_parse(&w->c->s->server.out, &parse);
	} else if (call->text || bind.statement.len == 0) {
		pg_trip_parse(w->c, parse);
		bind.statement = BYTES(PG_SCRATCH);
	}
	pg_trip_execute(w->c, bind);
	return true;
}

/* ---- receiving ---- */

static void drop_result(struct at_run *run)
{
	buf_clear(&CONTAINER_OF(run, struct wire_call, call.run)->result);
}

static void keep_report(struct wire_call *w, const struct pg_message *m)
{
	if (m->type == 'N' && w->call.run.request.promotes &&
	    bytes_equal(pg_find_field(m->body, 'C'), BYTES("25001")))
		return;
	/* A stale gate tells clients that do not always send after_gate(). */
	if (m->type == 'N' && w->call.text &&
	    bytes_equal(pg_find_field(m->body, 'C'), BYTES("01T01")))
		return;
	if (w->call.text)
		pg_result_put_report(
			&w->result, m, bytes_of(w->call.text), w->sql,
			strcmp(w->c->client_encoding, "UTF8") == 0);
	else
		buf_put(&w->result, pg_message_bytes(m));
}

/* Adds a reply to the result. Returns the statement's error, if it is one. */
static int keep_reply(struct wire_call *w, const struct pg_message *m)
{
	struct pg_connection *c = w->c;
	struct bytes tag;

	if (m->type == 't' ||
	    (w->revalidating && (m->type == 'T' || m->type == 'n'))) {
		w->revalidating = m->type == 't';
		return OK;
	}
	switch (m->type) {
	case '1':
		w->acknowledged = '1';
		w->call.own.prepared = true;
		if (w->statement && w->statement->parsed)
			buf_clear(&w->result);
		return OK;
	case '2':
		w->acknowledged = '2';
		return OK;
	case 'n':
	case 'Z':
		return OK;
	case 'G': /* the client's data would bypass the engine */
	case 'W':
		pg_send_fatal(
			c, "0A000",
			"refused: COPY FROM cannot be undone; use INSERT, or run it outside the global transaction");
		return stream_fail(&c->s->server, E_CLOSED);
	case 'N':
		keep_report(w, m);
		return OK;
	case 'E':
		keep_report(w, m);
		w->call.run.result.native = true;
		return pg_trip_fail(c, pg_of(at_db(w->call.at)), m);
	case 'C':
		if (pg_read_text(m->body, &tag) && tag.len < sizeof w->tag)
			memcpy(w->tag, tag.data, tag.len + 1);
		pg_tracker_completed(
			&c->tracker,
			w->statement ? &w->statement->effect : NULL, tag);
		break;
	default:
		break;
	}
	buf_put(&w->result, pg_message_bytes(m));
	return OK;
}

/* Reads the statement's replies; with `alone` all up to ReadyForQuery. */
static int receive_replies(struct wire_call *w, bool alone)
{
	struct pg_connection *c = w->c;
	struct pg_message m;
	int rc = OK;

	buf_clear(&w->result);
	w->tag[0] = '\0';
	w->revalidating = false;
	while (!c->closing && pg_trip_next(c, &m)) {
		if (rc == OK)
			rc = keep_reply(w, &m);
		if (buf_error(&w->result) != OK) {
			w->call.run.result.native = false;
			(void)stream_fail(&c->s->server, E_NOMEM);
			break;
		}
		if (alone ? m.type == 'Z'
			  : m.type == 'C' || m.type == 'I' || m.type == 'E')
			return rc;
	}
	return w->call.run.result.native
		       ? rc
		       : pg_trip_fail(c, pg_of(at_db(w->call.at)), NULL);
}

static int receive_statement(struct pg_own *own)
{
	return receive_replies(CONTAINER_OF(own, struct wire_call, call.own),
			       false);
}

/* A Query is sent as one unless the engine has changed it, because only a Query may
 * have several statements. */
static int run_alone(struct pq_call *call)
{
	struct wire_call *w = wire_call_of(call);
	struct pg_connection *c = w->c;
	struct buf *out = &c->s->server.out;
	struct pg_slot *unnamed = pg_slot_find(&c->tracker.names, BYTES(""));

	pg_trip_begin(c);
	if (w->statement || call->text) {
		if (!send_statement(&call->own))
			(void)stream_fail(&c->s->server, E_NOMEM);
		pg_put_message(out, 'S', BYTES(""));
	} else {
		pg_put_message(out, 'Q',
			       (struct bytes){ w->sql.data, w->sql.len + 1 });
		if (unnamed)
			pg_slot_confirm(&c->tracker.names, unnamed, NULL);
	}
	return receive_replies(w, true);
}

/* ---- the engine's columns ---- */

static const char *command_tag(struct pq_call *call)
{
	return wire_call_of(call)->tag;
}

static int cut_columns(struct wire_call *w, size_t hidden)
{
	struct buf rest;
	int rc;

	buf_init(&rest, &mem_heap);
	rc = pg_result_cut(&rest, buf_bytes(&w->result), hidden)
		     ? buf_error(&rest)
		     : E_CORRUPT;
	buf_fini(&w->result);
	w->result = rest;
	return rc;
}

static int take_engine_rows(struct pq_call *call, struct arena *arena,
			    struct pg_reply *out)
{
	struct wire_call *w = wire_call_of(call);
	int rc = pg_reply_of(buf_bytes(&w->result), arena, out);

	if (rc == OK && call->run.request.repeats && !w->repeatable &&
	    w->bind && !w->stored_text)
		w->repeatable = mem_text(&mem_heap, bytes_of(call->text));
	return rc == OK ? cut_columns(w, out->n_columns) : rc;
}

static int split_result(struct pq_call *call, size_t hidden,
			struct arena *arena, struct db_result *out)
{
	struct wire_call *w = wire_call_of(call);
	struct bytes messages = buf_bytes(&w->result);
	struct pg_message m;
	struct value *next;
	size_t rows = 0;

	for (struct bytes rest = messages; pg_next_message(&rest, &m);)
		rows += m.type == 'D';
	next = arena_array(arena, rows * hidden + 1, sizeof *next);
	if (!next)
		return E_NOMEM;
	*out = (struct db_result){ .n_columns = hidden,
				   .n_rows = rows,
				   .values = next };
	while (pg_next_message(&messages, &m)) {
		struct reader r = reader_of(m.body);

		(void)read_u16(&r);
		for (size_t i = 0; m.type == 'D' && i < hidden; i++, next++) {
			*next = (struct value){
				VALUE_TEXT,
				arena_bytes(arena, pg_read_value(&r))
			};
			if (!next->data.data)
				return E_NOMEM;
		}
	}
	return cut_columns(w, hidden);
}

static int take_key_column(struct pq_call *call, struct arena *arena,
			   struct at_done *out)
{
	struct wire_call *w = wire_call_of(call);
	struct bytes messages = buf_bytes(&w->result), keys;
	struct pg_message m;
	struct buf rest;
	size_t row = 0;
	int rc = driver_result(&out->rows, arena, 1, out->affected);

	buf_init(&rest, &mem_heap);
	while (rc == OK && pg_next_message(&messages, &m)) {
		if (m.type != 'T' && m.type != 'D') {
			buf_put(&rest, pg_message_bytes(&m));
		} else if (!pg_result_cut_last(&rest, &m, &out->n_shown,
					       &keys) ||
			   (m.type == 'D' && row == out->rows.n_rows)) {
			rc = E_CORRUPT;
		} else if (m.type == 'D') {
			keys = arena_bytes(arena, keys);
			out->rows.values[row++] =
				(struct value){ VALUE_TEXT, keys };
			rc = keys.data ? OK : E_NOMEM;
		}
	}
	buf_fini(&w->result);
	w->result = rest;
	return rc == OK ? buf_error(&rest) : rc;
}

/* ---- one call ---- */

static void wire_call_init(struct wire_call *w, struct pg_connection *c,
			   struct bytes sql)
{
	*w = (struct wire_call){
		.call = {
			.run.drop = drop_result,
			.at = at_gate_engine(c->s->gate),
			.own = { .send = send_statement, .receive = receive_statement },
			.run_alone = run_alone,
			.tag = command_tag,
			.split = split_result,
			.take_keys = take_key_column,
			.rows = take_engine_rows,
		},
		.c = c,
		.sql = sql,
	};
	buf_init(&w->result, &mem_heap);
}

/* The client gets the statement's own error with its notices, or else the engine's. */
static void report_failure(struct wire_call *w, int rc)
{
	struct pg_connection *c = w->c;
	struct bytes messages = buf_bytes(&w->result);
	struct pg_message m;

	for (const char *type = w->unanswered;
	     type && *type && *type <= w->acknowledged; type++)
		pg_put_message(&c->s->client.out, (uint8_t)*type, BYTES(""));
	if (w->call.run.result.native && rc != E_UNKNOWN && messages.len > 0) {
		while (pg_next_message(&messages, &m))
			if (m.type == 'N' || m.type == 'E')
				buf_put(&c->s->client.out,
					pg_message_bytes(&m));
		c->closing |= c->s->server.error != OK;
	} else {
		pg_send_gate_error(c, w->sql);
	}
	if (!c->closing)
		pg_fail_transaction(c);
	at_gate_statement_failed(c->s->gate);
}

static void report_query_result(struct at_run *run, int rc)
{
	struct wire_call *w = CONTAINER_OF(run, struct wire_call, call.run);
	struct bytes messages = buf_bytes(&w->result);
	struct pg_message m;

	w->reported = true;
	if (rc != OK)
		report_failure(w, rc);
	while (rc == OK && pg_next_message(&messages, &m))
		if (m.type != 'n')
			buf_put(&w->c->s->client.out, pg_message_bytes(&m));
	buf_clear(&w->result);
}

bool pg_engine_query(struct pg_connection *c, struct bytes sql)
{
	struct wire_call w;
	int rc;

	wire_call_init(&w, c, sql);
	w.call.run.shape.several = true;
	w.call.run.next = report_query_result;
	rc = pq_call_run(&w.call, sql, NULL, 0);
	if (!w.reported)
		report_query_result(&w.call.run, rc);
	buf_fini(&w.result);
	return rc == OK;
}

/* Asks the server which types it infers for the statement's parameters. */
static int describe_parameters(struct wire_call *w)
{
	struct pg_connection *c = w->c;
	struct pg_target target = { .name = w->statement->parse.name };
	struct pg_message m;
	int rc = OK;

	pg_trip_begin(c);
	if (target.name.len == 0) {
		pg_trip_parse(c, w->statement->parse);
		target.name = BYTES(PG_SCRATCH);
	}
	pg_put_target(&c->s->server.out, 'D', target);
	pg_put_message(&c->s->server.out, 'S', BYTES(""));
	while (pg_trip_next(c, &m)) {
		if (m.type == 'Z')
			return rc;
		if (m.type == 't')
			pg_statement_describe(w->statement, m.body);
		if (m.type == 'E')
			rc = keep_reply(w, &m);
	}
	return at_fail_db(w->call.at,
			  pg_trip_fail(c, pg_of(at_db(w->call.at)), NULL),
			  "describing the statement");
}

static void list_parameters(const struct wire_call *w, struct pq_param *out)
{
	struct reader r = reader_of(w->bind->values);
	struct bytes types = pg_statement_types(w->statement);

	for (size_t i = 0; i < w->bind->n_values; i++)
		out[i] = (struct pq_param){
			.data = pg_read_value(&r),
			.binary = pg_format_of(w->bind->formats, i) != 0,
			.type = pg_type_of(types, i)
		};
}

static int run_bound(struct wire_call *w)
{
	struct treaty_at *at = w->call.at;
	const size_t n = w->bind->n_values;
	struct pq_param *params =
		arena_array(at_call_arena(at), n + 1, sizeof *params);

	if (!params)
		return at_fail(at, E_NOMEM, "out of memory for parameters");
	list_parameters(w, params);
	if (!w->statement->described && pq_params_need_types(params, n) &&
	    db_state(at_db(at)) != DB_FAILED) {
		int rc = describe_parameters(w);

		if (rc != OK)
			return rc;
		list_parameters(w, params);
	}
	/* In a failed transaction the server refuses the statement, whatever its values. */
	return pq_call_run(&w->call, w->sql, params,
			   db_state(at_db(at)) == DB_FAILED ? 0 : n);
}

bool pg_engine_execute(struct pg_connection *c, struct pg_bound *bound,
		       struct buf *result)
{
	struct wire_call w;
	int rc;

	wire_call_init(&w, c, bound->statement->parse.sql);
	w.statement = bound->statement;
	w.bind = bound->bind;
	w.unanswered = bound->unanswered;
	w.call.run.in_batch = bound->in_batch;
	w.call.run.keep = bound->bind->statement.len > 0;
	w.call.run.serial = w.call.run.keep ? &w.statement->serial : NULL;
	rc = run_bound(&w);
	if (rc != OK)
		report_failure(&w, rc);
	bound->statement->parsed = true;
	bound->repeatable = w.repeatable;
	*result = w.result;
	return rc == OK;
}

/* ---- the same INSERT many times ---- */

/* One more execution at *at of the client's input, with the same Parse again or
 * without one. *at moves behind it. */
static bool find_repeat(struct pg_connection *c, const struct pg_statement *s,
			size_t *at, bool *parses, struct pg_execution *out)
{
	const struct bytes input = stream_peek(&c->s->client);
	struct bytes rest = input.data ? bytes_from(input, *at) : input;
	struct pg_parse parse;
	struct pg_message m;

	if (!pg_next_message(&rest, &m))
		return false;
	*parses = m.type == 'P';
	if (*parses &&
	    !(pg_read_parse(m.body, &parse) && parse.name.len == 0 &&
	      s->parse.name.len == 0 && bytes_equal(parse.sql, s->parse.sql) &&
	      bytes_equal(parse.types, s->parse.types)))
		return false;
	if (pg_ahead_executes(input, *at + (*parses ? m.size : 0), input.len,
			      out) != PG_AHEAD_YES ||
	    out->bind.portal.len > 0 ||
	    !bytes_equal(out->bind.statement, s->parse.name))
		return false;
	*at = out->end;
	return true;
}

/* Sends them with the engine's text, and returns how many. */
static size_t send_repeats(struct pg_connection *c,
			   const struct pg_bound *first)
{
	const struct pg_statement *s = first->statement;
	struct pg_execution e;
	size_t n = 0, at = 0;
	bool parses;

	for (; n < REPEATS_MAX && find_repeat(c, s, &at, &parses, &e); n++) {
		if (n == 0) {
			pg_trip_begin(c);
			pg_trip_parse(
				c, (struct pg_parse){
					   .sql = bytes_of(first->repeatable),
					   .types = pg_statement_types(s) });
		}
		e.bind.statement = BYTES(PG_SCRATCH);
		e.bind.result_formats = BYTES("\0\1");
		pg_trip_execute(c, e.bind);
	}
	if (n > 0)
		pg_put_message(&c->s->server.out, 'S', BYTES(""));
	return n;
}

static int refuse_other_way(struct wire_call *w)
{
	return driver_fail(
		at_db(w->call.at), E_CONFLICT, DB_SERIALIZATION, "", 0,
		"the table changed during a batch of inserts; run the transaction again");
}

/* Takes the replies of one execution off the front of w->stored. */
static int take_stored(struct wire_call *w)
{
	struct pg_message m;

	while (pg_next_message(&w->stored, &m)) {
		int rc = keep_reply(w, &m);

		if (rc != OK || m.type == 'C')
			return rc == OK ? buf_error(&w->result) : rc;
	}
	return pg_trip_fail(w->c, pg_of(at_db(w->call.at)), NULL);
}

/* The engine must ask for what was sent, and only once. */
static int hand_over_stored(struct pq_call *call)
{
	struct wire_call *w = wire_call_of(call);

	if (w->tag[0] || !call->engine_rows ||
	    strcmp(call->text, w->stored_text) != 0)
		return refuse_other_way(w);
	return take_stored(w);
}

static bool send_nothing(struct pg_own *own)
{
	(void)own;
	return true;
}

static int receive_nothing(struct pg_own *own)
{
	return refuse_other_way(CONTAINER_OF(own, struct wire_call, call.own));
}

/* Answers the next execution from the stored replies. If the batch has failed, its rows
 * will be rolled back, and the engine need not know them. */
static bool answer_repeat(struct pg_connection *c, const struct pg_bound *first,
			  struct bytes *replies, bool failed)
{
	struct buf *out = &c->s->client.out;
	struct pg_execution e;
	struct wire_call w;
	struct pg_message m;
	size_t at = 0;
	bool parses;
	int rc;

	REQUIRE(find_repeat(c, first->statement, &at, &parses, &e));
	wire_call_init(&w, c, first->statement->parse.sql);
	w.statement = first->statement;
	w.bind = &e.bind;
	w.unanswered = parses ? "12" : "2";
	w.acknowledged = '1';
	w.stored = *replies;
	w.stored_text = w.call.text = first->repeatable;
	w.call.run_alone = hand_over_stored;
	w.call.own = (struct pg_own){ .send = send_nothing,
				      .receive = receive_nothing };
	arena_reset(at_call_arena(w.call.at));
	rc = failed ? take_stored(&w) : run_bound(&w);
	if (rc != OK && failed && !w.call.run.result.native)
		rc = at_fail_db(w.call.at, rc, "running the statement");
	if (rc == OK) {
		if (parses)
			pg_put_message(out, '1', BYTES(""));
		pg_put_message(out, '2', BYTES(""));
		if (e.describes)
			pg_put_message(out, 'n', BYTES(""));
		for (struct bytes rest = buf_bytes(&w.result);
		     pg_next_message(&rest, &m);)
			if (m.type == 'N' || m.type == 'C')
				buf_put(out, pg_message_bytes(&m));
	} else {
		report_failure(&w, rc);
	}
	session_count(c->s, COUNT_IN_XID);
	stream_skip(&c->s->client, at);
	*replies = w.stored;
	buf_fini(&w.result);
	return rc == OK;
}

bool pg_engine_repeat(struct pg_connection *c, const struct pg_bound *first)
{
	size_t n = send_repeats(c, first);
	struct bytes rest;
	struct pg_message m;
	struct buf replies;
	bool ok = true, failed;

	if (n == 0)
		return true;
	buf_init(&replies, &mem_heap);
	while (pg_trip_next(c, &m) && m.type != 'Z')
		buf_put(&replies, pg_message_bytes(&m));
	ok = pg_has_memory(c, buf_error(&replies));
	failed = c->tracker.status != 'T' || c->s->server.error != OK;
	rest = buf_bytes(&replies);
	for (size_t i = 0; ok && i < n; i++)
		ok = answer_repeat(c, first, &rest, failed);
	buf_fini(&replies);
	/* Every statement has succeeded, but the transaction has failed or is lost. */
	if (ok && failed)
		pg_send_fatal(
			c, "08006",
			"the connection to the database failed during a batch of inserts");
	return ok && !failed;
}
