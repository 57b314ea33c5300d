#include "base/conf/writable.h"
#include "base/decimal.h"
#include "rm-agent/db/alias.h"
#include "rm-agent/db/driver.h"

/* Our own SQL has few texts for each table; this bounds both sides' memory. */
#define KEPT_LIMIT 128

static const char *const class_names[DB_CLASSES] = {
	[DB_NONE] = "none",
	[DB_DEADLOCK] = "deadlock",
	[DB_LOCK_TIMEOUT] = "lock timeout",
	[DB_SERIALIZATION] = "serialization failure",
	[DB_CONSTRAINT] = "constraint",
	[DB_LOST] = "connection lost",
	[DB_PERMISSION] = "permission",
	[DB_SYNTAX] = "syntax",
	[DB_DATA] = "data",
	[DB_READONLY] = "read-only",
	[DB_FULL] = "full",
	[DB_STALE] = "stale statement",
	[DB_CANCELLED] = "cancelled",
	[DB_IN_USE] = "in use",
	[DB_ABORTED] = "transaction aborted",
	[DB_OTHER] = "other",
};

bool db_table_is_missing(const struct db_error *e)
{
	return strcmp(e->sqlstate, "42P01") == 0 ||
	       strcmp(e->sqlstate, "42S02") == 0 ||
	       (e->class == DB_SYNTAX && strstr(e->message, "no such table"));
}

bool db_error_is_conflict(const struct db_error *e)
{
	const int er_lock_nowait = 3572;

	if (e->class == DB_LOCK_TIMEOUT)
		return strcmp(e->sqlstate, "55P03") != 0 &&
		       e->native != er_lock_nowait;
	return e->class == DB_DEADLOCK || e->class == DB_SERIALIZATION;
}

const char *db_class_name(enum db_class class)
{
	REQUIRE((unsigned)class < DB_CLASSES);
	return class_names[class];
}

/* ---- what drivers share ---- */

int driver_init(struct db *db, const struct driver *driver,
		const struct mem *mem)
{
	db->driver = driver;
	db->mem = mem;
	return kept_init(&db->kept, mem, KEPT_LIMIT);
}

void driver_fini(struct db *db)
{
	kept_fini(&db->kept);
	charset_fini(&db->charset);
}

static void copy_text(char *to, size_t room, const char *from)
{
	size_t len = strlen(from);

	if (len >= room) {
		len = room - 1;
		/* not in the middle of a character */
		while (len > 0 && ((unsigned char)from[len] & 0xc0) == 0x80)
			len--;
	}
	memcpy(to, from, len);
	while (len > 0 && to[len - 1] == '\n')
		len--;
	to[len] = '\0';
}

int error_set(struct db_error *e, int err, enum db_class class,
	      const char *sqlstate, int native, const char *message)
{
	if (!e)
		return err;
	*e = (struct db_error){ .err = err, .class = class, .native = native };
	copy_text(e->sqlstate, sizeof(e->sqlstate), sqlstate ? sqlstate : "");
	copy_text(e->message, sizeof(e->message), message ? message : "");
	return err;
}

int driver_fail(struct db *db, int err, enum db_class class,
		const char *sqlstate, int native, const char *message)
{
	return error_set(&db->error, err, class, sqlstate, native, message);
}

int driver_nomem(struct db *db)
{
	return driver_fail(db, E_NOMEM, DB_OTHER, "", 0, "out of memory");
}

int driver_result(struct db_result *r, struct arena *arena, size_t columns,
		  size_t rows)
{
	if (columns > 0 && rows > SIZE_MAX / columns)
		return E_NOMEM;
	r->n_columns = columns;
	r->n_rows = columns > 0 ? rows : 0;
	r->columns = arena_array(arena, columns + 1, sizeof(*r->columns));
	r->values =
		arena_array(arena, columns * r->n_rows + 1, sizeof(*r->values));
	return r->columns && r->values ? OK : E_NOMEM;
}

