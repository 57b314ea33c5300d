#include "tc/store/remote/my/my.h"

#include "base/os/clock.h"

#include <sys/socket.h>

#define RECHECK_MS 1000 /* whether the server has become a replica */

/* mysql_close() sends COM_QUIT, which must not block on a dead peer. */
static void disconnect(struct my_session *s)
{
	if (!s->conn)
		return;
	if (myclient_socket(s->conn) >= 0)
		(void)shutdown(myclient_socket(s->conn), SHUT_RDWR);
	mysql_close(s->conn);
	s->conn = NULL;
}

static void close_session(void *session)
{
	struct my_session *s = session;

	disconnect(s);
	buf_fini(&s->text);
	mem_free(s->mem, s);
}

static unsigned port_of(const struct mysql_url *u, size_t host)
{
	return u->hosts[host].port ? u->hosts[host].port : 3306;
}

static int connect_to(struct remote_link *l, const struct mysql_url *u,
		      size_t host, const char *password)
{
	struct my_session *s = l->session;
	/* A third of the timeout, so that an unresponsive host leaves time for the next
	 * one. */
	const struct myclient_limit limit = { 2000 + l->place->timeout_ms / 3,
					      l->stop_fd };
	const struct myclient_login login = {
		.host = u->hosts[host].name,
		.port = port_of(u, host),
		.socket = u->socket,
		.user = u->user,
		.password = password,
		.database = u->database,
		.flags = CLIENT_MULTI_STATEMENTS | CLIENT_FOUND_ROWS,
	};
	const char *unsupported;
	int rc;

	s->conn = myclient_new();
	if (!s->conn)
		return remote_link_refuse(l, E_NOMEM, "connecting",
					  "out of memory", "");
	(void)mysql_options(s->conn, MYSQL_SET_CHARSET_NAME, "binary");
	(void)mysql_options4(s->conn, MYSQL_OPT_CONNECT_ATTR_ADD,
			     "program_name", "treatyd");
	unsupported = myclient_set_tls(s->conn, u);
	if (unsupported)
		return remote_link_refuse(
			l, E_AGAIN, "connecting",
			MYCLIENT_NAME " does not support the URL's parameter ",
			unsupported);
	rc = mylink_check(l, "connecting", s->conn,
			  myclient_connect(s->conn, limit, &login));
	if (rc == OK && myclient_missed_tls(s->conn, u, host)) {
		struct mysql_url encrypted = *u;

		encrypted.wants_tls = true;
		mysql_close(s->conn);
		return connect_to(l, &encrypted, host, password);
	}
	if (rc == OK && u->wants_tls && !mysql_get_ssl_cipher(s->conn))
		return remote_link_refuse(l, E_AGAIN, "connecting",
					  "the server offers no TLS", "");
	return rc;
}

#define PACKET_MIN   4096 /* until the server has said how much it takes */
#define WRITES_LEAST (1u << 30) /* of one transaction on Galera */
#define PACKET_LEAST                                                           \
	(16u << 20) /* what every row of ours fits into, see my_text.c */

/* Overrides the settings of server and user: texts are bytes, a value that does not fit
 * is an error, no timeout cancels a statement, and a lock wait ends after a second. Each
 * call is one READ COMMITTED transaction. SET NAMES is needed because init_connect or the
 * server may override the client's character set. */
#define SET_UP                                                                 \
	"SET NAMES binary;"                                                    \
	"SET SESSION autocommit = 0, sql_mode = 'STRICT_ALL_TABLES,"           \
	"NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION', "                      \
	"innodb_lock_wait_timeout = 1, completion_type = 0, "                  \
	"sql_select_limit = 18446744073709551615, "                            \
	"max_join_size = 18446744073709551615, sql_big_selects = 1, "          \
	"sql_safe_updates = 0, foreign_key_checks = 0"                         \
	"/*M!100101 , max_statement_time = 0 */"                               \
	"/*!50708 , max_execution_time = 0 */;"                                \
	"SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE"

static bool is_on(const struct remote_statement *s)
{
	return s->result.n == 1 &&
	       bytes_equal(remote_bytes(&s->result, 0, 1), BYTES("ON"));
}

/* Rejects Galera nodes without a cluster, and servers whose limits would accept
 * a batch but not its checkpoint. */
static int check_server(struct remote_link *l, const struct remote_statement *s)
{
	const char *wrong = NULL, *advice = "";
	bool galera = is_on(&s[2]);

	if (galera && !is_on(&s[3])) {
		wrong = "this Galera node is not part of a cluster "
			"(wsrep_ready is off)";
	} else if (remote_number(&s[1].result, 0, 0) < PACKET_LEAST) {
		wrong = "its max_allowed_packet is too small";
		advice = "; SET GLOBAL max_allowed_packet = 16777216, and in "
			 "its configuration";
	} else if (galera && s[4].result.n == 1 &&
		   remote_number(&s[4].result, 0, 1) < WRITES_LEAST) {
		wrong = "its wsrep_max_ws_size is too small";
		advice = "; SET GLOBAL wsrep_max_ws_size = 2147483647 on each "
			 "node, and in its configuration";
	}
	return wrong ? remote_link_refuse(l, E_AGAIN, "connecting", wrong,
					  advice)
		     : OK;
}

