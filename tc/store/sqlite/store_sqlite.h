#ifndef TC_STORE_SQLITE_STORE_SQLITE_H
#define TC_STORE_SQLITE_STORE_SQLITE_H

/*
 * The embedded store: one SQLite file, written by one process.
 *
 * How it keeps its word
 * ---------------------
 *  - What a batch changes is one value (batch.h), appended to a journal beside the
 *    file: one write and, if it has to be durable, one sync (journal.h). A batch
 *    that need not be durable reaches the kernel, so it survives kill -9; the next
 *    durable one carries it along.
 *  - The tables take over the batches of window_ms together, in one transaction
 *    and by a thread of its own (sqlite_checkpointer.h): at any moment they are what some
 *    batch left. A row that came and went in between never reaches them; most do.
 *    A load repeats the batches behind that.
 *  - WAL with synchronous=FULL, moved into the file by checkpoints of our own. A
 *    part of the journal is written over only when the tables have it durably.
 *  - Each row carries a checksum over its body and columns, and the fence row
 *    the sum of all of them: a row that changed is found, and also one that
 *    vanished or came back (a lost or misdirected write of a whole page). It
 *    says whether there is a journal, too: one that is missing is found as well.
 *    And the journal says which epoch the tables know: SQLite takes a WAL that is
 *    missing or damaged for one that ended early, and gives older tables.
 *  - A load first writes the WAL once more and syncs it. A sync that failed in
 *    the life before may have left holes in it that only a power loss would
 *    show; after the load nothing rests on them.
 *  - After a failure nothing is written again, not even when closing.
 *
 * For an operator: `sqlite3 -readonly treaty.db` while treatyd is stopped.
 * The views unfinished, branches, sagas, finished, story and audits have names for
 * numbers and times as text (UTC). While treatyd runs, or after it was killed,
 * the tables may lack what the last seconds changed; `treaty store` has it.
 * application_id is 0x54725479 ("TrTy").
 *
 * A file of an older format is brought to this one when it is loaded; from then
 * on older programs refuse it.
 */

#include "tc/store/store.h"

#define STORE_SQLITE_VERSION 8 /* user_version of the file */

struct store_sqlite_options {
	const char *path; /* copied */
	const char *vfs;  /* file layer below ours; NULL: SQLite's default */

	uint32_t wal_pages_max;  /* then a checkpoint that can't wait */
	uint32_t wal_pages_idle; /* enough for one at a quiet moment */

	/* How long a change is kept in the journal only: a row that comes and
	 * goes within that time never reaches a table. */
	uint64_t window_ms;
	/* Of a row, bytes. A longer one would be in the journal and never come into a
	 * table, so it fails before anybody hears of it. */
	size_t row_max;
	/* Whether a thread writes the tables, or whoever calls (tests). Then
	 * `mem` must bear two threads. */
	bool threaded;
	bool any_state; /* for tools: also load a sealed or incomplete store */

	size_t archive_max; /* finished transactions kept for people */
	uint64_t archive_keep_ms;
	size_t history_max; /* lines in all */
	size_t history_per_gtx_max;
	uint64_t history_keep_ms;
	size_t audit_max; /* what operators did */
	uint64_t audit_keep_ms;
};

/* Everything but .path. */
void store_sqlite_defaults(struct store_sqlite_options *options);

/*
 * A store that has not touched its file yet: store_load() opens or creates it
 * and says what is wrong with it. OK, E_NOMEM, or E_NOTFOUND: no such vfs.
 */
MUST_CHECK int store_sqlite_new(struct store **out, const struct mem *mem,
				const struct store_sqlite_options *options);

/*
 * Reads the identity of a store that is not open, and changes nothing. It is zero if the store
 * has none yet, and after an error.
 *
 * E_NOTFOUND  the file is missing or empty
 * E_STATE     it has no tables
 * E_IO        it is unreadable or in use
 */
MUST_CHECK int store_sqlite_peek(const char *path, struct store_identity *out);

#endif
