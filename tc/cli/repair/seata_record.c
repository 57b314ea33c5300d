#include "tc/cli/repair/seata_record.h"

#include "base/json.h"
#include "base/map.h"
#include "rm-agent/db/catalog.h"
#include "undo/quote.h"
#include "undo/seata_json.h"
#include "undo/sql.h"

#include <stdlib.h>
#include <strings.h>
#include <time.h>

#define PLACEHOLDER "<unknown"
#define TEXT_OF(b)  (int)(b).len, (const char *)(b).data

/* The type of a cell that its image does not have. */
#define MISSING VALUE_TYPES

/* A table, under the name that the service's SQL gave it. */
struct named_table {
	struct named_table *next;
	struct bytes name;
	const struct table *table;
};

/* One row of a table, across all images. */
struct tracked_row {
	struct map_node node;
	const struct table *table;
	struct row key;
	struct value *first,
		*last; /* the earliest and latest value of each column */
	bool read;
};

/* One row of one image. */
struct image_row {
	struct value *values;
	struct tracked_row *tracked;
};

struct parsed_item {
	struct parsed_item *next;
	const struct table *table;
	struct image_row *rows; /* before, then after */
	size_t n_before, n_after;
};

struct translator {
	const struct seata_translation *t;
	struct arena *arena;
	enum seata_serializer serializer;
	struct named_table *tables;
	struct map tracked;
	struct buf text, sql; /* scratch */
	struct sql select;
};

bool seata_record_is_placeholder(struct value v)
{
	return v.type == VALUE_OTHER && v.data.len >= strlen(PLACEHOLDER) &&
	       memcmp(v.data.data, PLACEHOLDER, strlen(PLACEHOLDER)) == 0;
}

static int refuse_damaged_record(struct translator *x)
{
	buf_put_text(x->t->error, "the record is damaged");
	return E_UNSUPPORTED;
}

static int database_failed(struct translator *x, int rc)
{
	buf_put_text(x->t->error, db_error(x->t->db)->message);
	return rc;
}

/* ---- names ---- */

/* Takes one part of a name, as SQL spells it, from the front of *text. */
static struct bytes take_name(struct translator *x, struct bytes *text)
{
	const bool folds = db_dialect(x->t->db) == DIALECT_POSTGRES;
	uint8_t quote = 0;
	struct buf name;

	buf_init(&name, &x->arena->as_mem);
	while (text->len > 0) {
		uint8_t c = *text->data++;

		text->len--;
		if (!quote && c == '.')
			break;
		if (!quote && (c == '"' || c == '`'))
			quote = c;
		else if (c == quote)
			quote = 0;
		else
			buf_put_char(
				&name,
				(char)(folds && !quote && c >= 'A' && c <= 'Z'
					       ? c | 0x20
					       : c));
	}
	return buf_bytes(&name);
}

static int load_table(struct translator *x, struct bytes json,
		      const struct table **out)
{
	struct bytes rest, schema = { 0 }, name;
	struct catalog_table loaded;
	int rc;

	buf_clear(&x->text);
	json_get_text(&x->text, json);
	rest = buf_bytes(&x->text);
	name = take_name(x, &rest);
	if (rest.len > 0) {
		schema = name;
		name = take_name(x, &rest);
	}
	rc = catalog_load_shape(x->t->db, schema, name, x->arena, &loaded);
	if (rc != OK && rc != E_NOTFOUND)
		return database_failed(x, rc);
	if (rc == E_NOTFOUND || table_check(loaded.table, NULL) != OK) {
		buf_printf(x->t->error,
			   "this database has no table %.*s with a primary key",
			   TEXT_OF(json));
		return E_UNSUPPORTED;
	}
	/* Seata's images hold plain text, so the rows must be read that way. */
	for (size_t i = 0; i < loaded.table->n_columns; i++)
		((struct column *)(uintptr_t)loaded.table->columns)[i].charset =
			BYTES("");
	*out = loaded.table;
	return OK;
}

