#include "base/hash.h"
#include "undo/json.h"
#include "undo/plan.h"
#include "undo/repair/typed_value.h"

#include <cjson/cJSON.h>
#include <inttypes.h>

enum choice { CHOICE_NONE, CHOICE_UNDO, CHOICE_KEEP, CHOICE_VALUES };

static const char *const choices[] = {
	[CHOICE_UNDO] = "undo",
	[CHOICE_KEEP] = "keep",
	[CHOICE_VALUES] = "values",
};

/* What is said about one row, ready to be taken over. */
struct decision {
	struct subject *subject;
	enum choice choice;
	bool stale; /* the operator saw another row than there is now */
	bool recomputed;
	const struct row *target;
	const bool *given, *typed;
};

static int malformed(struct buf *why, const char *what, const char *name)
{
	if (why) {
		buf_put_text(why, "resolution: ");
		buf_put_text(why, what);
		buf_put_text(why, name);
	}
	return E_INVALID;
}

static const cJSON *member(const cJSON *node, const char *name)
{
	return cJSON_GetObjectItemCaseSensitive(node, name);
}

static int get_choice(const cJSON *node, enum choice *out, struct buf *why)
{
	const char *text = cJSON_GetStringValue(node);

	for (size_t i = CHOICE_UNDO; text && i < ARRAY_LEN(choices); i++) {
		if (strcmp(text, choices[i]) == 0) {
			*out = (enum choice)i;
			return OK;
		}
	}
	return malformed(why, "\"choice\" is \"undo\", \"keep\" or \"values\"",
			 "");
}

/* ---- which row ---- */

static bool is_named(const struct table *t, const char *name)
{
	struct bytes b = bytes_of(name);

	if (t->schema.len > 0) {
		if (b.len <= t->schema.len ||
		    memcmp(b.data, t->schema.data, t->schema.len) != 0 ||
		    b.data[t->schema.len] != '.')
			return false;
		b.data += t->schema.len + 1;
		b.len -= t->schema.len + 1;
	}
	return bytes_equal(b, t->name);
}

/* The member named like a column, or NULL. */
static const cJSON *column_member(const cJSON *node, const struct column *c)
{
	const cJSON *child;

	cJSON_ArrayForEach(child, node)
	{
		if (bytes_equal(bytes_of(child->string), c->name))
			return child;
	}
	return NULL;
}

static int get_key(const struct plan *p, const cJSON *key,
		   const struct table *t, struct row *out, struct buf *why)
{
	struct value *values =
		arena_array(p->arena, t->n_columns, sizeof *values);

	if (!values)
		return E_NOMEM;
	*out = (struct row){ values, NULL };
	for (size_t i = 0; i < t->n_key; i++) {
		const struct column *c = &t->columns[t->key[i]];
		const cJSON *node = column_member(key, c);
		int rc = node ? json_get_value(node, c->class, p->arena,
					       &values[t->key[i]])
			      : E_INVALID;

		if (rc == E_NOMEM)
			return rc;
		if (rc != OK)
			return malformed(why,
					 "\"key\" names every key column with "
					 "its value as a string",
					 "");
	}
	return OK;
}

static int get_copy(const struct plan *p, size_t table, const cJSON *key,
		    struct subject **out, struct buf *why)
{
	static const char digits[] = "0123456789abcdef";
	const char *text = cJSON_GetStringValue(member(key, "row"));
	uint64_t id = 0;

	*out = NULL;
	if (text && strlen(text) == 16 && strspn(text, digits) == 16) {
		for (; *text; text++)
			id = id << 4 |
			     (uint64_t)(strchr(digits, *text) - digits);
		*out = plan_find_copy(p, table, id);
	}
	return *out ? OK
		    : malformed(why, "copy \"key\" from the list of dirty rows",
				"");
}

static int get_subject(const struct plan *p, const cJSON *node,
		       struct subject **out, struct buf *why)
{
	const char *name = cJSON_GetStringValue(member(node, "table"));
	size_t i = 0;
	struct row key;
	int rc;

	if (!name)
		return malformed(why, "a row has no \"table\"", "");
	while (i < p->record->n_tables && !is_named(p->tables[i].was, name))
		i++;
	if (i == p->record->n_tables)
		return malformed(why, "the branch never touched table ", name);
	if (p->tables[i].was->n_key == 0)
		return get_copy(p, i, member(node, "key"), out, why);
	rc = get_key(p, member(node, "key"), p->tables[i].was, &key, why);
	if (rc != OK)
		return rc;
	*out = plan_find(p, i, &key);
	if (!*out)
		return malformed(why,
				 "the branch never touched a row with that "
				 "key in table ",
				 name);
	return OK;
}

/* ---- what it shall be ---- */

