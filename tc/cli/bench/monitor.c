#include "tc/cli/bench/monitor.h"

#include "base/backoff.h"
#include "base/os/clock.h"
#include "tc/cli/client.h"
#include "tc/cli/say.h"
#include "tc/cli/token.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define PAGE "1000"

/* ---- resource usage ---- */

/* "NAME VALUE" on a line of its own. */
static uint64_t parse_metric(const char *text, const char *name, double scale)
{
	const char *at = strstr(text, name);

	return at ? (uint64_t)(strtod(at + strlen(name), NULL) * scale)
		  : UNKNOWN;
}

long monitor_pid(struct cli *c)
{
	const char *pid = coordinator_says(c, "pid");

	return pid ? strtol(pid, NULL, 10) : 0;
}

static bool read_proc(long pid, const char *name, char *out, size_t size)
{
	char path[64];
	ssize_t n = -1;
	int fd;

	(void)snprintf(path, sizeof path, "/proc/%ld/%s", pid, name);
	fd = pid > 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	if (fd >= 0) {
		n = read(fd, out, size - 1);
		(void)close(fd);
	}
	out[n > 0 ? n : 0] = '\0';
	return n > 0;
}

uint64_t monitor_memory(long pid)
{
	char text[128], *rest;

	if (!read_proc(pid, "statm", text, sizeof text))
		return UNKNOWN;
	(void)strtoull(text, &rest, 10); /* skip the total size */
	return strtoull(rest, NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE);
}

uint64_t monitor_cpu_us(long pid)
{
	char text[1024], *at;
	uint64_t ticks;

	if (!read_proc(pid, "stat", text, sizeof text))
		return UNKNOWN;
	at = strrchr(text, ')'); /* the command name may contain spaces */
	for (int i = 0; at && i < 12; i++)
		at = strchr(at + 1, ' ');
	if (!at)
		return UNKNOWN;
	ticks = strtoull(at, &at, 10);   /* field 14: utime */
	ticks += strtoull(at, NULL, 10); /* field 15: stime */
	return ticks * 1000000 / (uint64_t)sysconf(_SC_CLK_TCK);
}

int monitor_usage(struct cli *c, struct bench_usage *out)
{
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, c, "/metrics");
	u.plain = true;
	rc = ask(c, &u, NULL, &a);
	if (rc == EXIT_OK) {
		const char *text = buf_text(&a.body);

		out->cpu_us =
			parse_metric(text, "\nprocess_cpu_seconds_total ", 1e6);
		out->memory = parse_metric(
			text, "\nprocess_resident_memory_bytes ", 1);
		out->syncs =
			parse_metric(text, "\ntreaty_store_syncs_total ", 1);
		if (out->memory == UNKNOWN)
			out->memory = monitor_memory(monitor_pid(c));
	}
	answer_free(&a);
	return rc;
}

/* ---- addresses ---- */

const char *monitor_agents_address(struct cli *c)
{
	const char *recorded = coordinator_says(c, "agents");
	const char *host = strstr(c->server, "://");
	size_t n;

	if (recorded)
		return recorded;
	host = host ? host + 3 : c->server;
	n = strcspn(host, "/");
	while (n > 0 && host[n - 1] != ':' && host[n - 1] != ']')
		n--;
	if (n > 0 && host[n - 1] == ':')
		n--;
	else if (n == 0)
		n = strcspn(host, "/");
	return cli_format(c, "tcp://%.*s:7090", (int)n, host);
}

const char *monitor_seata_address(struct cli *c)
{
	return coordinator_says(c, "seata");
}

int monitor_http_endpoint(struct cli *c, struct load_plan *plan)
{
	static const char scheme[] = "http://";
	const char *host = c->server + sizeof scheme - 1;
	struct buf address, head;

	if (strncmp(c->server, scheme, sizeof scheme - 1) != 0) {
		complain("--door http supports only plain HTTP on the "
			 "coordinator's host, not %s",
			 c->server);
		return EXIT_USAGE;
	}
	buf_init(&address, &c->arena.as_mem);
	buf_init(&head, &c->arena.as_mem);
	buf_printf(&address, "tcp://%.*s%s", (int)strcspn(host, "/"), host,
		   strchr(host, ':') ? "" : ":80");
	if (c->token)
		buf_printf(&head, "Authorization: Bearer %s\r\n", c->token);
	else if (c->cookie)
		buf_printf(&head, "Cookie: treaty_session=%s\r\n", c->cookie);
	if (!c->token && c->csrf)
		buf_printf(&head, "X-Treaty-CSRF: %s\r\n", c->csrf);
	plan->http = buf_text(&address);
	plan->head = buf_text(&head);
	return EXIT_OK;
}

/* ---- other clients ---- */

/* Counts the items in the response's `array` that belong to the benchmark (`ours`), or
 * to other applications. */
