#ifndef TC_STORE_SQLITE_SQLITE_IMPL_H
#define TC_STORE_SQLITE_SQLITE_IMPL_H

/* What the files of the SQLite store share. */

#include "tc/store/journal/journal.h"
#include "tc/store/lookup.h"
#include "tc/store/search.h"
#include "tc/store/sqlite/pace.h"
#include "tc/store/sqlite/sqlite_checker.h"
#include "tc/store/sqlite/sqlite_checkpointer.h"
#include "tc/store/sqlite/sqlite_vfs.h"
#include "tc/store/sqlite/store_sqlite.h"

#include <sqlite3.h>

#define STORE_APPLICATION_ID 0x54725479

enum sql {
	SQL_BEGIN,
	SQL_COMMIT,
	SQL_ROLLBACK,
	SQL_FENCE,
	/* One for each table */
	SQL_BLOCK, /* (sqlite_blocks.c) */
	SQL_ROWS = SQL_BLOCK + ROW_TABLES,
	SQL_ALONE = SQL_ROWS + ROW_TABLES,
	SQL_CHECKSUM = SQL_ALONE + ROW_TABLES,
	SQL_PUT = SQL_CHECKSUM + ROW_TABLES,
	SQL_DELETE = SQL_PUT + ROW_TABLES,
	SQL_ARCHIVE = SQL_DELETE + ROW_TABLES,
	SQL_HISTORY,
	SQL_AUDIT,
	SQL_HISTORY_COUNT,
	SQL_HISTORY_TRIM,
	SQL_ARCHIVE_DEEPER, /* the ?2-th row whose first number is below ?1 */
	SQL_OLDEST_ARCHIVED,
	SQL_OLDEST_AUDIT,
	SQL_DROP_ARCHIVED,
	SQL_DROP_AUDIT,
	SQL_DROP_STORIES, /* the lines that the archive has */
	SQL_DROP_LINES,   /* of the same ones, those that history has */
	/* Prepared at their first use (sqlite_keys.c) */
	SQL_KEY_PUT,
	SQL_KEY_FIND,
	SQL_KEY_PAGE,
	SQL_KEY_STAYS,
	SQL_KEY_DROP,
	SQL_OUTCOME,
	SQL_STATEMENTS,
};

struct store_sqlite {
	struct store base;
	struct store_sqlite_options options;
	char *path;
	struct sqlite_vfs *vfs;
	sqlite3 *db;
	sqlite3_stmt *statements[SQL_STATEMENTS];
	uint64_t epoch; /* 0: not loaded */

	/* What the caller's thread writes */
	struct journal *journal;
	uint64_t key;        /* the journal's */
	uint64_t last_batch; /* the last batch */
	struct batch_sequences sequences;
	struct store_worker
		log_writer; /* syncs the journal for store_begin() */
	struct store_job sync;
	int sync_rc;
	bool syncing; /* begun, and not ended: the journal is the log writer's */
	struct checker checker;
	struct store_worker reader; /* runs lookups and inquiries */
	struct store_lookup lookup;

	/* What the checkpointer writes (sqlite_checkpointer.h) */
	struct checkpointer checkpointer;
	struct pace pace;
	atomic_bool broken;
	int fault;             /* why it is broken; 0: E_IO */
	uint64_t checkpointed; /* up to that one the tables have it all */
	uint64_t digest;       /* sum of the checksums of all rows */
	/* No row had a higher id yet, and none below zero a lower one. */
	int64_t top[ROW_TABLES];
	uint64_t top_long[ROW_TABLES];
	int wal_pages;            /* not checkpointed yet */
	struct store_stats moved; /* syncs of the tables */
	struct buf block;         /* which is written, and for the views */
	struct buf heads;         /* (sqlite_blocks.c) */
	struct buf finished;      /* who is being archived, and their lines */
	struct buf stories;       /* (sqlite_finished.c) */
	/* For a copy: what the tables have of these numbers (sqlite_prefetch()). */
	struct window prefetched;
	uint64_t prefetched_from, prefetched_before;
	struct archive_index index;
	bool indexing;    /* it is loaded (sqlite_index.c) */
	bool counted;     /* what follows is right */
	size_t n_archive; /* at most that many */
	size_t n_history;
	size_t n_audit;
	uint64_t
		stories_from; /* rows of the archive before have no lines left */
};

