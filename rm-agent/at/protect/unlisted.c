#include "rm-agent/at/protect/unlisted.h"

#include "base/os/clock.h"
#include "base/wire/listed_tables.h"
#include "rm-agent/at/read/named_rows.h"
#include "rm-agent/db/read_tables.h"

#define USES_MAX  64
#define ATTEMPTS  3
#define ON_CHANGE (ON_INSERT | ON_UPDATE | ON_DELETE)

/* What the statement may do to a table. */
struct table_use {
	struct bytes schema, name;
	unsigned events; /* of ON_CHANGE; 0: it only reads or locks */
	bool is_target; /* an update changes only the columns that the statement assigns */
	bool is_child; /* a foreign key's action reaches it */
};

/* Every function that takes it returns false if a listed table may be involved. */
struct unlisted_search {
	struct work w;
	struct bytes names;
	struct table_use uses[USES_MAX];
	size_t n_uses;
};

/* An empty schema is the session's, which is the resource's. */
static bool is_unlisted(const struct unlisted_search *s, struct bytes schema,
			struct bytes name)
{
	return (schema.len == 0 ||
		bytes_equal(schema, bytes_of(at_resource_database(
					    s->w.at->resource)))) &&
	       !listed_tables_have(s->names, name);
}

/* It copies the names, because loading one description may drop another. */
static bool add_use(struct unlisted_search *s, struct table_use use)
{
	for (size_t i = 0; i < s->n_uses; i++)
		if (s->uses[i].is_child && use.is_child &&
		    s->uses[i].events == use.events &&
		    bytes_equal(s->uses[i].schema, use.schema) &&
		    bytes_equal(s->uses[i].name, use.name))
			return true;
	if (s->n_uses == USES_MAX || !is_unlisted(s, use.schema, use.name))
		return false;
	use.schema = use.schema.len > 0 ? arena_bytes(s->w.arena, use.schema)
					: BYTES("");
	use.name = arena_bytes(s->w.arena, use.name);
	s->uses[s->n_uses++] = use;
	return use.schema.data && use.name.data;
}

static bool add_named_tables(struct unlisted_search *s,
			     const struct sql_table *tables, size_t n,
			     unsigned events, bool is_target)
{
	for (size_t i = 0; i < n; i++)
		if (tables[i].name.text.len > 0 &&
		    !add_use(s, (struct table_use){ tables[i].schema.text,
						    tables[i].name.text, events,
						    is_target, false }))
			return false;
	return true;
}

static bool reads_only_unlisted(const struct unlisted_search *s,
				enum table_reader reader, struct bytes schema,
				struct bytes name)
{
	struct read_tables found;

	if (read_tables_find(s->w.at->db, s->w.arena, reader, schema, name,
			     &found) != OK ||
	    found.is_incomplete || found.may_write)
		return false;
	for (size_t i = 0; i < found.n; i++)
		if (!is_unlisted(s, found.items[i].schema, found.items[i].name))
			return false;
	return true;
}

static unsigned events_of_statement(const struct sql_statement *st)
{
	switch (st->kind) {
	case SQL_SELECT_LOCK:
		return 0;
	case SQL_INSERT:
		return st->n_upserts > 0 ? ON_INSERT | ON_UPDATE : ON_INSERT;
	case SQL_UPDATE:
		return ON_UPDATE;
	case SQL_DELETE:
		return ON_DELETE;
	default:
		return ON_CHANGE;
	}
}

static bool updates_link(const struct work *w, const struct table_use *use,
			 const struct catalog_link *link)
{
	const struct catalog_table *c = &w->target->cat;
	const struct sql_statement *st = w->st;
	bool updates = !use->is_target;

	for (size_t i = 0; i < link->n; i++) {
		const struct column *column = &c->table->columns[link->ours[i]];

		updates |= column->generated ||
			   c->columns[link->ours[i]].set_by_update ||
			   work_assigns(w, st->assigns, st->n_assigns,
					column->name);
		for (size_t k = 0; k < st->n_upserts; k++)
			updates |= work_assigns(w, st->upserts[k].assigns,
						st->upserts[k].n_assigns,
						column->name);
	}
	return updates && (use->events & ON_UPDATE);
}

