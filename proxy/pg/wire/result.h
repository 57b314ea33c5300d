#ifndef PROXY_PG_WIRE_RESULT_H
#define PROXY_PG_WIRE_RESULT_H

/*
 * The result of a statement that the engine ran, kept as the server's messages until
 * the client may have it.
 *
 * Pure.
 */

#include "proxy/pg/wire/message.h"

/*
 * Appends `messages` without the first `hidden` columns. If no column is left, the
 * description becomes NoData and the rows are dropped. False if a message is malformed
 * or has fewer columns.
 */
bool pg_result_cut(struct buf *out, struct bytes messages, size_t hidden);

/* Appends a RowDescription or DataRow without its last column, whose name or value
 * goes to *last. False if the message is malformed or has no column. */
bool pg_result_cut_last(struct buf *out, const struct pg_message *m,
			size_t *n_left, struct bytes *last);

/* Appends the RowDescription of `messages`, or NoData. */
void pg_result_describe(struct buf *out, struct bytes messages);

/*
 * Appends the answer to an Execute: the messages from *sent on, without descriptions,
 * and PortalSuspended after `row_limit` rows (0: no limit). As on the server, the tag
 * counts the rows of the last Execute only. False if it was complete before and has no
 * columns, so that it cannot run again.
 */
bool pg_result_fetch(struct buf *out, struct bytes messages, size_t *sent,
		     uint32_t row_limit);

/*
 * Appends an ErrorResponse or NoticeResponse about the text `ran`, which the engine
 * made from the client's `sql`. Its position is moved to the same place in `sql`, or
 * left out if there is none.
 */
void pg_result_put_report(struct buf *out, const struct pg_message *report,
			  struct bytes ran, struct bytes sql, bool utf8);

#endif
