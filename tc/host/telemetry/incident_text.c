#include "tc/host/telemetry/incident_text.h"

#include "base/log.h"
#include "base/metric.h"
#include "base/utf8.h"
#include "tc/door/http/view.h"

#include <inttypes.h>
#include <stdio.h>

#define NAMES_SHOWN 3
#define SERIES_MAX  50 /* pairs of cause and resource in the metrics */
#define ID_TEXT     17

static const struct cause_words {
	const char *name;
	const char *action;     /* of a bulk job; NULL: none suits */
	const char *one, *many; /* the predicate */
	const char *before_resource;
} cause_words[CAUSE_KINDS] = {
	[CAUSE_WAITING] = { "waiting", "retry", "waits", "wait", "for" },
	[CAUSE_DEAD_LETTERS] = { "dead_letters", "retry", "has a dead letter",
				 "have dead letters", "for" },
	[CAUSE_DIRTY_ROWS] = { "dirty_rows", NULL, "found dirty rows",
			       "found dirty rows", "in" },
	[CAUSE_HEURISTIC] = { "heuristic", NULL, "has a heuristic XA outcome",
			      "have heuristic XA outcomes", "in" },
	[CAUSE_FAILED] = { "failed", "retry", "failed in phase two",
			   "failed in phase two", "at" },
	[CAUSE_STUCK_SAGAS] = { "stuck_sagas", "retry", "is stuck", "are stuck",
				"at" },
	[CAUSE_PAUSED] = { "paused", "resume", "is paused", "are paused", "" },
	[CAUSE_IN_DOUBT] = { "in_doubt", NULL, "is in doubt after a restore",
			     "are in doubt after a restore", "" },
	[CAUSE_BLOCKING] = { "blocking", "rollback",
			     "blocks others with its global locks",
			     "block others with their global locks", "" },
	[CAUSE_BACKLOG] = { "backlog", NULL, "is in the high backlog",
			    "are in the high backlog", "of" },
	[CAUSE_ORPHANED] = { "orphaned_branches", NULL, "is orphaned",
			     "are orphaned", "in" },
	[CAUSE_FAILING_AGENTS] = { "failing_agents", NULL, "reports a problem",
				   "report a problem", "" },
	[CAUSE_HASHED_KEYS] = { "hashed_lock_keys", NULL,
				"sends lock keys that protect no row",
				"send lock keys that protect no row", "" },
	[CAUSE_DRAIN] = { "drain", NULL, "pauses global transactions",
			  "pause global transactions", "in" },
	[CAUSE_KEY_TABLE] = { "key_table", NULL, "is filling up",
			      "are filling up", "" },
};

/* An open incident without transactions is about to be resolved. */
static bool is_listed(const struct incident *incident)
{
	return incident->state == INCIDENT_OPEN && incident->count > 0;
}

static uint64_t incident_age_ms(const struct incident *incident,
				uint64_t wall_ms)
{
	if (incident->state == INCIDENT_RESOLVED)
		wall_ms = incident->resolved_wall_ms;
	return wall_ms > incident->since_wall_ms
		       ? wall_ms - incident->since_wall_ms
		       : 0;
}

/* Against the oldest sample. A change of 1 % or less is steady. */
static const char *incident_trend(const struct incident *incident)
{
	size_t n = incident->n_samples;
	size_t before =
		incident->samples[n > INCIDENT_SAMPLES ? n % INCIDENT_SAMPLES
						       : 0];

	if (incident->count > before + before / 100)
		return "growing";
	return incident->count < before - before / 100 ? "shrinking" : "steady";
}

struct bytes incident_error(const struct incident *incident)
{
	const struct incident_tally *t = &incident->shown;

	if (t->no_agent && t->captured)
		return BYTES(
			"no agent is connected for this resource, so the rows stay locked and other writers fail; run \"treaty agent\" for the database");
	if (t->no_agent && t->prepared)
		return BYTES(
			"no agent is connected for this resource, so XA branches stay prepared and block other writers; start their application, and do not redo their work by hand");
	if (t->no_agent)
		return BYTES("no agent is connected for this resource");
	if (t->error.len == 0 && incident->kind == CAUSE_WAITING)
		return BYTES("the participant has not responded");
	return buf_bytes(&t->error);
}

static struct bytes format_incident_id(const struct incident *incident,
				       char text[ID_TEXT])
{
	(void)snprintf(text, ID_TEXT, "%016" PRIx64, incident->id);
	return bytes_of(text);
}

/* "3,200" */
static void put_grouped(struct buf *out, size_t n)
{
	size_t unit = 1;

	while (n / unit >= 1000)
		unit *= 1000;
	buf_printf(out, "%zu", n / unit);
	while ((unit /= 1000) > 0)
		buf_printf(out, ",%03zu", n / unit % 1000);
}

static void put_name_list(struct buf *out, const struct incident_tally *t)
{
	size_t named = 0;

	for (size_t i = 0; i < NAMES_SHOWN && t->names[i].count > 0; i++) {
		buf_put_text(out, i == 0 ? " (" : ", ");
		buf_put(out,
			(struct bytes){ t->names[i].text, t->names[i].len });
		named += t->names[i].count;
	}
	if (named > 0)
		buf_put_text(out, named < t->count ? " and others)" : ")");
}

