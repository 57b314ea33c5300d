#include "undo/lock_keys.h"

#include "base/common_key.h"
#include "base/hash.h"
#include "base/utf8.h"
#include "undo/mysql_text.h"

/* ---- one spelling for each number ---- */

/* sign, digits without zeros at the ends, and a power of ten. The digits may
 * have the point among them. */
struct decimal {
	bool negative;
	const uint8_t *first;
	const uint8_t *end;
	size_t n; /* digits between first and end */
	long power;
};

static bool is_digit(uint8_t c)
{
	return c >= '0' && c <= '9';
}

/* The exponent at r, 0 if there is none. */
static bool read_exponent(struct reader *r, long *out)
{
	bool negative = false;
	long e = 0;
	size_t n = 0;

	*out = 0;
	if (reader_left(r) == 0)
		return true;
	if ((*r->p | 0x20) != 'e')
		return false;
	r->p++;
	if (r->p < r->end && (*r->p == '-' || *r->p == '+'))
		negative = *r->p++ == '-';
	for (; r->p < r->end && is_digit(*r->p) && n < 9; n++)
		e = 10 * e + (*r->p++ - '0');
	*out = negative ? -e : e;
	return n > 0 && reader_left(r) == 0;
}

/* Cut zeros at both ends and make `power` say what they meant. */
static void trim(struct decimal *d, long fraction)
{
	const uint8_t *p;

	while (d->first < d->end && (*d->first == '0' || *d->first == '.'))
		d->first++;
	while (d->end > d->first && (d->end[-1] == '0' || d->end[-1] == '.')) {
		if (d->end[-1] == '0')
			d->power++;
		d->end--;
	}
	d->power -= fraction;
	d->n = 0;
	for (p = d->first; p < d->end; p++)
		d->n += *p != '.';
}

/* False for what is no decimal number: NaN, Infinity, anything else. */
static bool decimal_parse(struct bytes text, struct decimal *d)
{
	struct reader r = reader_of(text);
	long digits = 0, fraction = 0;
	bool point = false;

	*d = (struct decimal){ 0 };
	if (r.p < r.end && (*r.p == '-' || *r.p == '+'))
		d->negative = *r.p++ == '-';
	d->first = r.p;
	for (; r.p < r.end && (is_digit(*r.p) || (*r.p == '.' && !point));
	     r.p++) {
		if (*r.p == '.') {
			point = true;
			continue;
		}
		digits++;
		fraction += point;
	}
	d->end = r.p;
	if (digits == 0 || !read_exponent(&r, &d->power))
		return false;
	trim(d, fraction);
	return true;
}

static void put_digits(struct buf *out, const struct decimal *d, size_t from,
		       size_t to)
{
	size_t i = 0;

	for (const uint8_t *p = d->first; p < d->end; p++) {
		if (*p == '.')
			continue;
		if (i >= from && i < to)
			buf_put_u8(out, *p);
		i++;
	}
}

static void put_zeros(struct buf *out, long n)
{
	while (n-- > 0)
		buf_put_char(out, '0');
}

/* Which form is taken depends on the number alone, so equal numbers get
 * equal texts. */
static void put_decimal(struct buf *out, const struct decimal *d)
{
	long point = (long)d->n + d->power; /* digits in front of it */

	if (d->n == 0) {
		buf_put_char(out, '0');
		return;
	}
	if (d->negative)
		buf_put_char(out, '-');
	if (d->power >= 0 && d->power <= 40) {
		put_digits(out, d, 0, d->n);
		put_zeros(out, d->power);
	} else if (d->power < 0 && point > 0) {
		put_digits(out, d, 0, (size_t)point);
		buf_put_char(out, '.');
		put_digits(out, d, (size_t)point, d->n);
	} else if (d->power < 0 && point > -40) {
		buf_put_text(out, "0.");
		put_zeros(out, -point);
		put_digits(out, d, 0, d->n);
	} else {
		put_digits(out, d, 0, d->n);
		buf_printf(out, "e%ld", d->power);
	}
}

static bool is_number(enum value_type type)
{
	return type == VALUE_INT || type == VALUE_NUMBER || type == VALUE_FLOAT;
}

static int put_number(struct buf *out, struct bytes text)
{
	struct decimal d;
	struct buf canonical;
	int rc;

	if (!decimal_parse(text, &d)) {
		lock_key_value(out, text);
		return OK;
	}
	buf_init(&canonical, out->mem);
	put_decimal(&canonical, &d);
	rc = buf_error(&canonical);
	if (rc == OK)
		lock_key_value(out, buf_bytes(&canonical));
	buf_fini(&canonical);
	return rc;
}

