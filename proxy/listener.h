#ifndef PROXY_LISTENER_H
#define PROXY_LISTENER_H

/*
 * A listening socket, TCP or Unix. It leads to one database server.
 */

#include "proxy/upstream.h"

struct listener {
	const char *url;
	enum dialect dialect;
	const char *path; /* of a Unix socket; NULL for TCP */
	const char *host;
	uint16_t port;
	const struct upstream *upstream;
	int fd;      /* -1 unless it is open */
	bool remote; /* open, and reachable from other machines */
};

/* The parts live in the arena. E_INVALID: *why says what is expected. */
MUST_CHECK int listener_parse(struct listener *out, struct arena *arena,
			      const char *url, struct buf *why);

/* Replaces a Unix socket that a killed process left behind, but none that is in
 * use. `mode` is that socket's permissions. E_IO with *why. */
MUST_CHECK int listener_open(struct listener *l, unsigned mode,
			     struct buf *why);
/* Removes the Unix socket, too. Closing twice is fine. */
void listener_close(struct listener *l);

/* A non-blocking connection and the client's address, or -1 and errno. */
int listener_accept(const struct listener *l, char *peer, size_t peer_size);

#endif
