#include "tc/cli/doctor/checks.h"

#include "rm-agent/identity/lineage.h"
#include "tc/cli/mysql/table_list.h"

#define FIX_AGENT                                                              \
	"treaty agent --database \"$AGENT_DSN\" --coordinator \"$COORDINATOR\""

static void add_reported(struct doctor *d, enum finding_code code,
			 enum finding_status status, struct bytes what,
			 struct bytes remedy)
{
	const char *text = cli_format(d->cli, "%.*s", SPAN(remedy));
	const char *end = strstr(text, " and reconnect");

	doctor_add(d, code, status, "%.*s", SPAN(what));
	if (code == DOCTOR_TABLES &&
	    bytes_has_prefix(remedy, BYTES("GRANT ")) && strstr(text, " TO "))
		doctor_fix(d, "run this as the database's admin, and reconnect",
			   end ? cli_format(d->cli, "%.*s", (int)(end - text),
					    text)
			       : text);
	else
		doctor_fix(d, text, NULL);
}

/* A refused write is loud, and the service may never make it, so it is only a warning. */
static void check_tables(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct capture_report capture = *e->capture;
	struct check_report r = { 0 };
	size_t n_limited = 0, n_unlisted = 0;

	capture.has_agent = true;                /* no_agent reports that */
	capture.state.version = CAPTURE_VERSION; /* and capture_version that */
	if (!exam_succeeded(
		    e, DOCTOR_TABLES,
		    capture.in_use
			    ? capture_report_verdicts(&capture, NULL,
						      &d->cli->arena, &r)
			    : at_check(e->db, &(struct check_options){ 0 },
				       &d->cli->arena, &r)) ||
	    !exam_succeeded(e, DOCTOR_TABLES,
			    table_list_apply(e->db, &d->cli->arena, &r)))
		return;
	for (const struct check_privilege *p = r.missing; p; p = p->next)
		add_reported(d, DOCTOR_TABLES, FOUND_PROBLEM, p->what,
			     p->remedy);
	for (size_t i = 0; i < r.n_tables; i++) {
		const struct check_verdict *w = r.tables[i].writes;

		n_unlisted += r.tables[i].unlisted;
		n_limited += w[CHECK_INSERT].reasons ||
			     w[CHECK_UPDATE].reasons || w[CHECK_DELETE].reasons;
	}
	if (n_limited > 0) {
		doctor_add(
			d, DOCTOR_TABLES, FOUND_WARNING,
			"%zu of %zu tables are excluded, or refuse some writes",
			n_limited, r.n_tables - n_unlisted);
		doctor_fix(d, "read the reasons", "treaty at check \"$DSN\"");
	} else if (r.n_tables == 0) {
		doctor_add(d, DOCTOR_TABLES, FOUND_UNCHECKED,
			   "this user sees no table");
	} else if (!r.missing) {
		doctor_add(
			d, DOCTOR_TABLES, FOUND_OK,
			"AT mode can protect each %stable (%zu)%s",
			n_unlisted > 0 ? "listed " : "",
			r.n_tables - n_unlisted,
			capture.in_use && e->route == ROUTE_DIRECT
				? ""
				: " with the rights of this URL's user; rollbacks run as the proxy's or agent's user, so also run \"treaty at check\" with its --database URL");
	}
}

static void check_version(struct exam *e)
{
	const unsigned version = e->capture->state.version;
	struct doctor *d = e->doctor;

	if (version == CAPTURE_VERSION) {
		doctor_add(d, DOCTOR_CAPTURE_VERSION, FOUND_OK,
			   "capture's functions are current");
	} else if (version > CAPTURE_VERSION) {
		doctor_add(d, DOCTOR_CAPTURE_VERSION, FOUND_UNCHECKED,
			   "capture's functions are newer than this program");
	} else {
		doctor_add(
			d, DOCTOR_CAPTURE_VERSION, FOUND_PROBLEM, "%s",
			version ? "capture's functions are older than this program, and lack its fixes"
				: "this role cannot use capture's schema");
		doctor_fix(d, FIX_AS_ADMIN, FIX_INSTALL);
	}
}

/* The doctor cannot see the other servers, so the warning stands. */
static void check_native(struct exam *e)
{
	struct doctor *d = e->doctor;

	if (e->capture->native_library.len == 0) {
		doctor_add_unused(
			d, DOCTOR_NATIVE,
			"capture runs in PL/pgSQL, and needs no library on the server");
		return;
	}
	doctor_add(
		d, DOCTOR_NATIVE, FOUND_WARNING,
		"capture's extension %.*s is %s. Without that library, a promoted standby is slower, and pg_upgrade and the restore of a dump report an error",
		SPAN(e->capture->native_library),
		e->capture->is_native
			? "active"
			: "not active, and the line \"schema\" says why");
	doctor_fix(
		d,
		"install it on each such server, and give the doctor --ignore native; or, to return to PL/pgSQL, " FIX_AS_ADMIN,
		FIX_INSTALL " --no-native");
}

