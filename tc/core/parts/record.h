#ifndef TC_CORE_PARTS_RECORD_H
#define TC_CORE_PARTS_RECORD_H

/*
 * Bodies of stored rows <-> structs, as base/tagged.h says.
 *
 * Rules
 * -----
 *  - A row outlives an upgrade and the way back: what a reader does not know is
 *    skipped, what is missing is zero. Tags are never used again.
 *  - The version is the lowest that can be read without harm: 1, but 2 for what
 *    an old reader would take for a plain transaction (and roll back after its
 *    time-out, though it may be committed), 3 for what an operator stopped or
 *    gave up (an old reader would go on with it), 4 for the saga of an engine
 *    (an old reader would say that it is rolled back, and undo nothing), and 5 for a
 *    delivery with a typed payload (an old reader would deliver it as JSON).
 *  - Decoded bytes borrow from the body.
 *
 * Pure.
 */

#include "base/buf.h"
#include "base/command.h"
#include "base/status.h"
#include "base/trace_context.h"
#include "tc/core/parts/names.h"
#include "tc/core/parts/saga_key.h"
#include "tc/saga/saga.h"

#define RECORD_VERSION 5

struct gtx_record {
	enum gtx_status status;
	struct bytes name;
	struct bytes application;
	struct bytes owner;
	struct bytes label;
	uint64_t timeout_ms;
	uint64_t began_wall_ms;
	uint64_t n_branches; /* registered in all; written with the decision */
	bool ordered;
	enum gtx_kind kind;
	uint64_t decided_wall_ms; /* 0: not yet */
	struct bytes check;       /* of a message: the target that is asked */
	struct bytes participant; /* and what its caller must know */
	uint64_t call_timeout_ms;
	bool needs_receipt;        /* of the check-back */
	uint64_t turn;             /* among those with keyed deliveries */
	struct bytes business_key; /* of a message */
	struct bytes request_key;  /* of others; see request_key.h */
	uint64_t content;          /* and with what it was given */
	bool generated_key;        /* by libtreaty, not by the caller */
	struct bytes work;         /* see decide.c */
	bool rest_cancelled;       /* gtx.rest_cancelled */
	struct trace trace;
	uint64_t hung_wall_ms; /* since then; 0: it does not hang */
	bool told;             /* of that, whoever wants to know it */
	struct bytes stopped;  /* by whom and why; empty: it is not */
	struct bytes
		engine; /* of a saga (tc/core/sagas/engine.h): who has it, … */
	enum gtx_status way; /* … and where it was sent */
	uint64_t watermark;  /* when it was written (ids.h); 0: not known */
	/* struct reservation of tc/core/model.h */
	uint64_t reserved_number, reserved_turn, reserved_branch;
};

struct branch_record {
	enum branch_mode mode;
	enum branch_status status;
	uint64_t client_key;
	struct bytes resource;
	struct bytes application;
	struct bytes instance;
	struct bytes application_data;
	struct bytes sql;
	struct bytes participant;
	uint64_t call_timeout_ms;
	bool needs_receipt;
	uint64_t deliver_after_ms;
	bool dispatched;       /* a delayed delivery may have been sent */
	struct bytes schedule; /* u64 each, big-endian; record_schedule() */
	struct bytes topic;
	struct bytes subscriber;
	struct bytes key;
	uint64_t turn;
	uint64_t attempts;
	uint64_t failures;
	enum resolution resolution;
	struct bytes values;
	struct bytes error;
	struct bytes detail;
	const struct bytes *lock_keys;
	size_t n_lock_keys;
	size_t n_shared_keys;    /* so many at their end are held shared */
	struct bytes key_labels; /* base/key_labels.h */
	/* By whom and why; empty: it is not. Given up: .status is COMMITTED or
	 * ROLLBACKED, as which it counts. */
	struct bytes stopped;
	struct bytes given_up;
	const struct bytes *released; /* lock keys; its own no more */
	size_t n_released;
};

struct tombstone_record {
	enum gtx_status status;
	uint64_t ended_wall_ms;
	/* A business key, or that of a request (request_key.h) … */
	struct bytes machine;
	struct bytes business_key;
	/* … which stands here if there are both. */
	struct bytes request_name;
	struct bytes request_key;
	uint64_t content;          /* the request's */
	bool generated_key;        /* by libtreaty, not by the caller */
	struct start_digest start; /* the business key's */
	bool rest_cancelled;
	enum end_mark mark;
	uint64_t owner;       /* owner_hash() */
	struct bytes answers; /* to steps of a saga (tc/saga/saga.h) */
	uint64_t watermark;   /* when it was written (ids.h); 0: not known */
};

struct saga_record {
	uint64_t machine;   /* id of its row */
	struct bytes state; /* of tc/saga */
	/* Which part of the run's state it is, from 1, and has nothing else; 0:
	 * the run itself. */
	uint64_t part;
	struct bytes participant;
	bool needs_receipt;
	struct bytes business_key;
	struct bytes starter; /* the owner, if it has a business key */
	struct start_digest start;
	uint64_t tasks;  /* called up to here; 0: of an older version */
	uint64_t now_ms; /* tc/saga's clock then; 0: of an older version */
};

struct machine_record {
	struct bytes document;
	uint64_t added_wall_ms;
	enum saga_edition edition;
};

struct topic_record {
	struct bytes topic;
	struct bytes subscriber;
	struct bytes resource;
	struct bytes participant;
	bool needs_receipt, gives_no_receipt; /* struct subscriber */
};

/* How many times there are, and the i-th of them. */
size_t record_schedule_len(struct bytes schedule);
uint64_t record_schedule(struct bytes schedule, size_t i);

/* Append the body; the buffer's stickiness tells of E_NOMEM. */
void record_put_gtx(struct buf *out, const struct gtx_record *r);
void record_put_branch(struct buf *out, const struct branch_record *r);
void record_put_tombstone(struct buf *out, const struct tombstone_record *r);
void record_put_saga(struct buf *out, const struct saga_record *r);
void record_put_machine(struct buf *out, const struct machine_record *r);
void record_put_topic(struct buf *out, const struct topic_record *r);
void record_put_number(struct buf *out, uint64_t number);
/* Not 0: that is not written. */
void record_put_numbers(struct buf *out, const uint64_t *numbers, size_t n);

/*
 * OK
 * E_CORRUPT  cut off, a number of the wrong size, a value out of its range
 * E_VERSION  written by a newer version
 * E_NOMEM    branches only: the list of lock keys, with the released ones
 *            behind them, is allocated from `mem`, NULL if there are none, and
 *            freed by the caller (.lock_keys)
 */
MUST_CHECK int record_get_gtx(struct gtx_record *out, struct bytes body);
MUST_CHECK int record_get_branch(struct branch_record *out,
				 const struct mem *mem, struct bytes body);
MUST_CHECK int record_get_tombstone(struct tombstone_record *out,
				    struct bytes body);
MUST_CHECK int record_get_saga(struct saga_record *out, struct bytes body);
MUST_CHECK int record_get_machine(struct machine_record *out,
				  struct bytes body);
MUST_CHECK int record_get_topic(struct topic_record *out, struct bytes body);
MUST_CHECK int record_get_number(uint64_t *out, struct bytes body);
/* At most n_max; E_CORRUPT: there are more. */
MUST_CHECK int record_get_numbers(uint64_t *out, size_t n_max, size_t *n,
				  struct bytes body);

#endif
