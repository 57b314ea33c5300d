#include "tc/cli/mysql/table_list.h"

#include "base/os/clock.h"
#include "base/wire/listed_tables.h"
#include "tc/cli/say.h"

#include <inttypes.h>
#include <stdio.h>

#define MARGIN_MS                                                              \
	500 /* from a proxy's decision until the server lists the statement */
#define AGENTS_MS 3000 /* in which a running agent reports the list */
#define POLL_MS   100

/* A dropped and recreated table continues with higher versions. */
#define NOW_US "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"

enum { ROW_VERSION, ROW_STATE, ROW_NAMES };

static const char create_sql[] =
	"CREATE TABLE IF NOT EXISTS " LISTED_TABLE
	" (id int NOT NULL PRIMARY KEY, version bigint NOT NULL,"
	" state varchar(16) CHARACTER SET ascii NOT NULL, names text CHARACTER SET utf8mb4 NOT NULL) ENGINE=InnoDB";

static int run_list_query(struct admin *a, const char *sql, const char *param,
			  struct db_result *out)
{
	return capture_query(a->db, sql, param, &a->cli->arena, out);
}

static int complain_of_list(struct admin *a)
{
	complain("changing the list of tables in " LISTED_TABLE ": %s",
		 db_error(a->db)->message);
	return EXIT_FAILED;
}

/* A missing table has no row. Codes as db_exec(). */
static int query_list(struct db *db, struct arena *arena, struct db_result *out)
{
	const int rc =
		capture_query(db,
			      "SELECT version, state, names FROM " LISTED_TABLE
			      " WHERE id = 1",
			      NULL, arena, out);

	if (rc == OK || !db_table_is_missing(db_error(db)))
		return rc;
	*out = (struct db_result){ 0 };
	return OK;
}

static int read_list(struct admin *a, struct db_result *out)
{
	return query_list(a->db, &a->cli->arena, out);
}

static bool has_state(const struct db_result *row, const char *state)
{
	return row->n_rows == 1 &&
	       bytes_equal(db_value(row, 0, ROW_STATE).data, bytes_of(state));
}

/* Returns once no statement runs that a proxy may have forwarded by the former list. */
static int await_forwarded(struct admin *a)
{
	struct db_result r;
	uint64_t since_ms;
	char sql[240];

	/* It fails without PROCESS, which the list of sessions would hide. */
	if (run_list_query(
		    a, "SELECT 1 FROM information_schema.INNODB_TRX LIMIT 1",
		    NULL, &r) != OK)
		return complain_of_list(a);
	clock_sleep_ms(LISTED_VALID_MS + MARGIN_MS);
	for (since_ms = clock_ms();; clock_sleep_ms(POLL_MS)) {
		const uint64_t waited_ms = clock_ms() - since_ms;

		(void)snprintf(
			sql, sizeof sql,
			"SELECT ID FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND ID <> CONNECTION_ID()"
			" AND COMMAND IN ('Query', 'Execute', 'Bulk_execute') AND TIME >= %" PRIu64
			" LIMIT 1",
			waited_ms / 1000);
		if (run_list_query(a, sql, NULL, &r) != OK)
			return complain_of_list(a);
		if (r.n_rows == 0)
			return EXIT_OK;
		if (waited_ms >= a->wait_ms)
			break;
	}
	complain(
		"the list of tables was not changed, because the statement of session %" PRIu64
		" is still running after --wait; run this again when it has ended. Until then every write needs treatyd",
		value_number(db_value(&r, 0, 0)));
	return EXIT_REFUSED;
}

static int change_list(struct admin *a, const char *names)
{
	struct db_result row, done;
	char sql[200];
	int rc;

	if (db_command(a->db, create_sql) != OK ||
	    run_list_query(a,
			   "INSERT IGNORE INTO " LISTED_TABLE
			   " VALUES (1, " NOW_US ", '" LISTED_PENDING "', ?)",
			   names, &done) != OK ||
	    read_list(a, &row) != OK)
		return complain_of_list(a);
	if (row.n_rows == 1 && !has_state(&row, LISTED_CHANGING) &&
	    bytes_equal(db_value(&row, 0, ROW_NAMES).data, bytes_of(names)))
		return EXIT_OK;
	if (db_command(a->db, "UPDATE " LISTED_TABLE
			      " SET version = GREATEST(version + 1, " NOW_US
			      "), state = '" LISTED_CHANGING "'") != OK ||
	    read_list(a, &row) != OK)
		return complain_of_list(a);
	rc = await_forwarded(a);
	if (rc != EXIT_OK)
		return rc;
	(void)snprintf(sql, sizeof sql,
		       "UPDATE " LISTED_TABLE
		       " SET names = ?, state = '" LISTED_PENDING
		       "' WHERE version = %" PRIu64
		       " AND state = '" LISTED_CHANGING "'",
		       row.n_rows == 1
			       ? value_number(db_value(&row, 0, ROW_VERSION))
			       : 0);
	if (run_list_query(a, sql, names, &done) != OK)
		return complain_of_list(a);
	if (done.affected == 1)
		return EXIT_OK;
	complain(
		"another install has changed the list of tables meanwhile; run this again");
	return EXIT_REFUSED;
}

int table_list_install(struct admin *a, const char *const *tables,
		       struct table_list_result *out)
{
	struct buf names, missing;
	struct db_result r;
	uint64_t until_ms;
	int rc;

