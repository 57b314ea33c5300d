#include "tc/cli/bench/report.h"

#include "base/json.h"
#include "tc/cli/table.h"

#include <stdio.h>

double cost_per_transaction(const struct bench_result *o, uint64_t before,
			    uint64_t after)
{
	if (before == UNKNOWN || after == UNKNOWN || o->transactions == 0)
		return -1;
	return (double)(after - before) / (double)o->transactions;
}

double bench_throughput(const struct bench_result *o)
{
	return o->us == 0 ? 0 : (double)o->latency.n * 1e6 / (double)o->us;
}

bool bench_is_clean(const struct bench_result *o)
{
	return o->left.unfinished == 0 && o->left.locks == 0;
}

/* Memory per undecided transaction. Negative if unknown. */
static double held_bytes(const struct bench_result *o)
{
	if (o->held == 0 || o->before.memory == UNKNOWN ||
	    o->baseline_memory == UNKNOWN ||
	    o->before.memory < o->baseline_memory)
		return -1;
	return (double)(o->before.memory - o->baseline_memory) /
	       (double)o->held;
}

/* ---- text ---- */

static void cell_number(struct table *t, const char *fmt, double value)
{
	char text[48];

	if (value < 0)
		(void)snprintf(text, sizeof text, "unknown");
	else
		(void)snprintf(text, sizeof text, fmt, value);
	table_cell(t, bytes_of(text));
}

static void cell_time(struct table *t, uint64_t us)
{
	if (us < 10000)
		cell_number(t, "%.2f ms", (double)us / 1000);
	else
		cell_number(t, "%.0f ms", (double)us / 1000);
}

static void print_row(struct table *t, const struct bench_result *o)
{
	table_cell(t, bytes_of(mode_name(o->plan.mode)));
	table_count(t, o->plan.branches);
	cell_number(t, "%.0f", bench_throughput(o));
	cell_time(t, latency_histogram_quantile_us(&o->latency, 500));
	cell_time(t, latency_histogram_quantile_us(&o->latency, 990));
	cell_time(t, latency_histogram_quantile_us(&o->latency, 999));
	cell_time(t, o->latency.max_us);
	cell_number(t, "%.0f us",
		    cost_per_transaction(o, o->before.cpu_us, o->after.cpu_us));
	cell_number(t, "%.3f",
		    cost_per_transaction(o, o->before.syncs, o->after.syncs));
	cell_number(t, "%.0f MB",
		    o->after.memory == UNKNOWN ? -1
					       : (double)o->after.memory / 1e6);
	if (!bench_is_clean(o))
		table_row_paint(t, PAINT_RED);
}

static void print_notes(struct cli *c, const struct bench_result *o)
{
	const char *mode = mode_name(o->plan.mode);

	if (held_bytes(o) >= 0)
		buf_printf(&c->out,
			   "%s: with %llu undecided transactions open, using "
			   "%.0f bytes of treatyd's memory each\n",
			   mode, (unsigned long long)o->held, held_bytes(o));
	if (o->refused > 0) {
		buf_printf(&c->out,
			   "%s: %llu transactions were refused a branch: ",
			   mode, (unsigned long long)o->refused);
		put_safe(&c->out, buf_bytes(&o->why));
		buf_put_char(&c->out, '\n');
	}
	if (o->late > o->plan.rate / 20)
		buf_printf(
			&c->out,
			"%s: %llu scheduled transactions had not begun by the "
			"end: the coordinator cannot sustain this rate\n",
			mode, (unsigned long long)o->late);
	if (bench_is_clean(o))
		return;
	paint(c, PAINT_RED);
	buf_printf(&c->out,
		   "%s: %llu transactions are still active, %llu locks held; "
		   "see treaty tx list --application " LOAD_NAME,
		   mode, (unsigned long long)o->left.unfinished,
		   (unsigned long long)o->left.locks);
	paint(c, PAINT_PLAIN);
	buf_put_char(&c->out, '\n');
}

void report_text(struct cli *c, const struct bench_result *all, size_t n)
{
	static const char *const heads[] = { "MODE",  "BRANCHES", "TX/S",
					     "p50",   "p99",      "p99.9",
					     "MAX",   "CPU/TX",   "FSYNCS/TX",
					     "MEMORY" };
	const struct load_plan *p = &all[0].plan;
	struct table t;
	bool clean = true;

	buf_printf(&c->out, "%zu %s, %zu in flight each", p->clients,
		   p->clients == 1 ? "client" : "clients", p->in_flight);
	if (p->rate > 0)
		buf_printf(&c->out, ", target rate %llu tx/s",
			   (unsigned long long)p->rate);
	if (p->deferred)
		buf_put_text(&c->out, ", deferred begin");
	buf_put_text(&c->out, "\n\n");
	table_init(&t, c, heads, ARRAY_LEN(heads));
	for (size_t i = 0; i < n; i++)
		print_row(&t, &all[i]);
	table_print(&t);
	buf_put_char(&c->out, '\n');
	for (size_t i = 0; i < n; i++) {
		print_notes(c, &all[i]);
		clean &= bench_is_clean(&all[i]);
	}
	if (clean)
		buf_put_text(&c->out,
			     "audit: no active transactions, no locks held\n");
}

