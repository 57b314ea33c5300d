#include "rm-agent/at/resource/undoing.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/*
 * Tells an undo table from one that has replaced it. A missing undo record proves that a
 * branch left no change only in the table that the branch wrote to, so each branch
 * carries hashes of its table's name and generation as its application data.
 *
 * The generation comes from the catalog, so it needs no privilege and no row. It also
 * changes when a table is rebuilt, and an agent's copy may be seconds old. Both can only
 * make a rollback without a record wait for an operator. On MySQL a restart or failover
 * can change it too, so the first write after one reads it again.
 */

#define DATA_PREFIX "{\"undo_table\":\""

/* The half of a generation that holds on every server and after a restart. */
#define PORTABLE_BITS ((uint64_t)UINT32_MAX)

/* The local half, and the portable one: a random comment that the agent puts into the
 * definition on MySQL and SQLite. */
static const char *const generation_sql[] = {
	[DIALECT_POSTGRES] =
		"SELECT pg_catalog.concat(c.oid, '.', c.relfilenode), '' FROM pg_catalog.pg_class c"
		" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
		" WHERE c.relname = $1::pg_catalog.name AND n.nspname = $2::pg_catalog.name AND c.relkind <> 'c'",
	[DIALECT_MYSQL] =
		"SELECT CONCAT('', UNIX_TIMESTAMP(CREATE_TIME)), TABLE_COMMENT"
		" FROM information_schema.TABLES WHERE TABLE_NAME = ? AND TABLE_SCHEMA = ? LIMIT 1",
	[DIALECT_SQLITE] =
		"SELECT '', sql FROM main.sqlite_master WHERE name = ? COLLATE NOCASE AND ? = 'main'",
};

int generation_read(const struct at_resource *r, struct db *db,
		    const char *suffix, uint64_t *out)
{
	struct value params[2] = { [1] = { VALUE_TEXT, r->log.schema } };
	const struct db_stmt stmt = {
		.sql = bytes_of(generation_sql[r->log.dialect]),
		.params = params,
		.n_params = ARRAY_LEN(params),
	};
	struct db_result found;
	struct arena arena;
	struct buf name;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&name, &arena.as_mem);
	buf_put(&name, r->log.name);
	buf_put_text(&name, suffix);
	params[0] = (struct value){ VALUE_TEXT, buf_bytes(&name) };
	rc = buf_error(&name) == OK ? db_exec(db, &stmt, &arena, &found)
				    : E_NOMEM;
	if (rc == OK && found.n_rows == 0)
		*out = 0;
	else if (rc == OK)
		*out = (instance_hash(0, db_value(&found, 0, 0).data) &
			~PORTABLE_BITS) |
		       (instance_hash(0, db_value(&found, 0, 1).data) &
			PORTABLE_BITS) |
		       1;
	arena_fini(&arena);
	return rc;
}

static uint64_t name_hash(const struct at_resource *r)
{
	return instance_hash(0, bytes_of(r->sql.table)) & UINT32_MAX;
}

struct bytes at_resource_branch_data(struct at_resource *r,
				     char out[AT_BRANCH_DATA_MAX])
{
	(void)snprintf(out, AT_BRANCH_DATA_MAX,
		       DATA_PREFIX "%" PRIx64 ".%" PRIx64 "\"}", name_hash(r),
		       (uint64_t)r->generation);
	return r->generation ? bytes_of(out) : BYTES("");
}

int generation_lost(struct undoing *u)
{
	buf_printf(u->result->error,
		   "the undo table %s was dropped or replaced since the branch"
		   " wrote, as by a migration, so its changes may still be"
		   " there; restore its rows by hand, then run"
		   " \"treaty tx give-up --branch\"",
		   u->r->sql.table);
	u->result->status = BRANCH_ROLLBACK_UNRETRYABLE;
	return E_UNKNOWN;
}

int generation_check(struct undoing *u)
{
	const struct bytes data = u->command->application_data;
	char text[AT_BRANCH_DATA_MAX], *p = text + strlen(DATA_PREFIX);
	uint64_t name, stamped, current;
	int rc;

	/* Older agents' branches have no such data. */
	if (!bytes_has_prefix(data, BYTES(DATA_PREFIX)))
		return OK;
	(void)snprintf(text, sizeof text, "%.*s", SPAN(data));
	name = strtoull(p, &p, 16);
	stamped = strtoull(p + (*p == '.'), NULL, 16);
	rc = generation_read(u->r, u->db, "", &current);
	if (rc != OK)
		return undoing_retry(u, rc, "identifying the undo table");
	if (current == stamped)
		return OK;
	if (name != name_hash(u->r)) {
		buf_printf(u->result->error,
			   "the branch wrote to another undo table than this"
			   " agent's, %s; give all services of the database"
			   " the same one",
			   u->r->sql.table);
		u->result->status = BRANCH_ROLLBACK_RETRYABLE;
		return E_UNKNOWN;
	}
	if (u->standing.other_catalog &&
	    ((current ^ stamped) & PORTABLE_BITS) == 0)
		return OK;
	at_resource_suspect_tables(u->r);
	return generation_lost(u);
}
