#include "base/json.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "base/utf8.h"
#include "brokers/consume/event.h"
#include "brokers/consume/redis_link.h"
#include "brokers/consume/redis_trim.h"

#include <hiredis/hiredis.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

/*
 * Reads a Redis stream as a member of a consumer group. Until an entry is acknowledged,
 * the group records its owner and its delivery count.
 *
 *   XREADGROUP >   reads and takes ownership of a new entry
 *   XCLAIM         between attempts: resets the idle time, stores the attempt count
 *   XACK           acknowledges the entry
 *
 * After a start or a reconnect, the member first rereads its own pending entries
 * (XREADGROUP with an id). It also claims other members' idle entries periodically
 * (XAUTOCLAIM). It reads one entry at a time, so a crash strands only one, and no entry
 * looks abandoned while it waits in a local buffer.
 *
 * A process may replace one with another member name, as a restarted pod does. To keep
 * the order, it reads no new entry while another member owns an entry that was pending
 * at its start.
 */

/* Allows for the rounding of our clock and of Redis'. */
#define CLOCK_SLACK_MS 10

struct source {
	const struct source_config *c;
	struct redis_link link;
	char entry[48];     /* the current entry's id, or "" */
	bool done;          /* .entry awaits its XACK */
	long n_pending;     /* own pending entries left to reread */
	char last_read[48]; /* the cursor for rereading them */
	struct redis_trim trim;
	uint64_t started_ms;   /* of the first connection; 0: none yet */
	char inherited[48];    /* the last entry that was pending then, or "" */
	bool has_current;      /* .entry is neither done nor given up */
	uint64_t claim_due_ms; /* the next XAUTOCLAIM */
};

/* Counts this member's pending entries. */
static bool count_pending(struct source *s)
{
	const char *const pending[] = { "XPENDING", s->c->stream, s->c->group,
					NULL };
	redisReply *r = redis_link_call(&s->link, pending);
	const redisReply *members;

	if (!r)
		return false;
	s->n_pending = 0;
	(void)snprintf(s->last_read, sizeof s->last_read, "0");
	if (!s->started_ms && r->element[2]->str)
		(void)snprintf(s->inherited, sizeof s->inherited, "%s",
			       r->element[2]->str);
	if (!s->started_ms)
		s->started_ms = clock_ms();
	members = r->element[3];
	for (size_t i = 0; i < members->elements; i++)
		if (strcmp(members->element[i]->element[0]->str,
			   s->c->member) == 0)
			s->n_pending = strtol(
				members->element[i]->element[1]->str, NULL, 10);
	freeReplyObject(r);
	return true;
}

static bool is_error(const redisReply *r, const char *code)
{
	return r->type == REDIS_REPLY_ERROR &&
	       strncmp(r->str, code, strlen(code)) == 0;
}

/* Creates the group only if it is missing: a Redis at maxmemory refuses XGROUP
 * CREATE even for one that exists, and only consuming can free its memory. */
static bool ensure_group(struct source *s)
{
	const char *const pending[] = { "XPENDING", s->c->stream, s->c->group,
					NULL };
	const char *const create[] = { "XGROUP",    "CREATE", s->c->stream,
				       s->c->group, "0",      "MKSTREAM",
				       NULL };
	redisReply *r;
	bool exists;

	redis_link_queue(&s->link, pending);
	r = redis_link_read_raw(&s->link);
	if (r && is_error(r, "NOGROUP")) {
		freeReplyObject(r);
		redis_link_queue(&s->link, create);
		r = redis_link_read_raw(&s->link);
	}
	if (!r)
		return false;
	exists = r->type != REDIS_REPLY_ERROR || is_error(r, "BUSYGROUP");
	if (!exists)
		redis_link_end(&s->link, r->str);
	freeReplyObject(r);
	return exists;
}

static bool ensure_session(struct source *s)
{
	if (s->link.redis)
		return true;
	s->trim = (struct redis_trim){ .warned = s->trim.warned };
	return redis_link_connect(&s->link) && ensure_group(s) &&
	       count_pending(s);
}

static void update_health(const struct source *s)
{
	if (s->link.healthy)
		consumer_health_broker(s->c->health, NULL);
	else if (s->link.error[0])
		consumer_health_broker(s->c->health, s->link.error);
}

/* ---- from an entry to an event ---- */

static struct bytes text_of(const redisReply *r)
{
	return (struct bytes){ (const uint8_t *)r->str, r->len };
}

