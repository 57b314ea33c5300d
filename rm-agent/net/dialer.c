#include "rm-agent/net/dialer.h"

#include "base/backoff.h"
#include "base/net/dial.h"
#include "base/os/thread.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define TCP_SCHEME "tcp://"
#define TLS_SCHEME "tls://"
#define IPC_SCHEME "ipc://"
#define SCHEME_LEN 6

#define CONNECT_MS     3000
#define BACKOFF_MS     50
#define BACKOFF_MS_MAX 500

struct endpoint {
	char host[DIALER_ADDRESS_MAX];
	uint16_t port;
	bool tls;
	struct sockaddr_storage source; /* if .ss_family is set */
	struct sockaddr_un path;        /* instead, if .sun_family is set */
};

struct dialer {
	struct dialer *next; /* among the retired */
	struct endpoint endpoint;
	int delay_ms;
	int stop, attempted; /* eventfds */
	pthread_t thread;
	const struct tls_files *files;
	struct tls_client tls; /* set before .socket, and taken with it */
	struct buf problem;    /* constant once .has_problem is set */
	_Atomic int socket;
	_Atomic bool resolved, failed, ended, has_problem;
};

/* ---- addresses ---- */

static bool parse_port(const char *text, struct endpoint *e)
{
	size_t digits = strspn(text, "0123456789");
	long port = strtol(text, NULL, 10);

	if (text[digits] || digits > 5 || port < 1 || port > UINT16_MAX)
		return false;
	e->port = (uint16_t)port;
	return true;
}

static bool parse_tcp(const char *text, struct endpoint *e)
{
	const char *colon = strrchr(text, ':'), *signs = "-._";
	size_t len = colon ? (size_t)(colon - text) : 0;

	if (len > 2 && text[0] == '[' && text[len - 1] == ']') {
		text++;
		len -= 2;
		signs = "-._:%";
	}
	for (size_t i = 0; i < len; i++)
		if (!isalnum((unsigned char)text[i]) && !strchr(signs, text[i]))
			return false;
	memcpy(e->host, text, len);
	return len > 0 && parse_port(colon + 1, e);
}

/* As in nanomsg: "*", or an IP address with or without brackets. */
static bool parse_source(char *text, struct sockaddr_storage *out)
{
	struct sockaddr_in *v4 = (void *)out;
	struct sockaddr_in6 *v6 = (void *)out;
	size_t len = strlen(text);

	if (text[0] == '[' && text[len - 1] == ']') {
		text[len - 1] = '\0';
		text++;
	}
	if (inet_pton(AF_INET, text, &v4->sin_addr) == 1)
		out->ss_family = AF_INET;
	else if (inet_pton(AF_INET6, text, &v6->sin6_addr) == 1)
		out->ss_family = AF_INET6;
	return out->ss_family || strcmp(text, "*") == 0;
}

static bool parse_endpoint(struct bytes address, struct endpoint *e)
{
	char text[DIALER_ADDRESS_MAX] = "";
	size_t len = address.len - SCHEME_LEN;

	*e = (struct endpoint){ 0 };
	if (address.len <= SCHEME_LEN || address.len >= sizeof text ||
	    memchr(address.data, '\0', address.len))
		return false;
	memcpy(text, address.data + SCHEME_LEN, len);
	e->tls = dialer_address_is_tls(address);
	if (e->tls || bytes_has_prefix(address, BYTES(TCP_SCHEME))) {
		char *semicolon = strchr(text, ';');

		if (!semicolon)
			return parse_tcp(text, e);
		*semicolon = '\0';
		return parse_source(text, &e->source) &&
		       parse_tcp(semicolon + 1, e);
	}
	return bytes_has_prefix(address, BYTES(IPC_SCHEME)) &&
	       socket_unix_address(&e->path, text);
}

bool dialer_address_valid(struct bytes address)
{
	struct endpoint e;

	return parse_endpoint(address, &e);
}

bool dialer_address_plausible(struct bytes address)
{
	if (address.len <= SCHEME_LEN || address.len >= DIALER_ADDRESS_MAX)
		return false;
	if (dialer_address_is_tls(address) ||
	    bytes_has_prefix(address, BYTES(TCP_SCHEME)))
		return memchr(address.data + SCHEME_LEN, ':',
			      address.len - SCHEME_LEN) != NULL;
	return bytes_has_prefix(address, BYTES(IPC_SCHEME));
}

bool dialer_address_is_ipc(const char *address)
{
	return bytes_has_prefix(bytes_of(address), BYTES(IPC_SCHEME));
}

bool dialer_address_is_tls(struct bytes address)
{
	return bytes_has_prefix(address, BYTES(TLS_SCHEME));
}

/* ---- the thread ---- */

