#include "proxy/metrics.h"

#include "base/decimal.h"
#include "base/metric.h"
#include "proxy/proxy.h"
#include "proxy/vacuum.h"

#define TOTAL(member) offsetof(struct proxy_totals, member)

/* Each has one sample for each protocol. A row without help continues the last. */
static const struct {
	const char *name, *outcome;
	enum metric_type type;
	size_t offset;
	const char *help;
} protocol_metrics[] = {
	{ "treaty_proxy_connections", NULL, METRIC_GAUGE, TOTAL(open),
	  "Open client connections." },
	{ "treaty_proxy_connections_total", NULL, METRIC_COUNTER,
	  TOTAL(accepted), "Client connections accepted." },
	{ "treaty_proxy_connections_rejected_total", NULL, METRIC_COUNTER,
	  TOTAL(rejected), "Client connections rejected at a limit." },
	{ "treaty_proxy_server_connect_errors_total", NULL, METRIC_COUNTER,
	  TOTAL(connect_errors),
	  "Failed attempts to connect a client to its database server." },
	{ "treaty_proxy_protocol_errors_total", NULL, METRIC_COUNTER,
	  TOTAL(counts[COUNT_PROTOCOL_ERRORS]),
	  "Connections closed for a malformed or oversized message." },
	{ "treaty_proxy_statements_total", "passed", METRIC_COUNTER,
	  TOTAL(counts[COUNT_PASSED]),
	  "Statements that passed without an xid, ran in an xid, or were refused." },
	{ "treaty_proxy_statements_total", "in_xid", METRIC_COUNTER,
	  TOTAL(counts[COUNT_IN_XID]), NULL },
	{ "treaty_proxy_statements_total", "refused", METRIC_COUNTER,
	  TOTAL(counts[COUNT_REFUSED]), NULL },
	{ "treaty_proxy_conflicts_total", NULL, METRIC_COUNTER,
	  TOTAL(counts[COUNT_CONFLICTS]),
	  "Statements and commits that failed on a global lock." },
};

static const struct vacuum_metric {
	const char *name;
	bool per_table;
	size_t column;
	const char *help;
} vacuum_metrics[] = {
	{ "treaty_proxy_table_bytes", true, VACUUM_TABLE_BYTES,
	  "Under capture, the size of one of Treaty's tables, with its indexes and TOAST." },
	{ "treaty_proxy_table_dead_rows", true, VACUUM_TABLE_DEAD_ROWS,
	  "Under capture, PostgreSQL's estimate of the dead rows in one of Treaty's tables." },
	{ "treaty_proxy_oldest_snapshot_age_transactions", false,
	  VACUUM_SNAPSHOT_AGE,
	  "Under capture, the age of the oldest snapshot or transaction that holds vacuum back." },
};

static const enum dialect dialects[] = { DIALECT_POSTGRES, DIALECT_MYSQL };

/* The totals in the order of `dialects`, with the open sessions' counts added. */
static void sum_totals(struct proxy *p, struct proxy_totals out[2])
{
	(void)pthread_mutex_lock(&p->lock);
	out[0] = p->postgres;
	out[1] = p->mysql;
	for (struct list *l = p->sessions.next; l != &p->sessions;
	     l = l->next) {
		struct session *s = CONTAINER_OF(l, struct session, node);
		struct proxy_totals *to =
			&out[s->upstream->dialect == DIALECT_MYSQL];

		for (size_t i = 0; i < SESSION_COUNTERS; i++)
			to->counts[i] += atomic_load(&s->counts[i]);
	}
	(void)pthread_mutex_unlock(&p->lock);
}

static void put_gauge(struct buf *out, const char *name, uint64_t value,
		      const char *help)
{
	static const struct metric_label none[METRIC_LABELS];

	metric_head(out, name, METRIC_GAUGE, help);
	metric_put(out, name, none, value, 1);
}

static bool is_served(const struct proxy_database *d)
{
	return atomic_load(&d->served);
}

static bool is_reachable(const struct proxy_database *d)
{
	return is_served(d) && !atomic_load(&d->health.unreachable);
}

static void put_database_gauge(struct buf *out, const struct proxy *p,
			       const char *name,
			       bool (*value)(const struct proxy_database *d),
			       const char *help)
{
	metric_head(out, name, METRIC_GAUGE, help);
	for (size_t i = 0; i < p->n_databases; i++) {
		const struct proxy_database *d = &p->databases[i];
		const struct metric_label labels[METRIC_LABELS] = {
			{ "server", bytes_of(d->upstream->name) },
			{ "database", bytes_of(d->url.name) },
		};

		metric_put(out, name, labels, value(d), 1);
	}
}

