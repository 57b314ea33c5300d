#include "tc/door/http/base_path.h"

#include "base/buf.h"

#define BASE_PATH_MAX 200

static bool is_segment_char(uint8_t c)
{
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
	       (c >= '0' && c <= '9') || (c && strchr("-._~", c));
}

/* Whether `prefix` is followed by the end of a segment. */
static bool begins_with_path(struct bytes target, struct bytes prefix)
{
	return bytes_has_prefix(target, prefix) &&
	       (target.len == prefix.len || target.data[prefix.len] == '/' ||
		target.data[prefix.len] == '?');
}

const char *base_path_problem(struct bytes base)
{
	static const char *const taken[] = { "/api",     "/assets",
					     "/console", "/favicon.svg",
					     "/healthz", "/metadata",
					     "/metrics", "/readyz" };

	if (base.len > BASE_PATH_MAX)
		return "may have at most 200 characters";
	if (base.len > 0 && base.data[0] != '/')
		return "must begin with a slash, as in /treaty";
	for (size_t i = 0; i < base.len; i++) {
		bool slash = base.data[i] == '/';

		if (!slash && !is_segment_char(base.data[i]))
			return "may contain only letters, digits and / - . _ ~";
		if (slash && (i + 1 == base.len || base.data[i + 1] == '/' ||
			      base.data[i + 1] == '.'))
			return "must have no segment that is empty or begins with a dot";
	}
	for (size_t i = 0; i < ARRAY_LEN(taken); i++)
		if (begins_with_path(base, bytes_of(taken[i])))
			return "must not begin with one of treatyd's own paths, such as /api or /console";
	return NULL;
}

struct bytes base_path_strip(struct arena *arena, struct bytes base,
			     struct bytes target)
{
	struct buf rooted;

	if (base.len == 0 || !begins_with_path(target, base))
		return target;
	target =
		(struct bytes){ target.data + base.len, target.len - base.len };
	if (target.len > 0 && target.data[0] == '/')
		return target;
	buf_init(&rooted, &arena->as_mem);
	buf_put_char(&rooted, '/');
	buf_put(&rooted, target);
	return buf_error(&rooted) == OK ? buf_bytes(&rooted)
					: (struct bytes){ 0 };
}

const struct console_file *base_path_page(struct arena *arena,
					  struct bytes base,
					  const struct console_file *page)
{
	struct console_file *copy = arena_alloc(arena, sizeof *copy);
	struct bytes html = page->plain;
	struct buf text, etag;

	buf_init(&text, &arena->as_mem);
	for (size_t i = 0; i < html.len; i++) {
		/* an attribute whose value is an absolute path */
		if (i >= 2 && memcmp(html.data + i - 2, "=\"/", 3) == 0)
			buf_put(&text, base);
		buf_put_u8(&text, html.data[i]);
	}
	buf_init(&etag, &arena->as_mem);
	buf_printf(&etag, "\"%.*s%s", (int)base.len, (const char *)base.data,
		   page->etag + 1);
	if (!copy)
		return NULL;
	*copy = (struct console_file){ .path = page->path,
				       .type = page->type,
				       .etag = buf_text(&etag),
				       .plain = buf_bytes(&text) };
	return buf_error(&text) == OK && buf_error(&etag) == OK ? copy : NULL;
}
