#include "tc/store/journal/journal.h"
#include "base/os/clock.h"

#include <sqlite3.h>
#include <xxhash.h>

#define FILES        3
#define MARK_FILE    FILES /* PATH-mark, which only 0.2.0 writes */
#define STAMP        24    /* bytes of a file header or a commit marker */
#define BATCH_MAGIC  0x5472547966726d31u /* "TrTyfrm1": a batch */
#define MARKER_MAGIC 0x547254796d61726bu /* "TrTymark": a commit marker */
#define HEADER_MAGIC 0x5472547968656164u /* "TrTyhead": a file header */
#define GROW_MAX     262144 /* bytes by which a file grows at once */
#define SCAN_STEP    65536
#define PIECE        65536 /* a VFS takes less than 128 KiB at once */
#define TO_WRITE     (SQLITE_OPEN_READWRITE | SQLITE_OPEN_WAL)

struct journal {
	const struct mem *mem;
	struct store_stats *stats; /* the caller's */
	struct store_stats synced; /* not added to *stats yet */
	sqlite3_vfs *vfs;
	sqlite3_file *files[FILES + 1];
	char *paths[FILES + 1];
	int at;             /* the file that is written */
	sqlite3_int64 end;  /* the next write goes here */
	sqlite3_int64 size; /* the file has at least this many bytes */
	uint8_t head[STAMP];
	bool unsynced;
	uint64_t key;
};

/* ---- batches ---- */

static uint64_t sum_of(uint64_t key, struct bytes b)
{
	return XXH3_64bits_withSeed(b.data, b.len, key);
}

/* Covers the header without its checksum, and the body. */
static uint64_t batch_sum(const struct journal *j, const struct buf *b)
{
	struct bytes head = { b->data, BATCH_HEADER - 8 };
	struct bytes body = { b->data + BATCH_HEADER, b->len - BATCH_HEADER };

	return sum_of(sum_of(j->key, head), body);
}

static void put_batch_header(const struct journal *j, struct batch *f)
{
	struct buf *b = &f->bytes;

	buf_set_u64(b, 0, BATCH_MAGIC);
	buf_set_u64(b, 8, f->number);
	buf_set_u64(b, 16, f->wall_ms);
	buf_set_u32(b, 24, (uint32_t)(b->len - BATCH_HEADER));
	buf_set_u64(b, 28, batch_sum(j, b));
}

/* ---- stamps: commit markers and file headers ---- */

static void put_stamp(uint8_t *p, uint64_t magic, uint64_t number, uint64_t key)
{
	struct buf b = { .data = p, .len = STAMP, .cap = STAMP };

	buf_set_u64(&b, 0, magic);
	buf_set_u64(&b, 8, number);
	buf_set_u64(&b, 16, sum_of(key, (struct bytes){ p, STAMP - 8 }));
}

static uint64_t u64_at(const uint8_t *p)
{
	struct reader r = reader_of((struct bytes){ p, 8 });

	return read_u64(&r);
}

static bool is_stamp(const uint8_t *p, uint64_t magic, uint64_t key)
{
	return u64_at(p) == magic &&
	       u64_at(p + 16) == sum_of(key, (struct bytes){ p, STAMP - 8 });
}

static bool is_marker(const struct journal *j, const uint8_t *p)
{
	return is_stamp(p, MARKER_MAGIC, j->key);
}

/* ---- files ---- */

static int sync_file(struct journal *j, sqlite3_file *f)
{
	uint64_t from_us = clock_us();
	int rc = f->pMethods->xSync(f,
				    SQLITE_SYNC_NORMAL | SQLITE_SYNC_DATAONLY);

	j->synced.syncs++;
	j->synced.sync_us_total += clock_us() - from_us;
	return rc;
}

static void flush_stats(struct journal *j)
{
	j->stats->syncs += j->synced.syncs;
	j->stats->sync_us_total += j->synced.sync_us_total;
	j->synced = (struct store_stats){ 0 };
}

