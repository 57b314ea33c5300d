#include "rm-agent/db/my/my.h"

#include "base/bytes.h"

/*
 * Activates the role into which `treaty at install --service-role` has moved a login's write
 * privileges. It is not a default role, so a session that bypasses Treaty cannot write.
 *
 * SHOW GRANTS finds it, because that opens no table and starts no transaction.
 */

/* The role in a line such as "GRANT `own`@`%`,`treaty_writer_shop`@`%` TO `shop`@`%`", or empty. */
static struct bytes find_role(const char *line)
{
	const char *to = strstr(line, " TO "), *on = strstr(line, " ON ");
	const char *name = strstr(line, DB_SERVICE_ROLE);

	if (strncmp(line, "GRANT ", 6) != 0 || !to || (on && on < to) ||
	    !name || name > to || !strchr("`\" ,", name[-1]))
		return BYTES("");
	/* MariaDB grants a new role to its creator in this way. */
	if (strstr(to, " WITH ADMIN OPTION"))
		return BYTES("");
	return (struct bytes){ (const uint8_t *)name,
			       strspn(name, DB_SERVICE_ROLE_LETTERS) };
}

/* MySQL keeps the session's other roles. MariaDB has one active role, so there the install has
 * granted the login's default role to Treaty's. */
static int set_role(struct my_db *m, struct bytes role, struct arena *arena)
{
	struct db_result active = { 0 };
	struct buf sql;
	int rc = OK;

	if (!m->db.mariadb)
		rc = my_query(m, BYTES("SELECT CURRENT_ROLE()" MY_ALL_ROWS),
			      arena, &active);
	if (rc != OK)
		return rc;
	buf_init(&sql, &arena->as_mem);
	buf_printf(&sql, "SET ROLE %.*s", SPAN(role));
	if (active.n_rows == 1 &&
	    !bytes_equal(db_value(&active, 0, 0).data, BYTES("NONE")))
		buf_printf(&sql, ", %.*s", SPAN(db_value(&active, 0, 0).data));
	return buf_error(&sql) == OK ? my_query(m, buf_bytes(&sql), NULL, NULL)
				     : driver_nomem(&m->db);
}

int my_activate_role(struct my_db *m, bool *has_role)
{
	struct db_result grants = { 0 };
	struct bytes role = BYTES("");
	struct arena arena;
	int rc;

	arena_init(&arena, m->db.mem, 0);
	rc = my_query(m, BYTES("SHOW GRANTS"), &arena, &grants);
	for (size_t i = 0; rc == OK && i < grants.n_rows && !role.len; i++) {
		const struct bytes line = db_value(&grants, i, 0).data;

		if (line.len > 0)
			role = find_role((const char *)line.data);
	}
	*has_role = role.len > 0;
	if (*has_role)
		rc = set_role(m, role, &arena);
	else if (rc != E_CLOSED && rc != E_NOMEM && rc != E_TIMEOUT)
		rc = OK; /* as under skip_grant_tables, or with an expired password */
	arena_fini(&arena);
	return rc;
}
