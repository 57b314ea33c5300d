#include "rm-agent/task.h"

#include "base/hash.h"
#include "rm-agent/handle.h"

static uint64_t task_hash(struct bytes xid, uint64_t branch)
{
	return hash_bytes(0, xid) ^ hash_u64(0, branch);
}

struct task *task_find(const struct runner *r, struct bytes xid,
		       uint64_t branch)
{
	struct map_node *n = map_find(&r->tasks, task_hash(xid, branch));

	for (; n; n = map_find_next(n)) {
		struct task *k = CONTAINER_OF(n, struct task, node);

		if (!k->forgotten && k->command.branch == branch &&
		    bytes_equal(k->xid, xid))
			return k;
	}
	return NULL;
}

void task_insert(struct runner *r, struct task *k)
{
	map_insert(&r->tasks, &k->node, task_hash(k->xid, k->command.branch));
}

void task_free(struct runner *r, struct task *k)
{
	list_remove(&k->link);
	if (!k->closed)
		map_remove(&r->tasks, &k->node);
	arena_fini(&k->arena);
	mem_free(&mem_heap, k);
}

void task_renew(struct task *k, const struct msg *m)
{
	k->id = m->id;
	k->sent_ms = session_confirmed_ms(k->t->agent->session);
}

struct task *task_new(struct treaty *t, const struct msg *m)
{
	struct task *k = mem_alloc(&mem_heap, sizeof *k);
	struct agent_command *c;

	if (!k)
		return NULL;
	list_init(&k->link);
	arena_init(&k->arena, &mem_heap, 1024);
	c = &k->command;
	k->t = t;
	task_renew(k, m);
	k->patience_ms =
		clock_ms() + (m->timeout_ms ? m->timeout_ms : TASK_TIMEOUT_MS);
	k->xid = arena_bytes(&k->arena, m->xid);
	c->arena = &k->arena;
	c->type = (enum command_type)m->command;
	c->xid = (const char *)k->xid.data;
	c->branch = m->branch;
	c->mode = (enum branch_mode)m->mode;
	c->resource = arena_text(&k->arena, m->resource);
	c->application_data = arena_bytes(&k->arena, m->application_data);
	c->attempt = m->attempt;
	c->resolution = (enum resolution)m->resolution;
	c->values = arena_bytes(&k->arena, m->values);
	c->intervention = (enum intervention)m->intervention;
	c->report = arena_bytes(&k->arena, m->detail);
	c->message_key = arena_text(&k->arena, m->message_key);
	c->participant = arena_bytes(&k->arena, m->participant);
	c->timeout_ms = m->timeout_ms;
	c->service = arena_text(&k->arena, m->service);
	c->method = arena_text(&k->arena, m->method);
	c->compensation = m->compensation;
	c->traceparent = arena_text(&k->arena, m->traceparent);
	if (!k->xid.data || !c->resource || !c->application_data.data ||
	    !c->values.data || !c->report.data || !c->message_key ||
	    !c->participant.data || !c->service || !c->method ||
	    !c->traceparent) {
		arena_fini(&k->arena);
		mem_free(&mem_heap, k);
		return NULL;
	}
	return k;
}

bool task_begun(const struct task *k)
{
	return k->running || k->later;
}

bool task_forgotten(const struct task *k)
{
	return k->later && !k->running && clock_ms() >= k->patience_ms;
}
