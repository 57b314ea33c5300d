#include "tc/door/http/events.h"

#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/routes.h"
#include "tc/door/http/transaction.h"
#include "tc/door/http/view.h"

#define RETRY     "retry: 2000\n\n" /* ms until a lost client comes again */
#define ANSWER_MS 20   /* until the store is asked again how one ended */
#define SEARCH_MS 3000 /* then that is not said */

static const char *const topic_names[NEWS_TOPICS] = {
	[NEWS_TRANSACTIONS] = "transactions",
	[NEWS_FINISHED] = "finished",
	[NEWS_HUNG] = "hung",
	[NEWS_LOCKS] = "locks",
	[NEWS_AGENTS] = "agents",
	[NEWS_LETTERS] = "dead_letters",
};

void http_news_init(struct http_news *news, const struct mem *mem)
{
	*news = (struct http_news){ .stirred = 1 };
	buf_init(&news->text, mem);
}

void http_news_fini(struct http_news *news)
{
	buf_fini(&news->text);
}

/* ---- what is new for all ---- */

void http_news_notice(struct http_news *news, const struct door_port *port)
{
	struct core_stats now = core_stats(port->core(port->ctx));

	if (memcmp(&now, &news->noticed, sizeof now) == 0 &&
	    port->state(port->ctx) == news->state)
		return;
	news->noticed = now;
	news->stirred++;
}

static size_t count_hung(const struct core_census *census)
{
	size_t n = 0;

	for (size_t kind = 0; kind < CENSUS_KINDS; kind++)
		for (int status = 0; status < GTX_STATUSES; status++)
			if (gtx_status_hung(status))
				n += census->gtx[kind][status];
	return n;
}

/* Nothing is in a transaction's row, lock or command that moves none of these
 * counters. */
static bool differs(enum news_topic topic, const struct core_stats *a,
		    const struct core_stats *b, const struct core_census *c,
		    const struct core_census *d)
{
	switch (topic) {
	case NEWS_TRANSACTIONS:
		return memcmp(c->gtx, d->gtx, sizeof c->gtx) != 0 ||
		       a->begun != b->begun || a->branches != b->branches ||
		       a->commands != b->commands ||
		       a->rows_forced != b->rows_forced ||
		       a->rows_lazy != b->rows_lazy;
	case NEWS_FINISHED:
		return a->committed != b->committed ||
		       a->rolled_back != b->rolled_back;
	case NEWS_HUNG:
		return a->hung != b->hung || count_hung(c) != count_hung(d) ||
		       c->late != d->late;
	case NEWS_LOCKS:
		return a->locks_now != b->locks_now ||
		       a->waiters_now != b->waiters_now ||
		       a->lock_waits != b->lock_waits ||
		       a->lock_conflicts != b->lock_conflicts;
	case NEWS_AGENTS:
		return a->peers_now != b->peers_now ||
		       a->origins_now != b->origins_now ||
		       c->agents_suspect != d->agents_suspect ||
		       c->origins_suspect != d->origins_suspect;
	case NEWS_LETTERS:
		return a->dead_letters != b->dead_letters ||
		       a->dead_letters_now != b->dead_letters_now;
	case NEWS_TOPICS:
		break;
	}
	return false;
}

/* Ages in milliseconds are another number each time. */
static struct core_census without_ages(const struct core_census *census)
{
	struct core_census c = *census;

	c.oldest_ms = c.oldest_hung_ms = c.oldest_decided_ms = 0;
	c.oldest_late_ms = 0;
	return c;
}

static bool is_news(const struct http_news *news, enum host_state state,
		    const struct core_stats *stats,
		    const struct core_census *census)
{
	struct core_census was = without_ages(&news->census);
	struct core_census is = without_ages(census);

	return news->serial == 0 || news->state != state ||
	       memcmp(&news->stats, stats, sizeof *stats) != 0 ||
	       memcmp(&was, &is, sizeof is) != 0;
}

static int write_overview(struct buf *text, enum host_state state,
			  const struct core_stats *stats,
			  const struct core_census *census)
{
	struct json j;

	buf_clear(text);
	json_init(&j, text);
	json_object(&j, NULL);
	json_text(&j, "state", bytes_of(view_state(state)));
	view_core_stats(&j, "core", stats);
	view_unfinished(&j, "unfinished", census);
	json_end(&j);
	return buf_error(text);
}

