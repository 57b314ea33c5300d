#include "tc/store/sqlite/sqlite_impl.h"

#define CHECKED_KEYS_MAX    250000 /* about 40 MB */
#define CHECKED_ARCHIVE_MAX 250000 /* transactions; about 130 MB */

/* ---- the check ---- */

/* Returns an SQLite code. *found describes the damage, for sqlite3_free(), or is NULL. */
static int run_check(sqlite3 *db, const char *sql, char **found)
{
	sqlite3_stmt *st;
	const char *text = NULL;
	int rc = sqlite3_prepare_v2(db, sql, -1, &st, NULL);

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

/* Whether the query's number exceeds `max`. False if its table is missing. */
static bool count_exceeds(sqlite3 *db, const char *sql, int64_t max)
{
	sqlite3_stmt *st;
	bool many = sqlite3_prepare_v2(db, sql, -1, &st, NULL) == SQLITE_OK &&
		    sqlite3_step(st) == SQLITE_ROW &&
		    sqlite3_column_int64(st, 0) > max;

	(void)sqlite3_finalize(st);
	return many;
}

/* The same for the file. A start may have to wait for it, so a large key table or archive is
 * left out. The others are then checked one by one, which misses pages that two tables share.
 * The check of sqlite_master covers the free pages. */
static int quick_check(sqlite3 *db, char **found)
{
	bool many_keys = count_exceeds(
		db,
		"SELECT (SELECT max(seq) FROM caller_key) - (SELECT min(seq) FROM caller_key)",
		CHECKED_KEYS_MAX);
	bool many_archived = count_exceeds(db, "SELECT sum(n) FROM archive",
					   CHECKED_ARCHIVE_MAX);
	sqlite3_stmt *tables = NULL;
	int end, rc;

	*found = NULL;
	if (!many_keys && !many_archived)
		return run_check(db, "PRAGMA quick_check(1)", found);
	rc = sqlite3_prepare_v2(
		db,
		"SELECT printf('PRAGMA quick_check(%Q)', name) FROM (SELECT name "
		"FROM sqlite_master WHERE type = 'table' AND NOT (?1 AND name = 'caller_key') "
		"AND NOT (?2 AND name = 'archive') UNION ALL SELECT 'sqlite_master')",
		-1, &tables, NULL);
	if (rc == SQLITE_OK) {
		(void)sqlite3_bind_int(tables, 1, many_keys);
		(void)sqlite3_bind_int(tables, 2, many_archived);
	}
	while (rc == SQLITE_OK && !*found &&
	       sqlite3_step(tables) == SQLITE_ROW) {
		const char *sql = (const char *)sqlite3_column_text(tables, 0);

		rc = sql ? run_check(db, sql, found) : SQLITE_NOMEM;
	}
	end = sqlite3_finalize(tables);
	return rc == SQLITE_OK && !*found ? end : rc;
}

static int report_check(struct store_sqlite *s, int rc, const char *found)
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
	int rc = quick_check(s->db, &found);

	rc = report_check(s, rc, found);
	sqlite3_free(found);
	return rc;
}

/* ---- the thread ---- */

static void check_in_background(struct store_job *job)
{
	struct store_sqlite *s =
		CONTAINER_OF(job, struct store_sqlite, checker.job);
	char *found;
	int rc = quick_check(s->checker.db, &found);

	checkpointer_lock(&s->checkpointer);
	/* An unfinished check proves nothing: the next start repeats it. */
	if (rc != SQLITE_NOMEM && rc != SQLITE_INTERRUPT &&
	    !atomic_load(&s->broken)) {
		s->fault = report_check(s, rc, found);
		if (s->fault != OK) {
			sqlite_checkpoint_on_close(s, false);
			atomic_store(&s->broken, true);
		}
	}
	checkpointer_unlock(&s->checkpointer);
	sqlite3_free(found);
}

/* Opens a URI, because only that can say immutable=1. */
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

int checker_plan(struct store_sqlite *s)
{
	struct checker *c = &s->checker;

	c->planned = !atomic_load(&c->sound);
	c->job.run = check_in_background;
	return c->planned ? store_worker_start(&c->worker) : OK;
}

void checker_start(struct store_sqlite *s)
{
	struct checker *c = &s->checker;

	c->planned = false;
	/* If this fails, the next start checks before it loads. */
	if (open_file(s) == SQLITE_OK)
		store_worker_submit(&c->worker, &c->job);
}

void checker_stop(struct store_sqlite *s)
{
	struct checker *c = &s->checker;

	checkpointer_lock(
		&s->checkpointer); /* the checkpointer may be about to begin it */
	c->planned = false;
	checkpointer_unlock(&s->checkpointer);
	/* Repeated, because an interrupt before the statement begins is lost. */
	while (!store_worker_wait(&c->worker, &c->job, 1))
		sqlite3_interrupt(c->db);
	store_worker_stop(&c->worker);
	(void)sqlite3_close(c->db);
	c->db = NULL;
}

bool checker_running(struct store_sqlite *s)
{
	return !store_worker_wait(&s->checker.worker, &s->checker.job, 0);
}
