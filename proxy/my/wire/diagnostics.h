#ifndef PROXY_MY_WIRE_DIAGNOSTICS_H
#define PROXY_MY_WIRE_DIAGNOSTICS_H

/*
 * A copy of the warnings and errors of the application's last statement. The AT
 * engine's own statements overwrite the server's, so SHOW WARNINGS is answered from it.
 *
 * Pure. One owner at a time.
 */

#include "proxy/my/wire/packet.h"
#include "proxy/my/wire/text.h"

struct mywire_diagnostics {
	uint64_t n_conditions, n_errors;
	struct buf rows; /* of SHOW WARNINGS as text, each by buf_put_bytes() */
};

/* Begins an empty list of conditions. */
void mywire_diagnostics_begin(struct mywire_diagnostics *d);
/* Adds a text row of SHOW WARNINGS. */
void mywire_diagnostics_add_row(struct mywire_diagnostics *d, struct bytes row);
void mywire_diagnostics_add_error(struct mywire_diagnostics *d,
				  const struct mywire_error *error);

/* Appends the rows that a SHOW returns, each by buf_put_bytes(). */
void mywire_diagnostics_show(const struct mywire_diagnostics *d,
			     const struct mywire_text *show, bool binary,
			     struct buf *out);

#endif