static int get_cell(const struct plan *p, const struct subject *s,
		    const cJSON *node, struct value *values, bool *given,
		    struct buf *why)
{
	const struct table *t = p->tables[s->table].was;
	size_t at = table_find_column(t, bytes_of(node->string));
	const struct column *c = &t->columns[at];
	struct value v;
	int rc;

	if (at == t->n_columns)
		return malformed(why, "there is no column ", node->string);
	rc = json_get_value(node, c->class, p->arena, &v);
	if (rc == E_NOMEM)
		return rc;
	if (rc != OK)
		return malformed(why,
				 "write the value as a string, null or "
				 "{\"base64\":\"…\"}: column ",
				 node->string);
	if (table_is_key(t, at) && !value_equal(v, s->key->values[at]))
		return malformed(why, "a key cannot be changed: column ",
				 node->string);
	if (c->generated && !table_is_key(t, at))
		return malformed(why, "a generated column cannot be written: ",
				 node->string);
	values[at] = v;
	given[at] = true;
	return OK;
}

static bool has_value(const struct row *row, size_t column, struct value v)
{
	return row && value_equal(row->values[column], v);
}

/* Finds and judges the values that the operator has typed. A revert also has a version or a
 * time, which a trigger may set again. */
static int find_typed(struct plan *p, struct decision *d, bool reverts,
		      struct buf *why)
{
	const struct subject *s = d->subject;
	const struct table *t = p->tables[s->table].was;
	bool *typed = arena_array(p->arena, t->n_columns, sizeof *typed);

	for (size_t i = 0; typed && i < t->n_columns; i++) {
		const struct column *c = &t->columns[i];
		const struct value v = d->target->values[i];
		enum typed_verdict verdict;
		struct buf name;

		if (!d->given[i] || table_is_key(t, i) ||
		    (reverts && c->stamped) || has_value(s->now, i, v) ||
		    has_value(s->first->before, i, v) ||
		    has_value(s->last->after, i, v))
			continue;
		verdict = typed_judge(t->dialect, c, v);
		if (s->stack && verdict == TYPED_UNCHECKED)
			return malformed(
				why,
				"a row without a key cannot be read back to check its values; insert it by hand, then keep it",
				"");
		typed[i] = true;
		d->typed = s->stack ? NULL : typed;
		if (verdict <= TYPED_UNCHECKED)
			continue;
		buf_init(&name, &p->arena->as_mem);
		table_put_name(&name, t);
		if (why)
			typed_put_refusal(why, buf_bytes(&name), c, v, verdict);
		return E_INVALID;
	}
	return typed ? OK : E_NOMEM;
}

/* Start from the present row, or from the bare key. */
static int get_values(struct plan *p, const cJSON *node, bool reverts,
		      struct decision *d, struct buf *why)
{
	const struct subject *s = d->subject;
	const struct table *t = p->tables[s->table].was;
	struct value *values =
		arena_array(p->arena, t->n_columns, sizeof *values);
	bool *given = arena_array(p->arena, t->n_columns, sizeof *given);
	const cJSON *child;

	if (!values || !given)
		return E_NOMEM;
	for (size_t i = 0; i < t->n_columns; i++) {
		given[i] = table_is_key(t, i);
		if (s->now)
			values[i] = s->now->values[i];
		else if (given[i])
			values[i] = s->key->values[i];
	}
	cJSON_ArrayForEach(child, node)
	{
		int rc = get_cell(p, s, child, values, given, why);

		if (rc != OK)
			return rc;
	}
	if (reverts && p->may_recompute && d->stale &&
	    s->verdict == VERDICT_DIRTY) {
		int rc = plan_give_back(p, s, given, values);

		if (rc == E_NOMEM)
			return rc;
		d->recomputed = rc == OK;
		d->stale = !d->recomputed;
	}
	/* Texts are borrowed from the JSON until here; this copies them. */
	d->target = row_copy(p->arena, t, values);
	d->given = given;
	return d->target ? find_typed(p, d, reverts, why) : E_NOMEM;
}

static void choose(struct decision *d)
{
	if (d->choice == CHOICE_KEEP)
		d->target = d->subject->now;
}

/* The fingerprint of the row as it is now, as the difference shows it. */
static int is_stale(const struct plan *p, const struct subject *s,
		    const char *seen, bool *out)
{
	struct buf b;

	buf_init(&b, &p->arena->as_mem);
	if (s->now)
		buf_printf(&b, "%016" PRIx64,
			   row_hash(p->tables[s->table].was, s->now));
	else
		buf_put_text(&b, "absent");
	*out = strcmp(buf_text(&b), seen) != 0;
	return buf_error(&b);
}

/* The same for all dirty rows together. */
static int any_is_stale(const struct plan *p, const cJSON *seen, bool *out,
			struct buf *why)
{
	struct buf b;

