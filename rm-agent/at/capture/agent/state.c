#include "rm-agent/at/capture/agent/state.h"

#include "base/decimal.h"
#include "base/os/clock.h"
#include "rm-agent/at/resource/resource_impl.h"

#include <stdatomic.h>
#include <stdio.h>

#define SWITCHING_POLL_MS 20 /* an install or uninstall is under way */

static atomic_bool seen;

static int run_query(struct db *db, const char *sql, const char *param,
		     bool keep, struct arena *arena, struct db_result *out)
{
	const struct value value = { VALUE_TEXT, bytes_of(param) };
	const struct db_stmt stmt = { .sql = bytes_of(sql),
				      .params = &value,
				      .n_params = param != NULL,
				      .keep = keep };

	return db_exec(db, &stmt, arena, out);
}

int capture_query(struct db *db, const char *sql, const char *param,
		  struct arena *arena, struct db_result *out)
{
	return run_query(db, sql, param, false, arena, out);
}

int capture_kept_query(struct db *db, const char *sql, const char *param,
		       struct arena *arena, struct db_result *out)
{
	return run_query(db, sql, param, true, arena, out);
}

static void take_state(const struct db_result *r, struct capture_state *out)
{
	const struct bytes format = db_value(r, 0, 0).data;
	const struct bytes mode = db_value(r, 0, 1).data;
	const struct bytes id = db_value(r, 0, 2).data;
	const struct bytes grant = db_value(r, 0, 3).data;

	out->mode = CAPTURE_OFF;
	if (bytes_equal(mode, BYTES("on")))
		out->mode = CAPTURE_ON;
	if (bytes_equal(mode, BYTES("stopping")))
		out->mode = CAPTURE_STOPPING;
	(void)snprintf(out->id, sizeof out->id, "%.*s", (int)id.len, id.data);
	(void)snprintf(out->format, sizeof out->format, "%.*s", SPAN(format));
	out->version = (unsigned)decimal_prefix(db_value(r, 0, 4).data);
	out->wait_reads = r->n_columns > 5 &&
			  bytes_equal(db_value(r, 0, 5).data, BYTES("true"));
	out->has_agent = r->n_columns > 6 &&
			 bytes_equal(db_value(r, 0, 6).data, BYTES("t"));
	if (r->n_columns > 6 && bytes_equal(format, BYTES(CAPTURE_FORMAT)))
		(void)snprintf(out->missing_grant, sizeof out->missing_grant,
			       "%.*s", SPAN(grant));
	if (!bytes_equal(format, BYTES(CAPTURE_FORMAT)))
		(void)snprintf(
			out->refusal, sizeof out->refusal,
			"the schema treaty_at has format %.*s, and this agent knows format " CAPTURE_FORMAT
			"; upgrade it",
			(int)format.len, format.data);
	else if (grant.len > 0)
		(void)snprintf(
			out->refusal, sizeof out->refusal,
			"this database uses capture, and the user of phase two could not undo a write; as the admin, run: %.*s",
			(int)grant.len, grant.data);
}

/* `found` says whether the schema may be used, and whether it has treaty_at.version(). */
static const char *state_query(const struct db_result *found)
{
	/* A dump without privileges was restored. */
	if (!bytes_equal(db_value(found, 0, 0).data, BYTES("t")))
		return "SELECT '" CAPTURE_FORMAT
		       "', 'on', '', 'treaty at install DSN --grant ' || current_user, 0";
	if (!bytes_equal(db_value(found, 0, 1).data, BYTES("t")))
		return "SELECT format, mode, id, missing_grant, 1 FROM treaty_at.state()";
	return "SELECT format, mode, id, missing_grant, treaty_at.version(), treaty_at.settings() ->> 'wait_reads',"
	       " CASE WHEN missing_grant IS NOT NULL THEN treaty_at.has_agent() END FROM treaty_at.state()";
}

