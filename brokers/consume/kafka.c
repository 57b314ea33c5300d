#include "base/backoff.h"
#include "base/json.h"
#include "base/os/clock.h"
#include "base/utf8.h"
#include "brokers/consume/event.h"
#include "brokers/consume/source.h"
#include "brokers/kafka/kafka_conf.h"

#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

/*
 * Reads a Kafka topic as a member of a consumer group. librdkafka connects, assigns the
 * partitions and commits, but only offsets that kafka_done() has stored.
 *
 * A client that stops polling leaves the group. While an event is being retried, the
 * source therefore polls with all partitions paused.
 *
 * A client never recovers from a fatal error, such as being fenced by a process with the
 * same group.instance.id, so the source replaces it.
 */

#define SEEK_MS  1000
#define PROBE_MS 1000
#define FETCH_MS 5000
/* The backoff before a client is replaced. It grows while clients fail within its
 * maximum, as two processes do that keep fencing each other. */
#define REOPEN_MS_MIN 1000
#define REOPEN_MS_MAX 30000

struct source {
	const struct source_config *c;
	rd_kafka_t *kafka; /* NULL after a fatal error, until .reopen_ms */
	uint64_t opened_ms, reopen_ms, backoff_ms;
	uint64_t probed_ms;
	rd_kafka_message_t *message;  /* the current event, or NULL */
	char cause[HEALTH_TEXT_SIZE]; /* the last error of a single broker */
	uint64_t polled_ms;
	uint64_t poll_interval_ms; /* the longest gap between polls */
	rd_kafka_topic_partition_list_t *paused; /* or NULL */
	rd_kafka_resp_err_t error; /* the last one that was logged */
};

/* ---- settings ---- */

/* Properties that an option sets, or that the delivery guarantees depend on. */
static const struct kafka_own reserved_properties[] = {
	{ "bootstrap.servers", "the option from" },
	{ "metadata.broker.list", "the option from" },
	{ "group.id", "the option name" },
	{ "sasl.username", "the option user" },
	{ "sasl.password", "the option password" },
	{ "enable.auto.commit", NULL },
	{ "enable.auto.offset.store", NULL },
};

/* Overrides of librdkafka's defaults. */
static const struct {
	const char *name, *value;
} defaults[] = {
	{ "auto.offset.reset", "earliest" },
	{ "auto.commit.interval.ms", "1000" },
	{ "topic.metadata.refresh.interval.ms", "10000" },
	{ "reconnect.backoff.max.ms", "2000" },
};

static int configure_client(rd_kafka_conf_t *conf,
			    const struct source_config *c, struct buf *why)
{
	const char *const fixed[][2] = {
		{ "bootstrap.servers", c->servers },
		{ "group.id", c->group },
		{ "enable.auto.commit", "true" },
		{ "enable.auto.offset.store", "false" },
		{ "sasl.username", c->user },
		{ "sasl.password", c->password },
	};
	int rc = OK;

	for (size_t i = 0; i < ARRAY_LEN(defaults) && rc == OK; i++)
		rc = kafka_conf_set(conf, defaults[i].name, defaults[i].value,
				    why);
	for (size_t i = 0; c->properties[i] && rc == OK; i += 2)
		rc = kafka_conf_choose(conf, reserved_properties,
				       ARRAY_LEN(reserved_properties),
				       c->properties[i], c->properties[i + 1],
				       why);
	for (size_t i = 0; i < ARRAY_LEN(fixed) && rc == OK; i++)
		if (fixed[i][1])
			rc = kafka_conf_set(conf, fixed[i][0], fixed[i][1],
					    why);
	return rc;
}

static void on_log(const rd_kafka_t *kafka, int level, const char *facility,
		   const char *text)
{
	const struct source *s = rd_kafka_opaque(kafka);

	LOG_AT(kafka_log_level(level), "librdkafka",
	       LOG_S("consumer", s->c->group), LOG_S("about", facility),
	       LOG_S("text", text));
	/* The library resets the offset by itself, and says so nowhere else. It
	 * does not say how many records it skipped. */
	if (strcmp(facility, "OFFSET") == 0 &&
	    strstr(text,
		   rd_kafka_err2str(RD_KAFKA_RESP_ERR_OFFSET_OUT_OF_RANGE)) &&
	    kafka_log_level(level) == LOG_LEVEL_WARN)
		consumer_health_lost(s->c->health, 1);
}

