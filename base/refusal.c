#include "base/refusal.h"

#include "base/decimal.h"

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

/* If the body has `token` at *at after blanks, moves *at past it. */
static bool skip_token(struct bytes body, size_t *at, struct bytes token)
{
	while (*at < body.len && body.data[*at] <= ' ')
		(*at)++;
	if (body.len - *at < token.len ||
	    memcmp(body.data + *at, token.data, token.len) != 0)
		return false;
	*at += token.len;
	return true;
}

static bool mentions_member(struct bytes body, struct bytes key,
			    struct bytes value)
{
	for (size_t i = 0; i < body.len; i++) {
		size_t at = i;

		if (body.data[i] == '"' && skip_token(body, &at, key) &&
		    skip_token(body, &at, BYTES(":")) &&
		    skip_token(body, &at, value))
			return true;
	}
	return false;
}

/* For a body that is not JSON: it is gzipped, or spells out each member. */
static bool may_have_members(struct bytes body, struct bytes object)
{
	struct json_walk w;
	struct bytes key, value;

	if (body.len >= 2 && memcmp(body.data, "\x1f\x8b", 2) == 0)
		return true;
	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value))
		if (!mentions_member(body, key, value))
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
			doubt = doubt || may_have_members(body, item);
		else if (json_type(body) == JSON_OBJECT)
			rc = has_all_members(body, item, mem);
		if (rc != 0)
			return rc;
	}
	return doubt ? E_UNKNOWN : 0;
}
