#ifndef TC_CORE_CORE_VIEW_H
#define TC_CORE_CORE_VIEW_H

/*
 * What can be seen of a coordinator between two steps. Nothing here changes it;
 * results are borrowed until the next step.
 */

#include "base/command.h"
#include "base/status.h"
#include "base/trace_context.h"
#include "tc/core/parts/gtx_filter.h"
#include "tc/core/parts/names.h"
#include "tc/core/parts/prepared.h"

struct core;

/* What happens next by itself. */
enum next_event {
	NEXT_NONE,
	NEXT_ATTEMPT,  /* what failed is tried again */
	NEXT_ROLLBACK, /* its time-out: it rolls back unless it is decided */
	NEXT_CHECK,    /* who knows is asked whether a message was committed */
	NEXT_DELIVERY, /* a delay is over */
	NEXT_ANSWER,   /* what has not answered by then counts as silent */
	NEXT_WAKE,     /* a saga's sleep ends */
};

enum skippable { SKIPPABLE_NOTHING, SKIPPABLE_STEP, SKIPPABLE_COMPENSATION };
enum cancellable { CANCELLABLE_NOTHING, CANCELLABLE_ALL, CANCELLABLE_REST };

struct gtx_view {
	uint64_t number;
	enum gtx_status status;
	struct bytes name;
	struct bytes application;
	struct bytes owner; /* core_request.h; may be empty */
	uint64_t began_wall_ms;
	uint64_t age_ms;
	uint64_t decided_ms; /* for so long; 0: it is not */
	uint64_t timeout_ms;
	size_t n_branches;
	size_t n_locks;
	uint64_t next_due_ms; /* from now; UINT64_MAX: nothing is due */
	enum next_event next;
	struct bytes last_error;
	struct bytes rollback_reason; /* or empty */
	enum gtx_kind kind;
	struct bytes machine, version; /* of a saga */
	struct bytes
		business_key; /* its label, or else a saga's or a message's own key */
	struct bytes check; /* of a message */
	bool by_engine;     /* a saga that a service runs itself */
	const char *why; /* why it is not finished yet, for people; or NULL */
	struct trace trace;
	/* For how long its decision has been waiting to be carried out, if that
	 * is longer than late_after_ms; 0: it is not late, or hangs. */
	uint64_t late_ms;
	/* Since when it hangs; 0: it does not, or that is not known. */
	uint64_t hung_wall_ms;
	bool told; /* EV_TOLD was heard since then */
	/* Of its status and those of its branches; of a saga, of where it is:
	 * another state, another number, never 0. Attempts don't count. */
	uint64_t revision;
	bool in_doubt; /* it waits for an operator, or for the end of the hold */
	bool stopped;  /* by an operator, all of it; .why says by whom */
	size_t n_stopped; /* else: branches of it that are stopped */
	/* Branches that were given up, while others are still open. */
	size_t n_given_up;
	size_t n_skipped; /* a saga's steps that an operator has skipped */
	enum skippable can_skip;     /* of a saga that hangs or is late */
	enum cancellable can_cancel; /* of a scheduled message */
	/* Steps of a saga that wait for an answer from outside; if there are
	 * any, the one whose time is over first. */
	size_t n_awaited;
	uint32_t awaited_task;
	struct bytes awaited_step;
	uint64_t awaited_until_wall_ms;
};

