#include "rm-agent/barrier/barrier_claim.h"

#include "base/buf.h"
#include "base/conf/compat.h"
#include "rm-agent/agent.h"
#include "rm-agent/barrier/barrier_rule.h"

#include <poll.h>

#define CLAIM_PAUSE_MS 20
#define CLAIM_ATTEMPTS 50

static int fail_in_progress(const struct treaty_barrier *b)
{
	return agent_fail(
		E_TIMEOUT,
		"barrier: an earlier call for branch %s of %s is still running; "
		"roll back and ask for a retry",
		b->branch_id, b->gid);
}

static int fail_to_claim(struct db *db, int rc, const struct treaty_barrier *b)
{
	return agent_fail(rc, "barrier: locking branch %s of %s: %s",
			  b->branch_id, b->gid,
			  rc == E_NOMEM ? "out of memory"
					: db_error(db)->message);
}

/* Takes an advisory lock until the transaction ends. A compensation has its action's key. */
static int lock_work(struct db *db, const struct treaty_barrier *b)
{
	struct db_result locked = { 0 };
	struct arena arena;
	struct buf sql, key;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	buf_init(&key, &arena.as_mem);
	buf_printf(&sql,
		   "SELECT 1 WHERE pg_try_advisory_xact_lock(hashtextextended("
		   "$1, to_regclass('%s')::oid::bigint)) IS NOT FALSE",
		   b->table ? b->table : "barrier");
	buf_printf(&key, "%s %s %s", b->gid, b->branch_id,
		   strcmp(b->op, "compensate") == 0 ? "action" : b->op);
	if (b->number > 1)
		buf_printf(&key, " %u", b->number);
	rc = buf_error(&sql) != OK ? buf_error(&sql) : buf_error(&key);
	for (int i = 0; rc == OK && !locked.n_rows && i < CLAIM_ATTEMPTS; i++) {
		const struct value param = { VALUE_TEXT, buf_bytes(&key) };
		const struct db_stmt stmt = { .sql = buf_bytes(&sql),
					      .params = &param,
					      .n_params = 1 };

		if (i > 0)
			(void)poll(NULL, 0, CLAIM_PAUSE_MS);
		rc = db_exec(db, &stmt, &arena, &locked);
	}
	arena_fini(&arena);
	if (rc != OK)
		return fail_to_claim(db, rc, b);
	return locked.n_rows ? OK : fail_in_progress(b);
}

/* MySQL has no lock that ends with the transaction, and a second is its shortest wait. */
#define SHORTEN_LOCK_WAIT                                                      \
	"SET @treaty_lock_wait = COALESCE(@treaty_lock_wait, "                 \
	"@@innodb_lock_wait_timeout), innodb_lock_wait_timeout = 1"
#define RESTORE_LOCK_WAIT                                                      \
	"SET innodb_lock_wait_timeout = CAST(@treaty_lock_wait AS UNSIGNED), " \
	"@treaty_lock_wait = NULL"

int barrier_claim(struct db *db, const struct treaty_barrier *b,
		  bool require_try, enum treaty_barrier_verdict *verdict)
{
	int (*enter)(struct db *, const struct treaty_barrier *,
		     enum treaty_barrier_verdict *) =
		require_try ? barrier_call_tried : barrier_call;
	enum treaty_barrier_verdict found;
	int rc = barrier_need_transaction(db), restored;

	if (rc != OK)
		return rc;
	/* The coordinator does not repeat a try, so a try waits. */
	if (strcmp(b->op, "try") == 0 || compat_from_env() <= COMPAT_0_4)
		return enter(db, b, verdict);
	if (db_dialect(db) == DIALECT_POSTGRES) {
		rc = lock_work(db, b);
		return rc == OK ? enter(db, b, verdict) : rc;
	}
	rc = db_command(db, SHORTEN_LOCK_WAIT);
	if (rc != OK)
		return fail_to_claim(db, rc, b);
	rc = enter(db, b, &found);
	restored = db_command(db, RESTORE_LOCK_WAIT);
	if (rc != OK)
		return rc == E_TIMEOUT ? fail_in_progress(b) : rc;
	if (restored != OK)
		return fail_to_claim(db, restored, b);
	*verdict = found;
	return OK;
}
