#ifndef TC_SAGA_RUN_H
#define TC_SAGA_RUN_H

/*
 * One run while a step works on it: what it is made of is read, moved, written.
 *
 * Rules
 * -----
 *  - Frames, tasks and members of data are *items*. Each is stored with its
 *    neighbours, on a full page or in the head (state.c). Who wants to change
 *    one asks for it by task_edit() or frame_edit(): so its page is written.
 *  - What is read from one is constant, and what is not yet settled stands on a
 *    list. So a step looks at little of what was before it.
 *  - Texts of an item are in the arena of the turn until the turn is stored, and
 *    then where it is stored. Everything else of it is in the arena .keep.
 *  - After an error the run is of no use: it is read anew.
 *
 * A frame is a machine (or graph) that runs, the outermost one first; a task
 * is one state entered by a frame, or the compensation of another task.
 *
 *   frame  FORWARD --failure, trigger--> SETTLING --nothing under way-->
 *          COMPENSATING --nothing left--> FORWARD again (trigger) or ENDED
 *
 *   task   WAIT <-> CALL, SUB, LOOP, STUCK (active)
 *          DONE, FAILED, UNKNOWN, SKIPPED, DROPPED (settled; only an operator
 *          reopens one, in code.c)
 */

#include "base/heap.h"
#include "base/list.h"
#include "tc/saga/def.h"

#define NONE UINT32_MAX

/* What a run that is kept may gather before it is read anew, besides as much as
 * it had. */
#define WORN_MIN 65536

/* Of the outermost frame: no step of the graph is called like an input, so what
 * a step saw is still there later, and need not be kept for its compensation. */
#define DATA_ONLY_GROWS 0
/* Of the outermost frame of a saga as code: saga_limits.ignores_early. Earlier
 * releases load a run with this value, and disregard it. */
#define IGNORES_EARLY 1

enum frame_mode {
	FRAME_FORWARD,
	FRAME_SETTLING,
	FRAME_COMPENSATING,
	FRAME_ENDED,
	FRAME_MODES, /* how many */
};

enum frame_end { GOES_ON, AT_LAST_STATE, AT_SUCCEED, FRAME_ENDS };

enum task_state {
	TASK_WAIT, /* to be called at due_ms */
	TASK_CALL, /* called; lost at due_ms, if any */
	TASK_SUB,  /* its child frame works */
	TASK_LOOP, /* its elements work */
	TASK_STUCK,
	TASK_DONE,
	TASK_FAILED,  /* definitely not done */
	TASK_UNKNOWN, /* perhaps done */
	TASK_SKIPPED, /* an operator says so */
	TASK_DROPPED, /* never called */
	TASK_STATES,  /* how many */
};

enum item_kind { ITEM_FRAME, ITEM_TASK, ITEM_MEMBER, ITEM_EARLY, ITEM_KINDS };

struct item {
	struct item *next; /* as they came to be */
	enum item_kind kind;
	uint32_t page; /* NONE: in the head */
};

/* A member of a frame's data. */
struct member {
	struct item item;
	uint32_t frame;
	uint32_t at;   /* which */
	uint32_t size; /* as JSON, with its key */
};

/* An answer from outside that came before its step could take it. */
struct early {
	struct item item;
	struct list kept; /* on run.early until it is taken */
	uint64_t number;  /* as task.answer */
	bool refusal;
	bool taken;
	bool skipped; /* an operator has dealt with this completion's effect */
	struct bytes step; /* the whole way to it */
	struct bytes output, error, message;
};

/* Items that are stored together. */
struct page {
	const struct item *first;
	uint32_t n;
	bool touched;      /* since it was stored … */
	uint32_t touched_; /* … and so is this one; NONE: no other */
	struct bytes bytes;
};

/* How far a graph has come. */
struct progress {
	uint32_t *missing; /* of each step: those that it still waits for */
	uint32_t *ready;   /* steps to enter, in this order */
	size_t n_ready;
	size_t entered;
	size_t settled;
};