struct branch_view {
	uint64_t id;
	enum branch_mode mode;
	enum branch_status status;
	struct bytes resource;
	struct bytes application;
	struct bytes instance;
	struct bytes application_data;
	struct bytes sql; /* wire/sql_summary.h; may be empty */
	uint32_t attempts;
	uint64_t next_due_ms; /* from now; UINT64_MAX: nothing is due */
	bool in_flight;       /* a command waits for its answer */
	struct bytes last_error;
	struct bytes detail;        /* JSON, of a dirty row; empty if none */
	enum resolution resolution; /* that waits for its agent, with .values */
	struct bytes values;
	const struct bytes *lock_keys;
	size_t n_lock_keys;
	struct bytes participant;
	struct bytes topic, subscriber; /* of a message's delivery, or empty */
	struct bytes key;               /* likewise */
	uint32_t failures; /* that count; the schedule's, if it has one */
	size_t n_schedule; /* after so many it is given up; 0: no schedule */
	uint64_t deliver_after_ms;
	const char *why; /* why it is not finished yet, for people; or NULL */
	uint64_t waits_for; /* the transaction that .why speaks of, or 0 */
	/* By an operator, it or the whole transaction; .status is STOP_RETRY
	 * (which without this means that retrying was given up). */
	bool stopped;
	/* It counts as done, and nobody confirmed it. .status is UNKNOWN; .why
	 * says which operator did that, or why it was presumed. */
	bool given_up;
	/* Lock keys that an operator released; not among .lock_keys. */
	const struct bytes *released;
	size_t n_released;
	bool no_agent; /* it is open, and no agent is connected that could end it */
	struct prepared_view prepared;
};

/* Unfinished transactions by number, oldest first. Returns how many it gave;
 * the callback ends the walk by returning false. Some milliseconds for 100 000
 * of them that do not fit. */
size_t core_list(const struct core *c, const struct gtx_filter *filter,
		 uint64_t now_ms, bool (*each)(void *ctx, struct gtx_view),
		 void *ctx);

/* How many there are, wherever the cursor is; at most filter->limit. */
size_t core_count(const struct core *c, const struct gtx_filter *filter,
		  uint64_t now_ms);

/* E_NOTFOUND: not among the unfinished ones (see core_outcome). */
MUST_CHECK int core_show(const struct core *c, uint64_t number, uint64_t now_ms,
			 struct gtx_view *view,
			 void (*branch)(void *ctx, struct branch_view),
			 void *ctx);

/* Whether this store would have heard if that transaction had committed. If not, the
 * number is of another life of this coordinator, and nothing may be presumed. */
bool core_gave(const struct core *c, uint64_t number);
/* Whether the number lies between the store's first id and its latest one, gaps included. */
bool core_is_id(const struct core *c, uint64_t number);

/* After EV_READY: the first number that this life gives, and how many below it
 * are of another one since the last start. */
void core_numbers(const struct core *c, uint64_t *first, uint64_t *skipped);

struct orphaned_view {
	uint64_t gtx, branch;
	struct bytes
		captured; /* the xid of captured rows; then the numbers mean nothing */
	const char *reason; /* ORPHAN_… of base/wire/orphan.h, or NULL */
	struct bytes resource;
	uint64_t since_wall_ms; /* of the first report since this start */
};

/* Prepared XA branches and captured rows that need an operator, as agents report them
 * (parts/orphaned.h), oldest first. `each` may be NULL. Returns how many there are. */
size_t core_orphaned(const struct core *c, uint64_t now_ms,
		     void (*each)(void *ctx, struct orphaned_view), void *ctx);

struct saga_search {
	struct bytes business_key;
	struct bytes machine;         /* empty: any */
	bool own_only;                /* only the runs of … */
	struct bytes owner;           /* … this token, user or application */
	const struct request *answer; /* that is to be given; or NULL */
};

/* The runs with a business key, in no order: unfinished ones, and finished ones
 * whose tombstone is in memory. */
void core_sagas_by_key(const struct core *c, const struct saga_search *search,
		       void (*each)(void *ctx, uint64_t number, bool finished),
		       void *ctx);
/* The finished one for which alone .answer can be meant, else the unfinished one,
 * else the newest. E_NOTFOUND; E_CONFLICT: several are unfinished. *why (a constant) says so. */
MUST_CHECK int core_saga_by_key(const struct core *c,
				const struct saga_search *search,
				uint64_t *number, const char **why);

/* The owner_hash() of a completed transaction whose tombstone is in memory; else 0. */
uint64_t core_tombstone_owner(const struct core *c, uint64_t number);
/* Whose transaction it is (`branch` 0), or whose branch; one that is for any
 * application is of who began the transaction. Borrowed. E_NOTFOUND: not among
 * the unfinished ones, or no branch of it. */
MUST_CHECK int core_owner(const struct core *c, struct bytes xid,
			  uint64_t branch, struct bytes *application);
