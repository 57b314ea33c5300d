/*
 * InnoDB's row lock waits, on MariaDB and MySQL.
 *
 * information_schema.innodb_trx is one cache for the whole server, which is refreshed only after
 * 100 ms without any reader. So it can be arbitrarily old. Treaty's query has the server's time in
 * its text, and the cache lists the query that has refreshed it. That bounds the cache's age, even
 * if another process has refreshed it.
 */

#include "rm-agent/db/wait_source.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "base/hash.h"
#include "rm-agent/db/my/my.h"
#include "rm-agent/db/my/my_grants.h"

#include <stdio.h>
#include <stdlib.h>

#define STAMP "SELECT /* treaty waits at "
/* A name may itself contain an at sign. */
#define OWN_USER                                                               \
	"CAST(LEFT(USER(), CHAR_LENGTH(USER()) - LOCATE('@', REVERSE(USER()))) AS BINARY)"

#define ER_NO_SUCH_THREAD 1094

enum { SERVER_MS, SERVER_HAS_SCHEMA, SERVER_USER };
enum { TRX_ID, TRX_SESSION, TRX_STARTED, TRX_AWAITED, TRX_LOCKS, TRX_QUERY };
enum { WAIT_TRX, WAIT_LOCK, BLOCKING_TRX, BLOCKING_LOCK };

struct innodb_trx {
	uint64_t id; /* MariaDB: 0 if it has only shared locks */
	uint64_t session;
	uint64_t wait;        /* see wait_edge.wait */
	struct bytes awaited; /* the lock's id; empty: it does not wait */
	bool has_locks, may_cancel, has_edge;
};

struct innodb_view {
	struct db *db;
	struct arena *arena;
	struct innodb_trx *trxs; /* sorted by id */
	size_t n_trxs;
	uint64_t stamp_ms; /* the cache is no older, by the server's clock */
	bool has_waiter;
	struct buf edges; /* of struct wait_edge */
};

static int query_view(struct innodb_view *v, const char *sql,
		      struct db_result *out)
{
	return my_query(my_of(v->db), bytes_of(sql), v->arena, out);
}

static uint64_t number_in(const struct db_result *r, size_t row, size_t column)
{
	return decimal_prefix(db_value(r, row, column).data);
}

/* E_DENIED: MySQL runs without the performance schema, so its table of waits is empty. */
static int read_server(struct innodb_view *v, struct db_result *out)
{
	const int rc = query_view(
		v,
		"SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000,"
		" @@performance_schema + 0, " OWN_USER MY_ALL_ROWS,
		out);

	return rc == OK && !db_is_mariadb(v->db) &&
			       number_in(out, 0, SERVER_HAS_SCHEMA) == 0
		       ? E_DENIED
		       : rc;
}

/* ---- transactions ---- */

static int compare_trx_ids(const void *a, const void *b)
{
	const uint64_t x = ((const struct innodb_trx *)a)->id;
	const uint64_t y = ((const struct innodb_trx *)b)->id;

	return (x > y) - (x < y);
}

static int read_trxs(struct innodb_view *v, uint64_t now_ms)
{
	struct db_result r;
	char sql[400];
	int rc;

	(void)snprintf(
		sql, sizeof sql,
		STAMP
		"%llu */ trx_id, trx_mysql_thread_id, trx_started, trx_requested_lock_id,"
		" trx_lock_structs, LEFT(trx_query, 48) FROM information_schema.innodb_trx" MY_ALL_ROWS,
		(unsigned long long)now_ms);
	/* The cache lists only sessions that have a transaction in InnoDB. */
	rc = db_command(v->db, "START TRANSACTION WITH CONSISTENT SNAPSHOT");
	if (rc == OK)
		rc = query_view(v, sql, &r);
	if (rc != OK)
		return rc;
	v->trxs = arena_array(v->arena, r.n_rows + 1, sizeof *v->trxs);
	if (!v->trxs)
		return E_NOMEM;
	for (size_t i = 0; i < r.n_rows; i++) {
		const struct bytes query = db_value(&r, i, TRX_QUERY).data;
		struct innodb_trx *t = &v->trxs[v->n_trxs++];

		t->id = number_in(&r, i, TRX_ID);
		t->session = number_in(&r, i, TRX_SESSION);
		t->awaited = db_value(&r, i, TRX_AWAITED).data;
		t->wait = hash_bytes(hash_bytes(t->id, t->awaited),
				     db_value(&r, i, TRX_STARTED).data);
		t->has_locks = number_in(&r, i, TRX_LOCKS) > 0;
		v->has_waiter |= t->awaited.len > 0;
		if (bytes_has_prefix(query, BYTES(STAMP))) {
			const uint64_t ms = decimal_prefix(
				bytes_from(query, strlen(STAMP)));

			v->stamp_ms = ms > v->stamp_ms ? ms : v->stamp_ms;
		}
	}
	qsort(v->trxs, v->n_trxs, sizeof *v->trxs, compare_trx_ids);
	return OK;
}

