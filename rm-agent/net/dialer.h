#ifndef RM_AGENT_NET_DIALER_H
#define RM_AGENT_NET_DIALER_H

/*
 * Connects to one address of a coordinator in the background, retrying with
 * backoff. It has a thread until it is connected, because a DNS lookup blocks;
 * that thread also runs the TLS handshake.
 *
 * One owner at a time. Only dialer_free() can block.
 */

#include "rm-agent/net/tls_client.h"

#define DIALER_ADDRESS_MAX 128 /* with the NUL */

struct dialer;

/* Is it tcp://host:port, tcp://[IPv6]:port, the same with tls://, or ipc:///path?
 * "source;" before the host gives the local IP address to connect from. */
bool dialer_address_valid(struct bytes address);
/* Does it have a known scheme and, unless that is ipc://, a colon behind it? */
bool dialer_address_plausible(struct bytes address);
bool dialer_address_is_ipc(const char *address);
bool dialer_address_is_tls(struct bytes address);

/* The address must be valid. The first attempt is made after delay_ms. *files
 * must outlive the dialer.
 * E_NOMEM; E_IO: no file descriptor or thread. */
MUST_CHECK int dialer_start(struct dialer **out, const char *address,
			    const struct tls_files *files, int delay_ms);

/* Readable after each attempt, until dialer_take() is called. */
int dialer_fd(const struct dialer *d);
/* The connected, non-blocking socket, which the caller then owns; -1: none yet.
 * The same goes for *tls. */
int dialer_take(struct dialer *d, struct tls_client *tls);
/* Why the first TLS handshake failed; or NULL. */
const char *dialer_tls_problem(const struct dialer *d);
/* Has an attempt failed? */
bool dialer_failed(const struct dialer *d);
/* Has the host name failed to resolve so far? */
bool dialer_unresolved(const struct dialer *d);

/*
 * Stops `d` (may be NULL) and adds it to a list that starts as NULL, then frees
 * those in the list whose threads have ended.
 */
void dialer_retire(struct dialer **retired, struct dialer *d);
/* Frees such a list; waits for DNS lookups that are in progress. */
void dialer_free(struct dialer *retired);

#endif
