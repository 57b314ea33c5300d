#ifndef SQLPARSE_TRIGGER_TRIGGER_H
#define SQLPARSE_TRIGGER_TRIGGER_H

/*
 * Reads triggers that write no other row: those that set columns of the new row
 * (NEW.updated_at := now()) and those that raise an error.
 *
 * Rules
 * -----
 *  - Assignments, RAISE or SIGNAL, IF and RETURN, over constants, columns of the
 *    row, clocks, and functions whose result depends on their arguments alone.
 *    Anything else that can run at the event, such as a query or a function of
 *    the application, is E_UNSUPPORTED.
 *  - The texts handed out are SQL about one row of the table, its columns
 *    quoted and without a table's name in front. That row is NEW, or OLD at a
 *    DELETE.
 *
 * Pure.
 */

#include "base/arena.h"
#include "sqlparse/sql.h"

enum sql_event { SQL_ON_INSERT = 1, SQL_ON_UPDATE = 2, SQL_ON_DELETE = 4 };

/* A trigger's definition. */
struct sql_trigger_def {
	enum sql_dialect dialect;
	unsigned events; /* of enum sql_event */
	bool after;      /* or for each statement: it cannot change the row */
	struct sql_name *of; /* UPDATE OF */
	size_t n_of;
	struct bytes when; /* its own condition; may be empty */
	/* If there are any, .when is false at an UPDATE that changes none of them. */
	struct sql_name *changed;
	size_t n_changed;
	/* PostgreSQL: the source of a function in PL/pgSQL. MySQL: the statement
	 * behind FOR EACH ROW. SQLite: BEGIN … END. Empty: unknown. */
	struct bytes body;
};

enum sql_when {
	SQL_ALWAYS,
	SQL_IF,    /* .condition holds for the new row */
	SQL_MAYBE, /* it depends on more than the new row */
};

/* NEW.column = value */
struct sql_set {
	struct sql_name column;
	enum sql_when when;
	struct bytes condition;
	bool frozen;        /* the value is OLD.column */
	bool counts;        /* … is OLD.column and a number more */
	bool clock;         /* … is a time, another one each time */
	struct bytes value; /* … is this, else */
};

/* What a trigger does at one event. */
struct sql_trigger {
	struct sql_set *sets;
	size_t n_sets;
	/* Columns that .condition and .value are made of. */
	struct sql_name *reads;
	size_t n_reads;
	/* SQLite sets clocks by UPDATE own_table SET … WHERE own_key = NEW.own_key;
	 * the caller must check that this means the row itself. */
	struct sql_name own_table, own_key;

	/* It raises an error for the rows for which this is true; may be empty. */
	struct bytes raises;
	/* It may also raise one always, or depending on both OLD and NEW. */
	bool compares;
	/* Its conditions depend on more than the rows: a clock, or a setting. */
	bool unpredictable;
	/* The columns that its conditions read; .tests_all: the whole row. */
	struct sql_name *tested;
	size_t n_tested;
	bool tests_all;

	struct bytes
		stopped_at; /* E_UNSUPPORTED: the name there, if it is one */
};

/* Read a CREATE TRIGGER of SQLite, or as pg_get_triggerdef() prints it (without
 * a body). OK, E_UNSUPPORTED, E_NOMEM. */
MUST_CHECK int sql_trigger_def_read(struct sql_trigger_def *out,
				    struct arena *arena,
				    enum sql_dialect dialect,
				    struct bytes text);

/* OK, E_UNSUPPORTED, E_NOMEM. */
MUST_CHECK int sql_trigger_read(struct sql_trigger *out, struct arena *arena,
				const struct sql_trigger_def *def,
				enum sql_event event);

/* The names in the body of a function, in SQL or a procedural language. */
struct sql_routine {
	bool writes;  /* it has a statement that may write, or dynamic SQL */
	bool queries; /* it has a FROM */
	struct sql_call *calls; /* every name in front of a bracket */
	size_t n_calls;
	struct sql_name *names; /* all others, keywords too */
	size_t n_names;
};

/* OK, E_UNSUPPORTED (it cannot be cut into tokens), E_NOMEM. */
MUST_CHECK int sql_routine_read(struct sql_routine *out, struct arena *arena,
				enum sql_dialect dialect, struct bytes body);

#endif
