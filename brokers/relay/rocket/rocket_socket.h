#ifndef RELAY_ROCKET_SOCKET_H
#define RELAY_ROCKET_SOCKET_H

/*
 * A non-blocking connection to a RocketMQ broker or name server. One thread owns
 * it. Only the lookup of a host name blocks.
 *
 * After a function returns false, .error says why, and the caller closes it.
 */

#include "base/sidecar/address.h"
#include "brokers/relay/rocket/rocket_wire.h"

#include <poll.h>

struct rocket_socket {
	int fd; /* -1: closed */
	bool connected;
	uint64_t opened_ms;
	unsigned failures; /* to connect; picks among the addresses of a host */
	struct buf in, out;
	size_t written; /* of .out */
	char error[200];
};

void rocket_socket_init(struct rocket_socket *s);
/* Begins to connect. */
bool rocket_socket_open(struct rocket_socket *s, const struct address *to);
/* Resets the connection, so that the kernel does not send old requests later. */
void rocket_socket_close(struct rocket_socket *s);

struct pollfd rocket_socket_poll(const struct rocket_socket *s);
/* Handles what poll() reported, and calls on_reply for each reply. That callback
 * must not touch the socket. */
bool rocket_socket_serve(struct rocket_socket *s, short revents,
			 void (*on_reply)(void *ctx,
					  const struct rocket_frame *f),
			 void *ctx);
/* Writes as much of .out as the kernel takes. .out is empty once all has left. */
bool rocket_socket_flush(struct rocket_socket *s);

#endif
