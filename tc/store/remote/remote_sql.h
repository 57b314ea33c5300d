#ifndef TC_STORE_REMOTE_REMOTE_SQL_H
#define TC_STORE_REMOTE_REMOTE_SQL_H

/*
 * The statements that each dialect supplies, with their parameters ($1, $2, …) and result
 * columns. Values are numbers unless noted.
 *
 * Every statement that writes for a leader is fenced: after a takeover it either changes no
 * row, or remote_link_run() fails with REMOTE_FENCED.
 */

#define REMOTE_LONG_ARCHIVE 100 /* in place of a table's number */
#define REMOTE_LONG_AUDIT   101

/* These three are the same in both dialects. */
#define REMOTE_INDEX_STATE                                                     \
	"SELECT COALESCE(s.id, 0), COALESCE(s.indexed_from, 0), "              \
	"(SELECT count(*) FROM treaty_moved m WHERE m.turn = s.turn), "        \
	"(SELECT count(*) FROM (SELECT 1 FROM treaty_archive LIMIT 1) a) "     \
	"FROM (SELECT 1) o LEFT JOIN (SELECT id, turn, indexed_from "          \
	"FROM treaty_segment ORDER BY id DESC LIMIT 1) s ON true"
#define REMOTE_PRUNE_SEGMENTS                                                  \
	"DELETE FROM treaty_segment WHERE ended_ms < (SELECT "                 \
	"COALESCE(min(ended_ms), 9223372036854775807) FROM treaty_archive)"
#define REMOTE_REACH                                                           \
	"SELECT COALESCE((SELECT min(ended_ms) FROM treaty_archive), 0), "     \
	"COALESCE((SELECT wall_ms FROM treaty_audit ORDER BY id LIMIT 1), 0)"

struct remote_sql {
	/* ---- leadership ---- */

	/* The epoch that this node saw last. Returns one row: format, epoch, mark, batch,
	 * the given epoch's mark (0: none) and last batch, then enum remote_look. */
	const char *query_view;
	/* The expected epoch and batch, the next epoch's mark, node (text). Changes no
	 * row if they no longer match. */
	const char *take;
	/* Epoch, next (text), the mark. Changes a row, if that epoch is not over. */
	const char *release;
	/* Name, agents, http, version, state (texts), seen batch, lease_ms. Keeps a higher
	 * seen batch. Also deletes nodes that were silent for a week, unless they saw
	 * missing batches. */
	const char *put_node;
	const char *drop_node; /* its name */
	/* Returns the same columns, and the ms since each node's last update. */
	const char *nodes;

	/* ---- identity and digest (remote_identity.h) ---- */

	const char *make_identity; /* creates the table, if it is missing */
	const char *
		add_identity; /* Id, generation: inserts the row, if it is missing. */
	/* Returns id, generation, state, moved_generation, moved_to (text), and the digest's
	 * mark, batch and sum; then 0 if the row of treaty_group or treaty_moved is missing. */
	const char *identity;
	/* Epoch, mark, format, then the first five of those. */
	const char *relabel;
	/* Follows .take, with its expected epoch and the next epoch's mark. */
	const char *digest_carry;
	/* Epoch, mark, batch, sum. */
	const char *digest_set;
	/* In a checkpoint, before the rows change. Table, ids (a column): subtracts the
	 * checksums of those rows. */
	const char *digest_subtract;
	/* Sum, the batch as in .fence. */
	const char *digest_add;

	/* ---- batches ---- */

	/* Epoch, batch, mark, wall_ms, checksum, body (text). Changes rows only if the
	 * previous batch is the last one of this epoch. */
	const char *write;
	/* Epoch, batch, mark: a commit with no visible effect. */
	const char *make_sure;

	/* ---- recovery ---- */

	/* Epoch, coordinator (text): records this session as the leader's. Unless the
	 * epoch is over, returns one row: mark, batch, the last checkpointed batch,
	 * coordinator, the last audit id. */
	const char *enter;
	/* Begins a read-only transaction that sees the store as of its next statement. */
	const char *snapshot;
	/* Batch, n: the next n batches in order: number, wall_ms, checksum, body. A long
	 * body may come in several rows. */
	const char *batches;
	/* Runs before each statement that reads a page after some key, in its
	 * transaction, and stops the planner from sorting all remaining rows. With a
	 * million rows that is seconds instead of hours. NULL: not needed. */
	const char *by_key;
	/* Table, id, n: the next n rows in order: table, id, gtx, status, name, checksum,
	 * body. */
	const char *rows;
	/* Table, id: the pieces of .put_long, in order. NULL: there are none. */
	const char *row_long;

