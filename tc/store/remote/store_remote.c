#include "tc/store/remote/remote_impl.h"

#include "tc/store/batch.h"

#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#define EFFECT_LEN    150        /* bytes, as most are */
#define WINDOW_ENOUGH (8u << 20) /* bytes; then it goes early */
#define TIDY_EVERY_MS 1000       /* what is too old is dropped that often */

static struct store_far *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_far, base);
}

static uint64_t clock_us(clockid_t id)
{
	struct timespec ts;

	(void)clock_gettime(id, &ts);
	return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

int farstore_refuse(struct store_far *s, struct far_link *l, int rc)
{
	if (rc == E_CLOSED || rc == E_AGAIN)
		rc = E_IO;
	return store_refuse(&s->base, rc, "%s", farlink_error(l));
}

/* ---- a batch ---- */

static struct batch *encode(struct store_far *s, const struct effect *effects,
			    size_t n)
{
	uint64_t wall_ms = clock_us(CLOCK_REALTIME) / 1000;
	struct batch *b = batch_new(s->base.mem, 0, wall_ms, n * EFFECT_LEN);

	for (size_t i = 0; b && i < n; i++) {
		struct effect fx = effects[i];
		uint64_t place = 0;

		if (fx.type == FX_HISTORY)
			place = s->history_line++;
		if (fx.type == FX_AUDIT)
			fx.audit.id = s->next_audit++;
		s->base.stats.rows +=
			fx.type != FX_REPLY && fx.type != FX_COMMAND;
		turn_put(&b->bytes, &fx, place);
	}
	if (b && buf_error(&b->bytes) == OK)
		return b;
	batch_free(b);
	return NULL;
}

static int begin(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch)
{
	struct store_far *s = self(base);

	REQUIRE(s->epoch != 0 && !s->begun);
	if (epoch != s->epoch)
		return base->failed = store_refuse(
			       base, E_STATE,
			       "%s: another coordinator took over (epoch %llu "
			       "is over); stop this process",
			       s->place.name, (unsigned long long)epoch);
	s->begun = encode(s, effects, n);
	if (!s->begun)
		return base->failed =
			       store_refuse(base, E_NOMEM, "out of memory");
	s->begun_us = clock_us(CLOCK_MONOTONIC);
	window_add(s->mover.ahead, s->begun);
	farwriter_begin(&s->writer, s->begun);
	return OK;
}

static bool window_is_full(const struct store_far *s, uint64_t wall_ms)
{
	const struct window *w = s->mover.ahead;

	return w->size >= WINDOW_ENOUGH ||
	       wall_ms - w->since_ms >= s->options.window_ms;
}

static int end(struct store *base)
{
	struct store_far *s = self(base);
	int rc = farwriter_end(&s->writer, s->place.timeout_ms);

	base->stats.syncs++;
	base->stats.sync_us_total += clock_us(CLOCK_MONOTONIC) - s->begun_us;
	if (rc == E_TIMEOUT) /* the writer still has the batch */
		return base->failed = store_refuse(
			       base, E_IO,
			       "%s: no answer within store_timeout; whether "
			       "the last turn is stored is seen when the "
			       "database answers and it is loaded again",
			       s->place.name);
	if (rc != OK)
		return base->failed = farstore_refuse(s, &s->writer.link, rc);
	base->stats.batches++;
	base->stats.batches_durable++;
	s->mover.ahead->last_turn = s->begun->turn;
	s->begun = NULL;
	if (window_is_full(s, clock_us(CLOCK_REALTIME) / 1000))
		(void)farmover_hand_over(&s->mover, 0);
	return OK;
}

/* Every turn is durable: it costs no more. */
static int apply(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch, bool durable)
{
	int rc = begin(base, effects, n, epoch);

	(void)durable;
	return rc == OK ? end(base) : rc;
}

static bool idle(struct store *base, uint64_t wall_ms)
{
	struct store_far *s = self(base);

	if (!s->epoch)
		return false;
	if (atomic_load(&s->mover.busy) || s->begun)
		return true;
	if (s->mover.ahead->size == 0 && !atomic_load(&s->mover.prune_more) &&
	    wall_ms - s->tidied_ms < TIDY_EVERY_MS)
		return false;
	s->tidied_ms = wall_ms;
	return farmover_hand_over(&s->mover, wall_ms);
}

static uint64_t waits_ms(const struct store *base)
{
	const struct store_far *s = CONTAINER_OF(base, struct store_far, base);

	return s->begun ? (clock_us(CLOCK_MONOTONIC) - s->begun_us) / 1000 : 0;
}

/* ---- life ---- */

/* What is begun and not ended may be stored or not; nobody was told. */
static void close_store(struct store *base)
{
	struct store_far *s = self(base);

	if (s->stop_fd >= 0)
		(void)eventfd_write(s->stop_fd, 1);
	farwriter_stop(&s->writer);
	farmover_fini(&s->mover);
	farasker_fini(&s->asker);
	farplace_fini(&s->place);
	if (s->stop_fd >= 0)
		(void)close(s->stop_fd);
	mem_free(base->mem, s->node);
	mem_free(base->mem, s->coordinator);
	store_fini(base);
	mem_free(base->mem, s);
}

static const struct store_ops ops = {
	.load = farstore_load,
	.apply = apply,
	.begin = begin,
	.end = end,
	.waits_ms = waits_ms,
	.idle = idle,
	.archived = farstore_archived,
	.archived_one = farstore_archived_one,
	.history = farstore_history,
	.audits = farstore_audits,
	.inquiry_waits = farstore_inquiry_waits,
	.inquiry_end = farstore_inquiry_end,
	.close = close_store,
};

int store_far_new(struct store **out, const struct mem *mem,
		  const struct store_far_options *options, struct buf *error)
{
	struct store_far *s = mem_alloc(mem, sizeof *s);
	int rc;

	if (!s)
		return E_NOMEM;
	store_init(&s->base, &ops, mem);
	s->options = *options;
	s->writer.fd = -1;
	s->stop_fd = eventfd(0, EFD_CLOEXEC);
	s->node = mem_text(mem, bytes_of(options->node));
	s->coordinator = mem_text(mem, bytes_of(options->coordinator));
	rc = s->stop_fd < 0 || !s->node || !s->coordinator ? E_NOMEM : OK;
	if (rc == OK)
		rc = farplace_init(&s->place, mem, &options->place, error);
	if (rc == OK)
		rc = farmover_init(&s->mover, &s->place, s->stop_fd,
				   &s->options);
	if (rc != OK) {
		close_store(&s->base);
		return rc;
	}
	farasker_init(&s->asker, &s->place, s->stop_fd);
	*out = &s->base;
	return OK;
}
