#include "proxy/my/connection.h"

#include "base/log.h"
#include "rm-agent/db/my/my.h"

#include <stdio.h>

/*
 * The MySQL driver's transport on a client's server session: it carries the AT
 * engine's own statements. Commands are buffered until a reply is needed, so all
 * that are sent together take one round trip.
 */

#define ER_NET_READ_ERROR 1158

struct wire_handle {
	struct myproxy *c;
	uint64_t generation; /* a reset of the session closes all statements */
	struct mywire_statement *st;
};

/* A result set being read. */
struct wire_rows {
	struct arena *arena;
	bool binary;
	size_t n_columns;
	MYSQL_FIELD *fields;
	struct mywire_value *cells;
	struct buf values; /* struct value, row by row */
};

int myproxy_db_error(struct myproxy *c, struct bytes message)
{
	char text[sizeof c->db->db.error.message];
	struct mywire_error error;

	(void)mywire_read_error(message, &error);
	(void)snprintf(text, sizeof text, "%.*s", (int)error.message.len,
		       (const char *)error.message.data);
	return my_fail(c->db, error.number, error.sqlstate, text);
}

int myproxy_db_lost(struct myproxy *c)
{
	return my_fail(
		c->db, ER_NET_READ_ERROR, "08S01",
		c->broken == E_LIMIT
			? "treaty-proxy: a row is bigger than the setting message_max"
			: "treaty-proxy: the connection to the database was lost");
}

/* ---- results ---- */

bool myproxy_fixed_of(const struct mywire_value *v, union my_fixed *out)
{
	const uint64_t bits = mywire_value_bits(v);
	const uint32_t low = (uint32_t)bits;
	struct mywire_time t;

	switch (v->type) {
	case MYWIRE_TYPE_FLOAT:
		memcpy(&out->f, &low, sizeof out->f);
		return true;
	case MYWIRE_TYPE_DATE:
	case MYWIRE_TYPE_TIME:
	case MYWIRE_TYPE_DATETIME:
	case MYWIRE_TYPE_TIMESTAMP:
		if (!mywire_value_time(v, &t))
			return false;
		out->t = (MYSQL_TIME){ .neg = t.negative,
				       .year = t.year,
				       .month = t.month,
				       .day = t.day,
				       .hour = t.hour,
				       .minute = t.minute,
				       .second = t.second,
				       .second_part = t.microsecond };
		return true;
	default: /* .i or .d */
		memcpy(out, &bits, sizeof bits);
		return true;
	}
}

static int fail_malformed(struct my_db *m, const char *what)
{
	return driver_fail(&m->db, E_IO, DB_OTHER, "", 0, what);
}

/* From the definitions in `columns`, each by buf_put_bytes(). */
static int describe_fields(struct my_db *m, const struct buf *columns,
			   struct wire_rows *rows)
{
	const struct myproxy *c = m->ctx;
	struct reader r = reader_of(buf_bytes(columns));
	const size_t n = rows->n_columns;

	rows->fields = arena_array(rows->arena, n, sizeof *rows->fields);
	rows->cells = arena_array(rows->arena, n, sizeof *rows->cells);
	if (!rows->fields || !rows->cells || buf_error(columns) != OK)
		return driver_nomem(&m->db);
	for (size_t i = 0; i < n; i++) {
		struct mywire_column column;

		if (!mywire_read_column(c->capabilities, read_bytes(&r),
					&column))
			return fail_malformed(
				m,
				"the server does not describe its columns; SET resultset_metadata = FULL");
		rows->fields[i] = (MYSQL_FIELD){
			.name = (char *)(uintptr_t)column.name.data,
			.name_length = (unsigned)column.name.len,
			.length = column.length,
			.flags = column.flags,
			.decimals = column.decimals,
			.charsetnr = column.charset,
			.type = (enum enum_field_types)column.type,
		};
		rows->cells[i].type = column.type;
		rows->cells[i].is_unsigned = column.flags & UNSIGNED_FLAG;
	}
	return OK;
}

static int convert_cell(struct my_db *m, const struct wire_rows *rows, size_t i,
			struct value *out)
{
	const struct mywire_value *cell = &rows->cells[i];
	const MYSQL_FIELD *field = &rows->fields[i];
	union my_fixed fixed;
	struct bytes data;

	if (rows->binary && mywire_is_fixed(cell->type))
		return myproxy_fixed_of(cell, &fixed)
			       ? my_fixed_value(m, field, &fixed, rows->arena,
						out)
			       : fail_malformed(
					 m, "the server sent a malformed time");
	data = arena_bytes(rows->arena, cell->data);
	if (!data.data)
		return driver_nomem(&m->db);
	*out = (struct value){ VALUE_TEXT, data };
	return rows->binary ? my_string_value(m, field, data, rows->arena, out)
			    : OK;
}

static int add_row(struct my_db *m, struct wire_rows *rows,
		   struct bytes message)
{
	int rc = OK;