/* ---- JSON ---- */

static void put_fraction(struct json *j, const char *name, double value)
{
	char text[48];

	(void)snprintf(text, sizeof text, "%.4f", value);
	if (value < 0)
		json_null(j, name);
	else
		json_raw(j, name, bytes_of(text));
}

static void put_number_or_null(struct json *j, const char *name, uint64_t value)
{
	if (value == UNKNOWN)
		json_null(j, name);
	else
		json_number(j, name, value);
}

static void put_latency(struct json *j, const struct latency_histogram *latency)
{
	static const struct {
		const char *name;
		unsigned per_mille;
	} quantiles[] = { { "p50", 500 },
			  { "p90", 900 },
			  { "p95", 950 },
			  { "p99", 990 },
			  { "p99_9", 999 } };

	json_object(j, "latency_us");
	for (size_t i = 0; i < ARRAY_LEN(quantiles); i++)
		json_number(j, quantiles[i].name,
			    latency_histogram_quantile_us(
				    latency, quantiles[i].per_mille));
	json_number(j, "max", latency->max_us);
	put_fraction(j, "mean",
		     latency->n ? (double)latency->sum_us / (double)latency->n
				: 0);
	json_end(j);
}

static void put_samples(struct json *j, const struct bench_result *o)
{
	json_array(j, "timeline");
	for (size_t i = 0; i < o->n_samples; i++) {
		const struct sample *m = &o->samples[i];

		json_object(j, NULL);
		json_number(j, "us", m->us);
		json_number(j, "transactions", m->decided);
		json_number(j, "p50_us", m->p50_us);
		json_number(j, "p99_us", m->p99_us);
		put_number_or_null(j, "cpu_us", m->cpu_us);
		put_number_or_null(j, "memory_bytes", m->memory);
		json_end(j);
	}
	json_end(j);
}

static void put_result(struct json *j, const struct bench_result *o)
{
	const struct load_plan *p = &o->plan;

	json_object(j, NULL);
	json_text(j, "mode", bytes_of(mode_name(p->mode)));
	json_number(j, "clients", p->clients);
	json_number(j, "in_flight", p->in_flight);
	json_number(j, "branches", p->branches);
	json_bool(j, "deferred", p->deferred);
	put_number_or_null(j, "rate", p->rate > 0 ? p->rate : UNKNOWN);
	json_text(j, "door",
		  p->agents  ? BYTES("agents")
		  : p->seata ? BYTES("seata")
			     : BYTES("http"));
	json_number(j, "unfinished", o->held);
	put_fraction(j, "memory_per_unfinished_bytes", held_bytes(o));
	json_number(j, "measured_us", o->us);
	json_number(j, "transactions", o->latency.n);
	put_fraction(j, "transactions_per_second", bench_throughput(o));
	put_latency(j, &o->latency);
	json_number(j, "refused", o->refused);
	json_number(j, "late", o->late);
	put_fraction(
		j, "cpu_us_per_transaction",
		cost_per_transaction(o, o->before.cpu_us, o->after.cpu_us));
	put_fraction(j, "syncs_per_transaction",
		     cost_per_transaction(o, o->before.syncs, o->after.syncs));
	put_number_or_null(j, "memory_before_bytes", o->before.memory);
	put_number_or_null(j, "memory_after_bytes", o->after.memory);
	json_object(j, "audit");
	json_number(j, "unfinished", o->left.unfinished);
	json_number(j, "locks", o->left.locks);
	json_end(j);
	json_bool(j, "interrupted", o->interrupted);
	put_samples(j, o);
	json_end(j);
}

void report_json(struct cli *c, const struct bench_result *all, size_t n)
{
	struct json j;

	json_init(&j, &c->out);
	json_object(&j, NULL);
	json_text(&j, "server", bytes_of(c->server));
	json_array(&j, "runs");
	for (size_t i = 0; i < n; i++)
		put_result(&j, &all[i]);
	json_end(&j);
	json_end(&j);
	buf_put_char(&c->out, '\n');
}