/* The "host:port/name" that an agent last gave for the resource; may be empty. */
struct bytes core_database(const struct core *c, struct bytes resource);
/* On which resource the branch is; likewise. */
MUST_CHECK int core_resource(const struct core *c, struct bytes xid,
			     uint64_t branch, struct bytes *resource);

/* The outcome that a tombstone remembers. E_NOTFOUND if there is none. */
MUST_CHECK int core_outcome(const struct core *c, uint64_t number,
			    enum gtx_status *status);
/* How it ended; END_CONFIRMED also if there is no tombstone. */
enum end_mark core_end_mark(const struct core *c, uint64_t number);

/* The hold after a restore (tc/core/hold.h). Times are since 1970; 0: none. */
struct hold_view {
	bool on;
	uint64_t since_wall_ms;
	uint64_t backup_wall_ms;   /* 0: an operator asked for the hold */
	uint64_t released_wall_ms; /* of the last hold */
	size_t in_doubt;
	/* The same transactions, by what a release does to them */
	size_t timing_out, checked_back, sagas, paused;
};

/* During a hold it walks every unfinished transaction. */
struct hold_view core_hold(const struct core *c);

struct lock_view {
	struct bytes resource;
	struct bytes key;       /* a lock key, base/lock_key.h */
	uint64_t gtx, branch;   /* who has it */
	enum gtx_status status; /* of the transaction */
	uint64_t age_ms;        /* the same */
	size_t n_waiters;       /* in its queue, looks too */
	bool shared;            /* others may have it, too */
	bool captured;          /* the lock is in the database */
};

struct lock_filter {
	struct bytes resource; /* empty: any */
	bool waited_for;       /* only those with a queue */
	/* Only branches behind this one, in the order of transactions and then
	 * of branches: the paging cursor. */
	uint64_t after_gtx, after_branch;
	/* No branch is begun after so many keys; the last one is given whole,
	 * so it may be more. */
	size_t limit;
};

/* Row locks, those of the oldest transaction first. A key that two branches of
 * a transaction named comes twice. Returns how many it gave; the callback ends
 * the walk by returning false. */
size_t core_locks(const struct core *c, const struct lock_filter *filter,
		  uint64_t now_ms, bool (*each)(void *ctx, struct lock_view),
		  void *ctx);

struct wait_view {
	uint64_t waiter, holder; /* transactions */
	/* The holder has it; else it wants it, too, and came first. */
	bool held;
	bool takes;            /* the waiter; else it only looks (LOCK_CHECK) */
	struct bytes resource; /* the waiter's */
	struct bytes key;
	bool shared; /* the waiter wants it shared; else alone */
	/* How many transactions have the key; .holder is one of them if .held.
	 * More than one: they share it. */
	size_t n_holders;
	uint64_t waited_ms;
	uint64_t left_ms; /* then it is refused */
};

/* Who waits for whom, over which key: the edges of the wait-for graph, oldest
 * waiters first. For each key one holder and the nearest one before in the
 * queue; most others are reached through that one. */
void core_waits(const struct core *c, uint64_t now_ms,
		bool (*each)(void *ctx, struct wait_view), void *ctx);

/* A session that waits in a database under capture, by an agent's latest report. */
struct database_wait_view {
	struct bytes resource;
	struct bytes holder_xid;
	uint64_t holder; /* 0: it is an orphan, or has ended */
	uint64_t pid;
	struct bytes user, application, table;
	struct bytes key;   /* of the holder's row; empty if unknown */
	bool global;        /* the session is in a global transaction */
	uint64_t waited_ms; /* since its first report */
};

void core_database_waits(const struct core *c, uint64_t now_ms,
			 bool (*each)(void *ctx,
				      const struct database_wait_view *),
			 void *ctx);

/* A transaction's session that waits for a database's own lock; see deadlock.h. */
struct blocked_view {
	struct bytes resource, table;
	uint64_t waiter, holder;   /* transactions; a holder of 0 is unknown */
	uint64_t session, blocker; /* the server's ids */
	bool holder_is_idle;
	uint64_t waited_ms; /* since its statement began */
};

void core_blocked(const struct core *c, uint64_t now_ms,
		  bool (*each)(void *ctx, const struct blocked_view *),
		  void *ctx);

