#include "base/bytes.h"
#include "rm-agent/at/resource/resource_impl.h"
#include "rm-agent/db/pg/pg_grants.h"
#include "rm-agent/identity/lineage.h"
#include "undo/quote.h"

#include <sodium.h>
#include <stdio.h>

/*
 * Chooses and creates the undo table: the one that the options name, or undo_log. Seata
 * clients use that name too. If their table exists, or treaty_undo_log already does, the
 * agent uses treaty_undo_log. An undo_log in the agent's format always takes precedence,
 * because it may hold records.
 *
 * Migration tools drop tables that they do not know, so the agent keeps checking that its
 * own are there. Capture needs none of them, and then none is created. Nor is one while capture
 * is incomplete or gone, until a write needs it: a running restore would fail at its own CREATE.
 */

#define DEFAULT_TABLE  "undo_log"
#define FALLBACK_TABLE "treaty_undo_log"

/* The table's format. OWNER_NONE includes a table that this user cannot read. */
enum undo_table_owner { OWNER_NONE, OWNER_AGENT, OWNER_SEATA };

/* Gives the schema of the table $1. NULL: it is "main". */
static const char *const schema_sql[] = {
	[DIALECT_POSTGRES] =
		"SELECT COALESCE((SELECT n.nspname FROM pg_class c"
		" JOIN pg_namespace n ON n.oid = c.relnamespace"
		" WHERE c.oid = to_regclass(quote_ident($1)) AND c.relkind <> 'c'),"
		" (SELECT nspname FROM pg_namespace WHERE nspname = '" UNDO_LOG_SCHEMA
		"'), current_schema())::text",
	[DIALECT_MYSQL] = "SELECT DATABASE()",
	[DIALECT_SQLITE] = NULL,
};

/* Finds the schema in which the table exists or would be created. */
static int find_schema(struct at_resource *r, struct db *db, const char *name)
{
	struct value v = { VALUE_TEXT, bytes_of(name) };
	const char *sql = schema_sql[db_dialect(db)];
	const struct db_stmt stmt = { .sql = bytes_of(sql ? sql : ""),
				      .params = &v,
				      .n_params = sql && strchr(sql, '$') };
	struct db_result result;
	struct arena arena;
	int rc = OK;

	mem_free(&mem_heap, r->schema);
	r->schema = NULL;
	arena_init(&arena, &mem_heap, 0);
	if (sql)
		rc = db_exec(db, &stmt, &arena, &result);
	else
		r->schema = mem_text(&mem_heap, BYTES("main"));
	if (rc != OK)
		rc = resource_fail(db, rc, "looking for the undo table");
	else if (sql && result.n_rows == 1)
		r->schema = mem_text(&mem_heap, db_value(&result, 0, 0).data);
	arena_fini(&arena);
	if (rc == OK && !r->schema)
		return agent_fail(E_NOMEM, "out of memory");
	r->log = (struct undo_log){ .dialect = db_dialect(db),
				    .schema = bytes_of(r->schema),
				    .name = bytes_of(name) };
	return rc;
}

static bool has_column(const struct db_result *result, const char *name)
{
	for (size_t i = 0; i < result->n_columns; i++)
		if (bytes_is_nocase(result->columns[i].name, name))
			return true;
	return false;
}

static int find_owner(struct at_resource *r, struct db *db,
		      enum undo_table_owner *out)
{
	struct db_result result;
	enum db_class class;
	struct arena arena;
	struct buf sql;
	int rc;

	*out = OWNER_NONE;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	buf_put_text(&sql, "SELECT * FROM ");
	quote_table(&sql, r->log.dialect, r->log.schema, r->log.name);
	buf_put_text(&sql, " WHERE 1 = 0");
	rc = db_exec_text(db, &sql, &arena, &result);
	class = db_error(db)->class;
	if (rc == OK && has_column(&result, "rollback_info"))
		*out = has_column(&result, "part") ? OWNER_AGENT : OWNER_SEATA;
	else if (rc != E_NOMEM &&
		 (class == DB_SYNTAX || class == DB_PERMISSION))
		rc = OK; /* missing or not accessible */
	else if (rc != OK)
		rc = resource_fail(db, rc, "looking for the undo table");
	arena_fini(&arena);
	return rc;
}

