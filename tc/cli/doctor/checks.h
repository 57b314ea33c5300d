#ifndef TC_CLI_DOCTOR_CHECKS_H
#define TC_CLI_DOCTOR_CHECKS_H

/*
 * The checks of `treaty doctor`, by the file that has them. None of them changes data, or a session
 * that a pooler could hand to a service.
 */

#include "tc/cli/capture/report.h"
#include "tc/cli/client.h"
#include "tc/cli/doctor/findings.h"

#define FIX_AS_ADMIN "run this with the URL of the database's admin"
#define FIX_INSTALL  "treaty at install \"$ADMIN_DSN\""

enum exam_route {
	ROUTE_DIRECT, /* or through a pooler */
	ROUTE_PROXY,
	ROUTE_UNKNOWN, /* a proxy that gives no report */
};

/* One database, as a service's URL reaches it. */
struct exam {
	struct doctor *doctor;
	struct db *db;
	const struct capture_report *capture;
	enum exam_route route;
	bool lists_hosts; /* the URL has several */
	const char *
		proxy_report; /* base/conf/proxy_report.h; "" unless ROUTE_PROXY */
};

/* ---- exam.c ---- */

/* Finds out the route. The caller then sets .capture. */
void exam_init(struct exam *e, struct doctor *d, struct db *db);
/* True if `rc` is OK. Otherwise it adds the code as not checked, with the database's error. */
bool exam_succeeded(struct exam *e, enum finding_code code, int rc);
/* Runs a query, with the result of exam_succeeded(). */
bool exam_query(struct exam *e, enum finding_code code, const char *sql,
		struct db_result *out);
/* The same for a query of capture's functions, which may be too old. */
bool exam_query_capture(struct exam *e, enum finding_code code, const char *sql,
			struct db_result *out);
/* True if the proxy's settings are known. Otherwise it adds the code as not checked. */
bool exam_knows_proxy(struct exam *e, enum finding_code code);

/* ---- safeguards.c: strict mode, waiting reads and old sessions ---- */

void exam_safeguards(struct exam *e);

/* ---- direct_writes.c: who can write past Treaty on MySQL and MariaDB ---- */

void exam_direct_writes(struct exam *e);

/* ---- deadlocks.c: what the deadlock detector needs ---- */

void exam_deadlocks(struct exam *e);

/* ---- data.c: version columns, durable commits, failover and purges ---- */

void exam_data(struct exam *e);

/* ---- readiness.c: what `treaty at check` reports by itself, and the number of agents ---- */

/* True after a finding that the server is read-only, where the other checks would mislead. */
bool exam_finds_read_only(struct exam *e);
void exam_readiness(struct exam *e);
void exam_agents(struct exam *e);

/* ---- coordinator.c ---- */

/* Selects --server or else the environment's address, also with --data-dir. Of a list with commas, as the
 * packages take it, selects the first that responds. */
void doctor_select_server(struct doctor *d);
/* Adds the code as not checked after a request has failed, which may be for lack of that scope. */
void doctor_add_unanswered(struct doctor *d, enum finding_code code,
			   const char *scope, const struct answer *a);
void doctor_check_coordinator(struct doctor *d);

/* ---- environment.c ---- */

void doctor_check_environment(struct doctor *d);

#endif
