#ifndef TC_DOOR_HTTP_FIND_TX_CURSOR_H
#define TC_DOOR_HTTP_FIND_TX_CURSOR_H

/*
 * Reads active and completed transactions as one list, highest number first, page by page.
 *
 * A transaction may complete while the store is working on a query. So the cursor
 * copies the rows that are in memory before it asks the store, and merges the two by
 * number: each transaction is in one of them, and one that is in both is given once.
 * The copy has at most one page of rows.
 */

#include "tc/door/http/find/page.h"

struct tx_cursor {
	/* The caller's, set before tx_cursor_init(). */
	const struct door_port *port;
	/* .after is the position, and .limit the most rows of a page. */
	struct gtx_filter filter;
	bool unfinished, finished;
	const char *matched; /* added to each row as a member; or NULL */
	/* Left out: this number, and what match_filter() accepts for one of these. */
	uint64_t except_number;
	const struct gtx_filter *except;
	size_t n_except;

	struct buf copies; /* of struct copied_row, highest number first */
	struct buf text;   /* their JSON */
	struct buf room;
	struct buf resource_ids; /* of .filter */
	bool copied_all; /* memory has no matching row below the last copy */
};

void tx_cursor_init(struct tx_cursor *c, const struct mem *mem);
void tx_cursor_fini(struct tx_cursor *c);

/*
 * Appends at most `limit` rows (no more than filter.limit) to an open array. To move on,
 * set filter.after to end->next.
 *
 * E_AGAIN: discard the rows, and repeat the call when the store has answered.
 * E_NOMEM, or an error of the store.
 */
MUST_CHECK int tx_cursor_read(struct tx_cursor *c, size_t limit, struct json *j,
			      struct page_end *end);

/* Counts the matches, up to filter.limit, in place of reading them. The cursor has
 * .finished and filter.numbers_only. Returns as tx_cursor_read(). */
MUST_CHECK int tx_cursor_count(struct tx_cursor *c, size_t *count);

/* Appends the row of one transaction, wherever it is, and counts it in *rows. Nothing
 * if there is no record of it. Returns as tx_cursor_read(). */
MUST_CHECK int tx_row_by_number(const struct door_port *port, uint64_t number,
				const char *matched, struct json *j,
				size_t *rows);
/* Whether the text is an xid of this coordinator. */
bool tx_number_of_xid(const struct door_port *port, struct bytes text,
		      uint64_t *number);

#endif
