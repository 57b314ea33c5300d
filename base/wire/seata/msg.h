#ifndef WIRE_SEATA_MSG_H
#define WIRE_SEATA_MSG_H

/*
 * The messages of Seata's protocol in its own codec ("seata", number 1): a u16
 * type, then the fields of that type one after another.
 *
 * Rules
 * -----
 *  - One struct for all of them; what a type does not have is zero.
 *  - Texts are borrowed from what was decoded. Null and empty are the same.
 *  - The clients' decoder takes lengths for signed and stops at an empty xid or
 *    resource: so no text of more than 32767 bytes is encoded (.text of a failure
 *    is cut at a character), and no command without these two.
 *  - Ours takes them for unsigned: what a client writes of up to 65535 bytes
 *    comes whole.
 *  - Bytes behind the last field are of a newer client and passed over.
 *
 * Pure.
 */

#include "base/buf.h"

#define SEATA_CODEC    1
#define SEATA_TEXT_MAX INT16_MAX

enum seata_type {
	SEATA_BEGIN = 1,
	SEATA_BEGIN_DONE = 2,
	SEATA_BRANCH_COMMIT = 3, /* the coordinator tells it */
	SEATA_BRANCH_COMMIT_DONE = 4,
	SEATA_BRANCH_ROLLBACK = 5,
	SEATA_BRANCH_ROLLBACK_DONE = 6,
	SEATA_COMMIT = 7,
	SEATA_COMMIT_DONE = 8,
	SEATA_ROLLBACK = 9,
	SEATA_ROLLBACK_DONE = 10,
	SEATA_REGISTER = 11,
	SEATA_REGISTER_DONE = 12,
	SEATA_REPORT = 13, /* the end of a branch's phase one */
	SEATA_REPORT_DONE = 14,
	SEATA_STATUS = 15,
	SEATA_STATUS_DONE = 16,
	SEATA_GLOBAL_REPORT = 17, /* the end of a saga */
	SEATA_GLOBAL_REPORT_DONE = 18,
	SEATA_LOCK_QUERY = 21,
	SEATA_LOCK_QUERY_DONE = 22,
	SEATA_MERGED = 59, /* some requests in one frame */
	SEATA_MERGED_DONE = 60,
	SEATA_JOIN_TM = 101,
	SEATA_JOIN_TM_DONE = 102,
	SEATA_JOIN_RM = 103,
	SEATA_JOIN_RM_DONE = 104,
	SEATA_DELETE_UNDO_LOG = 111,
	SEATA_BATCH_DONE = 121, /* some answers in one frame, with their ids */
};

struct seata_msg {
	uint64_t type;

	/* JOIN_TM, JOIN_RM; the first in their answers, too */
	struct bytes version;
	struct bytes application;
	struct bytes group;
	struct bytes extra;     /* lines "key=value" */
	struct bytes resources; /* separated by commas */

	struct bytes xid;
	struct bytes name;
	uint64_t timeout_ms;
	uint64_t branch;
	uint64_t mode; /* enum branch_mode */
	struct bytes resource;
	struct bytes lock_keys; /* "table:key,key;table:key" */
	struct bytes application_data;
	uint64_t
		status; /* of the transaction, or in a branch's of the branch */
	uint64_t days;

	/* of answers */
	uint64_t ok;
	struct bytes text; /* if not .ok */
	uint64_t code;     /* enum seata_code, if not .ok */
	uint64_t yes;      /* it was let in; the rows are free */
};

/* Numbers of Seata's TransactionExceptionCode. */
enum seata_code {
	SEATA_CODE_NONE = 0,
	SEATA_CODE_BEGIN_FAILED = 1,
	SEATA_CODE_LOCK_CONFLICT = 2, /* try again */
	SEATA_CODE_REGISTER_FAILED = 6,
	SEATA_CODE_REPORT_FAILED = 7,
	SEATA_CODE_LOCK_QUERY_FAILED = 8,
	SEATA_CODE_NO_BRANCH = 9,
	SEATA_CODE_NO_TRANSACTION = 10,
	SEATA_CODE_NOT_ACTIVE = 11,
	SEATA_CODE_STATUS_INVALID = 12,
	SEATA_CODE_BUSY = 16,       /* another request has the transaction */
	SEATA_CODE_NOT_LEADER = 19, /* of a cluster */
	/* Give up at once, for the holder must undo rows that you may lock;
	 * clients know it since 1.5 */
	SEATA_CODE_LOCK_CONFLICT_FAIL_FAST = 20,
	SEATA_CODE_TIMEOUT = 21,
};

/* What answers this request; 0 if it is none. */
uint64_t seata_answer_type(uint64_t type);

/*
 * One message without what stands around it, off the front of `r`. In version 2
 * JOIN_…_DONE says why not.
 * E_INVALID: it ends too early. E_UNSUPPORTED: no such type, or one that only
 * stands around others. out->type is set as far as it was there.
 */
MUST_CHECK int seata_msg_take(struct reader *r, uint8_t version,
			      struct seata_msg *out);
/* E_LIMIT: a text is too long for clients. E_INVALID: such a type cannot be put.
 * Then nothing is appended. Errors of the buffer. */
MUST_CHECK int seata_msg_put(struct buf *out, uint8_t version,
			     const struct seata_msg *m);

/* ---- SEATA_MERGED ---- */

struct seata_merged {
	size_t n;
	struct reader messages;
	struct reader ids; /* u32 each; an old client sends none */
};

/* `r` stands behind the type. Looks through all of it. E_INVALID: damaged, or one
 * of the messages is; then .n and .messages are there as far as they can be. */
MUST_CHECK int seata_merged_take(struct reader *r, uint8_t version,
				 struct seata_merged *out);

/* ---- SEATA_MERGED_DONE, SEATA_BATCH_DONE ---- */

/* Begin one of them; then seata_msg_put() for each, for BATCH_DONE the u32 ids in
 * the same order, and the end. */
size_t seata_many_begin(struct buf *out, enum seata_type type, size_t n);
void seata_many_end(struct buf *out, size_t begin);

#endif
