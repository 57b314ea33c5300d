/*
 * The privileges that AT mode needs beyond those of the application's own
 * statements: to read and lock the images, and to undo each write that the user
 * may make.
 */

#include "rm-agent/at/check/survey.h"

#include "rm-agent/at/resource/reach.h"
#include "rm-agent/db/pg/pg_grants.h"
#include "undo/quote.h"
#include "undo/undo_log.h"

#include <sqlite3.h>

enum {
	MAY_SELECT = 1,
	MAY_INSERT = 2,
	MAY_UPDATE = 4,
	MAY_DELETE = 8,
	MAY_ALL = 15,
	MAY_INSERT_SOME = 16, /* at least into some columns */
};

static const char *const names[] = { "SELECT", "INSERT", "UPDATE", "DELETE" };

static struct bytes quoted(struct survey *s, const struct table *t)
{
	struct buf name;

	buf_init(&name, &s->arena->as_mem);
	quote_table(&name, t->dialect, t->schema, t->name);
	return buf_error(&name) == OK ? buf_bytes(&name) : (struct bytes){ 0 };
}

static int query_privileges(struct survey *s, const char *sql,
			    struct bytes param, struct db_result *out)
{
	struct value v = { VALUE_TEXT, param };
	struct db_stmt stmt = { .sql = bytes_of(sql),
				.params = &v,
				.n_params = param.len > 0 };

	return db_exec(s->db, &stmt, s->arena, out);
}

static bool is_true(const struct db_result *r, size_t column)
{
	return r->n_rows == 1 &&
	       bytes_equal(db_value(r, 0, column).data, BYTES("t"));
}

/* ---- what is granted ---- */

/* The columns are in the order of the MAY_ bits. By oid, because a name in a schema
 * without USAGE is an error. */
static int read_pg(struct survey *s, struct surveyed *t)
{
	struct value params[] = { { VALUE_TEXT, t->cat.table->schema },
				  { VALUE_TEXT, t->cat.table->name } };
	struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT has_table_privilege(c.oid, 'SELECT'), "
			"has_table_privilege(c.oid, 'INSERT'), "
			"has_any_column_privilege(c.oid, 'UPDATE'), "
			"has_table_privilege(c.oid, 'DELETE'), "
			"has_any_column_privilege(c.oid, 'INSERT'), "
			"has_schema_privilege(n.oid, 'USAGE'), row_security_active(c.oid) "
			"FROM pg_catalog.pg_class c "
			"JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace "
			"WHERE n.nspname = $1::text AND c.relname = $2::text"),
		.params = params,
		.n_params = 2
	};
	struct db_result r;
	int rc = db_exec(s->db, &stmt, s->arena, &r);

	if (rc != OK)
		return rc;
	for (size_t i = 0; i < 5 && is_true(&r, 5); i++)
		t->granted |= is_true(&r, i) ? 1u << i : 0;
	t->hides_rows = is_true(&r, 6);
	return OK;
}

/* MySQL checks privileges, roles included, when it prepares a statement. Its catalog
 * does not list them completely. The statement is never executed. */
static int may_prepare(struct survey *s, struct bytes sql, bool *may)
{
	struct db_result r;
	int rc = sql.data
			 ? query_privileges(s, "SET @treaty_check = ?", sql, &r)
			 : E_NOMEM;

	if (rc != OK)
		return rc;
	rc = db_command(s->db, "PREPARE treaty_check FROM @treaty_check");
	*may = rc == OK || db_error(s->db)->class != DB_PERMISSION;
	/* A read-only server refuses some statements after their privileges. */
	return rc == OK || !*may || db_error(s->db)->class == DB_READONLY ? OK
									  : rc;
}

static int read_my(struct survey *s, struct surveyed *t)
{
	const struct table *table = t->cat.table;
	struct bytes name = quoted(s, table), sql[4];
	struct buf column;
	size_t c = 0;
	int rc = OK;

	while (c + 1 < table->n_columns && table->columns[c].generated)
		c++;
	buf_init(&column, &s->arena->as_mem);
	if (c == table->n_columns)
		return OK;
	quote_name(&column, DIALECT_MYSQL, table->columns[c].name);
	if (!name.data || buf_error(&column) != OK)
		return E_NOMEM;
	sql[0] = survey_text(s, "SELECT * FROM %.*s", SPAN(name));
	sql[1] = survey_text(s, "INSERT INTO %.*s (%s) VALUES (NULL)",
			     SPAN(name), buf_text(&column));
	sql[2] = survey_text(s, "UPDATE %.*s SET %s = NULL", SPAN(name),
			     buf_text(&column));
	sql[3] = survey_text(s, "DELETE FROM %.*s", SPAN(name));
	for (size_t i = 0; rc == OK && i < ARRAY_LEN(sql); i++) {
		bool may = false;

		rc = may_prepare(s, sql[i], &may);
		t->granted |= may ? 1u << i : 0;
	}
	return rc;
}

