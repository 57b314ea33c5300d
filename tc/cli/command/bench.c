#include "tc/cli/commands.h"

#include "tc/cli/bench/page.h"
#include "tc/cli/options.h"
#include "tc/cli/say.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

/*
 * treaty bench: what a coordinator can do on its machine.
 */

#define CLIENTS_MAX  10000
#define PLACES_MAX   1000000
#define BRANCHES_MAX 1000
#define RATE_MAX     10000000
#define HELD_MAX     100000000
#define LISTEN       "127.0.0.1:7099"
#define SPAN_MS_MAX  86400000u

struct bench_options {
	struct load_plan plan; /* but for .mode */
	enum load_mode modes[LOAD_MODES];
	size_t n_modes;
	uint64_t ms, unfinished;
	const char *html; /* a file, or NULL */
	FILE *page;       /* it, open */
};

static bool take_number(const char *option, const char *text, uint64_t max,
			uint64_t *out)
{
	char *end;

	if (!text)
		return true;
	*out = strtoull(text, &end, 10);
	if (text[0] >= '0' && text[0] <= '9' && *end == '\0' && *out > 0 &&
	    *out <= max)
		return true;
	complain("--%s must be a number from 1 to %llu, not \"%s\"", option,
		 (unsigned long long)max, text);
	return false;
}

static bool take_mode(struct bench_options *w, struct bytes name)
{
	for (size_t m = 0; m < LOAD_MODES; m++) {
		bool seen = false;

		if (!bytes_equal(name,
				 bytes_of(mode_name((enum load_mode)m))) &&
		    !bytes_equal(name, BYTES("all")))
			continue;
		for (size_t i = 0; i < w->n_modes; i++)
			seen |= w->modes[i] == (enum load_mode)m;
		if (!seen)
			w->modes[w->n_modes++] = (enum load_mode)m;
		if (!bytes_equal(name, BYTES("all")))
			return true;
	}
	return bytes_equal(name, BYTES("all"));
}

