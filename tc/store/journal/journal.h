#ifndef TC_STORE_JOURNAL_JOURNAL_H
#define TC_STORE_JOURNAL_JOURNAL_H

/*
 * The last batches of a store, in three files beside it that take turns: one is
 * written while the tables take over what the one before it has. The third is free,
 * for the next start.
 *
 *   PATH-turns1, PATH-turns2, PATH-turns3
 *
 * How nothing is lost, and nothing damaged is believed
 * ----------------------------------------------------
 *  - A batch is a frame: its number (turn), a checksum, the body.
 *    Frames stand one behind the other; a file is written again from its start.
 *    Behind the last one are older ones, or zeros.
 *  - Once a sync has made a frame durable, a mark behind it says so. That one is
 *    there after a crash of the process, and after a loss of power if one more sync
 *    followed.
 *  - Reading ends at the first frame that is not whole, or not the next one. If
 *    a mark anywhere names a later turn, something durable is damaged, and that
 *    is an error; without one, nobody was told of what is missing.
 *  - Checksums begin with a key that each start draws anew and the store keeps:
 *    what an earlier life left behind the last frame is not taken for the next
 *    one, and nobody's data can look like a frame or a mark.
 *  - The key is in the tables, so tables that are older than the journal would find
 *    nothing in it. The head of a file therefore says which epoch they know.
 *
 * Files are opened by SQLite's file layer, as the store's own is: with its owner
 * and mode, and with the faults that tests make there.
 * Calls answer with SQLite's codes. One thread at a time.
 */

#include "tc/store/batch.h"
#include "tc/store/store.h"

struct journal;

/*
 * Open the files of the store at `path`; `vfs` is a name. With `make`, those that
 * are missing are created, and durable when this returns. `stats` counts syncs.
 * SQLITE_CANTOPEN: one with frames is missing.
 */
MUST_CHECK int journal_open(struct journal **out, const struct mem *mem,
			    const char *vfs, const char *path, bool make,
			    struct store_stats *stats);
/* NULL is fine. */
void journal_close(struct journal *j);
/* Close it, and remove the files. */
void journal_remove(struct journal *j);

/* The latest epoch that the tables must know, by the files that are there; 0: none. */
MUST_CHECK int journal_epoch(const struct mem *mem, const char *vfs,
			     const char *path, uint64_t *epoch);

/*
 * Give `each` every batch behind the turn `*last`, in their order, and say in
 * *last which was the last one. The frame is the receiver's. `each` returns an
 * SQLite code, too. SQLITE_CORRUPT: the turn behind *last was durable, and is
 * damaged or missing.
 */
MUST_CHECK int journal_read(struct journal *j, uint64_t key, uint64_t *last,
			    int (*each)(void *ctx, struct batch *f), void *ctx);

/* Begin anew with a new key, in the free file: with these batches, durable when this
 * returns. What was read with the old key can still be read with that, until
 * journal_forget(). */
MUST_CHECK int journal_renew(struct journal *j, uint64_t key,
			     const struct list *batches);
/* The tables know the new key, and this epoch, durably. */
MUST_CHECK int journal_forget(struct journal *j, uint64_t epoch);

/* Append it. It outlasts the process when this returns. */
MUST_CHECK int journal_append(struct journal *j, struct batch *f);
/* Everything that was appended is on the disk when this returns. Any thread,
 * while no other one uses the journal. */
MUST_CHECK int journal_sync(struct journal *j);
/* The last sync was OK, and had everything up to that turn. */
MUST_CHECK int journal_put_marker(struct journal *j, uint64_t number);

/* Go on in the next file, from its start: all but what this one has must be in the
 * tables by now, durably. */
MUST_CHECK int journal_switch(struct journal *j);

#endif
