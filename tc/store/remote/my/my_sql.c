/* The statements of MariaDB and MySQL; remote_sql.h describes each, and my.h their
 * placeholders. */
#include "tc/store/remote/my/my.h"

/*
 * Fencing on Galera
 * -----------------
 * Two Galera nodes both let a transaction begin. Of two that changed the same row, one fails
 * only at its commit, and a transaction that another node aborted may lose its first
 * statements. So a fence row (treaty_group, treaty_moved) is updated both first and last:
 * first to a value that only the right epoch may set, last to one that is valid only if the
 * first update is still there. An invalid value is NULL, which the column rejects, and that
 * aborts the transaction.
 */

/* Names the server, because connection ids are unique only within one. */
#define HERE "CONCAT(@@hostname, ':', @@port)"

#define QUERY_VIEW                                                                                                                        \
	"SELECT g.format, g.epoch, g.mark, g.turn, "                                                                                      \
	"COALESCE((SELECT mark FROM treaty_epoch WHERE epoch = $1), 0), "                                                                 \
	"COALESCE((SELECT MIN(turn) FROM treaty_epoch WHERE epoch > $1), "                                                                \
	"g.turn), g.leader, COALESCE(n.agents, ''), COALESCE(n.http, ''), " /* Sessions of another node are not seen: it may be there. */ \
	"g.leader_pid <> 0 AND (g.leader_at <> " HERE " OR EXISTS(SELECT 1 "                                                              \
	"FROM information_schema.processlist p WHERE p.id = g.leader_pid)), "                                                             \
	"g.released, g.next_node, g.coordinator, COALESCE(n.lease_ms, 0) "                                                                \
	"FROM treaty_group g LEFT JOIN treaty_node n ON n.node = g.leader"

/* The mark is random, so the node that finds its own has won. */
#define TAKE                                                                   \
	"UPDATE treaty_group SET epoch = epoch + 1, mark = $3, leader = $4, "  \
	"leader_pid = 0, leader_at = '', released = 0, next_node = '' "        \
	"WHERE epoch = $1 AND turn = $2;"                                      \
	"INSERT INTO treaty_epoch(epoch, mark, turn, node) "                   \
	"SELECT epoch, mark, turn, leader FROM treaty_group "                  \
	"WHERE epoch = $1 + 1 AND mark = $3;"                                  \
	"UPDATE treaty_moved SET epoch = $1 + 1, pid = 0 WHERE EXISTS("        \
	"SELECT 1 FROM treaty_epoch WHERE epoch = $1 + 1 AND mark = $3)"

#define WRITE                                                                  \
	"UPDATE treaty_group SET turn = IF(epoch = $1 AND mark = $3 AND "      \
	"turn = $2 - 1, $2, NULL), leader_pid = CONNECTION_ID(), "             \
	"leader_at = " HERE ";"                                                \
	"INSERT INTO treaty_turn(turn, part, wall_ms, checksum, body) "        \
	"VALUES($2, $#, $4, $5, $6#);"                                         \
	"UPDATE treaty_group SET done = "                                      \
	"IF(turn = $2 AND done = $2 - 1, $2, NULL)"

#define ENTER                                                                  \
	"UPDATE treaty_group SET leader_pid = CONNECTION_ID(), "               \
	"leader_at = " HERE ", "                                               \
	"coordinator = IF(coordinator = '', $2, coordinator) "                 \
	"WHERE epoch = $1;"                                                    \
	"SELECT g.mark, g.turn, m.turn, g.coordinator, m.audit "               \
	"FROM treaty_group g, treaty_moved m WHERE g.epoch = $1"

/* Batch numbers have no gaps. */
#define BATCHES                                                                \
	"SELECT turn, wall_ms, checksum, body FROM treaty_turn "               \
	"WHERE turn > $1 AND turn <= $1 + $2 ORDER BY turn, part"

#define ROWS                                                                   \
	"SELECT tab, id, gtx, status, name, checksum, body FROM treaty_row "   \
	"WHERE tab > $1 OR (tab = $1 AND id > $2) ORDER BY tab, id LIMIT $3"

/* ---- identity and digest ---- */

