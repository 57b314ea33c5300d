#ifndef TC_CORE_MODEL_H
#define TC_CORE_MODEL_H

/*
 * What the coordinator is made of: transactions, branches, who waits for what.
 * Private to tc/core.
 *
 * Where to look
 * -------------
 *   begins, registers     dispatch.h, register.h, branch_ask.h, topic_ask.h
 *   waits for a hot row   queue.h
 *   is decided            decide.h: also where a commit gives up row locks
 *   is carried out        phase_two.h; job.h: who is told, and when again
 *   ends                  ending.h
 *   is answered           answer.h; recall.h: when only the store still knows it
 *   is operated on        operation.h: revisions, audit; operate.h: each action
 *   is waited for         register.h; database_waits.h: under capture
 *   is in doubt           hold.h: after a restore
 *   differs by kind       kind.h; message.h, and sagas/ for both kinds of saga
 *   is stored, comes back rows.h, load.h, request_key.h
 *
 * How a step is built
 * -------------------
 *  - A step is one event and then what follows from it, all in *units*. A unit
 *    first stages: it takes all memory it needs and adds its effects. Only when
 *    that worked it changes the state, and that cannot fail.
 *  - The event itself is the first unit; if it finds no memory, core_step()
 *    says E_NOMEM and nothing has happened.
 *  - What follows (a timer that ran out, a lock that came free, a reply whose
 *    row became durable) stands on an intrusive list or heap already, so a unit
 *    that finds no memory stays there and is tried again shortly.
 *  - Memory that effects or views point at is buried, and freed at the start of
 *    the next step.
 */

#include "base/map.h"
#include "tc/core/core.h"
#include "tc/core/core_view.h"
#include "tc/core/job.h"
#include "tc/core/kind.h"
#include "tc/core/parts/await.h"
#include "tc/core/parts/backlog.h"
#include "tc/core/parts/branch.h"
#include "tc/core/parts/fx.h"
#include "tc/core/parts/gtx.h"
#include "tc/core/parts/ids.h"
#include "tc/core/parts/key_lines.h"
#include "tc/core/parts/lock_wait.h"
#include "tc/core/parts/orphaned.h"
#include "tc/core/parts/peers.h"
#include "tc/core/parts/record.h"
#include "tc/core/parts/roll.h"
#include "tc/core/parts/saga_key.h"
#include "tc/core/parts/split_times.h"
#include "tc/core/parts/tombs.h"
#include "tc/core/parts/topics.h"

/* ROW_META */
#define META_IDS   1 /* the end of the reserved numbers */
#define META_FIRST 2 /* the first number; not there: 1 */
#define META_GAPS  3 /* from and to of each gap in them */
/* 4 is taken: version 0.2.0 keeps the inode of its store there. */
#define META_WATERMARK 5  /* parts/ids.h; other rows may have a higher one */
#define META_RELEASED  16 /* when the last hold ended; META_HOLD is in core.h */
/* Key rows that ended before this time may have keys that no caller chose (recall.h). */
#define META_CHOSEN_KEYS 32
/* 33 is taken: stores of version 0.10.0 may have a time there. */

/* What a reply says; its texts are made when it leaves. */
struct answer {
	uint64_t peer;
	uint64_t id;
	enum request_type type;
	int err;
	uint64_t gtx; /* 0: none */
	enum gtx_status status;
	uint64_t branch;
	uint64_t first_id;
	uint64_t count;
	uint64_t holder; /* transaction; 0: none */
	uint64_t holder_age_ms;
	uint64_t undo_age_us;
	bool holder_hung, has_sibling, undo_precedes_begin;
	struct bytes key; /* borrowed; only in answers that leave at once */
	/* An ask owns copies of all these. */
	const char *what; /* is wrong, or which limit */
	struct bytes detail, name, version, change;
	enum end_mark mark;
	bool existed, maybe_crash;
	bool is_full;      /* with E_LIMIT: other work uses up the capacity */
	bool operated;     /* with the revision of when it leaves */
	bool skip_retries; /* as in the request */
	bool awaits_xa;    /* of phase two, it waits only for XA branches */
};

/* An answer that has to wait. */
struct ask {
	struct promise promise;
	struct list of_gtx; /* on gtx.asks, core.answers or core.dead_asks */
	struct timer timer;
	uint64_t until_ms; /* 0: does not wait for phase two */
	struct answer answer;
	char *what; /* owned; .answer.what */
};

/* A job that asks a participant for the outcome of an undecided transaction: the
 * check-back of a message, or the command that has an engine end its saga. */
