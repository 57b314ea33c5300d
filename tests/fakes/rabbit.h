#ifndef TESTS_FAKES_RABBIT_H
#define TESTS_FAKES_RABBIT_H

/*
 * A RabbitMQ that does with a message what its payload says:
 *
 *   hold    does not confirm it
 *   late    nor this one, until it has closed a channel
 *   all     confirms all up to this one
 *   nack    says that a queue did not take it
 *   return  sends it back, as no queue gets it
 *   wrong   closes the channel
 *   block   confirms it, and takes no more
 *   stall   does not even read, until .reads_on
 *
 * It confirms any other.
 */

#include "base/base.h"
#include "brokers/relay/amqp/rabbitmq.h"
#include "tests/fakes/free_port.h"

#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#define FAKE_CHANNELS 100

struct fake_rabbit {
	int port, listener;
	bool alarmed; /* it has closed a channel */
	atomic_bool reads_on;
	pthread_t thread;
	amqp_connection_state_t conn;
	struct {
		uint64_t tag;
		bool closed; /* until the client says close-ok */
		bool mandatory;
		uint64_t left; /* of the body */
		char key[64];
	} channels[FAKE_CHANNELS];

	pthread_mutex_t lock; /* for what follows */
	char seen[2000];      /* "exchange/key:payload " of each message */
	char about[1000];     /* its properties, of the last one */
};

static inline void say(struct fake_rabbit *r, amqp_channel_t channel,
		       amqp_method_number_t id, void *method)
{
	/* The client may have gone. */
	(void)amqp_send_method(r->conn, channel, id, method);
}

static inline void put(char *out, size_t size, const char *name, amqp_bytes_t b)
{
	size_t len = strlen(out);

	(void)snprintf(out + len, size - len, "%s%.*s ", name, (int)b.len,
		       (const char *)b.bytes);
}

static inline void begin(struct fake_rabbit *r, const amqp_frame_t *f,
			 amqp_basic_properties_t *about)
{
	const amqp_basic_properties_t *p = f->payload.properties.decoded;
	bool mandatory = r->channels[f->channel].mandatory;

	*about = *p;
	r->channels[f->channel].left = f->payload.properties.body_size;
	(void)pthread_mutex_lock(&r->lock);
	(void)snprintf(r->about, sizeof r->about, "mode=%d mandatory=%d ",
		       p->delivery_mode, mandatory);
	put(r->about, sizeof r->about, "type=", p->content_type);
	put(r->about, sizeof r->about, "id=", p->message_id);
	for (int i = 0; i < p->headers.num_entries; i++) {
		put(r->about, sizeof r->about, "", p->headers.entries[i].key);
		put(r->about, sizeof r->about, "=",
		    p->headers.entries[i].value.value.bytes);
	}
	(void)pthread_mutex_unlock(&r->lock);
}

/* A message as it was sent, to nobody. */
static inline void send_back(struct fake_rabbit *r, amqp_channel_t channel,
			     amqp_basic_properties_t *about, amqp_bytes_t body)
{
	amqp_basic_return_t m = { .reply_code = AMQP_NO_ROUTE,
				  .reply_text =
					  amqp_cstring_bytes("NO_ROUTE") };
	amqp_frame_t f = { .frame_type = AMQP_FRAME_HEADER,
			   .channel = channel };

	say(r, channel, AMQP_BASIC_RETURN_METHOD, &m);
	f.payload.properties.class_id = AMQP_BASIC_CLASS;
	f.payload.properties.body_size = body.len;
	f.payload.properties.decoded = about;
	(void)amqp_send_frame(r->conn, &f);
	f.frame_type = AMQP_FRAME_BODY;
	f.payload.body_fragment = body;
	(void)amqp_send_frame(r->conn, &f);
}

static inline void arrived(struct fake_rabbit *r, amqp_channel_t channel,
			   amqp_basic_properties_t *about, amqp_bytes_t body)
{
	char what[32] = "";
	uint64_t tag = ++r->channels[channel].tag;
	amqp_basic_ack_t ack = { .delivery_tag = tag };
	amqp_basic_nack_t nack = { .delivery_tag = tag };
	amqp_channel_close_t close = { .reply_code = AMQP_PRECONDITION_FAILED,
				       .reply_text = amqp_cstring_bytes(
					       "PRECONDITION_FAILED - bad") };
	amqp_connection_blocked_t blocked = { amqp_cstring_bytes("low disk") };

	put(what, sizeof what, "", body);
	(void)pthread_mutex_lock(&r->lock);
	put(r->seen, sizeof r->seen, r->channels[channel].key, body);
	(void)pthread_mutex_unlock(&r->lock);
	while (strcmp(what, "stall ") == 0 && !atomic_load(&r->reads_on))
		usleep(1000);
	if (strcmp(what, "hold ") == 0 ||
	    (strcmp(what, "late ") == 0 && !r->alarmed))
		return;
	if (strcmp(what, "wrong ") == 0) {
		r->channels[channel].closed = r->alarmed = true;
		say(r, channel, AMQP_CHANNEL_CLOSE_METHOD, &close);
		return;
	}
	if (strcmp(what, "return ") == 0)
		send_back(r, channel, about, body);
	if (strcmp(what, "block ") == 0)
		say(r, 0, AMQP_CONNECTION_BLOCKED_METHOD, &blocked);
	ack.multiple = strcmp(what, "all ") == 0;
	if (strcmp(what, "nack ") == 0)
		say(r, channel, AMQP_BASIC_NACK_METHOD, &nack);
	else
		say(r, channel, AMQP_BASIC_ACK_METHOD, &ack);
}

