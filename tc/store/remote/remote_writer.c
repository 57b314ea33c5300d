#include "tc/store/remote/remote_writer.h"

#include "base/log.h"

#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>
#include <xxhash.h>

#define ALIVE_MS    1000 /* between empty turns */
#define PAUSE_MIN   20   /* ms, before a turn is sent again */
#define PAUSE_MAX   1000
#define COMPLAIN_MS 10000 /* between two words about the same trouble */

uint64_t remote_batch_checksum(uint64_t number, struct bytes body)
{
	return XXH3_64bits_withSeed(body.data, body.len, number);
}

/* ---- one turn ---- */

static int send_batch(struct remote_writer *w, const struct batch *b,
		      bool *written)
{
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = w->link.place->kind->sql->write,
				      .args = &args,
				      .keep = true };
	struct bytes body = batch_body(b);
	int rc;

	remote_args_number(&args, w->last.epoch);
	remote_args_number(&args, b->number);
	remote_args_number(&args, w->last.mark);
	remote_args_number(&args, b->wall_ms);
	remote_args_number(&args, remote_batch_checksum(b->number, body));
	remote_args_bytes(&args, body);
	rc = remote_link_run(&w->link, "writing a turn", &s, 1);
	*written = rc == OK && s.result.changed > 0;
	remote_statements_clear(&s, 1);
	return w->link.why == REMOTE_FENCED ? OK : rc;
}

/* One more commit of our own. It changes nothing that anybody reads. */
static int commit_behind(struct remote_writer *w, uint64_t number)
{
	struct remote_args args = { 0 };
	struct remote_statement s = {
		.sql = w->link.place->kind->sql->make_sure, .args = &args
	};
	int rc;

	remote_args_number(&args, w->last.epoch);
	remote_args_number(&args, number);
	remote_args_number(&args, w->last.mark);
	rc = remote_link_run(&w->link, "making sure of a turn", &s, 1);
	if (rc == OK && (w->link.warned || s.result.changed == 0))
		rc = E_CLOSED; /* again */
	remote_statements_clear(&s, 1);
	return rc;
}

static int taken_over(struct remote_writer *w,
		      const struct remote_result *found)
{
	struct bytes leader = remote_bytes(found, 0, LOOK_LEADER);

	buf_clear(&w->link.error);
	buf_printf(&w->link.error,
		   "%s: another coordinator took over (%.*s); epoch %llu is "
		   "over, and this process has to end",
		   w->link.place->name, (int)leader.len, leader.data,
		   (unsigned long long)w->last.epoch);
	return E_STATE;
}

/* The turn was refused. Is it there already, is its epoch over, or does the store
 * lack turns that it had? That is said by remote_group_look(), since we have seen them. */
static int find_out(struct remote_writer *w, uint64_t number, bool sent)
{
	struct remote_state now;
	struct remote_result found;
	int rc = remote_group_look(&w->link, &now, &found);

	if (rc != OK)
		return rc;
	if (now.epoch < w->last.epoch || now.batch < w->last.batch)
		rc = remote_group_lost(&w->link, BYTES("this node"),
				       w->last.batch, now.batch);
	else if (now.epoch == w->last.epoch && now.mark == w->last.mark &&
		 now.batch == number && sent)
		rc = commit_behind(w, number);
	else
		rc = taken_over(w, &found);
	remote_result_clear(&found);
	return rc;
}

/* Once the last commit is known to be on a replica, if there is one. */
static int write_batch(struct remote_writer *w, const struct batch *b)
{
	uint64_t pause = PAUSE_MIN, silent = COMPLAIN_MS;
	bool sent = false, written, trouble = false;
	int rc;

	for (;;) {
		rc = send_batch(w, b, &written);
		sent = sent || rc == E_CLOSED || written;
		if (rc == OK && !written)
			rc = find_out(w, b->number, sent);
		else if (rc == OK && w->link.warned)
			rc = commit_behind(w, b->number);
		if (rc != E_CLOSED && rc != E_AGAIN && rc != E_NOMEM)
			break;
		if (remote_link_rest(&w->link, pause))
			return E_CLOSED;
		if (silent >= COMPLAIN_MS && pause > PAUSE_MIN) {
			LOG_WARN("the store does not take a turn; trying again",
				 LOG_S("error", remote_link_error(&w->link)),
				 LOG_U("turn", b->number));
			silent = 0;
			trouble = true;
		}
		silent += pause;
		pause = pause * 2 < PAUSE_MAX ? pause * 2 : PAUSE_MAX;
	}
	if (rc == OK && trouble)
		LOG_INFO("the store takes turns again",
			 LOG_U("turn", b->number));
	return rc;
}

