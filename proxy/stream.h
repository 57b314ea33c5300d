#ifndef PROXY_STREAM_H
#define PROXY_STREAM_H

/*
 * A buffered, non-blocking socket with optional TLS.
 *
 * Rules
 * -----
 *  - Input is read into a buffer, looked at with stream_peek() and consumed with
 *    stream_skip(). A view stays valid until the next call that reads from this
 *    stream: stream_need(), stream_flush(), stream_move(), session_pump().
 *  - Output is appended to .out with base/buf.h. Nothing is sent before
 *    stream_flush() or session_pump(). Do not shorten .out below the length
 *    that it had at the last of these calls.
 *  - A failure is sticky: .error is set, and later calls return it. Input that
 *    arrived before the failure can still be consumed.
 *  - Codes: E_CLOSED (the peer closed), E_TIMEOUT (.deadline_ms passed), E_IO,
 *    E_LIMIT (more than .limit bytes wanted at once), E_NOMEM.
 *
 * One thread at a time.
 */

#include "base/buf.h"
#include "base/net/socket.h"

struct tls_config;
struct tls_link;

struct stream {
	int fd;               /* -1 if not connected */
	int error;            /* OK, or the first failure */
	const char *why;      /* static text for .error; never NULL */
	uint64_t deadline_ms; /* by clock_ms(), for blocking calls; 0: none */
	size_t limit;         /* the most that stream_need() buffers */
	struct buf out;

	/* Private. */
	struct tls_link *tls;
	uint8_t *in;
	size_t in_at, in_end, in_cap;
	size_t out_at;
	bool in_was_full; /* the last read filled the buffer */
	bool fresh; /* input arrived that session_pump() has not reported */
};

/* Takes over `fd`, which is non-blocking, or -1. Allocates nothing. */
void stream_init(struct stream *s, int fd, size_t limit);
/* Closes the socket, without flushing. */
void stream_fini(struct stream *s);

/* The input that is buffered and not yet consumed. */
static inline struct bytes stream_peek(const struct stream *s)
{
	return (struct bytes){ s->in ? s->in + s->in_at : NULL,
			       s->in_end - s->in_at };
}

static inline void stream_skip(struct stream *s, size_t n)
{
	REQUIRE(n <= s->in_end - s->in_at);
	s->in_at += n;
}

/* Puts one short message into an empty input, as if the peer had sent it. False: the
 * stream has failed, or there is no memory. */
MUST_CHECK bool stream_supply(struct stream *s, struct bytes data);

/* The bytes of .out that are not yet sent. */
static inline size_t stream_unsent(const struct stream *s)
{
	return s->out.len - s->out_at;
}

static inline bool stream_is_tls(const struct stream *s)
{
	return s->tls != NULL;
}

/* Blocks until stream_peek() has at least n bytes. Sends .out meanwhile. */
MUST_CHECK int stream_need(struct stream *s, size_t n);
/* Blocks until .out is sent. Like libpq it buffers input meanwhile (up to .limit),
 * so that a peer that writes before it reads cannot deadlock with us. */
MUST_CHECK int stream_flush(struct stream *s);
/* Moves the next n bytes of `from` to to->out, blocking, in bounded memory
 * whatever n is. The last part stays unsent. `to` NULL discards them. */
MUST_CHECK int stream_move(struct stream *from, struct stream *to, size_t n);
/* Whether the peer has closed its end. Does not block or read. */
bool stream_peer_gone(const struct stream *s);

/*
 * Sends .out, then does the TLS handshake: as the server with a listener's
 * configuration, as the client (verifying as configured) with an upstream's.
 * On an error the reason is appended to *why.
 *
 * Towards the database, buffered plaintext is refused (E_DENIED), because it
 * would pass for encrypted. From a client it is taken as the start of the
 * handshake, which MySQL's clients send without waiting.
 */
MUST_CHECK int stream_start_tls(struct stream *s,
				const struct tls_config *config,
				struct buf *why);

/* ---- for the host ---- */

/* One read, or as much writing as the socket takes; neither blocks.
 * stream_read() returns whether input was added. */
bool stream_read(struct stream *s);
void stream_write(struct stream *s);
/* TLS holds decrypted input that poll() does not report. */
bool stream_has_hidden_input(const struct stream *s);
/* Sets .error, unless it is set. Returns .error. */
int stream_fail(struct stream *s, int error);
/* Frees the buffers that are empty. */
void stream_trim(struct stream *s);

#endif
