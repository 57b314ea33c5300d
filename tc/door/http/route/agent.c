#include "tc/door/http/route/agent.h"

#include "base/bytes.h"
#include "base/command.h"
#include "base/credential.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/route/waiting.h"
#include "tc/door/http/routes.h"
#include "tc/door/http/view.h"
#include "tc/door/seata/shared.h"

#include <stdlib.h>

/*
 * GET /api/v1/agents: agents that are connected or have gone, origins that are called,
 * and resources without an agent.
 * GET /api/v1/agents/count: how many agents serve one resource.
 */

/* ---- reading ---- */

static bool grow(struct agent_rows *out)
{
	size_t cap = out->cap ? out->cap * 2 : 16;
	struct agent_row *rows = arena_array(out->arena, cap, sizeof *rows);

	if (!rows)
		return false;
	if (out->n > 0)
		memcpy(rows, out->rows, out->n * sizeof *rows);
	out->rows = rows;
	out->cap = cap;
	return true;
}

static bool each_peer(void *ctx, struct peer_view peer)
{
	struct agent_rows *out = ctx;

	out->failed = out->n == out->cap && !grow(out);
	if (out->failed)
		return false;
	out->rows[out->n++] = (struct agent_row){ .peer = peer };
	return true;
}

static int by_peer(const void *a, const void *b)
{
	uint64_t x = ((const struct agent_row *)a)->peer.peer;
	uint64_t y = ((const struct agent_row *)b)->peer.peer;

	return x < y ? -1 : x > y;
}

static bool each_agent(void *ctx, const struct agent_view *agent)
{
	struct agent_rows *out = ctx;
	struct agent_row key = { .peer = { .peer = agent->peer } };
	struct agent_row *row =
		out->n ? bsearch(&key, out->rows, out->n, sizeof key, by_peer)
		       : NULL;

	if (!row)
		return true;
	row->agent = *agent;
	if (agent->problem.len > 0) {
		row->peer.last_error = agent->problem;
		if (!row->peer.failing_wall_ms)
			row->peer.failing_wall_ms = agent->problem_wall_ms;
	}
	return true;
}

int agent_rows_read(struct agent_rows *out, const struct http_api *api,
		    struct arena *arena)
{
	const struct door_port *port = api->port;

	*out = (struct agent_rows){ .arena = arena };
	core_peers(port->core(port->ctx), each_peer, out);
	if (out->failed)
		return E_NOMEM;
	if (out->n > 0)
		qsort(out->rows, out->n, sizeof *out->rows, by_peer);
	port->agents(port->ctx, each_agent, out);
	return OK;
}

const struct agent_row *agent_rows_find(const struct agent_rows *rows,
					struct bytes application,
					struct bytes instance)
{
	for (size_t i = 0; i < rows->n; i++)
		if (instance.len > 0 &&
		    bytes_equal(rows->rows[i].peer.application, application) &&
		    bytes_equal(rows->rows[i].peer.instance, instance))
			return &rows->rows[i];
	return NULL;
}

/* ---- showing ---- */

struct resources {
	struct bytes *names; /* sorted */
	size_t n, max;
};

static bool collect_resource(void *ctx, struct bytes name)
{
	struct resources *r = ctx;

	REQUIRE(r->n < r->max);
	r->names[r->n++] = name;
	return true;
}

static int by_bytes(const void *a, const void *b)
{
	return bytes_compare(*(const struct bytes *)a,
			     *(const struct bytes *)b);
}

/* Sorted, because the core rotates a peer's resources as it sends commands. */
static struct resources resources_of_peer(struct json *j, struct arena *arena,
					  const struct core *core,
					  const struct peer_view *p)
{
	struct resources r = { .names = arena_array(arena, p->n_resources + 1,
						    sizeof *r.names),
			       .max = p->n_resources };

	if (!r.names) {
		j->out->error = E_NOMEM;
		return r;
	}
	if (core_peer_resources(core, p->peer, collect_resource, &r) == OK)
		qsort(r.names, r.n, sizeof *r.names, by_bytes);
	return r;
}

