#include "tc/cli/repair/seata_value.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "base/json.h"
#include "undo/seata_json.h"

#include <errno.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define ZONE_MAX 64

/* Before 1902 Java's two calendars and the system's disagree about zones. */
#define EARLIEST_S (-2145916800LL)

/* A decimal of this many digits survives a float64. */
#define FLOAT64_DIGITS 15

static bool type_is(const struct seata_field *f, const char *prefix)
{
	return bytes_starts(f->column->type, prefix);
}

/* ---- time zones ---- */

/* "UTC" or "+08:00". */
static bool parse_offset(const char *zone, long *seconds)
{
	*seconds = 0;
	if (strcmp(zone, "UTC") == 0)
		return true;
	if (strlen(zone) != 6 || (zone[0] != '+' && zone[0] != '-') ||
	    strspn(zone + 1, "0123456789") != 2 || zone[3] != ':' ||
	    strspn(zone + 4, "0123456789") != 2)
		return false;
	*seconds = strtol(zone + 1, NULL, 10) * 3600 +
		   strtol(zone + 4, NULL, 10) * 60;
	if (zone[0] == '-')
		*seconds = -*seconds;
	return labs(*seconds) <= 18L * 3600;
}

/* The JVM's zone, or the connection's, which defaults to it. */
static void pick_zone(char zone[ZONE_MAX], const char *zones, bool connection)
{
	const char *comma = strchr(zones, ',');

	if (comma && connection)
		(void)snprintf(zone, ZONE_MAX, "%s", comma + 1);
	else
		(void)snprintf(zone, ZONE_MAX, "%.*s", (int)strcspn(zones, ","),
			       zones);
}

/* The C library takes a zone that it cannot load for UTC, without an error. */
static bool is_zone(const char *zone)
{
	const char *folder = getenv("TZDIR");
	char path[4096], magic[4];
	long offset;
	bool found;
	FILE *f;

	if (parse_offset(zone, &offset))
		return true;
	(void)snprintf(path, sizeof path, "%s/%s",
		       folder && *folder ? folder : "/usr/share/zoneinfo",
		       zone);
	f = zone[0] == '/' ? NULL : fopen(path, "rb");
	if (!f)
		return false;
	found = fread(magic, 1, 4, f) == 4 && memcmp(magic, "TZif", 4) == 0;
	(void)fclose(f);
	return found;
}

bool seata_zones_are_valid(const char *zones)
{
	char jvm[ZONE_MAX], connection[ZONE_MAX];

	pick_zone(jvm, zones, false);
	pick_zone(connection, zones, true);
	return is_zone(jvm) && is_zone(connection);
}

/* Changes TZ for the process: the command prints no local times. */
static bool wall_clock(struct tm *out, time_t seconds, const char *zone)
{
	long offset;

	if (parse_offset(zone, &offset)) {
		seconds += offset;
		return gmtime_r(&seconds, out) != NULL;
	}
	if (setenv("TZ", zone, 1) != 0)
		return false;
	tzset();
	return localtime_r(&seconds, out) != NULL;
}

/* ---- Java ---- */

static bool parse_integer(struct bytes json, long long *out)
{
	char text[24], *end;

	if (json.len == 0 || json.len >= sizeof text)
		return false;
	memcpy(text, json.data, json.len);
	text[json.len] = '\0';
	errno = 0;
	*out = strtoll(text, &end, 10);
	return errno == 0 && *end == '\0';
}

/* Milliseconds since 1970, or [milliseconds, nanoseconds of the second]. */
static bool parse_instant(struct bytes json, time_t *seconds, long long *nanos)
{
	struct bytes key, first = json, second = { 0 };
	struct json_walk w;
	long long ms;

	json_walk_init(&w, json);
	if (json_type(json) == JSON_ARRAY &&
	    !(json_walk(&w, &key, &first) && json_walk(&w, &key, &second)))
		return false;
	if (!parse_integer(first, &ms) || ms < EARLIEST_S * 1000)
		return false;
	*seconds = (time_t)(ms / 1000 - (ms % 1000 < 0));
	*nanos = (ms - (long long)*seconds * 1000) * 1000000;
	return second.len == 0 || (parse_integer(second, nanos) &&
				   *nanos >= 0 && *nanos < 1000000000);
}

static enum seata_fidelity put_java_time(struct buf *out,
					 const struct seata_field *f,
					 struct bytes type, struct bytes value)
{
	const enum value_type class = f->column->class;
	const bool date = class == VALUE_DATE || class == VALUE_INT;
	const bool timestamp =
		bytes_equal(type, BYTES("\"java.sql.Timestamp\""));
	const bool instant =
		class == VALUE_TIMESTAMPTZ && f->dialect == DIALECT_POSTGRES;
	char zone[ZONE_MAX] = "UTC";
	long long nanos;
	time_t seconds;
	struct tm t;

