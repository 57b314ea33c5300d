#ifndef TC_DOOR_HTTP_FIND_PAGE_H
#define TC_DOOR_HTTP_FIND_PAGE_H

/*
 * What every list says about its own completeness: where it continues, and how far
 * back the store's records reach.
 */

#include "tc/door/http/api.h"

struct page_end {
	size_t rows;
	bool more;     /* the end of the list was not reached */
	uint64_t next; /* with .more: the list continues behind this number */
};

enum page_source { PAGE_OF_ARCHIVE, PAGE_OF_AUDIT_LOG };

/* From when on the store has every record; 0: it has none. May return E_AGAIN. */
MUST_CHECK int page_read_reach(const struct door_port *port,
			       enum page_source source,
			       uint64_t *since_wall_ms);
/* The member "archive" or "log". */
void page_put_reach(struct json *j, enum page_source source,
		    uint64_t since_wall_ms);
/* The members "next" and "cut_short" of a page for which `limit` rows were asked. */
void page_put_end(struct json *j, const struct page_end *end, size_t limit);
/* Ends a route: replaces the answer with a problem unless rc is OK. */
enum http_verdict page_answered(const struct http_api *api,
				struct http_answer *answer, int rc);

#endif
