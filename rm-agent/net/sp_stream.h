#ifndef RM_AGENT_NET_SP_STREAM_H
#define RM_AGENT_NET_SP_STREAM_H

/*
 * One connection to a coordinator: messages in SP framing (wire/sp.h) on a
 * non-blocking socket. One owner at a time.
 *
 * Only reading reports that the connection is lost. That way the messages that
 * the coordinator sent before it closed, such as its bye, are never dropped.
 */

#include "base/wire/sp.h"
#include "rm-agent/net/tls_client.h"

struct sp_stream {
	int fd; /* -1: closed */
	struct tls_client tls;
	struct sp sp;
	struct buf in, out;
	size_t taken; /* of .in */
	size_t sent;  /* of .out */
	uint32_t sp_id;
};

void sp_stream_init(struct sp_stream *s, size_t message_max);
void sp_stream_fini(struct sp_stream *s);

/* Takes the socket and *tls over, and queues the SP header. */
void sp_stream_open(struct sp_stream *s, int fd, const struct tls_client *tls,
		    enum sp_transport transport);
/* Drops what is queued in both directions. */
void sp_stream_close(struct sp_stream *s);

/* Has the peer shown, by its SP header, that it reads this connection? */
bool sp_stream_ready(const struct sp_stream *s);

/* One read from the socket. E_CLOSED: the connection is lost. E_NOMEM. */
MUST_CHECK int sp_stream_read(struct sp_stream *s);
/* The next message of those read, borrowed until the next sp_stream_read().
 * Codes and *why as sp_take(). */
MUST_CHECK int sp_stream_take(struct sp_stream *s, struct bytes *body,
			      const char **why);

/* Queues a message. E_AGAIN: not ready, or the peer is behind with reading, or
 * there is no memory; nothing was queued. */
MUST_CHECK int sp_stream_put(struct sp_stream *s, struct bytes body);
/* Writes what the socket takes. */
void sp_stream_flush(struct sp_stream *s);
bool sp_stream_has_unsent(const struct sp_stream *s);

#endif
