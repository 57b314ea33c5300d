#ifndef TC_CORE_CORE_REQUEST_H
#define TC_CORE_CORE_REQUEST_H

/*
 * What the coordinator may be asked (EV_REQUEST), and what it answers
 * (FX_REPLY).
 *
 * Owners
 * ------
 *  - The owner is the name under which the work was begun: a token's label, a user's name, or
 *    an agent's application. They share one namespace, so a service's token and key act as one.
 *  - Work that 0.9.0 has stored has no owner, and every caller reaches it.
 *  - Any caller may take part: join, register, report, read the status, and repeat a decision.
 *    request_gtx() and request_is_excluded() refuse the rest.
 *  - The owner is in the transaction's row and in the archive's summary. A tombstone and a
 *    key row have its hash.
 *
 * Locks
 * -----
 *  - All lock keys of a branch or none. A conflicting request waits first-come
 *    until the deadline it named; at once it is refused when the holder is
 *    already rolling back, or when waiting would close a cycle (the youngest
 *    transaction of the cycle is the one that is refused). When a holder
 *    starts to roll back, everybody who waits for it is refused: a waiter may
 *    hold database rows that the undo needs.
 *  - Commit gives locks up at the decision, rollback branch by branch.
 *  - A key that two branches of a transaction named is free when both are done
 *    with it. A key is not overtaken: who asks later stands behind who waits,
 *    even if the key is free. RQ_LOCK_CHECK stands in the queue, too, but holds
 *    up nobody.
 *  - The same REGISTER again (client_key) while it waits keeps its place; the
 *    answer goes to whoever asked last.
 *
 * A deferred begin
 * ----------------
 *  - A REGISTER with a .business_key in place of .xid is a BEGIN of a plain
 *    transaction with that key, and then the REGISTER. One answer tells both: it
 *    has an xid if the transaction is begun, also if the branch is refused.
 *  - The same again meets the same transaction (request_key.h).
 *  - Who has heard no answer may ROLLBACK by that key.
 *
 * Sagas
 * -----
 *  - A saga is a transaction of kind SAGA that tc/saga decides: Begin while it
 *    goes forward, Rollbacking and RollbackRetrying on the way back, hung as
 *    CommitFailed or RollbackFailed, in the end Committed or Rollbacked. It has
 *    no branches; RQ_COMMIT is refused; RQ_ROLLBACK compensates (OK also if
 *    that is under way); RQ_RETRY is RQ_SAGA_MOVE forward.
 *  - Machines are put once: the same document again is .existed, another one
 *    of that name and version E_CONFLICT. The newest is the one put last;
 *    sub-machines are bound when the outer one is put. One that has runs or is
 *    a part of another cannot be dropped (E_STATE).
 *  - A call leaves when the state that it came with is durable. It goes to an
 *    agent with the resource "saga:SERVICE", or to the origin of a service
 *    that is a URL. Whether it is lost and when it is made again is tc/saga's:
 *    one that waits for a peer, or whose peer went away, ends as "unknown",
 *    never as a refusal. What was not answered before a crash is called again,
 *    with the same task and attempt.
 *  - A step may wait for an answer from outside (tc/saga/saga.h): RQ_SAGA_MOVE
 *    complete or refuse gives it, durable before it is answered; also while an
 *    operator has stopped the saga, and a reason is not needed. One answer
 *    counts: the same again is OK, also when the run has ended, another E_STATE.
 *    Each is written to the audit log.
 *  - A finished run is a tombstone here and a JSON document in the archive:
 *    RQ_SAGA_SHOW and RQ_SAGA_MOVE of it answer E_STATE with its true .status
 *    (E_NOTFOUND when it is forgotten). Who waited for the end (.wait_ms) has
 *    the document in .detail.
 *
 * Messages
 * --------
 *  - A message is a transaction of kind MESSAGE: BEGIN and its deliveries
 *    (REGISTER of mode MSG) prepare it, COMMIT submits it, ROLLBACK drops it.
 *    Deliveries may also be branches of a plain transaction.
 *  - A message whose producer is silent for timeout_ms, and that has .check, is
 *    not rolled back: COMMAND_CHECK asks, again and again with back-off, until
 *    the answer is yes or no. One without deliveries is rolled back all the
 *    same: there is nothing to be lost.
 *  - COMMAND_COMMIT of a branch of mode MSG is "deliver": at least once, so
 *    (xid, branch) is the consumer's idempotency key.
 *  - deliver_after_ms counts from the decision; over a restart by the wall
 *    clock, never more than all of it.
 *  - RQ_CANCEL ends a submitted message as Rollbacked while every delivery still
 *    waits for its delay; later it is E_STATE. This is the only case in which a
 *    decision changes. Of one that is not submitted it is RQ_ROLLBACK.
 *  - With .remaining it drops the deliveries that are not due, and in an ordered
 *    message those behind them. The others are made, and the message commits.
 *    E_STATE if there is nothing to drop, or the message is undecided.
 *  - Deliveries with a key queue up per target and key: at RQ_RESERVE, or else at
 *    the commit decision; a delayed one when it is due. A reservation is durable
 *    when it is answered, and holds back the queue until the message is decided.
 *    One with a higher sequence number moves the message to the back; one that is
 *    repeated or arrives late moves nothing. No request waits for a queue, and a
 *    delivery waits only in its own, so several keys cannot deadlock.
 *  - A delivery to a target whose backlog is full is refused at its REGISTER
 *    (E_LIMIT), never later. A message that is still empty a second after that is
 *    rolled back.
 *  - A schedule takes the place of back-off and of attempts_max: the i-th
 *    failure waits for the i-th time of it, the one after the last gives up.
 *    After a restart what failed before is tried at once.
 *  - A hung delivery is a dead letter. RQ_RETRY replays it, with its schedule
 *    from the beginning. A retry of the whole transaction leaves alone what
 *    only waits for its time; of a message in doubt it asks now.
 *
 * Sagas of engines
 * ----------------
 *  - One that was begun with .engine is run by a service itself, as Apache Seata's
 *    clients do (tc/core/sagas/engine.h). It is durable when BEGIN is answered. RQ_OUTCOME
 *    says how it ended; RQ_COMMIT is refused.
 *  - After timeout_ms, or if its engine got stuck, its application is told to take
 *    it up: COMMAND_ROLLBACK, to undo it, or COMMAND_COMMIT, to go on, both of mode
 *    SAGA without a branch (0), .application_data the status. Each may be answered
 *    with each outcome: COMMITTED, ROLLBACKED or PHASE_ONE_FAILED end it,
 *    COMMIT_RETRYABLE and ROLLBACK_RETRYABLE say which way it is to be tried again.
 *  - RQ_ROLLBACK has it undone. A steps' branch (mode SAGA) is for people: its
 *    reports may have any status, and it gets no command. Branches of mode AT are
 *    given up at its end; others are refused.
 *  - Operators may stop it, and give it up, as soon as others were told to end it.
 *
 * What operators do
 * -----------------
 * STOP, RESUME, GIVE_UP, DELETE and RELEASE want an .actor and a .reason (but
 * for a dry run), and are forced. Whatever they do, the decision stays what it
 * is. The same again, when it is done, is OK.
 *  - STOP, of all (.branch 0) or of one branch: no command is sent any more and
 *    no pause ends, over a restart, too, until RESUME. What is under way goes
 *    on: its answer counts, and a "done" is done. Locks stay. Of what is not
 *    decided: E_STATE, but for a saga, which makes no new call, also on its way
 *    forward. All of it: .status is STOP_COMMIT or STOP_ROLLBACK, and who waits
 *    for phase two is answered so; one branch: its status is STOP_RETRY. RETRY
 *    and SAGA_MOVE of what is stopped: E_STATE; RESOLVE is kept for RESUME.
 *  - RESUME: on from where it was; what hung hangs. Of one branch where all is
 *    stopped: E_STATE.
 *  - GIVE_UP, of all or of one branch: of what is hung, stopped or has failed
 *    and is tried again. What is open counts as done though nobody confirmed
 *    it; its locks are free. When nothing is open any more the transaction ends
 *    as it was decided, marked END_GIVEN_UP in the archive, the tombstone and
 *    every later answer. A saga ends as it is: Committed from the way there if
 *    it is hung there, else Rollbacked. What was tried for the first time only,
 *    and a saga on its way forward: E_STATE.
 *  - DELETE: of what is hung or stopped, all of it: rows and locks are gone.
 *    The tombstone has the decision, marked END_DELETED.
 *  - RELEASE of .lock_keys[0] (as in lock_view.key), of one branch or of all
 *    that have it (.branch 0): if the transaction or the branch is hung or
 *    stopped. The branch goes on without it. None has it: E_NOTFOUND.
 *  - Of what has finished: RESUME and RELEASE are OK, GIVE_UP and DELETE if
 *    that was the end, else E_STATE.
 *
 * Reports
 * -------
 *  - PHASE_ONE_FAILED and RDONLY finish a branch. They are forced (and answered
 *    when durable) but for AT, whose phase two finds nothing to do and says so.
 *    New application data is always forced; PHASE_ONE_DONE alone has no row.
 *  - REGISTERED only replaces the application data. It is accepted after the
 *    decision too, for later attempts, until the branch is finished (E_STATE).
 *  - A transaction with an XA branch that reported PHASE_ONE_FAILED cannot be
 *    committed: COMMIT is answered E_STATE and rolls it back.
 */

