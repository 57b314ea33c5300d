#ifndef TC_CORE_SAGAS_SAGA_RUN_H
#define TC_CORE_SAGAS_SAGA_RUN_H

/*
 * Runs of sagas: a transaction of kind SAGA is decided by tc/saga. What happens
 * (an answer, a time, an operator) is given to the run's last state; the next
 * state becomes a row, and the calls that came with it leave when it is there.
 *
 *   tc/saga's status           the transaction's
 *   running                    Begin; also while a trigger compensates
 *   compensating               Rollbacking; RollbackRetrying while it retries
 *   hung on the way there      CommitFailed
 *   hung on the way back       RollbackFailed
 *   succeeded                  Committed
 *   failed, compensated        Rollbacked
 *
 * Rules
 * -----
 *  - A state that makes calls, or changes the transaction's status, is forced;
 *    any other one is lazy: losing it means that the same is asked again. The
 *    end is forced if somebody waits for it, or as soon as somebody asks.
 *  - An attempt is a struct call. What tc/saga takes for lost leaves the queue;
 *    one that is under way keeps its place at the peer until the peer has had
 *    its time, so that a peer that never answers is found out.
 *  - A call whose peer went away is answered "unknown": it may have been made.
 *    Were it made again in silence, a refusal of the second call would be taken
 *    for "never done".
 *  - The transaction's status may turn back until the end, since an operator may
 *    compensate what hung on its way forward. Only the end is a promise.
 *  - A late "done" counts: attempts are kept a while for that.
 *  - A run that an operator stopped hears answers, but no time, and what it
 *    wants to call waits; going on is a resume, as after a restart.
 *  - Times of tc/saga are the core's clock plus an offset to the wall clock,
 *    which is looked at once, when the core is ready.
 */

#include "tc/core/model.h"
#include "tc/core/sagas/machines.h"

/* A part of a run's state that has a row of its own. */
struct saga_stored {
	uint64_t id;
	uint32_t index;
	struct bytes bytes; /* owned */
};

struct saga_run {
	struct machine *machine;
	struct bytes
		state; /* owned; with .parts: what is stored (saga_keep.h) */
	struct saga_stored *parts;
	size_t n_parts;
	size_t cap_parts;
	struct saga_live *live;   /* what it means; NULL: to be read */
	bool ahead;               /* .live has made a step that is not taken */
	size_t live_size;         /* as it counts in saga_core.awake_size */
	struct list awake;        /* on saga_core.awake if there is .live */
	struct bytes participant; /* owned; handed out with each call */
	bool needs_receipt;       /* likewise */
	struct bytes starter;     /* owned; see saga_find.h */
	struct saga_key *key;     /* NULL: none */
	struct bytes error;       /* owned; "name: message" of what hinders */
	char code_version[20];    /* saga_turn.code_version in decimal, or "" */
	enum saga_status status;
	bool backward;
	bool retrying;           /* something failed, and is tried again */
	bool deadline_suspended; /* as in saga_turn */
	struct saga_waits waits; /* its texts are owned */
	uint64_t failing;        /* saga_turn.failing */
	enum skippable skippable;
	uint32_t skipped;   /* steps, by an operator */
	uint32_t tasks;     /* called up to here */
	struct list calls;  /* attempts, oldest first */
	uint64_t silent_ms; /* none of them is taken for lost before */
	/* Of the last call. It is held between attempts, too: so it is known
	 * whom the run waits for, and how that one is. NULL: none yet. */
	struct lane *asked;
	struct lane *hindered; /* of the step that fails or is stuck; or NULL */
	uint64_t
		moved_wall_ms; /* the last move before any retries; or the load */
	struct list resumes;   /* on saga_core.resumes after a load */

	uint64_t number;         /* of its transaction */
	uint64_t machine_id;     /* while loading */
	struct bytes loaded_key; /* while loading; owned */
	struct start_digest loaded_start;
};

struct call {
	struct job job;
	struct list of_run;
	struct map_node by_branch; /* on saga_core.calls while on .of_run */
	struct list dead;
	struct list lost; /* on saga_core.lost: its peer went away */
	struct gtx *gtx;
	uint32_t task;
	uint32_t attempt;
	uint32_t of; /* compensation: the task that is undone */
	bool compensation;
	bool given_up;     /* tc/saga takes it for lost */
	uint64_t lost_ms;  /* when it will; 0: never */
	struct bytes step; /* these point behind the struct */
	struct bytes service;
	struct bytes method;
	struct bytes http;
	struct bytes input;
};

