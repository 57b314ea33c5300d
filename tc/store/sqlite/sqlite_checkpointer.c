#include "tc/store/sqlite/sqlite_impl.h"

#include "tc/store/sqlite/sqlite_snapshot.h"

#define PRUNE_STEP                                                             \
	4096 /* rows to prune in one checkpoint, beyond as many as came */
#define WAL_PAGES_IN_BACKUP 262144 /* 1 GiB */

/* Sleeps with the lock held, because SQLite calls this too, in the middle of a write. */
static void throttle(void *store)
{
	struct store_sqlite *s = store;

	if (atomic_load(&s->checkpointer.waiting) == 0)
		pace_keep(&s->pace);
}

void sqlite_breathe(struct store_sqlite *s)
{
	throttle(s);
	while (atomic_load(&s->checkpointer.waiting) > 0)
		checkpointer_yield(&s->checkpointer);
}

static int write_tables(struct store_sqlite *s)
{
	struct checkpointer *c = &s->checkpointer;
	sqlite3_int64 changes = sqlite3_total_changes64(s->db);
	uint64_t last = c->behind->last_batch;
	int rc = sqlite_run_bound(s->statements[SQL_BEGIN]);

	if (rc == SQLITE_OK)
		rc = sqlite_count_kept(s);
	if (rc == SQLITE_OK)
		rc = sqlite_put_window(s, c->behind);
	if (rc == SQLITE_OK)
		rc = sqlite_prune(s, c->prune_wall_ms,
				  PRUNE_STEP + c->behind->by_key.count,
				  &c->prune_more);
	if (rc == SQLITE_OK)
		rc = sqlite_prune_keys(s, c->prune_wall_ms, c->behind->n_keys,
				       &c->prune_more);
	if (rc == SQLITE_OK)
		rc = sqlite_maintain_index(s, &c->prune_more);
	if (rc != SQLITE_OK)
		return rc;
	if (last < s->checkpointed)
		last = s->checkpointed; /* the window is empty */
	/* A checkpoint that changed nothing costs no fsync. */
	if (sqlite3_total_changes64(s->db) == changes &&
	    last == s->checkpointed)
		return sqlite_run_bound(s->statements[SQL_ROLLBACK]);
	rc = sqlite_pass_fence(s, last, s->key);
	return rc == SQLITE_OK ? sqlite_run_bound(s->statements[SQL_COMMIT])
			       : rc;
}

/* A backup has to start over whenever the WAL does. The limit is for one that is stuck. */
static bool yields_to_backup(const struct store_sqlite *s)
{
	return s->wal_pages < WAL_PAGES_IN_BACKUP &&
	       sqlite_snapshot_running(s->path);
}

static int checkpoint_locked(struct store_sqlite *s)
{
	bool idle = s->checkpointer.prune_wall_ms > 0, check;
	uint32_t pages =
		idle ? s->options.wal_pages_idle : s->options.wal_pages_max;
	int rc = write_tables(s);

	if (rc != SQLITE_OK)
		return sqlite_fail(s, rc, "writing its tables");
	window_clear(s->checkpointer.behind);
	sqlite_breathe(s);
	rc = OK;
	check = idle && s->checker.planned; /* the lock is kept from here on */
	if (check || (s->wal_pages > (int)pages && !checker_running(s) &&
		      !yields_to_backup(s)))
		rc = sqlite_checkpoint(s, SQLITE_CHECKPOINT_PASSIVE);
	if (rc == OK && check)
		checker_start(s);
	return rc;
}

int sqlite_write_window(struct checkpointer *c)
{
	int rc;

	checkpointer_lock(c);
	rc = checkpoint_locked(
		CONTAINER_OF(c, struct store_sqlite, checkpointer));
	checkpointer_unlock(c);
	return rc;
}

int sqlite_checkpointer_start(struct store_sqlite *s)
{
	sqlite_vfs_sync_in_pieces(s->vfs, throttle, s);
	return store_worker_start(&s->checkpointer.worker);
}

void sqlite_checkpointer_wait(struct store_sqlite *s)
{
	pace_hurry(&s->pace);
	checkpointer_wait(&s->checkpointer);
}

int sqlite_hand_over(struct store_sqlite *s, uint64_t prune_wall_ms)
{
	int rc;

	sqlite_checkpointer_wait(s);
	s->base.stats.syncs += s->moved.syncs;
	s->base.stats.sync_us_total += s->moved.sync_us_total;
	s->moved = (struct store_stats){ 0 };
	if (atomic_load(&s->broken))
		return SQLITE_OK; /* sqlite_judge() reports it */
	rc = journal_switch(s->journal);
	if (rc != SQLITE_OK)
		return rc;
	if (s->checkpointer.worker.started)
		pace_begin(&s->pace);
	checkpointer_hand_over(&s->checkpointer, prune_wall_ms);
	return SQLITE_OK;
}
