#include "base/os/clock.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/config.h"
#include "brokers/relay/kafka/kafka_options.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

/*
 * Kafka. The library connects, retries and batches by itself; a thread serves
 * its delivery reports, each of which answers a delivery.
 *
 * The producer is idempotent: what the library sends again is there once. What
 * timed out may be there all the same, and comes again as a new message with
 * the same header "treaty-id".
 *
 * Kafka refuses whole batches. The messages of such a batch are therefore sent
 * again through a second producer that does not batch, and only a message that
 * is refused on its own becomes a dead letter.
 */

#define POLL_MS  100
#define PURGE_MS 10000

struct broker {
	const struct cluster_config *c;
	rd_kafka_t *kafka;
	pthread_t thread;
	atomic_bool stop;
	pthread_mutex_t lock;
	struct list sent; /* locked: what the producers hold, oldest first */

	/* Used by the thread alone. */
	rd_kafka_conf_t *single_conf; /* a template for .single */
	rd_kafka_t *single;           /* NULL until a batch is refused */
	struct kafka_error
		error; /* the last one since something was delivered */
};

/* ---- ending a delivery ---- */

/* Errors that one message can cause for its whole batch. */
static bool is_about_batch(rd_kafka_resp_err_t error)
{
	return error == RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE ||
	       error == RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE ||
	       error == RD_KAFKA_RESP_ERR_INVALID_RECORD ||
	       error == RD_KAFKA_RESP_ERR_POLICY_VIOLATION;
}

/* Errors that stay until somebody changes something, and then the dead letter
 * is to be sent again. A topic that is not there may be made any moment. */
static bool is_final(rd_kafka_resp_err_t error)
{
	return is_about_batch(error) ||
	       error == RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION ||
	       error == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED ||
	       error == RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED;
}

static void fail_delivery(struct inflight *p, rd_kafka_resp_err_t error)
{
	inflight_end(p, is_final(error) ? TREATY_MSG_REFUSED : TREATY_MSG_RETRY,
		     rd_kafka_err2str(error));
}

static void unlist(struct broker *b, struct inflight *p)
{
	(void)pthread_mutex_lock(&b->lock);
	list_remove(&p->link);
	(void)pthread_mutex_unlock(&b->lock);
}

/* ---- sending ---- */

static rd_kafka_vu_t bytes_arg(rd_kafka_vtype_t type, const char *data,
			       size_t len)
{
	return (rd_kafka_vu_t){ .vtype = type,
				.u.mem = { (void *)(uintptr_t)data, len } };
}

/* NULL: no memory. */
static rd_kafka_headers_t *headers_of(const struct inflight *p)
{
	const struct event *e = &p->event;
	rd_kafka_headers_t *all = rd_kafka_headers_new(e->n_headers + 1);
	bool good = all && (e->tombstone ||
			    rd_kafka_header_add(all, "content-type", -1,
						e->content_type, -1) == 0);

	for (size_t i = 0; good && i < e->n_headers; i++)
		good = rd_kafka_header_add(all, e->headers[i].name, -1,
					   e->headers[i].value, -1) == 0;
	if (all && !good) {
		rd_kafka_headers_destroy(all);
		all = NULL;
	}
	return all;
}

/*
 * The payload is not copied: it lives until the delivery is answered, which is
 * when the report comes. The headers are the library's once it has taken the
 * message. (It can also make them itself, and frees them twice in 2.0.2 if it
 * does not take the message.)
 */
