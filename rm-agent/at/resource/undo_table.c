#include "base/bytes.h"
#include "rm-agent/at/resource/resource_impl.h"
#include "undo/quote.h"

/*
 * Chooses and creates the undo table: the one that the options name, or undo_log. Seata
 * clients use that name too. If their table exists, or treaty_undo_log already does, the
 * agent uses treaty_undo_log. An undo_log in the agent's format always takes precedence,
 * because it may hold records.
 */

#define DEFAULT_TABLE  "undo_log"
#define FALLBACK_TABLE "treaty_undo_log"

/* The table's format. OWNER_NONE includes a table that this user cannot read. */
enum undo_table_owner { OWNER_NONE, OWNER_AGENT, OWNER_SEATA };

/* Finds the schema in which the table exists or would be created. */
static int find_schema(struct at_resource *r, struct db *db, const char *name)
{
	struct value v = { VALUE_TEXT, bytes_of(name) };
	struct db_stmt stmt = { .params = &v };
	struct db_result result;
	struct arena arena;
	int rc = OK;

	mem_free(&mem_heap, r->schema);
	r->schema = NULL;
	arena_init(&arena, &mem_heap, 0);
	if (db_dialect(db) == DIALECT_POSTGRES) {
		stmt.sql = BYTES("SELECT COALESCE((SELECT n.nspname FROM "
				 "pg_class c JOIN pg_namespace n ON n.oid = "
				 "c.relnamespace WHERE c.oid = "
				 "to_regclass(quote_ident($1))), "
				 "current_schema())::text");
		stmt.n_params = 1;
	} else if (db_dialect(db) == DIALECT_MYSQL) {
		stmt.sql = BYTES("SELECT DATABASE()");
	} else {
		r->schema = mem_text(&mem_heap, BYTES("main"));
	}
	if (stmt.sql.len)
		rc = db_exec(db, &stmt, &arena, &result);
	if (rc != OK)
		rc = resource_fail(db, rc, "looking for the undo table");
	else if (stmt.sql.len && result.n_rows == 1)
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
	struct db_stmt stmt = { 0 };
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
	stmt.sql = buf_bytes(&sql);
	rc = buf_error(&sql) == OK ? db_exec(db, &stmt, &arena, &result)
				   : E_NOMEM;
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

static int create_undo_table(struct at_resource *r, struct db *db)
{
	enum undo_table_owner owner;
	int rc;

	if (!r->opt.create_undo_table)
		return agent_fail(E_NOTFOUND,
				  "there is no usable undo table and it may "
				  "not be created; create it with: %s; %s",
				  r->sql.text[UNDO_LOG_CREATE],
				  r->sql.text[UNDO_LOG_CREATE_INDEX]);
	rc = db_command(db, r->sql.text[UNDO_LOG_CREATE]);
	if (rc == OK && r->sql.text[UNDO_LOG_CREATE_INDEX][0])
		rc = db_command(db, r->sql.text[UNDO_LOG_CREATE_INDEX]);
	/* Another process may have created it first. */
	if (rc != OK) {
		(void)resource_fail(db, rc, "creating the undo table");
		return find_owner(r, db, &owner) == OK && owner == OWNER_AGENT
			       ? OK
			       : rc;
	}
	return OK;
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

int undo_table_set_up(struct at_resource *r, struct db *db, struct db *own)
{
	enum undo_table_owner owner = OWNER_NONE;
	int rc = choose_undo_table(r, db, own, &owner);

	if (rc == OK && at_undo_sql_init(&r->sql, &r->log) != OK)
		return agent_fail(E_NOMEM, "out of memory");
	if (rc == OK && owner == OWNER_SEATA)
		return agent_fail(E_STATE,
				  "the table %.*s is that of Seata's client; "
				  "name another one as .undo_table, or none",
				  (int)r->log.name.len,
				  (const char *)r->log.name.data);
	if (rc == OK && owner == OWNER_NONE)
		rc = create_undo_table(r, own);
	return rc == OK ? check_privileges(r, own) : rc;
}
