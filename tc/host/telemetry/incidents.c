#include "tc/host/telemetry/incidents.h"

#include "base/credential.h"
#include "base/wire/orphan.h"
#include "tc/host/telemetry/incident_row.h"
#include "tc/host/telemetry/incident_text.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdlib.h>

#define SLICE       2000 /* transactions in one iteration of the loop */
#define SCAN_MS     1000 /* between scans, plus 1 ms for each … */
#define SCAN_PER_MS 50   /* … so many transactions */
#define SAMPLE_MS   5000
#define DRAINING_MS 10000 /* how long a shrinking cause stays suspected */
/* A retry takes transactions out of their cause for a moment. That is no end. */
#define RESOLVE_MS 3000

static uint64_t incidents_now_ms(const struct incidents *all)
{
	return all->port->now_ms(all->port->ctx);
}

static uint64_t incidents_wall_ms(const struct incidents *all)
{
	return all->port->wall_ms(all->port->ctx);
}

/* ---- the set ---- */

static struct incident *incident_new(const struct mem *mem)
{
	struct incident *incident = mem_alloc(mem, sizeof *incident);

	if (!incident)
		return NULL;
	buf_init(&incident->resource, mem);
	buf_init(&incident->database, mem);
	buf_init(&incident->shown.error, mem);
	buf_init(&incident->counted.error, mem);
	return incident;
}

static void incident_free(const struct mem *mem, struct incident *incident)
{
	buf_fini(&incident->resource);
	buf_fini(&incident->database);
	buf_fini(&incident->shown.error);
	buf_fini(&incident->counted.error);
	mem_free(mem, incident);
}

int incidents_init(struct incidents *all, const struct mem *mem)
{
	all->mem = mem;
	buf_init(&all->late_rows, mem);
	return map_init(&all->by_id, mem);
}

void incidents_fini(struct incidents *all)
{
	while (all->n_tracked > 0)
		incident_free(all->mem, all->tracked[--all->n_tracked]);
	while (all->n_resolved > 0)
		incident_free(all->mem, all->resolved[--all->n_resolved]);
	map_fini(&all->by_id);
	if (all->mem)
		buf_fini(&all->late_rows);
}

static void track_incident(struct incidents *all, struct incident *incident)
{
	all->tracked[all->n_tracked++] = incident;
	all->n_of_kind[incident->kind]++;
	map_insert(&all->by_id, &incident->by_id, incident->id);
}

/* Keeps .resolved in the order of time; rows are loaded in no order. */
static void insert_resolved(struct incidents *all, struct incident *incident)
{
	size_t at = all->n_resolved++;

	for (; at > 0 && all->resolved[at - 1]->resolved_wall_ms >
				 incident->resolved_wall_ms;
	     at--)
		all->resolved[at] = all->resolved[at - 1];
	all->resolved[at] = incident;
}

int incidents_load(struct incidents *all, const struct row *row)
{
	struct incident *incident;
	int rc;

	if (incident_row_is_late(row)) {
		buf_put_u64(&all->late_rows, row->id);
		return buf_error(&all->late_rows);
	}
	if (!incident_row_is(row))
		return E_NOTFOUND;
	incident = incident_new(all->mem);
	if (!incident)
		return E_NOMEM;
	rc = incident_row_read(incident, &all->salt, row);
	incident->loaded = true;
	if (rc == OK && incident->state == INCIDENT_RESOLVED &&
	    all->n_resolved < INCIDENTS_MAX)
		insert_resolved(all, incident);
	else if (rc == OK && incident->state == INCIDENT_OPEN &&
		 all->n_of_kind[incident->kind] < INCIDENTS_PER_KIND)
		track_incident(all, incident);
	else
		incident_free(all->mem, incident);
	return rc == E_VERSION ? OK : rc;
}

/* ---- counting ---- */

/* NULL: there is no room or no memory. */
static struct incident *suspect_cause(struct incidents *all,
				      const struct cause_view *v)
{
	struct incident *incident = all->n_of_kind[v->kind] < INCIDENTS_PER_KIND
					    ? incident_new(all->mem)
					    : NULL;

	if (!incident)
		return NULL;
	credential_put(&incident->resource, v->resource);
	if (buf_error(&incident->resource) != OK) {
		incident_free(all->mem, incident);
		return NULL;
	}
	incident->id = v->id;
	incident->kind = v->kind;
	incident->changed_ms = incidents_now_ms(all);
	if (v->kind == CAUSE_WAITING)
		incident->late_row = incident_row_late_id(v->resource);
	if (v->kind == CAUSE_BACKLOG)
		incident->late_row = incident_row_backlog_id(v->resource);
	track_incident(all, incident);
	return incident;
}

