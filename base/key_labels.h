#ifndef BASE_KEY_LABELS_H
#define BASE_KEY_LABELS_H

/*
 * A label is a lock key's readable twin: it has the row's own values, where the key has
 * collation weights or folded text. It is only shown, and no grant depends on it.
 *
 * A list of lock keys travels and is stored with its labels in one field:
 *
 *   labels = { index u32 (in the list), len u32, a lock key }
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/lock_key.h"
#include "base/map.h"

/* Of one field. Keys beyond it go without a label. */
#define KEY_LABELS_MAX ((size_t)512 * 1024)

void key_labels_put(struct buf *out, size_t index, struct bytes label);
/* The next label that belongs to one of the n keys, and has that key's resource and table.
 * It skips any other. False at the end. */
bool key_labels_next(struct reader *labels, const struct bytes keys[], size_t n,
		     size_t *index, struct bytes *label);

/* The labels that an agent has met, whatever their keys' resource. Zero it, and set .arena. */
struct key_labels {
	struct arena *arena; /* owns all of it */
	struct map by_key;
};

/* Does nothing if the two are equal, or the key has a label. E_NOMEM. */
MUST_CHECK int key_labels_note(struct key_labels *l, struct bytes key,
			       struct bytes label);
/* Appends the key's label. False: it has none. */
bool key_labels_find(const struct key_labels *l, struct bytes key,
		     struct buf *out);
/* Appends the field for these keys. Running out of memory shows in buf_error(). */
void key_labels_encode(const struct key_labels *l, const struct bytes keys[],
		       size_t n, struct buf *out);

#endif
