#include "rm-agent/at/capture/branch.h"

#include "base/decimal.h"
#include "base/os/clock.h"
#include "base/wire/sql_summary.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/session/branch_sql.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/wrapped.h"
#include "undo/pg_row.h"

#include <inttypes.h>

#define KEYS_MAX_DEFAULT 1000 /* while the coordinator's limit is not known */

/* An agent's time to check a restarted server, as in treaty_at.registration(). */
#define AGENT_WAIT_MS 3000
#define AGENT_POLL_MS 50

/* The columns of treaty_at.close_branch(). */
enum { SEAL_SCHEMA, SEAL_TABLE, SEAL_VERB, SEAL_ROWS, SEAL_KEY };

static bool lacks_agent(struct treaty_at *at, const struct capture_state *s)
{
	return at_resource_delegates(at->resource) && capture_needs_agent(s) &&
	       !s->has_agent;
}

int capture_branch_check_right(struct treaty_at *at)
{
	const uint64_t until_ms = clock_ms() + AGENT_WAIT_MS;
	struct capture_state state = capture_state_of(at->resource, false);

	if (state.refusal[0] &&
	    !(state.has_agent && at_resource_delegates(at->resource)))
		state = capture_state_of(at->resource, true);
	while (lacks_agent(at, &state) && clock_ms() < until_ms) {
		clock_sleep_ms(AGENT_POLL_MS);
		state = capture_state_of(at->resource, true);
	}
	if (lacks_agent(at, &state))
		return at_fail(
			at, E_DENIED,
			"refused: no agent has accepted the database %s since its server started, so nothing would end the branch; run \"treaty agent --database URL\". If this service is to run phase two itself, the admin runs: %s",
			at_resource_id(at->resource), state.missing_grant);
	if (state.has_agent && at_resource_delegates(at->resource))
		return OK;
	return state.refusal[0]
		       ? at_fail(at, E_DENIED, "refused: %s", state.refusal)
		       : OK;
}

static struct value number_value(struct arena *arena, uint64_t n)
{
	struct buf text;

	buf_init(&text, &arena->as_mem);
	buf_printf(&text, "%" PRIu64, n);
	return (struct value){ VALUE_INT, buf_bytes(&text) };
}

int capture_branch_seal(struct treaty_at *at, struct treaty_tx *tx,
			struct db_stmt *out)
{
	struct arena *arena = &at->local.arena;
	struct value *params = arena_array(arena, 3, sizeof *params);
	const uint64_t keys_max = at->link.lock_keys_max(at->link.ctx);

	if (params) {
		params[0] = (struct value){ VALUE_TEXT,
					    bytes_of(at->link.xid(tx)) };
		params[1] = number_value(arena, at->opt.rows_max);
		params[2] = number_value(arena, keys_max ? keys_max
							 : KEYS_MAX_DEFAULT);
	}
	if (!params || params[1].data.len == 0 || params[2].data.len == 0)
		return at_fail(at, E_NOMEM, "out of memory");
	/* A deferred trigger may write, and must do so before the seal. */
	out[0] = (struct db_stmt){ .sql = BYTES(
					   "SET CONSTRAINTS ALL IMMEDIATE") };
	out[1] = (struct db_stmt){
		.sql = BYTES(
			"SELECT * FROM treaty_at.close_branch($1, $2, $3, true)"),
		.params = params,
		.n_params = 3,
		.keep = true,
	};
	return OK;
}

/* ---- keys ---- */

static int add_key(struct lock_keys *keys, struct buf *key, bool shared)
{
	int rc = buf_error(key);

	if (rc == OK)
		rc = lock_keys_add_key(keys, buf_bytes(key), shared);
	buf_clear(key);
	return rc;
}

static int init_keys(struct treaty_at *at, struct arena *arena, const char *xid,
		     struct lock_keys *keys)
{
	const struct bytes resource = bytes_of(at_resource_id(at->resource));
	int rc = lock_keys_init(keys, arena, resource);
	struct buf key;

	buf_init(&key, &arena->as_mem);
	capture_put_key(&key, resource, bytes_of(xid));
	return rc == OK ? add_key(keys, &key, false) : rc;
}

/* `text` is the row's key as capture lists it. */
static int add_row_key(struct lock_keys *keys, struct bytes schema,
		       struct bytes name, struct bytes text)
{
	struct buf key, table;
	struct value *parts;
	size_t n;
	const int rc = pg_row_parse(text, keys->arena, &parts, &n);

	if (rc != OK)
		return rc;
	buf_init(&key, &keys->arena->as_mem);
	buf_init(&table, &keys->arena->as_mem);
	table_put_name(&table,
		       &(struct table){ .schema = schema, .name = name });
	lock_key_begin(&key, keys->resource, buf_bytes(&table));
	for (size_t k = 0; k < n; k++)
		lock_key_value(&key, parts[k].data);
	return buf_error(&table) == OK ? add_key(keys, &key, true) : E_NOMEM;
}

/* `letter` is the field's in PostgreSQL's protocol. The message comes first, and is not found. */
static struct bytes error_field(struct bytes fields, char letter)
{
	const char start[] = { '\0', letter };
	const char *found = fields.len ? memmem(fields.data, fields.len, start,
						sizeof start)
				       : NULL;

