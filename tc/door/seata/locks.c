#include "tc/door/seata/locks.h"

#include "base/bytes.h"
#include "base/common_key.h"

#include <stdint.h>

#define NUMBER_MAX 40  /* a longer digit string counts as text */
#define TABLES_MAX 256 /* bounds the work, which is keys times tables */

struct locked_table {
	struct locked_table *next;
	struct bytes name; /* in lower case */
	bool numeric_keys; /* every key so far is a number */
	bool exclusive;    /* a key is too imprecise for a row lock */
};

struct lock_parser {
	struct arena *arena;
	struct bytes resource;
	enum seata_key_style style;
	struct locked_table *tables;
	struct locked_table *current; /* the table named last */
	size_t n_tables;
	struct bytes *keys;
	size_t n, cap, max;
};

/* ---- keys ---- */

static bool is_number(struct bytes text)
{
	size_t at = text.len > 1 && text.data[0] == '-';

	if (text.len == 0 || text.len > NUMBER_MAX)
		return false;
	for (; at < text.len; at++)
		if (text.data[at] < '0' || text.data[at] > '9')
			return false;
	return true;
}

/* Whether a part of the key is "[B@" and up to eight hex digits. Common keys are in lower case. */
static bool is_hashed(struct bytes key)
{
	for (size_t at = 0; at + 3 < key.len; at++) {
		size_t end = at + 3;

		if (key.data[at] != '[' ||
		    ascii_lower(key.data[at + 1]) != 'b' ||
		    key.data[at + 2] != '@' ||
		    (at > 0 && key.data[at - 1] != '_'))
			continue;
		while (end < key.len && key.data[end] &&
		       strchr("0123456789abcdef", key.data[end]))
			end++;
		if (end > at + 3 && end <= at + 11 &&
		    (end == key.len || key.data[end] == '_'))
			return true;
	}
	return false;
}

/* Clients since 2.6.0 send "[10, -3]", which the comma cuts to "[10". */
static bool is_binary(struct bytes key)
{
	const uint8_t *open = key.len ? memrchr(key.data, '[', key.len) : NULL;

	return is_hashed(key) ||
	       (open && (open == key.data || open[-1] == '_') &&
		is_number(bytes_from(key, (size_t)(open - key.data) + 1)));
}

static struct bytes find_table(const struct bytes *keys, size_t n,
			       bool (*matches)(struct bytes key))
{
	for (size_t i = 0; i < n; i++) {
		struct bytes resource, table, values;
		struct reader r;

		if (lock_key_parse(keys[i], &resource, &table, &values) != OK)
			continue;
		r = reader_of(values);
		if (!matches(read_bytes(&r)))
			continue;
		/* In a common key, a NUL and a column follow the name. */
		table.len = strnlen((const char *)table.data, table.len);
		return table;
	}
	return (struct bytes){ 0 };
}

struct bytes seata_hashed_table(const struct bytes *keys, size_t n)
{
	return find_table(keys, n, is_hashed);
}

struct bytes seata_binary_table(const struct bytes *keys, size_t n)
{
	return find_table(keys, n, is_binary);
}

static int grow_keys(struct lock_parser *l)
{
	size_t cap = l->cap ? 2 * l->cap : 16;
	struct bytes *keys = arena_array(l->arena, cap, sizeof *keys);

	if (!keys)
		return E_NOMEM;
	if (l->n > 0)
		memcpy(keys, l->keys, l->n * sizeof *keys);
	l->keys = keys;
	l->cap = cap;
	return OK;
}

static int add_key(struct lock_parser *l, struct bytes key)
{
	if (l->n == l->max)
		return E_LIMIT;
	if (l->n == l->cap && grow_keys(l) != OK)
		return E_NOMEM;
	l->keys[l->n++] = key;
	return OK;
}

static int add_row(struct lock_parser *l, struct locked_table *t,
		   struct bytes value)
{
	struct buf key;

	buf_init(&key, &l->arena->as_mem);
	if (l->style == SEATA_OWN) {
		lock_key_begin(&key, l->resource, t->name);
		lock_key_value(&key, value);
	} else if (!common_key_row(&key, l->resource, t->name, value,
				   l->style == SEATA_COMMON_FOLDED)) {
		t->exclusive = true;
		return OK;
	}
	return buf_error(&key) == OK ? add_key(l, buf_bytes(&key)) : E_NOMEM;
}

