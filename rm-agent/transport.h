#ifndef RM_AGENT_TRANSPORT_H
#define RM_AGENT_TRANSPORT_H

/*
 * Messages to and from the coordinator. The thread that has a message writes it
 * to the socket, and the thread that waits for one reads it.
 *
 * Rules
 * -----
 *  - The transport connects by itself, and again when the connection is lost. A
 *    message that it took may be lost with the connection; transport_renewed()
 *    reports the next one. Only the session's pings detect a silent peer.
 *  - One address at a time; transport_reconnect() goes on to the next, or to
 *    one that is not among them, and from there back to them.
 *  - Nothing blocks but the waits and the close. The waits and the wakes may be
 *    called by any thread at any time, everything else under the agent's lock.
 *  - After transport_join() the peer is a cluster of Seata's servers, which
 *    manages its own connections.
 *  - There are two who may wait, each with a wake of its own: the loop, and a
 *    call that does the loop's work while it waits for its answer.
 */

#include "rm-agent/net/tls_client.h"
#include "rm-agent/seata/cluster.h"

struct transport;

/*
 * Addresses: "tcp://host:port", "tls://host:port" and "ipc:///path", separated by
 * commas. E_INVALID for anything else, or for unusable TLS files; E_IO (descriptors
 * are used up, …), E_NOMEM; *why gets a sentence then.
 */
MUST_CHECK int transport_open(struct transport **out, const char *addresses,
			      const struct tls_files *files, size_t message_max,
			      struct buf *why);
/* The same for addresses that begin with seata://. */
MUST_CHECK int transport_join(struct transport **out,
			      const struct cluster_options *options,
			      struct buf *why);
void transport_close(struct transport *t); /* NULL is fine */

/* Queues a message for transport_flush(). E_AGAIN: not connected, or busy. */
MUST_CHECK int transport_send(struct transport *t, struct bytes body);
/* Writes what the socket takes. If anything is left, room for it ends a wait. */
void transport_flush(struct transport *t);

/* Reads a bounded amount. Call transport_receive() afterwards until it returns
 * false, because messages that have been read do not end a wait. */
void transport_read(struct transport *t);
/* The next message, borrowed until the next read or receive. */
bool transport_receive(struct transport *t, struct bytes *body);

/* True once for each new connection, after the transport_receive() that made it
 * ready for messages. */
bool transport_renewed(struct transport *t);

/* Reports the answer to a hello. Each denial in a row doubles the pause before the next
 * connection, because only an operator can end it. */
void transport_note_hello(struct transport *t, bool is_denied);
/* True once for each address that was tried: nobody is there, and there is
 * another one to try. */
bool transport_lost(struct transport *t);
/* Has the host name of the address in use failed to resolve so far? */
bool transport_unresolved(const struct transport *t);
/* Why TLS has failed since the last connection; or NULL. */
const char *transport_tls_problem(const struct transport *t);
/* Are there several addresses? */
bool transport_has_choice(const struct transport *t);
/* Go to that address; no bytes, or none that is valid: to the next one. A tls://
 * connection never leads to an address without TLS. E_IO,
 * E_NOMEM: nothing is connected to; call it again after a while. */
MUST_CHECK int transport_reconnect(struct transport *t, struct bytes address);
/* The address that is in use; borrowed until close. */
const char *transport_address(const struct transport *t);

/* Readable when there is something to read or to flush, or after
 * transport_wake(). */
int transport_fd(const struct transport *t);
/* The loop waits for that, at most so long (< 0: for ever). */
void transport_wait(struct transport *t, int timeout_ms);
void transport_wake(struct transport *t);
/* The loop waits for nothing but its wake. */
void transport_park(struct transport *t, int timeout_ms);

/* A call waits for the same as the loop, but for its own wake. */
void transport_wait_call(struct transport *t, int timeout_ms);
void transport_wake_call(struct transport *t);

#endif