/* The first field of that name; .data is NULL if there is none. */
static struct bytes field_value(const struct treaty_event *e, const char *name)
{
	for (size_t i = 0; i < e->n_fields; i++)
		if (bytes_equal(e->fields[i].name, bytes_of(name)))
			return e->fields[i].value;
	return (struct bytes){ 0 };
}

/* An entry without the field "payload": a JSON object of all its fields. */
static int set_payload_of_fields(struct treaty_event *e)
{
	struct buf b;
	int rc;

	buf_init(&b, &mem_heap);
	buf_put_char(&b, '{');
	for (size_t i = 0; i < e->n_fields; i++) {
		const struct event_field *f = &e->fields[i];

		buf_put_text(&b, i > 0 ? "," : "");
		if (utf8_valid(f->name)) {
			json_put_text(&b, f->name);
		} else {
			buf_put_text(&b, "\"base64:");
			consume_put_base64(&b, f->name);
			buf_put_char(&b, '"');
		}
		buf_put_char(&b, ':');
		if (utf8_valid(f->value)) {
			json_put_text(&b, f->value);
		} else {
			buf_put_text(&b, "{\"base64\":\"");
			consume_put_base64(&b, f->value);
			buf_put_text(&b, "\"}");
		}
	}
	buf_put_char(&b, '}');
	rc = buf_error(&b);
	if (rc == OK)
		rc = consume_event_set(e, &e->payload, buf_bytes(&b));
	buf_fini(&b);
	return rc;
}

/* Fields beside the payload that the relay does not write are content, too. */
static bool is_content_field(struct bytes name)
{
	static const char *const relay_fields[] = {
		"xid",         "id",           "key",    "headers",
		"traceparent", "content-type", "payload"
	};

	for (size_t i = 0; i < ARRAY_LEN(relay_fields); i++)
		if (bytes_equal(name, bytes_of(relay_fields[i])))
			return false;
	return true;
}

/* `fields` is the entry's array of names and values. E_NOMEM. */
static int redis_entry_read(struct treaty_event *e, const char *stream,
			    const char *entry, const redisReply *fields)
{
	struct bytes headers, type;
	struct buf position;
	int rc = consume_event_reserve_fields(e, fields->elements / 2);

	for (size_t i = 0; i + 1 < fields->elements && rc == OK; i += 2)
		rc = consume_event_add_field(e, text_of(fields->element[i]),
					     text_of(fields->element[i + 1]));
	buf_init(&position, &mem_heap);
	buf_printf(&position, "%s/%s", stream, entry);
	if (rc == OK)
		rc = buf_error(&position);
	if (rc == OK)
		rc = consume_event_identify(e, field_value(e, "xid"),
					    field_value(e, "id"),
					    buf_bytes(&position));
	if (rc == OK)
		rc = consume_event_set(e, &e->position, buf_bytes(&position));
	buf_fini(&position);
	if (rc == OK)
		rc = consume_event_set(e, &e->key, field_value(e, "key"));
	if (rc == OK)
		rc = consume_event_set(e, &e->traceparent,
				       field_value(e, "traceparent"));
	if (rc != OK)
		return rc;
	headers = field_value(e, "headers");
	if (json_valid(headers) && json_type(headers) == JSON_OBJECT)
		e->headers = headers;
	type = field_value(e, "content-type");
	if (!field_value(e, "payload").data) {
		e->content_type = BYTES("application/json");
		return set_payload_of_fields(e);
	}
	e->payload = field_value(e, "payload");
	if (type.data)
		e->content_type = type;
	else if (e->xid.len > 0) /* the relay omits this one */
		e->content_type = BYTES("application/json");
	consume_event_digest(e, is_content_field);
	return OK;
}

/* ---- reading and acknowledging ---- */

static void report_deleted(const struct source *s, const char *entry)
{
	LOG_ERROR("an entry was deleted before it was consumed",
		  LOG_S("consumer", s->c->group), LOG_S("stream", s->c->stream),
		  LOG_S("entry", entry));
	consumer_health_lost(s->c->health, 1);
}

static void queue_ack(struct source *s)
{
	const char *const argv[] = { "XACK", s->c->stream, s->c->group,
				     s->entry, NULL };

	redis_link_queue(&s->link, argv);
}

static bool read_ack(struct source *s)
{
	if (!redis_link_expect_ok(&s->link))
		return false;
	s->done = false;
	return true;
}

/* Acknowledges the last entry now, if that is due, instead of with the next read. */
static bool acknowledge(struct source *s)
{
	if (!s->done)
		return true;
	queue_ack(s);
	return read_ack(s);
}

/* Reads the entry after `after_id`, or a new one for ">". The previous entry's XACK
 * shares the pipeline, because Redis may fsync once per round trip. False if there is no
 * usable entry. */
