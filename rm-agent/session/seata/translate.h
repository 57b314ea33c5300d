#ifndef RM_AGENT_SESSION_SEATA_TRANSLATE_H
#define RM_AGENT_SESSION_SEATA_TRANSLATE_H

/*
 * One message of ours (wire/msg.h) in Seata's words (wire/seata/msg.h), and what is
 * answered in ours.
 *
 * Rules
 * -----
 *  - What a Seata server cannot do is refused here, with a sentence that says so,
 *    and nothing is sent.
 *  - The end of a branch's phase one is told only with new application data, or if
 *    it failed: a report without data would make the server forget those of the
 *    registration. Otherwise the transaction's status is asked for, which says
 *    whether the branch still counts.
 *  - A transaction that the server does not know any more has ended, and nobody
 *    there knows how: WORDS_GONE.
 *
 * Pure.
 */

#include "base/wire/msg.h"
#include "base/wire/seata/msg.h"

/*
 * OK           *out can be sent; its texts are m's, or are in `rows`
 * E_NOTFOUND   nothing need be asked: the answer is yes
 * other codes  that is the answer, and *why
 */
MUST_CHECK int seata_encode_request(const struct msg *m, struct buf *rows,
				    struct seata_msg *out, const char **why);

enum words_end {
	WORDS_DONE,  /* *reply is the answer */
	WORDS_TAKEN, /* a row is held by others: ask again, or *reply */
	WORDS_AGAIN, /* it could not be done just now, and is not */
	WORDS_GONE,  /* no such transaction there */
};

/* What `answer` means to a request of this type. Texts are borrowed from it. */
enum words_end seata_decode_reply(enum msg_type type,
				  const struct seata_msg *answer,
				  struct msg *reply);

/* The command for a branch; .id is not set. E_INVALID: it is none. */
MUST_CHECK int words_command(const struct seata_msg *m, struct msg *out);
/* What becomes of it, as the answer to a message of type `asked`. */
void words_command_done(const struct msg *done, uint64_t asked,
			struct seata_msg *out);

#endif
