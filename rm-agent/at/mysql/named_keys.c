#include "rm-agent/at/mysql/named_keys.h"

#include "base/bytes.h"
#include "base/common_key.h"
#include "base/decimal.h"
#include "base/hex.h"
#include "base/utf8.h"
#include "rm-agent/at/image/side_read.h"
#include "rm-agent/at/image/value_key.h"
#include "rm-agent/at/mysql/scans.h"
#include "rm-agent/at/mysql/snapshot.h"
#include "rm-agent/at/read/lock_rows.h"
#include "rm-agent/at/read/named_rows.h"
#include "rm-agent/at/session/scan_keys.h"
#include "rm-agent/at/text/equalities.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/text/splits.h"
#include "rm-agent/db/driver.h"
#include "undo/quote.h"

#define LOOKUP_ROWS 500 /* of one query */

static int load_keyed_target(struct work *w, const struct sql_table *table)
{
	const int rc = named_rows_load_target(w, table);

	if (w->target && w->target->table->n_key == 0)
		w->target = NULL;
	return rc;
}

/* ---- their lock keys ---- */

/* A parameter, converted to the column's type. */
static void put_converted(struct buf *sql, const struct target *t,
			  size_t column, struct value v)
{
	const struct column *c = &t->table->columns[column];
	const struct bytes collation = t->collations[column];
	const uint8_t *end =
		collation.len ? memchr(collation.data, '_', collation.len)
			      : NULL;

	if (end)
		buf_printf(sql, "CONVERT(? USING %.*s) COLLATE %.*s",
			   (int)(end - collation.data),
			   (const char *)collation.data, SPAN(collation));
	else if (c->class == VALUE_BIT && v.type == VALUE_BYTES)
		buf_put_text(sql, "CAST(CONV(HEX(?), 16, 10) AS UNSIGNED)");
	else if (c->class == VALUE_BIT)
		buf_put_text(sql, "CAST(? AS UNSIGNED)");
	else if (c->class == VALUE_INT || c->class == VALUE_NUMBER)
		buf_put_text(sql, "CAST(? AS DECIMAL(65, 30))");
	else if (c->class == VALUE_FLOAT)
		buf_printf(sql, "CAST(? AS %s)",
			   bytes_starts(c->type, "float") ? "FLOAT" : "DOUBLE");
	else if (c->class == VALUE_TIMESTAMPTZ)
		buf_printf(sql, "CAST(? AS DATETIME%.*s)",
			   SPAN(bytes_from(c->type, strlen("timestamp"))));
	else if (c->class == VALUE_BYTES || c->class == VALUE_TEXT)
		buf_put_text(sql, "CAST(? AS BINARY)");
	else
		buf_printf(sql, "CAST(? AS %.*s)", SPAN(c->type));
}

static void put_lock_texts(struct buf *sql, const struct target *t,
			   const struct named_key *k, struct bytes qualifier)
{
	for (size_t i = 0; i < k->n_columns; i++) {
		const size_t place = k->columns[i];
		const struct catalog_column *c = &t->cat.columns[place];
		const struct column *column = &t->table->columns[place];

		buf_put_text(sql, sql->len ? ", " : "SELECT ");
		if (column->class == VALUE_BIT) {
			image_sql_column(sql, t, place, BYTES("LPAD(BIN(%C), "),
					 qualifier);
			buf_printf(
				sql, "%.*s, '0')",
				SPAN(bytes_from(column->type, strlen("bit"))));
		} else if (bytes_starts(column->type, "enum(") &&
			   bytes_equal(qualifier, BYTES("g"))) {
			/* Writers lock the label's position. */
			image_sql_column(sql, t, place, BYTES("FIELD(%C, "),
					 qualifier);
			buf_put(sql, bytes_from(column->type, strlen("enum(")));
		} else {
			image_sql_column(sql, t, place,
					 c->lock.len ? c->lock : c->read,
					 qualifier);
		}
	}
}

