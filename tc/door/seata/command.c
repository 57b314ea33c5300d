#include "tc/door/seata/impl.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/xid.h"
#include "tc/core/core_view.h"

#include <stdint.h>

/*
 * What clients are told: phase two of their branches, and to delete what is left
 * in their undo logs.
 *
 * A client answers on whatever connection it has then, so the ids count for the
 * whole door. An answer whose call is forgotten, or was another life's, is known
 * by its xid and branch: the core takes a "done" from it.
 */

#define PATIENCE 2 /* times the time-out: then a call is forgotten */

#define DAY_MS     UINT64_C(86400000)
#define CLEAN_DAYS 7 /* of records that stay */

struct call {
	struct map_node node;
	struct list link;
	uint32_t id;
	uint64_t command;
	uint64_t branch;
	enum command_type type;
	enum branch_mode mode;
	uint64_t due_ms;
};

static void call_free(struct seata *d, struct call *call)
{
	map_remove(&d->calls, &call->node);
	list_remove(&call->link);
	mem_free(d->base.mem, call);
}

void calls_forget(struct seata *d)
{
	LIST_EACH(node, &d->called)
		call_free(d, CONTAINER_OF(node, struct call, link));
}

static void forget_old(struct seata *d)
{
	uint64_t now = listener_now(&d->base);

	LIST_EACH(node, &d->called) {
		struct call *call = CONTAINER_OF(node, struct call, link);

		if (call->due_ms > now)
			return;
		call_free(d, call);
	}
}

static uint32_t next_id(struct seata *d)
{
	d->last_call = d->last_call == INT32_MAX ? 1 : d->last_call + 1;
	return d->last_call;
}

static struct seata_frame head_of(const struct client *c, enum seata_kind kind,
				  uint32_t id)
{
	return (struct seata_frame){ .version = c->version,
				     .kind = kind,
				     .codec = SEATA_CODEC,
				     .id = id };
}

/* Somebody gave such a resource to something else than a branch of these modes. */
static bool supports_command(const struct command *command)
{
	return (command->type == COMMAND_COMMIT ||
		command->type == COMMAND_ROLLBACK) &&
	       command->mode <= MODE_SAGA_ANNOTATION;
}

/* Without memory the core takes it for lost, and calls again. */
void call_command(struct seata *d, const struct command *command)
{
	struct client *c = client_find(d, command->peer);
	struct seata_msg m;
	struct seata_frame head;
	struct call *call;

	if (!c || stream_closing(c->conn.stream) || !supports_command(command))
		return;
	forget_old(d);
	call = mem_alloc(d->base.mem, sizeof *call);
	if (!call)
		return;
	*call = (struct call){ .id = next_id(d),
			       .command = command->id,
			       .branch = command->branch,
			       .type = command->type,
			       .mode = command->mode,
			       .due_ms = listener_now(&d->base) +
					 PATIENCE * command->timeout_ms };
	list_init(&call->link);
	list_append(&d->called, &call->link);
	map_insert(&d->calls, &call->node, hash_number(0, call->id));
	m = seata_msg_of_command(command);
	head = head_of(c, SEATA_REQUEST, call->id);
	client_send(c, &head, &m);
}

static struct call *call_find(const struct seata *d, uint32_t id,
			      uint64_t branch)
{
	struct map_node *n = map_find(&d->calls, hash_number(0, id));

	for (; n; n = map_find_next(n)) {
		struct call *call = CONTAINER_OF(n, struct call, node);

		if (call->id == id && call->branch == branch)
			return call;
	}
	return NULL;
}

/* ---- XA branches that the database does not know ---- */

/*
 * Clients say so for a branch that was never prepared, and for one that was ended
 * before. Seata takes both for done after a while. Nothing is to be rolled back
 * then, indeed. But a commit is only done if one of our own commands did it, which
 * must have stayed without an answer; else somebody else ended the branch, and that
 * is for people to look at.
 *
 * The while counts from the decision, for the service may still be at work: a
 * client prepares a branch up to a minute after it was registered, or for longer if
 * it is configured so, as the time-out is then.
 */

#define NOTA_MS UINT64_C(60000)

struct search {
	uint64_t branch;
	struct branch_view found;
};

static void find_branch(void *ctx, struct branch_view b)
{
	struct search *s = ctx;

	if (b.id == s->branch)
		s->found = b;
}

static bool is_early(const struct gtx_view *g, enum branch_status said)
{
	return g->decided_ms < NOTA_MS ||
	       (said == BRANCH_ROLLBACK_NOTA && g->decided_ms < g->timeout_ms);
}