static bool follow_link(struct unlisted_search *s, const struct table_use *use,
			const struct catalog_link *link)
{
	const bool updates = updates_link(&s->w, use, link);
	const bool deletes = !link->refers && (use->events & ON_DELETE);
	struct table_use child = { link->schema, link->name, .is_child = true };

	if (!updates && !deletes &&
	    !(link->refers && (use->events & ON_INSERT)))
		return true;
	if (deletes && link->on_delete)
		child.events = link->delete_action == CATALOG_CASCADE
				       ? ON_DELETE
				       : ON_UPDATE;
	if (updates && link->on_update && !link->refers)
		child.events |= ON_UPDATE;
	return child.events ? add_use(s, child)
			    : is_unlisted(s, link->schema, link->name);
}

static bool follow_write(struct unlisted_search *s, const struct table_use *use)
{
	const struct catalog_table *c = &s->w.target->cat;
	/* A trigger that Treaty cannot follow may set any column. */
	struct table_use seen = *use;
	bool has_trigger = false;

	if (c->unseen && use->events != ON_INSERT)
		return false;
	for (size_t i = 0; i < c->n_reasons; i++) {
		/* Such a description may lack the triggers and foreign keys. */
		if (c->reasons[i].verdict == CATALOG_REFUSED &&
		    (c->reasons[i].events & ON_ALL) == ON_ALL)
			return false;
		if (!(c->reasons[i].events & use->events))
			continue;
		if (c->reasons[i].code == CATALOG_WHY_RIGHTS)
			return false;
		has_trigger |= c->reasons[i].code == CATALOG_WHY_TRIGGER ||
			       c->reasons[i].code == CATALOG_WHY_GUARD;
	}
	seen.is_target &= !has_trigger;
	for (size_t i = 0; i < c->n_links; i++)
		if (!follow_link(s, &seen, &c->links[i]))
			return false;
	return !has_trigger ||
	       reads_only_unlisted(s, READER_TRIGGERS, use->schema, use->name);
}

static bool follow_use(struct unlisted_search *s, const struct table_use *use)
{
	const struct sql_table table = { .schema.text = use->schema,
					 .name.text = use->name };

	if (named_rows_load_target(&s->w, &table) != OK)
		return false;
	/* It is temporary, a WITH query or missing; or a child that this user cannot see. */
	if (!s->w.target)
		return !use->is_child;
	if (use->events)
		return follow_write(s, use);
	return !named_rows_has_reason(s->w.target, CATALOG_WHY_NOT_A_TABLE) ||
	       reads_only_unlisted(s, READER_VIEW, use->schema, use->name);
}

static bool follow_statement(struct unlisted_search *s)
{
	const struct sql_statement *st = s->w.st;
	const unsigned events = events_of_statement(st);

	s->n_uses = 0;
	if (!add_named_tables(s, &st->target, 1, events, true) ||
	    !add_named_tables(s, st->more_targets, st->n_more_targets, events,
			      true) ||
	    !add_named_tables(s, st->joined_tables, st->n_joined_tables, events,
			      true) ||
	    !add_named_tables(s, st->reads, st->n_reads, 0, false))
		return false;
	for (size_t i = 0; i < st->n_calls; i++)
		if (trust_call_may_read(s->w.at, &st->calls[i]) &&
		    !reads_only_unlisted(s, READER_ROUTINE,
					 st->calls[i].schema.text,
					 st->calls[i].name.text))
			return false;
	for (size_t i = 0; i < s->n_uses; i++)
		if (!follow_use(s, &s->uses[i]))
			return false;
	return true;
}

bool unlisted_covers(struct treaty_at *at, const struct sql_script *script,
		     const struct sql_statement *st)
{
	struct unlisted_search s;

	if (at->dialect != DIALECT_MYSQL || !at->resource || at->behind_barrier)
		return false;
	s.w = (struct work){
		.at = at, .script = script, .st = st, .arena = &at->call_arena
	};
	/* The list may expire while the catalog is read. */
	for (int i = 0; i < ATTEMPTS; i++) {
		const uint64_t until_ms = at_resource_listed_tables(
			at->resource, s.w.arena, &s.names);

		if (until_ms == 0 || !follow_statement(&s))
			break;
		if (clock_ms() < until_ms)
			return true;
	}
	at_error_clear(at);
	return false;
}
