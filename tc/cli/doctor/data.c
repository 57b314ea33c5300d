#include "tc/cli/doctor/checks.h"

#include "base/conf/table_list.h"
#include "base/wire/listed_tables.h"
#include "tc/cli/purge/tables.h"

#include <inttypes.h>

/* Twice the age that the manual's daily purge keeps. */
#define OVERDUE_DAYS 60

/* ---- version columns ---- */

/* Without case and underscores: the usual names in JPA, SQLAlchemy, TypeORM and GORM. They are as
 * often data, so unlike lock_version they need a declaration. */
#define COUNTER_NAMES "('version', 'versionid')"

/* A column of a primary, unique or foreign key is no counter. */
#define PG_COUNTERS                                                                           \
	"SELECT n.nspname::text, c.relname::text, a.attname::text FROM pg_catalog.pg_class c" \
	" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"                           \
	" JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid"                               \
	" JOIN pg_catalog.pg_type t ON t.oid = a.atttypid"                                    \
	" WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence <> 't'" \
	" AND replace(lower(a.attname), '_', '') IN " COUNTER_NAMES                           \
	" AND ARRAY[t.oid, t.typbasetype]::regtype[] && '{int2,int4,int8,numeric}'"           \
	" AND NOT EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = c.oid"        \
	" AND contype IN ('p', 'u', 'f') AND a.attnum = ANY (conkey))"

#define FIX_IF_COUNTERS                                                        \
	"a rollback advances a counter, so give any column that is data to --data-columns instead; then "

/* With more names than this, a finding gives *.COLUMN, which a shell and a setting can still take. */
#define COUNTERS_LISTED_MAX 100

static const char undeclared_in_capture[] = PG_COUNTERS
	" AND NOT EXISTS (SELECT FROM unnest(ARRAY[c.relname::text, '*', n.nspname || '.' || c.relname, n.nspname || '.*']) name"
	" WHERE treaty_at.settings() -> 'exclude' ? name"
	" OR treaty_at.settings() -> 'version_columns' ? (name || '.' || a.attname)"
	" OR treaty_at.settings() -> 'data_columns' ? (name || '.' || a.attname))";

static const char my_counters[] =
	"SELECT table_schema, table_name, column_name FROM information_schema.columns"
	" WHERE table_schema = DATABASE() AND REPLACE(LOWER(column_name), '_', '') IN " COUNTER_NAMES
	" AND data_type IN ('tinyint', 'smallint', 'mediumint', 'int', 'bigint', 'decimal')"
	" AND table_name <> '" LISTED_TABLE "'"
	" AND table_name NOT IN (SELECT table_name FROM information_schema.views WHERE table_schema = DATABASE())"
	" AND (table_name, column_name) NOT IN (SELECT table_name, column_name"
	" FROM information_schema.key_column_usage WHERE table_schema = DATABASE())";

/* The list of capture or of the proxy. NULL after a finding that says why it is unknown. */
static const char *declared_counters(struct exam *e)
{
	static const char key[] = " version_columns=";
	const char *list = strstr(e->proxy_report, key);
	const char *end = list ? strrchr(list, ';') : NULL;
	struct db_result r;

	if (e->capture->in_use) {
		if (!exam_query(
			    e, DOCTOR_VERSION_COLUMNS,
			    "SELECT string_agg(c, ',') FROM jsonb_array_elements_text(treaty_at.settings() -> 'version_columns') c",
			    &r))
			return NULL;
		return cli_format(e->doctor->cli, "%.*s",
				  SPAN(db_value(&r, 0, 0).data));
	}
	if (!exam_knows_proxy(e, DOCTOR_VERSION_COLUMNS))
		return NULL;
	if (!end) {
		doctor_add(
			e->doctor, DOCTOR_VERSION_COLUMNS, FOUND_UNCHECKED,
			"the proxy's version_columns is too long for its report");
		return NULL;
	}
	list += strlen(key);
	return cli_format(e->doctor->cli, "%.*s", (int)(end - list), list);
}

