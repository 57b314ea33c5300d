#include "tc/core/branch_count.h"

#include "base/decimal.h"
#include "tc/core/parts/summary.h"

#define COUNTED_MAX 100

static bool has_committed_locally(uint64_t status)
{
	return status != BRANCH_PHASE_ONE_FAILED && status != BRANCH_RDONLY;
}

static uint64_t count_resource(const struct bytes *resources, size_t n,
			       struct bytes wanted)
{
	uint64_t highest = 0;

	for (size_t i = 0; i < n; i++) {
		uint64_t count = 0;

		for (size_t k = i; k < n; k++)
			count += bytes_equal(resources[k], resources[i]);
		if (bytes_equal(resources[i], wanted))
			return count;
		if (count > highest)
			highest = count;
	}
	return highest;
}

uint64_t branch_count_active(const struct gtx *g, struct bytes resource)
{
	struct bytes resources[COUNTED_MAX];
	size_t n = 0;

	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (n < COUNTED_MAX && b->mode == MODE_AT &&
		    has_committed_locally(b->status))
			resources[n++] = b->job.lane->resource->name;
	}
	return count_resource(resources, n, resource);
}

uint64_t branch_count_archived(struct core *c, struct bytes summary,
			       struct bytes resource)
{
	struct bytes resources[COUNTED_MAX], name;
	struct summary_reader reader;
	uint64_t modes = 0;
	struct buf room;
	size_t n = 0;

	buf_init(&room, &c->fx.arena.as_mem);
	(void)summary_read(&reader, summary, &room);
	for (; n < COUNTED_MAX && summary_next_branch(&reader, &modes, &name);
	     modes = 0)
		if (modes == UINT64_C(1) << MODE_AT &&
		    has_committed_locally(decimal_prefix(reader.status)))
			resources[n++] = fx_copy(&c->fx, name);
	(void)fx_take(&c->fx, &room);
	return count_resource(resources, n, resource);
}
