#ifndef TC_CORE_CORE_H
#define TC_CORE_CORE_H

/*
 * The coordinator, without the world.
 *
 * core_step() is told one thing that happened and answers with what must be
 * done about it. It reads no clock, does no I/O, starts no thread and draws no
 * random number: the same events give the same effects, on any machine.
 *
 * Rules
 * -----
 *  - A promise (a reply, a phase-two command) leaves only in the step that
 *    hears EV_STORED for the row it rests on. So the caller may do effects
 *    late and in batches, and a crash between steps loses nothing promised.
 *  - Rows of one step are applied all or none, steps in their order. Rows that
 *    are not `forced` may be applied later, with the next forced ones, or
 *    without waiting for the disk: losing them only means doing work again.
 *  - A failed store is final: after EV_STORE_FAILED every request is refused
 *    with E_CLOSED and nothing else is emitted. Stop, start, load.
 *  - Everything in an event is borrowed for the call. Effects and what they
 *    point at belong to the core until the next core_step().
 *  - One thread. Queries (core_list, core_show, …) may be asked between steps.
 *
 * Phase two
 * ---------
 *  - Each branch has its own due time. A transaction begun with `ordered` runs
 *    one branch at a time. Otherwise a commit runs all of them concurrently.
 *  - A rollback runs newest first, whatever the resources are. All older branches
 *    wait for a branch of mode AT, or of a Seata client, also while it fails or hangs.
 *    Only a Seata client's branch waits for other TCC and saga branches. AT branches
 *    whose lock keys prove them independent run concurrently (parts/footprint.h).
 *    XA branches are outside this order.
 *  - A command goes to the instance that registered the branch, else to any
 *    peer of the same application that has the resource, else (AT) to any peer
 *    that has the resource.
 *  - A peer that let a command time out gets one at a time until it answers,
 *    and what waited for it may go to others.
 *  - Retries back off from retry_ms_first to retry_ms_max with jitter; after
 *    attempts_max (0: never) the branch and its transaction are hung. A command
 *    whose peer went away is due again at once and counts as no failure.
 *  - "In progress" is no failure: it is asked again after a pause, for ever.
 *  - A SAGA or SAGA_ANNOTATION branch has nothing to do on commit, a MSG branch
 *    nothing on rollback: they are finished without a command.
 *  - Branches of mode SAGA and MSG, and back-checks, are for any application
 *    that has the resource.
 *  - A branch's "done" counts whichever attempt it answers, a failure only if
 *    it answers the attempt under way. An answer is heard from the peer that
 *    was sent the command, and from those who might be sent another one (same
 *    application, or where that is nobody's business, who has the resource);
 *    anybody else's, or one with another xid, is passed over.
 *
 * What may be asked, with the rules of locks, sagas, messages and operators, is
 * in core_request.h; what can be seen between steps in core_view.h.
 */

#include "base/base.h"
#include "base/command.h"
#include "base/status.h"
#include "base/trace_context.h"
#include "tc/core/core_request.h"
#include "tc/core/parts/names.h"

struct core;

struct core_config {
	struct bytes coordinator; /* "host:port" in front of every xid */
	uint64_t seed;            /* hash seed and jitter; secret, random */
	/* Of a store that has none yet: the first number that it gives; 0: 1.
	 * Drawn at random, so that a coordinator that lost its store does not
	 * give the numbers of its former life again, and knows those. */
	uint64_t first_id;

	size_t gtx_max; /* unfinished transactions */
	size_t branches_per_gtx_max;
	size_t locks_max;        /* lock keys held in all */
	uint64_t lock_bytes_max; /* of the keys of all branches and waiters */
	size_t lock_keys_per_branch_max;
	size_t waiters_max; /* lock requests waiting in all */
	/* Outcomes remembered, and as many with a key; oldest go first */
	size_t tombstones_max;
	/* The host answers core_recalls(), and callers' keys become key rows. */
	bool recall;
	size_t peers_max;
	size_t text_max; /* name, resource, error …, bytes */
	size_t application_data_max;
	uint64_t application_data_total_max; /* of all branches and sagas */
	size_t saga_data_max;  /* of a run, per machine, as JSON, bytes */
	size_t saga_tasks_max; /* states entered in one run */
	size_t saga_part_min;  /* of a run's state in a row of its own, bytes */
	size_t machines_max;   /* versions of all machines that were put */
	size_t participant_max; /* what the caller of URLs is told, bytes */
	size_t in_flight_per_peer_max;
	size_t schedule_max;    /* times in the schedule of a delivery */
	size_t subscribers_max; /* of all topics */
	/* Transactions in the backlog of one target; 0: only its share limits it. */
	size_t target_backlog_max;
	/* Words: targets whose dead letters hold back no others with their key;
	 * "msg:redis://cache/…", an origin, or the beginning of one and '*'.
	 * Borrowed: it must outlive the core. */
	const char *skip_dead_letters;