/* The query has the columns of an upkeep query, and a row for each warning. */
static void check_warnings(struct exam *e, enum finding_code code,
			   const char *sql, const char *if_none)
{
	struct db_result r;

	if (!exam_query(e, code, sql, &r))
		return;
	if (r.n_rows == 0)
		doctor_add(e->doctor, code, FOUND_OK, "%s", if_none);
	for (size_t i = 0; i < r.n_rows; i++)
		add_reported(e->doctor, code, FOUND_WARNING,
			     db_value(&r, i, UPKEEP_PROBLEM).data,
			     db_value(&r, i, UPKEEP_REMEDY).data);
}

static void check_heartbeat(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct db_result r;

	if (!exam_query(e, DOCTOR_NO_AGENT,
			"SELECT 1 WHERE pg_catalog.pg_is_in_recovery()", &r))
		return;
	if (r.n_rows > 0) {
		doctor_add(
			d, DOCTOR_NO_AGENT, FOUND_PROBLEM,
			"this server is a standby, so no global transaction can write here");
		doctor_fix(d, "give the doctor the URL of the primary", NULL);
		return;
	}
	if (!exam_query_capture(e, DOCTOR_NO_AGENT, NO_AGENT, &r))
		return;
	if (r.n_rows > 0 || !e->capture->has_agent) {
		const struct bytes what =
			r.n_rows > 0
				? db_value(&r, 0, UPKEEP_PROBLEM).data
				: BYTES("no agent has accepted this server for writes");

		doctor_add(d, DOCTOR_NO_AGENT, FOUND_PROBLEM, "%.*s",
			   SPAN(what));
		doctor_fix(d, "read the agent's log, or start one", FIX_AGENT);
	} else if (
		exam_query(
			e, DOCTOR_NO_AGENT,
			"SELECT 1 FROM pg_catalog.pg_trigger WHERE tgname = 'treaty_capture_needs_0_5' LIMIT 1",
			&r)) {
		doctor_add(
			d, DOCTOR_NO_AGENT,
			r.n_rows > 0 ? FOUND_OK : FOUND_UNCHECKED, "%s",
			r.n_rows > 0
				? "an agent has checked this database within 15 s; the line \"agents\" shows whether it reaches treatyd"
				: "capture covers no table yet");
	}
}

bool exam_finds_read_only(struct exam *e)
{
	/* Under capture, check_heartbeat() reports a standby. */
	if (e->capture->in_use || db_check_writable(e->db) == OK ||
	    db_error(e->db)->class != DB_READONLY)
		return false;
	doctor_add(
		e->doctor, DOCTOR_NO_AGENT, FOUND_PROBLEM,
		"no global transaction can read or write on this server, and a proxy of it is no agent, because %s",
		db_error(e->db)->message);
	doctor_fix(e->doctor, "give the doctor the URL of the primary", NULL);
	return true;
}

void exam_readiness(struct exam *e)
{
	if (strstr(e->proxy_report, " serves=no ")) {
		doctor_add(
			e->doctor, DOCTOR_TABLES, FOUND_PROBLEM,
			"the proxy serves no database of this name, so it refuses global writes here, unless the name is a pooler's alias of one that it serves");
		doctor_fix(
			e->doctor,
			"correct the URL; or, unless the proxy's log says why it cannot serve this database, start it also with",
			"--database \"$PROXY_DSN\"");
		return;
	}
	if (!e->capture->in_use && db_pg(e->db) && e->route == ROUTE_DIRECT) {
		doctor_add(
			e->doctor, DOCTOR_TABLES, FOUND_UNCHECKED,
			"this URL has neither capture nor a proxy; for libtreaty, run \"treaty at check\"");
		return;
	}
	check_tables(e);
	if (!e->capture->in_use)
		return;
	check_version(e);
	if (e->capture->state.id[0])
		check_native(e);
	/* A service's role is not meant to run phase two. */
	check_warnings(
		e, DOCTOR_SCHEMA,
		"SELECT * FROM treaty_at.problems() WHERE NOT fatal"
		" AND problem NOT LIKE 'the role % can write on a direct connection, but %'",
		"capture has no warning about the schema");
	check_warnings(e, DOCTOR_VACUUM_BLOCKED, VACUUM_BLOCKED,
		       "no old snapshot holds vacuum back");
	check_heartbeat(e);
}

/* ---- agents ---- */

/* Empty after a finding that says why it is unknown. */
static struct bytes find_resource_id(struct exam *e)
{
	struct db_result r;
	struct instance in;

