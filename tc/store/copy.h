#ifndef TC_STORE_COPY_H
#define TC_STORE_COPY_H

/*
 * Copies a whole store into an empty one of either kind: active transactions, users and
 * keys, number blocks, archive, history, audit log and callers' keys.
 *
 * Rules
 * -----
 *  - The copy loads both stores and so takes a new epoch in each. It fails if a coordinator
 *    takes one of them over meanwhile.
 *  - The target is STORE_INCOMPLETE (identity.h) from before the first write until after the
 *    last, so treatyd refuses an interrupted copy. It becomes the source's successor.
 *  - A move seals the source between the last write and the target's activation. So no crash
 *    leaves two active stores. A crash between those two steps leaves none; then the same move
 *    finishes, and store_unseal() reverts.
 *  - store_move() and store_unseal() need stores that were opened with .any_state.
 */

#include "base/buf.h"
#include "tc/store/store.h"

struct store_copied {
	uint64_t rows, archived, history, audits, keys;
	bool complete; /* the target has everything, and the source may be sealed */
};

/*
 * E_STATE     `to` is not empty
 * E_CLOSED    `tick`, which is called after each batch, returned false
 * or an error of either store. *error has the text.
 */
MUST_CHECK int store_copy(struct store *from, struct store *to,
			  const struct mem *mem,
			  bool (*tick)(void *ctx, const struct store_copied *),
			  void *ctx, struct store_copied *copied,
			  struct buf *error);

/* The same, and seals `from`, which then names `location` as its copy. Also E_STATE if `from`
 * is not active. */
MUST_CHECK int store_move(struct store *from, struct store *to,
			  const char *location, const struct mem *mem,
			  bool (*tick)(void *ctx, const struct store_copied *),
			  void *ctx, struct store_copied *copied,
			  struct buf *error);

/* Reads the key table of a loaded store, which the load leaves out. E_CORRUPT: a key is
 * damaged; or an error of the store. store_error() has the text. */
MUST_CHECK int store_verify_keys(struct store *s);

/*
 * Reverts a move: marks `copy` as incomplete, and then activates `sealed`. With a NULL `copy`
 * the caller vouches that it was never used and never will be.
 *
 * E_STATE  `sealed` is not sealed, `copy` is not its copy, or a coordinator has used the copy
 * or an error of either store. *error has the text.
 */
MUST_CHECK int store_unseal(struct store *sealed, struct store *copy,
			    struct buf *error);

#endif
