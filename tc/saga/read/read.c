#include "tc/saga/def.h"

#include "base/instant.h"
#include "tc/saga/number.h"

/* ---- errors ---- */

static void put_path(struct buf *b, const struct path *at)
{
	if (!at) {
		buf_put_char(b, '$');
		return;
	}
	put_path(b, at->up);
	if (at->key.len > 0) {
		buf_put_char(b, '.');
		buf_put(b, at->key);
	} else {
		buf_printf(b, "[%zu]", at->index);
	}
}

void reading_fail(struct reading *r, const struct path *at, const char *fmt,
		  ...)
{
	va_list args;

	if (r->rc != OK)
		return;
	r->rc = E_INVALID;
	put_path(r->why, at);
	buf_put_text(r->why, ": ");
	va_start(args, fmt);
	buf_vprintf(r->why, fmt, args);
	va_end(args);
}

void *reading_array(struct reading *r, size_t n, size_t size)
{
	void *p = arena_array(r->a, n ? n : 1, size);

	if (!p && r->rc == OK)
		r->rc = E_NOMEM;
	return p;
}

/* ---- members ---- */

static bool is_known(struct bytes key, const char *const known[])
{
	for (size_t i = 0; known[i]; i++)
		if (bytes_equal(key, bytes_of(known[i])))
			return true;
	return false;
}

bool read_keys(struct reading *r, const struct path *at, const struct val *v,
	       const char *const known[])
{
	if (v->type != JSON_OBJECT) {
		reading_fail(r, at, "an object is expected here");
		return false;
	}
	for (size_t i = 0; i < v->n; i++) {
		struct path here = { at, v->keys[i], 0 };

		if (!is_known(v->keys[i], known))
			reading_fail(r, &here, "this key is not known");
		for (size_t k = 0; k < i; k++)
			if (bytes_equal(v->keys[k], v->keys[i]))
				reading_fail(r, &here, "this key stands twice");
		if (r->rc != OK)
			return false; /* there may be thousands more */
	}
	return r->rc == OK;
}

const struct val *read_member(struct reading *r, const struct path *at,
			      const struct val *v, const char *key,
			      enum json_type type, bool must)
{
	static const char *const names[] = { "an object", "an array",  "a text",
					     "a number",  "a boolean", "null" };
	struct path here = { at, bytes_of(key), 0 };
	const struct val *found = val_find(v, here.key);

	if (!found && must)
		reading_fail(r, &here, "this key is missing");
	if (found && found->type != type) {
		reading_fail(r, &here, "this must be %s", names[type]);
		return NULL;
	}
	return found;
}

static struct bytes read_short(struct reading *r, const struct path *at,
			       const struct val *v, const char *key, bool must,
			       size_t max)
{
	struct path here = { at, bytes_of(key), 0 };
	const struct val *name = read_member(r, at, v, key, JSON_TEXT, must);

	if (!name)
		return (struct bytes){ 0 };
	if (must && name->text.len == 0)
		reading_fail(r, &here, "this must not be empty");
	if (name->text.len > max)
		reading_fail(r, &here, "this is longer than %zu bytes", max);
	return name->text;
}

struct bytes read_name(struct reading *r, const struct path *at,
		       const struct val *v, const char *key, bool must)
{
	return read_short(r, at, v, key, must, 255);
}

struct bytes read_service(struct reading *r, const struct path *at,
			  const struct val *v, const char *key, bool must)
{
	return read_short(r, at, v, key, must, 2048);
}

bool read_flag(struct reading *r, const struct path *at, const struct val *v,
	       const char *key, bool missing)
{
	const struct val *flag = read_member(r, at, v, key, JSON_BOOL, false);

	return flag ? flag->truth : missing;
}

static uint64_t read_up_to(struct reading *r, const struct path *at,
			   const struct val *v, const char *key, uint32_t by,
			   uint64_t missing, uint64_t max)
{
	const struct val *n = read_member(r, at, v, key, JSON_NUMBER, false);
	struct path here = { at, bytes_of(key), 0 };
	struct number number;
	uint64_t out;

	if (!n)
		return missing;
	if (number_parse(n->text, &number) != OK ||
	    number_scale(number, by, &out) != OK || out > max) {
		reading_fail(r, &here,
			     "this number is out of range (0 to %llu)",
			     (unsigned long long)(max / by));
		return missing;
	}
	if (by == 1 && number.den != 1)
		reading_fail(r, &here, "this must be an integer");
	return out;
}

