#ifndef RM_AGENT_AT_CAPTURE_AGENT_VACUUM_H
#define RM_AGENT_AT_CAPTURE_AGENT_VACUUM_H

/*
 * The query that finds the sessions, prepared transactions, slots and standbys that keep vacuum
 * from removing a database's dead rows.
 *
 * It reads only the server's views, so it works with every version of capture's functions, and
 * shows a role no more than PostgreSQL does. Ages are in transactions, because only
 * pg_read_all_stats may see when another role's transaction began.
 */

/* From this age on, a blocker is named. Younger ones come and go on any busy server. */
#define VACUUM_BLOCKER_AGE "10000"

/*
 * The columns are age, blocker, since (NULL if unknown) and remedy; the oldest comes first.
 *
 * A snapshot counts only in its own database. An open transaction id counts in all of them,
 * because every new snapshot starts there; so of several with one age, its owner is the cause.
 * A running VACUUM and a slot's catalog_xmin keep no row of ours.
 */
#define VACUUM_BLOCKERS                                                                                    \
	"SELECT DISTINCT ON (1) pg_catalog.age(horizon) AS age, blocker, since, remedy FROM ("             \
	"SELECT h.horizon, h.rank, pg_catalog.format('%s %s (%s)',"                                        \
	" CASE WHEN datid IS NULL THEN 'the standby on walsender' ELSE 'session' END, pid,"                \
	" pg_catalog.concat_ws(', ', 'role ' || usename, 'database ' || datname,"                          \
	" 'application ' || nullif(application_name, ''))), xact_start,"                                   \
	" CASE WHEN datid IS NULL"                                                                         \
	" THEN 'end the oldest transaction on that standby, or turn its hot_standby_feedback off'"         \
	" ELSE pg_catalog.format('let it finish, or run SELECT pg_terminate_backend(%s)', pid) END"        \
	" FROM pg_catalog.pg_stat_activity, LATERAL (SELECT backend_xid, 1 UNION ALL"                      \
	" SELECT backend_xmin, 3 WHERE datid IS NULL OR datname = pg_catalog.current_database()"           \
	") h (horizon, rank) WHERE pid <> pg_catalog.pg_backend_pid()"                                     \
	" AND pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum)"                             \
	" UNION ALL SELECT transaction, 1,"                                                                \
	" pg_catalog.format('prepared transaction %L (role %s, database %s)', gid, owner, database),"      \
	" prepared, 'let its transaction manager finish it; \"treaty status\" lists orphaned XA branches'" \
	" FROM pg_catalog.pg_prepared_xacts"                                                               \
	" UNION ALL SELECT xmin, 2, 'replication slot ' || slot_name, NULL, CASE WHEN active"              \
	" THEN 'end the oldest transaction on its standby, or turn hot_standby_feedback off there'"        \
	" ELSE pg_catalog.format('start its standby, or if that is gone for good,"                         \
	" run SELECT pg_drop_replication_slot(%L)', slot_name) END"                                        \
	" FROM pg_catalog.pg_replication_slots"                                                            \
	") b (horizon, rank, blocker, since, remedy)"                                                      \
	" WHERE horizon IS NOT NULL AND NOT pg_catalog.pg_is_in_recovery()"                                \
	" ORDER BY 1 DESC, rank, blocker"

#endif
