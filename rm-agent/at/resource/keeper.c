#include "rm-agent/at/resource/resource_impl.h"

#include "base/decimal.h"
#include "base/os/clock.h"
#include "rm-agent/at/capture/agent/publish.h"
#include "rm-agent/at/capture/agent/undo.h"
#include "rm-agent/at/text/server.h"
#include "rm-agent/duty.h"

#include <signal.h>
#include <stdio.h>
#include <time.h>

/*
 * Undo rows that nobody needs any more: of committed branches (soon, many in
 * one statement), defence rows by age, and what a crash has left behind. A
 * row that is not known to be committed is never deleted.
 */

#define FLUSH_MS 50
/* Each DELETE is a commit, which costs more there. It must stay below owner.c's CLAIM_TIMEOUT_MS. */
#define MYSQL_FLUSH_MS 200
#define KEPT_ROWS_MAX  8 /* MySQL: a DELETE of so few stays prepared */
#define PURGE_MS       (10 * 60 * 1000)
#define PURGE_AGAIN_MS (30 * 1000) /* one that failed */
#define LEFT_OVER_S    60 /* a younger row may belong to a running phase two */
#define LEFT_OVER_MAX  500
#define TABLES_MS      2000

int keeper_add(struct at_resource *r, struct bytes xid, uint64_t branch)
{
	struct committed *c;
	int rc = OK;

	pthread_mutex_lock(&r->lock);
	if (r->n_queue == QUEUE_MAX) {
		rc = E_LIMIT;
	} else {
		c = &r->queue[r->n_queue++];
		memset(c, 0, sizeof *c);
		memcpy(c->xid, xid.data,
		       xid.len < XID_LEN_MAX ? xid.len : XID_LEN_MAX);
		c->branch = branch;
	}
	pthread_mutex_unlock(&r->lock);
	return rc;
}

/* ---- deleting ---- */

static bool stopping(struct at_resource *r)
{
	bool yes;

	pthread_mutex_lock(&r->lock);
	yes = r->stopping;
	pthread_mutex_unlock(&r->lock);
	return yes;
}

static int delete_from(const struct undo_log *log, struct db *db,
		       const struct committed *rows, size_t n)
{
	struct value *v;
	struct db_result result;
	struct db_stmt stmt = { .n_params = 2 * n,
				.keep = log->dialect == DIALECT_MYSQL &&
					n <= KEPT_ROWS_MAX };
	struct arena arena;
	struct buf sql;
	int rc = E_NOMEM;

	arena_init(&arena, &mem_heap, 0);
	v = arena_array(&arena, 2 * n, sizeof *v);
	for (size_t i = 0; v && i < n; i++) {
		v[2 * i] = (struct value){ VALUE_TEXT, bytes_of(rows[i].xid) };
		v[2 * i + 1] = value_of_number(&arena, rows[i].branch);
	}
	buf_init(&sql, &arena.as_mem);
	undo_log_put_delete(&sql, log, n);
	if (v && buf_error(&sql) == OK) {
		stmt.sql = buf_bytes(&sql);
		stmt.params = v;
		rc = db_exec(db, &stmt, &arena, &result);
	}
	arena_fini(&arena);
	return rc == OK ? OK : resource_fail(db, rc, "deleting undo rows");
}

static int delete_rows(struct at_resource *r, struct db *db,
		       const struct committed *rows, size_t n)
{
	int rc = delete_from(&r->log, db, rows, n);

	if (rc == OK && at_resource_guard(r))
		rc = delete_from(&r->guard_log, db, rows, n);
	return rc;
}

static size_t batch(struct at_resource *r)
{
	size_t n;

	pthread_mutex_lock(&r->lock);
	n = r->n_queue < UNDO_LOG_DELETE_MAX ? r->n_queue : UNDO_LOG_DELETE_MAX;
	pthread_mutex_unlock(&r->lock);
	return n;
}

/* Only one thread takes from the front, so what batch() saw stays there; the
 * array never moves. */
