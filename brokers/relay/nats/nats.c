#include "base/backoff.h"
#include "base/json.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/config.h"
#include "brokers/relay/inflight.h"
#include "brokers/relay/nats/nats_options.h"
#include "brokers/relay/nats/nats_storage.h"
#include "brokers/relay/worker.h"

#include <inttypes.h>
#include <nats/nats.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

/*
 * NATS JetStream. Each message is published with a reply subject of its own, to
 * which the stream that has stored it answers:
 *
 *   send() -> queue -> waiting -> sent -> answered, or its time is over
 *                         ^        |
 *                         +--------+ connection lost
 *
 * One thread connects and publishes; answers come on one of the library. What
 * was sent and not answered when the connection is lost is sent again: the
 * stream knows it by its header Nats-Msg-Id, and drops the second one.
 *
 * The library could reconnect and await acknowledgements by itself. But it ends
 * for good when a password is refused twice, leaves what was under way to its
 * time-out, and does not say when its last callback has ended.
 */

#define CONNECT_MS  3000
#define REST_MS_MAX 60000
#define FILE_RECHECK_MS                                                        \
	10000 /* a stream can be deleted, and made anew in memory */
#define HELD_RECHECK_MS 1000

struct subject {
	enum nats_storage storage; /* when last seen */
	uint64_t recheck_ms;
};

struct broker {
	const struct cluster_config *c;
	natsOptions *options;
	natsInbox *inbox; /* where answers go, each to a number below it */
	struct worker worker;

	pthread_mutex_t lock;
	pthread_cond_t ended;
	struct list sent; /* locked, as is this */
	bool over;        /* no answer comes any more from this connection */

	/* of the thread alone */
	struct list waiting;
	natsConnection *nats; /* NULL: not connected */
	natsSubscription *answers;
	uint64_t number; /* of the last one that was sent */
	struct backoff backoff;
	char error[256]; /* why it is not connected */
	uint64_t
		pause_until_ms; /* of storage requests, after an unanswered one */
	struct subject subjects[]; /* as c->topics */
};

/* ---- a stream's messages and their acknowledgements ---- */

/* A header of the sender's that would tell the server what to do (Nats-Rollup
 * deletes a stream's messages), or that is no line of its own. NULL: none is. */
static const char *nats_message_bad_header(const struct event *e)
{
	for (size_t i = 0; i < e->n_headers; i++) {
		const char *name = e->headers[i].name;

		if (strncasecmp(name, "Nats-", 5) == 0 || !*name)
			return name;
		for (const char *c = name; *c; c++)
			if (*c <= ' ' || *c == ':' || *c == 127)
				return name;
	}
	return NULL;
}

/* Answers go to `reply`. Freed by natsMsg_Destroy(), also after a failure. */
static natsStatus nats_message_make(natsMsg **out, const struct inflight *p,
				    const char *reply)
{
	const struct event *e = &p->event;
	natsStatus s = natsMsg_Create(out, p->target->topic, reply, e->payload,
				      (int)e->payload_len);

	for (size_t i = 0; i < e->n_headers && s == NATS_OK; i++)
		s = natsMsgHeader_Set(*out, e->headers[i].name,
				      e->headers[i].value);
	/* After the sender's, so that these count. */
	if (s == NATS_OK && *e->key)
		s = natsMsgHeader_Set(*out, "key", e->key);
	if (s == NATS_OK)
		s = natsMsgHeader_Set(*out, "Content-Type", e->content_type);
	if (s == NATS_OK)
		s = natsMsgHeader_Set(*out, "Nats-Msg-Id",
				      treaty_delivery_key(p->delivery));
	return s;
}

/* {"code":400,"err_code":10054,"description":"…"} */
static enum treaty_msg_answer read_error(struct bytes error, struct buf *why)
{
	struct json_walk w;
	struct bytes key, value;
	bool final = false;

	json_walk_init(&w, error);
	while (json_walk(&w, &key, &value)) {
		if (bytes_equal(key, BYTES("\"description\"")) &&
		    json_type(value) == JSON_TEXT)
			json_get_text(why, value);
		/* Larger than the stream allows, whole or in its headers. */
		if (bytes_equal(key, BYTES("\"err_code\"")))
			final = bytes_equal(value, BYTES("10054")) ||
				bytes_equal(value, BYTES("10097"));
	}
	return final ? TREATY_MSG_REFUSED : TREATY_MSG_RETRY;
}

/* Whether the stream has the message; if not, *why. The answer is
 * {"stream":"ORDERS","seq":7}, or {"error":{…},"stream":"ORDERS","seq":0} */
