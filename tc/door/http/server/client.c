#include "tc/door/http/server/client.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#define TAIL "::/64"

static void put_text(struct http_client *out, const char *text)
{
	size_t len = strlen(text);

	REQUIRE(len < sizeof out->text);
	memcpy(out->text, text, len + 1);
}

static void put_v4(struct http_client *out, const void *address)
{
	char text[INET_ADDRSTRLEN] = "unknown";

	(void)inet_ntop(AF_INET, address, text, sizeof text);
	put_text(out, text);
}

/* The first four groups as they are; never shortened by ::, so that they are
 * always the same text. */
static void put_v6(struct http_client *out, const struct in6_addr *address)
{
	static const char hex[] = "0123456789abcdef";
	const uint8_t *b = address->s6_addr;
	size_t len = 0;

	if (IN6_IS_ADDR_V4MAPPED(address)) {
		put_v4(out, b + 12);
		return;
	}
	if (IN6_IS_ADDR_LOOPBACK(address)) {
		put_text(out, "::1");
		return;
	}
	for (size_t i = 0; i < 8; i += 2) {
		unsigned group = (unsigned)b[i] << 8 | b[i + 1];
		bool begun = false;

		if (i > 0)
			out->text[len++] = ':';
		for (int shift = 12; shift >= 0; shift -= 4) {
			unsigned digit = group >> shift & 15;

			begun = begun || digit || shift == 0;
			if (begun)
				out->text[len++] = hex[digit];
		}
	}
	memcpy(out->text + len, TAIL, sizeof TAIL);
}

void http_client_of(struct http_client *out, const struct sockaddr *address)
{
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;

	if (address && address->sa_family == AF_INET) {
		memcpy(&v4, address, sizeof v4);
		put_v4(out, &v4.sin_addr);
	} else if (address && address->sa_family == AF_INET6) {
		memcpy(&v6, address, sizeof v6);
		put_v6(out, &v6.sin6_addr);
	} else {
		put_text(out, "unknown");
	}
}

/* ---- X-Forwarded-For ---- */

static bool is_blank(uint8_t c)
{
	return c == ' ' || c == '\t';
}

static struct bytes last_of(struct bytes list)
{
	size_t from;

	while (list.len > 0 && is_blank(list.data[list.len - 1]))
		list.len--;
	for (from = list.len; from > 0; from--)
		if (list.data[from - 1] == ',' || is_blank(list.data[from - 1]))
			break;
	if (from == 0)
		return list;
	return (struct bytes){ list.data + from, list.len - from };
}

/* "[v6]:port" to "v6", "v4:port" to "v4"; an IPv6 address without brackets has
 * more than one colon and no port. */
static struct bytes without_port(struct bytes b)
{
	const uint8_t *end = b.len ? memchr(b.data, ':', b.len) : NULL;
	const uint8_t *bracket = b.len ? memchr(b.data, ']', b.len) : NULL;

	if (b.len > 0 && b.data[0] == '[' && bracket)
		return (struct bytes){ b.data + 1,
				       (size_t)(bracket - b.data) - 1 };
	if (end && !memchr(end + 1, ':', b.len - (size_t)(end - b.data) - 1))
		b.len = (size_t)(end - b.data);
	return b;
}

bool http_client_forwarded(struct http_client *out, struct bytes header)
{
	struct bytes last = without_port(last_of(header));
	char text[INET6_ADDRSTRLEN];
	struct in6_addr v6;
	struct in_addr v4;

	if (last.len == 0 || last.len >= sizeof text)
		return false;
	memcpy(text, last.data, last.len);
	text[last.len] = '\0';
	if (inet_pton(AF_INET, text, &v4) == 1)
		put_v4(out, &v4);
	else if (inet_pton(AF_INET6, text, &v6) == 1)
		put_v6(out, &v6);
	else
		return false;
	return true;
}