/* Give the values the types that the statement asks for. */
static void retag(const struct db_stmt *stmt, struct db_result *r)
{
	for (size_t c = 0; c < stmt->n_as && c < r->n_columns; c++) {
		if (stmt->as[c] == VALUE_NULL)
			continue;
		r->columns[c].type = stmt->as[c];
		for (size_t i = 0; i < r->n_rows; i++) {
			struct value *v = &r->values[i * r->n_columns + c];

			if (v->type != VALUE_NULL)
				v->type = stmt->as[c];
		}
	}
}

/* ---- connections ---- */

static bool starts(const char *text, const char *with)
{
	return strncmp(text, with, strlen(with)) == 0;
}

static db_alias_resolver *alias_resolver;
static void *alias_ctx;

void db_set_alias_resolver(db_alias_resolver *resolver, void *ctx)
{
	alias_resolver = resolver;
	alias_ctx = ctx;
}

void db_set_begin_check(struct db *db,
			bool (*is_current)(void *ctx, struct db *db), void *ctx)
{
	db->is_current = is_current;
	db->current_ctx = ctx;
}

void db_set_host_list(struct db *db, const char *hosts)
{
	db->host_list = hosts;
}

void db_expire_with(struct db *db, const _Atomic unsigned *epoch,
		    unsigned value)
{
	db->epoch = epoch;
	db->opened_epoch = value;
}

/* Whether a parser takes a part of what may be a password for the host, port or database.
 * libpq's login ends at the first @, and MySQL's at the last one before the path. */
static bool has_misplaced_at(const char *dsn, bool is_pg)
{
	const char *login = strchr(dsn, '/') + strlen("//");
	const char *rest = login + strcspn(login, is_pg ? "@/" : "/?");
	const char *parameter = strstr(login, "password=");

	if (*rest == '@' && parameter && parameter < rest)
		return true;
	rest += *rest == '@';
	return rest[strcspn(rest, "@?")] == '@';
}

static int open_server(struct db **out, const struct mem *mem, const char *dsn,
		       bool for_app, struct db_error *error)
{
	const bool is_pg = starts(dsn, "postgres");
	const int rc = is_pg ? pg_open(out, mem, dsn, for_app, error)
			     : my_open(out, mem, dsn, for_app, error);

	if (rc != OK && error && has_misplaced_at(dsn, is_pg))
		copy_text(
			error->message, sizeof error->message,
			"the connection failed, and the URL has a misplaced @; " URL_ESCAPE_ADVICE);
	return rc;
}

static int open_dsn(struct db **out, const struct mem *mem, const char *dsn,
		    bool for_app, struct db_error *error)
{
	if (alias_resolver && starts(dsn, DB_ALIAS_SCHEME))
		return alias_resolver(alias_ctx, dsn + strlen(DB_ALIAS_SCHEME),
				      out, mem, error);
	if (starts(dsn, "postgresql://") || starts(dsn, "postgres://") ||
	    starts(dsn, "mysql://") || starts(dsn, "mariadb://"))
		return open_server(out, mem, dsn, for_app, error);
	if (starts(dsn, "sqlite:"))
		return lite_open(out, mem, dsn + strlen("sqlite:"), error);
	return error_set(
		error, E_INVALID, DB_OTHER, "", 0,
		"a DSN starts with postgresql://, mysql:// or sqlite:");
}

int db_open(struct db **out, const struct mem *mem, const char *dsn,
	    struct db_error *error)
{
	return open_dsn(out, mem, dsn, false, error);
}

int db_open_for_app(struct db **out, const struct mem *mem, const char *dsn,
		    struct db_error *error)
{
	return open_dsn(out, mem, dsn, true, error);
}

void db_tables_changed(struct db *db)
{
	struct kept_stmt *s;

	while ((s = kept_any(&db->kept)) != NULL) {
		if (db->driver->drop)
			db->driver->drop(db, s);
		kept_remove(&db->kept, s);
	}
}

void db_forget_kept(struct db *db)
{
	struct kept_stmt *s;

	while (db->driver->drop && (s = kept_any(&db->kept)) != NULL) {
		db->driver->drop(db, s);
		kept_remove(&db->kept, s);
	}
	db->stale = true;
}

bool db_has_kept(struct db *db)
{
	return kept_any(&db->kept) != NULL;
}

void db_free(struct db *db)
{
	if (!db)
		return;
	db_forget_kept(db);
	db->driver->close(db);
}