static int set_up(struct remote_link *l)
{
	struct remote_statement s[] = {
		{ .sql = SET_UP },
		{ .sql = "SELECT @@max_allowed_packet" },
		{ .sql = "SHOW GLOBAL VARIABLES LIKE 'wsrep_on'" },
		{ .sql = "SHOW GLOBAL STATUS LIKE 'wsrep_ready'" },
		{ .sql = "SHOW GLOBAL VARIABLES LIKE 'wsrep_max_ws_size'" },
	};
	struct my_session *session = l->session;
	bool galera = false;
	int rc = my_run(l, "connecting", s, ARRAY_LEN(s));

	if (rc == OK) {
		session->packet = remote_number(&s[1].result, 0, 0);
		galera = is_on(&s[2]);
		rc = check_server(l, s);
	}
	remote_statements_clear(s, ARRAY_LEN(s));
	session->channels_hidden = false;
	session->checked_ms = clock_ms();
	if (rc == OK)
		rc = myreplica_refuse(l);
	if (rc == OK && galera) {
		/* What another node has committed is there. */
		s[0].sql = "SET SESSION wsrep_sync_wait = 15";
		rc = my_run(l, "connecting", s, 1);
		remote_statements_clear(s, 1);
		session->waits = true;
	}
	return rc;
}

/*
 * Connects to a host that accepts writes. It stays with the last one for as long as that
 * qualifies, because an earlier one may be a paused replica, which looks like a primary.
 * Galera nodes are equal, and coordinators meet on the first one.
 *
 * No statement of the caller has been sent yet, so every error is retryable. The error text
 * has each host's reason.
 */
static int try_hosts(struct remote_link *l, const struct mysql_url *u,
		     const char *password)
{
	size_t prefix = strlen(l->place->name) + strlen(": ");
	const struct my_session *s = l->session;
	size_t first = *l->place->last_host;
	struct buf reasons;
	int rc = E_AGAIN;

	buf_init(&reasons, l->place->mem);
	for (size_t n = 0; n < u->n_hosts && rc != OK && rc != E_NOMEM; n++) {
		size_t i = (first + n) % u->n_hosts;

		disconnect(l->session);
		rc = connect_to(l, u, i, password);
		if (rc == OK)
			rc = set_up(l);
		if (rc == OK && !s->waits) /* no Galera node */
			*l->place->last_host = i;
		if (rc != OK && u->n_hosts > 1 && buf_error(&l->error) == OK)
			buf_printf(&reasons, "%s%s:%u: %s", n > 0 ? "; " : "",
				   u->hosts[i].name, port_of(u, i),
				   remote_link_error(l) + prefix);
	}
	if (rc != OK && reasons.len > 0 && buf_error(&reasons) == OK) {
		buf_clear(&l->error);
		buf_printf(&l->error, "%s: %s", l->place->name,
			   buf_text(&reasons));
	}
	buf_fini(&reasons);
	l->over = false; /* that was about an earlier host */
	return rc == OK || rc == E_NOMEM ? rc : E_AGAIN;
}

static int open_session(struct remote_link *l, const char *password)
{
	const struct mem *mem = l->place->mem;
	struct my_session *s = mem_alloc(mem, sizeof *s);
	struct mysql_url u;
	struct arena arena;
	int rc;

	if (!s)
		return remote_link_refuse(l, E_NOMEM, "connecting",
					  "out of memory", "");
	*s = (struct my_session){ .mem = mem, .packet = PACKET_MIN };
	buf_init(&s->text, mem);
	l->session = s;
	arena_init(&arena, mem, 1024);
	rc = mysql_url_parse(&u, &arena, l->place->url, MYSQL_URL_STORE, NULL);
	if (rc == OK) {
		s->allow_replica = u.allow_replica;
		rc = try_hosts(l, &u, password);
	}
	arena_fini(&arena);
	if (rc != OK)
		remote_link_close(l);
	return rc;
}

/* A switchover can turn the server into a replica without ending our session. */
static int run_on_primary(struct remote_link *l, const char *doing,
			  struct remote_statement *statements, size_t n)
{
	struct my_session *s = l->session;
	uint64_t now = clock_ms();
	int rc = OK;

	if (now >= s->checked_ms + RECHECK_MS) {
		rc = myreplica_refuse(l);
		if (rc == OK)
			s->checked_ms = now;
	}
	return rc == OK ? my_run(l, doing, statements, n) : rc;
}

const struct remote_kind my_kind = {
	.sql = &my_sql,
	.put_node_waits = true,
	.read_url = my_read_url,
	.open = open_session,
	.close = close_session,
	.run = run_on_primary,
	.value = my_value,
	.number = my_number,
	.clear = my_clear,
	.make_tables = my_make_tables,
	.end_sessions = my_end_sessions,
	.status = my_status,
	.copies = my_copies,
	.check_settings = my_check_settings,
};
