/* The tables and views: of a new file, and brought up from an older format. */
#include "tc/store/sqlite/sqlite_impl.h"

#include "base/status.h"
#include "tc/core/parts/sentence.h"
#include "tc/core/parts/summary.h"

/*
 * Formats (user_version):
 *   1  meta, gtx, branch, tombstone; archive, history, fence
 *   2  also saga, machine, topic; archive has kind and detail
 *   3  history has kind, branch, task and attempt
 *   4  also audit
 *   5  also user, token, app_key
 *   6  archive has mark and unconfirmed
 *   7  archive has a summary, the long columns last, and an index by the end; no
 *      lines of whom it has forgotten
 *   8  the fence knows the journal (journal.h) and if the pages are sound; finished
 *      transactions share rows, with their lines (sqlite_finished.c), and so do
 *      unfinished ones, branches and tombstones (sqlite_blocks.c); other checksums, and
 *      no NOT NULL
 *
 * What changes a format: raise STORE_SQLITE_VERSION, let put_tables() make the
 * new one, and add a step to sqlite_upgrade() and a file of the old one,
 * tests/fakes/store_vN.sql. Views belong to no format: they are made anew.
 */

const char *const table_names[ROW_TABLES] = {
	[ROW_META] = "meta",     [ROW_GTX] = "gtx",
	[ROW_BRANCH] = "branch", [ROW_TOMBSTONE] = "tombstone",
	[ROW_SAGA] = "saga",     [ROW_MACHINE] = "machine",
	[ROW_TOPIC] = "topic",   [ROW_USER] = "user",
	[ROW_TOKEN] = "token",   [ROW_APP_KEY] = "app_key",
};

static const char *kind_name(int kind)
{
	static const char *const names[] = {
		[KIND_PLAIN] = "transaction",
		[KIND_MESSAGE] = "message",
		[KIND_SAGA] = "saga",
	};

	return names[kind];
}

/* Unlike names_put_sql(): whoever repairs a file wants to see a number that has no name. */
static void put_names(struct buf *b, const char *column,
		      const char *(*name)(int), int n)
{
	buf_printf(b, "CASE %s", column);
	for (int i = 0; i < n; i++)
		buf_printf(b, " WHEN %d THEN '%s'", i, name(i));
	buf_printf(b, " ELSE 'number ' || %s END", column);
}

static void put_time(struct buf *b, const char *column, const char *name)
{
	buf_printf(b,
		   "strftime('%%Y-%%m-%%d %%H:%%M:%%f', %s / 1000.0, "
		   "'unixepoch') AS %s",
		   column, name);
}

/* ---- tables ---- */

/* Columns say neither their type nor NOT NULL, though each has one of its own and is
 * never NULL: SQLite would look into each row for it at each start, and NOT NULL makes
 * each REPLACE a transaction of its own, which costs a fifth of it. */
static void put_row_table(struct buf *b, enum row_table t)
{
	buf_printf(b,
		   "CREATE TABLE %s(id INTEGER PRIMARY KEY, gtx, status, "
		   "name, changed_ms, checksum, body, heads);",
		   table_names[t]);
}

/* Its key has types: without, SQLite finds nothing in it by a number of the archive,
 * and reads all of it. */
static void put_history(struct buf *b)
{
	buf_put_text(b,
		     "CREATE TABLE history(gtx INTEGER, line INTEGER,"
		     " wall_ms, kind, branch, task, attempt, says, code,"
		     " number, text, PRIMARY KEY(gtx, line)) WITHOUT ROWID;");
}

/* AUTOINCREMENT: a number that was dropped is not given again, so that a page
 * of the log never goes back. */
static void put_audit(struct buf *b)
{
	buf_put_text(b, "CREATE TABLE audit("
			"id INTEGER PRIMARY KEY AUTOINCREMENT,"
			" wall_ms INTEGER NOT NULL, actor TEXT NOT NULL,"
			" action TEXT NOT NULL, xid TEXT NOT NULL,"
			" branch INTEGER NOT NULL, reason TEXT NOT NULL,"
			" detail TEXT NOT NULL, err INTEGER NOT NULL);");
}

/* AUTOINCREMENT: what comes later has a higher number, even if all before is gone. */
static void put_archive(struct buf *b)
{
	buf_put_text(b, "CREATE TABLE archive("
			"id INTEGER PRIMARY KEY AUTOINCREMENT, first INTEGER,"
			" ended_ms, n, lines, finished, stories, detail,"
			" unconfirmed);"
			"CREATE INDEX archive_by_number ON archive(first);");
}