static int find_table(struct translator *x, struct bytes json,
		      const struct table **out)
{
	struct named_table *n;
	int rc;

	if (json.len == 0 || json_type(json) != JSON_TEXT)
		return refuse_damaged_record(x);
	for (n = x->tables; n; n = n->next)
		if (bytes_equal(n->name, json)) {
			*out = n->table;
			return OK;
		}
	rc = load_table(x, json, out);
	if (rc != OK)
		return rc;
	for (n = x->tables; n; n = n->next)
		if (table_equal(n->table, *out))
			*out = n->table;
	n = arena_alloc(x->arena, sizeof *n);
	*n = (struct named_table){ x->tables, json, *out };
	x->tables = n;
	return OK;
}

/* Returns t->n_columns if there is none. */
static size_t find_column(struct translator *x, const struct table *t,
			  struct bytes json)
{
	struct bytes name;
	size_t at;

	buf_clear(&x->text);
	json_get_text(&x->text, json);
	name = buf_bytes(&x->text);
	if (name.len > 2 && (name.data[0] == '`' || name.data[0] == '"'))
		name = (struct bytes){ name.data + 1, name.len - 2 };
	at = table_find_column(t, name);
	for (size_t i = 0; at == t->n_columns && t->dialect == DIALECT_MYSQL &&
			   i < t->n_columns;
	     i++)
		if (t->columns[i].name.len == name.len &&
		    strncasecmp((const char *)t->columns[i].name.data,
				(const char *)name.data, name.len) == 0)
			at = i;
	return at;
}

/* ---- values ---- */

static int read_value(struct translator *x, struct seata_field *f,
		      const struct table *t, const char *placeholder,
		      struct value *out)
{
	const struct column *c = f->column;
	enum seata_fidelity fidelity;
	struct buf *why = x->t->doubt;

	*out = (struct value){ VALUE_NULL, { 0 } };
	if (f->json.len == 0 || json_type(f->json) == JSON_NULL)
		return OK;
	buf_clear(&x->text);
	fidelity = seata_value_put(&x->text, f);
	if (fidelity == SEATA_EXACT ||
	    (fidelity == SEATA_LOSSY && f->reading->accept_lossy)) {
		*out = (struct value){
			c->class, arena_bytes(x->arena, buf_bytes(&x->text))
		};
		return OK;
	}
	*out = (struct value){ VALUE_OTHER, bytes_of(placeholder) };
	if (fidelity == SEATA_NEEDS_ZONE ||
	    table_is_key(t, (size_t)(c - t->columns)))
		why = x->t->error;
	if (why->len == 0)
		buf_printf(
			why, "column %.*s.%.*s (%.*s) %s", TEXT_OF(t->name),
			TEXT_OF(c->name), TEXT_OF(c->type),
			fidelity == SEATA_NEEDS_ZONE
				? "was recorded in the service's time zone; pass that zone with --time-zone"
			: fidelity == SEATA_LOSSY
				? "may have been recorded with a loss; --accept-lossy takes it as the client would"
				: "cannot be read exactly from the record");
	return why == x->t->error ? E_UNSUPPORTED : OK;
}

/* Whether the client's spelling can differ from the database's: 1E-10, 03:04:05.000000. */
static bool needs_respelling(const struct table *t, struct value v)
{
	return v.type != MISSING && v.type != VALUE_NULL &&
	       v.type != VALUE_INT && v.type != VALUE_TEXT &&
	       v.type != VALUE_BYTES && v.type != VALUE_BIT &&
	       !seata_record_is_placeholder(v) &&
	       (t->dialect == DIALECT_POSTGRES ||
		(v.type != VALUE_JSON && v.type != VALUE_OTHER));
}

