/* The PostgreSQL driver's transport on the session that the client opened. */

#include "proxy/pg/connection.h"

#include "rm-agent/db/pg/pg.h"

#include <stdlib.h>

#define SCRATCH BYTES(PG_SCRATCH)

/* ---- round trips ---- */

/* A failed trip leaves the portal behind. The reply to this Close also marks where the
 * trip's replies start: a COPY that fails early answers a Sync that it would otherwise
 * ignore, and that ReadyForQuery must not be taken for ours. */
void pg_trip_begin(struct pg_connection *c)
{
	pg_put_target(&c->s->server.out, 'C',
		      (struct pg_target){ true, SCRATCH });
	c->trip_is_new = true;
}

void pg_trip_parse(struct pg_connection *c, struct pg_parse parse)
{
	parse.name = SCRATCH;
	pg_put_target(&c->s->server.out, 'C',
		      (struct pg_target){ false, SCRATCH });
	pg_put_parse(&c->s->server.out, &parse);
}

void pg_trip_execute(struct pg_connection *c, struct pg_bind bind)
{
	/* Errors about parameters name the portal. */
	const struct pg_target portal = {
		true, pg_portal_find(&c->tracker.names, BYTES("")) ? SCRATCH
								   : BYTES("")
	};
	struct buf *out = &c->s->server.out;

	bind.portal = portal.name;
	pg_put_bind(out, &bind);
	pg_put_target(out, 'D', portal);
	pg_put_execute(out, portal.name);
	pg_put_target(out, 'C', portal);
}

static bool await_reply(struct pg_connection *c, struct pg_message *out)
{
	struct stream *server = &c->s->server;
	enum pg_framing framing;

	while ((framing = pg_frame(stream_peek(server), out)) !=
	       PG_FRAME_WHOLE) {
		int rc = framing == PG_FRAME_BAD
				 ? E_IO
				 : stream_need(server,
					       framing == PG_FRAME_PARTIAL
						       ? out->size
						       : PG_HEADER_SIZE);

		if (rc != OK) {
			(void)stream_fail(server, rc);
			return false;
		}
	}
	stream_skip(server, out->size);
	return true;
}

bool pg_trip_next(struct pg_connection *c, struct pg_message *out)
{
	while (await_reply(c, out)) {
		if (out->type == 'A' || out->type == 'S') {
			pg_note_report(c, out);
			buf_put(&c->s->client.out, pg_message_bytes(out));
		} else if (out->type == '3') {
			c->trip_is_new = false;
		} else if (out->type != 'Z') {
			return true;
		} else if (!c->trip_is_new && out->body.len == 1) {
			c->tracker.status = out->body.data[0];
			return true;
		}
	}
	return false;
}

int pg_trip_fail(struct pg_connection *c, struct pg_db *p,
		 const struct pg_message *error)
{
	struct pg_error_report report = { .field['M'] = c->s->server.why };
	struct reader r = reader_of(error ? error->body : BYTES(""));
	struct bytes text;
	uint8_t letter;

	if (!p)
		return E_IO;
	while (pg_next_field(&r, &letter, &text))
		if (letter < ARRAY_LEN(report.field))
			report.field[letter] = (const char *)text.data;
	return pg_fail(p, &report);
}

/* ---- results ---- */

static int read_columns(struct bytes body, size_t rows, struct arena *arena,
			struct pg_reply *out)
{
	struct reader r = reader_of(body);

	out->n_columns = read_u16(&r);
	out->columns =
		arena_array(arena, out->n_columns + 1, sizeof *out->columns);
	out->cells = arena_array(arena, out->n_columns * rows + 1,
				 sizeof *out->cells);
	if (!out->columns || !out->cells)
		return E_NOMEM;
	for (size_t i = 0; i < out->n_columns; i++) {
		struct bytes name;

		pg_read_column(&r, &name, &out->columns[i].type);
		out->columns[i].name = arena_text(arena, name);
		if (!out->columns[i].name)
			return E_NOMEM;
	}
	return reader_done(&r) ? OK : E_CORRUPT;
}

static int read_row(struct bytes body, struct arena *arena,
		    struct pg_reply *out)
{
	struct reader r = reader_of(body);

	if (!out->cells || read_u16(&r) != out->n_columns)
		return E_CORRUPT;
	for (size_t i = 0; i < out->n_columns; i++) {
		struct bytes *cell =
			&out->cells[out->n_rows * out->n_columns + i];
		struct bytes value = pg_read_value(&r);

		if (value.data && !(*cell = arena_bytes(arena, value)).data)
			return E_NOMEM;
	}
	out->n_rows++;
	return reader_done(&r) ? OK : E_CORRUPT;
}

