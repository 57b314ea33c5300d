#ifndef RM_AGENT_DB_MY_MY_GRANTS_H
#define RM_AGENT_DB_MY_MY_GRANTS_H

/*
 * Reads the result of SHOW GRANTS. Unlike information_schema, it includes the session's
 * active roles, and MySQL's partial revokes.
 */

#include "rm-agent/db/db.h"

struct my_grants {
	struct db_result lines;
	bool literal_names; /* partial_revokes: a database's name is no pattern */
};

/* Whether the session has the privilege on the whole table. An empty `schema` asks for
 * every database. A pattern with wildcards does not count, because a nearer one may hide it. */
bool my_grants_allow(const struct my_grants *g, const char *privilege,
		     struct bytes schema, struct bytes table);

#endif
