/* Recovery of the local store: loads every row as the last batch left it, and takes the
 * next epoch. */
#include "tc/store/sqlite/sqlite_impl.h"

/* Batches that were pending when the last process ended stay pending. Their rows override
 * those of the tables during the load, and the checkpointer writes them later, so the
 * start does not wait for that. */

/* ---- the tables ---- */

int sqlite_row_damaged(struct store_sqlite *s, const struct row *row)
{
	return store_refuse(
		&s->base, E_CORRUPT,
		"%s: row %lld of table %s is damaged (its checksum is wrong); "
		"keep a copy of the file and its -wal file, then restore a "
		"backup",
		s->path, (long long)row->id, table_names[row->table]);
}

int sqlite_rows_missing(struct store_sqlite *s)
{
	return store_refuse(&s->base, E_CORRUPT,
			    "%s: rows are missing, or old ones came back (the "
			    "sum of all checksums is wrong): a write was lost "
			    "or the file was edited; keep a copy of it and its "
			    "-wal file, then restore a backup",
			    s->path);
}

struct loading {
	struct store_sqlite *s;
	int (*each)(void *ctx, const struct row *row);
	void *ctx;
	uint64_t digest; /* of the tables' rows */
	/* The lowest pending id of each table. Most rows are older and need no lookup. */
	uint64_t changed[ROW_TABLES];
};

static void find_changed(struct loading *ld)
{
	for (int t = 0; t < ROW_TABLES; t++)
		ld->changed[t] = UINT64_MAX;
	LIST_EACH(node, &ld->s->checkpointer.ahead->entries) {
		const struct entry *e =
			CONTAINER_OF(node, struct entry, by_age);

		if (e->kind == ENTRY_ROW && e->id < ld->changed[e->table])
			ld->changed[e->table] = e->id;
	}
}

static int load_row(void *ctx, const struct row *row, bool sound)
{
	struct loading *ld = ctx;
	int rc;

	REQUIRE(sound);
	if (row->id >= ld->changed[row->table] &&
	    window_row(ld->s->checkpointer.ahead, row->table, row->id))
		return OK;
	rc = ld->each(ld->ctx, row);
	if (rc == E_CORRUPT) /* a default text */
		(void)sqlite_row_damaged(ld->s, row);
	return rc;
}

static int load_table(struct loading *ld, enum row_table table)
{
	struct store_sqlite *s = ld->s;
	struct walk w = { .s = s,
			  .table = table,
			  .shared = sqlite_shares_rows(table),
			  .rows = s->statements[SQL_ROWS + (int)table],
			  .alone = s->statements[SQL_ALONE + (int)table],
			  .checksum = row_checksum,
			  .strict = true,
			  .each = load_row,
			  .ctx = ld };
	int rc;

	s->top[table] = 0;
	s->top_long[table] = 0;
	rc = sqlite_walk(&w);
	ld->digest += w.digest;
	(void)sqlite3_reset(w.rows);
	(void)sqlite3_reset(w.alone);
	return rc;
}

static int load_all_rows(struct loading *ld)
{
	struct store_sqlite *s = ld->s;
	int rc = OK;

	find_changed(ld);
	for (int t = 0; t < ROW_TABLES && rc == OK; t++)
		rc = load_table(ld, (enum row_table)t);
	if (rc == OK && ld->digest != s->digest)
		rc = sqlite_rows_missing(s);
	return rc == OK ? window_each_row(s->checkpointer.ahead, ld->each,
					  ld->ctx)
			: rc;
}

/* ---- the next epoch ---- */

static int take_epoch(struct store_sqlite *s)
{
	int64_t epoch = 0, audit = 0;

	if (sqlite_run(s, "UPDATE fence SET epoch = epoch + 1") ||
	    sqlite_number(s, "SELECT epoch FROM fence", &epoch) ||
	    sqlite_number(
		    s, "SELECT seq FROM sqlite_sequence WHERE name = 'audit'",
		    &audit))
		return sqlite_refuse(s, "taking the next epoch");
	s->sequences = batch_sequences_for(
		(uint64_t)epoch,
		window_last_audit(s->checkpointer.ahead, (uint64_t)audit));
	s->epoch = (uint64_t)epoch;
	return OK;
}

