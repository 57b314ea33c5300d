#ifndef TC_HOST_GROUP_PROBE_H
#define TC_HOST_GROUP_PROBE_H

/*
 * Is there nobody any more where a coordinator listened? Only a refusal says so:
 * a machine that does not answer may be cut off, and go on.
 *
 * Names are looked up when the address is set, not when it is asked: that may
 * take seconds. So a name that was not found is left alone for a minute.
 */

#include "base/base.h"

#include <sys/socket.h>

struct probe {
	char address[256];
	struct sockaddr_storage to;
	socklen_t len;     /* 0: it cannot be asked */
	uint64_t again_ms; /* then its name is looked up once more */
};

/* A tcp://, tls:// or ipc:// address; the same one again costs nothing. */
void probe_set(struct probe *p, struct bytes address, uint64_t now_ms);
/* True if a connection is refused. Blocks for up to timeout_ms. */
bool probe_refused(const struct probe *p, int timeout_ms);

#endif
