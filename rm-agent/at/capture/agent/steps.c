#include "rm-agent/at/capture/agent/steps.h"

#include "base/decimal.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/db/pg/pg.h"
#include "undo/pg_row.h"

enum {
	NUMBER,
	RELATION,
	TARGET_KEY,
	TARGET,
	EXPECTED_KEY,
	EXPECTED,
	FOUND,
	DIRTY
};
enum { SCHEMA, TABLE, COLUMN, TYPE, TYPE_OID, NULLABLE, GENERATED, IN_KEY };

static const char about_columns[] =
	"SELECT n.nspname::pg_catalog.text, c.relname::pg_catalog.text, a.attname::pg_catalog.text,"
	" pg_catalog.format_type(a.atttypid, a.atttypmod),"
	" (SELECT CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.oid END::pg_catalog.text"
	" FROM pg_catalog.pg_type t WHERE t.oid = a.atttypid), NOT a.attnotnull, a.attgenerated <> '',"
	" EXISTS (SELECT FROM pg_catalog.pg_constraint k"
	" WHERE k.conrelid = c.oid AND k.contype = 'p' AND a.attnum = ANY (k.conkey))"
	" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
	" JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped"
	" WHERE c.oid = $1::pg_catalog.text::pg_catalog.oid ORDER BY a.attnum";

static bool is_true(struct value v)
{
	return bytes_equal(v.data, BYTES("t"));
}

/* An image has the server's text of each value, which for bytea is not the bytes. */
static enum value_type class_of(struct value type_oid)
{
	uint64_t oid = 0;
	enum value_type class = decimal_read(type_oid.data, UINT32_MAX, &oid)
					? pg_class((uint32_t)oid)
					: VALUE_OTHER;

	return class == VALUE_BYTES ? VALUE_OTHER : class;
}

static bool has_row_column(const struct table *t)
{
	return t->columns[t->n_columns - 1].rowid;
}

/* Without `keyed`, the column "row" is the key. */
static int load_table(struct db *db, struct bytes oid, bool keyed,
		      struct arena *arena, struct table *out)
{
	const char *param = arena_text(arena, oid);
	struct column *columns;
	struct db_result r;
	size_t *key;
	int rc = param ? capture_query(db, about_columns, param, arena, &r)
		       : E_NOMEM;

	if (rc != OK || r.n_rows == 0)
		return rc == OK ? E_CORRUPT : rc;
	columns = arena_array(arena, r.n_rows + 1, sizeof *columns);
	key = arena_array(arena, r.n_rows + 1, sizeof *key);
	if (!columns || !key)
		return E_NOMEM;
	*out = (struct table){ .dialect = DIALECT_POSTGRES,
			       .schema = db_value(&r, 0, SCHEMA).data,
			       .name = db_value(&r, 0, TABLE).data,
			       .columns = columns,
			       .n_columns = r.n_rows,
			       .key = key };
	for (size_t i = 0; i < r.n_rows; i++) {
		columns[i] = (struct column){
			.name = db_value(&r, i, COLUMN).data,
			.type = db_value(&r, i, TYPE).data,
			.class = class_of(db_value(&r, i, TYPE_OID)),
			.nullable = is_true(db_value(&r, i, NULLABLE)),
			.generated = is_true(db_value(&r, i, GENERATED)),
		};
		if (keyed && is_true(db_value(&r, i, IN_KEY)))
			key[out->n_key++] = i;
	}
	if (out->n_key > 0)
		return OK;
	columns[r.n_rows] = (struct column){
		.name = table_find_column(out, BYTES("row")) == r.n_rows
				? BYTES("row")
				: BYTES("ctid"), /* no column can have that name */
		.type = BYTES("text"),
		.class = VALUE_TEXT,
		.generated = true,
		.rowid = true,
	};
	key[out->n_key++] = out->n_columns++;
	return OK;
}