struct frame {
	struct item item;
	uint32_t id;
	struct list moving; /* on run.moving, unless it ended */
	const struct saga_def *def;
	uint32_t up; /* frame that this is in; NONE for the outermost */
	uint32_t
		up_state; /* and the state of it; or one of the two marks above */
	enum frame_mode mode;
	enum frame_end end;
	enum saga_status result; /* ENDED */
	bool undone;             /* something was compensated */
	uint32_t next;           /* state to enter; NO_STATE for none */
	uint32_t resume;         /* behind the trigger */
	struct bytes error;
	struct bytes message;

	/* Its data (data.c), and what follows from the tasks. */
	struct val_table table;
	const struct val *data; /* the same */
	struct member **members;
	size_t cap_members;
	size_t size; /* as JSON */
	struct {
		uint8_t *data;
		size_t len, cap;
	} text;      /* JSON but for the last brace; .len 0: unwritten */
	uint32_t by; /* task that it was made for; NONE */
	struct list completed; /* tasks that can be undone, the last one last */
	struct progress *progress; /* of a graph, once it was looked at */
	size_t pivots;        /* passed ones, here and in its sub-machines */
	size_t compensations; /* active ones */
	size_t actions; /* active tasks but for compensations (agenda.c) … */
	struct list
		stoppable; /* … and those of them that a failure must stop */
};

/* The elements of a loop. */
struct count {
	size_t started;
	size_t active;
	size_t done;
	const struct task *lost; /* the first that failed */
};

/* A task's entries in the agenda. */
struct filing {
	struct list changed;
	struct list listed; /* on agenda.loops or frame.stoppable */
	struct heap_node due, hindrance, until;
	struct heap *due_in, *hindrance_in, *until_in;
	bool moves, retries, acts, undoes, skipped; /* it is counted as such */
	bool hung, blocked;                         /* likewise */
};

/* An index of the active tasks (agenda.c). */
struct agenda {
	struct list changed;  /* tasks to be filed again */
	struct list loops;    /* in TASK_LOOP */
	struct heap calls;    /* in TASK_WAIT, by .due_ms */
	struct heap timeouts; /* in TASK_CALL, by .due_ms */
	struct heap
		hindered; /* the oldest hung one, or the newest failing one */
	struct heap awaiting; /* by .lost_ms */
	struct heap sleeping; /* by .due_ms */
	size_t skipped;       /* in TASK_SKIPPED */
	size_t moving;        /* in TASK_WAIT or TASK_CALL … */
	size_t retrying;      /* … after a failure */
	size_t blocked;       /* … and task_is_blocked() */
	size_t hung;          /* in TASK_STUCK */
	uint64_t failing; /* XOR of the hashed ids of retrying and hung ones */
};

/* The limits that a saga's code gave a step (code.c); 0: none. */
struct step_limits {
	uint64_t timeout_ms; /* of one attempt, which may take several calls */
	uint32_t attempts_max;
	uint32_t attempts_used;
	uint32_t round; /* how often an operator has given it new attempts */
};

