#ifndef RM_AGENT_AT_TEXT_MENTIONS_H
#define RM_AGENT_AT_TEXT_MENTIONS_H

/*
 * The columns that a MySQL query may use: those whose name occurs in its text, or all if it has
 * a `*`. It is a Bloom filter, so it may include others.
 *
 * Pure.
 */

#include "rm-agent/at/text/scan.h"

#define MENTION_BITS 4096

struct mentions {
	uint8_t bits[MENTION_BITS / 8];
	bool has_all;
};

/* Reads the scan's tokens from `first` on. */
void mentions_find(struct mentions *m, const struct scan *scan, size_t first);
bool mentions_has(const struct mentions *m, struct bytes column);

#endif