enum dialect db_dialect(const struct db *db)
{
	return db->driver->dialect;
}

bool db_is_mariadb(const struct db *db)
{
	return db->mariadb;
}

const struct db_error *db_error(const struct db *db)
{
	return &db->error;
}

int db_native_error(struct db *db, const void *pg_result, bool was_in_tx)
{
	return db->driver->native(db, pg_result, was_in_tx);
}

bool db_commit_is_unclear(struct db *db)
{
	return db->driver->unclear(db);
}

enum db_state db_state(struct db *db)
{
	if (db->expired || (db->epoch && *db->epoch != db->opened_epoch))
		return DB_GONE;
	return db->driver->state(db);
}

bool db_autocommit(struct db *db)
{
	return !db->driver->autocommit || db->driver->autocommit(db);
}

/* ---- statements ---- */

/* Whether the connection can take a statement now. */
static int free_for(struct db *db, bool even_failed)
{
	enum db_state state = db_state(db);

	if (state == DB_GONE)
		return driver_fail(db, E_CLOSED, DB_LOST, "", 0,
				   "the connection is lost; open another");
	if (state == DB_BUSY)
		return driver_fail(
			db, E_STATE, DB_IN_USE, "", 0,
			"the connection is in use: read all results (or end "
			"the pipeline, COPY or row-by-row mode) first");
	if (state == DB_FAILED && !even_failed)
		return driver_fail(db, E_STATE, DB_ABORTED, "25P02", 0,
				   "the transaction has failed; roll it back");
	if (db->stale && state != DB_FAILED) {
		int rc = db->driver->refresh ? db->driver->refresh(db) : OK;

		if (rc != OK)
			return rc;
		db->stale = false;
	}
	return OK;
}

int db_exec(struct db *db, const struct db_stmt *stmt, struct arena *arena,
	    struct db_result *out)
{
	struct db_result result = { 0 };
	int rc = free_for(db, stmt->even_failed);

	if (rc == OK)
		rc = db->driver->exec(db, stmt, arena, &result);
	if (rc != OK)
		return rc;
	retag(stmt, &result);
	*out = result;
	return OK;
}

void db_set_catalog_reader(struct db *db, db_catalog_reader *reader, void *ctx)
{
	db->catalog_reader = reader;
	db->catalog_ctx = ctx;
}

int db_read_catalog(struct db *db, const struct db_stmt *stmt,
		    struct arena *arena, struct db_result *out)
{
	if (db->catalog_reader &&
	    db->catalog_reader(db->catalog_ctx, stmt, arena, out))
		return OK;
	return db_exec(db, stmt, arena, out);
}

static int one_by_one(struct db *db, const struct db_stmt *stmts, size_t n,
		      struct arena *arena, struct db_result *results,
		      size_t *done)
{
	for (; *done < n; (*done)++) {
		int rc = db_exec(db, &stmts[*done], arena, &results[*done]);

		if (rc != OK)
			return rc;
	}
	return OK;
}

int db_exec_all(struct db *db, const struct db_stmt *stmts, size_t n,
		struct arena *arena, struct db_result *results, size_t *done)
{
	int rc;

	*done = 0;
	if (n == 1 || !db->driver->exec_all)
		return one_by_one(db, stmts, n, arena, results, done);
	rc = free_for(db, false);
	if (rc != OK || n == 0)
		return rc;
	memset(results, 0, n * sizeof(*results));
	rc = db->driver->exec_all(db, stmts, n, arena, results, done);
	for (size_t i = 0; i < *done; i++)
		retag(&stmts[i], &results[i]);
	return rc;
}

int db_exec_reads(struct db *db, const struct db_stmt *stmts, size_t n,
		  struct arena *arena, struct db_result *results, size_t *done)
{
	int rc;

	if (!db->driver->exec_reads)
		return db_exec_all(db, stmts, n, arena, results, done);
	*done = 0;
	rc = free_for(db, false);
	if (rc != OK)
		return rc;
	memset(results, 0, n * sizeof(*results));
	rc = db->driver->exec_reads(db, stmts, n, arena, results, done);
	for (size_t i = 0; i < *done; i++)
		retag(&stmts[i], &results[i]);
	return rc;
}