/* "3,200 messages (pay) wait for http://wallet". A resolved one gives its peak. */
static void put_incident_summary(struct buf *out,
				 const struct incident *incident)
{
	const struct cause_words *words = &cause_words[incident->kind];
	const unsigned kinds = incident->shown.kinds;
	const bool over = incident->state == INCIDENT_RESOLVED;
	const size_t n = over ? incident->peak : incident->count;

	buf_put_text(out, over ? "resolved: " : "");
	put_grouped(out, n);
	if (incident->kind == CAUSE_ORPHANED)
		buf_printf(out, " branch%s", n == 1 ? "" : "es");
	else if (incident->kind == CAUSE_DRAIN)
		buf_put_text(out, " drain");
	else if (incident->kind == CAUSE_KEY_TABLE)
		buf_put_text(out, " key table");
	else if (!cause_counts_transactions(incident->kind))
		buf_printf(out, " agent%s", n == 1 ? "" : "s");
	else
		buf_printf(out, " %s%s",
			   kinds == 1u << KIND_SAGA      ? "saga"
			   : kinds == 1u << KIND_MESSAGE ? "message"
							 : "transaction",
			   n == 1 ? "" : "s");
	put_name_list(out, &incident->shown);
	buf_printf(out, " %s", n == 1 ? words->one : words->many);
	if (incident->resource.len == 0)
		return;
	buf_printf(out, " %s ", words->before_resource);
	buf_put(out, buf_bytes(&incident->resource));
	if (incident->database.len == 0)
		return;
	buf_put_text(out, " (");
	buf_put(out, buf_bytes(&incident->database));
	buf_put_char(out, ')');
}

/* ---- JSON ---- */

static void put_members_of_tally(struct json *j,
				 const struct incident *incident)
{
	const struct incident_tally *t = &incident->shown;
	const char *kind = "";

	for (int k = KIND_PLAIN; k <= KIND_SAGA; k++)
		if (t->kinds == 1u << k &&
		    cause_counts_transactions(incident->kind))
			kind = view_kind((enum gtx_kind)k);
	json_bool(j, "no_agent", t->no_agent);
	json_bool(j, "captured", t->captured);
	json_bool(j, "prepared", t->prepared);
	json_text_or_null(j, "kind", bytes_of(kind));
	json_array(j, "names");
	for (size_t i = 0; i < NAMES_SHOWN && t->names[i].count > 0; i++) {
		json_object(j, NULL);
		json_text(j, "name",
			  (struct bytes){ t->names[i].text, t->names[i].len });
		json_number(j, "count", t->names[i].count);
		json_end(j);
	}
	json_end(j);
	json_text_or_null(j, "error", incident_error(incident));
}

void incident_put_json(struct json *j, const struct incident *incident,
		       struct bytes coordinator, uint64_t wall_ms)
{
	const struct cause_words *words = &cause_words[incident->kind];
	const bool open = incident->state == INCIDENT_OPEN;
	const bool selects = open && cause_counts_transactions(incident->kind);
	char id[ID_TEXT];
	struct buf summary;

	json_text(j, "id", format_incident_id(incident, id));
	json_text(j, "cause", bytes_of(words->name));
	json_text(j, "state", open ? BYTES("open") : BYTES("resolved"));
	json_text_or_null(j, "resource", buf_bytes(&incident->resource));
	view_database(j, buf_bytes(&incident->database));
	json_number(j, "count", incident->count);
	json_number(j, "peak", incident->peak);
	json_text_or_null(j, "trend",
			  bytes_of(open ? incident_trend(incident) : ""));
	put_members_of_tally(j, incident);
	view_when(j, "since", incident->since_wall_ms);
	json_id(j, "since_ms", incident->since_wall_ms);
	json_number(j, "age_ms", incident_age_ms(incident, wall_ms));
	view_when(j, "resolved", incident->resolved_wall_ms);
	buf_init(&summary, j->out->mem);
	put_incident_summary(&summary, incident);
	json_text(j, "summary", buf_bytes(&summary));
	if (buf_error(&summary) != OK)
		j->out->error = E_NOMEM;
	buf_fini(&summary);
	if (selects && incident->shown.oldest != 0)
		view_xid(j, "oldest_xid", coordinator, incident->shown.oldest);
	else
		json_null(j, "oldest_xid");
	if (selects) {
		json_object(j, "filter");
		json_text(j, "incident", bytes_of(id));
		json_end(j);
	} else {
		json_null(j, "filter");
	}
	json_text_or_null(j, "action",
			  bytes_of(open && words->action ? words->action : ""));
}

