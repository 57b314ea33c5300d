#ifndef TESTS_LIVE_SUPPORT_SQL_H
#define TESTS_LIVE_SUPPORT_SQL_H

/* SQL past Treaty. What must work fails the test if it doesn't. */

#include "rm-agent/db/db.h"

struct db *sql_open(const char *dsn);
/* A SQLite file in the program's folder (tests/live/support/servers.h), made if it is
 * not there. */
struct db *sql_open_file(const char *name);

void sql_do(struct db *db, const char *sql);
/* Several statements in one text, on PostgreSQL or SQLite. */
void sql_script(struct db *db, const char *sql);
/* The first value of the result as a number; 0 for none and for NULL. */
int64_t sql_number(struct db *db, const char *sql);
/* The same on a connection of its own. */
int64_t sql_ask(const char *dsn, const char *sql);

/* For programs that look into results: servers_up() and servers_down() with an
 * arena that lives as long. */
extern struct arena sql_arena;
int sql_up(void **state);
int sql_down(void **state);
struct db_result sql_run(struct db *db, const char *sql); /* is there */

#endif