/* "at,tcc" */
static bool take_modes(struct bench_options *w, const char *text)
{
	while (true) {
		size_t n = strcspn(text, ",");

		if (!take_mode(w, (struct bytes){ (const uint8_t *)text, n })) {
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

/* Before anything is measured, as it would be lost. */
static int open_page(struct bench_options *w)
{
	w->page = w->html ? fopen(w->html, "we") : NULL;
	if (!w->html || w->page)
		return EXIT_OK;
	complain("%s: %s", w->html, strerror(errno));
	return EXIT_USAGE;
}

static int write_page(struct cli *c, const struct bench_options *w,
		      const struct outcome *all, size_t n)
{
	struct buf page;
	bool good;

	if (!w->page)
		return EXIT_OK;
	buf_init(&page, &mem_heap);
	if (n > 0)
		report_page(&page, c->server, all, n);
	good = buf_error(&page) == OK &&
	       fwrite(buf_text(&page), 1, page.len, w->page) == page.len;
	buf_fini(&page);
	good = fclose(w->page) == 0 && good;
	if (!good)
		complain("cannot write %s", w->html);
	return good ? EXIT_OK : EXIT_FAILED;
}

static int measure_all(struct cli *c, const struct bench_options *w)
{
	struct outcome *all = mem_array(&mem_heap, w->n_modes, sizeof *all);
	int rc = all ? EXIT_OK : EXIT_FAILED;
	size_t n = 0, done = 0;

	if (!all)
		complain("out of memory; the benchmark did not start");
	while (rc == EXIT_OK && n < w->n_modes) {
		struct load_plan plan = w->plan;

		plan.mode = w->modes[n];
		if (plan.mode == LOAD_EMPTY)
			plan.branches = 0;
		rc = bench_run(c, &plan, w->ms, w->unfinished, &all[n]);
		done += rc == EXIT_OK;
		if (rc == EXIT_OK && (all[n].interrupted || !is_clean(&all[n])))
			rc = EXIT_FAILED;
		n++;
	}
	if (done > 0 && c->json)
		report_json(c, all, done);
	else if (done > 0)
		report_text(c, all, done);
	if (write_page(c, w, all, done) != EXIT_OK && rc == EXIT_OK)
		rc = EXIT_FAILED;
	for (size_t i = 0; i < n; i++)
		outcome_fini(&all[i]);
	mem_free(&mem_heap, all);
	return rc;
}

static bool has_mode(const struct bench_options *w, enum load_mode mode)
{
	for (size_t i = 0; i < w->n_modes; i++)
		if (w->modes[i] == mode)
			return true;
	return false;
}

static int find_seata(struct cli *c, struct bench_options *w)
{
	struct load_plan *p = &w->plan;

	if (has_mode(w, LOAD_MESSAGE) || has_mode(w, LOAD_SAGA)) {
		complain("Seata clients have no messages and run sagas "
			 "themselves; --door seata supports empty, at, tcc, "
			 "xa, rollback and hot-row");
		return EXIT_USAGE;
	}
	p->seata = p->seata ? p->seata : watch_seata(c);
	if (p->seata)
		return EXIT_OK;
	complain("the address of treatyd's Seata listener is unknown; set "
		 "seata_listen, and pass --seata tcp://HOST:PORT if treatyd is "
		 "on another host");
	return EXIT_USAGE;
}

/* By which door, and as whom. */
static int find_door(struct cli *c, struct bench_options *w, const char *door)
{
	struct load_plan *p = &w->plan;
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
	    (!agents || has_mode(w, LOAD_EMPTY) || has_mode(w, LOAD_MESSAGE) ||
	     has_mode(w, LOAD_SAGA))) {
		complain("--deferred requires --door agents and mode at, tcc, "
			 "xa, rollback or hot-row");
		return EXIT_USAGE;
	}
	if (agents)
		p->agents = p->agents ? p->agents : watch_agents(c);
	if (agents)
		return EXIT_OK;
	if (seata)
		return find_seata(c, w);
	if (has_mode(w, LOAD_AT)) {
		complain("AT needs agents; --door http supports empty, tcc, "
			 "xa, message, saga, rollback and hot-row");
		return EXIT_USAGE;
	}
	return watch_http(c, p);
}

int command_bench(struct cli *c, int argc, char **argv)
{
	const char *mode = NULL, *door = "agents", *clients = NULL,
		   *in_flight = NULL, *branches = NULL, *rate = NULL,
		   *unfinished = NULL, *duration = "5s";
	bool in_use = false;
	struct bench_options w = { .plan = { .listen = LISTEN } };
	const struct option options[] = {
		{ "mode", 'm', &mode, NULL },
		{ "clients", 'c', &clients, NULL },
		{ "in-flight", 0, &in_flight, NULL },
		{ "branches", 'b', &branches, NULL },
		{ "rate", 0, &rate, NULL },
		{ "duration", 'd', &duration, NULL },
		{ "unfinished", 0, &unfinished, NULL },
		{ "door", 0, &door, NULL },
		{ "agents", 0, &w.plan.agents, NULL },
		{ "seata", 0, &w.plan.seata, NULL },
		{ "agent-key", 0, &w.plan.key, NULL },
		{ "listen", 0, &w.plan.listen, NULL },
		{ "deferred", 0, NULL, &w.plan.deferred },
		{ "in-use", 0, NULL, &in_use },
		{ "html", 0, &w.html, NULL },
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .lists = "mode",
			  .options = options,
			  .n_options = ARRAY_LEN(options) };
	uint64_t n_clients = 64, n_in_flight, n_branches = 1;
	int rc;

	if (!args_begin(c, "bench", &a, &rc))
		return rc;
	if (!mode)
		mode = strcmp(door, "http") == 0 ? "tcc" : "at";
	n_in_flight = strcmp(door, "http") == 0 ? 1 : 8;
	if (!take_modes(&w, mode) ||
	    !take_number("clients", clients, CLIENTS_MAX, &n_clients) ||
	    !take_number("in-flight", in_flight, PLACES_MAX / n_clients,
			 &n_in_flight) ||
	    !take_number("branches", branches, BRANCHES_MAX, &n_branches) ||
	    !take_number("rate", rate, RATE_MAX, &w.plan.rate) ||
	    !take_number("unfinished", unfinished, HELD_MAX, &w.unfinished))
		return EXIT_USAGE;
	if (!parse_span(duration, &w.ms) || w.ms == 0 || w.ms > SPAN_MS_MAX) {
		complain("--duration must be at most a day (for example 500ms, "
			 "30s, 5m), not \"%s\"",
			 duration);
		return EXIT_USAGE;
	}
	w.plan.clients = (size_t)n_clients;
	w.plan.in_flight = (size_t)n_in_flight;
	w.plan.branches = (size_t)n_branches;
	rc = find_door(c, &w, door);
	if (rc == EXIT_OK && !in_use)
		rc = watch_others(c);
	if (rc == EXIT_OK)
		rc = watch_alone(c);
	if (rc == EXIT_OK)
		rc = open_page(&w);
	return rc == EXIT_OK ? measure_all(c, &w) : rc;
}