	uint64_t timeout_ms_default; /* of a transaction */
	uint64_t timeout_ms_max;
	uint64_t lock_wait_ms_max;
	uint64_t reply_wait_ms_max; /* how long commit may wait for phase two */
	uint64_t command_timeout_ms; /* then a command counts as lost */
	/* A decision that is not carried out after so long is late, and people
	 * are told (core_view.h). Nothing else follows from it. */
	uint64_t late_after_ms;
	uint64_t retry_ms_first;
	uint64_t retry_ms_max;
	/* Failures of one branch, or of one compensation or forward step of a
	 * saga; 0: unlimited */
	uint32_t attempts_max;
	/* Retries of a saga's call of which it is not known whether it is done,
	 * where the definition says nothing; then it is undone. 0: no end */
	uint32_t saga_attempts;
	bool saga_early_answers_hang; /* no: saga_limits.ignores_early */
	uint64_t saga_ask_again_ms;   /* after a call that is in progress */
	uint64_t delay_ms_max; /* of a delivery, and between its attempts */
	uint64_t tombstone_keep_ms;
	uint64_t id_block; /* numbers reserved by one stored row */
};

/* Sensible values for everything but .coordinator and .seed. */
void core_config_default(struct core_config *config);

/* ---- rows: what the store keeps ---- */

enum row_table {
	ROW_META,      /* id: which setting; body: its value */
	ROW_GTX,       /* id: number of the transaction */
	ROW_BRANCH,    /* id: branch id; gtx: its transaction */
	ROW_TOMBSTONE, /* id: number of a finished transaction */
	/* gtx: number of its transaction; id: the same for a run, or its own for
	 * a part of a run's state */
	ROW_SAGA,
	ROW_MACHINE, /* id: its own; name: machine; a version of it */
	ROW_TOPIC,   /* id: its own; name: topic; one subscriber of it */
	/* Not the core's: it passes over them when they are loaded, and never
	 * writes one (tc/auth/book.h; door_port.keep). */
	ROW_USER,    /* id: its own; name: of the user */
	ROW_TOKEN,   /* id: its own; name: the label */
	ROW_APP_KEY, /* id: its own; name: the application */
	ROW_TABLES,  /* how many */
};

/* .status and .name only make the store readable for an operator; the core
 * reads nothing but .id, .gtx and .body (versioned) back. */
struct row {
	enum row_table table;
	uint64_t id;
	uint64_t gtx;
	int status;
	struct bytes name; /* transaction name, or resource of a branch */
	struct bytes body;
};

/*
 * A key row: a caller's key whose tombstone was evicted. .id is the transaction, .gtx a hash
 * of the key, and .body a tombstone record with that one key. The store keeps it in a table
 * of its own, and never loads it. In a batch it is a put of the tombstone, with a name, and
 * the tombstone's FX_DELETE follows in the same step; so version 0.2.0 can replay the batch.
 */
static inline struct row row_of_key(uint64_t number, uint64_t hash,
				    struct bytes body)
{
	return (struct row){ .table = ROW_TOMBSTONE,
			     .id = number,
			     .gtx = hash,
			     .name = BYTES("key"),
			     .body = body };
}

static inline bool row_is_key(const struct row *row)
{
	return row->table == ROW_TOMBSTONE &&
	       bytes_equal(row->name, BYTES("key"));
}

/* The id of the ROW_META that exists while the store is on hold (tc/core/hold.h). */
#define META_HOLD (UINT64_C(1) << 62)

struct buf;

