#ifndef TC_STORE_REMOTE_REMOTE_SQL_H
#define TC_STORE_REMOTE_REMOTE_SQL_H

/*
 * What the store says to a database, as each kind has to be told: what a text is
 * given as $1, $2, …, and the columns that it gives back. Where nothing else is said
 * all values are numbers.
 *
 * Every text that changes something for a coordinator at work is fenced: it changes
 * nothing when another one took over. Either no row is changed then, or remote_link_run()
 * fails with REMOTE_FENCED.
 */

#define REMOTE_LONG_ARCHIVE 100 /* beside the numbers of tables */
#define REMOTE_LONG_AUDIT   101

struct remote_sql {
	/* ---- who leads ---- */

	/* The epoch that this node saw last. One row: format, epoch, mark, turn, the
	 * mark of that epoch (0: there was none) and the turn at its end, and what
	 * enum remote_look names. */
	const char *look;
	/* Epoch and turn that were seen, the next one's mark, node (text). Changes
	 * rows, or none if they are different by now. */
	const char *take;
	/* Epoch, next (text), the mark. Changes a row, if that epoch is not over. */
	const char *release;
	/* All texts but the last: name, agents, http, version, state, seen turn, lease_ms. Others
	 * that were silent for a week go, unless they saw turns that are missing. */
	const char *put_node;
	const char *drop_node; /* its name */
	/* The same columns, and for how long it was silent, ms. */
	const char *nodes;

	/* ---- turns ---- */

	/* Epoch, turn, mark, wall_ms, checksum, body (text). Changes rows, if the turn
	 * before it was the last one of this epoch. */
	const char *write;
	/* Epoch, turn, mark: a commit that changes nothing that anybody reads. */
	const char *make_sure;

	/* ---- a load ---- */

	/* Epoch, coordinator (text): this session is the leader's. One row, if the
	 * epoch is not over: mark, turn, the turn that the tables have, coordinator,
	 * the last number of the audit log. */
	const char *enter;
	/* Turn, n: the n behind it, in order: turn, wall_ms, checksum, body. A long
	 * body may come in several rows. */
	const char *batches;
	/* Before each of the texts that read a portion behind some key, in its
	 * transaction: let none of them sort all that is behind. With a million rows
	 * that is the difference between seconds and hours. NULL: none does. */
	const char *by_key;
	/* Table, id, n: the n behind it, in order: table, id, gtx, status, name,
	 * checksum, body. */
	const char *rows;
	/* Table, id: the pieces of .put_long, in order. NULL: there are none. */
	const char *row_long;

	/* ---- turns become rows: one transaction, `fence` first and `forget` last ---- */

	/* Epoch, turn, the last number of the audit log, the turn up to which the tables
	 * will have everything. Fails with REMOTE_FENCED, too, if they have the first one: a
	 * session that was given up may go on late, and would write old rows over newer
	 * ones. */
	const char *fence;
	const char *gone; /* Table, ids (a column) */
	/* Columns, in the order of the table's. */
	const char *put_rows, *put_archive, *put_history, *put_audits;
	/* Table, or what the numbers below name; id, part, body: an entry that is too
	 * long for a row, in pieces. They go with that row. NULL: no entry is. */
	const char *put_long;
	/* Transactions (a column), n, and kinds of lines that go first (three): no
	 * more than n lines of each stay. Changes as many rows as it removes. */
	const char *trim;
	/* Turn, the last one that was forgotten: those behind that, up to the first, are
	 * in the tables. The same twice: none are. (Where nothing is left, what was there
	 * may still take time.) */
	const char *forget;

	/* ---- what is kept for people ---- */

	/* Epoch: from now on only this session drops what is too much. What one before it
	 * was told to drop has gone, or stays. May fail with REMOTE_FENCED. */
	const char *sweep;
	/* Finished transactions, lines of history, entries of the audit log. */
	const char *count;
	/* How many are too many, a time before which all go, at most so many, epoch.
	 * Says how many went, how many lines with them, and when the last one ended. None
	 * go, or it fails with REMOTE_FENCED, if another session sweeps. */
	const char *prune_audits;
	/* The same; $5: of those who ended before that nothing is left to drop. */
	const char *prune_archive, *prune_stories;

	/* Number, n: the n before it, newest first, as read_archive() in remote_query.c has
	 * the columns, without the long ones. Here and in the next one and in .audits a last
	 * column has a piece of .put_long; an entry with several comes as often. */
	const char *archived;
	const char *archived_one; /* its number */
	/* A transaction: place and lines (text), in order; last its own story, whose
	 * place is the highest number. */
	const char *history;
	/* Number, n: as read_audit(). */
	const char *audits;
};

#endif
