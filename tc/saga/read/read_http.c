#include "tc/saga/def.h"

#include "base/refusal.h"
#include "base/url.h"

/*
 * How a step's URL is called where a plain POST will not do:
 *
 *   {"method": "PUT", "path": "accounts/{account}", "headers": {"X-Shop":
 *    "{shop}"}, "refused": [402, {"dtm_result": "FAILURE"}]}
 *
 * It is kept as it stands: who makes the call (tc/door/caller/rest.h) reads it
 * again, and puts members of the input in the place of what is in braces.
 */

static const char *const http_keys[] = { "method",  "path", "headers",
					 "refused", "done", "receipt",
					 NULL };

/* Each { is closed around a name. */
static bool good_braces(struct bytes text)
{
	size_t open = SIZE_MAX;

	for (size_t i = 0; i < text.len; i++) {
		uint8_t c = text.data[i];

		if (c == '{' ? open != SIZE_MAX
			     : c == '}' && (open == SIZE_MAX || i == open + 1))
			return false;
		if (c == '{')
			open = i;
		else if (c == '}')
			open = SIZE_MAX;
	}
	return open == SIZE_MAX;
}

static void check_method(struct reading *r, const struct path *at,
			 const struct val *http)
{
	static const char *const known[] = { "GET", "POST", "PUT", "PATCH",
					     "DELETE" };
	struct path here = { at, BYTES("method"), 0 };
	struct bytes method = read_name(r, at, http, "method", false);

	for (size_t i = 0; i < ARRAY_LEN(known); i++)
		if (bytes_equal(method, bytes_of(known[i])))
			return;
	if (val_find(http, here.key))
		reading_fail(r, &here,
			     "this must be GET, POST, PUT, PATCH or DELETE");
}

static void check_path(struct reading *r, const struct path *at,
		       const struct val *http)
{
	struct path here = { at, BYTES("path"), 0 };
	struct bytes path = read_service(r, at, http, "path", false);

	if (!good_braces(path))
		reading_fail(r, &here, "a name and } must follow each {");
	for (size_t i = 0; i < path.len; i++)
		if (strchr("?#", path.data[i]) || path.data[i] <= ' ')
			reading_fail(
				r, &here,
				"it is a path only: a query belongs to the URL");
}

static void check_headers(struct reading *r, const struct path *at,
			  const struct val *http)
{
	const struct val *headers =
		read_member(r, at, http, "headers", JSON_OBJECT, false);
	struct path up = { at, BYTES("headers"), 0 };

	for (size_t i = 0; headers && i < headers->n; i++) {
		struct path here = { &up, headers->keys[i], 0 };

		if (headers->items[i]->type != JSON_TEXT)
			reading_fail(r, &here, "this must be a text");
		else if (!good_braces(headers->items[i]->text))
			reading_fail(r, &here,
				     "a name and } must follow each {");
	}
}

static void check_refused(struct reading *r, const struct path *at,
			  const struct val *http)
{
	const struct val *list =
		read_member(r, at, http, "refused", JSON_ARRAY, false);
	struct path here = { at, BYTES("refused"), 0 };
	struct bytes text;
	const char *wrong;

	if (!list || r->rc != OK)
		return;
	r->rc = val_print(list, r->a, &text);
	wrong = r->rc == OK ? refusals_wrong(text) : NULL;
	if (wrong)
		reading_fail(r, &here, "this %s", wrong);
}

static bool has_status(const struct val *list, const struct val *status)
{
	for (size_t i = 0; list && i < list->n; i++)
		if (val_equal(list->items[i], status))
			return true;
	return false;
}

/* The statuses with which a compensation says that nothing is left to undo. */
static void check_done(struct reading *r, const struct path *at,
		       const struct val *http, bool compensation)
{
	const struct val *list =
		read_member(r, at, http, "done", JSON_ARRAY, false);
	struct path here = { at, BYTES("done"), 0 };
	struct bytes text;
	const char *wrong;

	if (!list || r->rc != OK)
		return;
	r->rc = val_print(list, r->a, &text);
	wrong = r->rc == OK ? refusals_wrong(text) : NULL;
	if (!compensation)
		reading_fail(r, &here, "only a compensation has this");
	for (size_t i = 0; r->rc == OK && i < list->n; i++) {
		if (wrong || list->items[i]->type != JSON_NUMBER)
			reading_fail(r, &here,
				     "this must list at most %d statuses from "
				     "400 to 499, except 408, 425 and 429",
				     REFUSALS_MAX);
		else if (has_status(val_find(http, BYTES("refused")),
				    list->items[i]))
			reading_fail(r, &here,
				     "a status cannot mean both done and "
				     "refused");
	}
}

struct bytes read_http(struct reading *r, const struct path *at,
		       const struct val *v, const char *key,
		       struct bytes service, bool compensation)
{
	const struct val *http = read_member(r, at, v, key, JSON_OBJECT, false);
	struct path here = { at, bytes_of(key), 0 };
	struct bytes text = { 0 };

	if (!http || !read_keys(r, &here, http, http_keys))
		return text;
	if (!url_is_http(service))
		reading_fail(r, &here, "only a service that is a URL has this");
	check_method(r, &here, http);
	check_path(r, &here, http);
	check_headers(r, &here, http);
	check_refused(r, &here, http);
	check_done(r, &here, http, compensation);
	(void)read_member(r, &here, http, "receipt", JSON_BOOL, false);
	if (r->rc == OK)
		r->rc = val_print(http, r->a, &text);
	return text;
}