/* The oldest `treaty at drain` of a database. One of 0.6 names no session. */
struct drain_view {
	struct bytes resource;
	struct bytes role, process;
	uint64_t pid;
	uint64_t age_ms;
};

void core_drains(const struct core *c, uint64_t now_ms,
		 void (*each)(void *ctx, const struct drain_view *), void *ctx);

struct unwatched_view {
	struct bytes resource;
	bool no_agent; /* else its agents send no report */
};

/* The databases in which captured rows are locked, and whose waiters are unknown. Returns how
 * many it has put into out[0..max). Walks every unfinished transaction. */
size_t core_unwatched(const struct core *c, struct unwatched_view *out,
		      size_t max);

struct prepared_holder_view {
	uint64_t gtx, branch;
	struct bytes name, resource, application;
	bool no_agent;
};

/* The prepared XA branches that have no agent, or whose transaction is older than
 * late_after_ms, oldest first. Only their database knows who waits for them. The callback ends
 * the walk by returning false. */
void core_prepared_holders(const struct core *c, uint64_t now_ms,
			   bool (*each)(void *ctx,
					const struct prepared_holder_view *),
			   void *ctx);

struct peer_view {
	uint64_t peer;
	bool url; /* an origin that is called; its only resource is its name */
	struct bytes application, instance; /* of an origin empty */
	size_t n_resources;
	size_t n_in_flight; /* commands that wait for its answer */
	size_t n_queued;    /* that wait for a place at just this one */
	bool suspect; /* let a command time out and has not answered since */
	/* Since 1970; 0: never, as far as is known (not over a restart). */
	uint64_t done_wall_ms;   /* it last did, or refused, what it was told */
	uint64_t failed_wall_ms; /* it last could not, or did not answer */
	uint64_t failing_wall_ms; /* only failures since; 0: it is well */
	struct bytes last_error;  /* of the last failure */
	uint64_t gone_wall_ms;    /* when it disconnected; 0: it has not */
};

/* Agents that said hello, and origins that are called; in no order. */
void core_peers(const struct core *c, bool (*each)(void *ctx, struct peer_view),
		void *ctx);
/* Agents that have disconnected lately and not come back, newest first. */
void core_gone_peers(const struct core *c, uint64_t wall_ms,
		     bool (*each)(void *ctx, struct peer_view), void *ctx);
/* What one of either kind can run phase two of. E_NOTFOUND. */
MUST_CHECK int core_peer_resources(const struct core *c, uint64_t peer,
				   bool (*each)(void *ctx, struct bytes name),
				   void *ctx);
/* Whether a connected agent reports that resource's server as read-only. */
bool core_peer_is_read_only(const struct core *c, uint64_t peer,
			    struct bytes resource);

/* What transactions wait for, now that they are decided. */
struct resource_view {
	struct bytes name;
	struct bytes database; /* as core_database() */
	size_t n_waiting;
	size_t n_late;           /* of them, those whose wait is longer than
			   * late_after_ms */
	uint64_t late_ms;        /* the longest of these waits */
	uint64_t gtx;            /* whose it is; 0: nobody waits */
	struct bytes last_error; /* that this one had there; or empty */
	/* Somebody is connected, or is called, who takes what waits. */
	bool served;
	/* No agent has it, though a branch is on it or its last agent has gone lately. */
	bool lacks_agent;
	struct bytes application; /* of that agent or branch */
	uint64_t gone_wall_ms;    /* when that agent went; 0: unknown */
};

/* Appends the gtx_filter.resource_ids for the filter's .resource. */
void core_resources_named(const struct core *c, const struct gtx_filter *filter,
			  struct buf *ids);

/* Every resource that somebody offers or needs, in no order; sagas count where
 * they called last. Walks all that is unfinished, as core_census() does. */
void core_resources(const struct core *c, uint64_t now_ms,
		    bool (*each)(void *ctx, struct resource_view), void *ctx);

/* Each pair of resource and application that an unfinished transaction has, in no
 * order and without walking the transactions. `each` must not step the core. */
void core_needs(const struct core *c,
		void (*each)(void *ctx, struct bytes resource,
			     struct bytes application),
		void *ctx);

