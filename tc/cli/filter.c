#include "tc/cli/filter.h"

#include "base/decimal.h"
#include "base/instant.h"
#include "base/os/clock.h"
#include "tc/cli/say.h"
#include "tc/cli/terms.h"

#include <strings.h>
#include <time.h>

struct filter filter_of(const struct args *a)
{
	return (struct filter){
		.status = args_text(a, "status"),
		.kind = args_text(a, "kind"),
		.mode = args_text(a, "mode"),
		.application = args_text(a, "application"),
		.resource = args_text(a, "resource"),
		.name = args_text(a, "name"),
		.business_key = args_text(a, "business-key"),
		.text = args_text(a, "text"),
		.error = args_text(a, "error"),
		.min_age = args_text(a, "min-age"),
		.max_age = args_text(a, "max-age"),
		.since = args_text(a, "since"),
		.until = args_text(a, "until"),
		.incident = args_text(a, "incident"),
		.limit = args_text(a, "limit"),
		.hung = args_flag(a, "hung"),
		.attention = args_flag(a, "attention"),
		.in_doubt = args_flag(a, "in-doubt"),
		.late = args_flag(a, "late"),
		.stopped = args_flag(a, "stopped"),
	};
}

bool filter_given(const struct filter *f)
{
	return f->status || f->kind || f->mode || f->application ||
	       f->resource || f->name || f->business_key || f->text ||
	       f->min_age || f->max_age || f->hung || f->late || f->stopped ||
	       f->in_doubt || f->attention || f->since || f->until ||
	       f->incident || f->error;
}

static int put_max_age(struct url *u, const char *span)
{
	char digits[DECIMAL_SIZE];
	uint64_t ms;

	if (!span)
		return EXIT_OK;
	if (!parse_span(span, &ms) || ms == 0)
		return refuse_span(span);
	url_param(u, "age_ms_max", decimal_text(digits, ms));
	return EXIT_OK;
}

/* ---- times ---- */

/* Reads the date and time of day into *tm, whose date is today's. *rest is the zone. */
static bool read_clock_time(const char *text, struct tm *tm, const char **rest)
{
	static const char *const formats[] = {
		"%Y-%m-%dT%H:%M:%S",
		"%Y-%m-%d %H:%M:%S",
		"%Y-%m-%dT%H:%M",
		"%Y-%m-%d %H:%M",
		"%Y-%m-%d",
		"%H:%M:%S",
		"%H:%M",
		"today %H:%M",
		"today",
		"yesterday %H:%M",
		"yesterday",
	};

	for (size_t i = 0; i < ARRAY_LEN(formats); i++) {
		struct tm read = *tm;

		*rest = strptime(text, formats[i], &read);
		if (*rest) {
			*tm = read;
			return true;
		}
	}
	return false;
}

/* A local time is moved back by `days_back`. False also for a date that does not exist. */
static bool read_typed_time(const char *text, int days_back, uint64_t *wall_ms)
{
	const time_t now = (time_t)(clock_wall_ms() / 1000);
	const char *zone;
	struct tm tm, utc;
	time_t at;

	if (instant_read(bytes_of(text), wall_ms))
		return true;
	if (!localtime_r(&now, &tm))
		return false;
	tm.tm_hour = tm.tm_min = tm.tm_sec = 0;
	tm.tm_isdst = -1;
	if (!read_clock_time(text, &tm, &zone))
		return false;
	utc = tm;
	at = timegm(&utc);
	if (utc.tm_mday != tm.tm_mday)
		return false;
	zone += strspn(zone, " ");
	if (*zone == '\0') {
		tm.tm_mday -= days_back + bytes_has_prefix(bytes_of(text),
							   BYTES("yesterday"));
		at = mktime(&tm);
	} else if (!strptime(text, "%Y-", &utc)) {
		return false; /* today's date depends on the zone */
	} else if (strcasecmp(zone, "UTC") != 0 && strcasecmp(zone, "Z") != 0) {
		zone = strptime(zone, "%z", &utc);
		if (!zone || *zone != '\0')
			return false;
		at -= utc.tm_gmtoff;
	}
	*wall_ms = (uint64_t)at * 1000;
	return at >= 0;
}

/* One end of a range. */
struct time_bound {
	const char *name, *text; /* text NULL: not given */
	bool is_span;
	uint64_t ms; /* that long ago, or since 1970 */
};

static bool is_time_of_day(const char *text)
{
	return text && strchr(text, ':') &&
	       text[strspn(text, "0123456789: ")] == '\0';
}

