#include "rm-agent/session/seata/bridge_impl.h"

/* Longer than a server waits for a command's result. */
#define COMMAND_EXPIRY_MS 120000

int bridge_new(struct bridge **out, const struct mem *mem,
	       const struct bridge_config *config)
{
	struct bridge *b = mem_alloc(mem, sizeof *b);
	int rc = OK;

	if (!b)
		return E_NOMEM;
	b->mem = mem;
	b->config = *config;
	list_init(&b->commands);
	list_init(&b->inbox);
	buf_init(&b->resources, mem);
	heap_init(&b->due, mem);
	arena_init(&b->arena, mem, 0);
	b->application = mem_text(mem, config->application);
	b->servers = mem_array(mem, config->servers, sizeof *b->servers);
	for (size_t i = 0; b->servers && i < config->servers; i++)
		for (size_t role = 0; role < BRIDGE_ROLES; role++)
			buf_init(&b->servers[i].conns[role].out, mem);
	if (!b->application || !b->servers)
		rc = E_NOMEM;
	if (rc == OK)
		rc = map_init(&b->requests, mem);
	if (rc == OK)
		rc = map_init(&b->frames, mem);
	if (rc == OK)
		rc = map_init(&b->commands_by_id, mem);
	if (rc == OK)
		*out = b;
	else
		bridge_free(b);
	return rc;
}

static void free_message(struct bridge *b, struct queued_message *l)
{
	if (!l)
		return;
	buf_fini(&l->body);
	mem_free(b->mem, l);
}

static void free_command(struct bridge *b, struct pending_command *t)
{
	list_remove(&t->link);
	map_remove(&b->commands_by_id, &t->by_id);
	mem_free(b->mem, t);
}

void bridge_free(struct bridge *b)
{
	struct list *l;

	if (!b)
		return;
	bridge_requests_free(b);
	while ((l = list_first(&b->commands)))
		free_command(b, CONTAINER_OF(l, struct pending_command, link));
	while ((l = list_first(&b->inbox))) {
		list_remove(l);
		free_message(b, CONTAINER_OF(l, struct queued_message, link));
	}
	free_message(b, b->taken);
	for (size_t i = 0; b->servers && i < b->config.servers; i++)
		for (size_t role = 0; role < BRIDGE_ROLES; role++)
			buf_fini(&b->servers[i].conns[role].out);
	mem_free(b->mem, b->servers);
	mem_free(b->mem, b->application);
	buf_fini(&b->resources);
	arena_fini(&b->arena);
	heap_fini(&b->due);
	map_fini(&b->requests);
	map_fini(&b->frames);
	map_fini(&b->commands_by_id);
	mem_free(b->mem, b);
}

/* ---- the session's inbox ---- */

int bridge_enqueue(struct bridge *b, const struct msg *m)
{
	struct queued_message *l = mem_alloc(b->mem, sizeof *l);
	int rc;

	if (!l)
		return E_NOMEM;
	buf_init(&l->body, b->mem);
	list_init(&l->link);
	rc = msg_encode(&l->body, m);
	if (rc == OK)
		list_append(&b->inbox, &l->link);
	else
		free_message(b, l);
	return rc;
}

bool bridge_has_message(const struct bridge *b)
{
	return !list_empty(&b->inbox);
}

bool bridge_take(struct bridge *b, struct bytes *body)
{
	struct list *first = list_first(&b->inbox);

	free_message(b, b->taken);
	b->taken = NULL;
	if (!first)
		return false;
	list_remove(first);
	b->taken = CONTAINER_OF(first, struct queued_message, link);
	*body = buf_bytes(&b->taken->body);
	return true;
}

/* ---- hello ---- */

void bridge_welcome(struct bridge *b)
{
	struct msg m = { .type = MSG_WELCOME,
			 .id = b->hello_id,
			 .level = LEVEL_OURS };

	for (size_t i = 0; b->hello_id && i < b->config.servers; i++) {
		const struct bridge_server *s = &b->servers[i];

		if (!bridge_server_is_registered(s) ||
		    s->conns[BRIDGE_RM].acked_revision != b->resources_revision)
			continue;
		m.coordinator = bytes_of(s->name);
		if (bridge_enqueue(b, &m) == OK)
			b->hello_id = 0;
		return;
	}
}