/* The proxy's data_columns. */
static const char *declared_data(struct exam *e)
{
	static const char key[] = " data_columns=";
	const char *list = strstr(e->proxy_report, key);

	if (!list)
		return "";
	list += strlen(key);
	return cli_format(e->doctor->cli, "%.*s", (int)strcspn(list, ";"),
			  list);
}

/* The undeclared ones among these rows, which are sorted by column and table, as a list for
 * --version-columns. The list has no schemas, so tables with one name share an entry.
 * A name that the list would split gets a finding of its own. */
static const char *list_counters(struct exam *e, const struct db_result *r,
				 const char *declared)
{
	const char *separators = e->capture->in_use ? ",*" : ",* \t";
	struct doctor *d = e->doctor;
	struct bytes last_table = { 0 }, last_column = { 0 };
	struct buf names, patterns;
	size_t n_names = 0;

	buf_init(&names, &d->cli->arena.as_mem);
	buf_init(&patterns, &d->cli->arena.as_mem);
	for (size_t i = 0; i < r->n_rows; i++) {
		const struct bytes schema = db_value(r, i, 0).data;
		const struct bytes table = db_value(r, i, 1).data;
		const struct bytes column = db_value(r, i, 2).data;
		const bool is_new_column = !bytes_equal(column, last_column);
		const char *comma = n_names > 0 ? "," : "";

		if ((!is_new_column && bytes_equal(table, last_table)) ||
		    table_list_has(declared, schema, table, column))
			continue;
		if (strpbrk(cli_format(d->cli, "%.*s", SPAN(table)),
			    separators)) {
			doctor_add(
				d, DOCTOR_VERSION_COLUMNS, FOUND_WARNING,
				"%.*s of the table \"%.*s\" looks like a version counter, but no list can name that table",
				SPAN(column), SPAN(table));
			doctor_fix(
				d,
				cli_format(
					d->cli,
					"rename the table, or if each such column is a counter, declare *.%.*s",
					SPAN(column)),
				NULL);
			continue;
		}
		buf_printf(&names, "%s%.*s.%.*s", comma, SPAN(table),
			   SPAN(column));
		if (is_new_column)
			buf_printf(&patterns, "%s*.%.*s", comma, SPAN(column));
		last_table = table;
		last_column = column;
		n_names++;
	}
	return buf_text(n_names > COUNTERS_LISTED_MAX ? &patterns : &names);
}

static void check_version_columns(struct exam *e)
{
	const bool captured = e->capture->in_use;
	const char *sql = db_pg(e->db) ? PG_COUNTERS : my_counters;
	const char *declared, *missing, *list;
	struct doctor *d = e->doctor;
	const struct finding *before = d->last;
	struct db_result r;

	if (!exam_query(e, DOCTOR_VERSION_COLUMNS,
			cli_format(d->cli, "%s ORDER BY 3, 2, 1",
				   captured ? undeclared_in_capture : sql),
			&r))
		return;
	declared = r.n_rows > 0 ? declared_counters(e) : "";
	if (!declared)
		return;
	/* Under capture, the query has left out the declared ones. */
	missing = list_counters(e, &r,
				captured ? ""
					 : cli_format(d->cli, "%s,%s", declared,
						      declared_data(e)));
	if (!*missing && d->last != before)
		return;
	if (r.n_rows == 0) {
		doctor_add_unused(
			d, DOCTOR_VERSION_COLUMNS,
			"no undeclared column is named like a version counter");
		return;
	}
	if (!*missing) {
		doctor_add(
			d, DOCTOR_VERSION_COLUMNS, FOUND_OK,
			"this proxy declares each column that is named like a version counter; every agent needs the same list");
		return;
	}
	doctor_add(
		d, DOCTOR_VERSION_COLUMNS, FOUND_WARNING,
		"a global transaction cannot add 1 to these columns until each is declared as a version counter or as data: %s",
		missing);
	list = cli_format(d->cli, "%s%s%s", declared, *declared ? "," : "",
			  missing);
	doctor_fix(d,
		   captured ? FIX_IF_COUNTERS FIX_AS_ADMIN
			    : FIX_IF_COUNTERS
			   "start each proxy and agent of this database with",
		   cli_format(d->cli, "%s--version-columns %s",
			      captured ? FIX_INSTALL " " : "",
			      doctor_shell_word(d, bytes_of(list))));
}