/* The digest is exact, so that no sum overflows; my_number() reads it modulo 2^64. */
#define MAKE_IDENTITY                                                             \
	"CREATE TABLE IF NOT EXISTS treaty_identity(one INT PRIMARY KEY, "        \
	"id BIGINT NOT NULL, generation BIGINT NOT NULL, state BIGINT NOT NULL, " \
	"moved_generation BIGINT NOT NULL, moved_to VARBINARY(1024) NOT NULL, "   \
	"digest_mark BIGINT NOT NULL, digest_turn BIGINT NOT NULL, "              \
	"digest DECIMAL(60) NOT NULL) ENGINE = InnoDB CHARACTER SET binary"

#define RELABEL                                                                \
	"UPDATE treaty_group g, treaty_identity i SET g.format = $3, "         \
	"g.sure = g.sure + 1, i.id = $4, i.generation = $5, i.state = $6, "    \
	"i.moved_generation = $7, i.moved_to = $8 "                            \
	"WHERE g.epoch = $1 AND g.mark = $2"

#define DIGEST_CARRY                                                           \
	"UPDATE treaty_identity SET digest_mark = $2 WHERE digest_mark = "     \
	"COALESCE((SELECT mark FROM treaty_epoch WHERE epoch = $1), 0) "       \
	"AND EXISTS(SELECT 1 FROM treaty_epoch "                               \
	"WHERE epoch = $1 + 1 AND mark = $2)"

#define DIGEST_SET                                                             \
	"UPDATE treaty_identity SET digest_mark = $2, "                        \
	"digest_turn = $3, digest = $4 WHERE EXISTS(SELECT 1 "                 \
	"FROM treaty_group WHERE epoch = $1 AND mark = $2)"

#define DIGEST_SUBTRACT                                                        \
	"UPDATE treaty_identity SET digest = digest - "                        \
	"(SELECT COALESCE(SUM(r.checksum), 0) FROM treaty_row r "              \
	"WHERE r.tab = $1 AND r.id IN ($2))"

/* ---- a checkpoint ---- */

#define DIGITS(n)    #n
#define DIGITS_OF(n) DIGITS(n)
#define ARCHIVE      DIGITS_OF(REMOTE_LONG_ARCHIVE)
#define AUDIT        DIGITS_OF(REMOTE_LONG_AUDIT)

#define FENCE                                                                  \
	"UPDATE treaty_moved SET moves = "                                     \
	"IF(epoch = $1 AND turn < $2, moves + 1, NULL), "                      \
	"turn = $4, audit = GREATEST(audit, $3), pid = CONNECTION_ID()"
#define STILL_FENCED                                                           \
	"UPDATE treaty_moved SET sure = IF(sure = moves - 1, moves, NULL)"

/* Deletes the pieces whose rows are gone; there are almost never any. */
#define DROP_LONG                                                              \
	"DELETE l FROM treaty_long l WHERE NOT EXISTS(SELECT 1 "               \
	"FROM treaty_row r WHERE r.tab = l.tab AND r.id = l.id) "              \
	"AND NOT EXISTS(SELECT 1 FROM treaty_archive a "                       \
	"WHERE l.tab = " ARCHIVE " AND a.gtx = l.id) "                         \
	"AND NOT EXISTS(SELECT 1 FROM treaty_audit a "                         \
	"WHERE l.tab = " AUDIT " AND a.id = l.id);"

/* The oldest attempts go first, then what is oldest. */
#define TRIM                                                                   \
	"DELETE h FROM treaty_history h JOIN (SELECT gtx, line, ROW_NUMBER() " \
	"OVER (PARTITION BY gtx ORDER BY kind IN ($3, $4, $5), line DESC) "    \
	"AS place FROM treaty_history WHERE gtx IN ($1)) t "                   \
	"ON t.gtx = h.gtx AND t.line = h.line WHERE t.place > $2"

/* ---- limits ---- */

#define SWEEP                                                                  \
	"UPDATE treaty_moved SET moves = IF(epoch = $1, moves + 1, NULL), "    \
	"pid = CONNECTION_ID();" STILL_FENCED

#define COUNT_ARCHIVE                                                          \
	"SELECT COUNT(*), COALESCE(SUM(n_lines), 0), COALESCE(MAX(gtx), 0) "   \
	"FROM (SELECT gtx, n_lines FROM treaty_archive WHERE gtx > $1 "        \
	"ORDER BY gtx LIMIT $2) a"

/* Pruning deletes the beginning of a list. Variables hold how many rows that is, how many
 * lines they have, and the last one. If there are none, nothing is written. */
