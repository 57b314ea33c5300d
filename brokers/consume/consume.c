#include "base/backoff.h"
#include "brokers/consume/consumer.h"

#include "base/log.h"
#include "base/os/clock.h"

#include <stdio.h>

/*
 * The consumer's thread. It retries each event from the broker until the handler
 * succeeds or the coordinator has stored the event, and only then reads the next.
 * Between events and during backoff it serves the coordinator's redeliveries.
 */

#define HEARTBEAT_MS 1000

static enum treaty_msg_answer call_handler(struct treaty_consume *c,
					   struct treaty_event *e)
{
	enum treaty_msg_answer answer;

	e->error[0] = '\0';
	treaty_set_traceparent(e->traceparent.len ? treaty_event_traceparent(e)
						  : NULL);
	answer = c->o.on_event(c->o.ctx, e);
	treaty_set_traceparent(NULL);
	if (answer == TREATY_MSG_DONE)
		return answer;
	if (answer < TREATY_MSG_RETRY || answer > TREATY_MSG_IN_PROGRESS) {
		treaty_event_error(e, "on_event gave an answer that means "
				      "nothing here");
		answer = TREATY_MSG_RETRY;
	}
	return answer;
}

/* Reads a message that was sent to this consumer directly, without a broker. */
static int read_direct(struct treaty_event *e, const struct treaty_delivery *d)
{
	struct bytes payload;
	int rc;

	consume_event_clear(e);
	e->attempt = treaty_delivery_attempt(d);
	e->tombstone = treaty_delivery_is_tombstone(d);
	payload.data = (const uint8_t *)treaty_delivery_bytes(d, &payload.len);
	rc = consume_event_set(e, &e->payload, payload);
	if (rc == OK)
		rc = consume_event_set(
			e, &e->content_type,
			bytes_of(treaty_delivery_content_type(d)));
	if (rc == OK)
		rc = consume_event_set(
			e, &e->key, bytes_of(treaty_delivery_message_key(d)));
	if (rc == OK)
		rc = consume_event_set(e, &e->headers,
				       bytes_of(treaty_delivery_headers(d)));
	if (rc == OK)
		rc = consume_event_identify(e, bytes_of(treaty_delivery_xid(d)),
					    bytes_of(treaty_delivery_key(d)),
					    BYTES(""));
	return rc;
}

/* Replaces a reference with the event that it names. E_NOTFOUND: the broker has
 * deleted that event. On any error, e->error says why. */
static int resolve_reference(struct treaty_consume *c, struct treaty_event *e)
{
	char *position = mem_text(&mem_heap, e->position);
	const uint64_t attempt = e->attempt;
	char digest[sizeof e->digest];
	int rc;

	if (!position)
		return E_NOMEM;
	memcpy(digest, e->digest, sizeof digest);
	consume_event_clear(e);
	rc = c->kind->fetch(c->source, position, e);
	if (rc == OK)
		consume_event_complete(e);
	if (rc == OK && strcmp(digest, e->digest) != 0)
		rc = E_NOTFOUND;
	if (rc == E_NOTFOUND)
		(void)snprintf(
			e->error, sizeof e->error,
			"the event was too large to be stored in the coordinator, and the broker no longer has it at %.400s; recover it from its producer",
			position);
	e->attempt = attempt;
	mem_free(&mem_heap, position);
	return rc;
}

/* Runs the handler on a redelivered event or a direct message. */
static void handle_redelivery(struct treaty_consume *c,
			      struct redelivery *redelivery)
{
	const struct treaty_delivery *d = redelivery->delivery;
	enum treaty_msg_answer answer = TREATY_MSG_IN_PROGRESS;
	struct treaty_event *e = &c->redelivered;
	bool final;
	int rc;

	consume_event_clear(e);
	e->attempt = 0;
	rc = redelivery_unwrap(e, d, &final);
	e->attempt += treaty_delivery_attempt(d) - 1;
	if (rc == E_INVALID) {
		rc = read_direct(e, d);
	} else if (rc == OK && e->position.len > 0) {
		rc = resolve_reference(c, e);
		answer = rc == E_NOTFOUND ? TREATY_MSG_REFUSED
					  : TREATY_MSG_RETRY;
	}
	if (rc == OK && redelivery->traceparent[0])
		rc = consume_event_set(e, &e->traceparent,
				       bytes_of(redelivery->traceparent));
	if (rc == OK) {
		consume_event_complete(e);
		answer = call_handler(c, e);
	}
	redelivery_end(redelivery, answer, e->error);
}

