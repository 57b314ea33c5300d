#include "base/os/clock.h"
#include "rm-agent/at/resource/resource_impl.h"
#include "rm-agent/at/text/server.h"

#include <stdio.h>

/*
 * Enforces that a database has one owning coordinator, which SQL and messages call its
 * home. Only the owner may have AT branches there, because global row locks live in its
 * memory. The table undo_log_home names the owner. Another coordinator may take over
 * only if no other coordinator has undo records.
 *
 * Why two coordinators never have undecided branches at once
 * ----------------------------------------------------------
 * Process A works for the owner and has cached that fact. Process B finds no undo record
 * and takes over for another coordinator, just before A writes one. So the cached check
 * only gives an early error. The binding check is part of A's INSERT of the record
 * (UNDO_LOG_INSERT_AT_HOME). It selects the xid through the owner row, which yields NULL
 * for another owner, and the column rejects NULL. From that check to the end of A's
 * transaction B cannot take over, and B searches for records after locking the owner
 * row. So either B sees A's record, or A sees the new owner.
 *
 *   SQLite      There is one writer. A's check and COMMIT are in one write
 *               transaction, B's in another.
 *   MariaDB     A's check takes a shared row lock, which reads the latest version at
 *   and MySQL   every isolation level. B gets its exclusive lock only after A ends,
 *               so its first plain read sees A's record. The check may therefore come
 *               earlier in A's transaction: a single-row UPDATE joins it to the after
 *               image (home_join()).
 *   PostgreSQL  A's INSERT locks the owner table (ROW SHARE) before it takes its
 *               snapshot, and B's lock (EXCLUSIVE) conflicts with that. At REPEATABLE
 *               READ and above, A's snapshot may predate the takeover. There A also
 *               locks the row, which fails if it has changed. Lower levels avoid that
 *               row lock, because it writes to disk and consumes multixact ids.
 *
 * A's locks are shared, so branches of one coordinator do not block each other. B never
 * waits for a lock, so no transaction queues behind it.
 *
 * An undo record exists until its branch is committed or undone. Once the last one is
 * gone, the previous owner's global locks protect nothing.
 *
 * Agents that predate the table neither check nor lock it, but their records still
 * prevent a takeover. An agent that cannot use the table behaves the same way.
 *
 * A drain on MariaDB and MySQL
 * ----------------------------
 * `treaty at drain` appends UNDO_HOME_PAUSED to the owner's name, and then holds a shared
 * lock on the row. By the argument above, no undo record is written after that, and the
 * lock prevents a takeover. Statements that write no record ignore the suffix
 * (UNDO_HOME_SEE). If the drain dies, the next claim takes over as from any other owner.
 */

#define CLAIM_TIMEOUT_MS 450 /* committed branches' records last up to 200 ms */
#define CLAIM_RETRY_MS   30

/* The database's owner, as read from `undo_log_home`. */
struct owner_row {
	char home[XID_LEN_MAX + 1]; /* "": no owner yet */
	char foreign_xid[XID_LEN_MAX +
			 1]; /* of another coordinator's record, or "" */
	bool busy;           /* another transaction has locked the owner row */
};

bool at_resource_has_home(struct at_resource *r)
{
	bool result;

	pthread_mutex_lock(&r->lock);
	result = r->has_home;
	pthread_mutex_unlock(&r->lock);
	return result;
}

static void cache_owner(struct at_resource *r, const char *home)
{
	pthread_mutex_lock(&r->lock);
	memcpy(r->home, home, strlen(home) + 1);
	pthread_mutex_unlock(&r->lock);
}

static bool is_cached_owner(struct at_resource *r, const char *home)
{
	bool result;

	pthread_mutex_lock(&r->lock);
	result = strcmp(r->home, home) == 0;
	pthread_mutex_unlock(&r->lock);
	return result;
}

void at_resource_forget_home(struct at_resource *r)
{
	cache_owner(r, "");
}

void at_resource_without_home(struct at_resource *r, const char *why)
{
	bool had;

	pthread_mutex_lock(&r->lock);
	had = r->has_home;
	r->has_home = false;
	pthread_mutex_unlock(&r->lock);
	if (had)
		LOG_WARN("no second coordinator is kept from this database, "
			 "because the table that names its home cannot be used",
			 LOG_S("resource", r->id), LOG_S("error", why),
			 LOG_S("create", r->sql.text[UNDO_HOME_CREATE]),
			 LOG_S("fill", r->sql.text[UNDO_HOME_FILL]),
			 LOG_S("rights", "SELECT, INSERT, UPDATE"));
}

