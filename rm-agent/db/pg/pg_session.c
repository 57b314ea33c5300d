#include "base/conf/writable.h"
#include "base/os/clock.h"
#include "rm-agent/db/pg/pg_libpq.h"

/*
 * The session of a connection of our own. What is set server-wide, for the
 * role or for the database holds there, too, unless it is set here.
 *
 * A pooler in transaction mode hands out another session with each
 * transaction, and whoever comes next inherits what was SET there. Such a
 * connection has its settings LOCAL to each transaction.
 */

/* One spelling, exact, UTF-8. A row that somebody holds for ever must not hold
 * a worker for ever: the coordinator tries again. What phase two has reported
 * as done must outlive a crash. Rather an error than some of the rows, where there
 * is row level security. Settings that the server does not know are left
 * out.
 *
 * A read-only default of the role or the DSN is overridden, but not the server's fence.
 * Where that setting is off it is left alone, or a later fence would not reach the
 * session. */
static const char settings[] =
	"SELECT pg_catalog.set_config(s.name, s.value, %s) FROM (VALUES"
	" ('client_encoding', 'UTF8'), ('datestyle', 'ISO, YMD'),"
	" ('intervalstyle', 'postgres'), ('timezone', 'UTC'),"
	" ('lc_monetary', 'C'), ('extra_float_digits', '3'),"
	" ('bytea_output', 'hex'), ('xmloption', 'content'),"
	" ('array_nulls', 'on'), ('quote_all_identifiers', 'off'),"
	" ('transform_null_equals', 'off'),"
	" ('standard_conforming_strings', 'on'),"
	" ('backslash_quote', 'safe_encoding'), ('row_security', 'off'),"
	" ('default_transaction_isolation', 'read committed'),"
	" ('default_transaction_read_only', 'off'),"
	" ('transaction_read_only', 'on'),"
	" ('default_transaction_deferrable', 'off'),"
	" ('lock_timeout', '2s'), ('statement_timeout', '0'),"
	" ('transaction_timeout', '0'), ('synchronous_commit', CASE"
	" pg_catalog.current_setting('synchronous_commit') WHEN 'off' THEN 'on'"
	" ELSE pg_catalog.current_setting('synchronous_commit') END))"
	" s (name, value)"
	" WHERE pg_catalog.current_setting(s.name, true) IS NOT NULL"
	" AND CASE s.name WHEN 'transaction_read_only' THEN %s"
	" WHEN 'default_transaction_read_only'"
	" THEN pg_catalog.current_setting(s.name) = 'on' AND NOT %s"
	" ELSE true END";

/* No server detects a deadlock that spans two databases, so a lock wait needs a limit. */
static const char app_settings[] =
	"SELECT pg_catalog.set_config(s.name, s.value, false) FROM (VALUES"
	" ('lock_timeout', '0', '2s'), ('synchronous_commit', 'off', 'on'))"
	" s (name, unsafe, value)"
	" WHERE pg_catalog.current_setting(s.name) = s.unsafe";

/* By the simple protocol, of which one round trip takes several statements. */
static int exec_with_settings(struct pg_db *p, const char *sql, bool local)
{
	struct buf text;
	PGresult *r;
	int rc;

	buf_init(&text, p->db.mem);
	buf_put_text(&text, sql);
	buf_printf(&text, settings, local ? "true" : "false",
		   WRITABLE_PG_IS_FENCED, WRITABLE_PG_IS_FENCED);
	if (buf_error(&text) != OK) {
		buf_fini(&text);
		return driver_nomem(&p->db);
	}
	r = PQexec(p->link, buf_text(&text));
	rc = PQresultStatus(r) == PGRES_TUPLES_OK ? OK : pg_libpq_fail(p, r);
	PQclear(r);
	buf_fini(&text);
	return rc;
}

/* For a request that the server answers at once, so that a delay is the pooler's. */
static void note_queue(struct pg_db *p, uint64_t asked_ms)
{
	const uint64_t now_ms = clock_ms();

	if (p->pooled && now_ms - asked_ms > 1000)
		p->queued_ms = now_ms;
}

int pg_session_begin(struct pg_db *p)
{
	const uint64_t asked_ms = clock_ms();
	int rc = exec_with_settings(
		p,
		"BEGIN ISOLATION LEVEL READ COMMITTED, READ WRITE,"
		" NOT DEFERRABLE; ",
		true);

	note_queue(p, asked_ms);
	if (rc != OK && PQtransactionStatus(p->link) != PQTRANS_IDLE)
		PQclear(PQexec(p->link, "ROLLBACK"));
	return rc;
}

/* Nobody reads what would go to stderr otherwise. */
static void ignore_notice(void *arg, const PGresult *result)
{
	(void)arg;
	(void)result;
}

int pg_session_set_up(struct pg_db *p, bool for_app)
{
	const uint64_t asked_ms = clock_ms();
	int rc;

	(void)PQsetNoticeReceiver(p->link, ignore_notice, NULL);
	rc = pg_kept_look(p);
	note_queue(p, asked_ms);
	if (rc != OK || p->pooled)
		return rc;
	return for_app ? db_command(&p->db, app_settings)
		       : exec_with_settings(p, "", false);
}