/* Rewrites the pending batches durably under a new key, and only then stores the key. */
static int take_journal(struct store_sqlite *s)
{
	int rc = SQLITE_OK;

	if (!s->journal)
		rc = journal_open(&s->journal, s->base.mem, s->options.vfs,
				  s->path, true, &s->base.stats);
	sqlite3_randomness(sizeof s->key, &s->key);
	s->key |= 1; /* 0 is for none */
	if (rc != SQLITE_OK)
		return sqlite_refuse_code(s, rc, "opening its journal");
	rc = journal_renew(s->journal, s->key, &s->checkpointer.ahead->batches);
	if (rc != SQLITE_OK)
		return sqlite_refuse_code(s, rc, "renewing its journal");
	if (sqlite_pass_fence(s, s->checkpointed, s->key) != SQLITE_OK ||
	    sqlite_run(s, "COMMIT") != SQLITE_OK)
		return sqlite_refuse(s, "taking the next epoch");
	rc = journal_forget(s->journal, s->epoch);
	return rc == SQLITE_OK
		       ? OK
		       : sqlite_refuse_code(s, rc, "emptying its journal");
}

/* An interrupted start may have left a torn page after the end of the WAL, with that
 * start's key in it. A torn write of this start could complete the page, and recovery
 * would then want that start's journal, which take_journal() overwrites. So another page
 * is written there first, durably: the file's first page, unchanged. */
static int bury_last_start(struct store_sqlite *s)
{
	return sqlite_put_format(s, s->base.identity.state) == SQLITE_OK
		       ? OK
		       : sqlite_refuse(s, "taking the next epoch");
}

static int load_all(struct store_sqlite *s,
		    int (*each)(void *ctx, const struct row *row), void *ctx)
{
	struct loading ld = { .s = s, .each = each, .ctx = ctx };
	int rc = bury_last_start(s);

	if (rc != OK)
		return rc;
	if (sqlite_run(s, "BEGIN IMMEDIATE") != SQLITE_OK)
		return sqlite_refuse(s, "reading the rows");
	rc = sqlite_read_journal(s);
	if (rc == OK)
		rc = load_all_rows(&ld);
	if (rc == OK && sqlite_renew_views(s) != SQLITE_OK)
		rc = sqlite_refuse(s, "renewing its views");
	if (rc == OK && sqlite_load_index(s) != SQLITE_OK)
		rc = sqlite_refuse(s, "opening its search index");
	if (rc == OK)
		rc = take_epoch(s);
	if (rc == OK && s->base.identity.id == 0) {
		s->base.identity = store_identity_draw();
		if (sqlite_put_identity(s, &s->base.identity) != SQLITE_OK)
			rc = sqlite_refuse(s, "writing its identity");
	}
	if (rc == OK)
		rc = take_journal(s);
	/* From here on the file itself says that it has a journal. Otherwise a copy of the file
	 * alone would pass for a new store, or for one that was shut down cleanly. */
	return rc == OK ? sqlite_checkpoint(s, SQLITE_CHECKPOINT_PASSIVE) : rc;
}

/* ---- all of it ---- */

static int on_wal(void *ctx, sqlite3 *db, const char *name, int pages)
{
	(void)db;
	(void)name;
	((struct store_sqlite *)ctx)->wal_pages = pages;
	return SQLITE_OK;
}

int sqlite_load(struct store *base,
		int (*each)(void *ctx, const struct row *row), void *ctx,
		uint64_t *epoch)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	int rc;

	REQUIRE(!s->db);
	rc = sqlite_open_file(s);
	if (rc == OK)
		rc = sqlite_rewrite_wal(s);
	if (rc == OK)
		rc = sqlite_upgrade(s);
	if (rc == OK) {
		(void)sqlite3_wal_hook(s->db, on_wal, s);
		rc = sqlite_prepare(s);
	}
	if (rc == OK)
		rc = load_all(s, each, ctx);
	/* Recovery read each page once. From here on pages are reused. */
	if (rc == OK && sqlite_run(s, "PRAGMA cache_size=-16384") != SQLITE_OK)
		rc = sqlite_refuse(s, "preparing statements");
	if (rc == OK && s->options.threaded &&
	    (checker_plan(s) != OK || sqlite_checkpointer_start(s) != OK ||
	     store_worker_start(&s->log_writer) != OK ||
	     store_worker_start(&s->reader) != OK))
		rc = store_refuse(
			base, E_NOMEM,
			"%s: cannot start a thread; check the resource "
			"limits of this user and service",
			s->path);
	if (rc == OK) {
		*epoch = s->epoch;
		base->fd = s->log_writer.started ? s->log_writer.fd : -1;
		base->answers_fd = s->reader.started ? s->reader.fd : -1;
		sqlite_checkpoint_on_close(s, true);
	} else {
		base->failed = rc;
	}
	return rc;
}
