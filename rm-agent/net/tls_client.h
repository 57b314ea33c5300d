#ifndef RM_AGENT_NET_TLS_CLIENT_H
#define RM_AGENT_NET_TLS_CLIENT_H

/*
 * The agent's side of a tls:// connection. The coordinator's certificate is always
 * verified, against the host in the address. The files are read for each connection,
 * so new certificates need no restart.
 */

#include "base/net/link.h"

/* Paths, each NULL if there is none. */
struct tls_files {
	const char *ca, *cert, *key;
};

/* Copies `given`, and takes from the environment what it lacks. E_NOMEM;
 * tls_files_fini() is due in any case. */
MUST_CHECK int tls_files_init(struct tls_files *f,
			      const struct tls_files *given);
void tls_files_fini(struct tls_files *f);
/* Can they be used? E_INVALID or E_DENIED with *why; E_NOMEM. */
MUST_CHECK int tls_files_check(const struct tls_files *f, struct buf *why);

/* All zero for a connection without TLS. */
struct tls_client {
	struct tls_config *config;
	struct tls_link *link;
	struct buf first; /* what the coordinator has sent so far */
};

/*
 * Runs the handshake on a connected socket, and waits for the coordinator's first
 * bytes, because TLS 1.3 reports a refused client certificate only then. Blocks for
 * some seconds at most. E_IO: *why. E_CLOSED: `stop` became readable.
 */
MUST_CHECK int tls_client_start(struct tls_client *c, const struct tls_files *f,
				const char *host, int fd, int stop,
				struct buf *why);
/* Call it before the socket is closed. */
void tls_client_end(struct tls_client *c);

#endif