/* One failed broker does not make the consumer unhealthy, because others take over. */
static void on_error(rd_kafka_t *kafka, int error, const char *text,
		     void *opaque)
{
	struct source *s = opaque;

	on_log(kafka, 3, "ERROR", text);
	if (error != RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN)
		(void)snprintf(s->cause, sizeof s->cause, "%s", text);
	else
		consumer_health_broker(s->c->health,
				       s->cause[0] ? s->cause : text);
}

/* Well below the time after which the library leaves the group. */
static uint64_t poll_interval_of(const rd_kafka_conf_t *conf)
{
	char text[24] = "";
	size_t size = sizeof text;

	(void)rd_kafka_conf_get(conf, "max.poll.interval.ms", text, &size);
	return strtoull(text, NULL, 10) / 4;
}

/* ---- from a record to an event ---- */

static struct bytes header_value(const struct treaty_event *e, const char *name)
{
	struct bytes value;

	value.data = (const uint8_t *)treaty_event_field(e, name, &value.len);
	return value;
}

static int set_fields(struct treaty_event *e, const rd_kafka_message_t *m)
{
	rd_kafka_headers_t *all;
	const void *value;
	const char *name;
	size_t len;
	int rc;

	if (rd_kafka_message_headers(m, &all) != RD_KAFKA_RESP_ERR_NO_ERROR)
		return OK;
	rc = consume_event_reserve_fields(e, rd_kafka_header_cnt(all));
	for (size_t i = 0;
	     rc == OK && rd_kafka_header_get_all(all, i, &name, &value, &len) ==
				 RD_KAFKA_RESP_ERR_NO_ERROR;
	     i++)
		rc = consume_event_add_field(
			e, bytes_of(name),
			(struct bytes){ value, value ? len : 0 });
	return rc;
}

static bool has_own_getter(struct bytes name)
{
	static const char *const names[] = { "treaty-xid", "treaty-id",
					     "traceparent", "content-type" };

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (bytes_equal(name, bytes_of(names[i])))
			return true;
	return false;
}

/* The JSON object of the headers that are text. */
static int set_headers(struct treaty_event *e)
{
	struct buf text;
	int rc;

	buf_init(&text, &mem_heap);
	buf_put_char(&text, '{');
	for (size_t i = 0; i < e->n_fields; i++) {
		const struct event_field *f = &e->fields[i];

		if (has_own_getter(f->name) || !utf8_valid(f->name) ||
		    !utf8_valid(f->value))
			continue;
		buf_put_text(&text, text.len > 1 ? "," : "");
		json_put_text(&text, f->name);
		buf_put_char(&text, ':');
		json_put_text(&text, f->value);
	}
	buf_put_char(&text, '}');
	rc = buf_error(&text);
	if (rc == OK)
		rc = consume_event_set(e, &e->headers, buf_bytes(&text));
	buf_fini(&text);
	return rc;
}

/* Returns OK or E_NOMEM. */
static int kafka_record_read(struct treaty_event *e,
			     const rd_kafka_message_t *m)
{
	struct buf position;
	int rc = set_fields(e, m);

	/* Includes the timestamp, because a recreated topic reuses offsets. */
	buf_init(&position, &mem_heap);
	buf_printf(&position, "%s/%" PRId32 "/%" PRId64 "@%" PRId64,
		   rd_kafka_topic_name(m->rkt), m->partition, m->offset,
		   rd_kafka_message_timestamp(m, NULL));
	if (rc == OK)
		rc = buf_error(&position);
	if (rc == OK)
		rc = consume_event_set(e, &e->position, buf_bytes(&position));
	buf_fini(&position);
	e->tombstone = !m->payload;
	if (rc == OK)
		rc = consume_event_identify(e, header_value(e, "treaty-xid"),
					    header_value(e, "treaty-id"),
					    e->position);
	if (rc == OK)
		rc = consume_event_set(e, &e->payload,
				       (struct bytes){ m->payload, m->len });
	if (rc == OK)
		rc = consume_event_set(e, &e->key,
				       (struct bytes){ m->key, m->key_len });
	if (rc == OK)
		rc = consume_event_set(e, &e->traceparent,
				       header_value(e, "traceparent"));
	if (rc == OK)
		rc = consume_event_set(e, &e->content_type,
				       header_value(e, "content-type"));
	return rc == OK ? set_headers(e) : rc;
}

