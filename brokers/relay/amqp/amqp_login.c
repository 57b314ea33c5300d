#include "brokers/relay/amqp/amqp_login.h"

#include "base/sidecar/address.h"
#include "base/utf8.h"
#include "brokers/relay/config.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#define HEARTBEAT_S 10

/* ---- TLS ---- */

enum tls_property { TLS_CA, TLS_CERT, TLS_KEY, TLS_VERIFY, TLS_COUNT };

static const char *const tls_names[TLS_COUNT] = {
	[TLS_CA] = "tls.ca_file",
	[TLS_CERT] = "tls.cert_file",
	[TLS_KEY] = "tls.key_file",
	[TLS_VERIFY] = "tls.verify",
};

/* Indexes the properties by name. An unknown one sets *line. */
static int index_tls_properties(const struct property *out[TLS_COUNT],
				const struct cluster_config *c, int *line,
				struct buf *why)
{
	for (size_t i = 0; i < c->n_properties; i++) {
		const struct property *p = &c->properties[i];
		size_t k = 0;

		while (k < TLS_COUNT && strcmp(tls_names[k], p->name) != 0)
			k++;
		if (k < TLS_COUNT) {
			out[k] = p;
			continue;
		}
		*line = p->line;
		buf_printf(
			why,
			"unknown setting %s in %s; there are tls.ca_file, tls.cert_file, tls.key_file and tls.verify",
			p->name, c->name);
		return E_INVALID;
	}
	return OK;
}

/* Applies tls.verify. False if the value is invalid. */
static bool set_verify(amqp_socket_t *s, const char *value)
{
	const bool full = strcmp(value, "full") == 0;
	const bool ca = strcmp(value, "ca") == 0;

	amqp_ssl_socket_set_verify_peer(s, full || ca);
	amqp_ssl_socket_set_verify_hostname(s, full);
	return full || ca || strcmp(value, "none") == 0;
}

static int set_tls(amqp_socket_t *s, const struct property *const tls[],
		   int *line, struct buf *why)
{
	const struct property *ca = tls[TLS_CA], *cert = tls[TLS_CERT],
			      *key = tls[TLS_KEY], *verify = tls[TLS_VERIFY];
	const char *problem = NULL;

	/* An encrypted key is refused; without this the library would ask for
	 * its password at the terminal. */
	amqp_ssl_socket_set_key_passwd(s, "");
	if (verify && !set_verify(s, verify->value)) {
		*line = verify->line;
		problem = "tls.verify: must be full, ca (any name) or none";
	} else if (!ca && !(verify && strcmp(verify->value, "none") == 0)) {
		problem =
			"tls.ca_file is missing: the certificates that the broker's is checked with, e.g. /etc/ssl/certs/ca-certificates.crt";
	} else if (ca &&
		   amqp_ssl_socket_set_cacert(s, ca->value) != AMQP_STATUS_OK) {
		*line = ca->line;
		problem =
			"tls.ca_file: cannot be read, or has no certificates (PEM)";
	} else if (!cert != !key) {
		*line = cert ? cert->line : key->line;
		problem = "tls.cert_file and tls.key_file belong together";
	} else if (cert &&
		   amqp_ssl_socket_set_key(s, cert->value, key->value) !=
			   AMQP_STATUS_OK) {
		*line = cert->line;
		problem =
			"tls.cert_file, tls.key_file: cannot be read, do not belong together, or the key has a password";
	}
	if (problem)
		buf_put_text(why, problem);
	return problem ? E_INVALID : OK;
}

/* Creates a TCP or TLS socket, which `conn` owns. */
static int new_socket(amqp_socket_t **out, amqp_connection_state_t conn,
		      const struct cluster_config *c, int *line,
		      struct buf *why)
{
	const struct property *tls[TLS_COUNT] = { NULL };
	int rc = index_tls_properties(tls, c, line, why);

	if (rc != OK)
		return rc;
	*out = c->n_properties > 0 ? amqp_ssl_socket_new(conn)
				   : amqp_tcp_socket_new(conn);
	if (!*out)
		return E_NOMEM;
	return c->n_properties > 0 ? set_tls(*out, tls, line, why) : OK;
}

/* ---- settings ---- */

unsigned rabbit_count_addresses(const char *text)
{
	struct address a;
	unsigned n = 0;

	while (*text && address_read(&a, &text))
		n++;
	return *text ? 0 : n;
}

/* QUEUE, EXCHANGE/KEY or EXCHANGE/ */
static bool is_valid_topic(const char *topic)
{
	for (const char *p = topic; *p; p++)
		if ((unsigned char)*p < 0x20 || *p == 0x7f)
			return false;
	return strcmp(topic, "/") != 0 && utf8_valid(bytes_of(topic));
}