/* ---- reading the owner ---- */

/* Runs a statement with an optional parameter. Copies its first value to `out` unless
 * that is NULL, truncated to XID_LEN_MAX. */
static int exec_owner_sql(struct at_resource *r, struct db *db,
			  enum undo_log_text which, const char *param,
			  char *out)
{
	struct value v = { VALUE_TEXT, bytes_of(param) };
	struct db_stmt stmt = { .sql = bytes_of(r->sql.text[which]),
				.params = &v,
				.n_params = param != NULL };
	struct db_result result;
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = db_exec(db, &stmt, &arena, &result);
	if (rc == OK && out) {
		struct bytes first = result.n_rows
					     ? db_value(&result, 0, 0).data
					     : BYTES("");
		size_t len = first.len < XID_LEN_MAX ? first.len : XID_LEN_MAX;

		if (len)
			memcpy(out, first.data, len);
		out[len] = '\0';
	}
	arena_fini(&arena);
	return rc;
}

static int read_owner(struct at_resource *r, struct db *db,
		      const char *coordinator, struct owner_row *row)
{
	int rc = exec_owner_sql(r, db, UNDO_HOME_READ, NULL, row->home);

	row->foreign_xid[0] = '\0';
	if (rc == OK && strcmp(row->home, coordinator) != 0)
		rc = exec_owner_sql(r, db, UNDO_LOG_STRANGER, coordinator,
				    row->foreign_xid);
	return rc;
}

/* ---- taking over ---- */

/* True if the error came from a concurrent undo record write or takeover. */
static bool is_busy(const struct db *db)
{
	enum db_class class = db_error(db)->class;

	/* There, any writer would cause it. */
	if (server_facts[db_dialect(db)].single_writer)
		return false;
	return class == DB_LOCK_TIMEOUT || class == DB_DEADLOCK ||
	       class == DB_SERIALIZATION;
}

static int take_ownership(struct at_resource *r, struct db *db,
			  const char *coordinator, struct owner_row *row)
{
	bool own_transaction = db_state(db) == DB_IDLE;
	int rc = own_transaction ? db_begin(db) : OK;

	if (rc == OK)
		rc = exec_owner_sql(r, db, UNDO_HOME_LOCK, NULL, NULL);
	if (rc == OK)
		rc = read_owner(r, db, coordinator, row);
	if (rc == OK && strcmp(row->home, coordinator) != 0 &&
	    !row->foreign_xid[0])
		rc = exec_owner_sql(r, db, UNDO_HOME_MOVE, coordinator, NULL);
	row->busy = rc != OK && is_busy(db);
	if (own_transaction && rc == OK)
		rc = db_commit(db);
	else if (own_transaction && db_rollback(db) != OK)
		return rc;
	if (rc == OK && !row->foreign_xid[0] &&
	    strcmp(row->home, coordinator) != 0)
		LOG_INFO("the database has a new home",
			 LOG_S("resource", r->id),
			 LOG_S("coordinator", coordinator),
			 LOG_S("before", row->home));
	return row->busy ? OK : rc;
}

/* Attempts the claim once. A refusal also returns OK, with the reason in *row. */
static int try_claim(struct at_resource *r, struct db *db,
		     const char *coordinator, struct owner_row *row)
{
	int rc = read_owner(r, db, coordinator, row);

	row->busy = false;
	if (rc != OK || strcmp(row->home, coordinator) == 0 ||
	    row->foreign_xid[0])
		return rc;
	/* The table may have been emptied. */
	if (!row->home[0])
		rc = exec_owner_sql(r, db, UNDO_HOME_FILL, NULL, NULL);
	return rc == OK ? take_ownership(r, db, coordinator, row) : rc;
}

static int refuse_other_owner(const struct at_resource *r,
			      const char *coordinator,
			      const struct owner_row *row, struct buf *why)
{
	struct bytes home = bytes_of(row->home);
	uint64_t number;

	if (row->foreign_xid[0] &&
	    xid_parse(bytes_of(row->foreign_xid), &home, &number) != OK)
		home = bytes_of(row->foreign_xid);
	if (home.len == 0) {
		buf_put_text(why, "another coordinator is just taking over the "
				  "home of this database; try again");
		return E_DENIED;
	}
	buf_printf(why, "the home of this database is the coordinator %.*s, ",
		   SPAN(home));
	if (row->foreign_xid[0])
		buf_printf(why, "whose transaction %s has an undo record there",
			   row->foreign_xid);
	else
		buf_put_text(why, "which is changing rows there just now");
	buf_printf(why,
		   "; %s does not see its row locks, and can take over when "
		   "nothing of that kind is left. If that coordinator is gone "
		   "for good: UPDATE %.*s_home SET coordinator = '%s'",
		   coordinator, SPAN(r->log.name), coordinator);
	return E_DENIED;
}