static bool read_entry(struct source *s, struct treaty_event *e,
		       const char *after_id)
{
	char wait[16];
	const char *const argv[] = { "XREADGROUP", "GROUP",  s->c->group,
				     s->c->member, "COUNT",  "1",
				     "BLOCK",      wait,     "STREAMS",
				     s->c->stream, after_id, NULL };
	const redisReply *entries, *entry;
	redisReply *r;
	int rc = OK;

	(void)snprintf(wait, sizeof wait, "%d", SOURCE_WAIT_MS);
	if (s->done)
		queue_ack(s);
	redis_trim_queue_check(&s->trim, &s->link, s->c);
	redis_link_queue(&s->link, argv);
	redis_trim_queue_save(&s->trim, &s->link, s->c);
	if ((s->done && !read_ack(s)) ||
	    !redis_trim_read_check(&s->trim, &s->link, s->c))
		return false;
	r = redis_link_read(&s->link);
	if (!r || !redis_trim_read_save(&s->trim, &s->link, s->c)) {
		redis_reply_free(r);
		return false;
	}
	redis_link_mark_healthy(&s->link);
	entries = r->elements ? r->element[0]->element[1] : r;
	if (entries->elements == 0) {
		freeReplyObject(r);
		s->n_pending = 0;
		return false;
	}
	entry = entries->element[0];
	(void)snprintf(s->entry, sizeof s->entry, "%s", entry->element[0]->str);
	memcpy(s->last_read, s->entry, sizeof s->last_read);
	if (entry->element[1]->type == REDIS_REPLY_ARRAY) {
		rc = redis_entry_read(e, s->c->stream, s->entry,
				      entry->element[1]);
	} else {
		report_deleted(s, s->entry);
		s->done = true;
	}
	freeReplyObject(r);
	if (rc != OK)
		redis_link_end(&s->link, "out of memory for an event");
	return rc == OK && !s->done;
}

/* Rereads a pending entry and restores its attempt count. */
static bool read_pending(struct source *s, struct treaty_event *e)
{
	const char *const pending[] = { "XPENDING", s->c->stream, s->c->group,
					s->entry,   s->entry,     "1",
					NULL };
	redisReply *r;

	s->n_pending--;
	if (!read_entry(s, e, s->last_read))
		return false;
	r = redis_link_call(&s->link, pending);
	if (!r)
		return false;
	if (r->elements == 1)
		e->attempt = (uint64_t)r->element[0]->element[3]->integer;
	freeReplyObject(r);
	return true;
}

/* Claims the entries that have been idle for takeover_ms. */
static bool claim_idle_entries(struct source *s)
{
	char idle[16], from[48] = "0-0";
	const char *const argv[] = { "XAUTOCLAIM", s->c->stream, s->c->group,
				     s->c->member, idle,         from,
				     "COUNT",      "100",        "JUSTID",
				     NULL };
	size_t taken = 0;

	/* Otherwise our finished entry would count as lost if it is deleted by now. */
	if (!acknowledge(s))
		return false;
	(void)snprintf(idle, sizeof idle, "%" PRIu32, s->c->takeover_ms);
	do {
		redisReply *r = redis_link_call(&s->link, argv);

		if (!r)
			return false;
		(void)snprintf(from, sizeof from, "%s", r->element[0]->str);
		taken += r->element[1]->elements;
		/* Redis 7 drops deleted entries from the group, and names them. */
		for (size_t i = 0;
		     r->elements > 2 && i < r->element[2]->elements; i++)
			report_deleted(s, r->element[2]->element[i]->str);
		freeReplyObject(r);
	} while (strcmp(from, "0-0") != 0);
	s->claim_due_ms = clock_ms() + s->c->takeover_ms / 2;
	if (taken > 0)
		LOG_INFO("taking over events that another process has left",
			 LOG_S("consumer", s->c->group),
			 LOG_S("stream", s->c->stream), LOG_U("events", taken));
	return taken == 0 || count_pending(s);
}

/* Waits briefly if an entry from before this process started is still pending. Without
 * strict order, only a member that has sent no heartbeat since then counts. False if new
 * entries must not be read yet. */
