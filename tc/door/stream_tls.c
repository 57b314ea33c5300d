/* TLS under a stream: the handshake, and records in place of plain bytes. */
#include "tc/door/stream_impl.h"

#include "base/log.h"
#include "base/net/link.h"
#include "base/net/server_tls.h"

#include <errno.h>
#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

#define COMPLAIN_MS 10000

/* As recv() and send() would report it. */
static ssize_t as_socket_result(int rc, size_t n)
{
	if (rc == OK)
		return (ssize_t)n;
	errno = rc == E_AGAIN ? EAGAIN : rc == E_CLOSED ? EPIPE : EPROTO;
	return -1;
}

static ssize_t read_record(struct stream *s, void *to, size_t room)
{
	size_t n = 0;
	int rc;

	REQUIRE(room >= TLS_RECORD_MAX);
	rc = tls_recv(s->tls, to, room, &n);
	return rc == E_CLOSED ? 0 : as_socket_result(rc, n);
}

static ssize_t write_record(struct stream *s, const void *from, size_t len)
{
	size_t n = 0;
	int rc = tls_send(s->tls, (struct bytes){ from, len }, &n);

	return as_socket_result(rc, n);
}

static void close_tls(struct stream *s)
{
	tls_link_free(s->tls);
	server_tls_end(s->owner->tls, s->certs);
	(void)close(s->watch.fd);
}

static const struct stream_io tls_io = { read_record, write_record, close_tls };

bool stream_begin_tls(struct stream *s)
{
	s->io = &tls_io;
	s->handshake_events = EPOLLIN;
	s->tls = tls_link_accept(s->watch.fd, SERVER_TLS_PRIORITIES);
	if (s->tls)
		s->certs = server_tls_begin(s->owner->tls,
					    tls_link_session(s->tls));
	return s->certs != NULL;
}

static void log_failed_handshake(struct stream *s, const char *why)
{
	struct streams *o = s->owner;

	if (o->now_ms < o->tls_quiet_until_ms)
		return;
	o->tls_quiet_until_ms = o->now_ms + COMPLAIN_MS;
	LOG_WARN("an agent cannot connect by TLS",
		 LOG_S("address", stream_address(s)), LOG_S("error", why));
}

void stream_shake_hands(struct stream *s)
{
	struct buf why;
	short events = 0;
	int rc;

	buf_init(&why, s->owner->mem);
	rc = tls_handshake(s->tls, &events, &why);
	if (rc == OK)
		s->handshake_events = 0;
	else if (rc == E_AGAIN)
		s->handshake_events = events == POLLOUT ? EPOLLOUT : EPOLLIN;
	else
		stream_close(s, "the TLS handshake failed", false);
	/* Health checks connect and hang up. */
	if (rc != OK && rc != E_AGAIN && rc != E_CLOSED)
		log_failed_handshake(s, buf_text(&why));
	buf_fini(&why);
}
