#include "rm-agent/at/resource/undoing.h"

#include "base/os/clock.h"
#include "rm-agent/at/resource/reach.h"
#include "rm-agent/db/my/my_stamp.h"

/*
 * MySQL: keeps the tables' descriptions from one rollback to the next, for all connections of
 * phase two. One query takes a table's metadata lock, and its stamp (db/my/my_stamp.h) proves
 * that a description which was loaded since is still true. No time limit is involved.
 */

/* A description with any other reason may depend on this user's privileges. */
static bool may_keep(const struct catalog_table *t)
{
	for (size_t i = 0; i < t->n_reasons; i++)
		if (t->reasons[i].code != CATALOG_WHY_CASCADE &&
		    t->reasons[i].code != CATALOG_WHY_UPDATE_CASCADE)
			return false;
	return !t->unseen;
}

/* A parent's stamp misses the renaming of a child's column, which a cascade needs. So this
 * moves *since_us to the latest stamp of those children, or to 0 if one is broken. */
static int stamp_children(struct undoing *u, const struct catalog_table *t,
			  uint64_t *since_us)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && *since_us && i < t->n_links; i++) {
		const struct catalog_link *l = &t->links[i];
		uint64_t child_us;

		if (!cascade_follows(l))
			continue;
		rc = my_stamp_table(u->db, l->schema, l->name, false, &u->arena,
				    &child_us);
		if (!child_us || child_us > *since_us)
			*since_us = child_us;
	}
	return rc;
}

/* *out is a reference, also after a failure. */
static int load_shape(struct undoing *u, const struct table *was,
		      struct shared_table **out)
{
	struct shared_table *t = *out = shared_table_new();
	struct bytes schema, name;

	if (!t)
		return E_NOMEM;
	schema = arena_bytes(&t->arena, was->schema);
	name = arena_bytes(&t->arena, was->name);
	return schema.data && name.data
		       ? catalog_load_shape(u->db, schema, name, &t->arena,
					    &t->cat)
		       : E_NOMEM;
}

/* Sets *loaded unless the cache had it. At began_us, no query had read the catalog yet. */
static int find_shape(struct undoing *u, size_t table, uint64_t since_us,
		      uint64_t began_us, bool *loaded)
{
	uint64_t all_since_us = since_us;
	const struct table *was = u->record.tables[table];
	struct shared_facts facts;
	struct buf key;
	int rc;

	buf_init(&key, &u->arena.as_mem);
	buf_put_text(&key, "shape/");
	buf_put_bytes(&key, was->schema);
	buf_put_bytes(&key, was->name);
	if (buf_error(&key) != OK)
		return E_NOMEM;
	facts = shared_catalog_get(&u->r->catalog, buf_bytes(&key));
	rc = facts.table ? stamp_children(u, &facts.table->cat, &all_since_us)
			 : OK;
	if (rc != OK || (facts.table && all_since_us &&
			 all_since_us / 1000 < facts.true_ms)) {
		u->shapes[table] = facts.table;
		return rc;
	}
	shared_table_release(facts.table);
	*loaded = true;
	rc = load_shape(u, was, &u->shapes[table]);
	facts = (struct shared_facts){ .table = u->shapes[table],
				       .true_ms = clock_ms() };
	/* No lock has kept the children from changing during the load. */
	if (rc == OK && facts.table->cat.cascades)
		facts.true_ms = began_us / 1000;
	if (rc == OK && since_us && may_keep(&facts.table->cat))
		shared_catalog_put(&u->r->catalog, buf_bytes(&key), &facts);
	return rc == E_NOTFOUND ? OK : rc;
}

/* The later strategies need the names in child tables, too. The other cases bind values of
 * unusual types, which a kept statement would remember. */
bool shapes_apply(const struct undoing *u)
{
	if (!u->r || u->careful || u->lax || u->unchecked ||
	    u->record.stored_text || u->command->resolution != RESOLVE_NONE)
		return false;
	my_stamp_test_server(u->db);
	return my_can_stamp(u->db);
}

int shapes_load(struct undoing *u, struct catalog_table *out)
{
	const size_t n = u->record.n_tables;
	uint64_t *since_us = arena_array(&u->arena, n + 1, sizeof *since_us);
	const uint64_t began_us = clock_us();
	bool changed = false;
	int rc = OK;

	u->shapes =
		arena_array(&u->arena, n + 1, sizeof(struct shared_table *));
	if (!since_us || !u->shapes)
		return E_NOMEM;
	/* All locks come first, in case the catalog is read in one snapshot. */
	for (size_t i = 0; rc == OK && i < n; i++) {
		const struct table *t = u->record.tables[i];

		rc = my_stamp_table(u->db, t->schema, t->name, true, &u->arena,
				    &since_us[i]);
		changed |= since_us[i] >= began_us;
	}
	for (size_t i = 0; rc == OK && i < n; i++) {
		rc = find_shape(u, i, since_us[i], began_us, &changed);
		if (rc == OK)
			out[i] = u->shapes[i]->cat;
	}
	if (changed)
		my_forget_unstamped(u->db);
	return rc;
}

void shapes_release(struct undoing *u)
{
	for (size_t i = 0; u->shapes && u->shapes[i]; i++)
		shared_table_release(u->shapes[i]);
	u->shapes = NULL;
}
