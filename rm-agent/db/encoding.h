#ifndef RM_AGENT_DB_ENCODING_H
#define RM_AGENT_DB_ENCODING_H

/*
 * Detects text of PostgreSQL and SQLite that an image in UTF-8 cannot restore:
 * a character with two codes in EUC_JP, a lone surrogate in UTF-16. The image
 * query makes the round trip on the server, and the engine refuses a row that
 * fails it. UTF-8 databases need no check. For MySQL see undo/mysql_text.h.
 */

#include "rm-agent/db/catalog_build.h"

/* Sets catalog_table.lossy for this session. Codes as db_exec(). */
MUST_CHECK int encoding_load(struct build *b);

/* Whether the server's own conversion to UTF-8 is the only one in this session. */
bool encoding_reads_as_phase_two(struct db *db);

/* Lets phase two's open transaction read and write any bytes of a SQL_ASCII
 * database. Codes as db_exec(). */
MUST_CHECK int encoding_accept_bytes(struct db *db);

#endif
