#include "tc/core/parts/match.h"

#include "base/bytes.h"
#include "base/credential.h"
#include "base/status.h"

static bool same_folded(const uint8_t *a, const uint8_t *b, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (ascii_lower(a[i]) != ascii_lower(b[i]))
			return false;
	return true;
}

bool match_equal(struct bytes text, struct bytes wanted)
{
	return text.len == wanted.len &&
	       same_folded(text.data, wanted.data, text.len);
}

static bool has_part(struct bytes text, struct bytes part, bool verbatim)
{
	if (part.len == 0)
		return true;
	for (size_t at = 0; at + part.len <= text.len; at++)
		if (verbatim ? memcmp(text.data + at, part.data, part.len) == 0
			     : same_folded(text.data + at, part.data, part.len))
			return true;
	return false;
}

bool match_contains(struct bytes text, struct bytes part)
{
	return has_part(text, part, false);
}

enum word_class { WORD_BREAK, WORD_DIGIT, WORD_LETTER, WORD_NON_ASCII };

static enum word_class word_class_of(uint8_t c)
{
	if (c >= '0' && c <= '9')
		return WORD_DIGIT;
	if (ascii_lower(c) >= 'a' && ascii_lower(c) <= 'z')
		return WORD_LETTER;
	return c >= 0x80 ? WORD_NON_ASCII : WORD_BREAK;
}

bool match_ends(struct bytes text, struct bytes end)
{
	enum word_class first;
	size_t at;

	if (end.len == 0 || end.len > text.len)
		return end.len == 0;
	at = text.len - end.len;
	if (!same_folded(text.data + at, end.data, end.len))
		return false;
	first = word_class_of(end.data[0]);
	return at == 0 || first == WORD_BREAK ||
	       first != word_class_of(text.data[at - 1]);
}

static bool ends_in_digits(uint64_t number, struct bytes digits, bool whole)
{
	size_t left = digits.len;

	for (; left > 0 && number > 0; number /= 10)
		if (digits.data[--left] != '0' + number % 10)
			return false;
	return left == 0 &&
	       (number == 0 || (!whole && digits.len >= MATCH_DIGITS_MIN));
}

bool match_digits(uint64_t number, struct bytes digits)
{
	return ends_in_digits(number, digits, false);
}

struct bytes match_typed(struct bytes text)
{
	struct bytes digits = text;

	if (!bytes_has_prefix(text, BYTES("…")) &&
	    !bytes_has_prefix(text, BYTES("...")))
		return text;
	digits.data += 3; /* the length of both */
	digits.len -= 3;
	for (size_t i = 0; i < digits.len; i++)
		if (word_class_of(digits.data[i]) != WORD_DIGIT)
			return text;
	return digits.len > 0 ? digits : text;
}

/* ---- a filter ---- */

bool match_status(const struct gtx_filter *f, int status)
{
	return f->status < 0 || f->status == status ||
	       (f->or_timeout && status == GTX_TIMEOUT_ROLLBACKED);
}

static bool passes_name(const struct gtx_filter *f, struct bytes text,
			struct bytes wanted)
{
	return wanted.len == 0 || (f->verbatim ? bytes_equal(text, wanted)
					       : match_equal(text, wanted));
}

static bool passes_text(const struct gtx_filter *f,
			const struct match_subject *s)
{
	return has_part(s->name, f->text, f->verbatim) ||
	       has_part(s->application, f->text, f->verbatim) ||
	       has_part(s->business_key, f->text, f->verbatim) ||
	       ends_in_digits(s->number, f->text,
			      f->verbatim || f->whole_number);
}

bool match_filter(const struct gtx_filter *f, const struct match_subject *s)
{
	return s->began_wall_ms >= f->since_wall_ms &&
	       (f->until_wall_ms == 0 || s->began_wall_ms < f->until_wall_ms) &&
	       (f->digits.len == 0 || match_digits(s->number, f->digits)) &&
	       passes_name(f, s->name, f->name) &&
	       passes_name(f, s->application, f->application) &&
	       passes_name(f, s->business_key, f->business_key) &&
	       match_ends(s->business_key, f->key_end) && passes_text(f, s);
}

