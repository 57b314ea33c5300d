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
 *  - What a start leaps over is a gap. A store that was put back has never heard
 *    of the numbers that were given after the backup; they are in a gap, or
 *    beyond the end. So such a number is of another life: nothing is known of
 *    it, and nothing may be presumed.
 *  - The gaps are stored with the first block of a life. There are at most
 *    IDS_GAPS_MAX: then the two oldest become one, and what was given between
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
			     .block = block };
}

/* A stored gap, in their order. False: it contradicts the others or the end. */
bool ids_add_gap(struct ids *ids, struct id_gap gap);

/*
 * A start, before any number is given. `known`: the last number of which the
 * store can have heard; what it gave above it may have been used, and what
 * became of that is not known. `leap` is random; 0: don't leap.
 */
void ids_start(struct ids *ids, uint64_t known, uint64_t leap);

/* After ids_start(): all earlier numbers become one gap. */
void ids_forget(struct ids *ids);

/* May the number have been given, in this life or before a restart? False: it
 * is of another life. */
bool ids_gave(const struct ids *ids, uint64_t number);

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
