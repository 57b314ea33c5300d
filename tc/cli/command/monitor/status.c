#include "tc/cli/commands.h"

#include "tc/cli/client.h"
#include "tc/cli/command/monitor/agent.h"
#include "tc/cli/command/monitor/incident.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"
#include "tc/cli/token.h"

#include <stdlib.h>

/*
 * treaty status, treaty ping.
 */

static void line(struct cli *c, const char *name, const cJSON *object,
		 const char *member)
{
	buf_printf(&c->out, "  %-22s %llu\n", name,
		   (unsigned long long)json_count(object, member));
}

static void print_core(struct cli *c, const cJSON *core)
{
	static const char *const lines[][2] = {
		{ "active", "transactions_now" },
		{ "global locks held", "locks_now" },
		{ "waiting for locks", "waiters_now" },
		{ "agents connected", "peers_now" },
		{ "dead letters", "dead_letters_now" },
		{ "begun", "begun" },
		{ "committed", "committed" },
		{ "rolled back", "rolled_back" },
		{ "timed out", "timed_out" },
		{ "branches", "branches" },
		{ "retries", "retries" },
		{ "lock conflicts", "lock_conflicts" },
		{ "deadlocks", "deadlocks" },
	};

	buf_put_text(&c->out, "transactions\n");
	for (size_t i = 0; i < ARRAY_LEN(lines); i++)
		line(c, lines[i][0], core, lines[i][1]);
}

static void print_store(struct cli *c, const cJSON *store)
{
	uint64_t syncs = json_count(store, "syncs");

	buf_put_text(&c->out, "store\n");
	line(c, "batches", store, "batches");
	line(c, "fsynced batches", store, "batches_durable");
	line(c, "rows", store, "rows");
	if (syncs > 0)
		buf_printf(&c->out, "  %-22s %llu us\n", "mean fsync time",
			   (unsigned long long)(json_count(store,
							   "sync_us_total") /
						syncs));
	line(c, "keys", store, "keys");
}

static void print_registry(struct cli *c, const cJSON *registry)
{
	const struct bytes error = json_string(registry, "error");

	buf_put_text(&c->out, "registry ");
	put_safe(&c->out, json_string(registry, "url"));
	buf_put_text(&c->out, ", cluster ");
	put_safe(&c->out, json_string(registry, "cluster"));
	if (json_flag(registry, "registered")) {
		buf_put_text(&c->out, ", registered as ");
		put_safe(&c->out, json_string(registry, "address"));
	} else {
		paint(c, PAINT_RED);
		buf_put_text(&c->out, error.len > 0 ? ", not registered: "
						    : ", not registered");
		put_safe(&c->out, error);
		paint(c, PAINT_PLAIN);
	}
	buf_put_char(&c->out, '\n');
}

static void print_drains(struct cli *c, const cJSON *drains)
{
	const cJSON *drain;

	cJSON_ArrayForEach(drain, drains)
	{
		paint(c, PAINT_YELLOW);
		buf_put_text(&c->out,
			     "a drain has paused new global transactions in ");
		put_safe(&c->out, json_resource(c, drain));
		buf_put_text(&c->out, " for ");
		put_span(&c->out, json_count(drain, "age_ms"));
		if (json_member(drain, "role")) {
			buf_put_text(&c->out, ": process ");
			put_safe(&c->out, json_string(drain, "process"));
			buf_put_text(&c->out, ", role ");
			put_safe(&c->out, json_string(drain, "role"));
			buf_printf(
				&c->out, ", backend pid %llu",
				(unsigned long long)json_count(drain, "pid"));
		}
		paint(c, PAINT_PLAIN);
		buf_put_char(&c->out, '\n');
	}
}

static void print_status(struct cli *c, const cJSON *stats)
{
	buf_put_text(&c->out, "coordinator ");
	put_safe(&c->out, json_string(stats, "coordinator"));
	buf_put_text(&c->out, ", treatyd ");
	put_safe(&c->out, json_string(stats, "version"));
	buf_put_text(&c->out, ", ");
	put_safe(&c->out, json_string(stats, "state"));
	buf_put_text(&c->out, ", up ");
	put_span(&c->out, json_count(stats, "uptime_ms"));
	buf_put_char(&c->out, '\n');
	if (json_flag(stats, "held")) {
		paint(c, PAINT_RED);
		buf_put_text(
			&c->out,
			"on hold after a restore: no transaction begins or times out; see treaty hold");
		paint(c, PAINT_PLAIN);
		buf_put_char(&c->out, '\n');
	}
	print_drains(c, json_member(stats, "drains"));
	if (json_member(stats, "registry"))
		print_registry(c, json_member(stats, "registry"));
	print_incidents_of_server(c);
	print_core(c, json_member(stats, "core"));
	print_store(c, json_member(stats, "store"));
}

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

static void print_percentiles(struct cli *c, const char *text)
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

static int print_latencies(struct cli *c)
{
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, c, "/metrics");
	u.plain = true;
	rc = ask(c, &u, NULL, &a);
	if (rc == EXIT_OK)
		print_percentiles(c, buf_text(&a.body));
	answer_free(&a);
	return rc;
}

