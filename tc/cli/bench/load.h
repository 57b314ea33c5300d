#ifndef TC_CLI_BENCH_LOAD_H
#define TC_CLI_BENCH_LOAD_H

/*
 * Transactions without end, for `treaty bench`: who begins them, in which order
 * they ask, and how long they take. What a request looks like is the door's
 * matter (agents.c, http.c, seata.c).
 *
 * Rules
 * -----
 *  - There is a fixed number of places, each with one transaction at a time.
 *    Closed loop: a place begins the next one when the last one is decided.
 *    Open loop (.rate): they are due at even intervals, whether places are free
 *    or not, and a time counts from when it was due. So a coordinator that
 *    stands still for a second is seen to do so.
 *  - A time ends with the answer that the decision is made. Phase two goes on
 *    behind it; load_quiet() says when it is over, too.
 *  - All participants are this process.
 *  - A branch that is refused is counted, and its transaction rolled back.
 *    Anything else that is refused ends the load: .why says what it was.
 */

#include "tc/cli/bench/histogram.h"

#include "base/buf.h"

/* By these everybody knows what is not real. */
#define LOAD_NAME "treaty-bench"

#define LOAD_XID_MAX 128

enum load_mode {
	LOAD_EMPTY,
	LOAD_AT,
	LOAD_TCC,
	LOAD_XA,
	LOAD_MESSAGE,
	LOAD_SAGA,
	LOAD_ROLLBACK,
	LOAD_HOT_ROW,
	LOAD_MODES, /* how many */
};

struct load_plan {
	enum load_mode mode;
	/* The address of the door: one of these; both NULL: the HTTP door. */
	const char *agents, *seata;
	const char *key;    /* the file of an application's key, or NULL */
	const char *http;   /* of that one, tcp://host:port */
	const char *head;   /* lines that say who asks there */
	const char *listen; /* where this process is called, host:port */
	size_t clients, in_flight;
	size_t branches; /* of a saga: steps */
	uint64_t rate;   /* begun in a second; 0: closed loop */
	bool deferred;   /* agents: the begin travels with the first branch */
};

enum load_step { STEP_BEGIN, STEP_BRANCH, STEP_DECIDE, STEP_UNDO };

struct load_place {
	enum load_step step;
	size_t branches; /* registered */
	uint64_t due_us;
	char xid[LOAD_XID_MAX + 1];
};

/* What is answered to a place. */
struct load_answer {
	int err;
	struct bytes xid, text;
};

struct load;

struct load_door {
	/* Connect. OK, or anything else with l->why. */
	int (*open)(struct load *l);
	void (*close)(struct load *l);
	/* Queue the request of l->places[i].step. */
	void (*ask)(struct load *l, size_t i);
	/* Send what is queued, wait for something to come, but not for longer
	 * than that, and hand it to load_answered(). Not OK: with l->why. */
	int (*turn)(struct load *l, uint64_t wait_us);
	/* Roll back one that nobody here knows, and forget the answer. */
	void (*roll_back)(struct load *l, struct bytes xid);
};

struct load {
	const struct load_plan *plan;
	const struct load_door *door;
	void *of_door;
	struct buf coordinator; /* whom the door belongs to; empty: not said */
	struct buf resource;    /* whose locks are taken */
	bool at_once;           /* one request begins and decides */

	struct load_place *places;
	size_t n_places;
	uint32_t *free_places; /* a ring */
	size_t first_free, n_free;
	bool on;                /* more are begun */
	uint64_t to_hold, held; /* of those that stay undecided */
	double next_due_us;

	struct latency_histogram times;
	uint64_t decided, refused;
	uint64_t told, to_be_told; /* commands of phase two */
	int trouble;               /* not OK: it is over */
	struct buf why;            /* of it, or of the first refusal */
};

/* load_fini() it in any case. Not OK: .why. */
MUST_CHECK int load_init(struct load *l, const struct load_plan *plan);
void load_fini(struct load *l);

/* Begin so many that stay undecided; `over` ends it early. Not OK: .why. */
MUST_CHECK int load_hold(struct load *l, uint64_t n, bool (*over)(void));
void load_begin(struct load *l);
/* Serve until then. Not OK: it is over, .why. */
MUST_CHECK int load_serve(struct load *l, uint64_t until_us);
/* Begin no more. */
void load_end(struct load *l);
/* Nothing is open here, and every participant was told. */
bool load_quiet(const struct load *l);
/* How many are late to begin; only in an open loop. */
uint64_t load_late(const struct load *l, uint64_t now_us);

/* ---- for the doors ---- */

extern const struct load_door load_agents, load_http, load_seata;

void load_answered(struct load *l, size_t place, const struct load_answer *a);
/* Set .why, unless it is set, and .trouble. Returns `err`. */
int load_fail(struct load *l, int err, const char *fmt, ...) PRINTF_LIKE(3, 4);

#endif