static void produce(struct broker *b, rd_kafka_t *kafka, struct inflight *p)
{
	const char *key = p->event.key;
	rd_kafka_headers_t *headers = headers_of(p);
	const rd_kafka_vu_t args[] = {
		{ .vtype = RD_KAFKA_VTYPE_TOPIC, .u.cstr = p->target->topic },
		{ .vtype = RD_KAFKA_VTYPE_OPAQUE, .u.ptr = p },
		{ .vtype = RD_KAFKA_VTYPE_MSGFLAGS, .u.i = 0 },
		{ .vtype = RD_KAFKA_VTYPE_HEADERS, .u.headers = headers },
		bytes_arg(RD_KAFKA_VTYPE_VALUE,
			  p->event.tombstone ? NULL : p->event.payload,
			  p->event.payload_len),
		bytes_arg(RD_KAFKA_VTYPE_KEY, key,
			  strlen(key)), /* the last may be left out */
	};
	rd_kafka_error_t *error;

	if (!headers) {
		inflight_end(p, TREATY_MSG_RETRY, "the relay is out of memory");
		return;
	}
	(void)pthread_mutex_lock(&b->lock);
	p->due_ms = clock_ms() + POLL_MS;
	list_append(&b->sent, &p->link);
	(void)pthread_mutex_unlock(&b->lock);
	error = rd_kafka_produceva(kafka, args,
				   ARRAY_LEN(args) - (*key ? 0 : 1));
	if (!error)
		return;
	unlist(b, p);
	rd_kafka_headers_destroy(headers);
	fail_delivery(p, rd_kafka_error_code(error));
	rd_kafka_error_destroy(error);
}

static void kafka_send(struct broker *b, struct inflight *p)
{
	if (!inflight_end_if_stale(p))
		produce(b, b->kafka, p);
}

static void send_alone(struct broker *b, struct inflight *p)
{
	struct buf why;

	if (atomic_load(&b->stop)) {
		inflight_end(p, TREATY_MSG_RETRY, "the relay is closing");
		return;
	}
	buf_init(&why, &mem_heap);
	if (!b->single)
		b->single =
			kafka_producer(rd_kafka_conf_dup(b->single_conf), &why);
	if (!b->single)
		inflight_end(p, TREATY_MSG_RETRY, buf_text(&why));
	else if (!inflight_end_if_stale(p))
		produce(b, b->single, p);
	buf_fini(&why);
}

/* ---- what Kafka says ---- */

/* These two run on our thread. */
static void on_report(rd_kafka_t *kafka, const rd_kafka_message_t *m, void *ctx)
{
	struct inflight *p = m->_private;
	struct broker *b = ctx;
	char why[sizeof b->error.text + 40];
	bool purged = m->err == RD_KAFKA_RESP_ERR__PURGE_QUEUE;

	unlist(b, p);
	if (m->err == RD_KAFKA_RESP_ERR_NO_ERROR) {
		b->error.text[0] = '\0';
		inflight_end(p, TREATY_MSG_DONE, NULL);
	} else if (is_about_batch(m->err) && kafka == b->kafka) {
		send_alone(b, p);
	} else if (purged && !treaty_delivery_is_stale(p->delivery) &&
		   rd_kafka_fatal_error(kafka, NULL, 0) == 0 &&
		   !atomic_load(&b->stop)) {
		produce(b, kafka, p); /* another one was stale */
	} else if ((purged || m->err == RD_KAFKA_RESP_ERR__MSG_TIMED_OUT) &&
		   *b->error.text) {
		(void)snprintf(why, sizeof why, "not acknowledged in time: %s",
			       b->error.text);
		inflight_end(p, TREATY_MSG_RETRY, why);
	} else {
		fail_delivery(p, m->err);
	}
}

static void on_error(rd_kafka_t *kafka, int error, const char *reason,
		     void *ctx)
{
	struct broker *b = ctx;

	kafka_error_keep(&b->error, kafka, error, reason);
}

static void on_log(const rd_kafka_t *kafka, int level, const char *facility,
		   const char *text)
{
	const struct broker *b = rd_kafka_opaque(kafka);

	LOG_AT(kafka_log_level(level), "librdkafka",
	       LOG_S("cluster", b->c->name), LOG_S("about", facility),
	       LOG_S("text", text));
}

/* ---- the thread ---- */

static bool holds_stale(struct broker *b, uint64_t now_ms)
{
	bool stale = false;

	(void)pthread_mutex_lock(&b->lock);
	LIST_EACH(node, &b->sent) {
		const struct inflight *p =
			CONTAINER_OF(node, struct inflight, link);

		if (stale || p->due_ms > now_ms)
			break;
		stale = treaty_delivery_is_stale(p->delivery);
	}
	(void)pthread_mutex_unlock(&b->lock);
	return stale;
}

