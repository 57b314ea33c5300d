#include "proxy/dev/capture.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "base/url.h"
#include "rm-agent/at/capture/agent/state.h"

#include <libpq-fe.h>
#include <stdlib.h>
#include <unistd.h>

#define AGENT_WAIT_MS 10000
#define DSN_FILE      ".install-dsn"

/* ---- the direct URL ---- */

/* Starts a parameter of the URL that begins at `start`. */
static void put_parameter(struct buf *out, size_t start, const char *name)
{
	buf_printf(out, "%c%s=", strchr(buf_text(out) + start, '?') ? '&' : '?',
		   name);
}

/* The parameters of the user's URL that no other part of ours stands for. */
static void put_given_parameters(struct buf *out, size_t start,
				 const struct database_url *url,
				 bool with_password)
{
	static const char *const placed[] = { "user",   "password", "dbname",
					      "host",   "port",     "hostaddr",
					      "options" };
	PQconninfoOption *given = PQconninfoParse(url->host_dsns[0], NULL);

	for (const PQconninfoOption *o = given; o && o->keyword; o++) {
		bool skip = !o->val || (!with_password && *o->dispchar == '*');

		for (size_t i = 0; i < ARRAY_LEN(placed); i++)
			skip |= strcmp(o->keyword, placed[i]) == 0;
		if (skip)
			continue;
		put_parameter(out, start, o->keyword);
		url_put_escaped(out, bytes_of(o->val));
	}
	PQconninfoFree(given);
}

void dev_put_direct_url(struct buf *out, const struct database_url *url,
			bool with_password, bool strict)
{
	const struct upstream_host *hosts = url->server.hosts;
	const size_t start = out->len, n = url->server.n_hosts;
	/* A URL's options would hide the variable. */
	const char *options = url->options ? url->options : getenv("PGOPTIONS");
	bool has_socket = false, has_address = false;

	for (size_t i = 0; i < n; i++) {
		has_socket |= hosts[i].socket != NULL;
		has_address |= strcmp(hosts[i].host, hosts[i].address) != 0;
	}
	buf_put_text(out, "postgresql://");
	url_put_escaped(out, bytes_of(url->user));
	if (with_password && url->user && url->password) {
		buf_put_char(out, ':');
		url_put_escaped(out, bytes_of(url->password));
	}
	buf_put_text(out, url->user ? "@" : "");
	for (size_t i = 0; i < n && !has_socket; i++)
		buf_printf(out,
			   strchr(hosts[i].host, ':') ? "%s[%s]:%u" : "%s%s:%u",
			   i > 0 ? "," : "", hosts[i].host, hosts[i].port);
	buf_put_char(out, '/');
	url_put_escaped(out, bytes_of(url->name));
	if (has_socket) {
		put_parameter(out, start, "host");
		for (size_t i = 0; i < n; i++) {
			buf_put_text(out, i > 0 ? "," : "");
			url_put_escaped(out, bytes_of(hosts[i].host));
		}
		put_parameter(out, start, "port");
		for (size_t i = 0; i < n; i++)
			buf_printf(out, "%s%u", i > 0 ? "," : "",
				   hosts[i].port);
	}
	if (has_address) {
		put_parameter(out, start, "hostaddr");
		for (size_t i = 0; i < n; i++)
			buf_printf(out, "%s%s", i > 0 ? "," : "",
				   hosts[i].socket ? "" : hosts[i].address);
	}
	put_given_parameters(out, start, url, with_password);
	/* The proxy finds the primary by itself. */
	if (n > 1 && !strstr(buf_text(out) + start, "target_session_attrs=")) {
		put_parameter(out, start, "target_session_attrs");
		buf_put_text(out, "read-write");
	}
	if (!options && !strict)
		return;
	put_parameter(out, start, "options");
	url_put_escaped(out, bytes_of(options));
	if (strict)
		buf_printf(out, "%s-ctreaty.strict%%3Don",
			   options ? "%20" : "");
}

/* ---- the install ---- */

/* Undo tables have several names, so this looks for their column. */
static int find_undo_table(struct db *db, bool *found)
{
	struct db_result r;
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = capture_query(
		db,
		"SELECT 1 FROM pg_catalog.pg_attribute WHERE attname = 'rollback_info' LIMIT 1",
		NULL, &arena, &r);
	if (rc == OK)
		*found = r.n_rows > 0;
	arena_fini(&arena);
	return rc;
}

bool dev_capture_has_declarations(const struct proxy_config *config)
{
	return *config->version_columns || *config->data_columns ||
	       *config->safe_tables;
}

/* Whether the installation has the options of `treaty dev`, for this user. Such a user needs no
 * admin's rights. Older functions may ignore wait_reads for a user without a role setting. */
static bool has_options(struct db *db, const struct capture_state *state,
			const struct proxy_config *config)
{
	struct db_result r;
	struct arena arena;
	bool waits;

	if (state->mode != CAPTURE_ON || dev_capture_has_declarations(config))
		return false;
	if (!config->capture)
		return true;
	if (capture_is_too_old(state->version) ||
	    state->wait_reads != config->wait_reads)
		return false;
	if (!config->wait_reads)
		return true;
	arena_init(&arena, &mem_heap, 0);
	waits = capture_query(db,
			      "SELECT 1 WHERE treaty_at.waits_by_default(true)",
			      NULL, &arena, &r) == OK &&
		r.n_rows > 0;
	arena_fini(&arena);
	return waits;
}

