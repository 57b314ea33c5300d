#ifndef WIRE_MSG_H
#define WIRE_MSG_H

/*
 * The messages between agents and the coordinator, and their bytes.
 *
 *   body  = version u8 (1), type u8, id u64, then fields
 *   field = tag u8, len u32, len bytes
 *
 * Rules
 * -----
 *  - A field that has its zero value is not sent. A tag that the reader does
 *    not know is skipped, a field that it misses has its zero value: so old
 *    and new programs understand each other. Tags are never used again.
 *  - A list sends its tag once for each member, in order.
 *  - Big-endian numbers. A number's field is exactly 8 bytes, a flag's 1.
 *  - The agent numbers its requests, the answer has the same id. Commands
 *    carry the coordinator's numbers, and MSG_BRANCH_DONE has the same id.
 *  - Every request may be sent again with the same id: it is idempotent. (A
 *    repeated MSG_BEGIN without a key begins another transaction, which times
 *    out empty.)
 *
 * On the stream each body is one message of the SP protocol as nanomsg speaks
 * it over TCP or IPC for a raw REQ socket (see wire/sp.h), so that any
 * nanomsg or nng client can talk to the coordinator.
 *
 * Pure.
 */

#include "base/buf.h"
#include "base/status.h"

#define MSG_VERSION 1

enum msg_type {
	/* agent -> coordinator */
	MSG_HELLO = 1, /* first on every connection */
	MSG_PING = 2,  /* answered by MSG_PONG */
	MSG_BEGIN = 3, /* from here to MSG_IDS: answered by MSG_REPLY */
	MSG_REGISTER = 4,
	MSG_REPORT = 5,
	MSG_COMMIT = 6,
	MSG_ROLLBACK = 7,
	MSG_STATUS = 8,
	MSG_LOCK_CHECK = 9,
	MSG_IDS = 10,
	MSG_BRANCH_DONE = 11, /* the end of a MSG_COMMAND; not answered */
	MSG_SUBSCRIBE = 12,   /* from here to MSG_WORK: by MSG_REPLY */
	MSG_UNSUBSCRIBE = 13,
	MSG_SAGA_START = 14,
	MSG_SAGA_MOVE = 15,
	MSG_SAGA_SHOW = 16,
	MSG_MACHINE_PUT = 17,
	MSG_MACHINE_DROP = 18,
	MSG_CANCEL = 19,
	MSG_RESERVE = 20,
	MSG_WORK = 21,
	MSG_CLAIM = 24,   /* answered by MSG_REPLY */
	MSG_WAITERS = 25, /* likewise; wire/waiters.h */
	MSG_WAITS = 26,   /* likewise; wire/wait_report.h, as the next */
	MSG_VICTIM = 27,

	/* coordinator -> agent */
	MSG_WELCOME = 64, /* answers MSG_HELLO */
	MSG_PONG = 65,
	MSG_REPLY = 66,
	MSG_COMMAND = 67,      /* phase two of a branch */
	MSG_HELLO_WANTED = 68, /* say hello first, then ask again */
	MSG_BYE = 69,          /* refused or closing; .text says why */
	MSG_CHALLENGE = 70,    /* answers MSG_HELLO: sign this (wire/hello.h) */
};

/* REPLY: the .holder of a row, if the coordinator is a server of Seata's, which
 * does not say who it is. */
#define MSG_SOMEBODY "?"

/*
 * CLAIM says that a database server holds .resource and accepts writes. .name is its
 * address and .client_key its instance. By its clock, the database got the id at
 * .first_id, and the instance took over at .count, which is .holder_age_ms ago.
 * .existed: it may have a predecessor, which is the instance .branch unless that is 0.
 * Agents repeat it at this interval.
 */
#define MSG_CLAIM_EVERY_MS 2000

#define MSG_LIST_MAX     65536 /* members of a list; more is E_LIMIT */
#define MSG_SCHEDULE_MAX 1024  /* intervals of a schedule; likewise */

/*
 * The revision of the protocol that a program states in HELLO or WELCOME (.level). A receiver
 * skips unknown fields, so each side refuses a peer that states less than LEVEL_OLDEST.
 */
enum msg_level {
	/* Of a hand-written agent. It gets no typed payload, and no BYE from a standby. */
	LEVEL_UNSTATED = 0,
	/* Of release 0.10.0. Release 0.9.0 states it too; treatyd refuses that by its .version. */
	LEVEL_OLDEST = 9,
	LEVEL_OURS = 10,
};

struct msg {
	enum msg_type type;
	uint64_t id;

