#include "proxy/dev/dev.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "base/shell.h"
#include "base/sidecar/secret.h"
#include "proxy/dev/capture.h"
#include "proxy/dev/databases.h"
#include "proxy/phase_two.h"
#include "proxy/run/child.h"
#include "proxy/run/run.h"
#include "proxy/signals.h"

#include <cjson/cJSON.h>
#include <errno.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#define POLL_MS   100
#define NOTICE_MS 2000 /* of waiting in silence */

struct dev_session {
	struct proxy *proxy;
	struct dev_coordinator coordinator;
	struct run_directory clients;
	struct run_child child;
	bool *captured; /* for each database */
	int signals;
	bool interrupted;
};

/* Counts of active transactions. */
struct dev_backlog {
	size_t moving; /* in phase two, or about to be */
	size_t stuck;  /* hung or paused */
	size_t parked; /* messages and sagas that wait for a time or an answer */
};

void dev_print_log_line(void *ctx, const char *line, size_t len)
{
	static const char key[] = " msg=\"";
	const char *end = line + len,
		   *message = memmem(line, len, key, strlen(key));
	struct buf text;

	(void)ctx;
	if (!message) {
		(void)fwrite(line, 1, len, stderr);
		return;
	}
	buf_init(&text, &mem_heap);
	for (message += strlen(key); message < end - 1 && *message != '"';
	     message++) {
		if (*message == '\\' &&
		    (message[1] == '"' || message[1] == '\\'))
			message++;
		buf_put_char(&text, *message);
	}
	message += message < end;
	(void)fprintf(stderr, "treaty dev: %s:%.*s", buf_text(&text),
		      (int)(end - message), message);
	buf_fini(&text);
}

/* Reads the pending signals. Returns whether one has asked us to stop. */
static bool is_interrupted(struct dev_session *s)
{
	struct signalfd_siginfo info;

	while (signals_read(s->signals, &info)) {
		if (info.ssi_signo == SIGCHLD)
			continue;
		s->interrupted = true;
		run_child_forward(&s->child, &info);
	}
	return s->interrupted;
}

/* ---- finishing transactions ---- */

static bool member_is(const cJSON *object, const char *name, const char *text)
{
	return bytes_equal(bytes_of(cJSON_GetStringValue(
				   cJSON_GetObjectItem(object, name))),
			   bytes_of(text));
}

static bool is_finished_branch(const cJSON *branch)
{
	return member_is(branch, "status", "PhaseTwo_Committed") ||
	       member_is(branch, "status", "PhaseTwo_Rollbacked") ||
	       member_is(branch, "status", "PhaseOne_RDONLY") ||
	       member_is(branch, "status", "PhaseOne_Failed");
}

static bool is_sleeping(const cJSON *transaction)
{
	return bytes_has_prefix(
		bytes_of(cJSON_GetStringValue(
			cJSON_GetObjectItem(transaction, "why"))),
		BYTES("sleeping "));
}

/* Whether an AT branch of the transaction can finish before the command starts. An undo can
 * wait for the cancel of a later participant: in an ordered transaction, or after it has failed.
 * That may be the command, so only a call in flight is worth waiting for. */
static bool at_can_finish(struct dev_session *s, const cJSON *transaction,
			  struct buf *output)
{
	const char *xid =
		cJSON_GetStringValue(cJSON_GetObjectItem(transaction, "xid"));
	const char *const show[] = { "tx", "show", "--json", xid, NULL };
	cJSON *shown = dev_coordinator_call(&s->coordinator, show, output) == OK
			       ? cJSON_Parse(buf_text(output))
			       : NULL;
	const cJSON *branches = cJSON_GetObjectItem(shown, "branches");
	const char *status =
		cJSON_GetStringValue(cJSON_GetObjectItem(shown, "status"));
	const bool rolls_back = status && strstr(status, "Rollback");
	bool has_at = false, waits = false, blocked = false;

