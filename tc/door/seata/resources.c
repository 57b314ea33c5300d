#include "base/bytes.h"
#include "tc/door/seata/impl.h"

#include "tc/core/core_view.h"
#include "tc/door/agents/limits.h"

/*
 * The resources for which a Seata client gets phase-two commands.
 *
 * A client names its resources when it registers, but that is not enough in two cases:
 *  - The names come as one list separated by commas, and a name may contain commas.
 *  - The Go client does not name its resources again after a reconnect.
 *
 * So a client also gets a resource that it may have, as soon as it registers a branch
 * there. And if an unfinished branch needs a resource that no client of its application
 * has, every client that may have it gets it as an "assumed" resource.
 *
 * A wrong assumption costs one failed attempt with these clients. It is never made for
 * a Java client that has not sent the name: that one fails an XA branch for good.
 */

#define BYTES_MAX     ((size_t)1 << 20) /* per list and client */
#define RESOURCES_MAX 4096              /* bounds the linear duplicate search */
/* A starting Go client names its resources within this time. It also limits how often
 * resources_assume() walks all clients. */
#define SETTLE_MS 2000

/* ---- lists of NUL-terminated names ---- */

static bool names_next(const struct buf *names, struct bytes *last)
{
	size_t at = last->data
			    ? (size_t)(last->data - names->data) + last->len + 1
			    : 0;

	if (at >= names->len)
		return false;
	*last = bytes_of((const char *)names->data + at);
	return true;
}

static bool names_have(const struct buf *names, struct bytes name)
{
	for (struct bytes r = { 0 }; names_next(names, &r);)
		if (bytes_equal(r, name))
			return true;
	return false;
}

/* True if it was added. */
static bool names_add(struct buf *names, struct bytes name)
{
	if (name.len == 0 || memchr(name.data, '\0', name.len) ||
	    names_have(names, name))
		return false;
	buf_put(names, name);
	buf_put_char(names, '\0');
	return true;
}

void resources_init(struct client *c)
{
	struct buf *all[] = { &c->resources, &c->assumed, &c->lists };

	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		buf_init(all[i], c->door->base.mem);
		all[i]->limit = BYTES_MAX;
	}
}

void resources_fini(struct client *c)
{
	buf_fini(&c->resources);
	buf_fini(&c->assumed);
	buf_fini(&c->lists);
}

bool client_resource(const struct client *c, struct bytes *last)
{
	return names_next(&c->resources, last);
}

/* ---- registered resources ---- */

static size_t next_comma(struct bytes list, size_t from)
{
	const uint8_t *comma = memchr(list.data + from, ',', list.len - from);

	return comma ? (size_t)(comma - list.data) : list.len;
}

/* The length of the first name in "a,b,c". A comma between the hosts of a JDBC URL
 * (jdbc:mysql://a,b/shop) does not end the name. */
static size_t first_name_len(struct bytes list)
{
	const size_t len = next_comma(list, 0);
	const uint8_t *slash = memchr(list.data, '/', len);
	size_t at = slash ? (size_t)(slash - list.data) : len;

	if (!bytes_has_prefix(list, BYTES("jdbc:")) ||
	    !bytes_has_prefix(bytes_from(list, at), BYTES("//")))
		return len;
	for (at += 2; at < list.len && list.data[at] != ';'; at++) {
		if (bytes_has_prefix(bytes_from(list, at), BYTES(",jdbc:")))
			break;
		if (list.data[at] == '/')
			return next_comma(list, at);
	}
	return len;
}

int resources_add(struct client *c, struct bytes list)
{
	if (list.len > 0 && memchr(list.data, ',', list.len))
		(void)names_add(&c->lists, list);
	c->has_named_resource = c->has_named_resource || list.len > 0;
	for (size_t n = 0; list.len > 0; n++) {
		/* The Go client sends one name at a time. */
		size_t len = c->is_go ? list.len : first_name_len(list);

		if (n == RESOURCES_MAX)
			return E_LIMIT;
		c->n_resources += names_add(&c->resources,
					    (struct bytes){ list.data, len });
		list = bytes_from(list, len + (len < list.len));
	}
	if (c->n_resources > RESOURCES_MAX)
		return E_LIMIT;
	return buf_error(&c->lists) != OK ? buf_error(&c->lists)
					  : buf_error(&c->resources);
}

/* Was the name, which has commas, part of a list that the client sent? */
static bool was_listed(const struct client *c, struct bytes name)
{
	if (name.len == 0 || !memchr(name.data, ',', name.len))
		return false;
	for (struct bytes list = { 0 }; names_next(&c->lists, &list);)
		for (size_t at = 0; at < list.len;
		     at = next_comma(list, at) + 1)
			if (bytes_has_prefix(bytes_from(list, at), name) &&
			    next_comma(list, at + name.len) == at + name.len)
				return true;
	return false;
}

/* ---- notifying the core ---- */

/* Appends the names with SEATA_PREFIX, allocated in the listener's arena. */
static int with_prefixes(struct seata *d, const struct buf *names,
			 struct bytes *out, size_t *n)
{
	for (struct bytes r = { 0 }; names_next(names, &r);) {
		struct buf name;

		buf_init(&name, &d->base.arena.as_mem);
		buf_put_text(&name, SEATA_PREFIX);
		buf_put(&name, r);
		if (buf_error(&name) != OK)
			return E_NOMEM;
		out[(*n)++] = buf_bytes(&name);
	}
	return OK;
}

