#ifndef RM_AGENT_AT_CHECK_CHECK_H
#define RM_AGENT_AT_CHECK_CHECK_H

/*
 * Reports, before any transaction, which writes AT mode protects in a database and
 * which privileges the connected user lacks. It only reads.
 *
 * The verdicts come from the functions with which the engine judges a statement.
 * They cover tables and routines, not statements: the engine may still refuse a
 * statement for its syntax.
 */

#include "rm-agent/db/db.h"

enum check_write { CHECK_INSERT, CHECK_UPDATE, CHECK_DELETE, CHECK_WRITES };

enum check_state {
	CHECK_PROTECTED,
	CHECK_PARTLY, /* refused for some columns or rows */
	CHECK_REFUSED,
};

struct check_reason {
	struct check_reason *next;
	const char *code;  /* stable: "trigger", "no_key", … */
	struct bytes when; /* "if it assigns a or b"; empty: always */
	struct bytes what, remedy;
};

struct check_verdict {
	enum check_state state;
	struct check_reason *reasons;
};

struct check_table {
	struct bytes schema, name;
	struct check_verdict writes[CHECK_WRITES];
	bool read_only;  /* this user has no privilege to write it */
	bool id_counter; /* see id_counter.h */
	bool unlisted;   /* set by table_list_apply(); .writes is then void */
};

/* A function or procedure whose calls are refused. */
struct check_routine {
	struct bytes schema, name;
	bool is_procedure;
};

struct check_privilege {
	struct check_privilege *next;
	struct bytes what, remedy;
};

/* A write that is refused until it is declared; see image/undeclared.h. */
struct check_undeclared {
	struct check_undeclared *next;
	bool is_queue; /* and not a column */
	struct bytes what, remedy;
};

/* Lists of names end with NULL, and may be NULL. A name is "name" or "schema.name". */
struct check_options {
	const char *const *tables; /* only these */
	const char *const *trusted_tables, *const *trusted_functions;
	const char *undo_table; /* as in treaty_at_options */
	/* As in treaty_options. */
	const char *safe_tables, *version_columns, *data_columns;
};

struct check_report {
	struct check_table *tables;
	size_t n_tables;
	struct check_routine *routines;
	size_t n_routines;
	struct check_privilege *missing;
	struct check_undeclared *undeclared;
	/* Quoted names; the roles as of pg_grants_find_exposed(). Both may be empty. */
	struct bytes undo_table, exposed_roles;
	bool hides_list; /* set by table_list_apply(): this user may not read a list */
	const char *
		unknown; /* with E_NOTFOUND: the name in .tables that is no table's */
};

/* The report lives in the arena. The connection is left read-only.
 * OK, E_NOTFOUND, E_NOMEM, or as db_exec(). */
MUST_CHECK int at_check(struct db *db, const struct check_options *options,
			struct arena *arena, struct check_report *out);

#endif
