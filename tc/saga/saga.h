#ifndef TC_SAGA_SAGA_H
#define TC_SAGA_SAGA_H

/*
 * Sagas without the world: a definition, the state of one run as bytes and one
 * thing that happened give the next state and the calls to make.
 *
 *   saga_def_new(&def, mem, json, &lookup, &why);
 *   saga_begin(def, &limits, &start, &turn);      store turn.state, then call
 *   saga_step(def, &limits, state, &event, &turn);  the same, until it ended
 *
 * Rules
 * -----
 *  - A call may be made only when the state that came with it is durable. After
 *    a crash hand SAGA_EV_RESUME to the last durable state: what may have been
 *    called and not answered is called again, with the same task and attempt.
 *    So a participant may see a call twice, and must know it by its task.
 *  - A failed function changes nothing: the old state stays good.
 *  - Times are milliseconds since 1970 by one clock of the caller's that
 *    survives a restart. If it was set back, a pause begins anew.
 *  - A definition never changes; sub-machines are bound when it is made, and
 *    must live longer than it. A state only fits the definition (and versions
 *    of sub-machines) that it was made with.
 *
 * Data
 * ----
 *  - Each machine has data of its own, a JSON object: what it was started with
 *    and what Output put there; in a graph the result of each step under its
 *    name. Expressions (expr.h) see it as their root.
 *  - The elements of a loop also see ElementVariableName and ElementIndexName,
 *    and so do their compensations; CompletionCondition sees nrOfInstances,
 *    nrOfActiveInstances and nrOfCompletedInstances. What Output takes from the
 *    elements becomes a list in their order, null for those that did not run.
 *  - A sub-machine is started with the first object of its Input, and its data
 *    is the output of its state. Behind a Catch there is [exception] with name
 *    and message. A graph's step without "input" gets all data.
 *  - A compensation sees what its own task read and wrote (task_inputs.c).
 *  - An absent value fails the step of a strict definition. Otherwise it is
 *    null, and the turn has a note about it.
 *
 * Answers
 * -------
 *  - DONE with an output, REFUSED (definitely not done), IN_PROGRESS (ask
 *    again; no failure), UNSENT (nothing of the call ever left), UNKNOWN
 *    (everything else). The last two are retried alike. A call without an
 *    answer within timeout_ms is UNKNOWN by itself (error "timeout"), or UNSENT
 *    if the event names it.
 *  - A step of which no attempt can have done anything (each was refused or
 *    never left) is not undone. A crash leaves a call under way in doubt.
 *  - IN_PROGRESS is asked at growing intervals, until the step's time or the
 *    saga's deadline is over, or an operator compensates. Then it is unknown,
 *    and is not tried again.
 *  - A refusal after an unknown attempt (or one that a crash left unheard) is
 *    still a refusal, but the step is undone: that attempt may have done it.
 *    So a compensation must bear that there is nothing to undo, and an action
 *    that comes after its compensation must do nothing (the barrier's rules).
 *  - DONE counts whichever attempt it answers; anything else only if it answers
 *    the attempt under way. Answers for what is settled change nothing.
 *
 * Answers from outside
 * --------------------
 *  - A step may wait for a person or an event (wait_for_answer_ms of a graph's
 *    step, WaitForAnswerSeconds of a ServiceTask). Its service, if it has one,
 *    is called first, and again until it says done or refuses. The answer
 *    (SAGA_EV_OUTSIDE) may come before that, and is kept if it comes before the
 *    step is reached (early.c).
 *  - There is one answer to a task. The same again changes nothing
 *    (turn.repeated), another is E_STATE. A refusal, or no answer in time (error
 *    "timeout"), is final: no retry rule asks anew, and recovery forward hangs.
 *  - A step that waits when its machine is undone is dropped. However the wait
 *    ends, the step is compensated if its service may have acted.
 *
 * Failure
 * -------
 *  - A refusal is retried only if a retry rule names its error. An unknown
 *    outcome is retried by the first rule that fits or, without any rule, by
 *    limits.unknown. Then the first fitting Catch takes over.
 *  - Without one: recovery forward retries (limits.recovery) until it is done;
 *    recovery backward starts nothing new, waits for what is under way, and
 *    then undoes what is done or unknown, one after another, last completed
 *    first. A step without compensation needs none.
 *  - A compensation that fails, or is in progress, holds back only those of the
 *    steps that its own step had to wait for: in a graph by `after`, in a
 *    machine all that came before, but for asynchronous states and the elements
 *    of one parallel loop.
 *  - A compensation is never given up: it is retried whatever it answers. Where
 *    the attempts of a policy end, the saga hangs until an operator acts.
 *  - A step that is still running limits.timeout_ms after the deadline blocks its
 *    compensation. The saga then hangs too, but keeps polling, and goes on by itself.
 *  - A Fail state undoes what is done and not yet compensated. A failed
 *    sub-machine undoes itself and then counts as refused in its parent, where
 *    a retry rule that names its error runs it anew; one that succeeded is
 *    undone in its place in the parent's order.
 *  - Past a point of no return nothing is undone: a failure hangs (pivot.c).
 *
 * Pure. No function here reads a clock or keeps anything.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "base/command.h"

/* ---- definitions ---- */

