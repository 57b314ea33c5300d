#include "tc/store/sqlite/sqlite_impl.h"

#define PRUNE_STEP 4096 /* more than what came */

/* ---- the lock ---- */

void sqlite_lock(struct store_sqlite *s)
{
	struct sqlite_checkpointer *m = &s->checkpointer;

	if (!m->threaded)
		return;
	(void)atomic_fetch_add(&m->wanted, 1);
	(void)pthread_mutex_lock(&m->lock);
	(void)atomic_fetch_sub(&m->wanted, 1);
}

void sqlite_unlock(struct store_sqlite *s)
{
	struct sqlite_checkpointer *m = &s->checkpointer;

	if (!m->threaded)
		return;
	(void)pthread_cond_signal(&m->passed);
	(void)pthread_mutex_unlock(&m->lock);
}

/* It keeps the lock meanwhile, as this is called from within SQLite, too. */
static void rest(void *checkpointer)
{
	struct sqlite_checkpointer *m = checkpointer;

	if (atomic_load(&m->wanted) == 0)
		pace_keep(&m->pace);
}

void sqlite_breathe(struct store_sqlite *s)
{
	struct sqlite_checkpointer *m = &s->checkpointer;

	rest(m);
	while (atomic_load(&m->wanted) > 0)
		(void)pthread_cond_wait(&m->passed, &m->lock);
}

/* With the lock, which the mover may have given up to whoever calls. */
static void wait_until_idle(struct sqlite_checkpointer *m)
{
	pace_hurry(&m->pace);
	while (atomic_load(&m->busy)) {
		(void)pthread_cond_signal(&m->passed);
		(void)pthread_cond_wait(&m->done, &m->lock);
	}
}

/* ---- the work ---- */

/* What changed nothing costs no sync. */
static int end(struct store_sqlite *s, sqlite3_int64 before)
{
	uint64_t number = s->behind->last_batch;
	int rc;

	if (number < s->checkpointed)
		number = s->checkpointed; /* no batch came */
	if (sqlite3_total_changes64(s->db) == before &&
	    number == s->checkpointed)
		return sqlite_run_bound(s->statements[SQL_ROLLBACK]);
	rc = sqlite_pass_fence(s, number, s->key);
	return rc == SQLITE_OK ? sqlite_run_bound(s->statements[SQL_COMMIT])
			       : rc;
}

static int write_tables(struct store_sqlite *s, uint64_t wall_ms)
{
	sqlite3_int64 before = sqlite3_total_changes64(s->db);
	int rc = sqlite_run_bound(s->statements[SQL_BEGIN]);

	if (rc == SQLITE_OK)
		rc = sqlite_count_kept(s);
	if (rc == SQLITE_OK)
		rc = sqlite_put_window(s, s->behind);
	if (rc == SQLITE_OK)
		rc = sqlite_prune(s, wall_ms,
				  PRUNE_STEP + s->behind->by_key.count,
				  &s->prune_more);
	return rc == SQLITE_OK ? end(s, before) : rc;
}

/* OK, or the store is broken. */
static int move(struct store_sqlite *s)
{
	bool idle = s->checkpointer.wall_ms > 0, check;
	uint32_t pages =
		idle ? s->options.wal_pages_idle : s->options.wal_pages_max;
	int rc = write_tables(s, s->checkpointer.wall_ms);

	if (rc != SQLITE_OK)
		return sqlite_fail(s, rc, "writing its tables");
	window_clear(s->behind);
	sqlite_breathe(s);
	rc = OK;
	check = idle && s->checker.planned; /* nobody breathes from here on */
	if (check || (s->wal_pages > (int)pages && !checker_running(s)))
		rc = sqlite_checkpoint(s, SQLITE_CHECKPOINT_PASSIVE);
	if (rc == OK && check)
		checker_start(s);
	return rc;
}

static void *run(void *arg)
{
	struct store_sqlite *s = arg;
	struct sqlite_checkpointer *m = &s->checkpointer;

	(void)pthread_mutex_lock(&m->lock);
	while (!m->stop) {
		if (!atomic_load(&m->busy)) {
			(void)pthread_cond_wait(&m->work, &m->lock);
			continue;
		}
		m->stop = move(s) != OK || m->stop;
		atomic_store(&m->busy, false);
		(void)pthread_cond_signal(&m->done);
	}
	(void)pthread_mutex_unlock(&m->lock);
	return NULL;
}

int sqlite_hand_over(struct store_sqlite *s, uint64_t wall_ms)
{
	struct sqlite_checkpointer *m = &s->checkpointer;
	struct window *full = s->ahead;
	int rc;

	sqlite_lock(s);
	wait_until_idle(m);
	s->base.stats.syncs += s->moved.syncs;
	s->base.stats.sync_us_total += s->moved.sync_us_total;
	s->moved = (struct store_stats){ 0 };
	rc = atomic_load(&m->broken) ? SQLITE_OK : journal_switch(s->journal);
	if (rc == SQLITE_OK && !atomic_load(&m->broken)) {
		s->ahead = s->behind;
		s->behind = full;
		m->wall_ms = wall_ms;
		if (m->threaded) {
			pace_begin(&m->pace);
			atomic_store(&m->busy, true);
			(void)pthread_cond_signal(&m->work);
		} else if (move(s) != OK) {
			m->stop = true;
		}
	}
	sqlite_unlock(s);
	return rc;
}

/* ---- life ---- */

int sqlite_checkpointer_start(struct store_sqlite *s)
{
	struct sqlite_checkpointer *m = &s->checkpointer;
	int rc;

	(void)pthread_mutex_init(&m->lock, NULL);
	(void)pthread_cond_init(&m->work, NULL);
	(void)pthread_cond_init(&m->done, NULL);
	(void)pthread_cond_init(&m->passed, NULL);
	sqlite_vfs_sync_in_pieces(s->vfs, rest, m);
	rc = pthread_create(&m->thread, NULL, run, s);
	m->threaded = rc == 0;
	return rc;
}

void sqlite_checkpointer_stop(struct store_sqlite *s)
{
	struct sqlite_checkpointer *m = &s->checkpointer;

	if (!m->threaded)
		return;
	sqlite_lock(s);
	wait_until_idle(m);
	m->stop = true;
	(void)pthread_cond_signal(&m->work);
	sqlite_unlock(s);
	(void)pthread_join(m->thread, NULL);
	m->threaded = false;
	(void)pthread_cond_destroy(&m->passed);
	(void)pthread_cond_destroy(&m->done);
	(void)pthread_cond_destroy(&m->work);
	(void)pthread_mutex_destroy(&m->lock);
}
