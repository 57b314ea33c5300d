#include "tc/door/http/find/audit_page.h"

#include "base/credential.h"
#include "tc/core/parts/document.h"
#include "tc/core/parts/match.h"
#include "tc/door/http/query.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

const char *audit_page_take(struct audit_filter *f, struct target_param p,
			    uint64_t wall_ms, bool *known)
{
	struct bytes value = http_trim(p.value);

	*known = true;
	if (bytes_equal(p.name, BYTES("since")))
		return query_time(value, wall_ms, &f->since_wall_ms)
			       ? NULL
			       : QUERY_TIME_WANTED;
	if (bytes_equal(p.name, BYTES("until")))
		return query_time(value, wall_ms, &f->until_wall_ms)
			       ? NULL
			       : QUERY_TIME_WANTED;
	if (bytes_equal(p.name, BYTES("actor")))
		f->actor = value;
	else if (bytes_equal(p.name, BYTES("action")))
		f->action = value;
	else if (bytes_equal(p.name, BYTES("xid")))
		f->xid = match_typed(value);
	else
		*known = false;
	return NULL;
}

/* The account, application, topic, state machine, job or denied request of an entry without an xid, as JSON. */
static struct bytes audit_target(const struct audit *a)
{
	static const char *const members[] = { "\"whom\"", "\"application\"",
					       "\"name\"", "\"job\"",
					       "\"request\"" };
	struct bytes key, value;
	struct json_walk walk;

	if (a->xid.len > 0 || !json_valid(a->detail))
		return BYTES("null");
	json_walk_init(&walk, a->detail);
	while (walk.object && json_walk(&walk, &key, &value))
		for (size_t i = 0; i < ARRAY_LEN(members); i++)
			if (bytes_equal(key, bytes_of(members[i])) &&
			    json_type(value) == JSON_TEXT)
				return value;
	return BYTES("null");
}

static void put_audit_entry(struct json *j, const struct audit *a)
{
	json_object(j, NULL);
	json_id(j, "id", a->id);
	view_when(j, "at", a->wall_ms);
	json_text(j, "actor", a->actor);
	json_text(j, "action", a->action);
	json_text_or_null(j, "xid", a->xid);
	json_raw(j, "business_key", json_member_of(a->detail, "business_key"));
	if (a->branch)
		json_id(j, "branch", a->branch);
	else
		json_null(j, "branch");
	json_masked_or_null(j, "reason", a->reason);
	json_bool(j, "done", a->err == OK);
	json_text(j, "outcome",
		  bytes_of(a->err == OK ? "ok" : err_name(a->err)));
	if (a->detail.len > 0 && json_valid(a->detail))
		json_masked_raw(j, "change", a->detail);
	else
		json_null(j, "change");
	json_masked_raw(j, "target", audit_target(a));
	json_end(j);
}

struct audit_page {
	size_t limit;
	struct json *json;
	struct page_end end;
};

static bool add_audit_entry(void *ctx, const struct audit *a)
{
	struct audit_page *page = ctx;

	page->end.more = page->end.rows == page->limit;
	if (page->end.more)
		return false;
	put_audit_entry(page->json, a);
	page->end.rows++;
	page->end.next = a->id;
	return true;
}

int audit_page_read(const struct door_port *port, const struct audit_filter *f,
		    struct json *j, struct page_end *end)
{
	struct audit_page page = { .limit = f->limit, .json = j };
	struct audit_filter one_more = *f;
	int rc;

	one_more.limit++;
	rc = store_search_audits(port->store(port->ctx), &one_more,
				 add_audit_entry, &page);
	*end = page.end;
	return rc;
}
