#ifndef RM_AGENT_AGENT_H
#define RM_AGENT_AGENT_H

/*
 * What the agent offers to the modes (AT, TCC, …) on top of <treaty/treaty.h>:
 * branches, lock checks, and handlers for phase two.
 *
 * Rules
 * -----
 *  - Each call sets the text of treaty_last_error() when it fails. A mode that
 *    fails for its own reasons sets it by agent_fail().
 *  - Codes are those of base.h. E_UNKNOWN: the request was sent and not
 *    answered, the coordinator may have done it. E_TIMEOUT and E_CLOSED from
 *    the transport: it never left. Every request may be made again.
 *  - Handlers run on the agent's workers (or within treaty_process()), never
 *    under a lock of the agent. The commands of one branch never run at the
 *    same time in one process. Any order; any number of times.
 *  - Arguments are borrowed for the call.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "base/command.h"
#include "base/lock_key.h"
#include "base/status.h"
#include "base/xid.h"

#include <treaty/treaty.h>

/* ---- errors ---- */

/* Set the thread's error text and return err. The text is cut at 1 KiB. */
int agent_fail(int err, const char *fmt, ...) PRINTF_LIKE(2, 3);
void agent_error_clear(void);

/* ---- the transaction ---- */

/* OK if branches may be registered by the calling thread: not forked, handle
 * open, not decided yet, bound to this thread or to none. Else E_STATE or
 * E_CLOSED with a text. Asks nobody. */
MUST_CHECK int agent_tx_check(struct treaty_tx *tx);
/* A number that never changes for a transaction object and differs between
 * objects of the process: for finding out that "the" transaction of a
 * connection is another one now. */
uint64_t agent_tx_serial(const struct treaty_tx *tx);
/* As treaty_xid(), but a deferred one stays so: TREATY_NOT_BEGUN until its first
 * branch is registered. */
const char *agent_tx_xid(const struct treaty_tx *tx);
/* For who needs the xid before that. Codes as treaty_begin(). */
MUST_CHECK int agent_tx_begin(struct treaty_tx *tx);

/* An object that stands for no transaction in lock checks. It is never bound, and
 * treaty_release() frees it. NULL: out of memory. */
struct treaty_tx *agent_tx_outside(struct treaty *t);
/* From now on, the lock checks of such an object ignore the locks of `xid`; "": of nobody. */
void agent_tx_excuse(struct treaty_tx *tx, const char *xid);

/* A branch of this process was opened that must be ended before the commit:
 * treaty_commit() is refused until then, and for good if it voted no. By the
 * thread that the transaction is bound to. */
void agent_tx_open(struct treaty_tx *tx);
void agent_tx_ended(struct treaty_tx *tx, bool voted_no);
/* A branch has voted no. */
bool agent_tx_doomed(const struct treaty_tx *tx);

/* After E_UNKNOWN from a commit or rollback: the coordinator has answered that
 * it is of another life, so asking again, or waiting, will not help. */
bool agent_tx_other_life(const struct treaty_tx *tx);

/* A prepared XA branch that recovery has found. */
struct agent_prepared {
	const char *xid;
	uint64_t id;
	struct bytes resource;
	/* If its outcome is unknown, the coordinator lists it for so long. */
	uint64_t again_within_ms;
};

/* What has become of its transaction, by its own coordinator's word: as
 * treaty_status(), but E_UNKNOWN also if the coordinator that answers is not the
 * one that the xid names. So E_NOTFOUND means that it has ended, with every branch
 * that it waited for; E_UNKNOWN that nobody knows, and nobody may presume. */
MUST_CHECK int agent_verdict(struct treaty *t,
			     const struct agent_prepared *branch, int *status);
/* How many AT branches the coordinator records for the transaction in a database
 * (tc/core/branch_count.h); 0 if it cannot tell. Codes as treaty_status(). */
MUST_CHECK int agent_count_branches(struct treaty *t, const char *xid,
				    struct bytes resource, uint64_t *out);
/* Has the coordinator list a transaction whose captured rows need an operator, for so long. A
 * failure is ignored, because the report is repeated. */
void agent_report_orphan(struct treaty *t, const char *xid,
			 struct bytes resource, struct bytes reason,
			 uint64_t valid_ms);
