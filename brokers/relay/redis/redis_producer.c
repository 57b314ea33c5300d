#include "brokers/relay/redis/redis_producer.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "brokers/redis/client.h"
#include "brokers/relay/config.h"
#include "brokers/relay/worker.h"

#include <pthread.h>
#include <treaty/barrier_redis.h>
#include <treaty/msg.h>

#define TAGS_MAX     64  /* with TOPICS_MAX, within an agent's 4096 resources */
#define PRODUCER_MAX 123 /* the longest name of a producer */

/* A check-back occupies the agent's one worker, which also hands over the deliveries.
 * So it gives up early; the coordinator asks again. */
#define RETRY_MS     300
#define WAIT_SECONDS 2

struct redis_producer {
	struct redis_producers *all;
	char name[PRODUCER_MAX + 1];
	const char *tag; /* the end of `name` */
};

struct redis_producers {
	struct redis_producer producers[1 + TAGS_MAX];
	size_t n_producers;
	const struct worker *worker; /* the thread that owns the client */
	pthread_mutex_t lock;
	pthread_cond_t ended;
	struct list
		waiting; /* locked; checks that the client does not have yet */
};

/* One run of the check script. */
struct redis_check {
	struct redis_request request;
	struct redis_producers *all;
	char key[TREATY_BARRIER_REDIS_KEY_SIZE];
	/* locked */
	bool ended, abandoned;
	redisReply *reply;
};

static bool is_listed(const struct redis_producers *all, const char *name)
{
	for (size_t i = 0; i < all->n_producers; i++)
		if (strcmp(all->producers[i].name, name) == 0)
			return true;
	return false;
}

static int list_producers(struct redis_producers *all,
			  const struct cluster_config *c, struct buf *why)
{
	const struct treaty_barrier any = treaty_barrier_of_message("h:1:1");
	struct redis_producer *p = all->producers;
	const char *rest = c->barrier_tags;

	(void)snprintf(p->name, sizeof p->name, "%s", c->name);
	p->tag = strrchr(p->name, '/') + 1;
	all->n_producers = *rest ? 1 : 0;
	while (*(rest += strspn(rest, " \t")) != '\0') {
		char name[sizeof p->name], key[TREATY_BARRIER_REDIS_KEY_SIZE];
		int len = (int)strcspn(rest, " \t");
		size_t tag_at = strlen(c->name) + 1;

		if (snprintf(name, sizeof name, "%s/%.*s", c->name, len, rest) >
			    PRODUCER_MAX ||
		    strchr(name, ',') ||
		    treaty_barrier_redis_key(name + tag_at, &any, key,
					     sizeof key) != TREATY_OK) {
			buf_printf(
				why,
				"barrier_tags: %.*s is not a hash tag of at most %zu visible ASCII characters without braces or commas; separate tags by spaces",
				len, rest, PRODUCER_MAX - tag_at);
			return E_INVALID;
		}
		rest += len;
		if (is_listed(all, name))
			continue;
		if (all->n_producers == ARRAY_LEN(all->producers)) {
			buf_printf(why, "[%s] has more than %d barrier_tags",
				   c->name, TAGS_MAX);
			return E_INVALID;
		}
		p = &all->producers[all->n_producers++];
		memcpy(p->name, name, sizeof name);
		p->tag = p->name + tag_at;
	}
	return OK;
}

int redis_producers_check(const struct cluster_config *c, struct buf *why)
{
	struct redis_producers all;

	return list_producers(&all, c, why);
}

/* ---- in the client's thread ---- */

static bool write_check(struct redis_request *r,
			const struct redis_server *server)
{
	return redisAppendCommand(server->redis, "EVAL %s 1 %s",
				  treaty_barrier_redis_check_script(),
				  r->key) == REDIS_OK;
}

static void end_check(struct redis_request *r, redisReply *reply)
{
	struct redis_check *check =
		CONTAINER_OF(r, struct redis_check, request);
	struct redis_producers *all = check->all;

	(void)pthread_mutex_lock(&all->lock);
	if (check->abandoned) {
		redis_reply_free(reply);
		mem_free(&mem_heap, check);
	} else {
		check->reply = reply;
		check->ended = true;
		(void)pthread_cond_broadcast(&all->ended);
	}
	(void)pthread_mutex_unlock(&all->lock);
}

