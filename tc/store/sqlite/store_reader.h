#ifndef TC_STORE_SQLITE_STORE_READER_H
#define TC_STORE_SQLITE_STORE_READER_H

/*
 * The file of a store while no coordinator has it: reading it without changing
 * it, and writing it anew without its gaps. For `treaty store`.
 *
 * Rules
 * -----
 *  - Nothing in the file or its WAL changes by reading; a file of an older
 *    format is read as it is. (SQLite wants to write beside it all the same.)
 *  - While it is open no other process can write the file.
 *  - Problems are told, one by one, not stopped at: what is sound is given.
 *  - One thread. May block.
 */

#include "base/buf.h"
#include "tc/store/store.h"

struct store_reader;

/*
 * Open the file. *error says what is wrong and what can be done.
 *
 * OK
 * E_NOTFOUND  there is no such file
 * E_CORRUPT   not a store's file, or unreadable
 * E_VERSION   written by a newer version
 * E_CONFLICT  another process has it open
 * E_IO, E_NOMEM
 */
MUST_CHECK int store_reader_open(struct store_reader **out,
				 const struct mem *mem, const char *path,
				 struct buf *error);
/* NULL is fine. */
void store_reader_close(struct store_reader *r);

/* What went wrong last. Never NULL. */
const char *store_reader_error(const struct store_reader *r);
/* The file's; store_sqlite.h says which one this version writes. */
int store_reader_format(const struct store_reader *r);
const struct store_identity *store_reader_identity(
	const struct store_reader *r);

/* "branch", and whether the file's format has that table. */
const char *store_table_name(enum row_table table);
bool store_reader_has(const struct store_reader *r, enum row_table table);

struct store_size {
	uint64_t rows[ROW_TABLES];
	uint64_t archived, history, audits, keys;
	uint64_t bytes; /* of the file */
	uint64_t free;  /* of these, in pages that hold nothing */
	uint64_t epoch; /* how often it was opened for work */
};

MUST_CHECK int store_reader_size(struct store_reader *r,
				 struct store_size *out);

/* Called every now and then while something long goes on; false: stop it. */
struct store_watch {
	bool (*tick)(void *ctx);
	void *ctx;
};

/* Every page and index of the file; `problem` hears what is wrong, at most a
 * hundred times. E_CLOSED: it was stopped. */
MUST_CHECK int store_reader_pages(struct store_reader *r,
				  const struct store_watch *watch,
				  void (*problem)(void *ctx, const char *what),
				  void *ctx);

/* Every row, those of one table after another, by id. `sound`: its checksum is
 * right. *whole: so is the sum of all; if not, rows are missing or came back.
 * Stops with what `each` returns if that is not OK. */
MUST_CHECK int store_reader_rows(struct store_reader *r,
				 int (*each)(void *ctx, const struct row *row,
					     bool sound),
				 void *ctx, bool *whole);

/* What is kept for people, oldest first; the same about `each`. */
MUST_CHECK int store_reader_archive(struct store_reader *r,
				    int (*each)(void *ctx,
						const struct archive *),
				    void *ctx);
MUST_CHECK int store_reader_history(struct store_reader *r,
				    int (*each)(void *ctx,
						const struct history *),
				    void *ctx);
MUST_CHECK int store_reader_audits(struct store_reader *r,
				   int (*each)(void *ctx, const struct audit *),
				   void *ctx);

/* Callers' keys, oldest first. */
MUST_CHECK int store_reader_keys(struct store_reader *r, store_key_fn *each,
				 void *ctx);

/*
 * Write the file anew, without gaps. The reader is of no use afterwards but for
 * store_reader_error() and store_reader_close().
 *
 * The WAL is moved into the file first, as a start does. The new file is
 * written beside the old one (FILE.compact), compared with it row by row,
 * synced, and takes its name; owner and mode stay. A crash at any moment leaves
 * the old file or the new one. The caller keeps coordinators out, as
 * tc/host/data_dir.h does: between the two there is no lock of SQLite's.
 *
 * *before and *after are bytes. E_CLOSED: it was stopped. E_CORRUPT: the file
 * has problems; it is left as it is. E_IO, E_NOMEM.
 */
MUST_CHECK int store_reader_compact(struct store_reader *r,
				    const struct store_watch *watch,
				    uint64_t *before, uint64_t *after);

#endif
