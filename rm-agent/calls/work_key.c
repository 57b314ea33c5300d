#include "rm-agent/calls/work_key.h"

#include "base/log.h"
#include "rm-agent/call.h"
#include "rm-agent/calls/header.h"
#include "rm-agent/tx.h"

#include <inttypes.h>
#include <stdio.h>

/* Further requests of one xid in one process open their keys only when they end. */
#define HELPED_REQUESTS_MAX 16

void work_key_print(char out[CALL_KEY_LEN + 1], uint64_t key)
{
	(void)snprintf(out, CALL_KEY_LEN + 1, CALL_KEY_PREFIX "%016" PRIx64,
		       key);
}

static uint64_t key_hash(uint64_t key)
{
	char text[CALL_KEY_LEN + 1];

	work_key_print(text, key);
	return work_key_hash(bytes_of(text));
}

static int report_key(struct treaty_tx *tx, uint64_t key,
		      enum branch_status status, const char *route)
{
	const char *what = status == BRANCH_REGISTERED
				   ? "open a call's work in"
				   : "report a call's work in";
	const struct msg m = { .type = MSG_WORK,
			       .xid = bytes_of(tx->xid),
			       .client_key = key_hash(key),
			       .status = (uint64_t)status,
			       .resource = bytes_of(route),
			       .needs_receipt = true };
	struct call c = { 0 };
	int rc = handle_enter(tx->t);

	if (rc != OK)
		return rc;
	if (!tx->t->agent->seata) {
		rc = call_wait(tx->t, &m,
			       tx->t->agent->options.request_timeout_ms, what,
			       &c);
		if (rc == OK && c.reply.err != 0)
			rc = call_refused(&c, what, m.xid);
		call_fini(&c);
	}
	handle_leave(tx->t);
	return rc == E_UNKNOWN ? E_TIMEOUT : rc;
}

int work_key_open(struct treaty_tx *tx)
{
	struct scope *s = tx->scope;
	int rc;

	if (!s || !s->token[0] || tx->is_mark || s->key_is_open)
		return OK;
	s->has_attempted = true;
	rc = report_key(tx, s->key, BRANCH_REGISTERED, s->route);
	s->key_is_open = rc == OK;
	return rc;
}

int work_key_open_for_helper(struct treaty_tx *helper)
{
	struct {
		uint64_t key;
		char route[ROUTE_MAX + 1];
	} found[HELPED_REQUESTS_MAX];
	size_t n = 0;
	int rc = OK;

	handle_lock(helper->t);
	LIST_EACH(node, &helper->t->requests) {
		struct scope *s = CONTAINER_OF(node, struct scope, node);

		if (strcmp(s->tx->xid, helper->xid) != 0)
			continue;
		s->has_helpers = true;
		if (n < ARRAY_LEN(found)) {
			found[n].key = s->key;
			memcpy(found[n++].route, s->route, sizeof s->route);
		}
	}
	handle_unlock(helper->t);
	for (size_t i = 0; rc == OK && i < n; i++)
		rc = report_key(helper, found[i].key, BRANCH_REGISTERED,
				found[i].route);
	return rc;
}

/* How many keys the scope can pass on. */
static size_t key_capacity(const struct treaty_tx *tx)
{
	if (tx->scope->token[0])
		return RECEIPT_KEYS_MAX - 1;
	return tx->began ? COMMIT_KEYS_MAX : 0;
}

static int close_key(struct treaty_tx *tx, uint64_t key)
{
	/* Its own key stands for the closed one, in case its response is lost. */
	int rc = work_key_open(tx);

	return rc == OK ? report_key(tx, key, BRANCH_PHASE_ONE_DONE, "") : rc;
}

int work_key_hold(struct treaty_tx *tx, const uint64_t *keys, size_t n)
{
	struct scope *s = tx->scope;
	const size_t capacity = key_capacity(tx);
	int rc = OK;

	for (size_t i = 0; rc == OK && i < n; i++) {
		size_t at = 0;

		/* A replay by Once has the first receipt's keys. */
		while (at < s->n_keys && s->keys[at] != keys[i])
			at++;
		if (at < s->n_keys)
			continue;
		if (s->n_keys < capacity)
			s->keys[s->n_keys++] = keys[i];
		else
			rc = close_key(tx, keys[i]);
	}
	return rc;
}

struct bytes work_key_present(const struct scope *s,
			      uint8_t out[COMMIT_KEYS_MAX * 8])
{
	const size_t n = s ? s->n_keys : 0;

	for (size_t i = 0; i < n; i++) {
		const uint64_t hash = key_hash(s->keys[i]);

		for (size_t byte = 0; byte < 8; byte++)
			out[i * 8 + byte] = (uint8_t)(hash >> (56 - 8 * byte));
	}
	return (struct bytes){ out, n * 8 };
}

bool work_key_fail(struct treaty_tx *tx, const char *call_name)
{
	const uint64_t key = header_random();
	int rc;

	if (agent_joins_seata(tx->t))
		return false;
	rc = report_key(tx, key, BRANCH_PHASE_ONE_FAILED, call_name);
	if (rc != OK && rc != E_STATE)
		LOG_ERROR(
			"cannot report a failed call, so only its error keeps the transaction from committing",
			LOG_S("xid", tx->xid), LOG_S("call", call_name),
			LOG_S("error", treaty_last_error()));
	return rc == OK;
}
