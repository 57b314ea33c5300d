#include "rm-agent/at/session/target.h"

#include "base/conf/table_list.h"
#include "base/hash.h"
#include "base/os/clock.h"
#include "rm-agent/at/text/server.h"
#include "rm-agent/db/my/my.h"

int targets_init(struct targets *t, const struct mem *mem)
{
	t->mem = mem;
	buf_init(&t->settings, mem);
	return map_init(&t->map, mem);
}

static void free_target(struct targets *t, struct target *target)
{
	shared_table_release(target->source);
	arena_fini(&target->arena);
	mem_free(t->mem, target);
}

void targets_drop(struct targets *t, struct target *target)
{
	targets_put_facts(t, SHARED_TABLE, target->schema, target->name, NULL);
	targets_put_facts(t, SHARED_READ_TABLE, target->schema, target->name,
			  NULL);
	map_remove(&t->map, &target->node);
	free_target(t, target);
}

enum forgetting { FORGET_TEMPORARY, FORGET_OWN, FORGET_SHARED };

static void forget_targets(struct targets *t, enum forgetting which)
{
	struct map_node *n = t->map.buckets ? map_next(&t->map, NULL) : NULL;

	while (n) {
		struct target *it = CONTAINER_OF(n, struct target, node);

		n = map_next(&t->map, n);
		if (which == FORGET_SHARED) {
			targets_drop(t, it);
		} else if (which == FORGET_OWN || it->cat.temporary) {
			map_remove(&t->map, &it->node);
			free_target(t, it);
		}
	}
}

void targets_clear(struct targets *t)
{
	forget_targets(t, FORGET_SHARED);
	t->grants_ms = t->ddl_ms = 0;
}

void targets_fini(struct targets *t)
{
	forget_targets(t, FORGET_OWN);
	map_fini(&t->map);
	buf_fini(&t->settings);
}

/* ---- the session's settings ---- */

/* These settings are those of names_setting() in glance.c. */
static const char pg_settings[] =
	"SELECT ROW(current_user,"
	" session_user, pg_catalog.current_schemas(true), ARRAY(SELECT"
	" pg_catalog.current_setting(s) FROM pg_catalog.unnest(ARRAY['search_path',"
	" 'row_security', 'session_replication_role', 'track_counts', 'client_encoding',"
	" 'standard_conforming_strings', 'backslash_quote', 'quote_all_identifiers',"
	" 'datestyle', 'intervalstyle', 'lc_monetary', 'lc_numeric', 'lc_time',"
	" 'array_nulls', 'transform_null_equals', 'extra_float_digits']) s)"
	")::pg_catalog.text";

/* As bytes, because the driver may not know the character set of results yet. */
static const char mysql_settings[] =
	"SELECT CAST(CONCAT_WS('/', @@sql_mode, @@character_set_client,"
	" COALESCE(@@character_set_results, 'none'), @@collation_connection,"
	" @@foreign_key_checks, @@sql_quote_show_create, HEX(CURRENT_USER()),"
	" QUOTE(HEX(CURRENT_ROLE())), QUOTE(HEX(DATABASE()))"
	" /*!80030 , @@show_gipk_in_create_table_and_information_schema */"
	") AS BINARY) AS s" MY_ALL_ROWS;

static bool has_expired(uint64_t since_ms)
{
	return clock_ms() - since_ms >= CACHE_EXPIRY_MS;
}

/* Privileges decide what MySQL's catalog shows. */
static int read_grants(struct targets *t, struct db *db, struct arena *arena)
{
	struct db_result r = { 0 };
	int rc = my_query(my_of(db), BYTES("SHOW GRANTS"), arena, &r);

	/* It fails for a user who was dropped, and under skip_grant_tables. */
	if (rc == E_CLOSED || rc == E_NOMEM || rc == E_TIMEOUT)
		return rc;
	t->grants = 0;
	for (size_t i = 0; rc == OK && i < r.n_rows; i++)
		t->grants += hash_bytes(0, db_value(&r, i, 0).data);
	t->grants_ms = clock_ms();
	return OK;
}