struct inquiry {
	struct job job;
	struct gtx *gtx;
	struct bytes participant; /* owned */
	struct bytes error;       /* owned; what the last attempt brought */
	enum gtx_status way;      /* where an engine is sent; else GTX_BEGIN */
	bool undoing;             /* a command to undo it has no answer yet */
};

/* The place that a message took in the lines of its keys before its decision
 * (RQ_RESERVE). All zero: it took none. */
struct reservation {
	uint64_t number; /* the sender's sequence number */
	uint64_t turn;   /* from core.turns */
	uint64_t
		last_branch; /* deliveries that were added later have no part */
	uint64_t seq;        /* of its row */
};

/* There are many of these and of branches, so each is one piece of memory with
 * its texts behind it. A dead one is on a list of core's by its promise. */
struct gtx {
	struct lock_party party; /* .number is the transaction's */
	enum gtx_status status;
	enum gtx_kind kind;
	struct bytes name;         /* behind it */
	struct bytes application;  /* behind it */
	struct bytes owner;        /* behind it; core_request.h */
	struct bytes label;        /* behind it; request.label */
	const struct trace *trace; /* behind it; or it names none */
	uint64_t timeout_ms;
	/* On the core's clock, and before it started if that is a younger one:
	 * only the time since then is a number of its own, .now_ms - this. */
	uint64_t began_ms;
	uint64_t decided_ms;
	uint64_t began_wall_ms;
	bool ordered;
	bool stored;           /* has a row */
	bool started;          /* the decision is durable: phase two runs */
	bool told;             /* whoever wants to know that it hangs */
	bool has_keys;         /* of deliveries */
	bool in_doubt;         /* hold.h */
	bool generated_key;    /* request_key_is_generated() */
	uint64_t hung_wall_ms; /* since then; 0: it does not, or not known */
	/* 0: not yet. Of an engine's saga: since others have to end it. */
	uint64_t decided_wall_ms;
	const struct kind_hooks *hooks;
	struct inquiry *inquiry; /* NULL: there is no one to ask */
	struct saga_key
		*key; /* it was begun with; NULL: none (request_key.h) */
	struct promise
		decision; /* .seq: on that row rests what is said of it */
	struct timer timer;
	struct list branches; /* by id */
	uint32_t n_branches;  /* registered in all */
	uint32_t n_listed;    /* on .branches */
	/* Of them, what branches_per_gtx_max counts: what is published to a topic
	 * is one, however many subscribe (and none after a restart). */
	uint32_t n_asked_for;
	uint32_t n_open; /* not finished */
	uint32_t n_hung;
	uint32_t n_in_turn; /* open branches that all blocked ones wait for */
	uint32_t n_cancels; /* started and open, of phase_two.c's TURN_SHARED */
	uint32_t
		n_committing_xa; /* open XA branches that deliveries wait for */
	/* With deliveries that have a key: it was decided as the turn-th such
	 * one. 0 until then. */
	uint64_t turn;
	struct reservation reservation;
	struct backlog_owner backlog;
	uint32_t n_delayed;  /* deliveries that are .delayed */
	bool rest_cancelled; /* a cancel has dropped some of its deliveries … */
	uint64_t cancel_seq; /* … in this step; 0: before the load */
	/* Its own deadline, while .timer is set earlier by message_refused(). */
	uint64_t deadline_ms;
	struct bytes work; /* owned; decide.h */
	uint64_t
		commit_by_ms; /* a commit waits for .work until then; 0: none */
	/* For the archive; owned, and lost in a restart: the last error that a later attempt
	 * overcame, and the reason given for the rollback. */
	struct bytes past_error, rollback_reason;
	struct lock_denial *denial; /* owned; NULL until its first conflict */
	struct read_keys read_keys;
	struct queue_locks *queue; /* owned; NULL unless queue.h concerns it */
	struct list asks;
	struct saga_run *saga; /* KIND_SAGA; opaque outside sagas/ */
	/* By an operator: by whom and why; owned. Empty: it is not. .status
	 * is what it would be, gtx_shown() what people see. */
	struct bytes stopped;
};

/* What is particular to a branch of mode MSG; one piece of memory. */
struct delivery {
	uint64_t after_ms;
	bool dispatched;       /* its row says that the delay is over */
	bool delayed;          /* counted in core.delayed; see target.h */
	bool cancelled;        /* dropped by a cancel of the remaining ones */
	struct bytes schedule; /* record_schedule() */
	struct bytes topic;
	struct bytes subscriber;
	struct bytes key;      /* those with the same one go in order */
	uint64_t turn;         /* in that order; 0: its transaction's */
	struct key_place line; /* if it has a key */
	struct backlog_entry backlog;
	struct map_node
		by_saga; /* on core.saga_deliveries, unless .hash is 0 */
	struct branch *branch;
};