static bool await_inherited(struct source *s)
{
	char idle[24], why[200];
	const char *const argv[] = { "XPENDING",   s->c->stream, s->c->group,
				     "IDLE",       idle,         "-",
				     s->inherited, "1",          NULL };
	const redisReply *entry;
	redisReply *r;

	if (!acknowledge(s))
		return false;
	(void)snprintf(idle, sizeof idle, "%" PRIu64,
		       s->c->strict_order || clock_ms() - s->started_ms <
						     CLOCK_SLACK_MS
			       ? 0
			       : clock_ms() - s->started_ms - CLOCK_SLACK_MS);
	r = redis_link_call(&s->link, argv);
	if (!r)
		return false;
	redis_link_mark_healthy(&s->link);
	if (r->elements == 0) {
		freeReplyObject(r);
		s->inherited[0] = '\0';
		consumer_health_event_resumed(s->c->health);
		return true;
	}
	entry = r->element[0];
	(void)snprintf(
		why, sizeof why,
		"member %.60s has it; it is taken over after takeover_ms without a sign of life",
		entry->element[1]->str);
	consumer_health_event_failed(s->c->health, TREATY_CONSUME_RETRYING,
				     entry->element[0]->str, why);
	if ((uint64_t)entry->element[2]->integer >= s->c->takeover_ms)
		s->claim_due_ms = 0;
	else
		(void)poll(NULL, 0, SOURCE_WAIT_MS / 4);
	freeReplyObject(r);
	return false;
}

static bool read_next(struct source *s, struct treaty_event *e)
{
	if (!ensure_session(s) ||
	    (clock_ms() >= s->claim_due_ms && !claim_idle_entries(s)))
		return false;
	if (s->n_pending > 0)
		return read_pending(s, e);
	return (!s->inherited[0] || await_inherited(s)) &&
	       read_entry(s, e, ">");
}

/* ---- struct source_kind ---- */

static bool redis_next(struct source *s, struct treaty_event *e)
{
	s->has_current = read_next(s, e);
	update_health(s);
	return s->has_current;
}

static void redis_heartbeat(struct source *s, uint64_t attempts_started)
{
	char count[24];
	const char *const argv[] = { "XCLAIM",     s->c->stream, s->c->group,
				     s->c->member, "0",          s->entry,
				     "RETRYCOUNT", count,        "JUSTID",
				     NULL };

	(void)snprintf(count, sizeof count, "%" PRIu64, attempts_started);
	if (ensure_session(s)) {
		redis_link_queue(&s->link, argv);
		if (redis_link_expect_ok(&s->link))
			redis_link_mark_healthy(&s->link);
	}
	update_health(s);
}

/* The position is "STREAM/ENTRY". */
static int redis_fetch(struct source *s, const char *position,
		       struct treaty_event *e)
{
	const char *slash = strrchr(position, '/');
	const char *entry = slash ? slash + 1 : position;
	const char *const argv[] = { "XRANGE", s->c->stream, entry, entry,
				     NULL };
	redisReply *r =
		ensure_session(s) ? redis_link_call(&s->link, argv) : NULL;
	int rc = E_NOTFOUND;

	if (!r) {
		treaty_event_error(e, s->link.error);
		return E_IO;
	}
	if (r->elements == 1)
		rc = redis_entry_read(e, s->c->stream, entry,
				      r->element[0]->element[1]);
	freeReplyObject(r);
	return rc;
}

/* Backdates the current entry, so that a successor need not wait takeover_ms. */
static void release_entry(struct source *s)
{
	char idle[16];
	const char *const argv[] = { "XCLAIM",     s->c->stream, s->c->group,
				     s->c->member, "0",          s->entry,
				     "IDLE",       idle,         "JUSTID",
				     NULL };

	(void)snprintf(idle, sizeof idle, "%" PRIu32, s->c->takeover_ms);
	redis_link_queue(&s->link, argv);
	(void)redis_link_expect_ok(&s->link);
}

static void redis_done(struct source *s)
{
	s->done = true;
	s->has_current = false;
}

static void redis_close(struct source *s)
{
	if (s->link.redis)
		(void)acknowledge(s);
	if (s->has_current && s->link.redis)
		release_entry(s);
	redis_link_fini(&s->link);
	mem_free(&mem_heap, s);
}

static int redis_open(struct source **out, const struct source_config *c,
		      struct buf *why)
{
	struct source *s = mem_alloc(&mem_heap, sizeof *s);
	int rc;

	if (!s)
		return E_NOMEM;
	s->c = c;
	rc = redis_link_init(&s->link, c, why);
	if (rc == OK)
		*out = s;
	else
		mem_free(&mem_heap, s);
	return rc;
}

const struct source_kind redis_source = {
	.scheme = "redis",
	.open = redis_open,
	.next = redis_next,
	.heartbeat = redis_heartbeat,
	.done = redis_done,
	.fetch = redis_fetch,
	.close = redis_close,
};
