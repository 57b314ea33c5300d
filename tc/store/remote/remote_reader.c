#include "tc/store/remote/remote_reader.h"

#include "tc/store/remote/remote_kind.h"
#include "tc/store/remote/remote_sql.h"

#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

static void query_free(const struct remote_reader *a, struct remote_query *q)
{
	remote_result_clear(&q->result);
	buf_fini(&q->error);
	mem_free(a->link.place->mem, q);
}

/* ---- the thread ---- */

static void answer(struct remote_reader *a, struct remote_query *q)
{
	struct remote_args args = { 0 };
	const char *by_key = a->link.place->kind->sql->by_key;
	struct remote_statement s[] = { { .sql = by_key },
					{ .sql = q->sql, .args = &args } };
	size_t from = by_key ? 0 : 1;
	bool old = a->link.session != NULL;

	for (size_t i = 0; i < q->n; i++)
		remote_args_number(&args, q->numbers[i]);
	q->rc = remote_link_run(&a->link, q->doing, &s[from], 2 - from);
	/* Nobody may have asked for an hour, and the session has ended since. */
	if (q->rc == E_CLOSED && old && !remote_link_rest(&a->link, 0))
		q->rc = remote_link_run(&a->link, q->doing, &s[from], 2 - from);
	q->result = s[1].result;
	s[1].result = (struct remote_result){ 0 };
	remote_statements_clear(s, 2);
	if (q->rc != OK)
		buf_put_text(&q->error, remote_link_error(&a->link));
}

static void *run(void *arg)
{
	struct remote_reader *a = arg;

	(void)pthread_mutex_lock(&a->lock);
	while (!a->stop) {
		struct list *next = list_first(&a->waiting);

		if (!next) {
			(void)pthread_cond_wait(&a->changed, &a->lock);
			continue;
		}
		a->now = CONTAINER_OF(next, struct remote_query, waits);
		list_remove(next);
		(void)pthread_mutex_unlock(&a->lock);
		answer(a, a->now);
		(void)pthread_mutex_lock(&a->lock);
		a->now->answered = true;
		if (a->now->forgotten)
			query_free(a, a->now);
		a->now = NULL;
		(void)eventfd_write(a->fd, 1);
		(void)pthread_cond_broadcast(&a->changed);
	}
	(void)pthread_mutex_unlock(&a->lock);
	return NULL;
}

void remote_reader_init(struct remote_reader *a,
			const struct remote_place *place, int stop_fd)
{
	pthread_condattr_t clock;

	*a = (struct remote_reader){ .fd = -1 };
	remote_link_init(&a->link, place, stop_fd);
	list_init(&a->waiting);
	(void)pthread_mutex_init(&a->lock, NULL);
	(void)pthread_condattr_init(&clock);
	(void)pthread_condattr_setclock(&clock, CLOCK_MONOTONIC);
	(void)pthread_cond_init(&a->changed, &clock);
	(void)pthread_condattr_destroy(&clock);
}

int remote_reader_start(struct remote_reader *a)
{
	a->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (a->fd >= 0 && pthread_create(&a->thread, NULL, run, a) == 0)
		return OK;
	if (a->fd >= 0)
		(void)close(a->fd);
	a->fd = -1;
	return E_NOMEM;
}

void remote_reader_fini(struct remote_reader *a)
{
	if (!a->link.place)
		return;
	if (a->fd >= 0) {
		(void)pthread_mutex_lock(&a->lock);
		a->stop = true;
		(void)pthread_cond_broadcast(&a->changed);
		(void)pthread_mutex_unlock(&a->lock);
		(void)pthread_join(a->thread, NULL);
		(void)close(a->fd);
	}
	(void)pthread_cond_destroy(&a->changed);
	(void)pthread_mutex_destroy(&a->lock);
	remote_link_fini(&a->link);
}

/* ---- who asks ---- */

struct remote_query *remote_reader_submit(struct remote_reader *a,
					  const char *doing, const char *sql,
					  const uint64_t numbers[], size_t n)
{
	const struct mem *mem = a->link.place->mem;
	struct remote_query *q = mem_alloc(mem, sizeof *q);

	REQUIRE(n <= REMOTE_NUMBERS_MAX);
	if (!q)
		return NULL;
	list_init(&q->waits);
	list_init(&q->behind);
	buf_init(&q->error, mem);
	q->doing = doing;
	q->sql = sql;
	q->n = n;
	memcpy(q->numbers, numbers, n * sizeof *numbers);
	(void)pthread_mutex_lock(&a->lock);
	list_append(&a->waiting, &q->waits);
	(void)pthread_cond_broadcast(&a->changed);
	(void)pthread_mutex_unlock(&a->lock);
	return q;
}

bool remote_reader_answered(struct remote_reader *a, struct remote_query *q)
{
	return remote_reader_await(a, q, 0);
}

bool remote_reader_await(struct remote_reader *a, struct remote_query *q,
			 uint64_t ms)
{
	struct timespec until;
	bool answered;
	int rc = 0;

	(void)clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec += (time_t)(ms / 1000);
	until.tv_nsec += (long)(ms % 1000) * 1000000;
	until.tv_sec += until.tv_nsec / 1000000000;
	until.tv_nsec %= 1000000000;
	(void)pthread_mutex_lock(&a->lock);
	while (!q->answered && ms > 0 && rc == 0)
		rc = pthread_cond_timedwait(&a->changed, &a->lock, &until);
	answered = q->answered;
	(void)pthread_mutex_unlock(&a->lock);
	return answered;
}

/* The thread may be at work on it. */
void remote_reader_forget(struct remote_reader *a, struct remote_query *q)
{
	(void)pthread_mutex_lock(&a->lock);
	list_remove(&q->waits);
	q->forgotten = true;
	if (a->now != q)
		query_free(a, q);
	(void)pthread_mutex_unlock(&a->lock);
}
