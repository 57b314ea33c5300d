#include "tc/store/remote/remote_writer.h"

#include "base/backoff.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/clock.h"

#include <xxhash.h>

#define ALIVE_MS    1000 /* between heartbeats */
#define PAUSE_MIN   20   /* ms of exponential backoff */
#define PAUSE_MAX   1000
#define COMPLAIN_MS 10000 /* between warnings with one reason */

uint64_t remote_batch_checksum(uint64_t number, struct bytes body)
{
	return XXH3_64bits_withSeed(body.data, body.len, number);
}

/* ---- one batch ---- */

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
	rc = remote_link_run(&w->link, "writing a batch", &s, 1);
	*written = rc == OK && s.result.changed > 0;
	remote_statements_clear(&s, 1);
	return w->link.why == REMOTE_FENCED ? OK : rc;
}

/* One more commit, with no visible effect, which waits for the replica. */
static int confirm_commit(struct remote_writer *w, uint64_t number)
{
	struct remote_args args = { 0 };
	struct remote_statement s = {
		.sql = w->link.place->kind->sql->make_sure, .args = &args
	};
	int rc;

	remote_args_number(&args, w->last.epoch);
	remote_args_number(&args, number);
	remote_args_number(&args, w->last.mark);
	rc = remote_link_run(&w->link, "confirming a batch", &s, 1);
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
		   "%s: another coordinator took over (%.*s); epoch "
		   "%llu is over",
		   w->link.place->name, (int)leader.len, leader.data,
		   (unsigned long long)w->last.epoch);
	return E_STATE;
}

/* The batch was refused: it is there already, or the epoch is over, or the store has lost
 * batches. */
static int explain_refusal(struct remote_writer *w, uint64_t number, bool sent)
{
	struct remote_state now;
	struct remote_result found;
	int rc = remote_group_query(&w->link, &now, &found);

	if (rc != OK)
		return rc;
	if (now.epoch < w->last.epoch || now.batch < w->last.batch)
		rc = remote_group_lost(&w->link, BYTES("this node"),
				       w->last.batch, now.batch);
	else if (now.epoch == w->last.epoch && now.mark == w->last.mark &&
		 now.batch == number && sent)
		rc = confirm_commit(w, number);
	else
		rc = taken_over(w, &found);
	remote_result_clear(&found);
	return rc;
}

/* Waiting is always safe, so only an error that no wait can cure ends the leader. */
static bool is_final(const struct remote_writer *w, int rc)
{
	return rc == E_STATE || rc == E_CORRUPT || rc == E_VERSION ||
	       rc == E_INVALID || w->link.why == REMOTE_NO_TABLES;
}

/* Returns OK once the batch is known to be on the synchronous replica, if there is
 * one. */
static int write_batch(struct remote_writer *w, const struct batch *b)
{
	uint64_t pause = PAUSE_MIN, logged_ms = 0, logged_reason = 0, reason;
	bool sent = false, written;
	int rc;

	for (;;) {
		rc = send_batch(w, b, &written);
		sent = sent || rc != OK || written;
		if (rc == OK && !written)
			rc = explain_refusal(w, b->number, sent);
		else if (rc == OK && w->link.warned)
			rc = confirm_commit(w, b->number);
		if (rc == OK || is_final(w, rc))
			break;
		if (remote_link_rest(&w->link, pause))
			return E_CLOSED;
		reason = hash_bytes(0, buf_bytes(&w->link.error));
		if (pause > PAUSE_MIN &&
		    (reason != logged_reason ||
		     clock_ms() >= logged_ms + COMPLAIN_MS)) {
			LOG_WARN("cannot write a batch to the store; retrying",
				 LOG_S("error", remote_link_error(&w->link)),
				 LOG_U("turn", b->number));
			logged_ms = clock_ms();
			logged_reason = reason;
		}
		pause = backoff_next(pause, 0, PAUSE_MAX);
	}
	if (rc == OK && logged_ms > 0)
		LOG_INFO("the store accepts batches again",
			 LOG_U("turn", b->number));
	return rc;
}

static int write_next(struct remote_writer *w, struct batch *b)
{
	struct high_water_batch seen;
	int rc;

	b->number = w->last.batch + 1;
	rc = write_batch(w, b);
	if (rc != OK)
		return rc;
	w->last.batch = b->number;
	seen = (struct high_water_batch){ w->last.epoch, w->last.mark,
					  b->number };
	(void)high_water_raise(w->link.place->seen, &seen);
	return OK;
}

/* ---- the worker's jobs ---- */

/* An error is reported with the first real batch. */
static void send_heartbeats(struct store_job *job)
{
	struct remote_writer *w =
		CONTAINER_OF(job, struct remote_writer, heartbeat);

	while (w->rc == OK && store_worker_sleep(&w->worker, ALIVE_MS)) {
		struct batch *b = batch_new(w->link.place->mem, 0, 0, 0);

		if (b)
			w->rc = write_next(w, b);
		batch_free(b);
	}
}

static void write_job(struct store_job *job)
{
	struct remote_writer *w =
		CONTAINER_OF(job, struct remote_writer, write);

	if (w->rc == OK)
		w->rc = write_next(w, w->batch);
}

int remote_writer_start(struct remote_writer *w,
			const struct remote_place *place, int stop_fd,
			const struct remote_state *last)
{
	*w = (struct remote_writer){
		.heartbeat = { .run = send_heartbeats, .quiet = true },
		.write = { .run = write_job },
		.last = *last,
	};
	remote_link_init(&w->link, place, stop_fd);
	if (store_worker_start(&w->worker) != OK)
		return E_NOMEM;
	store_worker_submit(&w->worker, &w->heartbeat);
	return OK;
}

void remote_writer_stop(struct remote_writer *w)
{
	store_worker_stop(&w->worker);
	remote_link_fini(&w->link);
}

void remote_writer_begin(struct remote_writer *w, struct batch *batch)
{
	w->batch = batch;
	store_worker_submit(&w->worker, &w->write);
}

int remote_writer_end(struct remote_writer *w, uint64_t timeout_ms)
{
	return store_worker_collect(&w->worker, &w->write, timeout_ms)
		       ? w->rc
		       : E_TIMEOUT;
}
