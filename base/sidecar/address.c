#include "base/sidecar/address.h"

bool address_read(struct address *out, const char **text)
{
	const char *host = *text + strspn(*text, " \t");
	const char *end = host + strcspn(host, ",");
	const char *colon = memrchr(host, ':', (size_t)(end - host)), *p;
	size_t len = colon ? (size_t)(colon - host) : 0;
	int port = 0;

	if (!colon)
		return false;
	for (p = colon + 1; *p >= '0' && *p <= '9' && port <= 65535; p++)
		port = port * 10 + (*p - '0');
	if (*host == '[' && len > 2 && host[len - 1] == ']') {
		host++;
		len -= 2;
	}
	if (p != end || port < 1 || port > 65535 || len == 0 ||
	    len >= sizeof out->host || strcspn(host, " \t/@;\"'") < len)
		return false;
	memcpy(out->host, host, len);
	out->host[len] = '\0';
	out->port = port;
	*text = *end == ',' ? end + 1 : end;
	return true;
}
