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
 *  - The meta rows, without which treatyd does not start, are written last. So treatyd
 *    refuses an interrupted copy.
 *  - The source keeps its data. Coordinators started on both stores would drive the same
 *    transactions.
 */

#include "base/buf.h"
#include "tc/store/store.h"

struct store_copied {
	uint64_t rows, archived, history, audits, keys;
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

#endif