	if (!mywire_read_row(message, rows->binary, rows->cells,
			     rows->n_columns))
		return fail_malformed(m, "the server sent a malformed row");
	for (size_t i = 0; rc == OK && i < rows->n_columns; i++) {
		struct value value = { .type = VALUE_NULL };

		if (!rows->cells[i].is_null)
			rc = convert_cell(m, rows, i, &value);
		buf_put(&rows->values, (struct bytes){ (const uint8_t *)&value,
						       sizeof value });
	}
	return rc;
}

static int finish_result(struct my_db *m, const struct mywire_reply *reply,
			 const struct wire_rows *rows, struct db_result *out)
{
	char info[80];

	(void)snprintf(info, sizeof info, "%.*s", (int)reply->ok.info.len,
		       reply->ok.info.len ? (const char *)reply->ok.info.data
					  : "");
	out->warnings = reply->ok.warnings;
	if (!rows->fields) {
		out->affected = reply->ok.affected;
		out->matched = my_matched_rows(info, out->affected);
		out->changed = my_changed_rows(info, out->affected);
		out->last_insert_id = reply->ok.insert_id;
		return OK;
	}
	out->affected = out->matched = reply->n_rows;
	out->last_insert_id = 0;
	if (buf_error(&rows->values) != OK ||
	    driver_result(out, rows->arena, rows->n_columns,
			  (size_t)reply->n_rows) != OK)
		return driver_nomem(&m->db);
	if (rows->values.len > 0)
		memcpy(out->values, rows->values.data, rows->values.len);
	return my_describe_columns(m, rows->fields, rows->arena, out);
}

/* Reads the whole reply also after a failure, so that the next one is in step.
 * Only its first result is returned: that of CALL is followed by a status. */
static int read_reply(struct myproxy *c, struct buf *columns,
		      struct wire_rows *rows, struct db_result *out)
{
	struct mywire_reply reply;
	int rc = OK;

	mywire_reply_init(&reply, c->capabilities, MYWIRE_QUERY, false);
	while (reply.state != MYWIRE_REPLY_DONE) {
		enum mywire_part part;
		struct bytes message;

		if (myproxy_read_part(c, &reply, &message, &part) != OK)
			return myproxy_db_lost(c);
		if (part == MYWIRE_PART_ERROR)
			return myproxy_db_error(c, message);
		if (part == MYWIRE_PART_LOCAL_FILE) {
			(void)myproxy_protocol_error(
				c, "the server asked the AT engine for a file");
			return myproxy_db_lost(c);
		}
		if (part == MYWIRE_PART_RESULT_SET && reply.has_definitions)
			buf_clear(columns);
		if (part == MYWIRE_PART_COLUMN)
			buf_put_bytes(columns, message);
		if (!out || rc != OK ||
		    (part != MYWIRE_PART_ROW && part != MYWIRE_PART_OK))
			continue;
		rows->n_columns = reply.n_columns;
		if (!rows->fields && rows->n_columns > 0)
			rc = describe_fields(c->db, columns, rows);
		if (rc == OK && part == MYWIRE_PART_ROW)
			rc = add_row(c->db, rows, message);
		if (rc == OK && part == MYWIRE_PART_OK) {
			rc = finish_result(c->db, &reply, rows, out);
			out = NULL;
		}
	}
	return rc;
}

static int wire_receive(struct my_db *m, void *handle, struct arena *arena,
			struct db_result *out)
{
	struct wire_handle *h = handle;
	struct wire_rows rows = { .arena = arena, .binary = h != NULL };
	struct buf columns;
	int rc;

	buf_init(&rows.values, &mem_heap);
	buf_init(&columns, &mem_heap);
	if (out)
		*out = (struct db_result){ 0 };
	rc = read_reply(m->ctx, h ? &h->st->columns : &columns, &rows, out);
	buf_fini(&columns);
	buf_fini(&rows.values);
	return rc;
}

/* ---- commands ---- */

static int wire_prepare(struct my_db *m, struct bytes text, void **out)
{
	struct myproxy *c = m->ctx;
	struct wire_handle *h = mem_alloc(&mem_heap, sizeof *h);
	int rc;

	if (!h)
		return driver_nomem(&m->db);
	*h = (struct wire_handle){ .c = c, .generation = c->generation };
	if (myproxy_prepare(c, text, &c->scratch, &h->st) != OK)
		rc = myproxy_db_lost(c);
	else
		rc = h->st ? OK : myproxy_db_error(c, buf_bytes(&c->scratch));
	if (rc == OK)
		*out = h;
	else
		mem_free(&mem_heap, h);
	return rc;
}

static struct my_handle_facts wire_describe(void *handle)
{
	const struct wire_handle *h = handle;

	return (struct my_handle_facts){
		.valid = h->generation == h->c->generation,
		.n_params = h->st->n_params,
		.n_columns = h->st->n_columns,
	};
}

