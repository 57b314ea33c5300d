#ifndef TC_CORE_PARTS_SUMMARY_H
#define TC_CORE_PARTS_SUMMARY_H

/*
 * What a finished transaction was. Each has one, and few are ever read, so it is kept short:
 *
 *   [branches, business_key, machine, version, resources, last_error, rollback_reason,
 *    skipped_count, owner]
 *   branches: [[id, mode, status, resource, application, attempts, topic, subscriber, key, sql], …]
 *
 * `id` counts from the transaction's number; mode and status are theirs. What there is not is
 * null, or not there at the end. Whoever reads it gets members with names and words
 * (struct archive .summary).
 *
 * Pure.
 */

#include "base/json.h"
#include "tc/core/core.h"
#include "tc/core/parts/match.h"

/* Is it short? Then it is JSON. */
bool summary_is_short(struct bytes summary);
/* With names and words. They may stand in `room`, which is cleared for them: ask
 * buf_error(). */
struct archive summary_whole(const struct archive *gtx, struct buf *room);

/* The same up to `version` as an expression of SQLite's, of the columns gtx and summary. */
void summary_put_sql(struct buf *out);

#define SUMMARY_ERRORS 2 /* last_error and rollback_reason */

/* Reads the parts of a summary, short or not, that filters look at. A text borrows from the
 * summary or from `room`, until the next call: ask buf_error(). */
struct summary_reader {
	struct buf *room;
	struct json_walk branches, resources;
	struct bytes errors[SUMMARY_ERRORS]; /* JSON */
	/* Of the last branch that was read; JSON. */
	struct bytes id, status, topic, subscriber, sql;
};

/* Returns the business key. A summary that is not JSON has neither key nor branches. */
struct bytes summary_read(struct summary_reader *r, struct bytes summary,
			  struct buf *room);
/* Sets the mode's bit (1 << enum branch_mode) in *modes. False at the end. */
bool summary_next_branch(struct summary_reader *r, uint64_t *modes,
			 struct bytes *resource);
/* The name of that branch's database; empty if it gave none. */
struct bytes summary_database(struct summary_reader *r);

/* The resources of a saga's steps. False at the end. */
bool summary_next_resource(struct summary_reader *r, struct bytes *resource);
struct bytes summary_error(struct summary_reader *r, size_t i);

/* What filters compare. Its business key may stand in `room`: ask buf_error(). */
struct match_subject summary_subject(const struct archive *gtx,
				     struct summary_reader *r,
				     struct buf *room);
/* Does a completed transaction match? `room` is scratch space: ask buf_error(). */
bool summary_matches(const struct gtx_filter *f, const struct archive *gtx,
		     struct buf *room);

#endif