static inline enum skippable saga_skippable(const struct saga_turn *turn)
{
	if (!turn->hindrance_skips)
		return SKIPPABLE_NOTHING;
	return turn->hindrance_undoes ? SKIPPABLE_COMPENSATION : SKIPPABLE_STEP;
}

/* What the core has for sagas. */
struct saga_core {
	struct machines machines;
	struct saga_turn turn; /* of the unit that is at work */
	uint64_t offset_ms; /* tc/saga's clock less the core's, modulo 2^64 */
	uint64_t latest_ms; /* loading: that clock, in the newest row */
	struct map calls;   /* of all runs, by what an answer says of them */
	struct list awake;  /* runs, the one that was busy last at the end */
	size_t awake_size;
	struct list resumes;
	struct list lost;
	struct list orphans; /* loading: runs, by .resumes */
	struct map parts;    /* loading: of runs, by their number */
	struct list dead_calls;
	struct list dead_machines;
};

/* A move of a run that is staged. */
struct saga_move_staged {
	bool idle; /* nothing changed */
	struct bytes state, error;
	struct lane *hindered;
	struct saga_stored *parts; /* new, or changed */
	size_t n_parts;
	size_t all_parts;
	struct saga_stored *room; /* for more of them; NULL: there is enough */
	size_t cap_parts;
	struct saga_waits waits;
	struct list calls;
	uint32_t tasks;
	enum gtx_status next;
	bool news; /* another status, for those who ask */
	bool ends;
	bool forced;
	struct ending ending;
};

/* On no transaction yet. OK or E_NOMEM. */
MUST_CHECK int saga_run_new(struct saga_run **out, struct core *c,
			    struct machine *machine, struct bytes participant);
void saga_run_free(struct core *c, struct saga_run *run); /* NULL is fine */
/* Its transaction is buried: no call is made any more. */
void saga_run_retire(struct core *c, struct gtx *g);

/* tc/saga's clock. */
uint64_t saga_now(const struct core *c);
enum gtx_status saga_gtx_status(const struct saga_turn *turn);
/* Let tc/saga make core.sagas.turn; its errors. */
MUST_CHECK int saga_run_begin(struct core *c, const struct gtx *g,
			      const struct request *rq);
MUST_CHECK int saga_run_step(struct core *c, const struct gtx *g,
			     struct saga_event *event);
/* The same for saga_detail() when nothing happens. OK or E_NOMEM. */
MUST_CHECK int saga_run_look(struct core *c, struct saga_run *run);
/* Takes saga_run.code_version from core.sagas.turn. */
void saga_take_version(const struct core *c, struct saga_run *run);
/* What hinders the run according to core.sagas.turn, for saga_run.error and
 * .hindered. OK or E_NOMEM; the caller owns what was written in either case. */
MUST_CHECK int saga_hindrance(struct core *c, struct bytes *error,
			      struct lane **lane);
/* Stage that turn, with its rows and history; `force` if somebody is told. OK
 * or E_NOMEM; then commit or discard. */
MUST_CHECK int saga_run_stage(struct core *c, struct gtx *g, bool force,
			      struct saga_move_staged *m);
void saga_run_commit(struct core *c, struct gtx *g, struct saga_move_staged *m);
void saga_run_discard(struct core *c, struct gtx *g,
		      struct saga_move_staged *m);
/* All of it, for what nobody waits for. Errors of tc/saga. */
MUST_CHECK int saga_happens(struct core *c, struct gtx *g,
			    struct saga_event *event);
MUST_CHECK int saga_timer(struct core *c, struct gtx *g);
/* A unit: a run that was loaded goes on. */
MUST_CHECK int unit_saga(struct core *c);
/* What an end has in a saga besides. */
MUST_CHECK int saga_ending_stage(struct core *c, struct gtx *g,
				 const struct ender *by, struct ending *e);

/* No call is made, and no time comes, until it goes on: then what was not
 * answered is called again, as after a restart. */
void saga_pause(struct core *c, struct gtx *g, bool paused);

#endif
