/* PostgreSQL's statements; remote_sql.h describes each. */
#include "tc/store/remote/pg/pg.h"

/* $1: the epoch that this node saw last; how far it went here, and its mark. */
#define QUERY_VIEW                                                              \
	"SELECT g.format, g.epoch, g.mark, g.turn, "                            \
	"COALESCE((SELECT mark FROM treaty_epoch WHERE epoch = $1::int8), 0), " \
	"COALESCE((SELECT min(turn) FROM treaty_epoch WHERE epoch > "           \
	"$1::int8), g.turn), "                                                  \
	"g.leader, COALESCE(n.agents, ''), COALESCE(n.http, ''), "              \
	"EXISTS(SELECT 1 FROM pg_stat_activity WHERE pid = g.leader_pid), "     \
	"g.released, g.next, g.coordinator, COALESCE(n.lease_ms, 0) "           \
	"FROM treaty_group g LEFT JOIN treaty_node n ON n.node = g.leader"

#define TAKE                                                                   \
	"WITH f AS (UPDATE treaty_group SET epoch = epoch + 1, "               \
	"mark = $3::int8, leader = $4::text, leader_pid = 0, "                 \
	"released = false, next = '' "                                         \
	"WHERE epoch = $1::int8 AND turn = $2::int8 RETURNING epoch, turn), "  \
	"m AS (UPDATE treaty_moved SET epoch = f.epoch, pid = 0 FROM f "       \
	"RETURNING 1) "                                                        \
	"INSERT INTO treaty_epoch(epoch, mark, turn, node) "                   \
	"SELECT f.epoch, $3::int8, f.turn, $4::text FROM f, m"

/* The commit waits for no replica, so nodes keep reporting while it is down. */
#define PUT_NODE                                                               \
	"WITH silent AS (DELETE FROM treaty_node WHERE node <> $1::text "      \
	"AND told < now() - interval '7 days' "                                \
	"AND seen_turn <= (SELECT turn FROM treaty_group)) "                   \
	"INSERT INTO treaty_node SELECT $1::text, $2::text, $3::text, "        \
	"$4::text, $5::text, $6::int8, $7::int8, now() "                       \
	"FROM set_config('synchronous_commit', 'local', true) "                \
	"ON CONFLICT (node) DO UPDATE "                                        \
	"SET agents = excluded.agents, http = excluded.http, "                 \
	"version = excluded.version, state = excluded.state, "                 \
	"seen_turn = greatest(treaty_node.seen_turn, excluded.seen_turn), "    \
	"lease_ms = excluded.lease_ms, told = excluded.told"

#define NODES                                                                  \
	"SELECT node, agents, http, version, state, seen_turn, lease_ms, "     \
	"greatest(0, (EXTRACT(epoch FROM now() - told) * 1000)::int8) "        \
	"FROM treaty_node ORDER BY node"

/* The digest is exact, so that no sum overflows, and is read modulo 2^64. */
#define MAKE_IDENTITY                                                          \
	"CREATE TABLE IF NOT EXISTS treaty_identity("                          \
	"one int PRIMARY KEY CHECK (one = 1), id int8 NOT NULL, "              \
	"generation int8 NOT NULL, state int8 NOT NULL, "                      \
	"moved_generation int8 NOT NULL, moved_to bytea NOT NULL, "            \
	"digest_mark int8 NOT NULL, digest_turn int8 NOT NULL, "               \
	"digest numeric NOT NULL)"

#define ADD_IDENTITY                                                           \
	"INSERT INTO treaty_identity "                                         \
	"VALUES(1, $1::int8, $2::int8, 0, 0, '', 0, 0, 0) ON CONFLICT DO NOTHING"

#define IDENTITY                                                               \
	"SELECT id, generation, state, moved_generation, moved_to, "           \
	"digest_mark, digest_turn, "                                           \
	"(mod(mod(digest, 2 * half) + 3 * half, 2 * half) - half)::int8, "     \
	"(SELECT count(*) FROM treaty_group, treaty_moved) "                   \
	"FROM treaty_identity, (SELECT 9223372036854775808 AS half) h"

