#include "tests/bench/distance.h"

#include "base/base.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define CHUNK_MAX 65536
#define BILLION   1000000000

/* Bytes on their way to the server. */
struct delayed_chunk {
	struct delayed_chunk *next;
	int64_t due_ns;
	size_t len;
	char data[];
};

struct relayed {
	struct distance *distance;
	int client, server;
	struct delayed_chunk *first, *last;
	bool client_spoke;
};

static int64_t now_ns(void)
{
	struct timespec t;

	(void)clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * BILLION + t.tv_nsec;
}

static bool send_whole(int fd, const char *data, size_t len)
{
	return send(fd, data, len, MSG_NOSIGNAL) == (ssize_t)len;
}

/* The end of the stream travels as an empty chunk. */
static bool read_client(struct relayed *r)
{
	char data[CHUNK_MAX];
	ssize_t n = read(r->client, data, sizeof data);
	size_t len = n > 0 ? (size_t)n : 0;
	struct delayed_chunk *c = calloc(1, sizeof *c + len);

	REQUIRE(c);
	c->due_ns = now_ns() + r->distance->delay_us * 1000;
	c->len = len;
	memcpy(c->data, data, len);
	*(r->first ? &r->last->next : &r->first) = c;
	r->last = c;
	r->distance->round_trips += len > 0 && !r->client_spoke;
	r->client_spoke = true;
	return len > 0;
}

static bool read_server(struct relayed *r)
{
	char data[CHUNK_MAX];
	ssize_t n = read(r->server, data, sizeof data);

	r->client_spoke = false;
	return n > 0 && send_whole(r->client, data, (size_t)n);
}

static void drop_first(struct relayed *r)
{
	struct delayed_chunk *c = r->first;

	r->first = c->next;
	free(c);
}

static void *relay_connection(void *arg)
{
	struct relayed *r = arg;
	struct pollfd fds[] = { { r->client, POLLIN, 0 },
				{ r->server, POLLIN, 0 } };
	bool open = true;

	(void)prctl(PR_SET_TIMERSLACK, 1UL);
	while (open) {
		int64_t left = r->first ? r->first->due_ns - now_ns() : BILLION;
		struct timespec wait = { left / BILLION, left % BILLION };

		if (r->first && left <= 0) {
			open = r->first->len > 0 &&
			       send_whole(r->server, r->first->data,
					  r->first->len);
			drop_first(r);
		} else if (ppoll(fds, ARRAY_LEN(fds), &wait, NULL) > 0) {
			if (fds[0].revents && !read_client(r))
				fds[0].fd = -1;
			open = !fds[1].revents || read_server(r);
		}
	}
	while (r->first)
		drop_first(r);
	(void)close(r->client);
	(void)close(r->server);
	free(r);
	return NULL;
}

static struct sockaddr_in loopback(int port)
{
	return (struct sockaddr_in){
		.sin_family = AF_INET,
		.sin_addr.s_addr = htonl(INADDR_LOOPBACK),
		.sin_port = htons((uint16_t)port),
	};
}

static void start_thread(void *(*run)(void *), void *arg)
{
	pthread_t thread;

	REQUIRE(pthread_create(&thread, NULL, run, arg) == 0);
	(void)pthread_detach(thread);
}

static void *accept_clients(void *arg)
{
	struct distance *d = arg;
	const struct sockaddr_in to = loopback(d->target_port);
	const int on = 1;

	for (;;) {
		struct relayed *r = calloc(1, sizeof *r);

		REQUIRE(r);
		r->distance = d;
		r->client = accept(d->listener, NULL, NULL);
		r->server = socket(AF_INET, SOCK_STREAM, 0);
		REQUIRE(r->client >= 0 && r->server >= 0);
		/* If this fails, so does the first read. NOLINTNEXTLINE(bugprone-unused-return-value) */
		(void)connect(r->server, (const struct sockaddr *)&to,
			      sizeof to);
		(void)setsockopt(r->client, IPPROTO_TCP, TCP_NODELAY, &on,
				 sizeof on);
		(void)setsockopt(r->server, IPPROTO_TCP, TCP_NODELAY, &on,
				 sizeof on);
		start_thread(relay_connection, r);
	}
	return NULL;
}

void distance_start(struct distance *d)
{
	struct sockaddr_in here = loopback(0);
	socklen_t len = sizeof here;

	d->listener = socket(AF_INET, SOCK_STREAM, 0);
	REQUIRE(d->listener >= 0);
	REQUIRE(bind(d->listener, (struct sockaddr *)&here, len) == 0);
	REQUIRE(listen(d->listener, 128) == 0);
	REQUIRE(getsockname(d->listener, (struct sockaddr *)&here, &len) == 0);
	d->port = ntohs(here.sin_port);
	start_thread(accept_clients, d);
}

void distance_start_for(struct distance *d, const char *dsn, char *relayed,
			size_t size)
{
	const char *port = strrchr(dsn, ':') + 1;
	char *rest;

	d->target_port = (int)strtol(port, &rest, 10);
	distance_start(d);
	(void)snprintf(relayed, size, "%.*s%d%s", (int)(port - dsn), dsn,
		       d->port, rest);
}
