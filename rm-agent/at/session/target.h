#ifndef RM_AGENT_AT_SESSION_TARGET_H
#define RM_AGENT_AT_SESSION_TARGET_H

/*
 * Tables that statements write, as the engine knows them: the catalog's
 * description, the unique keys that an INSERT may meet, the columns' defaults.
 *
 * Rules
 * -----
 *  - Kept for a connection by the name as the statement spells it. Whatever
 *    may change what the name means (USE, DDL, …) calls targets_clear(). After
 *    a change of settings, targets_verify() tells whether that is necessary.
 *  - Connections to one resource share a description if their user, roles and settings
 *    agree, and on MySQL their grants. It arrives unchecked.
 *  - image/description.h says why a description is still true when it is used.
 */

#include "base/map.h"
#include "rm-agent/at/resource/shared_catalog.h"
#include "undo/table.h"

/* How long a fact is believed that no lock or version vouches for. */
#define CACHE_EXPIRY_MS 1000

/* A unique index: places of its columns in the table. */
struct unique {
	const size_t *columns;
	size_t n;
	/* SQLite: by which collation it compares each of them; NULL: by the column's. */
	const struct bytes *collations;
	bool nulls_equal;       /* PostgreSQL: NULLS NOT DISTINCT */
	struct bytes index;     /* MySQL: its name, if a query may use it */
	struct bytes predicate; /* SQL, of a partial index; else empty */
	bool unusable; /* PostgreSQL: the columns' own = cannot search it */
};

struct expression_key;
struct value_key;

struct target {
	struct map_node node;
	struct bytes schema, name; /* as asked for */
	struct arena arena;
	struct shared_table *source;
	struct catalog_table cat;  /* a shallow copy of its description */
	const struct table *table; /* cat.table */
	/* Of an image's select list: the columns, then a lock text for each key
	 * column that folds, then those of the columns `more`; with cat.lossy, last,
	 * the flags for refuse_lossy(). */
	enum value_type *as;
	size_t n_select;
	size_t *more; /* others that constraints are about; see image.n_more */
	size_t n_more;
	struct value_key *values; /* see values.h; NULL: not asked for yet */
	size_t n_values;
	bool whole; /* the second phase sees all rows, and can write them */
	uint64_t whole_ms; /* when that was found */
	uint64_t checked;  /* db_lock_epoch() of its last check; 0: none */
	bool locked; /* that check was made under a lock that keeps DDL out */
	uint64_t code_runs; /* trust.code_runs when its name was resolved */
	uint64_t seen_ms;   /* when it was read, or last compared */
	char glance[96];    /* what .cat.glance_sql gave, or "" */
	struct bytes remember_sql, undo_sql; /* see one_trip_sql.h */
	uint64_t full_check_ms; /* when the probe last ran; 0: not yet */
	uint64_t
		definition; /* MySQL: a hash of SHOW CREATE TABLE; 0: not yet */
	uint64_t
		shown_us; /* MySQL: when SHOW CREATE TABLE last agreed with it */
	/* MySQL: the last stamp has proven that there was no DDL between these times; 0: none. */
	uint64_t unchanged_since_ms, unchanged_until_ms;
	uint64_t true_ms, ddl_count; /* MySQL: see struct shared_facts */
	uint64_t children_ms;   /* MySQL: when no temporary table hid a child */
	uint64_t rights_ms;     /* when .cat.rights was compared */
	uint64_t tallied_ms[3]; /* by enum tally_counter; see tally.h */
	uint64_t
		excused_ms; /* the last tally in which a statement was prepared again */

	bool loaded_unique;           /* what follows was read */
	const struct unique *uniques; /* the key first */
	size_t n_uniques;
	const struct expression_key
		*expression_keys; /* lookup/expression_key.h */
	size_t n_expression_keys;
	bool odd_unique;                /* also one that no query can look up */
	const struct bytes *collations; /* MySQL: of each column, or empty */
	const unsigned *default_inputs; /* sql_inputs() of each default */
	const struct bytes
		*defaults; /* SQL for each column; .data NULL: none */
};

/* Begins MySQL's constant .defaults. For a column of a unique key, a value follows that can be
 * compared with that column, but may have another type. */
#define CONSTANT_DEFAULT "/* default */ "

struct targets {
	const struct mem *mem;
	struct map map;
	struct buf
		settings; /* of the session, when the tables were described */
	bool unverified;  /* targets_verify() must run before any is used */
	uint64_t verified_ms;
	const char *version_columns, *data_columns; /* the options, or NULL */
	struct shared_catalog *shared; /* NULL while the resource is unknown */
	/* MySQL: a hash of SHOW GRANTS, the server's count of DDL statements, and when
	 * each was read. */
	uint64_t grants, grants_ms, ddl_count, ddl_ms;
	bool doubted; /* a function may have changed a setting since */
};

MUST_CHECK int targets_init(struct targets *t, const struct mem *mem);
void targets_fini(struct targets *t);
/* Forgets all tables, also for the connections that would share them. */
void targets_clear(struct targets *t);
/* Reads the settings on which descriptions depend, and forgets all tables unless
 * they are the same as last time. With .unverified, temporary tables are forgotten anyway.
 * Codes as db_exec(). */
MUST_CHECK int targets_verify(struct targets *t, struct db *db, bool *same);
/* targets_clear() for one; the pointer is dead then. */
void targets_drop(struct targets *t, struct target *target);

/* Known already. */
bool targets_has(struct targets *t, struct bytes schema, struct bytes name);
/* Codes as catalog_load(). Borrowed until it is cleared or dropped. */
MUST_CHECK int targets_get(struct targets *t, struct db *db,
			   struct bytes schema, struct bytes name,
			   struct target **out);

/* MySQL: no write has checked it on this connection, so it lacks .definition. Checks of such
 * descriptions are shared apart from the others, and never set .full_check_ms. */
bool target_is_only_read(const struct target *target);
/* Offers a checked description to other connections. */
void targets_share(struct targets *t, const struct target *target);
/* MySQL: takes over another connection's later check of the same description. */
void targets_take_check(struct targets *t, struct target *target);
/* The copy of that description which all connections find, or NULL. The caller must release it. */
struct shared_table *targets_hold_shared(struct targets *t,
					 const struct target *target);

/* ---- facts about other names, on MySQL ---- */

enum shared_kind {
	SHARED_TABLE,
	SHARED_READ_TABLE,
	SHARED_FUNCTION,
	SHARED_RELATION,
	SHARED_READER /* and the next ones, by enum table_reader */
};

/* True if another connection found *out less than CACHE_EXPIRY_MS ago, and the server has
 * started no DDL since. */
bool targets_find_facts(struct targets *t, struct db *db, enum shared_kind kind,
			struct bytes schema, struct bytes name,
			struct shared_facts *out);
void targets_put_facts(struct targets *t, enum shared_kind kind,
		       struct bytes schema, struct bytes name,
		       const struct shared_facts *facts);

/* Read .uniques, .odd_unique and .defaults, if that was not done yet. Codes as
 * db_exec(). */
MUST_CHECK int target_load_unique(struct target *t, struct db *db);
/* Whether one of those keys, or an expression key, depends on the column. */
bool target_in_unique_key(const struct target *t, size_t column);

#endif
