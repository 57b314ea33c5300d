#ifndef RM_AGENT_AT_RESOURCE_CAPTURE_GATES_H
#define RM_AGENT_AT_RESOURCE_CAPTURE_GATES_H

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

struct at_resource;

struct capture_gate {
	struct bytes text; /* empty: the statement has no gate */
	/* A write's first argument of after_gate(); empty for a read. */
	struct bytes compiled;
};

enum capture_gate_outcome { GATE_PASSED, GATE_SHUT, GATE_STALE };

/* Counts a use, and copies the key's gate to the arena. True: the caller is to compile it. */
bool capture_gates_use(struct at_resource *r, struct bytes key,
		       struct arena *arena, struct capture_gate *out);
/* Stores what was compiled. Without this call, the next attempt follows after a pause. */
void capture_gates_put(struct at_resource *r, struct bytes key,
		       const struct capture_gate *gate);
void capture_gates_note(struct at_resource *r, struct bytes key,
			enum capture_gate_outcome outcome);

void capture_gates_fini(struct at_resource *r);

#endif
