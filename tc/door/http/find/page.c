#include "tc/door/http/find/page.h"

#include "tc/door/http/reply.h"
#include "tc/door/http/view.h"

int page_read_reach(const struct door_port *port, enum page_source source,
		    uint64_t *since_wall_ms)
{
	struct store_reach reach;
	int rc = store_reach(port->store(port->ctx), &reach);

	if (rc == OK)
		*since_wall_ms = source == PAGE_OF_ARCHIVE
					 ? reach.archive_wall_ms
					 : reach.audit_wall_ms;
	return rc;
}

void page_put_reach(struct json *j, enum page_source source,
		    uint64_t since_wall_ms)
{
	json_object(j, source == PAGE_OF_ARCHIVE ? "archive" : "log");
	view_when(j, "since", since_wall_ms);
	json_end(j);
}

void page_put_end(struct json *j, const struct page_end *end, size_t limit)
{
	if (end->more)
		json_id(j, "next", end->next);
	else
		json_null(j, "next");
	json_bool(j, "cut_short", end->more && end->rows < limit);
}

enum http_verdict page_answered(const struct http_api *api,
				struct http_answer *answer, int rc)
{
	if (rc == E_NOMEM)
		return http_no_memory(answer);
	if (rc != OK)
		http_store_problem(api, answer, rc);
	return HTTP_ANSWERED;
}
