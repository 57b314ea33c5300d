#ifndef PROXY_PROTOCOL_H
#define PROXY_PROTOCOL_H

/*
 * What a wire protocol implements. Both functions run on the connection's own
 * thread, under the login deadline. After they return, the host sends what is
 * left in client.out and closes both sockets.
 */

#include "proxy/session.h"

struct protocol {
	/* Serves the client until either side closes or the proxy stops. */
	void (*serve)(struct session *s);
	/* Turns the client away with the protocol's own "too many connections"
	 * (53300, 1040) and this message. May still forward a CancelRequest. */
	void (*refuse)(struct session *s, const char *message);
};

extern const struct protocol pg_protocol;
extern const struct protocol my_protocol;

#endif
