#include "rm-agent/at/dispatch/outcome.h"

#include "base/hash.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/calls/scope.h"

static const char *const commits[] = { "COMMIT", "END", NULL };
static const char *const writes[] = { "INSERT",  "UPDATE", "DELETE", "MERGE",
				      "REPLACE", "WITH",   NULL };

struct outcome_watch outcome_start(struct treaty_at *at)
{
	struct treaty_tx *tx = at->link.is_watched && !at->in_statement
				       ? at->link.current(at->link.ctx)
				       : NULL;

	activity_begin(at);
	if (!tx || !at->link.is_watched(tx))
		return (struct outcome_watch){ 0 };
	at->in_statement = true;
	return (struct outcome_watch){ tx, local_has_changes(&at->local) &&
						   (local_is_failed(at) ||
						    db_state(at->db) ==
							    DB_FAILED) };
}

/* Of its text and values; never 0. */
static uint64_t statement_hash(const struct at_run *run)
{
	uint64_t hash = hash_bytes(0, run->sql);

	for (size_t i = 0; run->params && i < run->n_params; i++)
		hash = hash_bytes(hash, run->params[i].data);
	return hash | 1;
}

static void note_failure(struct treaty_at *at, struct treaty_tx *tx,
			 const struct at_run *run, bool is_commit, int rc)
{
	const bool by_database =
		(run && run->result.native) || at->error.class != DB_NONE;
	const struct db_error *e = db_error(at->db);
	const uint64_t hash = is_commit ? 0 : statement_hash(run);
	const bool is_locked =
		at->error.holder[0] || (by_database && db_error_is_conflict(e));

	if (rc == E_UNKNOWN)
		scope_note_loss(tx, treaty_last_error());
	else if (is_locked && !is_commit &&
		 glance_has_nowait(at->scripts.dialect, &at->scripts.options,
				   run->sql))
		scope_note_busy(tx);
	else if (by_database && db_error_is_conflict(e))
		scope_note_conflict(tx, hash, e->message);
	else if (at->error.holder[0] || rc == E_CONFLICT || rc == E_DEADLOCK)
		scope_note_conflict(tx, hash, treaty_last_error());
	/* The database's own errors are the application's business, until they cost a commit. */
	else if (by_database && (is_commit || e->class == DB_LOST))
		scope_note_drop(tx, hash, e->message);
	else if (!by_database && (is_commit || rc != E_INVALID))
		scope_note_drop(tx, hash, treaty_last_error());
}

int outcome_end(struct treaty_at *at, struct outcome_watch watch,
		struct at_run *run, int rc)
{
	struct bytes sql;
	bool is_commit;

	rc = activity_end(at, run, rc);
	if (!watch.tx)
		return rc;
	at->in_statement = false;
	sql = run ? glance_skip(at->dialect, run->sql) : BYTES("COMMIT");
	is_commit = !run || glance_starts(sql, commits);
	if (rc != OK) {
		note_failure(at, watch.tx, run, is_commit, rc);
	} else if (is_commit && watch.had_failed) {
		scope_note_drop(
			watch.tx, 0,
			"a COMMIT rolled back, because a statement had failed");
	} else if (!is_commit) {
		if (scope_awaits_repeat(watch.tx))
			scope_note_success(watch.tx, statement_hash(run));
		if (glance_starts(sql, writes))
			scope_note_write(watch.tx);
	}
	return rc;
}

int outcome_of_commit(struct treaty_at *at, int (*commit)(struct treaty_at *at))
{
	const struct outcome_watch watch = outcome_start(at);

	return outcome_end(at, watch, NULL, commit(at));
}