	if (!cJSON_IsString(seen))
		return malformed(why, "\"seen\" is a string", "");
	buf_init(&b, &p->arena->as_mem);
	buf_printf(&b, "%016" PRIx64, plan_dirty_fingerprint(p));
	*out = strcmp(buf_text(&b), seen->valuestring) != 0;
	return buf_error(&b);
}

static int get_decision(struct plan *p, const cJSON *node, struct decision *d,
			struct buf *why)
{
	const cJSON *seen = member(node, "seen");
	const cJSON *values = member(node, "values");
	int rc = get_subject(p, node, &d->subject, why);

	if (rc == OK)
		rc = get_choice(member(node, "choice"), &d->choice, why);
	if (rc == OK && seen && !cJSON_IsString(seen))
		rc = malformed(why, "\"seen\" is a string", "");
	if (rc == OK && seen)
		rc = is_stale(p, d->subject, seen->valuestring, &d->stale);
	if (rc != OK || d->choice != CHOICE_VALUES) {
		if (rc == OK)
			choose(d);
		return rc;
	}
	if (cJSON_IsNull(values))
		return OK; /* no target: it shall not be there */
	if (!cJSON_IsObject(values))
		return malformed(
			why, "\"values\" is an object of columns, or null", "");
	if (d->subject->stack && d->subject->now)
		return malformed(
			why,
			"a row without a key takes no \"values\"; change it by hand, then keep it",
			"");
	return get_values(p, values, cJSON_IsTrue(member(node, "recompute")), d,
			  why);
}

static bool awaits_decision(const struct subject *s)
{
	return s->verdict == VERDICT_DIRTY || s->verdict == VERDICT_REPAIR ||
	       s->verdict == VERDICT_SET;
}

/* A row that is not dirty gets its before image, whatever the operator chose. */
static bool would_be_ignored(const struct decision *d)
{
	if (d->stale || awaits_decision(d->subject))
		return false;
	return d->choice == CHOICE_VALUES ||
	       (d->choice == CHOICE_KEEP &&
		d->subject->verdict == VERDICT_UNDO);
}

/* ---- taking it over: nothing here can fail ---- */

static void decide(const struct decision *d)
{
	struct subject *s = d->subject;

	if (!awaits_decision(s))
		return;
	if (d->stale) {
		s->verdict = VERDICT_DIRTY;
		s->reason = "the row was changed again since the operator "
			    "looked at it";
		return;
	}
	s->verdict = d->choice == CHOICE_UNDO ? VERDICT_REPAIR : VERDICT_SET;
	s->target = d->target;
	s->given = d->given;
	s->typed = d->typed;
	s->recomputed = d->recomputed;
	if (s->stack && d->choice == CHOICE_UNDO) {
		s->verdict = VERDICT_SET;
		s->target = s->first->before;
	}
}

static void decide_all(struct plan *p, enum choice choice)
{
	for (size_t i = 0; i < p->record->n_tables; i++) {
		for (size_t k = 0; k < p->tables[i].n; k++) {
			struct decision d = { .subject =
						      p->tables[i].subjects[k],
					      .choice = choice };

			choose(&d);
			decide(&d);
		}
	}
}

static void mark_all_stale(struct plan *p)
{
	for (size_t i = 0; i < p->record->n_tables; i++)
		for (size_t k = 0; k < p->tables[i].n; k++)
			if (p->tables[i].subjects[k]->verdict == VERDICT_DIRTY)
				p->tables[i].subjects[k]->reason =
					"this row or another was changed again since the operator looked";
}

/* An empty key stands for the missing rows of a table without a key; agents up to 0.3.0
 * list them so. Whatever the choice is, they need no write. NULL: another entry. */
static const struct plan_table *table_of_missing(const struct plan *p,
						 const cJSON *node)
{
	const char *name = cJSON_GetStringValue(member(node, "table"));

	if (p->record->whole_rows || member(member(node, "key"), "row"))
		return NULL;
	for (size_t i = 0; name && i < p->record->n_tables; i++)
		if (p->tables[i].was->n_key == 0 &&
		    is_named(p->tables[i].was, name))
			return &p->tables[i];
	return NULL;
}

