#include "tc/door/http/routes.h"

#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"

/*
 *   GET  /metadata/v1/cluster?group=…
 *   POST /metadata/v1/watch               GROUP=EPOCH
 *
 * Clients of Apache Seata with registry.type = raft ask any node of a group who
 * leads, and are told when that changes.
 *
 * Rules
 * -----
 *  - They connect to every address that they are told, and some do not start if one
 *    refuses. So each node has the leader's for transactions, and only the addresses
 *    where they ask again are their own.
 *  - They ask one of the nodes at random, and wait for a second if it is gone. So the
 *    others are in the list more often than the leader, whose end is what matters.
 *  - A watch that is answered with anything but 200 is repeated at once. So it always
 *    takes a moment, unless there is news.
 *  - They ask only the nodes of their last list, whatever was configured, and renew it
 *    by themselves after half a minute. If these are gone before, they never find a
 *    leader again. So a watch at the leader of a group is short, and ends with 200.
 */

#define HTTP_PORT  80
#define GROUP      "default"
#define OTHERS     3     /* times */
#define ALONE_MS   20000 /* what ends it ends the connection */
#define LEADER_MS  2000  /* so often it looks who the nodes are */
#define STANDBY_MS 1000

/* ---- addresses ---- */

struct place {
	struct bytes host;
	uint64_t port;
};

/* "host:port", "[v6]:port", or without a port that of HTTP. */
static struct place place_of(struct bytes text)
{
	struct place p = { text, HTTP_PORT };
	struct bytes port = { 0 };
	size_t at = text.len;

	while (at > 0 && text.data[at - 1] >= '0' && text.data[at - 1] <= '9')
		at--;
	port.data = text.data + at;
	port.len = text.len - at;
	if (at > 0 && text.data[at - 1] == ':' &&
	    http_number(port, UINT16_MAX, &p.port))
		p.host.len = at - 1;
	if (p.host.len > 2 && p.host.data[0] == '[') {
		p.host.data++;
		p.host.len -= 2;
	}
	return p;
}

static struct bytes behind_scheme(const char *address)
{
	const char *slashes = strstr(address, "://");

	return bytes_of(slashes ? slashes + 3 : address);
}

/* Who listens on every address is found where this request found us. */
static struct place seata_place(const struct http_call *call,
				const char *address)
{
	struct place p = place_of(behind_scheme(address));

	if (bytes_equal(p.host, BYTES("0.0.0.0")) ||
	    bytes_equal(p.host, BYTES("::")))
		p.host = place_of(call->host).host;
	return p;
}

/* ---- who leads ---- */

struct nodes {
	struct json *json;
	struct place seata; /* the leader's */
};

static void put_place(struct json *j, const char *key, const struct place *p)
{
	json_object(j, key);
	json_text(j, "host", p->host);
	json_number(j, "port", p->port);
	json_end(j);
}

static void put_node(struct nodes *n, struct bytes http, bool leads)
{
	struct place control = place_of(http);

	json_object(n->json, NULL);
	put_place(n->json, "control", &control);
	put_place(n->json, "transaction", &n->seata);
	json_text(n->json, "group", BYTES(GROUP));
	json_text(n->json, "role", leads ? BYTES("LEADER") : BYTES("FOLLOWER"));
	json_end(n->json);
}

static void put_other(void *ctx, const char *http)
{
	struct nodes *n = ctx;

	for (int i = 0; i < OTHERS && http[0] != '\0'; i++)
		put_node(n, behind_scheme(http), false);
}

static const char *take_anything(void *ctx, struct target_param param)
{
	(void)ctx;
	(void)param;
	return NULL;
}

enum http_verdict http_seata_cluster(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer,
				     struct request *request)
{
	const struct door_port *port = api->port;
	const char *seata = port->door_address
				    ? port->door_address(port->ctx, DOOR_SEATA)
				    : NULL;
	struct nodes nodes = { 0 };
	struct json j;

	(void)request;
	if (!query_read(call, answer, take_anything, NULL))
		return HTTP_ANSWERED;
	if (!seata || strncmp(seata, "tcp://", 6) != 0) {
		http_problem(
			answer, PROBLEM_NOT_FOUND,
			"the Seata listener is disabled; set seata_listen");
		return HTTP_ANSWERED;
	}
	j = http_answer_json(answer, 200);
	nodes.json = &j;
	nodes.seata = seata_place(call, seata);
	json_object(&j, NULL);
	json_array(&j, "nodes");
	put_node(&nodes, call->host, true);
	if (port->nodes)
		port->nodes(port->ctx, put_other, &nodes);
	json_end(&j);
	json_text(&j, "storeMode", BYTES("raft"));
	json_number(&j, "term", door_lead(port).epoch);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- when that changes ---- */

struct watch {
	const struct http_api *api;
	uint64_t epoch; /* that the client knows */
};

/* False: there is no news. `late`: the watch has had its time. */
static bool notify_watcher(const struct watch *w, bool late,
			   struct http_answer *answer)
{
	struct door_lead lead = door_lead(w->api->port);
	bool news = ((lead.ours || lead.http) && lead.epoch != w->epoch) ||
		    (late && lead.ours && w->api->port->nodes);
	struct json j = http_answer_json(answer, news ? 200 : 304);

	if (news) {
		json_object(&j, NULL);
		json_number(&j, "term", lead.epoch);
		json_end(&j);
	}
	return news;
}

enum http_verdict http_seata_watch(const struct http_api *api,
				   struct http_call *call,
				   struct http_answer *answer,
				   struct request *request)
{
	const uint8_t *equals =
		call->body.len ? memchr(call->body.data, '=', call->body.len)
			       : NULL;
	struct watch *w = arena_alloc(call->arena, sizeof *w);
	struct bytes epoch = { 0 };

	(void)request;
	if (!w)
		return http_no_memory(answer);
	if (equals) {
		epoch.data = equals + 1;
		epoch.len =
			call->body.len - (size_t)(epoch.data - call->body.data);
	}
	w->api = api;
	if (!http_number(epoch, UINT64_MAX, &w->epoch)) {
		http_problem(answer, PROBLEM_BAD_REQUEST,
			     "the body must be form-encoded as GROUP=TERM");
		return HTTP_ANSWERED;
	}
	if (notify_watcher(w, false, answer))
		return HTTP_ANSWERED;
	call->work = w;
	if (!door_lead(api->port).ours)
		call->wait_ms = STANDBY_MS;
	else
		call->wait_ms = api->port->nodes ? LEADER_MS : ALONE_MS;
	return HTTP_WAITING;
}

void http_seata_watched(const struct http_call *call,
			struct http_answer *answer)
{
	(void)notify_watcher(call->work, true, answer);
}