#define RELABEL                                                                \
	"WITH f AS (UPDATE treaty_group SET format = $3::int8 "                \
	"WHERE epoch = $1::int8 AND mark = $2::int8 RETURNING 1) "             \
	"UPDATE treaty_identity SET id = $4::int8, generation = $5::int8, "    \
	"state = $6::int8, moved_generation = $7::int8, moved_to = $8::bytea " \
	"FROM f"

#define DIGEST_CARRY                                                             \
	"UPDATE treaty_identity SET digest_mark = $2::int8 WHERE digest_mark = " \
	"COALESCE((SELECT mark FROM treaty_epoch WHERE epoch = $1::int8), 0) "   \
	"AND EXISTS(SELECT 1 FROM treaty_epoch "                                 \
	"WHERE epoch = $1::int8 + 1 AND mark = $2::int8)"

#define DIGEST_SET                                                             \
	"UPDATE treaty_identity SET digest_mark = $2::int8, "                  \
	"digest_turn = $3::int8, digest = $4::int8 WHERE EXISTS(SELECT 1 "     \
	"FROM treaty_group WHERE epoch = $1::int8 AND mark = $2::int8)"

#define DIGEST_SUBTRACT                                                        \
	"UPDATE treaty_identity SET digest = digest - "                        \
	"(SELECT COALESCE(sum(r.checksum), 0) FROM treaty_row r "              \
	"WHERE r.tab = $1::int8 AND r.id = ANY($2::int8[]))"

#define WRITE                                                                  \
	"WITH f AS (UPDATE treaty_group SET turn = $2::int8, "                 \
	"leader_pid = pg_backend_pid() "                                       \
	"WHERE epoch = $1::int8 AND mark = $3::int8 AND turn = $2::int8 - 1 "  \
	"RETURNING turn) INSERT INTO treaty_turn(turn, wall_ms, checksum, "    \
	"body) SELECT turn, $4::int8, $5::int8, $6::bytea FROM f"

#define MAKE_SURE                                                              \
	"UPDATE treaty_group SET done = $2::int8 "                             \
	"WHERE epoch = $1::int8 AND mark = $3::int8"

/* The planner takes only the first column of a key into account. */
#define BY_KEY                                                                 \
	"SELECT set_config('enable_sort', 'off', true), "                      \
	"set_config('enable_bitmapscan', 'off', true), "                       \
	"set_config('enable_seqscan', 'off', true)"

#define ENTER                                                                  \
	"UPDATE treaty_group g SET leader_pid = pg_backend_pid(), "            \
	"coordinator = CASE g.coordinator WHEN '' THEN $2::text "              \
	"ELSE g.coordinator END FROM treaty_moved m "                          \
	"WHERE g.epoch = $1::int8 "                                            \
	"RETURNING g.mark, g.turn, m.turn, g.coordinator, m.audit"

#define BATCHES                                                                \
	"SELECT turn, wall_ms, checksum, body FROM treaty_turn "               \
	"WHERE turn > $1::int8 ORDER BY turn LIMIT $2::int8"

#define ROWS                                                                   \
	"SELECT tab, id, gtx, status, name, checksum, body FROM treaty_row "   \
	"WHERE (tab, id) > ($1::int8, $2::int8) ORDER BY tab, id "             \
	"LIMIT $3::int8"

/* A division by zero aborts the transaction. */
#define FENCE                                                                  \
	"WITH f AS (UPDATE treaty_moved SET turn = $4::int8, "                 \
	"audit = greatest(audit, $3::int8), pid = pg_backend_pid() "           \
	"WHERE epoch = $1::int8 AND turn < $2::int8 RETURNING 1) "             \
	"SELECT 1 / count(*) FROM f"

#define PUT_ROWS                                                               \
	"INSERT INTO treaty_row SELECT * FROM unnest($1::int8[], "             \
	"$2::int8[], $3::int8[], $4::int8[], $5::bytea[], $6::int8[], "        \
	"$7::int8[], $8::bytea[]) ON CONFLICT (tab, id) DO UPDATE SET "        \
	"gtx = excluded.gtx, status = excluded.status, "                       \
	"name = excluded.name, changed_ms = excluded.changed_ms, "             \
	"checksum = excluded.checksum, body = excluded.body"

