#include "tc/cli/bench/report_html.h"

#include <stdio.h>

/* The plot area in SVG units, with margins for the labels. */
#define WIDTH  420.0
#define HEIGHT 120.0
#define LEFT   52.0
#define TOP    8.0

static const char head[] =
	"<!DOCTYPE html>\n"
	"<html lang=\"en\">\n"
	"<meta charset=\"utf-8\">\n"
	"<meta name=\"viewport\" content=\"width=device-width\">\n"
	"<title>treaty bench</title>\n"
	"<style>\n"
	":root { color-scheme: light dark; --a: #1f6feb; --b: #bc4c00;"
	" --line: #8884; }\n"
	"@media (prefers-color-scheme: dark) { :root { --a: #6cb6ff;"
	" --b: #f69d50; } }\n"
	"body { font: 15px/1.5 system-ui, sans-serif; margin: 2em auto;"
	" max-width: 68em; padding: 0 1em; }\n"
	"table { border-collapse: collapse; }\n"
	"th, td { padding: .2em .8em; border-bottom: 1px solid var(--line);"
	" text-align: right; font-variant-numeric: tabular-nums; }\n"
	"th:first-child, td:first-child { text-align: left; }\n"
	".scroll { overflow-x: auto; }\n"
	".plots { display: flex; flex-wrap: wrap; gap: 1em 2em; }\n"
	"figure { margin: 0; flex: 1 1 26em; max-width: 33em; }\n"
	"svg { width: 100%; }\n"
	"svg text { font-size: 11px; fill: currentColor; }\n"
	".grid { stroke: var(--line); }\n"
	".a, .b { fill: none; stroke-width: 2; }\n"
	".a { stroke: var(--a); } .b { stroke: var(--b); }\n"
	"b.a { color: var(--a); } b.b { color: var(--b); }\n"
	".bad { color: #d1242f; font-weight: bold; }\n"
	"</style>\n"
	"<h1>treaty bench</h1>\n";

/* Escapes untrusted text. */
static void put_html(struct buf *out, struct bytes text)
{
	for (size_t i = 0; i < text.len; i++) {
		uint8_t c = text.data[i];

		if (c == '&' || c == '<' || c == '>' || c == '"' || c == '\'')
			buf_printf(out, "&#%d;", c);
		else
			buf_put_char(out, (char)c);
	}
}

/* ---- plotted values; negative means unknown ---- */

static double rate_of(const struct sample *m)
{
	return m->us ? (double)m->decided * 1e6 / (double)m->us : 0;
}

static double p50_of(const struct sample *m)
{
	return m->decided ? (double)m->p50_us / 1000 : -1;
}

static double p99_of(const struct sample *m)
{
	return m->decided ? (double)m->p99_us / 1000 : -1;
}

static double cpu_of(const struct sample *m)
{
	return m->cpu_us == UNKNOWN || m->us == 0
		       ? -1
		       : (double)m->cpu_us * 100 / (double)m->us;
}

static double memory_of(const struct sample *m)
{
	return m->memory == UNKNOWN ? -1 : (double)m->memory / 1e6;
}

static const struct plot {
	const char *title;
	double (*values[2])(const struct sample *m);
} plots[] = {
	{ "Transactions per second", { rate_of, NULL } },
	{ "Latency to the decision, ms: <b class=a>p50</b>, <b class=b>p99</b>",
	  { p50_of, p99_of } },
	{ "CPU time of treatyd, % of a core", { cpu_of, NULL } },
	{ "Memory of treatyd, MB", { memory_of, NULL } },
};

/* Rounds up to 1, 2 or 5 times a power of ten. */
static double round_up(double value)
{
	static const double steps[] = { 2, 2.5, 2 };
	double top = 0.001;

	for (size_t i = 0; top < value; i++)
		top *= steps[i % ARRAY_LEN(steps)];
	return top;
}

static void put_curve(struct buf *out, const struct bench_result *o,
		      double (*value_of)(const struct sample *m), char class,
		      double top)
{
	double at_us = 0;
	bool pen_down = false;

	buf_printf(out, "<path class=%c d=\"", class);
	for (size_t i = 0; i < o->n_samples; i++) {
		const struct sample *m = &o->samples[i];
		double us = (double)m->us, y = value_of(m);

		/* Each sample is a horizontal step, or a gap if unknown. */
		if (y >= 0)
			buf_printf(out, "%s%.1f %.1fH%.1f",
				   pen_down ? "L" : "M",
				   LEFT + WIDTH * at_us / (double)o->us,
				   TOP + HEIGHT * (1 - y / top),
				   LEFT + WIDTH * (at_us + us) / (double)o->us);
		pen_down = y >= 0;
		at_us += us;
	}
	buf_put_text(out, "\"/>");
}

