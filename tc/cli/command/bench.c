#include "tc/cli/commands.h"

#include "base/decimal.h"
#include "tc/cli/bench/report_html.h"
#include "tc/cli/say.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

/* treaty bench: measures a coordinator's throughput and latency. */

#define CLIENTS_MAX  10000
#define SLOTS_MAX    1000000
#define BRANCHES_MAX 1000
#define RATE_MAX     10000000
#define HELD_MAX     100000000
#define LISTEN       "127.0.0.1:7099"
#define SPAN_MS_MAX  86400000u

struct bench_options {
	struct load_plan plan; /* except for .mode */
	enum load_mode modes[LOAD_MODES];
	size_t n_modes;
	uint64_t ms, unfinished;
	const char *html; /* a file, or NULL */
	FILE *page;       /* that file, opened */
};

static bool parse_count(const struct args *a, const char *option, uint64_t max,
			uint64_t *out)
{
	const char *text = args_text(a, option);

	if (!text || (decimal_read(bytes_of(text), max, out) && *out > 0))
		return true;
	complain("--%s must be a number from 1 to %llu, not \"%s\"", option,
		 (unsigned long long)max, text);
	return false;
}

static bool add_mode(struct bench_options *opt, struct bytes name)
{
	for (size_t m = 0; m < LOAD_MODES; m++) {
		bool seen = false;

		if (!bytes_equal(name,
				 bytes_of(mode_name((enum load_mode)m))) &&
		    !bytes_equal(name, BYTES("all")))
			continue;
		for (size_t i = 0; i < opt->n_modes; i++)
			seen |= opt->modes[i] == (enum load_mode)m;
		if (!seen)
			opt->modes[opt->n_modes++] = (enum load_mode)m;
		if (!bytes_equal(name, BYTES("all")))
			return true;
	}
	return bytes_equal(name, BYTES("all"));
}

/* "at,tcc" */
static bool parse_modes(struct bench_options *opt, const char *text)
{
	while (true) {
		size_t n = strcspn(text, ",");

		if (!add_mode(opt,
			      (struct bytes){ (const uint8_t *)text, n })) {
			complain("unknown mode \"%.*s\"; use empty, at, tcc, "
				 "xa, message, saga, rollback, hot-row or all",
				 (int)n, text);
			return false;
		}
		if (text[n] == '\0')
			return true;
		text += n + 1;
	}
}

/* Opens the file first, so that a bad path does not waste a run. */
static int open_page(struct bench_options *opt)
{
	opt->page = opt->html ? fopen(opt->html, "we") : NULL;
	if (!opt->html || opt->page)
		return EXIT_OK;
	complain("%s: %s", opt->html, strerror(errno));
	return EXIT_USAGE;
}

static int write_page(struct cli *c, const struct bench_options *opt,
		      const struct bench_result *all, size_t n)
{
	struct buf page;
	bool good;

	if (!opt->page)
		return EXIT_OK;
	buf_init(&page, &cli_mem);
	if (n > 0)
		report_html(&page, c->server, all, n);
	good = fwrite(buf_text(&page), 1, page.len, opt->page) == page.len;
	buf_fini(&page);
	good = fclose(opt->page) == 0 && good;
	if (!good)
		complain("cannot write %s", opt->html);
	return good ? EXIT_OK : EXIT_FAILED;
}

static int measure_all(struct cli *c, const struct bench_options *opt)
{
	struct bench_result *all =
		mem_array(&cli_mem, opt->n_modes, sizeof *all);
	int rc = EXIT_OK;
	size_t n = 0, done = 0;

	while (rc == EXIT_OK && n < opt->n_modes) {
		struct load_plan plan = opt->plan;

		plan.mode = opt->modes[n];
		if (plan.mode == LOAD_EMPTY)
			plan.branches = 0;
		rc = bench_run(c, &plan, opt->ms, opt->unfinished, &all[n]);
		done += rc == EXIT_OK;
		if (rc == EXIT_OK &&
		    (all[n].interrupted || !bench_is_clean(&all[n])))
			rc = EXIT_FAILED;
		n++;
	}
	if (done > 0 && c->json)
		report_json(c, all, done);
	else if (done > 0)
		report_text(c, all, done);
	if (write_page(c, opt, all, done) != EXIT_OK && rc == EXIT_OK)
		rc = EXIT_FAILED;
	for (size_t i = 0; i < n; i++)
		bench_result_fini(&all[i]);
	mem_free(&cli_mem, all);
	return rc;
}

