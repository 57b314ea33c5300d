#ifndef TC_STORE_REMOTE_REMOTE_IDENTITY_H
#define TC_STORE_REMOTE_REMOTE_IDENTITY_H

/*
 * The one row of treaty_identity: the remote store's identity (tc/store/identity.h), and the
 * digest of treaty_row, which detects missing, extra and stale rows.
 *
 * The digest
 * ----------
 *  - It is the sum of the rows' checksums. Each transaction of a checkpoint subtracts those
 *    of the rows that it replaces or deletes, as the database has them, and adds the new ones.
 *    So repeating a checkpoint is harmless.
 *  - Version 0.2.0 does not maintain it. So it is valid only in the epoch whose mark it has,
 *    and a takeover by this version carries it over to the next epoch in the same transaction.
 *    The epoch's number would not do: a dump of 0.2.0, restored over the other tables, repeats it.
 *    A load that finds it invalid computes it anew. A load that finds it wrong leaves it
 *    valid, so that the next one fails too.
 *
 * All calls return the errors of remote_link_run(), with the text in the link.
 */

#include "tc/store/remote/remote_kind.h"

struct remote_digest {
	uint64_t mark;  /* of the epoch in which it is valid */
	uint64_t batch; /* treaty_moved.turn, as of the same checkpoint */
	uint64_t sum;
};

/* Both are zero if the store has no identity yet. E_INVALID: no coordinator may run on the
 * store, and the place has no .any_state. E_CORRUPT: a fence row is missing. */
MUST_CHECK int remote_identity_read(struct remote_link *l,
				    struct store_identity *identity,
				    struct remote_digest *digest);

enum remote_admission {
	ADMIT_CHECK, /* ask the place's guard */
	ADMIT_BIND,  /* also bind it, if the store has an identity */
	ADMIT_TAKE,  /* also give the store an identity, if it has none */
};

/* Also the errors of remote_identity_read() and of the guard. */
MUST_CHECK int remote_identity_admit(struct remote_link *l,
				     enum remote_admission how);

/* E_STATE: that epoch is over. */
MUST_CHECK int remote_identity_write(struct remote_link *l, uint64_t epoch,
				     uint64_t mark,
				     const struct store_identity *identity);
MUST_CHECK int remote_digest_write(struct remote_link *l, uint64_t epoch,
				   const struct remote_digest *digest);

#endif