struct task {
	struct item item;
	struct list active; /* on run.active; settled ones leave it later … */
	const struct task *settled_; /* … as this one will; NULL: no other */
	struct list completed;       /* on that of its frame */
	struct list passed;          /* on run.pivots if .pivot */
	struct filing filing;
	uint32_t id;
	uint32_t frame;
	uint32_t state;
	uint32_t loop;  /* element: task of the loop; NONE */
	uint32_t index; /* element: which */
	uint32_t of;    /* compensation: the task it undoes; NONE */
	uint32_t child; /* frame of a sub-machine; NONE */
	enum task_state st;
	bool undone;
	bool asking;  /* the last answer was: in progress */
	bool refused; /* the last failure was no unknown one */
	bool doubt;   /* some attempt may have done it unheard */
	bool lost;    /* settled by a failure and not by a Status */
	bool unsent;  /* the last attempt never left */
	bool held;    /* loop: its condition did, so no more elements start */
	bool pivot;   /* a point of no return that may have run */
	bool acted;   /* it waits, and its action may have taken effect */
	uint32_t attempt;
	uint32_t failures; /* since it was last good */
	uint32_t polls;    /* answers "in progress" one after another */
	uint32_t seq;      /* order of completion, from 1; 0: not yet */
	uint64_t due_ms;
	uint64_t lost_ms; /* in progress no longer than this; 0: no end */
	uint64_t answer;  /* from outside, as a number (wait.c); 0: none */
	/* Its input is the data of its frame as they were when their JSON was so
	 * long (but for the last brace); 0: it is .input. */
	uint32_t seen;
	struct bytes label; /* the name that a saga's code gave it */
	struct step_limits limits;
	struct bytes input; /* in a saga as code: the step's argument, if any */
	struct bytes output; /* loop: the collection; element: its Output */
	struct bytes
		own; /* JSON object, for its compensation (task_inputs.c) */
	struct bytes
		response; /* of a waiting step's action, until the answer */
	const struct val *list; /* loop: .output, once it was looked at … */
	struct count *count;    /* … and its elements counted */
	struct bytes error;
	struct bytes message;
};

struct run {
	const struct saga_def *def;
	const struct saga_limits *limits;
	struct arena *a;    /* of the turn */
	struct arena *keep; /* of the run */
	uint64_t now_ms;
	uint64_t deadline_ms; /* 0: none */
	uint32_t seq;
	const struct frame **frames;
	size_t n_frames;
	size_t cap_frames;
	const struct task **tasks;
	size_t n_tasks;
	size_t cap_tasks;
	struct list moving;         /* frames that have not ended */
	const struct task *settled; /* by .settled_: to leave .active */
	struct list active;         /* tasks, the oldest first */
	struct agenda agenda;
	struct list pivots; /* tasks */
	bool released;      /* a frame has just lost its last pivot */
	struct list early;  /* answers that are not taken yet */
	bool extended;      /* an item needs version 3 of the stored form */
	bool has_options;   /* a task needs version 4 */
	bool ranked;        /* frame.completed is there */
	struct page *pages;
	size_t n_pages;
	size_t cap_pages;
	uint32_t touched; /* the first of them; NONE */
	struct item *first, *last;
	const struct item *open; /* the first one in the head */
	struct saga_call *calls;
	size_t n_calls;
	size_t cap_calls;
	struct saga_note *notes;
	size_t n_notes;
	uint32_t planned;  /* from code_keep_response() to code_route() */
	bool moved;        /* something changed since it was cleared */
	uint32_t answered; /* as in saga_turn, and so are these */
	struct bytes answered_step;
	bool repeated;
	struct bytes no;
};

/* What went wrong, for a task or a frame. */
struct failure {
	struct bytes error;
	struct bytes message;
};

static inline bool task_active(const struct task *t)
{
	return t->st <= TASK_STUCK;
}

static inline bool state_calls(const struct state *s)
{
	return s->type == STATE_SERVICE || s->type == STATE_SUB;
}

/* Each attempt was refused, or never left. */
static inline bool task_did_nothing(const struct task *t)
{
	return (t->refused || t->unsent) && !t->doubt;
}

static inline bool task_is_limited(const struct task *t)
{
	return t->limits.timeout_ms || t->limits.attempts_max;
}

#define ERROR_STILL_RUNNING BYTES("still_running")

/* Is it a compensation that polls for the end of an overdue step? */
static inline bool task_is_blocked(const struct task *t)
{
	return t->of != NONE && t->st <= TASK_CALL && t->asking &&
	       t->failures == 0 && bytes_equal(t->error, ERROR_STILL_RUNNING);
}

/* What an operator may help. */
static inline bool task_failing(const struct task *t)
{
	return t->st == TASK_STUCK || (t->st == TASK_WAIT && t->failures > 0);
}

