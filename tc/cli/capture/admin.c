#include "tc/cli/capture/admin.h"

#include "base/os/clock.h"
#include "tc/cli/database.h"
#include "tc/cli/say.h"

#include <libpq-fe.h>
#include <stdio.h>

#define LOCK_MS 200
/* Now and then a longer wait, because autovacuum yields only after deadlock_timeout. */
#define LONG_LOCK_MS    1200
#define LONG_LOCK_EVERY 5
#define PAUSE_MS        500
#define POLL_MS         10
#define NOTICE_MS       (CAPTURE_POLL_MS + 200)
#define DRAIN_MS                                                               \
	2000 /* for so long at most, new global transactions cannot write */

static int refuse_dialect(void)
{
	complain(
		"capture needs PostgreSQL; on this database, AT mode uses the parser");
	return EXIT_USAGE;
}

int admin_connect(struct admin *a, struct cli *c, const char *dsn,
		  const char *wait)
{
	int rc;

	*a = (struct admin){ .cli = c };
	if (!parse_span(wait, &a->wait_ms)) {
		complain("--wait %s: expected a time, such as 30s or 5m", wait);
		return EXIT_USAGE;
	}
	rc = database_open(c, dsn, "the database", &a->db);
	if (rc != EXIT_OK)
		return rc;
	if (db_dialect(a->db) == DIALECT_SQLITE)
		return refuse_dialect();
	if (admin_is_mysql(a) && !*db_facts(a->db).database) {
		complain("the DSN names no database; append /NAME");
		return EXIT_USAGE;
	}
	return EXIT_OK;
}

int admin_read_state(struct admin *a)
{
	if (capture_read_state(a->db, &a->state) == OK)
		return EXIT_OK;
	complain(
		"looking for capture: %s%s", db_error(a->db)->message,
		db_error(a->db)->class == DB_PERMISSION
			? "; as the admin, run \"treaty at install\" to repair it"
			: "");
	return EXIT_FAILED;
}

int admin_open(struct admin *a, struct cli *c, const char *dsn,
	       const char *wait)
{
	const int rc = admin_connect(a, c, dsn, wait);

	if (rc != EXIT_OK)
		return rc;
	return admin_is_mysql(a) ? refuse_dialect() : admin_read_state(a);
}

int admin_attempt(struct admin *a, const char *sql, unsigned lock_ms)
{
	char limits[100];
	const char *detail;
	PGresult *r;
	int rc = db_begin(a->db);

	a->detail = NULL;
	(void)snprintf(
		limits, sizeof limits,
		"SET LOCAL lock_timeout = %u; SET LOCAL treaty.lock_wait = '%ums'",
		lock_ms, lock_ms);
	for (int i = 0; rc == OK && i < 2; i++) {
		r = PQexec(db_pg(a->db), i == 0 ? limits : sql);
		if (PQresultStatus(r) != PGRES_COMMAND_OK &&
		    PQresultStatus(r) != PGRES_TUPLES_OK)
			rc = db_native_error(a->db, r, true);
		/* A list does not fit into the error's message. */
		detail = PQresultErrorField(r, PG_DIAG_MESSAGE_DETAIL);
		if (detail && strcmp(db_error(a->db)->sqlstate, "55000") == 0)
			a->detail =
				arena_text(&a->cli->arena, bytes_of(detail));
		PQclear(r);
	}
	if (rc == OK)
		return db_commit(a->db);
	return db_rollback(a->db) == OK ? rc : E_CLOSED;
}

static bool was_busy(const struct admin *a)
{
	const struct db_error *e = db_error(a->db);

	return e->class == DB_LOCK_TIMEOUT || e->class == DB_DEADLOCK ||
	       e->class == DB_SERIALIZATION ||
	       strcmp(e->sqlstate, "55006") == 0;
}

static int complain_of(struct admin *a, const char *what)
{
	const struct db_error *e = db_error(a->db);

	complain(
		"%s: %s%s", what, e->message,
		e->class == DB_PERMISSION
			? "; connect as a superuser, or as the admin role of a managed service"
		: e->class == DB_LOCK_TIMEOUT
			? "; end the long transaction that uses it, or raise --wait, and run the command again"
			: "");
	for (const char *line = a->detail; line && *line;) {
		const size_t len = strcspn(line, "\n");

		complain("%.*s", (int)len, line);
		line += len + (line[len] != '\0');
	}
	return was_busy(a) || strcmp(e->sqlstate, "55000") == 0 ? EXIT_REFUSED
								: EXIT_FAILED;
}