	/* Names and meanings are those of tc/core/core_request.h. */
	struct bytes xid;
	uint64_t branch;
	struct bytes name;
	struct bytes label;
	struct bytes application; /* BEGIN, HELLO, REGISTER */
	struct bytes instance;    /* HELLO */
	uint64_t timeout_ms;
	bool ordered;
	uint64_t mode; /* enum branch_mode */
	struct bytes resource;
	struct bytes application_data;
	struct bytes sql; /* REGISTER, HELLO: wire/sql_summary.h */
	uint64_t client_key;
	uint64_t wait_ms;
	uint64_t status; /* enum gtx_status or branch_status */
	uint64_t count;
	uint64_t first_id;
	uint64_t err; /* REPLY, BYE: -(enum err) */
	struct bytes holder;
	struct bytes key;
	uint64_t holder_age_ms;
	bool holder_hung;
	bool has_sibling;    /* an earlier XA branch is open on the resource */
	struct bytes text;   /* a sentence: error, reason; a machine's text */
	struct bytes detail; /* JSON: a dirty row's difference, a run */
	uint64_t command;    /* COMMAND, BRANCH_DONE: enum command_type */
	uint64_t attempt;
	uint64_t resolution; /* enum resolution */
	struct bytes values;
	uint64_t
		intervention; /* COMMAND: enum intervention; .detail is the report */
	uint64_t heartbeat_ms;    /* WELCOME: ping when silent for that long */
	struct bytes coordinator; /* WELCOME, CHALLENGE: "host:port" of xids */
	struct bytes nonce;     /* HELLO of the agent, CHALLENGE of the other */
	struct bytes signature; /* HELLO, WELCOME: see wire/hello.h */
	struct bytes traceparent; /* BEGIN, SAGA_START, COMMAND: of W3C */
	uint64_t level;           /* HELLO, WELCOME: enum msg_level */
	uint64_t kind;            /* BEGIN: enum gtx_kind */
	struct bytes check;
	struct bytes participant;
	uint64_t call_timeout_ms;
	uint64_t deliver_after_ms;
	struct bytes message_key;
	bool topic;
	bool remaining;
	struct bytes version;
	struct bytes business_key;
	struct bytes input;
	uint64_t move; /* enum saga_move */
	uint64_t task;
	struct bytes subscriber;
	bool existed;
	bool generated_key; /* the agent made .business_key up */
	bool maybe_crash;   /* a crash would explain this E_UNKNOWN */
	bool in_progress;   /* BRANCH_DONE */
	struct bytes error_name;
	struct bytes service; /* COMMAND to call */
	struct bytes method;
	bool compensation;
	struct bytes key_id; /* HELLO with .signature: of which key */
	bool signs;          /* HELLO: has a key, and wants to be challenged */
	/* WELCOME: so many rows a branch may lock; 0: not said */
	uint64_t lock_keys_max;
	/* WELCOME: so many bytes of application data it may have; 0: not said */
	uint64_t application_data_max;
	uint64_t undo_age_us;
	bool undo_precedes_begin;
	bool knows_scans; /* with those two: the check has covered the scans of marks.h */
	struct bytes outside_of; /* LOCK_CHECK */
	bool needs_receipt;      /* WORK */
	struct bytes receipts;   /* COMMIT */
	struct bytes marks;      /* REGISTER: base/wire/marks.h */
	struct bytes leader;     /* BYE of a standby: the address to go to */

	const uint64_t *schedule_ms; /* one field of 8 bytes for each */
	size_t n_schedule;
	const struct bytes *list; /* lock keys; HELLO: resources */
	size_t n_list;
	/* REGISTER, LOCK_CHECK: so many at the end of the list are wanted
	 * shared. They have a tag of their own, which a coordinator that knows
	 * no shared locks skips: it would take them for one owner each. */
	size_t n_shared;
};

/* Append the message. E_NOMEM and E_LIMIT as the buffer says, E_LIMIT also for
 * a list or schedule longer than its maximum. The buffer's contents count only
 * on OK. */
MUST_CHECK int msg_encode(struct buf *out, const struct msg *m);

/*
 * Take a body apart. Bytes borrow from `body`, list and schedule are allocated
 * from `mem` (an arena: they are never freed one by one).
 *
 * E_INVALID  cut off, trailing bytes, a number of the wrong size, a field given
 *            twice, a type that is not in the list above
 * E_VERSION  another version than MSG_VERSION
 * E_LIMIT    a list longer than MSG_LIST_MAX, a schedule than MSG_SCHEDULE_MAX
 * E_NOMEM
 */
MUST_CHECK int msg_decode(struct msg *out, const struct mem *mem,
			  struct bytes body);

/* Whether it registers or delivers a payload that is not plain JSON (wire/payload.h). */
bool msg_has_typed_payload(const struct msg *m);

/* "begin", "branch_done", …; "unknown". For logs. */
const char *msg_type_name(enum msg_type type);

#endif
