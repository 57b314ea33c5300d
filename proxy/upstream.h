#ifndef PROXY_UPSTREAM_H
#define PROXY_UPSTREAM_H

/*
 * A database server behind the proxy, with its replicas. It is made from the
 * `database` settings at start and does not change.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "base/dialect.h"

enum upstream_tls {
	UPSTREAM_TLS_OFF,
	UPSTREAM_TLS_PREFER,  /* if the server offers it */
	UPSTREAM_TLS_REQUIRE, /* fail the login if the server does not */
};

struct upstream_host {
	const char *name; /* for messages: "host:port", or the socket's path */
	const char *socket;  /* a Unix socket's path; NULL for TCP */
	const char *host;    /* the name that a certificate must have */
	const char *address; /* the name or address to connect to */
	uint16_t port;
	enum upstream_tls tls_mode;
	struct tls_config *tls; /* for stream_start_tls(); NULL if OFF */
};

struct upstream {
	enum dialect dialect;
	const char *name; /* those of the hosts, separated by commas */
	struct upstream_host *hosts; /* primary.h chooses one */
	size_t n_hosts;
};

/* Connects by TCP or Unix socket. *fd is non-blocking. E_IO, E_TIMEOUT: a
 * message that names the server is appended to *why. */
MUST_CHECK int upstream_connect(const struct upstream_host *u,
				uint64_t deadline_ms, int *fd, struct buf *why);

#endif
