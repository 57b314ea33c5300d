#ifndef RM_AGENT_IDENTITY_IDENTITY_H
#define RM_AGENT_IDENTITY_IDENTITY_H

/*
 * Follows the database behind one phase-two DSN through restarts and failovers, for
 * an AT or XA resource. README.md has the rules. Thread-safe.
 */

#include "rm-agent/agent.h"
#include "rm-agent/db/logins.h"
#include "rm-agent/identity/lineage.h"

#define IDENTITY_STAMP_MAX 144

struct identity;

/* The texts and .logins must outlive the identity. */
struct identity_options {
	const void *owner; /* the handle, for identity_find() */
	struct treaty *t;  /* NULL: it has no treatyd to send claims to */
	enum branch_mode mode;
	const char *dsn;
	struct logins *logins; /* of .dsn; only for identity_new() */
	const char *name;      /* the configured resource name, or NULL */
	bool may_create, no_thread;
	bool delegates; /* another agent runs phase two, and stores the identity */
	bool had_capture; /* identity_had_capture() of the DSN's previous database */
	void *resource;
	/* Asks to serve `id` as well: the native id, which a stored branch may name. */
	void (*serve_alias)(void *resource, struct bytes id);
	/* Asks to serve the DSN again, because its id has changed. May be NULL. */
	int (*renamed)(void *resource);
};

/* E_INVALID unless both reach one database. Other codes as db_exec(). This call,
 * identity_new() and identity_find() set treaty_last_error(). */
MUST_CHECK int identity_compare(struct db *app, struct db *own);

/* `own` is a new connection of the DSN. Codes as db_exec(). */
MUST_CHECK int identity_new(struct identity **out,
			    const struct identity_options *o, struct db *own);
/* Publishes it and starts its thread. `first` is the identity whose resource is
 * offered under this id, or NULL. Returns the resource to use: if the chain reaches
 * the instance already, that is another one, and nothing was started. */
void *identity_start(struct identity *id, struct identity *first);
/* Ends the thread and withdraws it. Both accept NULL. */
void identity_stop(struct identity *id);
void identity_free(struct identity *id);

const char *identity_resource_id(const struct identity *id);
/* Whether capture was ever found at its DSN. A restore may then bring a missing table back. */
bool identity_had_capture(const struct identity *id);
/* The next resource in the chain, or NULL. */
void *identity_next(const struct identity *id);

/* The resource that serves the instance which `db` reaches, or NULL. Of *like, .owner,
 * .mode, .name and .dsn count; without .dsn, any name matches. The resource learns
 * the credentials of .dsn. Codes as db_exec(). */
MUST_CHECK int identity_find(const struct identity_options *like, struct db *db,
			     void **resource);

/* Whether its server held the id at the last check. */
bool identity_is_holder(struct identity *id);
/* Whether another server held it, or may have. */
bool identity_is_copy(struct identity *id);
/* Whether the server was read-only at the last check. */
bool identity_is_standby(struct identity *id);
/* Changes with the instance and with those two answers. 0: the server is down or read-only,
 * or has another id now. */
uint64_t identity_version(struct identity *id);
/* Whether the last check has reached the server. */
bool identity_is_reachable(struct identity *id);
/* Whether an idle connection of the DSN is known to reach a former instance. */
bool identity_is_outdated(struct identity *id, const struct db *db);

/* MySQL: see lock_keys.server. Empty if the resource's name is configured. */
void identity_lock_prefix(struct identity *id, char out[INSTANCE_TEXT_MAX]);

/* May a branch write on `app`? E_DENIED, or as db_exec(), with *why. */
MUST_CHECK int identity_admit(struct identity *id, struct db *app,
			      struct buf *why);
/* The participant document of a branch on `app`. */
struct bytes identity_stamp(struct identity *id, const struct db *app,
			    char out[IDENTITY_STAMP_MAX]);

/* How a server relates to a branch. */
struct standing {
	/* NONE: it must not answer. PRESUMED: only if it has the branch. */
	enum succession succession;
	bool other_machine;  /* the branch's session id means nothing here */
	bool other_timeline; /* nor does its PostgreSQL transaction id */
	bool other_catalog;  /* nor do its tables' ids and creation times */
	char why[900];       /* unless PROVEN */
};

/* `own` is an idle connection of the DSN. Codes as db_exec() on it. */
MUST_CHECK int identity_judge(struct identity *id, struct db *own,
			      struct bytes participant, struct standing *out);
/* Whether the branch ran on another instance than the one that `own` reaches. It asks no
 * server, so behind a pooler it is up to two seconds late. */
bool identity_has_changed(struct identity *id, const struct db *own,
			  struct bytes participant);
/* The resource of the chain that gets the branch's command. */
void *identity_route(struct identity *first, struct bytes participant);

#endif