/* That row for a backup taken at this time. It borrows `body`; check buf_error(body). */
struct row core_hold_row(struct buf *body, uint64_t backup_wall_ms);

/* ---- commands: phase two, and what else participants are told ---- */

/* Peers that are not connected to us but called: one for each origin, made by
 * the core when something is registered there, gone with the last of it. They
 * don't count in peers_max; EV_PEER_UP and EV_PEER_GONE are never of them. */
#define PEER_URL (UINT64_C(1) << 63)

static inline bool peer_is_url(uint64_t peer)
{
	return (peer & PEER_URL) != 0;
}

struct command {
	uint64_t peer; /* peer_is_url(): .resource is the origin */
	uint64_t id;   /* of this attempt; comes back in branch_done */
	enum command_type type;
	struct bytes xid;
	uint64_t branch; /* 0: a saga of an engine, all of it */
	enum branch_mode mode;
	struct bytes resource;
	struct bytes application_data;
	uint32_t attempt; /* 1, 2, … */
	enum resolution resolution;
	struct bytes values; /* RESOLVE_VALUES */
	enum intervention intervention;
	struct bytes report;      /* INTERVENTION_RETRY */
	struct bytes participant; /* as registered */
	bool needs_receipt;       /* a URL's 2xx alone proves nothing */
	struct bytes key;         /* of a delivery; empty: none */
	uint64_t timeout_ms;      /* then its answer is not waited for */

	/* CALL: .resource is the service or its origin, .service what the
	 * definition says (a URL for an origin), .application_data the input.
	 * .branch is the task; of a compensation, the task that it undoes. So
	 * (xid, branch, compensation) is the idempotency key. */
	struct bytes service;
	struct bytes method;
	struct bytes
		http; /* how it is called if that is a URL; JSON or empty */
	bool compensation;
	/* As it was begun with; the host makes a span below it of each
	 * attempt. */
	struct trace trace;
};

#define RETRY_AFTER_MS_MAX (UINT64_C(3600) * 1000)

struct branch_done {
	uint64_t peer;
	uint64_t command; /* struct command .id; late answers are known by it */
	enum command_type type; /* of the command */
	struct bytes xid;
	uint64_t branch;
	/* Under way, ask again: no failure. .status is …RETRYABLE. */
	bool in_progress;
	/* COMMITTED, ROLLBACKED: done. …RETRYABLE, …NOTA: later again.
	 * …UNRETRYABLE: hung. Anything else counts as retryable.
	 * CALL: COMMITTED: done, with the output in .detail;
	 * COMMIT_UNRETRYABLE: refused; anything else: not known. */
	enum branch_status status;
	/* It only counts as done, for the reason in .error, and ends as unconfirmed. */
	bool presumed;
	/* Nothing of the command ever left: no connection, no such name. Only
	 * with what may be tried again. */
	bool unsent;
	/* CALL: it reported success, in a response longer than call_answer_max. */
	bool output_cut;
	/* CALL: it responded with 500, which comes from its handler and not from a gateway. */
	bool work_failed;
	/* CALL: if it serves a saga as code, this call has not started the step's action. */
	bool not_started;
	/* CALL: it is in progress because an earlier call holds the branch's barrier. */
	bool barrier_held;
	/* The participant's Retry-After: the next attempt, if there is one, waits at
	 * least this long. At most RETRY_AFTER_MS_MAX; 0: it named no time. */
	uint64_t retry_after_ms;
	struct bytes error;      /* for people */
	struct bytes error_name; /* CALL: what Catch and Retry look at */
	struct bytes detail; /* JSON: the difference of a dirty row; output */
};

/* ---- peers ---- */

struct peer_up {
	uint64_t peer; /* never 0, never used twice by the door */
	struct bytes application;
	struct bytes instance; /* one process; survives reconnects */
	struct bytes address;  /* for people */
	/* Can run phase two of these. What begins with http:// or https:// is
	 * passed over: origins are called, they are nobody's to offer. */
	const struct bytes *resources;
	size_t n_resources;
	size_t n_read_only; /* so many at their end are on read-only servers */
	struct bytes databases; /* their names in order, each ended by a tab */
	bool stands_in; /* for the XA programs of those databases; see peers.h */
	bool has_problem; /* it has reported one, such as a lost database */
};