uint64_t read_number(struct reading *r, const struct path *at,
		     const struct val *v, const char *key, uint32_t by,
		     uint64_t missing)
{
	return read_up_to(r, at, v, key, by, missing, UINT32_MAX);
}

uint64_t read_duration(struct reading *r, const struct path *at,
		       const struct val *v, const char *key, uint32_t by)
{
	return read_up_to(r, at, v, key, by, 0, DURATION_MAX_MS);
}

void read_pivot(struct reading *r, const struct path *at, const struct val *v,
		const char *key, struct state *s)
{
	const struct val *mark = read_member(r, at, v, key, JSON_BOOL, false);
	struct path here = { at, bytes_of(key), 0 };

	if (!mark)
		return;
	s->pivot = mark->truth ? PIVOT_YES : PIVOT_NO;
	if (mark->truth && s->compensate != NO_STATE)
		reading_fail(r, &here,
			     "a point of no return is never compensated: "
			     "remove this mark or the compensation");
}

uint64_t read_wait(struct reading *r, const struct path *at,
		   const struct val *v, const char *key, uint32_t by)
{
	struct path here = { at, bytes_of(key), 0 };
	uint64_t ms = read_duration(r, at, v, key, by);

	if (ms == 0 && val_find(v, here.key))
		reading_fail(r, &here, "it must wait for some time");
	return ms;
}

/* Two sorted runs, the first from `at`, the second from `middle` up to `end`. */
static void merge_runs(const struct named *from, struct named *to, size_t at,
		       size_t middle, size_t end)
{
	size_t a = at, b = middle;

	while (at < end) {
		bool first = b == end ||
			     (a < middle &&
			      bytes_compare(from[a].name, from[b].name) <= 0);

		to[at++] = from[first ? a++ : b++];
	}
}

/* Of equal names the first one stays first. Returns where they are then. */
static struct named *sort_by_name(struct named *names, struct named *other,
				  size_t n)
{
	for (size_t run = 1; run < n; run *= 2) {
		struct named *sorted = other;

		for (size_t at = 0; at < n; at += 2 * run) {
			size_t left = n - at;
			size_t first = left < run ? left : run;
			size_t both = left < 2 * run ? left : 2 * run;

			merge_runs(names, sorted, at, at + first, at + both);
		}
		other = names;
		names = sorted;
	}
	return names;
}

uint32_t sort_names(struct reading *r, size_t n)
{
	struct saga_def *def = r->def;
	struct named *names = reading_array(r, n, sizeof *names);
	struct named *other = reading_array(r, n, sizeof *other);
	uint32_t twice = NO_STATE;

	if (!names || !other)
		return NO_STATE;
	for (uint32_t i = 0; i < n; i++)
		names[i] = (struct named){ def->states[i].name, i };
	names = sort_by_name(names, other, n);
	for (size_t i = 1; i < n; i++)
		if (bytes_equal(names[i - 1].name, names[i].name) &&
		    names[i].state < twice)
			twice = names[i].state;
	def->by_name = names;
	def->n_names = n;
	return twice;
}

uint32_t def_find(const struct saga_def *def, struct bytes name)
{
	size_t from = 0, to = def->n_names;

	while (from < to) {
		size_t middle = from + (to - from) / 2;
		int order = bytes_compare(def->by_name[middle].name, name);

		if (order == 0)
			return def->by_name[middle].state;
		if (order < 0)
			from = middle + 1;
		else
			to = middle;
	}
	return NO_STATE;
}

uint32_t read_state(struct reading *r, const struct path *at,
		    const struct val *v, const char *key, bool must)
{
	const struct val *name = read_member(r, at, v, key, JSON_TEXT, must);
	struct path here = { at, bytes_of(key), 0 };
	uint32_t s;

	if (!name)
		return NO_STATE;
	s = def_find(r->def, name->text);
	if (s == NO_STATE)
		reading_fail(r, &here, "no state is called '%.*s'",
			     (int)name->text.len,
			     (const char *)name->text.data);
	return s;
}

/* ---- expressions ---- */

#define SEATA_GO "$CEL." /* as seata-go's begin */

static bool begins_with(struct bytes text, const char *with)
{
	size_t n = strlen(with);

	return text.len >= n && memcmp(text.data, with, n) == 0;
}

const struct expr *read_expr(struct reading *r, const struct path *at,
			     struct bytes source)
{
	const struct expr *e = NULL;
	struct expr_error why;
	size_t skipped = 0;
	int rc;

