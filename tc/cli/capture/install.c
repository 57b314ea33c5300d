#include "tc/cli/commands.h"

#include "rm-agent/identity/lineage.h"
#include "tc/cli/capture/admin.h"
#include "tc/cli/capture/report.h"
#include "tc/cli/capture/service_roles.h"
#include "tc/cli/mysql/service_role.h"
#include "tc/cli/say.h"
#include "undo/quote.h"

#include <string.h>

/*
 * treaty at install and treaty at uninstall.
 */

/* MySQL: a session that its client has just closed is still listed. */
#define SESSIONS_WAIT_MS 2000

static const unsigned char script[] = {
#include "capture/script.inc"
};

static const char protect_images[] = "SELECT treaty_at.protect_images();\n";

static const char allow_publication[] =
	"SELECT treaty_at.configure('{\"allow_publication\": true}');\n";

/* For a database that has used the parser. docs/reference/parser-limits.md has the same list. */
static const char changed_promises[] =
	"\nCapture differs from the parser:\n"
	"  - Every writer waits for undecided rows, and gets 40001 if their transaction rolls\n"
	"    back or takes over 10 s. So do TRUNCATE and DDL. Locks end in phase two.\n"
	"    A write without an xid waits up to 2 min.\n"
	"  - Without the extension, a function or trigger can wait for whole tables.\n"
	"  - A NOTIFY that you declare safe is sent at the local commit; a rollback sends none.\n"
	"  - Trusted tables and functions are undone too, and DDL is always refused.\n"
	"  - A rollback fires no trigger, but advances a time that one always sets; see also\n"
	"    --version-columns. It undoes all of a transaction's branches here at once.\n"
	"  - SERIALIZABLE transactions of different global transactions can abort each other.\n"
	"  - pg_dump must read treaty_at: GRANT SELECT ON ALL TABLES IN SCHEMA treaty_at to its\n"
	"    role, unless that is in --grant or has pg_read_all_data. Once any table has\n"
	"    row-level security, it needs BYPASSRLS too.\n"
	"  - Seata's client can no longer write here.\n";

static const char first_install[] =
	"\nOther writers now wait for undecided rows, and must retry after SQLSTATE 40001.\n"
	"pg_dump needs SELECT on the tables of the schema treaty_at. See docs/guides/capture.md.\n";

static const char next_steps[] =
	"\nNext: treaty agent --database URL --coordinator ADDRESS, or treaty dev --database URL\n"
	"Then give each service TREATY_COORDINATOR_URL, and check it: treaty doctor URL\n";

static const char refuse_unsupported[] =
	"DO $$\n"
	"DECLARE\n"
	"  refusal text := (SELECT problem || '; ' || remedy FROM treaty_at.unsupported_tables());\n"
	"BEGIN\n"
	"  IF refusal IS NOT NULL THEN\n"
	"    RAISE '%', refusal USING ERRCODE = '55000';\n"
	"  END IF;\n"
	"END $$;\n";

/* Version 6 is the first with these refusals. The services of an earlier installation are running.
 * The script itself refuses a role that may not read the settings. */
static const char note_upgrade[] =
	"DO $$\n"
	"BEGIN\n"
	"  IF pg_catalog.has_function_privilege(pg_catalog.to_regprocedure('treaty_at.settings()'), 'EXECUTE') THEN\n"
	"    PERFORM pg_catalog.set_config('treaty.adds_refusals',\n"
	"      (pg_catalog.string_to_array(treaty_at.settings() ->> 'format', '.')::int[] < '{1,6}')::text, true);\n"
	"  END IF;\n"
	"END $$;\n\n";

static const char refuse_unanswered[] =
	"DO $$\n"
	"DECLARE\n"
	"  refusals text;\n"
	"BEGIN\n"
	"  IF pg_catalog.current_setting('treaty.adds_refusals', true) = 'true' THEN\n"
	"    SELECT pg_catalog.string_agg(problem || '; ' || remedy, E'\\n') INTO refusals FROM treaty_at.undeclared();\n"
	"  END IF;\n"
	"  IF refusals IS NOT NULL THEN\n"
	"    RAISE 'this upgrade would refuse the writes below; declare each, or give --accept-refusals for the rest'\n"
	"      USING DETAIL = refusals, ERRCODE = '55000';\n"
	"  END IF;\n"
	"END $$;\n";

struct install_options {
	const char *const *tables; /* MySQL */
	const char *const *grant, *const *exclude, *const *version_columns;
	const char *const *data_columns, *const *safe_tables;
	const char *const *safe_functions;
	bool accept_refusals;
	const char *const *service_roles;
	const char *native_library; /* NULL without --native */
	bool allow_publication, wait_reads, no_wait_reads, no_native;
};