#include "base/command.h"
#include "base/hash.h"
#include "base/status.h"
#include "tc/core/parts/names.h"

enum request_type {
	RQ_BEGIN,
	RQ_REGISTER, /* a branch, with its lock keys */
	RQ_REPORT,   /* end of a branch's phase one */
	RQ_COMMIT,
	RQ_ROLLBACK,
	/* With .mode MODE_XA: for the prepared .branch on .resource. If the outcome is
	 * unknown, that is listed for .timeout_ms (core_orphaned()). */
	RQ_STATUS,
	/* Are these rows free for this transaction? Without .xid: for anybody, now. */
	RQ_LOCK_CHECK,
	RQ_IDS,          /* a block of numbers for the agent's id generator */
	RQ_RETRY,        /* operator: due now; also takes hung ones up again */
	RQ_RESOLVE,      /* operator: what to do about a dirty branch */
	RQ_SAGA_START,   /* begin a run */
	RQ_SAGA_MOVE,    /* operator: forward, …; anybody: complete, refuse */
	RQ_SAGA_SHOW,    /* its state, data and path as JSON, in .detail */
	RQ_MACHINE_PUT,  /* a version of a state machine */
	RQ_MACHINE_DROP, /* one that no run uses */
	RQ_SUBSCRIBE,    /* a subscriber of a topic */
	RQ_UNSUBSCRIBE,
	RQ_STOP,    /* operator: no more commands … */
	RQ_RESUME,  /* … until it is to go on */
	RQ_GIVE_UP, /* operator: what is open counts as done, unconfirmed */
	RQ_DELETE,  /* operator: forget it as it is */
	RQ_RELEASE, /* operator: one lock key is free */
	RQ_WEBHOOK_TEST, /* not the core's: the host answers it */
	RQ_OUTCOME,      /* what the engine of a saga says of its end */
	RQ_END_HOLD, /* operator: release the hold (hold.h); OK if there is none */
	RQ_CANCEL,  /* a message, before any of its deliveries is due */
	RQ_RESERVE, /* a message's place in the order of its keys */
	RQ_WORK,    /* .client_key, .report, .mode, .resource: decide.h */
	RQ_WAITERS, /* of .resource under capture: base/wire/waiters.h */
	RQ_WAITS,   /* base/wire/wait_report.h, as the next */
	RQ_VICTIM,
	RQ_TABLE_LIST, /* base/wire/listed_tables.h */
	RQ_TYPES,      /* how many */
};

