#ifndef CAPTURE_NATIVE_RIVALS_H
#define CAPTURE_NATIVE_RIVALS_H

/*
 * Finds the changes of other global transactions in one table, as rival_images() does.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/* Borrowed for the call of the visitor. */
struct rival {
	Datum holder;
	NullableDatum lock;
	int n_images; /* 1 or 2 */
	Datum images[2];
};

struct rival_search {
	Oid rel;
	const char *me;
	Snapshot snapshot;
	/* Instead of those that it shows: the changes since, even if they have ended. */
	bool is_for_newer;
	/* Returns true to end the search. */
	bool (*visit)(const struct rival *rival, void *argument);
	void *argument;
};

/* Both return true if the visitor has. `keys` are literals of the primary key. */
bool rivals_in_table(const struct rival_search *search);
bool rivals_of_keys(const struct rival_search *search, const List *keys);

/* The changes with this tag, with any value in its column, or with another layout. */
bool rivals_of_tag(const struct rival_search *search, int64 layout, int slot,
		   int64 tag);

#pragma GCC visibility pop

#endif