static void put_resources(struct json *j, const struct core *core,
			  const struct resources *r)
{
	bool begun = false;

	json_array(j, "resources");
	for (size_t i = 0; i < r->n; i++)
		json_masked(j, NULL, r->names[i]);
	json_end(j);
	for (size_t i = 0; i < r->n; i++) {
		const struct bytes database = core_database(core, r->names[i]);

		if (database.len == 0)
			continue;
		if (!begun)
			json_array(j, "databases");
		begun = true;
		json_object(j, NULL);
		json_masked(j, "resource", r->names[i]);
		view_database(j, database);
		json_end(j);
	}
	if (begun)
		json_end(j);
}

/* An idle agent at least answers heartbeats. */
static const char *health_name(const struct peer_view *p)
{
	if (p->suspect)
		return "unresponsive";
	if (p->failing_wall_ms)
		return "failing";
	return !p->done_wall_ms && (p->url || p->n_in_flight > 0) ? "unknown"
								  : "healthy";
}

static void put_health(struct json *j, const struct peer_view *p)
{
	json_text(j, "health", bytes_of(health_name(p)));
	view_when(j, "last_done_at", p->done_wall_ms);
	view_when(j, "last_failed_at", p->failed_wall_ms);
	view_when(j, "failing_since", p->failing_wall_ms);
	json_masked_or_null(j, "last_error", p->last_error);
}

static void put_ago(struct json *j, const char *key, uint64_t at_ms,
		    uint64_t now_ms, bool known)
{
	if (known)
		json_number(j, key, now_ms > at_ms ? now_ms - at_ms : 0);
	else
		json_null(j, key);
}

static void put_row(struct json *j, const struct agent_row *row,
		    const struct waiting *waiting, const struct door_port *port)
{
	const struct core *core = port->core(port->ctx);
	const struct peer_view *p = &row->peer;
	const struct resources resources =
		resources_of_peer(j, waiting->arena, core, p);
	size_t n_waiting = 0;
	const struct agent_view *a = &row->agent;
	uint64_t now_ms = port->now_ms(port->ctx);
	bool known = a->peer != 0;

	json_object(j, NULL);
	json_id(j, "peer", p->peer);
	json_text(j, "application", p->application);
	json_text(j, "instance", p->instance);
	json_text_or_null(j, "address",
			  known ? bytes_of(a->address) : (struct bytes){ 0 });
	json_text_or_null(j, "version", a->version);
	put_resources(j, core, &resources);
	for (size_t i = 0; i < resources.n; i++)
		n_waiting += waiting_for(waiting, resources.names[i]);
	json_number(j, "in_flight", p->n_in_flight);
	json_number(j, "queued", p->n_queued);
	json_number(j, "waiting", n_waiting);
	json_bool(j, "suspect", p->suspect);
	put_health(j, p);
	json_bool(j, "url", p->url);
	put_ago(j, "connected_ms", a->connected_ms, now_ms, known);
	put_ago(j, "last_heard_ms", a->heard_ms, now_ms, known);
	json_text_or_null(j, "key_id", a->key_id);
	json_end(j);
}

struct gone_list {
	struct json *json;
	struct arena *arena;
	const struct core *core;
};

static bool put_gone(void *ctx, struct peer_view p)
{
	const struct gone_list *list = ctx;
	struct json *j = list->json;
	const struct resources resources =
		resources_of_peer(j, list->arena, list->core, &p);

	json_object(j, NULL);
	json_id(j, "peer", p.peer);
	json_text(j, "application", p.application);
	json_text(j, "instance", p.instance);
	view_when(j, "gone_at", p.gone_wall_ms);
	put_resources(j, list->core, &resources);
	json_end(j);
	return true;
}

static bool take_origin(void *ctx, struct bytes name)
{
	*(struct bytes *)ctx = name;
	return false;
}