static int count_listed(struct cli *c, bool ours, const char *path,
			const char *state, const char *array, uint64_t *n)
{
	struct answer a;
	struct url u;
	const cJSON *item;
	int rc;

	*n = 0;
	url_init(&u, c, path);
	url_param(&u, "state", state);
	url_param(&u, "limit", state ? PAGE : NULL);
	rc = ask(c, &u, NULL, &a);
	if (rc == EXIT_OK)
		cJSON_ArrayForEach(item, json_member(a.json, array))
		{
			/* An origin that was called once is still listed. */
			*n += !json_flag(item, "url") &&
			      bytes_equal(json_string(item, "application"),
					  BYTES(LOAD_NAME)) == ours;
		}
	answer_free(&a);
	return rc;
}

int monitor_require_unused(struct cli *c)
{
	uint64_t agents = 0, unfinished = 0, finished = 0;
	int rc = count_listed(c, false, "/api/v1/agents", NULL, "agents",
			      &agents);

	if (rc == EXIT_OK)
		rc = count_listed(c, false, "/api/v1/transactions",
				  "unfinished", "transactions", &unfinished);
	if (rc == EXIT_OK)
		rc = count_listed(c, false, "/api/v1/transactions", "finished",
				  "transactions", &finished);
	if (rc != EXIT_OK || agents + unfinished + finished == 0)
		return rc;
	complain("%s is in use: %llu agents, %llu active and %llu completed "
		 "transactions among the last thousand. A benchmark saturates "
		 "the machine and evicts the outcomes of other transactions. "
		 "Use another treatyd, or add --in-use",
		 c->server, (unsigned long long)agents,
		 (unsigned long long)unfinished, (unsigned long long)finished);
	return EXIT_REFUSED;
}

int monitor_require_no_benchmark(struct cli *c)
{
	uint64_t n = 0;
	int rc = EXIT_OK;

	/* The previous run's connections may still be closing. */
	for (int i = 0; i < 20 && rc == EXIT_OK; i++) {
		rc = count_listed(c, true, "/api/v1/agents", NULL, "agents",
				  &n);
		if (rc != EXIT_OK || n == 0)
			return rc;
		(void)poll(NULL, 0, 100);
	}
	complain("another benchmark is running against %s; the two would end "
		 "each other's transactions",
		 c->server);
	return rc == EXIT_OK ? EXIT_REFUSED : rc;
}

/* ---- leftovers ---- */

/* Counts one page of unfinished transactions. With `l`, rolls back the undecided ones. */
static int scan_unfinished(struct cli *c, struct load *l, uint64_t *n)
{
	struct answer a;
	struct url u;
	const cJSON *tx;
	int rc;

	url_init(&u, c, "/api/v1/transactions");
	url_param(&u, "application", LOAD_NAME);
	url_param(&u, "limit", PAGE);
	rc = ask(c, &u, NULL, &a);
	*n = 0;
	if (rc == EXIT_OK)
		cJSON_ArrayForEach(tx, json_member(a.json, "transactions"))
		{
			++*n;
			if (l &&
			    bytes_equal(json_string(tx, "status"),
					BYTES("Begin")) &&
			    !bytes_equal(json_string(tx, "kind"),
					 BYTES("saga")))
				l->driver->roll_back(l, json_string(tx, "xid"));
		}
	answer_free(&a);
	return rc;
}

int monitor_count_unfinished(struct cli *c, uint64_t *n)
{
	return scan_unfinished(c, NULL, n);
}

static int count_locks(struct cli *c, struct load *l, uint64_t *n)
{
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/locks");
	url_param(&u, "resource", buf_text(&l->resource));
	url_param(&u, "limit", PAGE);
	rc = ask(c, &u, NULL, &a);
	*n = (uint64_t)cJSON_GetArraySize(json_member(a.json, "locks"));
	answer_free(&a);
	return rc;
}

int monitor_clean_up(struct cli *c, struct load *l, uint64_t ms,
		     struct bench_leftovers *out)
{
	uint64_t end = clock_us() + ms * 1000, pause_us = 10000,
		 commands_received = 0;
	int rc;

	for (;;) {
		if (l->commands_received != commands_received) { /* progress */
			end = clock_us() + ms * 1000;
			pause_us = 10000;
		}
		commands_received = l->commands_received;
		rc = scan_unfinished(c, l, &out->unfinished);
		if (rc != EXIT_OK || out->unfinished == 0 || clock_us() >= end)
			break;
		if (load_serve(l, clock_us() + pause_us) != OK) {
			complain("%s", buf_text(&l->why));
			return EXIT_FAILED;
		}
		pause_us = backoff_next(pause_us, 0, 640000);
	}
	return rc == EXIT_OK ? count_locks(c, l, &out->locks) : rc;
}