static int inspect_undo_table(struct at_resource *r, struct db *db,
			      struct db *own, const char *name,
			      enum undo_table_owner *out)
{
	int rc = find_schema(r, db, name);

	return rc == OK ? find_owner(r, own, out) : rc;
}

/* All processes must choose the same table, because any of them may have to undo
 * another's branch. */
static int choose_undo_table(struct at_resource *r, struct db *db,
			     struct db *own, enum undo_table_owner *out)
{
	enum undo_table_owner default_owner = OWNER_NONE;
	int rc;

	if (r->opt.undo_table)
		return inspect_undo_table(r, db, own, r->opt.undo_table, out);
	rc = inspect_undo_table(r, db, own, DEFAULT_TABLE, &default_owner);
	*out = default_owner;
	if (rc == OK && default_owner != OWNER_AGENT)
		rc = inspect_undo_table(r, db, own, FALLBACK_TABLE, out);
	if (rc == OK && default_owner == OWNER_NONE && *out != OWNER_AGENT)
		rc = inspect_undo_table(r, db, own, DEFAULT_TABLE, out);
	if (rc == OK && default_owner == OWNER_SEATA)
		LOG_INFO("the table " DEFAULT_TABLE
			 " is that of Seata's client, so "
			 "undo records are in " FALLBACK_TABLE,
			 LOG_S("resource", r->id));
	return rc;
}

int undo_table_create(struct at_resource *r, struct db *db, const char *create,
		      const char *then, const char *suffix)
{
	const bool is_pg = r->log.dialect == DIALECT_POSTGRES;
	struct buf name, table;
	uint64_t existing = 0;
	int rc = generation_read(r, db, suffix, &existing);

	/* Its grants are its owner's business. */
	if (rc != OK || existing)
		return rc;
	buf_init(&name, &mem_heap);
	buf_init(&table, &mem_heap);
	buf_put(&name, r->log.name);
	buf_put_text(&name, suffix);
	quote_table(&table, r->log.dialect, r->log.schema, buf_bytes(&name));
	rc = buf_error(&name) == OK ? buf_error(&table) : E_NOMEM;
	if (rc == OK && is_pg)
		rc = db_begin(db);
	if (rc == OK)
		rc = db_command(db, create);
	if (rc == OK && then[0])
		rc = db_command(db, then);
	if (rc == OK && is_pg)
		rc = pg_grants_revoke_defaults(db, buf_bytes(&table));
	if (rc == OK && is_pg)
		rc = db_commit(db);
	if (rc != OK)
		(void)resource_fail(db, rc, "creating the undo table");
	if (rc != OK && is_pg)
		(void)!db_rollback(db);
	buf_fini(&table);
	buf_fini(&name);
	return rc;
}

static int create_undo_table(struct at_resource *r, struct db *db)
{
	const char *create = r->sql.text[UNDO_LOG_CREATE];
	const unsigned nonce = randombytes_random();
	enum undo_table_owner owner = OWNER_NONE;
	struct buf sql;
	int rc;

	if (!r->opt.create_undo_table)
		return agent_fail(E_NOTFOUND,
				  "there is no usable undo table and it may "
				  "not be created; create it with: %s; %s",
				  create, r->sql.text[UNDO_LOG_CREATE_INDEX]);
	/* The comment is part of the table's generation. */
	buf_init(&sql, &mem_heap);
	if (r->log.dialect == DIALECT_SQLITE)
		buf_printf(&sql, "%.*s /* Treaty %x */)",
			   (int)strlen(create) - 1, create, nonce);
	else if (r->log.dialect == DIALECT_MYSQL)
		buf_printf(&sql, "%s COMMENT 'Treaty %x'", create, nonce);
	else
		buf_put_text(&sql, create);
	rc = buf_error(&sql) == OK
		     ? undo_table_create(r, db, buf_text(&sql),
					 r->sql.text[UNDO_LOG_CREATE_INDEX], "")
		     : agent_fail(E_NOMEM, "out of memory");
	buf_fini(&sql);
	/* Another process may have created it first. */
	if (rc != OK && find_owner(r, db, &owner) == OK && owner == OWNER_AGENT)
		return OK;
	return rc;
}

