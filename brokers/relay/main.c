/* treaty-relay: takes Treaty's messages to brokers. */
#include "base/log.h"
#include "base/os/clock.h"
#include "base/os/log_queue.h"
#include "base/sidecar/exporter.h"
#include "base/sidecar/secret.h"
#include "brokers/relay/check.h"
#include "brokers/relay/config.h"
#include "brokers/relay/relay.h"
#include "brokers/relay/setting.h"

#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <systemd/sd-daemon.h>

#include <treaty/treaty.h>

#define DEFAULT_FILE "/etc/treaty/relay.conf"
#define WRONG        2 /* usage or configuration: no use in trying again */

static const char usage[] =
	"usage: treaty-relay [--config FILE] [--check-config [--connect] | --print-config | --version]\n"
	"\n"
	"Publishes Treaty's messages to Redis streams, Kafka, NATS JetStream, RabbitMQ\n"
	"and RocketMQ.\n"
	"\n"
	"  -c, --config FILE   the configuration (" DEFAULT_FILE ")\n"
	"  --check-config      validate the configuration and exit\n"
	"  --connect           with --check-config: also log in to treatyd and the brokers\n"
	"  --print-config      print all settings with their defaults and exit\n"
	"  --version           print the version and exit\n"
	"\n"
	"SIGHUP reloads the configuration. See treaty-relay(8).\n";

static void to_log(void *ctx, const char *line, size_t len)
{
	log_queue_put(ctx, (struct bytes){ (const uint8_t *)line, len });
}

static int complain(const struct buf *why)
{
	(void)fprintf(stderr, "treaty-relay: %.*s\n", (int)why->len,
		      why->len ? (const char *)why->data : "out of memory");
	return WRONG;
}

static void log_finding(void *ctx, const char *text, bool warning)
{
	(void)ctx;
	(void)warning;
	LOG_WARN("a part of the configuration may not work",
		 LOG_S("error", text));
}

/* `before`: the one that runs now, or NULL. libtreaty wants to know where its
 * lines go before it opens. */
static int load_and_start(struct relay **out, const char *path,
			  const struct relay *before, struct exporter *exporter,
			  uint64_t *status_ms, struct buf *why)
{
	struct relay_config *c;
	int rc = relay_config_load(&c, path, why);

	if (rc != OK)
		return rc;
	if (!before)
		treaty_set_log(to_log, NULL,
			       (enum treaty_log_level)c->log_level);
	rc = relay_start(out, c, before, why);
	if (rc != OK) {
		relay_config_free(c);
		return rc;
	}
	rc = exporter_listen(exporter, c->metrics_listen, why);
	if (rc != OK) {
		relay_stop(*out);
		return rc;
	}
	exporter_show(exporter,
		      (struct exporter_source){ .metrics = relay_metrics,
						.ctx = *out });
	log_set_level((enum log_level)c->log_level);
	*status_ms = c->status_every_ms;
	check_sections(
		&(struct findings){ .config = c, .report = log_finding });
	return OK;
}

/* The new one starts before the old one ends, so that there always is one. A
 * file that is wrong changes nothing. */
static void reload(struct relay **r, const char *path,
		   struct exporter *exporter, uint64_t *status_ms)
{
	struct relay *next;
	struct buf why;

	buf_init(&why, &mem_heap);
	(void)sd_notify(0, "RELOADING=1");
	if (load_and_start(&next, path, *r, exporter, status_ms, &why) == OK) {
		relay_stop(*r);
		*r = next;
		LOG_INFO("the configuration was read again",
			 LOG_S("file", path));
	} else {
		LOG_ERROR(
			"the configuration is refused, going on with the old one",
			LOG_S("error", buf_text(&why)));
	}
	(void)sd_notify(0, "READY=1");
	buf_fini(&why);
}

