#include "rm-agent/seata/cluster.h"

#include "base/backoff.h"
#include "base/bytes.h"
#include "base/log.h"
#include "base/net/dial.h"
#include "base/os/clock.h"
#include "base/os/thread.h"
#include "rm-agent/session/seata/bridge.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define SCHEME      "seata://"
#define SERVERS_MAX 16
#define CONNECT_MS  3000
#define NAME_SIZE   72 /* "address:port" */
#define READ_SIZE   65536
/* Between two tries to connect; with each that fails longer. */
#define AGAIN_MS     100
#define AGAIN_MS_MAX 3000
#define STEADY_MS    5000 /* one that lasted so long had not failed */
#define LOOK_MS      1000 /* what another thread has begun may be due */

struct connection {
	int fd;       /* -1: none */
	bool watched; /* its thread waits until more can be written */
	struct buf in;
};

struct member {
	struct cluster *cluster;
	size_t at;
	char *host;
	char *port;
	struct connection connections[BRIDGE_ROLES];
	uint64_t dialed_ms; /* the last connection was made */
	uint64_t dial_ms;   /* the next is wanted */
	uint64_t again_ms;
	int wake;
	bool runs;
	pthread_t thread;
};

struct cluster {
	pthread_mutex_t lock; /* guards all that is not constant */
	struct bridge *bridge;
	struct key *key;
	size_t message_max;
	int news;          /* readable while the bridge has some */
	struct bytes kept; /* taken from the bridge, and not handed out yet */
	struct buf handed; /* the copy that cluster_receive() lends */
	bool stop;
	size_t n;
	struct member members[SERVERS_MAX];
};

/* ---- addresses ---- */

bool cluster_is_meant(const char *addresses)
{
	return strncmp(addresses, SCHEME, strlen(SCHEME)) == 0;
}

static bool is_port(const char *text)
{
	size_t len = strspn(text, "0123456789");
	long port = strtol(text, NULL, 10);

	return len > 0 && text[len] == '\0' && port > 0 && port <= UINT16_MAX;
}

static bool is_host(const char *text)
{
	return text[0] && !text[strcspn(text, " \t\r\n/@")];
}

/* "host:port", "[address]:port" */
static int add_member(struct cluster *c, struct bytes text)
{
	struct member *m = &c->members[c->n];
	char *host, *colon;

	if (c->n == SERVERS_MAX)
		return E_INVALID;
	host = mem_text(&mem_heap, text);
	if (!host)
		return E_NOMEM;
	*m = (struct member){ .cluster = c, .at = c->n, .again_ms = AGAIN_MS };
	m->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	for (size_t i = 0; i < BRIDGE_ROLES; i++) {
		m->connections[i].fd = -1;
		buf_init(&m->connections[i].in, &mem_heap);
	}
	c->n++;
	m->host = host;
	colon = strrchr(host, ':');
	if (!colon || colon == host || !is_port(colon + 1))
		return E_INVALID;
	*colon = '\0';
	m->port = colon + 1;
	if (host[0] == '[' && colon[-1] == ']') {
		colon[-1] = '\0';
		memmove(host, host + 1, strlen(host));
	}
	return is_host(host) ? OK : E_INVALID;
}

static int add_members(struct cluster *c, const char *text)
{
	int rc = OK;

	while (rc == OK) {
		size_t len;

		if (cluster_is_meant(text))
			text += strlen(SCHEME);
		len = strcspn(text, ",");
		rc = add_member(c,
				(struct bytes){ (const uint8_t *)text, len });
		if (!text[len])
			break;
		text += len + 1;
	}
	return rc;
}

/* ---- all of them; locked ---- */

static void notify_session(struct cluster *c)
{
	if (c->kept.data || bridge_has_message(c->bridge))
		(void)eventfd_write(c->news, 1);
}