/* Runs a query that reads no table, or the snapshot that the statement has read. */
static int query_in_session(struct work *w, const struct db_stmt *stmt,
			    struct db_result *out)
{
	int rc;

	snapshot_of(w->at)->comparing = true;
	rc = db_exec(w->at->db, stmt, w->arena, out);
	snapshot_of(w->at)->comparing = false;
	return at_db_code(w->at, rc, "looking up a key");
}

/* Phase two's connections are in UTC, so the session itself converts the values of a TIMESTAMP
 * column among the parameters. The zero date and invalid ones stay. */
static int convert_to_utc(struct work *w, const struct named_key *k,
			  size_t column, struct value *rows, size_t n_rows)
{
	struct value *given = arena_array(w->arena, n_rows, sizeof *given);
	struct db_stmt stmt = { .params = given,
				.n_params = n_rows,
				.keep = n_rows == 1 };
	struct db_result r;
	struct buf sql;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	for (size_t i = 0; given && i < n_rows; i++) {
		given[i] = rows[i * k->n_columns + column];
		buf_put_text(&sql, i ? ", " : "SELECT ");
		buf_put_text(
			&sql,
			"CAST(TIMESTAMP '1970-01-01 00:00:00' + INTERVAL NULLIF(UNIX_TIMESTAMP(");
		put_converted(&sql, w->target, k->columns[column], given[i]);
		buf_put_text(&sql, "), 0) SECOND AS CHAR)");
	}
	buf_put_text(&sql, MY_ALL_ROWS);
	if (!given || buf_error(&sql) != OK)
		return at_no_memory(w->at);
	stmt.sql = buf_bytes(&sql);
	rc = query_in_session(w, &stmt, &r);
	for (size_t i = 0; rc == OK && i < r.n_rows * r.n_columns; i++)
		if (r.values[i].type != VALUE_NULL)
			rows[i * k->n_columns + column] =
				(struct value){ VALUE_TEXT, r.values[i].data };
	return rc;
}

/* Gives the lock texts of each of the values from `first` on, and then those of its row's
 * primary key, or NULLs. A change of another column locks only the primary key. */
static int look_up_rows(struct work *w, const struct named_key *k,
			const struct named_key *primary, size_t first,
			bool aside, struct db_result *out)
{
	const struct table *t = w->target->table;
	const size_t n = k->n_rows - first < LOOKUP_ROWS ? k->n_rows - first
							 : LOOKUP_ROWS;
	struct value *params =
		arena_array(w->arena, n * k->n_columns, sizeof *params);
	struct side_read read = {
		.stmt = { .params = params,
			  .n_params = n * k->n_columns,
			  .keep = n == 1 },
		.insists = true,
	};
	struct buf sql;
	int rc = target_load_unique(w->target, w->at->db);

	if (rc != OK)
		return at_fail_db(w->at, rc, "reading the catalog");
	if (!params)
		return at_no_memory(w->at);
	memcpy(params, named_key_row(k, first),
	       n * k->n_columns * sizeof *params);
	aside = aside && k->index > 0;
	for (size_t c = 0; rc == OK && aside && c < k->n_columns; c++)
		if (t->columns[k->columns[c]].class == VALUE_TIMESTAMPTZ)
			rc = convert_to_utc(w, k, c, params, n);
	if (rc != OK)
		return rc;
	buf_init(&sql, &w->arena->as_mem);
	put_lock_texts(&sql, w->target, k, BYTES("g"));
	if (k->index > 0)
		put_lock_texts(&sql, w->target, primary, BYTES("t"));
	for (size_t i = 0, c = 0; i < read.stmt.n_params; i++, c++) {
		c = c < k->n_columns ? c : 0;
		buf_put_text(&sql, c   ? ", "
				   : i ? " UNION ALL SELECT "
				       : " FROM (SELECT ");
		put_converted(&sql, w->target, k->columns[c],
			      read.stmt.params[i]);
		buf_put_text(&sql, " AS ");
		quote_name(&sql, t->dialect, t->columns[k->columns[c]].name);
	}
	buf_put_text(&sql, ") g");
	if (k->index > 0) {
		buf_put_text(&sql, " NATURAL LEFT JOIN ");
		quote_table(&sql, t->dialect, t->schema, t->name);
		buf_put_text(&sql, " t");
	}
	buf_put_text(&sql, MY_ALL_ROWS);
	if (buf_error(&sql) != OK)
		return at_no_memory(w->at);
	read.stmt.sql = buf_bytes(&sql);
	if (!aside)
		return query_in_session(w, &read.stmt, out);
	rc = side_read_run(w, &read, out);
	return rc == OK
		       ? OK
		       : at_fail(w->at, rc, "looking up a key of %.*s: %s",
				 SPAN(t->name),
				 rc == E_AGAIN
					 ? "DDL waits for the table; run the transaction again"
					 : read.error.message);
}