void redis_producers_submit(struct redis_producers *all,
			    struct redis_client *client)
{
	(void)pthread_mutex_lock(&all->lock);
	LIST_EACH(link, &all->waiting) {
		list_remove(link);
		redis_client_submit(
			client, CONTAINER_OF(link, struct redis_request, link));
	}
	(void)pthread_mutex_unlock(&all->lock);
}

/* ---- in the agent's worker ---- */

/* Hands the check to the client's thread. False: it has not ended in time, and that
 * thread frees it. */
static bool run_check(struct redis_producers *all, struct redis_check *check)
{
	const struct timespec until =
		clock_after_ms(WAIT_SECONDS * UINT64_C(1000));
	bool ended;

	check->all = all;
	check->request = (struct redis_request){
		.key = check->key,
		.idempotent = true,
		/* Both answers write, and a failover must not undo them: after a
		 * lost fence, the sender's script could still commit. */
		.replicated = true,
		.send_by_ms = clock_ms() + RETRY_MS,
		.write = write_check,
		.done = end_check,
	};
	list_init(&check->request.link);
	(void)pthread_mutex_lock(&all->lock);
	list_append(&all->waiting, &check->request.link);
	worker_wake(all->worker);
	while (!check->ended &&
	       pthread_cond_timedwait(&all->ended, &all->lock, &until) == 0)
		continue;
	ended = check->ended;
	check->abandoned = !ended;
	(void)pthread_mutex_unlock(&all->lock);
	return ended;
}

static enum treaty_msg_checked answer_check_back(void *ctx, const char *xid)
{
	const struct treaty_barrier barrier = treaty_barrier_of_message(xid);
	struct redis_check *check = mem_alloc(&mem_heap, sizeof *check);
	enum treaty_msg_checked checked = TREATY_MSG_NOT_KNOWN;
	const struct redis_producer *p = ctx;
	struct bytes says;

	if (!check) {
		says = BYTES("out of memory");
	} else if (treaty_barrier_redis_key(p->tag, &barrier, check->key,
					    sizeof check->key) != TREATY_OK) {
		says = bytes_of(treaty_last_error());
	} else if (!run_check(p->all, check)) {
		says = BYTES("no answer in time");
		check = NULL;
	} else if (!check->reply) {
		says = bytes_of(check->request.error);
	} else {
		const bool is_text = check->reply->type == REDIS_REPLY_STRING;

		says = redis_reply_text(check->reply);
		if (is_text && bytes_equal(says, BYTES("committed")))
			checked = TREATY_MSG_COMMITTED;
		if (is_text && bytes_equal(says, BYTES("never")))
			checked = TREATY_MSG_NEVER;
	}
	if (checked == TREATY_MSG_NOT_KNOWN)
		LOG_WARN("Redis cannot answer a check-back yet",
			 LOG_S("xid", xid), LOG_S("producer", p->name),
			 LOG_B("error", says));
	if (check)
		redis_reply_free(check->reply);
	mem_free(&mem_heap, check);
	return checked;
}

/* ---- setting up ---- */

int redis_producers_new(struct redis_producers **out,
			const struct cluster_config *c,
			const struct worker *worker, struct buf *why)
{
	struct redis_producers *all = mem_alloc(&mem_heap, sizeof *all);
	int rc;

	if (!all)
		return E_NOMEM;
	all->worker = worker;
	list_init(&all->waiting);
	REQUIRE(pthread_mutex_init(&all->lock, NULL) == 0);
	clock_cond_init(&all->ended);
	rc = list_producers(all, c, why);
	if (rc == OK)
		*out = all;
	else
		redis_producers_free(all);
	return rc;
}

void redis_producers_free(struct redis_producers *all)
{
	if (!all)
		return;
	REQUIRE(list_empty(&all->waiting));
	(void)pthread_cond_destroy(&all->ended);
	(void)pthread_mutex_destroy(&all->lock);
	mem_free(&mem_heap, all);
}

int redis_producers_offer(struct redis_producers *all, struct treaty *t)
{
	const struct treaty_msg_producer producer = {
		.size = sizeof producer, .on_check = answer_check_back
	};
	int rc = TREATY_OK;

	for (size_t i = 0; i < all->n_producers && rc == TREATY_OK; i++) {
		struct redis_producer *p = &all->producers[i];

		p->all = all;
		rc = treaty_msg_producer_add(t, p->name, &producer, p);
	}
	return rc;
}
