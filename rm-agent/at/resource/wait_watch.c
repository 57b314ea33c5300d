#include "rm-agent/at/resource/wait_watch.h"

#include "base/decimal.h"
#include "base/os/clock.h"
#include "base/wire/msg.h"
#include "rm-agent/at/resource/resource_impl.h"
#include "rm-agent/db/wait_source.h"
#include "rm-agent/identity/instance.h"

#include <stdio.h>

#define POLL_MS       250
#define QUIET_POLL_MS 500   /* of capture, while nobody waits */
#define NOTICE_MS     200   /* a shorter statement or pause is not reported */
#define VIEW_AGE_MS   150   /* below NOTICE_MS */
#define RIGHTS_MS     5000  /* between two checks of the login's rights */
#define CUT_LOG_MS    60000 /* between two warnings of a cut report */
/* How long a full view counts. After treatyd or any agent has started, the view is partial until
 * every agent has reported, and outside writers must not fail for that. */
#define COVERED_MS      (3 * (uint64_t)WAIT_REPORT_MS_MAX)
#define QUIET_REPORT_MS (WAIT_REPORT_MS_MAX - QUIET_POLL_MS)

static const struct wait_source *const sources[] = {
	[DIALECT_POSTGRES] = &pg_wait_source,
	[DIALECT_MYSQL] = &my_wait_source,
	[DIALECT_SQLITE] = NULL,
};

/* The columns of treaty_at.joined_sessions(). */
enum {
	JOINED_PID,
	JOINED_XID,
	JOINED_STATEMENT,
	JOINED_MS,
	JOINED_IS_IDLE,
	JOINED_HOLDER,
	JOINED_MAY_CANCEL,
	JOINED_CLIENT,
	JOINED_SEES
};

/* The values of treaty_at.client_kind(). */
enum { CLIENT_RELEASED, CLIENT_BASIC, CLIENT_FULL };

/* What the thread keeps between polls. */
struct watcher {
	struct at_resource *r;
	const struct wait_source *source;
	uint64_t instance,
		server; /* instance.id and .run of phase two's server */
	uint64_t token;
	uint64_t checked_ms, reported_ms, answered_ms;
	uint64_t quiet_until_ms; /* about cut reports */
	bool sees;               /* this database's waits */
	bool sees_all;           /* by the coordinator's last reply */
	bool had_rows;
	struct buf missed; /* verdicts for the next report */
};

/* One look at the sessions. A running one is WAIT_BLOCKED, whether or not it has an edge. */
struct wait_poll {
	struct arena arena;
	struct db *db; /* NULL until it is needed */
	bool captured;
	struct wait_row *sessions;
	uint64_t *began_us; /* without capture, of each session */
	size_t n_sessions;
	struct wait_edge *edges;
	size_t n_edges;
	struct buf rows;
	size_t n_rows;
	bool is_cut; /* at WAIT_ROWS_MAX */
};

/* ---- this process's sessions ---- */

void watched_session_init(struct watched_session *s)
{
	*s = (struct watched_session){ .resource = NULL };
	pthread_mutex_init(&s->lock, NULL);
}

void watched_session_fini(struct watched_session *s)
{
	watched_session_move(s, NULL);
	pthread_mutex_destroy(&s->lock);
}

void watched_session_move(struct watched_session *s, struct at_resource *r)
{
	if (s->resource == r)
		return;
	if (s->resource) {
		pthread_mutex_lock(&s->resource->watch.lock);
		list_remove(&s->node);
		pthread_mutex_unlock(&s->resource->watch.lock);
		/* A cancel that is under way still uses it. */
		pthread_mutex_lock(&s->lock);
		pthread_mutex_unlock(&s->lock);
	}
	s->resource = r;
	if (!r)
		return;
	pthread_mutex_lock(&r->watch.lock);
	list_append(&r->watch.sessions, &s->node);
	pthread_mutex_unlock(&r->watch.lock);
}

void watched_session_set(struct watched_session *s,
			 const struct session_state *state)
{
	const uint64_t now_ms = clock_ms();

	pthread_mutex_lock(&s->lock);
	s->state = *state;
	s->statement++;
	s->since_ms = now_ms;
	if (state->activity != SESSION_RUNNING)
		s->reason = WAIT_REASON_NONE;
	pthread_mutex_unlock(&s->lock);
}