struct msg;
/* Sends a report of base/wire/waiters.h, and does not wait. */
void agent_report_waiters(struct treaty *t, const struct msg *report);
struct arena;
/* Sends a request of base/wire/wait_report.h or listed_tables.h, and waits up to a second, after
 * which a verdict would be stale. E_STATE: it was refused.
 * The reply's .detail and .holder are in the arena, and its other texts empty.
 * It leaves treaty_last_error() alone. */
MUST_CHECK int agent_ask_detector(struct treaty *t, const struct msg *request,
				  struct arena *arena, struct msg *reply);
/* Sets the part of the agent's problem that `source` identifies; "" withdraws it. The source
 * NULL is treaty_report_problem(). E_NOMEM, or the handle is closed. */
MUST_CHECK int agent_set_problem(struct treaty *t, const void *source,
				 const char *text);
/* "host:port" of the coordinator that welcomed us last; out has XID_LEN_MAX
 * bytes. False if there was none yet. */
bool agent_coordinator(struct treaty *t, char *out);
/* Differs after each welcome by a coordinator; 0 while none is connected. */
uint64_t agent_welcomes(struct treaty *t);
/* It is a cluster of Apache Seata's servers. */
bool agent_joins_seata(const struct treaty *t);
/* treaty_options.no_wait_reads */
bool agent_no_wait_reads(const struct treaty *t);
/* treaty_options.weak_durability */
bool agent_weak_durability(const struct treaty *t);
/* The options of these names; each may be NULL. They live as long as handlers can run. */
struct agent_lists {
	const char *undo_columns, *version_columns, *data_columns, *safe_tables;
};
struct agent_lists agent_lists(const struct treaty *t);
/* How many rows it lets a branch lock; 0: not known. */
uint64_t agent_lock_keys_max(struct treaty *t);
/* By its word, services on Seata's client write this database, too: lock keys as in
 * base/common_key.h are wanted. */
bool agent_beside_seata(struct treaty *t, struct bytes resource);

/* ---- branches ---- */

/* The id in decimal, as barriers want it. */
void agent_branch_print(char out[24], uint64_t branch_id);

#define AGENT_KEY_MAX 512 /* bytes of a lock key that are kept of a conflict */

/* The name of the transaction in which a caller without one waits for locks. */
#define AGENT_LOCK_PROBE_NAME "look at row locks"

/* Who is in the way, after E_CONFLICT, E_DEADLOCK or E_TIMEOUT. */
struct agent_conflict {
	char holder[XID_LEN_MAX + 1]; /* xid; "": not known; or MSG_SOMEBODY */
	uint8_t key[AGENT_KEY_MAX];   /* lock key, see base/lock_key.h */
	size_t key_len;               /* 0: not known, or longer than that */
	uint8_t shown
		[AGENT_KEY_MAX]; /* the key for people: its label, or itself */
	size_t shown_len;        /* likewise */
	uint64_t holder_age_ms;
	bool holder_hung; /* it waits for an operator */
	/* With OK: the transaction has an earlier, open XA branch on this resource. */
	bool has_sibling;
	/* With OK, after a check of shared keys: see struct reply in tc/core/core_request.h. */
	bool undo_precedes_begin;
	uint64_t undo_age_us;
	/* False for treatyd 0.9.0, which finds each scan free. Its welcome equals that of 0.10.0,
	 * so an agent cannot refuse it. */
	bool knows_scans;
};

struct agent_branch {
	enum branch_mode mode;
	struct bytes resource;
	const struct bytes *lock_keys;
	size_t n_lock_keys;
	/* So many at the end of .lock_keys others may hold at the same time, if
	 * they want them shared, too. */
	size_t n_shared_keys;
	struct bytes marks;       /* base/wire/marks.h; may be empty */
	struct bytes key_labels;  /* base/key_labels.h; may be empty */
	struct bytes application; /* whose it is; empty: this program's own */
	struct bytes application_data;
	struct bytes sql; /* wire/sql_summary.h; may be empty */
	uint64_t wait_ms; /* for locks; 0: refuse at once */
	bool only_locks;  /* it has changed nothing, so no receipt covers it */

	/* What the caller of URLs must know (JSON): agent_target(). */
	struct bytes participant;
	uint64_t call_timeout_ms;    /* of a command; 0: the default */
	uint64_t deliver_after_ms;   /* MSG: so long after the commit */
	struct bytes key;            /* MSG: in order with others of this key */
	const uint64_t *schedule_ms; /* MSG: pauses between attempts; NULL: */
	size_t n_schedule;           /* as the coordinator is configured */
	bool topic; /* MSG: .resource is a topic, one branch a subscriber */
};