static int may_create_pg(struct survey *s, const char *table, bool *may)
{
	struct db_result r;
	int rc = query_privileges(
		s,
		"SELECT COALESCE(has_schema_privilege(COALESCE((SELECT nspname FROM pg_namespace"
		" WHERE nspname = '" UNDO_LOG_SCHEMA
		"'), current_schema()), 'CREATE'), false)",
		BYTES(""), &r);

	(void)table;
	*may = rc == OK && is_true(&r, 0);
	return rc;
}

static int may_create_my(struct survey *s, const char *table, bool *may)
{
	const struct table t = { .dialect = DIALECT_MYSQL,
				 .name = bytes_of(table) };
	const struct bytes name = quoted(s, &t);

	if (!name.data)
		return E_NOMEM;
	return may_prepare(
		s, survey_text(s, "CREATE TABLE %.*s (id int)", SPAN(name)),
		may);
}

/* SQLite has no users. */
static const struct {
	int (*read)(struct survey *s, struct surveyed *t);
	int (*may_create)(struct survey *s, const char *table, bool *may);
	const char *user_sql; /* gives the name for a GRANT */
	unsigned
		to_lock; /* for SELECT … FOR UPDATE, besides SELECT and any write */
} grants[DIALECT_SQLITE + 1] = {
	[DIALECT_POSTGRES] = { read_pg, may_create_pg,
			       "SELECT quote_ident(current_user)", MAY_UPDATE },
	[DIALECT_MYSQL] = { read_my, may_create_my,
			    "SELECT COALESCE(NULLIF(REGEXP_SUBSTR(CURRENT_ROLE(), '" DB_SERVICE_ROLE
			    "[a-z0-9_]+'), ''), "
			    "CONCAT(QUOTE(LEFT(u, CHAR_LENGTH(u) - CHAR_LENGTH(h) - 1)), '@', QUOTE(h))) "
			    "FROM (SELECT CURRENT_USER() u, SUBSTRING_INDEX(CURRENT_USER(), '@', -1) h) me",
			    0 },
};

int privileges_read(struct survey *s, struct surveyed *t)
{
	if (grants[db_dialect(s->db)].read)
		return grants[db_dialect(s->db)].read(s, t);
	t->granted = MAY_ALL;
	return OK;
}

bool privileges_allow_writes(const struct surveyed *t)
{
	return t->granted & ~(unsigned)MAY_SELECT;
}

/* ---- what is needed ---- */

static int need_children(struct survey *s, struct surveyed *parent)
{
	int rc = OK;

	if (parent->cascaded)
		return OK;
	parent->cascaded = true;
	for (size_t i = 0; rc == OK && i < parent->cat.n_links; i++) {
		const struct catalog_link *l = &parent->cat.links[i];
		struct surveyed *child;

		if (!cascade_follows(l))
			continue;
		rc = survey_table(s, l->schema, l->name, &child);
		if (rc == E_NOTFOUND) {
			rc = OK; /* the DELETE's verdict names it */
		} else if (rc == OK) {
			child->needed |= MAY_SELECT | MAY_UPDATE;
			if (child->cat.keyless &&
			    l->delete_action != CATALOG_CASCADE)
				child->needed |= MAY_INSERT | MAY_DELETE;
			if (l->delete_action != CATALOG_CASCADE)
				continue;
			child->needed |= MAY_INSERT;
			rc = need_children(s, child);
		}
	}
	return rc;
}

int privileges_need(struct survey *s, struct surveyed *t)
{
	if (privileges_allow_writes(t))
		t->needed |= MAY_SELECT | grants[db_dialect(s->db)].to_lock;
	if (t->granted & (MAY_INSERT | MAY_INSERT_SOME))
		t->needed |= MAY_DELETE;
	/* Without a key, an UPDATE is undone by a DELETE and an INSERT. */
	if (t->cat.keyless && t->granted & MAY_UPDATE)
		t->needed |= MAY_INSERT | MAY_DELETE;
	if (!(t->granted & MAY_DELETE))
		return OK;
	t->needed |= MAY_INSERT;
	return need_children(s, t);
}