int lock_keys_put_value(struct buf *out, struct value v)
{
	if (is_number(v.type))
		return put_number(out, v.data);
	lock_key_value(out, v.data);
	return OK;
}

int lock_keys_put_own_value(struct buf *out, const struct table *t,
			    struct value v)
{
	return lock_keys_put_value(
		out, t->dialect == DIALECT_MYSQL ? mysql_text_plain(v) : v);
}

/* ---- keys ---- */

static int put_value(struct buf *out, const struct table *t,
		     const struct row *row, size_t i)
{
	if (row->lock_text && row->lock_text[i].data)
		lock_key_value(out, row->lock_text[i]);
	else if (t->columns[t->key[i]].folds)
		return E_UNSUPPORTED;
	else
		return lock_keys_put_value(out, row_key(t, row, i));
	return OK;
}

static int begin(struct buf *out, struct bytes resource, const struct table *t)
{
	struct buf name;
	int rc;

	buf_init(&name, out->mem);
	table_put_name(&name, t);
	rc = buf_error(&name);
	if (rc == OK)
		lock_key_begin(out, resource, buf_bytes(&name));
	buf_fini(&name);
	return rc;
}

int lock_keys_put(struct buf *out, struct bytes resource, const struct table *t,
		  const struct row *row)
{
	int rc = begin(out, resource, t);

	for (size_t i = 0; rc == OK && i < t->n_key; i++)
		rc = put_value(out, t, row, i);
	return rc == OK ? buf_error(out) : rc;
}

/* ---- for services on Seata's client ---- */

/* Java sees only the text of a value. */
static struct value key_in_java(const struct table *t, const struct row *row,
				size_t i)
{
	struct value v = row_key(t, row, i);

	return t->dialect == DIALECT_MYSQL ? mysql_text_plain(v) : v;
}

/* Where a java.util.HashMap of that size keeps the name. */
static size_t place_in_java(struct bytes name, size_t size)
{
	uint32_t hash = 0, code;
	size_t len;

	while ((len = utf8_decode(name, &code)) > 0) {
		hash = 31 * hash + code;
		name.data += len;
		name.len -= len;
	}
	return (hash ^ hash >> 16) & (size - 1);
}

int lock_keys_put_stored(struct buf *out, struct bytes resource,
			 const struct table *t, const struct row *row)
{
	size_t size = 16;
	int rc = begin(out, resource, t);

	while (t->n_key > size / 4 * 3)
		size *= 2;
	for (size_t place = 0; rc == OK && place < size; place++)
		for (size_t i = 0; i < t->n_key; i++)
			if (place_in_java(t->columns[t->key[i]].name, size) ==
			    place)
				lock_key_value(out,
					       key_in_java(t, row, i).data);
	return rc == OK ? buf_error(out) : rc;
}

#define PLACES_MAX                                                             \
	6 /* behind the point; Java writes smaller numbers otherwise */

static bool is_short(struct bytes number)
{
	const uint8_t *point =
		number.len > 0 ? memchr(number.data, '.', number.len) : NULL;

	for (size_t i = 0; i < number.len; i++)
		if (number.data[i] > '9') /* NaN, 1e9 */
			return false;
	return !point ||
	       (size_t)(number.data + number.len - point) <= PLACES_MAX + 1;
}

/* Does Java print it as we do, but for what common keys leave out? MySQL's drivers
 * make true and false of tinyint(1), and a date of a year. */
static bool is_common(const struct table *t, const struct column *c,
		      struct value v)
{
	static const char marks[] = ",;:"; /* between keys, for Seata */
	const struct bytes flag = BYTES("tinyint(1)"), year = BYTES("year");

	switch (v.type) {
	case VALUE_INT:
		return t->dialect != DIALECT_MYSQL ||
		       ((c->type.len < flag.len ||
			 memcmp(c->type.data, flag.data, flag.len) != 0) &&
			(c->type.len < year.len ||
			 memcmp(c->type.data, year.data, year.len) != 0));
	case VALUE_NUMBER:
		return is_short(v.data);
	case VALUE_TEXT:
		for (size_t i = 0; i < v.data.len; i++)
			if (v.data.data[i] && strchr(marks, v.data.data[i]))
				return false;
		return t->dialect == DIALECT_MYSQL ? !c->own_letters
						   : !c->folds;
	case VALUE_DATE:
		return v.data.len == sizeof "2026-12-21" - 1;
	default:
		return bytes_equal(c->type, BYTES("uuid"));
	}
}

