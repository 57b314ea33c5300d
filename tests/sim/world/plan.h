#ifndef TESTS_SIM_WORLD_PLAN_H
#define TESTS_SIM_WORLD_PLAN_H

/*
 * A random saga: its structure, from which the oracle learns what effects to
 * expect, and its JSON definitions, which are all that the coordinator sees.
 *
 * Every call names its step, and an *instance*: the path through sub-machines,
 * rounds and loop elements, such as "/S1[0]/S5#2".
 */

#include "base/buf.h"
#include "tests/random/dice.h"

#define PLAN_MACHINES_MAX 4
#define PLAN_CHAIN_MAX    5 /* steps of one machine, without their fallbacks */
#define PLAN_STEPS_MAX    (2 * PLAN_MACHINES_MAX * PLAN_CHAIN_MAX)
#define PLAN_INSTANCE_MAX 64 /* bytes */
#define PLAN_WAIT_MS      8000

enum plan_kind { PLAN_CALL, PLAN_WAIT, PLAN_SLEEP, PLAN_SUB };

enum plan_retry {
	PLAN_RETRY_DEFAULT,
	PLAN_RETRY_ALL, /* in a state machine also refusals, and sub-machines */
	PLAN_RETRY_NEVER,
	PLAN_RETRIES
};

/* Where a Catch leads. */
enum plan_catch {
	PLAN_NO_CATCH,
	PLAN_FALLBACK,     /* to another call, and on to the next step */
	PLAN_UNDO_FAIL,    /* to a CompensationTrigger, then Fail */
	PLAN_UNDO_INSTEAD, /* to a CompensationTrigger, then one last call */
};

struct plan_step {
	unsigned id; /* its name is "S<id>" */
	enum plan_kind kind;
	bool calls;       /* it has an action */
	bool compensated; /* and a compensation */
	bool marked;      /* as a point of no return */
	bool harmless;    /* its effect may outlast a compensated run */
	bool by_task; /* a wait that is answered by task number, not by name */
	bool async;
	bool by_status; /* its service refuses in the body of a success */
	unsigned after; /* graph: a bit for each earlier step that it awaits */
	unsigned parallel; /* 0: no loop */
	unsigned rounds;   /* how often a Choice has it entered; 1: no Choice */
	enum plan_retry retry;
	unsigned timeout_ms, sleep_ms;
	unsigned
		earliest_ms; /* after the start, because of the sleeps before it */
	enum plan_catch on_error;
	const struct plan_step *fallback;
	const struct plan_machine *sub;
};

struct plan_machine {
	unsigned id; /* its name is "M<id>" */
	bool graph, strict, forward;
	unsigned items; /* elements of each of its loops */
	const struct plan_step *steps[PLAN_CHAIN_MAX];
	unsigned n_steps;
};

struct plan {
	struct plan_machine machines[PLAN_MACHINES_MAX]; /* outermost first */
	unsigned n_machines;
	struct plan_step steps[PLAN_STEPS_MAX];
	unsigned n_steps;
	const char *service; /* an agent's service, or a URL */
	bool irreversible;   /* some step is a point of no return */
	bool forward;        /* some machine recovers forward */
	bool dead_ends; /* a wait, a Status or a trigger: no retry gets past it */
};

void plan_draw(struct plan *p, struct dice *dice);
void plan_put_definition(struct buf *out, const struct plan *p,
			 const struct plan_machine *m);
/* The data with which a machine starts; `at` is a JSON string's content. */
void plan_put_input(struct buf *out, const struct plan_machine *m,
		    const char *at);

/* How often a step runs each time that its machine does. */
unsigned plan_instances(const struct plan_machine *m,
			const struct plan_step *s);
/* The n-th of these, in the machine instance `at`. */
void plan_instance(char out[PLAN_INSTANCE_MAX], const char *at,
		   const struct plan_step *s, unsigned n);

#endif
