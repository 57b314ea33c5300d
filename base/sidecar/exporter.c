#include "base/sidecar/exporter.h"

#include "base/net/socket.h"
#include "base/sidecar/address.h"

#include <errno.h>
#include <microhttpd.h>
#include <stdio.h>
#include <unistd.h>

#define TYPE        "text/plain; version=0.0.4; charset=utf-8"
#define CONNECTIONS 16u
#define SILENT_S    10u /* then a connection is closed */
#define NOT_HERE    "not found; try GET /metrics\n"

static enum MHD_Result queue_response(struct MHD_Connection *c, unsigned status,
				      struct bytes text)
{
	struct MHD_Response *r = MHD_create_response_from_buffer(
		text.len, (void *)(uintptr_t)text.data, MHD_RESPMEM_MUST_COPY);
	enum MHD_Result rc = MHD_NO;

	if (r && MHD_add_response_header(r, MHD_HTTP_HEADER_CONTENT_TYPE,
					 TYPE) == MHD_YES)
		rc = MHD_queue_response(c, status, r);
	if (r)
		MHD_destroy_response(r);
	return rc;
}

/* Returns the HTTP status. */
static unsigned render_page(const struct exporter_source *source,
			    const char *url, struct buf *out)
{
	if (strcmp(url, "/metrics") == 0) {
		if (source->metrics)
			source->metrics(source->ctx, out);
		return MHD_HTTP_OK;
	}
	if (strcmp(url, "/readyz") == 0 && source->problems) {
		source->problems(source->ctx, out);
		if (out->len > 0)
			return MHD_HTTP_SERVICE_UNAVAILABLE;
	} else if (strcmp(url, "/healthz") != 0) {
		buf_put_text(out, NOT_HERE);
		return MHD_HTTP_NOT_FOUND;
	}
	buf_put_text(out, "ok\n");
	return MHD_HTTP_OK;
}

static enum MHD_Result on_request(void *ctx, struct MHD_Connection *c,
				  const char *url, const char *method,
				  const char *version, const char *body,
				  size_t *body_len, void **seen)
{
	struct exporter *m = ctx;
	enum MHD_Result rc;
	unsigned status;
	struct buf text;

	(void)version;
	(void)body;
	if (!*seen || *body_len > 0) { /* a body is passed over */
		*seen = m;
		*body_len = 0;
		return MHD_YES;
	}
	if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0)
		return queue_response(c, MHD_HTTP_NOT_FOUND, BYTES(NOT_HERE));
	buf_init(&text, &mem_heap);
	(void)pthread_mutex_lock(&m->lock);
	status = render_page(&m->source, url, &text);
	(void)pthread_mutex_unlock(&m->lock);
	rc = buf_error(&text) == OK
		     ? queue_response(c, status, buf_bytes(&text))
		     : MHD_NO;
	buf_fini(&text);
	return rc;
}

static int refuse_listen_address(struct buf *why, const char *address,
				 const char *what)
{
	buf_printf(why, "metrics_listen = %s: %s", address, what);
	return E_INVALID;
}

/* ":PORT" stands for all addresses. */
static const char *wildcard_host(const char *address)
{
	int fd;

	if (*address != ':' || strchr(address + 1, ':'))
		return "";
	fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return "0.0.0.0";
	(void)close(fd);
	return "[::]";
}

static int resolve(const char *address, struct address *a,
		   struct addrinfo **found, struct buf *why)
{
	char full[sizeof a->host + 16];
	const char *rest = full, *error;

	(void)snprintf(full, sizeof full, "%s%s", wildcard_host(address),
		       address);
	if (!address_read(a, &rest) || *rest)
		return refuse_listen_address(why, address, "must be host:port");
	error = socket_resolve(a->host, (uint16_t)a->port, found);
	return error ? refuse_listen_address(why, address, error) : OK;
}

int exporter_check(const char *address, struct buf *why)
{
	struct addrinfo *found;
	struct address a;
	int fd, rc = resolve(address, &a, &found, why);

	if (rc != OK)
		return rc;
	fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0 || (bind(fd, found->ai_addr, found->ai_addrlen) != 0 &&
		       errno != EADDRINUSE))
		rc = refuse_listen_address(why, address, strerror(errno));
	if (fd >= 0)
		(void)close(fd);
	freeaddrinfo(found);
	return rc;
}

static int start_http_server(struct exporter *m, const char *address,
			     struct MHD_Daemon **out, struct buf *why)
{
	struct addrinfo *found;
	struct address a;
	const unsigned ipv6 =
		*wildcard_host(address) ? MHD_USE_DUAL_STACK : MHD_USE_IPv6;
	int rc = resolve(address, &a, &found, why);

	if (rc != OK)
		return rc;
	*out = MHD_start_daemon(
		MHD_USE_AUTO_INTERNAL_THREAD |
			(found->ai_family == AF_INET6 ? ipv6 : 0u),
		(uint16_t)a.port, NULL, NULL, on_request, m,
		MHD_OPTION_SOCK_ADDR, found->ai_addr,
		MHD_OPTION_CONNECTION_LIMIT, CONNECTIONS,
		MHD_OPTION_CONNECTION_TIMEOUT, SILENT_S, MHD_OPTION_END);
	rc = errno;
	freeaddrinfo(found);
	if (*out)
		return OK;
	(void)refuse_listen_address(why, address, strerror(rc));
	return E_IO;
}

void exporter_init(struct exporter *m)
{
	*m = (struct exporter){ .daemon = NULL };
	REQUIRE(pthread_mutex_init(&m->lock, NULL) == 0);
}

void exporter_fini(struct exporter *m)
{
	if (m->daemon)
		MHD_stop_daemon(m->daemon);
	(void)pthread_mutex_destroy(&m->lock);
}

int exporter_listen(struct exporter *m, const char *address, struct buf *why)
{
	struct MHD_Daemon *daemon = NULL;
	int rc = OK;

	if (strcmp(address, m->address) == 0)
		return OK;
	if (strlen(address) >= sizeof m->address)
		return refuse_listen_address(why, address, "too long");
	if (*address)
		rc = start_http_server(m, address, &daemon, why);
	if (rc != OK)
		return rc;
	if (m->daemon)
		MHD_stop_daemon(m->daemon);
	m->daemon = daemon;
	memcpy(m->address, address, strlen(address) + 1);
	return OK;
}

void exporter_show(struct exporter *m, struct exporter_source source)
{
	(void)pthread_mutex_lock(&m->lock);
	m->source = source;
	(void)pthread_mutex_unlock(&m->lock);
}
