#ifndef TC_STORE_REMOTE_REMOTE_KIND_H
#define TC_STORE_REMOTE_REMOTE_KIND_H

/* The interface of a dialect: its URLs, its connections and its SQL. PostgreSQL is in
 * pg/, MariaDB and MySQL are in my/. */

#include "tc/store/remote/remote_link.h"
#include "tc/store/remote/remote_sql.h"

/* The database server's present condition. */
struct remote_status {
	uint64_t wall_ms;         /* its clock */
	uint64_t replica_wait_ms; /* as in struct group_view */
};

struct remote_kind {
	const struct remote_sql *sql;
	bool put_node_waits; /* for a synchronous replica, like other commits */
	/* Fill in .url, .schema and .name. E_INVALID with *error, E_NOMEM. */
	int (*read_url)(struct remote_place *p, const char *url,
			struct buf *error);

	/* Sets l->session; `password` may be NULL. E_AGAIN, E_IO, E_INVALID, E_NOMEM. */
	int (*open)(struct remote_link *l, const char *password);
	void (*close)(void *session);
	/* As remote_link_run(), on an open connection. After an error, results of earlier
	 * statements may be left. */
	int (*run)(struct remote_link *l, const char *doing,
		   struct remote_statement *statements, size_t n);

	struct bytes (*value)(const struct remote_result *r, int row,
			      int column);
	uint64_t (*number)(struct bytes value); /* NULL: 0 */
	void (*clear)(void *native);

	/* The rest return errors of remote_link_run(). This one creates missing
	 * tables. */
	int (*make_tables)(struct remote_link *l);
	/* End the sessions of the coordinator that leads with this epoch. */
	int (*end_sessions)(struct remote_link *l, uint64_t epoch);
	/* Works without the store's tables, too. */
	int (*status)(struct remote_link *l, struct remote_status *out);
	/* As store_group_copies(). */
	int (*copies)(struct remote_link *l, enum group_copies *out);
	/* Optional; called once in each load. Logs server settings that may lose
	 * commits. */
	void (*check_settings)(struct remote_link *l);
};

/* Finds the dialect of a URL. E_INVALID: unknown; E_UNSUPPORTED: not in this build;
 * *error has the text. */
MUST_CHECK int remote_kind_find(const char *url,
				const struct remote_kind **kind,
				struct buf *error);

/* For dialects: sets the link's error text, and returns `err`. */
int remote_link_refuse(struct remote_link *l, int err, const char *doing,
		       const char *text, const char *advice);

extern const struct remote_kind pg_kind, my_kind;

#endif