static void drop_batch(struct at_resource *r, size_t n)
{
	pthread_mutex_lock(&r->lock);
	memmove(r->queue, r->queue + n, (r->n_queue - n) * sizeof *r->queue);
	r->n_queue -= n;
	r->deleted += n;
	pthread_mutex_unlock(&r->lock);
}

int at_resource_flush(struct at_resource *r)
{
	struct db_error error;
	struct db *db;
	size_t n;
	int rc = OK;

	/* Without the table, the records are gone already. */
	if (r->only_capture) {
		pthread_mutex_lock(&r->flushing);
		drop_batch(r, batch(r));
		pthread_mutex_unlock(&r->flushing);
		return OK;
	}
	if (batch(r) == 0)
		return OK;
	db = resource_take(r, &error, &rc);
	if (!db)
		return agent_fail(rc, "connecting: %s", error.message);
	pthread_mutex_lock(&r->flushing);
	while (rc == OK && (n = batch(r)) > 0) {
		rc = delete_rows(r, db, r->queue, n);
		if (rc == OK)
			drop_batch(r, n);
	}
	pthread_mutex_unlock(&r->flushing);
	resource_give(r, db);
	return rc;
}

/* ---- purge ---- */

static int purge_defence(struct at_resource *r, struct db *db,
			 struct arena *arena)
{
	struct value v[2] = {
		value_of_number(arena, (uint64_t)r->opt.undo_keep_days * 86400),
		value_of_number(arena, 1000)
	};
	struct db_stmt stmt = { .sql = bytes_of(r->sql.text[UNDO_LOG_PURGE]),
				.params = v,
				.n_params = 2 };
	struct db_result result;
	int rc;

	do {
		rc = db_exec(db, &stmt, arena, &result);
	} while (rc == OK && result.affected >= 1000);
	return rc == OK ? OK
			: resource_fail(db, rc, "deleting rollback fences");
}

struct left_over {
	unsigned age_s;              /* of the youngest row to look at */
	char stays[XID_LEN_MAX + 1]; /* the xid of a row that stays */
	size_t skip;                 /* rows in front that stay */
	bool more;
	size_t unknown; /* whose outcome the coordinator cannot know */
	char xid[XID_LEN_MAX + 1]; /* one of them */
};

/* E_NOTFOUND: the coordinator knows nothing of it any more. E_UNKNOWN: and
 * cannot know, as its store may have been restored. Either row stays. */
static int ask_committed(const struct at_resource *r, const char *xid,
			 struct left_over *l, bool *committed)
{
	int status = 0;
	int rc = r->link.status(r->link.ctx, xid, &status);

	*committed = rc == OK &&
		     (status == GTX_COMMITTED || status == GTX_COMMITTING ||
		      status == GTX_ASYNC_COMMITTING ||
		      status == GTX_COMMIT_RETRYING);
	if (rc == E_UNKNOWN && l->unknown++ == 0)
		memcpy(l->xid, xid, strlen(xid) + 1);
	return rc == E_NOTFOUND || rc == E_UNKNOWN ? OK : rc;
}

/* The branch of a listed row; false: not one that we have written. */
static bool read_branch(const struct db_result *result, size_t row,
			struct committed *out)
{
	struct bytes xid = db_value(result, row, 0).data;
	struct bytes branch = db_value(result, row, 1).data;

	*out = (struct committed){ .branch = 0 };
	if (xid.len > XID_LEN_MAX)
		return false;
	memcpy(out->xid, xid.data, xid.len);
	return decimal_read(branch, UINT64_MAX, &out->branch);
}

/* Rows in front that must stay are skipped, so that many unfinished
 * transactions do not hide a finished one behind them. A coordinator that
 * does not answer is asked once, not for every row. */