/* ---- who finished (sqlite_finished.c says how it is kept) ----
 *
 * These are views, too, but with trusted_schema=OFF SQLite lets no view of 3.40 look
 * into JSON. */

/* No row of the archive has numbers that far apart. */
#define ARCHIVE_SPAN 1024
/* Nor has one an end this far from its first, so that pruning by age stays accurate. */
#define ARCHIVE_SPAN_MS 5000
#define AS_TEXT(x)      AS_TEXT_OF(x)
#define AS_TEXT_OF(x)   #x

#define ARCHIVE_ROWS_OF(number)                                                \
	"first > " number " - " AS_TEXT(ARCHIVE_SPAN) " AND first <= " number

/* What may be long is a column of its own, and a list of many does not read it. */
#define FINISHED_LONG(column, place)                                           \
	"iif(" column " = '', json_extract(value, '$[" place "]'), " column ")"
#define FINISHED_COLUMNS(detail, unconfirmed)                                  \
	"CAST(key AS INTEGER) AS gtx, json_extract(value, '$[0]') AS status, " \
	"json_extract(value, '$[1]') AS name, "                                \
	"json_extract(value, '$[2]') AS application, "                         \
	"json_extract(value, '$[3]') AS began_ms, "                            \
	"json_extract(value, '$[4]') AS ended_ms, "                            \
	"json_extract(value, '$[5]') AS branches, "                            \
	"json_extract(value, '$[6]') AS kind, "                                \
	"json_extract(value, '$[7]') AS mark, "                                \
	"json_extract(value, '$[8]') AS summary, " detail                      \
	" AS detail, " unconfirmed " AS unconfirmed"
#define FINISHED_BRIEF                                                         \
	"SELECT " FINISHED_COLUMNS("''",                                       \
				   "''") " FROM archive, json_each(finished)"
#define FINISHED_WHOLE                                                         \
	"SELECT " FINISHED_COLUMNS(                                            \
		FINISHED_LONG("detail", "9"),                                  \
		FINISHED_LONG("unconfirmed",                                   \
			      "10")) " FROM archive, json_each(finished)"

/* Lines of who has not finished are in `history`, and long stories. */
#define LINE_COLUMNS                                                           \
	"json_extract(line.value, '$[0]') AS line, "                           \
	"json_extract(line.value, '$[1]') AS wall_ms, "                        \
	"json_extract(line.value, '$[2]') AS kind, "                           \
	"json_extract(line.value, '$[3]') AS branch, "                         \
	"json_extract(line.value, '$[4]') AS task, "                           \
	"json_extract(line.value, '$[5]') AS attempt, "                        \
	"json_extract(line.value, '$[6]') AS says, "                           \
	"json_extract(line.value, '$[7]') AS code, "                           \
	"json_extract(line.value, '$[8]') AS number, "                         \
	"json_extract(line.value, '$[9]') AS text "
#define HISTORY_COLUMNS                                                        \
	"line, wall_ms, kind, branch, task, attempt, says, code, number, text "
/* Every line of every transaction. */
#define STORY_LINES                                                            \
	"SELECT gtx, " HISTORY_COLUMNS "FROM history UNION ALL "               \
	"SELECT CAST(story.key AS INTEGER), " LINE_COLUMNS                     \
	"FROM archive, json_each(stories) AS story, "                          \
	"json_each(story.value) AS line"
/* Those of number ?1. */
#define STORY_LINES_OF                                                         \
	"SELECT " HISTORY_COLUMNS "FROM history WHERE gtx = ?1 UNION ALL "     \
	"SELECT " LINE_COLUMNS                                                 \
	"FROM archive, json_each(stories, '$.\"' || ?1 || '\"') AS line "      \
	"WHERE " ARCHIVE_ROWS_OF("?1") " "

/* Those from ?1 on and below ?2, with their numbers in front; and the same transactions. A range
 * of RANGE_MAX numbers is sorted in a few megabytes. */
#define RANGE_MAX 16384
#define ARCHIVE_ROWS_IN_RANGE                                                  \
	" WHERE first > ?1 - " AS_TEXT(ARCHIVE_SPAN) " AND first < ?2 "