/* Whether KILL QUERY may name the sessions of other users. */
static int read_is_admin(struct innodb_view *v, bool *is_admin)
{
	static const char *const privileges[] = { "SUPER", "CONNECTION_ADMIN",
						  "CONNECTION ADMIN" };
	struct my_grants grants = { 0 };
	const int rc = query_view(v, "SHOW GRANTS", &grants.lines);

	*is_admin = false;
	for (size_t i = 0; rc == OK && i < ARRAY_LEN(privileges); i++)
		*is_admin |= my_grants_allow(&grants, privileges[i], BYTES(""),
					     BYTES(""));
	return rc;
}

static int find_cancellable(struct innodb_view *v)
{
	struct db_result own = { 0 };
	bool is_admin;
	int rc = read_is_admin(v, &is_admin);

	if (rc == OK && !is_admin)
		rc = query_view(
			v,
			"SELECT id FROM information_schema.processlist WHERE command <> 'Sleep'"
			" AND CAST(user AS BINARY) = " OWN_USER MY_ALL_ROWS,
			&own);
	for (struct innodb_trx *t = v->trxs; t < v->trxs + v->n_trxs; t++) {
		t->may_cancel = is_admin;
		for (size_t i = 0; t->awaited.len > 0 && i < own.n_rows; i++)
			t->may_cancel |= number_in(&own, i, 0) == t->session;
	}
	return rc;
}

/* ---- edges ---- */

/* NULL if it has ended, or if several transactions without an id might be the one. */
static struct innodb_trx *find_trx(const struct innodb_view *v, uint64_t id,
				   const struct innodb_trx *except)
{
	const struct innodb_trx key = { .id = id };
	struct innodb_trx *found = NULL;

	if (id != 0)
		return bsearch(&key, v->trxs, v->n_trxs, sizeof key,
			       compare_trx_ids);
	for (size_t i = 0; i < v->n_trxs && v->trxs[i].id == 0; i++) {
		if (!v->trxs[i].has_locks || &v->trxs[i] == except)
			continue;
		if (found)
			return NULL;
		found = &v->trxs[i];
	}
	return found;
}

static void add_edge(struct innodb_view *v, struct innodb_trx *waiter,
		     uint64_t holder)
{
	const struct wait_edge edge = { .waiter = waiter->session,
					.holder = holder,
					.wait = waiter->wait,
					.may_cancel = waiter->may_cancel };

	buf_put(&v->edges,
		(struct bytes){ (const uint8_t *)&edge, sizeof edge });
	waiter->has_edge = true;
}

/* Adds the edges to the holders, or with `queued` one to a request that is ahead in the queue. */
static void add_edges(struct innodb_view *v, const struct db_result *waits,
		      bool queued)
{
	for (size_t i = 0; i < waits->n_rows; i++) {
		const uint64_t id = number_in(waits, i, WAIT_TRX);
		struct innodb_trx *t = id ? find_trx(v, id, NULL) : v->trxs;

		/* Waiters without an id are told apart by the awaited lock. */
		for (; t && t < v->trxs + v->n_trxs && t->id == id; t++) {
			const struct innodb_trx *blocker;

			if ((queued && t->has_edge) ||
			    !bytes_equal(t->awaited,
					 db_value(waits, i, WAIT_LOCK).data))
				continue;
			blocker = find_trx(v, number_in(waits, i, BLOCKING_TRX),
					   t);
			if (blocker &&
			    queued == bytes_equal(
					      blocker->awaited,
					      db_value(waits, i, BLOCKING_LOCK)
						      .data))
				add_edge(v, t, blocker->session);
		}
	}
}

/* MySQL's BLOCKING_THREAD_ID is of no use: for a new row, it is the waiter's. Its table is not
 * cached, and scans all locks, so without a waiter the query only tests the privilege. */
