#include "tc/door/http/query.h"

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

bool query_read(const struct http_call *call, struct http_answer *answer,
		query_take_fn *take, void *ctx)
{
	const struct target *t = &call->parsed;

	for (size_t i = 0; i < t->n_params; i++) {
		const char *want = take(ctx, t->params[i]);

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
	static const struct {
		const char *unit;
		uint64_t ms;
	} units[] = { { "ms", 1 },
		      { "s", 1000 },
		      { "m", 60000 },
		      { "h", 3600000 },
		      { "d", 86400000 } };
	struct bytes unit = text;
	uint64_t n;

	while (unit.len > 0 && unit.data[0] >= '0' && unit.data[0] <= '9') {
		unit.data++;
		unit.len--;
	}
	text.len -= unit.len;
	for (size_t i = 0; i < ARRAY_LEN(units); i++) {
		if (!bytes_equal(unit, bytes_of(units[i].unit)))
			continue;
		if (!http_number(text, UINT64_MAX / units[i].ms / 2, &n))
			return false;
		*ms = n * units[i].ms;
		return true;
	}
	return false;
}

bool query_limit(struct bytes text, size_t *limit)
{
	uint64_t n;

	if (!http_number(text, QUERY_LIMIT_MAX, &n) || n == 0)
		return false;
	*limit = (size_t)n;
	return true;
}

bool query_status(struct bytes text, int *status)
{
	uint64_t code;

	for (int i = 0; i < GTX_STATUSES; i++) {
		if (bytes_equal(text, bytes_of(gtx_status_name(i)))) {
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