/* Serves redeliveries for `ms`, but returns in time for the broker's heartbeat. False on
 * shutdown. */
static bool serve_redeliveries(struct treaty_consume *c, uint64_t ms)
{
	uint64_t now = clock_ms(), until = now + ms;
	struct redelivery *redelivery;

	consumer_health_publish(&c->health);
	while (redelivery_queue_take(c->redeliveries, until, &redelivery)) {
		if (redelivery)
			handle_redelivery(c, redelivery);
		if (!redelivery || clock_ms() - now >= HEARTBEAT_MS)
			return true;
	}
	return false;
}

/* Waits for the next retry while sending heartbeats. False on shutdown, which leaves the
 * event in the broker. */
static bool wait_backoff(struct treaty_consume *c)
{
	uint64_t left = c->pause_ms;

	c->pause_ms = backoff_next(left, 0, c->o.pause_max_ms);
	while (left > 0) {
		uint64_t part = left < HEARTBEAT_MS ? left : HEARTBEAT_MS;

		if (!serve_redeliveries(c, part))
			return false;
		c->kind->heartbeat(c->source, c->attempts_started);
		left -= part;
	}
	return true;
}

/* True if the coordinator has no record of the message, so resubmitting is pointless. */
static bool is_forgotten(struct treaty_consume *c, struct treaty_msg *m)
{
	int status;
	int rc = treaty_status(c->t, treaty_msg_xid(m), &status);

	return rc == TREATY_E_NOTFOUND || rc == TREATY_E_UNKNOWN;
}

/* Submitting is idempotent, so it is retried when a reply is lost. If the outcome stays
 * unknown, the caller hands the event over again: a duplicate is better than a loss. */
static int submit_handover(struct treaty_consume *c, struct treaty_msg *m)
{
	int rc = treaty_msg_submit(m);

	while ((rc == TREATY_E_UNKNOWN || rc == TREATY_E_TIMEOUT) &&
	       wait_backoff(c)) {
		rc = treaty_msg_submit(m);
		if (rc == TREATY_E_UNKNOWN && is_forgotten(c, m))
			break;
	}
	return rc;
}

static int send_handover(struct treaty_consume *c, bool final, bool reference)
{
	const struct treaty_msg_options o = { .size = sizeof o,
					      .name = c->o.name };
	const uint64_t none = 0;
	char key[129];
	struct treaty_msg_delivery d = {
		.size = sizeof d,
		.to = c->o.name,
		.schedule_ms = c->o.n_schedule ? c->o.schedule_ms : &none,
		.n_schedule = c->o.n_schedule ? c->o.n_schedule : 1,
		.key = key,
	};
	struct treaty_msg *m = NULL;
	bool refused = false;
	struct buf json;
	int rc;

	consume_event_message_key(&c->event, key);
	buf_init(&json, &mem_heap);
	if (reference) {
		consume_event_wrap_reference(&json, &c->event, final);
		d.bytes = buf_bytes(&json).data;
		d.n_bytes = json.len;
		d.content_type = EVENT_REFERENCE;
	} else {
		consume_event_wrap(&json, &c->event, final);
		d.payload = buf_text(&json);
	}
	rc = buf_error(&json);
	if (rc == OK)
		rc = treaty_msg_prepare(c->t, &o, &m);
	if (rc == TREATY_OK) {
		rc = treaty_msg_add(m, &d, NULL);
		if (rc == TREATY_OK)
			rc = submit_handover(c, m);
		else
			refused = true;
	}
	/* Save the error before the next call overwrites it. */
	(void)snprintf(c->handover_error, sizeof c->handover_error, "%s",
		       rc == E_NOMEM ? "out of memory" : treaty_last_error());
	if (refused)
		(void)treaty_msg_abort(m, "it could not be added");
	treaty_msg_free(m);
	buf_fini(&json);
	return rc;
}

/* TREATY_E_LIMIT also covers transient limits. Only the text says which one applies. */
static bool is_too_large(const struct treaty_consume *c, int rc)
{
	return rc == TREATY_E_LIMIT &&
	       (strstr(c->handover_error, "application_data_max") ||
		strstr(c->handover_error, "message_max"));
}

