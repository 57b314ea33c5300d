#include "base/refusal.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "base/utf8.h"

/* 0: it is none that may be named. */
static int status_of(struct bytes number)
{
	int status = number.len == 3 ? (int)decimal_prefix(number) : 0;

	return status < 400 || status > 499 || status == 408 || status == 425 ||
			       status == 429
		       ? 0
		       : status;
}

static bool good_object(struct bytes object)
{
	struct json_walk w;
	struct bytes key, value;
	size_t n = 0;

	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value)) {
		enum json_type type = json_type(value);

		if (type != JSON_TEXT && type != JSON_NUMBER &&
		    type != JSON_BOOL)
			return false;
		n++;
	}
	return n > 0;
}

const char *refusals_wrong(struct bytes list)
{
	static const char wrong[] =
		"must be a list of up to 32 statuses (400 to 499, but not 408, 425 and 429) and of objects with members of the body";
	struct json_walk w;
	struct bytes key, item;
	size_t n = 0;

	if (json_type(list) != JSON_ARRAY)
		return wrong;
	json_walk_init(&w, list);
	while (json_walk(&w, &key, &item)) {
		enum json_type type = json_type(item);

		if (++n > REFUSALS_MAX ||
		    !((type == JSON_NUMBER && status_of(item)) ||
		      (type == JSON_OBJECT && good_object(item))))
			return wrong;
	}
	return NULL;
}

bool refusals_read_bodies(struct bytes list)
{
	struct json_walk w;
	struct bytes key, item;

	if (list.len == 0)
		return false;
	json_walk_init(&w, list);
	while (json_walk(&w, &key, &item))
		if (json_type(item) == JSON_OBJECT)
			return true;
	return false;
}

/* Two texts that say the same. */
static int same_text(struct bytes a, struct bytes b, const struct mem *mem)
{
	struct buf x, y;
	int rc;

	buf_init(&x, mem);
	buf_init(&y, mem);
	json_get_text(&x, a);
	json_get_text(&y, b);
	rc = buf_error(&x) || buf_error(&y)
		     ? E_NOMEM
		     : bytes_equal(buf_bytes(&x), buf_bytes(&y));
	buf_fini(&x);
	buf_fini(&y);
	return rc;
}

static int has_member(struct bytes body, struct bytes name, struct bytes value,
		      const struct mem *mem)
{
	struct json_walk w;
	struct bytes key, item;

	json_walk_init(&w, body);
	while (json_walk(&w, &key, &item)) {
		int rc = same_text(key, name, mem);

		if (rc == 1 && json_type(item) != json_type(value))
			rc = 0;
		else if (rc == 1)
			rc = json_type(item) == JSON_TEXT
				     ? same_text(item, value, mem)
				     : bytes_equal(item, value);
		if (rc != 0)
			return rc;
	}
	return 0;
}

static int has_all_members(struct bytes body, struct bytes object,
			   const struct mem *mem)
{
	struct json_walk w;
	struct bytes key, value;

	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value)) {
		int rc = has_member(body, key, value, mem);

		if (rc != 1)
			return rc;
	}
	return 1;
}

/* Whether two quoted strings may be equal. `found` may be in any character set. */
static bool may_be_same_text(struct bytes found, struct bytes listed,
			     const struct mem *mem)
{
	if (utf8_valid(found))
		return json_valid(found) && same_text(found, listed, mem) != 0;
	for (size_t i = 0; i < listed.len; i++)
		if (listed.data[i] >= 0x80 ||
		    bytes_starts(bytes_from(listed, i), "\\u"))
			return true;
	return false;
}

/* If the body may have `token` at *at after blanks, moves *at past it. */
static bool skip_token(struct bytes body, size_t *at, struct bytes token,
		       const struct mem *mem)
{
	const size_t escaped_max = token.len * strlen("\\u0000");
	struct bytes rest;

	while (*at < body.len && body.data[*at] <= ' ')
		(*at)++;
	rest = bytes_from(body, *at);
	if (bytes_has_prefix(rest, token)) {
		*at += token.len;
		return true;
	}
	if (token.data[0] != '"' || !bytes_starts(rest, "\""))
		return false;
	for (size_t i = 1; i < rest.len && i < escaped_max; i++) {
		if (rest.data[i] == '"') {
			rest.len = i + 1;
			*at += rest.len;
			return may_be_same_text(rest, token, mem);
		}
		i += rest.data[i] == '\\';
	}
	return false;
}

static bool mentions_member(struct bytes body, struct bytes key,
			    struct bytes value, const struct mem *mem)
{
	for (size_t i = 0; i < body.len; i++) {
		size_t at = i;

		if (body.data[i] == '"' && skip_token(body, &at, key, mem) &&
		    skip_token(body, &at, BYTES(":"), mem) &&
		    skip_token(body, &at, value, mem))
			return true;
	}
	return false;
}

/* Recognizes gzip, zstd, zlib at each level, and UTF-16 with or without a BOM. */
static bool is_encoded(struct bytes body)
{
	static const char magic[][3] = { "\x1f\x8b", "\x28\xb5", "\x78\x01",
					 "\x78\x5e", "\x78\x9c", "\x78\xda",
					 "\xff\xfe", "\xfe\xff", "{\0",
					 "\0{" };

	for (size_t i = 0; body.len >= 2 && i < ARRAY_LEN(magic); i++)
		if (memcmp(body.data, magic[i], 2) == 0)
			return true;
	return false;
}

/* For a body that is not JSON: it is encoded, or spells out each member. */
static bool may_have_members(struct bytes body, struct bytes object,
			     const struct mem *mem)
{
	struct json_walk w;
	struct bytes key, value;

	if (is_encoded(body))
		return true;
	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value))
		if (!mentions_member(body, key, value, mem))
			return false;
	return true;
}

int refusals_have(struct bytes list, int status, struct bytes body,
		  const struct mem *mem)
{
	bool valid = body.len > 0 && json_valid(body), doubt = false;
	struct json_walk w;
	struct bytes key, item;

	if (list.len == 0)
		return 0;
	json_walk_init(&w, list);
	while (json_walk(&w, &key, &item)) {
		int rc = 0;

		if (json_type(item) == JSON_NUMBER)
			rc = status_of(item) == status;
		else if (!valid)
			doubt = doubt || may_have_members(body, item, mem);
		else if (json_type(body) == JSON_OBJECT)
			rc = has_all_members(body, item, mem);
		if (rc != 0)
			return rc;
	}
	return doubt ? E_UNKNOWN : 0;
}
