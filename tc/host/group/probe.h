#ifndef TC_HOST_GROUP_PROBE_H
#define TC_HOST_GROUP_PROBE_H

/*
 * Probes a coordinator's address to detect that its process has died. Only a refused
 * connection proves that: a host that does not respond may be partitioned and still
 * running.
 *
 * Name resolution can take seconds, so it happens in probe_set(), and a failure is
 * cached for a minute.
 */

#include "base/base.h"

#include <sys/socket.h>

struct probe {
	char address[256];
	struct sockaddr_storage to;
	socklen_t len;           /* 0: the address is unresolved */
	uint64_t resolve_due_ms; /* when to retry a failed resolution */
};

/* Sets a tcp://, tls:// or ipc:// address. An unchanged address is not resolved again. */
void probe_set(struct probe *p, struct bytes address, uint64_t now_ms);
/* True if a connection is refused. Blocks for up to timeout_ms. */
bool probe_refused(const struct probe *p, int timeout_ms);

#endif
