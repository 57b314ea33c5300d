#include "rm-agent/handle.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/wire/sql_summary.h"

struct resource *resource_find(const struct runner *r, struct bytes id)
{
	struct map_node *n = map_find(&r->resources, hash_bytes(0, id));

	for (; n; n = map_find_next(n)) {
		struct resource *s = CONTAINER_OF(n, struct resource, node);

		if (bytes_equal(bytes_of(s->id), id))
			return s;
	}
	return NULL;
}

struct agent_problem {
	struct agent_problem *next;
	const void *source;
	char text[];
};

static void resource_free(struct resource *s)
{
	if (s->handler.free)
		s->handler.free(s->ctx);
	mem_free(&mem_heap, s->id);
	mem_free(&mem_heap, s);
}

void resources_free(struct runner *r)
{
	struct map_node *n;

	while ((n = map_next(&r->resources, NULL))) {
		map_remove(&r->resources, n);
		resource_free(CONTAINER_OF(n, struct resource, node));
	}
	map_fini(&r->resources);
	while (r->problems) {
		struct agent_problem *next = r->problems->next;

		mem_free(&mem_heap, r->problems);
		r->problems = next;
	}
}

/* Tell the coordinator all of them. Locked. */
static int tell(struct treaty *t)
{
	struct runner *r = &t->agent->runner;
	struct bytes *ids =
		mem_array(&mem_heap, r->resources.count + 1, sizeof *ids);
	struct map_node *n = NULL;
	struct buf names;
	size_t i = 0, n_read_only = 0, names_len = 0;
	int rc;

	if (!ids)
		return E_NOMEM;
	buf_init(&names, &mem_heap);
	/* The read-only ones come last. */
	for (int pass = 0; pass <= 1; pass++) {
		while ((n = map_next(&r->resources, n))) {
			const struct resource *s =
				CONTAINER_OF(n, struct resource, node);

			/* See xa/stand_in.h. */
			if (s->handler.withheld && s->mode == MODE_XA)
				session_stand_in(t->agent->session);
			if (s->handler.withheld || s->is_read_only != pass)
				continue;
			ids[i++] = bytes_of(s->id);
			n_read_only += s->is_read_only;
			sql_summary_put_database(&names, s->handler.database);
			if (s->handler.database.len > 0)
				names_len = names.len;
		}
	}
	rc = buf_error(&names);
	if (rc == OK)
		rc = session_named_resources(
			t->agent->session, ids, i, n_read_only,
			(struct bytes){ names.data, names_len }, clock_ms());
	buf_fini(&names);
	mem_free(&mem_heap, ids);
	if (rc == OK)
		loop_flush(t);
	return rc;
}

static int insert(struct treaty *t, struct resource *s)
{
	struct runner *r = &t->agent->runner;
	int rc;

	if (resource_find(r, bytes_of(s->id)))
		return E_STATE;
	if (r->resources.count >= RESOURCES_MAX)
		return E_LIMIT;
	map_insert(&r->resources, &s->node, hash_bytes(0, bytes_of(s->id)));
	rc = tell(t);
	if (rc != OK)
		map_remove(&r->resources, &s->node);
	return rc;
}

static int add(struct treaty *t, struct bytes id, enum branch_mode mode,
	       const struct agent_handler *handler, void *ctx)
{
	struct resource *s =
		mem_alloc(&mem_heap, sizeof *s + handler->database.len);
	int rc;

	if (!s)
		return E_NOMEM;
	s->id = mem_text(&mem_heap, id);
	s->mode = mode;
	s->handler = *handler;
	if (handler->database.len > 0)
		s->handler.database.data =
			memcpy(s->database, handler->database.data,
			       handler->database.len);
	s->ctx = ctx;
	rc = E_NOMEM;
	if (s->id) {
		handle_lock(t);
		rc = insert(t, s);
		handle_unlock(t);
	}
	if (rc != OK) {
		mem_free(&mem_heap, s->id);
		mem_free(&mem_heap, s);
	}
	return rc;
}

int agent_resource_add(struct treaty *t, struct bytes id, enum branch_mode mode,
		       const struct agent_handler *handler, void *ctx)
{
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	REQUIRE(handler->run);
	rc = id.len > 0 && !memchr(id.data, '\0', id.len)
		     ? add(t, id, mode, handler, ctx)
		     : E_INVALID;
	handle_leave(t);
	if (rc != OK)
		return agent_fail(rc, "resource %.*s cannot be offered: %s",
				  (int)id.len, (const char *)id.data,
				  rc == E_STATE ? "it is there already"
						: treaty_error_text(rc));
	return OK;
}

int agent_resource_announce(struct treaty *t, struct bytes id)
{
	struct resource *s;
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	handle_lock(t);
	s = resource_find(&t->agent->runner, id);
	if (!s) {
		rc = E_NOTFOUND;
	} else if (s->handler.withheld) {
		s->handler.withheld = false;
		rc = tell(t);
		s->handler.withheld = rc != OK;
	}
	handle_unlock(t);
	handle_leave(t);
	return rc;
}

int agent_resource_set_read_only(struct treaty *t, struct bytes id,
				 bool is_read_only)
{
	struct resource *s;
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	handle_lock(t);
	s = resource_find(&t->agent->runner, id);
	if (s && s->is_read_only != is_read_only) {
		s->is_read_only = is_read_only;
		rc = tell(t);
		if (rc != OK)
			s->is_read_only = !is_read_only;
	}
	handle_unlock(t);
	handle_leave(t);
	return rc;
}

void *agent_resource_find(struct treaty *t, struct bytes id)
{
	struct resource *s;
	void *ctx;

	if (handle_enter(t) != OK)
		return NULL;
	handle_lock(t);
	s = resource_find(&t->agent->runner, id);
	ctx = s ? s->ctx : NULL;
	handle_unlock(t);
	handle_leave(t);
	return ctx;
}

/* Locked. The program's own text comes first, because the hello cuts the end off. */
static int replace_problem(struct treaty *t, const void *source,
			   const char *text)
{
	struct agent_problem **first = &t->agent->runner.problems, **at = first;
	struct agent_problem *p;
	struct buf all;
	int rc;

	while (*at && (*at)->source != source)
		at = &(*at)->next;
	p = *at;
	if (p)
		*at = p->next;
	mem_free(&mem_heap, p);
	if (text[0]) {
		p = mem_alloc(&mem_heap, sizeof *p + strlen(text) + 1);
		if (!p)
			return E_NOMEM;
		at = source ? at : first;
		p->next = *at;
		p->source = source;
		memcpy(p->text, text, strlen(text) + 1);
		*at = p;
	}
	buf_init(&all, &mem_heap);
	for (p = *first; p; p = p->next)
		buf_printf(&all, "%s%s", p->text, p->next ? "; " : "");
	rc = buf_error(&all);
	if (rc == OK && session_set_problem(t->agent->session, buf_text(&all)))
		rc = tell(t);
	buf_fini(&all);
	return rc;
}

int agent_set_problem(struct treaty *t, const void *source, const char *text)
{
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	handle_lock(t);
	if (!t->agent->seata)
		rc = replace_problem(t, source, text);
	handle_unlock(t);
	handle_leave(t);
	return rc == OK ? OK
			: agent_fail(rc, "the problem cannot be reported: %s",
				     treaty_error_text(rc));
}

int treaty_report_problem(struct treaty *t, const char *text)
{
	return agent_set_problem(t, NULL, text ? text : "");
}
