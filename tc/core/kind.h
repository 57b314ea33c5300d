#ifndef TC_CORE_KIND_H
#define TC_CORE_KIND_H

/*
 * The tables through which the generic core reaches each kind of transaction.
 *
 *   kind      decided by                            table in
 *   plain     its initiator, or its timeout         decide.c
 *   message   its producer, or a check-back         message.c
 *   saga      a state machine that tc/saga runs     sagas/saga_kind.c
 *   engine    Seata's saga engine in a service      sagas/engine.c
 *
 * Code in sagas/ calls the generic core directly. The generic core calls back
 * only through these tables, and only wiring.c names them.
 */

#include "tc/core/core_view.h"
#include "tc/core/ending.h"
#include "tc/core/job.h"
#include "tc/core/parts/record.h"

/* Saga steps that wait for an external answer (saga_turn.waiting). */
struct saga_waits {
	size_t n;
	uint32_t task; /* this and the following describe the first of them */
	uint64_t until_wall_ms;
	struct bytes step;
	struct bytes why; /* for people; with .n 0, about a step that sleeps */
};

/* What views, metrics and the archive show of a transaction beyond struct gtx.
 * Everything is borrowed from the transaction. */
struct gtx_facts {
	struct bytes key;              /* business key */
	struct bytes machine, version; /* of a saga's definition */
	struct bytes error;            /* last error, branches aside */
	struct saga_waits waits;
	bool outlasts_deadline; /* a saga retries a step, and its deadline is suspended */
	size_t skipped; /* a saga's steps that an operator has skipped */
	enum skippable failing; /* what a skip would pass over */
	struct lane *asked; /* the participant it waits for, branches aside */
	struct lane
		*hindered; /* that of a saga's step that fails or is stuck */
	uint64_t moved_wall_ms; /* when a saga last made progress */
	bool stalled; /* the time since its decision counts as overdue */
	const struct timer *timer; /* fires next, branches aside */
	enum next_event next;      /* what happens when it does */
};

#define KIND_PASS 1 /* from .request: the generic handler takes over */

/* Every hook but .timeout may be NULL. */
struct kind_hooks {
	/* A service does the work and then reports the outcome. The transaction
	 * is stored from its begin, and its decision is its end: no phase two. */
	bool by_engine;

	/* Builds the kind's state from the record of a new or a loaded
	 * transaction. OK, E_NOMEM or E_CORRUPT. */
	int (*init)(struct core *c, struct gtx *g, const struct gtx_record *r);
	/* The inverse: adds that state to the record. */
	void (*record)(const struct gtx *g, struct gtx_record *r);

	/* Sees each request that names the transaction before the generic
	 * handler does. One unit: OK (answered), E_NOMEM or KIND_PASS. */
	int (*request)(struct core *c, struct gtx *g, const struct request *rq);
	/* gtx.timer fired. One unit: OK or E_NOMEM. */
	int (*timeout)(struct core *c, struct gtx *g);
	/* An operator paused or resumed the whole transaction. */
	void (*pause)(struct core *c, struct gtx *g, bool paused);

	/* Stages the kind's part of ending_stage(): rows, e->detail, and what
	 * e->tomb keeps. OK or E_NOMEM; ending_discard() takes it back. */
	int (*end)(struct core *c, struct gtx *g, const struct ender *by,
		   struct ending *e);
	/* The transaction has ended, or the core is being freed. Stops all work;
	 * effects of this step may still point into its memory. */
	void (*retire)(struct core *c, struct gtx *g);
	/* Frees the kind's state, even if it is half built. */
	void (*free)(struct core *c, struct gtx *g);

	/* Overrides the defaults that gtx_facts() has put into *f. */
	void (*describe)(const struct gtx *g, struct gtx_facts *f);
	/* Mixes the kind's visible state into gtx_revision(). */
	uint64_t (*revision)(const struct gtx *g, uint64_t hash);
	/* Asserts the kind's invariants, and counts its own jobs by place. */
	void (*check)(const struct core *c, const struct gtx *g,
		      size_t jobs[PLACES]);
};

/* The state that sagas keep outside any one transaction (core.sagas): deployed
 * machines, calls in flight, runs to resume. No hook may be NULL. */
struct sagas_hooks {
	int (*init)(struct core *c);
	/* After the last transaction is freed; also after a failed .init. */
	void (*fini)(struct core *c);
	/* Takes a ROW_SAGA or ROW_MACHINE; .ready then links runs to their
	 * transactions. OK, E_NOMEM, E_CORRUPT or E_VERSION. */
	int (*load)(struct core *c, const struct row *row);
	int (*ready)(struct core *c);
	/* Handles RQ_SAGA_*, RQ_MACHINE_* and RQ_OUTCOME. One unit. */
	int (*request)(struct core *c, const struct request *rq);
	/* Does the request repeat an answer that this completed saga accepted?
	 * OK if so, E_TIMEOUT if its step timed out, else E_NOTFOUND; or E_NOMEM. */
	int (*repeats)(struct core *c, const struct request *rq,
		       const struct tomb *tomb);
	/* One unit of pending work: 1 done, 0 there is none, or E_NOMEM. */
	int (*unit)(struct core *c);
	/* The step is out of memory: drops the effects that .unit would have handled. */
	void (*abandon)(struct core *c);
	/* Checks the REGISTER of a delivery to a saga. With OK, *participant is the one
	 * for its branch, or empty if it was refused. E_NOMEM; E_AGAIN as of recall_key(). */
	int (*admit)(struct core *c, struct gtx *g, const struct request *rq,
		     struct bytes *participant);
	/* Frees what the previous step buried. */
	void (*sweep)(struct core *c);
	void (*check)(const struct core *c);
};

struct wiring {
	const struct kind_hooks *kinds[KIND_SAGA + 1];
	const struct kind_hooks *engine; /* KIND_PLAIN, begun with an engine */
	const struct job_hooks *jobs[JOB_KINDS];
	const struct sagas_hooks *sagas;
};

/* For core_new(); everything else reads core.wiring. */
extern const struct wiring core_wiring;

#endif