/* Peer numbers change with each reconnect, and an origin's whenever it was idle. */
static int by_names(const void *a, const void *b)
{
	const struct agent_row *x = a, *y = b;
	int order = x->peer.url - y->peer.url;

	if (order == 0)
		order = bytes_compare(x->origin, y->origin);
	if (order == 0)
		order = bytes_compare(x->peer.application, y->peer.application);
	if (order == 0)
		order = bytes_compare(x->peer.instance, y->peer.instance);
	return order != 0 ? order : by_peer(a, b);
}

enum http_verdict http_agents(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	struct waiting waiting;
	struct agent_rows rows;
	struct json j;
	struct gone_list gone = { &j, call->arena,
				  api->port->core(api->port->ctx) };

	(void)request;
	if (agent_rows_read(&rows, api, call->arena) != OK ||
	    waiting_read(&waiting, api, call->arena) != OK)
		return http_no_memory(answer);
	for (size_t i = 0; i < rows.n; i++)
		if (rows.rows[i].peer.url)
			REQUIRE(core_peer_resources(
					gone.core, rows.rows[i].peer.peer,
					take_origin,
					&rows.rows[i].origin) == OK);
	if (rows.n > 0)
		qsort(rows.rows, rows.n, sizeof *rows.rows, by_names);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_array(&j, "agents");
	for (size_t i = 0; i < rows.n; i++)
		put_row(&j, &rows.rows[i], &waiting, api->port);
	json_end(&j);
	waiting_put_missing(&j, "missing", &waiting);
	waiting_put_unserved(&j, "unserved", &waiting);
	json_array(&j, "gone");
	core_gone_peers(gone.core, api->port->wall_ms(api->port->ctx), put_gone,
			&gone);
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- GET /api/v1/agents/count, which a service may ask too ---- */

struct agent_count {
	const struct core *core;
	const char *seata_databases;
	struct bytes resource, database;
	size_t n, n_unshared;
};

static const char *take_count_param(void *ctx, struct target_param p)
{
	struct agent_count *count = ctx;

	if (bytes_equal(p.name, BYTES("resource")))
		count->resource = p.value;
	else if (bytes_equal(p.name, BYTES("database")))
		count->database = p.value;
	else
		return "resource, database";
	return NULL;
}

/* Whether it is a Seata client's URL of a database with that name, and shares no locks with the resource. */
static bool is_unshared_url(const struct agent_count *count, struct bytes name)
{
	struct bytes url, path;
	const uint8_t *mark;

	if (count->database.len == 0 ||
	    !bytes_starts(name, SEATA_PREFIX "jdbc:"))
		return false;
	path = url = bytes_from(name, strlen(SEATA_PREFIX));
	mark = memchr(url.data, '?', url.len);
	path.len = mark ? (size_t)(mark - url.data) : url.len;
	mark = memrchr(path.data, '/', path.len);
	return mark &&
	       bytes_equal(bytes_from(path, (size_t)(mark + 1 - path.data)),
			   count->database) &&
	       !bytes_equal(seata_shared_find(count->seata_databases, url),
			    count->resource);
}

static bool count_resource(void *ctx, struct bytes name)
{
	struct agent_count *count = ctx;

	count->n += bytes_equal(name, count->resource);
	count->n_unshared += is_unshared_url(count, name);
	return true;
}

static bool count_peer(void *ctx, struct peer_view peer)
{
	struct agent_count *count = ctx;

	if (!peer.suspect &&
	    !core_peer_is_read_only(count->core, peer.peer, count->resource))
		REQUIRE(core_peer_resources(count->core, peer.peer,
					    count_resource, count) == OK);
	return true;
}

enum http_verdict http_agent_count(const struct http_api *api,
				   struct http_call *call,
				   struct http_answer *answer,
				   struct request *request)
{
	struct agent_count count = { .core = api->port->core(api->port->ctx),
				     .seata_databases = api->seata_databases };
	struct json j;

	(void)request;
	if (!query_read(call, answer, take_count_param, &count))
		return HTTP_ANSWERED;
	core_peers(count.core, count_peer, &count);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_number(&j, "count", count.n);
	if (count.database.len > 0)
		json_number(&j, "unshared_seata_clients", count.n_unshared);
	json_end(&j);
	return HTTP_ANSWERED;
}