static void put_tables(struct buf *b)
{
	for (int t = 0; t < ROW_TABLES; t++)
		put_row_table(b, (enum row_table)t);
	put_archive(b);
	put_history(b);
	buf_put_text(b, "CREATE TABLE fence(epoch INTEGER NOT NULL,"
			" digest INTEGER NOT NULL,"
			" turn INTEGER NOT NULL DEFAULT 0,"
			" journal INTEGER NOT NULL DEFAULT 0,"
			" sound INTEGER NOT NULL DEFAULT 0);"
			"INSERT INTO fence(epoch, digest) VALUES(0, 0);");
	put_audit(b);
	buf_put_text(b, CREATE_IDENTITY);
}

/* ---- views ---- */

/* What a block has of each (sqlite_blocks.c). */
static void put_heads(struct buf *b, const char *table)
{
	buf_printf(b,
		   " FROM (SELECT CAST(key AS INTEGER) AS id, "
		   "json_extract(value, '$[0]') AS gtx, "
		   "json_extract(value, '$[1]') AS status, "
		   "json_extract(value, '$[2]') AS name, "
		   "json_extract(value, '$[3]') AS changed_ms "
		   "FROM %s, json_each(heads));",
		   table);
}

static void put_unfinished(struct buf *b)
{
	buf_put_text(b,
		     "CREATE VIEW unfinished AS SELECT id AS number, name, ");
	put_names(b, "status", gtx_status_name, GTX_STATUSES);
	buf_put_text(b, " AS status, ");
	put_time(b, "changed_ms", "changed");
	put_heads(b, "gtx");
	buf_put_text(b, "CREATE VIEW branches AS SELECT id AS branch, "
			"gtx AS number, name AS resource, ");
	put_names(b, "status", branch_status_name, BRANCH_STATUSES);
	buf_put_text(b, " AS status, ");
	put_time(b, "changed_ms", "changed");
	put_heads(b, "branch");
	buf_put_text(b, "CREATE VIEW sagas AS SELECT id AS number, "
			"name AS machine, ");
	put_names(b, "status", gtx_status_name, GTX_STATUSES);
	buf_put_text(b, " AS status, ");
	put_time(b, "changed_ms", "changed");
	/* The others are parts of a run's state. */
	buf_put_text(b, " FROM saga WHERE id = gtx;");
}

static void put_finished(struct buf *b)
{
	buf_put_text(b, "CREATE VIEW finished AS SELECT gtx AS number, name, "
			"application, branches, ");
	put_names(b, "status", gtx_status_name, GTX_STATUSES);
	buf_put_text(b, " AS status, ");
	put_time(b, "began_ms", "began");
	buf_put_text(b, ", ");
	put_time(b, "ended_ms", "ended");
	buf_put_text(b, ", ");
	put_names(b, "kind", kind_name, KIND_SAGA + 1);
	buf_put_text(b, " AS kind, ");
	put_names(b, "mark", end_mark_name, END_MARKS);
	buf_put_text(b, " AS mark, ");
	summary_put_sql(b);
	buf_put_text(
		b,
		" AS summary, detail, unconfirmed, "
		"CASE WHEN json_valid(summary) THEN json_extract(summary, iif(summary LIKE '[%', '$[1]', '$.business_key')) END AS business_key "
		"FROM (" FINISHED_WHOLE ");"
		"CREATE VIEW line AS " STORY_LINES ";"
		"CREATE VIEW story AS SELECT gtx AS number, ");
	put_time(b, "wall_ms", "at");
	buf_put_text(b, ", ");
	put_names(b, "kind", history_kind_name, HISTORY_KINDS);
	buf_put_text(b, " AS kind, branch, nullif(task, 0) - 1 AS task, "
			"attempt, ");
	sentence_put_sql(b);
	buf_put_text(b, " AS text FROM line ORDER BY gtx, line;");
}

static void put_audits(struct buf *b)
{
	buf_put_text(b, "CREATE VIEW audits AS SELECT id, ");
	put_time(b, "wall_ms", "at");
	buf_printf(b,
		   ", actor, action, xid, branch, reason, "
		   "CASE err WHEN %d THEN 'done' ELSE 'refused' END AS answer, "
		   "detail FROM audit ORDER BY id;",
		   OK);
}

static void drop_views(struct buf *b)
{
	static const char *const views[] = { "unfinished", "branches", "sagas",
					     "finished",   "story",    "line",
					     "audits" };

	for (size_t i = 0; i < ARRAY_LEN(views); i++)
		buf_printf(b, "DROP VIEW IF EXISTS %s;", views[i]);
}

static void put_views(struct buf *b)
{
	put_unfinished(b);
	put_finished(b);
	put_audits(b);
}

/* ---- doing it ---- */