int capture_read_state(struct db *db, struct capture_state *out)
{
	struct capture_state state = { .mode = CAPTURE_ABSENT };
	struct db_result r = { 0 };
	struct arena arena;
	int rc = OK;

	arena_init(&arena, &mem_heap, 0);
	if (db_dialect(db) == DIALECT_POSTGRES)
		rc = capture_kept_query(
			db,
			"SELECT pg_catalog.has_schema_privilege(n.oid, 'USAGE'),"
			" EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = n.oid AND proname = 'version')"
			" FROM pg_catalog.pg_namespace n, pg_catalog.pg_proc p"
			" WHERE n.nspname = 'treaty_at' AND p.pronamespace = n.oid AND p.proname = 'state'",
			NULL, &arena, &r);
	if (rc == OK && r.n_rows > 0)
		rc = capture_kept_query(db, state_query(&r), NULL, &arena, &r);
	if (rc == OK && r.n_rows > 0)
		take_state(&r, &state);
	if (rc == OK)
		*out = state;
	arena_fini(&arena);
	return rc;
}

static int read_from_pool(struct at_resource *r, struct capture_state *out)
{
	struct db_error error;
	int rc = E_CLOSED;

	/* The server may have closed every idle connection of the pool. */
	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take_unchecked(r, &error, &rc);

		if (!db)
			return rc;
		rc = capture_read_state(db, out);
		resource_give(r, db);
	}
	return rc;
}

static bool has_expired(const struct capture_cache *c)
{
	const bool switching = c->state.mode == CAPTURE_OFF ||
			       c->state.mode == CAPTURE_STOPPING;

	return !c->reading &&
	       (c->read_ms == 0 ||
		clock_ms() - c->read_ms >=
			(switching ? SWITCHING_POLL_MS : CAPTURE_POLL_MS));
}

struct capture_state capture_state_of(struct at_resource *r, bool now)
{
	struct capture_cache *c = &r->capture;
	struct capture_state state;
	bool reads;

	pthread_mutex_lock(&r->lock);
	state = c->state;
	reads = r->log.dialect == DIALECT_POSTGRES && !r->stopping &&
		(now || has_expired(c));
	c->reading |= reads;
	pthread_mutex_unlock(&r->lock);
	if (!reads)
		return state;

	reads = read_from_pool(r, &state) == OK;
	if (state.mode != CAPTURE_ABSENT)
		atomic_store(&seen, true);
	/* Before any writer can see the new state. After a failure, the next read tries again. */
	if (reads && r->delegates && !capture_needs_agent(&state) &&
	    agent_resource_announce(r->link.treatyd, bytes_of(r->id)) == OK)
		r->delegates = false;
	pthread_mutex_lock(&r->lock);
	if (reads &&
	    capture_is_in_use(state.mode) != capture_is_in_use(c->state.mode))
		LOG_INFO(capture_is_in_use(state.mode)
				 ? "the database uses capture"
				 : "the database uses the parser again",
			 LOG_S("resource", r->id));
	if (reads && capture_is_outdated(&state) &&
	    !capture_is_outdated(&c->state))
		LOG_WARN(
			capture_is_too_old(state.version)
				? "capture's functions are outdated, so global transactions are refused; run \"treaty at install\" again"
				: "capture's functions are outdated; run \"treaty at install\" again",
			LOG_S("resource", r->id));
	if (reads)
		c->state = state;
	c->read_ms = clock_ms();
	c->reading = false;
	pthread_mutex_unlock(&r->lock);
	return state;
}

struct gate_cache *capture_gates(struct at_resource *r)
{
	return &r->gates;
}

enum capture_mode capture_known_mode(struct at_resource *r)
{
	enum capture_mode mode;

	pthread_mutex_lock(&r->lock);
	mode = r->capture.state.mode;
	pthread_mutex_unlock(&r->lock);
	return mode;
}

bool capture_was_seen(void)
{
	return atomic_load(&seen);
}
