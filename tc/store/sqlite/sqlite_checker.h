#ifndef TC_STORE_SQLITE_SQLITE_CHECKER_H
#define TC_STORE_SQLITE_SQLITE_CHECKER_H

/*
 * Whether the pages of the file are sound: SQLite reads all of them for it, which takes
 * longer than to load the rows when the archive is full. So a thread of its own does it
 * behind the start.
 *
 * Rules
 * -----
 *  - The rows that the coordinator needs have been read by then, and their checksums
 *    were right. What is left to find is damage in what is kept for people, and pages
 *    that would do harm later.
 *  - The thread has a connection of its own, which sees the file without its WAL. So the
 *    mover moves that into the file first, and not again while checker_works().
 *  - What it finds is final, as what the mover can't write.
 *  - The fence's row says whether the last life found its pages sound. If not (they were
 *    damaged, or it ended early) the next one checks before it loads: a damaged store
 *    does not begin again and again.
 */

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

struct sqlite3;
struct store_sqlite;

struct checker {
	struct sqlite3 *db;
	pthread_t thread;
	bool planned;     /* the mover's, once it runs */
	atomic_bool busy; /* planned, or at work */
	atomic_bool sound;
};

/* Check before anything else: OK, E_CORRUPT, E_IO or E_NOMEM with a story. */
int checker_run(struct store_sqlite *s);
/* Nothing was checked yet: it is to be done, and to wait for. */
void checker_plan(struct store_sqlite *s);
/* Begin: it is planned, and the file has all of the WAL. Who has just connected again goes
 * first, so this is for when there is little to do. */
void checker_start(struct store_sqlite *s);
/* Wherever it is, and for good: the mover still runs. Fine if it was never started. */
void checker_stop(struct store_sqlite *s);
bool checker_busy(const struct store_sqlite *s);
bool checker_works(const struct store_sqlite *s);

#endif