int admin_run(struct admin *a, const char *sql, const char *what)
{
	const uint64_t until_ms = clock_ms() + a->wait_ms;

	for (unsigned n = 1;; n++) {
		if (admin_attempt(a, sql,
				  n % LONG_LOCK_EVERY ? LOCK_MS
						      : LONG_LOCK_MS) == OK)
			return EXIT_OK;
		if (!was_busy(a) || clock_ms() >= until_ms)
			return complain_of(a, what);
		clock_sleep_ms(PAUSE_MS);
	}
}

int admin_run_each(struct admin *a, const char *query)
{
	struct arena *arena = &a->cli->arena;
	struct db_result r;
	int rc = EXIT_OK;

	if (capture_query(a->db, query, NULL, arena, &r) != OK)
		return complain_of(a, "listing the tables");
	for (size_t i = 0; rc == EXIT_OK && i < r.n_rows; i++) {
		const char *sql = arena_text(arena, db_value(&r, i, 0).data);
		const char *what = arena_text(arena, db_value(&r, i, 1).data);

		rc = admin_run(a, sql, what);
	}
	return rc;
}

/* A failure counts as rows, because the callers then only wait. */
static bool has_rows(struct admin *a, const char *query, const char *param)
{
	struct db_result r;

	return capture_query(a->db, query, param, &a->cli->arena, &r) != OK ||
	       r.n_rows > 0;
}

static bool has_company(struct admin *a)
{
	return db_facts(a->db).pooled ||
	       has_rows(
		       a,
		       "SELECT 1 FROM pg_catalog.pg_stat_activity WHERE datname = pg_catalog.current_database()"
		       " AND pid <> pg_catalog.pg_backend_pid() AND usesysid IS NOT NULL",
		       NULL);
}

void admin_await_agents(struct admin *a)
{
	if (has_company(a))
		clock_sleep_ms(NOTICE_MS);
}

/* Waits for the transactions that are undecided now, and disturbs no other. */
static int await_undecided(struct admin *a, uint64_t until_ms)
{
	struct arena *arena = &a->cli->arena;
	struct db_result r;

	if (capture_query(a->db, "SELECT * FROM treaty_at.undecided()", NULL,
			  arena, &r) != OK)
		return complain_of(a, "looking for undecided transactions");
	for (size_t i = 0; i < r.n_rows; i++) {
		const char *xid = arena_text(arena, db_value(&r, i, 0).data);

		while (has_rows(
			a, "SELECT 1 FROM treaty_at.undecided() x WHERE x = $1",
			xid)) {
			if (clock_ms() < until_ms) {
				clock_sleep_ms(10 * (uint64_t)POLL_MS);
				continue;
			}
			complain(
				"the global transaction %s has undecided rows in this database, so its mode stays; see \"treaty tx show %s\", and run the command again when it has ended. If it has, start an agent on this database, or use \"treaty at resolve\"",
				xid, xid);
			return EXIT_REFUSED;
		}
	}
	return EXIT_OK;
}

/* Keeps new transactions out until the last one has ended. The database ends that by itself after
 * DRAIN_MS. Before capture stops, strict proxies must have noticed. */
static int drain_and_switch(struct admin *a, bool on)
{
	const unsigned notice_ms = !on && has_company(a) ? NOTICE_MS : 0;
	uint64_t until_ms;
	char sql[300];
	int rc;

	(void)snprintf(
		sql, sizeof sql,
		"SELECT treaty_at.configure(pg_catalog.jsonb_build_object('mode', '%s',"
		" 'since', pg_catalog.clock_timestamp() + '%ums', 'until', pg_catalog.clock_timestamp() + '%ums'))",
		on ? "starting" : "stopping", notice_ms, notice_ms + DRAIN_MS);
	rc = admin_attempt(a, sql, LOCK_MS);
	if (rc != OK)
		return rc;
	clock_sleep_ms(notice_ms);
	until_ms = clock_ms() + DRAIN_MS;
	for (;;) {
		rc = admin_attempt(a,
				   on ? "SELECT treaty_at.switch('on')"
				      : "SELECT treaty_at.switch('off')",
				   LOCK_MS);
		if (rc == OK || !was_busy(a) || clock_ms() >= until_ms)
			return rc;
		clock_sleep_ms(POLL_MS);
	}
}

int admin_switch(struct admin *a, bool on)
{
	const uint64_t until_ms = clock_ms() + a->wait_ms;

	for (;;) {
		int rc = await_undecided(a, until_ms);

		if (rc != EXIT_OK || drain_and_switch(a, on) == OK)
			return rc;
		if (!was_busy(a) || clock_ms() >= until_ms)
			return complain_of(a, "the mode of the database stays");
		clock_sleep_ms(DRAIN_MS);
	}
}
