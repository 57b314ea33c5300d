#include "brokers/redis/client.h"

#include "brokers/redis/nodes.h"
#include "brokers/redis/sentinel.h"

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>

#define RETRY_PAUSE_MS   100
#define REDIRECTIONS_MAX 5 /* in a row; more mean that the nodes disagree */
#define MASTER_AGE_MS 1000 /* Sentinel is asked that often while work goes on */
#define REPLICAS_WAIT_MS 1000 /* for each attempt of a request */

/*
 * The commands that the client itself sends behind a batch of requests, in this order.
 * The node takes no requests until they are answered, so one WAIT covers all requests
 * that arrived during the previous one. Without replicas to wait for, a trailer is
 * sent only once a minute.
 */
enum {
	TRAILER_WAIT = 1,
	TRAILER_INFO = 2,
	TRAILER_TIME = 4,
	TRAILER_SLOTS = 8,
};

struct redis_client {
	const struct redis_options *o;
	struct redis_nodes nodes;
	struct list queue;
	bool changed; /* this run has ended or requeued a request, and must not wait */
	struct pollfd fds[REDIS_NODES_MAX + 1];
};

static uint64_t earlier(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static struct redis_request *first_request(const struct list *l)
{
	struct list *link = list_first(l);

	return link ? CONTAINER_OF(link, struct redis_request, link) : NULL;
}

static uint64_t replicas_wait_ms(const struct redis_client *c)
{
	return earlier(REPLICAS_WAIT_MS, c->o->answer_ms / 2);
}

/* ---- ending and retrying ---- */

static void end_request(struct redis_client *c, struct redis_request *r,
			redisReply *reply)
{
	list_remove(&r->link);
	c->changed = true;
	r->done(r, reply);
}

/* Queues it for another attempt, or fails it. */
static void retry_request(struct redis_client *c, struct redis_request *r,
			  const char *error)
{
	redis_reply_free(r->reply);
	r->reply = NULL;
	r->ask = NULL;
	r->asking = false;
	r->redirections = 0;
	r->due_ms = clock_ms() + RETRY_PAUSE_MS;
	(void)snprintf(r->error, sizeof r->error, "%s", error);
	if (!r->idempotent || r->due_ms > r->send_by_ms) {
		end_request(c, r, NULL);
		return;
	}
	list_remove(&r->link);
	list_append(&c->queue, &r->link);
	c->changed = true;
}

static void retry_all(struct redis_client *c, struct list *requests,
		      const char *error)
{
	while (!list_empty(requests))
		retry_request(c, first_request(requests), error);
}

/* Cleans up after the node's connection was closed. */
static void release_node(struct redis_client *c, struct redis_node *node,
			 const char *error)
{
	redis_nodes_release(&c->nodes, node);
	c->changed = true;
	LIST_EACH(link, &c->queue) {
		struct redis_request *r =
			CONTAINER_OF(link, struct redis_request, link);

		if (r->ask == node)
			r->ask = NULL;
	}
	retry_all(c, &node->answered, error);
	retry_all(c, &node->sent, error);
	node->trailer = 0;
	node->unflushed = node->unconfirmed = false;
}

/* NULL: hiredis has the reason. */
static void fail_node(struct redis_client *c, struct redis_node *node,
		      const char *why)
{
	redis_connection_fail(&node->connection, why);
	redis_nodes_report(&c->nodes, node->connection.error);
	release_node(c, node, node->connection.error);
}

/* ---- writing ---- */

static bool needs_confirmation(const struct redis_client *c,
			       const struct redis_request *r)
{
	return r->replicated && (c->o->wait_replicas > 0 || c->nodes.sentinels);
}

static void write_request(struct redis_client *c, struct redis_node *node,
			  struct redis_request *r, uint64_t now)
{
	static const char *const asking[] = { "ASKING", NULL };

	list_remove(&r->link);
	if (r->withdraw && r->withdraw(r))
		return;
	r->asking = r->ask != NULL;
	r->ask = NULL;
	r->due_ms = now + c->o->answer_ms;
	list_append(&node->sent, &r->link);
	node->server.cluster = c->nodes.cluster;
	node->unflushed = true;
	node->unconfirmed = node->unconfirmed || needs_confirmation(c, r);
	if (r->asking)
		redis_connection_put(&node->connection, asking);
	if (!r->write(r, &node->server))
		fail_node(c, node, "out of memory");
}

static void write_trailer(struct redis_client *c, struct redis_node *node,
			  uint64_t now)
{
	char replicas[16], wait_ms[24];
	const char *const commands[][4] = {
		{ "WAIT", replicas, wait_ms, NULL },
		{ "INFO", "replication", NULL },
		{ "TIME", NULL },
		{ "CLUSTER", "SLOTS", NULL },
	};

	if (node->unconfirmed)
		node->trailer |= (c->o->wait_replicas ? TRAILER_WAIT : 0u) |
				 (c->nodes.sentinels ? TRAILER_INFO : 0u);
	node->unconfirmed = false;
	if (now >= node->refresh_at_ms) {
		node->trailer |= (node->server.has_clock ? TRAILER_TIME : 0u) |
				 (c->nodes.cluster ? TRAILER_SLOTS : 0u);
		node->refresh_at_ms = now + REDIS_REFRESH_MS;
	}
	if (node->trailer == 0)
		return;
	(void)snprintf(replicas, sizeof replicas, "%" PRIu32,
		       c->o->wait_replicas);
	(void)snprintf(wait_ms, sizeof wait_ms, "%" PRIu64,
		       replicas_wait_ms(c));
	for (size_t i = 0; i < ARRAY_LEN(commands); i++)
		if (node->trailer & 1u << i)
			redis_connection_put(&node->connection, commands[i]);
	node->trailer_due_ms = now + c->o->answer_ms;
	node->unflushed = true;
}

static void flush_node(struct redis_client *c, struct redis_node *node)
{
	int done = 0;

	if (node->trailer == 0)
		write_trailer(c, node, clock_ms());
	while (node->unflushed && !done)
		if (redisBufferWrite(node->connection.redis, &done) != REDIS_OK)
			fail_node(c, node, NULL);
	node->unflushed = false;
}

/* Returns when the next queued request is due. */
static uint64_t write_queue(struct redis_client *c)
{
	uint64_t next_ms = UINT64_MAX;

	LIST_EACH(link, &c->queue) {
		struct redis_request *r =
			CONTAINER_OF(link, struct redis_request, link);
		uint64_t now = clock_ms();
		struct redis_node *node;

		if (r->due_ms > now) {
			next_ms = earlier(next_ms, r->due_ms);
			continue;
		}
		node = r->ask ? r->ask : redis_nodes_route(&c->nodes, r->key);
		now = clock_ms();
		if (r->idempotent && now > r->send_by_ms + RETRY_PAUSE_MS) {
			retry_request(c, r,
				      node ? "the server was busy for too long"
					   : c->nodes.error);
		} else if (!node) {
			retry_request(c, r, c->nodes.error);
		} else if (node->trailer == 0) {
			write_request(c, node, r, now);
		}
	}
	return next_ms;
}

/* ---- reading ---- */

static void redirect_request(struct redis_client *c, struct redis_node *from,
			     struct redis_request *r, const redisReply *reply)
{
	struct redis_node *to;

	if (++r->redirections > REDIRECTIONS_MAX) {
		retry_request(c, r, reply->str);
		return;
	}
	to = redis_nodes_follow(&c->nodes, from, reply);
	if (!to) {
		retry_request(c, r, c->nodes.error);
		return;
	}
	r->ask = redis_reply_is(reply, "ASK") ? to : NULL;
	r->due_ms = 0;
	list_remove(&r->link);
	list_append(&c->queue, &r->link);
}

/* Errors that say that the command was not executed, and may work soon. */
static bool handle_transient_error(struct redis_client *c,
				   struct redis_node *node,
				   struct redis_request *r,
				   const redisReply *reply)
{
	if (redis_reply_is(reply, "MOVED") || redis_reply_is(reply, "ASK")) {
		redirect_request(c, node, r, reply);
	} else if (redis_reply_is(reply, "TRYAGAIN") ||
		   redis_reply_is(reply, "LOADING")) {
		redis_nodes_report(&c->nodes, reply->str);
		retry_request(c, r, reply->str);
	} else if (redis_reply_is(reply, "CLUSTERDOWN") ||
		   redis_reply_is(reply, "MASTERDOWN") ||
		   (redis_reply_is(reply, "NOSCRIPT") &&
		    c->nodes.setup.script) ||
		   strstr(reply->str, "READONLY ")) { /* mid-text in Redis 6 */
		/* A new connection loads the script, and may reach another server. */
		fail_node(c, node, reply->str);
	} else {
		return false;
	}
	return true;
}

static void read_request_reply(struct redis_client *c, struct redis_node *node,
			       redisReply *reply)
{
	struct redis_request *r = first_request(&node->sent);

	if (r->asking) {
		r->asking = false;
		/* Without it the nodes would redirect to each other. */
		if (reply->type == REDIS_REPLY_ERROR)
			fail_node(c, node, reply->str);
		freeReplyObject(reply);
	} else if (reply->type == REDIS_REPLY_ERROR &&
		   handle_transient_error(c, node, r, reply)) {
		freeReplyObject(reply);
	} else if (reply->type == REDIS_REPLY_ERROR ||
		   !needs_confirmation(c, r)) {
		backoff_reset(&node->connection.backoff);
		end_request(c, r, reply);
	} else {
		backoff_reset(&node->connection.backoff);
		r->reply = reply;
		list_remove(&r->link);
		list_append(&node->answered, &r->link);
	}
}

/* Judges the reply to WAIT or INFO. False: `error` says why it confirms nothing. */
static bool is_confirmed(struct redis_client *c, const struct redis_node *node,
			 const redisReply *reply, char error[REDIS_ERROR_SIZE])
{
	char address[REDIS_ADDRESS_SIZE];

	if (reply->type == REDIS_REPLY_STRING && c->nodes.sentinels) {
		if (redis_sentinels_confirm(c->nodes.sentinels,
					    &node->connection.address,
					    reply->str, replicas_wait_ms(c)))
			return true;
		(void)snprintf(error, REDIS_ERROR_SIZE, "%s",
			       redis_sentinels_error(c->nodes.sentinels));
		return false;
	}
	if (reply->type == REDIS_REPLY_INTEGER &&
	    reply->integer >= c->o->wait_replicas)
		return true;
	redis_address_print(&node->connection.address, address);
	if (reply->type == REDIS_REPLY_INTEGER)
		(void)snprintf(error, REDIS_ERROR_SIZE,
			       "%s: %lld replicas have acknowledged the write, "
			       "and wait_replicas is %" PRIu32,
			       address, reply->integer, c->o->wait_replicas);
	else
		(void)snprintf(error, REDIS_ERROR_SIZE,
			       "%s: the write cannot be confirmed: %.200s",
			       address, reply->str ? reply->str : "");
	return false;
}

static void read_trailer_reply(struct redis_client *c, struct redis_node *node,
			       const redisReply *reply)
{
	const unsigned command =
		node->trailer & -node->trailer; /* lowest bit */
	char error[REDIS_ERROR_SIZE];
	struct redis_request *r;

	node->trailer &= ~command;
	if (command == TRAILER_TIME) {
		if (reply->type == REDIS_REPLY_ARRAY ||
		    redis_reply_is(reply, "NOPERM"))
			redis_node_read_clock(node, reply);
	} else if (command == TRAILER_SLOTS) {
		redis_nodes_read_peers(&c->nodes, node, reply);
	} else if (!list_empty(&node->answered) &&
		   !is_confirmed(c, node, reply, error)) {
		redis_nodes_report(&c->nodes, error);
		retry_all(c, &node->answered, error);
	} else if (!(node->trailer & TRAILER_INFO)) {
		while ((r = first_request(&node->answered)))
			end_request(c, r, r->reply);
	}
}

static void read_node(struct redis_client *c, struct redis_node *node)
{
	redisContext *redis = node->connection.redis;

	if (redisBufferRead(redis) != REDIS_OK) {
		fail_node(c, node, NULL);
		return;
	}
	while (node->connection.redis) {
		void *reply = NULL;

		if (redisGetReplyFromReader(redis, &reply) != REDIS_OK) {
			fail_node(c, node, NULL);
		} else if (!reply) {
			return;
		} else if (!list_empty(&node->sent)) {
			read_request_reply(c, node, reply);
		} else {
			if (node->trailer)
				read_trailer_reply(c, node, reply);
			else
				fail_node(c, node,
					  "it sent an unrequested reply");
			freeReplyObject(reply);
		}
	}
}

/* ---- the loop ---- */

/* When the node's next reply is overdue; UINT64_MAX if none is expected. */
static uint64_t reply_due_ms(const struct redis_node *node)
{
	const struct redis_request *oldest = first_request(&node->sent);

	if (oldest)
		return oldest->due_ms;
	return node->trailer ? node->trailer_due_ms : UINT64_MAX;
}

/* Leaves a master that Sentinel has replaced. Returns when to ask again. */
static uint64_t follow_sentinel(struct redis_client *c)
{
	struct redis_node *entry = c->nodes.entry;

	if (!c->nodes.sentinels || !entry ||
	    (list_empty(&c->queue) && reply_due_ms(entry) == UINT64_MAX))
		return UINT64_MAX;
	if (!redis_address_equal(
		    redis_sentinels_master(c->nodes.sentinels, MASTER_AGE_MS),
		    &entry->connection.address))
		fail_node(c, entry, "Sentinel has promoted another master");
	return clock_ms() + MASTER_AGE_MS;
}

void redis_client_run(struct redis_client *c, int wake_fd)
{
	struct redis_nodes *nodes = &c->nodes;
	uint64_t next_ms, now;
	size_t n;

	c->changed = false;
	next_ms = follow_sentinel(c);
	if (nodes->setup.eager && !redis_nodes_route(nodes, NULL))
		next_ms = earlier(next_ms, nodes->retry_at_ms);
	next_ms = earlier(next_ms, write_queue(c));
	n = nodes->n;
	for (size_t i = 0; i < n; i++) {
		struct redis_node *node = nodes->all[i];

		if (node->connection.redis)
			flush_node(c, node);
		next_ms = earlier(next_ms, reply_due_ms(node));
		c->fds[i] = (struct pollfd){
			.fd = node->connection.redis
				      ? node->connection.redis->fd
				      : -1,
			.events = POLLIN
		};
	}
	c->fds[n] = (struct pollfd){ .fd = wake_fd, .events = POLLIN };
	now = clock_ms();
	if (poll(c->fds, n + 1,
		 c->changed || next_ms <= now
			 ? 0
			 : (int)earlier(next_ms - now, REDIS_REFRESH_MS)) < 0)
		return;
	/* Reading from one node can block, and must not make another one overdue. */
	now = clock_ms();
	for (size_t i = 0; i < n; i++) {
		struct redis_node *node = nodes->all[i];

		if (c->fds[i].revents)
			read_node(c, node);
		else if (reply_due_ms(node) <= now)
			fail_node(c, node, "no answer in time");
	}
}

void redis_client_submit(struct redis_client *c, struct redis_request *r)
{
	list_init(&r->link);
	list_append(&c->queue, &r->link);
}

void redis_client_abort(struct redis_client *c, const char *why)
{
	struct redis_request *r;

	for (size_t i = 0; i < c->nodes.n; i++) {
		if (!c->nodes.all[i]->connection.redis)
			continue;
		redis_connection_close(&c->nodes.all[i]->connection);
		release_node(c, c->nodes.all[i], why);
	}
	while ((r = first_request(&c->queue))) {
		(void)snprintf(r->error, sizeof r->error, "%s", why);
		end_request(c, r, NULL);
	}
}

void redis_client_resync(struct redis_client *c)
{
	for (size_t i = 0; i < c->nodes.n; i++)
		c->nodes.all[i]->refresh_at_ms = 0;
}

int redis_client_new(struct redis_client **out,
		     const struct redis_client_setup *setup, struct buf *why)
{
	struct redis_client *c = mem_alloc(&mem_heap, sizeof *c);
	int rc;

	if (!c)
		return E_NOMEM;
	c->o = setup->options;
	list_init(&c->queue);
	rc = redis_nodes_init(&c->nodes, setup, why);
	if (rc == OK)
		*out = c;
	else
		redis_client_free(c);
	return rc;
}

void redis_client_free(struct redis_client *c)
{
	if (!c)
		return;
	REQUIRE(list_empty(&c->queue));
	redis_nodes_fini(&c->nodes);
	mem_free(&mem_heap, c);
}