/* How far a caller reaches beyond its own work; see "Owners". */
enum reach {
	REACH_ALL, /* an operator, a back office, or treatyd itself */
	REACH_XID, /* an agent without a key: any work by its xid, its own by business key */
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

#define QUEUE_RESOURCE "queue"

/* Makes a LOCK_CHECK a request to be admitted to hot rows (queue.h). Its first lock key is
 * the row that the last attempt has met, and its last one, which is shared, is the holder's. */
struct queue_request {
	uint32_t attempts; /* that have met a row; 0: an ordinary check */
	uint32_t
		waiting_max; /* beyond so many requests, the last in a queue gets E_CONFLICT */
	uint64_t holder; /* 0: of another coordinator */
};

struct request {
	enum request_type type;
	uint64_t peer;    /* who asks; 0: the coordinator's own HTTP door */
	uint64_t id;      /* comes back in the reply; the peer's own number */
	struct bytes xid; /* text; all but BEGIN and IDS */
	/* REPORT, RESOLVE; RETRY, STOP, RESUME, GIVE_UP, RELEASE (0: all) */
	uint64_t branch;

	struct bytes name; /* BEGIN */
	/* BEGIN. REGISTER: whose branch it is, if not the peer's own (or if
	 * there is no peer). */
	struct bytes application;
	uint64_t timeout_ms; /* BEGIN; 0: the default */
	bool ordered;        /* BEGIN: phase two in order, one by one */
	/* BEGIN: the business key that people see and search for. Unlike
	 * .business_key, it need not be unique and makes nothing idempotent. */
	struct bytes label;
	/* BEGIN, SAGA_START: W3C trace context. One that is not as it should
	 * be is none. */
	struct bytes traceparent;
	enum gtx_kind kind; /* BEGIN: PLAIN or MESSAGE */
	/* BEGIN of a message: who says whether the local transaction of a
	 * producer that is silent was committed; a target, as .resource.
	 * Asked when .timeout_ms is over. Empty: it is rolled back then. */
	struct bytes check;