	for (const cJSON *b = branches ? branches->child : NULL; b;
	     b = b->next) {
		if (is_finished_branch(b))
			continue;
		if (member_is(b, "mode", "AT")) {
			has_at = true;
			waits = member_is(
					b, "why",
					"waiting for another branch to complete") ||
				member_is(b, "status",
					  "PhaseTwo_RollbackFailed_Retryable");
			blocked = false;
		} else if (rolls_back && waits && !member_is(b, "mode", "XA") &&
			   !member_is(b, "mode", "MSG")) {
			blocked |= !cJSON_IsTrue(
				cJSON_GetObjectItem(b, "in_flight"));
		}
	}
	cJSON_Delete(shown);
	/* Without an answer, the next count tells. */
	return !branches || (has_at && !blocked);
}

/* Counts the active transactions, and rolls back the undecided ones. With `only_at`, only
 * AT branches that need no command are moving. Errors come with *why. */
static int push_backlog(struct dev_session *s, bool only_at,
			struct dev_backlog *out, struct buf *why)
{
	const char *const list[] = {
		"tx", "list", "--json", "--all", only_at ? "--mode=AT" : NULL,
		NULL
	};
	static const char *const roll_back[] = {
		"tx",
		"rollback",
		"--all-matching",
		"--status=Begin",
		"--kind=plain",
		"--yes",
		"--reason=treaty dev has stopped",
		NULL
	};
	int rc = dev_coordinator_call(&s->coordinator, list, why);
	cJSON *page = rc == OK ? cJSON_Parse(buf_text(why)) : NULL;
	const cJSON *all = cJSON_GetObjectItem(page, "transactions");
	bool undecided = false;

	rc = all ? OK : E_IO;
	*out = (struct dev_backlog){ 0 };
	for (const cJSON *t = all ? all->child : NULL; t; t = t->next) {
		bool begun = member_is(t, "status", "Begin");

		undecided |= begun && member_is(t, "kind", "plain");
		if (cJSON_IsTrue(cJSON_GetObjectItem(t, "hung")) ||
		    cJSON_IsTrue(cJSON_GetObjectItem(t, "stopped")))
			out->stuck++;
		else if (member_is(t, "next_due", "delivery") ||
			 cJSON_IsObject(cJSON_GetObjectItem(t, "awaited")) ||
			 (begun &&
			  (member_is(t, "kind", "message") || is_sleeping(t))))
			out->parked++;
		else if (!only_at || begun || at_can_finish(s, t, why))
			out->moving++;
	}
	cJSON_Delete(page);
	/* It fails if a transaction has just been decided; the next count tells. */
	if (undecided &&
	    dev_coordinator_call(&s->coordinator, roll_back, why) != OK)
		LOG_INFO("rollback refused", LOG_B("error", buf_bytes(why)));
	if (rc == OK)
		buf_clear(why);
	return rc;
}

/* Waits for phase two, until finish_timeout or a signal. The proxy serves meanwhile,
 * because a participant's cancel may need its database. */
static int drain_backlog(struct dev_session *s, bool only_at,
			 struct dev_backlog *left, struct buf *why)
{
	uint64_t deadline_ms = clock_ms() + s->proxy->config->finish_timeout_ms;
	uint64_t notice_ms = clock_ms() + NOTICE_MS;
	int rc;

	while ((rc = push_backlog(s, only_at, left, why)) == OK &&
	       left->moving > 0 && !is_interrupted(s) &&
	       clock_ms() < deadline_ms) {
		if (clock_ms() >= notice_ms) {
			LOG_WARN(
				"waiting for phase two; Ctrl-C leaves it for the next run",
				LOG_U("transactions", left->moving));
			notice_ms = UINT64_MAX;
		}
		if (proxy_accept_until(s->proxy, s->signals,
				       clock_ms() + POLL_MS) == OK &&
		    is_interrupted(s))
			break;
	}
	return rc;
}

/* Returns whether phase two is complete. *why is empty if the store may be deleted. */
static bool finish_session(struct dev_session *s, struct buf *why)
{
	struct dev_backlog left;
	int rc;

	s->interrupted = false;
	rc = drain_backlog(s, false, &left, why);
	(void)proxy_stop(s->proxy, -1);
	/* A client may have begun one more before the proxy closed. */
	if (rc == OK && left.moving == 0)
		rc = drain_backlog(s, false, &left, why);
	if (rc == OK)
		rc = dev_sweep_databases(s->proxy, &s->coordinator, why);
	if (rc != OK && rc != E_STATE && rc != E_DENIED)
		return false;
	if (rc == E_DENIED)
		buf_clear(why);
	if (left.moving + left.stuck + left.parked > 0)
		buf_printf(
			why,
			"%sactive transactions: %zu in phase two, %zu hung or paused, %zu scheduled or waiting",
			why->len > 0 ? "; " : "", left.moving, left.stuck,
			left.parked);
	return rc != E_STATE && left.moving + left.stuck == 0;
}

