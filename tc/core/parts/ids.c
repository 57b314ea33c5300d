#include "tc/core/parts/ids.h"

/*
 * How far a start leaps. A leap of up to 1/65536 of what is left is 7 * 10^13
 * numbers in a young store: two lives that begin in the same one, as after a
 * restored backup, hardly ever meet. And however often a store is started, it
 * does not come to the end. Lives begin on a round number, so that the end of
 * an xid stays readable.
 */
#define PART  (UINT64_C(1) << 16)
#define ROUND UINT64_C(1000000)

static uint64_t leap_from(uint64_t end, uint64_t leap)
{
	uint64_t stretch = (INT64_MAX - end) / PART;

	if (leap == 0 || stretch < ROUND)
		return end;
	return ((end + leap % stretch) / ROUND + 1) * ROUND + 1;
}

bool ids_add_gap(struct ids *ids, struct id_gap gap)
{
	uint64_t after =
		ids->n_gaps ? ids->gaps[ids->n_gaps - 1].to : ids->first;

	if (ids->n_gaps == IDS_GAPS_MAX || gap.from < after ||
	    gap.to <= gap.from || gap.to > ids->end)
		return false;
	ids->gaps[ids->n_gaps++] = gap;
	return true;
}

/* Gives up the fewest numbers, so that a crash loop does not cost the outcomes of the
 * long run before it. */
static void merge_nearest(struct ids *ids)
{
	struct id_gap *gaps = ids->gaps;
	size_t best = 1;

	for (size_t i = 2; i < ids->n_gaps; i++)
		if (gaps[i].from - gaps[i - 1].to <
		    gaps[best].from - gaps[best - 1].to)
			best = i;
	gaps[best - 1].to = gaps[best].to;
	ids->n_gaps--;
	memmove(&gaps[best], &gaps[best + 1],
		(ids->n_gaps - best) * sizeof *gaps);
}

void ids_start(struct ids *ids, uint64_t watermark, uint64_t leap)
{
	struct id_gap gap = { .from = watermark > ids->first ? watermark
							     : ids->first,
			      .to = leap_from(ids->end, leap) };

	REQUIRE(watermark <= ids->end && ids->next == ids->end);
	if (ids_new(ids) || gap.from == gap.to)
		return;
	ids->tail = (struct id_gap){ gap.from, ids->end };
	if (ids->n_gaps > 0 && ids->gaps[ids->n_gaps - 1].to > gap.from)
		ids->tail.from = ids->gaps[ids->n_gaps - 1].to;
	/* Lives that stored no watermark become a part of it. */
	while (ids->n_gaps > 0 && ids->gaps[ids->n_gaps - 1].to >= gap.from) {
		ids->n_gaps--;
		if (ids->gaps[ids->n_gaps].from < gap.from)
			gap.from = ids->gaps[ids->n_gaps].from;
	}
	if (ids->n_gaps == IDS_GAPS_MAX)
		merge_nearest(ids);
	ids->gaps[ids->n_gaps++] = gap;
	ids->watermark = ids->next = ids->end = ids->asked = gap.to;
	ids->leapt = true;
}

void ids_forget(struct ids *ids)
{
	if (ids_new(ids))
		return;
	ids->gaps[0] = (struct id_gap){ ids->first, ids->end };
	ids->n_gaps = 1;
	ids->tail = (struct id_gap){ 0, 0 }; /* this was no ordinary crash */
	ids->leapt = true;
}

bool ids_gave(const struct ids *ids, uint64_t number)
{
	for (size_t i = 0; i < ids->n_gaps; i++)
		if (number >= ids->gaps[i].from && number < ids->gaps[i].to)
			return false;
	return ids_within(ids, number);
}
