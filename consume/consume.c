#include "consume/consumer.h"

#include "base/log.h"
#include "relay/clock.h"

/*
 * One thread takes an event from the broker, tries it until it is done or
 * Treaty has it, and only then the next one. While it pauses, and between two
 * events, it serves what comes back from Treaty.
 */

#define ALIVE_MS 1000

static enum treaty_msg_answer try(struct treaty_consume *c,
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

/* An event that waited in Treaty, or a message that somebody sent to this name
 * without a broker. */
static void serve(struct treaty_consume *c, struct letter *letter)
{
	const struct treaty_delivery *d = letter->delivery;
	struct bytes payload = bytes_of(treaty_delivery_payload(d));
	struct treaty_event *e = &c->back;
	enum treaty_msg_answer answer;
	bool final;
	int rc;

	consume_event_clear(e);
	e->attempt = 0;
	rc = consume_event_unwrap(e, payload, &final);
	if (rc == OK) {
		e->attempt += treaty_delivery_attempt(d) - 1;
	} else if (rc == E_INVALID) {
		consume_event_clear(e);
		e->attempt = treaty_delivery_attempt(d);
		rc = consume_event_set(e, &e->payload, payload);
		if (rc == OK)
			rc = consume_event_set(
				e, &e->key,
				bytes_of(treaty_delivery_message_key(d)));
		if (rc == OK)
			rc = consume_event_set(
				e, &e->headers,
				bytes_of(treaty_delivery_headers(d)));
		if (rc == OK)
			rc = consume_event_identify(
				e, bytes_of(treaty_delivery_xid(d)),
				bytes_of(treaty_delivery_key(d)), BYTES(""));
	}
	if (rc == OK && letter->traceparent[0])
		rc = consume_event_set(e, &e->traceparent,
				       bytes_of(letter->traceparent));
	answer = rc == OK ? try(c, e) : TREATY_MSG_IN_PROGRESS;
	letter_end(letter, answer, e->error);
}

/* Serve what comes from Treaty for so long. However much that is, the broker is
 * to hear of us. False: the end. */
static bool attend(struct treaty_consume *c, uint64_t ms)
{
	uint64_t now = clock_ms(), until = now + ms;
	struct letter *letter;

	while (letters_take(c->letters, until, &letter)) {
		if (letter)
			serve(c, letter);
		if (!letter || clock_ms() - now >= ALIVE_MS)
			return true;
	}
	return false;
}

/* Pause, with signs of life. False: the end; the event stays with the broker. */
static bool again(struct treaty_consume *c)
{
	uint64_t left = c->pause_ms;

	c->pause_ms =
		left * 2 < c->o.pause_max_ms ? left * 2 : c->o.pause_max_ms;
	while (left > 0) {
		uint64_t part = left < ALIVE_MS ? left : ALIVE_MS;

		if (!attend(c, part))
			return false;
		c->kind->keep(c->source, c->begun);
		left -= part;
	}
	return true;
}

/* The coordinator answers, and has no record: another submit would tell no more. */
static bool is_forgotten(struct treaty_consume *c, struct treaty_msg *m)
{
	int status;
	int rc = treaty_status(c->t, treaty_msg_xid(m), &status);

	return rc == TREATY_E_NOTFOUND || rc == TREATY_E_UNKNOWN;
}

/* Submitted is submitted, even if the first answers are lost. If the outcome stays
 * unknown the caller hands the event over again: twice is better than never. */
static int submit(struct treaty_consume *c, struct treaty_msg *m)
{
	int rc = treaty_msg_submit(m);

	while ((rc == TREATY_E_UNKNOWN || rc == TREATY_E_TIMEOUT) && again(c)) {
		rc = treaty_msg_submit(m);
		if (rc == TREATY_E_UNKNOWN && is_forgotten(c, m))
			break;
	}
	return rc;
}

static int send(struct treaty_consume *c, const char *payload)
{
	const struct treaty_msg_options o = { .size = sizeof o,
					      .name = c->o.name };
	const uint64_t none = 0;
	char key[129];
	const struct treaty_msg_delivery d = {
		.size = sizeof d,
		.to = c->o.name,
		.payload = payload,
		.schedule_ms = c->o.n_schedule ? c->o.schedule_ms : &none,
		.n_schedule = c->o.n_schedule ? c->o.n_schedule : 1,
		.key = key,
	};
	struct treaty_msg *m = NULL;
	int rc = treaty_msg_prepare(c->t, &o, &m);

	consume_event_message_key(&c->event, key);
	if (rc == TREATY_OK) {
		rc = treaty_msg_add(m, &d, NULL);
		if (rc == TREATY_OK)
			rc = submit(c, m);
		else
			(void)treaty_msg_abort(m, "it could not be added");
	}
	treaty_msg_free(m);
	return rc;
}

static void set_begun(struct treaty_consume *c, uint64_t n)
{
	c->begun = n;
	c->kind->keep(c->source, n);
}

/* To Treaty, until it has it. */
static void hand_over(struct treaty_consume *c, bool final)
{
	struct treaty_event *e = &c->event;
	struct buf json;
	int rc;

	c->pause_ms = c->o.pause_first_ms;
	do {
		buf_init(&json, &mem_heap);
		consume_event_wrap(&json, e, final);
		rc = buf_error(&json) == OK ? send(c, buf_text(&json))
					    : E_NOMEM;
		buf_fini(&json);
		if (rc == OK) {
			c->kind->done(c->source);
			LOG_WARN("an event waits in Treaty now",
				 LOG_S("consumer", c->o.name),
				 LOG_B("event", e->id),
				 LOG_S("error", e->error));
			return;
		}
		LOG_WARN("Treaty does not have an event yet, trying on",
			 LOG_S("consumer", c->o.name), LOG_B("event", e->id),
			 LOG_S("error", rc == E_NOMEM ? "out of memory"
						      : treaty_last_error()));
	} while (again(c));
}

static void say_failed(const struct treaty_consume *c)
{
	const struct treaty_event *e = &c->event;

	LOG_WARN("an event is not done", LOG_S("consumer", c->o.name),
		 LOG_B("event", e->id), LOG_U("attempt", e->attempt),
		 LOG_S("error", e->error[0] ? e->error : "it gave no reason"));
}

/* The program has ended since, and all attempts are used up: in the last one, or,
 * if one more was counted, on the way to Treaty. True: it is not to be tried
 * again, as it would end the next one, too. */
static bool ends_programs(struct treaty_consume *c)
{
	const uint64_t used_up = (uint64_t)c->o.attempts_max + 1;
	bool in_the_last = c->event.attempt == used_up;

	treaty_event_error(
		&c->event,
		in_the_last
			? "the program ended in the last attempt, and reasons of earlier ones with it"
			: "the program ended before Treaty had the event, and the reason with it");
	c->event.attempt = used_up;
	return in_the_last;
}

static void consume(struct treaty_consume *c)
{
	const uint64_t max = c->o.attempts_max;
	struct treaty_event *e = &c->event;
	bool final = e->attempt > max && ends_programs(c);

	c->pause_ms = c->o.pause_first_ms;
	while (e->attempt <= max) {
		enum treaty_msg_answer answer = try(c, e);

		if (answer == TREATY_MSG_DONE) {
			c->kind->done(c->source);
			return;
		}
		if (answer != TREATY_MSG_IN_PROGRESS) {
			say_failed(c);
			e->attempt++;
		}
		final = answer == TREATY_MSG_REFUSED;
		if (final || e->attempt > max)
			break;
		c->begun = e->attempt - 1;
		if (!again(c))
			return;
		set_begun(c, e->attempt);
	}
	set_begun(c, final ? e->attempt - 1 : e->attempt);
	hand_over(c, final || c->o.n_schedule == 0);
}

void *consumer_work(void *arg)
{
	struct treaty_consume *c = arg;

	while (attend(c, 0)) {
		consume_event_clear(&c->event);
		if (c->kind->next(c->source, &c->event))
			consume(c);
	}
	return NULL;
}
