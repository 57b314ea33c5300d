/* Writing a store's file anew. */
#include "tc/store/sqlite/sqlite_reader.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

struct compaction {
	struct store_reader *r;
	struct store_sqlite *s; /* of r */
	const struct store_watch *watch;
	struct buf path; /* of the new file */
	struct stat old;
};

static int trouble(struct compaction *x, const char *path, const char *doing)
{
	return store_refuse(&x->s->base, E_IO,
			    "%s: %s while %s; the store is "
			    "as it was",
			    path, strerror(errno), doing);
}

static int sync_file(const char *path, int flags)
{
	int fd = open(path, flags | O_CLOEXEC);
	int rc = fd >= 0 ? fsync(fd) : -1;

	if (fd >= 0)
		(void)close(fd);
	return rc;
}

static int sync_folder(struct compaction *x)
{
	char *copy = mem_text(x->s->base.mem, bytes_of(x->s->path));
	int rc = copy ? sync_file(dirname(copy), O_RDONLY | O_DIRECTORY) : -1;

	mem_free(x->s->base.mem, copy);
	return rc;
}

/* Moves the WAL into the file, the way a start does: from then on the file
 * alone is the store. */
static int settle(struct compaction *x)
{
	struct store_sqlite *s = x->s;
	int rc;

	if (sqlite_run(s, "COMMIT; PRAGMA query_only=OFF; "
			  "PRAGMA synchronous=FULL") != SQLITE_OK)
		return sqlite_refuse(s, "preparing it");
	rc = sqlite_rewrite_wal(s);
	if (rc == OK)
		rc = sqlite_checkpoint(s, SQLITE_CHECKPOINT_TRUNCATE);
	return rc;
}

/* An empty file with the old one's owner and mode, for SQLite to fill. One that
 * a crash left behind is of no use to anybody. */
static int make_file(struct compaction *x)
{
	const char *path = buf_text(&x->path);
	int fd, rc = -1;

	if (stat(x->s->path, &x->old) != 0)
		return trouble(x, x->s->path, "looking at it");
	if (unlink(path) != 0 && errno != ENOENT)
		return trouble(x, path, "removing what an earlier run left");
	fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd >= 0) {
		rc = fchmod(fd, x->old.st_mode & 07777);
		/* Only root may give files away, and only root has to. */
		if (rc == 0 && geteuid() == 0)
			rc = fchown(fd, x->old.st_uid, x->old.st_gid);
		(void)close(fd);
	}
	return rc == 0 ? OK : trouble(x, path, "creating it");
}

static int fill(struct compaction *x)
{
	static const char doing[] = "writing it anew";
	sqlite3_stmt *st;
	int rc;

	if (sqlite3_prepare_v2(x->s->db, "VACUUM INTO ?1", -1, &st, NULL) !=
	    SQLITE_OK)
		return sqlite_refuse(x->s, doing);
	rc = sqlite3_bind_text64(st, 1, (const char *)x->path.data, x->path.len,
				 SQLITE_STATIC, SQLITE_UTF8);
	sqlite_watch(x->s, x->watch);
	if (rc == SQLITE_OK)
		rc = sqlite3_step(st);
	rc = rc == SQLITE_DONE ? OK : sqlite_watched(x->s, doing);
	(void)sqlite3_finalize(st);
	sqlite_watch(x->s, NULL);
	return rc;
}

/* ---- is it the same? ---- */

struct tally {
	uint64_t rows;
	bool sound;
};

static int tally(void *ctx, const struct row *row, bool sound)
{
	struct tally *t = ctx;

	(void)row;
	t->rows++;
	t->sound &= sound;
	return OK;
}

static void note(void *ctx, const char *what)
{
	(void)what;
	*(bool *)ctx = false;
}

static bool same_size(const struct store_size *a, const struct store_size *b)
{
	return memcmp(a->rows, b->rows, sizeof a->rows) == 0 &&
	       a->archived == b->archived && a->history == b->history &&
	       a->audits == b->audits && a->keys == b->keys &&
	       a->epoch == b->epoch;
}

/* Everything of it is there, sound, and adds up to the sum that the old file
 * has, too. OK, or what is wrong with the reading itself. */
