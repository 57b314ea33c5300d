#include "tc/core/parts/orphaned.h"

/* No report keeps an entry longer, whatever the agent says. */
#define VALID_MS_MAX (UINT64_C(24) * 3600 * 1000)

void orphaned_fini(struct orphaned *o, const struct mem *mem)
{
	mem_free(mem, o->entries);
	*o = (struct orphaned){ 0 };
}

static void drop_expired(struct orphaned *o, uint64_t now_ms)
{
	size_t kept = 0;

	for (size_t i = 0; i < o->n; i++) {
		if (o->entries[i].expires_ms <= now_ms)
			continue;
		if (kept != i)
			o->entries[kept] = o->entries[i];
		kept++;
	}
	o->n = kept;
}

int orphaned_note(struct orphaned *o, const struct mem *mem,
		  const struct orphaned_report *report)
{
	uint64_t expires_ms = report->now_ms + (report->valid_ms < VALID_MS_MAX
							? report->valid_ms
							: VALID_MS_MAX);
	struct orphaned_entry *e;

	REQUIRE(report->resource.len <= ORPHANED_TEXT_MAX &&
		report->captured.len <= XID_LEN_MAX);
	if (!o->entries)
		o->entries = mem_alloc(mem, ORPHANED_MAX * sizeof *o->entries);
	if (!o->entries)
		return E_NOMEM;
	drop_expired(o, report->now_ms);
	for (e = o->entries; e < o->entries + o->n; e++) {
		if (e->gtx != report->gtx || e->branch != report->branch)
			continue;
		if (expires_ms > e->expires_ms)
			e->expires_ms = expires_ms;
		if (report->reason) /* an older agent gives none */
			e->reason = report->reason;
		return OK;
	}
	if (o->n == ORPHANED_MAX)
		return OK;
	o->n++;
	*e = (struct orphaned_entry){ .gtx = report->gtx,
				      .branch = report->branch,
				      .reason = report->reason,
				      .since_wall_ms = report->wall_ms,
				      .expires_ms = expires_ms,
				      .resource_len = report->resource.len };
	if (report->captured.len > 0)
		memcpy(e->captured, report->captured.data,
		       report->captured.len);
	if (report->resource.len > 0)
		memcpy(e->resource, report->resource.data,
		       report->resource.len);
	return OK;
}