/* What only a branch has that gave some: what went wrong, and what operators did
 * about it. All of it is owned. */
struct trouble {
	struct bytes error;
	struct bytes detail;
	struct bytes values; /* for .resolution */
	enum intervention intervention;
	/* By an operator: by whom and why. Empty: it is not. What was given up
	 * has the status as which it counts; branch_shown() is what people see. */
	struct bytes stopped;
	struct bytes given_up;
	struct bytes *released; /* lock keys; one piece of memory */
	size_t n_released;
};

struct branch {
	struct map_node by_id;
	struct map_node by_key; /* if .keyed */
	struct list of_gtx;
	struct gtx *gtx;
	uint64_t id;
	uint64_t seq; /* of its row */
	enum branch_mode mode;
	enum branch_status status;
	enum resolution resolution;
	bool resolution_unused; /* no command carried it yet */
	bool overtakes; /* its last undo left before a newer cancel was done */
	bool stored;    /* has a row */
	bool keyed;     /* is on core.client_keys */
	uint64_t client_key;
	struct job job;                /* its phase two; .instance is behind */
	struct bytes application_data; /* owned */
	struct bytes participant;      /* behind it */
	struct bytes sql;              /* behind it */
	struct delivery *delivery;     /* NULL: not of mode MSG */
	struct lock_set *locks;        /* NULL: none, or given up */
	struct trouble *trouble;       /* or NULL; read by branch_trouble() */
	/* Keys that only its database still locks (database_waits.h), or NULL. */
	struct lock_set *unreleased;
	uint32_t n_unreleased; /* its part of core.n_unreleased */
};

/* A lock request that waits, or waited and must be told that it failed. */
struct waiter {
	struct lock_wait wait;
	struct request *rq; /* owned */
	struct lock_set *set;
	struct gtx *gtx;
	struct timer timer;
	uint64_t since_ms;
	/* deadlock.h: a transaction in its way, and the report at which it first was. */
	uint64_t blocker, blocked_since;
	struct list of_core; /* on detector.waiters */
	struct list of_peer;
	struct list refused; /* on core.refused */
	struct answer answer;
	struct bytes key; /* of the conflict; borrowed from the set */
};

/* A commit request that waits for open work. Its timer handles it again. */
struct held_commit {
	struct list node;
	struct timer timer;
	uint64_t gtx;
	struct request *rq; /* owned */
};

#define SCAN_GATES_MAX 16

/* See scan.h. */
struct scan_gate {
	struct bytes scan; /* its key; owned */
	uint64_t until_ms, overtaken_ms;
	uint64_t owner, owner_name; /* a transaction's number, and a hash */
};

/* A registration that waits at a gate. Its timer looks whether the gate has opened. */
struct paused_branch {
	struct list node;
	struct timer timer;
	uint64_t gtx, until_ms;
	const struct scan_gate *gate;
	struct request *rq; /* owned */
};

/* A request that waits for numbers. */
struct parked {
	struct list node;
	struct request *rq; /* owned */
};

/* Requests that wait for a lookup in the store (recall.h). */
struct recalls {
	struct list waiting;
	size_t n, size;
	uint64_t last_id;
	bool store_has_keys;
	struct key_table_state table; /* as the host last reported it */
	uint64_t chosen_since_ms;     /* META_CHOSEN_KEYS; 0: no such row */
	/* Of the request that is being handled */
	struct recall question;
	const struct recalled *answer; /* NULL: not asked yet */
	struct tomb tomb;              /* made of the answer */
	struct saga_key key;
};

/* What the rows say of numbers; 0: no such row. */
struct loaded {
	uint64_t first;
	uint64_t end;
	uint64_t watermark;    /* the highest in any row */
	uint64_t first_branch; /* the lowest number of one */
	uint64_t last_branch;  /* and the highest */
	size_t at;             /* the last one's transaction on the roll */
	bool has_keys;         /* one of them: gtx.has_keys */
	uint64_t gaps[2 * IDS_GAPS_MAX]; /* from, to, from, … */
	size_t n_gaps;                   /* numbers in it */
};

/* See hold.h, and struct hold_view. */
struct hold {
	bool on;
	uint64_t since_wall_ms, backup_wall_ms, released_wall_ms;
	uint64_t asked_wall_ms; /* the latest core_start.hold_wall_ms */
};

/* See deadlock.h. */
struct detector {
	struct list reports; /* of struct wait_report */
	struct list waiters; /* of struct waiter */
	uint64_t n_reports;  /* that have arrived */
	struct given_verdict *verdicts;
	size_t n_verdicts;
	struct buf reply; /* the verdicts of this unit */
	uint64_t rests_until_ms;
	bool sees_all;
	uint64_t sees_all_until_ms;
};