static void put_cast(struct buf *sql, const struct table *t,
		     const struct column *c, size_t n)
{
	const uint8_t *open = memchr(c->type.data, '(', c->type.len);
	const int digits = open ? open[1] : '0';
	const bool my = t->dialect == DIALECT_MYSQL;

	/* The service's session has the server's time zone, and ours has UTC. */
	if (my && c->class == VALUE_TIMESTAMPTZ)
		buf_printf(
			sql,
			"CAST(CONVERT_TZ(?, @@global.time_zone, '+00:00') AS DATETIME(%c))",
			digits);
	else if (my && (c->class == VALUE_TIMESTAMP || c->class == VALUE_TIME))
		buf_printf(sql, "CAST(? AS %s(%c))",
			   c->class == VALUE_TIME ? "TIME" : "DATETIME",
			   digits);
	else
		quote_param(sql, t->dialect, c, n);
}

/* Has the database spell the values of a row as it does when it reads them. */
static int respell(struct translator *x, const struct table *t,
		   struct value *values)
{
	struct value *params =
		arena_array(x->arena, t->n_columns, sizeof *params);
	enum value_type *as = arena_array(x->arena, t->n_columns, sizeof *as);
	struct db_stmt stmt = { .params = params, .as = as, .keep = true };
	struct db_result result;
	size_t n = 0;
	int rc;

	buf_clear(&x->sql);
	for (size_t i = 0; i < t->n_columns; i++) {
		if (!needs_respelling(t, values[i]))
			continue;
		buf_put_text(&x->sql, n ? ", " : "SELECT ");
		params[n] = values[i];
		as[n++] = t->columns[i].class;
		put_cast(&x->sql, t, &t->columns[i], n);
	}
	if (n == 0)
		return OK;
	stmt.sql = buf_bytes(&x->sql);
	stmt.n_params = stmt.n_as = n;
	rc = db_exec(x->t->db, &stmt, x->arena, &result);
	if (rc != OK)
		return database_failed(x, rc);
	n = 0;
	for (size_t i = 0; i < t->n_columns; i++) {
		if (!needs_respelling(t, values[i]))
			continue;
		values[i] = db_value(&result, 0, n++);
		if (values[i].type == VALUE_NULL)
			return refuse_damaged_record(x);
		values[i].type = t->columns[i].class;
	}
	return OK;
}

static struct value *missing_values(struct translator *x, const struct table *t)
{
	struct value *values =
		arena_array(x->arena, t->n_columns, sizeof *values);

	for (size_t i = 0; i < t->n_columns; i++)
		values[i].type = MISSING;
	return values;
}

static int read_fields(struct translator *x, const struct table *t,
		       struct bytes fields, const char *placeholder,
		       struct value *values)
{
	struct seata_field f = {
		x->t->reading, x->serializer, t->dialect, NULL, { 0 }
	};
	struct bytes key, field;
	struct json_walk w;
	int rc = OK;

	json_walk_init(&w, fields);
	while (rc == OK && json_walk(&w, &key, &field)) {
		struct bytes name = seata_json_member(field, "name");
		size_t at;

		if (name.len == 0 || json_type(name) != JSON_TEXT)
			return refuse_damaged_record(x);
		at = find_column(x, t, name);
		if (at == t->n_columns) {
			buf_printf(x->t->error,
				   "table %.*s no longer has the column %.*s",
				   TEXT_OF(t->name), TEXT_OF(name));
			return E_UNSUPPORTED;
		}
		f.column = &t->columns[at];
		f.json = seata_json_member(field, "value");
		if (!f.column->generated || table_is_key(t, at))
			rc = read_value(x, &f, t, placeholder, &values[at]);
	}
	for (size_t i = 0; rc == OK && i < t->n_key; i++)
		if (values[t->key[i]].type == MISSING ||
		    values[t->key[i]].type == VALUE_NULL) {
			buf_printf(x->t->error,
				   "the record lacks the key of table %.*s",
				   TEXT_OF(t->name));
			return E_UNSUPPORTED;
		}
	return rc == OK ? respell(x, t, values) : rc;
}