/* Seata's clients lock only primary keys, as Java prints them. That is plain for integers. */
static int add_seata_keys(struct work *w, const struct named_key *k,
			  struct lock_keys *keys)
{
	const struct table *t = w->target->table;
	struct value *values;
	struct table_marks marks;
	struct buf key;
	int rc = scan_keys_find_table(keys, t->schema, t->name, &marks);

	if (rc != OK || !marks.seata)
		return rc;
	if (k->foreign || named_key_needs_lookup(t, k))
		return scan_keys_add_any(keys, &marks.seata, 1);
	values = arena_array(w->arena, t->n_columns, sizeof *values);
	buf_init(&key, &w->arena->as_mem);
	common_key_table(&key, keys->resource, t->name);
	rc = values && buf_error(&key) == OK
		     ? lock_keys_add_in(keys, t->schema, buf_bytes(&key), true)
		     : E_NOMEM;
	for (size_t i = 0; rc == OK && i < k->n_rows; i++) {
		bool is_whole;

		for (size_t c = 0; c < k->n_columns; c++)
			values[k->columns[c]] =
				(struct value){ VALUE_INT,
						named_key_row(k, i)[c].data };
		buf_clear(&key);
		rc = lock_keys_put_common(&key, keys->resource, t,
					  &(struct row){ .values = values },
					  &is_whole);
		if (rc == OK)
			rc = is_whole ? scan_keys_add_any(keys, &marks.seata, 1)
				      : lock_keys_add_in(keys, t->schema,
							 buf_bytes(&key), true);
	}
	return rc;
}

static int add_named_key(struct work *w, const struct named_key *k,
			 struct lock_keys *keys)
{
	/* There a lookup would start or use the snapshot, and with a locking clause lock a gap. */
	const bool aside =
		local_is_open(w->at) &&
		(w->st->kind != SQL_READ || !snapshot_of(w->at)->harmless);
	struct named_key primary;
	int rc = OK;

	if (buf_error(&k->values) != OK ||
	    (k->n_rows > 0 && add_seata_keys(w, k, keys) != OK))
		return at_no_memory(w->at);
	if (!named_key_needs_lookup(w->target->table, k)) {
		for (size_t i = 0; rc == OK && i < k->n_rows; i++)
			rc = named_key_add_lock(w, k, named_key_row(k, i),
						keys);
		return rc;
	}
	named_key_init(&primary, w, 0);
	for (size_t first = 0; rc == OK && first < k->n_rows;
	     first += LOOKUP_ROWS) {
		struct db_result r = { 0 };

		rc = look_up_rows(w, k, &primary, first, aside, &r);
		for (size_t i = 0; rc == OK && i < r.n_rows; i++) {
			const struct value *texts = &r.values[i * r.n_columns];

			rc = named_key_add_lock(w, k, texts, keys);
			if (rc == OK && k->index > 0)
				rc = named_key_add_lock(w, &primary,
							texts + k->n_columns,
							keys);
		}
	}
	return rc;
}

