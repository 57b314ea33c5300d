#include "brokers/consume/health.h"

#include "base/buf.h"
#include "base/os/clock.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>

#define PUBLISH_EVERY_MS 1000
/* Shorter runs of retries are not reported to operators. */
#define RETRYING_QUIET_MS 5000
/* A loss is a single event, so it stays visible for this long. */
#define LOST_SHOWN_MS 3600000

/* `lock` guards every struct consumer_health. `publishing` keeps reports in order, and is
 * taken first. A log callback may take `lock` while libtreaty holds its own. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_mutex_t publishing = PTHREAD_MUTEX_INITIALIZER;
static struct list consumers = { &consumers, &consumers };

static enum treaty_consume_state state_of(const struct consumer_health *h)
{
	return h->broker == TREATY_CONSUME_DISCONNECTED ||
			       h->event == TREATY_CONSUME_RUNNING
		       ? h->broker
		       : h->event;
}

static const char *error_of(const struct consumer_health *h)
{
	return h->broker == TREATY_CONSUME_DISCONNECTED ? h->broker_error
							: h->event_error;
}

/* Needs the lock. */
static void set_state(struct consumer_health *h,
		      enum treaty_consume_state *part,
		      enum treaty_consume_state value)
{
	enum treaty_consume_state before = state_of(h);

	*part = value;
	if (state_of(h) != before)
		h->changed_ms = clock_ms();
}

/* ---- operators ---- */

static void put_problem(struct buf *out, const struct consumer_health *h,
			uint64_t now)
{
	enum treaty_consume_state state = state_of(h);

	if (state == TREATY_CONSUME_DISCONNECTED ||
	    state == TREATY_CONSUME_BLOCKED ||
	    (state == TREATY_CONSUME_RETRYING &&
	     now - h->changed_ms >= RETRYING_QUIET_MS))
		buf_printf(out, "%sconsumer %s is %s: %s", out->len ? "; " : "",
			   h->name, treaty_consume_state_text((int)state),
			   error_of(h));
	if (h->lost > 0 && now - h->lost_ms < LOST_SHOWN_MS)
		buf_printf(out,
			   "%sconsumer %s lost at least %" PRIu64
			   " events: the broker deleted them unread",
			   out->len ? "; " : "", h->name, h->lost);
}

static void report_problems(struct treaty *t)
{
	struct buf text;
	uint64_t now;

	buf_init(&text, &mem_heap);
	(void)pthread_mutex_lock(&publishing);
	(void)pthread_mutex_lock(&lock);
	now = clock_ms();
	LIST_EACH(node, &consumers) {
		const struct consumer_health *h =
			CONTAINER_OF(node, struct consumer_health, link);

		if (h->t == t)
			put_problem(&text, h, now);
	}
	(void)pthread_mutex_unlock(&lock);
	if (buf_error(&text) == OK)
		(void)treaty_report_problem(t, buf_text(&text));
	(void)pthread_mutex_unlock(&publishing);
	buf_fini(&text);
}

void consumer_health_publish(struct consumer_health *h)
{
	uint64_t now = clock_ms();

	if (now - h->published_ms < PUBLISH_EVERY_MS)
		return;
	h->published_ms = now;
	report_problems(h->t);
}

/* ---- changes ---- */

void consumer_health_init(struct consumer_health *h, struct treaty *t,
			  const char *name)
{
	*h = (struct consumer_health){ .t = t,
				       .name = name,
				       .broker = TREATY_CONSUME_STARTING,
				       .event = TREATY_CONSUME_RUNNING,
				       .changed_ms = clock_ms() };
	list_init(&h->link);
	(void)pthread_mutex_lock(&lock);
	list_append(&consumers, &h->link);
	(void)pthread_mutex_unlock(&lock);
}

void consumer_health_fini(struct consumer_health *h)
{
	(void)pthread_mutex_lock(&lock);
	list_remove(&h->link);
	(void)pthread_mutex_unlock(&lock);
	if (h->published_ms)
		report_problems(h->t);
}

void consumer_health_broker(struct consumer_health *h, const char *error)
{
	(void)pthread_mutex_lock(&lock);
	if (error)
		(void)snprintf(h->broker_error, sizeof h->broker_error, "%s",
			       error);
	set_state(h, &h->broker,
		  error ? TREATY_CONSUME_DISCONNECTED : TREATY_CONSUME_RUNNING);
	(void)pthread_mutex_unlock(&lock);
}

bool consumer_health_broker_is_up(const struct consumer_health *h)
{
	bool healthy;

	(void)pthread_mutex_lock(&lock);
	healthy = h->broker == TREATY_CONSUME_RUNNING;
	(void)pthread_mutex_unlock(&lock);
	return healthy;
}

void consumer_health_event_failed(struct consumer_health *h,
				  enum treaty_consume_state state,
				  const char *id, const char *error)
{
	(void)pthread_mutex_lock(&lock);
	(void)snprintf(h->event_error, sizeof h->event_error,
		       "event %.80s: %.160s", id, error);
	set_state(h, &h->event, state);
	(void)pthread_mutex_unlock(&lock);
}

void consumer_health_event_resumed(struct consumer_health *h)
{
	(void)pthread_mutex_lock(&lock);
	h->event_error[0] = '\0';
	set_state(h, &h->event, TREATY_CONSUME_RUNNING);
	(void)pthread_mutex_unlock(&lock);
}

void consumer_health_event_ended(struct consumer_health *h, bool handed_over)
{
	consumer_health_event_resumed(h);
	(void)pthread_mutex_lock(&lock);
	h->handed_over += handed_over;
	h->done += !handed_over;
	(void)pthread_mutex_unlock(&lock);
}

void consumer_health_lost(struct consumer_health *h, uint64_t n)
{
	(void)pthread_mutex_lock(&lock);
	h->lost += n;
	h->lost_ms = clock_ms();
	(void)pthread_mutex_unlock(&lock);
}

/* ---- the program ---- */

void consumer_health_read(const struct consumer_health *h,
			  struct treaty_consume_health *out)
{
	(void)pthread_mutex_lock(&lock);
	*out = (struct treaty_consume_health){
		.state = state_of(h),
		.state_ms = clock_ms() - h->changed_ms,
		.done = h->done,
		.handed_over = h->handed_over,
		.lost = h->lost,
	};
	(void)snprintf(out->error, sizeof out->error, "%s", error_of(h));
	(void)pthread_mutex_unlock(&lock);
}

const char *treaty_consume_state_text(int state)
{
	static const char *const texts[] = {
		[TREATY_CONSUME_STARTING] = "starting",
		[TREATY_CONSUME_RUNNING] = "running",
		[TREATY_CONSUME_RETRYING] = "retrying",
		[TREATY_CONSUME_BLOCKED] = "blocked",
		[TREATY_CONSUME_DISCONNECTED] = "disconnected",
	};

	return state >= 0 && (size_t)state < ARRAY_LEN(texts) ? texts[state]
							      : "unknown";
}