static void wire_close_handle(struct my_db *m, void *handle)
{
	struct wire_handle *h = handle;

	if (wire_describe(h).valid)
		myproxy_send_own_statement_command(m->ctx, MYWIRE_STMT_CLOSE,
						   h->st->id);
	mywire_statement_free(h->st);
	mem_free(&mem_heap, h);
}

/* my_bind_params() binds NULL, strings, and numbers of 8 bytes. */
static int wire_send(struct my_db *m, void *handle, MYSQL_BIND *params)
{
	const struct mywire_statement *st = ((struct wire_handle *)handle)->st;
	struct myproxy *c = m->ctx;
	struct mywire_execute execute = {
		.values = mem_array(&mem_heap, st->n_params + 1,
				    sizeof *execute.values),
		.n_values = st->n_params,
	};
	uint64_t *numbers =
		mem_array(&mem_heap, st->n_params + 1, sizeof *numbers);
	const bool has_memory = execute.values && numbers;

	for (size_t i = 0; has_memory && i < st->n_params; i++) {
		const MYSQL_BIND *b = &params[i];
		struct mywire_value *v = &execute.values[i];

		v->type = (uint8_t)b->buffer_type;
		v->is_unsigned = b->is_unsigned;
		v->is_null = b->buffer_type == MYSQL_TYPE_NULL;
		v->data = (struct bytes){ b->buffer, b->buffer_length };
		if (!mywire_is_fixed(v->type))
			continue;
		memcpy(&numbers[i], b->buffer, sizeof *numbers);
		numbers[i] = htole64(numbers[i]);
		v->data = (struct bytes){ (uint8_t *)&numbers[i],
					  sizeof *numbers };
	}
	if (has_memory) {
		buf_clear(&c->scratch);
		mywire_put_execute(&c->scratch, c->capabilities, st->id,
				   &execute);
		myproxy_send_own(c);
	}
	mem_free(&mem_heap, execute.values);
	mem_free(&mem_heap, numbers);
	if (!has_memory)
		return driver_nomem(&m->db);
	return c->broken ? myproxy_db_lost(c) : OK;
}

static int wire_send_text(struct my_db *m, struct bytes text)
{
	struct myproxy *c = m->ctx;

	myproxy_send_own_query(c, text);
	return c->broken ? myproxy_db_lost(c) : OK;
}

/* ---- the session ---- */

static enum db_state wire_state(struct my_db *m)
{
	const struct myproxy *c = m->ctx;

	if (c->broken != OK)
		return DB_GONE;
	/* An outstanding ping must not hide a failed transaction from the gate. */
	return c->n_pending > 0 && !m->failed ? DB_BUSY : DB_IDLE;
}

static struct my_session_facts wire_session(struct my_db *m)
{
	const struct myproxy *c = m->ctx;

	return (struct my_session_facts){
		.status = c->status,
		.found_rows = c->capabilities & MYWIRE_FOUND_ROWS,
		.database = c->database,
		.info = c->info[0] ? c->info : NULL,
		.connection_id = c->greeting.connection_id,
	};
}

static bool wire_pipeline(struct my_db *m, bool on)
{
	(void)m;
	(void)on;
	return true;
}

static int wire_last_error(struct my_db *m)
{
	struct myproxy *c = m->ctx;

	return myproxy_db_error(c, buf_bytes(&c->last));
}

static void wire_close(struct my_db *m)
{
	struct myproxy *c = m->ctx;

	c->db = NULL;
}

static const struct my_transport wire_transport = {
	.state = wire_state,
	.session = wire_session,
	.prepare = wire_prepare,
	.describe = wire_describe,
	.close_handle = wire_close_handle,
	.pipeline = wire_pipeline,
	.send = wire_send,
	.send_text = wire_send_text,
	.receive = wire_receive,
	.last_error = wire_last_error,
	.close = wire_close,
};

int myproxy_open_db(void *ctx, struct db **out, struct db_error *error)
{
	struct myproxy *c = ctx;

	c->db = my_new(&mem_heap, &wire_transport, c->greeting.mariadb,
		       c->greeting.version);
	if (!c->db)
		return error_set(error, E_NOMEM, DB_OTHER, "", 0,
				 "out of memory");
	c->db->ctx = c;
	previous_attach(&c->previous, &c->db->db);
	*out = &c->db->db;
	return OK;
}

int myproxy_activate_role(struct myproxy *c)
{
	struct my_db *const engines = c->db;

	/* A driver of its own, because the gate opens the engine's only when it needs one. */
	c->db = my_new(&mem_heap, &wire_transport, c->greeting.mariadb,
		       c->greeting.version);
	if (c->db) {
		c->db->ctx = c;
		if (my_activate_role(c->db, &c->has_role) != OK &&
		    c->broken == OK)
			LOG_WARN(
				"the login's role was not activated, so this connection cannot write; repeat \"treaty at install\"",
				LOG_U("connection", c->s->id),
				LOG_S("error", c->db->db.error.message));
		db_free(&c->db->db);
	} else {
		(void)myproxy_check(c, E_NOMEM);
	}
	c->db = engines;
	return c->broken;
}
