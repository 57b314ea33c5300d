#include "brokers/redis/nodes.h"

#include "brokers/redis/sentinel.h"
#include "brokers/redis/slot.h"
#include "brokers/redis/tls.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Between two searches for an entry; each node has a backoff of its own. */
#define SEARCH_PAUSE_MS 100

int redis_nodes_init(struct redis_nodes *nodes,
		     const struct redis_client_setup *setup, struct buf *why)
{
	const struct redis_options *o = setup->options;
	int rc = o->tls ? redis_tls_new(&nodes->tls, o, why) : OK;

	nodes->setup = *setup;
	if (rc != OK || !o->sentinel_master)
		return rc;
	nodes->sentinels = redis_sentinels_new(o, nodes->tls);
	return nodes->sentinels ? OK : E_NOMEM;
}

void redis_nodes_fini(struct redis_nodes *nodes)
{
	for (size_t i = 0; i < nodes->n; i++) {
		redis_connection_close(&nodes->all[i]->connection);
		mem_free(&mem_heap, nodes->all[i]);
	}
	mem_free(&mem_heap, (void *)nodes->owners);
	redis_sentinels_free(nodes->sentinels);
	redis_tls_free(nodes->tls);
}

void redis_nodes_report(const struct redis_nodes *nodes, const char *error)
{
	if (nodes->setup.report)
		nodes->setup.report(nodes->setup.ctx, NULL, error);
}

static void set_error(struct redis_nodes *nodes, const char *error)
{
	(void)snprintf(nodes->error, sizeof nodes->error, "%s", error);
}

/* ---- connecting ---- */

void redis_node_read_clock(struct redis_node *node, const redisReply *r)
{
	node->server.has_clock =
		r->elements == 2 && r->element[0]->str && r->element[1]->str;
	if (node->server.has_clock)
		node->server.clock_offset_ms =
			strtoll(r->element[0]->str, NULL, 10) * 1000 +
			strtoll(r->element[1]->str, NULL, 10) / 1000 -
			(int64_t)clock_ms();
}

/* A node that does not know its own address announces none. */
static void default_host(struct redis_address *a, const struct redis_node *from)
{
	if (!a->host[0])
		memcpy(a->host, from->connection.address.host, sizeof a->host);
}

void redis_nodes_read_peers(struct redis_nodes *nodes,
			    const struct redis_node *node, const redisReply *r)
{
	if (r->type != REDIS_REPLY_ARRAY)
		return;
	nodes->cluster = true;
	nodes->n_peers = 0;
	for (size_t i = 0; i < r->elements; i++) {
		const redisReply *range = r->element[i];

		/* first slot, last slot, then [host, port, …] of each node */
		for (size_t j = 2;
		     j < range->elements && nodes->n_peers < REDIS_PEERS_MAX;
		     j++) {
			struct redis_address *a = &nodes->peers[nodes->n_peers];
			const redisReply *peer = range->element[j];
			size_t same = 0;

			if (peer->elements < 2 ||
			    !redis_address_set(
				    a, redis_reply_text(peer->element[0]),
				    peer->element[1]->integer))
				continue;
			default_host(a, node);
			while (!redis_address_equal(&nodes->peers[same], a))
				same++;
			nodes->n_peers += same == nodes->n_peers;
		}
	}
}

/* Fails the connection unless the server is of the kind that the settings imply. */
static bool check_topology(struct redis_nodes *nodes, struct redis_node *node)
{
	static const char *const role[] = { "ROLE", NULL };
	static const char *const slots[] = { "CLUSTER", "SLOTS", NULL };
	const struct redis_options *o = nodes->setup.options;
	struct redis_connection *c = &node->connection;
	char why[200];
	redisReply *r;

	if (nodes->sentinels) {
		r = redis_connection_call(c, role);
		if (r && (r->elements == 0 ||
			  !bytes_equal(redis_reply_text(r->element[0]),
				       BYTES("master"))))
			redis_connection_fail(
				c, "Sentinel names it, but it is not a master");
	} else {
		redis_connection_put(c, slots);
		r = redis_connection_reply(c);
		if (r)
			redis_nodes_read_peers(nodes, node, r);
		/* Writes must not scatter over unrelated servers. */
		if (r && r->type != REDIS_REPLY_ARRAY &&
		    (o->n_seeds > 1 ||
		     (!redis_address_equal(&c->address, o->seeds) &&
		      !redis_reply_is(r, "NOPERM")))) {
			(void)snprintf(
				why, sizeof why,
				"not a cluster node (for Sentinels, set "
				"sentinel.master); CLUSTER SLOTS says: %.100s",
				r->str ? r->str : "");
			redis_connection_fail(c, why);
		}
	}
	redis_reply_free(r);
	return c->redis != NULL;
}

static bool load_script(struct redis_node *node, const char *script)
{
	const char *const load[] = { "SCRIPT", "LOAD", script, NULL };
	static const char *const now[] = { "TIME", NULL };
	struct redis_connection *c = &node->connection;
	redisReply *r = redis_connection_call(c, load);

	if (!r)
		return false;
	(void)snprintf(node->server.sha, sizeof node->server.sha, "%s",
		       r->str ? r->str : "");
	freeReplyObject(r);
	redis_connection_put(c, now);
	r = redis_connection_reply(c);
	if (r)
		redis_node_read_clock(node, r);
	redis_reply_free(r);
	return c->redis != NULL;
}