/* SQLite's code; the script is gone. */
static int run_script(struct store_sqlite *s, struct buf *script)
{
	int rc = buf_error(script) == OK ? sqlite_run(s, buf_text(script))
					 : SQLITE_NOMEM;

	buf_fini(script);
	return rc;
}

/* All of it, or nothing if `rc` is an error. */
static int finish(struct store_sqlite *s, int rc, const char *doing)
{
	struct buf b;

	buf_init(&b, s->base.mem);
	buf_printf(&b, "PRAGMA user_version=%d; COMMIT;", STORE_SQLITE_VERSION);
	if (rc == SQLITE_OK)
		rc = run_script(s, &b);
	else
		buf_fini(&b);
	if (rc == SQLITE_OK)
		return OK;
	rc = sqlite_refuse(s, doing);
	(void)sqlite_run(s, "ROLLBACK");
	return rc;
}

int sqlite_create(struct store_sqlite *s)
{
	struct buf b;

	buf_init(&b, s->base.mem);
	buf_put_text(&b, "BEGIN IMMEDIATE;");
	put_tables(&b);
	put_views(&b);
	buf_printf(&b, "PRAGMA application_id=%d;", STORE_APPLICATION_ID);
	return finish(s, run_script(s, &b), "creating the tables");
}

int sqlite_renew_views(struct store_sqlite *s)
{
	int64_t current = 0;
	struct buf b;
	int rc = sqlite_number(s,
			       "SELECT instr(sql, ' AS business_key ') "
			       "FROM sqlite_master WHERE name = 'finished'",
			       &current);

	if (rc != SQLITE_OK || current)
		return rc;
	buf_init(&b, s->base.mem);
	drop_views(&b);
	put_views(&b);
	return run_script(s, &b);
}

static void put_format_2(struct buf *b)
{
	for (int t = ROW_SAGA; t <= ROW_TOPIC; t++)
		put_row_table(b, (enum row_table)t);
	buf_put_text(b, "ALTER TABLE archive ADD COLUMN"
			" kind INTEGER NOT NULL DEFAULT 0;"
			"ALTER TABLE archive ADD COLUMN"
			" detail TEXT NOT NULL DEFAULT '';");
}

static void put_format_3(struct buf *b)
{
	static const char *const columns[] = { "kind", "branch", "task",
					       "attempt" };

	for (size_t i = 0; i < ARRAY_LEN(columns); i++)
		buf_printf(b,
			   "ALTER TABLE history ADD COLUMN"
			   " %s INTEGER NOT NULL DEFAULT 0;",
			   columns[i]);
}

static void put_format_5(struct buf *b)
{
	for (int t = ROW_USER; t <= ROW_APP_KEY; t++)
		put_row_table(b, (enum row_table)t);
}

static void put_format_6(struct buf *b)
{
	buf_put_text(b, "ALTER TABLE archive ADD COLUMN"
			" mark INTEGER NOT NULL DEFAULT 0;"
			"ALTER TABLE archive ADD COLUMN"
			" unconfirmed TEXT NOT NULL DEFAULT '';");
}

/* What may be long came last, and lines went with the archive's row. */
static void put_format_7(struct buf *b)
{
	buf_put_text(b,
		     "CREATE TABLE archive_7(gtx INTEGER PRIMARY KEY,"
		     " status, name, application, began_ms, ended_ms,"
		     " branches, kind, mark, summary, detail, unconfirmed);");
	buf_printf(b,
		   "INSERT INTO archive_7 SELECT gtx, status, name,"
		   " application, began_ms, ended_ms, branches, kind, mark,"
		   " CASE WHEN kind = %d AND json_valid(detail) THEN"
		   " json_object('machine', json_extract(detail, '$.machine'),"
		   " 'version', json_extract(detail, '$.version'),"
		   " 'business_key', json_extract(detail, '$.business_key')) "
		   "ELSE '' END,"
		   " detail, unconfirmed FROM archive;",
		   KIND_SAGA);
	buf_put_text(b, "DELETE FROM history WHERE"
			" gtx NOT IN (SELECT id FROM gtx) AND"
			" gtx NOT IN (SELECT gtx FROM archive);"
			"DROP TABLE archive;");
}

