#include "undo/whole_row.h"

#include "base/hex.h"
#include "undo/mysql_text.h"
#include "undo/quote.h"

#include <inttypes.h>

/* ---- counting ---- */

struct row_count *row_counts_find(const struct row_counts *c,
				  const struct row *row)
{
	struct map_node *n = map_find(&c->map, row_hash(c->table, row));

	for (; n; n = map_find_next(n)) {
		struct row_count *e = CONTAINER_OF(n, struct row_count, node);

		if (row_equal(c->table, e->row, row))
			return e;
	}
	return NULL;
}

int row_counts_init(struct row_counts *c, struct arena *arena,
		    const struct image *before, const struct image *after)
{
	const struct image *const images[] = { before, after };

	*c = (struct row_counts){ .table = before->table };
	c->list = arena_array(arena,
			      before->n_rows + (after ? after->n_rows : 0) + 1,
			      sizeof *c->list);
	if (!c->list || map_init(&c->map, &arena->as_mem) != OK)
		return E_NOMEM;
	for (size_t side = 0; side < 2 && images[side]; side++)
		for (size_t i = 0; i < images[side]->n_rows; i++) {
			const struct row *row = &images[side]->rows[i];
			struct row_count *e = row_counts_find(c, row);

			if (!e) {
				e = &c->list[c->n++];
				e->row = row;
				map_insert(&c->map, &e->node,
					   row_hash(c->table, row));
			}
			e->before += side == 0;
			e->after += side == 1;
		}
	return OK;
}

/* ---- the condition ---- */

struct row_match {
	struct buf *out;
	struct arena arena;
	const struct table *table;
	struct row_counts rows;
	const char **names; /* SQL for each column; NULL: it is not compared */
};

static bool has_type(const struct column *c, const char *const *names)
{
	for (; *names; names++) {
		const struct bytes name = bytes_of(*names);

		if (bytes_has_prefix(c->type, name) &&
		    (c->type.len == name.len ||
		     strchr("( ", c->type.data[name.len])))
			return c->type.data[c->type.len - 1] != ']';
	}
	return false;
}

/* The literal has the same meaning under all settings. */
static void put_match_literal(struct buf *out, enum dialect dialect,
			      struct value v)
{
	if (dialect == DIALECT_MYSQL && v.type == VALUE_INT) {
		buf_put(out, v.data);
		return;
	}
	if (dialect == DIALECT_MYSQL) {
		buf_put_text(out, v.type == VALUE_BYTES ? "X'" : "_utf8mb4 X'");
		hex_put(out, v.data);
	} else if (v.type == VALUE_BYTES) {
		buf_put_text(out, "E'\\\\x");
		hex_put(out, v.data);
	} else {
		buf_put_text(out, "E'");
		for (size_t i = 0; i < v.data.len; i++) {
			if (v.data.data[i] == '\'' || v.data.data[i] == '\\')
				buf_put_u8(out, v.data.data[i]);
			buf_put_u8(out, v.data.data[i]);
		}
	}
	buf_put_char(out, '\'');
}

#define INDEXED_LEN_MAX 100

/* Whether = is sure to find the value, in any character set. */
static bool is_plain_value(struct value v)
{
	for (size_t i = 0; v.type != VALUE_BYTES && i < v.data.len; i++) {
		const uint8_t c = v.data.data[i];

		if (v.type == VALUE_INT
			    ? (c < '0' || c > '9') && (c != '-' || i > 0)
			    : c < ' ' || c > 'z' || c == '\\')
			return false;
	}
	return v.data.len <= INDEXED_LEN_MAX;
}

/* Appends "column IN (…) AND ", so that the server can use an index. It probes a composite
 * index for every combination of such lists; *budget bounds their number. */
