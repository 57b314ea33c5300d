#include "tc/store/journal/journal.h"
#include "tc/store/clock.h"
#include "tc/store/journal/tail.h"

#include <fcntl.h>
#include <sqlite3.h>
#include <sys/mman.h>
#include <unistd.h>
#include <xxhash.h>

#define FILES     3
#define MARK_FILE FILES               /* its number, behind those with frames */
#define STAMP     24                  /* bytes: magic, number, checksum */
#define MAGIC     0x5472547966726d31u /* of a frame */
#define MARKED    0x547254796d61726bu /* of a mark, with a turn */
#define HEADED    0x5472547968656164u /* of a file's head, with an epoch */
#define SCAN_STEP 65536
#define PIECE     65536 /* SQLite's file layer takes less than 128 KiB at once */
#define TO_WRITE  (SQLITE_OPEN_READWRITE | SQLITE_OPEN_WAL)

struct journal {
	const struct mem *mem;
	struct store_stats *stats; /* the caller's */
	struct store_stats synced; /* not told there yet */
	sqlite3_vfs *vfs;
	sqlite3_file *files[FILES + 1];
	char *paths[FILES + 1];
	int direct[FILES];
	uint8_t *mapped; /* the mark's file, or NULL */
	int at;          /* the file that is written */
	struct tail tail;
	uint8_t head[STAMP];
	bool unsynced;
	uint64_t key;
};

/* ---- frames ---- */

struct batch *batch_new(const struct mem *mem, uint64_t turn, uint64_t wall_ms,
			size_t room)
{
	struct batch *f = mem_alloc(mem, sizeof *f);

	if (!f)
		return NULL;
	list_init(&f->link);
	f->turn = turn;
	f->wall_ms = wall_ms;
	buf_init(&f->bytes, mem);
	(void)buf_room(&f->bytes, FRAME_HEAD + room);
	if (buf_error(&f->bytes) == OK)
		f->bytes.len = FRAME_HEAD;
	return f;
}

void batch_free(struct batch *f)
{
	const struct mem *mem;

	if (!f)
		return;
	mem = f->bytes.mem;
	buf_fini(&f->bytes);
	mem_free(mem, f);
}

struct bytes batch_body(const struct batch *f)
{
	return (struct bytes){ f->bytes.data + FRAME_HEAD,
			       f->bytes.len - FRAME_HEAD };
}

static uint64_t sum_of(uint64_t key, struct bytes b)
{
	return XXH3_64bits_withSeed(b.data, b.len, key);
}

/* Over the head but for the checksum itself, and the body. */
static uint64_t frame_sum(const struct journal *j, const struct buf *b)
{
	struct bytes head = { b->data, FRAME_HEAD - 8 };
	struct bytes body = { b->data + FRAME_HEAD, b->len - FRAME_HEAD };

	return sum_of(sum_of(j->key, head), body);
}

static void put_head(const struct journal *j, struct batch *f)
{
	struct buf *b = &f->bytes;

	buf_set_u64(b, 0, MAGIC);
	buf_set_u64(b, 8, f->turn);
	buf_set_u64(b, 16, f->wall_ms);
	buf_set_u32(b, 24, (uint32_t)(b->len - FRAME_HEAD));
	buf_set_u64(b, 28, frame_sum(j, b));
}

/* ---- stamps: marks, and the heads of files ---- */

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

static bool is_mark(const struct journal *j, const uint8_t *p)
{
	return is_stamp(p, MARKED, j->key);
}

/* ---- files ---- */

static void count_sync(struct journal *j, uint64_t from_us)
{
	j->synced.syncs++;
	j->synced.sync_us_total += now_us() - from_us;
}

static void tell_stats(struct journal *j)
{
	j->stats->syncs += j->synced.syncs;
	j->stats->sync_us_total += j->synced.sync_us_total;
	j->synced = (struct store_stats){ 0 };
}

/* SQLite's file layer wants two NULs behind a name. */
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

static int open_frames(struct journal *j, const char *path, int which,
		       int flags)
{
	int rc = open_file(j, path, which, flags);
	sqlite3_file *f = j->files[which];
	uint64_t from_us;

	/* Only of this file layer is it known that a name is a file's. */
	if (rc == SQLITE_OK && strcmp(j->vfs->zName, "unix") == 0)
		j->direct[which] = tail_open_direct(j->paths[which]);
	if (rc != SQLITE_OK || !(flags & SQLITE_OPEN_CREATE))
		return rc;
	from_us = now_us();
	rc = f->pMethods->xSync(f, SQLITE_SYNC_NORMAL | SQLITE_SYNC_DATAONLY);
	count_sync(j, from_us);
	return rc;
}