/* Who is to be called by URLs. */
struct agent_urls {
	const char *commit; /* NULL: none */
	const char *rollback;
	const char *check;
	const char *headers; /* JSON object of texts; NULL: none */
};

/*
 * Append the resource and the participant document for these URLs, which must
 * have one origin. E_INVALID with a text that names what is wrong (the
 * coordinator may know more: which URLs it is allowed to call, which headers);
 * E_NOMEM.
 */
MUST_CHECK int agent_target(const struct agent_urls *urls, struct buf *resource,
			    struct buf *participant);
/* The document of somebody who is not called by URL: headers alone. Codes as
 * above. */
MUST_CHECK int agent_headers(const char *headers, struct buf *participant);

/*
 * Register a branch, with its locks: all or none. *branch is its id.
 * *conflict (optional) is always written; .holder is "" if nobody is in the
 * way.
 *
 * E_CONFLICT  refused at once: somebody holds a row (and wait_ms is 0, or the
 *             holder is rolling back)
 * E_DEADLOCK  waiting would close a cycle: roll back
 * E_TIMEOUT   .holder[0]: waited that long for the row;
 *             else the coordinator was not reached and nothing was sent
 * E_UNKNOWN   sent, no answer: the branch may exist. Roll back what is local;
 *             the coordinator's rollback of the branch must find nothing
 * E_STATE     the transaction takes no more branches (rolled back, timed out,
 *             committed), or misuse
 * E_NOTFOUND  the coordinator has no record of the transaction; no branch was made
 * E_LIMIT, E_INVALID, E_CLOSED, E_DENIED, E_NOMEM
 */
MUST_CHECK int agent_register(struct treaty_tx *tx,
			      const struct agent_branch *branch,
			      uint64_t *branch_id,
			      struct agent_conflict *conflict);

/*
 * Tell the end of a branch's phase one: BRANCH_PHASE_ONE_DONE, …_FAILED or
 * BRANCH_RDONLY. application_data replaces that of the registration, if it is
 * not empty. Works for a transaction that is decided already, too.
 * E_NOTFOUND, E_STATE, E_TIMEOUT, E_UNKNOWN, E_CLOSED, E_NOMEM
 */
MUST_CHECK int agent_report(struct treaty_tx *tx, uint64_t branch_id,
			    enum branch_status status,
			    struct bytes application_data);

/* The same without waiting for the answer; for telling FAILED, where a lost
 * message costs nothing but time. */
void agent_report_later(struct treaty_tx *tx, uint64_t branch_id,
			enum branch_status status);

/* E_LIMIT with a text if a report could not bring so much. Asks the coordinator
 * only about what was too much when it welcomed us: it may allow more by now.
 * Whatever else is wrong is left to the report. */
MUST_CHECK int agent_data_check(struct treaty_tx *tx,
				struct bytes application_data);

/*
 * Are these rows free for the transaction (tx NULL: for nobody, i.e. held by
 * none)? Of the last n_shared_keys of them: has none of them an owner who wants
 * it alone? Waits up to wait_ms. OK; E_CONFLICT, E_DEADLOCK or E_TIMEOUT with
 * *conflict as agent_register(); else as there.
 */
MUST_CHECK int agent_lock_check(struct treaty *t, struct treaty_tx *tx,
				struct bytes resource,
				const struct bytes *lock_keys,
				size_t n_lock_keys, size_t n_shared_keys,
				uint64_t wait_ms,
				struct agent_conflict *conflict);

/* ---- messages, sagas, topics ----
 *
 * Codes of all of them, besides their own: E_TIMEOUT (nothing was sent),
 * E_UNKNOWN (sent, no answer: ask again, or ask what is there), E_VERSION (the
 * coordinator is too old), E_INVALID, E_LIMIT, E_CLOSED, E_DENIED, E_NOMEM.
 */

struct agent_message {
	const char *name;
	const char *business_key;
	uint64_t timeout_ms; /* then .check is asked; 0: the default */
	struct bytes check;  /* a resource or an origin; empty: roll back */
	struct bytes participant;
	uint64_t call_timeout_ms;
	bool ordered; /* deliver one by one, in order of registration */
};

/* Begin a transaction of kind MESSAGE, bound to no thread. It is a transaction
 * object like others: agent_register(), treaty_commit(), treaty_rollback();
 * but commit never waits for the deliveries, and it is freed by
 * agent_tx_free(). E_UNKNOWN does not occur: what was begun and never heard of
 * has no deliveries. */
