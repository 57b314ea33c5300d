#include "tc/door/caller/impl.h"

#include "base/hash.h"

/*
 * Admission of calls: which waiting call starts next. A target has
 * calls_per_target_max slots, and failures restrict it in three ways:
 *
 *  - After a failed connect, one call at a time tries to connect.
 *  - After a timeout, the path is suspect: it gets one call at a time, the probe,
 *    until it responds. Probes take at most half of the target's slots, so other
 *    paths always have the rest.
 *  - After timeouts on several paths with no response in between, the whole
 *    target keeps only a quarter of its slots, until any path responds.
 *
 * The core hands over only in_flight_max calls per target, so a long queue for a
 * suspect path would keep the calls to other paths waiting inside the core. Calls
 * beyond calls_per_target_max in that queue therefore fail unsent as soon as the
 * probe is overdue.
 */

#define AILING_MAX   1024 /* targets remembered without a call */
#define SILENT_PATHS 3    /* time out, then the target counts as down */
#define PROBE_MS     1000 /* then a probe is overdue */

static struct target *find(const struct caller *c, struct bytes origin,
			   uint64_t hash)
{
	struct map_node *node = map_find(&c->targets, hash);

	for (; node; node = map_find_next(node)) {
		struct target *t = CONTAINER_OF(node, struct target, by_origin);

		if (bytes_equal(t->origin, origin))
			return t;
	}
	return NULL;
}

static struct target *get(struct caller *c, struct bytes origin)
{
	uint64_t hash = hash_bytes(c->seed, origin);
	struct target *t = find(c, origin, hash);

	if (t)
		return t;
	t = mem_alloc(c->mem, sizeof *t + origin.len);
	if (!t)
		return NULL;
	memcpy(t + 1, origin.data, origin.len);
	t->origin = (struct bytes){ (const uint8_t *)(t + 1), origin.len };
	list_init(&t->waiting);
	list_init(&t->held);
	list_init(&t->ready);
	list_init(&t->idle);
	map_insert(&c->targets, &t->by_origin, hash);
	return t;
}

static void forget(struct caller *c, struct target *t)
{
	list_remove(&t->ready);
	list_remove(&t->idle);
	map_remove(&c->targets, &t->by_origin);
	mem_free(c->mem, t);
}

/* The oldest ailing target without a call gives way. */
static void remember(struct caller *c, struct target *t)
{
	list_append(&c->ailing, &t->idle);
	if (++c->n_ailing <= AILING_MAX)
		return;
	c->n_ailing--;
	forget(c, CONTAINER_OF(list_first(&c->ailing), struct target, idle));
}

/* ---- suspect paths ---- */

static struct suspect *suspect_of(const struct caller *c, struct target *t,
				  const struct call *call)
{
	uint64_t hash;

	if (t->n_suspects == 0)
		return NULL;
	hash = hash_bytes(c->seed, call->request.route);
	for (size_t i = 0; i < t->n_suspects; i++)
		if (t->suspects[i].hash == hash)
			return &t->suspects[i];
	return NULL;
}

static void suspect_remove(struct target *t, struct suspect *s)
{
	t->n_suspects--;
	memmove(s, s + 1,
		(size_t)(t->suspects + t->n_suspects - s) * sizeof *s);
}

static void enqueue(struct caller *c, struct target *t, struct call *call)
{
	uint64_t due = call->due_ms;

	call->suspect = suspect_of(c, t, call) != NULL;
	t->n_held += call->suspect;
	if (call->suspect && t->n_held > c->config.calls_per_target_max) {
		uint64_t since = t->n_probes > 0 ? t->probed_ms : c->now_ms;

		due = since + PROBE_MS < due ? since + PROBE_MS : due;
	}
	list_append(call->suspect ? &t->held : &t->waiting, &call->on);
	heap_set(&c->due, &call->due, due);
}

/* The set of suspects has changed: moves the calls that are in the wrong queue. */
static void requeue(struct caller *c, struct target *t, struct list *queue)
{
	LIST_EACH(node, queue) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->suspect == (suspect_of(c, t, call) != NULL))
			continue;
		t->n_held -= call->suspect;
		list_remove(node);
		enqueue(c, t, call);
	}
}

static void note_outcome(struct caller *c, struct target *t,
			 const struct call *call, enum opinion opinion)
{
	struct suspect *s = suspect_of(c, t, call);

	if (s && s->probe == call)
		s->probe = NULL;
	if (opinion == TARGET_UNREACHABLE)
		t->unreachable = true;
	if (opinion == TARGET_ANSWERS)
		t->n_silent = 0;
	if (opinion == TARGET_ANSWERS && s) {
		suspect_remove(t, s);
	} else if (opinion == TARGET_PATH_HANGS && !s) {
		if (t->n_suspects == SUSPECTS_MAX)
			suspect_remove(t, t->suspects);
		t->suspects[t->n_suspects++] = (struct suspect){
			.hash = hash_bytes(c->seed, call->request.route)
		};
		t->n_silent++;
	} else {
		return;
	}
	requeue(c, t, &t->held);
	requeue(c, t, &t->waiting);
}