/* ---- durable commits ---- */

/* Each query has a row for each unsafe setting, with its fix. reset_val is the service's value,
 * which db_open() has overridden. */
static const char pg_lossy_settings[] =
	"SELECT name || ' is off', CASE name WHEN 'fsync' THEN 'ALTER SYSTEM SET fsync = on; SELECT pg_reload_conf()'"
	" ELSE format('ALTER ROLE %I IN DATABASE %I SET %s = on', session_user, current_database(), name) END"
	" FROM pg_catalog.pg_settings WHERE name IN ('fsync', 'synchronous_commit') AND reset_val = 'off'";

/* MariaDB's value 3 syncs more often than 1. */
static const char my_lossy_settings[] =
	"SELECT 'innodb_flush_log_at_trx_commit is not 1', 'SET GLOBAL innodb_flush_log_at_trx_commit = 1'"
	" FROM DUAL WHERE @@innodb_flush_log_at_trx_commit NOT IN (1, 3)"
	" UNION ALL SELECT 'sync_binlog is not 1', 'SET GLOBAL sync_binlog = 1'"
	" FROM DUAL WHERE @@log_bin AND @@sync_binlog <> 1";

static void check_durability(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct db_result r;

	if (!exam_query(e, DOCTOR_DURABLE_COMMITS,
			db_pg(e->db) ? pg_lossy_settings : my_lossy_settings,
			&r))
		return;
	if (r.n_rows == 0)
		doctor_add(d, DOCTOR_DURABLE_COMMITS, FOUND_OK,
			   "a commit waits for this server's disk");
	for (size_t i = 0; i < r.n_rows; i++) {
		doctor_add(
			d, DOCTOR_DURABLE_COMMITS, FOUND_PROBLEM,
			"%.*s, so a crash can keep half of a global transaction",
			SPAN(db_value(&r, i, 0).data));
		doctor_fix(
			d,
			db_pg(e->db)
				? "unless the URL sets it, run this as a superuser, and reconnect"
				: "correct the server's option file, and run this as its admin",
			cli_format(d->cli, "%.*s",
				   SPAN(db_value(&r, i, 1).data)));
	}
}

/* ---- failover ---- */

/* Each query has a row if its name is true. my_synchronous needs two, because the semi-synchronous
 * status is ON even without a replica. */
static const char pg_synchronous[] =
	"SELECT 1 WHERE pg_catalog.current_setting('synchronous_standby_names') <> ''";
static const char pg_replicas[] =
	"SELECT 1 FROM pg_catalog.pg_stat_replication r WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_replication_slots"
	" WHERE active_pid = r.pid AND slot_type = 'logical')";
static const char my_synchronous[] =
	"SHOW GLOBAL STATUS WHERE Variable_name IN ('Rpl_semi_sync_master_clients', 'Rpl_semi_sync_source_clients',"
	" 'Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status') AND Value NOT IN ('0', 'OFF')";
static const char my_cluster[] =
	"SHOW GLOBAL VARIABLES WHERE Variable_name IN ('wsrep_on', 'group_replication_group_name')"
	" AND Value NOT IN ('', 'OFF')";
static const char my_replicas[] =
	"SELECT 1 FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";