/* ---- what is missing ---- */

static int report_table(struct survey *s, const struct surveyed *t,
			struct bytes user)
{
	unsigned missing = t->needed & ~t->granted;
	struct bytes name = quoted(s, t->cat.table);
	struct buf list;

	if (!missing)
		return OK;
	buf_init(&list, &s->arena->as_mem);
	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (missing & 1u << i)
			buf_printf(&list, "%s%s", list.len ? ", " : "",
				   names[i]);
	if (!name.data || buf_error(&list) != OK)
		return E_NOMEM;
	return survey_missing(
		s,
		survey_text(s, "images and rollbacks need %s on %.*s",
			    buf_text(&list), SPAN(t->cat.table->name)),
		survey_text(s, "GRANT %s ON %.*s TO %.*s", buf_text(&list),
			    SPAN(name), SPAN(user)));
}

static int report_create(struct survey *s, const char *undo_table)
{
	bool may = true;
	int rc = grants[db_dialect(s->db)].may_create(s, undo_table, &may);

	if (rc != OK || may)
		return rc;
	return survey_missing(
		s,
		survey_text(s,
			    "this user sees no table %s and may not create it",
			    undo_table),
		BYTES("create the tables for AT mode and grant access to them; see docs/operate/databases.md"));
}

/* PostgreSQL: roles that could read hidden rows in the undo table, or delete its records. */
static int find_exposed_roles(struct survey *s, const struct surveyed *undo)
{
	struct check_report *report = s->report;

	report->undo_table = quoted(s, undo->cat.table);
	return report->undo_table.data
		       ? pg_grants_find_exposed(s->db, report->undo_table,
						s->arena,
						&report->exposed_roles)
		       : E_NOMEM;
}

/* The agent's choice, as in undo_table.c: undo_log, unless that is Seata's. */
static int need_undo_table(struct survey *s, const char *name)
{
	const char *const usual[] = { "undo_log", "treaty_undo_log" };
	struct surveyed *t;
	struct bytes home;
	int rc = E_NOTFOUND;

	for (size_t i = 0;
	     rc == E_NOTFOUND && i < (name ? 1 : ARRAY_LEN(usual)); i++) {
		rc = survey_table(s, BYTES(""),
				  bytes_of(name ? name : usual[i]), &t);
		if (rc == E_NOTFOUND && db_pg(s->db))
			rc = survey_table(s, BYTES(UNDO_LOG_SCHEMA),
					  bytes_of(name ? name : usual[i]), &t);
		if (rc == OK && t->cat.table->n_columns > 0 &&
		    table_find_column(t->cat.table, BYTES("part")) ==
			    t->cat.table->n_columns)
			rc = E_NOTFOUND;
	}
	if (rc != OK)
		return rc == E_NOTFOUND
			       ? report_create(s, name ? name : usual[0])
			       : rc;
	t->needed |= MAY_ALL;
	if (db_pg(s->db) && (rc = find_exposed_roles(s, t)) != OK)
		return rc;
	home = survey_text(s, "%.*s_home", SPAN(t->name.name));
	rc = home.data ? survey_table(s, t->name.schema, home, &t) : E_NOMEM;
	if (rc == OK)
		t->needed |= MAY_SELECT | MAY_INSERT | MAY_UPDATE;
	return rc == E_NOTFOUND ? OK : rc;
}

int privileges_report(struct survey *s, const char *undo_table)
{
	const char *user_sql = grants[db_dialect(s->db)].user_sql;
	struct db_result user;
	int rc;

	if (!user_sql)
		return sqlite3_db_readonly(db_sqlite(s->db), "main") == 1
			       ? survey_missing(
					 s,
					 BYTES("this user may not write the database file"),
					 BYTES("give it write access to the file and its directory"))
			       : OK;
	rc = need_undo_table(s, undo_table);
	if (rc == OK)
		rc = query_privileges(s, user_sql, BYTES(""), &user);
	for (const struct surveyed *t = s->first; rc == OK && t; t = t->next)
		rc = report_table(s, t, db_value(&user, 0, 0).data);
	return rc;
}
