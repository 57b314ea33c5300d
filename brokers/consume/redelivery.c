#include "brokers/consume/redelivery.h"

#include "base/json.h"
#include "base/os/clock.h"
#include "brokers/consume/event.h"

#include <pthread.h>

struct redelivery_queue {
	struct redelivery_queue *next; /* of all, locked by `all_lock` */
	struct treaty *t;
	char *name;
	pthread_mutex_t lock;
	pthread_cond_t changed; /* something came, or it was closed */
	bool taken;             /* by a consumer; locked, as are the next */
	bool open;
	struct list queue;
};

static pthread_mutex_t all_lock = PTHREAD_MUTEX_INITIALIZER;
static struct redelivery_queue *all;

/* ---- the agent's side ---- */

int redelivery_unwrap(struct treaty_event *e, const struct treaty_delivery *d,
		      bool *final)
{
	const char *type = treaty_delivery_content_type(d);
	struct bytes payload;

	payload.data = (const uint8_t *)treaty_delivery_bytes(d, &payload.len);
	if ((strcmp(type, "application/json") != 0 &&
	     strcmp(type, EVENT_REFERENCE) != 0) ||
	    !json_valid(payload))
		return E_INVALID;
	return consume_event_unwrap(e, payload, final);
}

/* Whether this delivery is answered already: see redelivery.h. */
static bool carry_over(struct treaty_delivery *d,
		       enum treaty_msg_answer *answer)
{
	struct treaty_event e;
	bool final, is_first = false;

	if (treaty_delivery_attempt(d) != 1)
		return false;
	consume_event_init(&e, "", NULL);
	if (redelivery_unwrap(&e, d, &final) == OK) {
		treaty_delivery_error(d, e.error);
		*answer = final ? TREATY_MSG_REFUSED : TREATY_MSG_RETRY;
		is_first = true;
	}
	consume_event_fini(&e);
	return is_first;
}

static enum treaty_msg_answer on_message(void *ctx, struct treaty_delivery *d)
{
	const char *trace = treaty_traceparent();
	enum treaty_msg_answer answer = TREATY_MSG_IN_PROGRESS;
	struct redelivery_queue *l = ctx;
	struct redelivery *redelivery;

	if (carry_over(d, &answer))
		return answer;
	redelivery = mem_alloc(&mem_heap, sizeof *redelivery);
	if (!redelivery)
		return answer;
	list_init(&redelivery->link);
	redelivery->delivery = d;
	if (trace && strlen(trace) < sizeof redelivery->traceparent)
		memcpy(redelivery->traceparent, trace, strlen(trace) + 1);
	(void)pthread_mutex_lock(&l->lock);
	if (l->open && treaty_delivery_later(d) == TREATY_OK) {
		list_append(&l->queue, &redelivery->link);
		(void)pthread_cond_signal(&l->changed);
		answer = TREATY_MSG_LATER;
	}
	(void)pthread_mutex_unlock(&l->lock);
	if (answer != TREATY_MSG_LATER)
		mem_free(&mem_heap, redelivery);
	return answer;
}

/* ---- opening ---- */

static struct redelivery_queue *find(const struct treaty *t, const char *name)
{
	struct redelivery_queue *l = all;

	while (l && (l->t != t || strcmp(l->name, name) != 0))
		l = l->next;
	return l;
}

static struct redelivery_queue *redelivery_queue_new(struct treaty *t,
						     const char *name)
{
	struct redelivery_queue *l = mem_alloc(&mem_heap, sizeof *l);

	if (!l)
		return NULL;
	l->t = t;
	l->name = mem_text(&mem_heap, bytes_of(name));
	if (!l->name) {
		mem_free(&mem_heap, l);
		return NULL;
	}
	list_init(&l->queue);
	REQUIRE(pthread_mutex_init(&l->lock, NULL) == 0);
	clock_cond_init(&l->changed);
	return l;
}

static void redelivery_queue_free(struct redelivery_queue *l)
{
	(void)pthread_cond_destroy(&l->changed);
	(void)pthread_mutex_destroy(&l->lock);
	mem_free(&mem_heap, l->name);
	mem_free(&mem_heap, l);
}

/* False: somebody has it, perhaps one who is about to end. */
static bool take(struct redelivery_queue *l)
{
	bool is_free;

	(void)pthread_mutex_lock(&l->lock);
	is_free = !l->taken;
	if (is_free)
		l->taken = l->open = true;
	(void)pthread_mutex_unlock(&l->lock);
	return is_free;
}

void redelivery_queue_release(struct redelivery_queue *l)
{
	(void)pthread_mutex_lock(&l->lock);
	l->taken = l->open = false;
	(void)pthread_mutex_unlock(&l->lock);
}

/* Under `all_lock`. */
static int offer(struct redelivery_queue **out, struct treaty *t,
		 const char *name, const char **why)
{
	const struct treaty_msg_consumer consumer = { .size = sizeof consumer,
						      .any_payload = true,
						      .on_message =
							      on_message };
	struct redelivery_queue *known = find(t, name);
	struct redelivery_queue *l =
		known ? known : redelivery_queue_new(t, name);
	int rc;

	*why = "out of memory";
	if (!l)
		return E_NOMEM;
	*why = "this handle has a consumer of that name already";
	if (!take(l))
		return E_STATE;
	rc = treaty_msg_consumer_add(t, name, &consumer, l);
	if (rc == TREATY_E_STATE && known)
		rc = TREATY_OK; /* it is still offered */
	if (rc == TREATY_OK) {
		if (!known) {
			l->next = all;
			all = l;
		}
		*out = l;
		return OK;
	}
	*why = treaty_last_error();
	if (known)
		redelivery_queue_release(l);
	else
		redelivery_queue_free(l);
	return rc;
}

int redelivery_queue_open(struct redelivery_queue **out, struct treaty *t,
			  const char *name, const char **why)
{
	int rc;

	(void)pthread_mutex_lock(&all_lock);
	rc = offer(out, t, name, why);
	(void)pthread_mutex_unlock(&all_lock);
	return rc;
}

void redelivery_queue_close(struct redelivery_queue *l)
{
	(void)pthread_mutex_lock(&l->lock);
	l->open = false;
	(void)pthread_cond_broadcast(&l->changed);
	LIST_EACH(node, &l->queue) {
		list_remove(node);
		redelivery_end(CONTAINER_OF(node, struct redelivery, link),
			       TREATY_MSG_IN_PROGRESS, NULL);
	}
	(void)pthread_mutex_unlock(&l->lock);
}

/* ---- the consumer's side ---- */

bool redelivery_queue_take(struct redelivery_queue *l, uint64_t until_ms,
			   struct redelivery **out)
{
	const struct timespec until = clock_timespec_ms(until_ms);
	struct list *node;
	int rc = 0;
	bool open;

	(void)pthread_mutex_lock(&l->lock);
	while (l->open && list_empty(&l->queue) && rc == 0)
		rc = pthread_cond_timedwait(&l->changed, &l->lock, &until);
	open = l->open;
	node = list_first(&l->queue);
	if (node)
		list_remove(node);
	(void)pthread_mutex_unlock(&l->lock);
	*out = node ? CONTAINER_OF(node, struct redelivery, link) : NULL;
	return open;
}

void redelivery_end(struct redelivery *redelivery,
		    enum treaty_msg_answer answer, const char *error)
{
	if (error && *error)
		treaty_delivery_error(redelivery->delivery, error);
	/* Closed: Treaty asks again, which is all that can be done. */
	(void)treaty_delivery_answer(redelivery->delivery, answer);
	mem_free(&mem_heap, redelivery);
}