/* The dead letter has to tell the operator that the broker holds the only copy. */
static void note_reference(struct treaty_event *e)
{
	char text[2 * EVENT_ERROR_MAX];

	(void)snprintf(
		text, sizeof text,
		"%.500s (the event is too large for the coordinator and stays in the broker at %.300s; replay it before the broker deletes it)",
		e->error[0] ? e->error : "on_event gave no reason",
		(const char *)e->position.data);
	treaty_event_error(e, text);
}

static void record_attempts(struct treaty_consume *c, uint64_t n)
{
	c->attempts_started = n;
	c->kind->heartbeat(c->source, n);
}

/* Hands the current event to the coordinator, retrying until success or shutdown. */
static void hand_over(struct treaty_consume *c, bool final)
{
	struct treaty_event *e = &c->event;
	bool reference = false;

	c->pause_ms = c->o.pause_first_ms;
	do {
		int rc = send_handover(c, final, reference);

		if (!reference && is_too_large(c, rc)) {
			reference = true;
			note_reference(e);
			rc = send_handover(c, final, reference);
		}
		if (rc == OK) {
			c->kind->done(c->source);
			consumer_health_event_ended(&c->health, true);
			LOG_WARN("an event waits in Treaty now",
				 LOG_S("consumer", c->o.name),
				 LOG_B("event", e->id),
				 LOG_S("error", e->error));
			return;
		}
		LOG_WARN("Treaty does not have an event yet, trying on",
			 LOG_S("consumer", c->o.name), LOG_B("event", e->id),
			 LOG_S("error", c->handover_error));
		consumer_health_event_failed(&c->health, TREATY_CONSUME_BLOCKED,
					     treaty_event_id(e),
					     c->handover_error);
	} while (wait_backoff(c));
}

static void log_failed_attempt(const struct treaty_consume *c)
{
	const struct treaty_event *e = &c->event;

	LOG_WARN("an event is not done", LOG_S("consumer", c->o.name),
		 LOG_B("event", e->id), LOG_U("attempt", e->attempt),
		 LOG_S("error", e->error[0] ? e->error : "it gave no reason"));
}

/* Classifies an event that arrives with its attempts exhausted. The process died either
 * in the last attempt or, if one more was counted, during the handover. True in the
 * first case: a retry could kill the next process too. */
static bool is_poison_event(struct treaty_consume *c)
{
	const uint64_t exhausted = (uint64_t)c->o.attempts_max + 1;
	bool died_in_handler = c->event.attempt == exhausted;

	treaty_event_error(
		&c->event,
		died_in_handler
			? "the program ended in the last attempt, and reasons of earlier ones with it"
			: "the program ended before Treaty had the event, and the reason with it");
	c->event.attempt = exhausted;
	return died_in_handler;
}

static void process_event(struct treaty_consume *c)
{
	const uint64_t max = c->o.attempts_max;
	struct treaty_event *e = &c->event;
	bool final = e->attempt > max && is_poison_event(c);

	consume_event_complete(e);
	c->pause_ms = c->o.pause_first_ms;
	while (e->attempt <= max) {
		enum treaty_msg_answer answer = call_handler(c, e);

		if (answer == TREATY_MSG_DONE) {
			c->kind->done(c->source);
			consumer_health_event_ended(&c->health, false);
			return;
		}
		consumer_health_event_failed(
			&c->health, TREATY_CONSUME_RETRYING, treaty_event_id(e),
			e->error[0] ? e->error : "on_event gave no reason");
		if (answer != TREATY_MSG_IN_PROGRESS) {
			log_failed_attempt(c);
			e->attempt++;
		}
		final = answer == TREATY_MSG_REFUSED;
		if (final || e->attempt > max)
			break;
		c->attempts_started = e->attempt - 1;
		if (!wait_backoff(c))
			return;
		record_attempts(c, e->attempt);
	}
	record_attempts(c, final ? e->attempt - 1 : e->attempt);
	hand_over(c, final || c->o.n_schedule == 0);
}

void *consumer_thread(void *arg)
{
	struct treaty_consume *c = arg;

	while (serve_redeliveries(c, 0)) {
		consume_event_clear(&c->event);
		if (c->kind->next(c->source, &c->event))
			process_event(c);
	}
	return NULL;
}
