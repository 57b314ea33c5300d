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

uint64_t farturn_checksum(uint64_t turn, struct bytes body)
{
	return XXH3_64bits_withSeed(body.data, body.len, turn);
}

/* ---- one turn ---- */

static int send_turn(struct far_writer *w, const struct batch *b, bool *written)
{
	struct far_args args = { 0 };
	struct far_statement s = { .sql = w->link.place->kind->sql->write,
				   .args = &args,
				   .keep = true };
	struct bytes body = batch_body(b);
	int rc;

	farargs_number(&args, w->last.epoch);
	farargs_number(&args, b->turn);
	farargs_number(&args, w->last.mark);
	farargs_number(&args, b->wall_ms);
	farargs_number(&args, farturn_checksum(b->turn, body));
	farargs_bytes(&args, body);
	rc = farlink_run(&w->link, "writing a turn", &s, 1);
	*written = rc == OK && s.result.changed > 0;
	farstatements_clear(&s, 1);
	return w->link.why == FAR_FENCED ? OK : rc;
}

/* One more commit of our own. It changes nothing that anybody reads. */
static int commit_behind(struct far_writer *w, uint64_t turn)
{
	struct far_args args = { 0 };
	struct far_statement s = { .sql = w->link.place->kind->sql->make_sure,
				   .args = &args };
	int rc;

	farargs_number(&args, w->last.epoch);
	farargs_number(&args, turn);
	farargs_number(&args, w->last.mark);
	rc = farlink_run(&w->link, "making sure of a turn", &s, 1);
	if (rc == OK && (w->link.warned || s.result.changed == 0))
		rc = E_CLOSED; /* again */
	farstatements_clear(&s, 1);
	return rc;
}

static int taken_over(struct far_writer *w, const struct far_result *found)
{
	struct bytes leader = far_bytes(found, 0, LOOK_LEADER);

	buf_clear(&w->link.error);
	buf_printf(&w->link.error,
		   "%s: another coordinator took over (%.*s); epoch %llu is "
		   "over, and this process has to end",
		   w->link.place->name, (int)leader.len, leader.data,
		   (unsigned long long)w->last.epoch);
	return E_STATE;
}

/* The turn was refused. Is it there already, is its epoch over, or does the store
 * lack turns that it had? That is said by fargroup_look(), since we have seen them. */
static int find_out(struct far_writer *w, uint64_t turn, bool sent)
{
	struct far_state now;
	struct far_result found;
	int rc = fargroup_look(&w->link, &now, &found);

	if (rc != OK)
		return rc;
	if (now.epoch < w->last.epoch || now.turn < w->last.turn)
		rc = fargroup_lost(&w->link, BYTES("this node"), w->last.turn,
				   now.turn);
	else if (now.epoch == w->last.epoch && now.mark == w->last.mark &&
		 now.turn == turn && sent)
		rc = commit_behind(w, turn);
	else
		rc = taken_over(w, &found);
	farresult_clear(&found);
	return rc;
}

/* Once the last commit is known to be on a replica, if there is one. */
static int write_turn(struct far_writer *w, const struct batch *b)
{
	uint64_t pause = PAUSE_MIN, silent = COMPLAIN_MS;
	bool sent = false, written, trouble = false;
	int rc;

	for (;;) {
		rc = send_turn(w, b, &written);
		sent = sent || rc == E_CLOSED || written;
		if (rc == OK && !written)
			rc = find_out(w, b->turn, sent);
		else if (rc == OK && w->link.warned)
			rc = commit_behind(w, b->turn);
		if (rc != E_CLOSED && rc != E_AGAIN && rc != E_NOMEM)
			break;
		if (farlink_rest(&w->link, pause))
			return E_CLOSED;
		if (silent >= COMPLAIN_MS && pause > PAUSE_MIN) {
			LOG_WARN("the store does not take a turn; trying again",
				 LOG_S("error", farlink_error(&w->link)),
				 LOG_U("turn", b->turn));
			silent = 0;
			trouble = true;
		}
		silent += pause;
		pause = pause * 2 < PAUSE_MAX ? pause * 2 : PAUSE_MAX;
	}
	if (rc == OK && trouble)
		LOG_INFO("the store takes turns again", LOG_U("turn", b->turn));
	return rc;
}

static int write_next(struct far_writer *w, struct batch *b)
{
	struct seen_turn seen;
	int rc;

	b->turn = w->last.turn + 1;
	rc = write_turn(w, b);
	if (rc != OK)
		return rc;
	w->last.turn = b->turn;
	seen = (struct seen_turn){ w->last.epoch, w->last.mark, b->turn };
	(void)seen_raise(w->link.place->seen, &seen);
	return OK;
}

/* ---- the thread ---- */

/* With the lock, which is given up meanwhile. An error waits for the first
 * batch. */
static void show_life(struct far_writer *w)
{
	struct batch *b = batch_new(w->link.place->mem, 0, 0, 0);

	if (!b)
		return;
	(void)pthread_mutex_unlock(&w->lock);
	w->rc = write_next(w, b);
	batch_free(b);
	(void)pthread_mutex_lock(&w->lock);
}

static void wait_for_work(struct far_writer *w)
{
	struct timespec until;

	if (w->state != FAR_WRITER_LOADING || w->rc != OK) {
		(void)pthread_cond_wait(&w->changed, &w->lock);
		return;
	}
	(void)clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec += ALIVE_MS / 1000;
	if (pthread_cond_timedwait(&w->changed, &w->lock, &until) != 0 &&
	    w->state == FAR_WRITER_LOADING)
		show_life(w);
}

static void *run(void *arg)
{
	struct far_writer *w = arg;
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
		w->state = FAR_WRITER_IDLE;
		(void)pthread_cond_broadcast(&w->changed);
		(void)eventfd_write(w->fd, 1);
	}
	(void)pthread_mutex_unlock(&w->lock);
	return NULL;
}

int farwriter_start(struct far_writer *w, const struct far_place *place,
		    int stop_fd, const struct far_state *last)
{
	pthread_condattr_t clock;

	*w = (struct far_writer){ .last = *last };
	farlink_init(&w->link, place, stop_fd);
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
	farlink_fini(&w->link);
	return E_NOMEM;
}

void farwriter_stop(struct far_writer *w)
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
	farlink_fini(&w->link);
}

void farwriter_begin(struct far_writer *w, struct batch *batch)
{
	REQUIRE(!w->pending);
	w->pending = true;
	(void)pthread_mutex_lock(&w->lock);
	/* While it loads the thread may be writing a turn just now. */
	w->state = FAR_WRITER_WORK;
	w->batch = batch;
	(void)pthread_cond_broadcast(&w->changed);
	(void)pthread_mutex_unlock(&w->lock);
}

int farwriter_end(struct far_writer *w, uint64_t timeout_ms)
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
	while (w->state == FAR_WRITER_WORK && rc == 0)
		rc = pthread_cond_timedwait(&w->changed, &w->lock, &until);
	if (w->state == FAR_WRITER_WORK) {
		(void)pthread_mutex_unlock(&w->lock);
		return E_TIMEOUT;
	}
	rc = w->rc;
	(void)pthread_mutex_unlock(&w->lock);
	(void)eventfd_read(w->fd, &n);
	w->pending = false;
	return rc;
}