static void put_plot(struct buf *out, const struct bench_result *o,
		     const struct plot *p)
{
	double max = -1, top;

	for (size_t v = 0; v < 2 && p->values[v]; v++)
		for (size_t i = 0; i < o->n_samples; i++) {
			double value = p->values[v](&o->samples[i]);

			max = value > max ? value : max;
		}
	if (max < 0)
		return; /* no data */
	top = round_up(max);
	buf_printf(out,
		   "<figure><figcaption>%s</figcaption>"
		   "<svg viewBox=\"0 0 %.0f %.0f\" role=img>",
		   p->title, LEFT + WIDTH + 8, TOP + HEIGHT + 20);
	for (int i = 0; i <= 2; i++) {
		double y = TOP + HEIGHT * i / 2;

		buf_printf(out,
			   "<path class=grid d=\"M%.0f %.1fh%.0f\"/>"
			   "<text x=%.0f y=%.1f text-anchor=end>%g</text>",
			   LEFT, y, WIDTH, LEFT - 6, y + 4, top * (2 - i) / 2);
	}
	buf_printf(out, "<text x=%.0f y=%.0f text-anchor=end>%.1f s</text>",
		   LEFT + WIDTH, TOP + HEIGHT + 15, (double)o->us / 1e6);
	for (size_t v = 0; v < 2 && p->values[v]; v++)
		put_curve(out, o, p->values[v], v == 0 ? 'a' : 'b', top);
	buf_put_text(out, "</svg></figure>\n");
}

/* ---- the summary table ---- */

static void put_cell(struct buf *out, const char *fmt, double value)
{
	char text[48];

	(void)snprintf(text, sizeof text, fmt, value);
	buf_printf(out, "<td>%s", value < 0 ? "unknown" : text);
}

static void put_row(struct buf *out, const struct bench_result *o)
{
	buf_printf(out, "<tr><td>%s<td>%zu", mode_name(o->plan.mode),
		   o->plan.branches);
	put_cell(out, "%.0f", bench_throughput(o));
	put_cell(out, "%.2f",
		 (double)latency_histogram_quantile_us(&o->latency, 500) /
			 1000);
	put_cell(out, "%.2f",
		 (double)latency_histogram_quantile_us(&o->latency, 990) /
			 1000);
	put_cell(out, "%.2f",
		 (double)latency_histogram_quantile_us(&o->latency, 999) /
			 1000);
	put_cell(out, "%.2f", (double)o->latency.max_us / 1000);
	put_cell(out, "%.0f",
		 cost_per_transaction(o, o->before.cpu_us, o->after.cpu_us));
	put_cell(out, "%.3f",
		 cost_per_transaction(o, o->before.syncs, o->after.syncs));
	put_cell(out, "%.0f",
		 o->after.memory == UNKNOWN ? -1
					    : (double)o->after.memory / 1e6);
	if (bench_is_clean(o))
		buf_put_text(out, "<td>clean\n");
	else
		buf_printf(out, "<td class=bad>%llu active, %llu locks\n",
			   (unsigned long long)o->left.unfinished,
			   (unsigned long long)o->left.locks);
}

void report_html(struct buf *out, const char *server,
		 const struct bench_result *all, size_t n)
{
	const struct load_plan *p = &all[0].plan;

	buf_put_text(out, head);
	buf_put_text(out, "<p>");
	put_html(out, bytes_of(server));
	buf_printf(out, ", %s protocol: %zu clients, %zu in flight each",
		   p->agents  ? "agent"
		   : p->seata ? "Seata"
			      : "HTTP",
		   p->clients, p->in_flight);
	if (p->rate > 0)
		buf_printf(out, ", target rate %llu tx/s",
			   (unsigned long long)p->rate);
	if (all[0].held > 0)
		buf_printf(out, ", with %llu undecided transactions open",
			   (unsigned long long)all[0].held);
	buf_put_text(out, "\n"
			  "<div class=scroll><table>\n"
			  "<tr><th>Mode<th>Branches<th>tx/s<th>p50, ms<th>p99, "
			  "ms<th>p99.9, ms<th>max, ms<th>CPU, "
			  "µs/tx<th>fsyncs/tx<th>memory, MB<th>audit\n");
	for (size_t i = 0; i < n; i++)
		put_row(out, &all[i]);
	buf_put_text(out, "</table></div>\n");
	for (size_t i = 0; i < n; i++) {
		buf_printf(out, "<h2>%s</h2>\n", mode_name(all[i].plan.mode));
		if (all[i].refused > 0) {
			buf_printf(
				out,
				"<p class=bad>%llu transactions were refused: ",
				(unsigned long long)all[i].refused);
			put_html(out, buf_bytes(&all[i].why));
			buf_put_text(out, "</p>\n");
		}
		buf_put_text(out, "<div class=plots>\n");
		for (size_t j = 0; j < ARRAY_LEN(plots); j++)
			put_plot(out, &all[i], &plots[j]);
		buf_put_text(out, "</div>\n");
	}
}