#define LINES_IN_RANGE                                                                                    \
	"SELECT gtx, " HISTORY_COLUMNS                                                                    \
	"FROM history WHERE gtx >= ?1 AND gtx < ?2 UNION ALL "                                            \
	"SELECT CAST(story.key AS INTEGER) AS gtx, " LINE_COLUMNS                                         \
	"FROM archive, json_each(stories) AS story, json_each(story.value) AS line" ARCHIVE_ROWS_IN_RANGE \
	"AND gtx >= ?1 AND gtx < ?2"
#define FINISHED_IN_RANGE                                                      \
	FINISHED_WHOLE ARCHIVE_ROWS_IN_RANGE "AND gtx >= ?1 AND gtx < ?2"

extern const char *const table_names[ROW_TABLES];

/* What a store and a reader have; the members are zeroed. E_NOMEM. */
int sqlite_init(struct store_sqlite *s, const char *path);
void sqlite_fini(struct store_sqlite *s);

/* Translate SQLite's last error into ours, with a story: what we were doing,
 * to which file, what can be done about it. */
int sqlite_refuse(struct store_sqlite *s, const char *doing);
/* The same, of a code that a call gave: its own, or what we found, as a checksum that is
 * wrong. */
int sqlite_refuse_code(struct store_sqlite *s, int code, const char *doing);
/* The same, and the store refuses everything from now on. */
int sqlite_fail(struct store_sqlite *s, int code, const char *doing);

/* Whether closing moves the WAL into the file and removes it. */
void sqlite_checkpoint_on_close(struct store_sqlite *s, bool on);

/* Run SQL that gives no rows. SQLite's code. */
int sqlite_run(struct store_sqlite *s, const char *sql);
int sqlite_bind_text(sqlite3_stmt *st, int i, struct bytes text);
/* A column of the row on which it stands; borrowed from it. */
struct bytes sqlite_text(sqlite3_stmt *st, int column);
/* Run a bound statement that gives no row, and make it ready again. SQLite's
 * code. */
int sqlite_run_bound(sqlite3_stmt *st);
/* The first column of the first row; 0 if there is none. SQLite's code. */
int sqlite_number(struct store_sqlite *s, const char *sql, int64_t *out);

/* Open the file, create it if there's none, and refuse what isn't ours.
 * E_CORRUPT, E_VERSION, E_CONFLICT, E_IO, E_NOMEM with a story. */
MUST_CHECK int sqlite_open_file(struct store_sqlite *s);

/* E_CORRUPT: its tables are older than its journal. A fresh file has none. */
MUST_CHECK int sqlite_check_age(struct store_sqlite *s, bool fresh);

/* ---- the identity (sqlite_identity.c) ---- */

#define CREATE_IDENTITY                                                        \
	"CREATE TABLE IF NOT EXISTS identity(id, generation, state, "          \
	"moved_generation, moved_to);"

/* Sets s->base.identity. E_INVALID: no coordinator may run on the store. */
MUST_CHECK int sqlite_read_identity(struct store_sqlite *s);
/* These two return SQLite's code. The second writes the format number for that state. */
int sqlite_put_identity(struct store_sqlite *s,
			const struct store_identity *identity);
int sqlite_put_format(struct store_sqlite *s, enum store_state state);
/* store_ops.relabel */
int sqlite_relabel(struct store *base, const struct store_identity *identity);

/* ---- tables and views (sqlite_schema.c); errors with a story ---- */

/* In an empty file. */
MUST_CHECK int sqlite_create(struct store_sqlite *s);
/* Bring a file of an older format to this one, all or nothing. */
MUST_CHECK int sqlite_upgrade(struct store_sqlite *s);

/* Replaces the views of version 0.2.0, in the transaction that is open. SQLite's code. */
int sqlite_renew_views(struct store_sqlite *s);

/* Checksums of rows from older formats (sqlite_upgrade.c); zeroed. */
struct renewal {
	uint64_t was, sum;  /* of all rows so far */
	struct row damaged; /* its table and id */
	bool is_damaged;
	bool is_incomplete;
};

/* Give SQL the function renewed(). */
MUST_CHECK int sqlite_renew(struct store_sqlite *s, struct renewal *r);
/* A row whose checksum was that; SQLITE_CORRUPT if it was not. */
int sqlite_renew_row(struct renewal *r, const struct row *row, uint64_t was);
/* Take it back. `rc` is what the upgrade said; what it found tells more. */
MUST_CHECK int sqlite_renewed(struct store_sqlite *s, const struct renewal *r,
			      int rc);

