/* Creates the tables, and queries the server about sessions, replicas and settings. */
#include "tc/store/remote/my/my.h"
#include "tc/store/remote/remote_group.h"

#include "base/log.h"

/* tc/store/README.md describes the tables. Two columns exist only here: leader_at names
 * the server of the session leader_pid, and `sure` is incremented so that an update
 * changes its row. */
#define TABLE(name, columns)                                                   \
	"CREATE TABLE IF NOT EXISTS treaty_" name "(" columns                  \
	") ENGINE = InnoDB CHARACTER SET binary"
#define NUMBER "BIGINT NOT NULL"
#define NAME   "VARBINARY(1024) NOT NULL"
#define BODY   "LONGBLOB NOT NULL"

static const char *const tables[] = {
	TABLE("epoch", "epoch BIGINT PRIMARY KEY, mark " NUMBER ", turn " NUMBER
		       ", node " NAME
		       ", began DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP"),
	TABLE("turn",
	      "turn " NUMBER ", part INT NOT NULL, wall_ms " NUMBER
	      ", checksum " NUMBER ", body " BODY ", PRIMARY KEY (turn, part)"),
	TABLE("moved", "one INT PRIMARY KEY, epoch " NUMBER ", turn " NUMBER
		       ", pid " NUMBER ", audit " NUMBER ", moves " NUMBER
		       ", sure " NUMBER),
	TABLE("row",
	      "tab " NUMBER ", id " NUMBER ", gtx " NUMBER ", status " NUMBER
	      ", name " BODY ", changed_ms " NUMBER ", checksum " NUMBER
	      ", body " BODY ", PRIMARY KEY (tab, id)"),
	TABLE("archive",
	      "gtx BIGINT PRIMARY KEY, status " NUMBER ", kind " NUMBER
	      ", mark " NUMBER ", branches " NUMBER ", began_ms " NUMBER
	      ", ended_ms " NUMBER ", name " BODY ", application " BODY
	      ", summary " BODY ", detail " BODY ", unconfirmed " BODY
	      ", n_lines " NUMBER ", story " BODY
	      ", KEY treaty_archive_ended (ended_ms)"),
	TABLE("history", "gtx " NUMBER ", line " NUMBER ", kind " NUMBER
			 ", body " BODY ", PRIMARY KEY (gtx, line)"),
	TABLE("audit",
	      "id BIGINT PRIMARY KEY, wall_ms " NUMBER ", branch " NUMBER
	      ", err " NUMBER ", actor " BODY ", action " BODY ", xid " BODY
	      ", reason " BODY ", detail " BODY),
	TABLE("long",
	      "tab " NUMBER ", id " NUMBER ", part INT NOT NULL, body " BODY
	      ", PRIMARY KEY (tab, id, part)"),
	TABLE("node",
	      "node VARBINARY(255) PRIMARY KEY, agents " NAME ", http " NAME
	      ", version " NAME ", state " NAME ", seen_turn " NUMBER
	      ", lease_ms " NUMBER ", told DATETIME(3) NOT NULL"),
	/* Each CREATE commits, so treaty_group, which marks the schema as complete, comes
	 * last. */
	TABLE("group", "one INT PRIMARY KEY, format INT NOT NULL, epoch " NUMBER
		       ", mark " NUMBER ", turn " NUMBER ", done " NUMBER
		       ", sure " NUMBER ", coordinator " NAME ", leader " NAME
		       ", leader_pid " NUMBER ", leader_at " NAME
		       ", released INT NOT NULL, next_node " NAME),
	"INSERT IGNORE INTO treaty_moved VALUES(1, 0, 0, 0, 0, 0, 0)",
	("INSERT IGNORE INTO treaty_group "
	 "VALUES(1, $1, 0, 0, 0, 0, 0, '', '', 0, '', 0, '')"),
};

int my_make_tables(struct remote_link *l)
{
	struct remote_args format = { 0 };
	int rc = OK;

	remote_args_number(&format, STORE_REMOTE_FORMAT);
	for (size_t i = 0; i < ARRAY_LEN(tables) && rc == OK; i++) {
		struct remote_statement s = { .sql = tables[i],
					      .args = &format };

		rc = remote_link_run(l, "creating its tables", &s, 1);
		remote_statements_clear(&s, 1);
	}
	return rc;
}

/* The server sends the commits of several sessions together. Only one of them then shows
 * that it waits for a replica, perhaps another application's, and the others show COMMIT. */
#define OLDEST_COMMIT                                                          \
	"SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) "   \
	"DIV 1000, COALESCE(MAX(GREATEST(time, 0)) * 1000 + 1, 0) "            \
	"FROM information_schema.processlist "                                 \
	"WHERE db = DATABASE() AND id <> CONNECTION_ID() "                     \
	"AND (state LIKE 'Waiting for semi-sync%' OR info = 'COMMIT')"

int my_status(struct remote_link *l, struct remote_status *out)
{
	struct remote_statement s[] = {
		{ .sql = OLDEST_COMMIT },
		{ .sql = "SHOW GLOBAL STATUS LIKE "
			 "'Rpl_semi_sync_%_wait_sessions'" },
	};
	int rc = remote_link_run(l, "reading the server's status", s,
				 ARRAY_LEN(s));

	if (rc != OK)
		return rc;
	*out = (struct remote_status){ .wall_ms = remote_number(&s[0].result, 0,
								0) };
	if (s[1].result.n > 0 && remote_number(&s[1].result, 0, 1) > 0)
		out->replica_wait_ms = remote_number(&s[0].result, 0, 1);
	remote_statements_clear(s, ARRAY_LEN(s));
	return OK;
}