/* `id` is the value of the column "row". */
static int parse_image(const struct table *t, struct value image,
		       struct value id, struct arena *arena,
		       const struct row **out)
{
	const size_t n_stored = t->n_columns - has_row_column(t);
	struct value *fields, *values;
	struct row *row;
	size_t n;
	int rc;

	*out = NULL;
	if (image.type == VALUE_NULL)
		return OK;
	rc = pg_row_parse(image.data, arena, &fields, &n);
	if (rc != OK || n != n_stored)
		return rc == OK ? E_CORRUPT : rc;
	values = arena_array(arena, n + 1, sizeof *values);
	row = arena_alloc(arena, sizeof *row);
	if (!values || !row)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		if (fields[i].type != VALUE_NULL)
			values[i] = (struct value){ t->columns[i].class,
						    fields[i].data };
	values[n] = (struct value){ VALUE_TEXT, id.data };
	row->values = values;
	*out = row;
	return OK;
}

static int add_step(struct capture_steps *s, const struct table *t,
		    const struct db_result *rows, size_t i)
{
	struct arena *arena = s->record.arena;
	struct capture_step *step = &s->list[i];
	struct value id = db_value(rows, i, EXPECTED_KEY);
	struct image before, after;
	int rc;

	if (id.type == VALUE_NULL)
		id = db_value(rows, i, TARGET_KEY);
	if (id.type == VALUE_NULL)
		id = db_value(rows, i, NUMBER);
	step->number = db_value(rows, i, NUMBER).data;
	step->dirty = is_true(db_value(rows, i, DIRTY));
	rc = parse_image(t, db_value(rows, i, TARGET), id, arena,
			 &step->target);
	if (rc == OK)
		rc = parse_image(t, db_value(rows, i, EXPECTED), id, arena,
				 &step->expected);
	if (rc == OK)
		rc = parse_image(t, db_value(rows, i, FOUND), id, arena,
				 &step->found);
	image_init(&before, arena, t);
	image_init(&after, arena, t);
	if (rc == OK && step->target)
		rc = image_add(&before, step->target->values, NULL);
	if (rc == OK && step->expected)
		rc = image_add(&after, step->expected->values, NULL);
	if (rc == OK)
		rc = record_add(&s->record,
				!step->target     ? ITEM_INSERT
				: !step->expected ? ITEM_DELETE
						  : ITEM_UPDATE,
				&before, &after);
	step->table = s->record.n_tables - 1;
	return rc;
}

static bool changes_key(const struct db_result *rows, size_t i)
{
	const struct value from = db_value(rows, i, TARGET_KEY);
	const struct value to = db_value(rows, i, EXPECTED_KEY);

	return from.type != VALUE_NULL && to.type != VALUE_NULL &&
	       !value_equal(from, to);
}

int capture_steps_read(struct capture_steps *out, struct db *db,
		       const char *xid, const struct db_result *rows,
		       struct arena *arena)
{
	struct capture_steps s = { .n = rows->n_rows };
	int rc = record_init(&s.record, arena, bytes_of(xid), 1);

	s.list = arena_array(arena, s.n + 1, sizeof *s.list);
	if (!s.list)
		return E_NOMEM;
	for (size_t first = 0, end; rc == OK && first < s.n; first = end) {
		const struct value relation = db_value(rows, first, RELATION);
		struct table table;
		bool keyed = true;

		for (end = first;
		     end < s.n &&
		     value_equal(db_value(rows, end, RELATION), relation);
		     end++)
			keyed &= !changes_key(rows, end);
		rc = load_table(db, relation.data, keyed, arena, &table);
		for (size_t i = first; rc == OK && i < end; i++)
			rc = add_step(&s, &table, rows, i);
	}
	if (rc == OK)
		*out = s;
	return rc;
}

void capture_steps_put_image(struct buf *out, const struct capture_steps *steps,
			     const struct capture_step *step,
			     const struct row *row)
{
	const struct table *t = steps->record.tables[step->table];

	pg_row_put(out, row->values, t->n_columns - has_row_column(t));
}
