#include "brokers/consume/redelivery.h"

#include "base/json.h"
#include "base/os/clock.h"
#include "brokers/consume/event.h"

#include <pthread.h>

struct redelivery_queue {
	struct redelivery_queue *next; /* protected by queues_lock */
	struct treaty *t;
	char *name;
	pthread_mutex_t lock;
	pthread_cond_t changed; /* on a new delivery, and on close */
	bool claimed; /* by a consumer; `lock` protects this and the rest */
	bool open;
	struct list queue;
};

static pthread_mutex_t queues_lock = PTHREAD_MUTEX_INITIALIZER;
static struct redelivery_queue *queues;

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

/* True if this is the first delivery after a handover (redelivery.h). Sets *answer. */
static bool answer_first_delivery(struct treaty_delivery *d,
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
	struct redelivery_queue *q = ctx;
	struct redelivery *redelivery;

	if (answer_first_delivery(d, &answer))
		return answer;
	redelivery = mem_alloc(&mem_heap, sizeof *redelivery);
	if (!redelivery)
		return answer;
	list_init(&redelivery->link);
	redelivery->delivery = d;
	if (trace && strlen(trace) < sizeof redelivery->traceparent)
		memcpy(redelivery->traceparent, trace, strlen(trace) + 1);
	(void)pthread_mutex_lock(&q->lock);
	if (q->open && treaty_delivery_later(d) == TREATY_OK) {
		list_append(&q->queue, &redelivery->link);
		(void)pthread_cond_signal(&q->changed);
		answer = TREATY_MSG_LATER;
	}
	(void)pthread_mutex_unlock(&q->lock);
	if (answer != TREATY_MSG_LATER)
		mem_free(&mem_heap, redelivery);
	return answer;
}

/* ---- opening ---- */

static struct redelivery_queue *find_queue(const struct treaty *t,
					   const char *name)
{
	struct redelivery_queue *q = queues;

	while (q && (q->t != t || strcmp(q->name, name) != 0))
		q = q->next;
	return q;
}

static struct redelivery_queue *redelivery_queue_new(struct treaty *t,
						     const char *name)
{
	struct redelivery_queue *q = mem_alloc(&mem_heap, sizeof *q);

	if (!q)
		return NULL;
	q->t = t;
	q->name = mem_text(&mem_heap, bytes_of(name));
	if (!q->name) {
		mem_free(&mem_heap, q);
		return NULL;
	}
	list_init(&q->queue);
	REQUIRE(pthread_mutex_init(&q->lock, NULL) == 0);
	clock_cond_init(&q->changed);
	return q;
}

static void redelivery_queue_free(struct redelivery_queue *q)
{
	(void)pthread_cond_destroy(&q->changed);
	(void)pthread_mutex_destroy(&q->lock);
	mem_free(&mem_heap, q->name);
	mem_free(&mem_heap, q);
}

/* False if another consumer has the queue, even one that is closing. */
static bool claim_queue(struct redelivery_queue *q)
{
	bool is_free;

	(void)pthread_mutex_lock(&q->lock);
	is_free = !q->claimed;
	if (is_free)
		q->claimed = q->open = true;
	(void)pthread_mutex_unlock(&q->lock);
	return is_free;
}

void redelivery_queue_release(struct redelivery_queue *q)
{
	(void)pthread_mutex_lock(&q->lock);
	q->claimed = q->open = false;
	(void)pthread_mutex_unlock(&q->lock);
}

/* Needs queues_lock. */
static int register_queue(struct redelivery_queue **out, struct treaty *t,
			  const char *name, const char **why)
{
	const struct treaty_msg_consumer consumer = { .size = sizeof consumer,
						      .any_payload = true,
						      .on_message =
							      on_message };
	struct redelivery_queue *known = find_queue(t, name);
	struct redelivery_queue *q =
		known ? known : redelivery_queue_new(t, name);
	int rc;

	*why = "out of memory";
	if (!q)
		return E_NOMEM;
	*why = "this handle has a consumer of that name already";
	if (!claim_queue(q))
		return E_STATE;
	rc = treaty_msg_consumer_add(t, name, &consumer, q);
	if (rc == TREATY_E_STATE && known)
		rc = TREATY_OK; /* the name is still registered */
	if (rc == TREATY_OK) {
		if (!known) {
			q->next = queues;
			queues = q;
		}
		*out = q;
		return OK;
	}
	*why = treaty_last_error();
	if (known)
		redelivery_queue_release(q);
	else
		redelivery_queue_free(q);
	return rc;
}

int redelivery_queue_open(struct redelivery_queue **out, struct treaty *t,
			  const char *name, const char **why)
{
	int rc;

	(void)pthread_mutex_lock(&queues_lock);
	rc = register_queue(out, t, name, why);
	(void)pthread_mutex_unlock(&queues_lock);
	return rc;
}

void redelivery_queue_close(struct redelivery_queue *q)
{
	(void)pthread_mutex_lock(&q->lock);
	q->open = false;
	(void)pthread_cond_broadcast(&q->changed);
	LIST_EACH(node, &q->queue) {
		list_remove(node);
		redelivery_end(CONTAINER_OF(node, struct redelivery, link),
			       TREATY_MSG_IN_PROGRESS, NULL);
	}
	(void)pthread_mutex_unlock(&q->lock);
}

/* ---- the consumer's side ---- */

bool redelivery_queue_take(struct redelivery_queue *q, uint64_t until_ms,
			   struct redelivery **out)
{
	const struct timespec until = clock_timespec_ms(until_ms);
	struct list *node;
	int rc = 0;
	bool open;

	(void)pthread_mutex_lock(&q->lock);
	while (q->open && list_empty(&q->queue) && rc == 0)
		rc = pthread_cond_timedwait(&q->changed, &q->lock, &until);
	open = q->open;
	node = list_first(&q->queue);
	if (node)
		list_remove(node);
	(void)pthread_mutex_unlock(&q->lock);
	*out = node ? CONTAINER_OF(node, struct redelivery, link) : NULL;
	return open;
}

void redelivery_end(struct redelivery *redelivery,
		    enum treaty_msg_answer answer, const char *error)
{
	if (error && *error)
		treaty_delivery_error(redelivery->delivery, error);
	/* If the handle is closed, the coordinator redelivers. */
	(void)treaty_delivery_answer(redelivery->delivery, answer);
	mem_free(&mem_heap, redelivery);
}