static inline void publish(struct fake_rabbit *r, const amqp_frame_t *f)
{
	const amqp_basic_publish_t *m = f->payload.method.decoded;
	char *key = r->channels[f->channel].key;

	r->channels[f->channel].mandatory = m->mandatory;
	(void)snprintf(key, sizeof r->channels[0].key,
		       "%.*s/%.*s:", (int)m->exchange.len,
		       (const char *)m->exchange.bytes, (int)m->routing_key.len,
		       (const char *)m->routing_key.bytes);
}

/* False: the client says goodbye. */
static inline bool on_method(struct fake_rabbit *r, const amqp_frame_t *f)
{
	amqp_connection_tune_t tune = { 2047, 65536, 60 };
	amqp_connection_open_ok_t open_ok = { 0 };
	amqp_connection_close_ok_t close_ok = { 0 };
	amqp_channel_open_ok_t channel_ok = { 0 };
	amqp_confirm_select_ok_t select_ok = { 0 };

	switch (f->payload.method.id) {
	case AMQP_CONNECTION_START_OK_METHOD:
		say(r, 0, AMQP_CONNECTION_TUNE_METHOD, &tune);
		break;
	case AMQP_CONNECTION_OPEN_METHOD:
		say(r, 0, AMQP_CONNECTION_OPEN_OK_METHOD, &open_ok);
		break;
	case AMQP_CONNECTION_CLOSE_METHOD:
		say(r, 0, AMQP_CONNECTION_CLOSE_OK_METHOD, &close_ok);
		return false;
	case AMQP_CHANNEL_OPEN_METHOD:
		say(r, f->channel, AMQP_CHANNEL_OPEN_OK_METHOD, &channel_ok);
		break;
	case AMQP_CHANNEL_CLOSE_OK_METHOD:
		r->channels[f->channel].closed = false;
		break;
	case AMQP_CONFIRM_SELECT_METHOD:
		r->channels[f->channel].tag = 0;
		say(r, f->channel, AMQP_CONFIRM_SELECT_OK_METHOD, &select_ok);
		break;
	case AMQP_BASIC_PUBLISH_METHOD:
		publish(r, f);
		break;
	default:
		break;
	}
	return true;
}

static inline void serve(struct fake_rabbit *r, int fd)
{
	amqp_connection_start_t start = { .version_minor = 9,
					  .mechanisms =
						  amqp_cstring_bytes("PLAIN"),
					  .locales =
						  amqp_cstring_bytes("en_US") };
	amqp_basic_properties_t about = { 0 };
	bool on = true;
	amqp_frame_t f;

	r->conn = amqp_new_connection();
	memset(r->channels, 0, sizeof r->channels);
	amqp_tcp_socket_set_sockfd(amqp_tcp_socket_new(r->conn), fd);
	while (on && amqp_simple_wait_frame(r->conn, &f) == AMQP_STATUS_OK) {
		REQUIRE(f.channel < FAKE_CHANNELS);
		if (f.frame_type == 'A') /* of "AMQP", its first words */
			say(r, 0, AMQP_CONNECTION_START_METHOD, &start);
		else if (f.frame_type == AMQP_FRAME_METHOD)
			on = on_method(r, &f);
		else if (r->channels[f.channel].closed)
			continue;
		else if (f.frame_type == AMQP_FRAME_HEADER)
			begin(r, &f, &about);
		else if (f.frame_type == AMQP_FRAME_BODY &&
			 (r->channels[f.channel].left -=
			  f.payload.body_fragment.len) == 0)
			arrived(r, f.channel, &about, f.payload.body_fragment);
	}
	(void)amqp_destroy_connection(r->conn);
}

static inline void *accept_all(void *ctx)
{
	struct fake_rabbit *r = ctx;
	int fd;

	while ((fd = accept(r->listener, NULL, NULL)) >= 0)
		serve(r, fd);
	return NULL;
}

static inline void fake_rabbit_start(struct fake_rabbit *r)
{
	struct sockaddr_in here = { .sin_family = AF_INET,
				    .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };

	r->port = free_port();
	here.sin_port = htons((uint16_t)r->port);
	r->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	REQUIRE(pthread_mutex_init(&r->lock, NULL) == 0);
	REQUIRE(bind(r->listener, (struct sockaddr *)&here, sizeof here) == 0);
	REQUIRE(listen(r->listener, 5) == 0);
	REQUIRE(pthread_create(&r->thread, NULL, accept_all, r) == 0);
}

/* The relay has gone, and its connections with it. */
static inline void fake_rabbit_stop(struct fake_rabbit *r)
{
	REQUIRE(shutdown(r->listener, SHUT_RDWR) == 0);
	REQUIRE(pthread_join(r->thread, NULL) == 0);
	(void)close(r->listener);
	(void)pthread_mutex_destroy(&r->lock);
}

#endif