	if (r->rc != OK)
		return NULL;
	if (begins_with(source, "$."))
		skipped = 2;
	else if (begins_with(source, SEATA_GO))
		skipped = sizeof SEATA_GO - 1;
	source.data += skipped;
	source.len -= skipped;
	rc = expr_compile(r->a, source, &e, &why);
	if (rc == E_INVALID)
		reading_fail(r, at, "at %zu: %s", why.at + skipped, why.what);
	else
		r->rc = rc;
	return e;
}

const struct expr *read_condition(struct reading *r, const struct path *at,
				  const struct val *v, const char *key,
				  bool must)
{
	const struct val *text = read_member(r, at, v, key, JSON_TEXT, must);
	struct path here = { at, bytes_of(key), 0 };

	return text ? read_expr(r, &here, text->text) : NULL;
}

/* ---- forms ---- */

static const struct form *form_of(struct reading *r, const struct path *at,
				  const struct val *v);

static void fill_nest(struct reading *r, const struct path *at,
		      const struct val *v, struct form *f)
{
	f->object = v->type == JSON_OBJECT;
	f->n = v->n;
	f->keys = v->keys;
	f->items = reading_array(r, v->n, sizeof *f->items);
	for (size_t i = 0; r->rc == OK && i < v->n; i++) {
		struct path here = { at, { 0 }, i };

		if (f->object)
			here.key = v->keys[i];
		f->items[i] = form_of(r, &here, v->items[i]);
	}
}

static void fill_text(struct reading *r, const struct path *at,
		      const struct val *v, struct form *f)
{
	struct bytes t = v->text;
	struct val *plain;

	if (t.len == 0 || t.data[0] != '$') {
		f->value = v;
		return;
	}
	if (begins_with(t, "$.") || begins_with(t, SEATA_GO)) {
		f->expr = read_expr(r, at, t);
		return;
	}
	if (t.len < 2 || t.data[1] != '$') {
		reading_fail(r, at,
			     "a text that begins with $ is an "
			     "expression ($.…); write $$ for a $");
		return;
	}
	plain = reading_array(r, 1, sizeof *plain);
	if (!plain)
		return;
	*plain = *v;
	plain->text = (struct bytes){ t.data + 1, t.len - 1 };
	f->value = plain;
}

static const struct form *form_of(struct reading *r, const struct path *at,
				  const struct val *v)
{
	struct form *f = reading_array(r, 1, sizeof *f);

	if (!f || r->rc != OK)
		return NULL;
	if (v->type == JSON_OBJECT || v->type == JSON_ARRAY)
		fill_nest(r, at, v, f);
	else if (v->type == JSON_TEXT)
		fill_text(r, at, v, f);
	else
		f->value = v;
	return f;
}

const struct form *read_form(struct reading *r, const struct path *at,
			     const struct val *v, const char *key)
{
	struct path here = { at, bytes_of(key), 0 };
	const struct val *found = val_find(v, here.key);

	return found ? form_of(r, &here, found) : NULL;
}

/* ---- sleeps ---- */

const char *sleep_end(const struct sleep *sleep, const struct val *value,
		      uint64_t now_ms, uint64_t *out)
{
	struct number n;
	uint64_t ms;

	if (sleep->unit_ms == 0) {
		if (value->type != JSON_TEXT || !instant_read(value->text, out))
			return "the end of a sleep must be an RFC 3339 time, "
			       "such as 2030-01-31T08:00:00Z";
		return NULL;
	}
	if (value->type != JSON_NUMBER || number_parse(value->text, &n) != OK ||
	    number_scale(n, sleep->unit_ms, &ms) != OK || ms > DURATION_MAX_MS)
		return "the duration of a sleep must be a number, from 0 to a "
		       "hundred years";
	*out = now_ms + ms;
	return NULL;
}

void read_sleep(struct reading *r, const struct path *at, const struct val *v,
		const char *duration_key, uint32_t by, const char *time_key,
		struct state *s)
{
	const struct val *duration = val_find(v, bytes_of(duration_key));
	const struct val *time = val_find(v, bytes_of(time_key));
	const char *key = duration ? duration_key : time_key, *wrong;
	struct path here = { at, bytes_of(key), 0 };
	uint64_t end_ms;

	if (!duration == !time) {
		reading_fail(r, at, "a sleep has either %s or %s", duration_key,
			     time_key);
		return;
	}
	s->sleep.unit_ms = duration ? by : 0;
	s->sleep.value = read_form(r, at, v, key);
	if (r->rc != OK || s->sleep.value->expr)
		return;
	wrong = sleep_end(&s->sleep, duration ? duration : time, 0, &end_ms);
	if (wrong)
		reading_fail(r, &here, "%s", wrong);
}
