#include "rm-agent/at/image/work.h"

#include "base/log.h"
#include "rm-agent/at/resource/id_counter.h"
#include "rm-agent/db/catalog_judge.h"

/* A temporary relation needs no undo, but as a view or through code it can reach rows
 * with global locks. A global transaction's writes have their own check for that. */
static bool may_bypass_locks(const struct work *w,
			     const struct catalog_reason *r)
{
	return (w->at->outside || w->st->kind == SQL_SELECT_LOCK) &&
	       (r->code == CATALOG_WHY_NOT_A_TABLE ||
		r->code == CATALOG_WHY_RULE || r->code == CATALOG_WHY_TRIGGER ||
		r->code == CATALOG_WHY_FUNCTION);
}

static bool is_waived(const struct work *w, const struct catalog_table *t,
		      const struct catalog_reason *r)
{
	if (t->temporary && !may_bypass_locks(w, r))
		return true;
	if (r->code == CATALOG_WHY_NO_KEY && id_counter_is_refill(t, w->st))
		return true;
	/* Nothing is to be undone; only its keys are asked about. */
	if (r->verdict == CATALOG_HIDDEN_CHANGES && !w->tx &&
	    (w->st->kind == SQL_INSERT || w->st->kind == SQL_REPLACE))
		return true;
	return trust_waives(&w->at->trust, t, r);
}

bool trust_needs_check(const struct work *w, const struct catalog_reason *r)
{
	return r->verdict == CATALOG_REFUSED ||
	       (w->at->opt.triggers != TREATY_WARN &&
		!trust_waives(&w->at->trust, &w->target->cat, r));
}

int trust_check_write(struct work *w, const struct catalog_table *t,
		      const struct catalog_write *write)
{
	enum catalog_verdict worst = CATALOG_OK;
	struct buf why;

	buf_init(&why, &w->arena->as_mem);
	for (size_t i = 0; i < t->n_reasons; i++) {
		const struct catalog_reason *r = &t->reasons[i];

		if (!catalog_reason_applies(t, r, write) || is_waived(w, t, r))
			continue;
		catalog_put_reason(&why, r);
		if (r->verdict > worst)
			worst = r->verdict;
	}
	if (worst == CATALOG_OK)
		return OK;
	if (buf_error(&why) != OK)
		return at_no_memory(w->at);
	if (worst == CATALOG_REFUSED || w->at->opt.triggers != TREATY_WARN)
		return at_fail(w->at, E_UNSUPPORTED, "refused: %s",
			       buf_text(&why));
	LOG_WARN("statement changes rows that cannot be undone",
		 LOG_B("table", t->table->name), LOG_B("why", buf_bytes(&why)));
	return OK;
}

void trust_flag_assigns(const struct work *w, const struct sql_assign *assigns,
			size_t n, bool *assigned, bool *defaulted)
{
	for (size_t i = 0; i < n; i++)
		for (size_t k = 0; k < assigns[i].n_columns; k++) {
			size_t c = work_find_column(
				w, assigns[i].columns[k].name.text);

			assigned[c] = true;
			if (defaulted &&
			    assigns[i].value.flags & SQL_HAS_DEFAULT)
				defaulted[c] = true;
		}
}

/* Flags the columns to which some row of an INSERT gives no value. Only
 * PostgreSQL has defaults that can write, so MySQL's forms count as all. */
static void flag_defaults(const struct work *w, bool *defaulted)
{
	const struct sql_statement *st = w->st;
	size_t n = w->target->table->n_columns;
	size_t given = st->has_columns ? st->n_columns
		       : st->n_rows    ? st->rows[0].n_values
				       : 0;

	for (size_t c = 0; c < n; c++)
		defaulted[c] = true;
	for (size_t i = 0; i < given && i < n; i++) {
		size_t c =
			st->has_columns
				? work_find_column(w, st->columns[i].name.text)
				: i;

		defaulted[c] = false;
		for (size_t r = 0; r < st->n_rows; r++)
			if (i < st->rows[r].n_values &&
			    st->rows[r].values[i].flags & SQL_HAS_DEFAULT)
				defaulted[c] = true;
	}
}

static bool replaces(const struct sql_statement *st)
{
	return st->kind == SQL_REPLACE ||
	       st->on_conflict == SQL_CONFLICT_REPLACE;
}

static unsigned events_of(const struct sql_statement *st)
{
	unsigned events = ON_INSERT;

	if (st->kind == SQL_UPDATE)
		return ON_UPDATE;
	if (st->kind == SQL_DELETE)
		return ON_DELETE;
	if (st->kind != SQL_INSERT && st->kind != SQL_REPLACE)
		return ON_LOCK;
	/* A replaced row that kept its key is restored by an UPDATE. */
	if (replaces(st))
		return ON_ALL;
	if (st->n_upserts > 0 || st->on_conflict != SQL_CONFLICT_FAILS)
		events |= ON_LOCK;
	for (size_t i = 0; i < st->n_upserts; i++)
		if (st->upserts[i].n_assigns > 0)
			events |= ON_UPDATE;
	return events;
}

static bool can_check_after(const struct work *w)
{
	/* A refusal must leave the application's transaction usable, and these
	 * statements cannot run behind a savepoint. */
	if (local_is_open(w->at) &&
	    (w->run->shape.in_with || work_may_stream(w)))
		return false;
	/* REPLACE fires no UPDATE trigger, though its undo may. */
	return w->checks_after && !w->target->cat.keyless && !replaces(w->st);
}

int trust_check_statement(struct work *w)
{
	const struct catalog_table *t = &w->target->cat;
	const struct sql_statement *st = w->st;
	size_t n = t->table->n_columns;
	struct catalog_write write = {
		.events = events_of(st),
		.follows_cascades =
			st->kind == SQL_DELETE && !w->run->shape.in_with,
		.compares_referenced = w->tx && !w->run->shape.in_with,
	};
	bool *assigned, *defaulted;

	if (t->n_reasons == 0)
		return OK;
	/* Its triggers may do anything. */
	w->at->trust.runs_code |=
		w->at->dialect == DIALECT_POSTGRES &&
		(w->at->opt.triggers == TREATY_WARN || work_is_trusted(w));
	assigned = arena_array(w->arena, n + 1, sizeof *assigned);
	defaulted = arena_array(w->arena, n + 1, sizeof *defaulted);
	if (!assigned || !defaulted)
		return at_no_memory(w->at);
	if (write.events & ON_INSERT)
		flag_defaults(w, defaulted);
	if (st->kind == SQL_UPDATE)
		trust_flag_assigns(w, st->assigns, st->n_assigns, assigned,
				   defaulted);
	for (size_t i = 0; i < st->n_upserts; i++)
		trust_flag_assigns(w, st->upserts[i].assigns,
				   st->upserts[i].n_assigns, assigned,
				   defaulted);
	write.assigned = assigned[n] || replaces(st) ? NULL : assigned;
	write.defaulted = defaulted;
	write.checks_after = can_check_after(w);
	if (w->tx)
		write.events = catalog_with_undo(write.events);
	return trust_check_write(w, t, &write);
}
