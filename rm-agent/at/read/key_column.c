#include "rm-agent/at/read/key_column.h"

#include "base/hex.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/value_key.h"
#include "rm-agent/db/number.h"
#include "rm-agent/db/pg/pg.h"

/* The column whose value or lock text stands at that place of an image query's select list,
 * if the key column has a field for it; else SIZE_MAX. */
static size_t column_of_field(const struct locked_table *locked, size_t place)
{
	const struct target *target = locked->target;
	const struct table *t = target->table;
	size_t column = place;

	if (place >= t->n_columns) {
		place -= t->n_columns;
		for (size_t k = 0; k < t->n_key; k++)
			if (t->columns[t->key[k]].folds && place-- == 0)
				return t->key[k];
		if (place >= target->n_more)
			return SIZE_MAX;
		column = target->more[place];
	} else if (table_is_key(t, column)) {
		return column;
	}
	return locked->bars_children && value_keys_reference(target, column)
		       ? column
		       : SIZE_MAX;
}

/* ---- the expression ---- */

/* The bytes that the driver would make of the value; see my_value.c. */
static void put_mysql_field(struct buf *out, const struct column *column,
			    bool lock_text, const char *sql)
{
	const enum value_type class = column->class;
	unsigned bits = 0;

	if (!lock_text && (class == VALUE_TEXT || class == VALUE_BYTES)) {
		buf_printf(out, "CAST(%s AS BINARY)", sql);
		return;
	}
	buf_put_text(out, "CONVERT(");
	if (class == VALUE_BIT) {
		for (size_t i = 0; i < column->type.len; i++) /* bit(n) */
			if (column->type.data[i] >= '0' &&
			    column->type.data[i] <= '9')
				bits = 10 * bits + (column->type.data[i] - '0');
		buf_printf(out, "LPAD(BIN(%s + 0), %u, '0')", sql, bits);
	} else if (class == VALUE_FLOAT) { /* FLOAT prints only six digits */
		buf_printf(out, "%s + 0e0", sql);
	} else if (class == VALUE_INT) { /* without ZEROFILL */
		buf_printf(out, "%s + 0", sql);
	} else {
		buf_put_text(out, sql);
	}
	buf_put_text(out, " USING utf8mb4)");
}

static void put_key_field(struct buf *out, const struct locked_table *locked,
			  size_t column, bool lock_text)
{
	const struct table *t = locked->target->table;
	const struct catalog_column *spelled =
		&locked->target->cat.columns[column];
	struct buf sql;

	buf_init(&sql, out->mem);
	image_sql_column(&sql, locked->target, column,
			 lock_text ? spelled->lock : spelled->read,
			 locked->qualifier);
	if (t->dialect == DIALECT_POSTGRES) {
		/* Turns a domain into its base type, as a select list does. */
		buf_printf(out, "COALESCE(%s, NULL)", buf_text(&sql));
	} else {
		buf_put_text(out, "COALESCE(HEX(");
		put_mysql_field(out, &t->columns[column], lock_text,
				buf_text(&sql));
		buf_put_text(out, "), '-'), ','");
	}
	if (buf_error(&sql) != OK)
		out->error = E_NOMEM;
	buf_fini(&sql);
}

void key_column_put(struct buf *out, const struct locked_table *tables,
		    size_t n)
{
	const bool pg = tables[0].target->table->dialect == DIALECT_POSTGRES;
	const char *separator = "";

	if (pg)
		buf_put_text(out,
			     "pg_catalog.encode(pg_catalog.record_send(ROW(");
	else
		buf_printf(out, "CAST(CONVERT(CONCAT('%c', ", KEY_COLUMN_MARK);
	for (size_t i = 0; i < n; i++) {
		const struct target *t = tables[i].target;

		for (size_t place = 0; place < t->n_select; place++) {
			const size_t column =
				column_of_field(&tables[i], place);

			if (column == SIZE_MAX)
				continue;
			buf_put_text(out, separator);
			put_key_field(out, &tables[i], column,
				      place >= t->table->n_columns);
			separator = ", ";
		}
	}
	buf_put_text(out, pg ? ")), 'hex')" : ") USING ascii) AS BINARY)");
}

/* ---- its values ---- */

/* Decodes the hex digits at r, and puts a NUL behind them. .data NULL: no memory. */
static struct bytes read_hex_run(struct reader *r, struct arena *arena)
{
	size_t digits = 0;
	uint8_t *out;