static inline const struct state *task_def(const struct run *r,
					   const struct task *t)
{
	return &r->frames[t->frame]->def->states[t->state];
}

/* The name that users know the task by. */
static inline struct bytes task_name(const struct run *r, const struct task *t)
{
	const struct task *step = t->of == NONE ? t : r->tasks[t->of];

	return step->label.len > 0 ? step->label : task_def(r, t)->name;
}

static inline bool task_sleeps(const struct run *r, const struct task *t)
{
	return t->st == TASK_WAIT && task_def(r, t)->type == STATE_SLEEP;
}

/* NULL for the outermost one. */
static inline const struct frame *frame_above(const struct run *r,
					      const struct frame *f)
{
	return f->up == NONE ? NULL : r->frames[f->up];
}

/* for (each task that is active, also such as come to be in the body) */
#define ACTIVE_TASKS(r, t)                                                     \
	for (const struct task *t = active_after((r), NULL); t;                \
	     t = active_after((r), t))

static inline const struct task *active_after(const struct run *r,
					      const struct task *t)
{
	const struct list *node = t ? t->active.next : r->active.next;

	for (; node != &r->active; node = node->next) {
		t = CONTAINER_OF(node, struct task, active);
		if (task_active(t))
			return t;
	}
	return NULL;
}

/* ---- items.c; E_NOMEM all ---- */

void run_init(struct run *r, const struct saga_def *def, struct arena *a,
	      struct arena *keep);
MUST_CHECK int run_add_frame(struct run *r, const struct saga_def *def,
			     struct frame **out);
MUST_CHECK int run_add_task(struct run *r, uint32_t frame, uint32_t state,
			    struct task **out);
MUST_CHECK int run_add_member(struct run *r, struct frame *f,
			      struct member **out);
MUST_CHECK int run_add_early(struct run *r, struct early **out);
/* It will be changed. */
void item_touch(struct run *r, const struct item *item);
struct task *task_edit(struct run *r, const struct task *t);
struct frame *frame_edit(struct run *r, const struct frame *f);
/* What ended or was settled leaves the lists. */
void run_sweep(struct run *r);
/* An array that grows in .keep. */
MUST_CHECK int run_grow(struct run *r, void *list, size_t size, size_t n,
			size_t *cap);

/* Adds "task N "step": text" to the turn's notes, unless it has many. */
MUST_CHECK int run_note(struct run *r, const struct task *t, struct bytes text);
/* Sets r->no to before"step"behind, and returns err (or E_NOMEM). */
MUST_CHECK int run_refuse(struct run *r, int err, const char *before,
			  struct bytes step, const char *behind);

/* ---- agenda.c; E_NOMEM all ---- */

void agenda_init(struct agenda *agenda, struct arena *keep);
void agenda_changed(struct run *r, struct task *t);
/* Files the tasks that changed. Nobody may hold a task for editing across it. */
MUST_CHECK int agenda_update(struct run *r);
/* The tasks of .calls or .timeouts whose time has come, the oldest first. */
MUST_CHECK int agenda_due(struct run *r, const struct heap *heap,
			  const struct task ***out, size_t *n);
/* The first task of one of the heaps; NULL if it is empty. */
const struct task *agenda_first(const struct run *r, const struct heap *heap);

/* ---- pivot.c ---- */

/* Is the service state a point of no return? `last`: its machine is the outermost
 * one, or pivot_reaches_into() holds for every state around it. */
bool state_is_pivot(const struct state *s, bool last);
/* Do the final states of this state's sub-machine count as final in `def`? */
bool pivot_reaches_into(const struct saga_def *def, const struct state *s);
/* Sets or clears t->pivot. */
void pivot_set(struct run *r, struct task *t, bool passed);
/* The task may have run: sets t->pivot if it is a point of no return. */
MUST_CHECK int pivot_pass(struct run *r, struct task *t);
/* After a restart: passes the pivots that an earlier release has called. */
MUST_CHECK int pivot_restore(struct run *r);
/* Before a call. *allowed is false if the task is a point of no return and the
 * run is bound to fail; the task is then dropped in this turn. */