/* Closes the socket if it fails. */
static int secure_connection(struct dialer *d, int fd)
{
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = tls_client_start(&d->tls, d->files, d->endpoint.host, fd, d->stop,
			      &why);
	if (rc != OK)
		(void)close(fd);
	if (rc == E_IO && !d->has_problem) {
		buf_put(&d->problem, buf_bytes(&why));
		buf_put_char(&d->problem, '\0');
		d->has_problem = buf_error(&d->problem) == OK;
	}
	buf_fini(&why);
	return rc;
}

/* E_IO: worth another attempt. */
static int attempt_connection(struct dialer *d, int *fd)
{
	const struct endpoint *e = &d->endpoint;
	const struct dial_options o = {
		.timeout_ms = CONNECT_MS,
		.stop = &d->stop,
		.source = e->source.ss_family ? &e->source : NULL,
	};
	struct addrinfo *all = NULL;
	int error;

	if (!e->path.sun_family && socket_resolve(e->host, e->port, &all))
		return E_IO;
	d->resolved = true;
	error = all ? dial_any(all, &o, fd)
		    : dial_path(e->path.sun_path, &o, fd);
	if (all)
		freeaddrinfo(all);
	if (error != 0)
		return error == ECANCELED ? E_CLOSED : E_IO;
	return e->tls ? secure_connection(d, *fd) : OK;
}

static void *dialer_main(void *arg)
{
	struct dialer *d = arg;
	struct pollfd stop = { .fd = d->stop, .events = POLLIN };
	int pause_ms = d->delay_ms, rc = E_IO;

	while (rc == E_IO && poll(&stop, 1, pause_ms) <= 0) {
		int fd;

		rc = attempt_connection(d, &fd);
		if (rc == OK)
			d->socket = fd;
		else
			d->failed = true;
		(void)eventfd_write(d->attempted, 1);
		pause_ms = (int)backoff_next((uint64_t)pause_ms, BACKOFF_MS,
					     BACKOFF_MS_MAX);
	}
	d->ended = true;
	return NULL;
}

/* ---- the owner ---- */

static void release_dialer(struct dialer *d)
{
	const int fds[] = { d->socket, d->stop, d->attempted };

	if (d->socket >= 0)
		tls_client_end(&d->tls);
	buf_fini(&d->problem);
	for (size_t i = 0; i < ARRAY_LEN(fds); i++)
		if (fds[i] >= 0)
			(void)close(fds[i]);
	mem_free(&mem_heap, d);
}

int dialer_start(struct dialer **out, const char *address,
		 const struct tls_files *files, int delay_ms)
{
	struct dialer *d = mem_alloc(&mem_heap, sizeof *d);
	bool runs;

	if (!d)
		return E_NOMEM;
	REQUIRE(parse_endpoint(bytes_of(address), &d->endpoint));
	d->delay_ms = delay_ms;
	d->files = files;
	buf_init(&d->problem, &mem_heap);
	d->socket = -1;
	d->stop = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	d->attempted = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	runs = d->stop >= 0 && d->attempted >= 0 &&
	       thread_start(&d->thread, dialer_main, d) == 0;
	if (!runs) {
		release_dialer(d);
		return E_IO;
	}
	*out = d;
	return OK;
}

int dialer_fd(const struct dialer *d)
{
	return d->attempted;
}

int dialer_take(struct dialer *d, struct tls_client *tls)
{
	eventfd_t n;
	int fd;

	(void)eventfd_read(d->attempted, &n);
	fd = atomic_exchange(&d->socket, -1);
	if (fd >= 0)
		*tls = d->tls;
	return fd;
}

const char *dialer_tls_problem(const struct dialer *d)
{
	return d->has_problem ? (const char *)d->problem.data : NULL;
}

bool dialer_failed(const struct dialer *d)
{
	return d->failed;
}

/* A lookup also fails without a file descriptor, which is no fault of the name. */
bool dialer_unresolved(const struct dialer *d)
{
	int spare = d->resolved ? -1 : eventfd(0, EFD_CLOEXEC);

	if (spare >= 0)
		(void)close(spare);
	return spare >= 0;
}

static void join_dialer(struct dialer *d)
{
	(void)pthread_join(d->thread, NULL);
	release_dialer(d);
}

void dialer_retire(struct dialer **retired, struct dialer *d)
{
	if (d) {
		(void)eventfd_write(d->stop, 1);
		d->next = *retired;
		*retired = d;
	}
	while ((d = *retired))
		if (d->ended) {
			*retired = d->next;
			join_dialer(d);
		} else {
			retired = &d->next;
		}
}

void dialer_free(struct dialer *retired)
{
	while (retired) {
		struct dialer *next = retired->next;

		join_dialer(retired);
		retired = next;
	}
}
