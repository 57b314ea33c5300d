#include "base/sidecar/address.h"

#include "base/decimal.h"

bool address_read(struct address *out, const char **text)
{
	const char *host = *text + strspn(*text, " \t");
	const char *end = host + strcspn(host, ",");
	const char *colon = memrchr(host, ':', (size_t)(end - host));
	size_t len = colon ? (size_t)(colon - host) : 0;
	uint64_t port;

	if (!colon || !decimal_read((struct bytes){ (const uint8_t *)colon + 1,
						    (size_t)(end - colon - 1) },
				    UINT16_MAX, &port))
		return false;
	if (*host == '[' && len > 2 && host[len - 1] == ']') {
		host++;
		len -= 2;
	}
	if (port == 0 || len == 0 || len >= sizeof out->host ||
	    strcspn(host, " \t/@;\"'") < len)
		return false;
	memcpy(out->host, host, len);
	out->host[len] = '\0';
	out->port = (int)port;
	*text = *end == ',' ? end + 1 : end;
	return true;
}
