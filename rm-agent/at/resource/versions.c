/*
 * A rollback turns back no version: a counter of optimistic locking, or a time of change that an
 * incremental copy follows. Others may have seen the undone value, so the next one must be higher.
 * capture/phase_two/versions.sql has the same rules for capture.
 */

#include "rm-agent/at/resource/undoing.h"

#include "base/bytes.h"
#include "base/conf/table_list.h"
#include "undo/decimal.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define SECOND_US    INT64_C(1000000)
#define ZONE_STEP_US (SECOND_US * 15 * 60)
#define ZONE_MAX_US  (SECOND_US * 14 * 3600)

/* The rule for one column of one branch. */
struct version {
	struct undoing *u;
	enum dialect dialect;
	struct column column;
	/* The record is from 0.9.0, whose agents take an advanced value for an outside change. One
	 * of them may undo the next branch, so only a value that is already advanced goes on. */
	bool only_follows;
};

static bool is_counter(const struct column *c)
{
	return c->class == VALUE_INT || c->class == VALUE_NUMBER;
}

static bool is_time(const struct column *c)
{
	return c->class == VALUE_TIMESTAMP || c->class == VALUE_TIMESTAMPTZ;
}

/* ---- counters ---- */

static bool is_lower(struct value a, struct value b)
{
	char difference[DECIMAL_TEXT];

	return b.type != VALUE_NULL &&
	       (a.type == VALUE_NULL ||
		(decimal_give_back(difference, a.data, BYTES("0"), b.data) &&
		 difference[0] == '-'));
}

/* `text` has room for DECIMAL_TEXT. False if the counter is restored. */
static bool next_count(const struct version *v, const struct plan_version *row,
		       char *text)
{
	const struct value newest =
		is_lower(row->now, row->after) ? row->after : row->now;
	char same[DECIMAL_TEXT];

	if (!is_lower(row->before, row->after) ||
	    !decimal_give_back(text, newest.data, BYTES("1"), BYTES("0")))
		return false;
	/* At the end of its type, the rollback must still succeed. Nothing fits a domain. */
	(void)snprintf(same, sizeof same, "%.*s", SPAN(newest.data));
	return decimal_fits(&v->column, v->dialect, text) ||
	       !decimal_fits(&v->column, v->dialect, same);
}

/* ---- times ---- */

/* The microseconds since 1970 of a time's text, as if it were in UTC. INT64_MIN for NULL, a zero
 * date, infinity and the like. */
static int64_t parse_time(struct value time)
{
	struct tm parts = { 0 };
	char text[40];
	const char *rest;
	int64_t us;

	(void)snprintf(text, sizeof text, "%.*s", SPAN(time.data));
	rest = strptime(text, "%Y-%m-%d %H:%M:%S", &parts);
	if (!rest || strstr(rest, "BC"))
		return INT64_MIN;
	us = (int64_t)timegm(&parts) * SECOND_US;
	for (int64_t unit = SECOND_US / 10, i = 1;
	     *rest == '.' && rest[i] >= '0' && rest[i] <= '9'; unit /= 10)
		us += (rest[i++] - '0') * unit;
	return us;
}

static bool has_milliseconds(const struct version *v)
{
	const struct bytes type = v->column.type;
	const uint8_t *digits = memchr(type.data, '(', type.len);

	return digits ? digits[1] >= '3' : v->dialect == DIALECT_POSTGRES;
}

/* How far the clock that has set a time is ahead of UTC, or 0 if the time is too far from the
 * write for that. */
static int64_t zone_of(const struct version *v, int64_t time, int64_t written)
{
	const int64_t ahead = time - written;
	const int64_t zone =
		(llabs(ahead) + ZONE_STEP_US / 2) / ZONE_STEP_US * ZONE_STEP_US;

	if (v->column.class == VALUE_TIMESTAMPTZ || zone > ZONE_MAX_US)
		return 0;
	return ahead < 0 ? -zone : zone;
}

/* As next_count(). The time has whole milliseconds, which an ORM can hold. */
static bool next_time(const struct version *v, const struct plan_version *row,
		      char *text)
{
	const int64_t written = parse_time(v->u->written);
	const int64_t after = parse_time(row->after);
	const int64_t before = parse_time(row->before);
	const int64_t unit = has_milliseconds(v) ? 1000 : SECOND_US;
	struct value newest = row->now;
	struct tm parts;
	int64_t zone, next;
	size_t len;

	if (written == INT64_MIN || after == INT64_MIN || after < before)
		return false;
	zone = zone_of(v, after, written);
	/* Two writes within a second set the same coarse time. */
	if (after == before && (unit < SECOND_US ||
				llabs(after - zone - written) > 60 * SECOND_US))
		return false;
	if (parse_time(newest) < after)
		newest = row->after;
	next = (parse_time(v->u->clock) + zone) / unit * unit;
	if (next <= parse_time(newest))
		return snprintf(text, DECIMAL_TEXT, "%.*s", SPAN(newest.data)) >
		       0;
	len = strftime(text, DECIMAL_TEXT, "%Y-%m-%d %H:%M:%S",
		       gmtime_r(&(time_t){ next / SECOND_US }, &parts));
	return snprintf(text + len, DECIMAL_TEXT - len, ".%03d%s",
			(int)(next % SECOND_US / 1000),
			v->dialect == DIALECT_POSTGRES &&
					v->column.class == VALUE_TIMESTAMPTZ
				? "+00"
				: "") > 0;
}

/* ---- the plan ---- */

static int choose_value(void *version, const struct plan_version *row,
			struct value *value)
{
	const struct version *v = version;
	char text[DECIMAL_TEXT];

	if ((v->only_follows && value_equal(row->now, row->after)) ||
	    !(is_counter(&v->column) ? next_count : next_time)(v, row, text)) {
		if (value_equal(row->before, row->after))
			*value = row->now;
		return OK;
	}
	*value = (struct value){ row->after.type,
				 arena_bytes(&v->u->arena, bytes_of(text)) };
	return value->data.data ? OK : E_NOMEM;
}

int undoing_advance_versions(struct undoing *u, size_t table)
{
	const struct table *t = u->record.tables[table];
	const struct table *now = u->tables[table].table;

	for (size_t i = 0; t->n_key > 0 && i < t->n_columns; i++) {
		const struct column *c = &t->columns[i];
		const size_t place = table_find_column(now, c->name);
		const bool is_named =
			c->version || c->declared ||
			table_list_has(u->r->link.version_columns, t->schema,
				       t->name, c->name);
		struct version *v;

		if (table_list_has(u->r->link.data_columns, t->schema, t->name,
				   c->name))
			continue;
		/* A column that a trigger maintains goes on by itself. */
		if (!(is_counter(c) || is_time(c)) || c->generated ||
		    (c->stamped && !c->version) || table_is_key(t, i) ||
		    !(is_named ||
		      (place < now->n_columns && now->columns[place].version)))
			continue;
		v = arena_alloc(&u->arena, sizeof *v);
		if (!v)
			return E_NOMEM;
		*v = (struct version){ u, t->dialect, *c, !is_named };
		if (plan_advance(u->plan, table, i, choose_value, v) != OK)
			return E_NOMEM;
	}
	return OK;
}