int targets_verify(struct targets *t, struct db *db, bool *same)
{
	const bool mysql = db_dialect(db) == DIALECT_MYSQL;
	struct db_stmt stmt = { .sql = bytes_of(mysql ? mysql_settings
						      : pg_settings),
				.keep = true };
	const uint64_t grants = t->grants;
	struct bytes now = { 0 };
	struct db_result r;
	struct arena arena;
	int rc;

	arena_init(&arena, t->mem, 0);
	rc = db_exec(db, &stmt, &arena, &r);
	if (rc == OK && mysql && has_expired(t->grants_ms))
		rc = read_grants(t, db, &arena);
	if (rc == OK && r.n_rows == 1)
		now = db_value(&r, 0, 0).data;
	*same = now.len > 0 && grants == t->grants &&
		buf_error(&t->settings) == OK &&
		bytes_equal(now, buf_bytes(&t->settings));
	if (t->unverified) /* a reset drops them */
		forget_targets(t, FORGET_TEMPORARY);
	if (!*same) {
		forget_targets(t, FORGET_OWN);
		buf_clear(&t->settings);
		buf_put(&t->settings, now);
	}
	t->unverified = rc != OK;
	t->verified_ms = mysql ? t->grants_ms : clock_ms();
	t->doubted = false;
	arena_fini(&arena);
	return rc;
}

/* ---- sharing ---- */

/* False: this session shares nothing. buf_fini() either way. */
static bool make_shared_key(const struct targets *t, enum shared_kind kind,
			    struct bytes schema, struct bytes name,
			    struct buf *key)
{
	buf_init(key, t->mem);
	if (!t->shared || t->settings.len == 0 || buf_error(&t->settings) != OK)
		return false;
	buf_printf(key, "%d/%llx/", (int)kind, (unsigned long long)t->grants);
	buf_put_bytes(key, schema);
	buf_put_bytes(key, name);
	buf_put(key, buf_bytes(&t->settings));
	return buf_error(key) == OK;
}

static struct shared_facts get_facts(struct targets *t, enum shared_kind kind,
				     struct bytes schema, struct bytes name)
{
	struct shared_facts facts = { 0 };
	struct buf key;

	if (make_shared_key(t, kind, schema, name, &key))
		facts = shared_catalog_get(t->shared, buf_bytes(&key));
	buf_fini(&key);
	return facts;
}

void targets_put_facts(struct targets *t, enum shared_kind kind,
		       struct bytes schema, struct bytes name,
		       const struct shared_facts *facts)
{
	struct buf key;

	if (make_shared_key(t, kind, schema, name, &key))
		shared_catalog_put(t->shared, buf_bytes(&key), facts);
	buf_fini(&key);
}

/* The server counts a statement when it starts, so the count cannot replace the expiry. It
 * lets a new connection see a migration that has just run. */
static void read_ddl_count(struct targets *t, struct db *db)
{
	static const char sql[] =
		"SHOW GLOBAL STATUS WHERE Variable_name IN ('Com_alter_function', 'Com_alter_table',"
		" 'Com_create_function', 'Com_create_index', 'Com_create_table', 'Com_create_trigger',"
		" 'Com_create_view', 'Com_drop_db', 'Com_drop_function', 'Com_drop_index',"
		" 'Com_drop_table', 'Com_drop_trigger', 'Com_rename_table')";
	const size_t n_counters = 13; /* sql_select_limit may cut them */
	struct db_result r = { 0 };
	struct arena arena;

	arena_init(&arena, t->mem, 0);
	t->ddl_count = my_query(my_of(db), bytes_of(sql), &arena, &r) == OK &&
		       r.n_rows == n_counters;
	for (size_t i = 0; t->ddl_count && i < r.n_rows; i++)
		t->ddl_count += value_number(db_value(&r, i, 1));
	t->ddl_ms = clock_ms();
	arena_fini(&arena);
}

bool targets_find_facts(struct targets *t, struct db *db, enum shared_kind kind,
			struct bytes schema, struct bytes name,
			struct shared_facts *out)
{
	*out = get_facts(t, kind, schema, name);
	if (db_dialect(db) != DIALECT_MYSQL || !t->shared)
		return false;
	if (has_expired(t->ddl_ms))
		read_ddl_count(t, db);
	return t->ddl_count && out->ddl_count == t->ddl_count &&
	       !has_expired(out->true_ms);
}

/* MySQL applies a GRANT only to later sessions, though SHOW GRANTS has it at once. */
static bool lacks_rights(const struct catalog_table *cat)
{
	for (size_t i = 0; i < cat->n_reasons; i++)
		if (cat->reasons[i].code == CATALOG_WHY_RIGHTS ||
		    cat->reasons[i].code == CATALOG_WHY_UNREADABLE)
			return true;
	return false;
}

bool target_is_only_read(const struct target *target)
{
	return target->table->dialect == DIALECT_MYSQL && !target->definition;
}

