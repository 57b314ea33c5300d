#include "rm-agent/at/read/named_rows.h"

#include "base/bytes.h"
#include "rm-agent/at/image/value_key.h"
#include "rm-agent/at/read/lock_rows.h"
#include "rm-agent/at/read/table_scan.h"

#define NAMED_ROWS_MAX 30000 /* each may take two of a message's keys */
#define PLAIN_ROWS_MAX 500   /* where no lookup is made, more rows get a scan */

void named_key_init(struct named_key *k, const struct work *w, size_t index)
{
	const struct catalog_table *c = &w->target->cat;

	*k = (struct named_key){
		.index = index,
		.columns =
			index ? c->uniques[index - 1].columns : c->table->key,
		.n_columns = index ? c->uniques[index - 1].n : c->table->n_key,
	};
	buf_init(&k->values, &w->arena->as_mem);
}

void named_key_add_row(struct named_key *k, const struct value *row)
{
	buf_put(&k->values, (struct bytes){ (const uint8_t *)row,
					    k->n_columns * sizeof *row });
	k->n_rows++;
}

const struct value *named_key_row(const struct named_key *k, size_t i)
{
	return (const struct value *)(const void *)k->values.data +
	       i * k->n_columns;
}

struct value named_key_value(const struct work *w, const struct equality *e)
{
	const struct value v = table_scan_given_value(w, e);

	return e->simple == SQL_NUMBER && w->at->dialect == DIALECT_MYSQL
		       ? (struct value){ VALUE_TEXT, v.data }
		       : v;
}

/* Whether the rows that equal the value all have the key that it converts to. */
static bool names_one_value(const struct work *w, size_t column,
			    const struct equality *e)
{
	const struct column *c = &w->target->table->columns[column];
	const enum value_type type = table_scan_given_value(w, e).type;

	if (type == VALUE_NULL) /* for <=> */
		return false;
	if (c->class == VALUE_TEXT || c->class == VALUE_BYTES)
		return (type == VALUE_TEXT || type == VALUE_BYTES) &&
		       !bytes_starts(c->type, "set(");
	return e->simple != SQL_BYTES || c->class == VALUE_BIT;
}

/* Adds each combination of the columns' values. Values of one (a, b) row go together. */
static int combine_values(const struct work *w, const struct equalities *e,
			  struct named_key *k)
{
	const size_t n_columns = k->n_columns;
	const struct equality **given[KEY_PARTS_MAX];
	size_t n[KEY_PARTS_MAX] = { 0 }, step[KEY_PARTS_MAX], total = 1;

	for (size_t c = 0; c < n_columns; c++) {
		bool paired = false;

		given[c] = arena_array(w->arena, e->n, sizeof(void *));
		if (!given[c])
			return at_no_memory(w->at);
		for (size_t i = 0; i < e->n; i++)
			if (!e->items[i].is_partial &&
			    work_find_column(w, e->items[i].column) ==
				    k->columns[c])
				given[c][n[c]++] = &e->items[i];
		for (size_t i = 0; i < n[c]; i++)
			if (!names_one_value(w, k->columns[c], given[c][i]))
				return OK;
		if (n[c] == 0)
			return OK;
		step[c] = total;
		for (size_t p = 0; !paired && p < c; p++) {
			paired = n[p] == n[c];
			for (size_t i = 0; paired && i < n[c]; i++)
				paired = given[c][i]->row &&
					 given[c][i]->row == given[p][i]->row;
			if (paired)
				step[c] = step[p];
		}
		if (!paired && total <= NAMED_ROWS_MAX)
			total *= n[c];
	}
	if (total > PLAIN_ROWS_MAX && w->at->dialect != DIALECT_MYSQL)
		return OK;
	if (total > NAMED_ROWS_MAX)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: with wait_keys, a statement may name at most %d rows of %.*s, and at most lock_keys_max; split its list",
			NAMED_ROWS_MAX, SPAN(w->target->name));
	for (size_t i = 0; i < total; i++) {
		struct value row[KEY_PARTS_MAX];

		for (size_t c = 0; c < n_columns; c++)
			row[c] = named_key_value(w,
						 given[c][i / step[c] % n[c]]);
		named_key_add_row(k, row);
	}
	return OK;
}

static bool is_system_table(const struct work *w, const struct sql_table *t)
{
	const enum sql_dialect dialect = w->script->dialect;
	const struct bytes schema = t->schema.text;

	if (dialect == SQL_SQLITE)
		return bytes_starts(t->name.text, "sqlite_");
	if (sql_same_name(dialect, schema, BYTES("information_schema")))
		return true;
	if (dialect == SQL_POSTGRES)
		return bytes_equal(schema, BYTES("pg_catalog"));
	return sql_same_name(dialect, schema, BYTES("performance_schema")) ||
	       sql_same_name(dialect, schema, BYTES("sys"));
}

