#include "samples/two-services/service.h"

#include <arpa/inet.h>
#include <errno.h>
#include <libpq-fe.h>
#include <microhttpd.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

struct http_server {
	struct service service;
	enum treaty_route route;
	transfer_handler *handler;
};

int reply(struct transfer *transfer, int status, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	(void)vsnprintf(transfer->reply, sizeof transfer->reply, format, args);
	va_end(args);
	return status;
}

/* 0 unless the text is a number from 1 to max. */
static int64_t parse_positive(const char *text, int64_t max)
{
	char *end;
	int64_t n;

	if (!text)
		return 0;
	errno = 0;
	n = strtoll(text, &end, 10);
	return errno == 0 && *end == '\0' && n > 0 && n <= max ? n : 0;
}

static const char *query_value(struct MHD_Connection *c, const char *name)
{
	return MHD_lookup_connection_value(c, MHD_GET_ARGUMENT_KIND, name);
}

/* These two functions are all that libtreaty needs to know of libmicrohttpd. */

static const char *get_header(void *connection, const char *name)
{
	return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

/* treaty_serve_end() puts at most one header. */
struct header {
	char name[32], value[TREATY_HEADER_MAX + 1];
};

static void put_header(void *context, const char *name, const char *value)
{
	struct header *h = context;

	(void)snprintf(h->name, sizeof h->name, "%s", name);
	(void)snprintf(h->value, sizeof h->value, "%s", value);
}

static enum MHD_Result on_request(void *context, struct MHD_Connection *c,
				  const char *url, const char *method,
				  const char *version, const char *body,
				  size_t *body_size, void **state)
{
	const struct http_server *server = context;
	struct transfer t = {
		.from = query_value(c, "from"),
		.to = query_value(c, "to"),
		.amount = parse_positive(query_value(c, "amount"), INT64_MAX),
	};
	struct MHD_Response *response;
	struct treaty_tx *tx = NULL;
	struct header header = { .name = "" };
	enum MHD_Result result;
	int status;

	(void)version, (void)body, (void)body_size, (void)state;
	if (strcmp(method, "POST") != 0 || !t.from || !t.to || !t.amount)
		status = reply(&t, 400, "usage: POST /?from=A&to=B&amount=N");
	else if (treaty_serve_start(server->service.treaty, server->route,
				    method, url, get_header, c,
				    &tx) != TREATY_OK)
		status = reply(&t, 400, "%s", treaty_last_error());
	else
		status = server->handler(&server->service, &t);
	if (tx && treaty_serve_end(tx, status, put_header, &header) != status)
		status = reply(&t, 500, "%s", treaty_last_error());
	response = MHD_create_response_from_buffer(strlen(t.reply), t.reply,
						   MHD_RESPMEM_MUST_COPY);
	if (!response)
		return MHD_NO;
	if (header.name[0])
		(void)MHD_add_response_header(response, header.name,
					      header.value);
	(void)fprintf(stderr, "%d %s\n", status, t.reply);
	result = MHD_queue_response(c, (unsigned)status, response);
	MHD_destroy_response(response);
	return result;
}

/* Returns NULL after SIGINT or SIGTERM, else why it could not serve. */
static const char *serve(struct http_server *server, const char *port)
{
	struct sockaddr_in address = {
		.sin_family = AF_INET,
		.sin_port = htons((uint16_t)parse_positive(port, UINT16_MAX)),
		.sin_addr.s_addr = htonl(INADDR_LOOPBACK),
	};
	struct MHD_Daemon *http;
	sigset_t stop;
	int received, rc;

	if (address.sin_port == 0)
		return "invalid port";
	if (sigemptyset(&stop) || sigaddset(&stop, SIGINT) ||
	    sigaddset(&stop, SIGTERM) ||
	    pthread_sigmask(SIG_BLOCK, &stop, NULL))
		return "cannot block signals";
	http = MHD_start_daemon(MHD_USE_AUTO_INTERNAL_THREAD, 0, NULL, NULL,
				on_request, server, MHD_OPTION_SOCK_ADDR,
				&address, MHD_OPTION_END);
	if (!http)
		return "cannot listen on the port";
	rc = sigwait(&stop, &received);
	MHD_stop_daemon(http);
	return rc == 0 ? NULL : "cannot wait for signals";
}

int service_run(const char *name, char **argv, enum treaty_route route,
		transfer_handler *handler)
{
	struct http_server server = { .service.receiver_url = argv[4],
				      .route = route,
				      .handler = handler };
	struct service *s = &server.service;
	struct treaty_options options;
	PGconn *conn = PQconnectdb(argv[3]);
	const char *error;

	treaty_options_init(&options, sizeof options);
	options.address = argv[2];
	options.application = name;

	/* Wrapping also starts phase two for this database, so branches that
	 * were left by a crash complete without waiting for a request. */
	if (PQstatus(conn) != CONNECTION_OK)
		error = PQerrorMessage(conn);
	else if (treaty_open(&s->treaty, &options) != TREATY_OK ||
		 treaty_at_wrap_pg(s->treaty, conn, NULL, &s->db) != TREATY_OK)
		error = treaty_last_error();
	else
		error = serve(&server, argv[1]);
	if (error)
		(void)fprintf(stderr, "%s: %s\n", name, error);

	treaty_at_unwrap(s->db);
	PQfinish(conn);
	if (treaty_close(s->treaty) != TREATY_OK) {
		(void)fprintf(stderr, "%s: %s\n", name, treaty_last_error());
		return 1;
	}
	return error ? 1 : 0;
}
