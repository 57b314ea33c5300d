#include "tc/saga/run.h"

#include "base/instant.h"

/*
 * Runs from outside: one that is kept between its steps, or one that is a text of
 * bytes and is read, stepped and written each time.
 */

void saga_turn_init(struct saga_turn *turn, const struct mem *mem)
{
	*turn = (struct saga_turn){ .due_ms = UINT64_MAX };
	arena_init(&turn->arena, mem, 0);
}

void saga_turn_fini(struct saga_turn *turn)
{
	arena_fini(&turn->arena);
}

static void begin_turn(struct saga_turn *turn)
{
	arena_reset(&turn->arena);
	turn->state = turn->data = turn->no = (struct bytes){ 0 };
	turn->parts = NULL;
	turn->n_parts = turn->all_parts = 0;
}

/* ---- kept ---- */

struct saga_live {
	const struct mem *mem;
	struct arena arena;
	struct run run;
	size_t size; /* when it was read */
};

int saga_live_new(struct saga_live **out, const struct mem *mem)
{
	struct saga_live *live = mem_alloc(mem, sizeof *live);

	if (!live)
		return E_NOMEM;
	live->mem = mem;
	arena_init(&live->arena, mem, 0);
	*out = live;
	return OK;
}

void saga_live_free(struct saga_live *live)
{
	if (!live)
		return;
	arena_fini(&live->arena);
	mem_free(live->mem, live);
}

size_t saga_live_size(const struct saga_live *live)
{
	return live->arena.size;
}

bool saga_live_worn(const struct saga_live *live)
{
	return saga_live_size(live) > 2 * live->size + WORN_MIN;
}

/* What was in it is gone. */
static struct run *live_begin(struct saga_live *live,
			      const struct saga_def *def,
			      struct saga_turn *turn)
{
	begin_turn(turn);
	arena_reset(&live->arena);
	run_init(&live->run, def, &turn->arena, &live->arena);
	return &live->run;
}

int saga_live_begin(struct saga_live *live, const struct saga_def *def,
		    const struct saga_limits *limits,
		    const struct saga_start *start, struct saga_turn *turn)
{
	struct run *r = live_begin(live, def, turn);
	int rc;

	r->limits = limits;
	rc = run_begin(r, start, turn);
	live->size = saga_live_size(live);
	return rc;
}

int saga_live_read(struct saga_live *live, const struct saga_def *def,
		   struct bytes state, const struct bytes *parts,
		   size_t n_parts, struct saga_turn *turn)
{
	struct run *r = live_begin(live, def, turn);
	int rc = run_read(r, state, parts, n_parts);

	live->size = saga_live_size(live);
	return rc;
}

int saga_live_step(struct saga_live *live, const struct saga_limits *limits,
		   const struct saga_event *event, struct saga_turn *turn)
{
	begin_turn(turn);
	live->run.a = &turn->arena;
	live->run.limits = limits;
	return run_step(&live->run, event, turn);
}

void saga_live_stored(struct saga_live *live, struct bytes state,
		      const struct saga_part *parts, size_t n_parts)
{
	for (size_t i = 0; i < n_parts; i++)
		live->run.pages[parts[i].index].bytes = parts[i].bytes;
	run_stored(&live->run, state);
}

int saga_live_look(struct saga_live *live, struct saga_turn *turn)
{
	begin_turn(turn);
	live->run.a = &turn->arena;
	live->run.calls = NULL;
	live->run.n_calls = live->run.n_notes = 0;
	return run_say(&live->run, turn);
}

int saga_live_data(struct saga_live *live, struct bytes *out)
{
	return data_text(&live->run, live->run.frames[0], 0, out);
}

bool saga_live_same(const struct saga_live *live, struct bytes state,
		    const struct bytes *parts, size_t n_parts)
{
	struct buf is, says;
	struct arena a;
	struct run r;
	bool same;
	int rc;

	arena_init(&a, live->mem, 0);
	buf_init(&is, &a.as_mem);
	buf_init(&says, &a.as_mem);
	run_init(&r, live->run.def, &a, &a);
	rc = run_read(&r, state, parts, n_parts);
	run_put_items(&live->run, &is);
	if (rc == OK)
		run_put_items(&r, &says);
	same = rc == OK && bytes_equal(buf_bytes(&is), buf_bytes(&says));
	if (rc == E_NOMEM || buf_error(&is) != OK || buf_error(&says) != OK)
		same = true; /* it cannot be told */
	arena_fini(&a);
	return same;
}

/* ---- as one text of bytes ---- */

int saga_begin(const struct saga_def *def, const struct saga_limits *limits,
	       const struct saga_start *start, struct saga_turn *turn)
{
	struct run r;
	int rc;

	begin_turn(turn);
	run_init(&r, def, &turn->arena, &turn->arena);
	r.limits = limits;
	rc = run_begin(&r, start, turn);
	return rc == OK ? data_text(&r, r.frames[0], 0, &turn->data) : rc;
}

int saga_step(const struct saga_def *def, const struct saga_limits *limits,
	      struct bytes state, const struct saga_event *event,
	      struct saga_turn *turn)
{
	struct run r;
	int rc;

	begin_turn(turn);
	run_init(&r, def, &turn->arena, &turn->arena);
	r.limits = limits;
	rc = run_read(&r, state, NULL, 0);
	if (rc == OK)
		rc = run_step(&r, event, turn);
	return rc == OK ? data_text(&r, r.frames[0], 0, &turn->data) : rc;
}

int saga_look(const struct saga_def *def, struct bytes state,
	      struct saga_turn *turn)
{
	struct run r;
	int rc;