/* ---- polling, pausing and seeking ---- */

/* The message's own offset if `inclusive`, otherwise the next offset. */
static rd_kafka_topic_partition_list_t *offset_list_of(
	const rd_kafka_message_t *m, bool inclusive)
{
	rd_kafka_topic_partition_list_t *list =
		rd_kafka_topic_partition_list_new(1);

	rd_kafka_topic_partition_list_add(list, rd_kafka_topic_name(m->rkt),
					  m->partition)
		->offset = m->offset + !inclusive;
	return list;
}

/* Rewinds to the message. Timeouts are retried, because finishing a later event would
 * skip this one. Any other error means that the partition was revoked. */
static void seek_back(struct source *s, const rd_kafka_message_t *m)
{
	rd_kafka_resp_err_t code;

	do {
		rd_kafka_topic_partition_list_t *list = offset_list_of(m, true);
		rd_kafka_error_t *error =
			rd_kafka_seek_partitions(s->kafka, list, SEEK_MS);

		code = rd_kafka_error_code(error);
		rd_kafka_error_destroy(error);
		rd_kafka_topic_partition_list_destroy(list);
	} while (code == RD_KAFKA_RESP_ERR__TIMED_OUT);
}

/* Returns a message or NULL. librdkafka recovers from non-fatal errors by itself. */
static rd_kafka_message_t *poll_message(struct source *s, int wait_ms)
{
	rd_kafka_message_t *m = rd_kafka_consumer_poll(s->kafka, wait_ms);

	s->polled_ms = clock_ms();
	if (!m)
		return NULL;
	if (m->err != s->error && m->err != RD_KAFKA_RESP_ERR_NO_ERROR)
		LOG_WARN("no events from the broker, trying on",
			 LOG_S("consumer", s->c->group),
			 LOG_S("address", s->c->servers),
			 LOG_S("topic", s->c->stream),
			 LOG_S("error", rd_kafka_message_errstr(m)));
	s->error = m->err;
	consumer_health_broker(s->c->health,
			       m->err ? rd_kafka_message_errstr(m) : NULL);
	if (m->err == RD_KAFKA_RESP_ERR_NO_ERROR)
		return m;
	rd_kafka_message_destroy(m);
	return NULL;
}

/* A partition stays paused if it goes to another process and comes back, so
 * exactly what was paused is resumed. */
static void resume_partitions(struct source *s)
{
	if (!s->paused)
		return;
	(void)rd_kafka_resume_partitions(s->kafka, s->paused);
	rd_kafka_topic_partition_list_destroy(s->paused);
	s->paused = NULL;
}

static void pause_partitions(struct source *s)
{
	resume_partitions(s);
	if (rd_kafka_assignment(s->kafka, &s->paused) ==
	    RD_KAFKA_RESP_ERR_NO_ERROR)
		(void)rd_kafka_pause_partitions(s->kafka, s->paused);
}

/* ---- the client ---- */

static void release_message(struct source *s)
{
	if (s->message)
		rd_kafka_message_destroy(s->message);
	s->message = NULL;
}

/* `single_read`: for kafka_fetch(). */
static int new_client(rd_kafka_t **out, struct source *s, bool single_read,
		      struct buf *why)
{
	static const char *const for_single_read[][2] = {
		{ "enable.auto.commit", "false" },
		{ "auto.offset.reset", "error" },
		{ "enable.partition.eof", "true" },
	};
	rd_kafka_conf_t *conf = rd_kafka_conf_new();
	char error[512];
	int rc = configure_client(conf, s->c, why);

	rd_kafka_conf_set_opaque(conf, s);
	rd_kafka_conf_set_log_cb(conf, on_log);
	if (!single_read)
		rd_kafka_conf_set_error_cb(conf, on_error);
	for (size_t i = 0;
	     single_read && i < ARRAY_LEN(for_single_read) && rc == OK; i++)
		rc = kafka_conf_set(conf, for_single_read[i][0],
				    for_single_read[i][1], why);
	s->poll_interval_ms = poll_interval_of(conf);
	if (rc == OK)
		*out = rd_kafka_new(RD_KAFKA_CONSUMER, conf, error,
				    sizeof error);
	if (rc == OK && !*out) {
		buf_printf(why, "librdkafka says: %s", error);
		rc = E_INVALID;
	}
	if (rc != OK)
		rd_kafka_conf_destroy(conf);
	return rc;
}

