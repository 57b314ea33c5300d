/*
 * The local store's key table (tc/store/keys.h), and its part in lookups.
 *
 * The table is created with its first key, so a file of version 0.2.0 needs no upgrade.
 *
 * Hashes are random, so in one index over ten million keys each insert and each delete would
 * dirty a page of its own. The index therefore begins with the key's generation: inserts go
 * to the newest one, deletes to the oldest, and a lookup probes each.
 */
#include "tc/store/sqlite/sqlite_impl.h"

#define GENERATION_BITS 19
#define GENERATION      "seq >> " AS_TEXT(GENERATION_BITS)

#define CREATE_KEYS                                                            \
	"CREATE TABLE IF NOT EXISTS caller_key(seq INTEGER PRIMARY KEY, "      \
	"hash INTEGER NOT NULL, gtx INTEGER NOT NULL, "                        \
	"ended_ms INTEGER NOT NULL, checksum INTEGER NOT NULL, "               \
	"body BLOB NOT NULL);"                                                 \
	"CREATE INDEX IF NOT EXISTS caller_key_by_hash "                       \
	"ON caller_key(" GENERATION ", hash)"
#define SELECT_KEYS "SELECT gtx, hash, body, checksum, seq FROM caller_key "

static const char *const key_texts[SQL_STATEMENTS] = {
	[SQL_KEY_PUT] = "INSERT INTO caller_key VALUES(?1, ?2, ?3, ?4, ?5, ?6)",
	[SQL_KEY_FIND] =
		(SELECT_KEYS "WHERE " GENERATION " = ?1 AND hash = ?2"),
	[SQL_KEY_PAGE] = (SELECT_KEYS "WHERE seq > ?1 ORDER BY seq LIMIT 1000"),
	[SQL_KEY_STAYS] =
		("SELECT seq, ended_ms FROM caller_key WHERE seq >= ?1 AND "
		 "(+seq >= ?2 OR ended_ms >= ?3) ORDER BY seq LIMIT 1"),
	[SQL_KEY_DROP] = "DELETE FROM caller_key WHERE seq < ?1",
	/* instr() spares the rows of other transactions the JSON parser. */
	[SQL_OUTCOME] =
		("SELECT json_extract(value, '$[0]'), json_extract(value, '$[7]'), "
		 "json_extract(value, '$[8]') "
		 "FROM archive, json_each(finished) "
		 "WHERE " ARCHIVE_ROWS_OF(
			 "?1") " AND instr(finished, ?1) > 0 "
			       "AND CAST(key AS INTEGER) = ?1"),
};

/* Prepares it at its first use, because the table may not exist before. */
static int key_statement(struct store_sqlite *s, enum sql which,
			 sqlite3_stmt **out)
{
	int rc = SQLITE_OK;

	if (!s->statements[which])
		rc = sqlite3_prepare_v3(s->db, key_texts[which], -1,
					SQLITE_PREPARE_PERSISTENT,
					&s->statements[which], NULL);
	*out = s->statements[which];
	return rc;
}

static uint64_t number_at(sqlite3_stmt *st, int column)
{
	return (uint64_t)sqlite3_column_int64(st, column);
}

static void bind_number(sqlite3_stmt *st, int i, uint64_t v)
{
	(void)sqlite3_bind_int64(st, i, (sqlite3_int64)v);
}

static struct row column_key(sqlite3_stmt *st)
{
	return row_of_key(number_at(st, 0), number_at(st, 1),
			  sqlite_text(st, 2));
}

int sqlite_load_keys(struct store_sqlite *s)
{
	int64_t has = 0, first = 0, last = 0, oldest_ms = 0;
	int rc = sqlite_number(
		s,
		"SELECT count(*) FROM sqlite_master WHERE name = 'caller_key'",
		&has);

	if (rc == SQLITE_OK && has)
		rc = sqlite_number(s, "SELECT min(seq) FROM caller_key",
				   &first);
	if (rc == SQLITE_OK && has)
		rc = sqlite_number(s, "SELECT max(seq) FROM caller_key", &last);
	if (rc == SQLITE_OK && has)
		rc = sqlite_number(
			s,
			"SELECT ended_ms FROM caller_key ORDER BY seq LIMIT 1",
			&oldest_ms);
	key_table_loaded(&s->base.keys, (uint64_t)first, (uint64_t)last,
			 (uint64_t)oldest_ms);
	return rc;
}

/* ---- a checkpoint ---- */

int sqlite_put_key(struct store_sqlite *s, const struct row *key)
{
	struct key_table *t = &s->base.keys;
	int rc = t->first == t->next ? sqlite_run(s, CREATE_KEYS) : SQLITE_OK;
	sqlite3_stmt *st;

	if (rc == SQLITE_OK)
		rc = key_statement(s, SQL_KEY_PUT, &st);
	if (rc != SQLITE_OK)
		return rc;
	bind_number(st, 1, t->next);
	bind_number(st, 2, key->gtx);
	bind_number(st, 3, key->id);
	bind_number(st, 4, key_ended_ms(key));
	bind_number(st, 5, row_checksum(key));
	rc = sqlite3_bind_blob64(st, 6, key->body.data, key->body.len,
				 SQLITE_STATIC);
	if (rc == SQLITE_OK)
		rc = sqlite_run_bound(st);
	if (rc == SQLITE_OK)
		key_table_added(t, 1);
	return rc;
}