static bool has_mode(const struct bench_options *opt, enum load_mode mode)
{
	for (size_t i = 0; i < opt->n_modes; i++)
		if (opt->modes[i] == mode)
			return true;
	return false;
}

static int find_seata(struct cli *c, struct bench_options *opt)
{
	struct load_plan *p = &opt->plan;

	if (has_mode(opt, LOAD_MESSAGE) || has_mode(opt, LOAD_SAGA)) {
		complain("Seata clients have no messages and run sagas "
			 "themselves; --door seata supports empty, at, tcc, "
			 "xa, rollback and hot-row");
		return EXIT_USAGE;
	}
	p->seata = p->seata ? p->seata : monitor_seata_address(c);
	if (p->seata)
		return EXIT_OK;
	complain("the address of treatyd's Seata listener is unknown; set "
		 "seata_listen, and pass --seata tcp://HOST:PORT if treatyd is "
		 "on another host");
	return EXIT_USAGE;
}

/* Resolves --door to a listener address and credentials. */
static int select_protocol(struct cli *c, struct bench_options *opt,
			   const char *door)
{
	struct load_plan *p = &opt->plan;
	bool agents = strcmp(door, "agents") == 0;
	bool seata = strcmp(door, "seata") == 0;

	if (!agents && !seata && strcmp(door, "http") != 0) {
		complain("--door must be agents, http or seata, not \"%s\"",
			 door);
		return EXIT_USAGE;
	}
	if (p->agents && !agents) {
		complain("--agents requires --door agents");
		return EXIT_USAGE;
	}
	if (p->seata && !seata) {
		complain("--seata requires --door seata");
		return EXIT_USAGE;
	}
	if (p->deferred &&
	    (!agents || has_mode(opt, LOAD_EMPTY) ||
	     has_mode(opt, LOAD_MESSAGE) || has_mode(opt, LOAD_SAGA))) {
		complain("--deferred requires --door agents and mode at, tcc, "
			 "xa, rollback or hot-row");
		return EXIT_USAGE;
	}
	if (agents)
		p->agents = p->agents ? p->agents : monitor_agents_address(c);
	if (agents)
		return EXIT_OK;
	if (seata)
		return find_seata(c, opt);
	if (has_mode(opt, LOAD_AT)) {
		complain("AT needs agents; --door http supports empty, tcc, "
			 "xa, message, saga, rollback and hot-row");
		return EXIT_USAGE;
	}
	return monitor_http_endpoint(c, p);
}

int command_bench(struct cli *c, const struct args *a)
{
	const char *door = args_text_or(a, "door", "agents");
	const char *duration = args_text_or(a, "duration", "5s");
	const bool is_http = strcmp(door, "http") == 0;
	struct bench_options opt = {
		.plan.agents = args_text(a, "agents"),
		.plan.seata = args_text(a, "seata"),
		.plan.key = args_text(a, "agent-key"),
		.plan.listen = args_text_or(a, "listen", LISTEN),
		.plan.deferred = args_flag(a, "deferred"),
		.html = args_text(a, "html"),
	};
	uint64_t n_clients = 64, n_in_flight = is_http ? 1 : 8, n_branches = 1;
	int rc;

	if (!parse_modes(&opt,
			 args_text_or(a, "mode", is_http ? "tcc" : "at")) ||
	    !parse_count(a, "clients", CLIENTS_MAX, &n_clients) ||
	    !parse_count(a, "in-flight", SLOTS_MAX / n_clients, &n_in_flight) ||
	    !parse_count(a, "branches", BRANCHES_MAX, &n_branches) ||
	    !parse_count(a, "rate", RATE_MAX, &opt.plan.rate) ||
	    !parse_count(a, "unfinished", HELD_MAX, &opt.unfinished))
		return EXIT_USAGE;
	if (!parse_span(duration, &opt.ms) || opt.ms == 0 ||
	    opt.ms > SPAN_MS_MAX) {
		complain("--duration must be at most a day (for example 500ms, "
			 "30s, 5m), not \"%s\"",
			 duration);
		return EXIT_USAGE;
	}
	opt.plan.clients = (size_t)n_clients;
	opt.plan.in_flight = (size_t)n_in_flight;
	opt.plan.branches = (size_t)n_branches;
	rc = select_protocol(c, &opt, door);
	if (rc == EXIT_OK && !args_flag(a, "in-use"))
		rc = monitor_require_unused(c);
	if (rc == EXIT_OK)
		rc = monitor_require_no_benchmark(c);
	if (rc == EXIT_OK)
		rc = open_page(&opt);
	return rc == EXIT_OK ? measure_all(c, &opt) : rc;
}
