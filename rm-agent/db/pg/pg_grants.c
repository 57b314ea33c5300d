#include "rm-agent/db/pg/pg_grants.h"

#include "base/log.h"

/* clang-format off */
#define GRANTEES(condition) \
	"SELECT COALESCE(pg_catalog.string_agg(COALESCE(pg_catalog.quote_ident(r.rolname), 'PUBLIC'), ', '" \
	" ORDER BY r.rolname), '') FROM pg_catalog.pg_class t," \
	" LATERAL (SELECT grantee, pg_catalog.bool_or(privilege_type = 'INSERT') AS inserts" \
	" FROM pg_catalog.aclexplode(t.relacl) GROUP BY 1) g" \
	" LEFT JOIN pg_catalog.pg_roles r ON r.oid = g.grantee" \
	" WHERE t.oid = pg_catalog.to_regclass($1) AND (r.oid IS NULL OR r.rolname <> current_user" \
	" AND NOT pg_catalog.pg_has_role(r.oid, t.relowner, 'USAGE') AND (" condition "))"

#define ANY_TABLE(condition) \
	"EXISTS (SELECT FROM pg_catalog.pg_class c WHERE c.relkind IN ('r', 'p') AND c.oid >= 16384" \
	" AND c.relpersistence <> 't' AND NOT c.relispartition AND c.relname !~ '^(treaty_)?undo_log' AND c.oid <> t.oid" \
	" AND " condition ")"

#define LACKS_SELECT ANY_TABLE("c.relnamespace = t.relnamespace AND c.relowner = t.relowner" \
	" AND NOT pg_catalog.has_table_privilege(r.oid, c.oid, 'SELECT')")

#define HAS_HIDDEN_ROWS ANY_TABLE("c.relrowsecurity AND NOT r.rolbypassrls" \
	" AND pg_catalog.has_table_privilege(t.relowner, c.oid, 'UPDATE, DELETE')" \
	" AND NOT pg_catalog.pg_has_role(r.oid, c.relowner, 'USAGE')")

#define HAS_NO_LOGIN \
	"NOT EXISTS (SELECT FROM pg_catalog.pg_roles l WHERE l.rolcanlogin" \
	" AND pg_catalog.pg_has_role(l.oid, r.oid, 'USAGE') AND NOT pg_catalog.pg_has_role(l.oid, t.relowner, 'USAGE'))"

/* Gives the command for the table $1, if that is due. Writers queue behind its wait for the lock. */
#define SECURE_SQL \
	"SELECT pg_catalog.format('DO %L', pg_catalog.format('BEGIN SET LOCAL lock_timeout = 100;" \
	" ALTER TABLE %1$s ENABLE ROW LEVEL SECURITY; DROP POLICY IF EXISTS writers ON %1$s;" \
	" CREATE POLICY writers ON %1$s USING (EXISTS (SELECT FROM pg_catalog.pg_class t," \
	" pg_catalog.aclexplode(t.relacl) g WHERE t.oid = %1$L::pg_catalog.regclass AND g.privilege_type = ''INSERT''" \
	" AND CASE g.grantee WHEN 0 THEN true ELSE pg_catalog.pg_has_role(g.grantee, ''USAGE'') END)); END', $1::text))" \
	" FROM pg_catalog.pg_class t WHERE t.oid = pg_catalog.to_regclass($1) AND NOT t.relrowsecurity AND EXISTS (" \
	"SELECT FROM pg_catalog.pg_roles r WHERE CASE WHEN r.oid >= 16384 AND NOT r.rolsuper" \
	" AND pg_catalog.pg_has_role(r.oid, pg_catalog.to_regrole('pg_read_all_data'), 'USAGE')" \
	" THEN " HAS_HIDDEN_ROWS " END)"
/* clang-format on */

static int list_roles(struct db *db, const char *sql, struct bytes table,
		      struct arena *arena, struct bytes *roles)
{
	const struct value param = { VALUE_TEXT, table };
	const struct db_stmt stmt = { .sql = bytes_of(sql),
				      .params = &param,
				      .n_params = 1 };
	struct db_result found;
	int rc = db_exec(db, &stmt, arena, &found);

	if (rc == OK)
		*roles = db_value(&found, 0, 0).data;
	return rc;
}

int pg_grants_find_exposed(struct db *db, struct bytes table,
			   struct arena *arena, struct bytes *roles)
{
	return list_roles(db, GRANTEES(LACKS_SELECT " OR " HAS_HIDDEN_ROWS),
			  table, arena, roles);
}

int pg_grants_revoke_defaults(struct db *db, struct bytes table)
{
	struct bytes roles = { 0 };
	struct arena arena;
	struct buf sql;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	rc = list_roles(db,
			GRANTEES(HAS_NO_LOGIN
				 " OR " HAS_HIDDEN_ROWS
				 " OR NOT g.inserts AND " LACKS_SELECT),
			table, &arena, &roles);
	if (rc == OK && roles.len > 0) {
		buf_put_text(&sql, "REVOKE ALL ON ");
		buf_put(&sql, table);
		buf_put_text(&sql, " FROM ");
		buf_put(&sql, roles);
		rc = buf_error(&sql) == OK ? db_command(db, buf_text(&sql))
					   : E_NOMEM;
	}
	if (rc == OK && roles.len > 0)
		LOG_INFO(
			"default privileges on a new table were revoked; grant them to the roles of services",
			LOG_B("table", table), LOG_B("roles", roles));
	arena_fini(&arena);
	return rc;
}

int pg_grants_follow_row_security(struct db *db, struct bytes table)
{
	const struct value param = { VALUE_TEXT, table };
	const struct db_stmt find = { .sql = BYTES(SECURE_SQL),
				      .params = &param,
				      .n_params = 1 };
	struct db_result due;
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = db_exec(db, &find, &arena, &due);
	if (rc == OK && due.n_rows == 1) {
		const struct db_stmt secure = {
			.sql = db_value(&due, 0, 0).data
		};

		rc = db_exec(db, &secure, &arena, &due);
		if (rc == OK)
			LOG_INFO(
				"the undo table now has row-level security, so the role of pg_dump needs BYPASSRLS",
				LOG_B("table", table));
	}
	arena_fini(&arena);
	return rc;
}
