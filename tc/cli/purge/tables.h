#ifndef TC_CLI_PURGE_TABLES_H
#define TC_CLI_PURGE_TABLES_H

/*
 * Finds the tables of the barrier and of Once on PostgreSQL or MySQL, and counts or deletes
 * their old rows.
 *
 * The connection comes from db_open(). Nothing here prints; the codes are those of db_exec(),
 * and E_NOMEM may come without db_error(). Times are Unix times.
 */

#include "rm-agent/db/db.h"

#define PURGE_PORTION_ROWS 500
#define PURGE_KEY_MAX      4

enum purge_kind { PURGE_BARRIER, PURGE_RESULTS, PURGE_CALLS };

struct purge_table {
	enum purge_kind kind;
	struct bytes schema, name;
	const char *full_name; /* schema.name, unquoted */
	bool is_visible;       /* the session finds it without its schema */
	const struct purge_table *barrier; /* of PURGE_RESULTS, or NULL */
};

struct purge_tables {
	struct purge_table *items; /* barriers come before results */
	size_t n;
};

/* The last key of a portion. A zeroed one starts at the first row. */
struct purge_cursor {
	struct value key[PURGE_KEY_MAX];
	bool has_key, is_done;
	uint64_t deleted;
};

/* Recognises tables by their columns, so it also finds a user's copy of one. On MySQL it
 * searches the session's database, unless `all_databases` is set. */
MUST_CHECK int purge_find_tables(struct db *db, bool all_databases,
				 struct arena *arena, struct purge_tables *out);

/* Whether a purge selects it without --tables. Any other may be an archive, or another coordinator's. */
bool purge_is_default(const struct purge_table *t);

MUST_CHECK int purge_read_clock(struct db *db, struct arena *arena,
				uint64_t *now_s);
MUST_CHECK int purge_count(struct db *db, const struct purge_table *t,
			   uint64_t before_s, struct arena *arena, uint64_t *n);

/* Call it once before purge_portion(). */
MUST_CHECK int purge_prepare_session(struct db *db);
/* Deletes the next old rows in one local transaction. Only success moves the cursor, whose key
 * is then in the arena. E_UNKNOWN: the commit may have happened. */
MUST_CHECK int purge_portion(struct db *db, const struct purge_table *t,
			     uint64_t before_s, struct arena *arena,
			     struct purge_cursor *cursor);

#endif