#define PUT_ARCHIVE                                                            \
	"INSERT INTO treaty_archive SELECT * FROM unnest($1::int8[], "         \
	"$2::int8[], $3::int8[], $4::int8[], $5::int8[], $6::int8[], "         \
	"$7::int8[], $8::bytea[], $9::bytea[], $10::bytea[], "                 \
	"$11::bytea[], $12::bytea[], $13::int8[], $14::bytea[]) "              \
	"ON CONFLICT (gtx) DO UPDATE SET status = excluded.status, "           \
	"kind = excluded.kind, mark = excluded.mark, "                         \
	"branches = excluded.branches, began_ms = excluded.began_ms, "         \
	"ended_ms = excluded.ended_ms, name = excluded.name, "                 \
	"application = excluded.application, summary = excluded.summary, "     \
	"detail = excluded.detail, unconfirmed = excluded.unconfirmed, "       \
	"lines = excluded.lines, story = excluded.story"

#define PUT_HISTORY                                                            \
	"INSERT INTO treaty_history SELECT * FROM unnest($1::int8[], "         \
	"$2::int8[], $3::int8[], $4::bytea[]) ON CONFLICT DO NOTHING"

#define PUT_AUDITS                                                             \
	"INSERT INTO treaty_audit SELECT * FROM unnest($1::int8[], "           \
	"$2::int8[], $3::int8[], $4::int8[], $5::bytea[], $6::bytea[], "       \
	"$7::bytea[], $8::bytea[], $9::bytea[]) ON CONFLICT DO NOTHING"

/* The oldest attempts go first, then what is oldest. */
#define TRIM                                                                   \
	"DELETE FROM treaty_history h USING (SELECT gtx, line, row_number() "  \
	"OVER (PARTITION BY gtx ORDER BY kind IN ($3::int8, $4::int8, "        \
	"$5::int8), line DESC) AS place FROM treaty_history "                  \
	"WHERE gtx = ANY($1::int8[])) t "                                      \
	"WHERE t.place > $2::int8 AND h.gtx = t.gtx AND h.line = t.line"

#define SWEEP                                                                  \
	"WITH f AS (UPDATE treaty_moved SET pid = pg_backend_pid() "           \
	"WHERE epoch = $1::int8 RETURNING 1) SELECT 1 / count(*) FROM f"

#define COUNT_ARCHIVE                                                            \
	"SELECT count(*), COALESCE(sum(lines), 0)::int8, COALESCE(max(gtx), 0) " \
	"FROM (SELECT gtx, lines FROM treaty_archive WHERE gtx > $1::int8 "      \
	"ORDER BY gtx LIMIT $2::int8) a"

/* Locks the row, so that the next session that prunes waits for this one. The lock costs
 * a commit, so it is only taken if there is something to delete. */
#define SWEEPS(old)                                                            \
	"CASE WHEN $1::int8 > 0 OR EXISTS(SELECT 1 FROM " old                  \
	") THEN (SELECT epoch FROM treaty_moved WHERE pid = pg_backend_pid() " \
	"FOR UPDATE) = $4::int8 END"

#define SWEEPS_ARCHIVE                                                         \
	SWEEPS("treaty_archive WHERE ended_ms < $2::int8 AND "                 \
	       "ended_ms >= $5::int8")
#define SWEEPS_STORIES                                                         \
	SWEEPS("treaty_archive WHERE ended_ms < $2::int8 AND "                 \
	       "ended_ms >= $5::int8 AND (ended_ms > $5::int8 OR lines > 0)")
#define SWEEPS_AUDITS                                                          \
	SWEEPS("(SELECT wall_ms FROM treaty_audit ORDER BY id "                \
	       "LIMIT $3::int8) t WHERE wall_ms < $2::int8")