/* A VFS wants two NULs after a file name. */
static char *name_of(struct journal *j, const char *path, int which)
{
	struct buf b;
	char *name;

	buf_init(&b, j->mem);
	if (which == MARK_FILE)
		buf_printf(&b, "%s-mark%c", path, '\0');
	else
		buf_printf(&b, "%s-turns%d%c", path, which + 1, '\0');
	name = buf_error(&b) == OK ? mem_text(j->mem, buf_bytes(&b)) : NULL;
	buf_fini(&b);
	return name;
}

static bool is_open(const sqlite3_file *f)
{
	return f && f->pMethods;
}

static int open_file(struct journal *j, const char *path, int which, int flags)
{
	sqlite3_file *f = mem_alloc(j->mem, (size_t)j->vfs->szOsFile);

	j->files[which] = f;
	j->paths[which] = name_of(j, path, which);
	if (!f || !j->paths[which])
		return SQLITE_NOMEM;
	return j->vfs->xOpen(j->vfs, j->paths[which], f, flags, NULL);
}

static struct journal *journal_new(const struct mem *mem, const char *vfs)
{
	sqlite3_vfs *v = sqlite3_vfs_find(vfs);
	struct journal *j = v ? mem_alloc(mem, sizeof *j) : NULL;

	if (!j)
		return NULL;
	j->mem = mem;
	j->vfs = v;
	return j;
}

int journal_open(struct journal **out, const struct mem *mem, const char *vfs,
		 const char *path, bool make, struct store_stats *stats)
{
	struct journal *j = journal_new(mem, vfs);
	int rc = SQLITE_OK, flags = TO_WRITE;

	if (!j)
		return SQLITE_NOMEM;
	if (make)
		flags |= SQLITE_OPEN_CREATE;
	j->stats = stats;
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++) {
		rc = open_file(j, path, i, flags);
		if (rc == SQLITE_OK && make)
			rc = sync_file(j, j->files[i]);
	}
	if (rc == SQLITE_OK) {
		rc = open_file(j, path, MARK_FILE, TO_WRITE);
		if ((rc & 0xff) == SQLITE_CANTOPEN)
			rc = SQLITE_OK;
	}
	flush_stats(j);
	if (rc == SQLITE_OK)
		*out = j;
	else
		journal_close(j);
	return rc;
}

void journal_close(struct journal *j)
{
	if (!j)
		return;
	for (int i = 0; i <= MARK_FILE; i++) {
		sqlite3_file *f = j->files[i];

		if (is_open(f))
			(void)f->pMethods->xClose(f);
		mem_free(j->mem, f);
		mem_free(j->mem, j->paths[i]);
	}
	mem_free(j->mem, j);
}

/* A file that stays behind is harmless: its checksums are of a key that is gone. */
static void remove_file(struct journal *j, int which)
{
	sqlite3_file *f = j->files[which];

	if (!is_open(f))
		return;
	(void)f->pMethods->xClose(f);
	f->pMethods = NULL;
	(void)j->vfs->xDelete(j->vfs, j->paths[which], 0);
}

void journal_remove(struct journal *j)
{
	for (int i = 0; j && i < FILES; i++)
		remove_file(j, i);
	journal_close(j);
}

static int read_head(sqlite3_file *f, uint64_t *epoch)
{
	uint8_t head[STAMP];
	int rc = f->pMethods->xRead(f, head, sizeof head, 0);

	if (rc == SQLITE_OK && is_stamp(head, HEADER_MAGIC, 0) &&
	    u64_at(head + 8) > *epoch)
		*epoch = u64_at(head + 8);
	return rc == SQLITE_IOERR_SHORT_READ ? SQLITE_OK : rc;
}

/* Opens the files as super-journals: a WAL can only be opened beside its database, which
 * may be missing. */
