#ifndef RM_AGENT_DB_ALIAS_H
#define RM_AGENT_DB_ALIAS_H

/*
 * DSNs that the program resolves for each new connection. The proxy gives the agent
 * such aliases, because its passwords and its databases' primaries change.
 */

#include "rm-agent/db/db.h"

#define DB_ALIAS_SCHEME "alias:"

/* Does the work of db_open() for the DSN "alias:NAME". `error` may be NULL. */
typedef int db_alias_resolver(void *ctx, const char *name, struct db **out,
			      const struct mem *mem, struct db_error *error);
/* Sets the process's resolver, before any thread opens an alias. */
void db_set_alias_resolver(db_alias_resolver *resolver, void *ctx);

/* db_begin() first calls `is_current`, which may run queries. If it returns false,
 * the connection counts as lost from then on. */
void db_set_begin_check(struct db *db,
			bool (*is_current)(void *ctx, struct db *db),
			void *ctx);
/* The resolver chose the server from these hosts. The text must outlive `db`. */
void db_set_host_list(struct db *db, const char *hosts);
/* The connection counts as lost once *epoch differs from `value`. */
void db_expire_with(struct db *db, const _Atomic unsigned *epoch,
		    unsigned value);

#endif
