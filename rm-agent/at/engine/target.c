#include "rm-agent/at/engine/target.h"

#include "base/hash.h"
#include "rm-agent/clock.h"

int targets_init(struct targets *t, const struct mem *mem)
{
	t->mem = mem;
	buf_init(&t->settings, mem);
	return map_init(&t->map, mem);
}

void targets_drop(struct targets *t, struct target *target)
{
	map_remove(&t->map, &target->node);
	arena_fini(&target->arena);
	mem_free(t->mem, target);
}

void targets_clear(struct targets *t)
{
	struct map_node *n = t->map.buckets ? map_next(&t->map, NULL) : NULL;

	while (n) {
		struct target *it = CONTAINER_OF(n, struct target, node);

		n = map_next(&t->map, n);
		targets_drop(t, it);
	}
}

void targets_fini(struct targets *t)
{
	targets_clear(t);
	map_fini(&t->map);
	buf_fini(&t->settings);
}

/* ---- the session's settings ---- */

/* NULL if the session has temporary objects, which a reset drops. These settings are
 * those of names_setting() in glance.c. */
static const char pg_settings[] =
	"SELECT CASE WHEN pg_catalog.pg_my_temp_schema() = 0 THEN ROW(current_user,"
	" session_user, pg_catalog.current_schemas(true), ARRAY(SELECT"
	" pg_catalog.current_setting(s) FROM pg_catalog.unnest(ARRAY['search_path',"
	" 'row_security', 'session_replication_role', 'track_counts', 'client_encoding',"
	" 'standard_conforming_strings', 'backslash_quote', 'quote_all_identifiers',"
	" 'datestyle', 'intervalstyle', 'lc_monetary', 'lc_numeric', 'lc_time',"
	" 'array_nulls', 'transform_null_equals', 'extra_float_digits']) s)"
	")::pg_catalog.text END";

/* As bytes, because the driver may not know the character set of results yet. */
static const char mysql_settings[] =
	"SELECT CAST(CONCAT_WS('/', @@sql_mode, @@character_set_client,"
	" COALESCE(@@character_set_results, 'none'), @@collation_connection)"
	" AS BINARY) AS s" MY_ALL_ROWS;

int targets_verify(struct targets *t, struct db *db, bool *same)
{
	const bool mysql = db_dialect(db) == DIALECT_MYSQL;
	struct db_stmt stmt = { .sql = bytes_of(mysql ? mysql_settings
						      : pg_settings),
				.keep = true };
	struct bytes now = { 0 };
	struct db_result r;
	struct arena arena;
	int rc;

	arena_init(&arena, t->mem, 0);
	rc = db_exec(db, &stmt, &arena, &r);
	if (rc == OK && r.n_rows == 1)
		now = db_value(&r, 0, 0).data;
	*same = now.len > 0 && buf_error(&t->settings) == OK &&
		bytes_equal(now, buf_bytes(&t->settings));
	if (!*same) {
		targets_clear(t);
		buf_clear(&t->settings);
		buf_put(&t->settings, now);
	}
	t->unverified = rc != OK;
	t->verified_ms = clock_ms();
	t->doubted = false;
	arena_fini(&arena);
	return rc;
}

/* ---- tables ---- */

static uint64_t hash_of(struct bytes schema, struct bytes name)
{
	return hash_bytes(hash_bytes(1, schema), name);
}

static struct target *find(struct targets *t, struct bytes schema,
			   struct bytes name)
{
	struct map_node *n = map_find(&t->map, hash_of(schema, name));

	for (; n; n = map_find_next(n)) {
		struct target *it = CONTAINER_OF(n, struct target, node);

		if (bytes_equal(it->schema, schema) &&
		    bytes_equal(it->name, name))
			return it;
	}
	return NULL;
}

/* The types of the select list, and how long it is. */
static int describe_select(struct target *t)
{
	const struct table *table = t->table;

	t->as = arena_array(&t->arena, 2 * table->n_columns + table->n_key + 1,
			    sizeof *t->as);
	t->more = arena_array(&t->arena, table->n_columns + 1, sizeof *t->more);
	if (!t->as || !t->more)
		return E_NOMEM;
	for (size_t i = 0; i < table->n_columns; i++)
		t->as[i] = table->dialect == DIALECT_SQLITE
				   ? VALUE_NULL
				   : table->columns[i].class;
	t->n_select = table->n_columns;
	for (size_t i = 0; i < table->n_key; i++)
		if (table->columns[table->key[i]].folds)
			t->as[t->n_select++] = VALUE_NULL;
	for (size_t i = 0; i < table->n_columns; i++)
		if (t->cat.columns[i].lock.len > 0 &&
		    !table->columns[i].folds) {
			t->as[t->n_select++] = VALUE_NULL;
			t->more[t->n_more++] = i;
		}
	if (t->cat.lossy.len > 0)
		t->as[t->n_select++] = VALUE_NULL;
	return OK;
}

static int load(struct target *t, struct db *db, struct bytes schema,
		struct bytes name)
{
	int rc;

	t->schema = arena_bytes(&t->arena, schema);
	t->name = arena_bytes(&t->arena, name);
	if (!t->schema.data || !t->name.data)
		return E_NOMEM;
	rc = catalog_load(db, t->schema, t->name, &t->arena, &t->cat);
	if (rc != OK)
		return rc;
	t->table = t->cat.table;
	t->seen_ms = clock_ms();
	return describe_select(t);
}

bool targets_has(struct targets *t, struct bytes schema, struct bytes name)
{
	return find(t, schema, name) != NULL;
}

int targets_get(struct targets *t, struct db *db, struct bytes schema,
		struct bytes name, struct target **out)
{
	struct target *it = find(t, schema, name);
	int rc;

	if (it) {
		*out = it;
		return OK;
	}
	it = mem_alloc(t->mem, sizeof *it);
	if (!it)
		return E_NOMEM;
	arena_init(&it->arena, t->mem, 0);
	rc = load(it, db, schema, name);
	if (rc != OK) {
		arena_fini(&it->arena);
		mem_free(t->mem, it);
		return rc;
	}
	map_insert(&t->map, &it->node, hash_of(schema, name));
	*out = it;
	return OK;
}