MUST_CHECK int pivot_admit(struct run *r, struct task *t, bool *allowed);
/* The frame has reached a Fail or a CompensationTrigger: may it compensate? */
bool pivot_lets_fail(struct run *r, const struct frame *f);
/* Lets the failures take their course that hung only because of a pivot. */
MUST_CHECK int pivot_release(struct run *r);
/* An order to compensate. E_STATE (r->no) unless an operator may overrule the
 * pivots; *message then says which step stands. */
MUST_CHECK int pivot_overrule(struct run *r, bool cancel,
			      struct bytes *message);
/* The run's deadline, or 0 if none applies at present. */
uint64_t run_deadline(const struct run *r);
/* Fails the run if that deadline has passed. */
bool run_expire(struct run *r);

/* ---- code.c: for a run with def->code; E_INVALID means that *why is filled ---- */

/* Can a step have this name? */
bool code_is_name(struct bytes name);
/* Does the task only ask the code for its next step? False in any other run. */
bool code_resumes(const struct run *r, const struct task *t);
/* Is it a step that releases up to 0.4.0 would run by the wrong rules? */
bool code_has_options(const struct run *r, const struct task *t);
/* The version of the code that began the run, or 0 before its first plan. */
MUST_CHECK int code_version(const struct run *r, uint64_t *out);
/* The journal of the tasks before `end`, as a JSON array. */
void code_put_journal(const struct run *r, size_t end, struct buf *out);
/* Gives a new task its planned name, options, duration or error. */
MUST_CHECK int code_enter(struct run *r, struct task *t);
/* The body of the task's call, in the turn's arena. */
MUST_CHECK int code_body(struct run *r, const struct task *t,
			 struct bytes *out);
/* Keeps the service's response: a result and the next plan. */
MUST_CHECK int code_keep_response(struct run *r, struct task *t,
				  const struct val *response,
				  struct failure *why);
/* Keeps an answer from outside, or an operator's result. */
MUST_CHECK int code_keep_result(struct run *r, struct task *t,
				const struct val *result, struct failure *why);
/* The state after a task that was completed or skipped; NO_STATE for none. */
uint32_t code_route(struct run *r, const struct task *t);
/* May the attempt of a limited step still be running after this failed call? */
bool code_attempt_lasts(const struct run *r, const struct task *t, bool unsent);
/* Are the step's attempts used up? Its further calls only settle it. */
bool code_gives_up(const struct task *t);
/* The way back into the code after a refusal; NULL after any other failure. */
const struct catch *code_catch(struct run *r, struct task *t);
/* Before a pivot is called: settles it as refused if the run keeps an early refusal
 * that the code has not received from this step yet. E_NOMEM. */
MUST_CHECK int code_admit(struct run *r, struct task *t);
/* Before an operator's forward. Returns whether it has set the run going itself. */
bool code_forward(struct run *r);
/* Reopens this completed wait, if the code reports that it cannot read the answer. */
bool code_retract_answer(struct run *r, const struct task *t);
/* Gives a step a new round if the service has stored that its attempts are used up. */
void code_renew(struct task *t);
/* Before an operator's skip, whose task or result it may change in *e.
 * E_STATE, E_INVALID: r->no says why. */
MUST_CHECK int code_skip(struct run *r, struct saga_event *e);
/* Adds the function's return value to the data. */
MUST_CHECK int code_finish(struct run *r);

/* ---- forecast.c ---- */

struct bytes refusal_error(const struct early *refusal);
/* Before a pivot is called: fails its frame, or one around it, if a kept refusal
 * would fail that frame afterwards. E_NOMEM. */
MUST_CHECK int forecast_refusals(struct run *r, const struct task *pivot);

/* ---- task_inputs.c: E_INVALID means that *why is filled ---- */

MUST_CHECK int own_keep_inputs(struct run *r, struct task *t,
			       struct failure *why);