	if (e->capture->in_use) {
		if (!exam_query_capture(e, DOCTOR_AGENTS,
					"SELECT treaty_at.resource_id()", &r))
			return BYTES("");
		if (r.n_rows > 0)
			return db_value(&r, 0, 0).data;
	} else if (db_dialect(e->db) != DIALECT_SQLITE) {
		struct lineage *l =
			arena_alloc(&e->doctor->cli->arena, sizeof *l);
		int rc = instance_locate(e->db, &in);

		if (rc == OK)
			rc = lineage_load(l, e->db, &in, NULL,
					  LINEAGE_CREATE_NEVER);
		if (rc == OK && l->n > 0)
			return bytes_of(l->rows[0].resource);
		if (!exam_succeeded(e, DOCTOR_AGENTS, rc))
			return BYTES("");
	}
	doctor_add(
		e->doctor, DOCTOR_AGENTS, FOUND_UNCHECKED,
		"this user finds no sign that an agent has served this database");
	return BYTES("");
}

/* Asks for the number of agents, or with `database` for that of Seata's clients that share no locks
 * with them. False after a finding that says why it is unknown. */
static bool ask_for_agents(struct doctor *d, struct bytes id,
			   const char *database, size_t *n)
{
	const char *member = database ? "unshared_seata_clients" : "count";
	struct answer a;
	struct url u;
	bool is_known;

	url_init(&u, d->cli, "/api/v1/agents/count");
	url_param(&u, "resource", cli_format(d->cli, "%.*s", SPAN(id)));
	if (database)
		url_param(&u, "database", database);
	is_known = ask(d->cli, &u, NULL, &a) == EXIT_OK &&
		   cJSON_IsNumber(json_member(a.json, member));
	if (is_known)
		*n = (size_t)cJSON_GetNumberValue(json_member(a.json, member));
	else
		doctor_add_unanswered(
			d, database ? DOCTOR_SEATA_DATABASES : DOCTOR_AGENTS,
			"service", &a);
	answer_free(&a);
	return is_known;
}

/* Seata's undo table may be left over, and a URL alone may mean another server. So both must be there. */
static void check_seata_clients(struct exam *e, struct bytes id)
{
	/* Treaty's undo table also has the column "part". */
	const char *sql =
		db_pg(e->db)
			? "SELECT pg_catalog.current_database() FROM pg_catalog.pg_attribute"
			  " WHERE attname IN ('rollback_info', 'part') GROUP BY attrelid"
			  " HAVING pg_catalog.bool_and(attname = 'rollback_info') LIMIT 1"
			: "SELECT DATABASE() FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE()"
			  " AND COLUMN_NAME IN ('rollback_info', 'part') GROUP BY TABLE_NAME"
			  " HAVING MIN(COLUMN_NAME = 'rollback_info') = 1 LIMIT 1";
	struct doctor *d = e->doctor;
	struct db_result r;
	size_t n = 0;

	if (!exam_query(e, DOCTOR_SEATA_DATABASES, sql, &r) || r.n_rows == 0 ||
	    !ask_for_agents(
		    d, id,
		    cli_format(d->cli, "%.*s", SPAN(db_value(&r, 0, 0).data)),
		    &n))
		return;
	if (n == 0) {
		doctor_add(
			d, DOCTOR_SEATA_DATABASES, FOUND_OK,
			"seata_databases lacks no connected Seata client of this database");
		return;
	}
	doctor_add(
		d, DOCTOR_SEATA_DATABASES, FOUND_PROBLEM,
		"Seata's clients also use a database of this name, and seata_databases does not give their URL to it, so neither kind of service waits for the other's rows");
	doctor_fix(
		d,
		"add this to treaty.conf with the JDBC URL that \"treaty agent show\" prints for them, and restart treatyd while no transaction is active there",
		cli_format(d->cli, "seata_databases = URL=%.*s", SPAN(id)));
}

void exam_agents(struct exam *e)
{
	const struct bytes id = find_resource_id(e);
	struct doctor *d = e->doctor;
	size_t n = 0;

	if (strstr(e->proxy_report, " connected=no ")) {
		doctor_add(
			d, DOCTOR_AGENTS, FOUND_PROBLEM,
			"this proxy is not connected to a coordinator, so it refuses global writes");
		doctor_fix(
			d,
			"read the proxy's log, and correct its --coordinator or its key",
			NULL);
		return;
	}
	if (id.len == 0 || !ask_for_agents(d, id, NULL, &n))
		return;
	if (!e->capture->in_use)
		check_seata_clients(e, id);
	if (n > 1) {
		doctor_add(d, DOCTOR_AGENTS, FOUND_OK,
			   "%zu agents serve this database", n);
		return;
	}
	if (n == 0)
		doctor_add(
			d, DOCTOR_AGENTS, FOUND_PROBLEM,
			"no agent of %.*s is connected to this coordinator, so rollbacks cannot finish; if one runs, its log says why",
			SPAN(id));
	else
		doctor_add(
			d, DOCTOR_AGENTS, FOUND_WARNING,
			"only one agent serves this database, so rows stay locked while it is down");
	doctor_fix(
		d,
		e->capture->in_use
			? "run agents on two machines"
			: "run agents on two machines, each with any --version-columns of the proxy",
		FIX_AGENT);
}