struct saga_def;

/* Finds a machine that an earlier saga_def_new() made; NULL if there is none */
struct saga_lookup {
	const struct saga_def *(*find)(void *ctx, struct bytes name);
	void *ctx;
};

/* Seata's state language, or a graph of steps (a document with "steps").
 * E_INVALID: *why gains "path: reason" (the first one); E_NOMEM. lookup may be
 * NULL. Freed by saga_def_free(). */
MUST_CHECK int saga_def_new(struct saga_def **out, const struct mem *mem,
			    struct bytes json, const struct saga_lookup *lookup,
			    struct buf *why);
void saga_def_free(struct saga_def *def); /* NULL is fine */

/* What a document means. One that was put keeps the meaning that it had then. */
enum saga_edition {
	SAGA_EDITION_1, /* "MaxAttempts": 0 has no end */
	SAGA_EDITION_2, /* "MaxAttempts": 0 is never again, as in Seata */
	SAGA_EDITION_3, /* graphs and code are strict by default */
	SAGA_EDITIONS,  /* how many; saga_def_new() reads the last one */
};

/* The same, of an earlier edition. */
MUST_CHECK int saga_def_load(struct saga_def **out, const struct mem *mem,
			     struct bytes json, enum saga_edition edition,
			     const struct saga_lookup *lookup, struct buf *why);

struct bytes saga_def_name(const struct saga_def *def);
struct bytes saga_def_version(const struct saga_def *def); /* or empty */
bool saga_def_is_code(const struct saga_def *def);
/* How many steps a graph has: each is entered once. 0: a machine. */
size_t saga_def_steps(const struct saga_def *def);
/* Every service that it calls itself, state by state: `method` is empty in a
 * graph, where a step gives its action and its compensation. Ends early, with
 * false, when `each` returns false. */
bool saga_def_services(const struct saga_def *def,
		       bool (*each)(void *ctx, struct bytes state,
				    struct bytes service, struct bytes method),
		       void *ctx);

/* ---- limits ---- */

struct saga_policy {
	uint64_t interval_ms;   /* before the first retry */
	uint32_t rate_permille; /* each one later by this; 1000: the same */
	uint64_t ceiling_ms;
	uint32_t attempts; /* retries; 0: no end */
};

struct saga_limits {
	size_t data_max;       /* bytes of a run's data, as JSON, per machine */
	size_t tasks_max;      /* states entered in one run, loops unrolled */
	uint64_t ask_again_ms; /* after the first IN_PROGRESS */
	uint64_t timeout_ms;   /* of a call that names none; 0: none */
	struct saga_policy unknown;  /* where no retry rule is given */
	struct saga_policy recovery; /* forward, and of compensations */
	/* A saga as code does not hang for a completion that no wait took. Each run that has
	 * not failed stores that. */
	bool ignores_early;
	/* Of a run that is kept: a part has at least so many bytes, and there
	 * may be so many more of them after this turn. */
	size_t part_min;
	uint32_t parts_more;
};

/* ---- what happens ---- */

struct saga_start {
	uint64_t now_ms;
	struct bytes business_key; /* may be empty; [businessKey] */
	struct bytes input;        /* JSON object; empty: {} */
	uint64_t deadline_ms;      /* absolute; 0: the definition's, if any */
};