static void put_vacuum_gauge(struct buf *out, struct proxy *p,
			     const struct vacuum_metric *m)
{
	metric_head(out, m->name, METRIC_GAUGE, m->help);
	(void)pthread_mutex_lock(&p->lock);
	for (size_t i = 0; i < p->n_databases; i++) {
		const struct proxy_database *d = &p->databases[i];
		const struct vacuum_sample *sample = d->health.vacuum;
		const struct db_result *rows;

		if (!sample)
			continue;
		rows = m->per_table ? &sample->tables : &sample->snapshot;
		for (size_t row = 0; row < rows->n_rows; row++) {
			const struct metric_label labels[] = {
				{ "server", bytes_of(d->upstream->name) },
				{ "database", bytes_of(d->url.name) },
				{ m->per_table ? "table" : "blocker",
				  db_value(rows, row, 0).data },
			};

			metric_put_labelled(
				out, m->name, labels, ARRAY_LEN(labels),
				decimal_prefix(
					db_value(rows, row, m->column).data),
				1);
		}
	}
	(void)pthread_mutex_unlock(&p->lock);
}

static void put_refusals(struct buf *out, const struct proxy_totals totals[2])
{
	const char *name = "treaty_proxy_refusals_total";

	metric_head(out, name, METRIC_COUNTER,
		    "Refused statements, by reason.");
	for (size_t d = 0; d < ARRAY_LEN(dialects); d++)
		for (size_t r = 0; r < REFUSAL_REASONS; r++) {
			const struct metric_label labels[METRIC_LABELS] = {
				{ "protocol", bytes_of(database_url_scheme_name(
						      dialects[d])) },
				{ "reason", bytes_of(refusals_reason(r)) },
			};

			metric_put(out, name, labels,
				   totals[d].refusals[r].total, 1);
		}
}

void proxy_put_metrics(void *proxy, struct buf *out)
{
	struct proxy_totals totals[ARRAY_LEN(dialects)];
	struct proxy *p = proxy;

	sum_totals(p, totals);
	for (size_t i = 0; i < ARRAY_LEN(protocol_metrics); i++) {
		const char *name = protocol_metrics[i].name;
		const char *outcome = protocol_metrics[i].outcome;

		if (protocol_metrics[i].help)
			metric_head(out, name, protocol_metrics[i].type,
				    protocol_metrics[i].help);
		for (size_t d = 0; d < ARRAY_LEN(dialects); d++) {
			const struct metric_label labels[METRIC_LABELS] = {
				{ "protocol", bytes_of(database_url_scheme_name(
						      dialects[d])) },
				{ outcome ? "outcome" : NULL,
				  bytes_of(outcome) },
			};
			uint64_t value;

			memcpy(&value,
			       (const char *)&totals[d] +
				       protocol_metrics[i].offset,
			       sizeof value);
			metric_put(out, name, labels, value, 1);
		}
	}
	put_refusals(out, totals);
	put_gauge(out, "treaty_proxy_connections_max", p->connections_max,
		  "The limit on client connections that is in force.");
	put_gauge(out, "treaty_proxy_coordinator_connected",
		  treaty_connected(p->agent),
		  "1 if the proxy is connected to its coordinator.");
	put_database_gauge(out, p, "treaty_proxy_database_served", is_served,
			   "1 once phase two has started for the database.");
	put_database_gauge(
		out, p, "treaty_proxy_database_reachable", is_reachable,
		"1 if phase two could log in to the database at the last check.");
	for (size_t i = 0; i < ARRAY_LEN(vacuum_metrics); i++)
		put_vacuum_gauge(out, p, &vacuum_metrics[i]);
}

void proxy_put_problems(void *proxy, struct buf *out)
{
	struct proxy *p = proxy;

	if (atomic_load(&p->stop_requested))
		buf_put_text(out, "stopping\n");
	if (!treaty_connected(p->agent))
		buf_put_text(out, "not connected to the coordinator\n");
	for (size_t i = 0; i < p->n_databases; i++) {
		const struct proxy_database *d = &p->databases[i];

		if (!is_served(d))
			buf_printf(
				out,
				"phase two has not started for database %s at %s\n",
				d->url.name, d->upstream->name);
		else if (p->config->ready_needs_database && !is_reachable(d))
			buf_printf(out,
				   "phase two cannot reach database %s at %s\n",
				   d->url.name, d->upstream->name);
		else
			health_put_table_problem(d, out, "", "\n");
	}
}
