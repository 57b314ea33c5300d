/* The local store's identity (tc/store/identity.h): the one row of the table `identity`. */
#include "tc/store/sqlite/sqlite_impl.h"

#include <sys/stat.h>

/* SQLite's code. A file of 0.2.0 lacks the table. */
static int read_identity(sqlite3 *db, struct store_identity *out)
{
	sqlite3_stmt *st;
	bool has_table;
	int rc = sqlite3_prepare_v2(
		db, "SELECT 1 FROM sqlite_master WHERE name = 'identity'", -1,
		&st, NULL);

	*out = (struct store_identity){ .id = 0 };
	if (rc != SQLITE_OK)
		return rc;
	has_table = sqlite3_step(st) == SQLITE_ROW;
	rc = sqlite3_finalize(st);
	if (rc != SQLITE_OK || !has_table)
		return rc;
	rc = sqlite3_prepare_v2(db,
				"SELECT id, generation, state, "
				"moved_generation, moved_to FROM identity",
				-1, &st, NULL);
	if (rc != SQLITE_OK)
		return rc;
	if (sqlite3_step(st) == SQLITE_ROW) {
		out->id = (uint64_t)sqlite3_column_int64(st, 0);
		out->generation = (uint64_t)sqlite3_column_int64(st, 1);
		out->state = (enum store_state)sqlite3_column_int(st, 2);
		out->moved_generation = (uint64_t)sqlite3_column_int64(st, 3);
		store_location(out->moved_to, sqlite_text(st, 4));
	}
	return sqlite3_finalize(st);
}

int sqlite_read_identity(struct store_sqlite *s)
{
	int rc;

	if (read_identity(s->db, &s->base.identity) != SQLITE_OK)
		return sqlite_refuse(s, "reading its identity");
	if (s->options.any_state)
		return OK;
	rc = store_identity_check(&s->base.identity, s->path, &s->base.error);
	(void)buf_text(&s->base.error);
	return rc;
}

int sqlite_put_format(struct store_sqlite *s, enum store_state state)
{
	char sql[40];

	(void)sqlite3_snprintf(
		sizeof sql, sql, "PRAGMA user_version=%d",
		(int)store_format_for(STORE_SQLITE_VERSION, state));
	return sqlite_run(s, sql);
}

int sqlite_put_identity(struct store_sqlite *s,
			const struct store_identity *identity)
{
	sqlite3_stmt *st;
	int rc = sqlite_run(s, CREATE_IDENTITY "DELETE FROM identity");

	if (rc == SQLITE_OK)
		rc = sqlite3_prepare_v2(
			s->db,
			"INSERT INTO identity VALUES(?1, ?2, ?3, ?4, ?5)", -1,
			&st, NULL);
	if (rc != SQLITE_OK)
		return rc;
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)identity->id);
	(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)identity->generation);
	(void)sqlite3_bind_int(st, 3, (int)identity->state);
	(void)sqlite3_bind_int64(st, 4,
				 (sqlite3_int64)identity->moved_generation);
	rc = sqlite_bind_text(st, 5, bytes_of(identity->moved_to));
	if (rc == SQLITE_OK)
		rc = sqlite_run_bound(st);
	(void)sqlite3_finalize(st);
	return rc;
}

int sqlite_relabel(struct store *base, const struct store_identity *identity)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	int rc;

	REQUIRE(s->epoch != 0 && !s->syncing);
	sqlite_checkpointer_wait(s);
	rc = sqlite_judge(s);
	if (rc != OK)
		return rc;
	rc = sqlite_run(s, "BEGIN IMMEDIATE");
	if (rc == SQLITE_OK)
		rc = sqlite_put_identity(s, identity);
	if (rc == SQLITE_OK)
		rc = sqlite_put_format(s, identity->state);
	if (rc == SQLITE_OK)
		rc = sqlite_run(s, "COMMIT");
	/* The file must not look active if it is copied without its WAL. */
	return rc == SQLITE_OK ? sqlite_checkpoint(s, SQLITE_CHECKPOINT_PASSIVE)
			       : sqlite_fail(s, rc, "writing its identity");
}

static int note_row(void *ctx, int n, char **values, char **names)
{
	(void)n;
	(void)values;
	(void)names;
	*(bool *)ctx = true;
	return 0;
}

int store_sqlite_peek(const char *path, struct store_identity *out)
{
	bool has_tables = false;
	sqlite3 *db = NULL;
	struct stat st;
	int rc;

	*out = (struct store_identity){ .id = 0 };
	/* SQLite would delete the WAL of an empty file. */
	if (stat(path, &st) != 0 || st.st_size == 0)
		return E_NOTFOUND;
	rc = sqlite3_open_v2(path, &db,
			     SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, NULL);
	if (rc == SQLITE_OK)
		rc = sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1,
				       (int *)NULL);
	if (rc == SQLITE_OK)
		rc = sqlite3_exec(
			db,
			"PRAGMA trusted_schema=OFF; PRAGMA query_only=ON;"
			"PRAGMA locking_mode=EXCLUSIVE",
			NULL, NULL, NULL);
	if (rc == SQLITE_OK)
		rc = sqlite3_exec(db, "SELECT 1 FROM sqlite_master LIMIT 1",
				  note_row, &has_tables, NULL);
	if (rc == SQLITE_OK)
		rc = read_identity(db, out);
	(void)sqlite3_close(db);
	if (rc != SQLITE_OK)
		return E_IO;
	return has_tables ? OK : E_STATE;
}