/* ---- starting ---- */

static void put_database_urls(struct buf *text, struct dev_session *s)
{
	for (size_t i = 0; i < s->proxy->n_databases; i++) {
		buf_printf(text,
			   "  database %-3zu through the proxy:    ", i + 1);
		run_put_url(text, &s->clients, s->proxy, i, false);
		if (s->captured[i]) {
			buf_put_text(text,
				     "\n               direct, use this one: ");
			dev_put_direct_url(text, &s->proxy->databases[i].url,
					   false, s->proxy->config->strict);
		}
		buf_put_char(text, '\n');
	}
}

/* Gives the addresses to the user, to other terminals and to the command. */
static int publish_addresses(struct dev_session *s, struct buf *why)
{
	const struct dev_coordinator *c = &s->coordinator;
	struct proxy_config *config = s->proxy->config;
	struct buf variables, text, script;
	int rc;

	buf_init(&variables, &config->arena.as_mem);
	run_put_variable(&variables, "TREATY_SERVER=http://%s", c->http);
	run_put_variable(&variables, "TREATY_COORDINATOR_URL=http://%s",
			 c->http);
	run_put_variable(&variables, "TREATY_TOKEN=%s", c->token);
	run_put_variable(&variables, "TREATY_KEY_FILE=%s", config->key_file);
	run_put_variable(&variables, "TREATY_PROXY_COORDINATOR=%s",
			 config->coordinator);
	run_put_variable(&variables, "TREATY_PROXY_APPLICATION=%s",
			 config->application);
	run_put_variable(&variables, "TREATY_TOKEN_FILE");
	run_put_variable(&variables, "TREATY_XID");
	for (size_t i = 0; i < s->proxy->n_databases; i++) {
		buf_printf(&variables, "TREATY_DIRECT_%zu", i + 1);
		if (s->captured[i]) {
			buf_put_char(&variables, '=');
			dev_put_direct_url(&variables,
					   &s->proxy->databases[i].url, true,
					   config->strict);
		}
		buf_put_char(&variables, '\0');
	}
	run_environment_put(&variables, &s->clients, s->proxy);
	if (buf_error(&variables) != OK)
		return E_NOMEM;

	buf_init(&text, &config->arena.as_mem);
	buf_printf(&text,
		   "treaty dev: ready\n  console      http://%s/console/",
		   c->http);
	/* Anything but a terminal may be a log that others read. */
	if (isatty(STDERR_FILENO))
		buf_printf(&text, "#admin=%s", c->password);
	else
		buf_printf(&text, ", as admin with the password in %s",
			   dev_coordinator_file(c, PASSWORD_FILE));
	buf_printf(&text, "\n  coordinator  http://%s, agents %s\n", c->http,
		   config->coordinator);
	put_database_urls(&text, s);
	buf_put_text(&text, "  variables    . ");
	shell_put_quoted(&text, bytes_of(dev_coordinator_file(c, "env")));
	buf_put_char(&text, '\n');

	buf_init(&script, &config->arena.as_mem);
	for (const char *v = (const char *)variables.data; *v;
	     v += strlen(v) + 1) {
		buf_put_text(&script, strchr(v, '=') ? "export " : "unset ");
		shell_put_quoted(&script, bytes_of(v));
		buf_put_char(&script, '\n');
	}
	rc = run_directory_write(&c->directory, "env", &script, why);
	if (rc != OK)
		return rc;
	(void)fputs(buf_text(&text), stderr);
	if (config->command)
		run_child_start(&s->child, &variables);
	return OK;
}

