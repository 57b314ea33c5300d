#include "tc/cli/doctor/checks.h"

#include "rm-agent/db/wait_source.h"

#define FIX_GRANT                                                              \
	"run this as the admin, with that user for USER, and restart the proxy or service"

/* By the answers of rm-agent/db/wait_source.h. */
static const struct detector_lack {
	const char *name, *cause, *remedy, *command;
} lacks[] = {
	{ "direct_connection", "a pooler lies between Treaty and the server",
	  "let the proxy or service connect to the server itself, or lower that timeout",
	  NULL },
	{ "performance_schema",
	  "the server runs without the performance schema",
	  "restart the server with", "performance_schema = ON" },
	{ "process", "phase two's user may not see InnoDB's transactions",
	  FIX_GRANT, "GRANT PROCESS ON *.* TO 'USER'" },
	{ "data_lock_waits", "phase two's user may not see InnoDB's lock waits",
	  FIX_GRANT,
	  "GRANT SELECT ON performance_schema.data_lock_waits TO 'USER'" },
	{ "connection_admin",
	  "the proxy's user may not cancel this user's statements",
	  "put this user into the proxy's setting database, or grant that one CONNECTION_ADMIN (MariaDB: CONNECTION ADMIN)",
	  NULL },
	{ "system_user",
	  "this user has SYSTEM_USER and the proxy's user does not",
	  "revoke SYSTEM_USER from this user, or run this as the admin, with the proxy's user for USER, and restart the proxy",
	  "GRANT SYSTEM_USER ON *.* TO 'USER'" },
	{ "superuser", "this role is a superuser and the proxy's is none",
	  "give the service a role that is no superuser", NULL },
	{ "pg_signal_backend",
	  "the proxy's role may not cancel this role's statements",
	  "put this role into the proxy's setting database, or grant that one pg_signal_backend",
	  NULL },
	{ "pg_read_all_stats",
	  "behind a pooler, the proxy's role cannot tell this role's transactions apart",
	  "put this role into the proxy's setting database, or grant that one pg_read_all_stats",
	  NULL },
};

/* Without track_activities the server lists no session's state, and no start of a transaction. */
static bool check_tracking(struct exam *e)
{
	struct db_result r;

	if (!exam_query(e, DOCTOR_DEADLOCKS, "SHOW track_activities", &r))
		return false;
	if (bytes_equal(db_value(&r, 0, 0).data, BYTES("on")))
		return true;
	doctor_add(
		e->doctor, DOCTOR_DEADLOCKS, FOUND_WARNING,
		"track_activities is off for this role's sessions, so a deadlock across services can last for ever");
	doctor_fix(
		e->doctor,
		"as a superuser, remove that setting from the server, the database and the role, and restart the service",
		NULL);
	return false;
}

/* Through a proxy it is about phase two's login, which only the proxy can try. */
static void check_parser_deadlocks(struct exam *e)
{
	static const char field[] = " detector_lacks=";
	const char *reported = strstr(e->proxy_report, field);
	const bool is_mysql = db_dialect(e->db) == DIALECT_MYSQL;
	struct doctor *d = e->doctor;
	struct bytes lack = BYTES("");

	/* DOCTOR_TABLES reports these. */
	if (strstr(e->proxy_report, " serves=no ") ||
	    (!is_mysql && e->route == ROUTE_DIRECT))
		return;
	if (e->route == ROUTE_DIRECT)
		lack = bytes_of(my_wait_source_lacks(e->db, NULL));
	else if (reported)
		lack = bytes_of(reported + strlen(field));
	if (bytes_has_prefix(lack, BYTES("nothing_but_system_user")))
		lack = bytes_of(my_wait_source_needs(e->db));
	if (bytes_has_prefix(lack, BYTES("nothing_but_tracking")) &&
	    !check_tracking(e))
		return;
	for (size_t i = 0; i < ARRAY_LEN(lacks); i++) {
		if (!bytes_has_prefix(lack, bytes_of(lacks[i].name)))
			continue;
		doctor_add(d, DOCTOR_DEADLOCKS, FOUND_WARNING,
			   "%s, so a deadlock across services %s",
			   lacks[i].cause,
			   is_mysql ? "lasts until innodb_lock_wait_timeout"
				    : "can last for ever");
		doctor_fix(d, lacks[i].remedy, lacks[i].command);
		return;
	}
	if (bytes_has_prefix(lack, BYTES("nothing")))
		doctor_add(
			d, DOCTOR_DEADLOCKS, FOUND_OK,
			"the login of its agent or proxy can see and end lock waits");
	else
		doctor_add(d, DOCTOR_DEADLOCKS, FOUND_UNCHECKED, "%s",
			   lack.len > 0 ? "a query for the privileges failed"
					: "treaty-proxy did not report it");
}

static void check_captured_deadlocks(struct exam *e)
{
	struct doctor *d = e->doctor;
	struct db_result r;
	struct bytes grant;

	if (!check_tracking(e) ||
	    !exam_query(
		    e, DOCTOR_DEADLOCKS,
		    "SELECT treaty_at.missing_detector_grant(), count(*) FILTER (WHERE rolsuper AND rolname = session_user)"
		    " > count(*) FILTER (WHERE rolsuper AND r.oid = p.proowner) FROM pg_catalog.pg_roles r, pg_catalog.pg_proc p"
		    " WHERE p.oid = 'treaty_at.missing_detector_grant'::pg_catalog.regproc",
		    &r))
		return;
	grant = db_value(&r, 0, 0).data;
	if (!grant.len && bytes_equal(db_value(&r, 0, 1).data, BYTES("t"))) {
		doctor_add(
			d, DOCTOR_DEADLOCKS, FOUND_WARNING,
			"this role is a superuser and capture's admin is none, so a deadlock of this role's sessions can last for ever");
		doctor_fix(d, "give the service a role that is no superuser",
			   NULL);
		return;
	}
	if (!grant.len) {
		doctor_add(d, DOCTOR_DEADLOCKS, FOUND_OK,
			   "capture's admin can see and end lock waits");
		return;
	}
	doctor_add(
		d, DOCTOR_DEADLOCKS, FOUND_WARNING,
		"capture's admin may not see or cancel other roles' statements, so a deadlock across services can last for ever");
	doctor_fix(d, "run this as a role that may grant them",
		   arena_text(&d->cli->arena, grant));
}

void exam_deadlocks(struct exam *e)
{
	if (e->capture->in_use)
		check_captured_deadlocks(e);
	else
		check_parser_deadlocks(e);
}