static int purge_some(struct at_resource *r, struct db *db, struct arena *arena,
		      struct left_over *l)
{
	struct value v[2] = { value_of_number(arena, l->age_s),
			      value_of_number(arena, l->skip + LEFT_OVER_MAX) };
	struct db_stmt stmt = { .sql = bytes_of(r->sql.text[UNDO_LOG_LIST_OLD]),
				.params = v,
				.n_params = 2 };
	struct db_result result;
	int rc = db_exec(db, &stmt, arena, &result);

	if (rc != OK)
		return resource_fail(db, rc, "listing undo rows");
	l->more = result.n_rows == l->skip + LEFT_OVER_MAX;
	for (size_t i = l->skip; rc == OK && i < result.n_rows; i++) {
		struct committed c;
		bool gone = false;

		if (read_branch(&result, i, &c))
			rc = ask_committed(r, c.xid, l, &gone);
		if (rc == OK && gone)
			rc = delete_rows(r, db, &c, 1);
		else if (*c.xid)
			memcpy(l->stays, c.xid, sizeof l->stays);
		l->skip += rc == OK && !gone;
	}
	return rc;
}

static int purge_left_over(struct at_resource *r, struct db *db,
			   struct arena *arena)
{
	struct left_over l = { .age_s = LEFT_OVER_S, .more = true };
	int rc = OK;

	while (rc == OK && l.more && !stopping(r)) {
		arena_reset(arena);
		rc = purge_some(r, db, arena, &l);
	}
	if (l.unknown > 0)
		LOG_ERROR("undo rows of transactions with an unknown outcome "
			  "stay until a person decides",
			  LOG_S("resource", r->id), LOG_U("rows", l.unknown),
			  LOG_S("xid", l.xid));
	return rc;
}

int keeper_purge(struct at_resource *r)
{
	struct db_error error;
	struct arena arena;
	int rc = OK;
	struct db *db = resource_take(r, &error, &rc);

	if (!db)
		return agent_fail(rc, "connecting: %s", error.message);
	arena_init(&arena, &mem_heap, 0);
	rc = purge_defence(r, db, &arena);
	if (rc == OK)
		rc = purge_left_over(r, db, &arena);
	arena_fini(&arena);
	resource_give(r, db);
	return rc;
}

int at_resource_sweep(struct at_resource *r, struct db *db, struct buf *stays)
{
	struct left_over l = { .more = !r->only_capture };
	struct arena arena;
	int rc = at_resource_flush(r);

	arena_init(&arena, &mem_heap, 0);
	while (rc == OK && l.more) {
		arena_reset(&arena);
		rc = purge_some(r, db, &arena, &l);
	}
	arena_fini(&arena);
	buf_put_text(stays, l.stays);
	return rc == OK ? buf_error(stays) : rc;
}

/* ---- the thread ---- */

enum keeper_duty {
	DUTY_SERVER,
	DUTY_FLUSH,
	DUTY_PURGE,
	DUTY_PUBLISH,
	DUTY_SWEEP,
	DUTY_ADMIN,
	DUTY_WAITERS,
	DUTY_TABLES,
	DUTY_LIST,
	DUTIES,
};

static const char *const duty_names[DUTIES] = {
	[DUTY_SERVER] = "checking the server",
	[DUTY_FLUSH] = "cleaning up after commits",
	[DUTY_PURGE] = "purging the undo table",
	[DUTY_PUBLISH] = "admitting direct connections",
	[DUTY_SWEEP] = "the sweep for orphaned rows",
	[DUTY_ADMIN] = "the check of capture's admin",
	[DUTY_WAITERS] = "looking for waiters and drains",
	[DUTY_TABLES] = "checking the undo table",
	[DUTY_LIST] = "reporting the list of tables",
};

/* A standby has no duties, and a server that is down is one problem instead of several. It is
 * none if the handle has further servers for the resource, as after a failover. */
