#include "brokers/relay/amqp/amqp_channel.h"

#include "base/buf.h"

#include <stdlib.h>

void channel_init(struct channel *c)
{
	*c = (struct channel){ .state = CHANNEL_CLOSED };
	list_init(&c->sent);
}

void channel_reset(struct channel *c, amqp_connection_state_t conn,
		   amqp_channel_t number)
{
	REQUIRE(list_empty(&c->sent));
	channel_init(c);
	c->conn = conn;
	c->number = number;
}

amqp_bytes_t channel_exchange(const char *topic)
{
	const char *slash = strchr(topic, '/');

	return (amqp_bytes_t){ slash ? (size_t)(slash - topic) : 0,
			       (void *)(uintptr_t)topic };
}

static const char *routing_key(const char *topic)
{
	const char *slash = strchr(topic, '/');

	return slash ? slash + 1 : topic;
}

/* ---- sending ---- */

bool channel_can_send(const struct channel *c)
{
	return c->state == CHANNEL_READY &&
	       (c->tag > c->isolate_until_tag || list_empty(&c->sent));
}

int channel_open(struct channel *c)
{
	amqp_channel_open_t open = { 0 };

	if (c->state != CHANNEL_CLOSED)
		return AMQP_STATUS_OK;
	c->state = CHANNEL_OPENING;
	return amqp_send_method(c->conn, c->number, AMQP_CHANNEL_OPEN_METHOD,
				&open);
}

static amqp_table_entry_t header_entry(const char *name, const char *value)
{
	return (amqp_table_entry_t){ amqp_cstring_bytes(name),
				     { .kind = AMQP_FIELD_KIND_UTF8,
				       .value.bytes =
					       amqp_cstring_bytes(value) } };
}

static bool is_number(const char *text, uint64_t max, uint64_t *out)
{
	size_t n = strspn(text, "0123456789");

	*out = strtoull(text, NULL, 10);
	return n > 0 && n < 20 && text[n] == '\0' && *out <= max;
}

/* Sets the property that a header called amqp-NAME stands for. Returns why its
 * value is refused, or NULL. */
static const char *set_property(amqp_basic_properties_t *properties,
				const char *name, const char *value)
{
	const struct {
		const char *name;
		amqp_flags_t flag;
		amqp_bytes_t *text;
	} texts[] = {
		{ "app-id", AMQP_BASIC_APP_ID_FLAG, &properties->app_id },
		{ "content-encoding", AMQP_BASIC_CONTENT_ENCODING_FLAG,
		  &properties->content_encoding },
		{ "correlation-id", AMQP_BASIC_CORRELATION_ID_FLAG,
		  &properties->correlation_id },
		{ "expiration", AMQP_BASIC_EXPIRATION_FLAG,
		  &properties->expiration },
		{ "reply-to", AMQP_BASIC_REPLY_TO_FLAG, &properties->reply_to },
		{ "type", AMQP_BASIC_TYPE_FLAG, &properties->type },
	};
	uint64_t n;

	if (strcmp(name, "priority") == 0) {
		if (!is_number(value, UINT8_MAX, &n))
			return "the header amqp-priority must be a number from 0 to 255";
		properties->_flags |= AMQP_BASIC_PRIORITY_FLAG;
		properties->priority = (uint8_t)n;
	}
	if (strcmp(name, "expiration") == 0 &&
	    !is_number(value, UINT32_MAX, &n))
		return "the header amqp-expiration must be a number of milliseconds, at most 4294967295";
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		if (strcmp(name, texts[i].name) != 0)
			continue;
		if (strlen(value) > UINT8_MAX)
			return "the value of an amqp- header is longer than 255 bytes, the limit of AMQP's properties";
		properties->_flags |= texts[i].flag;
		*texts[i].text = amqp_cstring_bytes(value);
	}
	return NULL;
}

/* Returns why the sender's headers are refused, or NULL. */
static const char *set_headers(amqp_basic_properties_t *properties,
			       const struct event *e)
{
	amqp_table_t *table = &properties->headers;
	const char *problem = NULL;

	for (size_t i = 0; i < e->n_headers && !problem; i++) {
		const struct event_header *h = &e->headers[i];

		if (strcmp(h->name, "CC") == 0 || strcmp(h->name, "BCC") == 0)
			problem =
				"RabbitMQ takes the headers CC and BCC for addresses: send to each target by itself";
		else if (strncmp(h->name, "amqp-", 5) == 0)
			problem =
				set_property(properties, h->name + 5, h->value);
		table->entries[table->num_entries++] =
			header_entry(h->name, h->value);
	}
	if (*e->key)
		table->entries[table->num_entries++] =
			header_entry("key", e->key);
	return problem;
}

int channel_send(struct channel *c, struct inflight *p)
{
	const struct treaty_delivery *d = p->delivery;
	amqp_table_entry_t *headers = arena_array(
		&p->event.arena, p->event.n_headers + 1, sizeof *headers);
	amqp_basic_properties_t properties = {
		._flags = AMQP_BASIC_CONTENT_TYPE_FLAG |
			  AMQP_BASIC_DELIVERY_MODE_FLAG |
			  AMQP_BASIC_MESSAGE_ID_FLAG | AMQP_BASIC_HEADERS_FLAG,
		.content_type = amqp_cstring_bytes(p->event.content_type),
		.delivery_mode = AMQP_DELIVERY_PERSISTENT,
		.message_id = amqp_cstring_bytes(treaty_delivery_key(d)),
		.headers = { 0, headers },
	};
	const char *problem;

	if (!headers) {
		inflight_end(p, TREATY_MSG_RETRY, "the relay is out of memory");
		return AMQP_STATUS_OK;
	}
	problem = set_headers(&properties, &p->event);
	if (problem) {
		inflight_end(p, TREATY_MSG_REFUSED, problem);
		return AMQP_STATUS_OK;
	}
	if (inflight_end_if_stale(p))
		return AMQP_STATUS_OK;
	p->number = ++c->tag;
	list_append(&c->sent, &p->link);
	return amqp_basic_publish(
		c->conn, c->number, channel_exchange(p->target->topic),
		amqp_cstring_bytes(routing_key(p->target->topic)), 1, 0,
		&properties,
		(amqp_bytes_t){ p->event.payload_len,
				(void *)(uintptr_t)p->event.payload });
}