enum wait_reason watched_session_take_reason(struct watched_session *s,
					     char holder[XID_LEN_MAX + 1])
{
	enum wait_reason reason;

	pthread_mutex_lock(&s->lock);
	reason = s->reason;
	if (reason != WAIT_REASON_NONE)
		memcpy(holder, s->holder, sizeof s->holder);
	s->reason = WAIT_REASON_NONE;
	s->statement++; /* no further cancel is meant for it */
	pthread_mutex_unlock(&s->lock);
	return reason;
}

static struct watched_session *session_at(struct list *node)
{
	return CONTAINER_OF(node, struct watched_session, node);
}

static unsigned flags_of_activity(enum session_activity activity)
{
	if (activity == SESSION_UNDOING)
		return WAIT_UNDOES;
	if (activity == SESSION_WAITS_OUTSIDE)
		return WAIT_IS_OUTSIDE;
	return WAIT_CAN_END | WAIT_IS_CONFLICT | WAIT_REFUSES_SELF;
}

static int read_own_sessions(struct watcher *w, struct wait_poll *p)
{
	static const enum wait_state states[] = {
		[SESSION_RUNNING] = WAIT_BLOCKED,
		[SESSION_IDLE] = WAIT_IDLE,
		[SESSION_AT_COORDINATOR] = WAIT_AT_COORDINATOR,
		[SESSION_WAITS_OUTSIDE] = WAIT_AT_COORDINATOR,
		[SESSION_UNDOING] = WAIT_BLOCKED,
	};
	struct wait_watch *watch = &w->r->watch;
	const uint64_t now_ms = clock_ms();
	size_t n = 1;

	pthread_mutex_lock(&watch->lock);
	LIST_EACH(node, &watch->sessions)
		n++;
	p->began_us = arena_array(&p->arena, n, sizeof *p->began_us);
	p->sessions = p->began_us
			      ? arena_array(&p->arena, n, sizeof *p->sessions)
			      : NULL;
	LIST_EACH(node, &watch->sessions) {
		struct watched_session *s = session_at(node);

		pthread_mutex_lock(&s->lock);
		if (p->sessions && s->state.activity != SESSION_UNSEEN &&
		    s->state.id && s->state.instance == w->instance &&
		    s->since_ms + NOTICE_MS <= now_ms) {
			p->began_us[p->n_sessions] = s->state.began_us;
			p->sessions[p->n_sessions++] = (struct wait_row){
				.state = states[s->state.activity],
				.flags = flags_of_activity(s->state.activity),
				.session = s->state.id,
				.statement = s->statement,
				.for_ms = now_ms - s->since_ms,
				.xid = arena_bytes(&p->arena,
						   bytes_of(s->state.xid)),
			};
		}
		pthread_mutex_unlock(&s->lock);
	}
	pthread_mutex_unlock(&watch->lock);
	return p->sessions ? OK : E_NOMEM;
}

/* Leaves out the sessions whose backend waits in another client's transaction. */
static void drop_lent_sessions(struct wait_poll *p)
{
	size_t n = 0;

	for (size_t k = 0; k < p->n_sessions; k++) {
		bool is_lent = false;

		for (size_t i = 0; p->began_us[k] && i < p->n_edges; i++)
			is_lent |=
				p->edges[i].waiter == p->sessions[k].session &&
				p->edges[i].began_us != p->began_us[k];
		if (!is_lent)
			p->sessions[n++] = p->sessions[k];
	}
	p->n_sessions = n;
}

static int cancel_own_session(struct watcher *w, struct wait_poll *p,
			      const struct wait_verdict *v, bool *done)
{
	struct wait_watch *watch = &w->r->watch;
	struct watched_session *victim = NULL;
	size_t i = 0;
	int rc;

	while (i < p->n_edges && p->edges[i].waiter != v->session)
		i++;
	if (i == p->n_edges)
		return OK;
	pthread_mutex_lock(&watch->lock);
	LIST_EACH(node, &watch->sessions) {
		struct watched_session *s = session_at(node);

		pthread_mutex_lock(&s->lock);
		if (s->state.activity == SESSION_RUNNING &&
		    s->state.id == v->session && s->statement == v->statement &&
		    s->state.instance == w->instance &&
		    (!s->state.began_us ||
		     s->state.began_us == p->edges[i].began_us)) {
			victim = s;
			break;
		}
		pthread_mutex_unlock(&s->lock);
	}
	pthread_mutex_unlock(&watch->lock);
	if (!victim)
		return OK;
	rc = w->source->cancel(p->db, &p->edges[i], done);
	if (*done) {
		victim->reason = v->reason;
		(void)snprintf(victim->holder, sizeof victim->holder, "%.*s",
			       SPAN(v->holder));
	}
	pthread_mutex_unlock(&victim->lock);
	return rc;
}

