#include "rm-agent/unbound.h"

#include "base/log.h"
#include "rm-agent/calls/work_key.h"
#include "rm-agent/tx.h"

#include <stdio.h>

static struct scope *public_request(const struct treaty *t)
{
	const struct treaty_tx *mark = bound_object(t);

	return mark && mark->is_mark ? mark->scope : NULL;
}

bool unbound_is_in_call(const struct treaty *t)
{
	const struct scope *request = public_request(t);

	return request && request->token[0];
}

enum unbound_rule unbound_rule(const struct treaty *t)
{
	const struct treaty_tx *mark = bound_object(t);

	if (unbound_is_in_call(t))
		return mark->scope->caller_has_xid ? UNBOUND_NO_READS
						   : UNBOUND_NO_WRITES;
	if (t->is_outside || (mark && mark->is_mark && !mark->scope))
		return UNBOUND_OUTSIDE;
	return UNBOUND_NO_WRITES;
}

int unbound_refuse(struct treaty *t, const char *what)
{
	struct scope *request = public_request(t);

	if (!request)
		return agent_fail(
			E_STATE,
			"refused: %s on a thread without a global transaction, which no rollback would undo; bind the transaction with treaty_join() or treaty_bind(), or use treaty_outside() (for a whole process, TREATY_OUTSIDE=yes)",
			what);
	if (request->is_read_only)
		(void)agent_fail(
			E_STATE,
			"refused: %s in %s, whose caller is a participant and may repeat the call; let that caller use `outside` and an idempotency key",
			what, request->route);
	else if (request->token[0])
		(void)agent_fail(
			E_STATE,
			"refused: %s in %s, which has not joined its caller's transaction; start it with TREATY_ROUTE_JOINS, or use treaty_outside() for work that needs no undo",
			what, request->route);
	else
		(void)agent_fail(
			E_STATE,
			"refused: %s in %s, which has no global transaction; use treaty_retry(), or treaty_outside() for work that needs no undo",
			what, request->route);
	request->has_refused = request->token[0] != '\0';
	if (request->token[0])
		scope_lose(request, treaty_last_error());
	return E_STATE;
}

int unbound_check_independent(struct treaty *t, const char *what)
{
	struct treaty_tx *tx = bound_find(t);

	if (unbound_is_in_call(t))
		return unbound_refuse(t, what);
	if (!tx || !scope_is_watched(tx))
		return OK;
	(void)agent_fail(
		E_STATE,
		"refused: %s inside %s would take effect even after a rollback, and again in each attempt; use treaty_msg_send() or a saga's call that ends in _on_commit, or treaty_outside() if you intend that",
		what, tx->xid);
	scope_note_drop(tx, 0, treaty_last_error());
	return E_STATE;
}

struct treaty_tx *unbound_any_transaction(void)
{
	return bound_any();
}

void unbound_fail_bypass(struct treaty_tx *tx, bool was_sent)
{
	struct scope *s = scope_of(tx);
	char why[sizeof s->why];

	(void)snprintf(why, sizeof why, "%s", treaty_last_error());
	LOG_ERROR("a write has bypassed libtreaty, so its transaction fails",
		  LOG_S("xid", tx->xid), LOG_S("error", why));
	/* A plain join has no end at which it could fail. */
	if (!tx->began && !(s && s->token[0]))
		(void)work_key_fail(tx, "a write that bypassed libtreaty");
	if (s) {
		/* That it may have stayed matters more than any earlier reason. */
		s->has_lost &= !was_sent;
		s->has_stray_write |= was_sent;
		scope_lose(s, why);
	} else {
		tx->doomed = true;
	}
	(void)agent_fail(E_STATE, "%s", why);
}

const char *unbound_outside_of(const struct treaty *t)
{
	const struct treaty_tx *tx = bound_object(t);

	if (!tx || !tx->is_mark)
		return "";
	while (tx && tx->is_mark)
		tx = tx->outer;
	return tx && tx->state == TX_ACTIVE && !tx->deferred ? tx->xid : "";
}
