#include "samples/checkout/events/parcels.h"

#if __has_include(<rabbitmq-c/amqp.h>) /* librabbitmq 0.12 and later */
#include <rabbitmq-c/amqp.h>
#include <rabbitmq-c/framing.h>
#include <rabbitmq-c/tcp_socket.h>
#else
#include <amqp.h>
#include <amqp_framing.h>
#include <amqp_tcp_socket.h>
#endif
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/*
 * Events of a RabbitMQ queue: --events amqp://HOST:PORT/QUEUE
 *
 * A message is acknowledged when its parcel is packed. If the program or the
 * connection dies before that, RabbitMQ gives it out again.
 */

#define CHANNEL 1

static amqp_connection_state_t conn; /* NULL: not connected */

static bool works(const char *what, amqp_rpc_reply_t r)
{
	if (r.reply_type == AMQP_RESPONSE_NORMAL)
		return true;
	fprintf(stderr, "parcels: RabbitMQ: %s failed\n", what);
	return false;
}

/* A queue of the kind that survives the loss of a node; one event at a time. */
static bool subscribe(const char *name)
{
	amqp_table_entry_t kind = { amqp_cstring_bytes("x-queue-type"),
				    { .kind = AMQP_FIELD_KIND_UTF8,
				      .value.bytes =
					      amqp_cstring_bytes("quorum") } };
	const amqp_bytes_t queue = amqp_cstring_bytes(name);

	amqp_queue_declare(conn, CHANNEL, queue, 0, 1, 0, 0,
			   (amqp_table_t){ 1, &kind });
	if (!works("declaring the queue", amqp_get_rpc_reply(conn)))
		return false;
	amqp_basic_qos(conn, CHANNEL, 0, 1, 0);
	amqp_basic_consume(conn, CHANNEL, queue, amqp_empty_bytes, 0, 0, 0,
			   amqp_empty_table);
	return works("subscribing", amqp_get_rpc_reply(conn));
}

static bool connect_to(const char *url)
{
	const struct timeval patience = { .tv_sec = 3 };
	struct amqp_connection_info to;
	char *text = strdup(url);
	bool good = text && amqp_parse_url(text, &to) == AMQP_STATUS_OK;

	conn = amqp_new_connection();
	good = good && conn &&
	       amqp_socket_open_noblock(amqp_tcp_socket_new(conn), to.host,
					to.port, &patience) == AMQP_STATUS_OK &&
	       works("logging in",
		     amqp_login(conn, "/", 0, AMQP_DEFAULT_FRAME_SIZE, 0,
				AMQP_SASL_METHOD_PLAIN, to.user, to.password));
	if (good) {
		amqp_channel_open(conn, CHANNEL);
		good = works("opening a channel", amqp_get_rpc_reply(conn)) &&
		       subscribe(to.vhost); /* what is behind the slash */
	}
	free(text);
	return good;
}

static void disconnect(void)
{
	amqp_destroy_connection(conn); /* NULL is fine */
	conn = NULL;
}

/* Acknowledged once it is packed. */
static bool handle(struct app *app, const amqp_envelope_t *e)
{
	const amqp_bytes_t name = e->message.properties.message_id;
	const amqp_bytes_t body = e->message.body;
	char id[256];

	snprintf(id, sizeof id, "%.*s", (int)name.len,
		 (const char *)name.bytes);
	return parcels_pack(app, id, body.bytes, body.len) &&
	       amqp_basic_ack(conn, CHANNEL, e->delivery_tag, 0) ==
		       AMQP_STATUS_OK;
}

static void take(struct app *app)
{
	const struct timeval moment = { .tv_usec = 200000 };
	amqp_envelope_t e;
	amqp_rpc_reply_t r;

	if (!conn && !connect_to(app->events_url)) {
		disconnect();
		parcels_pause();
		return;
	}
	amqp_maybe_release_buffers(conn);
	r = amqp_consume_message(conn, &e, &moment, 0);
	if (r.reply_type == AMQP_RESPONSE_NORMAL) {
		if (!handle(app, &e))
			disconnect();
		amqp_destroy_envelope(&e);
	} else if (r.library_error != AMQP_STATUS_TIMEOUT) {
		disconnect(); /* what is not acknowledged comes again */
	}
}

static bool start(struct app *app)
{
	return parcels_begin(app, "amqp://", take);
}

static void stop(void)
{
	parcels_end();
	disconnect();
}

const struct mode parcels_amqp = { .name = "amqp",
				   .start = start,
				   .stop = stop };
