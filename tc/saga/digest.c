#include "tc/saga/saga.h"

#include "base/hash.h"
#include "tc/saga/number.h"
#include "tc/saga/val.h"

/*
 * The digest of a JSON value: a hash of its canonical text, which has sorted members
 * and one spelling for each string and number. Digests are stored, so neither that
 * text nor the seed may change.
 */

#define DIGEST_SEED 1

static bool key_precedes(struct bytes a, struct bytes b)
{
	size_t n = a.len < b.len ? a.len : b.len;
	int order = n > 0 ? memcmp(a.data, b.data, n) : 0;

	return order != 0 ? order < 0 : a.len < b.len;
}

/* A stable merge sort of member indexes by their keys. */
static void sort_members(const struct bytes *keys, size_t *order,
			 size_t *scratch, size_t n)
{
	size_t half = n / 2, left = 0, right = half;

	if (n < 2)
		return;
	sort_members(keys, order, scratch, half);
	sort_members(keys, order + half, scratch, n - half);
	memcpy(scratch, order, n * sizeof *order);
	for (size_t i = 0; i < n; i++) {
		if (left == half ||
		    (right < n &&
		     key_precedes(keys[scratch[right]], keys[scratch[left]])))
			order[i] = scratch[right++];
		else
			order[i] = scratch[left++];
	}
}

static void write_canonical(struct arena *a, const struct val *v,
			    struct buf *out)
{
	bool object = v->type == JSON_OBJECT;
	size_t *order;

	if (v->type == JSON_NUMBER) {
		number_write_canonical(v->text, out);
		return;
	}
	if (v->n == 0) {
		val_write(v, out);
		return;
	}
	order = arena_array(a, 2 * v->n, sizeof *order);
	if (!order) {
		out->error = E_NOMEM;
		return;
	}
	for (size_t i = 0; i < v->n; i++)
		order[i] = i;
	if (object)
		sort_members(v->keys, order, order + v->n, v->n);
	buf_put_char(out, object ? '{' : '[');
	for (size_t i = 0; i < v->n; i++) {
		bool last = i + 1 == v->n;

		if (object && !last &&
		    bytes_equal(v->keys[order[i]], v->keys[order[i + 1]]))
			continue; /* the last member of a name counts */
		if (object) {
			json_put_text(out, v->keys[order[i]]);
			buf_put_char(out, ':');
		}
		write_canonical(a, v->items[order[i]], out);
		if (!last)
			buf_put_char(out, ',');
	}
	buf_put_char(out, object ? '}' : ']');
}

int saga_digest(struct bytes json, struct arena *a, uint64_t *out)
{
	const struct val *v;
	struct buf text;
	int rc = val_parse(a, json, &v);

	if (rc != OK)
		return rc;
	buf_init(&text, &a->as_mem);
	write_canonical(a, v, &text);
	if (buf_error(&text) != OK)
		return E_NOMEM;
	*out = hash_bytes(DIGEST_SEED, buf_bytes(&text));
	*out += *out == 0;
	return OK;
}
