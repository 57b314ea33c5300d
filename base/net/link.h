#ifndef TLS_LINK_H
#define TLS_LINK_H

/*
 * TLS 1.2 and 1.3 on a non-blocking socket, by GnuTLS, for the agent, treatyd's
 * agent listener and the proxy.
 *
 * Threads share a configuration. A listener's reloads its files (server_tls.h), and
 * borrows their paths. A link has one owner at a time.
 */

#include "base/buf.h"

/* The most that one tls_recv() returns. Given so much room it leaves nothing
 * pending, and the socket's readiness tells when to call it again. */
#define TLS_RECORD_MAX 16384

struct tls_config;
struct tls_link;

enum tls_verify {
	TLS_VERIFY_NONE,
	TLS_VERIFY_CHAIN,
	TLS_VERIFY_HOST, /* and the chain */
};

/* Paths may be NULL. Without ca_file and ca_dir the system's CAs are trusted. */
struct tls_trust {
	enum tls_verify verify;
	const char *host; /* borrowed as long as the configuration lives */
	const char *ca_file, *ca_dir, *crl_file;
	bool reload; /* new links follow changes to those; the paths are borrowed */
	bool only_1_3;
	/* Shown to a server that asks for a client certificate. */
	const char *cert_file, *key_file;
};

/* E_INVALID, E_IO: *why names the file that cannot be used. E_NOMEM. */
MUST_CHECK int tls_config_for_listener(struct tls_config **out,
				       const char *cert_file,
				       const char *key_file, struct buf *why);
MUST_CHECK int tls_config_for_client(struct tls_config **out,
				     const struct tls_trust *trust,
				     struct buf *why);
void tls_config_free(struct tls_config *c); /* NULL is fine */
bool tls_config_is_listener(const struct tls_config *c);

/* `early` was read from the socket before, and is copied. NULL without memory. */
struct tls_link *tls_link_new(const struct tls_config *c, int fd,
			      struct bytes early);
/* A server's link, whose GnuTLS session the caller gives its credentials. */
struct tls_link *tls_link_accept(int fd, const char *priorities);
void *tls_link_session(struct tls_link *l);
/* Sends close_notify if the socket takes it. NULL is fine. */
void tls_link_free(struct tls_link *l);

/* OK; E_AGAIN: poll for *events and call again; with *why: E_DENIED, E_IO, or
 * E_CLOSED if the peer has hung up. */
MUST_CHECK int tls_handshake(struct tls_link *l, short *events,
			     struct buf *why);

/* OK with *n > 0, E_AGAIN, E_CLOSED or E_IO. After E_AGAIN, tls_send() must be
 * called again with data that starts with the same bytes. */
MUST_CHECK int tls_recv(struct tls_link *l, uint8_t *to, size_t room,
			size_t *n);
MUST_CHECK int tls_send(struct tls_link *l, struct bytes data, size_t *n);
/* After a failure: the alert that the peer has sent, for people; or NULL. */
const char *tls_alert(const struct tls_link *l);
/* tls_recv() has input although the socket may have none. */
bool tls_pending(const struct tls_link *l);

#endif