static enum shared_kind shared_kind_of(const struct target *target)
{
	return target_is_only_read(target) ? SHARED_READ_TABLE : SHARED_TABLE;
}

/* Copies that were only read are equal if their probes are; see shared_facts_cover(). */
static uint64_t shared_definition(const struct target *target)
{
	return target_is_only_read(target) ? 1 : target->definition;
}

void targets_share(struct targets *t, const struct target *target)
{
	struct shared_facts facts = { .table = target->source,
				      .true_ms = target->true_ms,
				      .ddl_count = has_expired(t->ddl_ms)
							   ? 0
							   : target->ddl_count,
				      .definition = shared_definition(target) };

	if ((!target->full_check_ms && !target_is_only_read(target)) ||
	    target->cat.temporary || lacks_rights(&target->cat))
		return;
	memcpy(facts.tallied_ms, target->tallied_ms, sizeof facts.tallied_ms);
	targets_put_facts(t, shared_kind_of(target), target->schema,
			  target->name, &facts);
}

void targets_take_check(struct targets *t, struct target *target)
{
	struct shared_facts facts = get_facts(t, shared_kind_of(target),
					      target->schema, target->name);

	/* Without .seen_ms, DDL may have followed that check. */
	if (shared_facts_cover(&facts, target->source,
			       shared_definition(target)) &&
	    target->seen_ms && facts.true_ms > target->seen_ms) {
		target->seen_ms = target->true_ms = facts.true_ms;
		target->ddl_count = facts.ddl_count;
		if (!target_is_only_read(target))
			target->full_check_ms = facts.true_ms;
	}
	shared_table_release(facts.table);
}

struct shared_table *targets_hold_shared(struct targets *t,
					 const struct target *target)
{
	struct shared_facts facts = get_facts(t, shared_kind_of(target),
					      target->schema, target->name);

	if (shared_facts_cover(&facts, target->source,
			       shared_definition(target)))
		return facts.table;
	shared_table_release(facts.table);
	return NULL;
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
		t->as[i] = server_facts[table->dialect].untyped_columns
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

/* The undo record carries the marks, because the agent that undoes it may lack the options. */
static void mark_declared(const struct targets *all, const struct table *t)
{
	struct column *columns = (struct column *)t->columns;

	for (size_t i = 0; i < t->n_columns; i++)
		columns[i].declared =
			table_list_has(all->version_columns, t->schema, t->name,
				       columns[i].name) &&
			!table_list_has(all->data_columns, t->schema, t->name,
					columns[i].name);
}

static int load(struct targets *all, struct target *t, struct db *db,
		struct bytes schema, struct bytes name)
{
	struct shared_facts facts;
	int rc;

	t->schema = arena_bytes(&t->arena, schema);
	t->name = arena_bytes(&t->arena, name);
	if (!t->schema.data || !t->name.data)
		return E_NOMEM;
	if (targets_find_facts(all, db, SHARED_TABLE, schema, name, &facts)) {
		t->seen_ms = t->full_check_ms = facts.true_ms;
		memcpy(t->tallied_ms, facts.tallied_ms, sizeof t->tallied_ms);
	}
	t->definition = facts.definition;
	if (!facts.table && targets_find_facts(all, db, SHARED_READ_TABLE,
					       schema, name, &facts))
		t->seen_ms = facts.true_ms;
	t->source = facts.table ? facts.table : shared_table_new();
	if (!t->source)
		return E_NOMEM;
	if (facts.table) {
		rc = catalog_adopt(db, &t->source->cat);
	} else {
		struct arena *arena = &t->source->arena;

		schema = arena_bytes(arena, schema);
		name = arena_bytes(arena, name);
		rc = schema.data && name.data
			     ? catalog_load(db, schema, name, arena,
					    &t->source->cat)
			     : E_NOMEM;
		if (rc == OK)
			mark_declared(all, t->source->cat.table);
		t->seen_ms = t->rights_ms = clock_ms();
	}
	if (rc != OK)
		return rc;
	t->cat = t->source->cat;
	t->table = t->cat.table;
	/* Without a time, so that another connection checks it first. That is cheaper than a load. */
	if (!facts.table && target_is_only_read(t))
		targets_share(all, t);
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
	rc = load(t, it, db, schema, name);
	if (rc != OK) {
		free_target(t, it);
		return rc;
	}
	map_insert(&t->map, &it->node, hash_of(schema, name));
	*out = it;
	return OK;
}