/* ---- the script ---- */

static void put_literal(struct buf *sql, const char *text)
{
	buf_put_text(sql, "E'");
	for (; *text; text++) {
		if (*text == '\'' || *text == '\\')
			buf_put_char(sql, *text);
		buf_put_char(sql, *text);
	}
	buf_put_char(sql, '\'');
}

static void put_role_calls(struct buf *sql, const char *function,
			   const char *const *roles)
{
	for (; roles && *roles; roles++) {
		buf_printf(sql, "SELECT treaty_at.%s(", function);
		put_literal(sql, *roles);
		buf_put_text(sql, ");\n");
	}
}

static void put_list(struct buf *sql, const char *member,
		     const char *const *names)
{
	const char *separator = "";

	if (!names)
		return;
	buf_printf(
		sql,
		"SELECT treaty_at.configure(pg_catalog.jsonb_build_object('%s', ARRAY[",
		member);
	for (; *names; names++) {
		if (!**names)
			continue;
		buf_put_text(sql, separator);
		put_literal(sql, *names);
		separator = ", ";
	}
	buf_put_text(sql, "]::pg_catalog.text[]));\n");
}

/* Everything that locks no table of the application. */
static void put_schema(struct buf *sql, const struct install_options *o)
{
	buf_put_text(sql, o->accept_refusals ? "" : note_upgrade);
	buf_put(sql, (struct bytes){ script, sizeof script });
	buf_put_text(sql,
		     o->allow_publication
			     ? allow_publication
			     : "SELECT treaty_at.refuse_publications();\n");
	put_list(sql, "exclude", o->exclude);
	buf_put_text(sql, refuse_unsupported);
	put_list(sql, "version_columns", o->version_columns);
	put_list(sql, "data_columns", o->data_columns);
	put_list(sql, "safe_tables", o->safe_tables);
	put_list(sql, "safe_functions", o->safe_functions);
	buf_put_text(sql, o->accept_refusals ? "" : refuse_unanswered);
	put_role_calls(sql, "require_login_role", o->service_roles);
	for (const char *const *role = o->grant; role && *role; role++) {
		buf_put_text(
			sql,
			"GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO ");
		quote_name(sql, DIALECT_POSTGRES, bytes_of(*role));
		buf_put_text(sql, ";\n");
	}
}

/* Reads wait, unless this or an earlier install has had --no-wait-reads. Only that stores false. */
static const char *wait_reads_sql(const struct install_options *o)
{
	if (o->no_wait_reads)
		return "SELECT treaty_at.set_wait_reads(false);\n";
	if (o->wait_reads)
		return "SELECT treaty_at.set_wait_reads(true);\n";
	return "SELECT treaty_at.set_wait_reads(true) WHERE treaty_at.settings() ->> 'wait_reads' IS DISTINCT FROM 'false';\n";
}

/* Without either option, an installation keeps its choice. It comes last, so that a missing
 * library leaves a working installation. */
static void put_native(struct buf *sql, const struct install_options *o)
{
	if (o->no_native) {
		buf_put_text(sql, "SELECT treaty_at.set_native(NULL);\n");
	} else if (o->native_library) {
		buf_put_text(sql, "SELECT treaty_at.set_native(");
		put_literal(sql, o->native_library);
		buf_put_text(sql, ");\n");
	}
}

static void print_script(struct cli *c, const struct install_options *o)
{
	buf_put_text(
		&c->out,
		"-- Installs Treaty's capture. In one transaction, it blocks all writers until the commit.\n");
	for (const char *p = changed_promises; *p; p++) {
		buf_put_text(&c->out, p == changed_promises || p[-1] == '\n'
					      ? "--"
					      : "");
		buf_put_text(&c->out,
			     p > changed_promises && p[-1] == '\n' ? " " : "");
		buf_put_char(&c->out, *p);
	}
	buf_put_char(&c->out, '\n');
	put_schema(&c->out, o);
	buf_put_text(
		&c->out,
		"SELECT pg_catalog.count(treaty_at.update_triggers(rel, upgrading => true)) FROM treaty_at.tables() rel;\n"
		"SELECT treaty_at.switch('on');\n");
	buf_put_text(&c->out, protect_images);
	buf_put_text(&c->out, wait_reads_sql(o));
	put_role_calls(&c->out, "add_service_role", o->service_roles);
	put_native(&c->out, o);
}

/* ---- install ---- */