	/* BEGIN of a saga that an engine in a service runs: the resource that
	 * the processes of its application have that can take it up. */
	struct bytes engine;
	/* OUTCOME: COMMITTED or ROLLBACKED: it ended so. COMMIT_RETRYING or
	 * ROLLBACK_RETRYING: it got stuck, and is to go on, or back. */
	enum gtx_status outcome;

	enum branch_mode mode; /* REGISTER */
	/* REGISTER, LOCK_CHECK. What begins with http:// or https:// is the
	 * origin of an HTTP participant (base/url.h): its commands are for the
	 * door that calls URLs (url_peer). */
	struct bytes resource;
	/* REGISTER, BEGIN (for .check), SAGA_START, SUBSCRIBE: what the caller
	 * of URLs must know (tc/door/participant.h: JSON with URLs, headers).
	 * The core keeps it and hands it out. */
	struct bytes participant;
	bool gives_no_receipt; /* of the same: its URLs send none */
	/* REGISTER, BEGIN: how long a command may take; 0: the default. */
	uint64_t call_timeout_ms;
	/* REGISTER of mode MSG: deliver so long after the commit. */
	uint64_t deliver_after_ms;
	/* REGISTER of mode MSG: deliveries to one target with the same key leave
	 * one after another; see "Messages". Empty: at once. */
	struct bytes key;
	/* REGISTER of mode MSG: when to try again; after the last one it is
	 * given up. NULL: as the configuration says. */
	const uint64_t *schedule_ms;
	size_t n_schedule;
	/* REGISTER of mode MSG: .resource names a topic; one branch for each
	 * of its subscribers. E_NOTFOUND if it has none. */
	bool topic;
	bool remaining;                /* CANCEL: see "Messages" */
	struct bytes application_data; /* REGISTER; REPORT: replaces, if any */
	struct bytes sql;              /* REGISTER: wire/sql_summary.h */
	struct bytes marks;            /* REGISTER: base/wire/marks.h */
	/* REGISTER: the asker's own number for this branch. The same number on
	 * the same xid again is the same branch: the answer is repeated. */
	uint64_t client_key;
	const struct bytes *lock_keys; /* REGISTER, LOCK_CHECK; RELEASE: one */
	size_t n_lock_keys;
	size_t n_shared_keys; /* so many at their end are wanted shared */
	/* LOCK_CHECK: an xid whose locks are no obstacle. Any other text names nobody. */
	struct bytes outside_of;
	struct queue_request queue;
	/* The core's own notes about a request that it handles again; see scan.h. */
	struct {
		uint64_t
			horizon; /* LOCK_CHECK: the serial of the next branch's marks */
		uint64_t since_us;
		size_t awaited; /* the place of the scan whose holder it waits for */
		bool has_waited;
		bool was_paused; /* REGISTER */
	} scan;
	uint64_t wait_ms; /* for locks; COMMIT, ROLLBACK: for phase two */
	/* COMMIT, ROLLBACK: .wait_ms ends early once no branch is on its first attempt,
	 * because each open one has failed, has no peer, or waits for such a one. */
	bool skip_retries;
	/* WORK: the sender will not repeat it after a restart of the coordinator. */
	bool sent_once;
	/* WORK: it is one execution of a call, and .resource names its route. */
	bool needs_receipt;
	struct bytes receipts; /* COMMIT: the keys of such work, each a u64 */
	bool sees_waits;       /* WAITS: the agent can see and end them */

