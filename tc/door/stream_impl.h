#ifndef TC_DOOR_STREAM_IMPL_H
#define TC_DOOR_STREAM_IMPL_H

/* What the files of the stream layer share. */

#include "base/list.h"
#include "tc/door/stream.h"

#include <sys/types.h>

/* What an epoll event of ours points at. */
enum watched { WATCH_LISTENER, WATCH_STREAM };

struct watch {
	enum watched what;
	int fd;
};

struct listener {
	struct watch watch;
	struct list link;
	bool ipc, tls;
	struct buf path; /* of the socket file, to be removed */
};

/*
 * How bytes get through a socket. stream.c has the plain functions and
 * stream_tls.c those of TLS. Both return a count, 0 at the end, -1 with errno (EAGAIN: later).
 */
struct stream_io {
	ssize_t (*read)(struct stream *s, void *p, size_t n);
	ssize_t (*write)(struct stream *s, const void *p, size_t n);
	void (*close)(struct stream *s);
};

struct stream {
	struct watch watch;
	struct list link;  /* of all */
	struct list dirty; /* something to send, or to close */
	struct heap_node timer;
	struct streams *owner;
	const struct stream_io *io;
	struct tls_link *tls; /* NULL: plain */
	struct server_certs *certs;
	uint32_t handshake_events; /* what TLS waits for; 0: it is complete */
	void *data;
	bool ipc;
	bool closing;
	bool send_rest;
	bool eof; /* reading or writing failed: nothing can be sent */
	uint32_t events;
	const char *why;
	struct buf address;
	struct buf in;  /* the beginning of a message that is not whole yet */
	struct buf out; /* from .sent on it must still go */
	size_t sent;
	bool known;    /* see stream_know() */
	size_t weight; /* what of .in counts in streams.strangers */
};

struct streams {
	const struct mem *mem;
	struct stream_options options;
	struct stream_user user;
	int epoll;
	struct list listeners;
	struct list all;
	struct list dirty;
	struct heap timers;
	struct streams_stats stats;
	uint64_t now_ms;
	uint64_t rest_until_ms;        /* listeners are off; 0: they are on */
	uint64_t limit_quiet_until_ms; /* about refused connections */
	struct server_tls *tls;        /* NULL: there is no tls:// listener */
	uint64_t tls_quiet_until_ms;   /* about failed handshakes */
	bool stopped;
	size_t strangers; /* bytes kept for those who are not known */
	uint8_t *scratch; /* one read */
};

int listener_watch(struct streams *s, struct listener *l, bool on);
void listener_free(struct streams *s, struct listener *l);

/* Of a new connection. False: out of memory. */
bool stream_begin_tls(struct stream *s);
/* Continues the handshake, and closes the stream if it fails. */
void stream_shake_hands(struct stream *s);

#endif
