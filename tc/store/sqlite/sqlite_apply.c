/* The local store's write path: append a batch to the journal, fsync it if required, and
 * schedule checkpoints. */
#include "tc/store/sqlite/sqlite_impl.h"

/* Sizes of `ahead` in bytes, for when checkpoints fall behind */
#define WINDOW_LATE (10u << 20) /* its checkpoint is not throttled */
#define WINDOW_FULL                                                            \
	(64u << 20) /* the caller waits for the running checkpoint */

static struct store_sqlite *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_sqlite, base);
}

int sqlite_judge(struct store_sqlite *s)
{
	if (atomic_load(&s->broken) && !s->base.failed) {
		checkpointer_lock(
			&s->checkpointer); /* the error text is complete then */
		s->base.failed = s->fault ? s->fault : E_IO;
		checkpointer_unlock(&s->checkpointer);
	}
	return s->base.failed;
}

/* Breaks the store. The first error keeps its text. */
static int fail(struct store_sqlite *s, int code, const char *doing)
{
	checkpointer_lock(&s->checkpointer);
	if (!atomic_load(&s->broken))
		(void)sqlite_fail(s, code, doing);
	checkpointer_unlock(&s->checkpointer);
	return sqlite_judge(s);
}

static int hand_over(struct store_sqlite *s, uint64_t prune_wall_ms)
{
	int rc = sqlite_hand_over(s, prune_wall_ms);

	if (rc != SQLITE_OK)
		return fail(s, rc, "syncing its journal");
	return sqlite_judge(s);
}

/* Returns an SQLite code. */
static int append_batch(struct store_sqlite *s, const struct effect *effects,
			size_t n)
{
	struct batch *b;
	int rc = batch_encode(&b, s->base.mem, &s->sequences, effects, n,
			      s->options.row_max);

	if (rc != OK)
		return rc == E_LIMIT ? SQLITE_TOOBIG : SQLITE_NOMEM;
	b->number = s->last_batch + 1;
	rc = journal_append(s->journal, b);
	if (rc != SQLITE_OK) {
		batch_free(b);
		return rc;
	}
	window_add(s->checkpointer.ahead, b);
	s->last_batch++;
	s->base.stats.batches++;
	s->base.stats.rows += b->records;
	return SQLITE_OK;
}

/* Everything but the fsync. */
static int write_batch(struct store_sqlite *s, const struct effect *effects,
		       size_t n, uint64_t epoch)
{
	int rc;

	REQUIRE(s->epoch != 0 && !s->syncing);
	if (epoch != s->epoch)
		return s->base.failed = store_refuse(
			       &s->base, E_STATE,
			       "%s: another coordinator took over (epoch %llu is "
			       "over); stop this process",
			       s->path, (unsigned long long)s->epoch);
	rc = sqlite_judge(s);
	if (rc != OK)
		return rc;
	rc = append_batch(s, effects, n);
	/* Two checkpoints free the memory of both windows. */
	for (int i = 0; i < 2 && rc == SQLITE_NOMEM; i++)
		rc = hand_over(s, 0) == OK ? append_batch(s, effects, n)
					   : SQLITE_NOMEM;
	return rc == SQLITE_OK ? OK : fail(s, rc, "writing its journal");
}

/* `rc` is the result of the journal's fsync. */
static int after_sync(struct store_sqlite *s, int rc)
{
	if (rc == SQLITE_OK)
		rc = journal_put_marker(s->journal, s->last_batch);
	s->base.stats.batches_durable++;
	return rc == SQLITE_OK ? OK : fail(s, rc, "writing its journal");
}

static int checkpoint_if_due(struct store_sqlite *s)
{
	size_t size = s->checkpointer.ahead->size;
	bool late = true;
	int rc = OK;

	if (!checkpointer_is_due(&s->checkpointer))
		return OK;
	if (size >= WINDOW_FULL || !checkpointer_busy(&s->checkpointer)) {
		late = size >= WINDOW_LATE;
		rc = hand_over(s, 0);
	}
	if (late)
		pace_hurry(&s->pace);
	return rc;
}

int sqlite_apply(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch, bool durable)
{
	struct store_sqlite *s = self(base);
	int rc = write_batch(s, effects, n, epoch);

	if (rc == OK && durable)
		rc = after_sync(s, journal_sync(s->journal));
	return rc == OK ? checkpoint_if_due(s) : rc;
}

static void sync_journal(struct store_job *job)
{
	struct store_sqlite *s = CONTAINER_OF(job, struct store_sqlite, sync);

	s->sync_rc = journal_sync(s->journal);
}

int sqlite_begin(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch)
{
	struct store_sqlite *s = self(base);
	int rc = write_batch(s, effects, n, epoch);

	if (rc != OK)
		return rc;
	s->syncing = true;
	s->sync.run = sync_journal;
	store_worker_submit(&s->log_writer, &s->sync);
	return OK;
}

int sqlite_end(struct store *base)
{
	struct store_sqlite *s = self(base);
	int rc;

	REQUIRE(s->syncing);
	(void)store_worker_collect(&s->log_writer, &s->sync, WORKER_FOREVER);
	s->syncing = false;
	rc = after_sync(s, s->sync_rc);
	return rc == OK ? checkpoint_if_due(s) : rc;
}

bool sqlite_idle(struct store *base, uint64_t wall_ms)
{
	struct store_sqlite *s = self(base);
	struct checkpointer *c = &s->checkpointer;
	bool more;

	if (!s->epoch || sqlite_judge(s) != OK)
		return false;
	if (checkpointer_busy(c) || s->syncing)
		return true;
	if ((checkpointer_claim_chores(c, wall_ms) || s->checker.planned) &&
	    hand_over(s, wall_ms) != OK)
		return false;
	/* In this order, so that a worker that has just failed is not missed. */
	more = checkpointer_busy(c) || c->prune_more || s->checker.planned ||
	       checker_running(s);
	return sqlite_judge(s) == OK && more;
}
