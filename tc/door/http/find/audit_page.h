#ifndef TC_DOOR_HTTP_FIND_AUDIT_PAGE_H
#define TC_DOOR_HTTP_FIND_AUDIT_PAGE_H

/*
 * One page of the audit log, newest first, for its list and its export.
 */

#include "tc/door/http/find/page.h"

#define AUDIT_FILTER_NAMES "actor, action, xid, since, until"

/* As filter_take(). */
const char *audit_page_take(struct audit_filter *f, struct target_param p,
			    uint64_t wall_ms, bool *known);
/* Appends the entries to an open array. Returns an error of the store, such as E_AGAIN. */
MUST_CHECK int audit_page_read(const struct door_port *port,
			       const struct audit_filter *f, struct json *j,
			       struct page_end *end);

#endif
