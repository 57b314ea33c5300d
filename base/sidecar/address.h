#ifndef DAEMON_ADDRESS_H
#define DAEMON_ADDRESS_H

#include "base/base.h"

/* Where a server listens. */
struct address {
	char host[256];
	int port;
};

/* Read host:port or [::1]:port, and go behind it and the comma that follows, if
 * one does. False: there is something else. */
bool address_read(struct address *out, const char **text);

#endif