static int resolve(struct plan *p, const cJSON *root, struct buf *why)
{
	const cJSON *choice = member(root, "choice");
	const cJSON *rows = member(root, "rows"), *node;
	const cJSON *seen = member(root, "seen");
	enum choice all = CHOICE_NONE;
	bool stale = false;
	struct decision *decisions;
	size_t n = 0;
	int rc = OK;

	if (choice)
		rc = get_choice(choice, &all, why);
	if (rc == OK && all == CHOICE_VALUES)
		rc = malformed(why, "\"values\" are for a row of \"rows\"", "");
	if (rc == OK && !choice && !rows)
		rc = malformed(why, "neither \"choice\" nor \"rows\"", "");
	if (rc == OK && rows && !cJSON_IsArray(rows))
		rc = malformed(why, "\"rows\" is an array", "");
	if (rc == OK && seen)
		rc = any_is_stale(p, seen, &stale, why);
	if (rc != OK)
		return rc;
	decisions = arena_array(p->arena, (size_t)cJSON_GetArraySize(rows),
				sizeof *decisions);
	if (!decisions)
		return E_NOMEM;
	cJSON_ArrayForEach(node, rows)
	{
		if (table_of_missing(p, node))
			continue;
		rc = get_decision(p, node, &decisions[n], why);
		if (rc == OK && would_be_ignored(&decisions[n++]))
			rc = malformed(
				why,
				"a listed row is not dirty, so it can only be undone; remove its entry for table ",
				cJSON_GetStringValue(member(node, "table")));
		if (rc != OK)
			return rc;
	}
	if (stale) {
		mark_all_stale(p);
		return OK;
	}
	if (all != CHOICE_NONE)
		decide_all(p, all);
	cJSON_ArrayForEach(node, rows)
	{
		const struct plan_table *t = table_of_missing(p, node);

		for (size_t k = 0; t && k < t->n; k++)
			decide(&(struct decision){ .subject = t->subjects[k],
						   .choice = CHOICE_KEEP });
	}
	for (size_t i = 0; i < n; i++)
		decide(&decisions[i]);
	return OK;
}

void plan_allow_recompute(struct plan *p)
{
	p->may_recompute = true;
}

static void accept_restored(struct subject *s)
{
	if (!s->restored || s->verdict != VERDICT_DIRTY)
		return;
	decide(&(struct decision){
		.subject = s, .choice = CHOICE_KEEP, .target = s->now });
	s->accepted = true;
}

int plan_accept_restored(struct plan *p, struct bytes report)
{
	const cJSON *node;
	cJSON *root;
	int rc = json_parse(report, &root);

	if (rc != OK)
		return rc == E_NOMEM ? rc : OK;
	/* An abridged report stands for all rows. So does the sentence with which the
	 * coordinator replaces a long one. */
	if (cJSON_IsString(root) || member(root, "unlisted"))
		for (size_t i = 0; i < p->record->n_tables; i++)
			for (size_t k = 0; k < p->tables[i].n; k++)
				accept_restored(p->tables[i].subjects[k]);
	cJSON_ArrayForEach(node, member(root, "rows"))
	{
		struct subject *s;

		rc = get_subject(p, node, &s, NULL);
		if (rc == OK)
			accept_restored(s);
		if (rc == E_NOMEM)
			break;
	}
	cJSON_Delete(root);
	plan_skip_detours(p);
	return rc == E_NOMEM ? rc : OK;
}

int plan_target(struct plan *p, size_t table, const struct row *key,
		const struct row **out)
{
	const struct subject *s = plan_find(p, table, key);
	const struct table *t = p->tables[table].was;
	struct value *values;

	REQUIRE(s && p->state == PLAN_CHECKED);
	*out = s->verdict == VERDICT_SET ? s->target : s->first->before;
	if (s->verdict != VERDICT_SET || !s->target || s->now || !s->given)
		return OK;
	values = arena_array(p->arena, t->n_columns, sizeof *values);
	if (!values)
		return E_NOMEM;
	for (size_t i = 0; i < t->n_columns; i++)
		values[i] = (s->given[i] ? s->target : s->key)->values[i];
	*out = row_copy(p->arena, t, values);
	return *out ? OK : E_NOMEM;
}

int plan_each_typed(const struct plan *p, const struct plan *reread,
		    int (*each)(void *ctx, const struct typed_cell *),
		    void *ctx)
{
	int rc = OK;

	for (size_t i = 0; i < p->record->n_tables; i++) {
		const struct table *t = p->tables[i].was;

		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];
			const struct row *now =
				reread ? reread->tables[i].subjects[k]->now
				       : NULL;

			for (size_t c = 0;
			     rc == OK && s->typed && c < t->n_columns; c++) {
				struct typed_cell cell = {
					.table = t,
					.column = &t->columns[c],
					.found = now != NULL
				};

				if (s->verdict != VERDICT_SET || !s->typed[c])
					continue;
				cell.value = s->target->values[c];
				if (now)
					cell.stored = now->values[c];
				rc = each(ctx, &cell);
			}
		}
	}
	return rc;
}

int plan_resolve(struct plan *p, struct bytes json, struct buf *why)
{
	cJSON *root;
	int rc;

	if (p->state != PLAN_READ)
		return E_STATE;
	rc = json_parse(json, &root);
	if (rc != OK)
		return rc == E_INVALID ? malformed(why, "this is not JSON", "")
				       : rc;
	if (cJSON_IsObject(root))
		rc = resolve(p, root, why);
	else
		rc = malformed(why, "it is a JSON object", "");
	cJSON_Delete(root);
	return rc;
}