static void watch_reachability(struct at_resource *r, struct duty *duties)
{
	struct treaty *t = r->link.treatyd;
	int rc = OK;

	if (t && !identity_is_reachable(r->identity) &&
	    !identity_next(r->identity) &&
	    agent_resource_find(t, bytes_of(r->id)) == r)
		rc = agent_fail(
			E_IO,
			"it is down, or refuses phase two's login or queries");
	duty_note(&duties[DUTY_SERVER], rc);
	if (identity_version(r->identity) == 0)
		for (int i = DUTY_SERVER + 1; i < DUTIES; i++)
			duty_note(&duties[i], OK);
}

/* The handle may have met a replica first, and this server afterwards. */
static void offer_once_writable(struct at_resource *r)
{
	struct treaty *t = r->link.treatyd;
	struct at_resource *first =
		t ? agent_resource_find(t, bytes_of(r->id)) : NULL;

	if (first && first->awaits_primary &&
	    identity_version(r->identity) != 0 &&
	    agent_resource_announce(t, bytes_of(r->id)) == OK)
		first->awaits_primary = false;
}

/* A demoted server's resource stays offered, so that a transaction which has no other agent
 * learns why it waits. The coordinator prefers other agents, and does not count this one. */
static void report_demotion(struct at_resource *first)
{
	struct treaty *t = first->link.treatyd;
	bool has_standby = false, has_primary = false;

	if (!t || agent_resource_find(t, bytes_of(first->id)) != first)
		return;
	for (struct at_resource *r = first; r; r = identity_next(r->identity)) {
		has_standby |= identity_is_standby(r->identity);
		has_primary |= identity_version(r->identity) != 0;
	}
	(void)!agent_resource_set_read_only(t, bytes_of(first->id),
					    has_standby && !has_primary);
}

bool keeper_nap(struct at_resource *r, uint64_t ms)
{
	struct timespec t;
	bool goes_on;

	clock_gettime(CLOCK_MONOTONIC, &t);
	t.tv_sec += (time_t)(ms / 1000);
	t.tv_nsec += (long)(ms % 1000) * 1000000;
	if (t.tv_nsec >= 1000000000) {
		t.tv_sec++;
		t.tv_nsec -= 1000000000;
	}
	pthread_mutex_lock(&r->lock);
	if (!r->stopping)
		pthread_cond_timedwait(&r->changed, &r->lock, &t);
	goes_on = !r->stopping;
	pthread_mutex_unlock(&r->lock);
	return goes_on;
}

/* The next purge. What a crash just before our start has left was too young for
 * the first, and keeps other coordinators from the database. */
static uint64_t purge_in_ms(int rc, bool *first)
{
	bool soon = *first;

	if (rc != OK)
		return PURGE_AGAIN_MS;
	*first = false;
	return soon ? (LEFT_OVER_S + 5) * 1000 : PURGE_MS;
}

/* Notices an install even while no statement runs, for the sake of phase two. */
static void watch_capture(struct at_resource *r, struct duty *duties,
			  uint64_t *swept_ms)
{
	/* A sweep can wait long for the coordinator. So after an outage it follows the
	 * publication, without which direct connections cannot write. */
	const bool due = clock_ms() - *swept_ms >= CAPTURE_SWEEP_MS &&
			 identity_is_reachable(r->identity);
	int rc = capture_publish(r, due);

	if (!due)
		return;
	duty_note(&duties[DUTY_PUBLISH], rc);
	duty_note(&duties[DUTY_SWEEP], capture_sweep(r));
	duty_note(&duties[DUTY_ADMIN], capture_check_admin(r));
	*swept_ms = clock_ms();
}

/* On SQLite even a read could make the application's commit fail, so only writes look. */
static void watch_tables(struct at_resource *r, struct duty *duty,
			 uint64_t *checked_ms)
{
	struct db_error error;
	struct db *db;
	int rc;

	if (server_facts[r->log.dialect].single_writer ||
	    clock_ms() - *checked_ms < TABLES_MS)
		return;
	db = resource_take(r, &error, &rc);
	if (db) {
		keeper_watch_durability(r, db);
		rc = undo_table_watch(r, db);
		resource_give(r, db);
	} else {
		(void)agent_fail(rc, "connecting: %s", error.message);
	}
	duty_note(duty, rc);
	*checked_ms = clock_ms();
}

