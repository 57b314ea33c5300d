/* Opening and checking the file. */
#include "tc/store/sqlite/sqlite_impl.h"

#include <endian.h>
#include <errno.h>

/* ---- errors ---- */

struct trouble {
	int code; /* SQLite's, primary or extended */
	int err;
	const char *what;
	const char *advice;
};

static const struct trouble troubles[] = {
	{ SQLITE_IOERR_FSYNC, E_IO, "a sync failed",
	  "what was written may not be on the disk: look at the kernel's log "
	  "and the disk, then start again; nothing acknowledged is lost" },
	{ SQLITE_FULL, E_IO, "the disk is full",
	  "free some space, then start again; nothing acknowledged is lost" },
	{ SQLITE_CORRUPT, E_CORRUPT, "the file is damaged",
	  "keep a copy of it and its -wal file, then restore a backup, or save "
	  "what can be read with `sqlite3 FILE .recover`" },
	{ SQLITE_NOTADB, E_CORRUPT, "this is not a SQLite file",
	  "check the path of the data directory; if it is the right one, the "
	  "file is damaged: restore a backup" },
	{ SQLITE_BUSY, E_CONFLICT, "another process has it open",
	  "stop the other treatyd (or sqlite3) or choose another data "
	  "directory" },
	{ SQLITE_LOCKED, E_CONFLICT, "another process has it open",
	  "stop the other treatyd (or sqlite3) or choose another data "
	  "directory" },
	{ SQLITE_READONLY, E_IO, "it cannot be written",
	  "check owner and mode of the file and its folder and whether the "
	  "file system is mounted read-only" },
	{ SQLITE_CANTOPEN, E_IO, "it cannot be opened",
	  "check that the folder exists and that its owner and mode let this "
	  "user write there" },
	{ SQLITE_PERM, E_IO, "it may not be opened",
	  "check owner and mode of the file and its folder" },
	{ SQLITE_AUTH, E_IO, "it may not be opened",
	  "check owner and mode of the file and its folder" },
	{ SQLITE_TOOBIG, E_IO, "a row is longer than a table takes",
	  "it was not acknowledged: lower message_max, application_data_max or "
	  "saga_data_max, then start again; nothing acknowledged is lost" },
	{ SQLITE_NOMEM, E_NOMEM, "out of memory",
	  "give the process more memory, then start again; nothing "
	  "acknowledged is lost" },
	{ SQLITE_IOERR, E_IO, "the disk failed",
	  "look at the kernel's log and the disk, then start again; nothing "
	  "acknowledged is lost" },
};

static const struct trouble *trouble_of(int extended)
{
	for (size_t i = 0; i < ARRAY_LEN(troubles); i++)
		if (troubles[i].code == extended)
			return &troubles[i];
	for (size_t i = 0; i < ARRAY_LEN(troubles); i++)
		if (troubles[i].code == (extended & 0xff))
			return &troubles[i];
	return &troubles[ARRAY_LEN(troubles) - 1];
}

static int refuse(struct store_sqlite *s, int code, const char *said, int os,
		  const char *doing)
{
	const struct trouble *t = trouble_of(code);

	return store_refuse(&s->base, t->err,
			    "%s: %s while %s (SQLite %d: %s%s%s); %s", s->path,
			    t->what, doing, code, said, os ? ", " : "",
			    os ? strerror(os) : "", t->advice);
}

int sqlite_refuse_code(struct store_sqlite *s, int code, const char *doing)
{
	/* If SQLite met it, it has more to tell. */
	if (s->db && sqlite3_extended_errcode(s->db) == code)
		return sqlite_refuse(s, doing);
	return refuse(s, code, sqlite3_errstr(code), 0, doing);
}

int sqlite_refuse(struct store_sqlite *s, const char *doing)
{
	int code = s->db ? sqlite3_extended_errcode(s->db) : SQLITE_NOMEM;

	/* What can fail outside SQLite is memory. */
	if (code == SQLITE_OK || code == SQLITE_ROW || code == SQLITE_DONE)
		return refuse(s, SQLITE_NOMEM, "no memory", 0, doing);
	return refuse(s, code, s->db ? sqlite3_errmsg(s->db) : "no memory",
		      s->db ? sqlite3_system_errno(s->db) : 0, doing);
}

void sqlite_checkpoint_on_close(struct store_sqlite *s, bool on)
{
	(void)sqlite3_db_config(s->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, !on,
				(int *)NULL);
}

int sqlite_fail(struct store_sqlite *s, int code, const char *doing)
{
	(void)sqlite_refuse_code(s, code, doing);
	atomic_store(&s->broken, true);
	/* What is in the WAL now is for the next load to judge. */
	sqlite_checkpoint_on_close(s, false);
	return E_IO;
}

/* ---- small calls ---- */

int sqlite_run(struct store_sqlite *s, const char *sql)
{
	return sqlite3_exec(s->db, sql, NULL, NULL, NULL);
}