int journal_epoch(const struct mem *mem, const char *vfs, const char *path,
		  uint64_t *epoch)
{
	const int flags = SQLITE_OPEN_READONLY | SQLITE_OPEN_SUPER_JOURNAL;
	struct journal *j = journal_new(mem, vfs);
	int rc = j ? SQLITE_OK : SQLITE_NOMEM;

	*epoch = 0;
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++) {
		rc = open_file(j, path, i, flags);
		if (rc == SQLITE_OK)
			rc = read_head(j->files[i], epoch);
		else if ((rc & 0xff) == SQLITE_CANTOPEN)
			rc = SQLITE_OK;
	}
	journal_close(j);
	return rc;
}

/* ---- reading ---- */

struct cursor {
	sqlite3_file *f;
	sqlite3_int64 at, size;
};

/* Appends the next n bytes of the batch at p->at. */
static int read_more(struct cursor *p, struct buf *b, size_t n)
{
	sqlite3_int64 from = p->at + (sqlite3_int64)b->len;
	uint8_t *to = buf_room(b, n);
	int rc = to ? SQLITE_OK : SQLITE_NOMEM;

	for (size_t at = 0; at < n && rc == SQLITE_OK; at += PIECE)
		rc = p->f->pMethods->xRead(
			p->f, to + at, (int)(n - at < PIECE ? n - at : PIECE),
			from + (sqlite3_int64)at);
	return rc;
}

/* Skips commit markers. SQLITE_DONE: there is no batch here, or a damaged one. */
static int fill_batch(struct journal *j, struct cursor *p, struct batch *f)
{
	struct reader r;
	uint32_t len;
	int rc;

	buf_clear(&f->bytes);
	if (p->at + BATCH_HEADER > p->size)
		return SQLITE_DONE;
	rc = read_more(p, &f->bytes, BATCH_HEADER);
	if (rc == SQLITE_OK && is_marker(j, f->bytes.data)) {
		p->at += STAMP;
		return fill_batch(j, p, f);
	}
	r = reader_of(buf_bytes(&f->bytes));
	if (rc != SQLITE_OK || read_u64(&r) != BATCH_MAGIC)
		return rc == SQLITE_OK ? SQLITE_DONE : rc;
	f->number = read_u64(&r);
	f->wall_ms = read_u64(&r);
	len = read_u32(&r);
	if (len > p->size - p->at - BATCH_HEADER)
		return SQLITE_DONE;
	rc = read_more(p, &f->bytes, len);
	if (rc != SQLITE_OK)
		return rc;
	return u64_at(f->bytes.data + BATCH_HEADER - 8) ==
			       batch_sum(j, &f->bytes)
		       ? SQLITE_OK
		       : SQLITE_DONE;
}

/* NULL: *rc says why, as for fill_batch(). */
static struct batch *read_batch(struct journal *j, struct cursor *p, int *rc)
{
	struct batch *f = batch_new(j->mem, 0, 0, 0);

	*rc = f ? fill_batch(j, p, f) : SQLITE_NOMEM;
	if (*rc == SQLITE_OK)
		return f;
	batch_free(f);
	return NULL;
}

static int cursor_of(const struct journal *j, int which, struct cursor *p)
{
	*p = (struct cursor){ .f = j->files[which], .at = STAMP };
	return p->f->pMethods->xFileSize(p->f, &p->size);
}

