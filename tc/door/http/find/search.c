#include "tc/door/http/routes.h"

#include "tc/core/parts/match.h"
#include "tc/door/http/body.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/find/tx_cursor.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"

/*
 * GET /api/v1/search?q&limit&after: active and completed transactions, best matches first.
 *
 * After the transaction that q names by its xid or number, the search takes the passes
 * below in turn. Each is a list of its own that leaves out what the earlier ones gave.
 *
 * A text that names a resource which treatyd knows is looked for there, in place of in errors.
 *
 * A cursor is PASS-NUMBER: in which pass to continue, and below which number.
 */

enum search_pass {
	BY_KEY,
	BY_DIGITS,
	BY_TEXT,
	BY_BRANCH,
	BY_ERROR,
	SEARCH_PASSES
};

static const char *const pass_names[SEARCH_PASSES] = { "business_key", "number",
						       "text", "branch",
						       "error" };

/* The route runs again for each answer of the store; this keeps the cursors' copies. */
struct search_state {
	struct bytes text;
	size_t limit;
	bool continues; /* `after` was given */
	uint64_t pass, after;
	uint64_t number; /* that the text names; or 0 */
	bool is_xid;
	struct gtx_filter filters[SEARCH_PASSES];
	struct tx_cursor cursors[SEARCH_PASSES];
};

static bool take_cursor_part(struct bytes *text, uint64_t max, uint64_t *part)
{
	struct bytes digits = { text->data, 0 };

	while (digits.len < text->len && text->data[digits.len] != '-')
		digits.len++;
	if (!http_number(digits, max, part))
		return false;
	digits.len += digits.len < text->len;
	*text = (struct bytes){ text->data + digits.len,
				text->len - digits.len };
	return true;
}

static const char *take_search_param(void *ctx, struct target_param p)
{
	struct search_state *s = ctx;

	if (bytes_equal(p.name, BYTES("q"))) {
		s->text = match_typed(http_trim(p.value));
		return s->text.len <= TEXT_MAX ? NULL : "at most 1024 bytes";
	}
	if (bytes_equal(p.name, BYTES("limit")))
		return query_limit(p.value, &s->limit) ? NULL
						       : QUERY_LIMIT_WANTED;
	if (!bytes_equal(p.name, BYTES("after")))
		return "one of q, limit, after";
	s->continues = take_cursor_part(&p.value, BY_ERROR, &s->pass) &&
		       take_cursor_part(&p.value, INT64_MAX, &s->after) &&
		       p.value.len == 0;
	return s->continues ? NULL : QUERY_AFTER_WANTED;
}

static bool can_end_an_xid(struct bytes text)
{
	for (size_t i = 0; i < text.len; i++)
		if (text.data[i] < '0' || text.data[i] > '9')
			return false;
	return text.len >= MATCH_DIGITS_MIN && text.len < 19;
}

static bool is_resource(const struct door_port *port, struct arena *arena,
			struct bytes text)
{
	const struct gtx_filter filter = { .resource = text };
	struct buf ids;

	buf_init(&ids, &arena->as_mem);
	core_resources_named(port->core(port->ctx), &filter, &ids);
	return ids.len > 0;
}

static void plan_search(struct search_state *s, const struct door_port *port,
			struct arena *arena)
{
	s->is_xid = tx_number_of_xid(port, s->text, &s->number);
	if (!s->is_xid && !http_number(s->text, INT64_MAX, &s->number))
		s->number = 0;
	for (size_t i = 0; i < SEARCH_PASSES; i++)
		s->filters[i] = filter_any();
	s->filters[BY_KEY].key_end = s->text;
	s->filters[BY_DIGITS].digits = s->text;
	s->filters[BY_TEXT].text = s->text;
	s->filters[BY_BRANCH].branch = s->number;
	if (is_resource(port, arena, s->text))
		s->filters[BY_ERROR].resource = s->text;
	else
		s->filters[BY_ERROR].error = s->text;
	for (size_t i = 0; i < SEARCH_PASSES; i++) {
		struct tx_cursor *c = &s->cursors[i];

		*c = (struct tx_cursor){
			.port = port,
			.filter = s->filters[i],
			.unfinished = true,
			.finished = true,
			.matched = s->filters[i].resource.len > 0
					   ? "resource"
					   : pass_names[i],
			.except_number = s->number,
			.except = s->filters,
			.n_except = i < BY_BRANCH ? i : BY_BRANCH
		};
		c->filter.limit = s->limit;
		c->filter.after = i == s->pass ? s->after : 0;
		tx_cursor_init(c, &arena->as_mem);
	}
}

