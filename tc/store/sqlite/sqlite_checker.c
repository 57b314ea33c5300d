#include "tc/store/sqlite/sqlite_impl.h"

#include <time.h>

/* ---- the check ---- */

/* SQLite's code. *found: what is wrong, for sqlite3_free(); NULL: nothing. */
static int look(sqlite3 *db, char **found)
{
	sqlite3_stmt *st;
	const char *text = NULL;
	int rc = sqlite3_prepare_v2(db, "PRAGMA quick_check(1)", -1, &st, NULL);

	*found = NULL;
	if (rc != SQLITE_OK)
		return rc;
	if (sqlite3_step(st) == SQLITE_ROW)
		text = (const char *)sqlite3_column_text(st, 0);
	if (text && strcmp(text, "ok") != 0)
		*found = sqlite3_mprintf("%s", text);
	rc = text ? SQLITE_OK : sqlite3_extended_errcode(db);
	(void)sqlite3_finalize(st);
	return rc;
}

static int judge(struct store_sqlite *s, int rc, const char *found)
{
	if (rc != SQLITE_OK)
		return sqlite_refuse_code(s, rc, "checking it");
	if (found)
		return store_refuse(&s->base, E_CORRUPT,
				    "%s: the file is damaged: %s; keep a copy "
				    "of it and its -wal file, then restore a "
				    "backup, or save what can be read with "
				    "`sqlite3 FILE .recover`",
				    s->path, found);
	atomic_store(&s->checker.sound, true);
	return OK;
}

int checker_run(struct store_sqlite *s)
{
	char *found;
	int rc = look(s->db, &found);

	rc = judge(s, rc, found);
	sqlite3_free(found);
	return rc;
}

/* ---- the thread ---- */

static void *run(void *arg)
{
	struct store_sqlite *s = arg;
	char *found;
	int rc = look(s->checker.db, &found);

	sqlite_lock(s);
	/* Without memory, or time to finish, nothing is known: the next start asks. */
	if (rc != SQLITE_NOMEM && rc != SQLITE_INTERRUPT &&
	    !atomic_load(&s->checkpointer.broken)) {
		s->checkpointer.fault = judge(s, rc, found);
		if (s->checkpointer.fault != OK) {
			sqlite_checkpoint_on_close(s, false);
			atomic_store(&s->checkpointer.broken, true);
		}
	}
	sqlite_unlock(s);
	sqlite3_free(found);
	atomic_store(&s->checker.busy, false);
	return NULL;
}

/* As a URI, for its parameter. */
static int open_file(struct store_sqlite *s)
{
	struct buf uri;
	int rc = SQLITE_NOMEM;

	buf_init(&uri, s->base.mem);
	buf_put_text(&uri, s->path[0] == '/' ? "file://" : "file:");
	for (const char *c = s->path; *c; c++) {
		if (*c == '%' || *c == '?' || *c == '#')
			buf_printf(&uri, "%%%02x", (unsigned int)*c);
		else
			buf_put_char(&uri, *c);
	}
	buf_put_text(&uri, "?immutable=1");
	if (buf_error(&uri) == OK)
		rc = sqlite3_open_v2(buf_text(&uri), &s->checker.db,
				     SQLITE_OPEN_READONLY | SQLITE_OPEN_URI |
					     SQLITE_OPEN_FULLMUTEX,
				     s->options.vfs);
	buf_fini(&uri);
	return rc;
}

void checker_plan(struct store_sqlite *s)
{
	struct checker *c = &s->checker;

	c->planned = s->options.threaded && !atomic_load(&c->sound);
	atomic_store(&c->busy, c->planned);
}

/* If that can't be had now, the next start checks first. */
void checker_start(struct store_sqlite *s)
{
	struct checker *c = &s->checker;

	c->planned = false;
	if (open_file(s) == SQLITE_OK &&
	    pthread_create(&c->thread, NULL, run, s) == 0)
		return;
	atomic_store(&c->busy, false);
	(void)sqlite3_close(c->db);
	c->db = NULL;
}

void checker_stop(struct store_sqlite *s)
{
	struct checker *c = &s->checker;
	const struct timespec pause = { .tv_nsec = 1000000 };

	/* The mover may be about to begin it. */
	sqlite_lock(s);
	c->planned = false;
	sqlite_unlock(s);
	if (!c->db)
		return;
	for (; checker_busy(s); (void)nanosleep(&pause, NULL))
		sqlite3_interrupt(c->db); /* it may not have begun */
	(void)pthread_join(c->thread, NULL);
	(void)sqlite3_close(c->db);
	c->db = NULL;
}

bool checker_busy(const struct store_sqlite *s)
{
	return atomic_load(&s->checker.busy);
}

bool checker_works(const struct store_sqlite *s)
{
	return !s->checker.planned && checker_busy(s);
}
