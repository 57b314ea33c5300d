/* Queries about PostgreSQL itself: sessions and replicas. */
#include "tc/store/remote/pg/pg.h"

/* Ends the sessions that hold an uncommitted change of a fence row; the pid in the row
 * may be that of an earlier session. Spares other standbys, which wait for the lock as we
 * do, and commits that wait for a replica. */
#define END_SESSIONS                                                           \
	"SELECT pg_terminate_backend(a.pid) FROM pg_stat_activity a "          \
	"JOIN treaty_group g ON g.epoch = $1::int8 "                           \
	"WHERE a.datname = current_database() AND a.usename = current_user "   \
	"AND a.pid <> pg_backend_pid() AND "                                   \
	"a.wait_event IS DISTINCT FROM 'SyncRep' AND "                         \
	"EXISTS(SELECT 1 FROM pg_locks l WHERE l.pid = a.pid AND "             \
	"l.granted AND l.mode = 'RowExclusiveLock' AND l.relation IN "         \
	"('treaty_group'::regclass, 'treaty_moved'::regclass)) AND "           \
	"NOT EXISTS(SELECT 1 FROM pg_locks l WHERE l.pid = a.pid AND "         \
	"NOT l.granted)"

int pg_end_sessions(struct remote_link *l, uint64_t epoch)
{
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = END_SESSIONS, .args = &args };
	int rc;

	remote_args_number(&args, epoch);
	rc = remote_link_run(l, "ending the old leader's session", &s, 1);
	remote_statements_clear(&s, 1);
	return rc;
}

/* A commit keeps its locks while it waits for a replica, also after its client has gone. A
 * user sees what its own sessions wait for. */
#define STATUS                                                                 \
	"SELECT (EXTRACT(epoch FROM clock_timestamp()) * 1000)::int8, "        \
	"COALESCE((SELECT max(greatest(1, EXTRACT(epoch FROM "                 \
	"clock_timestamp() - a.xact_start) * 1000))::int8 "                    \
	"FROM pg_stat_activity a WHERE a.datname = current_database() AND "    \
	"CASE WHEN a.wait_event = 'SyncRep' THEN EXISTS(SELECT 1 "             \
	"FROM pg_locks l WHERE l.pid = a.pid AND l.relation IN "               \
	"(to_regclass('treaty_group'), to_regclass('treaty_moved'))) END), 0)"

int pg_status(struct remote_link *l, struct remote_status *out)
{
	struct remote_statement s = { .sql = STATUS };
	int rc = remote_link_run(l, "reading the server's status", &s, 1);

	if (rc == OK)
		*out = (struct remote_status){
			.wall_ms = remote_number(&s.result, 0, 0),
			.replica_wait_ms = remote_number(&s.result, 0, 1),
		};
	remote_statements_clear(&s, 1);
	return rc;
}

/* A user who may not see the replicas' state still sees that they exist. */
int pg_copies(struct remote_link *l, enum group_copies *out)
{
	struct remote_statement s = {
		.sql = "SELECT current_setting('synchronous_standby_names') "
		       "<> '', EXISTS(SELECT 1 FROM pg_stat_replication)"
	};
	int rc = remote_link_run(l, "checking its replication", &s, 1);

	if (rc == OK)
		*out = remote_number(&s.result, 0, 0)   ? COPIES_AT_ONCE
		       : remote_number(&s.result, 0, 1) ? COPIES_LATER
							: COPIES_NONE;
	remote_statements_clear(&s, 1);
	return rc;
}