static int check_offer(const struct client *c, const struct bytes *resources,
		       size_t n, const char **why)
{
	const struct app_key_record *key = client_key(c);
	struct buf text;
	int rc;

	if (!key)
		return OK;
	buf_init(&text, &c->door->base.arena.as_mem);
	rc = agents_limits_offer(key, resources, n, &text);
	*why = buf_text(&text);
	return rc;
}

int resources_announce(struct client *c, const char **why)
{
	struct seata *d = c->door;
	struct event ev = {
		.type = EV_PEER_UP,
		.up = { .peer = c->conn.peer,
			.application = bytes_of(c->application),
			.instance = bytes_of(c->instance),
			.address = bytes_of(stream_address(c->conn.stream)) },
	};
	size_t n = c->n_resources + 1;
	struct bytes *all;
	int rc;

	for (struct bytes r = { 0 }; names_next(&c->assumed, &r);)
		n++;
	all = arena_array(&d->base.arena, n, sizeof *all);
	if (!all || buf_error(&c->resources) != OK ||
	    buf_error(&c->assumed) != OK ||
	    with_prefixes(d, &c->resources, all, &ev.up.n_resources) != OK ||
	    with_prefixes(d, &c->assumed, all, &ev.up.n_resources) != OK)
		return E_NOMEM;
	ev.up.resources = all;
	rc = check_offer(c, all, ev.up.n_resources, why);
	return rc == OK ? d->base.port->event(d->base.port->ctx, &ev) : rc;
}

/* Closes the connection on failure, so that the listener and the core cannot disagree. */
static void announce_or_close(struct client *c)
{
	const char *why = "";

	if (c->n_resources > RESOURCES_MAX || resources_announce(c, &why) != OK)
		client_disconnect(
			c,
			"its resources could not be recorded: too many, or out of memory");
}

void resources_note_branch(struct client *c, struct bytes name)
{
	if (!(c->is_go || was_listed(c, name)) ||
	    !names_add(&c->resources, name))
		return;
	c->n_resources++;
	announce_or_close(c);
}

/* ---- assumed resources ---- */

/* A resource of an unfinished branch that no client of its application has. */
struct unnamed_resource {
	struct unnamed_resource *next;
	struct bytes resource; /* with the prefix */
	struct bytes application;
};

struct unnamed_search {
	struct seata *door;
	struct unnamed_resource *first; /* in the listener's arena */
	bool failed;
};

static struct client *next_client(const struct seata *d, struct client *c)
{
	struct map_node *n = c ? &c->conn.node : NULL;

	while ((n = map_next(&d->base.connections, n))) {
		c = CONTAINER_OF(n, struct client, conn.node);
		if (c->conn.up && !stream_closing(c->conn.stream))
			return c;
	}
	return NULL;
}

static void note_if_unnamed(void *ctx, struct bytes resource,
			    struct bytes application)
{
	struct unnamed_search *s = ctx;
	struct arena *arena = &s->door->base.arena;
	struct unnamed_resource *u;
	char *resource_copy, *application_copy;

	if (!bytes_has_prefix(resource, BYTES(SEATA_PREFIX)))
		return;
	for (struct client *c = NULL; (c = next_client(s->door, c));)
		if (bytes_equal(bytes_of(c->application), application) &&
		    names_have(&c->resources,
			       bytes_from(resource, strlen(SEATA_PREFIX))))
			return;
	u = arena_alloc(arena, sizeof *u);
	resource_copy = mem_text(&arena->as_mem, resource);
	application_copy = mem_text(&arena->as_mem, application);
	if (!u || !resource_copy || !application_copy) {
		s->failed = true;
		return;
	}
	*u = (struct unnamed_resource){ s->first, bytes_of(resource_copy),
					bytes_of(application_copy) };
	s->first = u;
}

static void assume_for(struct client *c, const struct unnamed_resource *u)
{
	bool reconnected = c->is_go && !c->has_named_resource;
	const char *why;
	struct buf assumed;

	if (reconnected &&
	    listener_now(&c->door->base) < c->conn.up_ms + SETTLE_MS) {
		resources_changed(c->door);
		return;
	}
	buf_init(&assumed, &c->door->base.arena.as_mem);
	for (; u; u = u->next) {
		struct bytes name =
			bytes_from(u->resource, strlen(SEATA_PREFIX));
		bool own =
			bytes_equal(bytes_of(c->application), u->application);

		if (((reconnected && own) || was_listed(c, name)) &&
		    check_offer(c, &u->resource, 1, &why) == OK)
			(void)names_add(&assumed, name);
	}
	if (buf_error(&assumed) != OK) {
		resources_changed(c->door);
	} else if (!bytes_equal(buf_bytes(&assumed), buf_bytes(&c->assumed))) {
		buf_clear(&c->assumed);
		buf_put(&c->assumed, buf_bytes(&assumed));
		announce_or_close(c);
	}
}

void resources_changed(struct seata *d)
{
	if (d->assume_due_ms == UINT64_MAX)
		d->assume_due_ms = listener_now(&d->base) + SETTLE_MS;
}

void resources_assume(struct seata *d)
{
	struct unnamed_search s = { .door = d };

	if (listener_now(&d->base) < d->assume_due_ms)
		return;
	d->assume_due_ms = UINT64_MAX;
	arena_reset(&d->base.arena);
	core_needs(d->base.port->core(d->base.port->ctx), note_if_unnamed, &s);
	if (s.failed) {
		resources_changed(d);
		return;
	}
	for (struct client *c = NULL; (c = next_client(d, c));)
		assume_for(c, s.first);
}
