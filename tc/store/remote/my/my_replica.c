/*
 * Finds out whether a server replicates from another one. Such a server accepts writes unless
 * read_only is set, but they never reach its primary.
 *
 * A server counts as a replica while one of its replication threads runs, even if its primary
 * is down. A promotion stops those threads. The evidence depends on the user's privileges:
 *
 *   any user    MariaDB's running applier threads; the semi-synchronous receiver of either
 *   privileged  every thread, and stopped channels too
 */
#include "tc/store/remote/my/my.h"

#include "base/conf/writable.h"
#include "base/log.h"

#include <mysqld_error.h>

#define DOING "checking whether it is a replica"

enum replica_role {
	ROLE_PRIMARY,
	ROLE_REPLICA,
	ROLE_STOPPED, /* a replica that was either promoted or only paused */
	ROLE_HIDDEN,  /* MySQL does not tell this user */
};

static bool channel_runs(const struct remote_result *r, int row)
{
	static const char *const threads[] = { "Slave_IO_Running",
					       "Slave_SQL_Running",
					       "Replica_IO_Running",
					       "Replica_SQL_Running" };

	for (size_t i = 0; i < ARRAY_LEN(threads); i++) {
		struct bytes state = my_named(r, row, threads[i]);

		if (state.len > 0 && !bytes_equal(state, BYTES("No")))
			return true;
	}
	return false;
}

/* Leaves *role as it is if the user may not list the channels. */
static int list_channels(struct remote_link *l, bool mariadb,
			 enum replica_role *role)
{
	struct my_session *session = l->session;
	struct remote_statement s = { .sql = mariadb ? "SHOW ALL SLAVES STATUS"
						     : "SHOW REPLICA STATUS" };
	int rc = my_run(l, DOING, &s, 1);

	if (rc == OK)
		*role = s.result.n > 0 ? ROLE_STOPPED : ROLE_PRIMARY;
	for (int i = 0; rc == OK && i < s.result.n; i++)
		if (channel_runs(&s.result, i))
			*role = ROLE_REPLICA;
	remote_statements_clear(&s, 1);
	if (rc != E_IO)
		return rc;
	/* MySQL before 8.0.22 lacks the statement. The session survives both errors. */
	session->channels_hidden =
		mysql_errno(session->conn) == ER_SPECIFIC_ACCESS_DENIED_ERROR ||
		mysql_errno(session->conn) == ER_PARSE_ERROR;
	l->over = !session->channels_hidden;
	return l->over ? rc : OK;
}

static int find_role(struct remote_link *l, enum replica_role *role)
{
	const struct my_session *session = l->session;
	struct remote_statement s = {
		.sql = "SHOW GLOBAL STATUS WHERE Variable_name IN "
		       "('Slaves_running', 'Rpl_semi_sync_slave_status', "
		       "'Rpl_semi_sync_replica_status')"
	};
	const struct remote_result *r = &s.result;
	bool mariadb;
	int rc;

	*role = ROLE_PRIMARY;
	if (session->allow_replica)
		return OK;
	rc = my_run(l, DOING, &s, 1);
	mariadb = my_shown(r, "Slaves_running").len > 0;
	if (my_number(my_shown(r, "Slaves_running")) > 0 ||
	    bytes_equal(my_shown(r, "Rpl_semi_sync_slave_status"),
			BYTES("ON")) ||
	    bytes_equal(my_shown(r, "Rpl_semi_sync_replica_status"),
			BYTES("ON")))
		*role = ROLE_REPLICA;
	else if (!mariadb)
		*role = ROLE_HIDDEN;
	remote_statements_clear(&s, 1);
	if (rc != OK || *role == ROLE_REPLICA || session->channels_hidden)
		return rc;
	return list_channels(l, mariadb, role);
}

static int refuse_read_only(struct remote_link *l)
{
	struct remote_statement s = { .sql = "SELECT " WRITABLE_MY };
	int rc = my_run(l, DOING, &s, 1);
	const char *obstacle =
		rc == OK ? writable_obstacle(remote_number(&s.result, 0, 0))
			 : NULL;

	remote_statements_clear(&s, 1);
	if (!obstacle)
		return rc;
	l->over = true;
	return remote_link_refuse(l, E_AGAIN, "connecting", obstacle, "");
}

int myreplica_refuse(struct remote_link *l)
{
	enum replica_role role = ROLE_PRIMARY;
	int rc = refuse_read_only(l);

	if (rc == OK)
		rc = find_role(l, &role);
	if (rc != OK || role != ROLE_REPLICA)
		return rc;
	l->over = true;
	return remote_link_refuse(
		l, E_AGAIN, "connecting", "it replicates from another server",
		"; bring its primary back, or promote it (STOP REPLICA; RESET "
		"REPLICA ALL). If it is this store's primary all the same, add "
		"allow_replica=1 to the URL");
}

int myreplica_warn(struct remote_link *l)
{
	enum replica_role role;
	int rc = find_role(l, &role);

	if (rc == OK && (role == ROLE_STOPPED || role == ROLE_HIDDEN))
		LOG_WARN(
			"cannot tell whether the store's server is a replica",
			LOG_S("store", l->place->name),
			LOG_S("advice",
			      role == ROLE_STOPPED
				      ? "its replication is configured but "
					"stopped; if it was promoted, run RESET "
					"REPLICA ALL, otherwise set read_only"
				      : "grant REPLICATION CLIENT to treatyd's "
					"user, and set read_only on every "
					"replica"));
	return rc;
}
