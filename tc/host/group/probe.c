#include "tc/host/group/probe.h"

#include "base/net/dial.h"

#include <errno.h>

#define RESOLVE_RETRY_MS 60000

static void set_path(struct probe *p, const char *path)
{
	struct sockaddr_un *un = (struct sockaddr_un *)(void *)&p->to;

	if (*path && socket_unix_address(un, path))
		p->len = sizeof *un;
}

static void set_host(struct probe *p, const char *address)
{
	struct addrinfo *found;

	if (socket_resolve_text(address, &found))
		return;
	if (found->ai_addrlen <= sizeof p->to) {
		memcpy(&p->to, found->ai_addr, found->ai_addrlen);
		p->len = found->ai_addrlen;
	}
	freeaddrinfo(found);
}

void probe_set(struct probe *p, struct bytes address, uint64_t now_ms)
{
	const char *text = p->address;

	if (address.len >= sizeof p->address ||
	    (bytes_equal(bytes_of(p->address), address) &&
	     (p->len > 0 || now_ms < p->resolve_due_ms)))
		return;
	*p = (struct probe){ .resolve_due_ms = now_ms + RESOLVE_RETRY_MS };
	if (address.len == 0)
		return;
	memcpy(p->address, address.data, address.len);
	if (strncmp(text, "ipc://", 6) == 0)
		set_path(p, text + 6);
	else if (strncmp(text, "tcp://", 6) == 0 ||
		 strncmp(text, "tls://", 6) == 0)
		set_host(p, text + 6);
}

bool probe_refused(const struct probe *p, int timeout_ms)
{
	const struct dial_options o = { .timeout_ms = (uint64_t)timeout_ms };
	int err;

	if (p->len == 0)
		return false;
	err = dial_address((const struct sockaddr *)&p->to, p->len, &o, NULL);
	/* A clean shutdown removes the socket file. */
	return err == ECONNREFUSED || err == ENOENT;
}