/* E_CORRUPT. */
int sqlite_row_damaged(struct store_sqlite *s, const struct row *row);
int sqlite_rows_missing(struct store_sqlite *s);

/* Write the WAL once more as it is and sync it: a sync that failed in the life
 * before may have left holes in it that only the disk has. */
MUST_CHECK int sqlite_rewrite_wal(struct store_sqlite *s);

/* Move the WAL into the file. E_IO: the store has failed. */
MUST_CHECK int sqlite_checkpoint(struct store_sqlite *s, int mode);

/* Make the statements ready. A story. */
MUST_CHECK int sqlite_prepare(struct store_sqlite *s);
void sqlite_unprepare(struct store_sqlite *s);
/* Write epoch, sum, the last turn that is in the tables, the journal's key (0: there is
 * none), and whether the pages are sound, into the row that guards the others. SQLite's
 * code; nothing is changed if the epoch is over. */
int sqlite_pass_fence(struct store_sqlite *s, uint64_t turn, uint64_t key);

/* ---- rows (store_sqlite.c); SQLite's code ---- */

/* Of a statement with id, gtx, status, name, checksum, body; borrowed from it. */
struct row sqlite_column_row(sqlite3_stmt *st, enum row_table table);

/* `heads`: empty, or a block's. */
int sqlite_put_row(struct store_sqlite *s, const struct row *row,
		   uint64_t changed_ms, struct bytes heads);
int sqlite_delete_row(struct store_sqlite *s, const struct row *row);

/* ---- neighbours that share a row; by id. SQLite's code ---- */

struct change {
	int table; /* ROW_TABLES: of the archive */
	uint64_t id;
	const struct entry *entry;
};

/* Whether rows of that table do (sqlite_blocks.c). */
bool sqlite_shares_rows(enum row_table table);
/* It is in the file. */
void sqlite_note_row(struct store_sqlite *s, const struct row *row);
/* False: nothing with that number was ever put. */
bool sqlite_may_have(const struct store_sqlite *s, enum row_table table,
		     uint64_t number);
/* Put those that came and drop those that went. */
int sqlite_put_blocks(struct store_sqlite *s, enum row_table table,
		      const struct change *changes, size_t n);

/* All of a table by number: who is older comes first, as the coordinator forgets
 * outcomes in the order in which a start gives them. */
struct walk {
	struct store_sqlite *s;
	enum row_table table;
	bool shared; /* as sqlite_shares_rows() says, since format 8 */
	/* As sqlite_column_row() wants them: ids from 0 up, and from -1 down or NULL. */
	sqlite3_stmt *rows, *alone;
	uint64_t (*checksum)(const struct row *row);
	bool strict; /* what is damaged ends it */
	/* Of one that is not sound the row of the file may be given, too. */
	int (*each)(void *ctx, const struct row *row, bool sound);
	void *ctx;
	uint64_t digest; /* grows by the checksums that the file has */
};
/* E_CORRUPT if it is strict, or what `each` says. A story, unless `each` has it. */
MUST_CHECK int sqlite_walk(struct walk *w);

/* Put all that `old` gives: as sqlite_column_row() wants it, and changed_ms. */
int sqlite_renew_blocks(struct store_sqlite *s, enum row_table table,
			sqlite3_stmt *old, struct renewal *r);

/* Who finished (sqlite_finished.c), with the lines that are no more than allowed. */
int sqlite_put_finished(struct store_sqlite *s, const struct change *changes,
			size_t n);
bool sqlite_has_short_story(const struct store_sqlite *s,
			    const struct entry *e);
/* Put all that `old` gives, as sqlite_column_archive() wants it. */
int sqlite_renew_finished(struct store_sqlite *s, sqlite3_stmt *old);
/* Of a statement with what FINISHED_COLUMNS has; borrowed from it. */
struct archive sqlite_column_archive(sqlite3_stmt *st);

/* ---- batches (sqlite_batch.c) ---- */

/* Write what a window has into the tables. SQLite's code. */
int sqlite_put_window(struct store_sqlite *s, struct window *w);
/* Have the window `ahead` take in what no table has yet, and know the fence's row. OK,
 * E_CORRUPT, E_IO or E_NOMEM with a story. */
