#include "rm-agent/db/catalog_build.h"

/* Foreign keys, the same for all databases once they are read. */

/* What a column of the result is; see build_links(). */
enum {
	ID,
	CONSTRAINT,
	REFERS,
	SCHEMA,
	TABLE,
	THEIRS,
	OURS,
	ON_DELETED,
	ON_UPDATED,
	PROVEN, /* PostgreSQL alone knows */
};

static bool is_true(struct value v)
{
	return value_is(v, "t") || value_is(v, "1");
}

/* An update of key columns is refused anyway, so what happens only then cannot
 * happen. */
static bool is_key(const struct build *b, const struct catalog_link *l)
{
	for (size_t i = 0; i < l->n; i++)
		if (!table_is_key(b->table, l->ours[i]))
			return false;
	return true;
}

/* The undo of an INSERT is a DELETE, too, but it looks for rows that refer to
 * its own before; so these do not count for an INSERT. */
static void judge(struct build *b, const struct catalog_link *l,
		  struct value constraint)
{
	bool here = bytes_equal(l->schema, b->table->schema);
	struct bytes schema = here ? BYTES("") : l->schema;
	unsigned on = (l->on_delete ? ON_DELETE : 0u) |
		      (l->on_update && !is_key(b, l) ? ON_UPDATE : 0u);

	if (l->refers || !on || b->unchecked)
		return;
	build_hidden(
		b, on,
		"%sforeign key%s%.*s of table %.*s%s%.*s changes that table when a referenced row is %s",
		constraint.data.len ? "" : "a ", constraint.data.len ? " " : "",
		TEXT(constraint), (int)schema.len, (const char *)schema.data,
		here ? "" : ".", (int)l->name.len, (const char *)l->name.data,
		on == ON_UPDATE ? "updated" : "deleted");
}

/* Rows from..to of the result. False: a column of it cannot be seen. */
static bool read_link(const struct build *b, const struct db_result *r,
		      size_t from, size_t to, struct bytes *theirs,
		      size_t *ours, struct catalog_link *out)
{
	*out = (struct catalog_link){
		.refers = is_true(db_value(r, from, REFERS)),
		.schema = db_value(r, from, SCHEMA).data,
		.name = db_value(r, from, TABLE).data,
		.theirs = theirs,
		.ours = ours,
		.n = to - from,
		.on_delete = is_true(db_value(r, from, ON_DELETED)),
		.on_update = is_true(db_value(r, from, ON_UPDATED)),
	};
	out->unproven = out->refers && (r->n_columns <= PROVEN ||
					!is_true(db_value(r, from, PROVEN)));
	for (size_t i = from; i < to; i++) {
		theirs[i - from] = db_value(r, i, THEIRS).data;
		ours[i - from] = build_find(b, db_value(r, i, OURS).data);
		if (theirs[i - from].len == 0 ||
		    ours[i - from] == b->table->n_columns)
			return false;
	}
	return true;
}

int build_links(struct build *b, const struct db_result *r)
{
	size_t n = b->out->n_links;
	struct catalog_link *links =
		arena_array(b->arena, n + r->n_rows + 1, sizeof *links);
	struct bytes *theirs =
		arena_array(b->arena, r->n_rows + 1, sizeof *theirs);
	size_t *ours = arena_array(b->arena, r->n_rows + 1, sizeof *ours);

	if (!links || !theirs || !ours)
		return E_NOMEM;
	if (n > 0)
		memcpy(links, b->out->links, n * sizeof *links);
	for (size_t from = 0, to; from < r->n_rows; from = to) {
		struct bytes id = db_value(r, from, ID).data;

		for (to = from + 1; to < r->n_rows; to++)
			if (!bytes_equal(db_value(r, to, ID).data, id))
				break;
		if (!read_link(b, r, from, to, theirs + from, ours + from,
			       &links[n]))
			continue;
		judge(b, &links[n], db_value(r, from, CONSTRAINT));
		if (!links[n].refers && links[n].on_delete)
			b->out->cascades = true;
		n++;
	}
	b->out->links = links;
	b->out->n_links = n;
	return OK;
}