/* ---- the sessions of a database under capture ---- */

static bool is_true(const struct db_result *r, size_t row, size_t column)
{
	return bytes_equal(db_value(r, row, column).data, BYTES("true"));
}

static struct wait_row joined_session(const struct db_result *r, size_t i)
{
	const uint64_t client =
		decimal_prefix(db_value(r, i, JOINED_CLIENT).data);
	struct wait_row s = {
		.state = is_true(r, i, JOINED_IS_IDLE) ? WAIT_IDLE
						       : WAIT_BLOCKED,
		.session = decimal_prefix(db_value(r, i, JOINED_PID).data),
		.statement =
			decimal_prefix(db_value(r, i, JOINED_STATEMENT).data),
		.for_ms = decimal_prefix(db_value(r, i, JOINED_MS).data),
		.xid = db_value(r, i, JOINED_XID).data,
		.holder = db_value(r, i, JOINED_HOLDER).data,
	};

	if (s.holder.len > 0) { /* the guard raises the error itself */
		s.state = WAIT_AWAITS;
		s.flags = WAIT_CAN_END | WAIT_IS_CONFLICT;
	} else if (is_true(r, i, JOINED_MAY_CANCEL)) {
		s.flags = WAIT_CAN_END;
		if (client >= CLIENT_BASIC)
			s.flags |= WAIT_IS_CONFLICT | WAIT_CLAIMS;
		if (client >= CLIENT_FULL)
			s.flags |= WAIT_REFUSES_SELF;
	}
	return s;
}

static int read_joined_sessions(struct watcher *w, struct wait_poll *p)
{
	char coordinator[XID_LEN_MAX + 1] = "";
	struct value params[2] = { { VALUE_TEXT, BYTES("") },
				   { VALUE_TEXT,
				     bytes_of(w->sees_all ? "t" : "f") } };
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT pid::text, xid, statement::text, for_ms::text, is_idle::text, holder,"
			" may_cancel::text, client::text, (treaty_at.missing_detector_grant() IS NULL"
			" AND pg_catalog.current_setting('track_activities')::pg_catalog.bool)::text"
			" FROM (SELECT) one LEFT JOIN"
			" treaty_at.joined_sessions($1::pg_catalog.text, $2::pg_catalog.text::pg_catalog.bool) ON true"),
		.params = params,
		.n_params = 2,
		.keep = true,
	};
	struct db_result r;
	int rc;

	(void)agent_coordinator(w->r->link.treatyd, coordinator);
	params[0].data = bytes_of(coordinator);
	rc = db_exec(p->db, &stmt, &p->arena, &r);
	if (rc != OK)
		return rc;
	p->sessions = arena_array(&p->arena, r.n_rows + 1, sizeof *p->sessions);
	if (!p->sessions)
		return E_NOMEM;
	for (size_t i = 0; i < r.n_rows; i++) {
		w->sees = is_true(&r, i, JOINED_SEES);
		if (db_value(&r, i, JOINED_XID).data.len > 0)
			p->sessions[p->n_sessions++] = joined_session(&r, i);
	}
	return OK;
}

static int end_joined_wait(struct wait_poll *p, const struct wait_verdict *v,
			   bool *done)
{
	const struct value params[] = {
		value_of_number(&p->arena, v->session),
		value_of_number(&p->arena, v->statement),
		{ VALUE_TEXT, bytes_of(v->reason == WAIT_ENDED ? "t" : "f") },
	};
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT treaty_at.end_wait($1, $2, $3::pg_catalog.text::pg_catalog.bool)::text"),
		.params = params,
		.n_params = ARRAY_LEN(params),
	};
	struct db_result r;
	const int rc = db_exec(p->db, &stmt, &p->arena, &r);

	*done = rc == OK && r.n_rows == 1 && is_true(&r, 0, 0);
	return rc;
}

/* ---- a report ---- */