#define PRUNE_ARCHIVE                                                          \
	"WITH old AS (DELETE FROM treaty_archive "                             \
	"WHERE " SWEEPS_ARCHIVE " AND gtx IN "                                 \
	"(SELECT gtx FROM (SELECT gtx, ended_ms, row_number() OVER "           \
	"(ORDER BY ended_ms, gtx) AS n FROM treaty_archive "                   \
	"WHERE ended_ms >= $5::int8 "                                          \
	"ORDER BY ended_ms, gtx LIMIT $3::int8) t "                            \
	"WHERE n <= $1::int8 OR ended_ms < $2::int8) "                         \
	"RETURNING gtx, lines, ended_ms), "                                    \
	"h AS (DELETE FROM treaty_history WHERE gtx IN (SELECT gtx FROM old) " \
	"RETURNING 1) SELECT (SELECT count(*) FROM old), "                     \
	"(SELECT COALESCE(sum(lines), 0)::int8 FROM old) + "                   \
	"(SELECT count(*) FROM h), "                                           \
	"(SELECT COALESCE(max(ended_ms), 0) FROM old)"

#define PRUNE_STORIES                                                          \
	"WITH old AS (SELECT gtx, lines, ended_ms FROM (SELECT gtx, lines, "   \
	"ended_ms, n, sum(n) OVER (ORDER BY ended_ms, gtx) - n AS before "     \
	"FROM (SELECT gtx, lines, ended_ms, lines + (SELECT count(*) "         \
	"FROM treaty_history h WHERE h.gtx = a.gtx) AS n "                     \
	"FROM treaty_archive a WHERE ended_ms >= $5::int8 "                    \
	"ORDER BY ended_ms, gtx LIMIT $3::int8) a) b WHERE " SWEEPS_STORIES    \
	" AND (before < $1::int8 OR ended_ms < $2::int8)), "                   \
	"u AS (UPDATE treaty_archive SET lines = 0, story = '' "               \
	"WHERE lines > 0 AND gtx IN (SELECT gtx FROM old) RETURNING 1), "      \
	"h AS (DELETE FROM treaty_history WHERE gtx IN (SELECT gtx FROM old) " \
	"RETURNING 1) SELECT (SELECT count(*) FROM old), "                     \
	"(SELECT COALESCE(sum(lines), 0)::int8 FROM old) + "                   \
	"(SELECT count(*) FROM h), "                                           \
	"(SELECT COALESCE(max(ended_ms), 0) FROM old)"

#define PRUNE_AUDITS                                                           \
	"WITH old AS (DELETE FROM treaty_audit "                               \
	"WHERE " SWEEPS_AUDITS " AND id IN "                                   \
	"(SELECT id FROM (SELECT id, wall_ms, row_number() OVER "              \
	"(ORDER BY id) AS n FROM treaty_audit ORDER BY id LIMIT $3::int8) t "  \
	"WHERE n <= $1::int8 OR wall_ms < $2::int8) RETURNING 1) "             \
	"SELECT count(*), 0::int8, 0::int8 FROM old"

#define SELECT_ARCHIVE(detail, unconfirmed)                                    \
	"SELECT gtx, status, kind, mark, branches, began_ms, ended_ms, name, " \
	"application, summary, " detail ", " unconfirmed                       \
	", ''::bytea FROM treaty_archive "

#define HISTORY                                                                \
	"SELECT line, body FROM (SELECT line, body FROM treaty_history "       \
	"WHERE gtx = $1::int8 UNION ALL SELECT 9223372036854775807, story "    \
	"FROM treaty_archive WHERE gtx = $1::int8) l ORDER BY line"

#define MAKE_SEGMENTS                                                                \
	"CREATE TABLE IF NOT EXISTS treaty_segment(id int8 PRIMARY KEY, "            \
	"low int8 NOT NULL, high int8 NOT NULL, began_from_ms int8 NOT NULL, "       \
	"began_to_ms int8 NOT NULL, ended_ms int8 NOT NULL, bloom bytea NOT NULL, "  \
	"facts bytea NOT NULL, names bytea NOT NULL, business_keys bytea NOT NULL, " \
	"turn int8 NOT NULL DEFAULT 0, indexed_from int8 NOT NULL DEFAULT 0)"