static int install_in(const struct dev_coordinator *c,
		      const struct database_url *url, bool only_new,
		      struct buf *why)
{
	struct capture_state state = { .mode = CAPTURE_ABSENT };
	const char *const lists[][2] = {
		{ "--version-columns", c->config->version_columns },
		{ "--data-columns", c->config->data_columns },
		{ "--safe-tables", c->config->safe_tables },
	};
	struct buf dsn, argument, output;
	struct db_error error = { 0 };
	struct db *db = NULL;
	const char *argv[12] = { "at", "install", "--accept-refusals" };
	size_t argc = 3;
	bool skip = false;
	int rc = db_open(&db, &mem_heap, url->dsn, &error);

	if (rc == OK)
		rc = capture_read_state(db, &state);
	if (rc == OK && only_new)
		rc = find_undo_table(db, &skip);
	skip |= only_new && capture_is_in_use(state.mode);
	skip |= !c->config->capture && state.mode != CAPTURE_ON;
	if (rc == OK && !skip)
		skip = has_options(db, &state, c->config);
	if (rc != OK)
		buf_printf(why, "cannot prepare capture in database %s: %s",
			   url->name, (db ? db_error(db) : &error)->message);
	db_free(db);
	if (rc != OK || skip)
		return rc;

	/* In a file, because other users can read a command line. */
	buf_init(&dsn, &c->config->arena.as_mem);
	buf_init(&argument, &c->config->arena.as_mem);
	buf_init(&output, &c->config->arena.as_mem);
	dev_put_direct_url(&dsn, url, true, false);
	rc = run_directory_write(&c->directory, DSN_FILE, &dsn, why);
	if (rc != OK)
		return rc;
	buf_printf(&argument, "@%s", dev_coordinator_file(c, DSN_FILE));
	argv[argc++] = buf_text(&argument);
	if (c->config->capture)
		argv[argc++] = c->config->wait_reads ? "--wait-reads"
						     : "--no-wait-reads";
	for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
		if (!*lists[i][1])
			continue;
		argv[argc++] = lists[i][0];
		argv[argc++] = lists[i][1];
	}
	rc = dev_coordinator_call_libpq(c, argv, &output);
	(void)unlinkat(c->lock, DSN_FILE, 0);
	if (rc == OK)
		LOG_WARN("installed capture; `treaty at uninstall` removes it",
			 LOG_S("database", url->name));
	else
		buf_printf(
			why,
			"cannot install capture in database %s: %.*s\nwithout an admin's rights, have the admin run \"treaty at install\", or give --capture=no",
			url->name, (int)output.len - (output.len > 0),
			buf_text(&output));
	return rc;
}

int dev_capture_install(const struct proxy *p, const struct dev_coordinator *c,
			bool only_new, struct buf *why)
{
	int rc = OK;

	for (size_t i = 0; i < p->n_databases && rc == OK; i++) {
		if (p->databases[i].upstream->dialect != DIALECT_POSTGRES)
			continue;
		rc = install_in(c, &p->databases[i].url, only_new, why);
		/* The command's first statement must not meet the state from before the install. */
		if (p->databases[i].resource)
			(void)capture_state_of(p->databases[i].resource, true);
	}
	return rc;
}

/* ---- checks ---- */

bool dev_capture_prepare(struct db *db, const char *name)
{
	static const char problems[] =
		"SELECT problem, remedy FROM treaty_at.problems() UNION ALL"
		" SELECT pg_catalog.format('table %s: %s', rel, problem), remedy"
		" FROM treaty_at.coverage() WHERE problem IS NOT NULL";
	static const char is_published[] =
		"SELECT 1 FROM treaty_at.server"
		" WHERE started = pg_catalog.pg_postmaster_start_time()";
	const uint64_t deadline_ms = clock_ms() + AGENT_WAIT_MS;
	struct capture_state state;
	struct db_result r;
	struct arena arena;
	int rc;

	if (capture_read_state(db, &state) != OK ||
	    !capture_is_in_use(state.mode))
		return false;
	if (state.refusal[0]) {
		LOG_WARN("global transactions cannot write",
			 LOG_S("database", name),
			 LOG_S("reason", state.refusal));
		return true;
	}
	arena_init(&arena, &mem_heap, 0);
	rc = capture_query(db, problems, NULL, &arena, &r);
	for (size_t i = 0; rc == OK && i < r.n_rows; i++)
		LOG_WARN("capture has a problem; see `treaty at check`",
			 LOG_S("database", name),
			 LOG_B("reason", db_value(&r, i, 0).data),
			 LOG_B("fix", db_value(&r, i, 1).data));
	while (rc == OK &&
	       (rc = capture_query(db, is_published, NULL, &arena, &r)) == OK &&
	       r.n_rows == 0 && clock_ms() < deadline_ms)
		clock_sleep_ms(20);
	if (rc != OK || r.n_rows == 0)
		LOG_WARN(
			"direct clients may be refused",
			LOG_S("database", name),
			LOG_S("reason",
			      rc != OK
				      ? db_error(db)->message
				      : "the agent has not checked the server yet"));
	arena_fini(&arena);
	return true;
}

int dev_capture_find_undecided(struct db *db, struct buf *xid)
{
	struct capture_state state;
	struct db_result r;
	struct arena arena;
	int rc = capture_read_state(db, &state);

	/* A user that is refused has written nothing, and may not look. */
	if (rc != OK || !capture_is_in_use(state.mode) || state.refusal[0])
		return rc;
	arena_init(&arena, &mem_heap, 0);
	rc = capture_query(db, "SELECT xid FROM treaty_at.branch LIMIT 1", NULL,
			   &arena, &r);
	if (rc == OK && r.n_rows > 0)
		buf_put(xid, db_value(&r, 0, 0).data);
	arena_fini(&arena);
	return rc == OK ? buf_error(xid) : rc;
}