static int put_index_term(struct row_match *m, size_t column, size_t *budget)
{
	static const char *const indexable[] = {
		"tinyint", "smallint", "mediumint", "int",     "integer",
		"bigint",  "uuid",     "char",      "varchar", "character",
		"text",    "binary",   "varbinary", "bytea",   NULL
	};
	const struct table narrow = { .columns = &m->table->columns[column],
				      .n_columns = 1 };
	struct image values = { .table = &narrow };
	struct row_counts distinct;

	if (!m->names[column] || !has_type(narrow.columns, indexable))
		return OK;
	values.rows = arena_array(&m->arena, m->rows.n, sizeof *values.rows);
	if (!values.rows)
		return E_NOMEM;
	for (size_t i = 0; i < m->rows.n; i++) {
		const struct value *v = &m->rows.list[i].row->values[column];

		if (!is_plain_value(*v))
			return OK;
		if (v->type != VALUE_NULL)
			values.rows[values.n_rows++].values = v;
	}
	if (row_counts_init(&distinct, &m->arena, &values, NULL) != OK)
		return E_NOMEM;
	if (distinct.n == 0 || distinct.n > *budget)
		return OK;
	*budget /= distinct.n;
	buf_printf(m->out, "(%s IN (", m->names[column]);
	for (size_t i = 0; i < distinct.n; i++) {
		buf_put_text(m->out, i ? ", " : "");
		put_match_literal(m->out, m->table->dialect,
				  distinct.list[i].row->values[0]);
	}
	buf_printf(m->out,
		   values.n_rows < m->rows.n ? ") OR %s IS NULL) AND "
					     : ") AND %s IS NOT NULL) AND ",
		   m->names[column]);
	return OK;
}

/* PostgreSQL prints both sides, so the session's output formats do not matter.
 * `row` NULL: the table's columns. */
static void put_row_text(const struct row_match *m, const struct row *row)
{
	buf_put_text(m->out, "(ROW(0");
	for (size_t c = 0; c < m->table->n_columns; c++) {
		if (!m->names[c])
			continue;
		buf_put_text(m->out, ", ");
		if (!row) {
			buf_put_text(m->out, m->names[c]);
		} else if (row->values[c].type == VALUE_NULL) {
			buf_put_text(m->out, "NULL");
		} else {
			put_match_literal(m->out, DIALECT_POSTGRES,
					  row->values[c]);
			buf_put_text(m->out, "::");
			buf_put(m->out, m->table->columns[c].type);
		}
	}
	buf_put_text(m->out, ")::pg_catalog.text)");
}

/* MySQL's CRC32(). */
static uint32_t crc32_of(struct bytes b)
{
	uint32_t crc = UINT32_MAX;

	for (size_t i = 0; i < b.len; i++) {
		crc ^= b.data[i];
		for (int bit = 0; bit < 8; bit++)
			crc = crc >> 1 ^ (crc & 1 ? 0xedb88320U : 0);
	}
	return ~crc;
}

/* How a MySQL value enters its row's checksum. Of a type whose text only the server can
 * predict, such as FLOAT, that is only whether it is NULL. */
enum checksum_form {
	SUM_NULLNESS,
	SUM_NUMBER,
	SUM_TEXT,
	SUM_BYTES,
	SUM_SECONDS,
	SUM_INSTANT
};

static enum checksum_form checksum_form_of(const struct column *c)
{
	static const char *const blobs[] = { "binary", "varbinary",  "tinyblob",
					     "blob",   "mediumblob", "longblob",
					     NULL };
	static const char *const printed[] = { "uuid", "inet4", "inet6", NULL };

	if (c->class == VALUE_INT || c->class == VALUE_NUMBER)
		return SUM_NUMBER;
	if (c->class == VALUE_TEXT || has_type(c, printed))
		return SUM_TEXT;
	if (c->class == VALUE_DATE || c->class == VALUE_TIMESTAMP)
		return SUM_SECONDS;
	if (c->class == VALUE_TIMESTAMPTZ)
		return SUM_INSTANT;
	return has_type(c, blobs) ? SUM_BYTES : SUM_NULLNESS;
}

#define EPOCH "1970-01-01 00:00:00"

static void put_column_checksum(struct buf *out, const struct column *c,
				const char *name)
{
	buf_printf(out, ", IF(%s <=> NULL, -1, CRC32(", name);
	switch (checksum_form_of(c)) {
	case SUM_NULLNESS:
		buf_put_text(out, "X''");
		break;
	case SUM_NUMBER:
		buf_printf(out, "CONVERT(%s + 0 USING ascii)", name);
		break;
	case SUM_TEXT:
		mysql_text_put_read(out, c, name);
		break;
	case SUM_BYTES:
		buf_put_text(out, name);
		break;
	case SUM_SECONDS:
		buf_printf(out, "LEFT(CONVERT(%s USING ascii), 19)", name);
		break;
	case SUM_INSTANT:
		buf_printf(
			out,
			"LEFT(CONVERT(TIMESTAMP'" EPOCH
			"' + INTERVAL UNIX_TIMESTAMP(%s) SECOND USING ascii), 19)",
			name);
		break;
	}
	buf_put_text(out, "))");
}

