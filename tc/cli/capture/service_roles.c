#include "tc/cli/capture/service_roles.h"

#include "tc/cli/say.h"

#define RESET_LOCK_MS 2000
/* The first version of the functions with service roles. */
#define SERVICE_ROLES_VERSION 4
/* The first in which the reads of every role wait. */
#define DEFAULT_READS_VERSION 6

static int read_role(struct service_role *role, struct admin *a)
{
	struct arena *arena = &a->cli->arena;
	struct db_result r;
	int rc = capture_query(
		a->db,
		"SELECT treaty_at.missing_settings($1::pg_catalog.text::pg_catalog.name)",
		role->name, arena, &role->missing);

	if (rc == OK)
		rc = capture_query(
			a->db,
			"SELECT treaty_at.is_enforced($1::pg_catalog.text::pg_catalog.name)",
			role->name, arena, &r);
	if (rc != OK)
		return rc;
	role->is_enforced = bytes_equal(db_value(&r, 0, 0).data, BYTES("t"));
	rc = capture_query(
		a->db,
		"SELECT treaty_at.old_sessions($1::pg_catalog.text::pg_catalog.name, pg_catalog.pg_backend_pid())",
		role->name, arena, &r);
	if (rc != OK && rc != E_DENIED)
		return rc;
	role->old_sessions = rc == OK ? db_value(&r, 0, 0).data
				      : BYTES("this admin may not list them");
	return OK;
}

int install_summary_read(struct install_summary *out, struct admin *a,
			 const char *const *roles)
{
	struct install_summary s = { .n_roles = 0 };
	struct db_result r;
	int rc = capture_query(
		a->db,
		"SELECT treaty_at.keeps_former_rows(), treaty_at.settings() ? 'service_roles',"
		" EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attname = 'rollback_info'),"
		" pg_catalog.current_database(), (SELECT relrowsecurity FROM pg_catalog.pg_class"
		" WHERE oid = 'treaty_at.change'::pg_catalog.regclass)",
		NULL, &a->cli->arena, &r);

	if (rc != OK)
		return rc;
	s.reads_wait = bytes_equal(db_value(&r, 0, 0).data, BYTES("t"));
	s.has_service_role = bytes_equal(db_value(&r, 0, 1).data, BYTES("t"));
	s.has_undo_table = bytes_equal(db_value(&r, 0, 2).data, BYTES("t"));
	s.database = db_value(&r, 0, 3).data;
	s.has_row_security = bytes_equal(db_value(&r, 0, 4).data, BYTES("t"));
	s.needs_restart = s.reads_wait && capture_is_in_use(a->state.mode) &&
			  (!a->state.wait_reads ||
			   a->state.version < DEFAULT_READS_VERSION);
	while (roles && roles[s.n_roles])
		s.n_roles++;
	s.roles = arena_array(&a->cli->arena, s.n_roles + 1, sizeof *s.roles);
	for (size_t i = 0; rc == OK && i < s.n_roles; i++) {
		s.roles[i].name = roles[i];
		rc = read_role(&s.roles[i], a);
	}
	if (rc == OK)
		*out = s;
	return rc;
}

void install_summary_print(struct cli *c, const struct install_summary *s)
{
	buf_put_text(
		&c->out,
		s->reads_wait
			? "Reads in global transactions wait for undecided rows.\n"
			: "Reads do not wait, so a global transaction can commit a value that is then rolled back.\nTo end that, install with --wait-reads.\n");
	if (s->needs_restart)
		buf_put_text(
			&c->out,
			"Restart the services whose reads did not wait, or each open connection can be refused once.\n");
	for (size_t i = 0; i < s->n_roles; i++) {
		const struct service_role *role = &s->roles[i];

		if (role->missing.n_rows > 0)
			continue;
		buf_put_text(&c->out, role->is_enforced ? "All sessions of "
							: "New sessions of ");
		put_safe(&c->out, bytes_of(role->name));
		buf_put_text(
			&c->out,
			" are strict: a write needs a global transaction, or outside.\n");
		if (role->is_enforced)
			buf_put_text(
				&c->out,
				"Capture enforces that without the role's settings.\n");
	}
	if (!s->has_service_role)
		buf_put_text(
			&c->out,
			"To refuse writes without an xid, give --service-role ROLE for each service that connects directly.\n");
}