/* Unfinished ones by status; those that hang are named as such. */
static uint64_t print_statuses(struct cli *c, const cJSON *statuses)
{
	static const char *const heads[] = { "STATUS", "ACTIVE", "NOTE" };
	uint64_t hung = 0;
	const cJSON *s;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(s, statuses)
	{
		table_cell(&t, json_string(s, "status"));
		table_count(&t, json_count(s, "count"));
		table_cell(&t, json_flag(s, "hung") ? BYTES("needs attention")
						    : BYTES(""));
		if (!json_flag(s, "hung"))
			continue;
		hung += json_count(s, "count");
		table_row_paint(&t, PAINT_RED);
	}
	buf_put_char(&c->out, '\n');
	table_print(&t);
	return hung;
}

static void print_ages(struct cli *c, const cJSON *ages)
{
	static const struct table_column columns[] = {
		{ "OLDER THAN", "older_than_ms", cell_span },
		{ "ACTIVE", "count", cell_count },
		{ "NEED ATTENTION", "hung", cell_count },
	};
	const cJSON *a;
	struct table t;

	table_init_columns(&t, c, columns, ARRAY_LEN(columns));
	cJSON_ArrayForEach(a, ages)
	{
		if (json_count(a, "count") > 0)
			table_add_row(&t, a);
	}
	if (t.n_cells == 0)
		return;
	buf_put_char(&c->out, '\n');
	table_print(&t);
}

/* What is decided, and should have been carried out by now. */
static void print_late(struct cli *c, const cJSON *unfinished)
{
	uint64_t n = json_count(unfinished, "late");

	if (n == 0)
		return;
	paint(c, PAINT_RED);
	buf_printf(&c->out, "%llu %s overdue, the oldest for ",
		   (unsigned long long)n,
		   n == 1 ? "transaction is" : "transactions are");
	put_span(&c->out, json_count(unfinished, "oldest_late_ms"));
	buf_put_text(&c->out, ": treaty tx list --overdue");
	paint(c, PAINT_PLAIN);
	buf_put_char(&c->out, '\n');
}

static void cell_why(struct table *t, const cJSON *orphan, const char *)
{
	table_cell(t, bytes_of(orphan_words_of(orphan).name));
}

static void cell_held(struct table *t, const cJSON *orphan, const char *member)
{
	table_cell(t, bytes_equal(json_string(orphan, member), BYTES("AT"))
			      ? BYTES("captured rows: treaty at resolve")
			      : BYTES("prepared XA branch"));
}

static void print_orphaned(struct cli *c, const cJSON *branches)
{
	static const struct table_column columns[] = {
		{ "XID", "xid", cell_text },
		{ "BRANCH", "branch", cell_text },
		{ "RESOURCE", "resource", cell_text },
		{ "LISTED FOR", "age_ms", cell_span },
		{ "WHY", NULL, cell_why },
		{ "", "mode", cell_held },
	};
	int n = cJSON_GetArraySize(branches);

	if (n == 0)
		return;
	paint(c, PAINT_RED);
	buf_printf(&c->out, "%d orphaned %s an operator: locks are held", n,
		   n == 1 ? "branch needs" : "branches need");
	paint(c, PAINT_PLAIN);
	buf_put_text(&c->out, "\n\n");
	print_table(c, columns, ARRAY_LEN(columns), branches, NULL);
}

/* What is open, and how much of it waits for an operator. */
static int print_unfinished(struct cli *c)
{
	struct answer a;
	struct url u;
	uint64_t n = 0;
	int rc;

	url_init(&u, c, "/api/v1/unfinished");
	rc = ask(c, &u, NULL, &a);
	if (rc == EXIT_OK) {
		const cJSON *statuses = json_member(a.json, "statuses");

		if (cJSON_GetArraySize(statuses) > 0) {
			n = print_statuses(c, statuses);
			print_ages(c, json_member(a.json, "ages"));
		}
		buf_put_char(&c->out, '\n');
		paint(c, n > 0 ? PAINT_RED : PAINT_PLAIN);
		buf_printf(&c->out, "%llu %s attention%s",
			   (unsigned long long)n,
			   n == 1 ? "transaction needs" : "transactions need",
			   n > 0 ? ": treaty tx list --needs-attention" : "");
		paint(c, PAINT_PLAIN);
		buf_put_char(&c->out, '\n');
		print_late(c, a.json);
		print_orphaned(c, json_member(a.json, "orphaned_branches"));
	}
	answer_free(&a);
	return rc;
}

int command_status(struct cli *c, const struct args *)
{
	int rc = show_path(c, "/api/v1/stats", print_status);

	if (rc == EXIT_OK && !c->json)
		rc = print_latencies(c);
	if (rc == EXIT_OK && !c->json)
		rc = print_unfinished(c);
	return rc == EXIT_OK && !c->json ? print_agent_trouble(c) : rc;
}

int command_ping(struct cli *c, const struct args *)
{
	int rc;
	struct answer a;
	struct url u;

	select_node(c);
	url_init(&u, c, "/readyz");
	rc = ask(c, &u, NULL, &a);
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &a);
	else if (rc == EXIT_OK)
		buf_printf(&c->out, "%s is ready, %.1f ms\n", c->server, a.ms);
	answer_free(&a);
	return rc;
}
