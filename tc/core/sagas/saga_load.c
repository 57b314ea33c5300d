#include "tc/core/sagas/saga_load.h"

#include "tc/core/sagas/saga_call.h"
#include "tc/core/sagas/saga_keep.h"
#include "tc/core/sagas/saga_wait.h"

/*
 * Sagas at start, in the end, and their invariants:
 *
 *   S1  a run's machine is there; n_runs counts its runs; one with an owner has
 *       just that run
 *   S2  a run that has not ended has a state; its transaction's status is what
 *       the state means
 *   S3  every call belongs to one run; no two of one task and attempt wait
 *   S4  a key is that of an unfinished run or of a tombstone
 */

int sagas_init(struct core *c)
{
	struct saga_core *s = mem_alloc(c->mem, sizeof *s);

	if (!s)
		return E_NOMEM;
	c->sagas = s;
	list_init(&s->resumes);
	list_init(&s->lost);
	list_init(&s->orphans);
	list_init(&s->awake);
	list_init(&s->dead_calls);
	list_init(&s->dead_machines);
	saga_turn_init(&s->turn, c->mem);
	if (map_init(&s->parts, c->mem) != OK ||
	    map_init(&s->calls, c->mem) != OK)
		return E_NOMEM;
	return machines_init(&s->machines, c->mem, c->config.seed);
}

void sagas_sweep(struct core *c)
{
	LIST_EACH(node, &c->sagas->dead_calls) {
		list_remove(node);
		call_free(c, CONTAINER_OF(node, struct call, dead));
	}
	LIST_EACH(node, &c->sagas->dead_machines) {
		list_remove(node);
		machine_free(&c->sagas->machines,
			     CONTAINER_OF(node, struct machine, dead));
	}
}

void sagas_fini(struct core *c)
{
	struct saga_core *s = c->sagas;

	if (!s)
		return;
	LIST_EACH(node, &s->orphans)
		saga_run_free(c, CONTAINER_OF(node, struct saga_run, resumes));
	saga_parts_fini(c);
	map_fini(&s->calls);
	machines_fini(&s->machines);
	saga_turn_fini(&s->turn);
	mem_free(c->mem, s);
}

/* ---- rows ---- */

static int load_machine(struct core *c, const struct row *row)
{
	struct machine_record r;
	int rc = record_get_machine(&r, row->body);

	if (rc != OK)
		return rc;
	if (row->gtx != 0 && row->gtx != row->id)
		return E_CORRUPT;
	return machines_load(&c->sagas->machines, row->id, row->gtx, r.document,
			     r.edition, r.added_wall_ms);
}

/* Its machine, and so its key's name, is known when all rows are there. */
static int load_run(struct core *c, const struct row *row,
		    const struct saga_record *r)
{
	struct saga_run *run;
	int rc = saga_run_new(&run, c, NULL, r->participant);

	if (rc != OK)
		return rc;
	run->number = row->id;
	run->machine_id = r->machine;
	run->needs_receipt = r->needs_receipt;
	run->loaded_start = r->start;
	run->tasks = (uint32_t)r->tasks;
	if (model_dup(&run->loaded_key, c->mem, r->business_key) != OK ||
	    model_dup(&run->starter, c->mem, r->starter) != OK ||
	    model_dup(&run->state, c->mem, r->state) != OK) {
		saga_run_free(c, run);
		return E_NOMEM;
	}
	c->data_len += run->state.len;
	list_append(&c->sagas->orphans, &run->resumes);
	if (c->sagas->latest_ms < r->now_ms)
		c->sagas->latest_ms = r->now_ms;
	return OK;
}

static int load_saga(struct core *c, const struct row *row)
{
	struct saga_record r;
	int rc = record_get_saga(&r, row->body);

	if (rc == OK && (row->gtx == row->id) != (r.part == 0))
		rc = E_CORRUPT;
	if (rc != OK)
		return rc;
	return r.part ? saga_part_load(c, row, &r) : load_run(c, row, &r);
}

int sagas_load(struct core *c, const struct row *row)
{
	return row->table == ROW_SAGA ? load_saga(c, row)
				      : load_machine(c, row);
}

/* ---- putting it together ---- */

static int take_key(struct core *c, struct saga_run *run)
{
	struct bytes name = saga_def_name(run->machine->def);

	if (run->loaded_key.len == 0 || run->key)
		return OK;
	if (saga_keys_find(&c->keys, name, run->loaded_key))
		return E_CORRUPT; /* given twice */
	run->key = saga_key_new(&c->keys, run->number, name, run->loaded_key);
	if (!run->key)
		return E_NOMEM;
	run->key->start = run->loaded_start;
	saga_keys_add(&c->keys, run->key);
	return OK;
}

/* Does this program understand the state, and is it one that goes on? */
static int take_status(struct core *c, struct gtx *g, struct saga_run *run)
{
	struct saga_turn *turn = &c->sagas->turn;
	int rc = saga_run_look(c, run);

	if (rc != OK)
		return rc;
	if (turn->status == SAGA_SUCCEEDED || turn->status == SAGA_FAILED ||
	    turn->status == SAGA_COMPENSATED)
		return E_CORRUPT;
	g->status = saga_gtx_status(turn);
	run->status = turn->status;
	run->backward = turn->backward;
	run->retrying = turn->retrying;
	run->deadline_suspended = turn->deadline_suspended;
	run->failing = turn->failing;
	run->skippable = saga_skippable(turn);
	run->skipped = (uint32_t)turn->skipped;
	run->moved_wall_ms = c->wall_ms;
	saga_take_version(c, run);
	/* EV_READY comes again if it found no memory. */
	model_free_bytes(c->mem, run->error);
	lane_put(&c->peers, run->hindered);
	run->error = (struct bytes){ 0 };
	run->hindered = NULL;
	rc = saga_hindrance(c, &run->error, &run->hindered);
	return rc == OK ? saga_waits_of(c, turn, &run->waits) : rc;
}

