#ifndef RM_AGENT_DB_VALUE_RULE_H
#define RM_AGENT_DB_VALUE_RULE_H

/*
 * Value rules: which global locks a constraint needs, so that no global
 * transaction makes another one impossible to undo.
 *
 * A plain unique index and a foreign key between equal types need only what
 * catalog_table.uniques and .links say. A rule describes every other constraint
 * that relates rows to each other. Its locks are taken in addition to those, so
 * that agents of 0.2.0, which know no rules, stay excluded.
 *
 * Two rows that the constraint could take for equal must get the same lock key.
 * Where that cannot be computed exactly, the key is coarser.
 */

#include "rm-agent/db/catalog_build.h"

/* How a column enters a lock key. PostgreSQL's reader selects the letters. */
enum value_match {
	/* By its lock text (catalog_column.lock), or by its value if it has none. */
	MATCH_LOCK_TEXT = 't',
	MATCH_VALUE = 'v',
	/* By its value, without differences of padding, ASCII case and number
	 * format; a timestamp at midnight is its date. */
	MATCH_LOOSE = 'l',
	/* MySQL: by its lock text, without the weights of trailing blanks. */
	MATCH_UNPADDED = 'p',
	MATCH_ANY = 'a', /* all values but NULL share one key */
	/* It is not in the key, but a change of it may free or take the value: a
	 * predicate or an expression uses it. */
	MATCH_WATCHED = 'w',
};

enum value_role {
	/* The table has the value at most once, or foreign keys refer to it. The
	 * lock is exclusive. */
	ROLE_OWNS = 'o',
	/* A foreign key of this table relies on the value. The lock is shared. */
	ROLE_REFERS = 'r',
	/* Rows with this key may exclude each other. Freeing the value takes an
	 * exclusive lock and taking it a shared one, so INSERTs run in parallel. */
	ROLE_EXCLUDES = 'x',
	/* The same, and NULL is a value like any other. */
	ROLE_EXCLUDES_NULL = 'n',
};

struct value_part {
	struct bytes name; /* of the column in the table that has the value */
	size_t column;     /* its place, or its partner's, in this table */
	enum value_match match;
};

struct value_rule {
	enum value_role role;
	struct bytes schema, table; /* the table that has the value */
	const struct value_part *parts;
	size_t n;
};

/* Read .rules of a table whose description is otherwise complete, and .derived
 * on PostgreSQL. Codes as db_exec(). */
MUST_CHECK int value_rules_load(struct build *b);

/* ---- for the readers of the three databases ---- */

/* Append a rule without parts; value_rule_part() adds up to `room`. E_NOMEM. */
MUST_CHECK int value_rule_begin(struct build *b, enum value_role role,
				struct bytes schema, struct bytes table,
				size_t room);
/* Add a part to the last rule. */
void value_rule_part(struct build *b, struct bytes name, size_t column,
		     enum value_match match);
/* Start the rule for this table's side of a foreign key. E_NOMEM. */
MUST_CHECK int value_rule_begin_link(struct build *b,
				     const struct catalog_link *link);
/* Add the link's column pair `i` to it. */
void value_rule_link_part(struct build *b, const struct catalog_link *link,
			  size_t i, enum value_match match);

MUST_CHECK int value_rules_load_pg(struct build *b);
MUST_CHECK int value_rules_load_my(struct build *b);
MUST_CHECK int value_rules_load_lite(struct build *b);

#endif