	if (date ? !bytes_equal(type, BYTES("\"java.sql.Date\""))
		 : !timestamp &&
			    (instant ||
			     !bytes_equal(
				     type,
				     BYTES("\"java.time.LocalDateTime\""))))
		return SEATA_UNREADABLE;
	if (!instant && !f->reading->time_zone)
		return SEATA_NEEDS_ZONE;
	if (!instant)
		pick_zone(zone, f->reading->time_zone,
			  timestamp && f->dialect == DIALECT_MYSQL);
	/* PostgreSQL's driver gives "infinity" as a year beyond 9999. */
	if (!parse_instant(value, &seconds, &nanos) ||
	    !wall_clock(&t, seconds, zone) || t.tm_year > 9999 - 1900)
		return SEATA_UNREADABLE;
	/* A date is a midnight, unless the zone is wrong. */
	if (date && (t.tm_hour || t.tm_min || t.tm_sec))
		return SEATA_NEEDS_ZONE;
	buf_printf(out, "%04d", t.tm_year + 1900);
	if (class != VALUE_INT)
		buf_printf(out, "-%02d-%02d", t.tm_mon + 1, t.tm_mday);
	if (!date)
		buf_printf(out, " %02d:%02d:%02d.%06lld%s", t.tm_hour, t.tm_min,
			   t.tm_sec, nanos / 1000, instant ? "+00" : "");
	return SEATA_EXACT;
}

static enum seata_fidelity put_text(struct buf *out, struct bytes value)
{
	if (value.len == 0 || json_type(value) != JSON_TEXT ||
	    !json_text_whole(value))
		return SEATA_UNREADABLE;
	json_get_text(out, value);
	return SEATA_EXACT;
}

static enum seata_fidelity put_base64(struct buf *out, struct bytes value)
{
	size_t start = out->len, len = 0;
	uint8_t *to;

	if (json_type(value) != JSON_TEXT)
		return SEATA_UNREADABLE;
	to = buf_room(out, value.len);
	if (!to ||
	    sodium_base642bin(to, value.len, (const char *)value.data + 1,
			      value.len - 2, NULL, &len, NULL,
			      sodium_base64_VARIANT_ORIGINAL) != 0)
		return SEATA_UNREADABLE;
	out->len = start + len;
	return SEATA_EXACT;
}

/* The n-th number in the type's parentheses, from 0; 0 if there is none. */
static size_t type_number(const struct column *c, int n)
{
	const uint8_t *end = c->type.data + c->type.len;
	const uint8_t *at = memchr(c->type.data, n ? ',' : '(', c->type.len);

	if (!at)
		return 0;
	at++;
	return decimal_prefix((struct bytes){ at, (size_t)(end - at) });
}

/* BIT(1) is a boolean. MySQL's wider ones are big-endian bytes. */
static enum seata_fidelity put_java_bits(struct buf *out,
					 const struct seata_field *f,
					 struct bytes value)
{
	const size_t width = type_number(f->column, 0);
	enum seata_fidelity fidelity = SEATA_UNREADABLE;
	struct buf raw;

	if (json_type(value) == JSON_BOOL && width == 1) {
		buf_put_char(out, value.data[0] == 't' ? '1' : '0');
		return SEATA_EXACT;
	}
	buf_init(&raw, out->mem);
	if (f->dialect == DIALECT_MYSQL &&
	    put_base64(&raw, value) == SEATA_EXACT &&
	    raw.len == (width + 7) / 8) {
		for (size_t bit = raw.len * 8 - width; bit < raw.len * 8; bit++)
			buf_put_char(out, raw.data[bit / 8] & 0x80 >> bit % 8
						  ? '1'
						  : '0');
		fidelity = SEATA_EXACT;
	}
	buf_fini(&raw);
	return fidelity;
}

static enum seata_fidelity put_number(struct buf *out,
				      const struct seata_field *f,
				      struct bytes value)
{
	if (json_type(value) != JSON_NUMBER)
		return SEATA_UNREADABLE;
	for (size_t i = 0; f->column->class == VALUE_INT && i < value.len; i++)
		if (strchr(".eE", value.data[i]))
			return SEATA_UNREADABLE;
	buf_put(out, value);
	/* MySQL's text protocol sends six digits of a FLOAT. */
	return f->dialect == DIALECT_MYSQL && type_is(f, "float") ? SEATA_LOSSY
								  : SEATA_EXACT;
}

static enum seata_fidelity put_java_integer(struct buf *out,
					    const struct seata_field *f,
					    struct bytes type,
					    struct bytes value)
{
	if (type_is(f, "year") && type.len > 0 &&
	    !bytes_starts(type, "\"java.lang."))
		return put_java_time(out, f, type, value);
	if (json_type(value) != JSON_BOOL)
		return type.len == 0 || bytes_starts(type, "\"java.lang.") ||
				       bytes_starts(type, "\"java.math.")
			       ? put_number(out, f, value)
			       : SEATA_UNREADABLE;
	/* The driver reads TINYINT(1) as true whether it holds 1 or 2. */
	buf_put_char(out, value.data[0] == 't' ? '1' : '0');
	return value.data[0] == 't' ? SEATA_LOSSY : SEATA_EXACT;
}