	/* ---- a checkpoint: one transaction, `fence` first and `forget` last ---- */

	/* Epoch, the window's last batch, the last audit id, the batch up to which the
	 * tables will be complete. Also fails with REMOTE_FENCED if the window is already
	 * checkpointed: an abandoned session may resume late, and would overwrite newer
	 * rows. */
	const char *fence;
	const char *gone; /* Table, ids (a column) */
	/* Columns, in the order of the table's. */
	const char *put_rows, *put_archive, *put_history, *put_audits;
	/* Table (or REMOTE_LONG_…), id, part, body: the pieces of a record that is too
	 * long for a row. They are deleted with that row. NULL: no record is too long. */
	const char *put_long;
	/* Transactions (a column), n, three kinds of line to delete first: keeps at most
	 * n lines of each transaction. Changes as many rows as it deletes. */
	const char *trim;
	/* To, from: deletes the batches after `from` up to `to`. The lower bound matters,
	 * because scanning deleted rows takes time. */
	const char *forget;

	/* ---- archive, history and audit log ---- */

	/* Epoch: from now on only this session prunes. A prune of an earlier session has
	 * then finished or will fail. May fail with REMOTE_FENCED. */
	const char *sweep;
	/* Counts the rows of treaty_history and of treaty_audit. */
	const char *count;
	/* Number, n: of the next n transactions in the archive, returns how many there are,
	 * their lines, and the last number. */
	const char *count_archive;
	/* The excess count, a time before which all are deleted, a maximum, epoch.
	 * Returns how many were deleted, how many lines with them, and when the last one
	 * ended. If another session prunes, deletes nothing or fails with
	 * REMOTE_FENCED. */
	const char *prune_audits;
	/* The same; $5: nothing that ended before this time is left to delete. */
	const char *prune_archive, *prune_stories;

	/* Number, n: the n transactions before it, newest first, with the columns of
	 * read_archive() in remote_query.c but without the long texts. Here, in
	 * .archived_one and in .audits, a last column has a piece of .put_long; a record
	 * comes once for each piece. */
	const char *archived;
	const char *archived_one; /* its number */
	/* A transaction's number. Returns line number and encoded lines, in order; last
	 * come the lines in its archive row, with number INT64_MAX. */
	const char *history;
	/* Number, n: as read_audit(). */
	const char *audits;
	const char
		*outcomes; /* Transactions (a column): number, status, mark */

	/* ---- searches (tc/store/search.h) ---- */

	const char *make_index[4]; /* the DDL; NULL ends it early */
	/* Returns the newest segment's id and indexed_from, whether its batch is the last
	 * checkpointed one, and whether the archive has a row. */
	const char *index_state;
	const char *put_segments; /* Columns, in the order of struct segment. */
	/* Id, batch, indexed_from: stamps the newest segment. */
	const char *stamp_segment;
	const char
		*prune_segments; /* those whose transactions were all pruned */
	/* The four numbers of struct segment_probe, n, its bits. Returns id and high. */
	const char *list_segments;
	/* Ids (a column), needs_names, needs_keys. Returns facts, names and keys. */
	const char *read_segments;
	const char *archived_in; /* Transactions (a column): as .archived */
	/* As .audits, and the times, actor, action and xid of struct audit_filter. */
	const char *audits_filtered;
	const char *reach; /* Returns the two times of struct store_reach. */

	/* ---- callers' keys ---- */

	const char *make_keys[2]; /* the DDL; the second may be NULL */
	/* No row, or the lowest and highest number and when the first key ended. */
	const char *key_range;
	const char *put_keys; /* Columns, in the order of the table's. */
	/* Struct key_pruning: no row, or the number and end of the first that stays. */
	const char *key_stays;
	const char *drop_keys; /* From, below */
	/* Both return transaction, hash, body, checksum, number. */
	const char *find_keys; /* Hashes (a column) */
	const char *key_page;  /* Number, n: the next n keys in order */
};

#endif
