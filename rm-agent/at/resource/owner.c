#include "base/os/clock.h"
#include "rm-agent/at/resource/resource_impl.h"

#include <stdio.h>

/*
 * The home of a database: the one coordinator whose transactions may have AT
 * branches there, because the row locks are in its memory and another one would
 * not see them. A table beside the undo table names it. Without undo records of
 * others any coordinator takes the home over; with one it is refused.
 *
 * Why no two coordinators have undecided branches there at once
 * -------------------------------------------------------------
 * Process A works for the home. It has looked, and remembers; process B takes the
 * home over for another coordinator, as there is no undo record; a moment later
 * A would write one. So looking is only for an early answer. What counts is in
 * A's INSERT of the record itself (UNDO_LOG_INSERT_AT_HOME): its xid comes out of
 * the home's row, is NULL if that names another coordinator, and NULL is refused.
 * From that look until the end of A's transaction B cannot take over, and B looks
 * for records after it has locked the home. So either B sees A's record, or A
 * sees B's name.
 *
 *   SQLite      has one writer: A's look and its COMMIT are in one write
 *               transaction, B's are in another.
 *   MariaDB     A's look locks the row, shared. That reads the newest version at
 *   and MySQL   every isolation level. B locks it alone, and not before A's
 *               end; its first plain read comes later and sees A's record.
 *               So the look may as well be earlier in A's transaction: for an
 *               UPDATE of one row it is a part of the after image (home_join()).
 *   PostgreSQL  A's INSERT locks the table of the home (ROW SHARE) before it
 *               takes its snapshot; B's lock (EXCLUSIVE) excludes that. From
 *               REPEATABLE READ on, A's snapshot may be older than B's
 *               move: there A locks the row as well, which PostgreSQL refuses
 *               if it has changed since. Not always, because a lock on a row
 *               that all share is written to the disk, and each combination of
 *               holders uses up a number (a multixact).
 *
 * A's locks are shared, so branches of one coordinator do not wait for each other.
 * B never waits for a lock, so nobody has to wait behind B.
 *
 * A record is there as long as its branch is undecided, or decided and not yet
 * undone. So no row lock of the old home matters any more when the last is gone.
 *
 * Agents that are older than this table neither look nor lock, but their records
 * count. Where the table cannot be had, all is as with them.
 */

#define PATIENCE_MS 300 /* records of committed branches go within 50 ms */
#define NAP_MS      30

/* What B sees. */
struct owner_row {
	char home[XID_LEN_MAX + 1];     /* "": nobody yet */
	char stranger[XID_LEN_MAX + 1]; /* an undo record of another's, or "" */
	bool busy;                      /* somebody is writing one just now */
};

static bool works(struct at_resource *r)
{
	bool yes;

	pthread_mutex_lock(&r->lock);
	yes = r->has_home;
	pthread_mutex_unlock(&r->lock);
	return yes;
}

static void remember(struct at_resource *r, const char *home)
{
	pthread_mutex_lock(&r->lock);
	memcpy(r->home, home, strlen(home) + 1);
	pthread_mutex_unlock(&r->lock);
}

static bool remembers(struct at_resource *r, const char *home)
{
	bool yes;

	pthread_mutex_lock(&r->lock);
	yes = strcmp(r->home, home) == 0;
	pthread_mutex_unlock(&r->lock);
	return yes;
}

void at_resource_forget_home(struct at_resource *r)
{
	remember(r, "");
}

