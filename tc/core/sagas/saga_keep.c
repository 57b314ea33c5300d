#include "tc/core/sagas/saga_keep.h"

#include "tc/core/rows.h"

#include "base/hash.h"

/* Memory for what the runs mean that were busy lately. */
#define AWAKE_MAX ((size_t)32 * 1024 * 1024)

struct loaded_part {
	struct map_node node; /* by .gtx */
	uint64_t gtx;
	uint64_t id;
	uint64_t index;
	struct bytes bytes; /* behind the struct */
};

/* ---- what it means ---- */

void saga_sleep(struct core *c, struct saga_run *run)
{
	saga_live_free(run->live);
	run->live = NULL;
	run->ahead = false;
	c->sagas->awake_size -= run->live_size;
	run->live_size = 0;
	list_remove(&run->awake);
}

static void note_size(struct core *c, struct saga_run *run)
{
	size_t size = saga_live_size(run->live);

	c->sagas->awake_size += size - run->live_size;
	run->live_size = size;
	list_remove(&run->awake);
	list_append(&c->sagas->awake, &run->awake);
	while (c->sagas->awake_size > AWAKE_MAX &&
	       c->sagas->awake.next != &run->awake)
		saga_sleep(c, CONTAINER_OF(c->sagas->awake.next,
					   struct saga_run, awake));
}

static int read_run(struct core *c, struct saga_run *run)
{
	struct bytes *parts = mem_array(c->mem, run->n_parts ? run->n_parts : 1,
					sizeof *parts);
	int rc;

	if (!parts)
		return E_NOMEM;
	for (size_t i = 0; i < run->n_parts; i++)
		parts[i] = run->parts[i].bytes;
	rc = saga_live_read(run->live, run->machine->def, run->state, parts,
			    run->n_parts, &c->sagas->turn);
	mem_free(c->mem, parts);
	return rc;
}

int saga_wake(struct core *c, struct saga_run *run)
{
	int rc = OK;

	if (run->live && (run->ahead || saga_live_worn(run->live)))
		saga_sleep(c, run);
	if (!run->live) {
		rc = saga_live_new(&run->live, c->mem);
		if (rc == OK && run->state.len > 0)
			rc = read_run(c, run);
	}
	if (rc != OK) {
		saga_sleep(c, run);
		return rc;
	}
	note_size(c, run);
	return OK;
}

/* ---- parts ---- */

int saga_parts_stage(struct core *c, const struct saga_run *run, uint64_t first,
		     struct saga_move_staged *m)
{
	const struct saga_turn *turn = &c->sagas->turn;

	m->all_parts = turn->all_parts;
	if (turn->all_parts > run->cap_parts) {
		m->cap_parts = 2 * (size_t)turn->all_parts;
		m->room = mem_array(c->mem, m->cap_parts, sizeof *m->room);
		if (!m->room)
			return E_NOMEM;
	}
	m->parts = mem_array(c->mem, turn->n_parts ? turn->n_parts : 1,
			     sizeof *m->parts);
	if (!m->parts)
		return E_NOMEM;
	for (; m->n_parts < turn->n_parts; m->n_parts++) {
		const struct saga_part *p = &turn->parts[m->n_parts];
		struct saga_stored *to = &m->parts[m->n_parts];

		to->index = p->index;
		to->id = p->index < run->n_parts
				 ? run->parts[p->index].id
				 : first + p->index - run->n_parts;
		if (model_dup(&to->bytes, c->mem, p->bytes) != OK)
			return E_NOMEM;
	}
	return OK;
}

void saga_parts_discard(struct core *c, struct saga_move_staged *m)
{
	for (size_t i = 0; i < m->n_parts; i++)
		model_free_bytes(c->mem, m->parts[i].bytes);
	mem_free(c->mem, m->parts);
	mem_free(c->mem, m->room);
	m->parts = m->room = NULL;
	m->n_parts = 0;
}

void saga_parts_commit(struct core *c, struct saga_run *run,
		       const struct saga_move_staged *m)
{
	struct saga_part *now = c->sagas->turn.parts;

	if (m->room) {
		if (run->n_parts > 0)
			memcpy(m->room, run->parts,
			       run->n_parts * sizeof *m->room);
		mem_free(c->mem, run->parts);
		run->parts = m->room;
		run->cap_parts = m->cap_parts;
	}
	if (m->all_parts > run->n_parts)
		(void)ids_take(&c->ids, m->all_parts - run->n_parts);
	run->n_parts = m->all_parts;
	for (size_t i = 0; i < m->n_parts; i++) {
		struct saga_stored *to = &run->parts[m->parts[i].index];

		c->data_len += m->parts[i].bytes.len - to->bytes.len;
		model_free_bytes(c->mem, to->bytes);
		*to = m->parts[i];
		now[i].bytes = to->bytes;
	}
	saga_live_stored(run->live, m->state, now, m->n_parts);
	mem_free(c->mem, m->parts);
}

void saga_parts_free(struct core *c, struct saga_run *run)
{
	for (size_t i = 0; i < run->n_parts; i++) {
		c->data_len -= run->parts[i].bytes.len;
		model_free_bytes(c->mem, run->parts[i].bytes);
	}
	mem_free(c->mem, run->parts);
}

/* ---- loading ---- */

static uint64_t hash_of(const struct core *c, uint64_t number)
{
	return hash_number(c->config.seed, number);
}

