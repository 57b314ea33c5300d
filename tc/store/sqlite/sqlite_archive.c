/* Finished transactions, histories, what operators did: for people, bounded, never read
 * back by the coordinator. */
#include "tc/store/sqlite/sqlite_impl.h"

static void less(size_t *n, uint64_t gone)
{
	*n -= gone < *n ? (size_t)gone : *n;
}

/* Rows that the last statement deleted. */
static void count_gone(const struct store_sqlite *s, size_t *n)
{
	less(n, (uint64_t)sqlite3_changes64(s->db));
}

/* The one number that the statement gives for ?1. */
static int number_for(struct store_sqlite *s, enum sql which, uint64_t of,
		      uint64_t *n)
{
	sqlite3_stmt *st = s->statements[which];
	int rc;

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)of);
	rc = sqlite3_step(st);
	*n = (uint64_t)sqlite3_column_int64(st, 0);
	(void)sqlite3_reset(st);
	return rc == SQLITE_ROW ? SQLITE_OK : rc;
}

/* What fails for days must not push out who decided it, and why. */
static int trim(struct store_sqlite *s, uint64_t gtx)
{
	sqlite3_stmt *st = s->statements[SQL_HISTORY_TRIM];
	int rc;

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)gtx);
	(void)sqlite3_bind_int64(st, 2,
				 (int64_t)s->options.history_per_gtx_max);
	(void)sqlite3_bind_int(st, 3, HISTORY_SENT);
	(void)sqlite3_bind_int(st, 4, HISTORY_BUSY);
	(void)sqlite3_bind_int(st, 5, HISTORY_FAILED);
	rc = sqlite_run_bound(st);
	if (rc == SQLITE_OK)
		count_gone(s, &s->n_history);
	return rc;
}

int sqlite_put_history(struct store_sqlite *s, const struct history *h,
		       uint64_t line)
{
	sqlite3_stmt *st = s->statements[SQL_HISTORY];
	int rc;

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)h->gtx);
	(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)line);
	(void)sqlite3_bind_int64(st, 3, (sqlite3_int64)h->wall_ms);
	(void)sqlite3_bind_int(st, 4, (int)h->kind);
	(void)sqlite3_bind_int64(st, 5, (sqlite3_int64)h->branch);
	(void)sqlite3_bind_int64(st, 6, h->task);
	(void)sqlite3_bind_int64(st, 7, h->attempt);
	(void)sqlite3_bind_int(st, 8, (int)h->says);
	(void)sqlite3_bind_int64(st, 9, h->code);
	(void)sqlite3_bind_int64(st, 10, h->number);
	rc = sqlite_bind_text(st, 11, h->text);
	if (rc == SQLITE_OK)
		rc = sqlite_run_bound(st);
	s->n_history++;
	return rc;
}

/* One that a later version wrote, or somebody's hand, is still its text. */
static enum history_kind column_kind(sqlite3_stmt *st, int i)
{
	int kind = sqlite3_column_int(st, i);

	return kind > 0 && kind < HISTORY_KINDS ? (enum history_kind)kind
						: HISTORY_NOTE;
}

struct history sqlite_column_line(sqlite3_stmt *st, int line)
{
	return (struct history){
		.wall_ms = (uint64_t)sqlite3_column_int64(st, line + 1),
		.kind = column_kind(st, line + 2),
		.branch = (uint64_t)sqlite3_column_int64(st, line + 3),
		.task = (uint32_t)sqlite3_column_int64(st, line + 4),
		.attempt = (uint32_t)sqlite3_column_int64(st, line + 5),
		.says = (enum sentence)sqlite3_column_int(st, line + 6),
		.code = (uint32_t)sqlite3_column_int64(st, line + 7),
		.number = (uint32_t)sqlite3_column_int64(st, line + 8),
		.text = sqlite_text(st, line + 9),
	};
}

int sqlite_trim_history(struct store_sqlite *s, uint64_t gtx)
{
	uint64_t n = 0;
	int rc = number_for(s, SQL_HISTORY_COUNT, gtx, &n);

	return rc == SQLITE_OK && n > s->options.history_per_gtx_max
		       ? trim(s, gtx)
		       : rc;
}

int sqlite_put_audit(struct store_sqlite *s, const struct audit *a)
{
	sqlite3_stmt *st = s->statements[SQL_AUDIT];
	int rc = sqlite_bind_text(st, 2, a->actor);

	(void)sqlite3_bind_int64(st, 9, (sqlite3_int64)a->id);
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)a->wall_ms);
	(void)sqlite3_bind_int64(st, 5, (sqlite3_int64)a->branch);
	(void)sqlite3_bind_int(st, 8, a->err);
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 3, a->action);
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 4, a->xid);
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 6, a->reason);
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 7, a->detail);
	if (rc == SQLITE_OK)
		rc = sqlite_run_bound(st);
	s->n_audit++;
	return rc;
}

/* ---- pruning ---- */

/*
 * Who finished first goes first, whatever its number: what hung for a week must
 * not be forgotten as soon as it is repaired. Its story goes with it, or before
 * it if there are too many lines. The lines of unfinished transactions stay:
 * gtx_max and history_per_gtx_max bound them, and nothing here looks at them.
 *
 * Once a limit is reached, each batch drops as much as it puts: a coordinator
 * that is never idle keeps to it, too. Ages are for store_idle().
 */

struct shelf {
	enum sql oldest; /* its row, from the ?1-th one on, not later than ?2 */
	uint64_t from;
	enum sql drop; /* ?1: the row */
	size_t *n;
	size_t max;
	uint64_t keep_ms;
};

struct oldest {
	bool there;
	uint64_t row;
	uint64_t at_ms;
	uint64_t n, lines, first; /* of the archive's */
};

