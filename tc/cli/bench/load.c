#include "tc/cli/bench/load.h"

#include "base/os/clock.h"

#define TURN_US 100000u /* nobody waits longer without a look around */

int load_fail(struct load *l, int err, const char *fmt, ...)
{
	va_list args;

	if (l->trouble == OK) {
		buf_clear(&l->why);
		va_start(args, fmt);
		buf_vprintf(&l->why, fmt, args);
		va_end(args);
	}
	l->trouble = err;
	return err;
}

int load_init(struct load *l, const struct load_plan *plan)
{
	size_t n = plan->clients * plan->in_flight;

	*l = (struct load){ .plan = plan,
			    .door = plan->agents  ? &load_agents
				    : plan->seata ? &load_seata
						  : &load_http,
			    .n_places = n };
	buf_init(&l->resource, &mem_heap);
	buf_init(&l->why, &mem_heap);
	buf_init(&l->coordinator, &mem_heap);
	l->places = mem_array(&mem_heap, n, sizeof *l->places);
	l->free_places = mem_array(&mem_heap, n, sizeof *l->free_places);
	if (!l->places || !l->free_places)
		return load_fail(l, E_NOMEM, "out of memory");
	for (size_t i = 0; i < n; i++)
		l->free_places[i] = (uint32_t)i;
	l->n_free = n;
	return l->door->open(l);
}

void load_fini(struct load *l)
{
	if (l->of_door)
		l->door->close(l);
	mem_free(&mem_heap, l->places);
	mem_free(&mem_heap, l->free_places);
	buf_fini(&l->coordinator);
	buf_fini(&l->resource);
	buf_fini(&l->why);
}

/* ---- one after another in each place ---- */

static void leave(struct load *l, size_t place)
{
	l->free_places[(l->first_free + l->n_free) % l->n_places] =
		(uint32_t)place;
	l->n_free++;
}

static void enter(struct load *l, uint64_t due_us)
{
	size_t place = l->free_places[l->first_free];
	struct load_place *p = &l->places[place];

	l->first_free = (l->first_free + 1) % l->n_places;
	l->n_free--;
	p->step = l->plan->deferred ? STEP_BRANCH : STEP_BEGIN;
	p->xid[0] = '\0';
	p->branches = 0;
	p->due_us = due_us;
	l->door->ask(l, place);
}

static void decided(struct load *l, size_t place)
{
	struct load_place *p = &l->places[place];
	uint64_t now = clock_us();

	l->to_be_told += p->branches;
	if (p->step == STEP_UNDO) {
		l->refused++;
	} else {
		l->decided++;
		latency_histogram_add(&l->times, now - p->due_us);
	}
	leave(l, place);
	if (l->on && l->plan->rate == 0)
		enter(l, now);
}

/* It stays as it is; its place takes another one. */
static void hold(struct load *l, size_t place)
{
	leave(l, place);
	l->held++;
	if (l->on && l->held + (l->n_places - l->n_free) < l->to_hold)
		enter(l, clock_us());
}

static void refused(struct load *l, size_t place, const struct load_answer *a)
{
	struct load_place *p = &l->places[place];

	if (p->step != STEP_BRANCH || !p->xid[0]) {
		(void)load_fail(l, a->err, "refused: %.*s", (int)a->text.len,
				(const char *)a->text.data);
		return;
	}
	if (l->why.len == 0)
		buf_put(&l->why, a->text);
	p->step = STEP_UNDO;
	l->door->ask(l, place);
}

void load_answered(struct load *l, size_t place, const struct load_answer *a)
{
	struct load_place *p = &l->places[place];

	/* A first branch that is refused has begun it all the same. */
	if (!p->xid[0] && a->xid.len > 0 && a->xid.len <= LOAD_XID_MAX) {
		memcpy(p->xid, a->xid.data, a->xid.len);
		p->xid[a->xid.len] = '\0';
	}
	if (a->err != OK) {
		refused(l, place, a);
		return;
	}
	if (!p->xid[0]) {
		(void)load_fail(l, E_CORRUPT,
				"the response to a begin has no xid");
		return;
	}
	if (p->step == STEP_BRANCH)
		p->branches++;
	if (l->at_once)
		p->branches = l->plan->branches;
	if (p->step >= STEP_DECIDE || l->at_once) {
		decided(l, place);
		return;
	}
	p->step = p->branches < l->plan->branches ? STEP_BRANCH : STEP_DECIDE;
	if (p->step == STEP_DECIDE && l->to_hold > 0)
		hold(l, place);
	else
		l->door->ask(l, place);
}

/* ---- time ---- */

void load_begin(struct load *l)
{
	uint64_t now = clock_us();

	l->on = true;
	l->next_due_us = (double)now;
	while (l->plan->rate == 0 && l->n_free > 0)
		enter(l, now);
}

void load_end(struct load *l)
{
	l->on = false;
}

bool load_quiet(const struct load *l)
{
	return l->n_free == l->n_places && l->told >= l->to_be_told;
}

uint64_t load_late(const struct load *l, uint64_t now_us)
{
	double late_us = (double)now_us - l->next_due_us;

	if (l->plan->rate == 0 || late_us <= 0)
		return 0;
	return (uint64_t)(late_us * (double)l->plan->rate / 1e6);
}

/* Begin what is due; how long until there is something to do. */
static uint64_t catch_up(struct load *l, uint64_t now)
{
	if (!l->on || l->plan->rate == 0)
		return TURN_US;
	while (l->n_free > 0 && l->next_due_us <= (double)now) {
		enter(l, (uint64_t)l->next_due_us);
		l->next_due_us += 1e6 / (double)l->plan->rate;
	}
	if (l->n_free == 0 || l->next_due_us > (double)(now + TURN_US))
		return TURN_US;
	return (uint64_t)(l->next_due_us - (double)now) + 1;
}

int load_serve(struct load *l, uint64_t until_us)
{
	uint64_t now = clock_us(), wait_us;

	do {
		wait_us = catch_up(l, now);
		if (now >= until_us)
			wait_us = 0;
		else if (wait_us > until_us - now)
			wait_us = until_us - now;
		if (l->trouble == OK)
			(void)l->door->turn(l, wait_us);
		now = clock_us();
	} while (l->trouble == OK && now < until_us);
	return l->trouble;
}

int load_hold(struct load *l, uint64_t n, bool (*over)(void))
{
	const struct load_plan *plan = l->plan;
	struct load_plan held = *plan;
	bool at_once = l->at_once;
	int rc = OK;

	/* Of a kind that is in nobody's way. */
	held.mode = plan->agents ? LOAD_AT : LOAD_TCC;
	held.branches = held.branches > 0 ? held.branches : 1;
	held.rate = 0;
	held.deferred = false;
	l->plan = &held;
	l->at_once = false;
	l->to_hold = n;
	l->on = true;
	while (l->n_free > 0 && l->n_places - l->n_free < n)
		enter(l, clock_us());
	while (rc == OK && l->n_free < l->n_places) {
		rc = load_serve(l, clock_us() + TURN_US);
		l->on = l->on && !over();
	}
	l->on = false;
	l->to_hold = 0;
	l->at_once = at_once;
	l->plan = plan;
	return rc;
}
