/* A batch: into the journal, and on the disk before anybody hears of it. */
#include "tc/store/sqlite/sqlite_impl.h"

#include "tc/store/clock.h"

#define TIDY_EVERY_MS 1000
#define WINDOW_ENOUGH (8u << 20)  /* bytes; then it goes early */
#define WINDOW_LATE   (10u << 20) /* bytes; then it is written without a rest */
#define WINDOW_FULL   (64u << 20) /* bytes; then who writes more has to wait */

static struct store_sqlite *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_sqlite, base);
}

static int fenced_off(struct store_sqlite *s)
{
	s->base.failed = E_STATE;
	return store_refuse(&s->base, E_STATE,
			    "%s: another coordinator took over (epoch %llu is "
			    "over); stop this process",
			    s->path, (unsigned long long)s->epoch);
}

int sqlite_judge(struct store_sqlite *s)
{
	if (atomic_load(&s->checkpointer.broken) && !s->base.failed) {
		sqlite_lock(s); /* it has told its story */
		s->base.failed =
			s->checkpointer.fault ? s->checkpointer.fault : E_IO;
		sqlite_unlock(s);
	}
	return s->base.failed;
}

static int fail(struct store_sqlite *s, int code, const char *doing)
{
	sqlite_lock(s);
	if (!atomic_load(&s->checkpointer.broken)) {
		(void)sqlite_refuse_code(s, code, doing);
		atomic_store(&s->checkpointer.broken, true);
		sqlite_checkpoint_on_close(s, false);
	}
	sqlite_unlock(s);
	return sqlite_judge(s);
}

static int hand_over(struct store_sqlite *s, uint64_t wall_ms)
{
	int rc = sqlite_hand_over(s, wall_ms);

	if (rc != SQLITE_OK)
		return fail(s, rc, "syncing its journal");
	return sqlite_judge(s);
}

static uint64_t count_rows(const struct effect *effects, size_t n)
{
	uint64_t rows = 0;

	for (size_t i = 0; i < n; i++)
		rows += effects[i].type != FX_REPLY &&
			effects[i].type != FX_COMMAND;
	return rows;
}

/* Everything but the sync. */
static int write_batch(struct store_sqlite *s, const struct effect *effects,
		       size_t n, uint64_t epoch)
{
	uint64_t now = wall_now_ms();
	int rc;

	REQUIRE(s->epoch != 0 && !s->syncing);
	if (epoch != s->epoch)
		return fenced_off(s);
	rc = sqlite_judge(s);
	if (rc != OK)
		return rc;
	rc = sqlite_append_batch(s, effects, n, now);
	/* What the windows keep is memory that can be had. */
	for (int i = 0; i < 2 && rc == SQLITE_NOMEM; i++)
		rc = hand_over(s, 0) == OK
			     ? sqlite_append_batch(s, effects, n, now)
			     : SQLITE_NOMEM;
	if (rc != SQLITE_OK)
		return fail(s, rc, "writing its journal");
	s->base.stats.batches++;
	s->base.stats.rows += count_rows(effects, n);
	return OK;
}

/* What the journal's sync said. */
static int synced(struct store_sqlite *s, int rc)
{
	if (rc == SQLITE_OK)
		rc = journal_put_marker(s->journal, s->last_batch);
	s->base.stats.batches_durable++;
	return rc == SQLITE_OK ? OK : fail(s, rc, "writing its journal");
}

static int pass_on(struct store_sqlite *s)
{
	const struct window *w = s->ahead;
	bool late = true;
	int rc = OK;

	if (w->size < WINDOW_ENOUGH &&
	    wall_now_ms() - w->since_ms < s->options.window_ms)
		return OK;
	if (w->size >= WINDOW_FULL || !atomic_load(&s->checkpointer.busy)) {
		late = w->size >= WINDOW_LATE;
		rc = hand_over(s, 0);
	}
	if (late)
		pace_hurry(&s->checkpointer.pace);
	return rc;
}

int sqlite_apply(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch, bool durable)
{
	struct store_sqlite *s = self(base);
	int rc = write_batch(s, effects, n, epoch);

	if (rc == OK && durable)
		rc = synced(s, journal_sync(s->journal));
	return rc == OK ? pass_on(s) : rc;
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
	rc = synced(s, s->sync_rc);
	return rc == OK ? pass_on(s) : rc;
}

/* Nobody is waiting, so the tables get everything, whatever its age. */
bool sqlite_idle(struct store *base, uint64_t wall_ms)
{
	struct store_sqlite *s = self(base);
	bool more;

	if (!s->epoch || sqlite_judge(s) != OK)
		return false;
	if (atomic_load(&s->checkpointer.busy) || s->syncing)
		return true;
	if (wall_ms - s->tidied_ms >= TIDY_EVERY_MS || s->prune_more ||
	    s->ahead->size > 0 || s->checker.planned) {
		s->tidied_ms = wall_ms;
		if (hand_over(s, wall_ms) != OK)
			return false;
	}
	/* First whether they are at work: what they met is to be seen then. */
	more = atomic_load(&s->checkpointer.busy) || s->prune_more ||
	       s->checker.planned || checker_running(s);
	return sqlite_judge(s) == OK && more;
}
