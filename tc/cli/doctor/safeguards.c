#include "tc/cli/doctor/checks.h"

#define FIX_PROXY                                                              \
	"remove the setting that turns it off from each proxy of this database, or add"
#define FIX_RECONNECT                                                          \
	"restart the role's services; behind PgBouncer, first run this in its console"

enum { LOGIN, IS_ADMIN, IS_STRICT, READS, ALTER_ROLE, IS_ENFORCED };

/* treaty_at.is_enforced(), whatever the session has set. */
#define ENFORCED "treaty_at.settings() -> 'enforced_roles' ? session_user::text"

static const char session_sql[] =
	"SELECT session_user::text, pg_catalog.pg_has_role(session_user,"
	" (SELECT nspowner FROM pg_catalog.pg_namespace WHERE nspname = 'treaty_at'), 'USAGE'),"
	" coalesce(pg_catalog.lower(nullif(pg_catalog.current_setting('treaty.strict', true), ''))"
	" IN ('on', 'true', 'yes', 't', 'y', '1'), " ENFORCED "),"
	" pg_catalog.current_setting('treaty.reads', true),"
	" pg_catalog.format('ALTER ROLE %I IN DATABASE %I', session_user, pg_catalog.current_database()), " ENFORCED;

static bool column_is(const struct db_result *r, size_t column,
		      const char *text)
{
	return r->n_rows > 0 &&
	       bytes_equal(db_value(r, 0, column).data, bytes_of(text));
}

static void check_strict_proxy(struct exam *e)
{
	if (!exam_knows_proxy(e, DOCTOR_STRICT))
		return;
	if (strstr(e->proxy_report, " strict=yes ")) {
		doctor_add(e->doctor, DOCTOR_STRICT, FOUND_OK,
			   "the proxy is strict");
		return;
	}
	doctor_add(
		e->doctor, DOCTOR_STRICT, FOUND_PROBLEM,
		"the proxy is not strict, so a write without the hook stays after a rollback");
	doctor_fix(
		e->doctor,
		"let jobs without the hook first SET treaty_xid = '', and give migrations the database's own URL; then " FIX_PROXY,
		"--strict");
}

static void check_parser_reads(struct exam *e)
{
	struct doctor *d = e->doctor;

	if (db_dialect(e->db) == DIALECT_POSTGRES) {
		doctor_add(
			d, DOCTOR_CAPTURE, FOUND_PROBLEM,
			"capture is not in use, so some SQL is refused, and many reads wait for whole tables%s",
			e->route == ROUTE_DIRECT
				? ", and a package cannot connect directly"
				: "");
		doctor_fix(
			d,
			e->route == ROUTE_DIRECT
				? "give the services a role of their own, whose writes then need the hook, and " FIX_AS_ADMIN
				: FIX_AS_ADMIN,
			e->route == ROUTE_DIRECT ? FIX_INSTALL
				" --grant \"$AGENT_ROLE\" --service-role \"$SERVICE_ROLE\""
						 : FIX_INSTALL
				" --grant \"$PROXY_ROLE\"");
		return;
	}
	if (!exam_knows_proxy(e, DOCTOR_WAITING_READS))
		return;
	if (strstr(e->proxy_report, " wait_keys=yes ")) {
		doctor_add(d, DOCTOR_WAITING_READS, FOUND_OK,
			   "reads wait for undecided rows");
		return;
	}
	doctor_add(
		d, DOCTOR_WAITING_READS, FOUND_PROBLEM,
		"reads do not wait, so a global transaction can commit a value that was rolled back");
	doctor_fix(d, FIX_PROXY, "--wait-keys");
}

/* ---- under capture ---- */