int lock_keys_put_common(struct buf *out, struct bytes resource,
			 const struct table *t, const struct row *row,
			 bool *whole)
{
	const bool ascii = t->dialect == DIALECT_MYSQL;
	struct buf values;

	*whole = false;
	buf_init(&values, out->mem);
	for (size_t i = 0; i < t->n_key; i++) {
		struct value v = key_in_java(t, row, i);

		if (i > 0)
			buf_put_char(&values, '_');
		buf_put(&values, v.data);
		*whole = *whole || !is_common(t, &t->columns[t->key[i]], v);
	}
	*whole = *whole || !common_key_row(out, resource, t->name,
					   buf_bytes(&values), ascii);
	if (*whole)
		common_key_table(out, resource, t->name);
	if (buf_error(&values) != OK)
		out->error = buf_error(&values);
	buf_fini(&values);
	return buf_error(out);
}

/* ---- a set of keys ---- */

struct seen_key {
	struct map_node node;
	struct bytes key;
	bool shared;
};

int lock_keys_init(struct lock_keys *k, struct arena *arena,
		   struct bytes resource)
{
	struct bytes copy = arena_bytes(arena, resource);

	*k = (struct lock_keys){ .arena = arena, .resource = copy };
	if (!copy.data)
		return E_NOMEM;
	return map_init(&k->seen, arena->mem);
}

void lock_keys_fini(struct lock_keys *k)
{
	map_fini(&k->seen);
}

static struct seen_key *find(const struct lock_keys *k, struct bytes key)
{
	struct map_node *node = map_find(&k->seen, hash_bytes(0, key));

	for (; node; node = map_find_next(node)) {
		struct seen_key *seen =
			CONTAINER_OF(node, struct seen_key, node);

		if (bytes_equal(seen->key, key))
			return seen;
	}
	return NULL;
}

void lock_keys_clear(struct lock_keys *k)
{
	for (size_t i = 0; i < k->n; i++) {
		struct seen_key *seen = find(k, k->keys[i]);

		if (seen) /* a key may be listed twice */
			map_remove(&k->seen, &seen->node);
	}
	k->n = k->n_shared = 0;
}

static bool reserve(struct lock_keys *k)
{
	size_t cap = k->cap ? 2 * k->cap : 16;
	struct bytes *keys;

	if (k->n < k->cap)
		return true;
	keys = arena_array(k->arena, cap, sizeof *keys);
	if (!keys)
		return false;
	if (k->n)
		memcpy(keys, k->keys, k->n * sizeof *keys);
	k->keys = keys;
	k->cap = cap;
	return true;
}

/* In front of those that are wanted shared, one of which makes room. */
static void place(struct lock_keys *k, struct bytes key, bool shared)
{
	size_t at = shared ? k->n : k->n - k->n_shared;

	k->keys[k->n++] = k->keys[at];
	k->keys[at] = key;
	k->n_shared += shared;
}

int lock_keys_add_key(struct lock_keys *k, struct bytes key, bool shared)
{
	struct seen_key *seen = find(k, key);

	if (seen && (shared || !seen->shared))
		return OK;
	if (!reserve(k))
		return E_NOMEM;
	if (!seen) {
		seen = arena_alloc(k->arena, sizeof *seen);
		if (!seen)
			return E_NOMEM;
		seen->key = arena_bytes(k->arena, key);
		if (!seen->key.data)
			return E_NOMEM;
		map_insert(&k->seen, &seen->node, hash_bytes(0, key));
	}
	/* Of a key that is there twice, the first place counts. */
	seen->shared = shared;
	place(k, seen->key, shared);
	return OK;
}

bool lock_keys_has(const struct lock_keys *k, struct bytes key)
{
	return find(k, key) != NULL;
}

/* The resource of another database on the same server; empty if `schema` belongs
 * to .resource. */
static int other_resource(const struct lock_keys *k, struct bytes schema,
			  struct buf *out)
{
	if (k->server.len == 0)
		return OK;
	buf_put(out, k->server);
	buf_put(out, schema);
	if (buf_error(out) == OK && bytes_equal(buf_bytes(out), k->resource))
		buf_clear(out);
	return buf_error(out);
}

int lock_keys_add_in(struct lock_keys *k, struct bytes schema, struct bytes key,
		     bool shared)
{
	struct reader rest = reader_of(key);
	struct buf other, twin;
	int rc = lock_keys_add_key(k, key, shared);

	buf_init(&other, k->arena->mem);
	buf_init(&twin, k->arena->mem);
	if (rc == OK)
		rc = other_resource(k, schema, &other);
	if (rc == OK && other.len > 0) {
		(void)read_bytes(&rest); /* the resource comes first */
		buf_put_bytes(&twin, buf_bytes(&other));
		buf_put(&twin, (struct bytes){ rest.p, reader_left(&rest) });
		rc = buf_error(&twin);
		if (rc == OK)
			rc = lock_keys_add_key(k, buf_bytes(&twin), shared);
	}
	buf_fini(&other);
	buf_fini(&twin);
	return rc;
}