/* A search tests the Bloom filter in place, and has no time to decompress the rest. */
#define STORE_SEGMENTS                                                         \
	"ALTER TABLE treaty_segment ALTER bloom SET STORAGE PLAIN, "           \
	"ALTER facts SET STORAGE EXTERNAL, ALTER names SET STORAGE EXTERNAL, " \
	"ALTER business_keys SET STORAGE EXTERNAL"
#define INDEX_SEGMENTS(name, columns)                                          \
	("CREATE INDEX IF NOT EXISTS treaty_segment_" name                     \
	 " ON treaty_segment(" columns ")")

#define PUT_SEGMENTS                                                                     \
	"INSERT INTO treaty_segment SELECT * FROM unnest($1::int8[], "                   \
	"$2::int8[], $3::int8[], $4::int8[], $5::int8[], $6::int8[], "                   \
	"$7::bytea[], $8::bytea[], $9::bytea[], $10::bytea[]) "                          \
	"ON CONFLICT (id) DO UPDATE SET low = excluded.low, high = excluded.high, "      \
	"began_from_ms = excluded.began_from_ms, began_to_ms = excluded.began_to_ms, "   \
	"ended_ms = excluded.ended_ms, bloom = excluded.bloom, facts = excluded.facts, " \
	"names = excluded.names, business_keys = excluded.business_keys"

#define BIT(n) "get_bit(bloom, $" #n "::int8::int) = 1"
#define LIST_SEGMENTS                                                                    \
	"SELECT id, high FROM treaty_segment WHERE high >= $1::int8 AND low < $2::int8 " \
	"AND began_to_ms >= $3::int8 AND began_from_ms < $4::int8 "                      \
	"AND (" BIT(6) " AND " BIT(7) " AND " BIT(8) " AND " BIT(9) " AND " BIT(         \
		10) " AND " BIT(11) " OR " BIT(12) " AND " BIT(13) " AND " BIT(14) ") ORDER BY high DESC LIMIT $5::int8"

#define READ_SEGMENTS                                                          \
	"SELECT facts, CASE $2::int8 WHEN 0 THEN '' ELSE names END, "          \
	"CASE $3::int8 WHEN 0 THEN '' ELSE business_keys END "                 \
	"FROM treaty_segment WHERE id = ANY($1::int8[])"

#define SELECT_AUDITS(which)                                                    \
	"SELECT id, wall_ms, branch, err, actor, action, xid, reason, detail, " \
	"''::bytea FROM treaty_audit WHERE id < $1::int8 " which                \
	"ORDER BY id DESC LIMIT $2::int8"

#define LOWER(text) "lower(encode(" text ", 'escape') COLLATE \"C\")"
#define ENDS_WITH(text, end)                                                   \
	LOWER("substr(" text ", length(" text ") - length(" end ") + 1)")      \
	" = " LOWER(end)
#define AUDIT_FILTER                                                           \
	"AND wall_ms >= $3::int8 AND wall_ms < $4::int8 "                      \
	"AND ($5::bytea = '' OR " ENDS_WITH(                                   \
		"actor", "$5") ") "                                            \
			       "AND ($6::bytea = '' OR " LOWER(                \
				       "action") " = " LOWER("$6") ") "

#define MAKE_KEYS                                                              \
	"CREATE TABLE IF NOT EXISTS treaty_key(seq int8 PRIMARY KEY, "         \
	"hash int8 NOT NULL, gtx int8 NOT NULL, ended_ms int8 NOT NULL, "      \
	"checksum int8 NOT NULL, body bytea NOT NULL)"
#define INDEX_KEYS                                                             \
	"CREATE INDEX IF NOT EXISTS treaty_key_hash ON treaty_key(hash)"

#define PUT_KEYS                                                               \
	"INSERT INTO treaty_key SELECT * FROM unnest($1::int8[], "             \
	"$2::int8[], $3::int8[], $4::int8[], $5::int8[], $6::bytea[]) "        \
	"ON CONFLICT DO NOTHING"

#define SELECT_KEYS "SELECT gtx, hash, body, checksum, seq FROM treaty_key "