/* Advises on a setting that this session lacks. */
static void fix_role(struct exam *e, const struct db_result *session,
		     const char *setting, const char *wanted)
{
	struct doctor *d = e->doctor;
	const struct bytes login_name = db_value(session, 0, LOGIN).data;
	struct db_result login;

	if (capture_query(e->db,
			  "SELECT treaty_at.login_setting(session_user, $1)",
			  setting, &d->cli->arena, &login) == OK &&
	    column_is(&login, 0, wanted))
		doctor_fix(
			d,
			"the role has the setting, so remove it from the URL's options, or else " FIX_RECONNECT,
			"RECONNECT");
	else if (column_is(session, IS_ENFORCED, "t") &&
		 e->capture->state.wait_reads)
		doctor_fix(
			d,
			cli_format(
				d->cli,
				"capture enforces %s only where it has no value, so remove that from the URL's options, PgBouncer's connect_query or the role, and reconnect",
				setting),
			NULL);
	else if (
		e->route !=
		ROUTE_DIRECT) /* a strict role would refuse a proxy's outside writes */
		doctor_fix(
			d, "run this as a superuser, and reconnect",
			cli_format(d->cli, "%.*s SET %s = '%s'",
				   SPAN(db_value(session, 0, ALTER_ROLE).data),
				   setting, wanted));
	else if (column_is(session, IS_ADMIN, "t"))
		doctor_fix(
			d,
			"this role is an admin, so give the services another, and " FIX_AS_ADMIN,
			FIX_INSTALL " --service-role \"$SERVICE_ROLE\"");
	else if (memchr(login_name.data, ',', login_name.len))
		doctor_fix(
			d,
			"--service-role cannot take a name with a comma, so rename the role, or give the services another",
			NULL);
	else
		doctor_fix(
			d,
			"this refuses every write of the role that has no hook, so first give migrations, jobs and unconverted services another role; then " FIX_AS_ADMIN,
			cli_format(d->cli, FIX_INSTALL " --service-role %s",
				   doctor_shell_word(d, login_name)));
}

static void check_strict_role(struct exam *e)
{
	struct db_result session;

	if (!exam_query(e, DOCTOR_STRICT, session_sql, &session))
		return;
	if (column_is(&session, IS_STRICT, "t")) {
		doctor_add(e->doctor, DOCTOR_STRICT, FOUND_OK,
			   "the session is strict");
	} else if (e->route != ROUTE_DIRECT) {
		check_strict_proxy(e);
	} else {
		doctor_add(
			e->doctor, DOCTOR_STRICT, FOUND_PROBLEM,
			"the session is not strict, so a write without the hook stays after a rollback");
		fix_role(e, &session, "treaty.strict", "on");
	}
}

/* Whether a join makes the reads of a session without treaty.reads wait. Adds a finding if it fails. */
static bool ask_default_reads(struct exam *e, bool *waits)
{
	const bool inherits = e->route == ROUTE_DIRECT ||
			      strstr(e->proxy_report, " inherits=yes ");
	struct db_result r;

	if (!exam_query(e, DOCTOR_WAITING_READS,
			inherits ? "SELECT treaty_at.waits_by_default(true)"
				 : "SELECT treaty_at.waits_by_default(false)",
			&r))
		return false;
	*waits = column_is(&r, 0, "t");
	return true;
}

static void check_captured_reads(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct db_result session;
	bool waits;

	if (!exam_query(e, DOCTOR_WAITING_READS, session_sql, &session))
		return;
	waits = column_is(&session, READS, "wait");
	if (column_is(&session, READS, "") && !ask_default_reads(e, &waits))
		return;
	if (waits && e->capture->state.wait_reads) {
		doctor_add(d, DOCTOR_WAITING_READS, FOUND_OK,
			   "reads wait for undecided rows");
		return;
	}
	doctor_add(
		d, DOCTOR_WAITING_READS, FOUND_PROBLEM, "%s",
		waits ? "the session's reads must wait, but the database is not set up for that, so every global transaction fails"
		      : "reads do not wait, so a global transaction can commit a value that was rolled back");
	if (!e->capture->state.wait_reads ||
	    (column_is(&session, READS, "") &&
	     capture_is_outdated(&e->capture->state)))
		doctor_fix(d, FIX_AS_ADMIN, FIX_INSTALL " --wait-reads");
	else
		fix_role(e, &session, "treaty.reads", "wait");
}

