#include "rm-agent/at/session/kept_locks.h"

#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/unbound.h"

#define UPDATE_COLUMN "for update"

bool kept_locks_apply(const struct treaty_at *at, const struct treaty_tx *tx)
{
	/* A Seata server has no shared locks. */
	return tx && tx != at->outside && !at->link.seata;
}

bool kept_locks_are_named(const struct sql_script *script)
{
	for (size_t i = 0;
	     script->dialect == SQL_MYSQL && i < script->n_statements; i++) {
		const struct sql_statement *st = &script->statements[i];

		for (size_t k = 0; k < st->n_calls; k++)
			if (st->calls[k].schema.text.len == 0 &&
			    sql_same_name(SQL_MYSQL, st->calls[k].name.text,
					  BYTES("get_lock")))
				return true;
	}
	return false;
}

struct bytes kept_locks_update_key(struct arena *arena, struct bytes row_key)
{
	const struct bytes column = BYTES(UPDATE_COLUMN);
	struct bytes resource, table, values;
	struct buf key;

	if (!lock_key_is_row(row_key) ||
	    lock_key_parse(row_key, &resource, &table, &values) != OK)
		return BYTES("");
	buf_init(&key, &arena->as_mem);
	lock_key_begin_constraint(&key, resource, table, &column, 1);
	buf_put(&key, values);
	return buf_error(&key) == OK ? buf_bytes(&key) : (struct bytes){ 0 };
}

static bool is_update_key(struct bytes key)
{
	static const char end[] = "\0" UPDATE_COLUMN;
	const size_t len = sizeof end - 1;
	struct bytes resource, table, values;

	/* The columns' names lie between the table and the values. */
	return lock_key_parse(key, &resource, &table, &values) == OK &&
	       (size_t)(values.data - table.data) == table.len + len &&
	       memcmp(table.data + table.len, end, len) == 0;
}

int kept_locks_note(struct treaty_at *at, const struct bytes *keys, size_t n,
		    enum kept_kind kind)
{
	struct local *l = &at->local;

	REQUIRE(l->images);
	if (l->n_kept + n > l->cap_kept) {
		const size_t cap = 2 * (l->n_kept + n);
		struct kept_lock *kept =
			arena_array(&l->arena, cap, sizeof *kept);

		if (!kept)
			return at_no_memory(at);
		if (l->n_kept > 0)
			memcpy(kept, l->kept, l->n_kept * sizeof *kept);
		l->kept = kept;
		l->cap_kept = cap;
	}
	for (size_t i = 0; i < n; i++) {
		const struct bytes key = arena_bytes(&l->arena, keys[i]);

		if (!key.data)
			return at_no_memory(at);
		l->kept[l->n_kept++] = (struct kept_lock){ key, kind };
	}
	return OK;
}

/* Labels an update key like its row. */
static int label_update_key(struct local *l, struct bytes row_key,
			    struct bytes key)
{
	struct buf row_label;
	struct bytes label;

	buf_init(&row_label, &l->arena.as_mem);
	if (!key_labels_find(&l->labels, row_key, &row_label))
		return OK;
	label = kept_locks_update_key(&l->arena, buf_bytes(&row_label));
	return label.len > 0 ? key_labels_note(&l->labels, key, label)
			     : E_NOMEM;
}

int kept_locks_add_keys(struct treaty_at *at, struct lock_keys *k)
{
	struct local *l = &at->local;
	int rc = OK;

	/* First, while the set has only the row keys of the writes. */
	for (size_t i = 0; rc == OK && i < l->n_kept; i++) {
		struct bytes key;

		if (l->kept[i].kind != KEPT_FOR_UPDATE ||
		    lock_keys_has(k, l->kept[i].key))
			continue;
		key = kept_locks_update_key(k->arena, l->kept[i].key);
		if (!key.data)
			rc = E_NOMEM;
		else if (key.len > 0)
			rc = lock_keys_add_key(k, key, false);
		if (rc == OK && key.len > 0)
			rc = label_update_key(l, l->kept[i].key, key);
	}
	for (size_t i = 0; rc == OK && i < l->n_kept; i++)
		rc = lock_keys_add_key(k, l->kept[i].key,
				       l->kept[i].kind != KEPT_REFERENCED);
	return rc;
}

bool kept_locks_only_block(struct treaty_at *at, struct treaty_tx *tx,
			   const struct bytes *keys, size_t n, size_t n_shared)
{
	struct bytes *others = mem_array(at->mem, n, sizeof *others);
	struct agent_conflict c;
	size_t n_others = 0, n_exclusive;
	int rc;

	if (!others || at->link.seata || lock_key_is_whole(keys[0])) {
		mem_free(at->mem, others);
		return false;
	}
	for (size_t i = 0; i < n - n_shared; i++)
		if (!lock_key_is_row(keys[i]) && !is_update_key(keys[i]))
			others[n_others++] = keys[i];
	n_exclusive = n_others;
	for (size_t i = 0; i < n; i++)
		if (lock_key_is_row(keys[i]) ||
		    (i >= n - n_shared && !is_update_key(keys[i])))
			others[n_others++] = keys[i];
	rc = n_exclusive == n
		     ? E_CONFLICT
		     : at->link.lock_check(
			       at->link.ctx, tx,
			       bytes_of(at_resource_id(at->resource)), others,
			       n_others, n_others - n_exclusive, 0, &c);
	mem_free(at->mem, others);
	return rc == OK;
}

const char *kept_locks_outside_of(const struct treaty_at *at)
{
	const char *enclosing = at->proxy || !at->link.handle
					? at->outside_of
					: unbound_outside_of(at->link.handle);

	return enclosing[0] || !at->behind_barrier ? enclosing
						   : at->barrier_gid;
}
