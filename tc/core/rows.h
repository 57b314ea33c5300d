#ifndef TC_CORE_ROWS_H
#define TC_CORE_ROWS_H

/*
 * Rows and lines of history as effects of this step.
 */

#include "tc/core/model.h"

/* The number that this step's rows will have. */
uint64_t row_seq(const struct core *c);
struct row *row_put(struct core *c, enum row_table table, uint64_t id,
		    struct bytes body, bool forced);
void row_delete(struct core *c, enum row_table table, uint64_t id);
struct gtx_record gtx_record(const struct gtx *g);
void row_put_gtx(struct core *c, const struct gtx *g,
		 const struct gtx_record *r, bool forced);
void row_delete_gtx(struct core *c, const struct gtx *g);
struct branch_record branch_record(const struct branch *b);
/* Its row's .status: for people. */
int branch_row_status(const struct branch *b);
void row_put_branch(struct core *c, const struct branch *b, const struct gtx *g,
		    const struct branch_record *r, bool forced);
void row_delete_branch(struct core *c, const struct branch *b);
void row_put_tombstone(struct core *c, const struct tomb *tomb, bool forced);
void row_delete_tombstone(struct core *c, uint64_t number, bool forced);
/* Before this tombstone is deleted: tombstones carry the watermark (parts/ids.h),
 * so it gets a row of its own, unless that covers the number already. Returns the
 * new value of core.meta_watermark. */
uint64_t row_keep_watermark(struct core *c, uint64_t number);
/* Forced. */
void row_put_topic(struct core *c, uint64_t id, const struct topic_record *r);
void row_delete_topic(struct core *c, uint64_t id);
/* With the first number, if it is not stored yet. */
void row_put_ids(struct core *c, uint64_t end);
/* Its texts stay until the next step. */
void row_archive(struct core *c, const struct gtx *g, const struct ending *e);
/* Its .wall_ms is filled in. */
void row_history(struct core *c, const struct history *line);

#endif