	while (digits < reader_left(r) && hex_digit(r->p[digits]) >= 0)
		digits++;
	out = arena_alloc(arena, digits / 2 + 1);
	for (size_t i = 0; out && i < digits / 2; i++, r->p += 2)
		out[i] =
			(uint8_t)(16 * hex_digit(r->p[0]) + hex_digit(r->p[1]));
	return (struct bytes){ out, out ? digits / 2 : 0 };
}

static int read_pg_field(struct work *w, struct reader *r, struct value *out)
{
	const uint32_t type = read_u32(r);
	const uint32_t len = read_u32(r);
	struct bytes raw;

	if (len == UINT32_MAX)
		return OK;
	raw = arena_bytes(w->arena, read_raw(r, len));
	if (r->failed)
		return E_CORRUPT;
	return raw.data ? pg_decode(pg_of(w->at->db), type, raw, w->arena, out)
			: E_NOMEM;
}

static int read_key_field(struct work *w, struct reader *r,
			  enum value_type class, struct value *out)
{
	struct buf number;

	*out = (struct value){ .type = VALUE_NULL };
	if (w->at->dialect == DIALECT_POSTGRES)
		return read_pg_field(w, r, out);
	if (reader_left(r) > 0 && *r->p == '-') {
		r->p++;
	} else {
		*out = (struct value){ class, read_hex_run(r, w->arena) };
		if (!out->data.data)
			return E_NOMEM;
	}
	if (read_u8(r) != ',')
		return E_CORRUPT;
	if (out->type != VALUE_FLOAT)
		return OK;
	buf_init(&number, &w->arena->as_mem);
	put_double(&number, double_of((const char *)out->data.data));
	out->data = buf_bytes(&number);
	return buf_error(&number);
}

/* Takes one table's fields from each of n rows, and lays them out like the result
 * of an image query. */
static int read_table_keys(struct work *w, struct reader *rows, size_t n,
			   const struct locked_table *locked,
			   struct db_result *out)
{
	const struct target *target = locked->target;
	const struct table *t = target->table;
	int rc = OK;

	*out = (struct db_result){ .n_columns = target->n_select };
	out->values = arena_array(w->arena, n * target->n_select + 1,
				  sizeof *out->values);
	if (!out->values)
		return E_NOMEM;
	for (size_t i = 0; rc == OK && i < n; i++) {
		struct value *row = &out->values[out->n_rows * out->n_columns];

		for (size_t place = 0; rc == OK && place < target->n_select;
		     place++) {
			const size_t column = column_of_field(locked, place);

			if (column != SIZE_MAX)
				rc = read_key_field(w, &rows[i],
						    t->columns[column].class,
						    &row[place]);
		}
		/* An outer join may have found no row of this table. */
		out->n_rows += row[t->key[0]].type != VALUE_NULL;
	}
	return rc;
}

int key_column_read(struct work *w, const struct db_result *column,
		    struct locked_table *tables, size_t n)
{
	struct reader *rows =
		arena_array(w->arena, column->n_rows + 1, sizeof *rows);
	int rc = !rows ? E_NOMEM : column->n_columns == 1 ? OK : E_CORRUPT;

	for (size_t i = 0; rc == OK && i < column->n_rows; i++) {
		struct bytes record;

		rows[i] = reader_of(column->values[i].data);
		if (w->at->dialect == DIALECT_MYSQL) {
			rc = read_u8(&rows[i]) == KEY_COLUMN_MARK ? OK
								  : E_CORRUPT;
			continue;
		}
		record = read_hex_run(&rows[i], w->arena);
		rc = record.data ? OK : E_NOMEM;
		rows[i] = reader_of(record);
		(void)read_u32(&rows[i]); /* the number of fields */
	}
	for (size_t i = 0; rc == OK && i < n; i++) {
		const struct target *target = tables[i].target;
		struct db_result keys;

		rc = read_table_keys(w, rows, column->n_rows, &tables[i],
				     &keys);
		if (rc != OK)
			break;
		image_init(&tables[i].rows, w->arena, target->table);
		rc = image_read_result(w->at, target, &keys, &tables[i].rows);
		if (rc != OK)
			return rc;
	}
	return rc == OK ? OK
			: at_fail(w->at, rc,
				  "reading the keys of the locked rows: %s",
				  err_name(rc));
}