static int write_next(struct remote_writer *w, struct batch *b)
{
	struct seen_batch seen;
	int rc;

	b->number = w->last.batch + 1;
	rc = write_batch(w, b);
	if (rc != OK)
		return rc;
	w->last.batch = b->number;
	seen = (struct seen_batch){ w->last.epoch, w->last.mark, b->number };
	(void)seen_raise(w->link.place->seen, &seen);
	return OK;
}

/* ---- the thread ---- */

/* With the lock, which is given up meanwhile. An error waits for the first
 * batch. */
static void show_life(struct remote_writer *w)
{
	struct batch *b = batch_new(w->link.place->mem, 0, 0, 0);

	if (!b)
		return;
	(void)pthread_mutex_unlock(&w->lock);
	w->rc = write_next(w, b);
	batch_free(b);
	(void)pthread_mutex_lock(&w->lock);
}

static void wait_for_work(struct remote_writer *w)
{
	struct timespec until;

	if (w->state != REMOTE_WRITER_LOADING || w->rc != OK) {
		(void)pthread_cond_wait(&w->changed, &w->lock);
		return;
	}
	(void)clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec += ALIVE_MS / 1000;
	if (pthread_cond_timedwait(&w->changed, &w->lock, &until) != 0 &&
	    w->state == REMOTE_WRITER_LOADING)
		show_life(w);
}

static void *run(void *arg)
{
	struct remote_writer *w = arg;
	int rc;

	(void)pthread_mutex_lock(&w->lock);
	while (!w->stop) {
		if (!w->batch) {
			wait_for_work(w);
			continue;
		}
		(void)pthread_mutex_unlock(&w->lock);
		rc = w->rc == OK ? write_next(w, w->batch) : w->rc;
		(void)pthread_mutex_lock(&w->lock);
		w->rc = rc;
		w->batch = NULL;
		w->state = REMOTE_WRITER_IDLE;
		(void)pthread_cond_broadcast(&w->changed);
		(void)eventfd_write(w->fd, 1);
	}
	(void)pthread_mutex_unlock(&w->lock);
	return NULL;
}

int remote_writer_start(struct remote_writer *w,
			const struct remote_place *place, int stop_fd,
			const struct remote_state *last)
{
	pthread_condattr_t clock;

	*w = (struct remote_writer){ .last = *last };
	remote_link_init(&w->link, place, stop_fd);
	w->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	(void)pthread_mutex_init(&w->lock, NULL);
	(void)pthread_condattr_init(&clock);
	(void)pthread_condattr_setclock(&clock, CLOCK_MONOTONIC);
	(void)pthread_cond_init(&w->changed, &clock);
	(void)pthread_condattr_destroy(&clock);
	if (w->fd >= 0 && pthread_create(&w->thread, NULL, run, w) == 0)
		return OK;
	if (w->fd >= 0)
		(void)close(w->fd);
	w->fd = -1;
	remote_link_fini(&w->link);
	return E_NOMEM;
}

void remote_writer_stop(struct remote_writer *w)
{
	if (w->fd < 0)
		return;
	(void)pthread_mutex_lock(&w->lock);
	w->stop = true;
	(void)pthread_cond_broadcast(&w->changed);
	(void)pthread_mutex_unlock(&w->lock);
	(void)pthread_join(w->thread, NULL);
	(void)pthread_cond_destroy(&w->changed);
	(void)pthread_mutex_destroy(&w->lock);
	(void)close(w->fd);
	w->fd = -1;
	remote_link_fini(&w->link);
}

void remote_writer_begin(struct remote_writer *w, struct batch *batch)
{
	REQUIRE(!w->pending);
	w->pending = true;
	(void)pthread_mutex_lock(&w->lock);
	/* While it loads the thread may be writing a turn just now. */
	w->state = REMOTE_WRITER_WORK;
	w->batch = batch;
	(void)pthread_cond_broadcast(&w->changed);
	(void)pthread_mutex_unlock(&w->lock);
}

int remote_writer_end(struct remote_writer *w, uint64_t timeout_ms)
{
	struct timespec until;
	eventfd_t n;
	int rc = 0;

	REQUIRE(w->pending);
	(void)clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec += (time_t)(timeout_ms / 1000);
	until.tv_nsec += (long)(timeout_ms % 1000) * 1000000;
	until.tv_sec += until.tv_nsec / 1000000000;
	until.tv_nsec %= 1000000000;
	(void)pthread_mutex_lock(&w->lock);
	while (w->state == REMOTE_WRITER_WORK && rc == 0)
		rc = pthread_cond_timedwait(&w->changed, &w->lock, &until);
	if (w->state == REMOTE_WRITER_WORK) {
		(void)pthread_mutex_unlock(&w->lock);
		return E_TIMEOUT;
	}
	rc = w->rc;
	(void)pthread_mutex_unlock(&w->lock);
	(void)eventfd_read(w->fd, &n);
	w->pending = false;
	return rc;
}