#define FIND "SET @n = 0, @lines = 0, @ms = -1, @id = -1;"
#define PRUNE                                                                  \
	";UPDATE treaty_moved SET moves = IF(epoch = $4 AND "                  \
	"pid = CONNECTION_ID(), moves + 1, NULL) WHERE @n > 0;"
#define PRUNED ";" STILL_FENCED " WHERE @n > 0;SELECT @n, @lines, "

/* Of the finished, from the first on, with how many lines they have together. */
#define FIND_FINISHED                                                          \
	FIND "SELECT n, lines_yet, ended_ms, gtx INTO @n, @lines, @ms, @id "   \
	     "FROM (SELECT ended_ms, gtx, its_lines, "                         \
	     "ROW_NUMBER() OVER (ORDER BY ended_ms, gtx) AS n, "               \
	     "SUM(its_lines) OVER (ORDER BY ended_ms, gtx) AS lines_yet "      \
	     "FROM (SELECT ended_ms, gtx, n_lines + (SELECT COUNT(*) "         \
	     "FROM treaty_history h WHERE h.gtx = a.gtx) AS its_lines "        \
	     "FROM treaty_archive a "                                          \
	     "WHERE ended_ms >= $5 AND ($1 > 0 OR ended_ms < $2) "             \
	     "ORDER BY ended_ms, gtx LIMIT $3) b) c WHERE "
#define THE_LAST " ORDER BY n DESC LIMIT 1"
#define UP_TO_LAST                                                             \
	"ended_ms >= $5 AND ended_ms <= @ms "                                  \
	"AND (ended_ms < @ms OR a.gtx <= @id)"
#define PRUNE_LINES                                                            \
	"DELETE h FROM treaty_history h JOIN treaty_archive a "                \
	"ON a.gtx = h.gtx WHERE " UP_TO_LAST

#define PRUNE_ARCHIVE                                                          \
	FIND_FINISHED                                                          \
	"n <= $1 OR ended_ms < $2" THE_LAST PRUNE PRUNE_LINES ";"              \
	"DELETE a FROM treaty_archive a WHERE " UP_TO_LAST PRUNED              \
	"GREATEST(@ms, 0)"

#define PRUNE_STORIES                                                          \
	FIND_FINISHED                                                          \
	"lines_yet - its_lines < $1 OR ended_ms < $2" THE_LAST                 \
		PRUNE PRUNE_LINES ";"                                          \
	"UPDATE treaty_archive a SET n_lines = 0, story = '' "                 \
	"WHERE n_lines > 0 AND " UP_TO_LAST PRUNED "GREATEST(@ms, 0)"

/* These are in the order of their numbers, and a clock may have been wrong. */
#define PRUNE_AUDITS                                                           \
	FIND "SELECT COUNT(*), MAX(IF(n <= $1, id, 0)), MAX(id) "              \
	     "INTO @n, @surplus, @id FROM (SELECT id, wall_ms, "               \
	     "ROW_NUMBER() OVER (ORDER BY id) AS n FROM treaty_audit "         \
	     "ORDER BY id LIMIT $3) a WHERE n <= $1 OR wall_ms < $2" PRUNE     \
	     "DELETE FROM treaty_audit WHERE id <= @id "                       \
	     "AND (id <= @surplus OR wall_ms < $2)" PRUNED "0"

/* ---- queries ---- */

#define SELECT_ARCHIVE(detail, unconfirmed, which)                                \
	"SELECT a.*, COALESCE(l.body, '') FROM (SELECT gtx, status, kind, "       \
	"mark, branches, began_ms, ended_ms, name, application, summary, " detail \
	" AS detail, " unconfirmed " AS unconfirmed "                             \
	"FROM treaty_archive WHERE " which ") a "                                 \
	"LEFT JOIN treaty_long l ON l.tab = " ARCHIVE " AND l.id = a.gtx "        \
	"ORDER BY a.gtx DESC, l.part"

#define SELECT_AUDITS(which)                                                   \
	"SELECT a.*, COALESCE(l.body, '') FROM (SELECT id, wall_ms, "          \
	"branch, err, actor, action, xid, reason, detail "                     \
	"FROM treaty_audit WHERE id < $1 " which                               \
	"ORDER BY id DESC LIMIT $2) a "                                        \
	"LEFT JOIN treaty_long l ON l.tab = " AUDIT " AND l.id = a.id "        \
	"ORDER BY a.id DESC, l.part"