/* ---- confirms and returns ---- */

static void settle_deliveries(struct channel *c, uint64_t tag, bool multiple,
			      enum treaty_msg_answer answer, const char *why)
{
	LIST_EACH(node, &c->sent) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);

		if (p->number > tag)
			return;
		if (p->number < tag && !multiple)
			continue;
		list_remove(node);
		inflight_end(p, answer, why);
	}
}

/* The message was unroutable. The broker will still acknowledge it. */
static void on_returned_message(struct channel *c, amqp_bytes_t id)
{
	LIST_EACH(node, &c->sent) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);
		const char *topic = p->target->topic;
		amqp_bytes_t exchange = channel_exchange(topic);
		struct buf why;

		if (!bytes_equal(bytes_of(treaty_delivery_key(p->delivery)),
				 (struct bytes){ id.bytes, id.len }))
			continue;
		buf_init(&why, &mem_heap);
		if (exchange.len == 0)
			buf_printf(
				&why,
				"there is no queue \"%s\": declare it, or correct the target",
				routing_key(topic));
		else
			buf_printf(
				&why,
				"the exchange \"%.*s\" has no queue for the key \"%s\": bind one, or correct the target",
				(int)exchange.len, topic, routing_key(topic));
		list_remove(node);
		inflight_end(p, TREATY_MSG_RETRY, buf_text(&why));
		buf_fini(&why);
		return;
	}
}

/* ---- channel state ---- */

void channel_requeue(struct channel *c, struct list *waiting)
{
	inflight_requeue(&c->sent, waiting);
	c->state = CHANNEL_CLOSED;
}

void channel_expire(struct channel *c, uint64_t now_ms, const char *why)
{
	c->has_expired |= inflight_expire(&c->sent, now_ms, why) > 0;
}

/* These errors need an operator, who then replays the dead letter. A missing exchange is
 * not among them, because it may be declared at any moment. */
static bool is_permanent_error(uint16_t code)
{
	return code == AMQP_CONTENT_TOO_LARGE || code == AMQP_ACCESS_REFUSED ||
	       code == AMQP_PRECONDITION_FAILED;
}

static int on_channel_close(struct channel *c,
			    const amqp_channel_close_t *close,
			    struct list *waiting)
{
	amqp_channel_close_ok_t ok = { 0 };
	uint64_t left = c->isolate_until_tag > c->tag
				? c->isolate_until_tag - c->tag
				: 0;
	struct inflight *p = inflight_first(&c->sent);
	struct buf why;

	if (p && p->link.next == &c->sent && !c->has_expired) {
		buf_init(&why, &mem_heap);
		buf_put(&why, (struct bytes){ close->reply_text.bytes,
					      close->reply_text.len });
		if (close->reply_code == AMQP_NOT_FOUND)
			buf_put_text(&why,
				     ": declare it, or correct the target");
		list_remove(&p->link);
		inflight_end(p,
			     is_permanent_error(close->reply_code)
				     ? TREATY_MSG_REFUSED
				     : TREATY_MSG_RETRY,
			     buf_text(&why));
		buf_fini(&why);
	}
	LIST_EACH(node, &c->sent)
		left++;
	channel_requeue(c, waiting);
	c->tag = 0;
	c->isolate_until_tag = left;
	c->has_expired = c->expects_return_header = false;
	return amqp_send_method(c->conn, c->number,
				AMQP_CHANNEL_CLOSE_OK_METHOD, &ok);
}

int channel_on_frame(struct channel *c, const amqp_frame_t *f,
		     struct list *waiting)
{
	const void *method = f->payload.method.decoded;
	const amqp_basic_properties_t *properties;
	const amqp_basic_nack_t *nack;
	const amqp_basic_ack_t *ack;
	amqp_confirm_select_t select = { 0 };

	if (f->frame_type == AMQP_FRAME_HEADER && c->expects_return_header) {
		properties = f->payload.properties.decoded;
		on_returned_message(c, properties->message_id);
		c->expects_return_header = false;
	}
	if (f->frame_type != AMQP_FRAME_METHOD)
		return AMQP_STATUS_OK;
	switch (f->payload.method.id) {
	case AMQP_CHANNEL_OPEN_OK_METHOD:
		return amqp_send_method(c->conn, c->number,
					AMQP_CONFIRM_SELECT_METHOD, &select);
	case AMQP_CONFIRM_SELECT_OK_METHOD:
		c->state = CHANNEL_READY;
		break;
	case AMQP_BASIC_RETURN_METHOD:
		c->expects_return_header = true;
		break;
	case AMQP_BASIC_ACK_METHOD:
		ack = method;
		settle_deliveries(c, ack->delivery_tag, ack->multiple,
				  TREATY_MSG_DONE, NULL);
		break;
	case AMQP_BASIC_NACK_METHOD:
		nack = method;
		settle_deliveries(
			c, nack->delivery_tag, nack->multiple, TREATY_MSG_RETRY,
			"a queue did not take it: it is full, or has failed");
		break;
	case AMQP_CHANNEL_CLOSE_METHOD:
		return on_channel_close(c, method, waiting);
	default:
		break;
	}
	return AMQP_STATUS_OK;
}