static struct bytes without_last_slashes(struct bytes name)
{
	while (name.len > 1 && name.data[name.len - 1] == '/')
		name.len--;
	return name;
}

/* match_equal() of the masked `name` and `wanted`, itself masked unless `as_typed`. */
static bool equal_once_masked(struct bytes name, struct bytes wanted,
			      bool as_typed)
{
	struct credential_walk x = { .text = name };
	struct credential_walk y = { .text = as_typed ? BYTES("") : wanted };
	struct bytes p = { 0 }, q = as_typed ? wanted : BYTES("");

	for (;;) {
		bool more_p = p.len > 0 || credential_next(&x, &p);
		bool more_q = q.len > 0 || credential_next(&y, &q);
		size_t n = p.len < q.len ? p.len : q.len;

		if (!more_p || !more_q)
			return more_p == more_q;
		if (!same_folded(p.data, q.data, n))
			return false;
		p = (struct bytes){ p.data + n, p.len - n };
		q = (struct bytes){ q.data + n, q.len - n };
	}
}

static bool names_resource(const struct gtx_filter *f, struct bytes resource,
			   struct bytes wanted)
{
	if (bytes_equal(resource, wanted))
		return true;
	if (f->verbatim)
		return credential_equal(resource, wanted) &&
		       (!f->exact_resource ||
			credential_starts(resource, wanted));
	resource = without_last_slashes(resource);
	wanted = without_last_slashes(wanted);
	return bytes_equal(resource, wanted) ||
	       equal_once_masked(resource, wanted, f->exact_resource);
}

/* Where `part` first occurs; text.len if it does not. */
static size_t offset_of(struct bytes text, struct bytes part)
{
	for (size_t at = 0; at + part.len <= text.len; at++)
		if (memcmp(text.data + at, part.data, part.len) == 0)
			return at;
	return text.len;
}

bool match_resource(const struct gtx_filter *f, struct bytes resource)
{
	struct bytes wanted = f->resource, ids = f->resource_ids;

	if (resource.len == 0)
		return false;
	while (ids.len > 0) {
		const struct bytes id = bytes_of((const char *)ids.data);

		if (bytes_equal(id, resource))
			return true;
		ids.data += id.len + 1;
		ids.len -= id.len + 1;
	}
	if (names_resource(f, resource, wanted))
		return true;
	if (f->verbatim || wanted.len == 0 ||
	    wanted.data[wanted.len - 1] != ')')
		return false;
	wanted.len = offset_of(wanted, BYTES(" ("));
	return names_resource(f, resource, wanted);
}

struct bytes match_database_of(struct bytes sql)
{
	const size_t len = offset_of(sql, BYTES("\t"));

	return (struct bytes){ sql.data, len < sql.len ? len : 0 };
}

#define ARROW BYTES(" → ")

bool match_any_subscriber(const struct gtx_filter *f)
{
	return offset_of(f->resource, ARROW) < f->resource.len;
}

bool match_subscriber(const struct gtx_filter *f, struct bytes topic,
		      struct bytes subscriber)
{
	const struct bytes wanted = f->resource;
	const size_t at = topic.len + ARROW.len;

	return topic.len > 0 && wanted.len == at + subscriber.len &&
	       same_folded(wanted.data, topic.data, topic.len) &&
	       same_folded(wanted.data + topic.len, ARROW.data, ARROW.len) &&
	       same_folded(wanted.data + at, subscriber.data, subscriber.len);
}

bool match_error(const struct gtx_filter *f, struct bytes error)
{
	struct credential_walk walk = { .text = error };
	struct bytes piece;

	while (credential_next(&walk, &piece))
		if (has_part(piece, f->error, f->verbatim))
			return true;
	return false;
}
