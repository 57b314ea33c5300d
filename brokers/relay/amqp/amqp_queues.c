#include "brokers/relay/amqp/amqp_queues.h"

#include "base/os/clock.h"
#include "brokers/relay/amqp/amqp_channel.h"
#include "brokers/relay/amqp/amqp_login.h"
#include "brokers/relay/config.h"

#include <stdio.h>
#include <sys/time.h>

#define DURABLE_RECHECK_MS 60000 /* RabbitMQ logs each check */
#define HELD_RECHECK_MS    1000

struct rabbit_queue {
	const char *name; /* NULL for the topic of an exchange */
	bool durable;
	uint64_t recheck_ms;
	char problem[500]; /* unless it is durable */
};

static bool is_exchange(const char *topic)
{
	return channel_exchange(topic).len > 0;
}

int rabbit_queues_init(struct rabbit_queues *qs, const struct cluster_config *c)
{
	char *words, *word, *rest;

	*qs = (struct rabbit_queues){ .c = c };
	arena_init(&qs->arena, &mem_heap, 0);
	words = arena_text(&qs->arena, bytes_of(c->bound_queues));
	if (!words)
		return E_NOMEM;
	qs->all = arena_array(&qs->arena, c->n_topics + strlen(words) / 2 + 1,
			      sizeof *qs->all);
	if (!qs->all)
		return E_NOMEM;
	for (size_t i = 0; i < c->n_topics; i++) {
		const char *topic = c->topics[i];

		qs->all[qs->n++] = (struct rabbit_queue){
			.name = is_exchange(topic) ? NULL
						   : topic + (*topic == '/')
		};
	}
	for (; (word = strtok_r(words, " \t", &rest)); words = NULL)
		qs->all[qs->n++] = (struct rabbit_queue){ .name = word };
	rabbit_queues_forget(qs);
	return OK;
}

void rabbit_queues_fini(struct rabbit_queues *qs)
{
	arena_fini(&qs->arena);
}

void rabbit_queues_forget(struct rabbit_queues *qs)
{
	qs->pause_until_ms = 0;
	for (size_t i = 0; i < qs->n; i++) {
		struct rabbit_queue *q = &qs->all[i];

		q->durable = false;
		q->recheck_ms = 0;
		(void)snprintf(
			q->problem, sizeof q->problem,
			"the broker has not yet said whether the queue is durable");
	}
}

/*
 * RabbitMQ compares the declaration with the queue, and names the first difference: durable, then
 * auto_delete, then the arguments. The invalid x-expires keeps it from creating a missing queue.
 * False if there is no answer, with *why.
 */
static bool ask_broker(struct rabbit_queue *q, amqp_connection_state_t conn,
		       struct buf *why)
{
	amqp_table_entry_t invalid = { amqp_cstring_bytes("x-expires"),
				       { .kind = AMQP_FIELD_KIND_I32 } };
	const bool same =
		amqp_channel_open(conn, 1) &&
		amqp_queue_declare(conn, 1, amqp_cstring_bytes(q->name), 0, 1,
				   0, 0, (amqp_table_t){ 1, &invalid });
	const amqp_rpc_reply_t reply = amqp_get_rpc_reply(conn);
	struct bytes text;

	if (same) { /* a queue type that has no x-expires */
		q->durable = true;
		return true;
	}
	rabbit_format_error(why, reply);
	if (reply.reply_type != AMQP_RESPONSE_SERVER_EXCEPTION ||
	    reply.reply.id != AMQP_CHANNEL_CLOSE_METHOD)
		return false;
	text = buf_bytes(why);
	q->durable = bytes_has_prefix(
		text, BYTES("PRECONDITION_FAILED - inequivalent arg 'x-"));
	if (bytes_has_prefix(
		    text,
		    BYTES("PRECONDITION_FAILED - invalid arg 'x-expires'")))
		(void)snprintf(
			q->problem, sizeof q->problem,
			"there is no queue \"%s\": declare it, or correct the target",
			q->name);
	else if (bytes_has_prefix(text, BYTES("RESOURCE_LOCKED")) ||
		 bytes_has_prefix(text,
				  BYTES("PRECONDITION_FAILED - inequivalent")))
		(void)snprintf(
			q->problem, sizeof q->problem,
			"the queue \"%s\" is transient, exclusive or auto-delete, so it can lose its events: declare it only durable, " RELAY_ACCEPT_LOSS,
			q->name);
	else if (bytes_has_prefix(text, BYTES("ACCESS_REFUSED")))
		(void)snprintf(
			q->problem, sizeof q->problem,
			"cannot see whether the queue \"%s\" is durable: grant the relay's user the configure right for it, " RELAY_ACCEPT_LOSS,
			q->name);
	else
		(void)snprintf(
			q->problem, sizeof q->problem,
			"cannot see whether the queue is durable (%s): correct that, " RELAY_ACCEPT_LOSS,
			buf_text(why));
	return true;
}

/* A check without an answer leaves the last verdict, because the relay's connection may still work. */
static void check_queue(struct rabbit_queues *qs, struct rabbit_queue *q,
			const char *password, unsigned node)
{
	const uint64_t ms = qs->c->timeout_ms / 3;
	const struct timeval timeout = { .tv_sec = (time_t)(ms / 1000),
					 .tv_usec = (long)(ms % 1000) * 1000 };
	amqp_connection_state_t conn;
	struct buf why;

	buf_init(&why, &mem_heap);
	conn = rabbit_connect(qs->c, password, node, &why);
	if (conn)
		(void)amqp_set_rpc_timeout(conn, &timeout);
	if (conn && ask_broker(q, conn, &why)) {
		(void)amqp_connection_close(conn, AMQP_REPLY_SUCCESS);
	} else {
		qs->pause_until_ms = clock_ms() + HELD_RECHECK_MS;
		(void)snprintf(q->problem, sizeof q->problem,
			       "cannot ask whether the queue is durable: %s",
			       buf_text(&why));
	}
	q->recheck_ms = clock_ms() +
			(q->durable ? DURABLE_RECHECK_MS : HELD_RECHECK_MS);
	(void)amqp_destroy_connection(conn); /* accepts NULL */
	buf_fini(&why);
}

const char *rabbit_queues_unnamed(const struct cluster_config *c,
				  const char *topic)
{
	return c->weak_durability || !is_exchange(topic) || *c->bound_queues
		       ? NULL
		       : "cannot see whether an exchange's queues are durable: list them in bound_queues, " RELAY_ACCEPT_LOSS;
}

const char *rabbit_queues_why_held(struct rabbit_queues *qs, const char *topic,
				   const char *password, unsigned node)
{
	const struct cluster_config *c = qs->c;
	size_t from = c->n_topics, to = qs->n;

	if (c->weak_durability)
		return NULL;
	if (!is_exchange(topic)) {
		for (from = 0; from < c->n_topics; from++)
			if (strcmp(c->topics[from], topic) == 0)
				break;
		REQUIRE(from < c->n_topics);
		to = from + 1;
	}
	for (size_t i = from; i < to; i++) {
		struct rabbit_queue *q = &qs->all[i];
		const uint64_t now = clock_ms();

		if (now >= q->recheck_ms && now >= qs->pause_until_ms)
			check_queue(qs, q, password, node);
		if (!q->durable)
			return q->problem;
	}
	return rabbit_queues_unnamed(c, topic);
}
