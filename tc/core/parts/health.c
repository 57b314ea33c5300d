#include "tc/core/parts/health.h"

bool health_failed(const struct branch_done *done, bool undoes)
{
	switch (done->status) {
	case BRANCH_COMMITTED:
	case BRANCH_ROLLBACKED:
		return false;
	case BRANCH_COMMIT_UNRETRYABLE:
	case BRANCH_ROLLBACK_UNRETRYABLE:
		return undoes;
	default:
		return !done->in_progress;
	}
}

void health_undid(struct health *h, uint64_t wall_ms, uint64_t gtx, bool failed)
{
	if (!failed || h->undo_gtx == 0)
		h->undo_failing_wall_ms = failed ? wall_ms : 0;
	h->undo_gtx = failed ? gtx : 0;
}

void health_did(struct health *h, uint64_t wall_ms)
{
	h->done_wall_ms = wall_ms;
	h->failing_wall_ms = 0;
}

void health_did_not(struct health *h, const struct mem *mem, uint64_t wall_ms,
		    struct bytes error)
{
	health_fini(h, mem);
	h->error = error;
	h->failed_wall_ms = wall_ms;
	if (h->failing_wall_ms == 0)
		h->failing_wall_ms = wall_ms;
}

void health_fini(struct health *h, const struct mem *mem)
{
	mem_free(mem, (void *)(uintptr_t)h->error.data);
	h->error = (struct bytes){ 0 };
}