/* False: the socket takes no more now. */
static bool write_some(struct member *m, enum bridge_role role)
{
	struct bridge *b = m->cluster->bridge;
	int fd = m->connections[role].fd;
	struct bytes out;

	while (fd >= 0 && (out = bridge_out(b, m->at, role)).len > 0) {
		ssize_t n = send(fd, out.data, out.len, MSG_NOSIGNAL);

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return false;
		bridge_sent(b, m->at, role, (size_t)n);
	}
	return true;
}

/* What does not go now is left to its thread, if that is not the `writer`, nor
 * waits for it already: else two that are stuck would keep each other awake. */
static void write_all(struct cluster *c, const struct member *writer)
{
	for (size_t i = 0; i < c->n; i++)
		for (unsigned role = 0; role < BRIDGE_ROLES; role++)
			if (!write_some(&c->members[i], role) &&
			    &c->members[i] != writer &&
			    !c->members[i].connections[role].watched)
				(void)eventfd_write(c->members[i].wake, 1);
}

/* ---- one of them; locked ---- */

static void dial_later(struct member *m)
{
	uint64_t now = clock_ms();

	if (m->dialed_ms && m->dialed_ms + STEADY_MS <= now)
		m->again_ms = AGAIN_MS;
	m->dialed_ms = 0;
	m->dial_ms = now + m->again_ms;
	m->again_ms = backoff_next(m->again_ms, 0, AGAIN_MS_MAX);
}

static void hang_up(struct member *m, enum bridge_role role, const char *why)
{
	struct connection *n = &m->connections[role];

	LOG_WARN("a connection to a Seata server is closed",
		 LOG_S("host", m->host), LOG_S("port", m->port),
		 LOG_S("error", why));
	(void)close(n->fd);
	n->fd = -1;
	buf_clear(&n->in);
	bridge_closed(m->cluster->bridge, m->at, role);
	dial_later(m);
}

static void read_some(struct member *m, enum bridge_role role)
{
	struct connection *c = &m->connections[role];
	size_t before = c->in.len, used;
	uint8_t *room = buf_room(&c->in, READ_SIZE);
	const char *why = "it closed it";
	ssize_t n;

	if (!room) {
		hang_up(m, role, "out of memory");
		return;
	}
	n = recv(c->fd, room, READ_SIZE, 0);
	c->in.len = before + (n > 0 ? (size_t)n : 0);
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return;
	if (n < 0)
		why = strerror(errno);
	if (n <= 0 ||
	    bridge_receive(m->cluster->bridge, m->at, role, buf_bytes(&c->in),
			   &used, clock_ms(), &why) != OK) {
		hang_up(m, role, why);
		return;
	}
	buf_drop_front(&c->in, used);
}

/* Writes the peer's address:port, or our own address. */
static void name_socket(int fd, bool peer, char out[NAME_SIZE])
{
	char host[NAME_SIZE - 8] = "", port[6] = "";
	struct sockaddr_storage storage = { 0 };
	struct sockaddr *a = (struct sockaddr *)&storage;
	socklen_t len = sizeof storage;

	if ((peer ? getpeername(fd, a, &len) : getsockname(fd, a, &len)) == 0 &&
	    getnameinfo(a, len, host, sizeof host, port, sizeof port,
			NI_NUMERICHOST | NI_NUMERICSERV) == 0)
		(void)snprintf(out, NAME_SIZE, "%s%s%s", host, peer ? ":" : "",
			       peer ? port : "");
}