/* The default collation of latin1 ignores case. The row of a long record has no texts. */
#define ENDS_WITH(text, end)                                                   \
	"CONVERT(RIGHT(" text ", LENGTH(" end                                  \
	")) USING latin1) = CONVERT(" end " USING latin1)"
#define AUDIT_FILTER                                                           \
	"AND wall_ms >= $3 AND wall_ms < $4 AND (($5 = '' OR " ENDS_WITH(      \
		"actor", "$5") ") "                                            \
			       "AND ($6 = '' OR " ENDS_WITH(                   \
				       "action", "$6") ") "                    \
						       "OR action = '') "

#define MAKE_SEGMENTS                                                                \
	"CREATE TABLE IF NOT EXISTS treaty_segment(id BIGINT PRIMARY KEY, "          \
	"low BIGINT NOT NULL, high BIGINT NOT NULL, began_from_ms BIGINT NOT NULL, " \
	"began_to_ms BIGINT NOT NULL, ended_ms BIGINT NOT NULL, "                    \
	"bloom VARBINARY(4096) NOT NULL, facts LONGBLOB NOT NULL, "                  \
	"names LONGBLOB NOT NULL, business_keys LONGBLOB NOT NULL, "                 \
	"turn BIGINT NOT NULL DEFAULT 0, indexed_from BIGINT NOT NULL DEFAULT 0, "   \
	"KEY treaty_segment_high (high, low), KEY treaty_segment_ended (ended_ms)) " \
	"ENGINE = InnoDB CHARACTER SET binary"

#define BIT(n)                                                                 \
	"ORD(SUBSTRING(bloom, $" #n " DIV 8 + 1, 1)) & (1 << ($" #n " MOD 8))"
#define LIST_SEGMENTS                                                            \
	"SELECT id, high FROM treaty_segment WHERE high >= $1 AND low < $2 "     \
	"AND began_to_ms >= $3 AND began_from_ms < $4 "                          \
	"AND (" BIT(6) " AND " BIT(7) " AND " BIT(8) " AND " BIT(9) " AND " BIT( \
		10) " AND " BIT(11) " OR " BIT(12) " AND " BIT(13) " AND " BIT(14) ") ORDER BY high DESC LIMIT $5"

#define MAKE_KEYS                                                               \
	"CREATE TABLE IF NOT EXISTS treaty_key(seq BIGINT PRIMARY KEY, "        \
	"hash BIGINT NOT NULL, gtx BIGINT NOT NULL, ended_ms BIGINT NOT NULL, " \
	"checksum BIGINT NOT NULL, body LONGBLOB NOT NULL, "                    \
	"KEY treaty_key_hash (hash)) ENGINE = InnoDB CHARACTER SET binary"

#define SELECT_KEYS "SELECT gtx, hash, body, checksum, seq FROM treaty_key "