	buf_init(&names, &a->cli->arena.as_mem);
	buf_init(&missing, &a->cli->arena.as_mem);
	for (const char *const *t = tables; *t; t++) {
		const bool is_all =
			strcmp(*t, LISTED_ALL) == 0 && t == tables && !t[1];

		if (!is_all && (!**t || strpbrk(*t, "*.`"))) {
			complain(
				"--tables takes bare names of this database's tables, or '*' alone, and not \"%s\"",
				*t);
			return EXIT_USAGE;
		}
		buf_printf(&names, "%s%s", t == tables ? "" : ",", *t);
		if (run_list_query(
			    a,
			    "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND TABLE_TYPE <> 'VIEW' AND LOWER(TABLE_NAME) = LOWER(?)",
			    *t, &r) != OK)
			return complain_of_list(a);
		if (r.n_rows == 0 && !is_all)
			buf_printf(&missing, "%s%s", missing.len ? "," : "",
				   *t);
	}
	if (names.len == 0 || names.len > LISTED_BYTES_MAX) {
		complain(
			"--tables needs from one name to %d bytes of them, or '*' for every table",
			LISTED_BYTES_MAX);
		return EXIT_USAGE;
	}
	rc = change_list(a, buf_text(&names));
	if (rc != EXIT_OK)
		return rc;
	for (until_ms = clock_ms() + AGENTS_MS;; clock_sleep_ms(POLL_MS)) {
		if (read_list(a, &r) != OK)
			return complain_of_list(a);
		if (has_state(&r, LISTED_ENFORCED) || clock_ms() >= until_ms)
			break;
	}
	*out = (struct table_list_result){ buf_bytes(&names),
					   buf_bytes(&missing),
					   has_state(&r, LISTED_ENFORCED) };
	return EXIT_OK;
}

int table_list_uninstall(struct admin *a)
{
	struct db_result row;

	if (read_list(a, &row) != OK)
		return complain_of_list(a);
	return row.n_rows == 0 ? EXIT_OK : change_list(a, LISTED_ALL);
}

/* ---- treaty at check ---- */

/* The parent, the child, and whether a DELETE and an UPDATE of the parent write the child. */
static const char cascades_sql[] =
	"SELECT REFERENCED_TABLE_NAME, TABLE_NAME, MAX(DELETE_RULE IN ('CASCADE', 'SET NULL')),"
	" MAX(UPDATE_RULE IN ('CASCADE', 'SET NULL')) FROM information_schema.REFERENTIAL_CONSTRAINTS"
	" WHERE CONSTRAINT_SCHEMA = DATABASE() AND UNIQUE_CONSTRAINT_SCHEMA = DATABASE() GROUP BY 1, 2";

static void add_unlisted_child(struct check_verdict *v, struct bytes child,
			       struct arena *arena)
{
	struct check_reason *why = arena_alloc(arena, sizeof *why);
	struct buf when;

	buf_init(&when, &arena->as_mem);
	buf_printf(&when, "if it cascades to %.*s", SPAN(child));
	*why = (struct check_reason){
		.next = v->reasons,
		.code = "unlisted_child",
		.when = buf_bytes(&when),
		.what = BYTES("that table is unlisted"),
		.remedy = BYTES(TABLE_LIST_REMEDY),
	};
	v->reasons = why;
	if (v->state == CHECK_PROTECTED)
		v->state = CHECK_PARTLY;
}

int table_list_apply(struct db *db, struct arena *arena,
		     struct check_report *report)
{
	struct db_result row, cascades;
	struct bytes names;
	int rc;

	if (db_dialect(db) != DIALECT_MYSQL)
		return OK;
	rc = query_list(db, arena, &row);
	report->hides_list = rc != OK && db_error(db)->class == DB_PERMISSION;
	if (rc != OK || row.n_rows == 0)
		return report->hides_list ? OK : rc;
	names = db_value(&row, 0, ROW_NAMES).data;
	rc = capture_query(db, cascades_sql, NULL, arena, &cascades);
	for (size_t i = 0; rc == OK && i < report->n_tables; i++) {
		struct check_table *t = &report->tables[i];

		if (!listed_tables_have(names, t->name)) {
			t->unlisted = true;
			memset(t->writes, 0, sizeof t->writes);
			continue;
		}
		for (size_t k = 0; rc == OK && k < cascades.n_rows; k++) {
			const struct bytes child =
				db_value(&cascades, k, 1).data;

			if (!bytes_equal(db_value(&cascades, k, 0).data,
					 t->name) ||
			    listed_tables_have(names, child))
				continue;
			if (value_number(db_value(&cascades, k, 2)) > 0)
				add_unlisted_child(&t->writes[CHECK_DELETE],
						   child, arena);
			if (value_number(db_value(&cascades, k, 3)) > 0)
				add_unlisted_child(&t->writes[CHECK_UPDATE],
						   child, arena);
		}
	}
	return rc;
}

/* ---- output ---- */

void table_list_print(struct admin *a, const struct table_list_result *r,
		      struct json *j)
{
	struct buf *out = &a->cli->out;

	if (j) {
		json_text(j, "tables", r->names);
		json_text_or_null(j, "missing_tables", r->missing);
		json_bool(j, "tables_enforced", r->is_enforced);
		return;
	}
	if (bytes_equal(r->names, BYTES(LISTED_ALL))) {
		buf_put_text(
			out,
			"Global transactions may lock every table, so every write needs treatyd.\n");
	} else {
		buf_put_text(
			out,
			"Global transactions may lock only these tables: ");
		put_safe(out, r->names);
		buf_put_text(
			out,
			"\nThe proxy writes the others without treatyd.\n");
	}
	if (r->missing.len > 0) {
		buf_put_text(out, "These are no tables of this database yet: ");
		put_safe(out, r->missing);
		buf_put_char(out, '\n');
	}
	if (!r->is_enforced)
		buf_put_text(
			out,
			"The list takes effect by itself, once a proxy or agent reaches an upgraded treatyd\n"
			"and no other table has an undecided row.\n");
}