static void publish(struct http_news *news, enum host_state state,
		    const struct core_stats *stats,
		    const struct core_census *census)
{
	if (!is_news(news, state, stats, census) ||
	    write_overview(&news->text, state, stats, census) != OK)
		return;
	news->serial++;
	for (int t = 0; t < NEWS_TOPICS; t++)
		if (differs((enum news_topic)t, stats, &news->stats, census,
			    &news->census))
			news->since[t] = news->serial;
	news->state = state;
	news->stats = *stats;
	news->census = *census;
}

static uint64_t overview_due(const struct http_news *news)
{
	uint64_t pause_ms = news->stats.gtx_now / COUNTED_PER_MS;

	if (news->serial == 0)
		return 0;
	if (news->stirred == news->at_stirred || pause_ms > REFRESH_MS)
		pause_ms = REFRESH_MS;
	if (pause_ms < OVERVIEW_MS)
		pause_ms = OVERVIEW_MS;
	return news->looked_ms + pause_ms;
}

void http_news_look(struct http_news *news, const struct door_port *port)
{
	uint64_t now_ms = port->now_ms(port->ctx);
	struct core_stats stats;
	struct core_census census;

	if (now_ms < overview_due(news))
		return;
	stats = core_stats(port->core(port->ctx));
	core_census(port->core(port->ctx), port->wall_ms(port->ctx), &census);
	publish(news, port->state(port->ctx), &stats, &census);
	news->looked_ms = now_ms;
	news->at_stirred = news->stirred;
}

/* ---- what is said ---- */

static void put_event(struct buf *out, const char *name, struct bytes json)
{
	buf_printf(out, "event: %s\ndata: ", name);
	buf_put(out, json);
	buf_put_text(out, "\n\n");
}

static struct json open_event(struct buf *out, const char *name)
{
	struct json j;

	buf_printf(out, "event: %s\ndata: ", name);
	json_init(&j, out);
	json_object(&j, NULL);
	return j;
}

static void close_event(struct json *j)
{
	json_end(j);
	buf_put_text(j->out, "\n\n");
}

static void say_changed(const struct http_stream *s,
			const struct http_news *news, struct buf *out)
{
	struct json j;
	bool any = false;

	for (int t = 0; t < NEWS_TOPICS; t++)
		any = any || news->since[t] > s->told;
	if (!any)
		return;
	j = open_event(out, "changed");
	for (int t = 0; t < NEWS_TOPICS; t++)
		json_bool(&j, topic_names[t], news->since[t] > s->told);
	close_event(&j);
}

static void say_overview(struct http_stream *s, const struct http_news *news,
			 struct buf *out)
{
	if (s->told == news->serial)
		return;
	put_event(out, "overview", buf_bytes(&news->text));
	if (s->told > 0) /* else it has not seen anything that could change */
		say_changed(s, news, out);
	s->told = news->serial;
}

static void add_attempts(void *ctx, struct branch_view branch)
{
	*(uint64_t *)ctx += branch.attempts;
}

static void take_status(void *ctx, const struct archive *gtx)
{
	*(enum gtx_status *)ctx = gtx->status;
}

void http_stream_forget(struct http_stream *s, const struct door_port *port)
{
	if (s->inquiry)
		store_inquiry_end(port->store(port->ctx), &s->inquiry);
}

/* E_AGAIN: the store has not answered yet. Other errors: it is not known. */
static int find_end(struct http_stream *s, const struct door_port *port,
		    enum gtx_status *status)
{
	struct store *store = port->store(port->ctx);
	uint64_t now_ms = port->now_ms(port->ctx);
	int rc;

	if (core_outcome(port->core(port->ctx), s->number, status) == OK)
		return OK;
	if (!s->inquiry)
		s->asked_ms = now_ms;
	if (store)
		store_inquire(store, &s->inquiry,
			      now_ms >= s->asked_ms + SEARCH_MS);
	rc = store_archived_one(store, s->number, take_status, status);
	if (store && store_inquired(store))
		return E_AGAIN;
	http_stream_forget(s, port);
	return rc;
}

/* It is finished, or was never there. */
static void say_gone(struct http_stream *s, const struct door_port *port,
		     struct buf *out)
{
	enum gtx_status status;
	int rc = find_end(s, port, &status);
	struct json j;

	if (rc == E_AGAIN)
		return;
	s->gone = true;
	j = open_event(out, "gone");
	json_text(&j, "xid", s->xid);
	if (rc == OK)
		json_text(&j, "status", bytes_of(gtx_status_name((int)status)));
	else
		json_null(&j, "status");
	close_event(&j);
}