/* ---- events ---- */

enum event_type {
	EV_LOADED,    /* a row read back at start; any order */
	EV_READY,     /* every row was given; begin work */
	EV_PEER_UP,   /* also when its resources changed: all of them again */
	EV_PEER_GONE, /* its commands count as lost */
	EV_REQUEST,
	EV_BRANCH_DONE,
	EV_STORED,       /* every row up to .seq is durable */
	EV_STORE_FAILED, /* final */
	EV_TIME,         /* core_deadline() has come */
	EV_TOLD,         /* somebody was told that a transaction hangs */
	/* Another coordinator goes on with the store: it shall have what is only
	 * in memory, too. Nothing but EV_STORED comes after it. */
	EV_HAND_OVER,
	EV_RECALLED, /* the store's answer to one of core_recalls() */
	EV_TYPES,    /* how many */
};

/*
 * What a start brings, so that no number is given twice, and none is taken for
 * rolled back of which the store has only not heard (parts/ids.h).
 */
struct core_start {
	/* When an operator asked for a hold; 0: never. It is ignored if the store
	 * has recorded a release at that time or later. */
	uint64_t hold_wall_ms;
	/* Random: numbers begin anew so far above the old ones; 0: they go on. */
	uint64_t leap;
	bool has_keys; /* the store has key rows */
};

/* The store's key table. */
struct key_table_state {
	uint64_t count;
	uint64_t max;       /* keys_max; 0: no limit */
	uint64_t oldest_ms; /* when the first key's transaction ended */
};

/* Reports the table's state, between steps. While it is full, new keys are refused. */
void core_note_key_table(struct core *c, struct key_table_state table);
struct key_table_state core_key_table(const struct core *c);

/* A question to the store, about what is not in memory (recall.h). */
struct recall {
	uint64_t id;
	uint64_t gtx;     /* its archive record; 0: none */
	uint64_t keys[2]; /* the key rows with this .gtx; 0: none */
};

struct recalled {
	uint64_t id; /* the question's */
	int err;     /* not OK: the store cannot answer */
	/* FX_ARCHIVE (only .gtx, .status, .mark and .summary count) and FX_PUT of key rows.
	 * All that match and were durable when the question was taken; others are ignored. */
	const struct effect *found;
	size_t n_found;
};

/* Since when it hangs: if that is another time now, it was not told of. */
struct hung_told {
	uint64_t gtx;
	uint64_t hung_wall_ms;
};

struct event {
	enum event_type type;
	uint64_t now_ms; /* monotonic, never goes back; the core's only clock */
	/* Since 1970; for people. What it decides is how much of a message's
	 * delay was over at a restart, and where the clock of sagas goes on. */
	uint64_t wall_ms;
	/* The clock of .now_ms, read after the event arrived, whereas .now_ms may be the
	 * start of the loop iteration. 0: as .now_ms. */
	uint64_t arrived_us;
	union {
		struct row row;           /* LOADED */
		struct core_start start;  /* READY */
		struct peer_up up;        /* PEER_UP */
		uint64_t peer;            /* PEER_GONE */
		struct request request;   /* REQUEST */
		struct branch_done done;  /* BRANCH_DONE */
		uint64_t seq;             /* STORED */
		struct hung_told told;    /* TOLD */
		struct recalled recalled; /* RECALLED */
	};
};

/* ---- effects ---- */

enum effect_type {
	FX_PUT,    /* insert or replace .row */
	FX_DELETE, /* delete .row (.table and .id) if it is there */
	FX_REPLY,
	FX_COMMAND, /* may be lost; ends in EV_BRANCH_DONE or a time-out */
	FX_HISTORY, /* a line for .history.gtx; lazy, bounded, for people */
	FX_ARCHIVE, /* a finished transaction for the console; lazy */
	FX_AUDIT,   /* what an operator did; counts as a row, forced */
};

struct history {
	uint64_t gtx;
	uint64_t wall_ms;
	enum history_kind kind;
	uint64_t branch;  /* 0: none */
	uint32_t task;    /* of a saga: its number in the path + 1; 0: none */
	uint32_t attempt; /* from 1; 0: none */
	/* Words are made of it when somebody reads it (parts/sentence.h). What a
	 * store gives back has them in .text, and is SAYS_TEXT. */
	enum sentence says;
	uint32_t code; /* a branch's mode or status */
	uint32_t number;
	struct bytes text; /* a resource's name, a reason; or all of it */
};