static void put_format_8(struct buf *b)
{
	buf_put_text(b, "ALTER TABLE fence ADD COLUMN"
			" turn INTEGER NOT NULL DEFAULT 0;"
			"ALTER TABLE fence ADD COLUMN"
			" sound INTEGER NOT NULL DEFAULT 0;"
			"ALTER TABLE fence ADD COLUMN"
			" journal INTEGER NOT NULL DEFAULT 0;"
			"ALTER TABLE history RENAME TO history_7;");
	put_history(b);
	buf_put_text(b, "INSERT INTO history SELECT gtx, line, wall_ms, kind,"
			" branch, task, attempt, 0, 0, 0, text FROM history_7;"
			"DROP TABLE history_7;");
	for (int t = 0; t < ROW_TABLES; t++) {
		const char *name = table_names[t];

		buf_printf(b, "ALTER TABLE %s RENAME TO %s_7;", name, name);
		put_row_table(b, (enum row_table)t);
		if (!sqlite_shares_rows((enum row_table)t))
			buf_printf(b,
				   "INSERT INTO %s SELECT id, gtx, status, "
				   "name, changed_ms, renewed(%d, id, gtx, "
				   "status, name, body, checksum), body, '' "
				   "FROM %s_7; DROP TABLE %s_7;",
				   name, t, name, name);
	}
	put_archive(b);
}

/* ---- what shares rows from now on ---- */

static int renew_blocks(struct store_sqlite *s, enum row_table table,
			struct renewal *r)
{
	sqlite3_stmt *old = NULL;
	struct buf sql;
	int rc = SQLITE_NOMEM;

	buf_init(&sql, s->base.mem);
	buf_printf(&sql,
		   "SELECT id, gtx, status, name, checksum, body, changed_ms "
		   "FROM %s_7 ORDER BY id",
		   table_names[table]);
	if (buf_error(&sql) == OK)
		rc = sqlite3_prepare_v2(s->db, buf_text(&sql), -1, &old, NULL);
	if (rc == SQLITE_OK)
		rc = sqlite_renew_blocks(s, table, old, r);
	(void)sqlite3_finalize(old);
	buf_clear(&sql);
	buf_printf(&sql, "DROP TABLE %s_7", table_names[table]);
	if (rc == SQLITE_OK)
		rc = buf_error(&sql) == OK ? sqlite_run(s, buf_text(&sql))
					   : SQLITE_NOMEM;
	buf_fini(&sql);
	return rc;
}

/* As it would have come: by its end, and neighbours together. */
#define ARCHIVE_7                                                              \
	"SELECT gtx, status, name, application, began_ms, ended_ms, "          \
	"branches, kind, mark, summary, detail, unconfirmed FROM archive_7 "   \
	"ORDER BY ended_ms / 2000, gtx"

static int renew_archive(struct store_sqlite *s)
{
	sqlite3_stmt *old = NULL;
	int rc = sqlite3_prepare_v2(s->db, ARCHIVE_7, -1, &old, NULL);

	if (rc == SQLITE_OK)
		rc = sqlite_renew_finished(s, old);
	(void)sqlite3_finalize(old);
	return rc == SQLITE_OK ? sqlite_run(s, "DROP TABLE archive_7") : rc;
}

static int renew_shared(struct store_sqlite *s, struct renewal *r)
{
	int rc = sqlite_prepare(s) == OK ? SQLITE_OK : sqlite3_errcode(s->db);

	for (int t = 0; t < ROW_TABLES && rc == SQLITE_OK; t++)
		if (sqlite_shares_rows((enum row_table)t))
			rc = renew_blocks(s, (enum row_table)t, r);
	if (rc == SQLITE_OK)
		rc = renew_archive(s);
	sqlite_unprepare(s);
	/* Now all rows were seen. */
	return rc == SQLITE_OK ? sqlite_run(s, "UPDATE fence SET digest = "
					       "renewed(digest)")
			       : rc;
}

int sqlite_upgrade(struct store_sqlite *s)
{
	struct renewal renewal = { 0 };
	int64_t version = 0;
	struct buf b;
	int rc;

	if (sqlite_number(s, "PRAGMA user_version", &version) != SQLITE_OK)
		return sqlite_refuse(s, "reading its header");
	if (store_format_of(version) == STORE_SQLITE_VERSION)
		return OK;
	rc = sqlite_renew(s, &renewal);
	if (rc != OK)
		return rc;
	buf_init(&b, s->base.mem);
	buf_put_text(&b, "BEGIN IMMEDIATE;");
	drop_views(&b);
	if (version < 2)
		put_format_2(&b);
	if (version < 3)
		put_format_3(&b);
	if (version < 4)
		put_audit(&b);
	if (version < 5)
		put_format_5(&b);
	if (version < 6)
		put_format_6(&b);
	if (version < 7)
		put_format_7(&b);
	else
		buf_put_text(&b, "DROP INDEX archive_by_end;"
				 "ALTER TABLE archive RENAME TO archive_7;");
	put_format_8(&b);
	put_views(&b);
	rc = run_script(s, &b);
	if (rc == SQLITE_OK)
		rc = renew_shared(s, &renewal);
	rc = finish(s, rc, "bringing it to this version's format");
	return sqlite_renewed(s, &renewal, rc);
}
