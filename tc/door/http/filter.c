#include "tc/door/http/filter.h"

#include "base/hex.h"
#include "tc/core/parts/match.h"
#include "tc/door/http/body.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

struct gtx_filter filter_any(void)
{
	return (struct gtx_filter){ .status = -1, .limit = SIZE_MAX };
}

bool filter_is_any(const struct gtx_filter *f)
{
	return f->status < 0 && !f->kinds && !f->modes && !f->hung &&
	       !f->late && !f->attention && !f->stopped && !f->in_doubt &&
	       !f->age_ms_min && !f->age_ms_max && !f->since_wall_ms &&
	       !f->until_wall_ms && !f->incident && !f->branch &&
	       f->error.len == 0 &&
	       f->name.len + f->application.len + f->text.len +
			       f->resource.len + f->business_key.len +
			       f->key_end.len + f->digits.len ==
		       0;
}

/* ---- values ---- */

static bool parse_kind(struct bytes text, unsigned *kinds)
{
	for (int kind = KIND_PLAIN; kind <= KIND_SAGA; kind++) {
		*kinds = 1u << kind;
		if (match_equal(text, bytes_of(view_kind((enum gtx_kind)kind))))
			return true;
	}
	return false;
}

static bool parse_mode(struct bytes text, uint64_t *modes)
{
	static const enum branch_mode known[] = { MODE_AT, MODE_TCC, MODE_SAGA,
						  MODE_XA, MODE_MSG };

	for (size_t i = 0; i < ARRAY_LEN(known); i++) {
		*modes = UINT64_C(1) << known[i];
		if (match_equal(text,
				bytes_of(branch_mode_name((int)known[i]))))
			return true;
	}
	return false;
}

/* "Rollbacked" is one status, but people's "rolled back" includes timeouts. */
static bool parse_status(struct bytes text, struct gtx_filter *f)
{
	if (!query_status(text, &f->status))
		return false;
	f->or_timeout = f->status == GTX_ROLLBACKED &&
			match_contains(text, BYTES("rolled"));
	return true;
}

static bool parse_age(struct bytes text, uint64_t *ms)
{
	return http_number(text, SPAN_MAX, ms);
}

static bool parse_incident(struct bytes text, uint64_t *id)
{
	*id = 0;
	if (text.len != 16)
		return false;
	for (size_t i = 0; i < text.len; i++) {
		int digit = hex_digit(text.data[i]);

		if (digit < 0)
			return false;
		*id = *id << 4 | (uint64_t)digit;
	}
	return *id != 0;
}

/* ---- names ---- */

static const char *take_value(struct gtx_filter *f, struct target_param p,
			      bool *known)
{
	if (bytes_equal(p.name, BYTES("kind")))
		return parse_kind(p.value, &f->kinds)
			       ? NULL
			       : "plain, message or saga";
	if (bytes_equal(p.name, BYTES("mode")))
		return parse_mode(p.value, &f->modes)
			       ? NULL
			       : "AT, TCC, SAGA, XA or MSG";
	if (bytes_equal(p.name, BYTES("status")))
		return parse_status(p.value, f) ? NULL : QUERY_STATUS_WANTED;
	if (bytes_equal(p.name, BYTES("hung")))
		return http_flag(p.value, &f->hung) ? NULL : QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("late")))
		return http_flag(p.value, &f->late) ? NULL : QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("attention")))
		return http_flag(p.value, &f->attention) ? NULL
							 : QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("stopped")))
		return http_flag(p.value, &f->stopped) ? NULL
						       : QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("in_doubt")))
		return http_flag(p.value, &f->in_doubt) ? NULL
							: QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("min_age")))
		return query_span(p.value, &f->age_ms_min)
			       ? NULL
			       : "a number with a unit: 500ms, 30s, 5m, 2h, 1d";
	if (bytes_equal(p.name, BYTES("age_ms_min")))
		return parse_age(p.value, &f->age_ms_min) ? NULL
							  : "milliseconds";
	if (bytes_equal(p.name, BYTES("age_ms_max")))
		return parse_age(p.value, &f->age_ms_max) && f->age_ms_max > 0
			       ? NULL
			       : "milliseconds, more than 0";
	if (bytes_equal(p.name, BYTES("incident")))
		return parse_incident(p.value, &f->incident)
			       ? NULL
			       : "an incident's id: 16 hexadecimal digits";
	if (bytes_equal(p.name, BYTES("branch")))
		return http_number(p.value, INT64_MAX, &f->branch) &&
				       f->branch > 0
			       ? NULL
			       : "a branch id";
	*known = false;
	return "one of " FILTER_NAMES;
}

const char *filter_take(struct gtx_filter *f, struct target_param p,
			uint64_t wall_ms, bool *known)
{
	struct bytes trimmed = http_trim(p.value);
	const uint64_t age_ms_min = f->age_ms_min;
	const char *wanted;
	const struct {
		struct bytes name;
		struct bytes *to;
	} texts[] = {
		{ BYTES("application"), &f->application },
		{ BYTES("name"), &f->name },
		{ BYTES("business_key"), &f->business_key },
		{ BYTES("text"), &f->text },
		{ BYTES("resource"), &f->resource },
		{ BYTES("error"), &f->error },
	};

	*known = true;
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		bool trim;

		if (!bytes_equal(p.name, texts[i].name))
			continue;
		/* A name of blanks must not become "any name". */
		trim = texts[i].to == &f->text ||
		       (!f->verbatim && trimmed.len > 0);
		*texts[i].to = trim ? trimmed : p.value;
		if (texts[i].to == &f->text && !f->verbatim)
			f->text = match_typed(f->text);
		return NULL;
	}
	p.value = trimmed;
	if (bytes_equal(p.name, BYTES("since")))
		return query_time(p.value, wall_ms, &f->since_wall_ms)
			       ? NULL
			       : QUERY_TIME_WANTED;
	if (bytes_equal(p.name, BYTES("until")))
		return query_time(p.value, wall_ms, &f->until_wall_ms)
			       ? NULL
			       : QUERY_TIME_WANTED;
	wanted = take_value(f, p, known);
	/* min_age and age_ms_min set the same bound, and both must hold. */
	if (f->age_ms_min < age_ms_min)
		f->age_ms_min = age_ms_min;
	return wanted;
}

/* ---- finished ones ---- */

bool filter_state(struct bytes text, bool *unfinished, bool *finished)
{
	bool all = match_equal(text, BYTES("all"));

	*unfinished = all || match_equal(text, BYTES("unfinished")) ||
		      match_equal(text, BYTES("active"));
	*finished = all || match_equal(text, BYTES("finished")) ||
		    match_equal(text, BYTES("completed"));
	return *unfinished || *finished;
}

void filter_refuse_finished(struct http_answer *answer, const char *parameter)
{
	http_problem_at(answer, PROBLEM_BAD_QUERY, parameter,
			"%s does not apply to completed transactions; omit "
			"either it or state=finished",
			parameter);
}

const char *filter_only_unfinished(const struct gtx_filter *f)
{
	return f->hung        ? "hung"
	       : f->late      ? "late"
	       : f->attention ? "attention"
	       : f->stopped   ? "stopped"
	       : f->in_doubt  ? "in_doubt"
	       : f->incident  ? "incident"
			      : NULL;
}