/*
 * Checks that phase two may write the undo table. Otherwise phase one could commit
 * changes that no rollback can undo. Other errors, such as a temporarily read-only
 * server, do not prevent startup. The statements match no row, so they lock none and
 * fire no row trigger.
 */
static int check_privileges(struct at_resource *r, struct db *db)
{
#define COLUMNS                                                                \
	"xid, branch_id, part, context, rollback_info, log_status, "           \
	"log_created, log_modified"
	static const char *const texts[][2] = {
		{ "SELECT xid FROM ", " WHERE 1 = 0 FOR UPDATE" },
		{ "INSERT INTO ", " (" COLUMNS ") SELECT " COLUMNS " FROM " },
		{ "DELETE FROM ", " WHERE 1 = 0" },
	};
	struct buf name, sql;
	int rc = OK;

	if (db_dialect(db) == DIALECT_SQLITE)
		return OK;
	buf_init(&name, &mem_heap);
	buf_init(&sql, &mem_heap);
	quote_table(&name, r->log.dialect, r->log.schema, r->log.name);
	for (size_t i = 0; rc == OK && i < ARRAY_LEN(texts); i++) {
		buf_clear(&sql);
		buf_printf(&sql, "%s%s%s", texts[i][0], buf_text(&name),
			   texts[i][1]);
		if (i == 1)
			buf_printf(&sql, "%s WHERE 1 = 0", buf_text(&name));
		rc = db_command(db, buf_text(&sql));
	}
	if (rc != OK && db_error(db)->class == DB_PERMISSION)
		rc = agent_fail(E_DENIED,
				"the user of the second phase (see "
				"treaty_at_options.dsn) may not write the undo "
				"table: %s; GRANT SELECT, INSERT, UPDATE, "
				"DELETE ON %s to it",
				db_error(db)->message, buf_text(&name));
	else
		rc = OK;
	buf_fini(&sql);
	buf_fini(&name);
	return rc;
#undef COLUMNS
}

void at_resource_put_grant(const struct at_resource *r, struct buf *out)
{
	struct buf home;

	buf_init(&home, &mem_heap);
	buf_put(&home, r->log.name);
	buf_put_text(&home, "_home");
	buf_put_text(out, "GRANT SELECT, INSERT, UPDATE, DELETE ON ");
	quote_table(out, r->log.dialect, r->log.schema, r->log.name);
	buf_put_text(out, " TO ROLE; GRANT SELECT, INSERT, UPDATE ON ");
	quote_table(out, r->log.dialect, r->log.schema, buf_bytes(&home));
	buf_put_text(out, " TO ROLE");
	buf_fini(&home);
}

bool at_resource_denies_undo(struct at_resource *r, const char *user)
{
	struct value params[2];
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_roles r"
			" WHERE pg_catalog.pg_has_role($1::name, r.oid, 'MEMBER')"
			" AND pg_catalog.has_table_privilege(r.oid, $2::text, 'INSERT'))"),
		.params = params,
		.n_params = ARRAY_LEN(params),
	};
	struct db_result found;
	struct db_error error;
	struct arena arena;
	struct buf table;
	bool denies;

	if (r->log.dialect != DIALECT_POSTGRES || !user)
		return false;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&table, &arena.as_mem);
	quote_table(&table, r->log.dialect, r->log.schema, r->log.name);
	params[0] = (struct value){ VALUE_TEXT, bytes_of(user) };
	params[1] = (struct value){ VALUE_TEXT, buf_bytes(&table) };
	denies = buf_error(&table) == OK &&
		 at_resource_read_committed(r, &stmt, &arena, &found, &error) ==
			 OK &&
		 found.n_rows > 0;
	arena_fini(&arena);
	return denies;
}

