#include "tc/core/parts/lock_denial.h"

#include "base/lock_key.h"
#include "base/xid.h"

#define ROW_SHOWN_MAX 300 /* bytes */

int lock_denial_reserve(struct lock_denial **d, const struct mem *mem,
			const struct lock_set *set)
{
	struct lock_denial *larger;
	size_t cap = 0;

	for (size_t i = 0; i < set->n; i++)
		if (set->keys[i].len > cap)
			cap = set->keys[i].len;
	if (*d && (*d)->cap >= cap)
		return OK;
	larger = mem_alloc(mem, sizeof *larger + cap);
	if (!larger)
		return E_NOMEM;
	if (*d)
		memcpy(larger, *d, sizeof **d + (*d)->len);
	larger->cap = cap;
	mem_free(mem, *d);
	*d = larger;
	return OK;
}

void lock_denial_note(struct lock_denial *d, const struct lock_set *set,
		      const struct lock *l, uint64_t holder, bool deadlock)
{
	const struct bytes shown = lock_shown_to(l, set);

	REQUIRE(l->len <= d->cap);
	memcpy(d->key, l->key, l->len);
	d->len = l->len;
	d->shown_len = shown.data != l->key && shown.len <= sizeof d->shown
			       ? shown.len
			       : 0;
	memcpy(d->shown, shown.data, d->shown_len);
	d->holder = holder;
	d->deadlock = deadlock;
}

void lock_denial_granted(struct lock_denial *d, const struct lock_set *set)
{
	for (size_t i = 0; d && d->holder && set && i < set->n; i++)
		if (bytes_equal(set->keys[i], (struct bytes){ d->key, d->len }))
			d->holder = 0;
}

void lock_denial_print(struct buf *out, const struct lock_denial *d,
		       const struct peers *peers, struct bytes coordinator)
{
	const struct bytes key = { d->key, d->len };
	struct bytes resource, table, values;
	size_t end;

	buf_put_text(out, "global lock not granted: ");
	end = out->len + ROW_SHOWN_MAX;
	lock_key_print(out, d->shown_len > 0
				    ? (struct bytes){ d->shown, d->shown_len }
				    : key);
	if (out->len > end) {
		while ((out->data[end] & 0xc0) == 0x80)
			end--;
		out->len = end;
		buf_put_text(out, "...");
	}
	if (lock_key_parse(key, &resource, &table, &values) == OK) {
		const struct bytes database = peers_database(peers, resource);

		buf_put_text(out, " on ");
		buf_put(out, database.len > 0 ? database : resource);
	}
	buf_put_text(out, " is held by ");
	xid_format(out, coordinator, d->holder);
	if (d->deadlock)
		buf_put_text(out, " (deadlock)");
}