static int add_common(struct lock_keys *k, struct bytes resource,
		      const struct table *t, const struct row *row,
		      struct buf *key)
{
	bool whole;
	int rc;

	buf_clear(key);
	rc = lock_keys_put_common(key, resource, t, row, &whole);
	if (rc == OK)
		rc = lock_keys_add_key(k, buf_bytes(key), false);
	if (rc != OK || whole)
		return rc;
	buf_clear(key);
	common_key_table(key, resource, t->name);
	rc = buf_error(key);
	return rc == OK ? lock_keys_add_key(k, buf_bytes(key), true) : rc;
}

static int note_label(struct lock_keys *k, struct bytes resource,
		      const struct table *t, const struct row *row,
		      struct bytes key)
{
	struct buf label;
	int rc;

	buf_init(&label, k->arena->mem);
	rc = begin(&label, resource, t);
	for (size_t i = 0; rc == OK && i < t->n_key; i++)
		rc = lock_keys_put_own_value(&label, t, row_key(t, row, i));
	if (rc == OK)
		rc = buf_error(&label);
	if (rc == OK)
		rc = key_labels_note(k->labels, key, buf_bytes(&label));
	buf_fini(&label);
	return rc;
}

static int add_rows(struct lock_keys *k, struct bytes resource, bool common,
		    const struct image *img)
{
	struct buf key;
	int rc = OK;

	buf_init(&key, k->arena->mem);
	for (size_t i = 0; rc == OK && i < img->n_rows; i++) {
		const struct row *row = &img->rows[i];

		buf_clear(&key);
		rc = k->stored ? lock_keys_put_stored(&key, resource,
						      img->table, row)
			       : lock_keys_put(&key, resource, img->table, row);
		if (rc == OK)
			rc = lock_keys_add_key(k, buf_bytes(&key), false);
		if (rc == OK && k->labels && row->lock_text && !k->stored)
			rc = note_label(k, resource, img->table, row,
					buf_bytes(&key));
		if (rc == OK && common)
			rc = add_common(k, resource, img->table, row, &key);
	}
	buf_fini(&key);
	return rc;
}

/* The hash stays the same if a migration reorders columns or adds a nullable one. */
static int add_whole_rows(struct lock_keys *k, const struct image *img,
			  bool shared)
{
	const struct table *t = img->table;
	const struct bytes all = BYTES("*");
	struct buf name, key, text;
	int rc;

	buf_init(&name, k->arena->mem);
	buf_init(&key, k->arena->mem);
	buf_init(&text, k->arena->mem);
	table_put_name(&name, t);
	rc = buf_error(&name);
	for (size_t i = 0; rc == OK && i < img->n_rows; i++) {
		const struct value *v = img->rows[i].values;
		unsigned long long hash = 0;

		for (size_t c = 0; c < t->n_columns; c++)
			if (!t->columns[c].generated && v[c].type != VALUE_NULL)
				hash ^= hash_bytes(
					hash_bytes(0, t->columns[c].name),
					v[c].data);
		buf_clear(&text);
		buf_printf(&text, "%016llx", hash);
		buf_clear(&key);
		if (k->stored) /* a Seata server locks only rows */
			lock_key_begin(&key, k->resource, buf_bytes(&name));
		else
			lock_key_begin_constraint(&key, k->resource,
						  buf_bytes(&name), &all, 1);
		lock_key_value(&key, buf_bytes(&text));
		rc = buf_error(&key) == OK ? buf_error(&text) : E_NOMEM;
		if (rc == OK)
			rc = lock_keys_add_in(k, t->schema, buf_bytes(&key),
					      shared && !k->stored);
	}
	buf_fini(&text);
	buf_fini(&key);
	buf_fini(&name);
	return rc;
}

int lock_keys_add_after(struct lock_keys *k, const struct image *img)
{
	return img->table->n_key ? lock_keys_add(k, img)
				 : add_whole_rows(k, img, true);
}

int lock_keys_add(struct lock_keys *k, const struct image *img)
{
	struct buf other;
	int rc;

	if (img->table->n_key == 0)
		return add_whole_rows(k, img, false);
	buf_init(&other, k->arena->mem);
	rc = add_rows(k, k->resource, k->common, img);
	if (rc == OK)
		rc = other_resource(k, img->table->schema, &other);
	if (rc == OK && other.len > 0)
		rc = add_rows(k, buf_bytes(&other),
			      k->is_common &&
				      k->is_common(k->ctx, buf_bytes(&other)),
			      img);
	buf_fini(&other);
	return rc;
}
