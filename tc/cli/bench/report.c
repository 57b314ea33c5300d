#include "tc/cli/bench/report.h"

#include "base/json.h"
#include "tc/cli/table.h"

#include <stdio.h>

double cost_each(const struct outcome *o, uint64_t before, uint64_t after)
{
	if (before == UNKNOWN || after == UNKNOWN || o->transactions == 0)
		return -1;
	return (double)(after - before) / (double)o->transactions;
}

double per_second(const struct outcome *o)
{
	return o->us == 0 ? 0 : (double)o->times.n * 1e6 / (double)o->us;
}

bool is_clean(const struct outcome *o)
{
	return o->left.unfinished == 0 && o->left.locks == 0;
}

/* What an undecided one takes of memory. */
static double held_bytes(const struct outcome *o)
{
	if (o->held == 0 || o->before.memory == UNKNOWN ||
	    o->empty_memory == UNKNOWN || o->before.memory < o->empty_memory)
		return -1;
	return (double)(o->before.memory - o->empty_memory) / (double)o->held;
}

/* ---- for people ---- */

static void cell(struct table *t, const char *fmt, double value)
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
		cell(t, "%.2f ms", (double)us / 1000);
	else
		cell(t, "%.0f ms", (double)us / 1000);
}

static void print_row(struct table *t, const struct outcome *o)
{
	table_cell(t, bytes_of(mode_name(o->plan.mode)));
	table_count(t, o->plan.branches);
	cell(t, "%.0f", per_second(o));
	cell_time(t, latency_histogram_quantile_us(&o->times, 500));
	cell_time(t, latency_histogram_quantile_us(&o->times, 990));
	cell_time(t, latency_histogram_quantile_us(&o->times, 999));
	cell_time(t, o->times.max_us);
	cell(t, "%.0f us", cost_each(o, o->before.cpu_us, o->after.cpu_us));
	cell(t, "%.3f", cost_each(o, o->before.syncs, o->after.syncs));
	cell(t, "%.0f MB",
	     o->after.memory == UNKNOWN ? -1 : (double)o->after.memory / 1e6);
	if (!is_clean(o))
		table_row_paint(t, PAINT_RED);
}

static void print_notes(struct cli *c, const struct outcome *o)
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
	if (is_clean(o))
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

void report_text(struct cli *c, const struct outcome *all, size_t n)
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
		clean &= is_clean(&all[i]);
	}
	if (clean)
		buf_put_text(&c->out,
			     "audit: no active transactions, no locks held\n");
}

/* ---- for programs ---- */

static void put_fraction(struct json *j, const char *name, double value)
{
	char text[48];

	(void)snprintf(text, sizeof text, "%.4f", value);
	if (value < 0)
		json_null(j, name);
	else
		json_raw(j, name, bytes_of(text));
}

static void put_known(struct json *j, const char *name, uint64_t value)
{
	if (value == UNKNOWN)
		json_null(j, name);
	else
		json_number(j, name, value);
}

static void put_times(struct json *j, const struct latency_histogram *times)
{
	static const struct {
		const char *name;
		unsigned of_1000;
	} shares[] = { { "p50", 500 },
		       { "p90", 900 },
		       { "p95", 950 },
		       { "p99", 990 },
		       { "p99_9", 999 } };

	json_object(j, "latency_us");
	for (size_t i = 0; i < ARRAY_LEN(shares); i++)
		json_number(j, shares[i].name,
			    latency_histogram_quantile_us(times,
							  shares[i].of_1000));
	json_number(j, "max", times->max_us);
	put_fraction(j, "mean",
		     times->n ? (double)times->sum_us / (double)times->n : 0);
	json_end(j);
}

static void put_moments(struct json *j, const struct outcome *o)
{
	json_array(j, "timeline");
	for (size_t i = 0; i < o->n_moments; i++) {
		const struct sample *m = &o->moments[i];

		json_object(j, NULL);
		json_number(j, "us", m->us);
		json_number(j, "transactions", m->decided);
		json_number(j, "p50_us", m->half_us);
		json_number(j, "p99_us", m->most_us);
		put_known(j, "cpu_us", m->cpu_us);
		put_known(j, "memory_bytes", m->memory);
		json_end(j);
	}
	json_end(j);
}

static void put_outcome(struct json *j, const struct outcome *o)
{
	const struct load_plan *p = &o->plan;

	json_object(j, NULL);
	json_text(j, "mode", bytes_of(mode_name(p->mode)));
	json_number(j, "clients", p->clients);
	json_number(j, "in_flight", p->in_flight);
	json_number(j, "branches", p->branches);
	json_bool(j, "deferred", p->deferred);
	put_known(j, "rate", p->rate > 0 ? p->rate : UNKNOWN);
	json_text(j, "door",
		  p->agents  ? BYTES("agents")
		  : p->seata ? BYTES("seata")
			     : BYTES("http"));
	json_number(j, "unfinished", o->held);
	put_fraction(j, "memory_per_unfinished_bytes", held_bytes(o));
	json_number(j, "measured_us", o->us);
	json_number(j, "transactions", o->times.n);
	put_fraction(j, "transactions_per_second", per_second(o));
	put_times(j, &o->times);
	json_number(j, "refused", o->refused);
	json_number(j, "late", o->late);
	put_fraction(j, "cpu_us_per_transaction",
		     cost_each(o, o->before.cpu_us, o->after.cpu_us));
	put_fraction(j, "syncs_per_transaction",
		     cost_each(o, o->before.syncs, o->after.syncs));
	put_known(j, "memory_before_bytes", o->before.memory);
	put_known(j, "memory_after_bytes", o->after.memory);
	json_object(j, "audit");
	json_number(j, "unfinished", o->left.unfinished);
	json_number(j, "locks", o->left.locks);
	json_end(j);
	json_bool(j, "interrupted", o->interrupted);
	put_moments(j, o);
	json_end(j);
}

void report_json(struct cli *c, const struct outcome *all, size_t n)
{
	struct json j;

	json_init(&j, &c->out);
	json_object(&j, NULL);
	json_text(&j, "server", bytes_of(c->server));
	json_array(&j, "runs");
	for (size_t i = 0; i < n; i++)
		put_outcome(&j, &all[i]);
	json_end(&j);
	json_end(&j);
	buf_put_char(&c->out, '\n');
}
