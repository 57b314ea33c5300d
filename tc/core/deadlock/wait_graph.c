#include "tc/core/deadlock/wait_graph.h"

#include "base/hash.h"

int wait_graph_init(struct wait_graph *g, const struct mem *mem, uint64_t seed,
		    size_t edges_max)
{
	*g = (struct wait_graph){ .mem = mem,
				  .seed = seed,
				  .n_slots = 3 * edges_max + 1,
				  .edges_max = edges_max };
	g->vertices = mem_array(mem, g->n_slots, sizeof *g->vertices);
	g->edges = mem_array(mem, edges_max + 1, sizeof *g->edges);
	g->path = mem_array(mem, edges_max + 1, sizeof(struct graph_edge *));
	if (g->vertices && g->edges && g->path)
		return OK;
	wait_graph_fini(g);
	return E_NOMEM;
}

void wait_graph_fini(struct wait_graph *g)
{
	mem_free(g->mem, g->vertices);
	mem_free(g->mem, g->edges);
	mem_free(g->mem, g->path);
}

/*
 * Open addressing with linear probing. The table has three slots for each edge, so it
 * never fills.
 */
struct graph_vertex *wait_graph_vertex(struct wait_graph *g,
				       struct vertex_name name)
{
	size_t at = hash_u64(g->seed ^ name.space, name.id) % g->n_slots;

	for (size_t tried = 0;; at = (at + 1) % g->n_slots) {
		struct graph_vertex *v = &g->vertices[at];

		REQUIRE(tried++ < g->n_slots);
		if (v->state == VERTEX_FREE)
			*v = (struct graph_vertex){ name, .state = VERTEX_NEW };
		if (v->name.space == name.space && v->name.id == name.id)
			return v;
	}
}

void wait_graph_add(struct wait_graph *g, struct vertex_name from,
		    struct vertex_name to, const void *data)
{
	struct graph_edge *e = &g->edges[g->n_edges];

	REQUIRE(g->n_edges++ < g->edges_max);
	*e = (struct graph_edge){ .from = wait_graph_vertex(g, from),
				  .to = wait_graph_vertex(g, to),
				  .data = data };
	e->next = e->from->edges;
	e->from->edges = e->from->unseen = e;
}

/*
 * Prepares the next search after one that has ended at a cycle. No cycle is reachable
 * from a vertex that is done, and cutting edges cannot change that. So only the vertices
 * on the path start again.
 */
static void leave_path(struct wait_graph *g)
{
	for (; g->depth > 0; g->depth--) {
		struct graph_vertex *v = g->path[g->depth - 1]->from;

		v->state = VERTEX_NEW;
		v->unseen = v->edges;
	}
}

/*
 * A depth-first search without recursion, which goes on where the last call has stopped.
 *
 * g->path has the edges from the root to the current vertex, and each vertex's `unseen`
 * lists the edges that the search has not followed from it. An edge to a vertex on the
 * path closes a cycle, which is the end of the path from that vertex on. A vertex without
 * unseen edges is done: every edge from it is cut or leads to a done vertex, so no cycle
 * is reachable from it, and the search backs up. Every vertex on a cycle is the source of
 * an edge, so it is enough to take each edge's source as a root.
 *
 * Without a cycle, the search follows each edge once. After each cycle it repeats only
 * the edges of the vertices on the path.
 */
struct graph_edge **wait_graph_cycle(struct wait_graph *g, size_t *n)
{
	leave_path(g);
	for (; g->root < g->n_edges; g->root++) {
		struct graph_vertex *v = g->edges[g->root].from;

		while (v->state != VERTEX_DONE) {
			struct graph_edge *e = v->unseen;
			size_t first = 0;

			v->state = e ? VERTEX_ON_PATH : VERTEX_DONE;
			if (!e) {
				v = g->depth > 0 ? g->path[--g->depth]->from
						 : v;
				continue;
			}
			v->unseen = e->next;
			if (e->is_cut || e->to->state == VERTEX_DONE)
				continue;
			g->path[g->depth++] = e;
			v = e->to;
			if (v->state != VERTEX_ON_PATH)
				continue;
			while (g->path[first]->from != v)
				first++;
			*n = g->depth - first;
			return g->path + first;
		}
	}
	*n = 0;
	return NULL;
}
