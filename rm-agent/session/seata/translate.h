#ifndef RM_AGENT_SESSION_SEATA_TRANSLATE_H
#define RM_AGENT_SESSION_SEATA_TRANSLATE_H

/*
 * Translates between Treaty's messages (base/wire/msg.h) and Seata's
 * (base/wire/seata/msg.h).
 *
 * Rules
 * -----
 *  - A request that a Seata server cannot serve is refused with a reason, and not sent.
 *  - Phase one is reported only if it failed or has new application data, because a
 *    report without data erases the registration's data. Otherwise a status query checks
 *    that the transaction has not been rolled back.
 *  - A transaction that the server no longer has is finished, with an unknown outcome:
 *    SEATA_REPLY_UNKNOWN_XID.
 *
 * Pure.
 */

#include "base/wire/msg.h"
#include "base/wire/seata/msg.h"

/*
 * OK           send *out, which borrows from `m` and `lock_keys`
 * E_NOTFOUND   the request succeeds without a round trip
 * other codes  the request fails with this code and *why
 */
MUST_CHECK int seata_encode_request(const struct msg *m, struct buf *lock_keys,
				    struct seata_msg *out, const char **why);

enum seata_reply_kind {
	SEATA_REPLY_FINAL,       /* deliver *reply */
	SEATA_REPLY_LOCKED,      /* lock conflict: retry, or deliver *reply */
	SEATA_REPLY_RETRY,       /* a transient failure without effect */
	SEATA_REPLY_UNKNOWN_XID, /* the server has no such transaction */
};

/* Decodes the answer to a request of this type. *reply borrows from `answer`. */
enum seata_reply_kind seata_decode_reply(enum msg_type type,
					 const struct seata_msg *answer,
					 struct msg *reply);

/* Decodes a phase-two command, except for .id. E_INVALID for any other message. */
MUST_CHECK int seata_decode_command(const struct seata_msg *m, struct msg *out);
/* Encodes the reply to a command of type `command_type`. */
void seata_encode_command_result(const struct msg *done, uint64_t command_type,
				 struct seata_msg *out);

#endif