bool named_rows_may_query(const struct work *w)
{
	const enum db_state state = db_state(w->at->db);

	return w->at->dialect == DIALECT_MYSQL ||
	       (!w->failed && state != DB_FAILED && state != DB_BUSY);
}

/* The proxy does not serve the connection's database, so no row there is undecided. But on MySQL
 * a statement can also name another one. */
static int pass_unserved(struct work *w, const struct sql_table *table)
{
	const struct bytes schema = table->schema.text;
	struct treaty_at *at = w->at;
	struct bytes home;
	int rc;

	at_error_clear(at);
	if (at->dialect != DIALECT_MYSQL || schema.len == 0)
		return OK;
	rc = db_identity(at->db, w->arena, &home);
	if (rc != OK)
		return at_fail_db(at, rc, "asking which database it is");
	if (home.len > schema.len &&
	    home.data[home.len - schema.len - 1] == '/' &&
	    sql_same_name(SQL_MYSQL, bytes_from(home, home.len - schema.len),
			  schema))
		return OK;
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: a read of %.*s.%.*s cannot wait for undecided rows, because this connection has selected none of the proxy's databases; select one, or read outside the global transaction",
		SPAN(schema), SPAN(table->name.text));
}

int named_rows_load_target(struct work *w, const struct sql_table *table)
{
	struct treaty_at *at = w->at;
	const bool may_query = named_rows_may_query(w);
	bool same;
	int rc;

	w->target = NULL;
	if (table->name.text.len == 0 || is_system_table(w, table))
		return OK;
	rc = at_attach(at);
	if (rc == E_UNSUPPORTED)
		return pass_unserved(w, table);
	if (rc == OK && may_query && at->targets.unverified)
		rc = at_verify_settings(at, &same);
	if (rc != OK)
		return rc;
	do {
		w->target = NULL;
		rc = targets_get(&at->targets, at->db, table->schema.text,
				 table->name.text, &w->target);
		/* It is a WITH query, or the server will reject the statement. */
		if (rc == E_NOTFOUND)
			return OK;
		if (rc != OK)
			return at_fail_db(at, rc, "reading the catalog");
	} while (may_query && (rc = description_check_expiry(w)) == E_AGAIN);
	if (rc != OK || w->target->cat.temporary ||
	    (at->dialect == DIALECT_POSTGRES &&
	     bytes_equal(w->target->table->schema, BYTES("pg_catalog"))))
		w->target = NULL;
	return rc;
}

int named_key_find(struct work *w, struct equalities *e,
		   const struct sql_table *table, struct named_key *k)
{
	int rc;

	k->n_rows = 0;
	w->target = NULL;
	equalities_find(e, table);
	if (e->error != OK)
		return at_no_memory(w->at);
	rc = table_scan_split_arrays(w, e);
	if (rc == OK)
		rc = named_rows_load_target(w, table);
	for (size_t i = 0;
	     rc == OK && w->target && w->target->table->n_key > 0 &&
	     k->n_rows == 0 &&
	     i <= (w->at->dialect == DIALECT_MYSQL ? w->target->cat.n_uniques
						   : 0);
	     i++) {
		named_key_init(k, w, i);
		if (k->n_columns <= KEY_PARTS_MAX)
			rc = combine_values(w, e, k);
	}
	return rc;
}

int named_rows_detect(struct treaty_at *at, const struct sql_statement *st,
		      bool *is_read)
{
	struct work w = { .at = at,
			  .tx = at->link.current(at->link.ctx),
			  .script = st->script,
			  .st = st,
			  .arena = &at->call_arena };
	int rc = OK;

	for (size_t i = 0; rc == OK && !w.target && i < st->n_reads; i++)
		rc = named_rows_load_target(&w, &st->reads[i]);
	*is_read |= w.target != NULL;
	if (rc != OK || w.target || !trust_calls_reader(at, st))
		return rc;
	rc = at_attach(at);
	*is_read |= rc == OK;
	if (rc != E_UNSUPPORTED)
		return rc;
	at_error_clear(at); /* the proxy does not serve this database */
	return OK;
}

bool named_key_needs_lookup(const struct table *t, const struct named_key *k)
{
	for (size_t i = 0; i < k->n_rows * k->n_columns; i++) {
		const struct column *c =
			&t->columns[k->columns[i % k->n_columns]];
		const struct value v = named_key_row(k, 0)[i];
		const size_t sign = bytes_starts(v.data, "-");

		if (t->dialect != DIALECT_MYSQL && !c->folds &&
		    c->class == VALUE_TEXT && v.type == VALUE_TEXT)
			continue;
		if (k->index > 0 || c->class != VALUE_INT || c->folds ||
		    v.type == VALUE_BYTES || v.data.len == sign)
			return true;
		for (size_t b = sign; b < v.data.len; b++)
			if (v.data.data[b] < '0' || v.data.data[b] > '9')
				return true;
	}
	return false;
}