static void check_failover(struct exam *e)
{
	const bool pg = db_pg(e->db);
	const bool has_target =
		e->lists_hosts || strstr(e->proxy_report, " fails_over=yes ");
	struct doctor *d = e->doctor;
	struct db_result synchronous, cluster = { .n_rows = 0 }, replicas;

	if (!exam_query(e, DOCTOR_FAILOVER,
			pg ? pg_synchronous : my_synchronous, &synchronous) ||
	    (!pg && !exam_query(e, DOCTOR_FAILOVER, my_cluster, &cluster)) ||
	    !exam_query(e, DOCTOR_FAILOVER, pg ? pg_replicas : my_replicas,
			&replicas))
		return;
	if (synchronous.n_rows >= (pg ? 1 : 2) || cluster.n_rows > 0) {
		doctor_add(
			d, DOCTOR_FAILOVER, FOUND_OK,
			"a commit waits for another server; promote only such a one");
		return;
	}
	if (!has_target && replicas.n_rows == 0) {
		doctor_add(
			d, DOCTOR_FAILOVER, FOUND_OK,
			"this user sees no replica that a failover could promote");
		return;
	}
	doctor_add(
		d, DOCTOR_FAILOVER, has_target ? FOUND_PROBLEM : FOUND_WARNING,
		"%s, and commits wait for no replica, so a failover can keep half of a global transaction",
		has_target ? "the host list has a failover target"
			   : "a replica is connected");
	doctor_fix(
		d,
		has_target
			? "make replication synchronous; if the servers share their storage, give the doctor --ignore failover"
			: "make replication synchronous; if no replica is ever promoted, give the doctor --ignore failover",
		NULL);
}

/* ---- purges ---- */

static void check_purges(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct arena *arena = &d->cli->arena;
	const struct finding *before = d->last;
	struct purge_tables tables = { 0 };
	uint64_t now_s = 0;
	int rc = purge_find_tables(e->db, false, arena, &tables);

	if (rc == OK)
		rc = purge_read_clock(e->db, arena, &now_s);
	if (!exam_succeeded(e, DOCTOR_PURGE, rc))
		return;
	for (size_t i = 0; i < tables.n; i++) {
		const struct purge_table *t = &tables.items[i];
		uint64_t n = 0;

		rc = purge_count(e->db, t,
				 now_s - OVERDUE_DAYS * UINT64_C(86400), arena,
				 &n);
		if (!exam_succeeded(e, DOCTOR_PURGE, rc) || n == 0)
			continue;
		doctor_add(d, DOCTOR_PURGE, FOUND_WARNING,
			   "%s has %" PRIu64 " row%s older than %d days",
			   t->full_name, n, n == 1 ? "" : "s", OVERDUE_DAYS);
		if (purge_is_default(t))
			doctor_fix(
				d, "run this daily, with a token of scope read",
				"treaty database purge \"$DSN\" --older-than 30d");
		else
			doctor_fix(
				d,
				"it only has the columns of Treaty's table, and may be an archive or another coordinator's; if this coordinator's services use it, add it to --tables of the daily \"treaty database purge\"",
				NULL);
	}
	if (tables.n == 0)
		doctor_add_unused(
			d, DOCTOR_PURGE,
			"this user sees no table of a barrier or of Once");
	else if (d->last == before)
		doctor_add(
			d, DOCTOR_PURGE, FOUND_OK,
			"this user sees no row of a barrier or of Once that is older than %d days",
			OVERDUE_DAYS);
}

void exam_data(struct exam *e)
{
	static const enum finding_code codes[] = { DOCTOR_VERSION_COLUMNS,
						   DOCTOR_DURABLE_COMMITS,
						   DOCTOR_PURGE };

	if (db_dialect(e->db) == DIALECT_SQLITE) {
		for (size_t i = 0; i < ARRAY_LEN(codes); i++)
			doctor_add(e->doctor, codes[i], FOUND_UNCHECKED,
				   "on SQLite, that is up to the program");
		return;
	}
	check_version_columns(e);
	check_durability(e);
	check_failover(e);
	check_purges(e);
}