/* Adds each written row that gives all of the key's columns as constants or parameters. */
static void add_given_rows(const struct work *w, struct equalities *e,
			   struct named_key *k)
{
	const size_t n_rows = named_rows_count_written(w->st);

	for (size_t i = 0; i < n_rows; i++) {
		struct value row[KEY_PARTS_MAX];
		struct equality given = { 0 };
		size_t c = 0;

		while (c < k->n_columns && c < KEY_PARTS_MAX &&
		       equalities_read_value(
			       e, named_rows_written_span(w, i, k->columns[c]),
			       &given))
			row[c++] = named_key_value(w, &given);
		if (c == k->n_columns)
			named_key_add_row(k, row);
	}
}

/* ---- foreign keys ---- */

#define ER_ROW_IS_REFERENCED   1217
#define ER_ROW_IS_REFERENCED_2 1451
#define ER_NO_REFERENCED_ROW   1216
#define ER_NO_REFERENCED_ROW_2 1452
/* A cascade would have made a duplicate key. */
#define ER_FOREIGN_DUPLICATE_KEY   1761
#define ER_FOREIGN_DUPLICATE_KEY_2 1762

/* The referenced values of the rows that a DELETE has met. Exclusive, because children share them. */
static int add_referenced_keys(const struct work *statement,
			       struct lock_keys *keys)
{
	const struct image *rows = &statement->before;
	int rc = value_keys_load(statement->target);

	for (size_t i = 0; rc == OK && i < rows->n_rows; i++)
		rc = value_keys_add(keys, statement->target, &rows->rows[i],
				    NULL, ROLE_OWNS);
	return rc == OK ? OK
			: at_fail(statement->at, rc,
				  "making a lock key of %.*s: %s",
				  SPAN(statement->target->name), err_name(rc));
}

/* The message of the error for a missing parent, which a lookup would replace. NULL for others. */
static const char *copy_parent_error(const struct work *w, int error)
{
	const char *message;

	if (error != ER_NO_REFERENCED_ROW && error != ER_NO_REFERENCED_ROW_2)
		return NULL;
	message = arena_text(w->arena, bytes_of(db_error(w->at->db)->message));
	return message ? message : "";
}

/* MariaDB's UPDATE IGNORE gives no warning for a missing parent. */
static bool may_have_skipped_orphan(const struct work *statement)
{
	const struct sql_statement *st = statement->st;

	return st->on_conflict == SQL_CONFLICT_IGNORE &&
	       (st->kind == SQL_UPDATE ||
		(st->kind == SQL_INSERT && statement->done.warnings > 0));
}

/* The columns in "(`db`.`table`, CONSTRAINT `name` FOREIGN KEY (columns) REFERENCES …", which InnoDB
 * does not translate. Empty if the message lacks them, or is about another table. */
static struct bytes violated_columns(const char *message, struct bytes table)
{
	const char *constraint = strstr(message, ", CONSTRAINT ");
	const char *start =
		constraint ? strstr(constraint, " FOREIGN KEY (") : NULL;
	const char *end = start ? strstr(start, ") REFERENCES ") : NULL;

	if (!end || (size_t)(constraint - message) < table.len + 2 ||
	    constraint[-1] != *(constraint - table.len - 2) ||
	    memcmp(constraint - table.len - 1, table.data, table.len) != 0)
		return BYTES("");
	start += strlen(" FOREIGN KEY (");
	return (struct bytes){ (const uint8_t *)start, (size_t)(end - start) };
}

/* The values that the statement gives to foreign keys. Their parents' writers hold them.
 * After an error with `message`, *is_unnamed says whether the violated one may have other values. */