static int connect_once(struct watcher *w, struct wait_poll *p)
{
	struct db_error error;
	struct instance in;
	int rc = OK;

	if (p->db)
		return OK;
	p->db = resource_take_unchecked(w->r, &error, &rc);
	if (!p->db || (w->server && instance_cached(p->db) == w->instance))
		return rc;
	rc = instance_read(p->db, &in);
	if (rc != OK)
		return rc;
	w->instance = in.id;
	w->server = in.run;
	/* They were those of another server. */
	return p->n_sessions > 0 ? E_AGAIN : OK;
}

static bool has_running_session(const struct wait_poll *p)
{
	for (size_t i = 0; i < p->n_sessions; i++)
		if (p->sessions[i].state == WAIT_BLOCKED)
			return true;
	return false;
}

static int look(struct watcher *w, struct wait_poll *p)
{
	const bool checks =
		!p->captured && clock_ms() - w->checked_ms >= RIGHTS_MS;
	uint64_t age_ms;
	int rc;

	if (checks)
		w->checked_ms = clock_ms();
	rc = p->captured || checks ? connect_once(w, p) : OK;
	if (rc == OK)
		rc = p->captured ? read_joined_sessions(w, p)
				 : read_own_sessions(w, p);
	if (rc != OK || !(checks || (w->sees && has_running_session(p))))
		return rc;
	rc = connect_once(w, p);
	if (rc != OK)
		return rc;
	/* The view must be later than the token, and than the start of each listed statement. */
	age_ms = clock_ms() - w->answered_ms;
	rc = w->source->list(p->db, age_ms < VIEW_AGE_MS ? age_ms : VIEW_AGE_MS,
			     &p->arena, &p->edges, &p->n_edges);
	if (!p->captured && (rc == OK || rc == E_AGAIN || rc == E_DENIED))
		w->sees = rc != E_DENIED;
	if (!p->captured && rc == OK)
		drop_lent_sessions(p);
	return rc == E_DENIED ? OK : rc;
}

static void put_row(struct wait_poll *p, const struct wait_row *row)
{
	if (p->n_rows == WAIT_ROWS_MAX) {
		p->is_cut = true;
		return;
	}
	wait_row_put(&p->rows, row);
	p->n_rows++;
}

/* Puts a row for each edge of the session. Its blockers that wait too are added to `queue`. */
static void put_edges(struct wait_poll *p, const struct wait_row *session,
		      bool *is_queued, size_t *queue, size_t *n_queued)
{
	for (size_t i = 0; i < p->n_edges && !p->is_cut; i++) {
		const struct wait_edge *e = &p->edges[i];
		struct wait_row row = *session;
		size_t next = 0;

		if (e->waiter != session->session)
			continue;
		row.blocker = e->holder;
		row.wait = e->wait;
		row.table = e->table;
		if (!p->captured && !e->may_cancel)
			row.flags &= WAIT_UNDOES;
		put_row(p, &row);
		while (next < p->n_edges && p->edges[next].waiter != e->holder)
			next++;
		if (next < p->n_edges && !is_queued[next]) {
			is_queued[next] = true;
			queue[(*n_queued)++] = next;
		}
	}
}

/* A cycle may lead through sessions without an xid, so their waits are reported too. */
static int put_rows(struct wait_poll *p)
{
	bool *is_queued = arena_array(&p->arena, p->n_edges + 1, sizeof(bool));
	size_t *queue = arena_array(&p->arena, p->n_edges + 1, sizeof *queue);
	size_t n_queued = 0;

	if (!is_queued || !queue)
		return E_NOMEM;
	for (size_t i = 0; i < p->n_edges; i++)
		for (size_t k = 0; k < p->n_sessions; k++)
			is_queued[i] |=
				p->sessions[k].session == p->edges[i].waiter;
	for (size_t i = 0; i < p->n_sessions; i++)
		if (p->sessions[i].state == WAIT_BLOCKED)
			put_edges(p, &p->sessions[i], is_queued, queue,
				  &n_queued);
	for (size_t i = 0; i < n_queued; i++)
		put_edges(p,
			  &(struct wait_row){
				  .state = WAIT_BLOCKED,
				  .session = p->edges[queue[i]].waiter },
			  is_queued, queue, &n_queued);
	for (size_t i = 0; i < p->n_sessions; i++)
		if (p->sessions[i].state != WAIT_BLOCKED)
			put_row(p, &p->sessions[i]);
	return buf_error(&p->rows);
}