const struct remote_sql pg_sql = {
	.query_view = QUERY_VIEW,
	.take = TAKE,
	.release = "UPDATE treaty_group SET released = true, next = $2::text "
		   "WHERE epoch = $1::int8 AND mark = $3::int8",
	.put_node = PUT_NODE,
	.drop_node = "DELETE FROM treaty_node WHERE node = $1::text",
	.nodes = NODES,
	.make_identity = MAKE_IDENTITY,
	.add_identity = ADD_IDENTITY,
	.identity = IDENTITY,
	.relabel = RELABEL,
	.digest_carry = DIGEST_CARRY,
	.digest_set = DIGEST_SET,
	.digest_subtract = DIGEST_SUBTRACT,
	.digest_add = "UPDATE treaty_identity SET digest = digest + $1::int8, "
		      "digest_turn = $2::int8",
	.write = WRITE,
	.make_sure = MAKE_SURE,
	.enter = ENTER,
	.snapshot = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY",
	.batches = BATCHES,
	.by_key = BY_KEY,
	.rows = ROWS,
	.fence = FENCE,
	.gone = "DELETE FROM treaty_row "
		"WHERE tab = $1::int8 AND id = ANY($2::int8[])",
	.put_rows = PUT_ROWS,
	.put_archive = PUT_ARCHIVE,
	.put_history = PUT_HISTORY,
	.put_audits = PUT_AUDITS,
	.trim = TRIM,
	.forget = "DELETE FROM treaty_turn "
		  "WHERE turn > $2::int8 AND turn <= $1::int8",
	.sweep = SWEEP,
	.count = "SELECT (SELECT count(*) FROM treaty_history), "
		 "(SELECT count(*) FROM treaty_audit)",
	.count_archive = COUNT_ARCHIVE,
	.prune_archive = PRUNE_ARCHIVE,
	.prune_audits = PRUNE_AUDITS,
	.prune_stories = PRUNE_STORIES,
	.archived = SELECT_ARCHIVE(
		"''::bytea",
		"''::bytea") "WHERE gtx < $1::int8 ORDER BY gtx DESC LIMIT $2::int8",
	.archived_one =
		SELECT_ARCHIVE("detail", "unconfirmed") "WHERE gtx = $1::int8",
	.history = HISTORY,
	.outcomes = "SELECT gtx, status, mark, summary FROM treaty_archive "
		    "WHERE gtx = ANY($1::int8[])",
	.make_keys = { MAKE_KEYS, INDEX_KEYS },
	.key_range = "SELECT seq, (SELECT max(seq) FROM treaty_key), ended_ms "
		     "FROM treaty_key ORDER BY seq LIMIT 1",
	.put_keys = PUT_KEYS,
	.key_stays = "SELECT seq, ended_ms FROM treaty_key "
		     "WHERE seq >= $1::int8 AND (seq + 0 >= $2::int8 "
		     "OR ended_ms >= $3::int8) ORDER BY seq LIMIT 1",
	.drop_keys = "DELETE FROM treaty_key "
		     "WHERE seq >= $1::int8 AND seq < $2::int8",
	.find_keys = SELECT_KEYS "WHERE hash = ANY($1::int8[])",
	.key_page =
		SELECT_KEYS "WHERE seq > $1::int8 ORDER BY seq LIMIT $2::int8",
	.audits = SELECT_AUDITS(""),
	.audits_filtered = SELECT_AUDITS(AUDIT_FILTER),
	.archived_in = SELECT_ARCHIVE(
		"''::bytea", "''::bytea") "WHERE gtx = ANY($1::int8[])",
	.make_index = { MAKE_SEGMENTS, STORE_SEGMENTS,
			INDEX_SEGMENTS("high", "high, low"),
			INDEX_SEGMENTS("ended", "ended_ms") },
	.put_segments = PUT_SEGMENTS,
	.stamp_segment = "UPDATE treaty_segment SET turn = $2::int8, "
			 "indexed_from = $3::int8 WHERE id = $1::int8",
	.read_segments = READ_SEGMENTS,
	.index_state = REMOTE_INDEX_STATE,
	.prune_segments = REMOTE_PRUNE_SEGMENTS,
	.reach = REMOTE_REACH,
	.list_segments = LIST_SEGMENTS,
};