int saga_part_load(struct core *c, const struct row *row,
		   const struct saga_record *r)
{
	struct loaded_part *p = mem_alloc(c->mem, sizeof *p + r->state.len);
	uint8_t *bytes;

	if (!p)
		return E_NOMEM;
	bytes = (uint8_t *)(p + 1);
	p->gtx = row->gtx;
	p->id = row->id;
	p->index = r->part - 1;
	memcpy(bytes, r->state.data, r->state.len);
	p->bytes = (struct bytes){ bytes, r->state.len };
	map_insert(&c->sagas->parts, &p->node, hash_of(c, p->gtx));
	return OK;
}

static int make_room(struct core *c, struct saga_run *run, size_t n)
{
	struct saga_stored *more;

	if (n <= run->cap_parts)
		return OK;
	more = mem_array(c->mem, 2 * n, sizeof *more);
	if (!more)
		return E_NOMEM;
	if (run->n_parts > 0)
		memcpy(more, run->parts, run->n_parts * sizeof *more);
	mem_free(c->mem, run->parts);
	run->parts = more;
	run->cap_parts = 2 * n;
	return OK;
}

static int take_part(struct core *c, struct saga_run *run,
		     const struct loaded_part *p)
{
	struct saga_stored *to;
	int rc = make_room(c, run, (size_t)p->index + 1);

	if (rc != OK)
		return rc;
	to = &run->parts[p->index];
	if (to->id)
		return E_CORRUPT; /* there twice */
	rc = model_dup(&to->bytes, c->mem, p->bytes);
	if (rc != OK)
		return rc;
	c->data_len += to->bytes.len;
	to->id = p->id;
	to->index = (uint32_t)p->index;
	if (p->index >= run->n_parts)
		run->n_parts = (size_t)p->index + 1;
	return OK;
}

int saga_parts_take(struct core *c, struct saga_run *run)
{
	struct map *all = &c->sagas->parts;
	struct map_node *next;

	for (struct map_node *node = map_find(all, hash_of(c, run->number));
	     node; node = next) {
		struct loaded_part *p =
			CONTAINER_OF(node, struct loaded_part, node);
		int rc;

		next = map_find_next(node);
		if (p->gtx != run->number)
			continue;
		rc = take_part(c, run, p);
		if (rc != OK)
			return rc;
		map_remove(all, node);
		mem_free(c->mem, p);
	}
	return OK;
}

void saga_parts_fini(struct core *c)
{
	struct map *all = &c->sagas->parts;
	struct map_node *next;

	if (!all->buckets)
		return;
	for (struct map_node *node = map_next(all, NULL); node; node = next) {
		next = map_next(all, node);
		mem_free(c->mem, CONTAINER_OF(node, struct loaded_part, node));
	}
	map_fini(all);
}

/* ---- invariants ---- */

void saga_keep_check(const struct core *c, const struct saga_run *run)
{
	struct bytes *parts;

	if (!run->live || run->ahead)
		return;
	parts = mem_array(c->mem, run->n_parts + 1, sizeof *parts);
	for (size_t i = 0; parts && i < run->n_parts; i++)
		parts[i] = run->parts[i].bytes;
	if (parts)
		REQUIRE(saga_live_same(run->live, run->state, parts,
				       run->n_parts));
	mem_free(c->mem, parts);
}

/* ---- rows ---- */

void row_put_saga(struct core *c, const struct gtx *g,
		  const struct saga_move_staged *m)
{
	const struct saga_run *run = g->saga;
	struct saga_record r = {
		.machine = run->machine->id,
		.state = m->state,
		.participant = run->participant,
		.needs_receipt = run->needs_receipt,
		.starter = run->starter,
		.tasks = m->tasks,
		.now_ms = saga_now(c),
	};
	struct buf body;
	struct row *row;

	if (run->key) {
		r.business_key = run->key->key;
		r.start = run->key->start;
	}
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_saga(&body, &r);
	row = row_put(c, ROW_SAGA, g->party.number, fx_take(&c->fx, &body),
		      m->forced);
	row->gtx = g->party.number;
	row->status =
		(int)(g->stopped.len > 0 ? gtx_as_stopped(m->next) : m->next);
	row->name = g->name;
}

void row_put_saga_part(struct core *c, const struct gtx *g,
		       const struct saga_stored *part, bool forced)
{
	struct saga_record r = { .state = part->bytes,
				 .part = (uint64_t)part->index + 1 };
	struct buf body;
	struct row *row;

	buf_init(&body, &c->fx.arena.as_mem);
	record_put_saga(&body, &r);
	row = row_put(c, ROW_SAGA, part->id, fx_take(&c->fx, &body), forced);
	row->gtx = g->party.number;
	row->name = g->name;
}

void row_delete_saga(struct core *c, const struct gtx *g)
{
	for (size_t i = 0; i < g->saga->n_parts; i++)
		row_delete(c, ROW_SAGA, g->saga->parts[i].id);
	row_delete(c, ROW_SAGA, g->party.number);
}

void row_put_machine(struct core *c, const struct machine *m, bool forced)
{
	struct machine_record r = { .document = m->document,
				    .added_wall_ms = m->added_wall_ms,
				    .edition = m->edition };
	struct buf body;
	struct row *row;

	buf_init(&body, &c->fx.arena.as_mem);
	record_put_machine(&body, &r);
	row = row_put(c, ROW_MACHINE, m->id, fx_take(&c->fx, &body), forced);
	row->gtx = m->owner;
	row->name = saga_def_name(m->def);
}

void row_delete_machine(struct core *c, const struct machine *m, bool forced)
{
	struct effect *e = fx_add(&c->fx, FX_DELETE);

	e->forced = forced;
	e->row.table = ROW_MACHINE;
	e->row.id = m->id;
}
