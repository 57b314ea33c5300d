#include "base/decimal.h"
#include "tc/store/remote/pg/pg.h"

#include "base/os/clock.h"

#include <errno.h>
#include <libpq-fe.h>
#include <poll.h>
#include <stdio.h>

/* ---- errors ---- */

#define NO_POOLER "; connect to PostgreSQL directly, or set pool_mode = session"

/* By SQLSTATE prefix; the first match counts. */
static const struct {
	const char *prefix;
	int err;
	enum remote_why why;
	const char *advice; /* appended to the server's message */
} states[] = {
	{ "08", E_CLOSED, REMOTE_OTHER, "" },
	/* The server is stopping, or the session was terminated. */
	{ "57P", E_CLOSED, REMOTE_OTHER, "" },
	{ "25P03", E_CLOSED, REMOTE_OTHER, "" },
	{ "25P04", E_CLOSED, REMOTE_OTHER, "" },
	/* The server itself does not know the outcome. */
	{ "40003", E_CLOSED, REMOTE_OTHER, "" },
	{ "40", E_AGAIN, REMOTE_OTHER, "" }, /* serialization, deadlock */
	{ "55P03", E_AGAIN, REMOTE_LOCKED,
	  "; an earlier commit may still be waiting for a replica" },
	{ "57014", E_AGAIN, REMOTE_OTHER, "" },
	/* A primary that became a replica: the next session finds the new one. */
	{ "25006", E_AGAIN, REMOTE_OTHER, "" },
	{ "53100", E_AGAIN, REMOTE_OTHER,
	  "; make room on the database's disk" },
	{ "53", E_AGAIN, REMOTE_OTHER, "" },
	{ "42501", E_IO, REMOTE_OTHER,
	  "; let treatyd's user own the schema: CREATE SCHEMA … AUTHORIZATION …" },
	{ "42P01", E_IO, REMOTE_NO_TABLES,
	  "; its tables were removed: restore a backup" },
	/* Our prepared statement is missing, or another client's is there. */
	{ "26000", E_IO, REMOTE_OTHER, NO_POOLER },
	{ "42P05", E_IO, REMOTE_OTHER, NO_POOLER },
	{ "22012", E_IO, REMOTE_FENCED, "" }, /* a fence divides by 0 */
	{ "XX", E_IO, REMOTE_OTHER,
	  "; the database is damaged: look into its log" },
	{ "", E_IO, REMOTE_OTHER, "" },
};

/* Reports libpq's message. */
static int report_lost_connection(struct remote_link *l, const char *doing)
{
	return remote_link_refuse(l, E_CLOSED, doing,
				  PQerrorMessage(l->session), "");
}

static int fail(struct remote_link *l, const char *doing, const PGresult *r)
{
	const char *state = PQresultErrorField(r, PG_DIAG_SQLSTATE);
	const char *text = PQresultErrorField(r, PG_DIAG_MESSAGE_PRIMARY);
	size_t i = 0;

	if (!state) /* libpq's own: the connection, or no memory */
		return report_lost_connection(l, doing);
	while (strncmp(states[i].prefix, state, strlen(states[i].prefix)) != 0)
		i++;
	l->why = states[i].why;
	/* The session itself may be the cause, so a retry gets a new one. */
	l->over = strcmp(state, "25006") == 0 ||
		  (states[i].err == E_IO && l->why == REMOTE_OTHER);
	return remote_link_refuse(l, states[i].err, doing, text ? text : state,
				  states[i].advice);
}

/* ---- a session ---- */

static void on_notice(void *ctx, const PGresult *r)
{
	const char *level =
		PQresultErrorField(r, PG_DIAG_SEVERITY_NONLOCALIZED);

	if (level && strcmp(level, "WARNING") == 0)
		((struct remote_link *)ctx)->warned = true;
}

/* The URL overrides these, except for the password. */
static PGconn *connect_to(const struct remote_place *p, const char *password)
{
	static const char *const names[] = {
		"application_name",
		"connect_timeout",
		"keepalives_idle",
		"keepalives_interval",
		"keepalives_count",
		"target_session_attrs",
		"dbname",
		"password",
		NULL,
	};
	char timeout[24];
	const char *const values[] = {
		"treatyd",    timeout, "10",     "5",  "3",
		"read-write", p->url,  password, NULL,
	};

	/* A third of the timeout, so that an unresponsive host leaves time for the next
	 * one. */
	(void)snprintf(timeout, sizeof timeout, "%llu",
		       (unsigned long long)(2 + p->timeout_ms / 3000));
	return PQconnectdbParams(names, values, 1);
}

/*
 * Overrides the settings of database, user and pooler:
 *
 *  - A commit waits for its replicas, and no timeout cancels a statement: a commit that is
 *    cancelled while it waits for a replica succeeds with only a warning.
 *  - A lock wait times out before the link does. Otherwise abandoned sessions would queue up
 *    behind the lock until the server accepts no more connections.
 *  - JIT is off: it makes these statements a hundred times slower.
 */
