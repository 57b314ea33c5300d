#include "tc/cli/command/monitor/latency.h"

#include "tc/cli/table.h"

#include <stdlib.h>

/*
 * How long things take, from the histograms of GET /metrics: lines such as
 *
 *   treaty_request_seconds_bucket{request="begin",le="0.0005"} 88
 *
 * of which each counts those before it, too.
 */

#define BUCKETS_MAX 64

struct histogram {
	double seconds[BUCKETS_MAX];  /* at most so long … */
	uint64_t counts[BUCKETS_MAX]; /* … took so many */
	size_t n;
};

static const struct {
	const char *what;
	const char *line; /* as it begins */
} series[] = {
	{ "begin", "\ntreaty_request_seconds_bucket{request=\"begin\",le=\"" },
	{ "register",
	  "\ntreaty_request_seconds_bucket{request=\"register\",le=\"" },
	{ "commit (decision)",
	  "\ntreaty_request_seconds_bucket{request=\"commit\",le=\"" },
	{ "phase two (commit)",
	  "\ntreaty_phase_two_seconds_bucket{decision=\"commit\",le=\"" },
	{ "phase two (rollback)",
	  "\ntreaty_phase_two_seconds_bucket{decision=\"rollback\",le=\"" },
	{ "fsync", "\ntreaty_store_sync_seconds_bucket{le=\"" },
};

static void read_histogram(struct histogram *h, const char *text,
			   const char *line)
{
	h->n = 0;
	while (h->n < BUCKETS_MAX && (text = strstr(text, line)) != NULL) {
		char *end;

		text += strlen(line);
		h->seconds[h->n] = strtod(text, &end); /* "+Inf", too */
		if (strncmp(end, "\"} ", 3) != 0)
			return;
		h->counts[h->n++] = strtoull(end + 3, NULL, 10);
	}
}

/* So many of a hundred took no longer than this. */
static void cell_share(struct table *t, const struct histogram *h,
		       uint64_t percent)
{
	uint64_t all = h->counts[h->n - 1];
	struct buf text;
	size_t i = 0;

	while (i + 1 < h->n && h->counts[i] * 100 < all * percent)
		i++;
	buf_init(&text, &t->cli->arena.as_mem);
	if (i + 1 == h->n)
		buf_printf(&text, ">%gs", i > 0 ? h->seconds[i - 1] : 0);
	else if (h->seconds[i] < 0.001)
		buf_printf(&text, "%.0fus", h->seconds[i] * 1e6);
	else if (h->seconds[i] < 1)
		buf_printf(&text, "%gms", h->seconds[i] * 1e3);
	else
		buf_printf(&text, "%gs", h->seconds[i]);
	table_cell(t, buf_bytes(&text));
}

static void print(struct cli *c, const char *text)
{
	static const char *const heads[] = { "OPERATION", "COUNT", "p50", "p95",
					     "p99" };
	struct histogram h;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads));
	for (size_t i = 0; i < ARRAY_LEN(series); i++) {
		read_histogram(&h, text, series[i].line);
		if (h.n == 0 || h.counts[h.n - 1] == 0)
			continue;
		table_cell(&t, bytes_of(series[i].what));
		table_count(&t, h.counts[h.n - 1]);
		cell_share(&t, &h, 50);
		cell_share(&t, &h, 95);
		cell_share(&t, &h, 99);
	}
	if (t.n_cells == 0)
		return;
	buf_put_char(&c->out, '\n');
	table_print(&t);
}

int print_latencies(struct cli *c)
{
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, c, "/metrics");
	u.plain = true;
	rc = ask(c, &u, NULL, &a);
	if (rc == EXIT_OK)
		print(c, buf_text(&a.body));
	answer_free(&a);
	return rc;
}