	return bytes_of(found ? found + sizeof start : "");
}

int capture_branch_keep_key(struct treaty_at *at, const char *holder)
{
	const struct bytes fields = buf_bytes(&at->error.fields);
	struct lock_keys keys = { 0 };
	int rc = init_keys(at, &at->call_arena, holder, &keys);

	if (rc == OK && error_field(fields, 'c').len > 0)
		rc = add_row_key(&keys, error_field(fields, 's'),
				 error_field(fields, 't'),
				 error_field(fields, 'c'));
	rc = rc == OK ? local_keep_keys(at, &keys)
		      : at_fail(at, rc, "out of memory for lock keys");
	lock_keys_fini(&keys);
	return rc;
}

static int add_row_keys(struct lock_keys *keys, const struct db_result *sealed)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < sealed->n_rows; i++)
		if (db_value(sealed, i, SEAL_KEY).type != VALUE_NULL)
			rc = add_row_key(keys,
					 db_value(sealed, i, SEAL_SCHEMA).data,
					 db_value(sealed, i, SEAL_TABLE).data,
					 db_value(sealed, i, SEAL_KEY).data);
	return rc;
}

/* ---- the branch ---- */

static void put_summary(struct buf *out, struct treaty_at *at,
			const struct db_result *sealed)
{
	struct sql_summary s = { 0 };

	for (size_t i = 0; i < sealed->n_rows; i++) {
		struct sql_summary_line line = {
			.verb = db_value(sealed, i, SEAL_VERB).data,
			.schema = db_value(sealed, i, SEAL_SCHEMA).data,
			.table = db_value(sealed, i, SEAL_TABLE).data,
		};

		if (decimal_read(db_value(sealed, i, SEAL_ROWS).data,
				 UINT64_MAX, &line.rows))
			sql_summary_add_rows(&s, line);
	}
	branch_sql_put_lines(out, at, &s);
}

static bool only_locks(const struct db_result *sealed)
{
	return bytes_equal(db_value(sealed, 0, SEAL_VERB).data, BYTES("LOCK"));
}

static int register_branch(struct treaty_at *at, struct treaty_tx *tx,
			   const struct db_result *sealed, uint64_t *branch)
{
	struct arena *arena = &at->local.arena;
	struct agent_branch b = { .mode = MODE_AT,
				  .only_locks = only_locks(sealed) };
	struct agent_conflict conflict = { 0 };
	char stamp[IDENTITY_STAMP_MAX];
	struct lock_keys keys = { 0 };
	struct buf summary, data;
	int rc = init_keys(at, arena, at->link.xid(tx), &keys);

	if (rc == OK)
		rc = add_row_keys(&keys, sealed);
	buf_init(&summary, &arena->as_mem);
	put_summary(&summary, at, sealed);
	buf_init(&data, &arena->as_mem);
	buf_printf(&data, CAPTURE_DATA_PREFIX "%s\"}",
		   capture_state_of(at->resource, false).id);
	if (rc != OK || buf_error(&summary) != OK || buf_error(&data) != OK) {
		lock_keys_fini(&keys);
		return at_fail(at, E_NOMEM, "out of memory for the branch");
	}
	b.resource = keys.resource;
	b.sql = buf_bytes(&summary);
	b.application_data = buf_bytes(&data);
	b.participant = identity_stamp(at_resource_identity(at->resource),
				       at->db, stamp);
	b.lock_keys = keys.keys;
	b.n_lock_keys = keys.n;
	b.n_shared_keys = keys.n_shared;
	/* Just after the install, a branch of the parser may still have one of the keys. */
	b.wait_ms = EXPLICIT_WAIT_MS;
	rc = at->link.enlist(at->link.ctx, tx, &b, branch, &conflict);
	lock_keys_fini(&keys);
	if (b.only_locks && kept_locks_are_needless(rc))
		return at_db_code(
			at,
			db_command(
				at->db,
				"DO 'BEGIN PERFORM treaty_at.drop_kept_locks(); END'"),
			"committing the local transaction");
	if (rc != OK && conflict.holder[0])
		return at_fail_conflict(at, rc, &conflict);
	/* Nothing is unknown: the local transaction rolls back, so the branch has no rows. */
	return rc == OK ? OK
			: at_fail_agent(at, rc == E_UNKNOWN ? E_TIMEOUT : rc);
}

int capture_branch_commit(struct treaty_at *at, struct treaty_tx *tx,
			  const struct db_result *sealed, struct at_run *run)
{
	uint64_t branch = 0;
	int rc = OK;

	if (sealed->n_rows > 0) {
		at->local.capture.wrote |= !only_locks(sealed);
		rc = capture_branch_check_right(at);
		if (rc == OK)
			rc = home_admit_server(at);
		if (rc == OK)
			rc = register_branch(at, tx, sealed, &branch);
	}
	if (rc == OK)
		rc = local_commit(at, run);
	if (rc == E_UNKNOWN)
		return rc;
	if (rc != OK) {
		if (branch)
			at->link.failed(at->link.ctx, tx, branch);
		local_abandon(at);
		return rc;
	}
	at->stats.branches += branch != 0;
	local_end_pending(at, PENDING_DONE);
	local_reset(at);
	return OK;
}
