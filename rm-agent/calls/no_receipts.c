#include "rm-agent/calls/no_receipts.h"

#include "base/bytes.h"
#include "base/url.h"

/* A URL whose path is as it was written: url_parse() refuses paths that services may use. */
struct route {
	char origin_text[300];
	struct url origin;
	struct bytes path; /* without a final slash */
};

static size_t span_until(struct bytes text, const char *stops)
{
	size_t n = 0;

	while (n < text.len && !strchr(stops, text.data[n]))
		n++;
	return n;
}

static struct bytes trim(struct bytes text, const char *characters)
{
	while (text.len > 0 && strchr(characters, text.data[0]))
		text = bytes_from(text, 1);
	while (text.len > 0 && strchr(characters, text.data[text.len - 1]))
		text.len--;
	return text;
}

const char *no_receipts_host(const char *target)
{
	const char *host = strstr(target, "://");

	if (!host || target[0] == '/')
		return target;
	host += 3;
	for (size_t n = strcspn(host, "/?#"); n > 0; n--)
		if (host[n - 1] == '@')
			return host + n;
	return host;
}

/* `rest` follows the scheme. */
static bool parse_route(struct route *out, struct bytes scheme,
			struct bytes rest)
{
	const size_t host_len = span_until(rest, "/?#");

	if (scheme.len + host_len > sizeof out->origin_text)
		return false;
	memcpy(out->origin_text, scheme.data, scheme.len);
	memcpy(out->origin_text + scheme.len, rest.data, host_len);
	out->path = bytes_from(rest, host_len);
	out->path.len = span_until(out->path, "?#");
	if (out->path.len > 0 && out->path.data[out->path.len - 1] == '/')
		out->path.len--;
	return url_parse(&out->origin,
			 (struct bytes){ (const uint8_t *)out->origin_text,
					 scheme.len + host_len },
			 NULL) == OK;
}

static struct bytes scheme_of(struct bytes url)
{
	return (struct bytes){ url.data, span_until(url, ":") + 3 };
}

static bool starts_with_segments(struct bytes path, struct bytes prefix)
{
	return bytes_has_prefix(path, prefix) &&
	       (path.len == prefix.len || path.data[prefix.len] == '/');
}

static bool match_url(struct bytes entry, const char *target, bool *matches)
{
	const struct bytes scheme = scheme_of(entry);
	struct route listed, called;

	if (span_until(entry, "?#* \t") < entry.len ||
	    !parse_route(&listed, scheme, bytes_from(entry, scheme.len)))
		return false;
	*matches = url_is_http(bytes_of(target)) &&
		   parse_route(&called, scheme_of(bytes_of(target)),
			       bytes_of(no_receipts_host(target))) &&
		   url_same_origin(&listed.origin, &called.origin) &&
		   starts_with_segments(called.path, listed.path);
	return true;
}

static bool match_rpc(struct bytes entry, const char *target, bool *matches)
{
	size_t slashes = 0;

	entry = trim(entry, "/");
	if (entry.len == 0 || ascii_is_digit(entry.data[0]))
		return false;
	for (size_t i = 0; i < entry.len; i++) {
		const uint8_t c = ascii_lower(entry.data[i]);

		slashes += c == '/';
		if (!(c >= 'a' && c <= 'z') && !ascii_is_digit(c) &&
		    !strchr("_.$/", c))
			return false;
	}
	*matches = target[0] == '/' &&
		   starts_with_segments(bytes_of(target + 1), entry);
	return slashes <= 1;
}

int no_receipts_find(const char *list, const char *target, bool *is_listed)
{
	bool found = false;

	for (size_t number = 1; list && *list; number++) {
		const size_t len = strcspn(list, ",");
		const struct bytes entry =
			trim((struct bytes){ (const uint8_t *)list, len },
			     " \t\r\n");
		bool matches = false;

		/* The entry is not shown, because it may have a password. */
		if (entry.len > 0 &&
		    !(url_is_http(entry) ? match_url(entry, target, &matches)
					 : match_rpc(entry, target, &matches)))
			return agent_fail(
				E_INVALID,
				"entry %zu of TREATY_NO_RECEIPTS must have one of the forms http://wallet:8080, http://wallet:8080/prefix, shop.Wallet and shop.Wallet/Pay",
				number);
		found |= matches;
		list += len + (list[len] == ',');
	}
	*is_listed = found;
	return OK;
}