/* Pieces of a size in which a driver keeps all statements. */
#define EACH_MAX (KEPT_LIMIT / 2)

int db_exec_each(struct db *db, const struct db_stmt *stmt, size_t times,
		 struct arena *arena, uint64_t *affected)
{
	struct db_stmt stmts[EACH_MAX];
	struct db_result results[EACH_MAX];
	int rc = free_for(db, false);

	*affected = 0;
	if (rc == OK && times > 1 && db->driver->exec_each) {
		rc = db->driver->exec_each(db, stmt, times, arena, affected);
		if (rc != E_UNSUPPORTED)
			return rc;
		rc = OK;
	}
	for (size_t at = 0, n, done; rc == OK && at < times; at += n) {
		n = times - at < EACH_MAX ? times - at : EACH_MAX;
		for (size_t i = 0; i < n; i++) {
			stmts[i] = *stmt;
			if (stmt->n_params > 0)
				stmts[i].params += (at + i) * stmt->n_params;
		}
		rc = db_exec_all(db, stmts, n, arena, results, &done);
		for (size_t i = 0; i < done; i++)
			*affected += results[i].affected;
	}
	return rc;
}

int db_exec_text(struct db *db, const struct buf *sql, struct arena *arena,
		 struct db_result *out)
{
	const struct db_stmt stmt = { .sql = buf_bytes(sql) };

	return buf_error(sql) == OK ? db_exec(db, &stmt, arena, out) : E_NOMEM;
}

struct value value_of_number(struct arena *arena, uint64_t n)
{
	char digits[DECIMAL_SIZE];

	return (struct value){
		VALUE_INT, arena_bytes(arena, bytes_of(decimal_text(digits, n)))
	};
}

int db_command(struct db *db, const char *sql)
{
	int rc = free_for(db, false);

	return rc == OK ? db->driver->command(db, sql) : rc;
}

int db_to_utf8(struct db *db, struct arena *arena, struct bytes text,
	       struct bytes *out)
{
	int rc = free_for(db, true);

	if (rc == OK)
		rc = charset_to_utf8(&db->charset, arena, text, out);
	return rc == E_INVALID
		       ? driver_fail(db, rc, DB_DATA, "", 0,
				     "text is not in the session's encoding")
		       : rc;
}

int db_identity(struct db *db, struct arena *arena, struct bytes *out)
{
	struct buf b;
	int rc = free_for(db, false);

	if (rc != OK)
		return rc;
	buf_init(&b, &arena->as_mem);
	rc = db->driver->identity(db, &b);
	if (rc == OK && buf_error(&b) != OK)
		rc = driver_nomem(db);
	if (rc == OK)
		*out = buf_bytes(&b);
	return rc;
}

int db_check_writable(struct db *db)
{
	const struct db_stmt stmt = {
		.sql = db_dialect(db) == DIALECT_MYSQL
			       ? BYTES("SELECT " WRITABLE_MY MY_ALL_ROWS)
			       : BYTES("SELECT " WRITABLE_PG),
		.keep = true,
	};
	const char *obstacle;
	uint64_t fence = 0;
	struct db_result r;
	struct arena arena;
	int rc;

	if (db_dialect(db) == DIALECT_SQLITE)
		return OK;
	arena_init(&arena, db->mem, 0);
	rc = db_exec(db, &stmt, &arena, &r);
	if (rc == OK)
		fence = decimal_prefix(db_value(&r, 0, 0).data);
	arena_fini(&arena);
	obstacle = writable_obstacle(fence);
	return obstacle ? driver_fail(db, E_UNSUPPORTED, DB_READONLY, "", 0,
				      obstacle)
			: rc;
}

/* ---- transactions ---- */

void db_guard_commits(struct db *db, bool on)
{
	db->guards_commits = on;
}

