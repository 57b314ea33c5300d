#include "tc/cli/commands.h"

#include "base/json.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/identity/lineage.h"
#include "tc/cli/database.h"
#include "tc/cli/repair/undo_rows.h"
#include "tc/cli/say.h"

#include <inttypes.h>
#include <stdio.h>

/*
 * treaty database init, rename and adopt: an operator's rows in a database's lineage.
 */

enum decree { DECREE_INIT, DECREE_RENAME, DECREE_ADOPT };

/* Lists the tables of this name. On PostgreSQL, each service's schema may have one. */
static int list_undo_tables(struct db *db, const char *name,
			    struct arena *arena, struct db_result *out)
{
	char sql[256];

	(void)snprintf(
		sql, sizeof sql,
		db_pg(db)
			? "SELECT oid::pg_catalog.regclass::text FROM pg_catalog.pg_class"
			  " WHERE relname = '%s' AND relkind IN ('r', 'p', 'v') AND relpersistence <> 't'"
			: "SELECT '%s'",
		name);
	return db_exec(db, &(struct db_stmt){ .sql = bytes_of(sql) }, arena,
		       out);
}

static int find_record_since(struct db *db, struct bytes table,
			     uint64_t since_ms, struct arena *arena,
			     struct bytes *xid)
{
	const char *created_ms =
		db_pg(db)
			? "date_part('epoch', log_created) * 1000"
			: "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', log_created) DIV 1000";
	struct db_result r;
	char sql[512];
	int rc;

	/* The table of Seata's client has no `part`. */
	(void)snprintf(sql, sizeof sql,
		       "SELECT xid FROM %.*s WHERE log_status = 0"
		       " AND part = 1 AND %s >= %" PRIu64 " LIMIT 1",
		       (int)table.len, table.data, created_ms, since_ms);
	rc = db_exec(db, &(struct db_stmt){ .sql = bytes_of(sql) }, arena, &r);
	if (rc == OK && r.n_rows > 0)
		*xid = db_value(&r, 0, 0).data;
	/* MySQL also denies access to a table that does not exist. */
	if (rc != OK && db_error(db)->class != DB_SYNTAX &&
	    db_error(db)->class != DB_PERMISSION)
		return rc;
	return OK;
}

/* Releases the rows that capture has locked, unless one was written since then. */
static int release_copied_locks(struct db *db, uint64_t since_ms,
				struct arena *arena, struct bytes *xid)
{
	struct capture_state state;
	struct db_result r = { 0 };
	char since[24];
	int rc = capture_read_state(db, &state);

	if (rc != OK || state.mode == CAPTURE_ABSENT)
		return rc;
	(void)snprintf(since, sizeof since, "%" PRIu64, since_ms);
	rc = capture_query(
		db,
		"SELECT xid FROM treaty_at.holders() WHERE pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) * 1000"
		" - idle_ms >= $1::pg_catalog.text::pg_catalog.float8",
		since, arena, &r);
	if (rc == OK && r.n_rows > 0)
		*xid = db_value(&r, 0, 0).data;
	else if (rc == OK)
		rc = capture_query(
			db,
			/* Direct clients must not register under the old id. */
			"WITH forgotten AS (DELETE FROM treaty_at.server)"
			" SELECT pg_catalog.count(treaty_at.overrule(xid, true, false)) FROM treaty_at.holders()",
			NULL, arena, &r);
	if (rc == OK && !xid->len &&
	    !bytes_equal(db_value(&r, 0, 0).data, BYTES("0")))
		complain(
			"the copy keeps the rows of %.*s undecided global transactions, which may be incomplete or rolled back; treaty_at.overruled has their xids",
			SPAN(db_value(&r, 0, 0).data));
	return rc;
}

/* Finds the xid of an undo record that this instance wrote, if any. Older records
 * may have come with a copy, where they stay forever; its captured rows are released. */
static int find_open_branch(const struct lineage *l, struct db *db,
			    const struct instance *in, struct arena *arena,
			    struct bytes *xid)
{
	const struct lineage_row *own = NULL;
	int rc = OK;

	/* The oldest row counts, because `adopt` adds one with a later since_ms. */
	for (size_t i = 0; i < l->n; i++)
		if (l->rows[i].instance == in->id &&
		    l->rows[i].event != LINEAGE_COPIED)
			own = &l->rows[i];
	for (size_t i = 0; own && rc == OK && i < UNDO_TABLES; i++) {
		struct db_result tables;

		rc = list_undo_tables(db, undo_tables[i], arena, &tables);
		for (size_t k = 0; rc == OK && !xid->len && k < tables.n_rows;
		     k++)
			rc = find_record_since(db, db_value(&tables, k, 0).data,
					       own->since_ms, arena, xid);
	}
	if (rc != OK || xid->len > 0)
		return rc;
	return release_copied_locks(db, own ? own->since_ms : UINT64_MAX, arena,
				    xid);
}