struct audit {
	uint64_t id; /* the store's; in an effect 0 */
	uint64_t wall_ms;
	struct bytes actor;
	struct bytes action; /* one word: "retry", "login", … */
	struct bytes xid;    /* or empty */
	uint64_t branch;     /* 0: none */
	struct bytes reason;
	struct bytes detail; /* JSON: reply .change, or what fits the action */
	int err;             /* what it was answered */
};

struct archive {
	uint64_t gtx;
	enum gtx_status status;
	struct bytes name;
	struct bytes application;
	uint64_t began_wall_ms;
	uint64_t ended_wall_ms;
	uint32_t n_branches;
	enum gtx_kind kind;
	/* JSON, or empty: {"machine", "version", "business_key", "branches"},
	 * each if there is any. Of the branches that it had at its end up to a
	 * hundred: [{"id", "mode", "status", "resource", "application",
	 * "attempts"}], with "topic" and "subscriber" if it had one. In the
	 * effect it is short: parts/summary.h makes this of it. */
	struct bytes summary;
	struct bytes detail; /* of a saga: JSON, as RQ_SAGA_SHOW; may be long */
	enum end_mark mark;
	/* Not END_CONFIRMED: a JSON list of what was never confirmed:
	 * [{"branch", "mode", "resource", "status", "error", "why"}], of a
	 * saga [{"saga", "error", "why"}]; .why: "given up by user alice: …".
	 * Else empty. */
	struct bytes unconfirmed;
	/* In the effect only: the store does not keep it. */
	struct trace trace;
};

struct effect {
	enum effect_type type;
	bool forced; /* PUT, AUDIT: a promise waits for it */
	union {
		struct row row;
		struct reply reply;
		struct command command;
		struct history history;
		struct archive archive;
		struct audit audit;
	};
};

struct effects {
	const struct effect *items;
	size_t n;
	/* The number of this step's rows for EV_STORED; 0 if it has none.
	 * Numbers go up by one from 1. */
	uint64_t seq;
	bool forced; /* one of its rows is */
	/* Backlogs whose backlog_view.alert is at least this have news; 0: none. */
	uint64_t backlog_alert;
};

/*
 * A core that knows nothing yet: give it EV_LOADED for each stored row, then
 * EV_READY. The configuration is copied; `mem` must outlive the core.
 * OK, E_NOMEM, or E_INVALID: a value of the configuration makes no sense.
 */
MUST_CHECK int core_new(struct core **out, const struct mem *mem,
			const struct core_config *config);
void core_free(struct core *c);

/*
 * OK         *out says what to do
 * E_NOMEM    nothing changed: try the event again, or refuse it
 * E_LIMIT    EV_PEER_UP only: peers_max; the peer stays unknown and gets no
 *            commands
 * E_CORRUPT  EV_LOADED: the row is damaged; EV_READY: the rows contradict each
 *            other (a branch without its transaction, a lock held twice); the
 *            start must stop
 * E_VERSION  EV_LOADED only: written by a newer version; the start must stop
 *
 * Work that only follows from an event (a timer, a lock that came free, a reply
 * whose row became durable) and finds no memory is not lost: it is tried again
 * with the next event, and core_deadline() asks for one soon.
 */
MUST_CHECK int core_step(struct core *c, const struct event *event,
			 struct effects *out);

/* When EV_TIME is next wanted, on the clock of now_ms; UINT64_MAX: never. */
uint64_t core_deadline(const struct core *c);

/* The oldest questions that requests are waiting for, at most `max`; returns how many. Each
 * is listed until EV_RECALLED answers it, or its request is refused after three seconds. */
size_t core_recalls(const struct core *c, struct recall *out, size_t max);

/* Take limits and times from a new configuration; what exists already stays
 * even above a lowered limit. .coordinator, .seed, .first_id and .recall are ignored. */
MUST_CHECK int core_reconfigure(struct core *c,
				const struct core_config *config);

/* Walk everything and REQUIRE its invariants. For tests and the simulator. */
void core_check(const struct core *c);

#endif