static struct journal *journal_new(const struct mem *mem, const char *vfs)
{
	sqlite3_vfs *v = sqlite3_vfs_find(vfs);
	struct journal *j = v ? mem_alloc(mem, sizeof *j) : NULL;

	if (!j)
		return NULL;
	j->mem = mem;
	j->vfs = v;
	for (int i = 0; i < FILES; i++)
		j->direct[i] = -1;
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
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++)
		rc = open_frames(j, path, i, flags);
	if (rc == SQLITE_OK) {
		rc = open_file(j, path, MARK_FILE, TO_WRITE);
		if ((rc & 0xff) == SQLITE_CANTOPEN)
			rc = SQLITE_OK; /* journal_renew() makes it */
	}
	tell_stats(j);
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
	tail_fini(&j->tail);
	if (j->mapped)
		(void)munmap(j->mapped, STAMP);
	for (int i = 0; i < FILES; i++)
		if (j->direct[i] >= 0)
			(void)close(j->direct[i]);
	for (int i = 0; i <= MARK_FILE; i++) {
		sqlite3_file *f = j->files[i];

		if (is_open(f))
			(void)f->pMethods->xClose(f);
		mem_free(j->mem, f);
		mem_free(j->mem, j->paths[i]);
	}
	mem_free(j->mem, j);
}

void journal_remove(struct journal *j)
{
	if (!j)
		return;
	for (int i = 0; i <= MARK_FILE; i++) {
		if (is_open(j->files[i]))
			(void)j->files[i]->pMethods->xClose(j->files[i]);
		j->files[i]->pMethods = NULL;
		(void)j->vfs->xDelete(j->vfs, j->paths[i], 0);
	}
	journal_close(j);
}

static int read_head(sqlite3_file *f, uint64_t *epoch)
{
	uint8_t head[STAMP];
	int rc = f->pMethods->xRead(f, head, sizeof head, 0);

	if (rc == SQLITE_OK && is_stamp(head, HEADED, 0) &&
	    u64_at(head + 8) > *epoch)
		*epoch = u64_at(head + 8);
	return rc == SQLITE_IOERR_SHORT_READ ? SQLITE_OK : rc;
}

/* A WAL can only be opened beside the store's own file, and that may be missing. */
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

struct place {
	sqlite3_file *f;
	sqlite3_int64 at, size;
};

/* n bytes more of the frame from `at` on. */
static int more(struct place *p, struct buf *b, size_t n)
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

/* SQLITE_DONE: no frame stands there, or it is damaged. */
static int fill_frame(struct journal *j, struct place *p, struct batch *f)
{
	struct reader r;
	uint32_t len;
	int rc;

	buf_clear(&f->bytes);
	if (p->at + FRAME_HEAD > p->size)
		return SQLITE_DONE;
	rc = more(p, &f->bytes, FRAME_HEAD);
	if (rc == SQLITE_OK && is_mark(j, f->bytes.data)) {
		p->at += STAMP;
		return fill_frame(j, p, f);
	}
	r = reader_of(buf_bytes(&f->bytes));
	if (rc != SQLITE_OK || read_u64(&r) != MAGIC)
		return rc == SQLITE_OK ? SQLITE_DONE : rc;
	f->turn = read_u64(&r);
	f->wall_ms = read_u64(&r);
	len = read_u32(&r);
	if (len > p->size - p->at - FRAME_HEAD)
		return SQLITE_DONE;
	rc = more(p, &f->bytes, len);
	if (rc != SQLITE_OK)
		return rc;
	return u64_at(f->bytes.data + FRAME_HEAD - 8) == frame_sum(j, &f->bytes)
		       ? SQLITE_OK
		       : SQLITE_DONE;
}

/* NULL: with what fill_frame() says. */
static struct batch *read_frame(struct journal *j, struct place *p, int *rc)
{
	struct batch *f = batch_new(j->mem, 0, 0, 0);

	*rc = f ? fill_frame(j, p, f) : SQLITE_NOMEM;
	if (*rc == SQLITE_OK)
		return f;
	batch_free(f);
	return NULL;
}

static int place_of(const struct journal *j, int which, struct place *p)
{
	*p = (struct place){ .f = j->files[which], .at = STAMP };
	return p->f->pMethods->xFileSize(p->f, &p->size);
}