/* Sets *open_xid instead if a new id would void that transaction's locks. */
static int append_decree(struct lineage *l, struct db *db,
			 const struct instance *in, enum decree decree,
			 struct arena *arena, struct bytes *open_xid)
{
	char id[INSTANCE_TEXT_MAX];
	int rc = OK;

	if (decree == DECREE_RENAME) {
		/* A repeated command must not void the locks under the new id. */
		for (size_t i = 0; i < l->n; i++)
			if (l->rows[i].event == LINEAGE_NAMED &&
			    l->rows[i].seq > 1 &&
			    l->rows[i].instance == in->id &&
			    l->rows[0].event != LINEAGE_COPIED)
				return OK;
		rc = find_open_branch(l, db, in, arena, open_xid);
		if (rc != OK || open_xid->len > 0)
			return rc;
		lineage_new_id(l, in, id);
		return lineage_append(l, db, in, LINEAGE_NAMED, 0, id);
	}
	if (l->n == 0)
		rc = lineage_append(l, db, in, LINEAGE_NAMED, 0, in->native);
	if (rc == OK && decree == DECREE_ADOPT)
		rc = lineage_append(l, db, in, LINEAGE_ADOPTED, 0, NULL);
	return rc;
}

static int record_decree(struct cli *c, struct db *db, const char *name,
			 enum decree decree)
{
	struct lineage *l = arena_alloc(&c->arena, sizeof *l);
	struct bytes open_xid = { 0 };
	struct instance in;
	struct json j;
	int rc;

	if (db_dialect(db) == DIALECT_SQLITE) {
		complain(
			"a SQLite database is identified by its path; move a copy, or set the option resource");
		return EXIT_USAGE;
	}
	rc = instance_locate(db, &in);
	if (rc == OK && in.read_only) {
		complain("the server at %s is read-only; promote it first",
			 in.address);
		return EXIT_FAILED;
	}
	if (rc == OK && !in.native[in.server_len]) {
		complain("the DSN names no database; append /NAME");
		return EXIT_USAGE;
	}
	if (rc == OK)
		rc = lineage_load(l, db, &in, name, LINEAGE_CREATE_ALWAYS);
	if (rc == OK && !l->table[0]) {
		complain("this user can neither read nor create " LINEAGE_TABLE
			 "; connect as the database's owner");
		return EXIT_FAILED;
	}
	if (rc == OK)
		rc = append_decree(l, db, &in, decree, &c->arena, &open_xid);
	if (open_xid.len > 0) {
		complain(
			"transaction %.*s has an open branch on the server at %s, and a new id would void its locks; check that this is the copy, and let its transactions finish",
			(int)open_xid.len, open_xid.data, in.address);
		return EXIT_REFUSED;
	}
	if (rc != OK) {
		complain("the database's identity was not recorded: %s",
			 rc == E_NOMEM ? "out of memory"
				       : db_error(db)->message);
		return EXIT_FAILED;
	}
	name = name ? name : l->rows[0].resource;
	if (c->json) {
		json_init(&j, &c->out);
		json_object(&j, NULL);
		json_text(&j, "resource", bytes_of(name));
		json_end(&j);
	} else {
		put_safe(&c->out, bytes_of(name));
	}
	buf_put_char(&c->out, '\n');
	return EXIT_OK;
}

static int run_decree(struct cli *c, const struct args *a, enum decree decree)
{
	const char *name =
		decree == DECREE_ADOPT ? args_text(a, "resource") : NULL;
	struct db *db = NULL;
	int rc;

	rc = database_open(c, a->words[0], "the database", &db);
	if (rc == EXIT_OK)
		rc = record_decree(c, db, name, decree);
	db_free(db);
	return rc;
}

int command_database_init(struct cli *c, const struct args *a)
{
	return run_decree(c, a, DECREE_INIT);
}

int command_database_rename(struct cli *c, const struct args *a)
{
	return run_decree(c, a, DECREE_RENAME);
}

int command_database_adopt(struct cli *c, const struct args *a)
{
	return run_decree(c, a, DECREE_ADOPT);
}