struct core {
	const struct mem *mem;
	const struct wiring *wiring;
	struct core_config config; /* .coordinator is owned */
	bool ready;
	bool failed; /* the store did */
	uint64_t now_ms;
	uint64_t wall_ms;
	uint64_t retry_ms; /* 0, or when to look at what found no memory */
	uint64_t jitter;
	uint64_t command; /* last one given */
	uint64_t life;    /* in the upper bits of a call's number */

	struct operation *operation;      /* under way in this unit, or NULL */
	const struct operation *personal; /* see operate_as_service() */

	uint64_t seq;        /* of the last step that had rows */
	uint64_t stored;     /* durable up to here */
	uint64_t commit_seq; /* of the last commit that gave up locks */
	struct fx fx;

	struct roll roll;           /* of struct gtx */
	struct map branches;        /* by id */
	struct map client_keys;     /* see branch_of_key() */
	struct map saga_deliveries; /* by saga_payload_subject() */
	struct undo_times undo_times;
	struct split_times split_times;
	struct mark_summary mark_summary;
	struct scan_gate gates[SCAN_GATES_MAX];
	struct list paused;
	size_t n_paused;
	struct lock_table locks;
	struct peers peers;
	struct tombs tombs;
	struct saga_keys keys; /* request keys and business keys */
	struct recalls recalls;
	struct topics topics;
	struct key_lines lines; /* of deliveries */
	uint64_t turns;         /* given to transactions and deliveries */
	struct backlogs backlogs;
	struct backlog_size delayed; /* see target.h */
	uint64_t backlog_alerts;     /* handed out so far */
	struct orphaned orphaned;
	struct ids ids;
	struct hold hold;
	struct detector detector;
	struct loaded loaded;
	uint64_t meta_watermark; /* in its own row; 0: there is none */
	struct promise ids_promise;
	struct heap timers;
	size_t n_timers; /* objects that have one */
	size_t n_waiters;
	size_t n_queued; /* waiters of queue.h, until they are answered */
	size_t n_databases, n_database_waiters, n_unreleased;
	size_t n_held_commits;
	size_t n_dead_letters;
	uint64_t data_len;     /* of all branches and runs of sagas, bytes */
	size_t n_jobs[PLACES]; /* but for PLACE_NONE */

	struct list silent;   /* branches without anything to do: job.at */
	struct list promises; /* first come, first kept */
	struct list answers;  /* asks whose time has come */
	struct list refused;  /* waiters to be told */
	struct list parked;
	struct list held_commits;
	struct list databases;   /* of struct database_waits */
	struct list table_lists; /* listed/table_lists.h */
	size_t n_table_lists;
	struct list orphans;     /* loading: branches, by .of_gtx */
	struct saga_core *sagas; /* opaque outside sagas/ */

	struct list dead_gtxs;
	struct list dead_branches;
	struct list dead_asks;

	struct core_stats stats;
};

/* ---- what they have in common ---- */

MUST_CHECK int model_dup(struct bytes *out, const struct mem *mem,
			 struct bytes b);
void model_free_bytes(const struct mem *mem, struct bytes b);
/* Cut at a limit, between UTF-8 characters. */
struct bytes model_cut(struct bytes b, size_t limit);

/* Room for one more timer; then count it. */
MUST_CHECK int timer_reserve(struct core *c);
void timer_set(struct core *c, struct timer *t, uint64_t due_ms);
void timer_stop(struct core *c, struct timer *t);
void promise_add(struct core *c, struct promise *p, enum promise_kind kind,
		 uint64_t seq);

void held_commits_wake(struct core *c, const struct gtx *g);
void held_commit_free(struct core *c, struct held_commit *h);

struct gtx *gtx_find(const struct core *c, uint64_t number);
/* NULL also if the xid is malformed or another coordinator's. */
struct gtx *gtx_of_xid(const struct core *c, struct bytes xid);
/* Since it began, restarts included. */
uint64_t gtx_age_ms(const struct gtx *g, uint64_t now_ms);
/* Where it would be if nobody had stopped it; of an engine's saga: which way it is
 * sent. */