static enum treaty_msg_answer nats_message_judge(natsMsg *m, struct buf *why)
{
	struct bytes text = { (uint8_t *)(uintptr_t)natsMsg_GetData(m),
			      (size_t)natsMsg_GetDataLength(m) };
	bool stream = false, seq = false;
	struct bytes key, value;
	struct json_walk w;

	if (natsMsg_IsNoResponders(m)) {
		buf_put_text(
			why,
			"no JetStream stream has this subject: make one that has, or wait until it is up");
		return TREATY_MSG_RETRY;
	}
	json_walk_init(&w, json_valid(text) ? text : BYTES("{}"));
	while (json_walk(&w, &key, &value)) {
		if (bytes_equal(key, BYTES("\"error\"")))
			return read_error(value, why);
		stream |= bytes_equal(key, BYTES("\"stream\""));
		seq |= bytes_equal(key, BYTES("\"seq\""));
	}
	if (stream && seq)
		return TREATY_MSG_DONE;
	buf_put_text(
		why,
		"who answered is no JetStream stream: somebody else listens to this subject, and no stream has it");
	return TREATY_MSG_RETRY;
}

/* ---- answers ---- */

/* The one that was sent with this number, if it still waits for its answer. */
static struct inflight *take_sent(struct broker *b, uint64_t number)
{
	struct inflight *found = NULL;

	(void)pthread_mutex_lock(&b->lock);
	LIST_EACH(node, &b->sent) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);

		if (p->number != number)
			continue;
		list_remove(node);
		found = p;
		break;
	}
	(void)pthread_mutex_unlock(&b->lock);
	return found;
}

static void on_answer(natsConnection *nats, natsSubscription *sub, natsMsg *m,
		      void *ctx)
{
	const char *dot = strrchr(natsMsg_GetSubject(m), '.');
	struct inflight *p =
		dot ? take_sent(ctx, strtoull(dot + 1, NULL, 10)) : NULL;
	enum treaty_msg_answer end;
	struct buf why;

	(void)nats;
	(void)sub;
	if (p) {
		buf_init(&why, &mem_heap);
		end = nats_message_judge(m, &why);
		inflight_end(p, end, buf_text(&why));
		buf_fini(&why);
	}
	natsMsg_Destroy(m);
}

static void on_over(void *ctx)
{
	struct broker *b = ctx;

	(void)pthread_mutex_lock(&b->lock);
	b->over = true;
	worker_wake(&b->worker);
	(void)pthread_cond_signal(&b->ended);
	(void)pthread_mutex_unlock(&b->lock);
}

static bool is_over(struct broker *b)
{
	bool over;

	(void)pthread_mutex_lock(&b->lock);
	over = b->over;
	(void)pthread_mutex_unlock(&b->lock);
	return over;
}

/* ---- the connection ---- */

/* Why it is lost: the server's words, if there are any. */
static const char *last_error(const struct broker *b, natsStatus s)
{
	const char *text = NULL;

	if (b->nats)
		(void)natsConnection_GetLastError(b->nats, &text);
	else
		text = nats_GetLastError(NULL);
	return text && *text ? text : natsStatus_GetText(s);
}

static void disconnect(struct broker *b)
{
	natsConnection_Close(b->nats);
	(void)pthread_mutex_lock(&b->lock);
	while (!b->over)
		(void)pthread_cond_wait(&b->ended, &b->lock);
	inflight_requeue(&b->sent, &b->waiting);
	(void)pthread_mutex_unlock(&b->lock);
	natsSubscription_Destroy(b->answers);
	natsConnection_Destroy(b->nats);
	b->answers = NULL;
	b->nats = NULL;
}

static void drop_connection(struct broker *b, const char *why)
{
	char error[sizeof b->error];

	(void)snprintf(error, sizeof error, "%s (%s): %s", b->c->name,
		       b->c->address, why);
	if (strcmp(error, b->error) != 0) /* once, not at each attempt */
		LOG_WARN("no connection to the broker, trying on",
			 LOG_S("cluster", b->c->name), LOG_S("error", why));
	memcpy(b->error, error, sizeof error);
	disconnect(b);
	backoff_fail(&b->backoff, clock_ms());
}

/* Also that answers may come is certain, else each message would be there as
 * often as it is tried. */