/* The turn at the start of a file; 0: none. */
static int first_turn(struct journal *j, int which, uint64_t *turn)
{
	struct batch *f;
	struct place p;
	int rc = place_of(j, which, &p);

	*turn = 0;
	if (rc != SQLITE_OK)
		return rc;
	f = read_frame(j, &p, &rc);
	if (f)
		*turn = f->turn;
	batch_free(f);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* What follows *last, as far as it goes; before that, what the tables have. */
static int read_file(struct journal *j, struct place *p, uint64_t *last,
		     int (*each)(void *ctx, struct batch *f), void *ctx)
{
	struct batch *f = NULL;
	uint64_t before = 0;
	int rc = SQLITE_OK;

	while (rc == SQLITE_OK && (f = read_frame(j, p, &rc)) != NULL &&
	       f->turn <= *last + 1 && (before == 0 || f->turn == before + 1)) {
		before = f->turn;
		p->at += (sqlite3_int64)f->bytes.len;
		if (f->turn > *last) {
			*last = f->turn;
			rc = each(ctx, f);
		} else {
			batch_free(f);
		}
		f = NULL;
	}
	batch_free(f);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Where one may stand, from `at` on; NULL: nowhere. */
static const uint8_t *next_mark(const struct buf *block, const uint8_t *at)
{
	size_t left = (size_t)(block->data + block->len - at);

	return left < STAMP
		       ? NULL
		       : memchr(at, (uint8_t)(MARKED >> 56), left - STAMP + 1);
}

/* The latest turn that a mark names from there on. */
static int find_marks(struct journal *j, struct place *p, struct buf *block,
		      uint64_t *turn)
{
	int rc = SQLITE_OK;

	for (; rc == SQLITE_OK && p->at + STAMP <= p->size;
	     p->at += SCAN_STEP) {
		sqlite3_int64 left = p->size - p->at;
		size_t n = SCAN_STEP + STAMP - 1;

		if ((sqlite3_int64)n > left)
			n = (size_t)left;
		buf_clear(block);
		rc = more(p, block, n);
		for (const uint8_t *at = block->data;
		     rc == SQLITE_OK && (at = next_mark(block, at)) != NULL;
		     at++)
			if (is_mark(j, at) && u64_at(at + 8) > *turn)
				*turn = u64_at(at + 8);
	}
	return rc;
}

/* The turn in the mark's own file. Nothing there is no damage: it is never synced. */
static int read_mark(struct journal *j, uint64_t *turn)
{
	sqlite3_file *f = j->files[MARK_FILE];
	uint8_t mark[STAMP];
	int rc;

	if (!is_open(f))
		return SQLITE_OK;
	rc = f->pMethods->xRead(f, mark, sizeof mark, 0);
	if (rc == SQLITE_OK && is_mark(j, mark))
		*turn = u64_at(mark + 8);
	return rc == SQLITE_IOERR_SHORT_READ ? SQLITE_OK : rc;
}

/* By their first turns. The first of them is free: it has none, or only what the tables
 * have. */
static int sort_files(struct journal *j, int order[FILES])
{
	uint64_t first[FILES];
	int rc = SQLITE_OK;

	for (int i = 0; i < FILES && rc == SQLITE_OK; i++) {
		int at = i;

		rc = first_turn(j, i, &first[i]);
		for (; at > 0 && first[order[at - 1]] > first[i]; at--)
			order[at] = order[at - 1];
		order[at] = i;
	}
	return rc;
}

int journal_read(struct journal *j, uint64_t key, uint64_t *last,
		 int (*each)(void *ctx, struct batch *f), void *ctx)
{
	struct place places[FILES]; /* up to where each was read */
	uint64_t durable = 0;
	int order[FILES], rc;
	struct buf block;

	j->key = key;
	rc = sort_files(j, order);
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++)
		rc = place_of(j, order[i], &places[i]);
	for (int i = 1; i < FILES && rc == SQLITE_OK; i++)
		rc = read_file(j, &places[i], last, each, ctx);
	if (rc == SQLITE_OK)
		rc = read_mark(j, &durable);
	/* Marks between the frames that were read name these. */
	buf_init(&block, j->mem);
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++)
		rc = find_marks(j, &places[i], &block, &durable);
	buf_fini(&block);
	j->at = order[0];
	return rc == SQLITE_OK && durable > *last ? SQLITE_CORRUPT : rc;
}

/* ---- writing ---- */

int journal_append(struct journal *j, struct batch *f)
{
	if (buf_error(&f->bytes) != OK)
		return SQLITE_NOMEM;
	put_head(j, f);
	j->unsynced = true;
	return tail_put(&j->tail, buf_bytes(&f->bytes));
}

int journal_write(struct journal *j)
{
	return tail_write(&j->tail);
}