static void count_name(struct incident_tally *t, struct bytes name)
{
	if (name.len > INCIDENT_NAME_MAX)
		name.len = INCIDENT_NAME_MAX;
	for (size_t i = 0; name.len > 0 && i < INCIDENT_NAMES; i++) {
		struct incident_name *n = &t->names[i];

		if (n->count == 0) {
			memcpy(n->text, name.data, name.len);
			n->len = name.len;
		}
		if (bytes_equal(name, (struct bytes){ n->text, n->len })) {
			n->count++;
			return;
		}
	}
}

/* A transaction's branches come one after another, and it counts once. */
static void count_once(size_t *count, uint64_t *last, uint64_t gtx)
{
	*count += *last != gtx;
	*last = gtx;
}

static void tally_cause(struct incident_tally *t, const struct cause_view *v)
{
	if (t->count == 0 || (!v->young && t->n_stuck == 0)) {
		t->oldest = v->gtx;
		t->no_agent = v->no_agent;
		t->captured = v->captured;
		t->prepared = v->prepared;
	}
	if (t->last != v->gtx)
		count_name(t, v->name);
	count_once(&t->count, &t->last, v->gtx);
	t->kinds |= 1u << v->gtx_kind;
	if (t->error.len == 0 && v->error.len > 0)
		credential_put(&t->error, v->error);
	if (v->young)
		return;
	count_once(&t->n_stuck, &t->last_stuck, v->gtx);
	if (v->late)
		count_once(&t->n_late, &t->last_late, v->gtx);
	if (v->since_wall_ms != 0 &&
	    (t->since_wall_ms == 0 || v->since_wall_ms < t->since_wall_ms))
		t->since_wall_ms = v->since_wall_ms;
}

static void note_database(struct incidents *all, struct incident *incident,
			  struct bytes resource)
{
	const struct bytes name =
		core_database(all->port->core(all->port->ctx), resource);

	if (name.len == 0)
		return;
	buf_clear(&incident->database);
	credential_put(&incident->database, name);
}

static void count_cause(void *ctx, const struct cause_view *v)
{
	struct incidents *all = ctx;
	struct incidents_scan *scan = &all->scan;
	struct map_node *node = map_find(&all->by_id, v->id);
	struct incident *incident =
		node       ? CONTAINER_OF(node, struct incident, by_id)
		: v->young ? NULL
			   : suspect_cause(all, v);

	if (incident && incident->counted.count == 0)
		note_database(all, incident, v->resource);
	if (incident)
		tally_cause(&incident->counted, v);
	if (v->young || v->kind == CAUSE_BACKLOG ||
	    !cause_counts_transactions(v->kind))
		return;
	count_once(&scan->n_stuck, &scan->last_stuck, v->gtx);
	if (!incident)
		count_once(&scan->n_unlisted, &scan->last_unlisted, v->gtx);
}

/* Each branch takes the place of a transaction. */
static void count_orphan(void *ctx, struct orphaned_view orphan)
{
	struct incidents *all = ctx;
	const struct cause_view v = {
		.id = core_cause_id(all->port->core(all->port->ctx),
				    CAUSE_ORPHANED, orphan.resource),
		.kind = CAUSE_ORPHANED,
		.resource = orphan.resource,
		.error =
			bytes_equal(bytes_of(orphan.reason),
				    BYTES(ORPHAN_HALF_RESTORED))
				? BYTES("a transaction is half-restored: it committed, but the database has only a part of it")
				: BYTES(""),
		.since_wall_ms = orphan.since_wall_ms,
		.gtx = orphan.branch,
	};

	count_cause(all, &v);
}

/* So does each agent. Its heartbeats keep the scans going while its problem is young. */
static bool count_failing_agent(void *ctx, const struct agent_view *agent)
{
	struct incidents *all = ctx;
	const struct core *core = all->port->core(all->port->ctx);
	struct cause_view v = {
		.kind = CAUSE_FAILING_AGENTS,
		.name = agent->application,
		.error = agent->problem,
		.since_wall_ms = agent->problem_wall_ms,
		.gtx = agent->peer,
	};

	if (agent->problem.len == 0)
		return true;
	v.id = core_cause_id(core, v.kind, v.name);
	v.young = incidents_wall_ms(all) <
		  v.since_wall_ms + core_late_after_ms(core);
	count_cause(all, &v);
	return true;
}

