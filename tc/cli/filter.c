#include "tc/cli/filter.h"

#include "base/instant.h"
#include "tc/cli/say.h"

#include <strings.h>
#include <time.h>

void filter_init(struct filter *f)
{
	*f = (struct filter){ .status = NULL };
}

bool filter_given(const struct filter *f)
{
	return f->status || f->kind || f->mode || f->application ||
	       f->resource || f->name || f->business_key || f->text ||
	       f->min_age || f->max_age || f->hung || f->late || f->stopped ||
	       f->in_doubt || f->since || f->until || f->incident;
}

/* A parameter that is not needed is not sent: an older treatyd refuses what it
 * does not know. */
static int put_max_age(struct url *u, const char *span)
{
	char digits[24];
	struct buf text;
	uint64_t ms;

	if (!span)
		return EXIT_OK;
	if (!parse_span(span, &ms) || ms == 0) {
		complain("\"%s\" is not a duration; for example: 500ms, 30s, "
			 "5m, 2h, 1d",
			 span);
		return EXIT_USAGE;
	}
	buf_init(&text, u->text.mem);
	buf_printf(&text, "%llu", (unsigned long long)ms);
	copy_text(digits, sizeof digits, buf_bytes(&text));
	buf_fini(&text);
	url_param(u, "age_ms_max", digits);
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
		"today",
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

/* False also for a date that does not exist. */
static bool read_typed_time(const char *text, uint64_t *wall_ms)
{
	struct timespec now;
	const char *zone;
	struct tm tm, utc;
	time_t at;

	if (instant_read(bytes_of(text), wall_ms))
		return true;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	if (!localtime_r(&now.tv_sec, &tm))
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
		tm.tm_mday -= strcmp(text, "yesterday") == 0;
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

static int put_time_param(struct url *u, const char *name, const char *text)
{
	struct buf value;
	uint64_t ms;

	if (!text)
		return EXIT_OK;
	buf_init(&value, u->text.mem);
	if (parse_span(text, &ms)) {
		buf_printf(&value, "%llums", (unsigned long long)ms);
	} else if (read_typed_time(text, &ms)) {
		instant_put(&value, ms);
	} else {
		complain("--%s: \"%s\" is neither a time nor a duration; for "
			 "example: 10s, 2h, 14:30, yesterday, 2026-03-01, "
			 "\"2026-03-01 14:30\", 2026-03-01T14:30:00Z",
			 name, text);
		return EXIT_USAGE;
	}
	url_param(u, name, buf_text(&value));
	if (buf_error(&value) != OK)
		u->text.error = E_NOMEM;
	buf_fini(&value);
	return EXIT_OK;
}

/* A time without a zone is local. */
static int filter_put_times(struct url *u, const char *since, const char *until)
{
	int rc = put_time_param(u, "since", since);

	return rc == EXIT_OK ? put_time_param(u, "until", until) : rc;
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
	url_param(u, "min_age", f->min_age);
	url_param(u, "hung", f->hung ? "true" : NULL);
	url_param(u, "late", f->late ? "true" : NULL);
	url_param(u, "stopped", f->stopped ? "true" : NULL);
	url_param(u, "in_doubt", f->in_doubt ? "true" : NULL);
	url_param(u, "incident", f->incident);
	if (filter_put_times(u, f->since, f->until) != EXIT_OK)
		return EXIT_USAGE;
	return put_max_age(u, f->max_age);
}

int filter_put_audit(struct url *u, const struct audit_options *f)
{
	url_param(u, "actor", f->actor);
	url_param(u, "action", f->action);
	url_param(u, "xid", f->xid);
	return filter_put_times(u, f->since, f->until);
}
