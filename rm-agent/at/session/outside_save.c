#include "rm-agent/at/session/outside_save.h"

#include "base/os/clock.h"
#include "base/wire/marks.h"
#include "rm-agent/at/session/wrapped.h"

/* Whether it can store its caller's values in an existing row, or act on one because of them. */
static bool may_save(const struct sql_script *script,
		     const struct sql_statement *st)
{
	static const char *const block[] = { "DO", NULL };

	for (size_t i = 0; i < st->n_upserts; i++)
		if (st->upserts[i].action != SQL_CONFLICT_NOTHING)
			return true;
	switch (st->kind) {
	case SQL_UPDATE:
	case SQL_DELETE:
	case SQL_REPLACE:
	case SQL_MERGE:
		return true;
	case SQL_INSERT:
		return st->on_conflict == SQL_CONFLICT_REPLACE ||
		       st->n_reads > 0 || st->n_withs > 0;
	case SQL_CALL:
		return !glance_starts(sql_text(script, st->span), block);
	case SQL_READ: /* it waits only if a function may write */
		return st->n_calls > 0;
	default:
		return false;
	}
}

void outside_save_watch(struct treaty_at *at, const struct sql_script *script)
{
	if (at->behind_barrier)
		return;
	for (size_t i = 0; i < script->n_statements; i++)
		if (may_save(script, &script->statements[i]))
			at->save.began_us = clock_us();
}

static bool has_committed(const struct treaty_at *at, const char *xid)
{
	int status;

	return at->link.handle && !at->link.seata &&
	       treaty_status(at->link.handle, xid, &status) == TREATY_OK &&
	       (status == TREATY_STATUS_COMMITTED ||
		status == TREATY_STATUS_COMMITTING ||
		status == TREATY_STATUS_COMMIT_RETRYING ||
		status == TREATY_STATUS_ASYNC_COMMITTING);
}

/* The time of the last undo covers all holders of the rows and scans. But it also counts the commit
 * of a row that two branches have changed, and is not told while a row is held again. */
static bool may_be_undone(const struct at_wait *wait, const char *holder)
{
	struct treaty_at *at = wait->at;
	const struct local *l = &at->local;
	struct bytes *rows = mem_array(at->mem, l->n_keys, sizeof *rows);
	struct agent_conflict c = { 0 };
	bool has_scan = false;
	size_t n = 0;
	int rc = OK;

	if (!rows)
		return true;
	for (size_t i = 0; i < l->n_keys; i++) {
		const bool is_scan =
			scan_key_parse(l->keys[i], &(struct reader){ 0 });

		has_scan |= is_scan;
		if (is_scan || lock_key_is_row(l->keys[i]))
			rows[n++] = l->keys[i];
	}
	if (n > 0)
		rc = at->link.lock_check(at->link.ctx, at->nobody,
					 bytes_of(at_resource_id(at->resource)),
					 rows, n, n, 0, &c);
	mem_free(at->mem, rows);
	if (n == 0 ||
	    (rc == OK && at_undo_is_older(c.undo_age_us, at->save.began_us)))
		return false;
	/* The next attempt waits for a new holder, and then asks again. */
	if (rc == OK ? n > 1 || has_scan : !c.holder[0])
		return true;
	return !wait->granted || !has_committed(at, holder);
}

void outside_save_note_wait(const struct at_wait *wait, const char *holder)
{
	struct treaty_at *at = wait->at;

	if (!at->save.began_us || at->save.is_undone)
		return;
	at->save.is_undone =
		lock_key_is_whole(at->local.keys[0])
			? !wait->granted || !has_committed(at, holder)
			: may_be_undone(wait, holder);
}

int outside_save_check(struct treaty_at *at)
{
	if (!at->save.is_undone)
		return OK;
	return at_fail(
		at, E_CONFLICT,
		"this write outside a global transaction has waited for a change that was rolled back, or whose outcome is unknown, and its values may come from that change; repeat the work from its first read");
}
