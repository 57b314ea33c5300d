#ifndef TC_DOOR_HTTP_SERVER_CLIENT_H
#define TC_DOOR_HTTP_SERVER_CLIENT_H

/*
 * Who a client is, as far as its address tells: what is counted when too much
 * comes from one place.
 *
 * Rules
 * -----
 *  - An IPv4 address stands for itself, also when it is written as IPv6
 *    (::ffff:192.0.2.7). Of an IPv6 address only the first 64 bits count: one
 *    subscriber has all the others. The loopback ::1 stands for itself.
 *  - The same place always has the same text.
 */

#include "base/base.h"

#include <sys/socket.h>

#define HTTP_CLIENT_MAX 64

struct http_client {
	char text[HTTP_CLIENT_MAX]; /* "192.0.2.7", "2001:db8:1:2::/64" */
};

/* Anything but IPv4 and IPv6 is "unknown". */
void http_client_of(struct http_client *out, const struct sockaddr *address);

/*
 * The last address in X-Forwarded-For: the one that our own proxy has put
 * there; whatever stands before it, the client may have made up. With or
 * without a port, IPv6 with or without brackets.
 * False: there is none that can be read; *out is unchanged.
 */
bool http_client_forwarded(struct http_client *out, struct bytes header);

#endif