static int judge(struct store_reader *r, const struct store_watch *watch,
		 struct store_size *size, bool *good)
{
	struct tally t = { .sound = true };
	bool pages = true, whole = false;
	int rc = store_reader_pages(r, watch, note, &pages);

	if (rc == OK)
		rc = store_reader_rows(r, tally, &t, &whole);
	if (rc == OK)
		rc = store_reader_keys(r, tally, &t);
	if (rc == OK)
		rc = store_reader_size(r, size);
	*good = pages && whole && t.sound;
	return rc;
}

static int judge_old(struct compaction *x, struct store_size *size)
{
	bool good = false;
	int rc = judge(x->r, x->watch, size, &good);

	if (rc != OK || good)
		return rc;
	return store_refuse(&x->s->base, E_CORRUPT,
			    "%s: it has problems (treaty store check names "
			    "them), so it is left as it is",
			    x->s->path);
}

static int judge_new(struct compaction *x, const struct store_size *old,
		     struct store_size *size)
{
	struct store_reader *r = NULL;
	struct buf error;
	bool good = false;
	int rc;

	buf_init(&error, x->s->base.mem);
	rc = store_reader_open(&r, x->s->base.mem, buf_text(&x->path), &error);
	if (rc == OK)
		rc = judge(r, x->watch, size, &good);
	if (rc != OK && rc != E_CLOSED)
		rc = store_refuse(&x->s->base, rc, "%s; the store is as it was",
				  r ? store_reader_error(r) : buf_text(&error));
	else if (rc == OK && (!good || !same_size(old, size)))
		rc = store_refuse(&x->s->base, E_CORRUPT,
				  "%s: it is not what was written; look at the "
				  "disk; the store is as it was",
				  buf_text(&x->path));
	store_reader_close(r);
	buf_fini(&error);
	return rc;
}

/* ---- taking its place ---- */

/* A WAL that is not empty would be applied to the new file. */
static int wal_is_gone(struct compaction *x)
{
	struct buf wal;
	struct stat st;
	int rc = OK;

	buf_init(&wal, x->s->base.mem);
	buf_printf(&wal, "%s-wal", x->s->path);
	if (buf_error(&wal) != OK)
		rc = E_NOMEM;
	else if (stat(buf_text(&wal), &st) == 0 && st.st_size > 0)
		rc = store_refuse(&x->s->base, E_CONFLICT,
				  "%s: somebody has written to the store in "
				  "between; it is left as it is",
				  buf_text(&wal));
	buf_fini(&wal);
	return rc;
}

static int replace(struct compaction *x)
{
	const char *path = buf_text(&x->path);
	int rc;

	if (sync_file(path, O_RDWR) != 0)
		return trouble(x, path, "syncing it");
	sqlite_checkpoint_on_close(x->s, true);
	if (sqlite3_close(x->s->db) != SQLITE_OK)
		return sqlite_refuse(x->s, "closing it");
	x->s->db = NULL;
	rc = wal_is_gone(x);
	if (rc != OK)
		return rc;
	if (rename(path, x->s->path) != 0)
		return trouble(x, path, "giving it the store's name");
	if (sync_folder(x) != 0)
		return store_refuse(&x->s->base, E_IO,
				    "%s: it is the new file, but the folder "
				    "cannot be synced (%s): after a power loss "
				    "it may be the old one, as complete",
				    x->s->path, strerror(errno));
	return OK;
}

int store_reader_compact(struct store_reader *r,
			 const struct store_watch *watch, uint64_t *before,
			 uint64_t *after)
{
	struct compaction x = { .r = r, .s = &r->s, .watch = watch };
	struct store_size old, new = { .bytes = 0 };
	int rc;

	buf_init(&x.path, r->s.base.mem);
	buf_printf(&x.path, "%s.compact", r->s.path);
	rc = buf_error(&x.path) == OK ? judge_old(&x, &old) : E_NOMEM;
	if (rc == OK)
		rc = settle(&x);
	if (rc == OK)
		rc = make_file(&x);
	if (rc == OK) {
		rc = fill(&x);
		if (rc == OK)
			rc = judge_new(&x, &old, &new);
		if (rc == OK)
			rc = replace(&x);
		if (rc != OK)
			(void)unlink(buf_text(&x.path));
	}
	buf_fini(&x.path);
	if (rc == OK) {
		*before = old.bytes;
		*after = new.bytes;
	}
	return rc;
}