static bool may_be_restoring(struct db *db, bool had_capture, bool is_missing)
{
	enum lineage_capture capture;

	if (lineage_find_capture(db, &capture) != OK)
		return had_capture;
	return capture == LINEAGE_CAPTURE_PARTIAL ||
	       (capture == LINEAGE_CAPTURE_NONE && had_capture && is_missing);
}

static int fail_without_grant(struct db *own)
{
	const char *user = db_client(own).user;
	const char *role = user ? user : "ROLE";

	return agent_fail(
		E_DENIED,
		"this database uses capture, and the role %s may not restore rows; as the admin, run: treaty at install DSN --grant %s",
		role, role);
}

int undo_table_set_up(struct at_resource *r, struct db *db, struct db *own)
{
	enum undo_table_owner owner = OWNER_NONE;
	struct capture_state capture = { .mode = CAPTURE_ABSENT };
	uint64_t generation = 0;
	bool lacks_grant;
	int rc = choose_undo_table(r, db, own, &owner);

	if (rc != OK)
		return rc;
	if (at_undo_sql_init(&r->sql, &r->log) != OK)
		return agent_fail(E_NOMEM, "out of memory");
	r->only_capture =
		owner != OWNER_SEATA &&
		may_be_restoring(own, r->opt.had_capture, owner == OWNER_NONE);
	if (r->only_capture)
		return OK;
	if (r->link.seata || capture_read_state(own, &capture) != OK)
		capture.mode = CAPTURE_ABSENT;
	lacks_grant = capture_needs_agent(&capture);
	r->only_capture = r->delegates =
		r->opt.may_delegate && r->link.treatyd && lacks_grant;
	if (r->delegates)
		return OK;
	if (lacks_grant && r->opt.needs_grant)
		return fail_without_grant(own);
	if (capture.refusal[0])
		capture.mode = CAPTURE_ABSENT;
	if (owner == OWNER_SEATA)
		rc = agent_fail(E_STATE,
				"the table %.*s is that of Seata's client; "
				"name another one as .undo_table, or none",
				SPAN(r->log.name));
	else if (owner == OWNER_NONE)
		rc = capture.mode == CAPTURE_ON ? E_NOTFOUND
						: create_undo_table(r, own);
	if (rc == OK)
		rc = check_privileges(r, own);
	/* With the grant, the role needs no undo table. */
	if (rc != OK && owner != OWNER_SEATA && lacks_grant)
		return fail_without_grant(own);
	if (rc == OK && (rc = generation_read(r, own, "", &generation)) != OK)
		return resource_fail(own, rc, "identifying the undo table");
	r->generation = generation;
	r->generation_instance = instance_cached(own);
	r->only_capture =
		rc != OK && rc != E_NOMEM && capture_is_in_use(capture.mode);
	return r->only_capture ? OK : rc;
}

/* ---- tables that disappear ---- */

static void set_problem(struct at_resource *r, const char *text)
{
	bool is_new;

	pthread_mutex_lock(&r->lock);
	is_new = text[0] && !r->problem[0];
	(void)snprintf(r->problem, sizeof r->problem, "%s", text);
	pthread_mutex_unlock(&r->lock);
	if (is_new)
		LOG_ERROR(
			r->only_capture
				? "capture was uninstalled, and the parser cannot use an undo table; services now need a proxy whose role may create or write it, or stop this agent if you are removing Treaty"
				: "the undo table is missing, and AT writes fail until it is back",
			LOG_S("resource", r->id), LOG_S("error", text));
}

