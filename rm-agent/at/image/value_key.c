#include "rm-agent/at/image/value_key.h"

#include "base/bytes.h"
#include "rm-agent/db/number.h"

#include <stdio.h>

/* ---- the constraints of a table ---- */

/* Names differ by case only in PostgreSQL, and in MySQL those of tables. */
static struct bytes folded(struct arena *arena, struct bytes name, bool fold)
{
	struct bytes copy = arena_bytes(arena, name);

	for (size_t i = 0; copy.data && fold && i < copy.len; i++)
		((uint8_t *)(uintptr_t)copy.data)[i] =
			ascii_lower(copy.data[i]);
	return copy;
}

static bool comes_after(const struct value_part *a, const struct value_part *b)
{
	if ((a->match == MATCH_WATCHED) != (b->match == MATCH_WATCHED))
		return a->match == MATCH_WATCHED;
	return bytes_compare(a->name, b->name) > 0;
}

static int add_rule(struct target *t, const struct value_rule *rule)
{
	enum dialect dialect = t->table->dialect;
	struct table there = { .schema = rule->schema, .name = rule->table };
	struct value_part *parts =
		arena_array(&t->arena, rule->n + 1, sizeof *parts);
	struct bytes *names =
		arena_array(&t->arena, rule->n + 1, sizeof *names);
	struct value_key key = { .role = rule->role,
				 .schema = rule->schema,
				 .parts = parts,
				 .names = names,
				 .n_all = rule->n };
	struct buf name;

	buf_init(&name, &t->arena.as_mem);
	table_put_name(&name, &there);
	key.table =
		folded(&t->arena, buf_bytes(&name), dialect == DIALECT_SQLITE);
	if (!parts || !names || buf_error(&name) != OK || !key.table.data)
		return E_NOMEM;
	for (size_t i = 0; i < rule->n; i++) {
		struct value_part part = rule->parts[i];
		size_t at = i;

		part.name = folded(&t->arena, part.name,
				   dialect != DIALECT_POSTGRES);
		if (!part.name.data)
			return E_NOMEM;
		for (; at > 0 && comes_after(&parts[at - 1], &part); at--)
			parts[at] = parts[at - 1];
		parts[at] = part;
		key.n += part.match != MATCH_WATCHED;
	}
	for (size_t i = 0; i < key.n; i++)
		names[i] = parts[i].name;
	t->values[t->n_values++] = key;
	return OK;
}

/* A unique index or a foreign key by its columns' lock texts. With `parent`, the
 * values are those of the table that it refers to. */
static int add_plain(struct target *t, const size_t *columns, size_t n,
		     const struct catalog_link *parent)
{
	struct value_part *parts = arena_array(&t->arena, n + 1, sizeof *parts);
	const struct value_rule rule = {
		.role = parent ? ROLE_REFERS : ROLE_OWNS,
		.schema = parent ? parent->schema : t->table->schema,
		.table = parent ? parent->name : t->table->name,
		.parts = parts,
		.n = n,
	};

	if (!parts)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		parts[i] = (struct value_part){
			parent ? parent->theirs[i]
			       : t->table->columns[columns[i]].name,
			columns[i], MATCH_LOCK_TEXT
		};
	return add_rule(t, &rule);
}

static bool is_referred_to_already(const struct catalog_table *c, size_t link)
{
	const struct catalog_link *l = &c->links[link];

	for (size_t i = 0; !l->refers && i < link; i++)
		if (!c->links[i].refers && c->links[i].n == l->n &&
		    memcmp(c->links[i].ours, l->ours, l->n * sizeof *l->ours) ==
			    0)
			return true;
	return false;
}

static bool has_part(const struct value_key *key, size_t column)
{
	for (size_t i = 0; i < key->n; i++)
		if (key->parts[i].column == column)
			return true;
	return false;
}

static bool is_referenced(const struct catalog_table *c,
			  const struct value_key *key)
{
	if (key->role != ROLE_OWNS)
		return false;
	for (size_t i = 0; i < c->n_links; i++) {
		const struct catalog_link *l = &c->links[i];
		bool same = !l->refers && l->n == key->n;

		for (size_t k = 0; same && k < l->n; k++)
			same = has_part(key, l->ours[k]);
		if (same)
			return true;
	}
	return c->unseen;
}

bool value_keys_reference(const struct target *t, size_t column)
{
	for (size_t i = 0; i < t->n_values; i++)
		if (t->values[i].is_referenced &&
		    has_part(&t->values[i], column))
			return true;
	return false;
}

