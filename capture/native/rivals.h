#ifndef CAPTURE_NATIVE_RIVALS_H
#define CAPTURE_NATIVE_RIVALS_H

/*
 * Finds the changes that other global transactions have in one table, as
 * treaty_at.rival_images() does. A search may visit more changes than its keys or tag
 * select, and may visit one twice, but it misses none. It checks no privilege;
 * conditions.c decides what a role may learn from the images.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/*
 * One change of a rival, with its old image, its new image or both. Borrowed for the call
 * of the visitor.
 */
struct rival {
	Datum holder;
	NullableDatum lock;
	int n_images; /* 1 or 2 */
	Datum images[2];
};

struct rival_search {
	Oid rel;
	const char *me; /* the xid whose changes are left out */
	Snapshot snapshot;
	/*
	 * If true, find the changes that have committed since the snapshot, even if phase
	 * two has deleted them by now. Otherwise find those that the snapshot shows.
	 */
	bool is_for_newer;
	/* Returns true to end the search. */
	bool (*visit)(const struct rival *rival, void *argument);
	void *argument;
};

/*
 * Each search returns true if its visitor has ended it. `keys` are literals of the
 * primary key.
 */
bool rivals_in_table(const struct rival_search *search);
bool rivals_of_keys(const struct rival_search *search, const List *keys);

/* Visits the changes that may have the value with this tag in the tagged column `slot`. */
bool rivals_of_tag(const struct rival_search *search, int64 layout, int slot,
		   int64 tag);

#pragma GCC visibility pop

#endif