static int print_result(struct admin *a, const struct install_options *o)
{
	struct cli *c = a->cli;
	struct capture_report report;
	struct check_report verdicts;
	struct install_summary summary;
	struct json j;
	int rc = capture_report_read(&report, a->db, &c->arena);

	if (rc == OK)
		rc = capture_report_verdicts(&report, NULL, &c->arena,
					     &verdicts);
	if (rc == OK)
		rc = install_summary_read(&summary, a, o->service_roles);
	if (rc != OK) {
		complain("capture is installed, but was not checked: %s",
			 db_error(a->db)->message);
		return EXIT_FAILED;
	}
	if (c->json) {
		json_init(&j, &c->out);
		json_object(&j, NULL);
		capture_report_put_json(&j, &report);
		install_summary_put_json(&j, &summary);
		json_end(&j);
		buf_put_char(&c->out, '\n');
		return install_summary_warn(c, &summary);
	}
	capture_report_print(c, &report, &verdicts, summary.database);
	if (capture_is_outdated(&a->state))
		buf_printf(
			&c->out,
			"Its functions are upgraded from version %u to %d; the stored format is the same.\n",
			a->state.version, CAPTURE_VERSION);
	install_summary_print(c, &summary);
	for (const char *const *role = o->grant; role && *role; role++) {
		buf_put_text(&c->out, "The role ");
		put_safe(&c->out, bytes_of(*role));
		buf_put_text(
			&c->out,
			" may unlock and restore rows, as an agent does.\n");
	}
	if (!o->grant && a->state.mode == CAPTURE_ABSENT)
		buf_put_text(
			&c->out,
			"Only this admin may unlock and restore rows. For an agent's own role, add --grant ROLE.\n");
	if (!capture_is_in_use(a->state.mode))
		buf_put_text(&c->out, summary.has_undo_table ? changed_promises
							     : first_install);
	if (summary.has_row_security)
		buf_put_text(
			&c->out,
			"The saved rows have row-level security, as your tables do, so the role of pg_dump needs BYPASSRLS.\n");
	buf_put_text(&c->out, next_steps);
	rc = cli_flush(c);
	return rc == EXIT_OK ? install_summary_warn(c, &summary) : rc;
}

/* An agent under capture needs no right to create tables, so it could not store the database's
 * identity. A new table goes into treaty_at, where migration tools do not drop it. */
static int grant_identity(struct admin *a, const char *const *roles)
{
	struct lineage *l = arena_alloc(&a->cli->arena, sizeof *l);
	struct instance in;
	struct buf sql;

	/* Without the table, the agent's log has the remedy. */
	if (instance_locate(a->db, &in) != OK ||
	    lineage_load(l, a->db, &in, NULL, LINEAGE_CREATE_UNPUBLISHED) !=
		    OK ||
	    !l->table[0])
		return EXIT_OK;
	buf_init(&sql, &a->cli->arena.as_mem);
	buf_put_text(&sql, "SELECT treaty_at.give_to_admin();\n");
	for (; *roles; roles++) {
		buf_printf(&sql, "GRANT SELECT, INSERT ON %s TO ", l->table);
		quote_name(&sql, DIALECT_POSTGRES, bytes_of(*roles));
		buf_put_text(&sql, ";\n");
	}
	return admin_run(a, buf_text(&sql), LINEAGE_TABLE " was not granted");
}

static int install(struct admin *a, const struct install_options *o)
{
	/* A damaged installation cannot tell its state until the script has repaired it. */
	const bool knows_state = capture_read_state(a->db, &a->state) == OK;
	struct buf sql, roles_sql, native_sql;
	int rc;

	buf_init(&sql, &a->cli->arena.as_mem);
	put_schema(&sql, o);
	buf_init(&roles_sql, &a->cli->arena.as_mem);
	put_role_calls(&roles_sql, "add_service_role", o->service_roles);
	buf_init(&native_sql, &a->cli->arena.as_mem);
	put_native(&native_sql, o);
	rc = admin_run(a, buf_text(&sql), "capture was not installed");
	if (rc == EXIT_OK && !knows_state)
		rc = admin_read_state(a);
	if (rc == EXIT_OK && o->grant && *o->grant)
		rc = grant_identity(a, o->grant);
	if (rc == EXIT_OK)
		rc = admin_run_each(
			a,
			"SELECT pg_catalog.format('SELECT treaty_at.update_triggers(%s, upgrading => true)', rel::pg_catalog.oid),"
			" pg_catalog.format('the table %s did not get its triggers', rel) FROM treaty_at.tables() rel");
	if (rc == EXIT_OK)
		rc = admin_run(a, protect_images,
			       "the images did not get row-level security");
	if (rc == EXIT_OK)
		rc = admin_run(a, wait_reads_sql(o),
			       o->no_wait_reads
				       ? "--no-wait-reads was not applied"
				       : "reads were not made to wait");
	if (rc == EXIT_OK && !capture_is_in_use(a->state.mode)) {
		admin_await_agents(a);
		rc = admin_switch(a, true);
	}
	if (rc == EXIT_OK && o->service_roles)
		rc = admin_run(a, buf_text(&roles_sql),
			       "--service-role was not applied");
	if (rc == EXIT_OK && (o->native_library || o->no_native))
		rc = admin_run(
			a, buf_text(&native_sql),
			o->no_native
				? "capture is installed, but --no-native was not applied"
				: "capture is installed, but --native was not applied");
	return rc == EXIT_OK ? print_result(a, o) : rc;
}