MUST_CHECK int agent_begin_message(struct treaty *t,
				   const struct agent_message *m,
				   struct treaty_tx **out);
/* Free the object and tell nobody: who began it is silent. */
void agent_tx_free(struct treaty_tx *tx);

/*
 * See treaty_msg_reserve(); `number` rises with each call for the message. Also OK
 * if an operator has submitted it. E_ROLLED_BACK, E_TIMEOUT (also if the
 * request was sent), and what the coordinator refuses with; never E_UNKNOWN.
 */
MUST_CHECK int agent_reserve(struct treaty_tx *tx, uint64_t number);

/* See treaty_msg_cancel(). */
MUST_CHECK int agent_cancel_message(struct treaty *t, struct bytes xid,
				    struct bytes reason, bool remaining);

/* E_NOTFOUND: unsubscribe: nobody of that name (or a lost answer before). */
MUST_CHECK int agent_subscribe(struct treaty *t, struct bytes topic,
			       struct bytes subscriber, struct bytes resource,
			       struct bytes participant);
MUST_CHECK int agent_unsubscribe(struct treaty *t, struct bytes topic,
				 struct bytes subscriber);

struct agent_saga {
	struct bytes machine;  /* a name, and … */
	struct bytes version;  /* … empty: the newest; or */
	struct bytes document; /* a machine of its own */
	/* Empty: one that nobody else has is made up, so that a request that
	 * is sent again begins no second run. */
	struct bytes business_key;
	struct bytes input; /* a JSON object, or empty */
	/* For the URLs it calls: a document with nothing but headers. */
	struct bytes participant;
	uint64_t timeout_ms; /* 0: the machine's */
	uint64_t wait_ms;    /* for the end; handlers run meanwhile */
};

struct agent_saga_run {
	char xid[XID_LEN_MAX + 1];
	int status; /* enum gtx_status */
	/* A run of this machine and business key was there. After an answer
	 * that was lost it may be ours. */
	bool existed;
};

/* `detail` (optional) gets what agent_saga_show() gives, if the run has ended
 * within .wait_ms. E_NOTFOUND: no such machine or version. */
MUST_CHECK int agent_saga_start(struct treaty *t, const struct agent_saga *s,
				struct agent_saga_run *out, struct buf *detail);

/* `task` counts for SKIP. *status (optional) is where the run is then.
 * E_NOTFOUND, E_STATE */
MUST_CHECK int agent_saga_move(struct treaty *t, const char *xid,
			       enum saga_move move, uint32_t task,
			       const char *reason, int *status);

/* The answer to a step that waits for one, or the repair of one that fails. */
struct agent_saga_answer {
	enum saga_move move;
	const char *step; /* NULL: .task */
	uint32_t task;
	struct bytes result; /* FORWARD: the input */
	struct bytes error, reason;
};

/* E_NOTFOUND, E_STATE, E_INVALID */
MUST_CHECK int agent_saga_answer(struct treaty *t, const char *xid,
				 const struct agent_saga_answer *a);

/* Append its state as JSON: {status, machine, version, business_key, data,
 * error, message, path, calls}. *status (optional) as above. E_NOTFOUND.
 * E_UNKNOWN does not occur. */
MUST_CHECK int agent_saga_show(struct treaty *t, const char *xid,
			       struct buf *out, int *status);

/* Appends the xid of this application's run with that business key; `machine`
 * may be NULL. E_NOTFOUND, E_CONFLICT. */
MUST_CHECK int agent_saga_find(struct treaty *t, const char *machine,
			       const char *business_key, struct buf *xid);

/* Put a version of a machine; its name and version are appended (both
 * optional). *existed (optional): this very document was there. */
MUST_CHECK int agent_machine_put(struct treaty *t, struct bytes document,
				 struct buf *name, struct buf *version,
				 bool *existed);
/* E_STATE: a run uses it; E_NOTFOUND: not there (or a lost answer before). */
MUST_CHECK int agent_machine_drop(struct treaty *t, struct bytes name,
				  struct bytes version);

/* ---- phase two ---- */

struct agent_command {
	enum command_type type;
	const char *xid;
	uint64_t branch;
	enum branch_mode mode;
	const char *resource;
	struct bytes application_data;
	uint64_t attempt; /* 1, 2, … */
	enum resolution resolution;
	struct bytes values;
	enum intervention intervention;
	struct bytes report;      /* INTERVENTION_RETRY */
	struct bytes participant; /* as registered; may be empty */
	const char *message_key;  /* of a delivery, or "" */
	uint64_t timeout_ms;      /* then nobody waits any more; 0: unknown */
	const char *traceparent;  /* of this attempt; "": none */
	struct arena
		*arena; /* for what a handler keeps as long as the command */