static enum seata_fidelity put_java(struct buf *out,
				    const struct seata_field *f)
{
	struct bytes type, value = seata_json_bare(f->json, &type);
	const bool pg = f->dialect == DIALECT_POSTGRES;

	/* PostgreSQL's driver wraps the server's text of types that it does not map. */
	if (bytes_equal(seata_json_member(value, "@class"),
			BYTES("\"org.postgresql.util.PGobject\"")))
		return put_text(out, seata_json_member(value, "value"));
	switch (f->column->class) {
	case VALUE_INT:
		return put_java_integer(out, f, type, value);
	case VALUE_NUMBER:
		return bytes_equal(type, BYTES("\"java.math.BigDecimal\""))
			       ? put_number(out, f, value)
			       : SEATA_UNREADABLE;
	case VALUE_FLOAT:
		return put_number(out, f, value);
	case VALUE_BOOL:
		buf_put_char(out, value.data[0] == 't' ? 't' : 'f');
		return json_type(value) == JSON_BOOL ? SEATA_EXACT
						     : SEATA_UNREADABLE;
	case VALUE_BYTES:
		return bytes_equal(type, BYTES("\"[B\"")) ||
				       bytes_equal(
					       type,
					       BYTES("\"javax.sql.rowset.serial.SerialBlob\""))
			       ? put_base64(out, value)
			       : SEATA_UNREADABLE;
	case VALUE_BIT:
		return put_java_bits(out, f, value);
	case VALUE_DATE:
	case VALUE_TIMESTAMP:
	case VALUE_TIMESTAMPTZ:
		return put_java_time(out, f, type, value);
	case VALUE_TIME:
		/* java.sql.Time drops fractions, and wraps at 24 hours. */
		if (!bytes_equal(type, BYTES("\"java.sql.Time\"")) ||
		    put_text(out, value) != SEATA_EXACT)
			return SEATA_UNREADABLE;
		return pg && type_is(f, "time(0)") ? SEATA_EXACT : SEATA_LOSSY;
	default:
		return type.len == 0 || bytes_equal(type,
						    BYTES("\"java.util.UUID\""))
			       ? put_text(out, value)
			       : SEATA_UNREADABLE;
	}
}

/* ---- Go ---- */

/* "2024-01-02T03:04:05.5+08:00": the column's own text, with the DSN's `loc` added. */
static enum seata_fidelity put_go_time(struct buf *out,
				       const struct seata_field *f)
{
	const struct bytes v = f->json;
	size_t end = 20;

	/* The driver reads a zero date as the year 1. */
	if (json_type(v) != JSON_TEXT || v.len < 22 || v.data[11] != 'T' ||
	    bytes_starts(v, "\"0001"))
		return SEATA_UNREADABLE;
	buf_put(out, (struct bytes){ v.data + 1, 10 });
	if (f->column->class == VALUE_DATE)
		return SEATA_EXACT;
	while (v.data[end] == '.' || (v.data[end] >= '0' && v.data[end] <= '9'))
		end++;
	buf_put_char(out, ' ');
	buf_put(out, (struct bytes){ v.data + 12, end - 12 });
	return SEATA_EXACT;
}

/* seata-go reads a DECIMAL as a float64. */
static enum seata_fidelity put_go_decimal(struct buf *out,
					  const struct seata_field *f)
{
	const struct bytes v = f->json;
	size_t digits = type_number(f->column, 1), i = v.data[0] == '-';

	if (put_number(out, f, v) != SEATA_EXACT)
		return SEATA_UNREADABLE;
	for (; i < v.len && v.data[i] >= '0' && v.data[i] <= '9'; i++)
		digits++;
	return digits <= FLOAT64_DIGITS && !memchr(v.data, '+', v.len)
		       ? SEATA_EXACT
		       : SEATA_LOSSY;
}

/* For every other type seata-go keeps a pointer into the driver's buffer, which the next
 * query overwrites. The record then holds unrelated bytes. */
static enum seata_fidelity put_go(struct buf *out, const struct seata_field *f)
{
	if (f->dialect != DIALECT_MYSQL)
		return SEATA_UNREADABLE;
	switch (f->column->class) {
	case VALUE_INT:
	case VALUE_FLOAT:
		return put_number(out, f, f->json);
	case VALUE_NUMBER:
		return put_go_decimal(out, f);
	case VALUE_DATE:
	case VALUE_TIMESTAMP:
	case VALUE_TIMESTAMPTZ:
		return put_go_time(out, f);
	default:
		return type_is(f, "char") || type_is(f, "varchar") ||
				       type_is(f, "text") ||
				       type_is(f, "tinytext") ||
				       f->column->class == VALUE_JSON
			       ? put_text(out, f->json)
			       : SEATA_UNREADABLE;
	}
}

enum seata_fidelity seata_value_put(struct buf *out,
				    const struct seata_field *f)
{
	return f->serializer == SERIALIZER_GO ? put_go(out, f)
					      : put_java(out, f);
}