bool at_resource_has_home(struct at_resource *r)
{
	return works(r);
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

/* ---- looking ---- */

/* Run a text with `param`, or without if it is NULL; the first value goes to
 * `out`, if there is room for it. */
static int run(struct at_resource *r, struct db *db, enum undo_log_text which,
	       const char *param, char *out)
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

static int look(struct at_resource *r, struct db *db, const char *coordinator,
		struct owner_row *s)
{
	int rc = run(r, db, UNDO_HOME_READ, NULL, s->home);

	s->stranger[0] = '\0';
	if (rc == OK && strcmp(s->home, coordinator) != 0)
		rc = run(r, db, UNDO_LOG_STRANGER, coordinator, s->stranger);
	return rc;
}

/* ---- taking over ---- */

/* Somebody writes a record just now, or takes over as well. */
static bool is_busy(const struct db *db)
{
	enum db_class class = db_error(db)->class;

	if (db_dialect(db) == DIALECT_SQLITE) /* anybody who writes anything */
		return false;
	return class == DB_LOCK_TIMEOUT || class == DB_DEADLOCK ||
	       class == DB_SERIALIZATION;
}

/* In a transaction. */
static int move_locked(struct at_resource *r, struct db *db,
		       const char *coordinator, struct owner_row *s)
{
	int rc = run(r, db, UNDO_HOME_LOCK, NULL, NULL);

	if (rc == OK)
		rc = look(r, db, coordinator, s);
	if (rc == OK && strcmp(s->home, coordinator) != 0 && !s->stranger[0])
		rc = run(r, db, UNDO_HOME_MOVE, coordinator, NULL);
	return rc;
}

static int move(struct at_resource *r, struct db *db, const char *coordinator,
		struct owner_row *s)
{
	bool ours = db_state(db) == DB_IDLE;
	int rc = ours ? db_begin(db) : OK;

	if (rc == OK)
		rc = move_locked(r, db, coordinator, s);
	s->busy = rc != OK && is_busy(db);
	if (ours && rc == OK)
		rc = db_commit(db);
	else if (ours && db_rollback(db) != OK)
		return rc;
	if (rc == OK && !s->stranger[0] && strcmp(s->home, coordinator) != 0)
		LOG_INFO("the database has a new home",
			 LOG_S("resource", r->id),
			 LOG_S("coordinator", coordinator),
			 LOG_S("before", s->home));
	return s->busy ? OK : rc;
}

/* One try. OK also if it is refused: then *s says why. */
static int settle(struct at_resource *r, struct db *db, const char *coordinator,
		  struct owner_row *s)
{
	int rc = look(r, db, coordinator, s);

	s->busy = false;
	if (rc != OK || strcmp(s->home, coordinator) == 0 || s->stranger[0])
		return rc;
	/* Somebody may have emptied the table. */
	if (!s->home[0])
		rc = run(r, db, UNDO_HOME_FILL, NULL, NULL);
	return rc == OK ? move(r, db, coordinator, s) : rc;
}

static int refuse(const struct at_resource *r, const char *coordinator,
		  const struct owner_row *s, struct buf *why)
{
	struct bytes home = bytes_of(s->home);
	uint64_t number;

	if (s->stranger[0] &&
	    xid_parse(bytes_of(s->stranger), &home, &number) != OK)
		home = bytes_of(s->stranger);
	if (home.len == 0) {
		buf_put_text(why, "another coordinator is just taking over the "
				  "home of this database; try again");
		return E_DENIED;
	}
	buf_printf(why, "the home of this database is the coordinator %.*s, ",
		   (int)home.len, (const char *)home.data);
	if (s->stranger[0])
		buf_printf(why, "whose transaction %s has an undo record there",
			   s->stranger);
	else
		buf_put_text(why, "which is changing rows there just now");
	buf_printf(why,
		   "; %s does not see its row locks, and can take over when "
		   "nothing of that kind is left. If that coordinator is gone "
		   "for good: UPDATE %.*s_home SET coordinator = '%s'",
		   coordinator, (int)r->log.name.len,
		   (const char *)r->log.name.data, coordinator);
	return E_DENIED;
}

static int claim_with_retry(struct at_resource *r, struct db *db,
			    const char *coordinator, struct owner_row *s)
{
	uint64_t until_ms = clock_ms() + PATIENCE_MS;
	int rc;

	while ((rc = settle(r, db, coordinator, s)) == OK &&
	       (s->busy || s->stranger[0]) && clock_ms() < until_ms)
		clock_sleep_ms(NAP_MS);
	return rc;
}

/* `db` is ours or, if `theirs`, in a transaction of the application. */
static int ask(struct at_resource *r, struct db *db, bool theirs,
	       const char *coordinator, struct buf *why)
{
	struct owner_row s = { .busy = false };
	int rc = theirs ? settle(r, db, coordinator, &s)
			: claim_with_retry(r, db, coordinator, &s);

	if (rc == E_DENIED) {
		at_resource_without_home(r, db_error(db)->message);
		return OK;
	}
	if (rc != OK)
		buf_put_text(why, db_error(db)->message);
	else if (s.busy || s.stranger[0])
		rc = refuse(r, coordinator, &s, why);
	else if (!theirs) /* else it may be rolled back */
		remember(r, coordinator);
	return rc;
}

static int ask_alone(struct at_resource *r, const char *coordinator,
		     struct buf *why)
{
	struct db_error error = { 0 };
	int rc = OK;
	struct db *db = resource_take(r, &error, &rc);

	if (db) {
		rc = ask(r, db, false, coordinator, why);
		resource_give(r, db);
	} else {
		buf_put_text(why, error.message);
	}
	return rc;
}

/* One thread asks. Those that wait meanwhile have the same answer, or many
 * would connect at once and be refused one after the other. */
static int claim_single_flight(struct at_resource *r, const char *coordinator,
			       struct buf *why)
{
	struct asking *a = &r->asking;
	uint64_t since_ms = clock_ms();
	int rc = OK;

	pthread_mutex_lock(&a->lock);
	if (!remembers(r, coordinator) && a->failed_ms <= since_ms) {
		rc = ask_alone(r, coordinator, why);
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

int at_resource_home(struct at_resource *r, struct db *theirs,
		     const char *coordinator, struct buf *why)
{
	if (!works(r) || remembers(r, coordinator))
		return OK;
	return theirs ? ask(r, theirs, true, coordinator, why)
		      : claim_single_flight(r, coordinator, why);
}

/* ---- the table ---- */

void home_set_up(struct at_resource *r, struct db *db)
{
	char home[XID_LEN_MAX + 1];
	int rc = run(r, db, UNDO_HOME_READ, NULL, home);

	r->has_home = true;
	if (rc != OK && r->opt.create_undo_table) {
		rc = db_command(db, r->sql.text[UNDO_HOME_CREATE]);
		if (rc == OK)
			rc = db_command(db, r->sql.text[UNDO_HOME_FILL]);
		/* Another process may have been quicker. */
		if (rc != OK && run(r, db, UNDO_HOME_READ, NULL, home) == OK)
			rc = OK;
	}
	if (rc != OK)
		at_resource_without_home(r, db_error(db)->message);
}
