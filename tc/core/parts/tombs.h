#ifndef TC_CORE_PARTS_TOMBS_H
#define TC_CORE_PARTS_TOMBS_H

/*
 * Outcomes of finished transactions, so that a repeated commit hears the
 * truth. Bounded by count and age, oldest first. Those with a key, and those that
 * an operator ended, stand in a line of their own: a thousand plain ones a second
 * must not push out what keeps a saga from being run twice, or what a participant
 * that nobody waited for has to be told when it comes back.
 *
 * So do rollbacks whose number is in a gap (ids.h). Once such a tombstone is gone the
 * answer is "unknown", and an XA branch that is prepared late needs an operator.
 *
 * A hundred thousand can have had their time at once, as after a lowered limit.
 * They go in portions, so that nobody waits for them: some at a time, and one
 * for each new one.
 *
 * An evicted one stays in a last line, and is still found, until the store has what
 * replaces it (tc/core/recall.h).
 *
 * Pure. One owner at a time.
 */

#include "base/list.h"
#include "base/map.h"
#include "base/status.h"
#include "tc/core/parts/ids.h"
#include "tc/core/parts/names.h"

struct saga_key;

/* The caller's, and what goes with the tombstone; each may be NULL. */
struct tomb_keys {
	struct saga_key *business; /* a saga's */
	struct saga_key *request;  /* with which it was begun */
};

/* With a business key, tomb.answers begins with this many bytes for the run's owner. */
#define TOMB_OWNER_SIZE 16

struct tomb {
	struct map_node by_number;
	struct list by_age;
	uint64_t number;
	enum gtx_status status;
	enum end_mark mark;
	uint64_t owner; /* owner_hash() */
	uint64_t seq;   /* of the row that it rests on; 0: on none */
	bool lazy;      /* nothing forces that row: it must be put once more */
	bool generated_key;  /* request_key_is_generated() */
	bool rest_cancelled; /* gtx.rest_cancelled */
	bool leaving;        /* evicted: its row is deleted */
	uint64_t rows_seq;   /* of its end; when leaving, of its eviction */
	bool in_gap;         /* tomb_is_in_gap() */
	struct tomb_keys keys;
	struct bytes answers; /* of a saga (saga_answers()), or empty; owned */
	uint64_t expires_ms;
};

enum tomb_line {
	TOMBS_PLAIN,
	TOMBS_KEYED,
	TOMBS_IN_GAP,
	TOMBS_LEAVING,
	TOMB_LINES
};

struct tombs {
	const struct mem *mem;
	uint64_t seed;
	struct map by_number;
	struct list by_age[TOMB_LINES];
	size_t n[TOMB_LINES];
	size_t may_go;       /* so many before the next portion */
	uint64_t portion_ms; /* when that comes */
	bool waits;          /* some are left for it */
	uint64_t forced_seq; /* the caller's: evictions up to it are forced */
};

MUST_CHECK int tombs_init(struct tombs *t, const struct mem *mem,
			  uint64_t seed);
void tombs_fini(struct tombs *t);

struct tomb *tombs_find(const struct tombs *t, uint64_t number);
/* Take it over; allocated from the same memory. */
void tombs_add(struct tombs *t, struct tomb *tomb);
void tombs_remove(struct tombs *t, struct tomb *tomb); /* and free */
/* Is it a rollback that could not be presumed without it? */
bool tomb_is_in_gap(const struct tomb *tomb, const struct ids *ids);
/* After a start, when the gaps are known: moves those to their line. */
void tombs_note_gaps(struct tombs *t, const struct ids *ids);
/* One that is more than `max` of its line, or whose time is over, to be removed
 * now; or NULL. */
struct tomb *tombs_surplus(struct tombs *t, size_t max, uint64_t now_ms);
/* Moves it to TOMBS_LEAVING. */
void tombs_leave(struct tombs *t, struct tomb *tomb, uint64_t seq);
/* The first of that line, or NULL. */
struct tomb *tombs_leaving(const struct tombs *t);
/* Its eviction is not forced, though its time is over or `max` are leaving. */
bool tombs_leave_late(const struct tombs *t, size_t max, uint64_t now_ms);
/* When there may be another one; UINT64_MAX: there is none. */
uint64_t tombs_due(const struct tombs *t);
size_t tombs_count(const struct tombs *t);

#endif