/* The number of a file's first batch; 0: none. */
static int first_batch(struct journal *j, int which, uint64_t *number)
{
	struct batch *f;
	struct cursor p;
	int rc = cursor_of(j, which, &p);

	*number = 0;
	if (rc != SQLITE_OK)
		return rc;
	f = read_batch(j, &p, &rc);
	if (f)
		*number = f->number;
	batch_free(f);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Reads consecutive batches, skipping those up to *last, which the tables have. */
static int read_file(struct journal *j, struct cursor *p, uint64_t *last,
		     int (*each)(void *ctx, struct batch *f), void *ctx)
{
	struct batch *f = NULL;
	uint64_t before = 0;
	int rc = SQLITE_OK;

	while (rc == SQLITE_OK && (f = read_batch(j, p, &rc)) != NULL &&
	       f->number <= *last + 1 &&
	       (before == 0 || f->number == before + 1)) {
		before = f->number;
		p->at += (sqlite3_int64)f->bytes.len;
		if (f->number > *last) {
			*last = f->number;
			rc = each(ctx, f);
		} else {
			batch_free(f);
		}
		f = NULL;
	}
	batch_free(f);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* The next position at which a marker may begin, or NULL. */
static const uint8_t *next_marker(const struct buf *block, const uint8_t *at)
{
	size_t left = (size_t)(block->data + block->len - at);

	return left < STAMP ? NULL
			    : memchr(at, (uint8_t)(MARKER_MAGIC >> 56),
				     left - STAMP + 1);
}

/* Raises *number to the highest one in any commit marker in the rest of the file. */
static int find_markers(struct journal *j, struct cursor *p, struct buf *block,
			uint64_t *number)
{
	int rc = SQLITE_OK;

	for (; rc == SQLITE_OK && p->at + STAMP <= p->size;
	     p->at += SCAN_STEP) {
		sqlite3_int64 left = p->size - p->at;
		size_t n = SCAN_STEP + STAMP - 1;

		if ((sqlite3_int64)n > left)
			n = (size_t)left;
		buf_clear(block);
		rc = read_more(p, block, n);
		for (const uint8_t *at = block->data;
		     rc == SQLITE_OK && (at = next_marker(block, at)) != NULL;
		     at++)
			if (is_marker(j, at) && u64_at(at + 8) > *number)
				*number = u64_at(at + 8);
	}
	return rc;
}

/* 0.2.0 keeps the last commit marker in PATH-mark. That file is never synced, so it may
 * be empty or missing. */
static int read_marker_file(struct journal *j, uint64_t *number)
{
	sqlite3_file *f = j->files[MARK_FILE];
	uint8_t marker[STAMP];
	int rc;

	if (!is_open(f))
		return SQLITE_OK;
	rc = f->pMethods->xRead(f, marker, sizeof marker, 0);
	if (rc == SQLITE_OK && is_marker(j, marker))
		*number = u64_at(marker + 8);
	return rc == SQLITE_IOERR_SHORT_READ ? SQLITE_OK : rc;
}

/* Sorts the files by their first batches. The first file is the free one: it is empty or
 * fully checkpointed. */
static int sort_files(struct journal *j, int order[FILES])
{
	uint64_t first[FILES];
	int rc = SQLITE_OK;

	for (int i = 0; i < FILES && rc == SQLITE_OK; i++) {
		int at = i;

		rc = first_batch(j, i, &first[i]);
		for (; at > 0 && first[order[at - 1]] > first[i]; at--)
			order[at] = order[at - 1];
		order[at] = i;
	}
	return rc;
}

int journal_read(struct journal *j, uint64_t key, uint64_t *last,
		 int (*each)(void *ctx, struct batch *f), void *ctx)
{
	struct cursor cursors[FILES]; /* up to where each was read */
	uint64_t durable = 0;
	int order[FILES], rc;
	struct buf block;

	j->key = key;
	rc = sort_files(j, order);
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++)
		rc = cursor_of(j, order[i], &cursors[i]);
	for (int i = 1; i < FILES && rc == SQLITE_OK; i++)
		rc = read_file(j, &cursors[i], last, each, ctx);
	if (rc == SQLITE_OK)
		rc = read_marker_file(j, &durable);
	/* Markers between the batches that were read cannot name a later batch. */
	buf_init(&block, j->mem);
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++)
		rc = find_markers(j, &cursors[i], &block, &durable);
	buf_fini(&block);
	j->at = order[0];
	return rc == SQLITE_OK && durable > *last ? SQLITE_CORRUPT : rc;
}

/* ---- writing ---- */