static int install_on_mysql(struct admin *a, const struct install_options *o,
			    bool has_wait)
{
	const bool has_roles = o->service_roles && *o->service_roles;
	struct table_list_result list = { .is_enforced = false };
	struct cli *c = a->cli;
	struct json j;
	int rc;

	if (!(has_roles || o->tables) || o->grant || o->exclude ||
	    o->version_columns || o->data_columns || o->safe_tables ||
	    o->safe_functions || o->accept_refusals || o->allow_publication ||
	    o->native_library || o->no_native) {
		complain(
			"capture needs PostgreSQL; on MySQL and MariaDB, give --service-role LOGIN or --tables LIST, and no option of capture");
		return EXIT_USAGE;
	}
	rc = o->tables ? table_list_install(a, o->tables, &list) : EXIT_OK;
	if (rc != EXIT_OK)
		return rc;
	if (!has_wait)
		a->wait_ms = SESSIONS_WAIT_MS;
	if (has_roles)
		return service_role_install(a, o->service_roles,
					    o->tables ? &list : NULL);
	if (!c->json) {
		table_list_print(a, &list, NULL);
		return EXIT_OK;
	}
	json_init(&j, &c->out);
	json_object(&j, NULL);
	table_list_print(a, &list, &j);
	json_end(&j);
	buf_put_char(&c->out, '\n');
	return EXIT_OK;
}

static int refuse_table_list(void)
{
	complain(
		"--tables is for MySQL and MariaDB; under capture no outside write needs treatyd, and --exclude leaves tables out");
	return EXIT_USAGE;
}

static int print_install(struct cli *c, const struct install_options *o)
{
	if (o->tables)
		return refuse_table_list();
	print_script(c, o);
	return EXIT_OK;
}

static int connect_and_install(struct cli *c, const char *dsn, const char *wait,
			       const struct install_options *o)
{
	struct admin admin;
	int rc = admin_connect(&admin, c, dsn, wait ? wait : "30s");

	if (rc == EXIT_OK && admin_is_mysql(&admin))
		rc = install_on_mysql(&admin, o, wait != NULL);
	else if (rc == EXIT_OK)
		rc = o->tables ? refuse_table_list() : install(&admin, o);
	db_free(admin.db);
	return rc;
}

int command_at_install(struct cli *c, const struct args *a)
{
	struct install_options o = {
		.service_roles = args_split(c, args_text(a, "service-role")),
		.tables = args_split(c, args_text(a, "tables")),
		.grant = args_split(c, args_text(a, "grant")),
		.exclude = args_split(c, args_text(a, "exclude")),
		.version_columns =
			args_split(c, args_text(a, "version-columns")),
		.data_columns = args_split(c, args_text(a, "data-columns")),
		.safe_tables = args_split(c, args_text(a, "safe-tables")),
		.safe_functions = args_split(c, args_text(a, "safe-functions")),
		.native_library = args_text(a, "native-library"),
		.accept_refusals = args_flag(a, "accept-refusals"),
		.allow_publication = args_flag(a, "allow-publication"),
		.wait_reads = args_flag(a, "wait-reads"),
		.no_wait_reads = args_flag(a, "no-wait-reads"),
		.no_native = args_flag(a, "no-native"),
	};

	o.wait_reads |= o.service_roles != NULL;
	if (o.wait_reads && o.no_wait_reads) {
		complain("give either %s or --no-wait-reads",
			 o.service_roles ? "--service-role" : "--wait-reads");
		return EXIT_USAGE;
	}
	if (args_flag(a, "native") && !o.native_library)
		o.native_library = "$libdir/treaty_native";
	if (o.native_library && o.no_native) {
		complain("give either --native or --no-native");
		return EXIT_USAGE;
	}
	if (args_flag(a, "sql"))
		return print_install(c, &o);
	if (a->n_words == 0) {
		complain("at install needs a DSN, or --sql");
		return EXIT_USAGE;
	}
	return connect_and_install(c, a->words[0], args_text(a, "wait"), &o);
}