void incidents_put_json(const struct incidents *all, struct bytes coordinator,
			uint64_t wall_ms, struct buf *out)
{
	struct json j;

	json_init(&j, out);
	json_object(&j, NULL);
	view_when(&j, "checked", all->idle ? wall_ms : all->checked_wall_ms);
	json_number(&j, "stuck", all->n_stuck);
	json_number(&j, "unlisted", all->n_unlisted);
	json_array(&j, "incidents");
	for (size_t i = 0; i < all->n_tracked; i++) {
		if (!is_listed(all->tracked[i]))
			continue;
		json_object(&j, NULL);
		incident_put_json(&j, all->tracked[i], coordinator, wall_ms);
		json_end(&j);
	}
	json_end(&j);
	json_array(&j, "resolved");
	for (size_t i = 1; i <= all->n_resolved && i <= RESOLVED_SHOWN; i++) {
		const struct incident *over =
			all->resolved[all->n_resolved - i];

		if (wall_ms >= over->resolved_wall_ms + RESOLVED_SHOWN_MS)
			break;
		json_object(&j, NULL);
		incident_put_json(&j, over, coordinator, wall_ms);
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
}

/* ---- the log ---- */

void incident_log(const struct incident *incident, uint64_t wall_ms)
{
	const struct bytes resource = buf_bytes(&incident->resource);
	const char *cause = cause_words[incident->kind].name;
	const uint64_t age_s = incident_age_ms(incident, wall_ms) / 1000;
	struct buf summary;
	char id[ID_TEXT];

	(void)format_incident_id(incident, id);
	if (incident->state == INCIDENT_RESOLVED) {
		LOG_INFO("incident resolved", LOG_S("incident", id),
			 LOG_S("cause", cause), LOG_B("resource", resource),
			 LOG_U("peak", incident->peak),
			 LOG_U("duration_s", age_s));
		return;
	}
	buf_init(&summary, incident->resource.mem);
	put_incident_summary(&summary, incident);
	LOG_WARN("incident opened; see treaty incidents", LOG_S("incident", id),
		 LOG_S("cause", cause), LOG_B("resource", resource),
		 LOG_B("summary", buf_bytes(&summary)),
		 LOG_B("error", incident_error(incident)),
		 LOG_U("age_s", age_s));
	buf_fini(&summary);
}

/* ---- metrics ---- */

/* Incidents may share their labels: pauses have no resource, and masking merges
 * names. Prometheus refuses a scrape that has a series twice. */
struct incident_series {
	struct metric_label labels[METRIC_LABELS];
	enum cause_kind kind;
	uint64_t count, age_ms;
};

static size_t merge_series(const struct incidents *all, uint64_t wall_ms,
			   struct incident_series series[SERIES_MAX])
{
	size_t n = 0;

	for (size_t i = 0; i < all->n_tracked; i++) {
		const struct incident *incident = all->tracked[i];
		struct bytes resource = buf_bytes(&incident->resource);
		uint64_t age_ms = incident_age_ms(incident, wall_ms);
		size_t at = 0;

		if (!utf8_valid(resource)) /* it would spoil the whole scrape */
			resource = BYTES("(not UTF-8)");
		while (at < n &&
		       !(series[at].kind == incident->kind &&
			 bytes_equal(series[at].labels[1].value, resource)))
			at++;
		if (!is_listed(incident) || at == SERIES_MAX)
			continue;
		if (at == n)
			series[n++] = (struct incident_series){
				.labels = { { "cause",
					      bytes_of(cause_words
							       [incident->kind]
								       .name) },
					    { "resource", resource } },
				.kind = incident->kind,
			};
		series[at].count += incident->count;
		if (age_ms > series[at].age_ms)
			series[at].age_ms = age_ms;
	}
	return n;
}

void incidents_put_metrics(const struct incidents *all, uint64_t wall_ms,
			   struct buf *out)
{
	struct incident_series series[SERIES_MAX];
	const size_t n = merge_series(all, wall_ms, series);
	size_t open[CAUSE_KINDS] = { 0 };

	for (size_t i = 0; i < all->n_tracked; i++)
		open[all->tracked[i]->kind] += is_listed(all->tracked[i]);
	metric_head(out, "treaty_transactions_stuck", METRIC_GAUGE,
		    "Transactions that are stuck, for any cause.");
	metric_put(out, "treaty_transactions_stuck", NULL, all->n_stuck, 1);
	metric_head(out, "treaty_incidents", METRIC_GAUGE,
		    "Open incidents, by cause.");
	for (size_t kind = 0; kind < CAUSE_KINDS; kind++) {
		const struct metric_label labels[METRIC_LABELS] = {
			{ "cause", bytes_of(cause_words[kind].name) }
		};

		metric_put(out, "treaty_incidents", labels, open[kind], 1);
	}
	if (n == 0)
		return;
	metric_head(out, "treaty_incident_transactions", METRIC_GAUGE,
		    "Transactions in the 50 largest open incidents.");
	for (size_t i = 0; i < n; i++)
		metric_put(out, "treaty_incident_transactions",
			   series[i].labels, series[i].count, 1);
	metric_head(out, "treaty_incident_age_seconds", METRIC_GAUGE,
		    "Age of the 50 largest open incidents.");
	for (size_t i = 0; i < n; i++)
		metric_put(out, "treaty_incident_age_seconds", series[i].labels,
			   series[i].age_ms, 1000);
}