static void read_tag(struct bytes body, struct pg_reply *out)
{
	struct bytes tag;

	if (pg_read_text(body, &tag) && tag.len < sizeof out->tag)
		memcpy(out->tag, tag.data, tag.len + 1);
}

int pg_reply_of(struct bytes messages, struct arena *arena,
		struct pg_reply *out)
{
	struct bytes rest = messages;
	struct pg_message m;
	size_t rows = 0;
	int rc = OK;

	*out = (struct pg_reply){ 0 };
	while (pg_next_message(&rest, &m))
		rows += m.type == 'D';
	while (rc == OK && pg_next_message(&messages, &m))
		if (m.type == 'T')
			rc = out->cells
				     ? E_CORRUPT
				     : read_columns(m.body, rows, arena, out);
		else if (m.type == 'D')
			rc = read_row(m.body, arena, out);
		else if (m.type == 'C')
			read_tag(m.body, out);
	return rc;
}

/* ---- the driver's requests ---- */

/* `scratch` takes the lists that the messages refer to. */
static void send_request(struct pg_connection *c, const struct pg_request *r,
			 struct buf *scratch)
{
	const struct pg_args *a = &r->args;
	struct pg_parse parse = { .name = bytes_of(r->name ? r->name : ""),
				  .sql = bytes_of(r->sql ? r->sql : "") };
	struct pg_bind bind = {
		.statement = r->kind == PG_RUN ? SCRATCH : parse.name,
		.n_values = a->n,
		.result_formats = r->binary ? BYTES("\0\1") : BYTES("")
	};

	if (r->kind == PG_PREPARE) {
		if (parse.name.len > 0)
			pg_put_parse(&c->s->server.out, &parse);
		else /* the unnamed statement is the client's */
			pg_trip_parse(c, parse);
		return;
	}
	buf_clear(scratch);
	for (size_t i = 0; i < a->n; i++)
		buf_put_u32(scratch, a->types ? a->types[i] : 0);
	for (size_t i = 0; i < a->n; i++)
		buf_put_u16(scratch, (uint16_t)a->format[i]);
	for (size_t i = 0; i < a->n; i++)
		if (a->data[i])
			buf_put_bytes(
				scratch,
				(struct bytes){ (const uint8_t *)a->data[i],
						(size_t)a->len[i] });
		else
			buf_put_u32(scratch, UINT32_MAX);
	if (buf_error(scratch) != OK) {
		(void)stream_fail(&c->s->server, E_NOMEM);
		return;
	}
	if (a->n > 0) {
		parse.types = (struct bytes){ scratch->data, 4 * a->n };
		bind.formats =
			(struct bytes){ scratch->data + 4 * a->n, 2 * a->n };
		bind.values = (struct bytes){ scratch->data + 6 * a->n,
					      scratch->len - 6 * a->n };
	}
	if (r->kind == PG_RUN)
		pg_trip_parse(c, parse);
	pg_trip_execute(c, bind);
}

static int receive_request(struct pg_connection *c, struct pg_db *p,
			   struct pg_request *r, struct arena *arena,
			   struct buf *rows)
{
	/* Notices of deferred triggers are the application's. */
	const bool commits = r->sql && strcmp(r->sql, "COMMIT") == 0;
	struct pg_message m;
	int rc = OK;

	buf_clear(rows);
	while (pg_trip_next(c, &m)) {
		if (m.type == 'E')
			return pg_trip_fail(c, p, &m);
		if (m.type == 'Z' || m.type == 'G' || m.type == 'W')
			break;
		if (m.type == '1' && r->kind == PG_PREPARE)
			return OK;
		if (m.type == 'N' && commits)
			buf_put(&c->s->client.out, pg_message_bytes(&m));
		if (arena && (m.type == 'T' || m.type == 'D'))
			buf_put(rows, pg_message_bytes(&m));
		if (m.type != 'C' && m.type != 'I')
			continue;
		if (arena)
			rc = buf_error(rows) == OK
				     ? pg_reply_of(buf_bytes(rows), arena,
						   &r->reply)
				     : E_NOMEM;
		if (rc == E_CORRUPT)
			break;
		read_tag(m.body, &r->reply);
		return rc == OK || !p ? rc : driver_nomem(&p->db);
	}
	(void)stream_fail(&c->s->server,
			  E_IO); /* unless it has failed before */
	return pg_trip_fail(c, p, NULL);
}

/* Reads up to ReadyForQuery. An implicit transaction commits, and may fail, there. */
static int finish_trip(struct pg_connection *c, struct pg_db *p, int rc)
{
	struct pg_message m;

	while (pg_trip_next(c, &m)) {
		if (m.type == 'Z')
			return rc;
		if (m.type == 'E' && rc == OK)
			rc = pg_trip_fail(c, p, &m);
	}
	return rc == OK ? pg_trip_fail(c, p, NULL) : rc;
}