/* After a failover, other databases' connections lock this one's rows under a second id. */
static void watch_list(struct at_resource *r, struct duty *duty,
		       uint64_t *listed_ms)
{
	char server[INSTANCE_TEXT_MAX],
		alias[sizeof server + sizeof r->database];
	const char *ids[] = { r->id, NULL, NULL };
	struct db_error error;
	struct db *db;
	int rc;

	if (!resource_may_have_list(r) || !identity_is_holder(r->identity) ||
	    !identity_is_reachable(r->identity) ||
	    (clock_ms() - *listed_ms < TABLES_MS &&
	     !list_copy_is_old(&r->listed) &&
	     !list_copy_is_unreported(&r->listed, r->link.treatyd)))
		return;
	*listed_ms = clock_ms();
	db = resource_take_unchecked(r, &error, &rc);
	if (!db) /* watch_tables() reports that */
		return;
	identity_lock_prefix(r->identity, server);
	(void)snprintf(alias, sizeof alias, "%s%s", server, r->database);
	if (server[0] && strcmp(alias, r->id) != 0)
		ids[1] = alias;
	rc = list_copy_read(&r->listed, db);
	duty_note(duty,
		  rc == OK ? list_copy_report(&r->listed, db, r->link.treatyd,
					      r->database, ids)
			   : resource_fail(db, rc, "reading " LISTED_TABLE));
	resource_give(r, db);
}

static void *keep(void *arg)
{
	struct at_resource *r = arg;
	const uint64_t flush_ms =
		r->log.dialect == DIALECT_MYSQL ? MYSQL_FLUSH_MS : FLUSH_MS;
	uint64_t pause_ms = flush_ms, since_purge_ms = PURGE_MS;
	uint64_t swept_ms = clock_ms(), checked_ms = swept_ms;
	uint64_t polled_ms = 0, listed_ms = swept_ms;
	struct duty duties[DUTIES];
	bool first = true;

	for (int i = 0; i < DUTIES; i++)
		duties[i] = (struct duty){ .t = r->link.treatyd,
					   .resource = r->id,
					   .what = duty_names[i] };
	while (!stopping(r)) {
		int rc = at_resource_flush(r);

		duty_note(&duties[DUTY_FLUSH], rc);
		if (r->only_capture)
			duty_note(&duties[DUTY_PURGE], OK);
		if (rc == OK && since_purge_ms >= PURGE_MS &&
		    !r->only_capture) {
			rc = keeper_purge(r);
			duty_note(&duties[DUTY_PURGE], rc);
			since_purge_ms = PURGE_MS - purge_in_ms(rc, &first);
		}
		if (rc == OK)
			pause_ms = flush_ms;
		else if (pause_ms < 5000)
			pause_ms *= 2;
		if (rc != OK)
			LOG_WARN("deleting undo rows failed, is tried again",
				 LOG_S("resource", r->id),
				 LOG_S("error", err_name(rc)));
		watch_capture(r, duties, &swept_ms);
		if (clock_ms() - polled_ms >= CAPTURE_POLL_MS) {
			polled_ms = clock_ms();
			duty_note(&duties[DUTY_WAITERS],
				  capture_report_waiters(r));
		}
		watch_tables(r, &duties[DUTY_TABLES], &checked_ms);
		watch_list(r, &duties[DUTY_LIST], &listed_ms);
		watch_reachability(r, duties);
		report_demotion(r);
		offer_once_writable(r);
		resource_trim_pool(r, POOL_MAX, POOL_BURST_MS);
		(void)keeper_nap(r, pause_ms);
		since_purge_ms += pause_ms;
	}
	for (int i = 0; i < DUTIES; i++)
		duty_note(&duties[i], OK);
	return NULL;
}

