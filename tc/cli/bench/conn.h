#ifndef TC_CLI_BENCH_CONN_H
#define TC_CLI_BENCH_CONN_H

/*
 * A buffered connection of the load generator. Reads never block, and queued output is
 * sent in one write. The message functions implement docs/reference/protocol.md; the
 * other drivers use .in and .out directly.
 *
 * Not thread-safe. The caller polls its connections with epoll.
 */

#include "base/arena.h"
#include "base/wire/msg.h"
#include "base/wire/sp.h"

struct epoll_event;

struct conn {
	int fd; /* -1: not connected */
	struct sp sp;
	struct buf in, out;
	size_t consumed; /* of .in */
	struct arena arena;
};

void conn_init(struct conn *c);
void conn_fini(struct conn *c);

/* Connects to tcp://host:port or ipc:///path. E_INVALID: bad address. E_IO: see errno. */
MUST_CHECK int conn_open(struct conn *c, const char *address);

/* Returns a socket that listens on host:port, or -1 with errno (EINVAL: bad address). */
MUST_CHECK int conn_listen(const char *address);

/* Queues the SP protocol header, which precedes all messages. */
void conn_put_handshake(struct conn *c);
/* Queues a message. conn_flush() reports an encoding error. */
void conn_put(struct conn *c, const struct msg *m);
/* Queues a message that is already encoded. */
void conn_put_body(struct conn *c, uint64_t id, struct bytes body);
/* Sends the queued output. E_CLOSED, or the error of encoding it. */
MUST_CHECK int conn_flush(struct conn *c);

/* Reads the available input, if any. E_CLOSED. */
MUST_CHECK int conn_fill(struct conn *c);
/* The input that has not been consumed yet. */
struct bytes conn_unread(const struct conn *c);
/* Decodes the next message, valid until the next call. E_AGAIN: it is incomplete.
 * E_CORRUPT: the peer is not a treatyd. Also returns the errors of msg_decode(). */
MUST_CHECK int conn_next(struct conn *c, struct msg *out);

/* epoll_wait() with a timeout in microseconds, rounded to milliseconds before Linux
 * 5.11. */
int conn_wait(int epoll, struct epoll_event *events, int n, uint64_t wait_us);

#endif