#define DROP_STEP 256 /* keys; then lookups get their turn */

int sqlite_prune_keys(struct store_sqlite *s, uint64_t wall_ms, uint64_t added,
		      bool *more)
{
	struct key_table *t = &s->base.keys;
	uint64_t stays = t->next, oldest_ms = 0;
	struct key_pruning p;
	sqlite3_stmt *st;
	int rc;

	if (!key_table_plan(t, wall_ms, added, &p))
		return SQLITE_OK;
	rc = key_statement(s, SQL_KEY_STAYS, &st);
	if (rc != SQLITE_OK)
		return rc;
	bind_number(st, 1, p.from);
	bind_number(st, 2, p.to);
	bind_number(st, 3, p.before_ms);
	if (sqlite3_step(st) == SQLITE_ROW) {
		stays = number_at(st, 0);
		oldest_ms = number_at(st, 1);
	}
	rc = sqlite3_reset(st);
	if (rc == SQLITE_OK)
		rc = key_statement(s, SQL_KEY_DROP, &st);
	for (uint64_t at = t->first; at < stays && rc == SQLITE_OK;) {
		at = stays - at > DROP_STEP ? at + DROP_STEP : stays;
		bind_number(st, 1, at);
		rc = sqlite_run_bound(st);
		sqlite_breathe(s);
	}
	if (rc == SQLITE_OK && key_table_pruned(t, &p, stays, oldest_ms))
		*more = true;
	return rc;
}

/* ---- lookups ---- */

static int find_outcome(struct store_sqlite *s, uint64_t gtx)
{
	sqlite3_stmt *st;
	int rc = key_statement(s, SQL_OUTCOME, &st);

	if (rc != SQLITE_OK)
		return rc;
	bind_number(st, 1, gtx);
	if (sqlite3_step(st) == SQLITE_ROW)
		lookup_found_outcome(&s->lookup, gtx, number_at(st, 0),
				     number_at(st, 1), sqlite_text(st, 2));
	return sqlite3_reset(st);
}

static int find_keys(struct store_sqlite *s, uint64_t generation)
{
	struct store_lookup *l = &s->lookup;
	sqlite3_stmt *st;
	int rc = key_statement(s, SQL_KEY_FIND, &st);

	for (size_t i = 0; i < l->n_keys && rc == SQLITE_OK; i++) {
		bool sound = true;

		bind_number(st, 1, generation);
		bind_number(st, 2, l->keys[i]);
		while (sound && sqlite3_step(st) == SQLITE_ROW) {
			const struct row key = column_key(st);

			sound = lookup_found_key(l, &key, number_at(st, 3)) ==
				OK;
		}
		rc = sqlite3_reset(st);
		if (!sound)
			return SQLITE_CORRUPT;
	}
	return rc;
}

int sqlite_look_up(struct store_lookup *l)
{
	struct store_sqlite *s = CONTAINER_OF(l, struct store_sqlite, lookup);
	const struct key_table *t = &s->base.keys;
	int rc = SQLITE_OK;

	checkpointer_lock(&s->checkpointer);
	/* A failed checkpoint may have been rolled back. */
	if (atomic_load(&s->broken))
		rc = SQLITE_IOERR;
	for (size_t i = 0; i < l->n_gtx && rc == SQLITE_OK; i++)
		rc = find_outcome(s, l->gtx[i]);
	for (uint64_t g = t->first >> GENERATION_BITS;
	     t->first < t->next && g <= (t->next - 1) >> GENERATION_BITS &&
	     rc == SQLITE_OK;
	     g++)
		rc = find_keys(s, g);
	checkpointer_unlock(&s->checkpointer);
	if (rc == SQLITE_OK)
		return OK;
	if (l->error.len == 0)
		buf_printf(&l->error, "%s: %s", s->path, sqlite3_errstr(rc));
	return rc == SQLITE_NOMEM ? E_NOMEM : E_IO;
}

/* ---- all of them ---- */

int sqlite_key_page(struct store *base, uint64_t *after, store_key_fn *each,
		    void *ctx)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	int rc = OK, code = SQLITE_OK;
	sqlite3_stmt *st = NULL;

	checkpointer_lock(&s->checkpointer);
	if (base->keys.first < base->keys.next)
		code = key_statement(s, SQL_KEY_PAGE, &st);
	if (st)
		bind_number(st, 1, *after);
	while (st && rc == OK && sqlite3_step(st) == SQLITE_ROW) {
		const struct row key = column_key(st);

		*after = number_at(st, 4);
		rc = each(ctx, &key, row_checksum(&key) == number_at(st, 3));
	}
	if (st)
		code = sqlite3_reset(st);
	if (rc == OK && code != SQLITE_OK)
		rc = sqlite_refuse_code(s, code, "reading its keys");
	checkpointer_unlock(&s->checkpointer);
	return rc;
}