MUST_CHECK int sqlite_read_journal(struct store_sqlite *s);
/* The same, and bring the tables up to the last batch, in the transaction that is open;
 * the sum of their checksums changes with them. */
MUST_CHECK int sqlite_replay_journal(struct store_sqlite *s);
/* Between two entries: let those in who wait for the lock. */
void sqlite_breathe(struct store_sqlite *s);

/* ---- struct store_ops (sqlite_load.c, sqlite_apply.c) ---- */

int sqlite_load(struct store *base,
		int (*each)(void *ctx, const struct row *row), void *ctx,
		uint64_t *epoch);

int sqlite_apply(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch, bool durable);
int sqlite_begin(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch);
int sqlite_end(struct store *base);
bool sqlite_idle(struct store *base, uint64_t wall_ms);
/* OK, or why this store has failed; what the checkpointer met counts. */
int sqlite_judge(struct store_sqlite *s);

/* ---- archive and history (sqlite_archive.c) ---- */

/* SQLite's code. */
int sqlite_put_history(struct store_sqlite *s, const struct history *h,
		       uint64_t line);
/* As it was put, without .gtx: from this column on stand HISTORY_COLUMNS. */
struct history sqlite_column_line(sqlite3_stmt *st, int line);
/* No more lines of a transaction than are allowed. */
int sqlite_trim_history(struct store_sqlite *s, uint64_t gtx);
int sqlite_put_audit(struct store_sqlite *s, const struct audit *a);
/* Before the first of them: how many there are. SQLite's code. */
int sqlite_count_kept(struct store_sqlite *s);
/* Drop now whom so many finished ones will push out of the archive; nobody before
 * they are counted. SQLite's code. */
int sqlite_prune_for(struct store_sqlite *s, size_t coming);
/* Drop what is beyond the limits, at most `room` of each kind; beyond its age
 * only with a time. *more: there is more of it. SQLite's code. */
int sqlite_prune(struct store_sqlite *s, uint64_t wall_ms, size_t room,
		 bool *more);

/* struct store_ops (sqlite_query.c) */
int sqlite_query(struct store *base, const struct store_query *q);
int sqlite_prefetch(struct store *base, const uint64_t *numbers, size_t n);
bool sqlite_inquiry_waits(struct store *base, const struct store_inquiry *q);
void sqlite_inquiry_end(struct store *base, struct store_inquiry *q);

/* Appends the records that the tables have for a plain QUERY_ARCHIVED. SQLite's code. */
int sqlite_list_records(struct store_sqlite *s, const struct store_query *q,
			struct buf *out);
#define AUDIT_COLUMNS                                                          \
	"id, wall_ms, actor, action, xid, branch, reason, detail, err"
/* Of a statement with those; borrowed from it. */
struct audit sqlite_column_audit(sqlite3_stmt *st);

/* ---- the search index (sqlite_index.c); SQLite's code ---- */

/* In the transaction of a load. It creates what a file of version 0.2.0 lacks. */
int sqlite_load_index(struct store_sqlite *s);
/* Stores what was added to s->index. */
int sqlite_put_index(struct store_sqlite *s);
/* After pruning: drops the segments of pruned transactions, and indexes some of those that
 * the index lacks. Sets *more if others are left. */
int sqlite_maintain_index(struct store_sqlite *s, bool *more);
/* search_run(), with the lock. E_IO: SQLite's code is in *code. */
MUST_CHECK int sqlite_search_tables(struct store_sqlite *s,
				    const struct store_query *q,
				    struct buf *out, int *code);

/* ---- callers' keys (sqlite_keys.c) ---- */

/* These three return SQLite's code. */
int sqlite_load_keys(struct store_sqlite *s);
int sqlite_put_key(struct store_sqlite *s, const struct row *key);
/* Sets *more if there may be more to prune. */
int sqlite_prune_keys(struct store_sqlite *s, uint64_t wall_ms, uint64_t added,
		      bool *more);
/* store_lookup.read_tables */
int sqlite_look_up(struct store_lookup *l);
/* store_ops.key_page */
int sqlite_key_page(struct store *base, uint64_t *after, store_key_fn *each,
		    void *ctx);

#endif