/* `values` is what `output` assigns. */
MUST_CHECK int own_keep_outputs(struct run *r, struct task *t,
				const struct val *output,
				const struct val *values, struct failure *why);
/* The response of a waiting step's action. One that is unusable gives nothing. */
MUST_CHECK int own_keep_response(struct run *r, struct task *t,
				 struct bytes json);
/* Turns the data in *root into what the compensation of `of` sees. */
MUST_CHECK int own_overlay(struct run *r, const struct task *of,
			   const struct val **root);

/* ---- early.c ---- */

/* The whole way to the waiting step that `step` names in the definition.
 * E_NOTFOUND, E_STATE: r->no says why. */
MUST_CHECK int early_resolve(struct run *r, struct bytes step,
			     struct bytes *out);
/* The name of its state, without the way to it. */
struct bytes early_name(const struct run *r, const struct early *early);
/* NULL if no answer is kept for it. */
const struct early *early_find(const struct run *r, struct bytes step);
/* E_LIMIT: r->no says why. */
MUST_CHECK int early_keep(struct run *r, struct bytes step, uint64_t number,
			  const struct saga_event *e);
/* The answer is not kept any longer; returns it as an event. */
struct saga_event early_take(struct run *r, const struct early *early);
/* Marks a saga as code with IGNORES_EARLY, unless it has failed already. */
void early_ignore(struct run *r);
/* The first kept completion of a step that has a compensation or is a point of no
 * return; NULL if there is none. The run must not end as compensated with one. */
const struct early *early_standing(const struct run *r);
/* Such a completion, if it holds up the compensation of the run; else NULL. */
const struct early *early_blocking(const struct run *r);
/* What the operator is told about it. E_NOMEM. */
MUST_CHECK int early_explain(const struct run *r, const struct early *early,
			     struct failure *out);
/* The operator skips the blocking completions; returns how many there were. */
size_t early_skip(struct run *r);
size_t early_count_skipped(const struct run *r);

/* ---- state.c ---- */

/* All of them, wherever they are stored. */
void run_put_items(const struct run *r, struct buf *out);
/* The head, and the pages that changed; E_NOMEM. */
MUST_CHECK int run_write(struct run *r, struct saga_turn *turn);
/* E_CORRUPT, E_VERSION too. It was initialised. */
MUST_CHECK int run_read(struct run *r, struct bytes head,
			const struct bytes *pages, size_t n);
/* What run_write() gave is there now. */
void run_stored(struct run *r, struct bytes head);

/* ---- saga.c: errors as of saga_begin() and saga_step() ---- */

MUST_CHECK int run_begin(struct run *r, const struct saga_start *start,
			 struct saga_turn *turn);
MUST_CHECK int run_step(struct run *r, const struct saga_event *event,
			struct saga_turn *turn);
MUST_CHECK int run_say(const struct run *r, struct saga_turn *turn);

/* ---- data.c: E_INVALID means that *why is filled ---- */

/* What the expressions of a task (or of a frame: task NULL) see. */
MUST_CHECK int data_scope(struct run *r, const struct frame *f,
			  const struct task *t, struct expr_scope *out);
/* These three evaluate for task t, which decides what an absent value means.
 * With t NULL it is null, without a note. */
MUST_CHECK int data_form(struct run *r, const struct task *t,
			 const struct form *form,
			 const struct expr_scope *scope, const struct val **out,
			 struct failure *why);
MUST_CHECK int data_eval(struct run *r, const struct task *t,
			 const struct expr *e, const struct expr_scope *scope,
			 const struct val **out, struct failure *why);
MUST_CHECK int data_test(struct run *r, const struct task *t,
			 const struct expr *e, const struct expr_scope *scope,
			 bool *out, struct failure *why);
/* The frame, which is new, has these data; E_INVALID: no object, and no *why. */
MUST_CHECK int data_take(struct run *r, struct frame *f, struct bytes json);
/* Set the members of `values` in the frame's data. */
MUST_CHECK int data_assign(struct run *r, const struct frame *f,
			   const struct val *values, struct failure *why);
