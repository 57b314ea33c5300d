/* treaty-proxy: AT for any client of PostgreSQL, MySQL and MariaDB. */
#include "base/credential.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "base/os/log_queue.h"
#include "base/sidecar/exporter.h"
#include "base/sidecar/secret.h"
#include "proxy/dev/dev.h"
#include "proxy/metrics.h"
#include "proxy/phase_two.h"
#include "proxy/proxy.h"
#include "proxy/run/run.h"
#include "proxy/signals.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/check/check.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <systemd/sd-daemon.h>
#include <unistd.h>

#define EXIT_CONFIG 2 /* usage or configuration: a restart will not help */

static const char usage[] =
	"usage: treaty-proxy --listen URL --database URL --coordinator ADDRESS\n"
	"                    --application NAME [--SETTING VALUE]...\n"
	"       treaty-proxy --config FILE [--check-config]\n"
	"\n"
	"A proxy for PostgreSQL, MySQL and MariaDB. After SET treaty_xid = 'XID', a\n"
	"connection's writes are part of that global transaction and are undone with it.\n"
	"\n"
	"  --listen URL           postgresql://127.0.0.1:PORT or mysql://127.0.0.1:PORT\n"
	"  --database URL         postgresql://USER@HOST:PORT/NAME, or mysql://; repeatable\n"
	"  --password-file FILE   the password of that user\n"
	"  --coordinator ADDRESS  treatyd, such as tcp://127.0.0.1:7090\n"
	"  --application NAME     the proxy's name towards treatyd\n"
	"  --strict=no            let a connection write without setting an xid or ''\n"
	"                         first; a rollback does not undo such a write\n"
	"  --wait-keys=no         without capture: let a read return an undecided row\n"
	"  --agent                only run phase two, without listeners (treaty agent)\n"
	"  -c, --config FILE      read settings from a file; options override it\n"
	"  --check-config         validate the settings, list the writes that need a\n"
	"                         declaration, and exit\n"
	"  --print-config         print all settings with their defaults and exit\n"
	"  --version              print the version and exit\n"
	"\n"
	"Every setting is also an option, and a variable such as TREATY_PROXY_LISTEN.\n"
	"See treaty-proxy(8).\n";

static void write_log_line(void *ctx, const char *line, size_t len)
{
	log_queue_put(ctx, (struct bytes){ (const uint8_t *)line, len });
}

static void print_error(const struct proxy_config *c, struct buf *why)
{
	struct buf masked;

	buf_init(&masked, &mem_heap);
	credential_put(&masked, buf_bytes(why));
	(void)fprintf(stderr, "%s: %s\n", proxy_config_program(c),
		      masked.len > 0 ? buf_text(&masked) : "out of memory");
	buf_fini(&masked);
}

static void log_listeners(const struct proxy *p)
{
	for (size_t i = 0; i < p->n_listeners; i++) {
		const struct listener *l = &p->listeners[i];

		if (l->remote)
			LOG_WARN(
				"the listener is reachable from other machines, and the database sees their connections as coming from the proxy",
				LOG_S("listen", l->url));
		if (l->dialect == DIALECT_POSTGRES && p->listener_tls &&
		    l->upstream->hosts[0].tls)
			LOG_WARN(
				"SCRAM channel binding fails with TLS on both sides unless the proxy has the server's own certificate; otherwise clients need channel_binding=disable",
				LOG_S("listen", l->url));
		LOG_INFO("listening", LOG_S("listen", l->url),
			 LOG_S("server", l->upstream->name));
	}
}

/* The command line, for reload_trust(). */
static int n_arguments;
static char **arguments;

/* A session may still read the former lists, so they stay in the arena. */
static void reload_trust(struct proxy *p)
{
	struct proxy_config *c = p->config, fresh;
	const char *tables = NULL, *functions = NULL;
	struct buf why;

	buf_init(&why, &mem_heap);
	if (proxy_config_load(&fresh, n_arguments, arguments, &why) == OK) {
		tables = arena_text(&c->arena, bytes_of(fresh.trust_tables));
		functions =
			arena_text(&c->arena, bytes_of(fresh.trust_functions));
	}
	if (tables && functions) {
		(void)pthread_mutex_lock(&p->lock);
		c->trust_tables = tables;
		c->trust_functions = functions;
		p->trust_version++;
		(void)pthread_mutex_unlock(&p->lock);
		LOG_INFO(
			"trust settings reloaded; other settings need a restart",
			LOG_S("trust_tables", tables),
			LOG_S("trust_functions", functions));
	} else {
		LOG_ERROR("configuration not reloaded",
			  LOG_S("error", why.len > 0 ? buf_text(&why)
						     : "out of memory"));
	}
	proxy_config_fini(&fresh);
	buf_fini(&why);
}