/* Of those that the clock knows: what came when it was ahead keeps nobody behind it
 * beyond his age. Stories have to go in a row, as s->stories_from is all that is known
 * of them. */
static int find_oldest(struct store_sqlite *s, const struct shelf *shelf,
		       uint64_t wall_ms, struct oldest *out)
{
	bool any = *shelf->n > shelf->max || shelf->drop == SQL_DROP_STORIES;
	sqlite3_stmt *st = s->statements[shelf->oldest];
	int rc;

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)shelf->from);
	(void)sqlite3_bind_int64(st, 2,
				 any ? INT64_MAX : (sqlite3_int64)wall_ms);
	rc = sqlite3_step(st);
	*out = (struct oldest){ .there = rc == SQLITE_ROW };
	if (out->there) {
		out->row = (uint64_t)sqlite3_column_int64(st, 0);
		out->at_ms = (uint64_t)sqlite3_column_int64(st, 1);
		out->n = (uint64_t)sqlite3_column_int64(st, 2);
		out->lines = (uint64_t)sqlite3_column_int64(st, 3);
		out->first = (uint64_t)sqlite3_column_int64(st, 4);
	}
	(void)sqlite3_reset(st);
	return rc == SQLITE_ROW || rc == SQLITE_DONE ? SQLITE_OK : rc;
}

static int drop(struct store_sqlite *s, enum sql which, const struct oldest *o)
{
	sqlite3_stmt *st = s->statements[which];

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)o->row);
	if (which == SQL_DROP_LINES)
		(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)o->first);
	return sqlite_run_bound(st);
}

static int drop_stories(struct store_sqlite *s, const struct oldest *o)
{
	int rc = drop(s, SQL_DROP_LINES, o);

	if (rc == SQLITE_OK)
		less(&s->n_history,
		     (uint64_t)sqlite3_changes64(s->db) + o->lines);
	return rc;
}

/* At most `room` rows. */
static int clear_shelf(struct store_sqlite *s, struct shelf *shelf,
		       uint64_t wall_ms, size_t room, bool *more)
{
	uint64_t before_ms =
		wall_ms > shelf->keep_ms ? wall_ms - shelf->keep_ms : 0;
	int rc = SQLITE_OK;

	while (rc == SQLITE_OK && (*shelf->n > shelf->max || before_ms > 0)) {
		struct oldest o;

		rc = find_oldest(s, shelf, wall_ms, &o);
		if (rc != SQLITE_OK || !o.there ||
		    (*shelf->n <= shelf->max && o.at_ms >= before_ms))
			break;
		if (room-- == 0) {
			*more = true;
			break;
		}
		if (shelf->drop != SQL_DROP_AUDIT)
			rc = drop_stories(s, &o);
		if (rc == SQLITE_OK)
			rc = drop(s, shelf->drop, &o);
		if (shelf->drop != SQL_DROP_STORIES)
			less(shelf->n, o.n);
		else if (rc == SQLITE_OK)
			s->stories_from = o.row + 1;
		shelf->from = o.row + 1;
		sqlite_breathe(s);
	}
	return rc;
}

/* It reads all of `history` and `audit`, so nobody waits for it at the start. */
int sqlite_count_kept(struct store_sqlite *s)
{
	int64_t archived = 0, lines = 0, audits = 0;
	int rc;

	if (s->counted)
		return SQLITE_OK;
	rc = sqlite_number(s, "SELECT ifnull(sum(n), 0) FROM archive",
			   &archived);
	if (rc == SQLITE_OK)
		rc = sqlite_number(
			s,
			"SELECT (SELECT count(*) FROM history) + "
			"(SELECT ifnull(sum(lines), 0) FROM archive)",
			&lines);
	if (rc == SQLITE_OK)
		rc = sqlite_number(s, "SELECT count(*) FROM audit", &audits);
	s->n_archive = (size_t)archived;
	s->n_history = (size_t)lines;
	s->n_audit = (size_t)audits;
	s->counted = rc == SQLITE_OK;
	return rc;
}

/* Then the pages of who goes are those of who comes, and are written once. The other way
 * round they are written twice: Debian's SQLite, like others, fills what is deleted with
 * zeros (secure_delete). */
int sqlite_prune_for(struct store_sqlite *s, size_t coming)
{
	struct shelf shelf = { .oldest = SQL_OLDEST_ARCHIVED,
			       .drop = SQL_DROP_ARCHIVED,
			       .n = &s->n_archive,
			       .max = s->options.archive_max };
	bool more = false; /* sqlite_prune() will see that, too */

	less(&shelf.max, coming);
	return s->counted ? clear_shelf(s, &shelf, 0, coming, &more)
			  : SQLITE_OK;
}

int sqlite_prune(struct store_sqlite *s, uint64_t wall_ms, size_t room,
		 bool *more)
{
	const struct store_sqlite_options *o = &s->options;
	struct shelf shelves[] = {
		{ SQL_OLDEST_ARCHIVED, 0, SQL_DROP_ARCHIVED, &s->n_archive,
		  o->archive_max, o->archive_keep_ms },
		{ SQL_OLDEST_ARCHIVED, s->stories_from, SQL_DROP_STORIES,
		  &s->n_history, o->history_max, o->history_keep_ms },
		{ SQL_OLDEST_AUDIT, 0, SQL_DROP_AUDIT, &s->n_audit,
		  o->audit_max, o->audit_keep_ms },
	};
	int rc = SQLITE_OK;

	*more = false;
	for (size_t i = 0; i < ARRAY_LEN(shelves) && rc == SQLITE_OK; i++)
		rc = clear_shelf(s, &shelves[i], wall_ms, room, more);
	return rc;
}