/* ---- completing rows ---- */

static struct tracked_row *find_tracked(struct translator *x,
					const struct table *t,
					const struct value *values)
{
	const struct row key = { values, NULL };
	const uint64_t hash = row_key_hash(t, &key);
	struct tracked_row *r;

	for (struct map_node *n = map_find(&x->tracked, hash); n;
	     n = map_find_next(n)) {
		r = CONTAINER_OF(n, struct tracked_row, node);
		if (r->table == t && row_same_key(t, &r->key, &key))
			return r;
	}
	r = arena_alloc(x->arena, sizeof *r);
	*r = (struct tracked_row){ .table = t,
				   .key = key,
				   .first = missing_values(x, t),
				   .last = missing_values(x, t) };
	map_insert(&x->tracked, &r->node, hash);
	return r;
}

/* Images come in the order of execution, so a column that this one lacks still has its
 * latest value. */
static int read_row(struct translator *x, const struct table *t,
		    struct bytes fields, const char *placeholder,
		    struct image_row *out)
{
	struct value *values = missing_values(x, t);
	int rc = read_fields(x, t, fields, placeholder, values);
	struct tracked_row *r;

	if (rc != OK)
		return rc;
	r = find_tracked(x, t, values);
	for (size_t i = 0; i < t->n_columns; i++) {
		if (values[i].type == MISSING)
			values[i] = r->last[i];
		if (r->first[i].type == MISSING)
			r->first[i] = values[i];
		r->last[i] = values[i];
	}
	*out = (struct image_row){ values, r };
	return OK;
}

static bool parse_timestamp(struct value v, time_t *out)
{
	char text[20] = "";
	struct tm t = { 0 };

	if ((v.type != VALUE_TIMESTAMP && v.type != VALUE_TIMESTAMPTZ) ||
	    v.data.len < 19)
		return false;
	memcpy(text, v.data.data, 19);
	if (!strptime(text, "%Y-%m-%d %H:%M:%S", &t))
		return false;
	*out = timegm(&t);
	return true;
}

/* A wrong zone shifts every time of the record, also those that would be written back. */
static void check_zone(struct translator *x, const struct table *t,
		       const struct column *c, struct value after,
		       struct value now)
{
	time_t a, b;

	if (x->t->doubt->len > 0 ||
	    (t->dialect == DIALECT_POSTGRES && c->class == VALUE_TIMESTAMPTZ) ||
	    !parse_timestamp(after, &a) || !parse_timestamp(now, &b))
		return;
	if (a != b && (a - b) % 900 == 0 && labs(a - b) < 24L * 3600)
		buf_printf(
			x->t->doubt,
			"column %.*s.%.*s is exactly %ld minutes off its after image, which suggests a wrong time zone",
			TEXT_OF(t->name), TEXT_OF(c->name), labs(a - b) / 60);
}

/* The branch did not change the columns that no image has. */
static int read_current(struct translator *x, struct tracked_row *r)
{
	const struct table *t = r->table;
	const struct row *key = &r->key;
	enum value_type *as = arena_array(x->arena, t->n_columns, sizeof *as);
	struct db_stmt stmt = { .as = as, .n_as = t->n_columns, .keep = true };
	struct db_result now;
	int rc;

	if (sql_select(&x->select, t, &key, 1) != OK)
		return E_NOMEM;
	for (size_t i = 0; i < t->n_columns; i++)
		as[i] = t->columns[i].class;
	stmt.sql = buf_bytes(&x->select.text);
	stmt.params = x->select.params;
	stmt.n_params = x->select.n;
	rc = db_exec(x->t->db, &stmt, x->arena, &now);
	if (rc != OK)
		return database_failed(x, rc);
	for (size_t i = 0; i < t->n_columns; i++) {
		struct value v = { VALUE_OTHER, BYTES(PLACEHOLDER ">") };

		if (now.n_rows > 0)
			v = db_value(&now, 0, i);
		if (r->first[i].type == MISSING)
			r->first[i] = v;
		check_zone(x, t, &t->columns[i], r->last[i], v);
	}
	r->read = true;
	return OK;
}