static int add_parent_keys(struct work *w, struct equalities *e,
			   const char *message, struct lock_keys *keys,
			   bool *is_unnamed)
{
	const size_t n_rows = named_rows_count_written(w->st);
	bool is_found = false, is_given = n_rows > 0 && w->st->n_upserts == 0;
	int rc = load_keyed_target(w, &w->st->target);
	const struct bytes violated =
		w->target && message
			? violated_columns(message, w->target->table->name)
			: BYTES("");

	if (rc == OK && w->target && value_keys_load(w->target) != OK)
		return at_no_memory(w->at);
	for (size_t i = 0; rc == OK && w->target && i < w->target->n_values;
	     i++) {
		const struct value_key *v = &w->target->values[i];
		size_t columns[KEY_PARTS_MAX];
		struct named_key k = { .columns = columns,
				       .n_columns = v->n,
				       .foreign = v };
		bool may_be_violated = true;

		if (v->role != ROLE_REFERS || v->n == 0 || v->n > KEY_PARTS_MAX)
			continue;
		for (size_t c = 0; c < v->n; c++) {
			columns[c] = v->parts[c].column;
			may_be_violated &= glance_mentions(
				violated,
				w->target->table->columns[columns[c]].name);
		}
		buf_init(&k.values, &w->arena->as_mem);
		add_given_rows(w, e, &k);
		is_found |= may_be_violated;
		is_given &= !may_be_violated || k.n_rows == n_rows;
		rc = e->error == OK ? add_named_key(w, &k, keys)
				    : at_no_memory(w->at);
	}
	if (message)
		*is_unnamed = !is_found || !is_given;
	return rc;
}

/* ---- duplicates ---- */

#define ER_DUP_ENTRY 1062
/* Both servers cut a longer value, and MariaDB ends it with three dots. */
#define SHOWN_VALUE_MAX 60

/* The error for a duplicate key. */
struct duplicate {
	struct bytes index; /* MySQL puts the table's name in front */
	struct bytes
		value; /* of its columns, joined by '-'; .data NULL: not shown in full */
	struct unique key; /* of that index; without columns: any */
};

/* The text that ends at the last quote of *rest, which is shortened to what precedes it. */
static struct bytes take_last_quoted(struct bytes *rest, bool from_first_quote)
{
	const uint8_t *end = memrchr(rest->data, '\'', rest->len),
		      *start = NULL;

	if (end)
		start = from_first_quote ? memchr(rest->data, '\'',
						  (size_t)(end - rest->data))
					 : memrchr(rest->data, '\'',
						   (size_t)(end - rest->data));
	if (!start)
		return (struct bytes){ 0 };
	rest->len = (size_t)(start - rest->data);
	return (struct bytes){ start + 1, (size_t)(end - start) - 1 };
}

/* "Duplicate entry 'value' for key 'index'", in the session's language. False for other errors. */
static bool read_duplicate(const struct work *w, struct duplicate *out)
{
	const struct db_error *e = db_error(w->at->db);
	struct bytes rest = arena_bytes(w->arena, bytes_of(e->message));

	*out = (struct duplicate){ 0 };
	if (e->native != ER_DUP_ENTRY)
		return false;
	if (!rest.data)
		return true;
	out->index = take_last_quoted(&rest, false);
	out->value = take_last_quoted(&rest, true);
	if (out->value.len > SHOWN_VALUE_MAX)
		out->value.data = NULL;
	return true;
}

static bool is_of_index(const struct duplicate *d, struct bytes name)
{
	const size_t start = d->index.len - name.len;

	return d->index.len >= name.len &&
	       bytes_equal(bytes_from(d->index, start), name) &&
	       (start == 0 || d->index.data[start - 1] == '.');
}

