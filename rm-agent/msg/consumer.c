#include "rm-agent/msg/consumer.h"

#include "rm-agent/barrier/barrier_conflict.h"
#include "rm-agent/barrier/barrier_sql.h"
#include "rm-agent/handle.h"
#include "rm-agent/msg/target.h"

/* Offered consumers, and the deliveries that come to them. */

/* Why the callback must not get this payload; NULL if it may. */
static const char *unfit(const struct consumer *consumer,
			 const struct treaty_delivery *d)
{
	if (d->malformed)
		return "the typed payload is malformed";
	if (consumer->c.any_payload ||
	    !payload_is_typed(d->command->application_data) ||
	    payload_is_json(&d->payload))
		return NULL;
	return "the payload is bytes or a tombstone, and this consumer takes "
	       "only JSON; set .any_payload in its struct treaty_msg_consumer";
}

static void deliver(const struct consumer *consumer,
		    const struct agent_command *c, struct agent_result *result)
{
	struct treaty_delivery *d = delivery_new(consumer, c);
	enum treaty_msg_answer answer;
	const char *why;

	if (!d) {
		buf_put_text(result->error, "the agent is out of memory");
		return;
	}
	why = unfit(consumer, d);
	if (why) {
		treaty_delivery_error(d, why);
		delivery_result(d, TREATY_MSG_REFUSED, result);
		return;
	}
	(void)barrier_conflict_take();
	answer = consumer->c.on_message(consumer->ctx, d);
	why = barrier_conflict_take();
	if (why && !(d->later && answer == TREATY_MSG_LATER)) {
		treaty_delivery_error(d, why);
		answer = TREATY_MSG_RETRY;
	}
	result->later = d->later && answer == TREATY_MSG_LATER;
	if (!result->later)
		delivery_result(d, answer, result);
}

static void run(void *ctx, const struct agent_command *c,
		struct agent_result *result)
{
	const struct consumer *consumer = ctx;

	if (c->type == COMMAND_COMMIT)
		deliver(consumer, c, result);
	else if (c->type == COMMAND_ROLLBACK)
		result->status = BRANCH_ROLLBACKED; /* it was never sent */
	else
		buf_printf(result->error,
			   "%s is a consumer, it does not know about local "
			   "transactions of a producer",
			   consumer->resource);
}

/* ---- offering ---- */

/* The size that programs compiled for 0.1.0 and 0.2.0 give. */
#define CONSUMER_SIZE_FIRST offsetof(struct treaty_msg_consumer, any_payload)

static void consumer_free(void *ctx)
{
	struct consumer *c = ctx;

	if (!c)
		return;
	mem_free(&mem_heap, c->resource);
	mem_free(&mem_heap, c->barrier_table);
	mem_free(&mem_heap, c);
}

static struct consumer *consumer_new(const char *name,
				     const struct treaty_msg_consumer *from,
				     void *ctx)
{
	struct consumer *c = mem_alloc(&mem_heap, sizeof *c);

	if (!c)
		return NULL;
	memcpy(&c->c, from,
	       from->size < sizeof c->c ? from->size : sizeof c->c);
	c->ctx = ctx;
	c->resource = msg_resource(CONSUMER_PREFIX, name);
	if (from->barrier_table)
		c->barrier_table =
			mem_text(&mem_heap, bytes_of(from->barrier_table));
	if (c->resource && (!from->barrier_table || c->barrier_table))
		return c;
	consumer_free(c);
	return NULL;
}

static int check(const char *name, const struct treaty_msg_consumer *c)
{
	if (!name || !msg_name_ok(name))
		return agent_fail(
			E_INVALID,
			"the name of a consumer is 1 to 123 bytes without control characters, and not a URL");
	if (!c || c->size < CONSUMER_SIZE_FIRST)
		return agent_fail(E_INVALID, "consumer %s: its size is not set",
				  name);
	if (!c->on_message)
		return agent_fail(E_INVALID,
				  "consumer %s: on_message must be given",
				  name);
	if (c->barrier_table && !barrier_table_ok(c->barrier_table))
		return agent_fail(E_INVALID,
				  "consumer %s: its barrier_table is not "
				  "\"name\" or \"schema.name\"",
				  name);
	return OK;
}

static int offer(struct treaty *t, struct consumer *c)
{
	const struct agent_handler handler = { .run = run,
					       .free = consumer_free };
	int rc = agent_resource_add(t, bytes_of(c->resource), MODE_MSG,
				    &handler, c);

	if (rc != OK)
		consumer_free(c);
	return rc;
}

int treaty_msg_consumer_add(struct treaty *t, const char *name,
			    const struct treaty_msg_consumer *consumer,
			    void *ctx)
{
	struct consumer *c;
	int rc = check(name, consumer);

	if (rc == OK)
		rc = handle_enter(t);
	if (rc != OK)
		return rc;
	c = consumer_new(name, consumer, ctx);
	rc = c ? offer(t, c)
	       : agent_fail(E_NOMEM, "consumer %s: out of memory", name);
	handle_leave(t);
	return rc;
}