static void dial_again(struct member *m, enum bridge_role role)
{
	struct cluster *c = m->cluster;
	const struct dial_options o = { .timeout_ms = CONNECT_MS,
					.stop = &m->wake };
	char peer[NAME_SIZE] = "", own[NAME_SIZE] = "";
	struct addrinfo *all;
	const char *why;
	int fd = -1, error = 0;

	(void)pthread_mutex_unlock(&c->lock);
	why = socket_resolve(m->host, (uint16_t)strtol(m->port, NULL, 10),
			     &all);
	if (!why) {
		error = dial_any(all, &o, &fd);
		why = error == ETIMEDOUT ? "no answer" : strerror(error);
		freeaddrinfo(all);
	}
	(void)pthread_mutex_lock(&c->lock);
	if (fd >= 0) {
		name_socket(fd, true, peer);
		name_socket(fd, false, own);
		m->connections[role].fd = fd;
		m->dialed_ms = clock_ms();
		bridge_open(c->bridge, m->at, role, peer, own, clock_ms());
		return;
	}
	if (m->again_ms == AGAIN_MS && error != ECANCELED)
		LOG_WARN("a Seata server cannot be reached, trying again",
			 LOG_S("host", m->host), LOG_S("port", m->port),
			 LOG_S("error", why));
	dial_later(m);
}

static void repair_connections(struct member *m)
{
	for (unsigned role = 0; role < BRIDGE_ROLES; role++) {
		if (m->connections[role].fd >= 0 &&
		    bridge_is_broken(m->cluster->bridge, m->at, role))
			hang_up(m, role, "it is silent, or refuses us");
		if (m->connections[role].fd < 0 && m->dial_ms <= clock_ms() &&
		    !m->cluster->stop)
			dial_again(m, role);
	}
}

static int poll_timeout_ms(const struct member *m)
{
	uint64_t now = clock_ms(), at = now + LOOK_MS;
	uint64_t due = bridge_deadline(m->cluster->bridge);

	if (due < at)
		at = due;
	for (size_t i = 0; i < BRIDGE_ROLES; i++)
		if (m->connections[i].fd < 0 && m->dial_ms < at)
			at = m->dial_ms;
	return at > now ? (int)(at - now) : 0;
}

static void wait_and_read(struct member *m)
{
	struct cluster *c = m->cluster;
	struct pollfd p[BRIDGE_ROLES + 1] = { { .fd = 0 } };
	int timeout_ms = poll_timeout_ms(m);
	eventfd_t n;

	for (unsigned role = 0; role < BRIDGE_ROLES; role++) {
		struct connection *one = &m->connections[role];

		one->watched = bridge_out(c->bridge, m->at, role).len > 0;
		p[role].fd = one->fd;
		p[role].events = one->watched ? POLLIN | POLLOUT : POLLIN;
	}
	p[BRIDGE_ROLES] = (struct pollfd){ .fd = m->wake, .events = POLLIN };
	(void)pthread_mutex_unlock(&c->lock);
	(void)poll(p, ARRAY_LEN(p), timeout_ms);
	(void)pthread_mutex_lock(&c->lock);
	if (p[BRIDGE_ROLES].revents && !c->stop)
		(void)eventfd_read(m->wake, &n);
	for (unsigned role = 0; role < BRIDGE_ROLES; role++)
		if (m->connections[role].fd >= 0 &&
		    (p[role].revents & ~POLLOUT))
			read_some(m, role);
}

static void *member_main(void *arg)
{
	struct member *m = arg;
	struct cluster *c = m->cluster;

	(void)pthread_mutex_lock(&c->lock);
	while (!c->stop) {
		repair_connections(m);
		bridge_run_timers(c->bridge, clock_ms());
		write_all(c, m);
		notify_session(c);
		wait_and_read(m);
	}
	(void)pthread_mutex_unlock(&c->lock);
	return NULL;
}

/* ---- for the transport ---- */

int cluster_send(struct cluster *c, struct bytes body)
{
	int rc;

	(void)pthread_mutex_lock(&c->lock);
	rc = bridge_submit(c->bridge, body, clock_ms());
	write_all(c, NULL);
	notify_session(c);
	(void)pthread_mutex_unlock(&c->lock);
	return rc == E_NOMEM ? E_AGAIN : rc;
}