int keeper_start(struct at_resource *r)
{
	sigset_t every, old;
	int rc;

	if (r->opt.no_thread)
		return OK;
	/* The program's signals are not for our threads. */
	(void)sigfillset(&every);
	(void)pthread_sigmask(SIG_SETMASK, &every, &old);
	rc = pthread_create(&r->thread, NULL, keep, r);
	r->has_thread = rc == 0;
	/* The keeper's duties can wait long for the coordinator or for a lock. */
	if (rc == 0 && r->link.treatyd) {
		rc = pthread_create(&r->watch.thread, NULL, wait_watch_run, r);
		r->watch.has_thread = rc == 0;
	}
	(void)pthread_sigmask(SIG_SETMASK, &old, NULL);
	return rc == 0 ? OK : E_IO;
}

void keeper_stop(struct at_resource *r)
{
	pthread_mutex_lock(&r->lock);
	r->stopping = true;
	pthread_cond_broadcast(&r->changed);
	pthread_mutex_unlock(&r->lock);
	if (r->has_thread)
		pthread_join(r->thread, NULL);
	if (r->watch.has_thread)
		pthread_join(r->watch.thread, NULL);
	r->has_thread = r->watch.has_thread = false;
	if (at_resource_flush(r) != OK)
		LOG_WARN("undo rows of committed branches are left for the "
			 "next start",
			 LOG_S("resource", r->id));
}

/* ---- durability ---- */

/*
 * Refuses new branches on a MySQL or MariaDB server that acknowledges a commit before it is
 * on disk. A crash there could lose one branch of a committed transaction.
 *
 * Those settings are global, so a session cannot override them, as it does on PostgreSQL. The
 * keeper reads them every few seconds, and a branch reads them only after a bad verdict.
 */

/* MariaDB's value 3 syncs more often than 1. */
static const char weak_setting_sql[] =
	"SELECT CASE WHEN @@innodb_flush_log_at_trx_commit NOT IN (1, 3)"
	" THEN 'innodb_flush_log_at_trx_commit'"
	" WHEN @@log_bin AND @@sync_binlog <> 1 THEN 'sync_binlog' ELSE '' END LIMIT 1";

static bool needs_durability(const struct at_resource *r)
{
	return r->log.dialect == DIALECT_MYSQL && !r->link.weak_durability;
}

/* *name is a setting that must be 1 and is not, or empty. It lives in the arena. */
static int find_weak_setting(struct at_resource *r, struct db *db,
			     struct arena *arena, struct bytes *name)
{
	const struct db_stmt stmt = { .sql = bytes_of(weak_setting_sql) };
	struct db_result found;
	const int rc = db_exec(db, &stmt, arena, &found);

	if (rc != OK)
		return rc;
	if (found.n_rows != 1)
		return E_CORRUPT;
	*name = db_value(&found, 0, 0).data;
	r->is_durable = name->len == 0;
	return OK;
}

void keeper_watch_durability(struct at_resource *r, struct db *db)
{
	struct arena arena;
	struct bytes name;

	if (!needs_durability(r))
		return;
	arena_init(&arena, &mem_heap, 0);
	(void)find_weak_setting(r, db, &arena, &name);
	arena_fini(&arena);
}

int at_resource_check_durability(struct at_resource *r)
{
	struct bytes name = { 0 };
	struct db_error error;
	struct arena arena;
	struct db *db;
	int rc;

	if (!needs_durability(r) || r->is_durable)
		return OK;
	db = resource_take(r, &error, &rc);
	if (!db)
		return agent_fail(rc, "connecting: %s", error.message);
	arena_init(&arena, &mem_heap, 0);
	rc = find_weak_setting(r, db, &arena, &name);
	if (rc != OK)
		rc = resource_fail(db, rc, "reading the server's settings");
	else if (name.len > 0)
		rc = agent_fail(
			E_UNSUPPORTED,
			"refused: a crash of this server could lose a branch of a committed transaction; set %.*s = 1, or accept that loss with the setting weak_durability",
			SPAN(name));
	arena_fini(&arena);
	resource_give(r, db);
	return rc;
}