#define SET_UP                                                                   \
	"SELECT set_config('search_path', $1::text, false), "                    \
	"set_config('synchronous_commit', CASE "                                 \
	"current_setting('synchronous_commit') WHEN 'off' THEN 'on' "            \
	"WHEN 'local' THEN 'on' ELSE "                                           \
	"current_setting('synchronous_commit') END, false), "                    \
	"set_config('client_min_messages', 'warning', false), "                  \
	"set_config('lock_timeout', $2::text, false), "                          \
	"(SELECT count(set_config(name, '0', false)) FROM pg_settings "          \
	"WHERE name IN ('statement_timeout', 'transaction_timeout', "            \
	"'idle_session_timeout', 'jit')), "                                      \
	"set_config('default_transaction_isolation', 'read committed', false), " \
	"pg_backend_pid()"
#define SET_UP_PID 6 /* its column */

#define LOCK_MS 1000
#define POOL_MS 1000 /* for a pooler to find a free session */

static int run_pipeline(struct remote_link *l, const char *doing,
			struct remote_statement *s, size_t n);

static int set_up(struct remote_link *l, uint64_t *pid)
{
	uint64_t half = l->place->timeout_ms / 2;
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = SET_UP, .args = &args };
	char lock_ms[24];
	int rc;

	(void)snprintf(lock_ms, sizeof lock_ms, "%llu",
		       (unsigned long long)(half < LOCK_MS ? half : LOCK_MS));
	remote_args_bytes(&args, bytes_of(l->place->schema));
	remote_args_bytes(&args, bytes_of(lock_ms));
	rc = run_pipeline(l, "connecting", &s, 1);
	if (rc == OK)
		*pid = remote_number(&s.result, 0, SET_UP_PID);
	remote_statements_clear(&s, 1);
	return rc;
}

/* libpq's message has a line for each host, and indented hints. The reason that matters
 * may be that of any host. */
static int refuse_connection(struct remote_link *l)
{
	const char *line = PQerrorMessage(l->session);
	int rc = remote_link_refuse(l, E_AGAIN, "connecting", line, "");

	while ((line = strchr(line, '\n')) && *++line)
		if (*line != '\t')
			buf_printf(&l->error, "; %.*s",
				   (int)strcspn(line, "\n"), line);
	if (PQconnectionNeedsPassword(l->session))
		buf_put_text(&l->error,
			     "; put the password into store_password_file");
	return rc;
}

/* Leaves l->session to the caller, also after an error. */
static int connect_link(struct remote_link *l, const char *password)
{
	l->session = connect_to(l->place, password);
	if (!l->session)
		return remote_link_refuse(l, E_NOMEM, "connecting",
					  "out of memory", "");
	if (PQstatus(l->session) != CONNECTION_OK)
		return refuse_connection(l);
	(void)PQsetNoticeReceiver(l->session, on_notice, l);
	if (PQsetnonblocking(l->session, 1) != 0 ||
	    PQenterPipelineMode(l->session) != 1)
		return remote_link_refuse(l, E_NOMEM, "connecting",
					  PQerrorMessage(l->session), "");
	return OK;
}

static int read_pid(struct remote_link *l, uint64_t *pid)
{
	struct remote_statement s = { .sql = "SELECT pg_backend_pid()" };
	int rc = run_pipeline(l, "connecting", &s, 1);

	if (rc == OK)
		*pid = remote_number(&s.result, 0, 0);
	remote_statements_clear(&s, 1);
	return rc;
}

/*
 * The store needs a session of its own for its settings, its prepared statement and its
 * pid. A pooler in transaction mode gives itself away: it either lends our session to a
 * second client, or gives us another one afterwards. If the second client gets no session,
 * the pool is merely full.
 */
static int check_pooler(struct remote_link *l, const char *password,
			uint64_t pid)
{
	struct remote_link second;
	uint64_t theirs = 0, ours = 0;
	int rc;

	remote_link_init(&second, l->place, l->stop_fd);
	second.timeout_ms = POOL_MS;
	if (connect_link(&second, password) == OK)
		(void)read_pid(&second, &theirs);
	rc = read_pid(l, &ours);
	remote_link_fini(&second);
	if (rc != OK || (ours == pid && theirs != pid))
		return rc;
	return remote_link_refuse(l, E_INVALID, "connecting",
				  "a pooler in transaction mode shares this "
				  "session with other clients",
				  NO_POOLER);
}

static int open_session(struct remote_link *l, const char *password)
{
	uint64_t pid = 0;
	int rc = connect_link(l, password);

	if (rc == OK)
		rc = set_up(l, &pid);
	/* A pooler invents the pid that it reports at login. */
	if (rc == OK && pid != (uint64_t)PQbackendPID(l->session))
		rc = check_pooler(l, password, pid);
	if (rc != OK)
		remote_link_close(l);
	/* Nothing of the caller's was sent yet. */
	return rc == E_CLOSED ? E_AGAIN : rc;
}

/* ---- statements ---- */

#define KEPT "treaty"