/* Serves until SIGTERM or SIGINT, which it returns, or the deadline (0: none). */
static unsigned serve_until(struct proxy *p, int signals, uint64_t deadline_ms)
{
	struct signalfd_siginfo info;

	while (proxy_accept_until(p, signals, deadline_ms) == OK) {
		if (!signals_read(signals, &info))
			continue;
		if (info.ssi_signo != SIGHUP)
			return info.ssi_signo;
		reload_trust(p);
	}
	return 0;
}

static void serve_until_signal(struct proxy *p, int signals)
{
	uint64_t delay_ms = p->config->stop_delay_ms;
	bool delays;
	size_t cut;

	proxy_config_warn_of_variables();
	log_listeners(p);
	LOG_INFO(p->config->is_agent ? "agent ready" : "proxy ready",
		 LOG_S("version", TREATY_VERSION));
	(void)sd_notify(0, "READY=1");
	delays = serve_until(p, signals, 0) == SIGTERM && delay_ms > 0;
	(void)sd_notify(0, "STOPPING=1");
	atomic_store(&p->stop_requested, true);
	if (delays) {
		LOG_INFO("proxy serves on for stop_delay",
			 LOG_U("delay_ms", delay_ms));
		(void)serve_until(p, signals, clock_ms() + delay_ms);
	}
	LOG_INFO(p->config->is_agent ? "agent stopping" : "proxy stopping",
		 LOG_U("connections", p->n_serving));
	cut = proxy_stop(p, signals);
	if (cut > 0)
		LOG_WARN(
			"busy connections were closed; their open local transactions are rolled back",
			LOG_U("connections", cut));
}

static int run_daemon(struct proxy *p, struct buf *why)
{
	int signals = signals_open(false), status = EXIT_FAILURE;
	struct exporter exporter;

	if (signals < 0) {
		buf_printf(why, "signalfd: %s", strerror(errno));
		return EXIT_FAILURE;
	}
	if (proxy_open_agent(p, why) != OK)
		return EXIT_CONFIG;
	/* A database that is down must not keep the others from phase two. */
	if (phase_two_serve(p, why) != OK && phase_two_keep_trying(p) != OK)
		return EXIT_FAILURE;
	buf_clear(why);
	if (health_start(p) != OK)
		return EXIT_FAILURE;
	exporter_init(&exporter);
	exporter_show(&exporter,
		      (struct exporter_source){ proxy_put_metrics,
						proxy_put_problems, p });
	if (proxy_listen(p, why) == OK &&
	    exporter_listen(&exporter, p->config->metrics_listen, why) == OK) {
		serve_until_signal(p, signals);
		status = EXIT_SUCCESS;
	}
	exporter_fini(&exporter);
	(void)close(signals);
	return status;
}

/* ---- --check-config ---- */

static void put_refusal(struct buf *out, const char *database,
			struct bytes what, struct bytes remedy)
{
	buf_printf(out, "database %s: refused: %.*s\n    fix: %.*s\n", database,
		   SPAN(what), SPAN(remedy));
}

static int put_database(struct buf *out, const struct proxy_config *c,
			const char *name, struct db *db, struct arena *arena)
{
	const struct check_options options = {
		.undo_table = c->at.undo_table,
		.safe_tables = c->safe_tables,
		.version_columns = c->version_columns,
		.data_columns = c->data_columns,
	};
	struct check_report report = { 0 };
	struct db_result rows = { 0 };
	struct capture_state state;
	int rc = capture_read_state(db, &state);

	if (rc != OK)
		return rc;
	if (!capture_is_in_use(state.mode))
		rc = at_check(db, &options, arena, &report);
	else if (capture_is_too_old(state.version))
		buf_printf(
			out,
			"database %s: its upgrade by \"treaty at install\" lists the writes that need a declaration\n",
			name);
	else
		rc = capture_query(db, "SELECT * FROM treaty_at.undeclared()",
				   NULL, arena, &rows);
	if (rc != OK)
		return rc;
	for (const struct check_undeclared *u = report.undeclared; u;
	     u = u->next)
		put_refusal(out, name, u->what, u->remedy);
	for (size_t i = 0; i < rows.n_rows; i++)
		put_refusal(out, name, db_value(&rows, i, 0).data,
			    db_value(&rows, i, 1).data);
	return OK;
}

