#ifndef TC_STORE_SQLITE_SQLITE_SNAPSHOT_H
#define TC_STORE_SQLITE_SQLITE_SNAPSHOT_H

/*
 * Copies the files of a local store while its coordinator, another process, writes them. The
 * copy is what a crash would have left at some moment after the call began.
 * tc/store/README.md explains why.
 */

#include "base/buf.h"

/*
 * Copies the store at `from`, with WAL and journal, to `to`, replacing what is there. The
 * source is only read. Load the copy to verify it; in rare cases a torn read of the journal
 * makes that fail with E_CORRUPT, and another copy is good.
 *
 * E_NOTFOUND  there is no such store
 * E_AGAIN     the coordinator kept overwriting what was being copied
 * E_IO        *error has the text of each
 */
MUST_CHECK int sqlite_snapshot(const char *from, const char *to,
			       struct buf *error);

/* Deletes a store's file, WAL and journal. */
void sqlite_remove_files(const char *path);
/* After store_close(): is everything in the file itself, with no WAL or journal beside it? */
bool sqlite_is_one_file(const char *path);

/* For the checkpointer: is a snapshot of this store being taken? */
bool sqlite_snapshot_running(const char *path);

#endif