static void count_drain(void *ctx, const struct drain_view *drain)
{
	struct incidents *all = ctx;
	const struct core *core = all->port->core(all->port->ctx);
	const uint64_t wall_ms = incidents_wall_ms(all);
	struct cause_view v = {
		.id = core_cause_id(core, CAUSE_DRAIN, drain->resource),
		.kind = CAUSE_DRAIN,
		.resource = drain->resource,
		.since_wall_ms =
			wall_ms > drain->age_ms ? wall_ms - drain->age_ms : 0,
		.young = drain->age_ms <= core_late_after_ms(core),
		.gtx = 1, /* it counts as one transaction would */
	};
	struct buf error;

	buf_init(&error, all->mem);
	buf_put_text(
		&error,
		"new global transactions fail until \"treaty at drain\" ends");
	if (drain->role.len > 0)
		buf_printf(&error,
			   ": process %.*s, role %.*s, backend pid %" PRIu64,
			   (int)drain->process.len,
			   (const char *)drain->process.data,
			   (int)drain->role.len, (const char *)drain->role.data,
			   drain->pid);
	v.error = buf_bytes(&error);
	count_cause(all, &v);
	buf_fini(&error);
}

static void count_key_table(struct incidents *all, const struct core *core)
{
	const struct key_table_state table = core_key_table(core);
	struct cause_view v = {
		.id = core_cause_id(core, CAUSE_KEY_TABLE, BYTES("")),
		.kind = CAUSE_KEY_TABLE,
		.gtx = 1, /* it counts as one transaction would */
	};
	struct buf error;

	if (table.max == 0 || table.count < table.max - table.max / 4)
		return;
	buf_init(&error, all->mem);
	buf_printf(
		&error,
		"the store has %" PRIu64 " keys, and keys_max is %" PRIu64
		"; raise it, or new business keys and idempotency keys will be refused",
		table.count, table.max);
	v.error = buf_bytes(&error);
	count_cause(all, &v);
	buf_fini(&error);
}

/* ---- the end of a scan ---- */

static int compare_names(const void *pa, const void *pb)
{
	const struct incident_name *a = pa, *b = pb;

	if (a->count != b->count)
		return a->count > b->count ? -1 : 1;
	return bytes_compare((struct bytes){ a->text, a->len },
			     (struct bytes){ b->text, b->len });
}

static void publish_tally(struct incident *incident, uint64_t now_ms)
{
	struct buf spare = incident->counted.error;

	incident->count = incident->counted.count;
	if (incident->count > 0) {
		spare = incident->shown.error;
		incident->shown = incident->counted;
		qsort(incident->shown.names, INCIDENT_NAMES,
		      sizeof *incident->shown.names, compare_names);
	}
	buf_clear(&spare);
	incident->counted = (struct incident_tally){ .error = spare };
	if (incident->count > incident->peak)
		incident->peak = incident->count;
	if (incident->count == 0 || now_ms < incident->sample_due_ms)
		return;
	incident->samples[incident->n_samples++ % INCIDENT_SAMPLES] =
		incident->count;
	incident->sample_due_ms = now_ms + SAMPLE_MS;
}

static void note_news(struct incidents *all, bool *news)
{
	*news = all->news = all->alerts;
	all->news_kept = door_kept(all->port).all;
}

static void open_incident(struct incidents *all, struct incident *incident)
{
	/* The end of an earlier occurrence must not arrive after this opening. */
	for (size_t i = 0; i < all->n_resolved; i++)
		if (all->resolved[i]->id == incident->id)
			incidents_told(all, all->resolved[i],
				       INCIDENT_RESOLVED);
	incident->state = INCIDENT_OPEN;
	incident->opened_wall_ms = incidents_wall_ms(all);
	incident->since_wall_ms = incident->shown.since_wall_ms
					  ? incident->shown.since_wall_ms
					  : incident->opened_wall_ms;
	incident->row = incident_row_id(incident);
	incident_row_put(all, incident);
	incident_log(incident, incidents_wall_ms(all));
	note_news(all, &incident->news);
}

