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
	/* Only PostgreSQL has the rest. */
	PROVEN, /* every row is known to refer to something */
	DEFERRABLE,
	IS_SET,
	OUR_PARTITION,
	THEIR_PARTITION,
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
static struct catalog_reason *add_cascade(struct build *b,
					  const struct catalog_link *l,
					  unsigned event)
{
	bool here = bytes_equal(l->schema, b->table->schema);
	struct bytes schema = here ? BYTES("") : l->schema;
	bool named = l->constraint.len > 0, deleted = event == ON_DELETE;

	return build_reason(
		b, deleted ? CATALOG_WHY_CASCADE : CATALOG_WHY_UPDATE_CASCADE,
		event,
		"%sforeign key%s%.*s of table %.*s%s%.*s changes that table when a referenced row is %s",
		named ? "" : "a ", named ? " " : "", SPAN(l->constraint),
		SPAN(schema), here ? "" : ".", SPAN(l->name),
		deleted ? "deleted" : "updated");
}

static void judge_actions(struct build *b, const struct catalog_link *l)
{
	bool *columns;

	if (l->refers || b->unchecked)
		return;
	if (l->on_delete)
		add_cascade(b, l, ON_DELETE);
	if (!l->on_update || is_key(b, l))
		return;
	columns = build_no_flags(b);
	for (size_t i = 0; columns && i < l->n; i++)
		columns[l->ours[i]] = !table_is_key(b->table, l->ours[i]);
	add_cascade(b, l, ON_UPDATE)->columns = columns;
}

static enum catalog_action read_action(struct build *b, struct value v,
				       struct bytes constraint)
{
	static const char *const names[][2] = {
		[CATALOG_NO_ACTION] = { "a", "NO ACTION" },
		[CATALOG_RESTRICT] = { "r", "RESTRICT" },
		[CATALOG_CASCADE] = { "c", "CASCADE" },
		[CATALOG_SET_NULL] = { "n", "SET NULL" },
		[CATALOG_SET_DEFAULT] = { "d", "SET DEFAULT" },
	};

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (value_is(v, names[i][0]) || value_is(v, names[i][1]))
			return (enum catalog_action)i;
	build_reason(b, CATALOG_WHY_UNKNOWN,
		     ON_UPDATE | ON_DELETE | ON_INSERT_UNDONE,
		     "foreign key %.*s has the unknown action '%.*s'",
		     SPAN(constraint), TEXT(v));
	return CATALOG_NO_ACTION;
}

/* NULL where the database has no such column. */
static struct value field(const struct db_result *r, size_t row, size_t column)
{
	return column < r->n_columns ? db_value(r, row, column)
				     : (struct value){ VALUE_NULL, { 0 } };
}

/* Rows from..to of the result. E_NOTFOUND: a column of it cannot be seen. */
static int read_pairs(struct build *b, const struct db_result *r, size_t from,
		      struct catalog_link *l)
{
	struct bytes *theirs = arena_array(b->arena, l->n, sizeof *theirs);
	size_t *ours = arena_array(b->arena, l->n, sizeof *ours);
	bool *sets = arena_array(b->arena, l->n, sizeof *sets);

	if (!theirs || !ours || !sets)
		return E_NOMEM;
	for (size_t i = 0; i < l->n; i++) {
		theirs[i] = field(r, from + i, THEIRS).data;
		ours[i] = build_find(b, field(r, from + i, OURS).data);
		sets[i] = !value_is(field(r, from + i, IS_SET), "f");
		if (theirs[i].len == 0 || ours[i] == b->table->n_columns)
			return E_NOTFOUND;
	}
	l->theirs = theirs;
	l->ours = ours;
	l->sets = sets;
	return OK;
}

static int read_link(struct build *b, const struct db_result *r, size_t from,
		     size_t to)
{
	struct catalog_link *links =
		build_grow(b, b->out->links, b->out->n_links, sizeof *links);
	struct catalog_link l = {
		.refers = is_true(field(r, from, REFERS)),
		.schema = field(r, from, SCHEMA).data,
		.name = field(r, from, TABLE).data,
		.n = to - from,
		.constraint = field(r, from, CONSTRAINT).data,
		.deferrable = is_true(field(r, from, DEFERRABLE)),
		.our_partition = field(r, from, OUR_PARTITION).data,
		.their_partition = field(r, from, THEIR_PARTITION).data,
	};
	int rc = links ? read_pairs(b, r, from, &l) : E_NOMEM;

	l.delete_action =
		read_action(b, field(r, from, ON_DELETED), l.constraint);
	l.update_action =
		read_action(b, field(r, from, ON_UPDATED), l.constraint);
	l.on_delete = l.delete_action >= CATALOG_CASCADE;
	l.on_update = l.update_action >= CATALOG_CASCADE;
	l.unproven = l.refers && !is_true(field(r, from, PROVEN));
	if (rc == E_NOTFOUND && !l.refers && !b->unchecked &&
	    (l.on_delete || l.on_update))
		build_reason(
			b, CATALOG_WHY_UNKNOWN,
			(l.on_delete ? ON_DELETE : 0u) |
				(l.on_update ? ON_UPDATE : 0u),
			"a foreign key of table %.*s changes that table, and its columns cannot be read",
			SPAN(l.name));
	if (rc != OK)
		return rc == E_NOTFOUND ? OK : rc;
	judge_actions(b, &l);
	b->out->cascades = b->out->cascades || (!l.refers && l.on_delete);
	links[b->out->n_links++] = l;
	b->out->links = links;
	return OK;
}

int build_links(struct build *b, const struct db_result *r)
{
	int rc = OK;

	for (size_t from = 0, to; rc == OK && from < r->n_rows; from = to) {
		to = build_group_end(r, from);
		rc = read_link(b, r, from, to);
	}
	return rc;
}