bool at_resource_put_problem(struct at_resource *r, struct buf *out)
{
	bool has_problem;

	pthread_mutex_lock(&r->lock);
	has_problem = r->problem[0];
	buf_put_text(out, r->problem);
	pthread_mutex_unlock(&r->lock);
	return has_problem;
}

void at_resource_suspect_tables(struct at_resource *r)
{
	r->tables_suspect = true;
}

int undo_table_restore(struct at_resource *r, struct db *db, bool needed)
{
	uint64_t generation = 0, home = 0;
	int rc = generation_read(r, db, "", &generation);
	const bool is_missing = rc == OK && !generation;

	if (rc != OK)
		return resource_fail(db, rc, "looking for the undo table");
	if (!needed && (is_missing || r->only_capture)) {
		r->only_capture = true;
		set_problem(r, "");
		return OK;
	}
	if (is_missing)
		rc = create_undo_table(r, db);
	if (rc == OK && generation != r->generation)
		rc = check_privileges(r, db);
	if (rc != OK) {
		set_problem(r, treaty_last_error());
		r->tables_suspect = true;
		return rc;
	}
	if (is_missing)
		rc = generation_read(r, db, "", &generation);
	if (rc == OK)
		rc = generation_read(r, db, "_home", &home);
	if (rc != OK)
		return resource_fail(db, rc, "looking for the undo table");
	if (is_missing && !r->only_capture)
		LOG_WARN(
			"the undo table was dropped, and is created again; keep migration tools away from it",
			LOG_S("resource", r->id), LOG_S("table", r->sql.table));
	if (generation != r->generation || (!home && at_resource_has_home(r)))
		home_set_up(r, db);
	r->generation = generation;
	r->generation_instance = instance_cached(db);
	r->only_capture = r->tables_suspect = false;
	set_problem(r, "");
	return OK;
}

int undo_table_watch(struct at_resource *r, struct db *db)
{
	const enum capture_mode mode = capture_state_of(r, false).mode;
	uint64_t generation = 0;
	int rc;

	if (identity_had_capture(r->identity) || r->only_capture) {
		rc = generation_read(r, db, "", &generation);
		if (rc != OK)
			return resource_fail(db, rc,
					     "looking for the undo table");
		/* The mode is cached, and so may predate the end of a restore. */
		if ((!generation && mode == CAPTURE_ABSENT) ||
		    may_be_restoring(db, true, !generation)) {
			if (!generation)
				r->only_capture = true;
			return OK;
		}
	}
	rc = undo_table_restore(r, db, r->link.seata || mode != CAPTURE_ON);
	if (rc != OK || r->only_capture || r->log.dialect != DIALECT_POSTGRES)
		return rc;
	rc = pg_grants_follow_row_security(db, bytes_of(r->sql.table));
	if (rc != OK && db_error(db)->class == DB_PERMISSION)
		return agent_fail(
			E_DENIED,
			"pg_read_all_data reads rows in %s that row-level security hides; make the agent's user the owner of that table",
			r->sql.table);
	return rc == OK ? OK : resource_fail(db, rc, "securing the undo table");
}

/* A failure keeps the old generation, which can only make a rollback wait for an operator. */
void at_resource_follow_restart(struct at_resource *r, const struct db *app)
{
	const uint64_t instance = instance_cached(app);
	struct db_error error;
	struct db *db = NULL;
	int rc;

	if (r->generation_instance == instance ||
	    identity_version(r->identity) == 0)
		return;
	/* All writers return at once after an outage, and one connection serves them. */
	pthread_mutex_lock(&r->asking.lock);
	if (r->generation_instance != instance)
		db = resource_take(r, &error, &rc);
	if (db) {
		(void)!undo_table_restore(r, db, true);
		resource_give(r, db);
	}
	pthread_mutex_unlock(&r->asking.lock);
}