static int send(struct remote_link *l, const struct remote_statement *s)
{
	static const int binary[REMOTE_ARGS_MAX] = { 1, 1, 1, 1, 1, 1, 1, 1,
						     1, 1, 1, 1, 1, 1, 1, 1 };
	static const struct remote_args none = { 0 };
	const struct remote_args *a = s->args ? s->args : &none;

	if (!s->keep)
		return PQsendQueryParams(l->session, s->sql, a->n, NULL,
					 a->values, a->lengths, binary, 1);
	if (!l->kept && !PQsendPrepare(l->session, KEPT, s->sql, a->n, NULL))
		return 0;
	return PQsendQueryPrepared(l->session, KEPT, a->n, a->values,
				   a->lengths, binary, 1);
}

/* Waits until libpq has a result. False: the connection is unusable. */
static bool await_result(struct remote_link *l, const char *doing)
{
	uint64_t until = clock_ms() + l->timeout_ms;
	int left = PQflush(l->session);

	while (left > 0 || (left == 0 && PQisBusy(l->session))) {
		struct pollfd fds[] = {
			{ PQsocket(l->session), POLLIN, 0 },
			{ l->stop_fd, POLLIN, 0 },
		};
		uint64_t now = clock_ms();
		int n;

		if (left > 0)
			fds[0].events |= POLLOUT;
		n = now < until ? poll(fds, 2, (int)(until - now)) : 0;
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0 || fds[1].revents) {
			(void)remote_link_refuse(
				l, E_CLOSED, doing,
				n == 0 ? "no answer within store_timeout"
				       : "stopped",
				"");
			return false;
		}
		if (!PQconsumeInput(l->session))
			break;
		until = clock_ms() +
			l->timeout_ms; /* the timeout is per response part */
		left = PQflush(l->session);
	}
	return true;
}

/* The next result of the pipeline; NULL: the session is over. */
static PGresult *next_result(struct remote_link *l, const char *doing)
{
	PGresult *r = NULL;

	/* A NULL stands between the results of two statements. */
	for (int i = 0; i < 2 && !r; i++) {
		if (!await_result(l, doing))
			return NULL;
		r = PQgetResult(l->session);
	}
	if (!r)
		(void)report_lost_connection(l, doing);
	return r;
}

/* Rows that it inserted, updated or deleted. */
static uint64_t affected_rows(PGresult *r)
{
	return decimal_prefix(bytes_of(PQcmdTuples(r)));
}

/* Reads the result of one statement. */
static int read_statement_result(struct remote_link *l, const char *doing,
				 struct remote_statement *s)
{
	PGresult *r = next_result(l, doing);
	ExecStatusType status;
	int rc;

	if (!r)
		return E_CLOSED;
	if (s->keep && !l->kept && PQresultStatus(r) == PGRES_COMMAND_OK) {
		l->kept = true;
		PQclear(r);
		return read_statement_result(l, doing, s);
	}
	status = PQresultStatus(r);
	if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK) {
		s->result =
			(struct remote_result){ .kind = &pg_kind,
						.native = r,
						.n = PQntuples(r),
						.changed = affected_rows(r) };
		return OK;
	}
	rc = fail(l, doing, r);
	PQclear(r);
	return rc;
}

/* Reads up to the pipeline's sync point. */
static int end_pipeline(struct remote_link *l, const char *doing, int rc)
{
	ExecStatusType status = PGRES_PIPELINE_ABORTED;

	while (rc != E_CLOSED && status != PGRES_PIPELINE_SYNC) {
		PGresult *r = next_result(l, doing);

		if (!r)
			return E_CLOSED;
		status = PQresultStatus(r);
		if (status == PGRES_FATAL_ERROR) /* the commit itself */
			rc = fail(l, doing, r);
		PQclear(r);
	}
	return rc;
}

static int run_pipeline(struct remote_link *l, const char *doing,
			struct remote_statement *s, size_t n)
{
	int sent = 1, rc = OK;

	l->warned = false;
	for (size_t i = 0; i < n && sent; i++)
		sent = send(l, &s[i]);
	if (!sent || !PQpipelineSync(l->session))
		return report_lost_connection(l, doing);
	for (size_t i = 0; i < n && rc == OK; i++)
		rc = read_statement_result(l, doing, &s[i]);
	return end_pipeline(l, doing, rc);
}

/* ---- results ---- */

static struct bytes value(const struct remote_result *r, int row, int column)
{
	return (struct bytes){ (const uint8_t *)PQgetvalue(r->native, row,
							   column),
			       (size_t)PQgetlength(r->native, row, column) };
}

static uint64_t number(struct bytes b)
{
	uint64_t v =
		b.len > 0 && b.len < 8 && b.data[0] & 0x80 ? UINT64_MAX : 0;

	for (size_t i = 0; i < b.len; i++)
		v = v << 8 | b.data[i];
	return v;
}

static void clear(void *native)
{
	PQclear(native);
}

static void close_session(void *session)
{
	PQfinish(session);
}

const struct remote_kind pg_kind = {
	.sql = &pg_sql,
	.read_url = pg_read_url,
	.open = open_session,
	.close = close_session,
	.run = run_pipeline,
	.value = value,
	.number = number,
	.clear = clear,
	.make_tables = pg_make_tables,
	.end_sessions = pg_end_sessions,
	.status = pg_status,
	.copies = pg_copies,
};
