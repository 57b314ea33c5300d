#ifndef TC_STORE_JOURNAL_TAIL_H
#define TC_STORE_JOURNAL_TAIL_H

/*
 * The end of a file that is appended to and synced often.
 *
 * What makes such a sync short
 * ----------------------------
 *  - The file grows seldom, by zeros behind all that it has. The sync of a file that
 *    has grown writes the file system's own records, too, and takes about twice as long.
 *    Space that is only reserved would not do: its first use is recorded as well.
 *  - Where a sync follows at once and has nothing else to write, the bytes go past the
 *    page cache (O_DIRECT). To put a page there and have it written back costs about
 *    10 us, a tenth of a fast sync. That write is its own sync (O_DSYNC): one call of
 *    the kernel for two, and one request for two to a disk that can write through.
 *
 * Why that is as safe as the usual way
 * ------------------------------------
 *  - O_DSYNC promises of one write what fdatasync() does of all. So a write is direct
 *    only if all before it is durable, the file's size too. A file's first sync is
 *    never direct, for what an earlier process may have left in the cache.
 *  - Both ways write the same: whole pages, from a copy of the last one that is kept
 *    here. So no write depends on what the page cache has, and none waits for a read.
 *  - Linux takes pages out of its cache when they are written past it. They are never
 *    dirty then. That is relied on for ext4 and XFS only.
 *  - A direct write that is refused or cut short is made once more the usual way, which
 *    says what is wrong. Any other error may be that of its sync, and is final.
 *
 * Calls answer with SQLite's codes. After an error nothing more may be written.
 */

#include "base/buf.h"

#include <sqlite3.h>

struct tail {
	const struct mem *mem;
	void *memory;
	uint8_t *pages; /* in that, aligned */
	size_t len;
	sqlite3_file *file;
	int direct;
	sqlite3_int64 at;   /* where .pages belong */
	sqlite3_int64 size; /* the file has at least that many bytes */
	bool cached; /* something was written the usual way since the last sync */
};

/* One more descriptor for a file, for direct writes, each durable when it returns;
 * -1 where there are none. */
int tail_open_direct(const char *path);

MUST_CHECK int tail_init(struct tail *t, const struct mem *mem);
/* A zeroed one is fine. */
void tail_fini(struct tail *t);

/* Go on at the start of a file; what was put and not written is dropped. `direct` is
 * what tail_open_direct() gave for it. Both stay the caller's. */
void tail_begin(struct tail *t, sqlite3_file *file, int direct);

/* Append. It may stay in memory until the next tail_write() or tail_sync(). */
MUST_CHECK int tail_put(struct tail *t, struct bytes b);
/* Change the first bytes that were put, at once. */
MUST_CHECK int tail_amend(struct tail *t, struct bytes first);
/* All that was put outlasts the process when this returns. */
MUST_CHECK int tail_write(struct tail *t);
/* … and a loss of power. */
MUST_CHECK int tail_sync(struct tail *t);

#endif