static bool read_bound(struct time_bound *b, int days_back)
{
	b->is_span = b->text && parse_span(b->text, &b->ms);
	if (!b->text || b->is_span ||
	    read_typed_time(b->text, days_back, &b->ms))
		return true;
	complain("--%s: \"%s\" is neither a time nor a duration; for "
		 "example: 10s, 2h, 14:30, yesterday, 2026-03-01, "
		 "\"2026-03-01 14:30\", 2026-03-01T14:30:00Z; "
		 "a zone needs a date, as in \"2026-03-01 14:30:00 UTC\"",
		 b->name, b->text);
	return false;
}

/* At 08:00, "22:00 to 23:00" lies in yesterday, and "22:00 to 06:00" spans midnight. */
static bool read_range(struct time_bound range[2], const char *since,
		       const char *until)
{
	range[0] = (struct time_bound){ .name = "since", .text = since };
	range[1] = (struct time_bound){ .name = "until", .text = until };
	if (!read_bound(&range[0], 0) || !read_bound(&range[1], 0))
		return false;
	if (!is_time_of_day(since) || range[0].ms <= clock_wall_ms())
		return true;
	return read_bound(&range[1], is_time_of_day(until) &&
					     range[1].ms >= range[0].ms) &&
	       read_bound(&range[0], 1);
}

/* A time without a zone is local. */
static int filter_put_times(struct url *u, const char *since, const char *until)
{
	struct time_bound range[2];

	if (!read_range(range, since, until))
		return EXIT_USAGE;
	for (size_t i = 0; i < ARRAY_LEN(range); i++) {
		struct buf value;

		if (!range[i].text)
			continue;
		buf_init(&value, u->text.mem);
		if (range[i].is_span)
			buf_printf(&value, "%llums",
				   (unsigned long long)range[i].ms);
		else
			instant_put(&value, range[i].ms);
		url_param(u, range[i].name, buf_text(&value));
		buf_fini(&value);
	}
	return EXIT_OK;
}

void filter_report_range(struct cli *c, const char *since, const char *until,
			 bool for_program)
{
	struct time_bound range[2];
	struct buf line;

	if ((!since && !until) || !read_range(range, since, until))
		return;
	buf_init(&line, &c->arena.as_mem);
	buf_put_text(&line, "searched");
	for (size_t i = 0; i < ARRAY_LEN(range); i++) {
		char text[64];
		struct tm tm;
		time_t at;

		if (range[i].is_span)
			range[i].ms = clock_wall_ms() - range[i].ms;
		at = (time_t)(range[i].ms / 1000);
		if (range[i].text && localtime_r(&at, &tm) &&
		    strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S %z", &tm) >
			    0)
			buf_printf(&line, " %s %s", range[i].name, text);
	}
	if (since && until && range[1].ms < range[0].ms)
		buf_put_text(&line, ", which ends before it starts");
	if (for_program || c->width == 0)
		complain("%s", buf_text(&line));
	else
		buf_printf(&c->out, "%s\n", buf_text(&line));
}

/* ---- all of it ---- */

int filter_put(struct url *u, const struct filter *f)
{
	url_param(u, "status", f->status);
	url_param(u, "kind", f->kind);
	url_param(u, "mode", f->mode);
	url_param(u, "application", f->application);
	url_param(u, "resource", f->resource);
	url_param(u, "name", f->name);
	url_param(u, "business_key", f->business_key);
	url_param(u, "text", f->text);
	url_param(u, "error", f->error);
	url_param(u, "min_age", f->min_age);
	url_param(u, "hung", f->hung ? "true" : NULL);
	url_param(u, "late", f->late ? "true" : NULL);
	url_param(u, "attention", f->attention ? "true" : NULL);
	url_param(u, "stopped", f->stopped ? "true" : NULL);
	url_param(u, "in_doubt", f->in_doubt ? "true" : NULL);
	url_param(u, "incident", f->incident);
	if (filter_put_times(u, f->since, f->until) != EXIT_OK)
		return EXIT_USAGE;
	return put_max_age(u, f->max_age);
}

int filter_put_audit(struct url *u, const struct args *a)
{
	url_param(u, "actor", args_text(a, "actor"));
	url_param(u, "action", terms_audit_action(args_text(a, "action")));
	url_param(u, "xid", args_text(a, "xid"));
	return filter_put_times(u, args_text(a, "since"),
				args_text(a, "until"));
}