/* The open deliveries of one target (parts/backlog.h). */
struct backlog_view {
	struct bytes target;
	uint64_t transactions, transactions_limit;
	uint64_t bytes, bytes_limit;
	uint64_t percent; /* of its limit, by the fuller measure */
	/* It reached half of its limit, or refused a delivery, and has not been
	 * below a quarter since. */
	bool high, full;
	uint64_t alert; /* see effects.backlog_alert */
};

/* Every target that has a backlog, in no order. Walks only these. */
void core_backlogs(const struct core *c,
		   void (*each)(void *ctx, const struct backlog_view *),
		   void *ctx);

struct machine_view {
	struct bytes name, version;
	struct bytes document;
	uint64_t added_wall_ms;
	size_t n_runs; /* unfinished */
};

/* Every version of every machine that was put, by name, oldest first. */
void core_machines(const struct core *c,
		   bool (*each)(void *ctx, struct machine_view), void *ctx);

struct topic_view {
	struct bytes topic, subscriber, resource, participant;
	bool needs_receipt;
};

/* Every subscriber of every topic, by topic and subscriber. */
void core_topics(const struct core *c,
		 bool (*each)(void *ctx, struct topic_view), void *ctx);

struct core_stats {
	uint64_t begun, committed, rolled_back, timed_out, hung;
	uint64_t branches, commands, retries;
	uint64_t lock_conflicts, lock_waits, deadlocks;
	uint64_t victims[3]; /* by enum wait_reason, from WAIT_DEADLOCK on */
	uint64_t rows_forced, rows_lazy;
	size_t gtx_now, locks_now, waiters_now, peers_now, tombstones_now;
	size_t origins_now; /* that are called */
	uint64_t messages;  /* begun */
	uint64_t delivered; /* to one consumer each */
	uint64_t checks;    /* asked */
	uint64_t dead_letters;
	uint64_t given_up; /* transactions that ended END_GIVEN_UP … */
	uint64_t deleted;  /* … and END_DELETED */
	size_t dead_letters_now, subscribers_now;
	uint64_t backlog_refusals;
	uint64_t
		delayed_now; /* transactions in the share of delayed messages */
	uint64_t backlog_now; /* transactions in the backlog of any target */
};

struct core_stats core_stats(const struct core *c);

#define CENSUS_AGES  7
#define CENSUS_KINDS (KIND_SAGA + 1)

/* In seconds: a minute, …, a day. */
extern const uint64_t census_ages_s[CENSUS_AGES];

/* What is unfinished now. A saga that waits for an answer from outside is not
 * among the ages. Ages are by the wall clock, so they go on over a
 * restart; 0 if there is none. */
struct core_census {
	size_t gtx[CENSUS_KINDS][GTX_STATUSES];
	size_t older[CENSUS_AGES];      /* than census_ages_s[i], since begin */
	size_t hung_older[CENSUS_AGES]; /* of these, hung ones */
	uint64_t oldest_ms;             /* since begin */
	uint64_t oldest_hung_ms;        /* since begin */
	uint64_t oldest_decided_ms;     /* since the decision; without delays */
	size_t late;             /* decided, and not carried out in time */
	uint64_t oldest_late_ms; /* of them, since the decision likewise */

	/* What participants have to be told (tc/core/job.h), by where it is. */
	size_t blocked;   /* something else must be finished first */
	size_t queued;    /* waits for a place at a peer */
	size_t in_flight; /* sent, not answered */
	size_t due;       /* is tried again later, or has its time to come */
	size_t held;      /* waits for its row to be durable */
	size_t hung;      /* waits for an operator */
	size_t stopped;   /* by an operator */

	size_t agents, agents_suspect;   /* suspect: let a command time out */
	size_t origins, origins_suspect; /* that are called */
	/* Resources for which something waits, that nobody connected has. */
	size_t resources_unserved;
	uint64_t backlog_percent; /* of the fullest target */
};

/* Walks every unfinished transaction, peer and resource: some milliseconds
 * for 100 000 of them. */
void core_census(const struct core *c, uint64_t wall_ms,
		 struct core_census *out);

#endif