enum saga_event_type {
	SAGA_EV_TIME,   /* turn.due_ms has come */
	SAGA_EV_RESUME, /* after a restart, once */
	SAGA_EV_ANSWER,
	SAGA_EV_FORWARD,    /* operator: go on now; what hangs, again */
	SAGA_EV_COMPENSATE, /* operator: undo, even what succeeded */
	SAGA_EV_SKIP,       /* operator: take what fails as done and go on */
	SAGA_EV_OUTSIDE,    /* the answer that a step waits for */
	SAGA_EVENTS,        /* how many */
};

enum saga_answer {
	SAGA_DONE,
	SAGA_REFUSED,
	SAGA_IN_PROGRESS,
	SAGA_UNKNOWN,
	SAGA_UNSENT,  /* it never left: for certain not done */
	SAGA_ANSWERS, /* how many */
};

struct saga_event {
	enum saga_event_type type;
	uint64_t now_ms;
	/* ANSWER; SKIP: only this one, SAGA_NO_TASK: all; OUTSIDE: this one, or
	 * SAGA_NO_TASK and .step */
	uint32_t task;
	uint32_t attempt; /* ANSWER */
	/* OUTSIDE: the name of a state, or, where there are several, the way to
	 * it: "Parcels[2]/Approve". */
	struct bytes step;
	enum saga_answer answer; /* OUTSIDE: DONE or REFUSED */
	/* DONE: JSON, or empty for null; SKIP: of one task, or empty */
	struct bytes output;
	struct bytes
		input; /* FORWARD: .task gets this one, or empty: its own */
	struct bytes error;   /* REFUSED, UNKNOWN, UNSENT: its name, or empty */
	struct bytes message; /* for people */
	uint64_t
		retry_after_ms; /* ANSWER: the least pause before the next call */
	/* ANSWER, UNKNOWN: the participant says that its work has failed, so that work
	 * is over. After a timeout or a gateway's error it may still be running. */
	bool work_failed;
	/* ANSWER, UNKNOWN: the response shows that this call has not started the work. */
	bool not_started;
	/* ANSWER, IN_PROGRESS: an earlier call of the step, or of its compensation, still runs. */
	bool barrier_held;
	bool cancel; /* COMPENSATE: by a service, not by an operator */
	/* TIME, RESUME: tasks whose call under way never left. */
	const uint32_t *unsent;
	size_t n_unsent;
};

#define SAGA_NO_TASK TASK_ALL

/* ---- what to do about it ---- */

enum saga_status {
	SAGA_RUNNING,
	SAGA_COMPENSATING, /* or waiting for what is under way to do so */
	SAGA_HUNG, /* it needs an operator, or the end of an overdue step */
	SAGA_SUCCEEDED,
	SAGA_FAILED,      /* nothing was done that needed undoing */
	SAGA_COMPENSATED, /* all that was done is undone */
	SAGA_STATUSES,    /* how many */
};

struct saga_call {
	uint32_t task; /* the same for each attempt; an idempotency key */
	uint32_t attempt;
	bool compensation;
	uint32_t of;          /* compensation: the task that is undone */
	struct bytes step;    /* name of the state or step */
	struct bytes service; /* ServiceName; graph: action, compensation */
	struct bytes method;  /* ServiceMethod; graph: empty */
	struct bytes http;    /* how a URL is called, as JSON; or empty */
	struct bytes input;   /* JSON */
	uint64_t timeout_ms;  /* 0: none */
};

/* The waiting, or sleeping, step whose time is over first. */
struct saga_waiting {
	size_t n; /* such steps; 0: none, and nothing below */
	uint32_t task;
	struct bytes step; /* as in saga_event */
	uint64_t until_ms;
};

/* A line for the run's history. */
struct saga_note {
	uint32_t task;
	struct bytes text;
};

/* A step that a failed run did not compensate. */
struct saga_leftover {
	uint32_t task;
	struct bytes step; /* as in saga_event */
	bool certain;      /* false: it may have run */
};

/* Of a run that is kept: what is stored beside its state. */
struct saga_part {
	uint32_t index;
	struct bytes bytes;
};

