#ifndef TC_STORE_JOURNAL_JOURNAL_H
#define TC_STORE_JOURNAL_JOURNAL_H

/*
 * The write-ahead log of the local store: three files, PATH-turns1 to 3, used in rotation.
 * One is appended to, the previous one is being checkpointed, and the third is free for
 * the next start. tc/store/README.md has the format and the recovery rules.
 *
 * Files are opened through SQLite's VFS, so they get the owner and mode of the store's own
 * file, and tests can inject faults. Functions return SQLite's codes. A journal is used by
 * one thread at a time.
 */

#include "tc/store/batch.h"
#include "tc/store/store.h"

struct journal;

/* Opens the journal of the store at `path`; `vfs` names a VFS. With `make`, missing files
 * are created durably; without, they are SQLITE_CANTOPEN. `stats` counts fsyncs. */
MUST_CHECK int journal_open(struct journal **out, const struct mem *mem,
			    const char *vfs, const char *path, bool make,
			    struct store_stats *stats);
/* Accepts NULL. */
void journal_close(struct journal *j);
/* Closes the journal and deletes its files. */
void journal_remove(struct journal *j);

/* The highest epoch in a file header, which the tables must have reached; 0: none. */
MUST_CHECK int journal_epoch(const struct mem *mem, const char *vfs,
			     const char *path, uint64_t *epoch);

/* Passes each batch after number *last to `each`, in order, and advances *last. `each`
 * takes ownership and returns an SQLite code. SQLITE_CORRUPT: the batch after *last was
 * durable, and is damaged or missing. */
MUST_CHECK int journal_read(struct journal *j, uint64_t key, uint64_t *last,
			    int (*each)(void *ctx, struct batch *f), void *ctx);

/* Writes these batches durably into the free file, under a new key. The journal stays
 * readable with the old key until journal_forget(). */
MUST_CHECK int journal_renew(struct journal *j, uint64_t key,
			     const struct list *batches);
/* Empties the other files. Call it once the tables durably have the new key and epoch. */
MUST_CHECK int journal_forget(struct journal *j, uint64_t epoch);

/* When this returns, the batch survives a crash of the process. */
MUST_CHECK int journal_append(struct journal *j, struct batch *f);
/* When this returns, all appended batches survive a power failure. */
MUST_CHECK int journal_sync(struct journal *j);
/* Appends a commit marker. Call it after an fsync that covered batch `number`. */
MUST_CHECK int journal_put_marker(struct journal *j, uint64_t number);

/* Continues at the start of the next file. All batches but those of the current file must
 * be checkpointed by now. */
MUST_CHECK int journal_switch(struct journal *j);

#endif