/* Only sessions of this server: those on other Galera nodes hold no lock here. */
#define SESSIONS                                                               \
	"SELECT p.id FROM information_schema.processlist p, treaty_group g, "  \
	"treaty_moved m WHERE p.id IN (g.leader_pid, m.pid) "                  \
	"AND p.id <> CONNECTION_ID() AND p.user = SUBSTRING_INDEX(USER(), "    \
	"'@', 1) AND g.epoch = $1"

int my_end_sessions(struct remote_link *l, uint64_t epoch)
{
	static const char doing[] = "ending the old leader's session";
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = SESSIONS, .args = &args };
	struct remote_status status;
	int rc = my_status(l, &status);

	/* A commit that made our lock wait time out has waited for a second. A younger one is
	 * another session's. */
	if (rc != OK || status.replica_wait_ms > 1000)
		return rc;
	remote_args_number(&args, epoch);
	rc = remote_link_run(l, doing, &s, 1);
	for (int i = 0; rc == OK && i < s.result.n; i++) {
		struct remote_args id = { 0 };
		struct remote_statement kill = { .sql = "KILL $1",
						 .args = &id };

		remote_args_number(&id, remote_number(&s.result, i, 0));
		rc = remote_link_run(l, doing, &kill, 1);
		if (rc == E_IO) /* it has gone meanwhile */
			rc = OK;
		remote_statements_clear(&kill, 1);
	}
	remote_statements_clear(&s, 1);
	return rc;
}

/* ---- what SHOW shows ---- */

/* Galera commits once every other node has received the transaction. The semi-synchronous
 * status is ON even without a binary log or a replica, so the clients count, too. */
static enum group_copies replication_of(const struct remote_result *r)
{
	if (bytes_equal(my_shown(r, "wsrep_ready"), BYTES("ON")))
		return my_number(my_shown(r, "wsrep_cluster_size")) > 1
			       ? COPIES_AT_ONCE
			       : COPIES_NONE;
	if ((bytes_equal(my_shown(r, "Rpl_semi_sync_master_status"),
			 BYTES("ON")) &&
	     my_number(my_shown(r, "Rpl_semi_sync_master_clients")) > 0) ||
	    (bytes_equal(my_shown(r, "Rpl_semi_sync_source_status"),
			 BYTES("ON")) &&
	     my_number(my_shown(r, "Rpl_semi_sync_source_clients")) > 0))
		return COPIES_AT_ONCE;
	return my_number(my_shown(r, "Slaves_connected")) > 0 ? COPIES_LATER
							      : COPIES_NONE;
}

int my_copies(struct remote_link *l, enum group_copies *out)
{
	struct remote_statement s = {
		.sql = "SHOW GLOBAL STATUS WHERE Variable_name IN "
		       "('wsrep_ready', 'wsrep_cluster_size', "
		       "'Rpl_semi_sync_master_status', "
		       "'Rpl_semi_sync_master_clients', "
		       "'Rpl_semi_sync_source_clients', "
		       "'Rpl_semi_sync_source_status', 'Slaves_connected')"
	};
	int rc = remote_link_run(l, "checking its replication", &s, 1);

	if (rc == OK)
		*out = replication_of(&s.result);
	remote_statements_clear(&s, 1);
	return rc;
}

/* Warns of server settings that lose commits on a power failure, unless Galera replicates
 * them. A session cannot override these. */
static void warn_if_not_durable(const struct remote_link *l,
				const struct remote_result *status,
				const struct remote_result *settings)
{
	uint64_t log =
		my_number(my_shown(settings, "innodb_flush_log_at_trx_commit"));
	bool binlog = bytes_equal(my_shown(settings, "log_bin"), BYTES("ON"));
	const char *set = NULL;

	if (log != 1 && log != 3)
		set = "innodb_flush_log_at_trx_commit = 1";
	else if (binlog && my_number(my_shown(settings, "sync_binlog")) != 1)
		set = "sync_binlog = 1";
	if (set && my_number(my_shown(status, "wsrep_cluster_size")) < 2)
		LOG_WARN("the database's settings may lose acknowledged "
			 "batches on a power failure",
			 LOG_S("store", l->place->name), LOG_S("set", set));
}

void my_check_settings(struct remote_link *l)
{
	struct remote_statement s[] = {
		{ .sql = "SHOW GLOBAL STATUS WHERE Variable_name = "
			 "'wsrep_cluster_size'" },
		{ .sql = "SHOW GLOBAL VARIABLES WHERE Variable_name IN "
			 "('log_bin', 'sync_binlog', "
			 "'innodb_flush_log_at_trx_commit')" },
	};

	if (remote_link_run(l, "checking its settings", s, ARRAY_LEN(s)) ==
	    OK) {
		warn_if_not_durable(l, &s[0].result, &s[1].result);
		if (myreplica_warn(l) != OK)
			remote_link_close(l);
	}
	remote_statements_clear(s, ARRAY_LEN(s));
}
