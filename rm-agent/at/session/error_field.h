#ifndef RM_AGENT_AT_SESSION_ERROR_FIELD_H
#define RM_AGENT_AT_SESSION_ERROR_FIELD_H

#include "rm-agent/db/db.h"

/* One field of PostgreSQL's last error, by its letter in the protocol, as UTF-8 in the arena.
 * Empty if the error lacks it. */
struct bytes error_field(struct db *db, struct arena *arena, uint8_t letter);

#endif