static bool is_paused(const struct owner_row *row)
{
	return row->busy && strstr(row->home, UNDO_HOME_PAUSED);
}

/* `db` is a pooled connection or, with `app_tx`, in the application's transaction. */
static int claim_on_connection(struct at_resource *r, struct db *db,
			       bool app_tx, const char *coordinator,
			       struct buf *why)
{
	struct owner_row row = { .busy = false };
	const uint64_t until_ms = clock_ms() + CLAIM_TIMEOUT_MS;
	int rc;

	while ((rc = try_claim(r, db, coordinator, &row)) == OK && !app_tx &&
	       (row.busy || row.foreign_xid[0]) && !is_paused(&row) &&
	       clock_ms() < until_ms)
		clock_sleep_ms(CLAIM_RETRY_MS);
	if (rc == E_DENIED) {
		at_resource_without_home(r, db_error(db)->message);
		return OK;
	}
	if (rc != OK)
		buf_put_text(why, db_error(db)->message);
	else if (is_paused(&row))
		rc = E_AGAIN;
	else if (row.busy || row.foreign_xid[0])
		rc = refuse_other_owner(r, coordinator, &row, why);
	else if (!app_tx) /* the application might roll the claim back */
		cache_owner(r, coordinator);
	return rc;
}

/* One thread makes the claim, and threads that wait meanwhile share its result.
 * Otherwise each would connect and be refused in turn. */
static int claim_single_flight(struct at_resource *r, const char *coordinator,
			       struct buf *why)
{
	struct asking *a = &r->asking;
	uint64_t since_ms = clock_ms();
	int rc = OK;

	pthread_mutex_lock(&a->lock);
	if (!is_cached_owner(r, coordinator) && a->failed_ms <= since_ms) {
		struct db_error error = { 0 };
		struct db *db = resource_take(r, &error, &rc);

		if (db) {
			rc = claim_on_connection(r, db, false, coordinator,
						 why);
			resource_give(r, db);
		} else {
			buf_put_text(why, error.message);
		}
		a->failed = rc;
		a->failed_ms = rc == OK ? 0 : clock_ms();
		(void)snprintf(a->why, sizeof a->why, "%s", buf_text(why));
	} else if (a->failed_ms > since_ms) {
		rc = a->failed;
		buf_put_text(why, a->why);
	}
	pthread_mutex_unlock(&a->lock);
	return rc;
}

static int restore_tables(struct at_resource *r, struct db *app_tx,
			  struct buf *why)
{
	struct db_error error = { 0 };
	int rc = OK;
	struct db *db = app_tx ? app_tx : resource_take(r, &error, &rc);

	if (db)
		rc = undo_table_restore(r, db, true);
	if (db && !app_tx)
		resource_give(r, db);
	if (rc != OK)
		buf_printf(why, "the undo table %s is not usable: %s",
			   r->sql.table,
			   db ? treaty_last_error() : error.message);
	return rc == OK ? OK : E_DENIED;
}

int at_resource_home(struct at_resource *r, struct db *app_tx,
		     const char *coordinator, struct buf *why)
{
	if ((r->only_capture || r->tables_suspect) &&
	    restore_tables(r, app_tx, why) != OK)
		return E_DENIED;
	if (!at_resource_has_home(r) || is_cached_owner(r, coordinator))
		return OK;
	return app_tx ? claim_on_connection(r, app_tx, true, coordinator, why)
		      : claim_single_flight(r, coordinator, why);
}

/* ---- the table ---- */

void home_set_up(struct at_resource *r, struct db *db)
{
	char home[XID_LEN_MAX + 1];
	int rc;

	/* If this fails, another process may have created it first. */
	if (r->opt.create_undo_table)
		(void)!undo_table_create(r, db, r->sql.text[UNDO_HOME_CREATE],
					 r->sql.text[UNDO_HOME_FILL], "_home");
	rc = exec_owner_sql(r, db, UNDO_HOME_READ, NULL, home);
	pthread_mutex_lock(&r->lock);
	r->has_home = true;
	r->home[0] = '\0';
	pthread_mutex_unlock(&r->lock);
	if (rc != OK)
		at_resource_without_home(r, db_error(db)->message);
}
