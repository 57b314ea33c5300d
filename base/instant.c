#include "base/instant.h"

#include "base/bytes.h"
#include "base/decimal.h"

#define DAY_MS 86400000u

struct date {
	uint64_t year;
	unsigned month, day; /* from 1 */
};

static bool is_leap(uint64_t year)
{
	return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
}

static unsigned days_in(uint64_t year, unsigned month)
{
	static const unsigned lengths[] = { 31, 28, 31, 30, 31, 30,
					    31, 31, 30, 31, 30, 31 };

	return lengths[month - 1] + (month == 2 && is_leap(year));
}

/* The Gregorian date so many days after 1970-01-01. */
static struct date date_of(uint64_t days)
{
	struct date d = { 1970, 1, 1 };

	d.year += days / 146097 * 400; /* days in 400 years */
	days %= 146097;
	for (;;) {
		unsigned in_year = is_leap(d.year) ? 366 : 365;

		if (days >= in_year) {
			days -= in_year;
			d.year++;
			continue;
		}
		for (d.month = 1; d.month < 12; d.month++) {
			unsigned in_month = days_in(d.year, d.month);

			if (days < in_month)
				break;
			days -= in_month;
		}
		d.day = (unsigned)days + 1;
		return d;
	}
}

void instant_put(struct buf *out, uint64_t wall_ms)
{
	struct date d = date_of(wall_ms / DAY_MS);
	unsigned ms = (unsigned)(wall_ms % DAY_MS);

	buf_printf(out, "%04llu-%02u-%02uT%02u:%02u:%02u.%03uZ",
		   (unsigned long long)d.year, d.month, d.day, ms / 3600000,
		   ms / 60000 % 60, ms / 1000 % 60, ms % 1000);
}

/* ---- reading ---- */

static bool take_char(struct bytes *text, const char *any_of)
{
	if (text->len == 0 || !text->data[0] || !strchr(any_of, text->data[0]))
		return false;
	text->data++;
	text->len--;
	return true;
}

/* Exactly so many digits, and then one of `behind` unless that is NULL. */
static bool take_field(struct bytes *text, int digits, unsigned max,
		       const char *behind, unsigned *out)
{
	for (*out = 0; digits > 0; digits--) {
		if (!take_char(text, "0123456789"))
			return false;
		*out = *out * 10 + (unsigned)(text->data[-1] - '0');
	}
	return *out <= max && (!behind || take_char(text, behind));
}

static bool take_fraction(struct bytes *text, int64_t *ms)
{
	unsigned digit, weight = 100;
	bool any = false, finer = false;

	if (!take_char(text, "."))
		return true;
	for (; take_field(text, 1, 9, NULL, &digit); weight /= 10) {
		*ms += (int64_t)digit * weight;
		finer |= weight == 0 && digit > 0;
		any = true;
	}
	*ms += finer;
	return any;
}

static bool take_offset(struct bytes *text, int64_t *ms)
{
	unsigned hours, minutes;
	int64_t sign;

	if (take_char(text, "Zz"))
		return true;
	if (!take_char(text, "+-"))
		return false;
	sign = text->data[-1] == '+' ? 1 : -1;
	if (!take_field(text, 2, 23, ":", &hours) ||
	    !take_field(text, 2, 59, NULL, &minutes))
		return false;
	*ms -= sign * (hours * 60 + minutes) * 60000;
	return true;
}

/* The days from 0001-01-01 to the first of January of this year. */
static int64_t days_before(int64_t year)
{
	year--;
	return year * 365 + year / 4 - year / 100 + year / 400;
}

bool instant_read(struct bytes text, uint64_t *wall_ms)
{
	unsigned year, month, day, hour, minute, second;
	int64_t days, ms = 0;

	if (!take_field(&text, 4, 9999, "-", &year) ||
	    !take_field(&text, 2, 12, "-", &month) || month == 0 ||
	    !take_field(&text, 2, days_in(year, month), "Tt ", &day) ||
	    day == 0 || !take_field(&text, 2, 23, ":", &hour) ||
	    !take_field(&text, 2, 59, ":", &minute) ||
	    !take_field(&text, 2, 60, NULL, &second) ||
	    !take_fraction(&text, &ms) || !take_offset(&text, &ms) ||
	    text.len > 0)
		return false;
	days = days_before(year) - days_before(1970) + day - 1;
	for (unsigned m = 1; m < month; m++)
		days += days_in(year, m);
	ms += (((days * 24 + hour) * 60 + minute) * 60 + second) * 1000;
	*wall_ms = ms > 0 ? (uint64_t)ms : 0;
	return true;
}

/* Returns the unit's milliseconds, or 0. */
static uint64_t take_unit(struct bytes *text)
{
	/* A name comes before its prefixes. */
	static const struct {
		const char *name;
		uint64_t ms;
	} units[] = { { "ms", 1 },         { "s", 1000 },     { "min", 60000 },
		      { "m", 60000 },      { "h", 3600000 },  { "d", 86400000 },
		      { "毫秒", 1 },       { "秒", 1000 },    { "分钟", 60000 },
		      { "小时", 3600000 }, { "天", 86400000 } };

	for (size_t i = 0; i < ARRAY_LEN(units); i++) {
		if (!bytes_starts(*text, units[i].name))
			continue;
		*text = bytes_from(*text, strlen(units[i].name));
		return units[i].ms;
	}
	return 0;
}

static struct bytes take_digit_run(struct bytes *text)
{
	struct bytes digits = { text->data, 0 };

	while (digits.len < text->len && ascii_is_digit(text->data[digits.len]))
		digits.len++;
	if (digits.len > 0)
		*text = bytes_from(*text, digits.len);
	return digits;
}

bool duration_read(struct bytes text, uint64_t max_ms, uint64_t *ms)
{
	uint64_t sum = 0, last_unit = UINT64_MAX;

	do {
		const struct bytes whole = take_digit_run(&text);
		uint64_t n, unit, fraction = 0, scale = 1;

		if (bytes_starts(text, ".")) {
			struct bytes places;

			text = bytes_from(text, 1);
			places = take_digit_run(&text);
			if (places.len > 3 ||
			    !decimal_read(places, 999, &fraction))
				return false;
			for (size_t i = 0; i < places.len; i++)
				scale *= 10;
		}
		unit = take_unit(&text);
		if (unit == 0 || unit >= last_unit ||
		    !decimal_read(whole, (max_ms - sum) / unit, &n))
			return false;
		sum += n * unit;
		fraction = fraction * unit / scale;
		if (fraction > max_ms - sum)
			return false;
		sum += fraction;
		last_unit = unit;
		while (bytes_starts(text, " "))
			text = bytes_from(text, 1);
	} while (text.len > 0);
	*ms = sum;
	return true;
}
