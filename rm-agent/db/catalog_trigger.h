#ifndef RM_AGENT_DB_CATALOG_TRIGGER_H
#define RM_AGENT_DB_CATALOG_TRIGGER_H

/*
 * Judges a table's triggers, at each event by what runs there: catalog_set.c
 * those that set columns of the row, catalog_trigger.c those that raise errors
 * and all others.
 */

#include "rm-agent/db/catalog_build.h"
#include "sqlparse/trigger/trigger.h"

struct trigger {
	struct value name;
	const bool *of; /* an UPDATE fires it only for these columns; or NULL */
	/* Empty where it does not fire, or is not understood. */
	struct sql_trigger insert, update, delete;
};

/* Add a trigger. One with an empty body may do anything. E_NOMEM. */
MUST_CHECK int build_trigger(struct build *b, struct value name,
			     const struct sql_trigger_def *def);

/* The same from its CREATE TRIGGER; `body` is for PostgreSQL. E_NOMEM. */
MUST_CHECK int build_trigger_text(struct build *b, struct value name,
				  struct bytes text, struct bytes body);

/* Judge their assignments; build_triggers() calls it. E_NOMEM. */
MUST_CHECK int build_setters(struct build *b);

bool build_is_set_at_insert(const struct build *b, size_t column);

#endif
