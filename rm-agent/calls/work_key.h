#ifndef RM_AGENT_CALLS_WORK_KEY_H
#define RM_AGENT_CALLS_WORK_KEY_H

/*
 * The keys of calls at the coordinator (tc/core/decide.h). A callee opens its key before
 * it leaves anything in the transaction, and the commit presents the keys that have come
 * back in receipts. A key that is open and not presented rolls the transaction back.
 *
 * Seata's server has no such list, so there a receipt proves only that the handler ran.
 * Codes are those of agent_register(), but never E_UNKNOWN.
 */

#include "rm-agent/calls/scope.h"

/* Writes the key's text and a NUL. */
void work_key_print(char out[CALL_KEY_LEN + 1], uint64_t key);

/* Opens the key of the request that `tx` serves, once. OK if it has none. */
MUST_CHECK int work_key_open(struct treaty_tx *tx);
/* For treaty_join(): the new object may work for any request with its xid that this handle
 * is serving, so this opens all their keys. */
MUST_CHECK int work_key_open_for_helper(struct treaty_tx *helper);

/* Keeps a receipt's keys for the commit or for the request's own receipt, and closes those
 * that it cannot pass on. */
MUST_CHECK int work_key_hold(struct treaty_tx *tx, const uint64_t *keys,
			     size_t n);
/* msg.receipts, in `out`. `s` may be NULL. */
struct bytes work_key_present(const struct scope *s,
			      uint8_t out[COMMIT_KEYS_MAX * 8]);

/* Makes the commit roll back, whichever caller passes over the error. False if that is
 * not certain. */
bool work_key_fail(struct treaty_tx *tx, const char *call_name);

#endif