struct saga_turn {
	struct arena arena;      /* owns everything below */
	struct bytes state;      /* store this, and … */
	struct saga_part *parts; /* … these, which are new or have changed */
	size_t n_parts;
	uint32_t all_parts; /* that there are now */
	enum saga_status status;
	bool backward;   /* it goes, or hangs, on the way back, and no trigger
			* lets it go on from there */
	bool retrying;   /* something failed and will be tried again */
	size_t skipped;  /* steps that an operator has skipped */
	uint64_t due_ms; /* hand in SAGA_EV_TIME then; UINT64_MAX: never */
	/* A hash of the set of failing tasks; 0 if none fails, or only one is active. */
	uint64_t failing;
	const struct saga_call *calls;
	size_t n_calls;
	struct bytes data;    /* JSON: the outermost machine's data */
	struct bytes error;   /* why it failed: name … */
	struct bytes message; /* … and a sentence; empty if it did not */
	/* The same of what hinders it now; empty if nothing does. */
	struct bytes hindrance;
	struct bytes hindrance_message;
	struct bytes hindrance_service; /* of that step; empty if it has none */
	bool hindrance_undoes;          /* it hinders a compensation */
	bool hindrance_skips;           /* an operator may skip it */
	struct saga_waiting waiting;
	struct saga_waiting sleeping;
	uint64_t code_version; /* that began a saga as code; 0: not known */
	struct bytes pivot; /* a point of no return that is passed; or empty */
	bool deadline_suspended; /* the run has one, and a pivot holds it off */
	const struct saga_leftover *uncompensated; /* FAILED, COMPENSATED */
	size_t n_uncompensated;
	const struct saga_note *notes;
	size_t n_notes;
	uint32_t answered; /* OUTSIDE: its task (SAGA_NO_TASK: it is kept) … */
	struct bytes answered_step; /* … and its step, as in saga_event */
	bool repeated;              /* OUTSIDE: it was answered so before */
	/* Of a start or an event that failed: why, or empty. */
	struct bytes no;
};

/* One turn can be used again and again. */
void saga_turn_init(struct saga_turn *turn, const struct mem *mem);
void saga_turn_fini(struct saga_turn *turn);

/* E_INVALID: the input is no JSON object, or there is a deadline and recovery
 * is forward, or a strict graph needs more input (turn.no); E_LIMIT: more data, or more steps, than allowed; E_NOMEM. */
MUST_CHECK int saga_begin(const struct saga_def *def,
			  const struct saga_limits *limits,
			  const struct saga_start *start,
			  struct saga_turn *turn);

/* `state` must not be the turn's own.
 * E_NOTFOUND  ANSWER, SKIP, OUTSIDE: no such task
 * E_STATE     operator: it ended, or there is nothing to do this to; OUTSIDE:
 *             it does not wait for this; COMPENSATE: it is past a point of no
 *             return; see turn.no
 * E_LIMIT     OUTSIDE: too many answers are kept already
 * E_INVALID   ANSWER: the output is no JSON (count it as unknown); OUTSIDE: it
 *             is none, or not one that the step can take; what SKIP or FORWARD
 *             are given, likewise: see turn.no
 * E_CORRUPT   the state is damaged; E_VERSION: of another definition or by
 *             another version of this program
 * E_NOMEM */
MUST_CHECK int saga_step(const struct saga_def *def,
			 const struct saga_limits *limits, struct bytes state,
			 const struct saga_event *event,
			 struct saga_turn *turn);

/* ---- looking ---- */

/* What the turn that made this state said, without the calls; nothing happens.
 * turn->state is `state` itself. Errors as of saga_step(). */
MUST_CHECK int saga_look(const struct saga_def *def, struct bytes state,
			 struct saga_turn *turn);

/* The path taken, as a JSON array: one object for each state entered, in
 * order: task, machine, state, of (if it undoes that task), index (in a loop),
 * is, attempts, error, message; of one that waits for an answer from outside
 * ("awaiting") or sleeps ("sleeping") step and until. Errors as of saga_step(). */
MUST_CHECK int saga_path(const struct saga_def *def, struct bytes state,
			 const struct mem *mem, struct buf *out);

/* ---- a run that is kept between its steps ---- */