static void carry_out(struct watcher *w, struct wait_poll *p,
		      struct bytes verdicts)
{
	struct reader r = reader_of(verdicts);
	struct wait_verdict v;

	while (p->db && reader_left(&r) > 0 && wait_verdict_read(&r, &v)) {
		bool done = false;
		const int rc = p->captured
				       ? end_joined_wait(p, &v, &done)
				       : cancel_own_session(w, p, &v, &done);

		if (!done)
			wait_verdict_put(&w->missed, &v);
		if (rc != OK)
			LOG_WARN("ending a lock wait failed",
				 LOG_S("resource", w->r->id),
				 LOG_U("session", v.session),
				 LOG_S("error", db_error(p->db)->message));
	}
}

static void report(struct watcher *w, struct wait_poll *p)
{
	const struct msg request = { .type = MSG_WAITS,
				     .resource = bytes_of(w->r->id),
				     .application_data = buf_bytes(&p->rows),
				     .client_key = w->server,
				     .count = w->token,
				     .existed = w->sees && !p->is_cut,
				     .input = buf_bytes(&w->missed) };
	struct msg reply;

	w->reported_ms = clock_ms();
	if (p->is_cut && w->reported_ms >= w->quiet_until_ms) {
		w->quiet_until_ms = w->reported_ms + CUT_LOG_MS;
		LOG_WARN(
			"too many lock waits to report, so a deadlock across databases may last until a timeout; shorten the longest queue for a lock",
			LOG_S("resource", w->r->id), LOG_U("waits", p->n_edges),
			LOG_U("limit", WAIT_ROWS_MAX));
	}
	w->had_rows = p->n_rows > 0;
	w->sees_all = false;
	if (agent_ask_detector(w->r->link.treatyd, &request, &p->arena,
			       &reply) != OK) {
		if (wait_watch_covers(w->r)) /* nothing is undone meanwhile */
			w->r->watch.covers_until_ms = clock_ms() + COVERED_MS;
		return;
	}
	buf_clear(&w->missed);
	w->token = reply.count;
	w->answered_ms = clock_ms();
	w->sees_all = reply.existed;
	if (!request.existed || p->captured)
		w->r->watch.covers_until_ms = 0;
	else if (w->sees_all)
		w->r->watch.covers_until_ms = w->answered_ms + COVERED_MS;
	carry_out(w, p, reply.detail);
}

bool wait_watch_covers(const struct at_resource *r)
{
	return clock_ms() < r->watch.covers_until_ms;
}

/* Returns the time between two polls. The keeper reports a server that fails. */
static uint64_t poll_once(struct watcher *w)
{
	struct at_resource *r = w->r;
	const struct capture_state capture = capture_state_of(r, false);
	struct wait_poll p = { .captured = capture_is_in_use(capture.mode) };
	int rc;

	if (p.captured &&
	    (capture.refusal[0] || capture.version < CAPTURE_VERSION_OLDEST))
		return QUIET_POLL_MS;
	arena_init(&p.arena, &mem_heap, 0);
	buf_init(&p.rows, &p.arena.as_mem);
	rc = look(w, &p);
	if (rc == OK)
		rc = put_rows(&p);
	if (rc == OK && (p.n_rows > 0 || w->had_rows || w->missed.len > 0 ||
			 clock_ms() - w->reported_ms >= QUIET_REPORT_MS))
		report(w, &p);
	if (p.db)
		resource_give(r, p.db);
	arena_fini(&p.arena);
	/* Agents whose clocks differ can leave InnoDB no pause. */
	return (p.captured && p.n_rows == 0) || rc == E_AGAIN ? QUIET_POLL_MS
							      : POLL_MS;
}

void *wait_watch_run(void *resource)
{
	struct at_resource *r = resource;
	struct watcher w = { .r = r, .source = sources[r->log.dialect] };
	uint64_t period_ms = POLL_MS;

	buf_init(&w.missed, &mem_heap);
	while (w.source &&
	       keeper_nap(r, period_ms - clock_wall_ms() % period_ms))
		if (identity_is_holder(r->identity) &&
		    identity_is_reachable(r->identity))
			period_ms = poll_once(&w);
	buf_fini(&w.missed);
	return NULL;
}
