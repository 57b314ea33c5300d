#ifndef TC_DOOR_HTTP_SERVER_LISTEN_H
#define TC_DOOR_HTTP_SERVER_LISTEN_H

/*
 * A listening socket; on an address that others can reach only if that is
 * meant.
 */

#include "base/buf.h"

#define HTTP_LISTEN_ADVICE                                                     \
	"set http_tls_cert and http_tls_key, or listen on "                    \
	"127.0.0.1 or ::1 and use an SSH tunnel; set "                         \
	"http_behind_proxy = yes if it is reachable only "                     \
	"through your TLS-terminating proxy"

/* Whether http_listen() would take the address, if it is free. */
MUST_CHECK int http_listen_check(const char *address, struct buf *error);

/*
 * `open`: other machines may reach it.
 * `address` is "127.0.0.1:7091" or "[::1]:7091"; port 0 takes any. *fd is then
 * listening, not blocking, and the caller's; `name` has the true address.
 *
 * OK
 * E_INVALID   not an address; *error says what one looks like
 * E_DENIED    an address that other machines could reach
 * E_IO        in use, not allowed, …; *error says
 */
MUST_CHECK int http_listen(const char *address, bool open, int backlog, int *fd,
			   char *name, size_t name_size, struct buf *error);

#endif