int value_keys_load(struct target *t)
{
	const struct catalog_table *c = &t->cat;
	int rc = OK;

	if (t->values)
		return OK;
	t->n_values = 0;
	t->values = arena_array(&t->arena,
				c->n_uniques + c->n_links + c->n_rules + 1,
				sizeof *t->values);
	if (!t->values)
		return E_NOMEM;
	if (c->unseen)
		rc = add_plain(t, t->table->key, t->table->n_key, NULL);
	for (size_t i = 0; rc == OK && i < c->n_uniques; i++)
		rc = add_plain(t, c->uniques[i].columns, c->uniques[i].n, NULL);
	for (size_t i = 0; rc == OK && i < c->n_links; i++) {
		const struct catalog_link *l = &c->links[i];

		if (!is_referred_to_already(c, i))
			rc = add_plain(t, l->ours, l->n, l->refers ? l : NULL);
	}
	for (size_t i = 0; rc == OK && i < c->n_rules; i++)
		rc = add_rule(t, &c->rules[i]);
	for (size_t i = 0; i < t->n_values; i++)
		t->values[i].is_referenced = is_referenced(c, &t->values[i]);
	if (rc != OK)
		t->values = NULL;
	return rc;
}

/* ---- one part of a key ---- */

/* The lock text of a column; .data NULL: the value itself serves. */
static struct bytes text_of(const struct target *t, const struct row *row,
			    size_t column)
{
	if (!row->lock_text)
		return (struct bytes){ 0 };
	for (size_t i = 0; i < t->table->n_key; i++)
		if (t->table->key[i] == column &&
		    t->table->columns[column].folds)
			return row->lock_text[i];
	for (size_t i = 0; i < t->n_more; i++)
		if (t->more[i] == column)
			return row->lock_text[t->table->n_key + i];
	return (struct bytes){ 0 };
}

static bool is_among(uint8_t c, const char *set)
{
	return c && strchr(set, c);
}

static struct bytes trimmed(struct bytes text)
{
	static const char space[] = " \t\n\v\f\r";

	while (text.len > 0 && is_among(text.data[text.len - 1], space))
		text.len--;
	while (text.len > 0 && is_among(text.data[0], space))
		text = bytes_from(text, 1);
	return text;
}

/* Digits with an optional sign, point and exponent, in lower case. */
static bool is_decimal(const char *text)
{
	static const char digits[] = "0123456789";
	size_t n;

	text += *text == '+' || *text == '-';
	text += n = strspn(text, digits);
	if (*text == '.') {
		n += strspn(++text, digits);
		text += strspn(text, digits);
	}
	if (n == 0 || *text != 'e')
		return n > 0 && !*text;
	text += 1 + (text[1] == '+' || text[1] == '-');
	return *text && !text[strspn(text, digits)];
}

/* SQLite turns a real into text with 15 significant digits. */
static int put_rounded(struct buf *out, const char *decimal)
{
	char text[48];
	size_t n = 0;

	(void)snprintf(text, sizeof text, "%.14e", double_of(decimal));
	for (const char *p = text; *p; p++) /* the locale spells the point */
		if (is_among((uint8_t)*p, "0123456789+-einf"))
			text[n++] = *p;
		else if (n > 0 && text[n - 1] != '.')
			text[n++] = '.';
	return lock_keys_put_value(
		out, (struct value){ VALUE_FLOAT, { (uint8_t *)text, n } });
}

static int put_loose(struct buf *out, struct value v)
{
	const struct bytes midnight = BYTES(" 00:00:00");
	struct bytes data = trimmed(v.data);
	const uint8_t *time = v.type == VALUE_TIMESTAMP
				      ? memmem(data.data, data.len,
					       midnight.data, midnight.len)
				      : NULL;
	struct buf text;
	int rc;

	buf_init(&text, out->mem);
	if (time) { /* " BC" may follow */
		size_t day = (size_t)(time - data.data);

		buf_put(&text, (struct bytes){ data.data, day });
		data = bytes_from(data, day + midnight.len);
	}
	buf_put(&text, data);
	for (size_t i = 0; i < text.len; i++)
		text.data[i] = ascii_lower(text.data[i]);
	rc = buf_error(&text);
	if (rc == OK && is_decimal(buf_text(&text)))
		rc = put_rounded(out, buf_text(&text));
	else
		lock_key_value(out, buf_bytes(&text));
	buf_fini(&text);
	return rc;
}