/* Sets d->key. *is_odd: it may be of an index on expressions or prefixes, whose values name no row. */
static int find_duplicated_key(struct work *w, struct duplicate *d,
			       bool *is_odd)
{
	struct target *t = w->target;
	int rc;

	/* Without a query, which would clear the statement's diagnostics. */
	if (t->cat.primary && is_of_index(d, BYTES("PRIMARY"))) {
		d->key = (struct unique){ .columns = t->table->key,
					  .n = t->table->n_key };
		return OK;
	}
	rc = target_load_unique(t, w->at->db);
	if (rc != OK)
		return at_fail_db(w->at, rc, "reading the catalog");
	for (size_t i = 0; i < t->n_uniques; i++)
		if (t->uniques[i].index.len &&
		    is_of_index(d, t->uniques[i].index))
			d->key = t->uniques[i];
	*is_odd = d->key.n == 0 && (t->odd_unique || t->n_expression_keys > 0);
	return OK;
}

static bool may_be_duplicated(const struct duplicate *d,
			      const struct named_key *k)
{
	return d->key.n == 0 ||
	       (d->key.n == k->n_columns &&
		memcmp(d->key.columns, k->columns,
		       k->n_columns * sizeof *k->columns) == 0);
}

/* A column's value as the error shows it. False if that may have lost something. */
static bool read_shown_value(const struct work *w, size_t column,
			     struct bytes shown, struct value *out)
{
	const struct column *c = &w->target->table->columns[column];
	const bool is_binary = c->class == VALUE_BYTES;
	struct buf raw;

	*out = (struct value){ VALUE_TEXT, shown };
	if (!is_binary) /* '?' replaces a character that the message cannot have */
		return c->class != VALUE_FLOAT && c->class != VALUE_BIT &&
		       utf8_valid(shown) &&
		       !memchr(shown.data, '?', shown.len) &&
		       !memchr(shown.data, '\\', shown.len);
	buf_init(&raw, &w->arena->as_mem);
	while (shown.len > 0) {
		const bool is_escape = shown.len >= 4 &&
				       bytes_starts(shown, "\\x") &&
				       hex_digit(shown.data[2]) >= 0 &&
				       hex_digit(shown.data[3]) >= 0;

		if (shown.data[0] >= 0x80)
			return false;
		buf_put_u8(&raw,
			   is_escape ? (uint8_t)(16 * hex_digit(shown.data[2]) +
						 hex_digit(shown.data[3]))
				     : shown.data[0]);
		shown = bytes_from(shown, is_escape ? 4 : 1);
	}
	if (bytes_starts(c->type, "binary("))
		for (size_t n = raw.len;
		     n < decimal_prefix(bytes_from(c->type, strlen("binary(")));
		     n++)
			buf_put_u8(&raw, 0);
	*out = (struct value){ VALUE_BYTES, buf_bytes(&raw) };
	return buf_error(&raw) == OK;
}

/* Adds each row that the error's value may mean. False if that cannot be told. */
static bool add_shown_rows(const struct work *w, const struct duplicate *d,
			   struct named_key *k)
{
	struct splits splits = { 0 };
	int rc;

	if (!d->value.data || k->n_columns > KEY_PARTS_MAX)
		return false;
	rc = splits_find(&splits, w->arena, d->value, "-", k->n_columns);
	for (size_t i = 0; i < splits.n; i++) {
		struct value row[KEY_PARTS_MAX];

		for (size_t c = 0; c < k->n_columns; c++)
			if (!read_shown_value(
				    w, k->columns[c],
				    splits.parts[i * k->n_columns + c],
				    &row[c]))
				return false;
		named_key_add_row(k, row);
	}
	return rc == OK || rc == E_INVALID; /* then it is of another index */
}

/* Every key that a row of an INSERT gives in full. If the statement has failed for the duplicate
 * `d` and does not give that key, the error's value. */
