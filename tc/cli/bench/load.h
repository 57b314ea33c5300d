#ifndef TC_CLI_BENCH_LOAD_H
#define TC_CLI_BENCH_LOAD_H

/*
 * The load generator of `treaty bench`. It starts transactions, sequences their requests
 * and measures their latency. A driver encodes the requests for one protocol (agents.c,
 * http.c, seata.c).
 *
 * Rules
 * -----
 *  - A fixed number of slots each run one transaction at a time. In a closed loop, a
 *    slot starts the next when the last is decided. In an open loop (.rate),
 *    transactions are due at fixed intervals and latency counts from the due time, which
 *    avoids coordinated omission.
 *  - Latency ends with the reply to the decision. Phase two continues afterwards, until
 *    load_is_drained().
 *  - This process plays all participants.
 *  - A refused branch is counted, and its transaction is rolled back. Any other refusal
 *    stops the load and sets .why.
 */

#include "tc/cli/bench/histogram.h"

#include "base/buf.h"
#include "tc/cli/memory.h"

/* Names the benchmark's application, resource and transactions. */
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
	LOAD_MODES, /* the count */
};

struct load_plan {
	enum load_mode mode;
	/* The listener's address. At most one is set; with neither, the load uses HTTP. */
	const char *agents, *seata;
	const char *key;    /* the file of an application's key, or NULL */
	const char *http;   /* the HTTP listener, as tcp://host:port */
	const char *head;   /* HTTP authentication headers */
	const char *listen; /* host:port for treatyd's callbacks */
	size_t clients, in_flight;
	size_t branches; /* or steps, for a saga */
	uint64_t rate;   /* transactions per second; 0: closed loop */
	bool deferred;   /* agents: the begin travels with the first branch */
};

enum load_step { STEP_BEGIN, STEP_BRANCH, STEP_DECIDE, STEP_UNDO };

struct load_slot {
	enum load_step step;
	size_t branches; /* registered */
	uint64_t due_us;
	char xid[LOAD_XID_MAX + 1];
};

/* The coordinator's reply to a slot's request. */
struct load_reply {
	int err;
	struct bytes xid, text;
};

struct load;

struct load_driver {
	/* Connects. An error sets l->why. */
	int (*open)(struct load *l);
	void (*close)(struct load *l);
	/* Queues the request for l->slots[i].step. */
	void (*request)(struct load *l, size_t i);
	/* Flushes the output, waits up to `wait_us`, and passes replies to
	 * load_on_reply(). An error sets l->why. */
	int (*poll)(struct load *l, uint64_t wait_us);
	/* Rolls back a transaction that has no slot, and ignores the reply. */
	void (*roll_back)(struct load *l, struct bytes xid);
};

struct load {
	const struct load_plan *plan;
	const struct load_driver *driver;
	void *driver_state;
	struct buf coordinator; /* its name, if the protocol reports it */
	struct buf resource;    /* the resource on which the load takes locks */
	bool single_request;    /* one request begins and decides */

	struct load_slot *slots;
	size_t n_slots;
	uint32_t *free_slots; /* a ring */
	size_t first_free, n_free;
	bool running;           /* new transactions are started */
	uint64_t to_hold, held; /* transactions kept undecided */
	double next_due_us;

	struct latency_histogram latency;
	uint64_t decided, refused;
	uint64_t commands_received, commands_expected; /* phase two */
	int error;                                     /* stops the load */
	struct buf why; /* the error, or the first refusal */
};

/* An error sets .why. Call load_fini() even then. */
MUST_CHECK int load_init(struct load *l, const struct load_plan *plan);
void load_fini(struct load *l);

/* Begins n transactions that stay undecided, or fewer if over() turns true. An error
 * sets .why. */
MUST_CHECK int load_hold(struct load *l, uint64_t n, bool (*over)(void));
void load_begin(struct load *l);
/* Runs the load until `until_us`. An error is final and sets .why. */
MUST_CHECK int load_serve(struct load *l, uint64_t until_us);
/* Stops starting transactions. */
void load_end(struct load *l);
/* True once all slots are free and all phase-two commands have arrived. */
bool load_is_drained(const struct load *l);
/* The number of overdue transactions in an open loop. */
uint64_t load_backlog(const struct load *l, uint64_t now_us);

/* ---- for the drivers ---- */

extern const struct load_driver load_agents, load_http, load_seata;

void load_on_reply(struct load *l, size_t slot, const struct load_reply *a);
/* Sets .error, and .why for the first error. Returns `err`. */
int load_fail(struct load *l, int err, const char *fmt, ...) PRINTF_LIKE(3, 4);

#endif
