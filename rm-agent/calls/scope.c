#include "rm-agent/calls/scope.h"

#include "rm-agent/pending.h"
#include "rm-agent/tx.h"

#include <stdio.h>

struct scope *scope_of(struct treaty_tx *tx)
{
	if (!tx->scope &&
	    (tx->scope = mem_alloc(&mem_heap, sizeof *tx->scope))) {
		tx->scope->tx = tx;
		tx->scope->references = 1;
		list_init(&tx->scope->node);
	}
	return tx->scope;
}

void scope_release(struct scope *s)
{
	if (s && --s->references == 0)
		mem_free(&mem_heap, s);
}

void scope_end(struct treaty_tx *tx)
{
	struct scope *s = tx->scope;

	if (!s)
		return;
	if (s->token[0]) {
		handle_lock(tx->t);
		list_remove(&s->node);
		handle_unlock(tx->t);
	}
	s->tx = NULL;
	tx->scope = NULL;
	scope_release(s);
}

bool scope_is_watched(const struct treaty_tx *tx)
{
	return tx && tx->scope && tx->scope->watches;
}

const char *scope_objection(const struct treaty_tx *tx)
{
	const struct scope *s = tx->scope;

	if (s && (s->has_lost || s->has_conflict || s->has_dropped ||
		  s->has_decline))
		return s->why;
	if (s && s->open_calls > 0)
		return "a call had not ended; use treaty_call_end() on every path";
	return pending_objection(tx->pending);
}

static void set_reason(struct scope *s, const char *prefix, const char *why)
{
	(void)snprintf(s->why, sizeof s->why, "%s%s", prefix, why);
}

void scope_lose(struct scope *s, const char *why)
{
	if (!s->has_lost)
		set_reason(s, "", why);
	s->has_lost = true;
}

void scope_decline(struct scope *s, const char *why)
{
	if (!s->has_lost && !s->has_conflict)
		set_reason(s, "", why);
	s->has_decline = true;
}

void scope_conflict(struct scope *s, uint64_t statement_hash, const char *why)
{
	const bool is_another =
		s->has_conflict && s->conflict_hash != statement_hash;

	if (!s->has_lost)
		set_reason(s, "of a lock conflict: ", why);
	s->conflict_hash = is_another ? 0 : statement_hash;
	s->has_conflict = true;
}

void scope_note_conflict(struct treaty_tx *tx, uint64_t statement_hash,
			 const char *why)
{
	if (scope_is_watched(tx))
		scope_conflict(tx->scope, statement_hash, why);
}

void scope_note_busy(struct treaty_tx *tx)
{
	if (scope_is_watched(tx))
		tx->scope->was_busy = true;
}

void scope_note_loss(struct treaty_tx *tx, const char *why)
{
	if (scope_is_watched(tx))
		scope_lose(tx->scope, why);
}

bool scope_awaits_repeat(const struct treaty_tx *tx)
{
	return scope_is_watched(tx) &&
	       (tx->scope->has_conflict || tx->scope->has_dropped);
}

void scope_note_success(struct treaty_tx *tx, uint64_t statement_hash)
{
	if (!scope_is_watched(tx))
		return;
	if (tx->scope->conflict_hash == statement_hash)
		tx->scope->has_conflict = false;
	if (tx->scope->dropped_hash == statement_hash)
		tx->scope->has_dropped = false;
}

/* The packages note this only in a callee, but in C an error is easy to overlook. */
void scope_note_drop(struct treaty_tx *tx, uint64_t statement_hash,
		     const char *why)
{
	struct scope *s = scope_is_watched(tx) ? tx->scope : NULL;

	if (!s)
		return;
	if (!s->has_lost && !s->has_conflict)
		set_reason(s, "its code went on after a failure: ", why);
	if (s->has_dropped && s->dropped_hash != statement_hash)
		statement_hash = 0;
	s->dropped_hash = statement_hash;
	s->has_dropped = true;
}

void scope_note_write(struct treaty_tx *tx)
{
	if (scope_is_watched(tx))
		tx->scope->has_attempted = true;
}
