#ifndef PROXY_MY_WIRE_DIAGNOSTICS_H
#define PROXY_MY_WIRE_DIAGNOSTICS_H

/*
 * The diagnostics area of the application's last statement: its warnings, errors
 * and row count. The AT engine's own statements overwrite the server's copy, so
 * the proxy keeps one and answers from it.
 *
 * Pure. One owner at a time.
 */

#include "proxy/my/wire/packet.h"
#include "proxy/my/wire/text.h"

struct mywire_diagnostics {
	/* The server's copy is not the application's any more. */
	bool holds_conditions, holds_row_count;
	int64_t row_count;
	uint64_t n_conditions, n_errors;
	struct buf rows; /* of SHOW WARNINGS as text, each by buf_put_bytes() */
};

/* Begins an empty list of conditions, and holds it. */
void mywire_diagnostics_begin(struct mywire_diagnostics *d);
/* Adds a text row of SHOW WARNINGS. */
void mywire_diagnostics_add_row(struct mywire_diagnostics *d, struct bytes row);
void mywire_diagnostics_add_error(struct mywire_diagnostics *d,
				  const struct mywire_error *error);

/* Appends the rows that a SHOW returns, each by buf_put_bytes(). */
void mywire_diagnostics_show(const struct mywire_diagnostics *d,
			     const struct mywire_text *show, bool binary,
			     struct buf *out);

/* If the text reads a held value by ROW_COUNT(), @@warning_count or @@error_count,
 * appends a text that yields that value with the same type, and returns true. */
bool mywire_diagnostics_rewrite(const struct mywire_diagnostics *d,
				const struct sql_options *options,
				struct bytes sql, struct buf *out);
/* Appends a column definition of a rewritten text, under its original name. */
void mywire_diagnostics_restore_name(struct bytes column, struct buf *out);

#endif