static int subscribe(struct source *s)
{
	rd_kafka_topic_partition_list_t *topics =
		rd_kafka_topic_partition_list_new(1);
	rd_kafka_resp_err_t error;

	rd_kafka_topic_partition_list_add(topics, s->c->stream,
					  RD_KAFKA_PARTITION_UA);
	error = rd_kafka_subscribe(s->kafka, topics);
	rd_kafka_topic_partition_list_destroy(topics);
	return error == RD_KAFKA_RESP_ERR_NO_ERROR ? OK : E_INVALID;
}

static void close_client(struct source *s)
{
	release_message(s);
	if (!s->kafka)
		return;
	resume_partitions(s);
	(void)rd_kafka_consumer_close(s->kafka); /* commits */
	/* After a fatal error that call does nothing, and destroying hangs without
	 * this flag. */
	rd_kafka_destroy_flags(s->kafka, RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
	s->kafka = NULL;
}

static int open_client(struct source *s, struct buf *why)
{
	int rc = new_client(&s->kafka, s, false, why);

	s->opened_ms = clock_ms();
	if (rc == OK && (rd_kafka_poll_set_consumer(s->kafka) !=
				 RD_KAFKA_RESP_ERR_NO_ERROR ||
			 *s->c->stream == '^' || subscribe(s) != OK)) {
		buf_printf(why, "librdkafka does not take the topic \"%.200s\"",
			   s->c->stream);
		close_client(s);
		rc = E_INVALID;
	}
	return rc;
}

static void schedule_reopening(struct source *s, const char *error)
{
	if (clock_ms() - s->opened_ms > REOPEN_MS_MAX)
		s->backoff_ms = 0;
	s->backoff_ms =
		backoff_next(s->backoff_ms, REOPEN_MS_MIN, REOPEN_MS_MAX);
	s->reopen_ms = clock_ms() + s->backoff_ms;
	LOG_ERROR("the Kafka client has failed and will be replaced",
		  LOG_S("consumer", s->c->group), LOG_S("topic", s->c->stream),
		  LOG_U("backoff_ms", s->backoff_ms), LOG_S("error", error));
	consumer_health_broker(s->c->health, error);
}

/* Replaces a client after a fatal error. False: there is none at the moment. */
static bool ensure_client(struct source *s)
{
	char error[HEALTH_TEXT_SIZE];
	struct buf why;

	if (s->kafka && rd_kafka_fatal_error(s->kafka, error, sizeof error)) {
		close_client(s);
		schedule_reopening(s, error);
	}
	if (s->kafka)
		return true;
	if (clock_ms() < s->reopen_ms) {
		(void)poll(NULL, 0, SOURCE_WAIT_MS);
		return false;
	}
	buf_init(&why, &mem_heap);
	if (open_client(s, &why) != OK)
		schedule_reopening(s, buf_text(&why));
	buf_fini(&why);
	return s->kafka != NULL;
}

/* The library reports failures, but no recovery. While the topic is idle, this finds
 * out whether the client is in its group and the topic can be read. */
static void probe_recovery(struct source *s)
{
	const struct rd_kafka_metadata *metadata;
	rd_kafka_topic_t *topic;
	char *member;

	if (consumer_health_broker_is_up(s->c->health) ||
	    clock_ms() - s->probed_ms < PROBE_MS ||
	    rd_kafka_fatal_error(s->kafka, NULL, 0))
		return;
	member = rd_kafka_memberid(s->kafka);
	topic = member && *member
			? rd_kafka_topic_new(s->kafka, s->c->stream, NULL)
			: NULL;
	rd_kafka_mem_free(s->kafka, member);
	if (topic &&
	    rd_kafka_metadata(s->kafka, 0, topic, &metadata, PROBE_MS) ==
		    RD_KAFKA_RESP_ERR_NO_ERROR) {
		if (metadata->topic_cnt == 1 && !metadata->topics[0].err) {
			s->cause[0] = '\0';
			consumer_health_broker(s->c->health, NULL);
		}
		rd_kafka_metadata_destroy(metadata);
	}
	if (topic)
		rd_kafka_topic_destroy(topic);
	s->probed_ms = clock_ms();
}

/* ---- struct source_kind ---- */

static bool kafka_next(struct source *s, struct treaty_event *e)
{
	release_message(s);
	if (!ensure_client(s))
		return false;
	resume_partitions(s);
	s->message = poll_message(s, SOURCE_WAIT_MS);
	if (!s->message) {
		probe_recovery(s);
		return false;
	}
	if (kafka_record_read(e, s->message) == OK)
		return true;
	LOG_ERROR("out of memory for an event, trying on",
		  LOG_S("consumer", s->c->group));
	seek_back(s, s->message);
	return false;
}

static void kafka_heartbeat(struct source *s, uint64_t attempts_started)
{
	rd_kafka_message_t *m;

	(void)attempts_started;
	if (clock_ms() - s->polled_ms < s->poll_interval_ms)
		return;
	pause_partitions(s);
	m = poll_message(s, 0);
	if (!m)
		return;
	seek_back(s, m); /* from a newly assigned partition */
	rd_kafka_message_destroy(m);
}

/* An error means that another member now owns the partition, and with it the event. */
static void kafka_done(struct source *s)
{
	rd_kafka_topic_partition_list_t *list =
		offset_list_of(s->message, false);

	(void)rd_kafka_offsets_store(s->kafka, list);
	rd_kafka_topic_partition_list_destroy(list);
}

/* Polls a client that was assigned the position, until the record is there. */
static int await_record(rd_kafka_t *kafka, int64_t offset,
			struct treaty_event *e)
{
	rd_kafka_message_t *m = rd_kafka_consumer_poll(kafka, FETCH_MS);
	int rc = E_IO;

	if (!m) {
		treaty_event_error(e, "Kafka did not return the event in time");
		return rc;
	}
	if (m->err == RD_KAFKA_RESP_ERR_NO_ERROR)
		rc = m->offset == offset ? kafka_record_read(e, m) : E_NOTFOUND;
	else if (m->err == RD_KAFKA_RESP_ERR__AUTO_OFFSET_RESET ||
		 m->err == RD_KAFKA_RESP_ERR__PARTITION_EOF)
		rc = E_NOTFOUND;
	else
		treaty_event_error(e, rd_kafka_message_errstr(m));
	rd_kafka_message_destroy(m);
	return rc;
}

/* The position is "TOPIC/PARTITION/OFFSET@TIME". A separate client reads it, which
 * neither joins the group nor commits. */
static int kafka_fetch(struct source *s, const char *position,
		       struct treaty_event *e)
{
	const char *slash = strchr(position, '/');
	rd_kafka_topic_partition_list_t *list;
	rd_kafka_t *kafka = NULL;
	int32_t partition;
	int64_t offset;
	struct buf why;
	char *end;
	int rc;

	if (!slash)
		return E_NOTFOUND;
	partition = (int32_t)strtol(slash + 1, &end, 10);
	if (*end != '/')
		return E_NOTFOUND;
	offset = strtoll(end + 1, NULL, 10);
	buf_init(&why, &mem_heap);
	rc = new_client(&kafka, s, true, &why);
	treaty_event_error(e, buf_text(&why));
	buf_fini(&why);
	if (rc != OK)
		return rc;
	list = rd_kafka_topic_partition_list_new(1);
	rd_kafka_topic_partition_list_add(list, s->c->stream, partition)
		->offset = offset;
	(void)rd_kafka_assign(kafka, list); /* on failure no record comes */
	rd_kafka_topic_partition_list_destroy(list);
	rc = await_record(kafka, offset, e);
	rd_kafka_destroy(kafka);
	return rc;
}

static void kafka_close(struct source *s)
{
	close_client(s);
	mem_free(&mem_heap, s);
}

static int kafka_open(struct source **out, const struct source_config *c,
		      struct buf *why)
{
	struct source *s = mem_alloc(&mem_heap, sizeof *s);
	int rc;

	if (!s)
		return E_NOMEM;
	s->c = c;
	rc = open_client(s, why);
	if (rc == OK)
		*out = s;
	else
		kafka_close(s);
	return rc;
}

const struct source_kind kafka_source = {
	.scheme = "kafka",
	.open = kafka_open,
	.next = kafka_next,
	.heartbeat = kafka_heartbeat,
	.done = kafka_done,
	.fetch = kafka_fetch,
	.close = kafka_close,
};
