#include "tc/store/checkpointer.h"

#include "base/os/clock.h"

#define WINDOW_ENOUGH   (8u << 20) /* bytes; such a window is written early */
#define CHORES_EVERY_MS 1000       /* an idle store prunes by age this often */

static void run_checkpoint(struct store_job *job)
{
	struct checkpointer *c = CONTAINER_OF(job, struct checkpointer, job);

	c->failed = c->checkpoint(c) != OK;
	if (c->failed)
		return;
	checkpointer_lock(c);
	atomic_store(&c->writing, NULL);
	checkpointer_unlock(c);
}

int checkpointer_init(struct checkpointer *c, const struct mem *mem,
		      uint64_t window_ms,
		      int (*checkpoint)(struct checkpointer *c))
{
	*c = (struct checkpointer){ .ahead = &c->windows[0],
				    .behind = &c->windows[1],
				    .window_ms = window_ms,
				    .checkpoint = checkpoint,
				    .job = { .run = run_checkpoint,
					     .quiet = true } };
	(void)pthread_mutex_init(&c->lock, NULL);
	(void)pthread_cond_init(&c->unlocked, NULL);
	return window_init(c->ahead, mem) == OK ? window_init(c->behind, mem)
						: E_NOMEM;
}

void checkpointer_fini(struct checkpointer *c)
{
	if (!c->ahead)
		return;
	store_worker_stop(&c->worker);
	window_fini(c->ahead);
	window_fini(c->behind);
	(void)pthread_cond_destroy(&c->unlocked);
	(void)pthread_mutex_destroy(&c->lock);
}

bool checkpointer_busy(struct checkpointer *c)
{
	return !store_worker_wait(&c->worker, &c->job, 0) || c->failed;
}

void checkpointer_wait(struct checkpointer *c)
{
	(void)store_worker_wait(&c->worker, &c->job, WORKER_FOREVER);
}

bool checkpointer_is_due(const struct checkpointer *c)
{
	return c->ahead->size >= WINDOW_ENOUGH ||
	       clock_wall_ms() - c->ahead->since_ms >= c->window_ms;
}

bool checkpointer_claim_chores(struct checkpointer *c, uint64_t wall_ms)
{
	if (c->ahead->size == 0 && !c->prune_more &&
	    wall_ms - c->chores_ms < CHORES_EVERY_MS)
		return false;
	c->chores_ms = wall_ms;
	return true;
}

/* No lock: the worker is idle, and other threads read only `writing`. */
void checkpointer_hand_over(struct checkpointer *c, uint64_t prune_wall_ms)
{
	struct window *full = c->ahead;

	REQUIRE(!checkpointer_busy(c));
	c->ahead = c->behind;
	c->behind = full;
	atomic_store(&c->writing, full);
	c->prune_wall_ms = prune_wall_ms;
	store_worker_submit(&c->worker, &c->job);
}

void checkpointer_lock(struct checkpointer *c)
{
	(void)atomic_fetch_add(&c->waiting, 1);
	(void)pthread_mutex_lock(&c->lock);
	(void)atomic_fetch_sub(&c->waiting, 1);
}

void checkpointer_unlock(struct checkpointer *c)
{
	(void)pthread_cond_signal(&c->unlocked);
	(void)pthread_mutex_unlock(&c->lock);
}

struct window *checkpointer_writing(struct checkpointer *c)
{
	return atomic_load(&c->writing);
}

void checkpointer_yield(struct checkpointer *c)
{
	(void)pthread_cond_wait(&c->unlocked, &c->lock);
}