int named_key_add_lock(struct work *w, const struct named_key *k,
		       const struct value *texts, struct lock_keys *keys)
{
	const struct target *t = w->target;
	const struct table *table = t->table;
	struct value *values =
		arena_array(w->arena, table->n_columns, sizeof *values);
	struct bytes *locks =
		arena_array(w->arena, table->n_key + t->n_more, sizeof *locks);
	const struct row row = { values, locks };
	struct buf key;
	int rc = values && locks ? value_keys_load(w->target) : E_NOMEM;

	for (size_t i = 0; rc == OK && i < k->n_columns; i++) {
		const size_t c = k->columns[i];

		if (texts[i].type == VALUE_NULL)
			return OK;
		values[c] = (struct value){ table->columns[c].class,
					    texts[i].data };
		for (size_t p = 0; p < table->n_key; p++)
			if (table->key[p] == c && table->columns[c].folds)
				locks[p] = texts[i].data;
		for (size_t p = 0; p < t->n_more; p++)
			if (t->more[p] == c)
				locks[table->n_key + p] = texts[i].data;
	}
	buf_init(&key, &w->arena->as_mem);
	if (rc == OK && k->foreign)
		rc = value_key_put(&key, keys->resource, t, k->foreign, &row);
	else if (rc == OK)
		rc = k->index == 0
			     ? lock_keys_put(&key, keys->resource, table, &row)
			     : value_key_put(
				       &key, keys->resource, t,
				       &t->values[t->cat.unseen + k->index - 1],
				       &row);
	/* Shared, so that the new children of a row are no obstacle. */
	if (rc == OK)
		rc = lock_keys_add_in(
			keys, k->foreign ? k->foreign->schema : table->schema,
			buf_bytes(&key), true);
	return rc == OK ? OK
			: at_fail(w->at, rc, "making a lock key of %.*s: %s",
				  SPAN(table->name), err_name(rc));
}

struct work named_rows_work(const struct work *statement)
{
	return (struct work){ .at = statement->at,
			      .tx = statement->tx,
			      .script = statement->script,
			      .st = statement->st,
			      .run = statement->run,
			      .failed = statement->failed,
			      .arena = &statement->at->call_arena };
}

size_t named_rows_count_tables(const struct sql_statement *st)
{
	return st->n_reads + (st->kind == SQL_UPDATE ||
			      st->kind == SQL_DELETE || st->kind == SQL_MERGE);
}

bool named_rows_are_skipped(const struct sql_statement *st,
			    const struct sql_table *table)
{
	for (size_t q = 0; q < st->n_lockers; q++) {
		const struct sql_statement *locker = &st->lockers[q];

		for (size_t i = 0;
		     lock_rows_skips(locker) && i < locker->n_locked; i++)
			if (sql_same_name(st->script->dialect,
					  locker->locked[i].name.text,
					  table->name.text))
				return true;
	}
	return false;
}

bool named_rows_has_reason(const struct target *target, enum catalog_code code)
{
	for (size_t i = 0; i < target->cat.n_reasons; i++)
		if (target->cat.reasons[i].code == code)
			return true;
	return false;
}

static bool has_assignments(const struct sql_statement *st)
{
	return st->kind == SQL_UPDATE || st->source == SQL_FROM_SET;
}

size_t named_rows_count_written(const struct sql_statement *st)
{
	return has_assignments(st) ? 1 : st->n_rows;
}

struct sql_span named_rows_written_span(const struct work *w, size_t i,
					size_t column)
{
	const struct sql_statement *st = w->st;
	size_t place = 0;

	if (has_assignments(st)) {
		for (size_t a = 0; a < st->n_assigns; a++)
			if (work_find_column(
				    w, st->assigns[a].columns->name.text) ==
			    column)
				return st->assigns[a].value.span;
		return (struct sql_span){ 0 };
	}
	while (place < st->n_columns &&
	       work_find_column(w, st->columns[place].name.text) != column)
		place++;
	for (size_t c = 0; st->n_columns == 0 && c < column; c++)
		place += !w->target->cat.columns[c].invisible;
	if (place >= st->rows[i].n_values ||
	    (st->n_columns == 0 && w->target->cat.columns[column].invisible))
		return (struct sql_span){ 0 };
	return st->rows[i].values[place].span;
}
