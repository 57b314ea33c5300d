#ifndef RM_AGENT_AT_IMAGE_UNDECLARED_H
#define RM_AGENT_AT_IMAGE_UNDECLARED_H

/*
 * Refuses the writes of a global transaction that need a declaration: an INSERT into an outbox or
 * a job table, whose readers act before the decision, and one that adds 1 to a bare `version`,
 * which a rollback must advance if it is a counter, and restore if it is data.
 * capture/ddl/undeclared.sql has the same rules for capture.
 */

#include "rm-agent/at/session/wrapped.h"

struct catalog_table;

/* The settings of the same names; each may be NULL. */
struct declarations {
	const char *safe_tables, *version_columns, *data_columns;
};

/* These two append the reason to `why`, and a remedy to `remedy`, unless they return false. */
bool undeclared_queue(const struct catalog_table *t,
		      const struct declarations *d, struct buf *why,
		      struct buf *remedy);
bool undeclared_version(const struct catalog_table *t, size_t column,
			const struct declarations *d, struct buf *why,
			struct buf *remedy);

/* Before the statement. OK, or E_UNSUPPORTED or E_NOMEM with the connection's error. */
MUST_CHECK int undeclared_refuse_insert(struct work *w);
/* After it, for the images that it has added to the undo record. Codes likewise. */
MUST_CHECK int undeclared_refuse_count(struct work *w);
/* Whether undeclared_refuse_count() needs the images of a write to the target. */
bool undeclared_checks_images(const struct work *w);

#endif