int db_begin(struct db *db)
{
	if (db_state(db) == DB_IN_TX)
		return driver_fail(db, E_STATE, DB_OTHER, "", 0,
				   "a transaction is open already");
	if (db->is_current && !db->is_current(db->current_ctx, db))
		db->expired = true;
	switch (db_dialect(db)) {
	case DIALECT_SQLITE:
		return db_command(db, "BEGIN IMMEDIATE");
	case DIALECT_MYSQL: /* where BEGIN may open a block, as of ORACLE */
		return db_command(db, "START TRANSACTION");
	case DIALECT_POSTGRES:
		break;
	}
	return db_command(db, "BEGIN");
}

int db_commit(struct db *db)
{
	enum db_state state = db_state(db);
	int rc;

	if (state == DB_GONE)
		return driver_fail(db, E_CLOSED, DB_LOST, "", 0,
				   "the connection was lost before COMMIT; "
				   "the database has rolled back");
	if (state == DB_IDLE && db_autocommit(db))
		return driver_fail(db, E_STATE, DB_OTHER, "", 0,
				   "no transaction is open");
	rc = free_for(db, true);
	if (rc == OK && db->guards_commits && state == DB_IN_TX)
		rc = db_check_writable(db);
	return rc == OK ? db->driver->commit(db) : rc;
}

static int commit_in_batch(struct db *db, const struct db_stmt *stmts, size_t n,
			   struct arena *arena, size_t *failed)
{
	struct db_stmt *all = arena_array(arena, n + 1, sizeof(*all));
	struct db_result *results = arena_array(arena, n + 1, sizeof(*results));
	int rc;

	*failed = 0;
	if (!all || !results)
		return driver_nomem(db);
	for (size_t i = 0; i < n; i++)
		all[i] = stmts[i];
	all[n].sql = BYTES("COMMIT");
	rc = db_exec_all(db, all, n + 1, arena, results, failed);
	if (rc == OK && strcmp(results[n].tag, "COMMIT") != 0) {
		*failed = n;
		return driver_fail(db, E_STATE, DB_ABORTED, "25P02", 0,
				   "the transaction had failed before; COMMIT "
				   "rolled it back");
	}
	if (rc != OK && db_commit_is_unclear(db))
		rc = db->error.err = E_UNKNOWN;
	return rc;
}

int db_commit_after(struct db *db, const struct db_stmt *stmts, size_t n,
		    struct arena *arena, size_t *failed)
{
	struct db_result result;
	bool ran = false;
	int rc = OK;

	if (db->driver->exec_all && db_state(db) == DB_IN_TX)
		return commit_in_batch(db, stmts, n, arena, failed);
	if (db->driver->commit_after && n == 1 && !db->stale &&
	    db_state(db) == DB_IN_TX) {
		rc = db->driver->commit_after(db, stmts, arena, failed, &ran);
		if (ran)
			return rc;
	}
	for (*failed = 0; *failed < n; ++*failed) {
		rc = db_exec(db, &stmts[*failed], arena, &result);
		if (rc != OK)
			return rc;
	}
	return db_commit(db);
}

int db_rollback(struct db *db)
{
	enum db_state state = db_state(db);
	int rc;

	if (state == DB_GONE || (state == DB_IDLE && db_autocommit(db)))
		return OK;
	rc = free_for(db, true);
	if (rc == OK)
		rc = db->driver->command(db, "ROLLBACK");
	return rc == E_CLOSED ? OK : rc;
}

static int savepoint(struct db *db, const char *verb, const char *name)
{
	struct buf sql;
	int rc = free_for(db, true);

	if (rc != OK)
		return rc;
	buf_init(&sql, db->mem);
	buf_printf(&sql, "%s %s", verb, name);
	rc = buf_error(&sql) == OK ? db->driver->command(db, buf_text(&sql))
				   : driver_nomem(db);
	buf_fini(&sql);
	return rc;
}

int db_savepoint(struct db *db, const char *name)
{
	return savepoint(db, "SAVEPOINT", name);
}

uint64_t db_lock_epoch(const struct db *db)
{
	return db->lock_releases + 1;
}

void db_locks_released(struct db *db)
{
	db->lock_releases++;
}

int db_rollback_to(struct db *db, const char *name)
{
	db_locks_released(db);
	return savepoint(db, "ROLLBACK TO SAVEPOINT", name);
}

int db_release(struct db *db, const char *name)
{
	return savepoint(db, "RELEASE SAVEPOINT", name);
}
