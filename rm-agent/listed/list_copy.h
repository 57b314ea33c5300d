#ifndef RM_AGENT_LISTED_LIST_COPY_H
#define RM_AGENT_LISTED_LIST_COPY_H

/*
 * A resource's copy of its database's list of tables, and the agent's part of the rules in
 * base/wire/listed_tables.h. Thread-safe.
 */

#include "base/wire/listed_tables.h"
#include "rm-agent/agent.h"
#include "rm-agent/db/db.h"

#include <pthread.h>

/* A copy is read again at this age. */
#define LIST_COPY_REFRESH_MS (LISTED_VALID_MS / 2)

enum list_state { LIST_ABSENT, LIST_CHANGING, LIST_PENDING, LIST_ENFORCED };

struct list_copy {
	pthread_mutex_t lock; /* guards what follows */
	enum list_state state;
	uint64_t version;
	struct buf names;
	uint64_t read_ms; /* when the query was sent */
	/* treatyd's last answer: to which version, after which agent_welcomes(), and what. */
	uint64_t answered_version, answered_welcome;
	bool is_confirmed;
};

void list_copy_init(struct list_copy *c);
void list_copy_fini(struct list_copy *c);

/* `db` is an idle connection of phase two. A table that it cannot see counts as absent. Codes as
 * db_exec(); after a failure the copy expires. */
MUST_CHECK int list_copy_read(struct list_copy *c, struct db *db);

/* Whether the database has a list, and the copy is LIST_COPY_REFRESH_MS old. */
bool list_copy_is_old(struct list_copy *c);
/* Whether list_copy_report() has not had an answer on treatyd's present connection. */
bool list_copy_is_unreported(struct list_copy *c, struct treaty *t);

/* Reports the list for each of the database's resource ids, and stores treatyd's answer in the
 * database. Codes as db_exec(), or E_STATE if treatyd cannot take it. Sets treaty_last_error(). */
MUST_CHECK int list_copy_report(struct list_copy *c, struct db *db,
				struct treaty *t, const char *database,
				const char *const *resources);

/* Copies the names into the arena if statements may be forwarded by them. Returns until when,
 * by clock_ms(), or 0. */
uint64_t list_copy_get(struct list_copy *c, struct treaty *t,
		       struct arena *arena, struct bytes *names);

#endif
