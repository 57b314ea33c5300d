#ifndef TC_CORE_DEADLOCK_WAIT_GRAPH_H
#define TC_CORE_DEADLOCK_WAIT_GRAPH_H

/*
 * A directed graph that is built for one search for cycles. A vertex is named by two numbers.
 *
 * Pure. One owner at a time.
 */

#include "base/base.h"

struct vertex_name {
	uint64_t space, id;
};

struct graph_vertex {
	struct vertex_name name;
	/* Its outgoing edges, and those that the search has yet to follow; lists by .next. */
	struct graph_edge *edges, *unseen;
	enum { VERTEX_FREE, VERTEX_NEW, VERTEX_ON_PATH, VERTEX_DONE } state;
	const void *data; /* the caller's */
};

struct graph_edge {
	struct graph_vertex *from, *to;
	struct graph_edge *next;
	bool is_cut;
	const void *data; /* the caller's */
};

struct wait_graph {
	const struct mem *mem;
	uint64_t seed;
	struct graph_vertex *vertices; /* a hash table */
	size_t n_slots;
	struct graph_edge *edges;
	size_t n_edges, edges_max;
	/* The search: `depth` edges that lead from the source of edges[root]. */
	struct graph_edge **path;
	size_t depth, root;
};

/* With room for so many edges, and for twice as many vertices. OK or E_NOMEM. */
MUST_CHECK int wait_graph_init(struct wait_graph *g, const struct mem *mem,
			       uint64_t seed, size_t edges_max);
void wait_graph_fini(struct wait_graph *g);

/* Adds the vertex if it is new. */
struct graph_vertex *wait_graph_vertex(struct wait_graph *g,
				       struct vertex_name name);
void wait_graph_add(struct wait_graph *g, struct vertex_name from,
		    struct vertex_name to, const void *data);

/* The edges of the next cycle, in order; *n is 0 if none is left. The caller must cut one of
 * them before it asks again, may cut others, and adds no more edges. */
struct graph_edge **wait_graph_cycle(struct wait_graph *g, size_t *n);

#endif