/* What put_column_checksum() gives for this value. */
static int64_t value_checksum(const struct column *c, struct value v)
{
	const enum checksum_form form = checksum_form_of(c);
	struct bytes b = v.data;

	if (v.type == VALUE_NULL)
		return -1;
	while (form == SUM_NUMBER && b.len > 1 && b.data[0] == '0' &&
	       b.data[1] != '.')
		b = (struct bytes){ b.data + 1, b.len - 1 }; /* ZEROFILL */
	if (form == SUM_INSTANT && bytes_has_prefix(b, BYTES("0000")))
		b = BYTES(EPOCH);
	if ((form == SUM_SECONDS || form == SUM_INSTANT) &&
	    b.len > strlen(EPOCH))
		b.len = strlen(EPOCH);
	return form == SUM_NULLNESS ? 0 : crc32_of(b);
}

static int put_checksums(struct row_match *m)
{
	const struct table *t = m->table;
	struct buf text;

	buf_put_text(m->out, "CRC32(CONVERT(CONCAT_WS(',', 0");
	for (size_t c = 0; c < t->n_columns; c++)
		if (m->names[c])
			put_column_checksum(m->out, &t->columns[c],
					    m->names[c]);
	buf_put_text(m->out, ") USING ascii)) IN (");
	buf_init(&text, &m->arena.as_mem);
	for (size_t i = 0; i < m->rows.n && buf_error(&text) == OK; i++) {
		buf_clear(&text);
		buf_put_char(&text, '0');
		for (size_t c = 0; c < t->n_columns; c++)
			if (m->names[c])
				buf_printf(&text, ",%" PRId64,
					   value_checksum(
						   &t->columns[c],
						   m->rows.list[i]
							   .row->values[c]));
		buf_printf(m->out, "%s%" PRIu32, i ? ", " : "",
			   crc32_of(buf_bytes(&text)));
	}
	buf_put_char(m->out, ')');
	return buf_error(&text);
}

#define PROBES_PER_ROW 32

void whole_row_put_match(struct buf *out, const struct image *rows,
			 const bool *ignored, struct bytes qualifier)
{
	const struct table *t = rows->table;
	struct row_match m = { .out = out, .table = t };
	size_t budget = PROBES_PER_ROW * rows->n_rows;
	int rc;

	if (rows->n_rows == 0) {
		buf_put_text(out, "1 = 0");
		return;
	}
	arena_init(&m.arena, rows->arena->mem, 0);
	m.names = arena_array(&m.arena, t->n_columns, sizeof *m.names);
	rc = m.names ? row_counts_init(&m.rows, &m.arena, rows, NULL) : E_NOMEM;
	buf_put_char(out, '(');
	for (size_t c = 0; rc == OK && c < t->n_columns; c++) {
		struct buf name;

		if (t->columns[c].generated || (ignored && ignored[c]))
			continue;
		buf_init(&name, &m.arena.as_mem);
		buf_put(&name, qualifier);
		buf_put_text(&name, qualifier.len ? "." : "");
		quote_name(&name, t->dialect, t->columns[c].name);
		m.names[c] = buf_text(&name);
		rc = buf_error(&name) == OK ? put_index_term(&m, c, &budget)
					    : E_NOMEM;
	}
	if (rc == OK && t->dialect == DIALECT_MYSQL) {
		rc = put_checksums(&m);
	} else if (rc == OK) {
		/* IS TRUE makes it a hashed subplan. As a join, it would become a nested
		 * loop whenever the planner expects few rows. */
		buf_put_char(out, '(');
		put_row_text(&m, NULL);
		for (size_t i = 0; i < m.rows.n; i++) {
			buf_put_text(out, i ? ", " : " IN (VALUES ");
			put_row_text(&m, m.rows.list[i].row);
		}
		buf_put_text(out, ")) IS TRUE");
	}
	buf_put_char(out, ')');
	if (rc != OK)
		out->error = rc;
	arena_fini(&m.arena);
}