enum gtx_status gtx_way(const struct gtx *g);
/* Where people see it: a stopped one has a status of its own. */
enum gtx_status gtx_shown(const struct gtx *g);
/* A saga that is paused or in doubt has no timer and makes no call. */
static inline bool gtx_is_frozen(const struct gtx *g)
{
	return g->stopped.len > 0 || g->in_doubt;
}
struct gtx_facts gtx_facts(const struct gtx *g);
/* As what one in this status is shown while it is stopped. */
enum gtx_status gtx_as_stopped(enum gtx_status status);
/* A new or a loaded one, not on the roll yet. OK, E_NOMEM or E_CORRUPT. */
MUST_CHECK int gtx_new(struct gtx **out, struct core *c, uint64_t number,
		       const struct gtx_record *r);
/* The one that a request names; another one than the specification's is none. */
struct trace gtx_trace(const struct request *rq);
void gtx_free(struct core *c, struct gtx *g);
/* Another status, with what goes with hanging. */
void gtx_becomes(const struct core *c, struct gtx *g, enum gtx_status next);
/* Appends g's deliveries to the lines of their keys, except delayed ones. A
 * delivery that has a place keeps it. */
void gtx_join_lines(struct core *c, struct gtx *g);

/* Gives g an inquiry, which gtx_free() frees. A check-back may go to any
 * application, an engine's command only to g's. OK or E_NOMEM. */
MUST_CHECK int inquiry_new(struct core *c, struct gtx *g, enum job_kind kind,
			   struct bytes resource);
struct inquiry *inquiry_of(const struct job *j);
/* For job_hooks.gtx. */
uint64_t inquiry_gtx(const struct job *j);
/* Is the outcome being asked for? */
bool inquiry_is_open(const struct gtx *g);
/* The open inquiry of this kind that `done` may answer, or NULL. */
struct inquiry *inquiry_answered(const struct core *c, enum job_kind kind,
				 const struct branch_done *done);
/* Stops asking; g need not have one. */
void inquiry_stop(struct core *c, struct gtx *g);

struct branch_spec {
	uint64_t id;
	enum branch_mode mode;
	uint64_t client_key;
	struct bytes resource, application, instance, application_data, sql;
	struct bytes participant;
	uint64_t call_timeout_ms;
	bool needs_receipt;
	struct delivery delivery; /* mode MSG */
};

/* The branch at a node of gtx.branches. */
static inline struct branch *branch_at(const struct list *node)
{
	return CONTAINER_OF((struct list *)(uintptr_t)node, struct branch,
			    of_gtx);
}

struct branch *branch_find(const struct core *c, uint64_t id);
/* The first one that this key made; NULL: none, or the key is 0. */
struct branch *branch_of_key(const struct core *c, const struct gtx *g,
			     uint64_t client_key);
/* On no list yet. */
MUST_CHECK int branch_new(struct branch **out, struct core *c,
			  const struct branch_spec *spec);
void branch_free(struct core *c, struct branch *b);
/* What there is of it; never NULL. */
const struct trouble *branch_trouble(const struct branch *b);
/* Make room for some, before b->trouble is written to. OK or E_NOMEM. */
MUST_CHECK int branch_trouble_reserve(const struct core *c, struct branch *b);
/* Copies of keys[0..n), one piece of memory; NULL if there are none. OK or
 * E_NOMEM. */
MUST_CHECK int branch_released(struct bytes **out, const struct mem *mem,
			       const struct bytes *keys, size_t n);
enum branch_status branch_shown(const struct branch *b);
/* Whether its resource is one of those that Seata's clients serve. */
bool branch_is_seata(const struct branch *b);
/* .is is false unless it is an XA branch whose end the database has not confirmed. */
struct prepared_view prepared_of(const struct core *c, const struct branch *b);
/* It is known to have been prepared, and no agent is connected that could end it. */
bool prepared_is_abandoned(const struct core *c, const struct branch *b);
/* It, or the whole transaction, and it is not finished. */
bool branch_is_stopped(const struct branch *b);
/* How long a delivery still has to wait for its time. */
uint64_t delivery_rest_ms(const struct core *c, const struct branch *b);
void branch_join(struct core *c, struct branch *b, struct gtx *g);
/* Another status, with what is counted by it. It has joined. */
void branch_becomes(struct core *c, struct branch *b, enum branch_status next);

/* A copy that owns what it points at, freed by mem_free(). NULL: no memory. */
struct request *request_dup(const struct mem *mem, const struct request *rq,
			    bool with_keys);

/* The size of such a copy with its keys, in bytes. */
size_t request_size(const struct request *rq);

/* Take a finished transaction out of everything; freed at the next step. */
void gtx_bury(struct core *c, struct gtx *g);
/* The same, but it stays on the roll: for core_free(). */
void gtx_retire(struct core *c, struct gtx *g);

/* Takes over an owned error text that no longer applies, as gtx.past_error. */
void gtx_keep_error(struct core *c, struct gtx *g, struct bytes error);

#endif