static void say_transaction(struct http_stream *s, struct gtx_view *gtx,
			    uint64_t attempts, struct buf *out)
{
	struct json j;

	if (gtx->revision == s->revision && attempts == s->attempts &&
	    s->revision != 0)
		return;
	s->revision = gtx->revision;
	s->attempts = attempts;
	j = open_event(out, "transaction");
	json_text(&j, "xid", s->xid);
	json_id(&j, "revision", gtx->revision);
	json_text(&j, "status", bytes_of(gtx_status_name((int)gtx->status)));
	json_number(&j, "attempts", attempts);
	close_event(&j);
}

static uint64_t watch_due(const struct http_stream *s,
			  const struct http_news *news)
{
	if (s->xid.len == 0 || s->gone)
		return UINT64_MAX;
	if (!s->begun)
		return 0;
	if (s->inquiry)
		return s->looked_ms + ANSWER_MS;
	return s->looked_ms +
	       (news->stirred != s->at_stirred ? WATCH_MS : REFRESH_MS);
}

static void say_watched(struct http_stream *s, const struct http_news *news,
			const struct door_port *port, struct buf *out)
{
	uint64_t now_ms = port->now_ms(port->ctx), attempts = 0;
	struct gtx_view gtx;

	if (now_ms < watch_due(s, news))
		return;
	s->looked_ms = now_ms;
	s->at_stirred = news->stirred;
	if (core_show(port->core(port->ctx), s->number, now_ms, &gtx,
		      add_attempts, &attempts) == OK)
		say_transaction(s, &gtx, attempts, out);
	else
		say_gone(s, port, out);
}

static void say_role(struct http_stream *s, struct buf *out)
{
	struct json j;

	if (!s->who || s->who->role == s->role)
		return;
	s->role = s->who->role;
	j = open_event(out, "me");
	json_text(&j, "role", bytes_of(role_name((int)s->role)));
	close_event(&j);
}

bool http_stream_say(struct http_stream *s, const struct http_news *news,
		     const struct door_port *port, struct buf *out)
{
	uint64_t now_ms = port->now_ms(port->ctx);
	size_t before = out->len;

	if (!s->begun)
		buf_put_text(out, RETRY);
	say_overview(s, news, out);
	say_watched(s, news, port, out);
	say_role(s, out);
	if (out->len == before && now_ms >= s->said_ms + HEARTBEAT_MS)
		buf_put_text(out, ": still here\n\n");
	if (out->len > before)
		s->said_ms = now_ms;
	s->begun = true;
	return buf_error(out) == OK;
}

void http_stream_close(struct buf *out)
{
	put_event(out, "closing", BYTES("{}"));
}

static uint64_t sooner(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

uint64_t http_stream_due(const struct http_stream *s,
			 const struct http_news *news)
{
	if (!s->begun || s->told != news->serial)
		return 0;
	return sooner(sooner(overview_due(news), watch_due(s, news)),
		      s->said_ms + HEARTBEAT_MS);
}

/* ---- the route ---- */

static const char *take(void *ctx, struct target_param p)
{
	struct http_call *call = ctx;

	if (!bytes_equal(p.name, BYTES("xid")))
		return "only xid";
	call->vars[0] = p.value;
	return NULL;
}

static bool read_query(const struct http_api *api, struct http_call *call,
		       struct http_answer *answer)
{
	return query_read(call, answer, take, call) &&
	       (!call->vars[0].data || http_which(api, call, answer));
}

bool http_stream_allowed(const struct http_api *api, struct http_answer *answer)
{
	if (api->port->state(api->port->ctx) == HOST_DRAINING) {
		http_problem(
			answer, PROBLEM_CLOSING,
			"the coordinator is shutting down; reconnect after "
			"it restarts");
		return false;
	}
	if (api->streams_now < api->streams_max)
		return true;
	http_problem(answer, PROBLEM_LIMIT,
		     "the limit of %zu event streams and exports is reached "
		     "(http_streams_max); close a console tab, or poll "
		     "instead",
		     api->streams_now);
	return false;
}

enum http_verdict http_events(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	struct http_stream *stream;

	(void)request;
	if (!read_query(api, call, answer) || !http_stream_allowed(api, answer))
		return HTTP_ANSWERED;
	stream = arena_alloc(call->arena, sizeof *stream);
	if (!stream)
		return http_no_memory(answer);
	*stream = (struct http_stream){ .xid = call->xid,
					.number = call->number,
					.who = &call->actor,
					.role = call->actor.role };
	buf_clear(&answer->body);
	answer->status = 200;
	answer->type = "text/event-stream";
	if (!bytes_equal(call->method, BYTES("HEAD")))
		answer->stream = stream;
	return HTTP_ANSWERED;
}