int journal_sync(struct journal *j)
{
	uint64_t from_us = now_us();
	int rc = tail_sync(&j->tail);

	count_sync(j, from_us);
	j->unsynced = rc != SQLITE_OK;
	return rc;
}

/* To write it behind the frame now would bring that page into the kernel's cache, and
 * the next sync would have to take it from there. */
int journal_mark(struct journal *j, uint64_t turn)
{
	sqlite3_file *f = j->files[MARK_FILE];
	uint8_t mark[STAMP];
	int rc;

	tell_stats(j);
	put_stamp(mark, MARKED, turn, j->key);
	rc = tail_put(&j->tail, (struct bytes){ mark, sizeof mark });
	if (rc == SQLITE_OK && j->mapped)
		memcpy(j->mapped, mark, sizeof mark);
	else if (rc == SQLITE_OK)
		rc = f->pMethods->xWrite(f, mark, sizeof mark, 0);
	return rc;
}

static int begin_file(struct journal *j)
{
	tail_begin(&j->tail, j->files[j->at], j->direct[j->at]);
	return tail_put(&j->tail, (struct bytes){ j->head, sizeof j->head });
}

int journal_switch(struct journal *j)
{
	int rc = j->unsynced ? journal_sync(j) : SQLITE_OK;

	tell_stats(j);
	j->at = (j->at + 1) % FILES;
	j->unsynced = false;
	return rc == SQLITE_OK ? begin_file(j) : rc;
}

/* An answer waits for each mark, and memory takes one without a system call. Only on
 * file systems that write in place (tail.h), and once the file has its bytes: a full
 * disk could only be told by a signal. */
static int open_mark(struct journal *j)
{
	static const uint8_t none[STAMP];
	sqlite3_file *f = j->files[MARK_FILE];
	sqlite3_int64 size = 0;
	int fd, rc = SQLITE_OK;
	void *p;

	if (!is_open(f))
		rc = j->vfs->xOpen(j->vfs, j->paths[MARK_FILE], f,
				   TO_WRITE | SQLITE_OPEN_CREATE, NULL);
	if (rc == SQLITE_OK)
		rc = f->pMethods->xFileSize(f, &size);
	if (rc == SQLITE_OK && size < STAMP)
		rc = f->pMethods->xWrite(f, none, sizeof none, 0);
	if (rc != SQLITE_OK || j->direct[j->at] < 0)
		return rc;
	fd = open(j->paths[MARK_FILE], O_RDWR | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0)
		return SQLITE_OK;
	p = mmap(NULL, STAMP, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	j->mapped = p == MAP_FAILED ? NULL : p;
	(void)close(fd);
	return SQLITE_OK;
}

/* The free file keeps its head: it may be the only one. */
static int begin_writing(struct journal *j)
{
	sqlite3_file *f = j->files[j->at];
	int rc = tail_init(&j->tail, j->mem);

	if (rc == SQLITE_OK)
		rc = open_mark(j);
	if (rc == SQLITE_OK)
		rc = f->pMethods->xRead(f, j->head, sizeof j->head, 0);
	return rc == SQLITE_OK || rc == SQLITE_IOERR_SHORT_READ ? begin_file(j)
								: rc;
}

int journal_renew(struct journal *j, uint64_t key, const struct list *batches)
{
	uint8_t mark[STAMP];
	uint64_t last = 0;
	int rc = begin_writing(j);

	j->key = key;
	LIST_EACH(node, batches) {
		struct batch *f = CONTAINER_OF(node, struct batch, link);

		if (rc == SQLITE_OK)
			rc = journal_append(j, f);
		last = f->turn;
	}
	if (rc != SQLITE_OK || last == 0)
		return rc;
	rc = journal_sync(j);
	tell_stats(j);
	/* Only behind the frame: the mark's own file still speaks for the old key. */
	put_stamp(mark, MARKED, last, j->key);
	if (rc == SQLITE_OK)
		rc = tail_put(&j->tail, (struct bytes){ mark, sizeof mark });
	return rc == SQLITE_OK ? tail_write(&j->tail) : rc;
}

int journal_forget(struct journal *j, uint64_t epoch)
{
	int rc;

	put_stamp(j->head, HEADED, epoch, 0);
	rc = tail_amend(&j->tail, (struct bytes){ j->head, sizeof j->head });
	j->unsynced = true;
	for (int i = 0; i < FILES && rc == SQLITE_OK; i++)
		if (i != j->at)
			rc = j->files[i]->pMethods->xTruncate(j->files[i], 0);
	return rc;
}