static int query_waits(struct innodb_view *v, struct db_result *out)
{
	char sql[400];

	(void)snprintf(
		sql, sizeof sql, "SELECT DISTINCT %s%s",
		db_is_mariadb(v->db)
			? "requesting_trx_id, requested_lock_id, blocking_trx_id, blocking_lock_id"
			  " FROM information_schema.innodb_lock_waits"
			: "requesting_engine_transaction_id, requesting_engine_lock_id,"
			  " blocking_engine_transaction_id, blocking_engine_lock_id"
			  " FROM performance_schema.data_lock_waits",
		v->has_waiter ? MY_ALL_ROWS : " LIMIT 0");
	return query_view(v, sql, out);
}

static int read_edges(struct innodb_view *v)
{
	struct db_result waits;
	int rc = query_waits(v, &waits);

	if (rc == OK && v->has_waiter)
		rc = find_cancellable(v);
	if (rc != OK)
		return rc;
	add_edges(v, &waits, false);
	add_edges(v, &waits, true);
	/* A wait for an unknown holder must still end with its global transaction. */
	for (struct innodb_trx *t = v->trxs; t < v->trxs + v->n_trxs; t++)
		if (t->awaited.len > 0 && !t->has_edge)
			add_edge(v, t, 0);
	return buf_error(&v->edges);
}

static int list_innodb_waits(struct db *db, uint64_t age_ms,
			     struct arena *arena, struct wait_edge **out,
			     size_t *n)
{
	struct innodb_view v = { .db = db, .arena = arena };
	struct db_result now;
	int rc = read_server(&v, &now);

	buf_init(&v.edges, &arena->as_mem);
	if (rc == OK)
		rc = read_trxs(&v, number_in(&now, 0, SERVER_MS));
	if (rc == OK)
		rc = read_edges(&v);
	if (db_state(db) == DB_IN_TX &&
	    db_command(db, "COMMIT AND NO CHAIN NO RELEASE") != OK)
		return db_error(db)->err;
	if (rc != OK)
		return rc;
	if (v.stamp_ms + age_ms < number_in(&now, 0, SERVER_MS))
		return E_AGAIN;
	*out = (struct wait_edge *)(void *)v.edges.data;
	*n = v.edges.len / sizeof **out;
	return OK;
}

/* The cache cannot tell so soon whether the wait is over. */
static int kill_query(struct db *db, const struct wait_edge *edge, bool *done)
{
	char sql[40];
	int rc;

	(void)snprintf(sql, sizeof sql, "KILL QUERY %llu",
		       (unsigned long long)edge->waiter);
	rc = db_command(db, sql);
	*done = rc == OK;
	return rc != OK && db_error(db)->native == ER_NO_SUCH_THREAD ? OK : rc;
}

const struct wait_source my_wait_source = { list_innodb_waits, kill_query };

/* Only for MySQL, which lists dynamic privileges by name, also after GRANT ALL. */
static int read_is_system_user(struct innodb_view *v, bool *out)
{
	struct my_grants grants = { 0 };
	const int rc = query_view(v, "SHOW GRANTS", &grants.lines);

	*out = rc == OK &&
	       my_grants_allow(&grants, "SYSTEM_USER", BYTES(""), BYTES(""));
	return rc;
}

const char *my_wait_source_needs(struct db *db)
{
	struct arena arena;
	struct innodb_view v = { .db = db, .arena = &arena };
	bool is_system_user;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = read_is_system_user(&v, &is_system_user);
	arena_fini(&arena);
	return rc != OK         ? "unknown"
	       : is_system_user ? "system_user"
				: "nothing";
}

const char *my_wait_source_lacks(struct db *db, const char *user)
{
	struct arena arena;
	struct innodb_view v = { .db = db, .arena = &arena };
	const char *tested = "performance_schema";
	struct db_result server, any;
	bool may_cancel = true, may_cancel_all = true;
	int rc;

	if (!db_facts(db).session)
		return "direct_connection";
	arena_init(&arena, &mem_heap, 0);
	rc = read_server(&v, &server);
	if (rc == OK) {
		tested = "process";
		rc = query_view(
			&v,
			"SELECT 1 FROM information_schema.innodb_trx LIMIT 1",
			&any);
	}
	if (rc == OK) {
		tested = "data_lock_waits";
		rc = query_waits(&v, &any);
	}
	if (rc == OK && user &&
	    !bytes_equal(db_value(&server, 0, SERVER_USER).data,
			 bytes_of(user))) {
		rc = read_is_admin(&v, &may_cancel);
		if (rc == OK && !db_is_mariadb(db))
			rc = read_is_system_user(&v, &may_cancel_all);
	}
	arena_fini(&arena);
	if (rc != OK)
		return rc == E_DENIED ? tested : "unknown";
	if (!may_cancel)
		return "connection_admin";
	return may_cancel_all ? "nothing" : "nothing_but_system_user";
}