static int add_written_keys(struct work *w, struct equalities *e,
			    struct duplicate *d, struct lock_keys *keys,
			    bool *is_unnamed)
{
	const size_t n_rows = w->st->source == SQL_FROM_SET ? 1 : w->st->n_rows;
	int rc = load_keyed_target(w, &w->st->target);

	if (rc == OK && d && w->target)
		rc = find_duplicated_key(w, d, is_unnamed);
	for (size_t u = 0;
	     rc == OK && w->target && u <= w->target->cat.n_uniques; u++) {
		struct named_key k;

		named_key_init(&k, w, u);
		add_given_rows(w, e, &k);
		if (d &&
		    (n_rows == 0 || k.n_rows < n_rows ||
		     w->st->n_upserts > 0) &&
		    may_be_duplicated(d, &k) && !add_shown_rows(w, d, &k))
			*is_unnamed = true;
		rc = e->error == OK ? add_named_key(w, &k, keys)
				    : at_no_memory(w->at);
	}
	return rc;
}

/* ---- the whole statement ---- */

/* Adds the keys of the tables that have more than `n_locked` named rows, and notes the scans. */
static int add_tables(struct work *w, struct equalities *e, struct scans *scans,
		      uint64_t n_locked, bool scans_target)
{
	const struct sql_statement *st = w->st;
	const size_t n_tables = named_rows_count_tables(st);
	int rc = OK;

	for (size_t i = 0; rc == OK && i < n_tables; i++) {
		const struct sql_table *table =
			i < st->n_reads ? &st->reads[i] : &st->target;
		struct named_key k;
		bool may_skip_lookup;

		rc = named_key_find(w, e, table, &k);
		if (rc != OK || !w->target)
			continue;
		may_skip_lookup = scans->check->may_be_coarse &&
				  k.n_rows > n_locked &&
				  buf_error(&k.values) == OK &&
				  named_key_needs_lookup(w->target->table, &k);
		/* SKIP LOCKED is told to leave undecided rows out. */
		if ((k.n_rows == 0 || n_tables > 1 || may_skip_lookup) &&
		    !lock_rows_skips(st) &&
		    !named_rows_are_skipped(st, table)) {
			rc = scans_note_table(scans, w, table, e, k.n_rows > 0);
			if (rc == OK && may_skip_lookup &&
			    scans_skip_lookup(scans, w))
				continue;
		}
		if (rc == OK && scans_target && table == &st->target &&
		    scan_keys_add_table(scans->keys, w->target->table->schema,
					w->target->table->name) != OK)
			rc = at_no_memory(w->at);
		if (rc == OK && k.n_rows > n_locked)
			rc = add_named_key(w, &k, scans->keys);
	}
	return rc;
}

int named_keys_collect_early(const struct work *statement,
			     struct statement_check *check)
{
	struct work w = named_rows_work(statement);
	struct lock_keys keys = { 0 };
	struct equalities e;
	struct scans scans;
	int rc;

	if (!scans_need_early_joins(&w))
		return OK;
	equalities_init(&e, w.st, &w.at->scripts.options, w.arena);
	rc = local_lock_keys(w.at, w.arena, &keys) == OK
		     ? scans_init(&scans, &w, named_rows_count_tables(w.st),
				  &keys, check)
		     : at_no_memory(w.at);
	if (rc == OK)
		rc = add_tables(&w, &e, &scans, UINT64_MAX, false);
	if (rc == OK)
		rc = scans_add_noted(&scans, &w, true);
	check->early_keys = keys.keys;
	check->n_early_keys = keys.n;
	lock_keys_fini(&keys);
	return rc;
}

/* In autocommit, the branch locks the rows of a conflict clause before the answer. */
static bool has_met_rows(const struct work *statement)
{
	const struct sql_statement *st = statement->st;

	return statement->failed
		       ? st->kind == SQL_REPLACE ||
				 (st->kind == SQL_INSERT &&
				  (st->n_upserts > 0 ||
				   statement->class == DB_CONSTRAINT))
		       : st->kind == SQL_INSERT &&
				 ((statement->before.n_rows > 0 &&
				   local_is_open(statement->at)) ||
				  (st->on_conflict == SQL_CONFLICT_IGNORE &&
				   statement->done.warnings > 0));
}