/* ---- slots ---- */

static size_t slots(const struct caller *c, const struct target *t)
{
	size_t max = c->config.calls_per_target_max;

	if (t->n_silent < SILENT_PATHS || max <= 2)
		return max;
	return max / 4 > 2 ? max / 4 : 2;
}

/* The call of this target that may start now, or NULL. */
static struct call *startable(const struct caller *c, struct target *t)
{
	size_t n = slots(c, t);

	if (t->n_active >= n || (t->unreachable && t->n_connecting > 0))
		return NULL;
	if (t->n_probes == 0 || t->n_probes < n / 2)
		LIST_EACH(node, &t->held) {
			struct call *call = CONTAINER_OF(node, struct call, on);

			if (!suspect_of(c, t, call)->probe)
				return call;
		}
	if (list_empty(&t->waiting))
		return NULL;
	return CONTAINER_OF(list_first(&t->waiting), struct call, on);
}

/* Put it where it belongs now. It may be gone then. */
static void settle(struct caller *c, struct target *t)
{
	if (!list_empty(&t->idle)) {
		list_remove(&t->idle);
		c->n_ailing--;
	}
	if (!startable(c, t))
		list_remove(&t->ready);
	else if (list_empty(&t->ready))
		list_append(&c->ready, &t->ready);
	if (!list_empty(&t->waiting) || t->n_held > 0 || t->n_active > 0)
		return;
	if (t->unreachable || t->n_suspects > 0)
		remember(c, t);
	else
		forget(c, t);
}

void caller_queue_fini(struct caller *c)
{
	LIST_EACH(node, &c->ailing) {
		c->n_ailing--;
		forget(c, CONTAINER_OF(node, struct target, idle));
	}
	REQUIRE(c->targets.count == 0 && c->n_ailing == 0);
}

int caller_queue(struct caller *c, struct call *call)
{
	struct target *t;

	if (heap_reserve(&c->due, c->due.count + 1) != OK)
		return E_NOMEM;
	t = get(c, call->request.origin);
	if (!t)
		return E_NOMEM;
	call->target = t;
	call->state = CALL_WAITING;
	enqueue(c, t, call);
	settle(c, t);
	return OK;
}

bool caller_queue_startable(const struct caller *c)
{
	return !list_empty(&c->ready) && c->n_active < c->config.calls_max;
}

static void leave(struct caller *c, struct call *call)
{
	REQUIRE(call->state == CALL_WAITING);
	call->target->n_held -= call->suspect;
	heap_remove(&c->due, &call->due);
	list_remove(&call->on);
}

struct call *caller_queue_next(struct caller *c)
{
	struct target *t;
	struct call *call;

	if (!caller_queue_startable(c))
		return NULL;
	t = CONTAINER_OF(list_first(&c->ready), struct target, ready);
	call = startable(c, t);
	leave(c, call);
	if (call->suspect) {
		suspect_of(c, t, call)->probe = call;
		t->n_probes++;
		t->probed_ms = c->now_ms;
	}
	call->connecting = true;
	t->n_connecting++;
	t->n_active++;
	c->n_active++;
	call->state = CALL_ACTIVE;
	list_append(&c->active, &call->on);
	list_remove(&t->ready); /* and behind the others, if it has more */
	settle(c, t);
	return call;
}

void caller_queue_leave(struct caller *c, struct call *call)
{
	struct target *t = call->target;

	leave(c, call);
	call->target = NULL;
	settle(c, t);
}

struct call *caller_queue_late(struct caller *c)
{
	struct heap_node *node = heap_first(&c->due);
	struct call *call;

	if (!node || node->due > c->now_ms)
		return NULL;
	call = CONTAINER_OF(node, struct call, due);
	caller_queue_leave(c, call);
	return call;
}

void caller_queue_connected(struct caller *c, struct call *call)
{
	struct target *t = call->target;

	t->n_connecting -= call->connecting;
	call->connecting = false;
	if (t->unreachable) {
		t->unreachable = false;
		settle(c, t);
	}
}

void caller_queue_done(struct caller *c, struct call *call,
		       enum opinion opinion)
{
	struct target *t = call->target;

	REQUIRE(call->state == CALL_ACTIVE && t->n_active > 0);
	list_remove(&call->on);
	t->n_active--;
	c->n_active--;
	call->target = NULL;
	t->n_connecting -= call->connecting;
	t->n_probes -= call->suspect;
	note_outcome(c, t, call, opinion);
	settle(c, t);
}