/* Frees what is neither shown nor owed to the webhook, and makes room for one. */
static void prune_resolved(struct incidents *all)
{
	const uint64_t wall_ms = incidents_wall_ms(all);
	const size_t n = all->n_resolved;

	all->n_resolved = 0;
	for (size_t i = 0; i < n; i++) {
		struct incident *incident = all->resolved[i];
		bool shown = n - i <= RESOLVED_SHOWN &&
			     wall_ms < incident->resolved_wall_ms +
					       RESOLVED_SHOWN_MS;

		if (!all->alerts || n - i == INCIDENTS_MAX)
			incidents_told(all, incident, INCIDENT_RESOLVED);
		if (shown || !incident->told)
			all->resolved[all->n_resolved++] = incident;
		else
			incident_free(all->mem, incident);
	}
}

/* The caller takes it off .tracked. */
static void end_incident(struct incidents *all, struct incident *incident)
{
	map_remove(&all->by_id, &incident->by_id);
	all->n_of_kind[incident->kind]--;
	if (incident->late_told)
		incident_row_delete(all, incident->late_row);
	if (incident->state == INCIDENT_SUSPECTED) {
		incident_free(all->mem, incident);
		return;
	}
	incident->state = INCIDENT_RESOLVED;
	incident->resolved_wall_ms = incidents_wall_ms(all);
	incident->count = 0;
	incident->told = incident->late_due = false;
	incident_row_put(all, incident);
	incident_log(incident, incidents_wall_ms(all));
	note_news(all, &incident->news);
	insert_resolved(all, incident);
	prune_resolved(all);
}

/* A new coordinator does not know since when a saga fails, who blocks whom, or which
 * branches are orphaned. It waits until it can know, instead of announcing an end
 * and then a new incident. */
static bool awaits_evidence(const struct incidents *all,
			    const struct incident *incident)
{
	const uint64_t late_ms =
		core_late_after_ms(all->port->core(all->port->ctx));
	const uint64_t up_ms = incidents_now_ms(all) - all->started_ms;

	if (!incident->loaded)
		return false;
	if (incident->kind == CAUSE_WAITING)
		return incident->count > 0 && up_ms < late_ms;
	return (incident->kind == CAUSE_BLOCKING ||
		!cause_counts_transactions(incident->kind)) &&
	       up_ms < 2 * late_ms;
}

/* Applies the scan to one incident. False: it is over. */
static bool review_incident(struct incidents *all, struct incident *incident)
{
	const uint64_t now_ms = incidents_now_ms(all);
	const size_t before = incident->shown.n_stuck;
	const size_t stuck = incident->counted.n_stuck;

	publish_tally(incident, now_ms);
	if (incident->state == INCIDENT_SUSPECTED) {
		/* Old transactions that were just retried or resumed drain quickly. */
		if (stuck == 0 || before == 0 ||
		    (stuck < before &&
		     now_ms - incident->changed_ms < DRAINING_MS))
			return stuck > 0;
		open_incident(all, incident);
	}
	if (stuck > 0 || awaits_evidence(all, incident))
		incident->changed_ms = now_ms;
	if (stuck > 0)
		incident->loaded = false;
	if (stuck > 0 &&
	    (incident->shown.n_late > 0 || incident->kind == CAUSE_BACKLOG) &&
	    !incident->late_due && !incident->late_told) {
		incident->late_due = true;
		note_news(all, &incident->late_news);
	}
	return now_ms - incident->changed_ms < RESOLVE_MS;
}

static int compare_incidents(const void *pa, const void *pb)
{
	const struct incident *a = *(struct incident *const *)pa;
	const struct incident *b = *(struct incident *const *)pb;

	if (a->count != b->count)
		return a->count > b->count ? -1 : 1;
	return (a->id > b->id) - (a->id < b->id);
}

static void finish_scan(struct incidents *all)
{
	const struct core *core = all->port->core(all->port->ctx);
	const size_t active = core_stats(core).gtx_now;
	const uint64_t now_ms = incidents_now_ms(all);
	size_t n;

	(void)core_orphaned(core, now_ms, count_orphan, all);
	core_drains(core, now_ms, count_drain, all);
	count_key_table(all, core);
	all->port->agents(all->port->ctx, count_failing_agent, all);
	n = all->n_tracked;
	all->n_tracked = 0;
	for (size_t i = 0; i < n; i++) {
		struct incident *incident = all->tracked[i];

		if (review_incident(all, incident))
			all->tracked[all->n_tracked++] = incident;
		else
			end_incident(all, incident);
	}
	qsort((void *)all->tracked, all->n_tracked, sizeof(struct incident *),
	      compare_incidents);
	prune_resolved(all);
	all->n_stuck = all->scan.n_stuck;
	all->n_unlisted = all->scan.n_unlisted;
	all->scan = (struct incidents_scan){ 0 };
	all->checked_wall_ms = incidents_wall_ms(all);
	all->due_ms = now_ms + SCAN_MS + active / SCAN_PER_MS;
	all->idle = active == 0 && all->n_tracked == 0;
}