static int attach(struct core *c, struct saga_run *run)
{
	struct gtx *g = gtx_find(c, run->number);
	struct machine *m =
		machines_by_id(&c->sagas->machines, run->machine_id);
	int rc;

	if (!g || g->kind != KIND_SAGA || g->saga || !m ||
	    (m->owner != 0 && m->owner != run->number))
		return E_CORRUPT;
	run->machine = m;
	rc = take_key(c, run);
	if (rc == OK)
		rc = saga_parts_take(c, run);
	if (rc == OK)
		rc = take_status(c, g, run);
	if (rc != OK)
		return rc;
	model_free_bytes(c->mem, run->loaded_key);
	run->loaded_key = (struct bytes){ 0 };
	m->n_runs++;
	g->saga = run;
	list_remove(&run->resumes);
	if (g->stopped.len == 0)
		list_append(&c->sagas->resumes, &run->resumes);
	return OK;
}

/* Every machine of a run's own has that run. */
static bool complete(const struct core *c)
{
	const struct roll *machines = &c->sagas->machines.by_id;

	for (struct machine *m = roll_after(machines, 0); m;
	     m = roll_after(machines, m->id))
		if (!ids_within(&c->ids, m->id) || (m->owner && m->n_runs != 1))
			return false;
	return true;
}

int sagas_ready(struct core *c)
{
	uint64_t latest = c->sagas->latest_ms;
	int rc = machines_build(&c->sagas->machines);

	if (rc != OK)
		return rc;
	LIST_EACH(node, &c->sagas->orphans) {
		rc = attach(c, CONTAINER_OF(node, struct saga_run, resumes));
		if (rc != OK)
			return rc;
	}
	/* A calendar that was set back gives no saga back what it has used up. */
	if (latest < c->wall_ms)
		latest = c->wall_ms;
	c->sagas->offset_ms = latest - c->now_ms;
	return complete(c) && c->sagas->parts.count == 0 ? OK : E_CORRUPT;
}

/* ---- invariants ---- */

static void check_call(const struct gtx *g, const struct call *call)
{
	REQUIRE(call->gtx == g && call->job.kind == JOB_CALL); /* S3 */
	job_check(&call->job);
	REQUIRE(call->job.stopped == gtx_is_frozen(g));
	if (!list_empty(&call->lost))
		REQUIRE(call->job.place == PLACE_NONE);
	if (call->given_up)
		REQUIRE(call->job.place == PLACE_FLIGHT ||
			call->job.place == PLACE_NONE);
	LIST_EACH(node, &g->saga->calls) {
		const struct call *other =
			CONTAINER_OF(node, struct call, of_run);

		REQUIRE(other == call || other->task != call->task ||
			other->attempt != call->attempt); /* S3 */
	}
}

void saga_check(const struct core *c, const struct gtx *g, size_t jobs[PLACES])
{
	const struct saga_run *run = g->saga;

	REQUIRE(run->machine && run->state.len > 0); /* S2 */
	REQUIRE(machines_by_id(&c->sagas->machines, run->machine->id) ==
		run->machine); /* S1 */
	REQUIRE(run->machine->owner == 0 ||
		run->machine->owner == g->party.number);
	saga_keep_check(c, run);
	REQUIRE(g->n_listed == 0 && list_empty(&g->party.waits));
	REQUIRE(g->stored && !gtx_status_finished((int)g->status));
	REQUIRE(gtx_status_hung((int)g->status) == (run->status == SAGA_HUNG));
	if (gtx_is_frozen(g))
		REQUIRE(g->timer.node.at == 0 && list_empty(&run->resumes));
	LIST_EACH(node, &run->calls) {
		const struct call *call =
			CONTAINER_OF(node, struct call, of_run);

		check_call(g, call);
		jobs[call->job.place]++;
	}
}

static size_t count_runs(const struct core *c, const struct machine *m)
{
	size_t n = 0;

	for (struct gtx *g = roll_after(&c->roll, 0); g;
	     g = roll_after(&c->roll, g->party.number))
		n += g->saga && g->saga->machine == m;
	return n;
}

static bool check_key(const struct core *c, const struct saga_key *key,
		      uint64_t number)
{
	if (!key)
		return false;
	REQUIRE(key->number == number);
	REQUIRE(saga_keys_find(&c->keys, key->name, key->key) == key); /* S4 */
	return true;
}

void sagas_check(const struct core *c)
{
	const struct roll *machines = &c->sagas->machines.by_id;
	size_t keys = 0;

	machines_check(&c->sagas->machines);
	for (struct machine *m = roll_after(machines, 0); m;
	     m = roll_after(machines, m->id)) {
		REQUIRE(m->n_runs == count_runs(c, m)); /* S1 */
		REQUIRE(m->owner == 0 || m->n_runs == 1);
	}
	for (struct gtx *g = roll_after(&c->roll, 0); g;
	     g = roll_after(&c->roll, g->party.number)) {
		keys += check_key(c, g->key, g->party.number);
		if (g->saga)
			keys += check_key(c, g->saga->key, g->party.number);
	}
	for (int line = 0; line < TOMB_LINES; line++)
		LIST_EACH(node, &c->tombs.by_age[line]) {
			const struct tomb *t =
				CONTAINER_OF(node, struct tomb, by_age);

			keys += check_key(c, t->keys.business, t->number);
			keys += check_key(c, t->keys.request, t->number);
		}
	REQUIRE(keys == c->keys.map.count); /* S4 */
}