/* True if it is connected already. */
static bool connect_node(struct redis_nodes *nodes, struct redis_node *node)
{
	const struct redis_client_setup *setup = &nodes->setup;
	const struct redis_options *o = setup->options;
	struct redis_connection *c = &node->connection;
	char number[16], address[REDIS_ADDRESS_SIZE];
	const char *const select[] = { "SELECT", number, NULL };
	const uint64_t began = clock_ms();

	if (c->redis)
		return true;
	if (began < c->backoff.until_ms) {
		set_error(nodes, c->error);
		return false;
	}
	(void)snprintf(number, sizeof number, "%" PRIu32, o->database);
	if (!redis_connection_open(c, nodes->tls, &o->login, o->connect_ms) ||
	    (o->database != 0 && !redis_connection_run(c, select)) ||
	    !check_topology(nodes, node) ||
	    (setup->script && !load_script(node, setup->script))) {
		/* A shard that hangs must leave time for the others. */
		if (nodes->cluster)
			c->backoff.until_ms += (clock_ms() - began) * 2;
		set_error(nodes, c->error);
		redis_nodes_report(nodes, c->error);
		return false;
	}
	redis_connection_set_timeout(c, o->answer_ms);
	node->server.redis = c->redis;
	node->refresh_at_ms = clock_ms() + REDIS_REFRESH_MS;
	redis_address_print(&c->address, address);
	if (setup->report)
		setup->report(setup->ctx, address, NULL);
	return true;
}

/* The node at that address, connected; or NULL. A node that has been closed for long
 * is reused, because addresses come and go in a cluster of containers. */
static struct redis_node *connect_to(struct redis_nodes *nodes,
				     const struct redis_address *address)
{
	const uint64_t now = clock_ms();
	struct redis_node *node = NULL;

	for (size_t i = 0; i < nodes->n; i++) {
		struct redis_node *known = nodes->all[i];

		if (redis_address_equal(&known->connection.address, address))
			return connect_node(nodes, known) ? known : NULL;
		if (!known->connection.redis &&
		    now > known->connection.backoff.until_ms + REDIS_REFRESH_MS)
			node = known;
	}
	if (!node && nodes->n < REDIS_NODES_MAX) {
		node = mem_alloc(&mem_heap, sizeof *node);
		if (node)
			nodes->all[nodes->n++] = node;
	}
	if (!node) {
		set_error(nodes, "out of memory for another node");
		return NULL;
	}
	*node = (struct redis_node){ .connection.address = *address };
	list_init(&node->sent);
	list_init(&node->answered);
	return connect_node(nodes, node) ? node : NULL;
}

/* ---- routing ---- */

static struct redis_node *find_entry(struct redis_nodes *nodes)
{
	const struct redis_options *o = nodes->setup.options;
	const uint64_t until_ms = clock_ms() + o->connect_ms;
	struct redis_node *node = NULL;

	if (nodes->sentinels) {
		const struct redis_address *master =
			redis_sentinels_master(nodes->sentinels, 0);

		if (master)
			return connect_to(nodes, master);
		set_error(nodes, redis_sentinels_error(nodes->sentinels));
		redis_nodes_report(nodes, nodes->error);
		return NULL;
	}
	/* The candidates take turns, so that a node which is cut off from the rest of
	 * its cluster is not chosen again and again. */
	for (size_t left = o->n_seeds + nodes->n_peers;
	     left > 0 && !node && clock_ms() < until_ms; left--) {
		size_t i =
			nodes->next_candidate++ % (o->n_seeds + nodes->n_peers);
		const struct redis_address candidate =
			i < o->n_seeds ? o->seeds[i]
				       : nodes->peers[i - o->n_seeds];

		node = connect_to(nodes, &candidate);
	}
	return node;
}

struct redis_node *redis_nodes_route(struct redis_nodes *nodes, const char *key)
{
	struct redis_node *owner =
		nodes->owners && key ? nodes->owners[redis_slot(key)] : NULL;

	if (owner)
		return owner;
	if (!nodes->entry && clock_ms() >= nodes->retry_at_ms) {
		nodes->entry = find_entry(nodes);
		nodes->retry_at_ms =
			nodes->entry ? 0 : clock_ms() + SEARCH_PAUSE_MS;
	}
	return nodes->entry;
}

struct redis_node *redis_nodes_follow(struct redis_nodes *nodes,
				      const struct redis_node *from,
				      const redisReply *redirection)
{
	/* "MOVED 3999 127.0.0.1:6381" */
	const char *space = strchr(redirection->str, ' ');
	char *rest = NULL;
	unsigned long slot = space ? strtoul(space, &rest, 10) : REDIS_SLOTS;
	struct redis_address address;
	struct redis_node *node;

	if (slot >= REDIS_SLOTS || *rest != ' ' || nodes->sentinels ||
	    !redis_address_read(&address, bytes_of(rest + 1))) {
		set_error(nodes, redirection->str);
		return NULL;
	}
	default_host(&address, from);
	nodes->cluster = true;
	node = connect_to(nodes, &address);
	if (!redis_reply_is(redirection, "MOVED"))
		return node;
	if (!nodes->owners)
		nodes->owners = mem_alloc(
			&mem_heap, REDIS_SLOTS * sizeof(struct redis_node *));
	if (!nodes->owners) {
		set_error(nodes, "out of memory");
		return NULL;
	}
	nodes->owners[slot] = node;
	return node;
}

void redis_nodes_release(struct redis_nodes *nodes,
			 const struct redis_node *node)
{
	if (nodes->entry == node)
		nodes->entry = NULL;
	for (size_t i = 0; nodes->owners && i < REDIS_SLOTS; i++)
		if (nodes->owners[i] == node)
			nodes->owners[i] = NULL;
}
