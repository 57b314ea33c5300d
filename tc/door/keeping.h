#ifndef TC_DOOR_KEEPING_H
#define TC_DOOR_KEEPING_H

/*
 * Changes of the book (tc/auth/book.h) that outlive the process, and what the
 * audit log says of them: row and line are one batch.
 *
 * Rules
 * -----
 *  - What the book refuses is not stored, and changes nothing.
 *  - When a function returns OK the change counts, and goes with the next batch.
 *    Who asked for it hears of it when that is durable: door_kept().
 *  - E_CLOSED: as port->keep() says, or the store has not answered for seconds.
 *  - The audit's .wall_ms is filled in here; what is empty in it stays so.
 *  - Its .detail, a JSON object or empty, gains the members "before" and "after": what the
 *    entry permitted and permits.
 */

#include "tc/door/door.h"

/* As book_put(), or E_CLOSED. `id` 0: a new one; *id_out (if not NULL) is the
 * entry's. `audit` NULL: not worth a line, nor waiting for. */
MUST_CHECK int keep_entry(const struct door_port *port, enum book_kind kind,
			  uint64_t id, struct bytes body,
			  const struct audit *audit, uint64_t *id_out);
/* As book_drop(), or E_CLOSED. */
MUST_CHECK int keep_drop(const struct door_port *port, enum book_kind kind,
			 uint64_t id, const struct audit *audit);
/* Only the line. OK or E_CLOSED. */
MUST_CHECK int keep_audit(const struct door_port *port,
			  const struct audit *audit);

/* The member "scopes" of a token. */
void keep_put_scopes(struct json *j, unsigned scopes);

/* Which kind of entry the rows of this table are; E_NOTFOUND: none. */
MUST_CHECK int keep_kind(enum row_table table, enum book_kind *kind);

#endif
