#ifndef BASE_COMMAND_H
#define BASE_COMMAND_H

/*
 * What the coordinator tells participants, and what operators tell it, as both
 * sides know it. The numbers are on the wire and in stored rows: new ones come
 * last.
 */

#include "base/base.h"

enum command_type {
	COMMAND_COMMIT, /* of a branch; mode MSG: deliver it */
	COMMAND_ROLLBACK,
	COMMAND_CHECK, /* is the message's local transaction committed? .branch
			* is 0. COMMITTED: yes; ROLLBACKED: no, and never;
			* …RETRYABLE: it is still open */
	COMMAND_CALL,  /* a saga's action or compensation */
};

/* What an operator decided about an AT branch whose undo met a dirty row. A
 * hung XA branch, which somebody else ended in the database, is acknowledged by
 * KEEP_CURRENT without .text: it counts as done. */
enum resolution {
	RESOLVE_NONE,
	RESOLVE_USE_UNDO,     /* write the before image all the same */
	RESOLVE_KEEP_CURRENT, /* leave the dirty rows as they are */
	/* Write what .text says (JSON, undo/compensate.h). With the two above
	 * .text, if any, says for which rows they were meant. */
	RESOLVE_VALUES,
};

/* What an operator has done to an AT branch since it last hung. It is not stored: after a
 * restart of the coordinator, the agent takes the cautious way and may report again. */
enum intervention {
	INTERVENTION_NONE,
	INTERVENTION_RETRY, /* after a report of dirty rows, which the command carries */
	INTERVENTION_RESOLVE,
};

/* What a saga's run is told: by an operator, the last two by whoever has the
 * answer that a step waits for. */
enum saga_move {
	MOVE_FORWARD,
	MOVE_COMPENSATE,
	MOVE_SKIP,
	MOVE_COMPLETE, /* the step is done, with a result */
	MOVE_REFUSE,   /* it is not, and will not be */
};

/* MOVE_SKIP: every task, not only one. */
#define TASK_ALL UINT32_MAX

/* How the resources begin that agents offer besides their databases. */
#define SERVICE_PREFIX  "saga:"     /* a saga's service */
#define CONSUMER_PREFIX "msg:"      /* who takes messages */
#define PRODUCER_PREFIX "producer:" /* who is asked about a message's end */
/* Of all resources of Seata's clients; no agent can offer one. */
#define SEATA_PREFIX "seata:"
/* Seata's saga engine starts the names of its transactions with this. */
#define SEATA_SAGA_NAME "$Saga_"

/* Begins the application data of a delivery whose payload is not plain JSON; see
 * wire/payload.h. No UTF-8 text begins like this. */
#define PAYLOAD_MARK "\377payload:"

static inline bool payload_is_typed(struct bytes data)
{
	return data.len >= sizeof PAYLOAD_MARK - 1 &&
	       memcmp(data.data, PAYLOAD_MARK, sizeof PAYLOAD_MARK - 1) == 0;
}

/* Bytes of a branch's SQL summary (wire/sql_summary.h), and of each name in it. */
#define SQL_SUMMARY_MAX      1024
#define SQL_SUMMARY_NAME_MAX 192

#endif