static natsStatus subscribe_to_acks(struct broker *b)
{
	char subject[128];
	const char *text;
	natsStatus s;

	(void)snprintf(subject, sizeof subject, "%s.*", b->inbox);
	s = natsConnection_Subscribe(&b->answers, b->nats, subject, on_answer,
				     b);
	if (s == NATS_OK)
		s = natsSubscription_SetPendingLimits(b->answers, -1, -1);
	if (s != NATS_OK)
		return s;
	b->over = false;
	s = natsSubscription_SetOnCompleteCB(b->answers, on_over, b);
	if (s != NATS_OK) {
		b->over = true;
		return s;
	}
	s = natsConnection_FlushTimeout(b->nats, CONNECT_MS);
	return s == NATS_OK ? natsConnection_GetLastError(b->nats, &text) : s;
}

static void connect_now(struct broker *b)
{
	natsStatus s = natsConnection_Connect(&b->nats, b->options);

	if (s == NATS_OK)
		s = subscribe_to_acks(b);
	if (s != NATS_OK) {
		drop_connection(b, last_error(b, s));
		return;
	}
	backoff_reset(&b->backoff);
	b->error[0] = '\0';
	for (size_t i = 0; i < b->c->n_topics; i++)
		b->subjects[i].recheck_ms = 0;
	LOG_INFO("connected to the broker", LOG_S("cluster", b->c->name),
		 LOG_S("address", b->c->address));
}

/* ---- deliveries ---- */

static natsStatus publish(struct broker *b, const struct inflight *p)
{
	char reply[128];
	natsMsg *m = NULL;
	natsStatus s;

	(void)snprintf(reply, sizeof reply, "%s.%" PRIu64, b->inbox, p->number);
	s = nats_message_make(&m, p, reply);
	if (s == NATS_OK)
		s = natsConnection_PublishMsg(b->nats, m);
	natsMsg_Destroy(m);
	return s;
}

/* Why the subject's events must not be published, or NULL. A failed request leaves the last
 * verdict, because streams go on working while a cluster elects the leader of its API. */
static const char *why_held(struct broker *b, const char *topic)
{
	const uint64_t now = clock_ms(), half_ms = b->c->timeout_ms / 2;
	struct subject *s;
	size_t i = 0;

	if (b->c->weak_durability)
		return NULL;
	while (i < b->c->n_topics && strcmp(b->c->topics[i], topic) != 0)
		i++;
	REQUIRE(i < b->c->n_topics);
	s = &b->subjects[i];
	if (now >= s->recheck_ms && now >= b->pause_until_ms) {
		const enum nats_storage found = nats_storage_find(
			b->nats, topic,
			half_ms < CONNECT_MS ? half_ms : CONNECT_MS);

		if (found == NATS_STORAGE_UNKNOWN)
			b->pause_until_ms = clock_ms() + HELD_RECHECK_MS;
		else
			s->storage = found;
		s->recheck_ms = clock_ms() + (s->storage == NATS_STORAGE_FILE
						      ? FILE_RECHECK_MS
						      : HELD_RECHECK_MS);
	}
	return nats_storage_problem(s->storage);
}

/* From now on it can be answered. */
static struct inflight *next_to_send(struct broker *b)
{
	struct inflight *p;

	while ((p = inflight_first(&b->waiting))) {
		/* It may block, so it comes before the check of the age. */
		const char *held = why_held(b, p->target->topic);

		if (held) {
			list_remove(&p->link);
			inflight_end(p, TREATY_MSG_RETRY, held);
		} else if (!inflight_end_if_stale(p)) {
			break;
		}
	}
	if (!p)
		return NULL;
	list_remove(&p->link);
	p->number = ++b->number;
	inflight_set_deadline(p, b->c->timeout_ms);
	(void)pthread_mutex_lock(&b->lock);
	list_append(&b->sent, &p->link);
	(void)pthread_mutex_unlock(&b->lock);
	return p;
}

static void refuse_header(struct inflight *p, const char *name)
{
	char why[200];

	(void)snprintf(
		why, sizeof why,
		"NATS gets no header of the sender's called \"%.60s\": names are without blanks and colons, and do not begin with Nats-",
		name);
	inflight_end(p, TREATY_MSG_REFUSED, why);
}

static void publish_all(struct broker *b)
{
	struct inflight *p;

	while (b->nats && (p = next_to_send(b))) {
		const char *bad = nats_message_bad_header(&p->event);
		natsStatus s;

		if (bad) {
			refuse_header(take_sent(b, b->number), bad);
			continue;
		}
		s = publish(b, p); /* which may be the end of it */
		if (s == NATS_OK)
			continue;
		if (s != NATS_MAX_PAYLOAD && s != NATS_NO_MEMORY) {
			drop_connection(b, last_error(b, s));
			continue;
		}
		p = take_sent(b, b->number);
		if (p && s == NATS_MAX_PAYLOAD)
			inflight_end(
				p, TREATY_MSG_REFUSED,
				"with its headers it is larger than the server's max_payload");
		else if (p)
			inflight_end(p, TREATY_MSG_RETRY,
				     "the relay is out of memory");
	}
}

