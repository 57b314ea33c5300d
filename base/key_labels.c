#include "base/key_labels.h"

#include "base/hash.h"

void key_labels_put(struct buf *out, size_t index, struct bytes label)
{
	if (out->len + 8 + label.len > KEY_LABELS_MAX)
		return;
	buf_put_u32(out, (uint32_t)index);
	buf_put_bytes(out, label);
}

static bool is_label_of(struct bytes label, struct bytes key)
{
	struct bytes resource[2], table[2], values;

	return lock_key_parse(label, &resource[0], &table[0], &values) == OK &&
	       lock_key_parse(key, &resource[1], &table[1], &values) == OK &&
	       bytes_equal(resource[0], resource[1]) &&
	       bytes_equal(table[0], table[1]);
}

bool key_labels_next(struct reader *labels, const struct bytes keys[], size_t n,
		     size_t *index, struct bytes *label)
{
	while (reader_left(labels) > 0 && !labels->failed) {
		*index = read_u32(labels);
		*label = read_bytes(labels);
		if (!labels->failed && *index < n &&
		    is_label_of(*label, keys[*index]))
			return true;
	}
	return false;
}

/* ---- in an agent ---- */

struct known_label {
	struct map_node node;
	struct bytes key, label; /* both without their resource */
};

static struct bytes without_resource(struct bytes key)
{
	struct reader r = reader_of(key);

	(void)read_bytes(&r);
	return (struct bytes){ r.p, reader_left(&r) };
}

static const struct known_label *find_known(const struct key_labels *l,
					    struct bytes rest)
{
	struct map_node *n = l->by_key.count > 0
				     ? map_find(&l->by_key, hash_bytes(0, rest))
				     : NULL;

	for (; n; n = map_find_next(n))
		if (bytes_equal(CONTAINER_OF(n, struct known_label, node)->key,
				rest))
			return CONTAINER_OF(n, struct known_label, node);
	return NULL;
}

int key_labels_note(struct key_labels *l, struct bytes key, struct bytes label)
{
	const struct bytes rest = without_resource(key);
	struct known_label *known;

	if (bytes_equal(key, label) || find_known(l, rest))
		return OK;
	if (!l->by_key.buckets && map_init(&l->by_key, &l->arena->as_mem) != OK)
		return E_NOMEM;
	known = arena_alloc(l->arena, sizeof *known);
	if (!known)
		return E_NOMEM;
	known->key = arena_bytes(l->arena, rest);
	known->label = arena_bytes(l->arena, without_resource(label));
	if (!known->key.data || !known->label.data)
		return E_NOMEM;
	map_insert(&l->by_key, &known->node, hash_bytes(0, rest));
	return OK;
}

bool key_labels_find(const struct key_labels *l, struct bytes key,
		     struct buf *out)
{
	const struct bytes rest = without_resource(key);
	const struct known_label *known = find_known(l, rest);

	if (!known)
		return false;
	buf_put(out, (struct bytes){ key.data, key.len - rest.len });
	buf_put(out, known->label);
	return true;
}

void key_labels_encode(const struct key_labels *l, const struct bytes keys[],
		       size_t n, struct buf *out)
{
	struct buf label;

	buf_init(&label, out->mem);
	for (size_t i = 0; i < n && l->by_key.count > 0; i++) {
		buf_clear(&label);
		if (key_labels_find(l, keys[i], &label))
			key_labels_put(out, i, buf_bytes(&label));
		if (buf_error(&label) != OK)
			out->error = E_NOMEM;
	}
	buf_fini(&label);
}