static bool ends_with(struct bytes text, struct bytes end)
{
	return text.len >= end.len &&
	       memcmp(text.data + text.len - end.len, end.data, end.len) == 0;
}

/* A lock text of MySQL is readable, or its weights in hexadecimal. */
static struct bytes unpadded(struct bytes lock_text, struct bytes value)
{
	static const char *const blanks[] = { "0209", "000020", "0020", "20",
					      " " };

	for (; ends_with(value, BYTES(" ")); value.len--)
		for (size_t i = 0; i < ARRAY_LEN(blanks); i++)
			if (ends_with(lock_text, bytes_of(blanks[i]))) {
				lock_text.len -= strlen(blanks[i]);
				break;
			}
	return lock_text;
}

static int put_part(struct buf *out, const struct target *t,
		    const struct value_part *part, const struct row *row,
		    bool is_label)
{
	struct value v = row->values[part->column];
	struct bytes text = text_of(t, row, part->column);

	if (v.type == VALUE_NULL)
		lock_key_null(out);
	else if (part->match == MATCH_ANY)
		lock_key_value(out, BYTES("*"));
	else if (is_label)
		return lock_keys_put_own_value(out, t->table, v);
	else if (part->match == MATCH_LOOSE)
		return put_loose(out, v);
	else if (part->match == MATCH_VALUE ||
		 t->cat.columns[part->column].lock.len == 0)
		return lock_keys_put_value(out, v);
	else if (!text.data)
		return E_UNSUPPORTED;
	else if (part->match == MATCH_UNPADDED)
		lock_key_value(out, unpadded(text, v.data));
	else
		lock_key_value(out, text);
	return OK;
}

static int put_key(struct buf *out, struct bytes resource,
		   const struct target *t, const struct value_key *key,
		   const struct row *row, bool is_label)
{
	int rc = OK;

	buf_clear(out);
	for (size_t i = 0; i < key->n && key->role != ROLE_EXCLUDES_NULL; i++)
		if (row->values[key->parts[i].column].type == VALUE_NULL)
			return E_NOTFOUND;
	if (key->n == 0) { /* only expressions: one key for the table */
		const struct bytes any = BYTES("*");

		lock_key_begin_constraint(out, resource, key->table, &any, 1);
		lock_key_value(out, any);
		return buf_error(out);
	}
	lock_key_begin_constraint(out, resource, key->table, key->names,
				  key->n);
	for (size_t i = 0; rc == OK && i < key->n; i++)
		rc = put_part(out, t, &key->parts[i], row, is_label);
	return rc == OK ? buf_error(out) : rc;
}

int value_key_put(struct buf *out, struct bytes resource,
		  const struct target *t, const struct value_key *key,
		  const struct row *row)
{
	return put_key(out, resource, t, key, row, false);
}

int value_key_put_label(struct buf *out, struct bytes resource,
			const struct target *t, const struct value_key *key,
			const struct row *row)
{
	return put_key(out, resource, t, key, row, true);
}

bool value_key_differs(const struct value_key *key, const struct row *a,
		       const struct row *b)
{
	for (size_t i = 0; i < key->n; i++)
		if (!value_equal(a->values[key->parts[i].column],
				 b->values[key->parts[i].column]))
			return true;
	return false;
}

int value_keys_add(struct lock_keys *k, const struct target *t,
		   const struct row *row, const struct row *other,
		   enum value_role role)
{
	struct buf key, label;
	int rc = OK;

	buf_init(&key, &k->arena->as_mem);
	buf_init(&label, &k->arena->as_mem);
	for (size_t i = 0; rc == OK && i < t->n_values; i++) {
		const struct value_key *v = &t->values[i];

		if (v->role != role ||
		    (role == ROLE_OWNS && !v->is_referenced) ||
		    (other && !value_key_differs(v, row, other)))
			continue;
		rc = value_key_put(&key, k->resource, t, v, row);
		if (rc == OK && k->labels)
			rc = value_key_put_label(&label, k->resource, t, v,
						 row);
		if (rc == OK && k->labels)
			rc = key_labels_note(k->labels, buf_bytes(&key),
					     buf_bytes(&label));
		if (rc == OK)
			rc = lock_keys_add_in(k, v->schema, buf_bytes(&key),
					      role == ROLE_REFERS);
		else if (rc == E_NOTFOUND)
			rc = OK;
	}
	return rc;
}