	begin_turn(turn);
	run_init(&r, def, &turn->arena, &turn->arena);
	rc = run_read(&r, state, NULL, 0);
	turn->state = state;
	if (rc == OK)
		rc = run_say(&r, turn);
	return rc == OK ? data_text(&r, r.frames[0], 0, &turn->data) : rc;
}

/* ---- the path ---- */

static void put_waiting(struct json *j, const struct run *r,
			const struct task *t)
{
	bool sleeps = task_sleeps(r, t);
	uint64_t until_ms = sleeps ? t->due_ms : t->lost_ms;
	struct buf text;

	json_text(j, "is", bytes_of(sleeps ? "sleeping" : "awaiting"));
	buf_init(&text, &r->a->as_mem);
	wait_put_step(r, t, &text);
	json_text(j, "step", buf_bytes(&text));
	buf_clear(&text);
	if (until_ms)
		instant_put(&text, until_ms);
	json_text_or_null(j, "until", buf_bytes(&text));
	if (buf_error(&text) != OK)
		j->out->error = E_NOMEM;
}

static void put_task(struct json *j, const struct run *r, const struct task *t)
{
	static const char *const names[] = {
		"waiting", "calling", "sub-machine", "loop",    "hung",
		"done",    "refused", "unknown",     "skipped", "dropped"
	};
	const struct task *step = t->of == NONE ? t : r->tasks[t->of];

	if (code_resumes(r, t) && t->st == TASK_DONE)
		return;
	json_object(j, NULL);
	json_number(j, "task", t->id);
	json_text(j, "machine", r->frames[t->frame]->def->name);
	json_text(j, "state", task_name(r, t));
	if (r->def->code && step->input.len > 0)
		json_raw(j, "argument", step->input);
	if (t->of != NONE)
		json_number(j, "of", t->of);
	if (t->loop != NONE)
		json_number(j, "index", t->index);
	if (task_sleeps(r, t) || (t->st <= TASK_CALL && task_waits(r, t)))
		put_waiting(j, r, t);
	else
		json_text(j, "is", bytes_of(names[t->st]));
	json_number(j, "attempts", t->attempt);
	if (task_failing(t) || (t->st == TASK_CALL && t->failures > 0))
		json_bool(j, "failing", true);
	if (t->error.len > 0) {
		json_text(j, "error", t->error);
		json_text(j, "message", t->message);
	}
	json_end(j);
}

static int put_path(const struct run *r, struct buf *out)
{
	struct json j;

	json_init(&j, out);
	json_array(&j, NULL);
	for (size_t i = 0; i < r->n_tasks; i++)
		put_task(&j, r, r->tasks[i]);
	json_end(&j);
	return buf_error(out);
}

int saga_live_path(struct saga_live *live, struct buf *out)
{
	return put_path(&live->run, out);
}

#define INPUTS_BYTES_MAX ((size_t)256 * 1024)

static int put_input(struct json *j, struct run *r, const struct task *t)
{
	struct bytes input = t->input;
	int rc = t->seen ? data_text(r, r->frames[t->frame], t->seen, &input)
			 : OK;

	if (rc != OK || input.len == 0)
		return rc;
	json_object(j, NULL);
	json_number(j, "task", t->id);
	json_raw(j, "input", input);
	json_end(j);
	return OK;
}

int saga_live_inputs(struct saga_live *live, struct buf *out)
{
	struct run *r = &live->run;
	struct json j;
	int rc = OK;

	json_init(&j, out);
	json_array(&j, NULL);
	for (int failing = 1; failing >= 0; failing--)
		for (size_t i = 0;
		     rc == OK && i < r->n_tasks && out->len < INPUTS_BYTES_MAX;
		     i++)
			if (task_failing(r->tasks[i]) == failing)
				rc = put_input(&j, r, r->tasks[i]);
	json_end(&j);
	return rc == OK ? buf_error(out) : rc;
}

int saga_live_journal(struct saga_live *live, struct buf *out)
{
	code_put_journal(&live->run, live->run.n_tasks, out);
	return buf_error(out);
}

int saga_live_waits(struct saga_live *live, struct buf *out)
{
	return wait_put_waits(&live->run, out);
}

int saga_live_early(struct saga_live *live, struct buf *out)
{
	struct json j;

	json_init(&j, out);
	json_array(&j, NULL);
	LIST_EACH(node, &live->run.early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);

		json_object(&j, NULL);
		json_text(&j, "step", early->step);
		json_text(&j, "is",
			  bytes_of(early->refusal ? "refused" : "done"));
		json_end(&j);
	}
	json_end(&j);
	return buf_error(out);
}

/* For what is only looked at. */
static int inspect_state(const struct saga_def *def, struct bytes state,
			 const struct mem *mem,
			 int (*inspect)(const struct run *r, struct buf *out),
			 struct buf *out)
{
	struct arena a;
	struct run r;
	int rc;

	arena_init(&a, mem, 0);
	run_init(&r, def, &a, &a);
	rc = run_read(&r, state, NULL, 0);
	if (rc == OK)
		rc = inspect(&r, out);
	arena_fini(&a);
	return rc;
}

int saga_path(const struct saga_def *def, struct bytes state,
	      const struct mem *mem, struct buf *out)
{
	return inspect_state(def, state, mem, put_path, out);
}

/* ---- after the end ---- */

int saga_live_answers(struct saga_live *live, struct buf *out)
{
	return wait_put_answers(&live->run, out);
}

int saga_answers(const struct saga_def *def, struct bytes state,
		 const struct mem *mem, struct buf *out)
{
	return inspect_state(def, state, mem, wait_put_answers, out);
}
