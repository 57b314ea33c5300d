#ifndef TC_CORE_PARTS_IDS_H
#define TC_CORE_PARTS_IDS_H

/*
 * Numbers that are never given twice, over all restarts, whatever the clock
 * does, and also if a backup of the store is put back: blocks of them are
 * reserved in the store before the first one is used, and each start begins
 * anew above them, a random stretch further on.
 *
 * Rules
 * -----
 *  - next … end - 1 may be used: the row that says `end` is durable.
 *  - One reservation at a time may be under way. It is made before the numbers
 *    run out: when half a block is left.
 *  - Of a number in a gap, or beyond the end, nothing may be presumed: a store that
 *    was restored may not have heard that its transaction committed.
 *  - The watermark is the lowest number of a transaction that has begun and has no
 *    row yet, or else the next number. Each transaction below it has a row or has
 *    ended, in this store and in every copy that holds that watermark. The highest
 *    stored number would not do: a transaction gets its row with its first branch,
 *    which may come after the rows of later transactions.
 *  - Each start makes a gap from the stored watermark up to its own first number.
 *    A store without a watermark, as version 0.2.0 leaves it, is one gap.
 *  - The gaps are stored with the first block of a life. There are at most
 *    IDS_GAPS_MAX: then the two nearest become one, and what was given between
 *    them counts as unknown, too.
 *  - The first number that a store ever gives is drawn at random and stored
 *    with the first block: so numbers of a former store are told from its own.
 *
 * Pure.
 */

#include "base/base.h"

#define IDS_GAPS_MAX 64

/* from … to - 1 */
struct id_gap {
	uint64_t from;
	uint64_t to;
};

struct ids {
	uint64_t first; /* that this store ever gave */
	uint64_t next;
	uint64_t end;
	uint64_t asked; /* the end that was sent to the store; >= end */
	uint64_t block;
	struct id_gap gaps[IDS_GAPS_MAX]; /* by number */
	size_t n_gaps;
	/* The part of the last gap that the store had reserved: an ordinary crash
	 * loses transactions only there. */
	struct id_gap tail;
	uint64_t watermark; /* at most the true one; where its search begins */
	bool leapt; /* the last gap has not been sent to the store yet */
};

/* A store that has given none yet, when end is first; never 0. */
static inline void ids_init(struct ids *ids, uint64_t first, uint64_t end,
			    uint64_t block)
{
	REQUIRE(first > 0 && first <= end);
	*ids = (struct ids){ .first = first,
			     .next = end,
			     .end = end,
			     .asked = end,
			     .watermark = end,
			     .block = block };
}

/* A stored gap, in their order. False: it contradicts the others or the end. */
bool ids_add_gap(struct ids *ids, struct id_gap gap);

/*
 * A start, before any number is given. `watermark`: the highest stored one, at most
 * the end; 0: there is none. `leap` is random; 0: don't leap.
 */
void ids_start(struct ids *ids, uint64_t watermark, uint64_t leap);

/* After ids_start(): all earlier numbers become one gap. */
void ids_forget(struct ids *ids);

/* Would the store have heard if a transaction with this number had committed? False:
 * it is in a gap, or none of this store's. */
bool ids_gave(const struct ids *ids, uint64_t number);

static inline bool ids_in_tail(const struct ids *ids, uint64_t number)
{
	return number >= ids->tail.from && number < ids->tail.to;
}

/* A row may have it, even if ids_gave() has forgotten. */
static inline bool ids_within(const struct ids *ids, uint64_t number)
{
	return number >= ids->first && number < ids->end;
}

/* Nothing was ever reserved: the first number is not stored yet. */
static inline bool ids_new(const struct ids *ids)
{
	return ids->end == ids->first;
}

static inline bool ids_have(const struct ids *ids, uint64_t n)
{
	return ids->end - ids->next >= n;
}

/* The first of n numbers in a row; ids_have(n) must be true. */
static inline uint64_t ids_take(struct ids *ids, uint64_t n)
{
	uint64_t first = ids->next;

	REQUIRE(ids_have(ids, n));
	ids->next += n;
	return first;
}

/* The last one that was taken, of which nobody has heard. */
static inline void ids_give_back(struct ids *ids, uint64_t number)
{
	REQUIRE(ids->next == number + 1);
	ids->next = number;
}

/* The end to be stored next so that n numbers are there; 0 if none is wanted
 * or one is under way. */
static inline uint64_t ids_wanted(const struct ids *ids, uint64_t n)
{
	if (ids->asked != ids->end)
		return 0;
	if (ids_have(ids, n) && ids->end - ids->next > ids->block / 2)
		return 0;
	return ids->end + (n > ids->block ? n : ids->block);
}

static inline void ids_ask(struct ids *ids, uint64_t end)
{
	REQUIRE(ids->asked == ids->end && end > ids->end);
	ids->asked = end;
	ids->leapt = false;
}

static inline void ids_stored(struct ids *ids)
{
	REQUIRE(ids->asked > ids->end);
	ids->end = ids->asked;
}

#endif