	/* REPORT: PHASE_ONE_DONE, …_FAILED, RDONLY, or REGISTERED */
	enum branch_status report;
	uint64_t count; /* IDS; RESERVE: its sequence number, from 1 */
	enum resolution resolution; /* RESOLVE */
	struct bytes text;   /* RESOLVE: values; ROLLBACK, RETRY, CANCEL: why */
	struct bytes reason; /* RESOLVE, SAGA_MOVE, and with .actor: why */

	/* SAGA_START: .name is the machine and .version its version (empty:
	 * the newest), or .text is a document of its own (name empty).
	 * .business_key with the machine's name is given once: a repeated
	 * start answers with the first run (.existed), one with another definition
	 * or input with E_CONFLICT. .input is a JSON object
	 * or empty, .timeout_ms the run's deadline (0: the machine's), .wait_ms
	 * waits for the end. MACHINE_PUT: .text; the answer has .name, .version
	 * and, if the very same is there already, .existed. MACHINE_DROP: .name,
	 * .version.
	 * BEGIN of a message: .business_key with its name is given once, too: a
	 * repeated begin answers with the first message (.existed, and where it
	 * is), until that was rolled back. */
	struct bytes version;
	struct bytes business_key;
	/* BEGIN, SAGA_START: libtreaty made that key up, for its own retries. */
	bool generated_key;
	/* SAGA_START: given once by an .application, whatever the machine. BEGIN
	 * of a plain transaction has the same in .business_key. */
	struct bytes request_key;
	/* The token's label or the user's name; empty: the peer's application. It
	 * owns what the request begins ("Owners").
	 * SAGA_SHOW with a .business_key, and a machine's .name or none, in place
	 * of the xid answers with the xid of that run, if it is within .reach.
	 * SAGA_MOVE: an answer whose xid was found by the key alone has that
	 * .business_key. */
	struct bytes caller;
	enum reach reach;
	/* Of what has a key of its own: a digest of what is asked for. Another one
	 * with the same key is refused: E_CONFLICT. 0: not told. */
	uint64_t content;
	/* SAGA_START: of the run of another application nothing is told, also
	 * if it has this .business_key: E_DENIED. */
	bool own_only;
	struct bytes input;
	enum saga_move move; /* SAGA_MOVE */
	/* SAGA_MOVE: SKIP only this one, or TASK_ALL; .input is its result then,
	 * or empty. FORWARD: with an .input, which this one gets in place of its
	 * own. COMPLETE, REFUSE: this one,
	 * or TASK_ALL and .name, the step (saga_event.step); .input is its
	 * result (JSON, or empty for null), .text the name of the error. */
	uint32_t task;
	/*
	 * Who asks, if it is a person or a program that operates: "user alice",
	 * "token deploy". COMMIT, ROLLBACK, RETRY, RESOLVE and SAGA_MOVE want a
	 * .reason then (E_INVALID without), are not waited for (.wait_ms), and
	 * are written to the audit log before they are answered, refused ones,
	 * too. So are MACHINE_PUT, …_DROP, SUBSCRIBE and UNSUBSCRIBE. STOP,
	 * RESUME, GIVE_UP, DELETE and RELEASE are nothing else (E_INVALID
	 * without).
	 */
	struct bytes actor;
	/* Without .actor: the person who sent a service's COMMIT, ROLLBACK, CANCEL or REPORT.
	 * The request keeps its meaning and needs no reason, but is audited. */
	struct bytes person;
	/* The same five and five: the gtx_view.revision that the operator saw; 0: any.
	 * If it is another one now: E_CONFLICT, with the present one. */
	uint64_t revision;
	/* All of these: change nothing, and write no audit; what would be answered
	 * is, with .change, and .status as it is. Others: E_INVALID. */
	bool dry_run;
	/* With .actor: one of many in a bulk action. It gets no audit entry, and is answered
	 * in this step, before its rows are durable. The caller stores a forced row behind
	 * them, and reports nothing until that is durable. */
	bool in_bulk;
	bool replay; /* RETRY: of a dead letter, and audited as such */
	/* SUBSCRIBE, UNSUBSCRIBE: .name is the topic; .resource the target. The
	 * same subscriber again replaces its target. UNSUBSCRIBE of one that is
	 * not there: E_NOTFOUND. */
	struct bytes subscriber;
};

/* It names its transaction by a key; see "A deferred begin". */
static inline bool request_is_deferred(const struct request *rq)
{
	return (rq->type == RQ_REGISTER || rq->type == RQ_ROLLBACK) &&
	       rq->xid.len == 0 && rq->business_key.len > 0;
}

/* Its key is not a caller's, and so is kept in memory only. */
static inline bool request_key_is_generated(const struct request *rq)
{
	return request_is_deferred(rq) ||
	       (rq->generated_key &&
		(rq->type == RQ_BEGIN || rq->type == RQ_SAGA_START));
}

/* There may be one more transaction afterwards. */
static inline bool request_begins(const struct request *rq)
{
	return rq->type == RQ_BEGIN || rq->type == RQ_SAGA_START ||
	       (rq->type == RQ_REGISTER && request_is_deferred(rq));
}

/*
 * .err says:
 *   OK
 *   E_NOTFOUND    no such transaction or branch (it may have committed; a
 *                 finished one that is still recorded answers OK or E_STATE
 *                 with its true status)
 *   E_UNKNOWN     no record, and the store may not have heard of it
 *                 (parts/ids.h). Nothing may be presumed
 *   E_STATE       not in .status: e.g. commit of one that rolled back
 *   E_CONFLICT    locks: the holder is in .holder, .key, .holder_age_ms;
 *                 an operator's: the transaction has changed, see .revision
 *   E_DEADLOCK    locks: waiting would close a cycle; holder as above
 *   E_TIMEOUT     locks: waited as long as asked; holder as above
 *   E_LIMIT       a limit of the configuration; .text names it. See .is_fixed_limit
 *   E_DENIED      the work, or the key, is another owner's ("Owners")
 *   E_INVALID     .text says what is wrong with the request
 *   E_CLOSED      ask again: the store failed or did not answer a lookup, or the
 *                 coordinator is stopping or on hold
 */
struct reply {
	uint64_t peer;
	uint64_t id;
	enum request_type type;
	int err;
	enum gtx_status status; /* where the transaction is now */
	struct bytes xid;
	uint64_t branch;   /* REGISTER; of a topic: the first one */
	uint64_t first_id; /* IDS: first_id … first_id + count - 1 are yours */
	uint64_t
		count; /* also REGISTER of a topic, and STATUS: how many branches */
	struct bytes holder; /* xid */
	struct bytes key;    /* a lock key */
	uint64_t holder_age_ms;
	bool holder_hung; /* it waits for an operator */
	bool has_sibling; /* REGISTER: see branch_has_sibling() */
	/* LOCK_CHECK of shared keys only: no rollback has released one of them since the
	 * transaction began; and 1 + for how long none has, at least. */
	bool undo_precedes_begin;
	uint64_t undo_age_us;
	/* A sentence for people; empty if OK, but for STATUS of one that is
	 * not END_CONFIRMED. */
	struct bytes text;
	enum end_mark mark; /* of one that has finished */
	/* SAGA_SHOW, and of a saga's end: a JSON object with status (a word of
	 * tc/saga), machine, version, business_key, data, error, message, path
	 * (see saga_path), calls (those under way), and its definition if that
	 * is its own. */
	struct bytes detail;
	struct bytes name, version; /* MACHINE_PUT */
	bool existed; /* BEGIN, SAGA_START, MACHINE_PUT, SUBSCRIBE */
	/* With E_UNKNOWN: an ordinary crash would explain the missing record. */
	bool maybe_crash;
	/* With E_LIMIT: no repeat can pass it. Otherwise other work uses up the capacity. */
	bool is_fixed_limit;
	/* Of a request with .actor, .revision or .dry_run. What was done, or
	 * would be: {"before": {"status", "revision"}, "after": {"status"},
	 * "changes": [sentences]}; and where the transaction is when this
	 * leaves (0: it is not there any more). */
	struct bytes change;
	uint64_t revision;
};

#endif
