#ifndef TC_DOOR_CALLER_IMPL_H
#define TC_DOOR_CALLER_IMPL_H

/* Inside of the caller only: its door (caller.c), its queues (caller/queue.c)
 * and one transfer of libcurl's (caller/call.c). */

#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "tc/door/caller/caller.h"
#include "tc/door/caller/outcome.h"

#include <curl/curl.h>

#define SUSPECTS_MAX 32 /* paths of one target; the oldest is forgotten */

/* A method and path whose last call timed out. */
struct suspect {
	uint64_t hash;
	const struct call *probe; /* its one active call, or NULL */
};

struct target {
	struct map_node by_origin;
	struct bytes origin; /* owned, behind the struct */
	struct list waiting;
	struct list held; /* waiting calls to suspect paths */
	size_t n_held;
	struct list ready; /* on caller.ready: has one waiting and a place */
	size_t n_active;
	size_t n_connecting; /* active calls without a connection yet */
	size_t n_probes;     /* active calls to suspect paths */
	bool unreachable;    /* the last attempt to connect failed */
	struct suspect suspects[SUSPECTS_MAX]; /* oldest first */
	size_t n_suspects;
	size_t n_silent;    /* paths that timed out since the last response */
	uint64_t probed_ms; /* when the last probe began */
	struct list idle;   /* on caller.ailing: kept only for its failures */
};

/* What a call says about its target. */
enum opinion {
	TARGET_AS_BEFORE,
	TARGET_ANSWERS,
	TARGET_UNREACHABLE,
	TARGET_PATH_HANGS,
};

/* WAITING -> ACTIVE -> FINISHED -> idle; a call may skip some of them.
 * WAITING: on target->waiting or ->held, and on caller.due. ACTIVE: on caller.active, its
 * handle in the multi. FINISHED: on caller.finished. Idle: on caller.idle. */
enum call_state { CALL_IDLE, CALL_WAITING, CALL_ACTIVE, CALL_FINISHED };

struct call {
	struct list on;
	struct caller *caller;
	enum call_state state;
	struct heap_node due;
	uint64_t due_ms;
	uint64_t began_ms;
	struct target *target;
	bool suspect;    /* it is held, or active as a probe */
	bool connecting; /* it counts in target->n_connecting */

	struct arena arena;
	struct caller_request request;
	struct branch_done done;
	struct buf body;
	bool cut;        /* the body went on */
	unsigned left;   /* requests that may have, over whichever connection */
	struct buf deny; /* why an address was refused */

	CURL *easy;
	bool set_up; /* it has what is the same for each POST */
	struct curl_slist headers[CALLER_HEADERS_MAX + 4];
	char timeout_header[sizeof "TX-Timeout: 18446744073709551615"];
	char error[CURL_ERROR_SIZE];
};

struct caller {
	const struct mem *mem;
	const struct door_port *port;
	struct caller_config config;
	struct buf user_agent; /* a line */
	struct curl_slist *resolve;
	CURLM *multi;
	int epoll;
	uint64_t now_ms;
	uint64_t timer_due_ms; /* libcurl's; as of the last process() */
	uint64_t retry_due_ms; /* the core found no memory */

	uint64_t seed;
	struct map targets;
	struct list ready; /* targets, first come */
	struct list ailing;
	size_t n_ailing;
	struct heap due; /* of waiting calls */
	struct list active;
	struct list finished;
	struct list idle;
	size_t n_active;
	size_t n_idle;

	struct door_stats stats;
	uint64_t told_ms;  /* when a refusal was logged last */
	uint64_t not_told; /* refusals since */
};

/* ---- caller/queue.c ---- */

/* Let it wait for a place at its target. E_NOMEM: it waits nowhere. */
MUST_CHECK int caller_queue(struct caller *c, struct call *call);
/* The next one to start, taken from its queue, its place taken; or NULL. */
struct call *caller_queue_next(struct caller *c);
/* One that waits and whose time is over, taken from its queue; or NULL. */
struct call *caller_queue_late(struct caller *c);
/* Take a waiting one from its queue. */
void caller_queue_leave(struct caller *c, struct call *call);
/* An active one has a connection. */
void caller_queue_connected(struct caller *c, struct call *call);
/* An active one gives its place back. */
void caller_queue_done(struct caller *c, struct call *call,
		       enum opinion opinion);
bool caller_queue_startable(const struct caller *c);
/* Forget every target; none has a call. */
void caller_queue_fini(struct caller *c);

/* ---- caller/call.c ---- */

/* A call with an easy handle, for the command; NULL without memory. What
 * cannot be called is FINISHED already. */
struct call *caller_call_new(struct caller *c, const struct command *command);
/* Hand it to libcurl. E_NOMEM. */
MUST_CHECK int caller_call_start(struct call *call);
enum opinion caller_call_opinion(const struct call *call, CURLcode code);
/* libcurl is done with it: what came of it, into call->done. */
void caller_call_end(struct call *call, CURLcode code);
/* It never got that far. The sentence is copied. */
void caller_call_fail(struct call *call, const char *why);
/* Keep it for another command, or free it. It is on no list. */
void caller_call_put(struct call *call);
void caller_call_free(struct call *call);

#endif