/* A text that can be an id is not looked for in errors, so the last two passes never overlap. */
static bool pass_applies(const struct search_state *s,
			 const struct door_port *port, uint64_t pass)
{
	bool is_id =
		s->number > 0 && core_is_id(port->core(port->ctx), s->number);

	if (pass == BY_DIGITS)
		return can_end_an_xid(s->text);
	if (pass == BY_BRANCH)
		return is_id && !s->is_xid;
	return pass != BY_ERROR || !is_id;
}

/* Writes the rows. With end->more, *pass is where the search continues. */
static int run_search(struct search_state *s, const struct door_port *port,
		      struct json *j, struct page_end *end, uint64_t *pass)
{
	bool is_transaction;
	int rc = OK;

	*end = (struct page_end){ 0 };
	if (s->number > 0 && !s->continues)
		rc = tx_row_by_number(port, s->number, "xid", j, &end->rows);
	is_transaction = end->rows > 0;
	if (rc != OK || (s->is_xid && is_transaction))
		return rc;
	for (*pass = s->pass; *pass < SEARCH_PASSES; ++*pass) {
		struct page_end part;

		if (!pass_applies(s, port, *pass) ||
		    (*pass == BY_BRANCH && is_transaction))
			continue;
		rc = tx_cursor_read(&s->cursors[*pass], s->limit - end->rows, j,
				    &part);
		if (rc != OK)
			return rc;
		part.rows += end->rows;
		*end = part;
		if (end->more)
			break;
	}
	return OK;
}

static struct search_state *begin_search(const struct http_api *api,
					 struct http_call *call,
					 struct http_answer *answer)
{
	struct search_state *s = arena_alloc(call->arena, sizeof *s);

	if (!s) {
		(void)http_no_memory(answer);
		return NULL;
	}
	s->limit = QUERY_LIMIT;
	if (!query_read(call, answer, take_search_param, s))
		return NULL;
	if (s->text.len == 0) {
		http_problem_at(
			answer, PROBLEM_BAD_QUERY, "q",
			"q is missing: give an xid, its last digits, a business key or a name");
		return NULL;
	}
	plan_search(s, api->port, call->arena);
	return s;
}

enum http_verdict http_search(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	struct search_state *s =
		call->work ? call->work : begin_search(api, call, answer);
	uint64_t reach = 0;
	struct page_end end;
	uint64_t pass = 0;
	struct json j;
	int rc;

	(void)request;
	if (!s)
		return HTTP_ANSWERED;
	call->work = s;
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "query", s->text);
	json_array(&j, "transactions");
	rc = run_search(s, api->port, &j, &end, &pass);
	if (rc == OK)
		rc = page_read_reach(api->port, PAGE_OF_ARCHIVE, &reach);
	if (rc != OK)
		return page_answered(api, answer, rc);
	json_end(&j);
	json_raw(&j, "next", end.more ? BYTES("") : BYTES("null"));
	if (end.more)
		buf_printf(j.out, "\"%u-%llu\"", (unsigned)pass,
			   (unsigned long long)end.next);
	json_bool(&j, "cut_short", end.more && end.rows < s->limit);
	page_put_reach(&j, PAGE_OF_ARCHIVE, reach);
	json_end(&j);
	return HTTP_ANSWERED;
}
