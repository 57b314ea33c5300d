#ifndef BASE_WIRE_MARKS_H
#define BASE_WIRE_MARKS_H

/*
 * Marks: hashes that say what a branch has changed, for readers that name no key. They lock
 * nothing and are not stored. rm-agent/at/mysql/scans.h has the argument.
 *
 *   mark                 a branch has it if                      made by
 *   of a server          it has changed a row there              treatyd, from its lock keys
 *   of a table           likewise                                treatyd
 *   MARK_SEATA           likewise, on Seata's client; its table  treatyd
 *                        is named without the schema
 *   MARK_DESCRIBED       it has the next six for that table      the agent
 *   of a value           an image has the value in that column   the agent
 *   of an ordinal        … has a number or time of that rank     the agent
 *   of a column          … has a value there without a mark      the agent
 *   MARK_ROWS            it has added or removed a primary key   the agent
 *   of a change          it has updated that column              the agent
 *   MARK_SHAPE + 2i + b  bit i of a hash of the table's columns  the agent
 *                        is b
 *   MARK_UNDESCRIBED     it has changed the table, but lacks     treatyd
 *                        MARK_DESCRIBED: it is too large, or an
 *                        older agent's, or was loaded from the store
 *
 * A scan is a list of groups of marks, and of ranges of ordinals' marks. It meets a branch that has
 * a mark of each group and of each range.
 * A lock check names a scan by a shared key, which treatyd 0.9.0 finds free (see .knows_scans).
 *
 * Pure.
 */

#include "base/buf.h"

#define MARKS_MAX 4096 /* that a branch sends, and that a scan has */

/* An ordinal beyond this, with either sign, counts as this. */
#define MARK_ORDINAL_MAX (INT64_C(1) << 44)

enum {
	MARK_DESCRIBED = 1,
	MARK_UNDESCRIBED,
	MARK_SEATA,
	MARK_ROWS,
	MARK_SHAPE
};

/* On MySQL, the same for all resources that agree up to their last slash. On PostgreSQL and
 * SQLite, each database counts as a server. */
uint64_t mark_of_server(struct bytes resource);
/* `table` is as lock keys name it. The case of tables and columns does not count. */
uint64_t mark_of_table(struct bytes resource, struct bytes table);
uint64_t mark_about_table(uint64_t table, unsigned kind);
uint64_t mark_of_column(uint64_t table, struct bytes column);
uint64_t mark_of_value(uint64_t column, struct bytes value);
/* One column's marks are in the order of their ordinals. */
uint64_t mark_of_ordinal(uint64_t column, int64_t ordinal);
uint64_t mark_of_change(uint64_t column);
/* For a table of slots, because the marks of ordinals are neighbours. */
uint64_t mark_hash(uint64_t mark);

/* `groups` has each group by buf_put_bytes(), and that each mark by buf_put_u64(). */
void scan_key_put(struct buf *out, struct bytes resource, struct bytes groups);
/* Appends a range to `groups`, which also needs a group: only those have times. It includes both ends. */
void scan_put_range(struct buf *groups, uint64_t low, uint64_t high);
/* False if the key is no scan's. */
bool scan_key_parse(struct bytes key, struct reader *groups);
/* False at the end. Each of the first two skips the other's kind. */
bool scan_next_range(struct reader *groups, uint64_t *low, uint64_t *high);
bool scan_next_group(struct reader *groups, struct reader *marks);
bool scan_next_mark(struct reader *marks, uint64_t *mark);
/* Gives the next mark's mark_hash(). */
bool scan_next_hash(struct reader *marks, uint64_t *hash);

#endif