	/* CALL: .application_data is the input. .branch is the task; of a
	 * compensation, the task that it undoes: so (xid, branch,
	 * compensation) is the same for each attempt. */
	const char *service;
	const char *method;
	bool compensation;
};

/* What a handler answers. */
struct agent_result {
	/* COMMITTED, ROLLBACKED: done. …_RETRYABLE, …_NOTA: again later.
	 * …_UNRETRYABLE: hung.
	 * CHECK: COMMITTED: yes; ROLLBACKED: no, and never; else still open.
	 * CALL: COMMITTED: done; COMMIT_UNRETRYABLE: refused; else not known */
	enum branch_status status;
	bool in_progress; /* with …_RETRYABLE: under way, it is no failure */
	/* Nothing of this counts: agent_answer() has the result, or had it.
	 * Only after agent_answer_later(). */
	bool later;
	struct buf *error;  /* append: a sentence for people */
	struct buf *detail; /* append: JSON of a dirty row's difference; of a
			     * call: its output */
	struct buf *error_name; /* append: of a call that failed, its kind */
};

struct agent_handler {
	/* Do it and fill *result; its .status is set to "…_RETRYABLE" before
	 * the call. The command is borrowed. May block. A resource of mode MSG
	 * gets COMMIT and CHECK, one of mode SAGA gets COMMIT, ROLLBACK and
	 * CALL, all others get COMMIT and ROLLBACK. */
	void (*run)(void *ctx, const struct agent_command *command,
		    struct agent_result *result);
	/* Called once when the resource is taken away or the handle closes,
	 * after its last run. May be NULL. */
	void (*free)(void *ctx);
	/* Commits a branch without a worker, if that takes no I/O; false leaves
	 * it to run(). Called under the handle's lock. May be NULL. */
	bool (*commit_at_once)(void *ctx, struct bytes xid, uint64_t branch);
	/* Commits several waiting branches together, and sets done[i] for each
	 * that it has committed. run() gets the others. May block. May be NULL. */
	void (*commit_many)(void *ctx,
			    const struct agent_command *const *commands,
			    size_t n, bool *done);
	/* For display: "host:port/name", if the resource is a database. Copied. */
	struct bytes database;
	/* The coordinator is not told of it before agent_resource_announce(). */
	bool withheld;
};

/*
 * Called by a handler, for the command that it runs: another thread will
 * answer. The command lives until then, also after treaty_close(). If the
 * handler returns without .later all the same, this is taken back.
 * E_LIMIT: later_max of them are open; E_CLOSED.
 */
MUST_CHECK int agent_answer_later(const struct agent_command *command);

/* See treaty_delivery_is_stale(). From any thread, until the command is answered. */
bool agent_command_is_stale(const struct agent_command *command);

/*
 * Answer such a command, from any thread; also while its handler still runs.
 * The command is gone then, but for E_STATE: it is answered already, nobody
 * said agent_answer_later(), or this is a child of fork().
 * E_CLOSED: nobody is told, the coordinator asks again.
 */
MUST_CHECK int agent_answer(const struct agent_command *command,
			    const struct agent_result *result);

/*
 * Offer to run phase two of a resource; the coordinator is told. On OK the
 * agent owns ctx (handler.free). E_STATE if the resource is there already,
 * E_LIMIT (4 096 resources), E_CLOSED, E_INVALID, E_NOMEM: ctx stays yours.
 */
MUST_CHECK int agent_resource_add(struct treaty *t, struct bytes resource,
				  enum branch_mode mode,
				  const struct agent_handler *handler,
				  void *ctx);

/* Tells the coordinator of a resource that was withheld. E_NOTFOUND, E_CLOSED, E_NOMEM. */
MUST_CHECK int agent_resource_announce(struct treaty *t, struct bytes resource);

/* Tells the coordinator whether the resource's server has become read-only, if that is news. */
MUST_CHECK int agent_resource_set_read_only(struct treaty *t,
					    struct bytes resource,
					    bool is_read_only);

/* The ctx of a resource, or NULL. The caller knows that it is not removed
 * meanwhile. */
void *agent_resource_find(struct treaty *t, struct bytes resource);

#endif
