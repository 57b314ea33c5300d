#ifndef TC_STORE_KEYS_H
#define TC_STORE_KEYS_H

/*
 * The key table of both stores: callers' keys whose tombstones were evicted (row_is_key()).
 *
 * Rules
 * -----
 *  - Keys are numbered without gaps as they reach the table, and only the oldest are
 *    deleted. So the lowest and the highest number give their count, and a start reads
 *    nothing else.
 *  - Only their age deletes them. The core bounds their number (tc/core/recall.h).
 *  - The range belongs to the checkpointer. Other threads use the atomic members.
 *  - Each row has a checksum, which is verified whenever the row is read.
 */

#include "tc/core/core.h"

#include <stdatomic.h>

struct key_table {
	uint64_t first, next; /* the table has the numbers first … next - 1 */
	_Atomic uint64_t keep_ms; /* store_keep_keys() */
	_Atomic uint64_t count;
	_Atomic uint64_t oldest_ms; /* when the first key's transaction ended */
};

/* Empty, and without limits. */
void key_table_init(struct key_table *t);
/* At a start: the lowest and the highest number, 0 if there is none. */
void key_table_loaded(struct key_table *t, uint64_t first, uint64_t last,
		      uint64_t oldest_ms);
void key_table_added(struct key_table *t, uint64_t n);

/*
 * One round of pruning. The back end finds the first key that stays: the lowest number
 * from .from on that is at least .to, or that ended at or after .before_ms. It deletes the
 * keys below that one, or all if there is none.
 */
struct key_pruning {
	uint64_t from, to, before_ms;
};

/* False: there is nothing to do. `wall_ms` 0: delete none. `added`: how many keys
 * the checkpoint brought. */
bool key_table_plan(const struct key_table *t, uint64_t wall_ms, uint64_t added,
		    struct key_pruning *out);
/* `first` and `oldest_ms` are of the key that stayed, or .next and 0.
 * True: there may be more to prune. */
bool key_table_pruned(struct key_table *t, const struct key_pruning *p,
		      uint64_t first, uint64_t oldest_ms);

/* When its transaction ended; 0 if the body does not say. */
uint64_t key_ended_ms(const struct row *key);

#endif
