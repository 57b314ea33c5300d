#include "rm-agent/session/seata/bridge_impl.h"

/* So long a server waits for the end of a command, and longer. */
#define TOLD_MS 120000

int bridge_new(struct bridge **out, const struct mem *mem,
	       const struct bridge_config *config)
{
	struct bridge *b = mem_alloc(mem, sizeof *b);
	int rc = OK;

	if (!b)
		return E_NOMEM;
	b->mem = mem;
	b->config = *config;
	list_init(&b->told);
	list_init(&b->letters);
	buf_init(&b->resources, mem);
	heap_init(&b->due, mem);
	arena_init(&b->arena, mem, 0);
	b->application = mem_text(mem, config->application);
	b->servers = mem_array(mem, config->servers, sizeof *b->servers);
	for (size_t i = 0; b->servers && i < config->servers; i++)
		for (size_t role = 0; role < BRIDGE_ROLES; role++)
			buf_init(&b->servers[i].lines[role].out, mem);
	if (!b->application || !b->servers)
		rc = E_NOMEM;
	if (rc == OK)
		rc = map_init(&b->asked, mem);
	if (rc == OK)
		rc = map_init(&b->frames, mem);
	if (rc == OK)
		rc = map_init(&b->told_by_id, mem);
	if (rc == OK)
		*out = b;
	else
		bridge_free(b);
	return rc;
}

static void free_letter(struct bridge *b, struct queued_message *l)
{
	if (!l)
		return;
	buf_fini(&l->body);
	mem_free(b->mem, l);
}

static void forget_told(struct bridge *b, struct pending_command *t)
{
	list_remove(&t->link);
	map_remove(&b->told_by_id, &t->by_id);
	mem_free(b->mem, t);
}

void bridge_free(struct bridge *b)
{
	struct list *l;

	if (!b)
		return;
	asked_free_all(b);
	while ((l = list_first(&b->told)))
		forget_told(b, CONTAINER_OF(l, struct pending_command, link));
	while ((l = list_first(&b->letters))) {
		list_remove(l);
		free_letter(b, CONTAINER_OF(l, struct queued_message, link));
	}
	free_letter(b, b->taken);
	for (size_t i = 0; b->servers && i < b->config.servers; i++)
		for (size_t role = 0; role < BRIDGE_ROLES; role++)
			buf_fini(&b->servers[i].lines[role].out);
	mem_free(b->mem, b->servers);
	mem_free(b->mem, b->application);
	buf_fini(&b->resources);
	arena_fini(&b->arena);
	heap_fini(&b->due);
	map_fini(&b->asked);
	map_fini(&b->frames);
	map_fini(&b->told_by_id);
	mem_free(b->mem, b);
}

/* ---- what the session hears ---- */

int bridge_say(struct bridge *b, const struct msg *m)
{
	struct queued_message *l = mem_alloc(b->mem, sizeof *l);
	int rc;

	if (!l)
		return E_NOMEM;
	buf_init(&l->body, b->mem);
	list_init(&l->link);
	rc = msg_encode(&l->body, m);
	if (rc == OK)
		list_append(&b->letters, &l->link);
	else
		free_letter(b, l);
	return rc;
}

bool bridge_has_news(const struct bridge *b)
{
	return !list_empty(&b->letters);
}

bool bridge_take(struct bridge *b, struct bytes *body)
{
	struct list *first = list_first(&b->letters);

	free_letter(b, b->taken);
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
			 .id = b->hello,
			 .level = LEVEL_OURS };

	for (size_t i = 0; b->hello && i < b->config.servers; i++) {
		const struct server *s = &b->servers[i];

		if (!server_is_in(s) ||
		    s->lines[BRIDGE_RM].known_rows != b->rows)
			continue;
		m.coordinator = bytes_of(s->name);
		if (bridge_say(b, &m) == OK)
			b->hello = 0;
		return;
	}
}

static int greet(struct bridge *b, const struct msg *m, uint64_t now_ms)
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
	if (b->rows == 0 ||
	    !bytes_equal(buf_bytes(&resources), buf_bytes(&b->resources)))
		b->rows++;
	buf_fini(&b->resources);
	b->resources = resources;
	b->hello = m->id;
	lines_join(b, now_ms);
	bridge_welcome(b);
	return OK;
}

static int answer_ping(struct bridge *b)
{
	for (size_t i = 0; i < b->config.servers; i++)
		if (server_is_in(&b->servers[i]))
			return bridge_say(b, &(struct msg){ .type = MSG_PONG });
	return OK; /* silence tells the session that it is alone */
}

/* ---- commands ---- */

void bridge_told(struct bridge *b, size_t server, uint32_t frame,
		 const struct seata_msg *m, uint64_t now_ms)
{
	struct pending_command *t;
	struct msg command;

	if (words_command(m, &command) != OK)
		return;
	t = mem_alloc(b->mem, sizeof *t);
	if (!t)
		return; /* it comes again */
	*t = (struct pending_command){
		.id = ++b->last_told,
		.at_ms = now_ms,
		.server = server,
		.opened = b->servers[server].lines[BRIDGE_RM].opened,
		.frame = frame,
		.type = m->type
	};
	list_init(&t->link);
	list_append(&b->told, &t->link);
	map_insert(&b->told_by_id, &t->by_id, t->id);
	command.id = t->id;
	if (bridge_say(b, &command) != OK)
		forget_told(b, t);
}

static int command_done(struct bridge *b, const struct msg *m, uint64_t now_ms)
{
	struct map_node *node = map_find(&b->told_by_id, m->id);
	struct pending_command *t =
		node ? CONTAINER_OF(node, struct pending_command, by_id) : NULL;
	struct seata_msg words;
	struct line *l;
	struct buf out;
	int rc = OK;

	if (!t)
		return OK;
	l = &b->servers[t->server].lines[BRIDGE_RM];
	if (l->open && l->opened == t->opened) {
		words_command_done(m, t->type, &words);
		buf_init(&out, b->mem);
		rc = seata_msg_put(&out, 1, &words);
		if (rc == OK)
			line_put(l, SEATA_ANSWER, t->frame, buf_bytes(&out),
				 now_ms);
		buf_fini(&out);
	}
	if (rc != E_NOMEM)
		forget_told(b, t);
	return rc;
}

/* ---- all of it ---- */

int bridge_ask(struct bridge *b, struct bytes body, uint64_t now_ms)
{
	struct msg m;
	int rc;

	arena_reset(&b->arena);
	rc = msg_decode(&m, &b->arena.as_mem, body);
	if (rc != OK)
		return rc;
	switch (m.type) {
	case MSG_HELLO:
		return greet(b, &m, now_ms);
	case MSG_PING:
		return answer_ping(b);
	case MSG_BRANCH_DONE:
		return command_done(b, &m, now_ms);
	default:
		return asked_request(b, &m, now_ms);
	}
}

void bridge_time(struct bridge *b, uint64_t now_ms)
{
	struct list *first;

	lines_time(b, now_ms);
	asked_time(b, now_ms);
	while ((first = list_first(&b->told))) {
		struct pending_command *t =
			CONTAINER_OF(first, struct pending_command, link);

		if (t->at_ms + TOLD_MS > now_ms)
			break;
		forget_told(b, t);
	}
}

uint64_t bridge_deadline(const struct bridge *b)
{
	const struct heap_node *due = heap_first(&b->due);
	uint64_t at = lines_deadline(b);

	return due && due->due < at ? due->due : at;
}