/* ---- uninstall ---- */

/* DROP SCHEMA … CASCADE would drop such an object, for example a view that calls wait(). */
static const char refuse_dependents[] =
	"DO $$\n"
	"DECLARE\n"
	"  object text := (SELECT pg_catalog.pg_describe_object(d.classid, d.objid, d.objsubid)\n"
	"    FROM pg_catalog.pg_depend d, pg_catalog.pg_identify_object(d.refclassid, d.refobjid, 0) used\n"
	"    WHERE d.deptype = 'n' AND d.objid >= 16384 AND used.schema = 'treaty_at'\n"
	"      AND d.classid NOT IN ('pg_catalog.pg_trigger'::regclass, 'pg_catalog.pg_event_trigger'::regclass)\n"
	"      AND (d.classid, d.objid) NOT IN (SELECT tableoid, oid FROM pg_catalog.pg_policy WHERE polname = 'whole_tables')\n"
	"      AND (pg_catalog.pg_identify_object(d.classid, d.objid, 0)).schema IS DISTINCT FROM 'treaty_at' LIMIT 1);\n"
	"BEGIN\n"
	"  IF object IS NOT NULL THEN\n"
	"    RAISE '% uses the schema treaty_at; change or drop it first', object USING ERRCODE = '55000';\n"
	"  END IF;\n"
	"END $$";

static int uninstall(struct admin *a)
{
	int rc = admin_run(a, refuse_dependents, "capture stays");

	if (rc == EXIT_OK && capture_is_in_use(a->state.mode))
		rc = admin_switch(a, false);
	if (rc != EXIT_OK)
		return rc;
	/* The rollback of a transaction's further branches still looks for the schema. */
	admin_await_agents(a);
	rc = admin_run(
		a,
		"DROP FUNCTION IF EXISTS treaty_at.on_ddl, treaty_at.on_drop, treaty_at.on_rewrite, treaty_at.on_schema CASCADE",
		"the event triggers stay");
	if (rc == EXIT_OK)
		rc = admin_run_each(
			a,
			"SELECT pg_catalog.string_agg(pg_catalog.format('DROP TRIGGER IF EXISTS %I ON %s', g.tgname, g.tgrelid::regclass), ';'),"
			" pg_catalog.format('the table %s keeps its triggers', g.tgrelid::regclass)"
			" FROM pg_catalog.pg_trigger g JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid"
			" WHERE p.pronamespace = 'treaty_at'::regnamespace AND g.tgconstraint = 0"
			" AND pg_catalog.pg_has_role((SELECT relowner FROM pg_catalog.pg_class WHERE oid = g.tgrelid), 'USAGE')"
			" GROUP BY g.tgrelid");
	if (rc == EXIT_OK)
		rc = service_roles_reset(a);
	return rc == EXIT_OK
		       ? admin_run(
				 a,
				 "ALTER TABLE IF EXISTS treaty_at." LINEAGE_TABLE
				 " SET SCHEMA public; DROP SCHEMA treaty_at CASCADE",
				 "the schema treaty_at stays")
		       : rc;
}

int command_at_uninstall(struct cli *c, const struct args *a)
{
	const char *wait = args_text_or(a, "wait", "10s");
	struct admin admin;
	bool installed;
	int rc;

	rc = admin_connect(&admin, c, a->words[0], wait);
	if (rc == EXIT_OK && admin_is_mysql(&admin)) {
		rc = table_list_uninstall(&admin);
		if (rc == EXIT_OK)
			rc = service_role_uninstall(&admin);
		db_free(admin.db);
		return rc;
	}
	if (rc == EXIT_OK)
		rc = admin_read_state(&admin);
	installed = admin.state.mode != CAPTURE_ABSENT;
	if (rc == EXIT_OK && installed)
		rc = uninstall(&admin);
	if (rc == EXIT_OK && c->json)
		buf_printf(&c->out, "{\"removed\":%s}\n",
			   installed ? "true" : "false");
	else if (rc == EXIT_OK)
		buf_put_text(
			&c->out,
			installed
				? "Capture is removed, and AT mode uses the parser again.\n"
				  "Services that connect directly now fail, because the parser needs treaty-proxy.\n"
				  "Connect them through a proxy, or run \"treaty at install\" again.\n"
				: "Capture is not installed in this database.\n");
	db_free(admin.db);
	return rc;
}