/* A stored member. */
MUST_CHECK int data_restore(struct run *r, struct frame *f, struct bytes key,
			    struct bytes json, uint32_t size);
/* All data as JSON, or as much of them as there was when it was so long. */
MUST_CHECK int data_text(struct run *r, const struct frame *f, uint32_t len,
			 struct bytes *out);
/* As JSON that stays; E_INVALID if it is too much. */
MUST_CHECK int data_print(struct run *r, const struct val *v, struct bytes *out,
			  struct failure *why);
MUST_CHECK int data_copy(struct run *r, struct failure from,
			 struct failure *out);

/* ---- task.c ---- */

/* Fill in the input and let it be called. */
MUST_CHECK int task_prepare(struct run *r, struct task *t);
MUST_CHECK int task_call(struct run *r, struct task *t);
/* Its sub-machine has succeeded, and stands. */
bool task_has_part(const struct run *r, const struct task *t);
/* The same attempt, which may have left before. */
MUST_CHECK int task_call_again(struct run *r, struct task *t, bool left);
MUST_CHECK int task_done(struct run *r, struct task *t,
			 const struct val *output);

enum how {
	HOW_REFUSED, /* definitely not done */
	HOW_UNKNOWN,
	HOW_UNSENT,    /* it never left */
	HOW_OVERDUE,   /* in progress until its time was over */
	HOW_UNSTARTED, /* as HOW_UNKNOWN, but it uses up no attempt */
};

MUST_CHECK int task_failed(struct run *r, struct task *t, enum how how,
			   struct failure why);
/* A call failed without a word from the participant: HOW_UNKNOWN or HOW_UNSENT. */
MUST_CHECK int task_unheard(struct run *r, struct task *t, enum how how,
			    struct failure why);
/* It says that it is under way: ask again later. */
MUST_CHECK int task_busy(struct run *r, struct task *t);
/* Has the time come after which "in progress" is no answer any more? */
bool task_is_overdue(const struct run *r, const struct task *t);
/* Keep its output, as the state says; E_INVALID: *why is filled. */
MUST_CHECK int task_keep(struct run *r, struct task *t,
			 const struct val *output, struct failure *why);
/* The state's Catch for this error, or NULL. */
const struct catch *state_catch(const struct state *s, struct bytes error);
/* It cannot be retried: catch, or fail the frame. */
MUST_CHECK int task_give_up(struct run *r, struct task *t, enum task_state st);
void task_settle(struct run *r, struct task *t, enum task_state st);
/* A hung task that calls nothing leaves the run. */
void task_drop(struct run *r, struct task *t);
/* It cannot go on, and cannot fail its frame: it waits for an operator. */
void task_hang(struct task *t, struct failure why);
/* What an output assigns in the data; t as for data_form(). */
MUST_CHECK int task_values(struct run *r, const struct task *t,
			   const struct state *s, const struct val *output,
			   const struct val **out, struct failure *why);
/* Let the world call its service. */
MUST_CHECK int task_add_call(struct run *r, const struct task *t,
			     uint64_t timeout_ms);
/* How long to wait after its last failure. */
uint64_t task_pause(const struct run *r, const struct task *t);
/* The longest that its next attempt, or an answer from outside, may be away. */
uint64_t task_rest(const struct run *r, const struct task *t);
/* Go on behind a settled task. */
void task_route(struct run *r, const struct task *t);

/* ---- wait.c ---- */

/* Does it wait for an answer from outside? */
bool task_waits(const struct run *r, const struct task *t);
/* In place of task_call(), of on_answer() and of what a call's silence means. */
MUST_CHECK int wait_call(struct run *r, struct task *t, bool again);
MUST_CHECK int wait_noted(struct run *r, struct task *t, enum saga_answer how,
			  struct bytes output, struct failure why);
