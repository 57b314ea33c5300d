#include "tc/cli/doctor/checks.h"

#include "base/conf/proxy_report.h"

#define PG_UNKNOWN_SETTING  "42704"
#define MY_UNKNOWN_VARIABLE 1193

void exam_init(struct exam *e, struct doctor *d, struct db *db)
{
	const struct db_error *error;
	const char *report;

	*e = (struct exam){
		.doctor = d, .db = db, .route = ROUTE_DIRECT, .proxy_report = ""
	};
	if (db_dialect(db) == DIALECT_SQLITE)
		return;
	e->route = ROUTE_UNKNOWN;
	if (db_command(db, "SET treaty_xid = '" PROXY_REPORT_XID "'") == OK)
		return;
	error = db_error(db);
	if (strcmp(error->sqlstate, PG_UNKNOWN_SETTING) == 0 ||
	    error->native == MY_UNKNOWN_VARIABLE) {
		e->route = ROUTE_DIRECT;
		return;
	}
	report = strstr(error->message, PROXY_REPORT_PREFIX);
	if (report) {
		e->route = ROUTE_PROXY;
		e->proxy_report = cli_format(d->cli, "%s", report);
	}
	/* A proxy takes a call of capture's reports for a write, and refuses it without this. */
	if (db_command(db, "SET treaty_xid = ''") != OK)
		e->route = ROUTE_UNKNOWN;
}

bool exam_succeeded(struct exam *e, enum finding_code code, int rc)
{
	if (rc != OK)
		doctor_add(e->doctor, code, FOUND_UNCHECKED,
			   "a query failed: %s",
			   rc == E_NOMEM ? "out of memory"
					 : db_error(e->db)->message);
	return rc == OK;
}

bool exam_query(struct exam *e, enum finding_code code, const char *sql,
		struct db_result *out)
{
	return exam_succeeded(
		e, code,
		capture_query(e->db, sql, NULL, &e->doctor->cli->arena, out));
}

bool exam_query_capture(struct exam *e, enum finding_code code, const char *sql,
			struct db_result *out)
{
	if (e->capture->state.version >= CAPTURE_VERSION_OLDEST)
		return exam_query(e, code, sql, out);
	doctor_add(e->doctor, code, FOUND_UNCHECKED,
		   "capture's functions are too old to tell");
	return false;
}

bool exam_knows_proxy(struct exam *e, enum finding_code code)
{
	if (e->route != ROUTE_PROXY)
		doctor_add(
			e->doctor, code, FOUND_UNCHECKED, "%s",
			e->route == ROUTE_DIRECT
				? "this URL leads through no treaty-proxy, and libtreaty's options are not visible"
				: "treaty-proxy did not report its settings");
	return e->route == ROUTE_PROXY;
}