/* Adds the table-level keys, either the exclusive or the shared ones. */
static int add_tables(struct lock_parser *l, bool exclusive, size_t *n)
{
	const size_t before = l->n;
	int rc = OK;

	for (struct locked_table *t = l->tables; t && rc == OK; t = t->next) {
		struct buf key;

		if (t->exclusive != exclusive)
			continue;
		buf_init(&key, &l->arena->as_mem);
		common_key_table(&key, l->resource, t->name);
		rc = buf_error(&key) == OK ? add_key(l, buf_bytes(&key))
					   : E_NOMEM;
	}
	*n = l->n - before;
	return rc;
}

/* ---- tables ---- */

static struct bytes lower_case(struct lock_parser *l, struct bytes name)
{
	char *text = arena_text(l->arena, name);

	for (size_t i = 0; text && i < name.len; i++)
		if (text[i] >= 'A' && text[i] <= 'Z')
			text[i] = (char)(text[i] - 'A' + 'a');
	return (struct bytes){ (const uint8_t *)text, name.len };
}

/* Makes this the current table, adding it if it is new. */
static int select_table(struct lock_parser *l, struct bytes name)
{
	struct locked_table *t;

	name = lower_case(l, name);
	if (!name.data)
		return E_NOMEM;
	for (t = l->tables; t && !bytes_equal(t->name, name); t = t->next)
		;
	if (!t && l->n_tables++ == TABLES_MAX)
		return E_LIMIT;
	if (!t) {
		t = arena_alloc(l->arena, sizeof *t);
		if (!t)
			return E_NOMEM;
		*t = (struct locked_table){ .next = l->tables,
					    .name = name,
					    .numeric_keys = true };
		l->tables = t;
	}
	l->current = t;
	return OK;
}

/* ---- parsing ---- */

/* Returns the text before the first `end`, and sets *rest to the text after it. */
static struct bytes split_at(struct bytes text, char end, struct bytes *rest)
{
	const uint8_t *at = text.len ? memchr(text.data, end, text.len) : NULL;
	size_t len = at ? (size_t)(at - text.data) : text.len;
	size_t skip = at ? len + 1 : len;

	*rest = (struct bytes){ text.data + skip, text.len - skip };
	return (struct bytes){ text.data, len };
}

static int add_current_key(struct lock_parser *l, struct bytes value)
{
	l->current->numeric_keys = l->current->numeric_keys && is_number(value);
	/* The row's key is kept too: it tells why a rollback failed. */
	l->current->exclusive |= is_hashed(value);
	return add_row(l, l->current, value);
}

/* A key after a comma belongs to the current table, or to an earlier table whose last
 * key contained a ';'. */
static int add_ambiguous_key(struct lock_parser *l, struct bytes value)
{
	int rc = add_current_key(l, value);

	if (is_hashed(value))
		return rc; /* it would protect no row of another table either */
	for (struct locked_table *t = l->tables; t && rc == OK; t = t->next)
		if (t != l->current && !(t->numeric_keys && is_number(value)))
			rc = add_row(l, t, value);
	return rc;
}

/* Parses "table:key". Text without a colon is the tail of a key that contains a ';'. */
static int parse_table(struct lock_parser *l, struct bytes part)
{
	struct bytes value, name = split_at(part, ':', &value);
	int rc;

	if (name.len == part.len)
		return OK;
	rc = select_table(l, name);
	return rc == OK ? add_current_key(l, value) : rc;
}

/* Parses the text between two commas. */
static int parse_segment(struct lock_parser *l, struct bytes segment)
{
	struct bytes rest, first = split_at(segment, ';', &rest);
	int rc = l->current ? add_ambiguous_key(l, first)
			    : parse_table(l, first);

	while (rc == OK && rest.len > 0)
		rc = parse_table(l, split_at(rest, ';', &rest));
	return rc;
}

int seata_locks(struct arena *arena, struct bytes resource,
		enum seata_key_style style, struct bytes text, size_t max,
		struct seata_keys *out)
{
	struct lock_parser l = {
		.arena = arena,
		.resource = resource,
		.style = style,
		.max = max,
	};
	const bool last_key_empty =
		text.len > 0 && text.data[text.len - 1] == ',';
	size_t n_exclusive, shared = 0;
	int rc = OK;

	while (rc == OK && text.len > 0) {
		rc = parse_segment(&l, split_at(text, ',', &text));
		if (rc == OK && !l.current)
			rc = E_INVALID;
	}
	if (rc == OK && last_key_empty)
		rc = add_ambiguous_key(&l, BYTES(""));
	if (rc == OK)
		rc = add_tables(&l, true, &n_exclusive);
	if (rc == OK)
		rc = add_tables(&l, false, &shared);
	*out = (struct seata_keys){ l.keys, l.n, shared };
	return rc;
}
