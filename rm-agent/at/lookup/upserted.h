#ifndef RM_AGENT_AT_LOOKUP_UPSERTED_H
#define RM_AGENT_AT_LOOKUP_UPSERTED_H

/*
 * Verifies the images of an INSERT with a conflict clause on MariaDB and MySQL.
 *
 * These servers report only a count, and it is ambiguous: a row that stays as it is counts
 * 0, 1 or 2. A count that fits the images can therefore hide four errors:
 *
 *  - Without gap locks, another session inserts a conflicting row after the before image
 *    was read. The row looks new, and the rollback would delete it.
 *  - The statement's query gives other rows than it gave to the image reads, which see the
 *    transaction's snapshot. The statement writes a row that has no image.
 *  - An exhausted AUTO_INCREMENT column repeats its last number, so a row with a generated
 *    key conflicts with an existing row.
 *  - The server converts a unique value, or generates a key for a query's NULL, so neither
 *    image has the row that it writes.
 *
 * Both functions do nothing on other databases and outside a global transaction.
 */

#include "rm-agent/at/image/insert_sql.h"
#include "rm-agent/at/image/work.h"

struct upserted {
	const struct insert *in;
	bool ignores; /* the clause changes no existing row */
	bool peeked;  /* no gap was locked for the before image; see peek.h */
	bool moves_keys; /* the clause may change the unique key by which a row is found */
	bool all_loose;   /* no row gives a unique key */
	bool exact;       /* the writes in the images add up to the count */
	size_t changed;   /* the rows that differ between the images */
	uint64_t records; /* the rows that the statement processed */
	struct bytes
		digest; /* of the query's keys; set by upserted_prepare() */
	/* A row that only the after image has may be an old one, met by a converted key. */
	bool update_may_look_new;
};

/* Call it before the before image is read. E_UNSUPPORTED: the statement could not be
 * verified. Other codes as db_exec(). */
MUST_CHECK int upserted_prepare(struct work *w, struct upserted *u);
/* Call it directly after the statement, while the connection has its summary. */
void upserted_note_records(struct work *w, struct upserted *u);
/* Call it when the count fits both images. E_AGAIN: another session interfered.
 * E_UNSUPPORTED: the AUTO_INCREMENT column is exhausted, or the statement's rows cannot be
 * verified. Other codes as db_exec(). */
MUST_CHECK int upserted_verify(struct work *w, const struct upserted *u);
/* The part of that which concerns the statement's query, if it has one. E_AGAIN: its rows
 * have changed, so a retry may succeed. */
MUST_CHECK int upserted_check_source(struct work *w, const struct upserted *u);

#endif
