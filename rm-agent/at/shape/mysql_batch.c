#include "rm-agent/at/shape/mysql_shape.h"

#include "base/os/clock.h"

/* Makes the rows of an array of parameters atomic, as the server does. */

/* All rows or none, in the application's transaction … */
static int run_in_tx(struct treaty_at *at, int (*run_rows)(void *ctx),
		     void *ctx)
{
	static const char name[] = "treaty_rows";
	int rc = db_savepoint(at->db, name);

	if (rc != OK)
		return at_fail_db(at, rc, "setting a savepoint");
	rc = local_savepoint(at, bytes_of(name));
	if (rc == OK)
		rc = run_rows(ctx);
	if (db_state(at->db) != DB_IN_TX || at->local.failed)
		return rc; /* rolled back, or to be rolled back */
	if (rc != OK && db_rollback_to(at->db, name) != OK)
		at->local.failed = true;
	if (rc != OK)
		local_rolled_back_to(at, bytes_of(name));
	if (db_release(at->db, name) != OK)
		at->local.failed = true;
	local_released(at, bytes_of(name));
	return rc;
}

/* … or in one of their own. */
static int run_alone(struct treaty_at *at, int (*run_rows)(void *ctx),
		     void *ctx)
{
	uint64_t until_ms = clock_ms() + at->opt.lock_wait_ms;

	for (;;) {
		int rc = at_begin(at);

		if (rc == OK) {
			rc = run_rows(ctx);
			if (rc == OK)
				rc = at_commit(at);
			else
				local_abandon(at);
		}
		/* Held by another global transaction, which may soon end. */
		if (rc == OK || !at->error.holder[0] || clock_ms() >= until_ms)
			return rc;
		clock_sleep_ms(10);
	}
}

int mysql_batch_run(struct treaty_at *at, int (*run_rows)(void *ctx), void *ctx)
{
	return db_state(at->db) == DB_IDLE && db_autocommit(at->db)
		       ? run_alone(at, run_rows, ctx)
		       : run_in_tx(at, run_rows, ctx);
}