/* Is its action in flight, so that a compensation could overtake it? */
bool wait_is_acting(const struct run *r, const struct task *t);
/* Has it neither an answer nor run out of time? */
bool wait_may_call(const struct run *r, const struct task *t);
void wait_drop(struct run *r, struct task *t);
/* The run is being compensated: hands each kept completion to a task that will be
 * compensated, where that is possible. */
MUST_CHECK int wait_take_unreached(struct run *r);
MUST_CHECK int wait_answer(struct run *r, const struct saga_event *e);
MUST_CHECK int wait_look(const struct run *r, const struct heap *heap,
			 struct saga_waiting *out);
/* See saga_answers(). */
MUST_CHECK int wait_put_answers(const struct run *r, struct buf *out);
/* See saga_live_waits(). */
MUST_CHECK int wait_put_waits(const struct run *r, struct buf *out);
/* The step as people name it: "Parcels[2]/Approve". */
void wait_put_step(const struct run *r, const struct task *t, struct buf *out);

/* ---- repair.c: what an operator gives; on an error r->no says why ---- */

/* The input of the event's task, which is failing. */
MUST_CHECK int repair_input(struct run *r, const struct saga_event *e);
/* The output of a task that is skipped. */
MUST_CHECK int repair_output(struct run *r, struct task *t, struct bytes json);

/* ---- loop.c ---- */

MUST_CHECK int loop_prepare(struct run *r, struct task *t);
MUST_CHECK int loop_advance(struct run *r, const struct task *t);
/* One of its elements is settled. */
void loop_settled(const struct task *t, const struct task *element);
/* The collection. E_CORRUPT, E_NOMEM. */
MUST_CHECK int loop_list(struct run *r, const struct task *t,
			 const struct val **out);

/* ---- frame.c ---- */

/* The frame goes no further; what it did will be undone. */
void frame_fail(struct run *r, const struct frame *of, struct failure why);
/* Of a graph that was looked at: a step of it is. */
void graph_settled(const struct frame *f, const struct task *t);
MUST_CHECK int frame_new(struct run *r, struct task *t);
/* Move everything until only the world can move it. */
MUST_CHECK int frames_advance(struct run *r);
MUST_CHECK int frame_enter(struct run *r, uint32_t frame, uint32_t state);
/* Drops a hung task that calls nothing, and enters its state again. */
MUST_CHECK int frame_reenter(struct run *r, struct task *t);
/* A task whose Status will fail the machine at its end; NULL if there is none. */
const struct task *frame_open_failure(const struct run *r,
				      const struct frame *f);
/* The failure of such a task. E_NOMEM. */
MUST_CHECK int status_failure(struct run *r, const struct task *t,
			      struct failure *out);

/* ---- compensate.c ---- */

/* Nothing of the run is waited for any more because it is in progress; how many
 * there were. */
size_t compensate_now(struct run *r);
MUST_CHECK int compensate_settle(struct run *r, uint32_t frame);
MUST_CHECK int compensate_advance(struct run *r, uint32_t frame);
/* Is there anything that stands and could be undone? */
MUST_CHECK int compensate_could(struct run *r, uint32_t frame, bool *out);
/* It is done, or may be, and there is something that undoes it. */
bool task_undoable(const struct run *r, const struct task *t);
/* Undo this task, whatever becomes of the others. */
MUST_CHECK int compensate_one(struct run *r, const struct task *of);
/* Fills turn->uncompensated according to turn->status. E_NOMEM. */
MUST_CHECK int compensate_leftovers(const struct run *r,
				    struct saga_turn *turn);
/* It may be undone later. */
void compensate_note(struct run *r, struct task *t);
/* After task_busy(): decides task_is_blocked(). `barrier_held` as in saga_event. E_NOMEM. */
MUST_CHECK int compensate_check_blocked(struct run *r, struct task *t,
					bool barrier_held);
void compensate_done(struct run *r, struct task *t, enum task_state st);
MUST_CHECK int frame_ended(struct run *r, uint32_t frame,
			   enum saga_status result);

#endif
