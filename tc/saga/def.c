#include "tc/saga/def.h"

#include "base/hash.h"
#include "base/json.h"

static void not_json(struct reading *r, struct bytes json)
{
	struct buf why;

	buf_init(&why, &r->a->as_mem);
	json_explain(&why, json);
	reading_fail(r, NULL, "this is not JSON: %s", buf_text(&why));
	buf_fini(&why);
}

static void read_document(struct reading *r, struct bytes json)
{
	const struct val *v = NULL;
	int rc = val_parse(r->a, json, &v);

	if (rc == E_INVALID)
		not_json(r, json);
	else
		r->rc = rc;
	if (r->rc != OK)
		return;
	if (v->type != JSON_OBJECT)
		reading_fail(r, NULL, "an object is expected here");
	else if (val_find(v, BYTES("steps")))
		read_graph(r, v);
	else if (val_find(v, BYTES("nodes")))
		v = read_drawing(r, v);
	else if (val_find(v, BYTES("code")))
		read_code(r, v);
	if (r->rc == OK && !r->def->graph && !r->def->code)
		read_machine(r, v);
	if (r->rc == OK)
		find_own_members(r);
}

static uint64_t fingerprint(const struct saga_def *def, struct bytes json)
{
	uint64_t h = hash_bytes(0, json);

	for (size_t i = 0; i < def->n_states; i++)
		if (def->states[i].sub)
			h = hash_u64(h, def->states[i].sub->fingerprint);
	return h;
}

static bool waits(const struct saga_def *def)
{
	for (size_t i = 0; i < def->n_states; i++)
		if (def->states[i].wait_ms > 0 ||
		    (def->states[i].sub && def->states[i].sub->waits))
			return true;
	return false;
}

int saga_def_load(struct saga_def **out, const struct mem *mem,
		  struct bytes json, enum saga_edition edition,
		  const struct saga_lookup *lookup, struct buf *why)
{
	struct saga_def *def = mem_alloc(mem, sizeof *def);
	struct reading r = {
		.def = def, .edition = edition, .lookup = lookup, .why = why
	};

	if (!def)
		return E_NOMEM;
	def->mem = mem;
	arena_init(&def->arena, mem, 0);
	r.a = &def->arena;
	read_document(&r, json);
	if (r.rc != OK) {
		saga_def_free(def);
		return r.rc;
	}
	def->fingerprint = fingerprint(def, json);
	def->waits = waits(def);
	*out = def;
	return OK;
}

int saga_def_new(struct saga_def **out, const struct mem *mem,
		 struct bytes json, const struct saga_lookup *lookup,
		 struct buf *why)
{
	return saga_def_load(out, mem, json, SAGA_EDITIONS - 1, lookup, why);
}

void saga_def_free(struct saga_def *def)
{
	if (!def)
		return;
	arena_fini(&def->arena);
	mem_free(def->mem, def);
}

struct bytes saga_def_name(const struct saga_def *def)
{
	return def->name;
}

struct bytes saga_def_version(const struct saga_def *def)
{
	return def->version;
}

bool saga_def_is_code(const struct saga_def *def)
{
	return def->code;
}

size_t saga_def_steps(const struct saga_def *def)
{
	return def->graph ? def->n_states / 2 : 0;
}

bool saga_def_services(const struct saga_def *def,
		       bool (*each)(void *ctx, struct bytes state,
				    struct bytes service, struct bytes method),
		       void *ctx)
{
	for (size_t i = 0; i < def->n_states; i++) {
		const struct state *s = &def->states[i];

		if (s->type == STATE_SERVICE &&
		    !each(ctx, s->name, s->service, s->method))
			return false;
	}
	return true;
}