static void scan_slice(struct incidents *all, size_t limit)
{
	all->scan.after =
		core_causes(all->port->core(all->port->ctx), all->scan.after,
			    limit, incidents_now_ms(all), count_cause, all);
	if (all->scan.after == 0)
		finish_scan(all);
}

/* ---- the loop ---- */

static void adopt_late_row(struct incidents *all, uint64_t id)
{
	bool adopted = false;

	for (size_t i = 0; i < all->n_tracked; i++) {
		if (all->tracked[i]->late_row != id)
			continue;
		all->tracked[i]->late_told = adopted = true;
		all->tracked[i]->late_due = false;
	}
	if (!adopted)
		incident_row_delete(all, id);
}

void incidents_start(struct incidents *all, struct core *core,
		     const struct door_port *port, bool alerts)
{
	struct reader late_rows = reader_of(buf_bytes(&all->late_rows));

	all->port = port;
	all->alerts = alerts;
	all->started_ms = incidents_now_ms(all);
	if (all->salt == 0)
		randombytes_buf(&all->salt, sizeof all->salt);
	core_salt_causes(core, all->salt);
	for (size_t i = 0; i < all->n_tracked; i++)
		all->tracked[i]->changed_ms = all->started_ms;
	scan_slice(all, SIZE_MAX);
	for (size_t i = 0; i < all->late_rows.len / sizeof(uint64_t); i++)
		adopt_late_row(all, read_u64(&late_rows));
	buf_clear(&all->late_rows);
}

static bool incidents_run(const struct incidents *all)
{
	return all->port && all->port->state(all->port->ctx) == HOST_READY;
}

uint64_t incidents_deadline(const struct incidents *all)
{
	return incidents_run(all) && !all->idle ? all->due_ms : UINT64_MAX;
}

void incidents_process(struct incidents *all)
{
	all->idle = false;
	if (incidents_run(all) && incidents_now_ms(all) >= all->due_ms)
		scan_slice(all, SLICE);
}

/* ---- for the webhook ---- */

/* The tracked ones and then the resolved ones; NULL behind the last. */
static struct incident *incident_at(const struct incidents *all, size_t i)
{
	if (i < all->n_tracked)
		return all->tracked[i];
	i -= all->n_tracked;
	return i < all->n_resolved ? all->resolved[i] : NULL;
}

void incidents_take_news(struct incidents *all, bool again,
			 void (*each)(void *ctx, uint64_t row, bool late),
			 void *ctx)
{
	const bool durable = door_kept(all->port).durable >= all->news_kept;
	struct incident *incident;

	if (!again && !(all->news && durable))
		return;
	for (size_t i = 0; (incident = incident_at(all, i)); i++) {
		if (incident->state == INCIDENT_SUSPECTED)
			continue;
		if (!incident->told && (incident->news ? durable : again))
			each(ctx, incident->row, false);
		if (incident->late_due &&
		    (incident->late_news ? durable : again))
			each(ctx, incident->row, true);
		if (durable)
			incident->news = incident->late_news = false;
	}
	all->news = all->news && !durable;
}

struct incident *incidents_find_row(const struct incidents *all, uint64_t row)
{
	struct incident *incident;
	size_t i = 0;

	while ((incident = incident_at(all, i++)) && incident->row != row)
		;
	return incident;
}

void incidents_told(struct incidents *all, struct incident *incident,
		    enum incident_state state)
{
	if (incident->state != state || incident->told)
		return;
	incident->told = true;
	if (state == INCIDENT_RESOLVED)
		incident_row_delete(all, incident->row);
	else
		incident_row_put(all, incident);
}

void incidents_told_late(struct incidents *all, struct incident *incident)
{
	if (!incident->late_due)
		return;
	incident->late_due = false;
	incident->late_told = true;
	incident_row_put_late(all, incident);
}
