#include "base/json.h"
#include "undo/plan.h"

/* Rows of other tables, or of other people, that refer to what the undo deletes. */

/* The undo deletes it. If only to insert it again, that matters to who changes
 * rows at once. */
static bool is_deleted(const struct subject *s, const struct referrer *r)
{
	if (s->verdict != VERDICT_UNDO)
		return false;
	for (const struct touch *k = s->first; k; k = k->next)
		if (!k->before && k->after && (r->changes || !s->first->before))
			return true;
	return false;
}

/* Place of the table that refers, or n_tables: the branch did not write it. */
static size_t find_from(const struct plan *p, const struct referrer *r)
{
	size_t i = 0;

	while (i < p->record->n_tables &&
	       !(bytes_equal(p->tables[i].was->schema, r->schema) &&
		 bytes_equal(p->tables[i].was->name, r->name)))
		i++;
	return i;
}

/* What the values of an answer are called: see sql_referring(). */
static const enum value_type *types_of(struct plan *p, const struct table *t,
				       const struct table *from, size_t *n)
{
	size_t n_from = !from ? 0 : from->n_key ? from->n_key : from->n_columns;
	enum value_type *types =
		arena_array(p->arena, t->n_key + n_from, sizeof *types);

	*n = t->n_key + n_from;
	for (size_t i = 0; types && i < *n && t->dialect != DIALECT_SQLITE; i++)
		types[i] =
			i < t->n_key
				? t->columns[t->key[i]].class
				: from->columns
					  [from->n_key ? from->key[i - t->n_key]
						       : i - t->n_key]
						  .class;
	return types;
}

int plan_next_look(struct plan *p, const struct referrer *r, size_t keys,
		   size_t *at, struct statement *out,
		   const enum value_type **types, size_t *n_types)
{
	const struct plan_table *t = &p->tables[r->to];
	size_t i = find_from(p, r), most = sql_keys_max(t->was);
	const struct table *from =
		i < p->record->n_tables ? p->tables[i].was : NULL;
	size_t n = 0;

	if (p->state != PLAN_READ)
		return E_STATE;
	if (keys > most)
		keys = most;
	if (!plan_reserve_rows(p, keys))
		return E_NOMEM;
	for (; *at < t->n && n < keys; ++*at)
		if (is_deleted(t->subjects[*at], r))
			p->rows[n++] = t->subjects[*at]->key;
	if (n == 0)
		return E_NOTFOUND;
	p->sql.force_primary = t->primary;
	*types = types_of(p, t->was, from, n_types);
	if (!*types || sql_referring(&p->sql, t->was, p->rows, n, r, from))
		return E_NOMEM;
	*out = (struct statement){ .sql = buf_bytes(&p->sql.text),
				   .params = p->sql.params,
				   .n_params = p->sql.n };
	return OK;
}

/* The row of the branch with this key, or NULL. */
static int find_subject(struct plan *p, size_t table, const struct value *key,
			struct subject **out)
{
	const struct table *t = p->tables[table].was;
	struct value *values =
		arena_array(p->arena, t->n_columns, sizeof *values);
	const struct row *row;

	if (!values)
		return E_NOMEM;
	if (t->n_key == 0) {
		*out = plan_oldest_copy(p, table,
					&(struct row){ .values = key });
		return OK;
	}
	for (size_t i = 0; i < t->n_key; i++)
		values[t->key[i]] = key[i];
	row = row_copy(p->arena, t, values);
	if (!row)
		return E_NOMEM;
	*out = plan_find(p, table, row);
	return OK;
}

static bool sets_reference(const struct table *t, const struct row *was,
			   const struct row *now, const struct referrer *r)
{
	for (size_t i = 0; was && now && i < r->n; i++) {
		size_t c = table_find_column(t, r->from_columns[i]);

		if (c < t->n_columns &&
		    !value_equal(was->values[c], now->values[c]))
			return true;
	}
	return !was;
}

/* The undo removes the reference of `s` before it deletes `to`: the branch wrote that
 * reference, if only again after it had deleted `to` and inserted it anew. */
static bool is_cared_for(const struct table *t, const struct subject *s,
			 const struct subject *to, const struct referrer *r)
{
	size_t inserted = 0;

	if (s->verdict != VERDICT_UNDO)
		return false;
	if (sets_reference(t, s->first->before, s->last->after, r))
		return true;
	for (const struct touch *k = to->first; k; k = k->next)
		if (!k->before)
			inserted = k->item;
	for (const struct touch *k = s->first; k; k = k->next)
		if (k->item >= inserted &&
		    sets_reference(t, k->before, k->after, r))
			return true;
	return false;
}

static const char *reason_of(struct plan *p, const struct referrer *r)
{
	struct buf b;

	buf_init(&b, &p->arena->as_mem);
	buf_put_text(&b, "rows of ");
	json_put_escaped(&b, r->name);
	buf_put_text(
		&b,
		" refer to the row, which were written from outside since the branch made it; undoing it would delete or change them, too");
	return buf_error(&b) == OK ? buf_text(&b) : NULL;
}

int plan_refers(struct plan *p, const struct referrer *r,
		const struct value *values)
{
	size_t from = find_from(p, r);
	struct subject *to = NULL, *s = NULL;
	int rc = find_subject(p, r->to, values, &to);

	if (rc == OK && from < p->record->n_tables)
		rc = find_subject(p, from, values + p->tables[r->to].was->n_key,
				  &s);
	if (rc != OK || !to || to->verdict != VERDICT_UNDO)
		return rc;
	if (s && is_cared_for(p->tables[from].was, s, to, r))
		return OK;
	to->reason = reason_of(p, r);
	if (!to->reason)
		return E_NOMEM;
	to->verdict = VERDICT_DIRTY;
	return OK;
}