/* What the server has said of this subject, if it has; it does not say of which
 * message. */
static const char *why_unanswered(const struct broker *b,
				  const struct inflight *p)
{
	const char *text;

	if (natsConnection_GetLastError(b->nats, &text) == NATS_NOT_PERMITTED &&
	    strstr(text, p->target->topic))
		return text;
	return "no acknowledgement in time";
}

/* End those whose time is over; when the next one's is. */
static uint64_t end_due(struct broker *b)
{
	uint64_t now = clock_ms(), next = now + REST_MS_MAX;
	struct list due;

	(void)inflight_expire(&b->waiting, now, b->error);
	list_init(&due);
	(void)pthread_mutex_lock(&b->lock);
	LIST_EACH(node, &b->sent) {
		uint64_t due_ms =
			CONTAINER_OF(node, struct inflight, link)->due_ms;

		if (due_ms <= now) {
			list_remove(node);
			list_append(&due, node);
		} else if (due_ms < next) {
			next = due_ms;
		}
	}
	(void)pthread_mutex_unlock(&b->lock);
	LIST_EACH(node, &due) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);

		list_remove(node);
		inflight_end(p, TREATY_MSG_RETRY, why_unanswered(b, p));
	}
	return next;
}

static void *nats_thread(void *arg)
{
	struct broker *b = arg;

	while (worker_take(&b->worker, &b->waiting)) {
		uint64_t next;

		if (b->nats && is_over(b))
			drop_connection(b,
					last_error(b, NATS_CONNECTION_CLOSED));
		if (!b->nats && clock_ms() >= b->backoff.until_ms)
			connect_now(b);
		publish_all(b);
		next = end_due(b);
		worker_wait(&b->worker, &b->waiting,
			    b->nats ? next : b->backoff.until_ms);
	}
	if (b->nats)
		disconnect(b);
	(void)inflight_expire(&b->waiting, UINT64_MAX, "the relay is closing");
	return NULL;
}

/* ---- the kind ---- */

static int nats_check(const struct cluster_config *c, int *line,
		      struct buf *why)
{
	natsOptions *o = NULL;
	int rc = natsOptions_Create(&o) == NATS_OK
			 ? nats_options_set(o, c, line, why)
			 : E_NOMEM;

	natsOptions_Destroy(o);
	return rc;
}

static void nats_free(struct broker *b)
{
	natsInbox_Destroy(b->inbox);
	natsOptions_Destroy(b->options);
	(void)pthread_cond_destroy(&b->ended);
	(void)pthread_mutex_destroy(&b->lock);
	mem_free(&mem_heap, b);
}

static int nats_open(struct broker **out, const struct cluster_config *c,
		     struct buf *why)
{
	struct broker *b = mem_alloc(
		&mem_heap, sizeof *b + c->n_topics * sizeof *b->subjects);
	int line, rc = E_NOMEM;

	if (!b)
		return E_NOMEM;
	b->c = c;
	b->over = true;
	list_init(&b->waiting);
	list_init(&b->sent);
	REQUIRE(pthread_cond_init(&b->ended, NULL) == 0 &&
		pthread_mutex_init(&b->lock, NULL) == 0);
	if (natsOptions_Create(&b->options) == NATS_OK &&
	    natsInbox_Create(&b->inbox) == NATS_OK)
		rc = nats_options_set(b->options, c, &line, why);
	if (rc == OK && *c->password_file)
		rc = nats_options_password(b->options, c, why);
	if (rc == OK)
		rc = worker_start(&b->worker, nats_thread, b, why);
	if (rc == OK)
		*out = b;
	else
		nats_free(b);
	return rc;
}

static void nats_send(struct broker *b, struct inflight *p)
{
	inflight_set_deadline(p, b->c->timeout_ms);
	worker_give(&b->worker, p);
}

static bool nats_broken(struct broker *b)
{
	(void)b; /* it connects anew by itself */
	return false;
}

static void nats_close(struct broker *b)
{
	worker_stop(&b->worker);
	nats_free(b);
}

const struct broker_kind nats_kind = {
	.scheme = "nats",
	.check = nats_check,
	.lint = nats_lint,
	.probe = nats_probe,
	.open = nats_open,
	.send = nats_send,
	.broken = nats_broken,
	.close = nats_close,
};
