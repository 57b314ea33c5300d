#include "tc/cli/bench/load.h"

#include "base/os/clock.h"

#define POLL_MAX_US 100000u

int load_fail(struct load *l, int err, const char *fmt, ...)
{
	va_list args;

	if (l->error == OK) {
		buf_clear(&l->why);
		va_start(args, fmt);
		buf_vprintf(&l->why, fmt, args);
		va_end(args);
	}
	l->error = err;
	return err;
}

int load_init(struct load *l, const struct load_plan *plan)
{
	size_t n = plan->clients * plan->in_flight;

	*l = (struct load){ .plan = plan,
			    .driver = plan->agents  ? &load_agents
				      : plan->seata ? &load_seata
						    : &load_http,
			    .n_slots = n };
	buf_init(&l->resource, &cli_mem);
	buf_init(&l->why, &cli_mem);
	buf_init(&l->coordinator, &cli_mem);
	l->slots = mem_array(&cli_mem, n, sizeof *l->slots);
	l->free_slots = mem_array(&cli_mem, n, sizeof *l->free_slots);
	for (size_t i = 0; i < n; i++)
		l->free_slots[i] = (uint32_t)i;
	l->n_free = n;
	return l->driver->open(l);
}

void load_fini(struct load *l)
{
	if (l->driver_state)
		l->driver->close(l);
	mem_free(&cli_mem, l->slots);
	mem_free(&cli_mem, l->free_slots);
	buf_fini(&l->coordinator);
	buf_fini(&l->resource);
	buf_fini(&l->why);
}

/* ---- slots ---- */

static void release_slot(struct load *l, size_t slot)
{
	l->free_slots[(l->first_free + l->n_free) % l->n_slots] =
		(uint32_t)slot;
	l->n_free++;
}

static void start_transaction(struct load *l, uint64_t due_us)
{
	size_t slot = l->free_slots[l->first_free];
	struct load_slot *p = &l->slots[slot];

	l->first_free = (l->first_free + 1) % l->n_slots;
	l->n_free--;
	p->step = l->plan->deferred ? STEP_BRANCH : STEP_BEGIN;
	p->xid[0] = '\0';
	p->branches = 0;
	p->due_us = due_us;
	l->driver->request(l, slot);
}

static void on_decided(struct load *l, size_t slot)
{
	struct load_slot *p = &l->slots[slot];
	uint64_t now = clock_us();

	l->commands_expected += p->branches;
	if (p->step == STEP_UNDO) {
		l->refused++;
	} else {
		l->decided++;
		latency_histogram_add(&l->latency, now - p->due_us);
	}
	release_slot(l, slot);
	if (l->running && l->plan->rate == 0)
		start_transaction(l, now);
}

/* Leaves the transaction undecided and reuses its slot. */
static void hold_transaction(struct load *l, size_t slot)
{
	release_slot(l, slot);
	l->held++;
	if (l->running && l->held + (l->n_slots - l->n_free) < l->to_hold)
		start_transaction(l, clock_us());
}

static void on_refused(struct load *l, size_t slot, const struct load_reply *a)
{
	struct load_slot *p = &l->slots[slot];

	if (p->step != STEP_BRANCH || !p->xid[0]) {
		(void)load_fail(l, a->err, "refused: %.*s", (int)a->text.len,
				(const char *)a->text.data);
		return;
	}
	if (l->why.len == 0)
		buf_put(&l->why, a->text);
	p->step = STEP_UNDO;
	l->driver->request(l, slot);
}

void load_on_reply(struct load *l, size_t slot, const struct load_reply *a)
{
	struct load_slot *p = &l->slots[slot];

	/* A deferred begin takes effect even if its first branch is refused. */
	if (!p->xid[0] && a->xid.len > 0 && a->xid.len <= LOAD_XID_MAX) {
		memcpy(p->xid, a->xid.data, a->xid.len);
		p->xid[a->xid.len] = '\0';
	}
	if (a->err != OK) {
		on_refused(l, slot, a);
		return;
	}
	if (!p->xid[0]) {
		(void)load_fail(l, E_CORRUPT,
				"the response to a begin has no xid");
		return;
	}
	if (p->step == STEP_BRANCH)
		p->branches++;
	if (l->single_request)
		p->branches = l->plan->branches;
	if (p->step >= STEP_DECIDE || l->single_request) {
		on_decided(l, slot);
		return;
	}
	p->step = p->branches < l->plan->branches ? STEP_BRANCH : STEP_DECIDE;
	if (p->step == STEP_DECIDE && l->to_hold > 0)
		hold_transaction(l, slot);
	else
		l->driver->request(l, slot);
}

/* ---- scheduling ---- */

void load_begin(struct load *l)
{
	uint64_t now = clock_us();

	l->running = true;
	l->next_due_us = (double)now;
	while (l->plan->rate == 0 && l->n_free > 0)
		start_transaction(l, now);
}

void load_end(struct load *l)
{
	l->running = false;
}

bool load_is_drained(const struct load *l)
{
	return l->n_free == l->n_slots &&
	       l->commands_received >= l->commands_expected;
}

uint64_t load_backlog(const struct load *l, uint64_t now_us)
{
	double late_us = (double)now_us - l->next_due_us;

	if (l->plan->rate == 0 || late_us <= 0)
		return 0;
	return (uint64_t)(late_us * (double)l->plan->rate / 1e6);
}

/* Returns the time until the next transaction is due. */
static uint64_t start_due_transactions(struct load *l, uint64_t now)
{
	if (!l->running || l->plan->rate == 0)
		return POLL_MAX_US;
	while (l->n_free > 0 && l->next_due_us <= (double)now) {
		start_transaction(l, (uint64_t)l->next_due_us);
		l->next_due_us += 1e6 / (double)l->plan->rate;
	}
	if (l->n_free == 0 || l->next_due_us > (double)(now + POLL_MAX_US))
		return POLL_MAX_US;
	return (uint64_t)(l->next_due_us - (double)now) + 1;
}

int load_serve(struct load *l, uint64_t until_us)
{
	uint64_t now = clock_us(), wait_us;

	do {
		wait_us = start_due_transactions(l, now);
		if (now >= until_us)
			wait_us = 0;
		else if (wait_us > until_us - now)
			wait_us = until_us - now;
		if (l->error == OK)
			(void)l->driver->poll(l, wait_us);
		now = clock_us();
	} while (l->error == OK && now < until_us);
	return l->error;
}

int load_hold(struct load *l, uint64_t n, bool (*over)(void))
{
	const struct load_plan *plan = l->plan;
	struct load_plan held = *plan;
	bool single_request = l->single_request;
	int rc = OK;

	/* Use a mode whose locks do not conflict with the load. */
	held.mode = plan->agents ? LOAD_AT : LOAD_TCC;
	held.branches = held.branches > 0 ? held.branches : 1;
	held.rate = 0;
	held.deferred = false;
	l->plan = &held;
	l->single_request = false;
	l->to_hold = n;
	l->running = true;
	while (l->n_free > 0 && l->n_slots - l->n_free < n)
		start_transaction(l, clock_us());
	while (rc == OK && l->n_free < l->n_slots) {
		rc = load_serve(l, clock_us() + POLL_MAX_US);
		l->running = l->running && !over();
	}
	l->running = false;
	l->to_hold = 0;
	l->single_request = single_request;
	l->plan = plan;
	return rc;
}
