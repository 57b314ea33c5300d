#include "tests/live/support/rabbit_proc.h"

#include "tests/fakes/free_port.h"
#include "tests/live/support/live.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>

amqp_connection_state_t rabbit_client(const struct rabbit *r)
{
	amqp_connection_state_t conn = amqp_new_connection();
	const struct timeval second = { .tv_sec = 1 };

	REQUIRE(conn);
	if (amqp_socket_open_noblock(amqp_tcp_socket_new(conn), "127.0.0.1",
				     r->port, &second) == AMQP_STATUS_OK &&
	    amqp_login(conn, "/", 0, AMQP_DEFAULT_FRAME_SIZE, 0,
		       AMQP_SASL_METHOD_PLAIN, "guest", "guest")
			    .reply_type == AMQP_RESPONSE_NORMAL &&
	    amqp_channel_open(conn, 1))
		return conn;
	(void)amqp_destroy_connection(conn);
	return NULL;
}

static void write_file(const struct rabbit *r, const char *name,
		       const char *text)
{
	char path[200];
	FILE *f;

	live_print(path, sizeof path, "%s/%s", r->dir, name);
	f = fopen(path, "we");
	REQUIRE(f && fputs(text, f) >= 0 && fclose(f) == 0);
}

static void start_server(struct rabbit *r)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	amqp_connection_state_t conn;
	char all[9][220];
	const char *const argv[] = {
		"env",
		all[0],
		all[1],
		all[2],
		all[3],
		all[4],
		all[5],
		all[6],
		all[7],
		all[8],
		"ERL_EPMD_ADDRESS=127.0.0.1",
		"RABBITMQ_CONF_ENV_FILE=/dev/null",
		"RABBITMQ_LOGS=-",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
		"detached=yes", /* the script becomes the server */
		"/usr/lib/rabbitmq/bin/rabbitmq-server",
		NULL
	};

	live_print(all[0], sizeof all[0], "HOME=%s", r->dir); /* the cookie */
	live_print(all[1], sizeof all[1], "ERL_EPMD_PORT=%d", r->epmd_port);
	live_print(all[2], sizeof all[2], "RABBITMQ_DIST_PORT=%d",
		   r->node_port);
	live_print(all[3], sizeof all[3],
		   "RABBITMQ_NODENAME=treaty-%d@localhost", r->port);
	live_print(all[4], sizeof all[4], "RABBITMQ_MNESIA_BASE=%s/data",
		   r->dir);
	live_print(all[5], sizeof all[5], "RABBITMQ_LOG_BASE=%s/log", r->dir);
	live_print(all[6], sizeof all[6],
		   "RABBITMQ_CONFIG_FILE=%s/rabbitmq.conf", r->dir);
	live_print(all[7], sizeof all[7],
		   "RABBITMQ_ENABLED_PLUGINS_FILE=%s/plugins", r->dir);
	live_print(all[8], sizeof all[8], "RABBITMQ_PID_FILE=%s/pid", r->dir);
	proc_start(&r->server, argv);
	while (!(conn = rabbit_client(r))) {
		REQUIRE(waitpid(r->server.pid, NULL, WNOHANG) == 0);
		REQUIRE(live_now_ms() < end);
		live_nap(50);
	}
	(void)amqp_connection_close(conn, AMQP_REPLY_SUCCESS);
	(void)amqp_destroy_connection(conn);
}

static void make_certificate(struct rabbit *r)
{
	char order[900];

	live_print(r->certificate, sizeof r->certificate, "%s/cert.pem",
		   r->dir);
	live_print(
		order, sizeof order,
		"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256"
		" -nodes -days 2 -subj /CN=rabbit"
		" -addext subjectAltName=DNS:localhost"
		" -keyout %s/key.pem -out %s 2>%s/openssl.log",
		r->dir, r->certificate, r->dir);
	REQUIRE(system(order) == 0);
}

void rabbit_start(struct rabbit *r, const char *dir, const char *conf)
{
	char number[16], text[2000];
	const char *const epmd[] = { "env",  "ERL_EPMD_ADDRESS=127.0.0.1",
				     "epmd", "-port",
				     number, NULL };

	live_print(r->dir, sizeof r->dir, "%s/rabbitmq", dir);
	REQUIRE(mkdir(r->dir, 0700) == 0);
	live_print(r->server.log, sizeof r->server.log, "%s.log", r->dir);
	live_print(r->epmd.log, sizeof r->epmd.log, "%s.epmd.log", r->dir);
	r->port = free_port();
	r->tls_port = free_port();
	r->epmd_port = free_port();
	r->node_port = free_port();
	make_certificate(r);
	live_print(text, sizeof text,
		   "listeners.tcp.1 = 127.0.0.1:%d\n"
		   "listeners.ssl.1 = 127.0.0.1:%d\n"
		   "ssl_options.certfile = %s\n"
		   "ssl_options.keyfile = %s/key.pem\n%s",
		   r->port, r->tls_port, r->certificate, r->dir, conf);
	write_file(r, "rabbitmq.conf", text);
	write_file(r, "plugins", "[].\n");
	live_print(number, sizeof number, "%d", r->epmd_port);
	proc_start(&r->epmd, epmd);
	start_server(r);
}

void rabbit_crash(struct rabbit *r)
{
	proc_kill(&r->server);
	live_nap(50); /* what comes now finds nobody */
	start_server(r);
}

void rabbit_stop(struct rabbit *r)
{
	proc_kill(&r->server);
	proc_kill(&r->epmd);
}

/* `arguments` may redirect the output. */
static int run_rabbitmqctl(const struct rabbit *r, const char *arguments)
{
	char order[900];

	live_print(
		order, sizeof order,
		"HOME=%s ERL_EPMD_PORT=%d RABBITMQ_CONF_ENV_FILE=/dev/null"
		" /usr/lib/rabbitmq/bin/rabbitmqctl -n treaty-%d@localhost %s",
		r->dir, r->epmd_port, r->port, arguments);
	return system(order);
}

void rabbit_disk(const struct rabbit *r, const char *free)
{
	char arguments[300];

	live_print(arguments, sizeof arguments,
		   "set_disk_free_limit %s >>%s.ctl.log 2>&1", free, r->dir);
	REQUIRE(run_rabbitmqctl(r, arguments) == 0);
}

void rabbit_add_publisher(const struct rabbit *r, const char *user,
			  const char *password)
{
	char arguments[300];

	live_print(arguments, sizeof arguments, "add_user %s %s >/dev/null",
		   user, password);
	REQUIRE(run_rabbitmqctl(r, arguments) == 0);
	live_print(arguments, sizeof arguments,
		   "set_permissions %s '^$' '.*' '^$' >/dev/null", user);
	REQUIRE(run_rabbitmqctl(r, arguments) == 0);
}

void rabbit_sync_definitions(const struct rabbit *r)
{
	REQUIRE(run_rabbitmqctl(
			r, "eval 'ok = mnesia:sync_log().' >/dev/null") == 0);
}

void rabbit_print_bindings(const struct rabbit *r)
{
	/* The suite's report shows the lines that have this word. */
	(void)run_rabbitmqctl(
		r, "list_bindings 2>&1 | sed 's/^/error: bindings: /' >&2");
}