static int run_relay(const char *path)
{
	const struct timespec second = { .tv_sec = 1 };
	uint64_t status_ms, logged_ms = clock_ms();
	struct exporter exporter;
	struct relay *r;
	struct buf why;
	sigset_t signals;
	int signal = 0;

	/* Before there are threads, which take this over. */
	(void)sigemptyset(&signals);
	(void)sigaddset(&signals, SIGHUP);
	(void)sigaddset(&signals, SIGINT);
	(void)sigaddset(&signals, SIGTERM);
	(void)sigprocmask(SIG_BLOCK, &signals, NULL);
	log_set_sink(log_queue_put, NULL); /* libtreaty has a log of its own */
	exporter_init(&exporter);
	buf_init(&why, &mem_heap);
	if (load_and_start(&r, path, NULL, &exporter, &status_ms, &why) != OK) {
		(void)complain(&why);
		buf_fini(&why);
		return WRONG;
	}
	buf_fini(&why);
	LOG_INFO("relaying", LOG_S("version", TREATY_VERSION),
		 LOG_S("file", path));
	(void)sd_notify(0, "READY=1");
	while (signal != SIGTERM && signal != SIGINT) {
		signal = sigtimedwait(&signals, NULL, &second);
		if (signal == SIGHUP)
			reload(&r, path, &exporter, &status_ms);
		(void)relay_mend(r);
		if (clock_ms() - logged_ms >= status_ms) {
			logged_ms = clock_ms();
			relay_log(r, false);
		}
	}
	(void)sd_notify(0, "STOPPING=1");
	exporter_fini(&exporter);
	relay_stop(r);
	return EXIT_SUCCESS;
}

static void print_finding(void *ctx, const char *text, bool warning)
{
	(void)ctx;
	(void)fprintf(stderr, "treaty-relay: %s%s\n",
		      warning ? "warning: " : "", text);
}

static int check_config_file(const char *path, bool connect)
{
	struct findings f = { .report = print_finding };
	struct relay_config *c;
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = relay_config_load(&c, path, &why) == OK ? EXIT_SUCCESS
						     : complain(&why);
	buf_fini(&why);
	if (rc != EXIT_SUCCESS)
		return rc;
	f.config = c;
	check_offline(&f);
	if (connect && f.n == 0)
		check_online(&f);
	relay_config_free(c);
	if (f.n > 0)
		return WRONG;
	(void)puts("configuration is good");
	return EXIT_SUCCESS;
}

static int print(void)
{
	struct buf text;

	buf_init(&text, &mem_heap);
	relay_settings_print(&text);
	(void)fputs(buf_text(&text), stdout);
	buf_fini(&text);
	return EXIT_SUCCESS;
}

int main(int argc, char *argv[])
{
	static const struct option options[] = {
		{ "config", required_argument, NULL, 'c' },
		{ "check-config", no_argument, NULL, 'k' },
		{ "connect", no_argument, NULL, 'n' },
		{ "print-config", no_argument, NULL, 'p' },
		{ "version", no_argument, NULL, 'v' },
		{ "help", no_argument, NULL, 'h' },
		{ NULL, 0, NULL, 0 },
	};
	const char *path = DEFAULT_FILE;
	bool connect = false;
	int action = 0, c;

	while ((c = getopt_long(argc, argv, "c:h", options, NULL)) != -1) {
		if (c == '?')
			return WRONG;
		if (c == 'c')
			path = optarg;
		else if (c == 'n')
			connect = true;
		else
			action = c;
	}
	if (optind < argc || (connect && action != 'k')) {
		(void)fputs(usage, stderr);
		return WRONG;
	}
	switch (action) {
	case 'h':
		(void)fputs(usage, stdout);
		return EXIT_SUCCESS;
	case 'v':
		(void)puts("treaty-relay " TREATY_VERSION);
		return EXIT_SUCCESS;
	case 'p':
		return print();
	default:
		secret_hide_memory();
		/* A broker that is gone is an error of who writes to it. */
		(void)signal(SIGPIPE, SIG_IGN);
		return action == 'k' ? check_config_file(path, connect)
				     : run_relay(path);
	}
}
