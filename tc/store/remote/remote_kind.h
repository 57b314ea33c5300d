#ifndef TC_STORE_REMOTE_REMOTE_KIND_H
#define TC_STORE_REMOTE_REMOTE_KIND_H

/*
 * What one kind of database does in its own way: its URL, its sessions, its SQL.
 * PostgreSQL is in the files pg_*.c, MariaDB and MySQL are in my_*.c.
 */

#include "tc/store/remote/remote_link.h"
#include "tc/store/remote/remote_sql.h"

struct remote_kind {
	const struct remote_sql *sql;
	/* Fill in .url, .schema and .name. E_INVALID with *error, E_NOMEM. */
	int (*read_url)(struct remote_place *p, const char *url,
			struct buf *error);

	/* l->session. E_AGAIN, E_IO, E_NOMEM. */
	int (*open)(struct remote_link *l);
	void (*close)(void *session);
	/* As remote_link_run(), with a session that is open. Results of those before an
	 * error may be left. */
	int (*run)(struct remote_link *l, const char *doing,
		   struct remote_statement *statements, size_t n);

	struct bytes (*value)(const struct remote_result *r, int row,
			      int column);
	uint64_t (*number)(struct bytes value); /* NULL: 0 */
	void (*clear)(void *native);

	/* Errors of remote_link_run(), here and below. Make the tables that are
	 * missing. */
	int (*make_tables)(struct remote_link *l);
	/* End the sessions of the coordinator that leads with this epoch. */
	int (*end_sessions)(struct remote_link *l, uint64_t epoch);
	/* As store_group_copies(). */
	int (*copies)(struct remote_link *l, enum group_copies *out);
	/* Once in each load: a number that another database does not have. Logs what
	 * is set there that may lose commits. */
	int (*identity)(struct remote_link *l, uint64_t *out);
};

/* The kind that a URL names. E_INVALID: none; E_UNSUPPORTED: this treatyd was built
 * without it; *error. */
MUST_CHECK int remote_kind_find(const char *url,
				const struct remote_kind **kind,
				struct buf *error);

/* For who implements them: the story of an error, with what to do about it. Returns
 * `err`. */
int remote_link_refuse(struct remote_link *l, int err, const char *doing,
		       const char *text, const char *advice);

extern const struct remote_kind pg_kind, my_kind;

#endif
