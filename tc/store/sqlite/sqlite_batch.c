/* Writes a window to the tables, and reads the journal into a window after a crash. */
#include "tc/store/sqlite/sqlite_impl.h"

#include <stdlib.h>

/* ---- from a window into the tables ---- */

static int put_lines(struct store_sqlite *s, const struct entry *e)
{
	int rc = SQLITE_OK;

	for (const struct line *l = e->first; l && rc == SQLITE_OK;
	     l = l->next) {
		uint64_t line = 0;
		struct effect fx = entry_effect(l->at, &line);

		rc = sqlite_put_history(s, &fx.history, line);
	}
	return rc == SQLITE_OK ? sqlite_trim_history(s, e->id) : rc;
}

static int put_entry(struct store_sqlite *s, const struct entry *e)
{
	struct effect fx;
	uint64_t line;

	/* Lines of active transactions, and long histories, go to the table `history`,
	 * where they are trimmed. */
	if (e->kind == ENTRY_STORY)
		return e->first && !sqlite_has_short_story(s, e)
			       ? put_lines(s, e)
			       : SQLITE_OK;
	if (e->gone) {
		fx.row = (struct row){ .table = e->table, .id = e->id };
		return sqlite_delete_row(s, &fx.row);
	}
	fx = entry_effect(e->at, &line);
	if (e->kind == ENTRY_KEY)
		return sqlite_put_key(s, &fx.row);
	return e->kind == ENTRY_AUDIT
		       ? sqlite_put_audit(s, &fx.audit)
		       : sqlite_put_row(s, &fx.row, e->wall_ms, BYTES(""));
}

static int by_number(const void *a, const void *b)
{
	const struct change *x = a, *y = b;

	return x->table != y->table ? x->table - y->table
				    : (x->id > y->id) - (x->id < y->id);
}

/* Writes the records that share rows with their neighbours, table by table. */
static int put_neighbours(struct store_sqlite *s, struct change *changes,
			  size_t n)
{
	int rc = SQLITE_OK;

	qsort(changes, n, sizeof *changes, by_number);
	for (size_t at = 0, end; at < n && rc == SQLITE_OK; at = end) {
		int table = changes[at].table;

		for (end = at + 1; end < n && changes[end].table == table;)
			end++;
		rc = table == ROW_TABLES
			     ? sqlite_put_finished(s, &changes[at], end - at)
			     : sqlite_put_blocks(s, (enum row_table)table,
						 &changes[at], end - at);
	}
	return rc;
}

int sqlite_put_window(struct store_sqlite *s, struct window *w)
{
	struct change *changes;
	size_t n = 0;
	int rc;

	while ((rc = window_index_one(w)) == E_AGAIN)
		sqlite_breathe(s);
	changes = arena_array(&w->arena, w->by_key.count + 1, sizeof *changes);
	rc = rc == OK && changes ? SQLITE_OK : SQLITE_NOMEM;
	LIST_EACH(node, &w->entries) {
		const struct entry *e =
			CONTAINER_OF(node, struct entry, by_age);
		bool shared =
			e->kind == ENTRY_ROW && sqlite_shares_rows(e->table);

		if (rc != SQLITE_OK)
			break;
		if (!shared)
			rc = put_entry(s, e);
		else if (!e->gone || sqlite_may_have(s, e->table, e->id))
			changes[n++] =
				(struct change){ (int)e->table, e->id, e };
		if (e->kind == ENTRY_STORY && e->at.len > 0)
			changes[n++] = (struct change){ ROW_TABLES, e->id, e };
		sqlite_breathe(s);
	}
	return rc == SQLITE_OK ? put_neighbours(s, changes, n) : rc;
}

/* ---- after a crash ---- */

static int keep(void *ctx, struct batch *f)
{
	struct store_sqlite *s = ctx;

	window_add(s->checkpointer.ahead, f);
	return SQLITE_OK;
}

static int damaged(struct store_sqlite *s)
{
	unsigned long long next = s->last_batch + 1;

	return store_refuse(&s->base, E_CORRUPT,
			    "%s: batch %llu is missing or damaged (in "
			    "%s-turns1, 2 or 3); keep a copy of all its "
			    "files, then restore a backup",
			    s->path, next, s->path);
}

static int read_journal(struct store_sqlite *s, uint64_t key)
{
	int rc = journal_open(&s->journal, s->base.mem, s->options.vfs, s->path,
			      false, &s->base.stats);

	if (rc == SQLITE_CANTOPEN)
		return store_refuse(&s->base, E_CORRUPT,
				    "%s: what was written last is in "
				    "%s-turns1, 2 and 3, and one of them is "
				    "missing or cannot be opened; put all "
				    "files of the store back together, or "
				    "restore a backup",
				    s->path, s->path);
	if (rc == SQLITE_OK)
		rc = journal_read(s->journal, key, &s->last_batch, keep, s);
	if (rc == SQLITE_CORRUPT)
		return damaged(s);
	if (rc != SQLITE_OK)
		return sqlite_refuse_code(s, rc, "reading its last batches");
	rc = window_index(s->checkpointer.ahead);
	if (rc == E_CORRUPT)
		return damaged(s);
	return rc == OK ? OK
			: sqlite_refuse_code(s, SQLITE_NOMEM,
					     "reading its last batches");
}

int sqlite_read_journal(struct store_sqlite *s)
{
	int64_t epoch = 0, digest = 0, number = 0, key = 0;

	if (sqlite_number(s, "SELECT epoch FROM fence", &epoch) ||
	    sqlite_number(s, "SELECT digest FROM fence", &digest) ||
	    sqlite_number(s, "SELECT turn FROM fence", &number) ||
	    sqlite_number(s, "SELECT journal FROM fence", &key) ||
	    sqlite_load_keys(s))
		return sqlite_refuse(s, "reading its last batches");
	s->epoch = (uint64_t)epoch;
	s->digest = (uint64_t)digest;
	s->last_batch = s->checkpointed = (uint64_t)number;
	return key ? read_journal(s, (uint64_t)key) : OK;
}

int sqlite_replay_journal(struct store_sqlite *s)
{
	int rc = sqlite_read_journal(s);

	if (rc != OK)
		return rc;
	for (int t = 0; t < ROW_TABLES; t++) { /* any row may be there */
		s->top[t] = INT64_MAX;
		s->top_long[t] = UINT64_MAX;
	}
	rc = sqlite_put_window(s, s->checkpointer.ahead);
	window_clear(s->checkpointer.ahead);
	return rc == SQLITE_OK
		       ? OK
		       : sqlite_refuse_code(s, rc, "writing the last batches");
}
