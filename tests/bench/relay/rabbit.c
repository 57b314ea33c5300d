#include "tests/bench/relay/broker.h"
#include "tests/live/support/live.h"
#include "tests/live/support/rabbit_proc.h"
#include "tests/live/support/servers.h"

#include <stdlib.h>

static struct rabbit rabbit;
static amqp_connection_state_t client;

/* How many messages it has; it is made if it is not there. */
static long long queue(const char *name, const char *type)
{
	amqp_table_entry_t kind = { amqp_cstring_bytes("x-queue-type"),
				    { .kind = AMQP_FIELD_KIND_UTF8,
				      .value.bytes =
					      amqp_cstring_bytes(type) } };
	const amqp_queue_declare_ok_t *q =
		amqp_queue_declare(client, 1, amqp_cstring_bytes(name), 0, 1, 0,
				   0, (amqp_table_t){ 1, &kind });

	REQUIRE(q);
	amqp_maybe_release_buffers(client);
	return q->message_count;
}

static void start(char *section, size_t size)
{
	rabbit_start(&rabbit, servers.dir, "");
	client = rabbit_client(&rabbit);
	REQUIRE(client);
	REQUIRE(amqp_confirm_select(client, 1));
	live_print(section, size,
		   "[amqp://shop]\naddress = 127.0.0.1:%d\n"
		   "topics = quorum classic\n",
		   rabbit.port);
}

static void publish(amqp_connection_state_t c, const char *name)
{
	const amqp_basic_properties_t about = {
		._flags = AMQP_BASIC_DELIVERY_MODE_FLAG,
		.delivery_mode = AMQP_DELIVERY_PERSISTENT,
	};

	REQUIRE(amqp_basic_publish(
			c, 1, amqp_empty_bytes, amqp_cstring_bytes(name), 0, 0,
			&about, amqp_cstring_bytes(PAYLOAD)) == AMQP_STATUS_OK);
}

/* Wait for an acknowledgement: how many messages it is for. One for `multiple`
 * is for all up to its tag that had none. */
static int hear(amqp_connection_state_t c, bool done[], uint64_t *first)
{
	const amqp_basic_ack_t *ack;
	amqp_frame_t f;
	int n = 0;

	REQUIRE(amqp_simple_wait_frame(c, &f) == AMQP_STATUS_OK);
	REQUIRE(f.frame_type == AMQP_FRAME_METHOD &&
		f.payload.method.id == AMQP_BASIC_ACK_METHOD);
	ack = f.payload.method.decoded;
	for (uint64_t tag = ack->multiple ? *first : ack->delivery_tag;
	     tag <= ack->delivery_tag; tag++) {
		n += !done[tag];
		done[tag] = true;
	}
	while (done[*first])
		++*first;
	amqp_maybe_release_buffers(c);
	return n;
}

static void alone(const char *name, int n)
{
	amqp_connection_state_t c = rabbit_client(&rabbit);
	bool *done = calloc((size_t)n + 2, sizeof *done);
	uint64_t first = 1;

	REQUIRE(c && done && amqp_confirm_select(c, 1));
	for (int sent = 0, got = 0; got < n; got += hear(c, done, &first))
		for (; sent < n && sent - got < IN_FLIGHT; sent++)
			publish(c, name);
	free(done);
	(void)amqp_destroy_connection(c);
}

static void stop(void)
{
	(void)amqp_destroy_connection(client);
	rabbit_stop(&rabbit);
}

static long long quorum_length(void)
{
	return queue("quorum", "quorum");
}

static void quorum_alone(int n)
{
	(void)queue("alone-quorum", "quorum");
	alone("alone-quorum", n);
}

static long long classic_length(void)
{
	return queue("classic", "classic");
}

static void classic_alone(int n)
{
	(void)queue("alone-classic", "classic");
	alone("alone-classic", n);
}

const struct bench_broker bench_quorum = {
	.name = "RabbitMQ, quorum queue",
	.to = "amqp://shop/quorum",
	.start = start,
	.length = quorum_length,
	.alone = quorum_alone,
	.stop = stop,
};
const struct bench_broker bench_classic = {
	.name = "RabbitMQ, classic queue",
	.to = "amqp://shop/classic",
	.start = start,
	.length = classic_length,
	.alone = classic_alone,
	.stop = stop,
};