/* Appends the writes that are refused until they are declared, or why a database was not read. */
static void put_undeclared_writes(struct buf *out, const struct proxy *p)
{
	for (size_t i = 0; i < p->n_databases; i++) {
		const struct database_url *url = &p->databases[i].url;
		struct db_error error = { 0 };
		struct db *db = NULL;
		struct arena arena;
		int rc = db_open(&db, &mem_heap, url->dsn, &error);

		arena_init(&arena, &mem_heap, 0);
		if (rc == OK)
			rc = put_database(out, p->config, url->name, db,
					  &arena);
		if (rc != OK)
			buf_printf(
				out,
				"database %s: its tables were not checked: %s\n",
				url->name,
				rc == E_NOMEM ? "out of memory"
					      : (db ? db_error(db) : &error)
							->message);
		arena_fini(&arena);
		db_free(db);
	}
}

/* proxy_init() has checked the rest. */
static int check_config(struct proxy *p, struct buf *why)
{
	const struct proxy_config *c = p->config;
	struct buf report, masked;

	if (*c->metrics_listen && exporter_check(c->metrics_listen, why) != OK)
		return EXIT_CONFIG;
	if (proxy_open_agent(p, why) != OK)
		return EXIT_CONFIG;
	buf_init(&report, &p->config->arena.as_mem);
	buf_init(&masked, &p->config->arena.as_mem);
	if (!c->is_agent)
		put_undeclared_writes(&report, p);
	credential_put(&masked, buf_bytes(&report));
	(void)printf("%sconfiguration is good\n", buf_text(&masked));
	return EXIT_SUCCESS;
}

/* ---- the command line ---- */

/* Returns the exit status; an error to print is in *why. */
static int run_action(struct proxy_config *c, struct buf *why)
{
	static struct proxy proxy;
	enum log_level level = (enum log_level)c->log_level;
	int status;

	/* The standard error of `treaty run` belongs to its command. */
	if (c->action != ACTION_SERVE && level == LOG_LEVEL_INFO)
		level = proxy_config_wraps(c) ? LOG_LEVEL_WARN
					      : LOG_LEVEL_ERROR;
	treaty_set_log(c->action == ACTION_DEV ? dev_print_log_line
					       : write_log_line,
		       NULL, (enum treaty_log_level)level);
	if (!proxy_config_wraps(c))
		secret_hide_memory();
	if (proxy_init(&proxy, c, why) != OK)
		status = proxy_config_wraps(c) ? RUN_EXIT_NOT_STARTED
					       : EXIT_CONFIG;
	else if (c->action == ACTION_RUN)
		status = run_in_transaction(&proxy, why);
	else if (c->action == ACTION_DEV)
		status = dev_run(&proxy, why);
	else if (c->action == ACTION_CHECK_CONFIG)
		status = check_config(&proxy, why);
	else
		status = run_daemon(&proxy, why);
	proxy_fini(&proxy);
	return status;
}

int main(int argc, char *argv[])
{
	static struct proxy_config config;
	int status = EXIT_SUCCESS;
	struct buf why, text;

	buf_init(&why, &mem_heap);
	buf_init(&text, &mem_heap);
	n_arguments = argc;
	arguments = argv;
	if (proxy_config_load(&config, argc, argv, &why) != OK)
		status = proxy_config_wraps(&config) ? RUN_EXIT_NOT_STARTED
						     : EXIT_CONFIG;
	else if (config.action == ACTION_HELP)
		buf_put_text(&text, usage);
	else if (config.action == ACTION_VERSION)
		buf_put_text(&text, "treaty-proxy " TREATY_VERSION "\n");
	else if (config.action == ACTION_PRINT_CONFIG)
		proxy_config_print(&text);
	else
		status = run_action(&config, &why);
	(void)fputs(buf_text(&text), stdout);
	if (why.len > 0)
		print_error(&config, &why);
	buf_fini(&text);
	buf_fini(&why);
	proxy_config_fini(&config);
	return status;
}