static int on_hello(struct bridge *b, const struct msg *m, uint64_t now_ms)
{
	struct buf resources;

	buf_init(&resources, b->mem);
	for (size_t i = 0; i < m->n_list; i++) {
		if (i > 0)
			buf_put_char(&resources, ',');
		buf_put(&resources, m->list[i]);
	}
	if (buf_error(&resources) != OK) {
		buf_fini(&resources);
		return E_NOMEM;
	}
	if (b->resources_revision == 0 ||
	    !bytes_equal(buf_bytes(&resources), buf_bytes(&b->resources)))
		b->resources_revision++;
	buf_fini(&b->resources);
	b->resources = resources;
	b->hello_id = m->id;
	bridge_conns_register(b, now_ms);
	bridge_welcome(b);
	return OK;
}

static int answer_ping(struct bridge *b)
{
	for (size_t i = 0; i < b->config.servers; i++)
		if (bridge_server_is_registered(&b->servers[i]))
			return bridge_enqueue(
				b, &(struct msg){ .type = MSG_PONG });
	return OK; /* the missing pong signals the outage to the session */
}

/* ---- commands ---- */

void bridge_on_command(struct bridge *b, size_t server, uint32_t frame,
		       const struct seata_msg *m, uint64_t now_ms)
{
	struct pending_command *t;
	struct msg command;

	if (seata_decode_command(m, &command) != OK)
		return;
	t = mem_alloc(b->mem, sizeof *t);
	if (!t)
		return; /* the server retries */
	*t = (struct pending_command){
		.id = ++b->last_command_id,
		.at_ms = now_ms,
		.server = server,
		.generation = b->servers[server].conns[BRIDGE_RM].generation,
		.frame = frame,
		.type = m->type
	};
	list_init(&t->link);
	list_append(&b->commands, &t->link);
	map_insert(&b->commands_by_id, &t->by_id, t->id);
	command.id = t->id;
	if (bridge_enqueue(b, &command) != OK)
		free_command(b, t);
}

static int command_done(struct bridge *b, const struct msg *m, uint64_t now_ms)
{
	struct map_node *node = map_find(&b->commands_by_id, m->id);
	struct pending_command *t =
		node ? CONTAINER_OF(node, struct pending_command, by_id) : NULL;
	struct seata_msg result;
	struct bridge_conn *l;
	struct buf out;
	int rc = OK;

	if (!t)
		return OK;
	l = &b->servers[t->server].conns[BRIDGE_RM];
	if (l->open && l->generation == t->generation) {
		seata_encode_command_result(m, t->type, &result);
		buf_init(&out, b->mem);
		rc = seata_msg_put(&out, 1, &result);
		if (rc == OK)
			bridge_conn_send(l, SEATA_ANSWER, t->frame,
					 buf_bytes(&out), now_ms);
		buf_fini(&out);
	}
	if (rc != E_NOMEM)
		free_command(b, t);
	return rc;
}

/* ---- dispatch and timers ---- */

int bridge_submit(struct bridge *b, struct bytes body, uint64_t now_ms)
{
	struct msg m;
	int rc;

	arena_reset(&b->arena);
	rc = msg_decode(&m, &b->arena.as_mem, body);
	if (rc != OK)
		return rc;
	switch (m.type) {
	case MSG_HELLO:
		return on_hello(b, &m, now_ms);
	case MSG_PING:
		return answer_ping(b);
	case MSG_BRANCH_DONE:
		return command_done(b, &m, now_ms);
	default:
		return bridge_request_submit(b, &m, now_ms);
	}
}

void bridge_run_timers(struct bridge *b, uint64_t now_ms)
{
	struct list *first;

	bridge_conns_run_timers(b, now_ms);
	bridge_requests_run_timers(b, now_ms);
	while ((first = list_first(&b->commands))) {
		struct pending_command *t =
			CONTAINER_OF(first, struct pending_command, link);

		if (t->at_ms + COMMAND_EXPIRY_MS > now_ms)
			break;
		free_command(b, t);
	}
}

uint64_t bridge_deadline(const struct bridge *b)
{
	const struct heap_node *due = heap_first(&b->due);
	uint64_t at = bridge_conns_deadline(b);

	return due && due->due < at ? due->due : at;
}
