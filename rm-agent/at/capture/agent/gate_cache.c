#include "rm-agent/at/capture/agent/gate_cache.h"

#include "base/os/clock.h"

#define KEYS_MAX    1000
#define USES_MIN    3
#define SHUT_MAX    3
#define PAUSE_MS    5000
#define LIFETIME_MS 60000

struct gate_entry {
	unsigned uses, shut_in_row;
	uint64_t compile_at_ms;
	char *text, *compiled; /* both or neither are NULL */
};

static void drop_gate(struct gate_entry *e)
{
	mem_free(&mem_heap, e->text);
	mem_free(&mem_heap, e->compiled);
	e->text = e->compiled = NULL;
	e->shut_in_row = 0;
}

static void remove_entry(struct kept *gates, struct kept_stmt *s)
{
	drop_gate(s->handle);
	mem_free(&mem_heap, s->handle);
	kept_remove(gates, s);
}

/* The key's entry, which may be new, or NULL without memory. The caller has the lock. */
static struct gate_entry *entry_of(struct kept *gates, struct bytes key)
{
	struct gate_entry *e;
	struct kept_stmt *s;

	if (gates->limit == 0 && kept_init(gates, &mem_heap, KEYS_MAX) != OK) {
		gates->limit = 0;
		return NULL;
	}
	if ((s = kept_find(gates, key)))
		return s->handle;
	if ((s = kept_victim(gates)))
		remove_entry(gates, s);
	e = mem_alloc(&mem_heap, sizeof *e);
	if (e && kept_add(gates, key, e, &s) == OK)
		return e;
	mem_free(&mem_heap, e);
	return NULL;
}

bool gate_cache_use(struct gate_cache *c, struct bytes key, struct arena *arena,
		    struct capture_gate *out)
{
	const uint64_t now_ms = clock_ms();
	struct capture_gate gate = { 0 };
	struct gate_entry *e;
	bool is_due = false;

	pthread_mutex_lock(&c->lock);
	e = entry_of(&c->keys, key);
	if (e) {
		e->uses += e->uses < USES_MIN;
		is_due = e->uses == USES_MIN && now_ms >= e->compile_at_ms;
		if (is_due) {
			e->compile_at_ms = now_ms + PAUSE_MS;
		} else if (e->text) {
			gate.text = arena_bytes(arena, bytes_of(e->text));
			gate.compiled =
				arena_bytes(arena, bytes_of(e->compiled));
		}
	}
	pthread_mutex_unlock(&c->lock);
	*out = gate.text.data && gate.compiled.data
		       ? gate
		       : (struct capture_gate){ 0 };
	return is_due;
}

void gate_cache_put(struct gate_cache *c, struct bytes key,
		    const struct capture_gate *gate)
{
	struct gate_entry *e;

	pthread_mutex_lock(&c->lock);
	e = entry_of(&c->keys, key);
	if (e) {
		drop_gate(e);
		e->compile_at_ms = clock_ms() + LIFETIME_MS;
		e->text = mem_text(&mem_heap, gate->text);
		e->compiled = mem_text(&mem_heap, gate->compiled);
		if (!e->text || !e->compiled)
			drop_gate(e);
	}
	pthread_mutex_unlock(&c->lock);
}

void gate_cache_note(struct gate_cache *c, struct bytes key,
		     enum capture_gate_outcome outcome)
{
	struct gate_entry *e;

	pthread_mutex_lock(&c->lock);
	e = entry_of(&c->keys, key);
	if (e && outcome == GATE_PASSED) {
		e->shut_in_row = 0;
	} else if (e &&
		   (outcome == GATE_STALE || ++e->shut_in_row == SHUT_MAX)) {
		drop_gate(e);
		e->compile_at_ms = clock_ms() + PAUSE_MS;
	}
	pthread_mutex_unlock(&c->lock);
}

void gate_cache_init(struct gate_cache *c)
{
	*c = (struct gate_cache){ 0 };
	pthread_mutex_init(&c->lock, NULL);
}

void gate_cache_fini(struct gate_cache *c)
{
	struct kept_stmt *s;

	while (c->keys.limit > 0 && (s = kept_any(&c->keys)))
		remove_entry(&c->keys, s);
	kept_fini(&c->keys);
	pthread_mutex_destroy(&c->lock);
}