static void destroy(struct broker *b, rd_kafka_t *kafka)
{
	(void)rd_kafka_purge(kafka, RD_KAFKA_PURGE_F_QUEUE |
					    RD_KAFKA_PURGE_F_INFLIGHT);
	while (rd_kafka_flush(kafka, PURGE_MS) != RD_KAFKA_RESP_ERR_NO_ERROR)
		LOG_WARN("waiting for the last delivery reports",
			 LOG_S("cluster", b->c->name));
	rd_kafka_destroy(kafka);
}

/* A message can become stale while it waits in the library for a broker. The
 * library cannot drop one message, so all that are not yet sent are taken back. */
static void purge_stale_messages(struct broker *b, uint64_t now_ms)
{
	const int queued =
		RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_NON_BLOCKING;

	if (b->single && rd_kafka_fatal_error(b->single, NULL, 0) != 0) {
		destroy(b, b->single);
		b->single = NULL;
	}
	if (!holds_stale(b, now_ms))
		return;
	(void)rd_kafka_purge(b->kafka, queued);
	if (b->single)
		(void)rd_kafka_purge(b->single, queued);
}

static void *kafka_thread(void *arg)
{
	struct broker *b = arg;
	uint64_t look_ms = 0;

	while (!atomic_load(&b->stop)) {
		bool two = b->single && rd_kafka_outq_len(b->single) > 0;
		uint64_t now;

		(void)rd_kafka_poll(b->kafka, two ? 1 : POLL_MS);
		if (b->single)
			(void)rd_kafka_poll(b->single, 0);
		now = clock_ms();
		if (now >= look_ms) {
			purge_stale_messages(b, now);
			look_ms = now + POLL_MS;
		}
	}
	return NULL;
}

/* ---- the kind ---- */

static void kafka_free(struct broker *b)
{
	if (b->kafka)
		destroy(b, b->kafka);
	if (b->single)
		destroy(b, b->single);
	if (b->single_conf)
		rd_kafka_conf_destroy(b->single_conf);
	(void)pthread_mutex_destroy(&b->lock);
	mem_free(&mem_heap, b);
}

static int start_producer(struct broker *b, struct buf *why)
{
	rd_kafka_conf_t *conf = kafka_options(b->c, why);
	int rc;

	if (!conf)
		return E_INVALID;
	rd_kafka_conf_set_opaque(conf, b);
	rd_kafka_conf_set_dr_msg_cb(conf, on_report);
	rd_kafka_conf_set_error_cb(conf, on_error);
	rd_kafka_conf_set_log_cb(conf, on_log);
	b->single_conf = rd_kafka_conf_dup(conf);
	b->kafka = kafka_producer(conf, why);
	if (!b->kafka || kafka_conf_set(b->single_conf, "batch.num.messages",
					"1", why) != OK)
		return E_INVALID;
	rc = pthread_create(&b->thread, NULL, kafka_thread, b);
	if (rc == 0)
		return OK;
	buf_printf(why, "no thread: %s", strerror(rc));
	return E_IO;
}

static int kafka_open(struct broker **out, const struct cluster_config *c,
		      struct buf *why)
{
	struct broker *b = mem_alloc(&mem_heap, sizeof *b);
	int rc;

	if (!b)
		return E_NOMEM;
	b->c = c;
	list_init(&b->sent);
	REQUIRE(pthread_mutex_init(&b->lock, NULL) == 0);
	rc = start_producer(b, why);
	if (rc == OK)
		*out = b;
	else
		kafka_free(b);
	return rc;
}

/* After some errors an idempotent producer can promise nothing any more, and
 * takes nothing. */
static bool kafka_broken(struct broker *b)
{
	char error[512];

	if (rd_kafka_fatal_error(b->kafka, error, sizeof error) ==
	    RD_KAFKA_RESP_ERR_NO_ERROR)
		return false;
	LOG_WARN("the producer has ended, opening another one",
		 LOG_S("cluster", b->c->name), LOG_S("error", error));
	return true;
}

static void kafka_close(struct broker *b)
{
	atomic_store(&b->stop, true);
	(void)pthread_join(b->thread, NULL);
	kafka_free(b);
}

const struct broker_kind kafka_kind = {
	.scheme = "kafka",
	.tombstones = true,
	.check = kafka_check,
	.lint = kafka_lint,
	.probe = kafka_probe,
	.open = kafka_open,
	.send = kafka_send,
	.broken = kafka_broken,
	.close = kafka_close,
};
