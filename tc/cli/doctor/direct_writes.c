#include "tc/cli/doctor/checks.h"

#include "tc/cli/mysql/grants.h"
#include "undo/quote.h"

#define FIX_SERVICE_ROLE                                                       \
	"upgrade the login's proxies and services, and give migrations and Seata's clients another login; then stop its sessions or take a new login, and " FIX_AS_ADMIN

enum { LOGIN_NAME, ACTIVE_ROLES, HAS_SERVICE_ROLE };

static const char login_sql[] =
	"SELECT LEFT(u, CHAR_LENGTH(u) - CHAR_LENGTH(SUBSTRING_INDEX(u, '@', -1)) - 1), CURRENT_ROLE(),"
	" LOCATE('" DB_SERVICE_ROLE
	"', CURRENT_ROLE()) FROM (SELECT CURRENT_USER() u) me";

/* COLUMNS knows the active roles, but only two privileges. The others list only the login's own. */
#define OWN_WRITES                                                                            \
	"_PRIVILEGES WHERE PRIVILEGE_TYPE IN ('INSERT', 'UPDATE', 'DELETE', 'DROP', 'ALTER')" \
	" AND REPLACE(GRANTEE, '''', '') = CURRENT_USER()"
static const char writes_sql[] =
	"SELECT 1 FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND PRIVILEGES REGEXP 'insert|update'"
	" UNION SELECT 1 FROM information_schema.USER" OWN_WRITES
	" UNION SELECT 1 FROM information_schema.SCHEMA" OWN_WRITES
	" AND DATABASE() LIKE TABLE_SCHEMA"
	" UNION SELECT 1 FROM information_schema.TABLE" OWN_WRITES
	" AND TABLE_SCHEMA = DATABASE()";

/* Gives this session the roles that a direct one gets. Codes as db_exec(). */
static int set_default_roles(struct exam *e)
{
	struct arena *arena = &e->doctor->cli->arena;
	struct db_result r;
	struct buf sql;
	bool all = false;
	int rc;

	if (!db_is_mariadb(e->db)) {
		rc = grants_activate_all_roles(e->db, arena, &all);
		return rc == OK ? db_command(e->db, all ? "SET ROLE ALL"
							: "SET ROLE DEFAULT")
				: rc;
	}
	rc = capture_query(
		e->db,
		"SELECT ROLE_NAME FROM information_schema.APPLICABLE_ROLES WHERE IS_DEFAULT = 'YES'",
		NULL, arena, &r);
	if (rc != OK)
		return rc;
	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql, "SET ROLE ");
	if (r.n_rows > 0)
		quote_name(&sql, DIALECT_MYSQL, db_value(&r, 0, 0).data);
	else
		buf_put_text(&sql, "NONE");
	return db_command(e->db, buf_text(&sql));
}

static void check_service_role(struct exam *e, const struct db_result *login)
{
	const struct bytes name = db_value(login, 0, LOGIN_NAME).data;
	const bool has_role =
		value_number(db_value(login, 0, HAS_SERVICE_ROLE)) > 0;
	struct doctor *d = e->doctor;
	struct db_result writes = { 0 };

	if (has_role) {
		const bool is_known =
			exam_succeeded(e, DOCTOR_SERVICE_ROLE,
				       set_default_roles(e)) &&
			exam_query(e, DOCTOR_SERVICE_ROLE, writes_sql, &writes);

		/* MySQL has quoted the names, and on MariaDB it is Treaty's alone. */
		if (!exam_succeeded(
			    e, DOCTOR_SERVICE_ROLE,
			    db_command(e->db,
				       cli_format(d->cli, "SET ROLE %.*s",
						  SPAN(db_value(login, 0,
								ACTIVE_ROLES)
							       .data)))) ||
		    !is_known)
			return;
	}
	if (has_role && writes.n_rows == 0) {
		doctor_add(d, DOCTOR_SERVICE_ROLE, FOUND_OK,
			   "this login can write only through Treaty");
		return;
	}
	doctor_add(
		d, DOCTOR_SERVICE_ROLE, FOUND_PROBLEM,
		"this login %s, so a write that bypasses Treaty is not refused, and a rollback can overwrite or miss it",
		has_role ? "can also write without its service role"
			 : "has no service role");
	doctor_fix(d, FIX_SERVICE_ROLE,
		   cli_format(d->cli, FIX_INSTALL " --service-role %s",
			      doctor_shell_word(d, name)));
}

static void check_other_writers(struct exam *e, const char *login)
{
	struct doctor *d = e->doctor;
	struct buf writers;
	struct grants g;
	const int rc = grants_read(&g, e->db, &d->cli->arena);

	if (rc == E_DENIED) {
		doctor_add(
			d, DOCTOR_OTHER_WRITERS, FOUND_UNCHECKED,
			"this login may not see which others can bypass Treaty");
		doctor_fix(d, "to list them, " FIX_AS_ADMIN,
			   "treaty at check \"$ADMIN_DSN\"");
		return;
	}
	if (!exam_succeeded(e, DOCTOR_OTHER_WRITERS, rc))
		return;
	buf_init(&writers, &d->cli->arena.as_mem);
	grants_put_writers(&writers, &g, login);
	if (writers.len == 0) {
		doctor_add(d, DOCTOR_OTHER_WRITERS, FOUND_OK,
			   "no other login can bypass Treaty");
		return;
	}
	doctor_add(d, DOCTOR_OTHER_WRITERS, FOUND_WARNING,
		   "these other logins can bypass Treaty with a write: %s",
		   buf_text(&writers));
	doctor_fix(
		d,
		"name those of services and jobs in --service-role, and let the others write only through the proxy or in \"treaty at drain\"",
		NULL);
}

void exam_direct_writes(struct exam *e)
{
	struct db_result login;

	if (!exam_query(e, DOCTOR_SERVICE_ROLE, login_sql, &login) ||
	    login.n_rows == 0)
		return;
	check_service_role(e, &login);
	check_other_writers(
		e, cli_format(e->doctor->cli, "%.*s",
			      SPAN(db_value(&login, 0, LOGIN_NAME).data)));
}
