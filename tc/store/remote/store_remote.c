#include "tc/store/remote/remote_impl.h"

#include "base/os/clock.h"
#include "tc/store/remote/remote_identity.h"

#include <sys/eventfd.h>
#include <unistd.h>

static struct store_remote *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_remote, base);
}

int remote_store_refuse(struct store_remote *s, struct remote_link *l, int rc)
{
	if (rc == E_CLOSED || rc == E_AGAIN)
		rc = E_IO;
	return store_refuse(&s->base, rc, "%s", remote_link_error(l));
}

/* ---- a batch ---- */

static int begin(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch)
{
	struct store_remote *s = self(base);

	REQUIRE(s->epoch != 0 && !s->begun);
	if (epoch != s->epoch)
		return base->failed = store_refuse(
			       base, E_STATE,
			       "%s: another coordinator took over; epoch %llu is "
			       "over",
			       s->place.name, (unsigned long long)epoch);
	if (batch_encode(&s->begun, base->mem, &s->sequences, effects, n,
			 SIZE_MAX) != OK)
		return base->failed =
			       store_refuse(base, E_NOMEM, "out of memory");
	base->stats.rows += s->begun->records;
	s->begun_us = clock_us();
	window_add(s->checkpointer.base.ahead, s->begun);
	remote_writer_begin(&s->writer, s->begun);
	return OK;
}

static int end(struct store *base)
{
	struct store_remote *s = self(base);
	struct checkpointer *c = &s->checkpointer.base;
	int rc = remote_writer_end(&s->writer, s->place.timeout_ms);

	base->stats.syncs++;
	base->stats.sync_us_total += clock_us() - s->begun_us;
	if (rc == E_TIMEOUT) /* the writer still has the batch */
		return base->failed = store_refuse(
			       base, E_IO,
			       "%s: no answer within store_timeout; the next load "
			       "will show whether the last batch was stored",
			       s->place.name);
	if (rc != OK)
		return base->failed =
			       remote_store_refuse(s, &s->writer.link, rc);
	base->stats.batches++;
	base->stats.batches_durable++;
	c->ahead->last_batch = s->begun->number;
	s->begun = NULL;
	if (checkpointer_is_due(c) && !checkpointer_busy(c))
		checkpointer_hand_over(c, 0);
	return OK;
}

/* Every batch is durable, because that costs nothing extra. */
static int apply(struct store *base, const struct effect *effects, size_t n,
		 uint64_t epoch, bool durable)
{
	int rc;

	(void)durable;
	if (self(base)->options.snapshot) {
		REQUIRE(n == 0);
		return OK;
	}
	rc = begin(base, effects, n, epoch);
	return rc == OK ? end(base) : rc;
}

static bool idle(struct store *base, uint64_t wall_ms)
{
	struct store_remote *s = self(base);
	struct checkpointer *c = &s->checkpointer.base;

	if (!s->epoch)
		return false;
	if (checkpointer_busy(c) || s->begun)
		return true;
	if (!checkpointer_claim_chores(c, wall_ms))
		return false;
	checkpointer_hand_over(c, wall_ms);
	return true;
}

static uint64_t waits_ms(const struct store *base)
{
	const struct store_remote *s =
		CONTAINER_OF(base, struct store_remote, base);

	return s->begun ? (clock_us() - s->begun_us) / 1000 : 0;
}

static int relabel(struct store *base, const struct store_identity *identity)
{
	struct store_remote *s = self(base);
	struct remote_link link;
	int rc;

	REQUIRE(s->epoch != 0 && !s->begun);
	remote_link_init(&link, &s->place, s->stop_fd);
	rc = remote_identity_write(&link, s->epoch, s->mark, identity);
	if (rc != OK)
		rc = remote_store_refuse(s, &link, rc);
	remote_link_fini(&link);
	return rc;
}

/* ---- opening and closing ---- */

/* A batch that was begun may be stored or not; it was not acknowledged. */
static void close_store(struct store *base)
{
	struct store_remote *s = self(base);

	if (s->stop_fd >= 0)
		(void)eventfd_write(s->stop_fd, 1);
	remote_writer_stop(&s->writer);
	store_worker_stop(
		&s->reader.worker); /* it uses the checkpointer's lock */
	remote_checkpointer_fini(&s->checkpointer);
	lookup_fini(&s->lookup);
	remote_prefetch_free(s);
	remote_link_fini(&s->reader.link);
	remote_place_fini(&s->place);
	if (s->stop_fd >= 0)
		(void)close(s->stop_fd);
	mem_free(base->mem, s->node);
	mem_free(base->mem, s->coordinator);
	store_fini(base);
	mem_free(base->mem, s);
}

static int load(struct store *base,
		int (*each)(void *ctx, const struct row *row), void *ctx,
		uint64_t *epoch)
{
	return self(base)->options.snapshot
		       ? remote_store_load_snapshot(base, each, ctx, epoch)
		       : remote_store_load(base, each, ctx, epoch);
}

static const struct store_ops ops = {
	.load = load,
	.apply = apply,
	.begin = begin,
	.end = end,
	.waits_ms = waits_ms,
	.idle = idle,
	.archived = query_archived,
	.archived_one = query_archived_one,
	.history = query_history,
	.audits = query_audits,
	.query = remote_store_query,
	.prefetch = remote_store_prefetch,
	.key_page = remote_key_page,
	.inquiry_waits = remote_store_inquiry_waits,
	.inquiry_end = remote_store_inquiry_end,
	.relabel = relabel,
	.close = close_store,
};

int store_remote_new(struct store **out, const struct mem *mem,
		     const struct store_remote_options *options,
		     struct buf *error)
{
	struct store_remote *s = mem_alloc(mem, sizeof *s);
	int rc;

	if (!s)
		return E_NOMEM;
	store_init(&s->base, &ops, mem);
	s->options = *options;
	s->stop_fd = eventfd(0, EFD_CLOEXEC);
	s->node = mem_text(mem, bytes_of(options->node));
	s->coordinator = mem_text(mem, bytes_of(options->coordinator));
	rc = s->stop_fd < 0 || !s->node || !s->coordinator ? E_NOMEM : OK;
	if (rc == OK)
		rc = remote_place_init(&s->place, mem, &options->place, error);
	if (rc == OK)
		rc = remote_checkpointer_init(&s->checkpointer, &s->place,
					      s->stop_fd, &s->options);
	if (rc != OK) {
		close_store(&s->base);
		return rc;
	}
	remote_link_init(&s->reader.link, &s->place, s->stop_fd);
	lookup_init(&s->lookup, mem, &s->reader.worker, &s->checkpointer.base,
		    remote_look_up);
	s->base.lookup = &s->lookup;
	s->checkpointer.keys = &s->base.keys;
	*out = &s->base;
	return OK;
}
