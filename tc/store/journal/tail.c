#include "tc/store/journal/tail.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/vfs.h>
#include <unistd.h>

#define PAGE 4096u
#define PAGES_LEN                                                              \
	65536u /* SQLite's file layer takes less than 128 KiB at once */
#define ROOM_MAX 262144 /* bytes that a file grows by at once */

int tail_open_direct(const char *path)
{
	int fd = open(path,
		      O_WRONLY | O_DIRECT | O_DSYNC | O_NOFOLLOW | O_CLOEXEC);
	struct statfs fs;

	if (fd < 0)
		return -1;
	/* Nobody's message for a closed standard error may land in it. */
	if (fd > STDERR_FILENO && sysconf(_SC_PAGESIZE) == PAGE &&
	    fstatfs(fd, &fs) == 0 &&
	    (fs.f_type == EXT4_SUPER_MAGIC || fs.f_type == XFS_SUPER_MAGIC))
		return fd;
	(void)close(fd);
	return -1;
}

int tail_init(struct tail *t, const struct mem *mem)
{
	uint8_t *memory = mem_alloc(mem, PAGES_LEN + PAGE);

	if (!memory)
		return SQLITE_NOMEM;
	*t = (struct tail){ .mem = mem,
			    .memory = memory,
			    .pages = memory + PAGE - (uintptr_t)memory % PAGE,
			    .direct = -1 };
	return SQLITE_OK;
}

void tail_fini(struct tail *t)
{
	if (t->memory)
		mem_free(t->mem, t->memory);
	*t = (struct tail){ 0 };
}

void tail_begin(struct tail *t, sqlite3_file *file, int direct)
{
	t->file = file;
	t->direct = direct;
	t->len = 0;
	t->at = t->size = 0;
	t->cached = false;
}

static int write_cached(struct tail *t, const void *p, size_t n,
			sqlite3_int64 at)
{
	t->cached = true;
	return t->file->pMethods->xWrite(t->file, p, (int)n, at);
}

/* OK: it is durable. SQLITE_NOTFOUND: it is still to be written, the usual way. */
static int write_direct(struct tail *t, size_t n)
{
	ssize_t written;

	if (n == 0 || t->direct < 0 || t->cached ||
	    t->at + (sqlite3_int64)n >= t->size)
		return SQLITE_NOTFOUND;
	written = pwrite(t->direct, t->pages, n, t->at);
	if (written == (ssize_t)n)
		return SQLITE_OK;
	t->direct = -1;
	if (written >= 0 || errno == EINVAL || errno == EBADF || errno == EFBIG)
		return SQLITE_NOTFOUND;
	return errno == ENOSPC || errno == EDQUOT ? SQLITE_FULL
						  : SQLITE_IOERR_FSYNC;
}

static int make_room(struct tail *t)
{
	static const uint8_t zeros[PAGE];
	sqlite3_int64 end = t->len > 0 ? t->at + PAGE : t->at;
	sqlite3_int64 wanted = end + (end < ROOM_MAX ? end : ROOM_MAX);
	int rc;

	if (t->size > end)
		return SQLITE_OK;
	rc = t->file->pMethods->xFileSize(t->file, &t->size);
	if (t->size > end)
		return rc;
	for (t->size = end; rc == SQLITE_OK && t->size < wanted;
	     t->size += PAGE)
		rc = write_cached(t, zeros, PAGE, t->size);
	return rc;
}

/* Zeros up to the end of the last page; how many bytes that makes. */
static size_t fill_page(struct tail *t)
{
	size_t n = (t->len + PAGE - 1) / PAGE * PAGE;

	memset(t->pages + t->len, 0, n - t->len);
	return n;
}

static void drop_full_pages(struct tail *t)
{
	size_t rest = t->len % PAGE, full = t->len - rest;

	if (full > 0)
		memcpy(t->pages, t->pages + full, rest);
	t->at += (sqlite3_int64)full;
	t->len = rest;
}

static int write_pages(struct tail *t)
{
	size_t n = fill_page(t);
	int rc = n > 0 ? write_cached(t, t->pages, n, t->at) : SQLITE_OK;

	drop_full_pages(t);
	return rc;
}

int tail_put(struct tail *t, struct bytes b)
{
	int rc = SQLITE_OK;

	while (rc == SQLITE_OK && b.len > 0) {
		size_t room = PAGES_LEN - t->len;
		size_t n = b.len < room ? b.len : room;

		memcpy(t->pages + t->len, b.data, n);
		t->len += n;
		b.data += n;
		b.len -= n;
		if (b.len > 0)
			rc = write_pages(t);
	}
	return rc;
}

int tail_amend(struct tail *t, struct bytes first)
{
	if (t->at == 0)
		memcpy(t->pages, first.data, first.len);
	return write_cached(t, first.data, first.len, 0);
}

int tail_write(struct tail *t)
{
	int rc = write_pages(t);

	return rc == SQLITE_OK ? make_room(t) : rc;
}

int tail_sync(struct tail *t)
{
	int rc = write_direct(t, fill_page(t));

	if (rc != SQLITE_NOTFOUND) {
		drop_full_pages(t);
		return rc;
	}
	rc = tail_write(t);
	if (rc == SQLITE_OK)
		rc = t->file->pMethods->xSync(
			t->file, SQLITE_SYNC_NORMAL | SQLITE_SYNC_DATAONLY);
	t->cached = rc != SQLITE_OK;
	return rc;
}