void install_summary_put_json(struct json *j, const struct install_summary *s)
{
	json_array(j, "service_roles");
	for (size_t i = 0; i < s->n_roles; i++) {
		const struct service_role *role = &s->roles[i];

		json_object(j, NULL);
		json_text(j, "name", bytes_of(role->name));
		json_array(j, "missing_statements");
		for (size_t k = 0; k < role->missing.n_rows; k++)
			json_text(j, NULL, db_value(&role->missing, k, 0).data);
		json_end(j);
		json_bool(j, "enforced", role->is_enforced);
		json_text_or_null(j, "old_sessions", role->old_sessions);
		json_end(j);
	}
	json_end(j);
}

static const char *printable(struct cli *c, struct bytes text)
{
	struct buf safe;

	buf_init(&safe, &c->arena.as_mem);
	put_safe(&safe, text);
	return buf_text(&safe);
}

static void pass_on(struct cli *c, struct bytes statement)
{
	complain("this admin lacks a right; ask a superuser to run: %s",
		 printable(c, statement));
}

int install_summary_warn(struct cli *c, const struct install_summary *s)
{
	int rc = EXIT_OK;

	for (size_t i = 0; i < s->n_roles; i++) {
		const struct service_role *role = &s->roles[i];

		for (size_t k = 0; k < role->missing.n_rows; k++)
			pass_on(c, db_value(&role->missing, k, 0).data);
		if (role->missing.n_rows > 0) {
			complain(
				"capture is installed, but %s is not ready until then; afterwards repeat this install, restart its services, and run RECONNECT in PgBouncer",
				role->name);
			rc = EXIT_NOT_READY;
		} else if (role->old_sessions.len > 0 && role->is_enforced) {
			complain(
				"warning: the open sessions of %s are strict too, so restart its services: %s",
				role->name, printable(c, role->old_sessions));
		} else if (role->old_sessions.len > 0) {
			complain(
				"warning: older sessions of %s may lack its settings, and then are not strict: %s",
				role->name, printable(c, role->old_sessions));
			complain(
				"restart its services, and run RECONNECT in PgBouncer; or give the services a new role");
		}
	}
	if (rc != EXIT_OK)
		complain(
			"%s",
			"the role or its database has another value of that setting, which capture does not override; without a superuser, add options=-c%20treaty.strict%3Don%20-c%20treaty.reads%3Dwait to the service's URL, or in PgBouncer give the database connect_query='SET treaty.strict = on; SET treaty.reads = wait'");
	return rc;
}

int service_roles_reset(struct admin *a)
{
	struct arena *arena = &a->cli->arena;
	struct db_result r = { 0 };
	int rc = OK;

	if (a->state.version >= SERVICE_ROLES_VERSION)
		rc = capture_query(a->db,
				   "SELECT treaty_at.service_role_resets()",
				   NULL, arena, &r);
	for (size_t i = 0; rc == OK && i < r.n_rows; i++) {
		const char *sql = arena_text(arena, db_value(&r, i, 0).data);

		rc = admin_attempt(a, sql, RESET_LOCK_MS);
		if (rc == E_DENIED) {
			pass_on(a->cli, bytes_of(sql));
			rc = OK;
		}
	}
	if (rc == OK)
		return EXIT_OK;
	complain(
		"the service roles keep their settings: %s; run the command again",
		rc == E_NOMEM ? "out of memory" : db_error(a->db)->message);
	return EXIT_FAILED;
}