int rabbit_check(const struct cluster_config *c, int *line, struct buf *why)
{
	amqp_connection_state_t conn;
	amqp_socket_t *socket;
	int rc = E_INVALID;

	for (size_t i = 0; i < c->n_topics; i++) {
		if (is_valid_topic(c->topics[i]))
			continue;
		buf_printf(
			why,
			"topics: \"%s\" is neither a queue nor an exchange, a slash and a key",
			c->topics[i]);
		return E_INVALID;
	}
	if (rabbit_count_addresses(c->address) == 0) {
		buf_printf(
			why,
			"address = %s: must be host:port; several nodes are separated by commas",
			c->address);
		return E_INVALID;
	}
	if (*c->user && !*c->password_file) {
		buf_printf(why, "[%s] has a user and no password_file",
			   c->name);
		return E_INVALID;
	}
	conn = amqp_new_connection();
	rc = conn ? new_socket(&socket, conn, c, line, why) : E_NOMEM;
	(void)amqp_destroy_connection(conn);
	return rc;
}

/* ---- the connection ---- */

static amqp_field_value_t true_field(void)
{
	return (amqp_field_value_t){ .kind = AMQP_FIELD_KIND_BOOLEAN,
				     .value.boolean = 1 };
}

static amqp_rpc_reply_t login(amqp_connection_state_t conn,
			      const struct cluster_config *c,
			      const char *password)
{
	amqp_table_entry_t capabilities[] = {
		{ amqp_cstring_bytes("publisher_confirms"), true_field() },
		{ amqp_cstring_bytes("basic.nack"), true_field() },
		{ amqp_cstring_bytes("connection.blocked"), true_field() },
	};
	/* RabbitMQ shows this name in its connection lists. */
	amqp_table_entry_t all[] = {
		{ amqp_cstring_bytes("connection_name"),
		  { .kind = AMQP_FIELD_KIND_UTF8,
		    .value.bytes = amqp_cstring_bytes("treaty-relay") } },
		{ amqp_cstring_bytes("capabilities"),
		  { .kind = AMQP_FIELD_KIND_TABLE,
		    .value.table = { ARRAY_LEN(capabilities),
				     capabilities } } },
	};
	const amqp_table_t properties = { ARRAY_LEN(all), all };

	return amqp_login_with_properties(
		conn, c->vhost, RABBIT_CHANNELS, AMQP_DEFAULT_FRAME_SIZE,
		HEARTBEAT_S, &properties, AMQP_SASL_METHOD_PLAIN,
		*c->user ? c->user : "guest", *c->user ? password : "guest");
}

void rabbit_format_error(struct buf *out, amqp_rpc_reply_t reply)
{
	const amqp_connection_close_t *close = reply.reply.decoded;
	const amqp_channel_close_t *channel = reply.reply.decoded;

	if (reply.reply_type == AMQP_RESPONSE_SERVER_EXCEPTION &&
	    reply.reply.id == AMQP_CONNECTION_CLOSE_METHOD)
		buf_put(out, rabbit_bytes(close->reply_text));
	else if (reply.reply_type == AMQP_RESPONSE_SERVER_EXCEPTION &&
		 reply.reply.id == AMQP_CHANNEL_CLOSE_METHOD)
		buf_put(out, rabbit_bytes(channel->reply_text));
	else
		buf_put_text(out, amqp_error_string2(reply.library_error));
}

static bool connect_to(amqp_connection_state_t conn, const struct address *a,
		       const struct cluster_config *c, const char *password,
		       struct buf *why)
{
	const unsigned ms = (unsigned)(c->timeout_ms / 3);
	const struct timeval timeout = { .tv_sec = ms / 1000,
					 .tv_usec = (long)(ms % 1000) * 1000 };
	const struct timeval second = { .tv_sec = 1 };
	amqp_rpc_reply_t reply;
	amqp_socket_t *s;
	int line, rc;

	if (new_socket(&s, conn, c, &line, why) != OK)
		return false;
	rc = amqp_socket_open_noblock(s, a->host, a->port, &timeout);
	if (rc != AMQP_STATUS_OK) {
		buf_put_text(why, rc == AMQP_STATUS_SOCKET_ERROR
					  ? "nobody answers there"
					  : amqp_error_string2(rc));
		return false;
	}
	(void)setsockopt(amqp_get_sockfd(conn), IPPROTO_TCP, TCP_USER_TIMEOUT,
			 &ms, sizeof ms);
	(void)amqp_set_handshake_timeout(conn, &timeout);
	(void)amqp_set_rpc_timeout(conn, &second); /* for connection.close */
	reply = login(conn, c, password);
	if (reply.reply_type != AMQP_RESPONSE_NORMAL)
		rabbit_format_error(why, reply);
	return reply.reply_type == AMQP_RESPONSE_NORMAL;
}

amqp_connection_state_t rabbit_connect(const struct cluster_config *c,
				       const char *password, unsigned number,
				       struct buf *why)
{
	amqp_connection_state_t conn = amqp_new_connection();
	const char *text = c->address;
	unsigned n = rabbit_count_addresses(text);
	struct address a;

	REQUIRE(n > 0); /* rabbit_check() */
	for (number %= n; address_read(&a, &text) && number > 0; number--)
		;
	if (conn && connect_to(conn, &a, c, password, why))
		return conn;
	(void)amqp_destroy_connection(conn); /* accepts NULL */
	return NULL;
}
