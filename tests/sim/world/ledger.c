#include "tests/sim/world/ledger.h"

#include <stdio.h>

struct ledger_entry *ledger_of_key(struct ledger *l, uint64_t key)
{
	for (size_t i = 0; i < l->n; i++)
		if (l->entries[i].key == key)
			return &l->entries[i];
	REQUIRE(l->n < LEDGER_MAX);
	l->entries[l->n] = (struct ledger_entry){ .key = key };
	return &l->entries[l->n++];
}

bool ledger_reserve(struct ledger_entry *e, const struct plan_step *step,
		    const char *instance)
{
	if (e->fenced)
		return false;
	e->reserved = true;
	e->step = step;
	(void)snprintf(e->instance, sizeof e->instance, "%s", instance);
	return true;
}

void ledger_release(struct ledger *l, struct ledger_entry *e, long id)
{
	e->fenced = true;
	if (id >= 0) {
		REQUIRE((size_t)id < l->n);
		l->entries[id].released = true;
	} else if (!e->id_known) {
		e->released = true;
	}
}

/* An answer is kept as a harmless effect at "INSTANCE!", or "INSTANCE?" if it refuses. */
static void add_answer(struct ledger *l, const char *instance, char mark)
{
	static const struct plan_step answer = { .harmless = true };
	char name[PLAN_INSTANCE_MAX + 1];

	(void)snprintf(name, sizeof name, "%s%c", instance, mark);
	(void)ledger_reserve(ledger_of_key(l, UINT64_MAX - l->n), &answer,
			     name);
}

void ledger_approve(struct ledger *l, const char *instance)
{
	add_answer(l, instance, '!');
}

void ledger_decline(struct ledger *l, const char *instance)
{
	add_answer(l, instance, '?');
}

void ledger_complete(struct ledger *l, const struct plan_step *step,
		     const char *instance)
{
	struct ledger_entry *e;

	if (!step->calls || step->harmless)
		return;
	for (size_t i = 0; i < l->n; i++)
		if (l->entries[i].completed &&
		    strcmp(l->entries[i].instance, instance) == 0)
			return;
	e = ledger_of_key(l, UINT64_MAX - l->n);
	e->completed = true;
	e->step = step;
	(void)snprintf(e->instance, sizeof e->instance, "%s", instance);
}

bool ledger_has_completion(const struct ledger *l)
{
	for (size_t i = 0; i < l->n; i++)
		if (l->entries[i].completed)
			return true;
	return false;
}

/* ---- the oracle ---- */

static bool stands(const struct ledger_entry *e)
{
	return e->reserved && !e->released;
}

static size_t count_exact(const struct ledger *l, const char *instance)
{
	size_t n = 0;

	for (size_t i = 0; i < l->n; i++)
		n += stands(&l->entries[i]) &&
		     strcmp(l->entries[i].instance, instance) == 0;
	return n;
}

static bool has_answer(const struct ledger *l, const char *instance, char mark)
{
	char name[PLAN_INSTANCE_MAX + 2];

	(void)snprintf(name, sizeof name, "%s%c", instance, mark);
	return count_exact(l, name) > 0;
}

bool ledger_is_approved(const struct ledger *l, const char *instance)
{
	return has_answer(l, instance, '!');
}

static bool may_remain(const struct ledger *l, const struct plan_step *s,
		       const char *instance)
{
	return s->harmless || (!s->compensated && has_answer(l, instance, '?'));
}

/* Counts the effects at or below an instance that must not outlast a rollback. */
static size_t count_below(const struct ledger *l, const char *instance)
{
	size_t n = 0, len = strlen(instance);

	for (size_t i = 0; i < l->n; i++) {
		const struct ledger_entry *e = &l->entries[i];

		n += stands(e) && !may_remain(l, e->step, e->instance) &&
		     strncmp(e->instance, instance, len) == 0 &&
		     (e->instance[len] == '\0' || e->instance[len] == '/');
	}
	return n;
}

static bool machine_is_complete(const struct ledger *l,
				const struct plan_machine *m, const char *at);

static bool instance_is_complete(const struct ledger *l,
				 const struct plan_step *s,
				 const char *instance)
{
	size_t n = count_exact(l, instance);

	if (s->kind == PLAN_WAIT && !ledger_is_approved(l, instance))
		return false;
	if (s->kind == PLAN_WAIT && n == 0)
		return true; /* an answer may overtake the action, and excuses it */
	if (s->sub)
		return machine_is_complete(l, s->sub, instance);
	/* A sub-machine that is retried repeats what it does not compensate. */
	return !s->calls || n == 1 || (n > 1 && may_remain(l, s, instance));
}

static bool machine_is_complete(const struct ledger *l,
				const struct plan_machine *m, const char *at)
{
	char instance[PLAN_INSTANCE_MAX];
	bool complete = true;

	for (unsigned i = 0; i < m->n_steps; i++) {
		const struct plan_step *s = m->steps[i];
		size_t fallbacks = 0;

		if (s->fallback) {
			plan_instance(instance, at, s->fallback, 0);
			fallbacks = count_exact(l, instance);
		}
		if (fallbacks > 0 && s->on_error == PLAN_UNDO_INSTEAD)
			return count_below(l, at) == 1;
		for (unsigned n = 0; n < plan_instances(m, s); n++) {
			plan_instance(instance, at, s, n);
			if (fallbacks > 0)
				complete &= fallbacks == 1 &&
					    count_below(l, instance) == 0;
			else
				complete &=
					instance_is_complete(l, s, instance);
		}
	}
	return complete;
}

bool ledger_is_complete(const struct ledger *l, const struct plan *p)
{
	return machine_is_complete(l, &p->machines[0], "");
}

/* Each completion of the step needs a compensation call under a key of its own. */
static bool completions_are_undone(const struct ledger *l,
				   const struct plan_step *step)
{
	size_t completed = 0, compensated = 0;

	for (size_t i = 0; i < l->n; i++) {
		const struct ledger_entry *e = &l->entries[i];

		completed += e->step == step && e->completed;
		compensated += e->step == step && e->fenced;
	}
	return completed <= compensated;
}

bool ledger_is_clean(const struct ledger *l)
{
	for (size_t i = 0; i < l->n; i++)
		if (l->entries[i].completed &&
		    !completions_are_undone(l, l->entries[i].step))
			return false;
	return count_below(l, "") == 0;
}
