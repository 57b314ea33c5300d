#ifndef TC_CLI_BENCH_CONN_H
#define TC_CLI_BENCH_CONN_H

/*
 * A connection that nobody waits for: it takes what is there, and sends what was
 * queued in one piece. The messages are those of docs/reference/protocol.md; who speaks
 * HTTP looks into .in and .out.
 *
 * One owner; a program has as many as it likes, and one epoll for them.
 */

#include "base/arena.h"
#include "base/wire/msg.h"

struct epoll_event;

struct conn {
	int fd; /* -1: not connected */
	bool ipc, greeted;
	struct buf in, out;
	size_t taken; /* of .in */
	struct arena arena;
};

void conn_init(struct conn *c);
void conn_fini(struct conn *c);

/* tcp://host:port or ipc:///path. E_INVALID: it is neither; E_IO: errno says
 * why. */
MUST_CHECK int conn_open(struct conn *c, const char *address);

/* A socket that listens on host:port; -1: errno says why, EINVAL if that is no
 * address. */
MUST_CHECK int conn_listen(const char *address);

/* Queue what comes before all messages. */
void conn_greet(struct conn *c);
/* Queue a message; an error of it is told by conn_push(). */
void conn_put(struct conn *c, const struct msg *m);
/* The same, of one that is encoded. */
void conn_put_body(struct conn *c, uint64_t id, struct bytes body);
/* Send what is queued. E_CLOSED, E_NOMEM. */
MUST_CHECK int conn_push(struct conn *c);

/* Read what has come by now. E_CLOSED, E_NOMEM; OK also if there is nothing. */
MUST_CHECK int conn_fill(struct conn *c);
/* What of it was not taken yet. */
struct bytes conn_rest(const struct conn *c);
/* The next whole message of it, valid until the next call. E_AGAIN: there is
 * none; E_CORRUPT: that is no treatyd; or what msg_decode() says. */
MUST_CHECK int conn_next(struct conn *c, struct msg *out);

/* epoll_wait() to the microsecond; to the millisecond where the kernel is older
 * than 5.11. */
int conn_wait(int epoll, struct epoll_event *events, int n, uint64_t wait_us);

#endif
