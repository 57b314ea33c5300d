#ifndef RM_AGENT_AT_CAPTURE_AGENT_STATE_H
#define RM_AGENT_AT_CAPTURE_AGENT_STATE_H

/*
 * Whether a PostgreSQL database uses capture (capture/README.md) or the parser.
 *
 * An agent's answer may be up to CAPTURE_POLL_MS old. That is safe, because the
 * database itself refuses to commit a branch of the wrong kind.
 */

#include "rm-agent/db/db.h"

#include <pthread.h>

#define CAPTURE_FORMAT  "1"
#define CAPTURE_POLL_MS 1000

/* Versions of the database's functions: this release's, and the oldest with which a client works.
 * Phase two works with every version. */
#define CAPTURE_VERSION        7
#define CAPTURE_VERSION_OLDEST 6
#define CAPTURE_VERSION_DRAIN  2

enum capture_mode {
	CAPTURE_ABSENT,
	CAPTURE_OFF, /* installed, and the parser is in use */
	CAPTURE_ON,
	CAPTURE_STOPPING, /* still in use, but about to be uninstalled */
};

struct capture_state {
	enum capture_mode mode;
	char id[40]; /* of the installation */
	char format[12];
	unsigned version; /* of its functions; 0 if unknown */
	bool wait_reads;  /* the database is set up for reads that wait */
	/* Why this user must not write or run phase two; "" if it may. */
	char refusal[320];
	char missing_grant
		[200]; /* the statement that would lift that refusal, if it is one GRANT */
	bool has_agent; /* with it: an agent has accepted this server since its start */
};

static inline bool capture_is_in_use(enum capture_mode mode)
{
	return mode == CAPTURE_ON || mode == CAPTURE_STOPPING;
}

/* Whether this user may write if another one runs phase two. */
static inline bool capture_needs_agent(const struct capture_state *s)
{
	return capture_is_in_use(s->mode) && s->missing_grant[0];
}

static inline bool capture_is_outdated(const struct capture_state *s)
{
	return s->version > 0 && s->version < CAPTURE_VERSION;
}

static inline bool capture_is_too_old(unsigned version)
{
	return version > 0 && version < CAPTURE_VERSION_OLDEST;
}

/* Another kind of database has CAPTURE_ABSENT. Codes as db_exec(). */
MUST_CHECK int capture_read_state(struct db *db, struct capture_state *out);

/* Runs a statement with one text parameter, or with none if that is NULL. */
MUST_CHECK int capture_query(struct db *db, const char *sql, const char *param,
			     struct arena *arena, struct db_result *out);
/* The same for a text that every rollback sends. The connection keeps its plan. */
MUST_CHECK int capture_kept_query(struct db *db, const char *sql,
				  const char *param, struct arena *arena,
				  struct db_result *out);

/* ---- the state of a resource, as phase two's user sees it; thread-safe ---- */

struct at_resource;
struct gate_cache;

struct capture_cache {
	struct capture_state
		state;    /* under the resource's lock, as the others */
	uint64_t read_ms; /* 0: never */
	bool reading;
};

/* Reads it again if it has expired, or with `now`. If that fails, the last state stays. */
struct capture_state capture_state_of(struct at_resource *r, bool now);
struct gate_cache *capture_gates(struct at_resource *r);
/* The last known mode. Asks no server. */
enum capture_mode capture_known_mode(struct at_resource *r);
/* Whether any resource of this process has ever found an installation. */
bool capture_was_seen(void);

#endif