const struct remote_sql my_sql = {
	.query_view = QUERY_VIEW,
	.take = TAKE,
	.release = "UPDATE treaty_group SET released = 1, next_node = $2, "
		   "leader_pid = 0 WHERE epoch = $1 AND mark = $3",
	.put_node = "SET @turn = (SELECT turn FROM treaty_group);"
		    "DELETE FROM treaty_node WHERE seen_turn <= @turn "
		    "AND told < UTC_TIMESTAMP(3) - INTERVAL 7 DAY;"
		    "INSERT INTO treaty_node(node, agents, http, version, "
		    "state, seen_turn, lease_ms, told) "
		    "VALUES($1, $2, $3, $4, $5, $6, $7, UTC_TIMESTAMP(3)) "
		    "ON DUPLICATE KEY UPDATE agents = $2, http = $3, "
		    "version = $4, state = $5, "
		    "seen_turn = GREATEST(seen_turn, $6), lease_ms = $7, "
		    "told = UTC_TIMESTAMP(3)",
	.drop_node = "DELETE FROM treaty_node WHERE node = $1",
	.nodes = "SELECT node, agents, http, version, state, seen_turn, "
		 "lease_ms, "
		 "GREATEST(0, TIMESTAMPDIFF(MICROSECOND, told, "
		 "UTC_TIMESTAMP(3)) DIV 1000) FROM treaty_node ORDER BY node",
	.make_identity = MAKE_IDENTITY,
	.add_identity = "INSERT IGNORE INTO treaty_identity "
			"VALUES(1, $1, $2, 0, 0, '', 0, 0, 0)",
	.identity = "SELECT id, generation, state, moved_generation, moved_to, "
		    "digest_mark, digest_turn, digest, "
		    "(SELECT COUNT(*) FROM treaty_group, treaty_moved) "
		    "FROM treaty_identity",
	.relabel = RELABEL,
	.digest_carry = DIGEST_CARRY,
	.digest_set = DIGEST_SET,
	.digest_subtract = DIGEST_SUBTRACT,
	.digest_add = "UPDATE treaty_identity SET digest = digest + $1, "
		      "digest_turn = $2",
	.write = WRITE,
	.make_sure = "UPDATE treaty_group SET sure = sure + 1 "
		     "WHERE epoch = $1 AND turn = $2 AND mark = $3",
	.enter = ENTER,
	.snapshot = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ;"
		    "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY",
	.batches = BATCHES,
	.rows = ROWS,
	.row_long = "SELECT body FROM treaty_long WHERE tab = $1 AND id = $2 "
		    "ORDER BY part",
	.fence = FENCE,
	.gone = "DELETE FROM treaty_row WHERE tab = $1 AND id IN ($2)",
	.put_rows = "REPLACE INTO treaty_row VALUES $*",
	.put_archive = "REPLACE INTO treaty_archive VALUES $*",
	.put_history = "REPLACE INTO treaty_history VALUES $*",
	.put_audits = "REPLACE INTO treaty_audit VALUES $*",
	.put_long = "REPLACE INTO treaty_long VALUES $*",
	.trim = TRIM,
	.forget = "DELETE FROM treaty_turn "
		  "WHERE turn > $2 AND turn <= $1;" DROP_LONG STILL_FENCED,
	.sweep = SWEEP,
	.count = "SELECT (SELECT COUNT(*) FROM treaty_history), "
		 "(SELECT COUNT(*) FROM treaty_audit)",
	.count_archive = COUNT_ARCHIVE,
	.prune_archive = PRUNE_ARCHIVE,
	.prune_audits = PRUNE_AUDITS,
	.prune_stories = PRUNE_STORIES,
	.outcomes =
		"SELECT gtx, status, mark, summary FROM treaty_archive WHERE gtx IN ($1)",
	.make_keys = { MAKE_KEYS },
	.key_range = "SELECT seq, (SELECT MAX(seq) FROM treaty_key), ended_ms "
		     "FROM treaty_key ORDER BY seq LIMIT 1",
	.put_keys = "REPLACE INTO treaty_key VALUES $*",
	.key_stays = "SELECT seq, ended_ms FROM treaty_key WHERE seq >= $1 AND "
		     "(seq + 0 >= $2 OR ended_ms >= $3) ORDER BY seq LIMIT 1",
	.drop_keys = "DELETE FROM treaty_key WHERE seq >= $1 AND seq < $2",
	.find_keys = SELECT_KEYS "WHERE hash IN ($1)",
	.key_page = SELECT_KEYS "WHERE seq > $1 ORDER BY seq LIMIT $2",
	.archived = SELECT_ARCHIVE("''", "''",
				   "gtx < $1 ORDER BY gtx DESC LIMIT $2"),
	.archived_one = SELECT_ARCHIVE("detail", "unconfirmed", "gtx = $1"),
	.history = "SELECT line, body FROM treaty_history WHERE gtx = $1 "
		   "UNION ALL SELECT 9223372036854775807, story "
		   "FROM treaty_archive WHERE gtx = $1 ORDER BY line",
	.audits = SELECT_AUDITS(""),
	.audits_filtered = SELECT_AUDITS(AUDIT_FILTER),
	.archived_in = SELECT_ARCHIVE("''", "''", "gtx IN ($1)"),
	.make_index = { MAKE_SEGMENTS },
	.put_segments =
		"REPLACE INTO treaty_segment(id, low, high, began_from_ms, "
		"began_to_ms, ended_ms, bloom, facts, names, business_keys) VALUES $*",
	.stamp_segment =
		"UPDATE treaty_segment SET turn = $2, indexed_from = $3 WHERE id = $1",
	.read_segments =
		"SELECT facts, IF($2, names, ''), IF($3, business_keys, '') "
		"FROM treaty_segment WHERE id IN ($1)",
	.index_state = REMOTE_INDEX_STATE,
	.prune_segments = REMOTE_PRUNE_SEGMENTS,
	.reach = REMOTE_REACH,
	.list_segments = LIST_SEGMENTS,
};
