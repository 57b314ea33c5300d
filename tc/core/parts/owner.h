#ifndef TC_CORE_PARTS_OWNER_H
#define TC_CORE_PARTS_OWNER_H

/*
 * The owner of a transaction, message or saga, and how far a caller reaches beyond its own.
 *
 * Rules
 * -----
 *  - The owner is the name under which the work was begun: a token's label, a user's name, or
 *    an agent's application. They share one namespace, so a service's token and key act as one.
 *  - Work that 0.9.0 has stored has no owner, and every caller reaches it.
 *  - Any caller may take part: join, register, report, read the status, and repeat a decision.
 *    request_gtx() and request_is_excluded() refuse the rest.
 *  - The owner is in the transaction's row and in the archive's summary. A tombstone and a
 *    key row have its hash.
 *
 * Pure.
 */

#include "base/hash.h"

enum reach {
	REACH_ALL, /* an operator, a back office, or treatyd itself */
	REACH_XID, /* any work by its xid, but only its own by business key */
	REACH_OWN,
};

/* 0: no owner. It is stored, so it does not depend on the core's seed. */
static inline uint64_t owner_hash(struct bytes name)
{
	return name.len > 0 ? hash_bytes(UINT64_C(0x6f776e6572), name) | 1 : 0;
}

static inline bool owner_excludes(uint64_t owner, struct bytes caller,
				  enum reach reach)
{
	return reach == REACH_OWN && owner != 0 && owner != owner_hash(caller);
}

#define OWNER_REMEDY                                                           \
	"use the token label or key application that began it, or a token or key with the grant backoffice"

#endif