static int write_at_end(struct journal *j, struct bytes b)
{
	sqlite3_file *f = j->files[j->at];
	int rc = SQLITE_OK;

	for (size_t at = 0; at < b.len && rc == SQLITE_OK; at += PIECE) {
		size_t n = b.len - at < PIECE ? b.len - at : PIECE;

		rc = f->pMethods->xWrite(f, b.data + at, (int)n, j->end);
		j->end += (sqlite3_int64)n;
	}
	return rc;
}

/* An fsync of a file that has grown also writes file system metadata, and takes about
 * twice as long. So the file grows seldom, by zeros that batches overwrite later.
 * fallocate() would not help: the first write to such a block changes metadata too. */
static int grow(struct journal *j)
{
	static const uint8_t zeros[4096];
	sqlite3_file *f = j->files[j->at];
	sqlite3_int64 wanted = j->end + (j->end < GROW_MAX ? j->end : GROW_MAX);
	int rc = f->pMethods->xFileSize(f, &j->size);

	if (j->size > j->end)
		return rc;
	for (j->size = j->end; rc == SQLITE_OK && j->size < wanted;
	     j->size += (sqlite3_int64)sizeof zeros)
		rc = f->pMethods->xWrite(f, zeros, sizeof zeros, j->size);
	return rc;
}

int journal_append(struct journal *j, struct batch *f)
{
	int rc = SQLITE_OK;

	if (buf_error(&f->bytes) != OK)
		return SQLITE_NOMEM;
	put_batch_header(j, f);
	j->unsynced = true;
	if (j->end == 0)
		rc = write_at_end(j, (struct bytes){ j->head, sizeof j->head });
	if (rc == SQLITE_OK)
		rc = write_at_end(j, buf_bytes(&f->bytes));
	return rc == SQLITE_OK && j->end >= j->size ? grow(j) : rc;
}

int journal_sync(struct journal *j)
{
	int rc = sync_file(j, j->files[j->at]);

	j->unsynced = rc != SQLITE_OK;
	return rc;
}

int journal_put_marker(struct journal *j, uint64_t number)
{
	uint8_t marker[STAMP];

	flush_stats(j);
	put_stamp(marker, MARKER_MAGIC, number, j->key);
	return write_at_end(j, (struct bytes){ marker, sizeof marker });
}

int journal_switch(struct journal *j)
{
	int rc = j->unsynced ? journal_sync(j) : SQLITE_OK;

	flush_stats(j);
	j->at = (j->at + 1) % FILES;
	j->end = j->size = 0;
	j->unsynced = false;
	return rc;
}

int journal_renew(struct journal *j, uint64_t key, const struct list *batches)
{
	sqlite3_file *file = j->files[j->at];
	uint64_t last = 0;
	/* The free file keeps its header, which may be the only one. */
	int rc = file->pMethods->xRead(file, j->head, sizeof j->head, 0);

	if (rc == SQLITE_IOERR_SHORT_READ)
		rc = SQLITE_OK;
	j->key = key;
	j->end = STAMP;
	LIST_EACH(node, batches) {
		struct batch *f = CONTAINER_OF(node, struct batch, link);

		if (rc == SQLITE_OK)
			rc = journal_append(j, f);
		last = f->number;
	}
	if (rc == SQLITE_OK && last > 0)
		rc = journal_sync(j);
	return rc == SQLITE_OK && last > 0 ? journal_put_marker(j, last) : rc;
}

int journal_forget(struct journal *j, uint64_t epoch)
{
	sqlite3_file *f = j->files[j->at];
	int rc;

	put_stamp(j->head, HEADER_MAGIC, epoch, 0);
	rc = f->pMethods->xWrite(f, j->head, sizeof j->head, 0);
	j->unsynced = true;
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++)
		if (i != j->at)
			rc = j->files[i]->pMethods->xTruncate(j->files[i], 0);
	remove_file(j, MARK_FILE);
	return rc;
}