static int start_session(struct dev_session *s, struct buf *why)
{
	struct dev_coordinator *c = &s->coordinator;
	struct proxy *p = s->proxy;
	struct dev_backlog left = { 0 };
	int rc = p->config->command ? run_child_fork(&s->child, p->config, why)
				    : OK;

	if (rc != OK)
		return rc;
	secret_hide_memory();
	s->signals = signals_open(true);
	if (s->signals < 0) {
		buf_printf(why, "signalfd: %s", strerror(errno));
		return E_IO;
	}
	rc = dev_coordinator_start(c, p, why);
	/* Before the agent, which would create its undo table. */
	if (rc == OK && p->config->capture)
		rc = dev_capture_install(p, c, true, why);
	if (rc == OK && p->n_databases > 0)
		rc = proxy_open_agent(p, why);
	if (rc == OK)
		rc = phase_two_serve(p, why);
	/* The command must not see a killed run's half-done writes. Other modes cannot
	 * finish yet, because the command may be their participant. */
	if (rc == OK && c->resumed && p->n_databases > 0)
		rc = drain_backlog(s, true, &left, why);
	if (rc != OK)
		return rc;
	rc = dev_sweep_databases(p, c, why);
	if (rc != OK && rc != E_STATE)
		return rc;
	if (rc == E_STATE)
		LOG_WARN("an earlier run is unfinished; see the console",
			 LOG_B("reason", buf_bytes(why)));
	buf_clear(why);
	/* The others only now: a database of another coordinator must stay as it is. */
	rc = p->config->capture || dev_capture_has_declarations(p->config)
		     ? dev_capture_install(p, c, false, why)
		     : OK;
	if (rc != OK)
		return rc;
	s->captured = arena_array(&p->config->arena, p->n_databases + 1,
				  sizeof *s->captured);
	if (!s->captured)
		return E_NOMEM;
	dev_check_schemas(p, s->captured);
	if (is_interrupted(s)) {
		buf_put_text(why, "interrupted");
		return E_CLOSED;
	}
	rc = run_directory_make(&s->clients, p,
				dev_coordinator_file(c, "clients"), why);
	if (rc == OK)
		rc = run_directory_listen(&s->clients, p, why);
	return rc == OK ? publish_addresses(s, why) : rc;
}

/* Serves until the command has ended, or without one until a signal. Returns its status. */
static int serve_session(struct dev_session *s)
{
	uint64_t kill_ms = 0;
	int status;

	for (;;) {
		bool interrupted = is_interrupted(s);

		if (run_child_reap(&s->child, &status))
			return WIFSIGNALED(status) ? 128 + WTERMSIG(status)
						   : WEXITSTATUS(status);
		if (kill_ms == 0 &&
		    (interrupted || !dev_coordinator_runs(&s->coordinator))) {
			if (s->child.pid == 0)
				return 0;
			if (!interrupted)
				(void)kill(s->child.pid, SIGTERM);
			kill_ms = clock_ms() + KILL_AFTER_MS;
		}
		if (proxy_accept_until(s->proxy, s->signals, kill_ms) ==
		    E_TIMEOUT) {
			(void)kill(s->child.pid, SIGKILL);
			kill_ms = clock_ms() + KILL_AFTER_MS;
		}
	}
}

int dev_run(struct proxy *p, struct buf *why)
{
	struct dev_session s = { .proxy = p, .signals = -1 };
	struct dev_coordinator *c = &s.coordinator;
	int status = RUN_EXIT_NOT_STARTED;
	bool discard;

	p->config->stop_timeout_ms = 0;
	if (start_session(&s, why) != OK) {
		discard = !c->resumed;
	} else {
		status = serve_session(&s);
		(void)is_interrupted(
			&s); /* the Ctrl-C that ended the command */
		if (!dev_coordinator_runs(c)) {
			(void)proxy_stop(p, -1);
			buf_put_text(why, "treatyd has died");
			status = RUN_EXIT_UNKNOWN;
		} else if (!finish_session(&s, why) && status == 0) {
			status = RUN_EXIT_NOT_UNDONE;
		}
		discard = why->len == 0;
		if (!discard)
			buf_printf(
				why,
				". The store is kept; to continue, run treaty dev with the same databases and --data-dir %s",
				c->directory.path);
	}
	log_set_level(
		LOG_LEVEL_OFF); /* the agent is about to lose its coordinator */
	run_child_fini(&s.child);
	run_directory_remove(&s.clients);
	dev_coordinator_stop(c, discard);
	if (s.signals >= 0)
		(void)close(s.signals);
	return status;
}