/* UPDATE IGNORE may have skipped a row for a duplicate of a value that nothing names. */
static bool may_have_skipped(const struct work *statement)
{
	return statement->st->kind == SQL_UPDATE &&
	       statement->st->on_conflict == SQL_CONFLICT_IGNORE &&
	       statement->done.warnings > 0;
}

int named_keys_collect(const struct work *statement, uint64_t n_locked,
		       struct statement_check *check)
{
	struct treaty_at *at = statement->at;
	const struct sql_statement *st = statement->st;
	struct work w = named_rows_work(statement);
	const size_t n_tables = named_rows_count_tables(st);
	const bool writes = work_writes(statement);
	const bool fires =
		writes && scans_has_reading_trigger(statement->target);
	/* Not for each INSERT, because it takes lookups. A barrier's call has few attempts. */
	const bool foresees_rows = check->is_before_run && at->behind_barrier &&
				   st->kind == SQL_INSERT;
	const bool met_rows = foresees_rows || has_met_rows(statement);
	const int error = statement->failed ? db_error(at->db)->native : 0;
	const bool has_child = error == ER_ROW_IS_REFERENCED ||
			       error == ER_ROW_IS_REFERENCED_2;
	const char *no_parent = copy_parent_error(&w, error);
	struct scans scans = { 0 };
	struct duplicate duplicate;
	const bool is_duplicate =
		writes && statement->failed && read_duplicate(&w, &duplicate);
	struct lock_keys keys = { 0 };
	struct equalities e;
	int rc;

	at->local.n_keys = 0;
	check->is_unnamed = error == ER_FOREIGN_DUPLICATE_KEY ||
			    error == ER_FOREIGN_DUPLICATE_KEY_2 ||
			    (has_child && (st->kind != SQL_DELETE || fires ||
					   statement->target->cat.cascades));
	if (check->is_unnamed)
		return OK;
	if (n_tables == 0 && !met_rows && !is_duplicate && !fires &&
	    !trust_calls_reader(at, st))
		return OK;
	if (n_tables > 1 || st->kind == SQL_INSERT || st->kind == SQL_REPLACE)
		n_locked = 0;
	equalities_init(&e, st, &at->scripts.options, w.arena);
	rc = local_lock_keys(at, w.arena, &keys) == OK
		     ? scans_init(&scans, &w, n_tables, &keys, check)
		     : at_no_memory(at);
	/* First, because a lookup may replace the statement's target. */
	if (rc == OK && fires)
		rc = scans_add_triggers(&scans, &w, statement->target->table);
	if (rc == OK && has_child)
		rc = add_referenced_keys(statement, &keys);
	if (rc == OK &&
	    (no_parent || foresees_rows || may_have_skipped_orphan(statement)))
		rc = add_parent_keys(&w, &e, no_parent, &keys,
				     &check->is_unnamed);
	if (rc == OK && (met_rows || is_duplicate))
		rc = add_written_keys(&w, &e, is_duplicate ? &duplicate : NULL,
				      &keys, &check->is_unnamed);
	if (rc == OK)
		rc = add_tables(&w, &e, &scans, n_locked,
				may_have_skipped(statement));
	/* The query for a join's values may lock rows. */
	if (rc == OK && !(check->is_before_run && n_tables > 1))
		rc = scans_add_noted(&scans, &w, false);
	if (rc == OK)
		rc = scans_add_calls(&scans, &w);
	for (size_t i = 0; rc == OK && i < check->n_early_keys; i++)
		if (lock_keys_add_key(&keys, check->early_keys[i], true) != OK)
			rc = at_no_memory(at);
	check->has_scan = scans.is_any;
	check->is_wide = scans.is_wide;
	check->is_hidden = scans.is_hidden;
	if (rc == OK && local_keep_keys(at, &keys) != OK)
		rc = at_no_memory(at);
	lock_keys_fini(&keys);
	return rc;
}