/* Locked. */
static int hand_out(struct cluster *c, struct bytes *body)
{
	eventfd_t n;

	if (!c->kept.data && !bridge_take(c->bridge, &c->kept)) {
		(void)eventfd_read(c->news, &n);
		return E_AGAIN;
	}
	buf_clear(&c->handed);
	buf_put(&c->handed, c->kept);
	if (buf_error(&c->handed) != OK)
		return E_AGAIN;
	*body = buf_bytes(&c->handed);
	c->kept = (struct bytes){ 0 };
	return OK;
}

int cluster_receive(struct cluster *c, struct bytes *body)
{
	int rc;

	(void)pthread_mutex_lock(&c->lock);
	rc = hand_out(c, body);
	(void)pthread_mutex_unlock(&c->lock);
	return rc;
}

int cluster_fd(const struct cluster *c)
{
	return c->news;
}

/* ---- open and close ---- */

static int put_credentials(void *ctx, const char *ip, struct buf *out,
			   const char **why)
{
	const struct cluster *c = ctx;

	return key_introduce(c->key, BRIDGE_GROUP, ip, out, why);
}

/* The program's signals are not for our threads. */
static int start_threads(struct cluster *c)
{
	int rc = 0;

	for (size_t i = 0; i < c->n && rc == 0; i++) {
		struct member *m = &c->members[i];

		rc = m->wake < 0 ? errno
				 : thread_start(&m->thread, member_main, m);
		m->runs = rc == 0;
	}
	return rc == 0 ? OK : E_IO;
}

int cluster_open(struct cluster **out, const struct cluster_options *o,
		 const char **why)
{
	struct cluster *c = mem_alloc(&mem_heap, sizeof *c);
	int rc;

	*why = "out of memory";
	if (!c)
		return E_NOMEM;
	REQUIRE(pthread_mutex_init(&c->lock, NULL) == 0);
	c->key = o->key;
	buf_init(&c->handed, &mem_heap);
	c->news = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	rc = add_members(c, o->addresses);
	if (rc == E_INVALID)
		*why = "an address must be seata://host:port, and at most 15 "
		       "more host:port, separated by commas";
	if (rc == OK) {
		const struct bridge_config config = {
			.application = bytes_of(o->application),
			.servers = c->n,
			.message_max = o->message_max,
			.reply_timeout_ms = o->patience_ms,
			.put_credentials = put_credentials,
			.ctx = c,
		};

		rc = bridge_new(&c->bridge, &mem_heap, &config);
	}
	if (rc == OK) {
		*why = "no thread or descriptor: are the system's limits "
		       "reached?";
		rc = c->news < 0 ? E_IO : start_threads(c);
	}
	if (rc == OK)
		*out = c;
	else
		cluster_close(c);
	return rc;
}

static void free_member(struct member *m)
{
	for (size_t i = 0; i < BRIDGE_ROLES; i++) {
		if (m->connections[i].fd >= 0)
			(void)close(m->connections[i].fd);
		buf_fini(&m->connections[i].in);
	}
	if (m->wake >= 0)
		(void)close(m->wake);
	mem_free(&mem_heap, m->host);
}

void cluster_close(struct cluster *c)
{
	if (!c)
		return;
	(void)pthread_mutex_lock(&c->lock);
	c->stop = true;
	for (size_t i = 0; i < c->n; i++)
		if (c->members[i].wake >= 0)
			(void)eventfd_write(c->members[i].wake, 1);
	(void)pthread_mutex_unlock(&c->lock);
	/* Each thread writes to the connections of all. */
	for (size_t i = 0; i < c->n; i++)
		if (c->members[i].runs)
			(void)pthread_join(c->members[i].thread, NULL);
	for (size_t i = 0; i < c->n; i++)
		free_member(&c->members[i]);
	bridge_free(c->bridge);
	if (c->news >= 0)
		(void)close(c->news);
	(void)pthread_mutex_destroy(&c->lock);
	buf_fini(&c->handed);
	mem_free(&mem_heap, c);
}
