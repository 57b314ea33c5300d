#ifndef RM_AGENT_AT_IMAGE_VALUE_KEY_H
#define RM_AGENT_AT_IMAGE_VALUE_KEY_H

/*
 * The lock keys of constraints' values: which constraints a table has, and the
 * key that a row gets for each. rm-agent/at/image/values.h says when a
 * statement takes them.
 */

#include "rm-agent/at/session/target.h"
#include "rm-agent/db/value_rule.h"
#include "undo/lock_keys.h"

/* A constraint of a table, on its own values or on those of another table. */
struct value_key {
	enum value_role role;
	struct bytes schema; /* of the table that has the values */
	struct bytes table;  /* that table, as lock keys name it */
	/* The first n parts form the key, in the byte order of their names. The
	 * others, up to n_all, are only watched. */
	const struct value_part *parts;
	const struct bytes *names;
	size_t n, n_all;
	bool is_referenced; /* by a foreign key, or perhaps by one that this user cannot see */
};

/* Fill t->values, if that was not done yet. E_NOMEM. */
MUST_CHECK int value_keys_load(struct target *t);

/* Whether the column is a part of a referenced key of t->values. */
bool value_keys_reference(const struct target *t, size_t column);

/*
 * Replace the contents of `out` by the row's key.
 *
 * E_NOTFOUND     the row has a NULL, to which the constraint does not apply
 * E_UNSUPPORTED  the row came without a lock text that is needed
 * E_NOMEM
 */
MUST_CHECK int value_key_put(struct buf *out, struct bytes resource,
			     const struct target *t,
			     const struct value_key *key,
			     const struct row *row);
/* The same for that key's label (base/key_labels.h), if the row has the key. E_NOMEM. */
MUST_CHECK int value_key_put_label(struct buf *out, struct bytes resource,
				   const struct target *t,
				   const struct value_key *key,
				   const struct row *row);

/* Whether two rows differ in a column of the key. */
bool value_key_differs(const struct value_key *key, const struct row *a,
		       const struct row *b);

/* Adds the row's referenced values to `k` (ROLE_OWNS), or those that it references, which are
 * shared (ROLE_REFERS). It omits a value that `other`, which may be NULL, has too. Codes as
 * value_key_put(), except E_NOTFOUND. */
MUST_CHECK int value_keys_add(struct lock_keys *k, const struct target *t,
			      const struct row *row, const struct row *other,
			      enum value_role role);

#endif