static enum branch_status judge(const struct seata *d,
				const struct seata_msg *m)
{
	enum branch_status said = (enum branch_status)m->status;
	struct search s = { .branch = m->branch };
	struct bytes coordinator;
	struct gtx_view g;
	uint64_t number;

	if ((said != BRANCH_COMMIT_NOTA && said != BRANCH_ROLLBACK_NOTA) ||
	    xid_parse(m->xid, &coordinator, &number) != OK ||
	    core_show(d->base.port->core(d->base.port->ctx), number,
		      listener_now(&d->base), &g, find_branch, &s) != OK ||
	    is_early(&g, said))
		return said;
	if (said == BRANCH_ROLLBACK_NOTA)
		return BRANCH_ROLLBACKED;
	/* Of an earlier life nobody knows what was sent. */
	return s.found.unheard ||
			       g.age_ms > listener_now(&d->base) - d->opened_ms
		       ? BRANCH_COMMITTED
		       : said;
}

/* ---- answers ---- */

static struct bytes why_failed(const struct call *call,
			       const struct seata_msg *m)
{
	if (m->text.len > 0)
		return m->text;
	if (m->status == BRANCH_COMMIT_NOTA ||
	    m->status == BRANCH_ROLLBACK_NOTA)
		return BYTES("the database does not know this XA branch");
	/* A client gives up an AT rollback for this reason only. The console matches the text. */
	if (m->status == BRANCH_ROLLBACK_UNRETRYABLE && call &&
	    call->mode == MODE_AT)
		return BYTES(
			"dirty rows: the client's rollback found rows that were changed outside Treaty");
	return BYTES("the client says no more; its log does");
}

void call_answered(struct client *c, const struct seata_frame *f,
		   const struct seata_msg *m)
{
	struct seata *d = c->door;
	struct call *call = call_find(d, f->id, m->branch);
	bool known = m->ok && m->status < BRANCH_STATUSES;
	struct event ev = {
		.type = EV_BRANCH_DONE,
		.done = { .peer = c->conn.peer,
			  .command = call ? call->command : 0,
			  .type = m->type == SEATA_BRANCH_COMMIT_DONE
					  ? COMMAND_COMMIT
					  : COMMAND_ROLLBACK,
			  .xid = m->xid,
			  .branch = m->branch,
			  .status = known ? judge(d, m) : BRANCH_UNKNOWN,
			  .error = why_failed(call, m) },
	};

	if (call)
		call_free(d, call);
	(void)d->base.port->event(d->base.port->ctx,
				  &ev); /* lost: told again */
}

/* ---- undo logs ---- */

/*
 * A rollback that finds nothing leaves a record behind, so that what comes late
 * cannot commit. Clients delete the old ones, but only when they are told.
 *
 * They delete all that are old, also those of a rollback that waits for people. It
 * would find nothing then, and be called done. So as long as there is such a one
 * nobody is told; of any database, for it may be registered by several URLs.
 */

struct seen {
	struct seen *next;
	struct bytes resource;
};

static bool is_new(struct seen *seen, struct bytes resource)
{
	for (; seen; seen = seen->next)
		if (bytes_equal(seen->resource, resource))
			return false;
	return true;
}

static void clean_for(struct client *c, struct seen **seen)
{
	struct seata_frame head = head_of(c, SEATA_ONE_WAY, 0);
	struct bytes name = { 0 };

	while (client_resource(c, &name)) {
		const struct seata_msg m = { .type = SEATA_DELETE_UNDO_LOG,
					     .mode = MODE_AT,
					     .resource = name,
					     .days = CLEAN_DAYS };
		struct seen *s;

		if (name.len < 5 || memcmp(name.data, "jdbc:", 5) != 0 ||
		    !is_new(*seen, name))
			continue;
		s = arena_alloc(&c->door->base.arena, sizeof *s);
		if (!s)
			return; /* another day */
		*s = (struct seen){ *seen, name };
		*seen = s;
		head.id = next_id(c->door);
		client_send(c, &head, &m);
	}
}

static bool note_number(void *ctx, struct gtx_view g)
{
	*(uint64_t *)ctx = g.number;
	return false;
}

static bool still_needed(const struct seata *d)
{
	const struct gtx_filter old = { .status = -1,
					.modes = UINT64_C(1) << MODE_AT,
					.age_ms_min = (CLEAN_DAYS - 1) * DAY_MS,
					.limit = 1 };
	uint64_t number = 0;

	(void)core_list(d->base.port->core(d->base.port->ctx), &old,
			listener_now(&d->base), note_number, &number);
	if (number != 0)
		LOG_WARN("old undo records of Seata's clients are kept, for a "
			 "transaction that may need them is still unfinished",
			 LOG_U("transaction", number));
	return number != 0;
}

void call_clean(struct seata *d)
{
	struct seen *seen = NULL;

	if (listener_now(&d->base) < d->clean_due_ms)
		return;
	d->clean_due_ms = listener_now(&d->base) + DAY_MS;
	if (still_needed(d))
		return;
	arena_reset(&d->base.arena);
	for (struct map_node *n = map_next(&d->base.connections, NULL); n;
	     n = map_next(&d->base.connections, n)) {
		struct client *c = CONTAINER_OF(n, struct client, conn.node);

		if (c->conn.up && !stream_closing(c->conn.stream))
			clean_for(c, &seen);
	}
}
