#include "tc/door/http/query.h"

#include "base/instant.h"
#include "tc/core/parts/match.h"
#include "tc/door/http/value.h"

static void refuse(const struct http_call *call, struct http_answer *answer,
		   struct target_param param, const char *want)
{
	struct buf name;

	buf_init(&name, &call->arena->as_mem);
	buf_put(&name, param.name);
	http_problem_at(answer, PROBLEM_BAD_QUERY, buf_text(&name),
			"the query parameter %.*s=%.*s is not valid: "
			"expected %s",
			SHORT(param.name), SHORT(param.value), want);
}

/* Whether the parameter would replace an earlier value. Only those of paging may. */
static bool replaces_value(const struct target *t, size_t at)
{
	const struct target_param p = t->params[at];

	if (bytes_equal(p.name, BYTES("limit")) ||
	    bytes_equal(p.name, BYTES("after")) ||
	    bytes_equal(p.name, BYTES("before")))
		return false;
	for (size_t i = 0; i < at; i++)
		if (bytes_equal(t->params[i].name, p.name) &&
		    !bytes_equal(t->params[i].value, p.value))
			return true;
	return false;
}

bool query_read(const struct http_call *call, struct http_answer *answer,
		query_take_fn *take, void *ctx)
{
	const struct target *t = &call->parsed;

	for (size_t i = 0; i < t->n_params; i++) {
		const char *want = take(ctx, t->params[i]);

		if (!want && replaces_value(t, i))
			want = "one value, but the query has two";
		if (!want)
			continue;
		refuse(call, answer, t->params[i], want);
		return false;
	}
	return true;
}

const char *query_take_none(void *ctx, struct target_param param)
{
	(void)ctx;
	(void)param;
	return "no parameters";
}

bool query_span(struct bytes text, uint64_t *ms)
{
	return duration_read(text, UINT64_MAX / 2, ms);
}

uint64_t query_now(const struct http_api *api, struct http_call *call)
{
	if (call->wall_ms == 0)
		call->wall_ms = api->port->wall_ms(api->port->ctx);
	return call->wall_ms;
}

bool query_time(struct bytes text, uint64_t now_ms, uint64_t *wall_ms)
{
	uint8_t copy[64];
	uint64_t ms;

	if (query_span(text, &ms)) {
		*wall_ms = ms < now_ms ? now_ms - ms : 1;
		return true;
	}
	if (text.len < sizeof "1970-01-01T00:00:00" || text.len > sizeof copy)
		return false;
	/* The + of an offset arrives as a blank if it was not escaped. */
	memcpy(copy, text.data, text.len);
	if (copy[text.len - 6] == ' ')
		copy[text.len - 6] = '+';
	if (!instant_read((struct bytes){ copy, text.len }, &ms))
		return false;
	*wall_ms = ms > 0 ? ms : 1;
	return true;
}

bool query_limit(struct bytes text, size_t *limit)
{
	uint64_t n;

	if (!http_number(text, QUERY_LIMIT_MAX, &n) || n == 0)
		return false;
	*limit = (size_t)n;
	return true;
}

/* In the words that the console shows. */
static const struct {
	const char *from, *to;
} status_synonyms[] = {
	{ "active", "Begin" },
	{ "rolledback", "Rollbacked" },
	{ "rollingback", "Rollbacking" },
	{ "timeoutrolledback", "TimeoutRollbacked" },
	{ "timeoutrollingback", "TimeoutRollbacking" },
};

bool query_status(struct bytes text, int *status)
{
	uint8_t letters[64];
	struct bytes name = { letters, 0 };
	uint64_t code;

	for (size_t i = 0; i < text.len && name.len < sizeof letters; i++)
		if (text.data[i] != ' ' && text.data[i] != '-' &&
		    text.data[i] != '_')
			letters[name.len++] = text.data[i];
	for (size_t i = 0; i < ARRAY_LEN(status_synonyms); i++)
		if (match_equal(name, bytes_of(status_synonyms[i].from)))
			name = bytes_of(status_synonyms[i].to);
	for (int i = 0; i < GTX_STATUSES; i++) {
		if (match_equal(name, bytes_of(gtx_status_name(i)))) {
			*status = i;
			return true;
		}
	}
	if (!http_number(text, GTX_STATUSES - 1, &code))
		return false;
	*status = (int)code;
	return true;
}

bool query_contains(struct bytes text, struct bytes part)
{
	return part.len == 0 ||
	       (text.len > 0 &&
		memmem(text.data, text.len, part.data, part.len) != NULL);
}
