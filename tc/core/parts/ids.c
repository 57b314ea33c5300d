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

static void merge_oldest(struct ids *ids)
{
	ids->gaps[0].to = ids->gaps[1].to;
	ids->n_gaps--;
	memmove(&ids->gaps[1], &ids->gaps[2],
		(ids->n_gaps - 1) * sizeof ids->gaps[0]);
}

void ids_start(struct ids *ids, uint64_t known, uint64_t leap)
{
	struct id_gap *last = ids->n_gaps ? &ids->gaps[ids->n_gaps - 1] : NULL;
	uint64_t begun = last ? last->to : ids->first;
	struct id_gap gap = { .from = known + 1 > begun ? known + 1 : begun,
			      .to = leap_from(ids->end, leap) };

	REQUIRE(known < ids->end && ids->next == ids->end);
	if (ids_new(ids) || gap.from == gap.to)
		return;
	if (last && last->to == gap.from) {
		last->to = gap.to; /* that life gave nothing we know of */
	} else {
		if (ids->n_gaps == IDS_GAPS_MAX)
			merge_oldest(ids);
		ids->gaps[ids->n_gaps++] = gap;
	}
	ids->next = ids->end = ids->asked = gap.to;
	ids->leapt = true;
}

void ids_forget(struct ids *ids)
{
	if (ids_new(ids))
		return;
	ids->gaps[0] = (struct id_gap){ ids->first, ids->end };
	ids->n_gaps = 1;
	ids->leapt = true;
}

bool ids_gave(const struct ids *ids, uint64_t number)
{
	for (size_t i = 0; i < ids->n_gaps; i++)
		if (number >= ids->gaps[i].from && number < ids->gaps[i].to)
			return false;
	return ids_within(ids, number);
}