int sqlite_bind_text(sqlite3_stmt *st, int i, struct bytes text)
{
	return sqlite3_bind_text64(st, i,
				   text.data ? (const char *)text.data : "",
				   text.len, SQLITE_STATIC, SQLITE_UTF8);
}

struct bytes sqlite_text(sqlite3_stmt *st, int column)
{
	const uint8_t *data = sqlite3_column_blob(st, column);

	return (struct bytes){ data, (size_t)sqlite3_column_bytes(st, column) };
}

int sqlite_run_bound(sqlite3_stmt *st)
{
	int rc = sqlite3_step(st);

	(void)sqlite3_reset(st);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

int sqlite_number(struct store_sqlite *s, const char *sql, int64_t *out)
{
	sqlite3_stmt *st;
	int rc = sqlite3_prepare_v2(s->db, sql, -1, &st, NULL);

	if (rc != SQLITE_OK)
		return rc;
	rc = sqlite3_step(st);
	*out = rc == SQLITE_ROW ? sqlite3_column_int64(st, 0) : 0;
	return sqlite3_finalize(st);
}

int sqlite_checkpoint(struct store_sqlite *s, int mode)
{
	int rc = sqlite3_wal_checkpoint_v2(s->db, NULL, mode, NULL, NULL);

	if (rc != SQLITE_OK)
		return sqlite_fail(s, rc, "moving the WAL into the file");
	s->wal_pages = 0;
	return OK;
}

/* A WAL as SQLite's file format has it: a head, then pages, each behind a head of its
 * own. It is written again and again from its start. Both heads have the same salts if
 * the page is of the last round; what stands behind these is of earlier ones. */
#define WAL_HEAD     32
#define WAL_SALTS    16 /* in it; 8 bytes */
#define PAGE_HEAD    24
#define PAGE_SALTS   8
#define REWRITE_STEP (PAGE_HEAD + 65536) /* the largest page */

/* How much of the block is pages of the last round, each `page` bytes with its head. */
static int valid_pages(const uint8_t *block, int n, int page,
		       const uint8_t *head)
{
	int at = 0;

	while (at + page <= n &&
	       memcmp(block + at + PAGE_SALTS, head + WAL_SALTS, 8) == 0)
		at += page;
	return at;
}

static int rewrite_pages(sqlite3_file *wal, uint8_t *block, const uint8_t *head,
			 sqlite3_int64 size)
{
	const sqlite3_io_methods *io = wal->pMethods;
	uint32_t page;
	int rc = SQLITE_OK;

	memcpy(&page, head + 8, sizeof page);
	page = be32toh(page);
	if (page < 512 || page > 65536)
		return SQLITE_OK; /* it is damaged, and SQLite takes nothing */
	page += PAGE_HEAD;
	for (sqlite3_int64 at = WAL_HEAD; rc == SQLITE_OK;) {
		int n = REWRITE_STEP / (int)page * (int)page;

		if (n > size - at)
			n = (int)(size - at);
		rc = io->xRead(wal, block, n, at);
		if (rc == SQLITE_OK)
			n = valid_pages(block, n, (int)page, head);
		if (rc != SQLITE_OK || n == 0)
			break;
		rc = io->xWrite(wal, block, n, at);
		at += n;
	}
	return rc;
}

static int rewrite(sqlite3_file *wal, uint8_t *block)
{
	const sqlite3_io_methods *io = wal->pMethods;
	uint8_t head[WAL_HEAD];
	sqlite3_int64 size = 0;
	int rc = io->xFileSize(wal, &size);

	if (rc != SQLITE_OK || size < WAL_HEAD)
		return rc;
	rc = io->xRead(wal, head, sizeof head, 0);
	if (rc == SQLITE_OK)
		rc = io->xWrite(wal, head, sizeof head, 0);
	if (rc == SQLITE_OK)
		rc = rewrite_pages(wal, block, head, size);
	return rc == SQLITE_OK ? io->xSync(wal, SQLITE_SYNC_FULL) : rc;
}

int sqlite_rewrite_wal(struct store_sqlite *s)
{
	sqlite3_file *wal = NULL;
	uint8_t *block;
	int rc = sqlite3_file_control(s->db, "main",
				      SQLITE_FCNTL_JOURNAL_POINTER, &wal);

	if (rc != SQLITE_OK || !wal || !wal->pMethods)
		return OK; /* there is none yet */
	block = mem_alloc(s->base.mem, REWRITE_STEP);
	if (!block)
		return store_refuse(&s->base, E_NOMEM, "out of memory");
	rc = rewrite(wal, block);
	mem_free(s->base.mem, block);
	if (rc == SQLITE_OK)
		return OK;
	return store_refuse(&s->base, E_IO,
			    "%s-wal: cannot be rewritten (SQLite %d: %s); look "
			    "at the disk and how full it is, then start "
			    "again; nothing acknowledged is lost",
			    s->path, rc, sqlite3_errstr(rc));
}

/* ---- is it ours? ---- */

static int check_identity(struct store_sqlite *s, bool *fresh)
{
	int64_t app = 0, version = 0, things = 0;

	if (sqlite_number(s, "PRAGMA application_id", &app) ||
	    sqlite_number(s, "PRAGMA user_version", &version) ||
	    sqlite_number(s, "SELECT count(*) FROM sqlite_master", &things))
		return sqlite_refuse(s, "reading its header");
	*fresh = app == 0 && version == 0 && things == 0;
	if (*fresh)
		return OK;
	if (app != STORE_APPLICATION_ID)
		return store_refuse(&s->base, E_CORRUPT,
				    "%s: a SQLite file of another program "
				    "(application_id %lld), left untouched; "
				    "choose another data directory",
				    s->path, (long long)app);
	if (store_format_of(version) > STORE_SQLITE_VERSION)
		return store_refuse(&s->base, E_VERSION,
				    "%s: written by a newer treatyd (format "
				    "%lld, this one reads up to %d), left "
				    "untouched; start that newer version",
				    s->path, (long long)version,
				    STORE_SQLITE_VERSION);
	return OK;
}

int sqlite_check_age(struct store_sqlite *s, bool fresh)
{
	uint64_t known = 0;
	int64_t epoch = 0;
	int rc = journal_epoch(s->base.mem, s->options.vfs, s->path, &known);

	if (rc != SQLITE_OK)
		return sqlite_refuse_code(s, rc, "looking at its last batches");
	if (!fresh && sqlite_number(s, "SELECT epoch FROM fence", &epoch))
		return sqlite_refuse(s, "reading its header");
	if (known <= (uint64_t)epoch)
		return OK;
	return store_refuse(
		&s->base, E_CORRUPT,
		"%s: it is %s what was written last, in "
		"%s-turns1, 2 and 3 (start %lld, and %llu): its "
		"-wal file is missing or damaged, or another file "
		"took its place; put all files of the store back "
		"together, or restore a backup",
		s->path, fresh ? "missing or empty, unlike" : "older than",
		s->path, (long long)epoch, (unsigned long long)known);
}

/* Before SQLite looks: it deletes the WAL of a file that is missing. */
static int check_missing(struct store_sqlite *s)
{
	sqlite3_vfs *v = sqlite3_vfs_find(s->options.vfs);
	int there = 0;

	if (v &&
	    v->xAccess(v, s->path, SQLITE_ACCESS_EXISTS, &there) == SQLITE_OK &&
	    there)
		return OK;
	return sqlite_check_age(s, true);
}

/* The last life of a store that has a thread for it looked at its pages. */
static bool can_wait(struct store_sqlite *s)
{
	int64_t version = 0, sound = 0;

	return s->options.threaded &&
	       sqlite_number(s, "PRAGMA user_version", &version) == SQLITE_OK &&
	       store_format_of(version) == STORE_SQLITE_VERSION &&
	       sqlite_number(s, "SELECT sound FROM fence", &sound) ==
		       SQLITE_OK &&
	       sound == 1;
}

static int set_modes(struct store_sqlite *s)
{
	if (sqlite_run(s, "PRAGMA journal_mode=WAL;"
			  "PRAGMA synchronous=FULL;"
			  "PRAGMA wal_autocheckpoint=0;"
			  "PRAGMA temp_store=MEMORY;"
			  "PRAGMA trusted_schema=OFF;") != SQLITE_OK)
		return sqlite_refuse(s, "switching it to WAL mode");
	return OK;
}

int sqlite_open_file(struct store_sqlite *s)
{
	bool fresh = false;
	int rc = check_missing(s);

	if (rc != OK)
		return rc;
	rc = sqlite3_open_v2(s->path, &s->db,
			     SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE |
				     SQLITE_OPEN_NOMUTEX,
			     sqlite_vfs_name(s->vfs));
	if (rc != SQLITE_OK)
		return sqlite_refuse(s, "opening it");
	(void)sqlite3_extended_result_codes(s->db, 1);
	sqlite_checkpoint_on_close(s, false); /* it may not be ours */
	if (sqlite3_db_readonly(s->db, "main") == 1)
		return store_refuse(&s->base, E_IO,
				    "%s: it cannot be written; check owner and "
				    "mode of the file and whether the file "
				    "system is mounted read-only",
				    s->path);
	if (sqlite_run(s, "PRAGMA locking_mode=EXCLUSIVE") != SQLITE_OK)
		return sqlite_refuse(s, "opening it");
	rc = check_identity(s, &fresh);
	if (rc == OK)
		rc = sqlite_check_age(s, fresh);
	if (rc == OK)
		rc = sqlite_read_identity(s);
	if (rc == OK)
		rc = set_modes(s);
	if (rc == OK && fresh)
		rc = sqlite_create(s);
	else if (rc == OK && !can_wait(s))
		rc = checker_run(s);
	if (fresh)
		atomic_store(&s->checker.sound, true);
	return rc;
}