static int run_requests(struct pg_connection *c, struct pg_db *p,
			struct pg_request *requests, size_t n,
			struct arena *arena, size_t *done)
{
	struct buf scratch;
	int rc = OK;

	REQUIRE(pg_tracker_at_rest(&c->tracker));
	buf_init(&scratch, &mem_heap);
	pg_trip_begin(c);
	for (size_t i = 0; i < n; i++)
		if (requests[i].kind != PG_RUN_OWN)
			send_request(c, &requests[i], &scratch);
		else if (!requests[i].own->send(requests[i].own))
			(void)stream_fail(&c->s->server, E_NOMEM);
	pg_put_message(&c->s->server.out, 'S', BYTES(""));
	for (*done = 0; rc == OK && *done < n; *done += rc == OK) {
		struct pg_request *r = &requests[*done];

		rc = r->kind == PG_RUN_OWN
			     ? r->own->receive(r->own)
			     : receive_request(c, p, r, arena, &scratch);
	}
	buf_fini(&scratch);
	if (rc != OK)
		return finish_trip(c, p, rc);
	rc = finish_trip(c, p, rc);
	*done -= rc != OK;
	return rc;
}

void pg_fail_transaction(struct pg_connection *c)
{
	struct buf *out = &c->s->server.out;

	if (c->tracker.status != 'T')
		return;
	pg_trip_begin(c);
	pg_put_target(out, 'D',
		      (struct pg_target){ true, BYTES(PG_ABORT_PORTAL) });
	pg_put_message(out, 'S', BYTES(""));
	(void)finish_trip(c, NULL, E_IO);
	/* A client could have given that name to a portal of its own. */
	if (c->tracker.status == 'T')
		(void)stream_fail(&c->s->server, E_IO);
}

/* ---- names that SQL has changed ---- */

static int compare_names(const void *a, const void *b)
{
	return bytes_compare(*(const struct bytes *)a,
			     *(const struct bytes *)b);
}

static bool is_listed(void *reply, struct bytes name)
{
	const struct pg_reply *r = reply;

	return bsearch(&name, r->cells, r->n_rows, sizeof name,
		       compare_names) != NULL;
}

/* The proxy has seen every Parse, so a name that no PREPARE defined means what it did. */
bool pg_verify_names(struct pg_connection *c)
{
	struct pg_request request = {
		.kind = PG_RUN,
		.sql = "SELECT name FROM pg_catalog.pg_prepared_statements WHERE NOT from_sql",
	};
	struct pg_reply *r = &request.reply;
	struct arena arena;
	size_t done;
	bool answered;

	arena_init(&arena, &mem_heap, 0);
	answered = run_requests(c, NULL, &request, 1, &arena, &done) == OK &&
		   r->n_columns == 1;
	if (answered) {
		qsort(r->cells, r->n_rows, sizeof *r->cells, compare_names);
		pg_slots_forget(&c->tracker.names, is_listed, r);
		c->tracker.names_in_doubt = false;
	}
	arena_fini(&arena);
	return answered;
}

/* ---- the transport ---- */

static enum db_state wire_state(struct pg_db *p)
{
	const struct pg_connection *c = p->link;

	if (c->closing || c->s->server.error != OK)
		return DB_GONE;
	if (!pg_tracker_at_rest(&c->tracker))
		return DB_BUSY;
	return c->tracker.status == 'I'   ? DB_IDLE
	       : c->tracker.status == 'T' ? DB_IN_TX
					  : DB_FAILED;
}

static const char *wire_parameter(struct pg_db *p, const char *name)
{
	const struct pg_connection *c = p->link;

	if (strcmp(name, "client_encoding") == 0)
		return c->client_encoding;
	if (strcmp(name, "server_encoding") == 0)
		return c->server_encoding;
	return strcmp(name, "standard_conforming_strings") == 0
		       ? c->standard_strings
		       : NULL;
}

static int wire_version(struct pg_db *p)
{
	return ((const struct pg_connection *)p->link)->version;
}

static int wire_backend_pid(struct pg_db *p)
{
	return ((const struct pg_connection *)p->link)->backend_pid;
}

static int wire_exchange(struct pg_db *p, struct pg_request *requests, size_t n,
			 struct arena *arena, size_t *done)
{
	return run_requests(p->link, p, requests, n, arena, done);
}

static void wire_abort(struct pg_db *p)
{
	pg_fail_transaction(p->link);
}

int pg_open_db(void *connection, struct db **out, struct db_error *error)
{
	static const struct pg_transport transport = {
		.state = wire_state,
		.parameter = wire_parameter,
		.version = wire_version,
		.backend_pid = wire_backend_pid,
		.exchange = wire_exchange,
		.abort = wire_abort,
	};

	return db_of_pg_transport(out, &mem_heap, &transport, connection,
				  error);
}
