#ifndef UNDO_LOCK_KEYS_H
#define UNDO_LOCK_KEYS_H

/*
 * The lock keys of the rows that a branch touches, each once.
 *
 * Rules
 * -----
 *  - A key is resource, table name, one text for each key column, as
 *    base/lock_key.h puts them together.
 *  - Equal for the database, equal bytes: numbers are brought to one spelling
 *    here (1 = 1.0 = 1e0, -0 = 0), for columns that fold the row's lock text
 *    is taken. A fold that was not delivered is refused, never guessed.
 *  - On MySQL a resource is one database of a server, and a connection can
 *    write to the others. Their rows and values get two keys: one in the
 *    connection's resource, as agents of 0.2.0 take it, and one in the resource
 *    of the table's own database, on which all connections agree.
 *  - Order is that of first appearance, but those that are wanted shared are last.
 */

#include "base/key_labels.h"
#include "base/map.h"
#include "undo/image.h"

struct lock_keys {
	struct arena *arena; /* owns the keys */
	struct map seen;
	struct bytes resource;
	struct bytes *keys;
	size_t n;
	size_t cap;
	size_t n_shared; /* so many at the end are wanted shared */
	/* Services on Seata's client write these tables, too: rows get the keys of
	 * base/common_key.h as well. False, until somebody says so. */
	bool common;
	/* They are for a Seata server: rows get lock_keys_put_stored(). */
	bool stored;
	/* With a database's name behind it, this is that database's resource.
	 * Empty: every table belongs to .resource. */
	struct bytes server;
	/* What .common would be for another resource; may be NULL. */
	bool (*is_common)(void *ctx, struct bytes resource);
	void *ctx;
	struct key_labels *labels; /* gets those of added rows; may be NULL */
};

/* Copies resource. E_NOMEM. */
MUST_CHECK int lock_keys_init(struct lock_keys *k, struct arena *arena,
			      struct bytes resource);
/* Gives back what is not the arena's. Fine on a zeroed struct. */
void lock_keys_fini(struct lock_keys *k);
/* Empty the set. The bytes of its keys stay in the arena. */
void lock_keys_clear(struct lock_keys *k);

/*
 * Add the rows of an image. Without a key, a row is locked by a hash of its values.
 * E_UNSUPPORTED: a column that folds came without lock text.
 * E_NOMEM. Keys added before the failure stay.
 */
MUST_CHECK int lock_keys_add(struct lock_keys *k, const struct image *img);
/* The same for an after image. Transactions that only add equal rows to a table without
 * a key share their lock. */
MUST_CHECK int lock_keys_add_after(struct lock_keys *k,
				   const struct image *img);

/* Add a key as it is. One that is there already stays what it is, or is wanted
 * alone from now on. E_NOMEM. */
MUST_CHECK int lock_keys_add_key(struct lock_keys *k, struct bytes key,
				 bool shared);
/* Add a key of .resource that is about a table in `schema`, and the same key in
 * that database's own resource if it has one. E_NOMEM. */
MUST_CHECK int lock_keys_add_in(struct lock_keys *k, struct bytes schema,
				struct bytes key, bool shared);
bool lock_keys_has(const struct lock_keys *k, struct bytes key);

/* One part of a key: a value that has no lock text, not NULL. E_NOMEM. */
MUST_CHECK int lock_keys_put_value(struct buf *out, struct value v);

/* The same for a label: the value as the row has it. */
MUST_CHECK int lock_keys_put_own_value(struct buf *out, const struct table *t,
				       struct value v);

/* The key of one row, appended to *out. E_UNSUPPORTED as above. */
MUST_CHECK int lock_keys_put(struct buf *out, struct bytes resource,
			     const struct table *t, const struct row *row);

/* The same as Seata's client knows the row: its values as they stand there, and the
 * columns in the order of Java's hash map. */
MUST_CHECK int lock_keys_put_stored(struct buf *out, struct bytes resource,
				    const struct table *t,
				    const struct row *row);

/* The one that it has for services on Seata's client, or that of its table, if there's
 * no such: *whole. E_NOMEM. */
MUST_CHECK int lock_keys_put_common(struct buf *out, struct bytes resource,
				    const struct table *t,
				    const struct row *row, bool *whole);

#endif