/* This session proves nothing about the others of a pool. */
static void check_old_sessions(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct db_result r;

	if (strstr(e->proxy_report, " inherits=yes ") &&
	    strstr(e->proxy_report, " strict=yes ")) {
		if (!exam_query(e, DOCTOR_OLD_SESSIONS,
				"SELECT treaty_at.waits_by_default(true)", &r))
			return;
		if (column_is(&r, 0, "t")) {
			doctor_add(
				d, DOCTOR_OLD_SESSIONS, FOUND_OK,
				"this proxy's sessions need no setting of the role");
			return;
		}
	}
	/* After SET ROLE, a session may not see its own login's sessions. */
	if (!exam_query_capture(
		    e, DOCTOR_OLD_SESSIONS,
		    "SELECT treaty_at.old_sessions(session_user),"
		    " treaty_at.settings() -> 'service_roles' -> session_user::text ? 'since', " ENFORCED
		    " FROM (SELECT pg_catalog.set_config('role', 'none', true) OFFSET 0) as_login"
		    " WHERE treaty_at.settings() -> 'service_roles' -> session_user::text ?| '{since,asked}'"
		    " OR " ENFORCED,
		    &r))
		return;
	if (r.n_rows == 0) {
		doctor_add(
			d, DOCTOR_OLD_SESSIONS, FOUND_UNCHECKED,
			"the role's other sessions may have other settings; that shows only if --service-role has made them, or behind a strict proxy");
	} else if (column_is(&r, 2, "t")) {
		doctor_add(
			d, DOCTOR_OLD_SESSIONS, FOUND_OK,
			"capture enforces the role's settings in every session");
	} else if (column_is(&r, 0, "") && !column_is(&r, 1, "t")) {
		doctor_add(
			d, DOCTOR_OLD_SESSIONS, FOUND_UNCHECKED,
			"no install has seen the role with its settings, so other sessions may lack them");
		doctor_fix(d, "once the role has them, " FIX_AS_ADMIN,
			   FIX_INSTALL " --service-role \"$SERVICE_ROLE\"");
	} else if (column_is(&r, 0, "")) {
		doctor_add(d, DOCTOR_OLD_SESSIONS, FOUND_OK,
			   "no session is older than the role's settings");
	} else {
		doctor_add(
			d, DOCTOR_OLD_SESSIONS, FOUND_PROBLEM,
			"sessions are older than the install of the role's settings: %.*s",
			SPAN(db_value(&r, 0, 0).data));
		doctor_fix(d, FIX_RECONNECT, "RECONNECT");
	}
}

static void check_wide_waits(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct db_result r;

	if (!exam_query_capture(
		    e, DOCTOR_WIDE_WAITS,
		    "SELECT pg_catalog.string_agg(t, ', ') FROM treaty_at.wide_tables() t",
		    &r))
		return;
	if (column_is(&r, 0, "")) {
		doctor_add(d, DOCTOR_WIDE_WAITS, FOUND_OK,
			   "no table makes a read wait for all of its writers");
		return;
	}
	doctor_add(
		d, DOCTOR_WIDE_WAITS, FOUND_WARNING,
		"a read that names no primary key waits for every writer of %.*s",
		SPAN(db_value(&r, 0, 0).data));
	doctor_fix(
		d,
		"read by primary key, or remove the cause: row-level security, column privileges, a money column or a volatile domain check",
		NULL);
}

void exam_safeguards(struct exam *e)
{
	if (!e->capture->in_use) {
		check_parser_reads(e);
		check_strict_proxy(e);
		if (db_dialect(e->db) == DIALECT_MYSQL)
			exam_direct_writes(e);
		exam_deadlocks(e);
		return;
	}
	/* The finding about the version has the remedy. */
	if (capture_is_too_old(e->capture->state.version))
		return;
	check_strict_role(e);
	check_captured_reads(e);
	check_old_sessions(e);
	exam_deadlocks(e);
	if (e->capture->state.wait_reads)
		check_wide_waits(e);
}