/*
 * The same without reading all of it each time, and without writing it: what is
 * full leaves the state as a part, and a turn changes one or two of them. So a
 * step costs the same in a run of ten steps and of ten thousand.
 *
 *   saga_live_begin() or saga_live_read()
 *   saga_live_step()         store turn.state and turn.parts
 *   saga_live_stored()       or, if they are not, saga_live_read() again
 *
 * After an error it is of no use until it is read again. turn.data stays empty.
 */
struct saga_live;

MUST_CHECK int saga_live_new(struct saga_live **out, const struct mem *mem);
void saga_live_free(struct saga_live *live); /* NULL is fine */
MUST_CHECK int saga_live_begin(struct saga_live *live,
			       const struct saga_def *def,
			       const struct saga_limits *limits,
			       const struct saga_start *start,
			       struct saga_turn *turn);
/* The bytes stay where they are until others are stored, or it is read again.
 * Also a state of saga_step(), with no parts. The turn says nothing. */
MUST_CHECK int saga_live_read(struct saga_live *live,
			      const struct saga_def *def, struct bytes state,
			      const struct bytes *parts, size_t n_parts,
			      struct saga_turn *turn);
MUST_CHECK int saga_live_step(struct saga_live *live,
			      const struct saga_limits *limits,
			      const struct saga_event *event,
			      struct saga_turn *turn);
/* What the turn gave is there now. */
void saga_live_stored(struct saga_live *live, struct bytes state,
		      const struct saga_part *parts, size_t n_parts);
/* As saga_look(), saga_path() and saga_answers(), also between a step and its
 * being stored. */
MUST_CHECK int saga_live_look(struct saga_live *live, struct saga_turn *turn);
MUST_CHECK int saga_live_path(struct saga_live *live, struct buf *out);
/* [{"task", "input"}]: what the tasks were sent, as far as the run still has it. Failing tasks
 * come first, and the list ends after 256 KiB. Call it after saga_live_look(). */
MUST_CHECK int saga_live_inputs(struct saga_live *live, struct buf *out);
MUST_CHECK int saga_live_answers(struct saga_live *live, struct buf *out);
/* The answers that are kept for later, as a JSON array: step, is. */
MUST_CHECK int saga_live_early(struct saga_live *live, struct buf *out);
/* The steps of a saga as code, as the JSON array that its calls carry. */
MUST_CHECK int saga_live_journal(struct saga_live *live, struct buf *out);
/* What turn.data would be; in the turn's arena. */
MUST_CHECK int saga_live_data(struct saga_live *live, struct bytes *out);
/* For tests: does it mean what these say? */
bool saga_live_same(const struct saga_live *live, struct bytes state,
		    const struct bytes *parts, size_t n_parts);
/* The memory that it takes; and has it gathered so much that it should be read
 * again? */
size_t saga_live_size(const struct saga_live *live);
bool saga_live_worn(const struct saga_live *live);

/* ---- after the end ---- */

/* What must be kept of a run, so that an answer from outside that is repeated
 * when the run has ended is known: 8 bytes for each name of each answer, and
 * as many for a wait that timed out. Errors as of saga_step(). */
MUST_CHECK int saga_answers(const struct saga_def *def, struct bytes state,
			    const struct mem *mem, struct buf *out);
/* Is this event's answer one of them? E_TIMEOUT: no, its step timed out; E_NOTFOUND,
 * E_NOMEM; E_INVALID: no JSON. */
MUST_CHECK int saga_was_answered(struct bytes answers, const struct mem *mem,
				 const struct saga_event *event);

/* Appends to such answers the steps at which the run waited. E_NOMEM. */
MUST_CHECK int saga_live_waits(struct saga_live *live, struct buf *out);
/* Did that run's wait at this step end without an answer? */
bool saga_missed_answer(struct bytes answers, struct bytes step);
/* Did that run wait at a step whose name a waiting step of `def` has too? */
bool saga_shares_wait(struct bytes answers, const struct saga_def *def);

/* A digest that is the same for equal JSON values, and never 0. `a` is scratch
 * memory. E_INVALID: not JSON; E_NOMEM. */
MUST_CHECK int saga_digest(struct bytes json, struct arena *a, uint64_t *out);

#endif
