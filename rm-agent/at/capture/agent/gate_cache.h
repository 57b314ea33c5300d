#ifndef RM_AGENT_AT_CAPTURE_AGENT_GATE_CACHE_H
#define RM_AGENT_AT_CAPTURE_AGENT_GATE_CACHE_H

/*
 * A cache of the gated texts that capture has compiled, shared by a resource's sessions.
 * capture/gated.h uses it. It is thread-safe. Without memory, it only misses.
 *
 * Rules
 * -----
 *  - A key is compiled at its third use, and again each minute, by one session.
 *  - It pauses for five seconds after a stale gate, or three shut ones in a row.
 *  - Of 1,000 keys, the least recently used one goes first.
 */

#include "base/arena.h"
#include "rm-agent/db/kept.h"

#include <pthread.h>

struct gate_cache {
	pthread_mutex_t lock;
	struct kept keys; /* zeroed until the first use */
};

struct capture_gate {
	struct bytes text; /* empty: the statement has no gate */
	/* A write's first argument of after_gate(); empty for a read. */
	struct bytes compiled;
};

enum capture_gate_outcome { GATE_PASSED, GATE_SHUT, GATE_STALE };

/* Counts a use, and copies the key's gate to the arena. True: the caller is to compile it. */
bool gate_cache_use(struct gate_cache *c, struct bytes key, struct arena *arena,
		    struct capture_gate *out);
/* Stores what was compiled. Without this call, the next attempt follows after a pause. */
void gate_cache_put(struct gate_cache *c, struct bytes key,
		    const struct capture_gate *gate);
void gate_cache_note(struct gate_cache *c, struct bytes key,
		     enum capture_gate_outcome outcome);

void gate_cache_init(struct gate_cache *c);
void gate_cache_fini(struct gate_cache *c);

#endif
