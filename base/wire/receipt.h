#ifndef WIRE_RECEIPT_H
#define WIRE_RECEIPT_H

/*
 * The keys in receipts (docs/reference/http-api.md). HTTP carries a key's text, and
 * the agent protocol its hash. Pure.
 */

#include "base/hash.h"

#define CALL_KEY_PREFIX  "tx-call."
#define CALL_KEY_LEN     (sizeof CALL_KEY_PREFIX - 1 + 16)
#define RECEIPT_KEYS_MAX 32
#define COMMIT_KEYS_MAX  256

/* The number under which the coordinator knows open work; never 0. */
static inline uint64_t work_key_hash(struct bytes key)
{
	return hash_bytes(1, key) | 1;
}

#endif