/* ---- items ---- */

static int read_item(struct translator *x, struct bytes json,
		     struct parsed_item *item)
{
	struct seata_json_rows before, after;
	int rc;

	if (seata_json_rows(&before, x->arena, json, "beforeImage") != OK ||
	    seata_json_rows(&after, x->arena, json, "afterImage") != OK)
		return E_NOMEM;
	if (bytes_equal(seata_json_member(json, "sqlType"),
			BYTES("\"UPDATE\"")) &&
	    before.n != after.n)
		return refuse_damaged_record(x);
	item->n_before = before.n;
	item->n_after = after.n;
	item->rows = arena_array(x->arena, before.n + after.n + 1,
				 sizeof *item->rows);
	rc = find_table(x, seata_json_member(json, "tableName"), &item->table);
	/* Two placeholders, or the row would pass for unchanged. */
	for (size_t i = 0; rc == OK && i < before.n; i++)
		rc = read_row(x, item->table, before.list[i],
			      PLACEHOLDER " before>", &item->rows[i]);
	for (size_t i = 0; rc == OK && i < after.n; i++)
		rc = read_row(x, item->table, after.list[i],
			      PLACEHOLDER " after>", &item->rows[before.n + i]);
	return rc;
}

static int add_item(struct translator *x, const struct parsed_item *item,
		    struct record *out)
{
	const struct table *t = item->table;
	struct image before, after;
	int rc = OK;

	image_init(&before, x->arena, t);
	image_init(&after, x->arena, t);
	for (size_t i = 0; rc == OK && i < item->n_before + item->n_after;
	     i++) {
		const struct image_row *row = &item->rows[i];

		if (!row->tracked->read)
			rc = read_current(x, row->tracked);
		for (size_t k = 0; k < t->n_columns; k++)
			if (row->values[k].type == MISSING)
				row->values[k] = row->tracked->first[k];
		if (rc == OK)
			rc = image_add(i < item->n_before ? &before : &after,
				       row->values, NULL);
	}
	if (rc != OK)
		return rc;
	return record_add(out,
			  item->n_before == 0  ? ITEM_INSERT
			  : item->n_after == 0 ? ITEM_DELETE
					       : ITEM_UPDATE,
			  &before, &after);
}

int seata_record_translate(struct record *out,
			   const struct seata_document *document,
			   const struct seata_translation *t)
{
	struct translator x = { .t = t,
				.arena = out->arena,
				.serializer = document->serializer };
	struct bytes items = seata_json_bare_member(document->json,
						    "sqlUndoLogs"),
		     key, json;
	struct parsed_item *first = NULL, **next = &first;
	struct json_walk w;
	int rc;

	if (document->serializer == SERIALIZER_FASTJSON) {
		buf_put_text(
			t->error,
			"the serializer fastjson does not record values exactly");
		return E_UNSUPPORTED;
	}
	if (items.len == 0 || json_type(items) != JSON_ARRAY)
		return refuse_damaged_record(&x);
	buf_init(&x.text, &x.arena->as_mem);
	buf_init(&x.sql, &x.arena->as_mem);
	sql_init(&x.select, x.arena);
	rc = map_init(&x.tracked, &x.arena->as_mem);
	json_walk_init(&w, items);
	while (rc == OK && json_walk(&w, &key, &json)) {
		*next = arena_alloc(x.arena, sizeof **next);
		rc = read_item(&x, json, *next);
		next = &(*next)->next;
	}
	for (; rc == OK && first; first = first->next)
		rc = add_item(&x, first, out);
	return rc;
}
