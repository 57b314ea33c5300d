#include "proxy/my/connection.h"

#include "base/log.h"
#include "proxy/my/rsa.h"

#include <stdio.h>

/*
 * The handshake and COM_CHANGE_USER. The client authenticates to the server, and
 * the proxy copies the exchange. Each side has its own TLS, and so its own
 * sequence numbers: an SSLRequest takes one.
 *
 * MySQL's SHA-2 plugins send the password in clear over a secure channel, and by
 * RSA over any other. If only one side is secure, the proxy translates.
 */

#define ER_HANDSHAKE_ERROR                1043
#define ER_NOT_SUPPORTED_AUTH_MODE        1251
#define ER_CONNECT_TO_FOREIGN_DATA_SOURCE 1429
#define ER_SECURE_TRANSPORT_REQUIRED      3159

#define LOGIN_MESSAGE_MAX ((size_t)256 * 1024)
#define AUTH_STEPS_MAX    64
#define RSA_BYTES_MIN     128 /* of an encrypted password */

/* The first byte of a server's message during authentication. */
enum { AUTH_MORE_DATA = 1, AUTH_NEXT_FACTOR = 2, AUTH_SWITCH = MYWIRE_EOF };

#define CACHING_SHA2 BYTES("caching_sha2_password")
#define SHA256       BYTES("sha256_password")

struct auth_exchange {
	bool caching_sha2;
	/* The client's next message is its password, or this request for the
	 * server's public key. Empty in any other step. */
	struct bytes key_request;
	bool clients_turn;
	/* Without TLS on either side. The server refuses it, unless a tunnel leads to
	 * its Unix socket. */
	bool sent_clear_password;
};

static bool client_is_secure(const struct session *s)
{
	return stream_is_tls(&s->client) || s->client_is_unix;
}

static bool server_is_secure(const struct session *s)
{
	return stream_is_tls(&s->server) || s->host->socket;
}

static void continue_to_server(struct myproxy *c, struct bytes message)
{
	mywire_put_message(&c->s->server.out, &c->server_seq, message);
	(void)myproxy_check(c, buf_error(&c->s->server.out));
}

static int fail_login(struct myproxy *c, unsigned number, const char *sqlstate,
		      const char *why)
{
	LOG_WARN("refusing a MySQL login", LOG_U("connection", c->s->id),
		 LOG_S("reason", why));
	myproxy_error(c, number, sqlstate, "treaty-proxy: %s", why);
	myproxy_finish(c);
	return myproxy_check(c, E_DENIED);
}

static int check_plugin(struct myproxy *c, struct bytes plugin)
{
	if (!client_is_secure(c->s) || server_is_secure(c->s) ||
	    mywire_plugin_hides_password(plugin))
		return OK;
	return fail_login(
		c, ER_NOT_SUPPORTED_AUTH_MODE, "08004",
		"the authentication plugin may send the password in clear, and the connection to the database is not encrypted; give the proxy TLS or a Unix socket to the database");
}

/* ---- passwords of the SHA-2 plugins ---- */

static struct bytes nonce_of(const struct myproxy *c)
{
	return (struct bytes){ c->greeting.nonce, sizeof c->greeting.nonce };
}

/* MariaDB's Connector/C sends one if it has asked for TLS, even if it got none. */
static bool is_clear_password(struct bytes answer)
{
	return answer.len > 1 && answer.len < RSA_BYTES_MIN &&
	       answer.data[answer.len - 1] == '\0';
}

/* The client wants a public key, and the server expects the password in clear. */
static int decrypt_for_server(struct myproxy *c)
{
	buf_clear(&c->scratch);
	buf_put_u8(&c->scratch, AUTH_MORE_DATA);
	if (!myproxy_rsa_public_key(&c->scratch))
		return fail_login(c, ER_HANDSHAKE_ERROR, "08S01",
				  "no RSA key could be generated");
	myproxy_to_client(c, buf_bytes(&c->scratch));
	if (myproxy_read_client(c, LOGIN_MESSAGE_MAX, false) != OK)
		return c->broken;
	buf_clear(&c->scratch);
	if (!myproxy_rsa_decrypt(nonce_of(c), buf_bytes(&c->request),
				 &c->scratch))
		return fail_login(c, ER_HANDSHAKE_ERROR, "08S01",
				  "the password could not be decrypted");
	continue_to_server(c, buf_bytes(&c->scratch));
	explicit_bzero(c->scratch.data, c->scratch.cap);
	return c->broken;
}

/* The client has sent its password in clear, and the server expects RSA. */
static int encrypt_for_server(struct myproxy *c, struct bytes key_request)
{
	struct bytes key;

	continue_to_server(c, key_request);
	if (myproxy_read_server(c, &key) != OK)
		return c->broken;
	buf_clear(&c->scratch);
	if (key.len < 2 || key.data[0] != AUTH_MORE_DATA ||
	    !myproxy_rsa_encrypt((struct bytes){ key.data + 1, key.len - 1 },
				 nonce_of(c), buf_bytes(&c->request),
				 &c->scratch))
		return fail_login(
			c, ER_HANDSHAKE_ERROR, "08S01",
			"the password could not be encrypted with the database's RSA key; give the proxy TLS to the database");
	continue_to_server(c, buf_bytes(&c->scratch));
	return c->broken;
}

/* ---- the exchange ---- */

static int relay_client_step(struct myproxy *c, struct auth_exchange *a)
{
	const struct bytes key_request = a->key_request;
	struct bytes answer;

	if (myproxy_read_client(c, LOGIN_MESSAGE_MAX, false) != OK)
		return c->broken;
	answer = buf_bytes(&c->request);
	a->key_request = (struct bytes){ 0 };
	a->clients_turn = false;
	a->sent_clear_password = key_request.len && !client_is_secure(c->s) &&
				 !server_is_secure(c->s) &&
				 is_clear_password(answer);
	if (key_request.len && server_is_secure(c->s) &&
	    bytes_equal(answer, key_request))
		(void)decrypt_for_server(c);
	else if (key_request.len && answer.len > 1 && client_is_secure(c->s) &&
		 !server_is_secure(c->s))
		(void)encrypt_for_server(c, key_request);
	else
		continue_to_server(c, answer);
	if (c->request.data)
		explicit_bzero(c->request.data, c->request.cap);
	return c->broken;
}

/* A message of the server that does not end the exchange. */
static int relay_server_step(struct myproxy *c, struct auth_exchange *a,
			     struct bytes message)
{
	struct reader r = reader_of(message);
	const uint8_t kind = read_u8(&r);

	a->clients_turn =
		!(a->caching_sha2 && bytes_equal(message, BYTES("\1\3")));
	if (a->caching_sha2 && bytes_equal(message, BYTES("\1\4")))
		a->key_request = BYTES("\2");
	if (kind == AUTH_SWITCH ||
	    (kind == AUTH_NEXT_FACTOR && !c->greeting.mariadb)) {
		const struct bytes plugin = mywire_read_cstring(&r);
		const bool sha256 = bytes_equal(plugin, SHA256);

		if (!sha256 && check_plugin(c, plugin) != OK)
			return c->broken;
		a->caching_sha2 = bytes_equal(plugin, CACHING_SHA2);
		a->key_request = sha256 ? BYTES("\1") : BYTES("");
		if (sha256 || a->caching_sha2)
			read_into(&r, c->greeting.nonce, MYWIRE_NONCE);
	}
	myproxy_to_client(c, message);
	return c->broken;
}

/* Plugins do not strictly alternate, so either side may speak next. A client's
 * first command, which some send early, stays buffered. */
static int await_auth_step(struct myproxy *c, const struct auth_exchange *a,
			   bool *from_client)
{
	struct session *s = c->s;

	while (c->broken == OK && stream_peek(&s->server).len == 0) {
		struct bytes in = stream_peek(&s->client);
		int rc;

		*from_client = a->clients_turn && in.data &&
			       in.len >= MYWIRE_HEADER && in.data[3] != 0;
		if (*from_client)
			return OK;
		rc = session_pump(
			s, PUMP_SERVER |
				   (in.len < MYWIRE_HEADER ? PUMP_CLIENT : 0u));
		if (rc < 0)
			(void)myproxy_check(c, rc);
	}
	*from_client = false;
	return c->broken;
}

/* Relays the steps behind a login. The server's verdict is left in .last. */
static int authenticate(struct myproxy *c, const struct mywire_login *login)
{
	struct auth_exchange a = { .caching_sha2 = bytes_equal(login->plugin,
							       CACHING_SHA2) };
	char user[SESSION_NAME_SIZE], program[SESSION_NAME_SIZE];

	session_set_name(user, login->user);
	session_set_name(program, login->program);
	c->connector_j = bytes_equal(login->driver, BYTES("MySQL Connector/J"));
	myproxy_set_database(c, login->database);
	explicit_bzero(c->request.data, c->request.cap);
	for (int step = 0; step < AUTH_STEPS_MAX; step++) {
		struct bytes message;
		struct mywire_ok ok;
		bool from_client;

		if (await_auth_step(c, &a, &from_client) != OK)
			return c->broken;
		if (from_client) {
			(void)relay_client_step(c, &a);
			continue;
		}
		if (myproxy_read_server(c, &message) != OK)
			return c->broken;
		if (message.len == 0 || (message.data[0] != MYWIRE_OK &&
					 message.data[0] != MYWIRE_ERROR)) {
			(void)relay_server_step(c, &a, message);
			continue;
		}
		c->status_unsure = !mywire_read_ok(message, &ok);
		if (!c->status_unsure) {
			c->status = ok.status;
			session_set_name(c->s->user, bytes_of(user));
			session_set_name(c->s->application, bytes_of(program));
		}
		buf_clear(&c->last);
		buf_put(&c->last, message);
		if (a.sent_clear_password && myproxy_last_is_error(c))
			buf_put_text(
				&c->last,
				"; treaty-proxy: the client sent its password in clear, which MySQL refuses over plain TCP; give the proxy tls_cert_file, or give the mariadb client --skip-ssl, which makes it encrypt the password");
		myproxy_finish(c);
		return c->broken;
	}
	return myproxy_protocol_error(c, "the authentication does not end");
}

int myproxy_change_user(struct myproxy *c)
{
	struct mywire_login login;

	if (myproxy_await_replies(c) != OK)
		return c->broken;
	if (!mywire_read_change_user(c->capabilities, buf_bytes(&c->request),
				     &login))
		return myproxy_protocol_error(c,
					      "COM_CHANGE_USER is malformed");
	if (login.auth.len > 1 && check_plugin(c, login.plugin) != OK)
		return c->broken;
	myproxy_to_server(c, buf_bytes(&c->request));
	if (authenticate(c, &login) != OK)
		return c->broken;
	/* The server resets the session before it checks the password. */
	myproxy_note_reset(c);
	if (!myproxy_last_is_error(c))
		return myproxy_activate_role(c);
	myproxy_lose_database(c);
	return OK;
}

/* ---- the handshake ---- */

/* Returns through *offered what the client may choose from. */
static int relay_greeting(struct myproxy *c, uint64_t *offered)
{
	struct session *s = c->s;
	struct bytes message;

	if (myproxy_read_server(c, &message) != OK)
		return fail_login(c, ER_CONNECT_TO_FOREIGN_DATA_SOURCE, "",
				  "the database sent no greeting");
	if (message.len > 0 && message.data[0] == MYWIRE_ERROR) {
		myproxy_to_client(c, message);
		return myproxy_check(c, E_DENIED);
	}
	if (!mywire_read_greeting(message, &c->greeting))
		return fail_login(
			c, ER_HANDSHAKE_ERROR, "",
			"the database does not speak MySQL's protocol 4.1");
	if (s->host->tls_mode == UPSTREAM_TLS_REQUIRE &&
	    !(c->greeting.capabilities & MYWIRE_SSL))
		return fail_login(
			c, ER_CONNECT_TO_FOREIGN_DATA_SOURCE, "",
			"the database offers no TLS, which the setting database asks for");
	*offered = (c->greeting.capabilities & MYWIRE_FOLLOWED & ~MYWIRE_SSL) |
		   (s->client_tls ? MYWIRE_SSL : 0);
	buf_clear(&c->scratch);
	buf_put(&c->scratch, message);
	if (myproxy_check(c, buf_error(&c->scratch)) != OK)
		return c->broken;
	mywire_set_greeting_capabilities(c->scratch.data, &c->greeting,
					 *offered);
	myproxy_to_client(c, buf_bytes(&c->scratch));
	return c->broken;
}

/* Into .request, behind the TLS handshake if the client asks for one. */
static int read_login(struct myproxy *c, struct mywire_login *login,
		      struct buf *why)
{
	struct session *s = c->s;

	while (myproxy_read_client(c, LOGIN_MESSAGE_MAX, false) == OK) {
		if (!mywire_read_login(c->greeting.capabilities,
				       buf_bytes(&c->request), login) ||
		    (login->is_ssl_request &&
		     (!s->client_tls || stream_is_tls(&s->client))))
			return fail_login(
				c, ER_HANDSHAKE_ERROR, "08S01",
				"bad handshake: expected protocol 4.1, and TLS only if it is offered");
		if (!login->is_ssl_request)
			break;
		if (stream_start_tls(&s->client, s->client_tls, why) != OK)
			return myproxy_protocol_error(c, buf_text(why));
	}
	if (c->broken == OK && s->client_tls_required &&
	    !stream_is_tls(&s->client))
		return fail_login(
			c, ER_SECURE_TRANSPORT_REQUIRED, "HY000",
			"this listener accepts only connections with TLS");
	return c->broken;
}

static int forward_login(struct myproxy *c, const struct mywire_login *login,
			 uint64_t offered, struct buf *why)
{
	struct session *s = c->s;
	const uint64_t server = c->greeting.capabilities;
	const bool tls =
		s->host->tls_mode != UPSTREAM_TLS_OFF && server & MYWIRE_SSL;

	/* Such a client would compress its first command, and wait for ever. */
	if (login->capabilities & (MYWIRE_COMPRESS | MYWIRE_ZSTD))
		return fail_login(
			c, ER_HANDSHAKE_ERROR, "08S01",
			"the client asks for compression, which the proxy does not offer; turn it off in the driver");
	c->capabilities = login->capabilities & offered;
	/* Servers heed this one even if they have not announced it. */
	c->multi_statements = login->capabilities & MYWIRE_MULTI_STATEMENTS;
	mywire_set_login_capabilities(
		c->request.data, server,
		(login->capabilities & MYWIRE_FOLLOWED & ~MYWIRE_SSL) |
			(tls ? MYWIRE_SSL : 0));
	if (tls) {
		continue_to_server(c, (struct bytes){ c->request.data,
						      MYWIRE_SSL_REQUEST });
		if (stream_start_tls(&s->server, s->host->tls, why) != OK)
			return fail_login(c, ER_CONNECT_TO_FOREIGN_DATA_SOURCE,
					  "HY000", buf_text(why));
	}
	if (login->auth.len > 1 && check_plugin(c, login->plugin) != OK)
		return c->broken;
	continue_to_server(c, buf_bytes(&c->request));
	return c->broken;
}

int myproxy_login(struct myproxy *c)
{
	struct mywire_login login = { 0 };
	uint64_t offered = 0;
	struct buf why;
	char id[24];

	buf_init(&why, &c->arena.as_mem);
	if (session_connect(c->s, &why) != OK) {
		myproxy_error(c, ER_CONNECT_TO_FOREIGN_DATA_SOURCE, "",
			      "treaty-proxy: %s", buf_text(&why));
		myproxy_finish(c);
		return myproxy_check(c, E_IO);
	}
	if (relay_greeting(c, &offered) != OK ||
	    read_login(c, &login, &why) != OK ||
	    forward_login(c, &login, offered, &why) != OK ||
	    authenticate(c, &login) != OK)
		return c->broken;
	if (myproxy_last_is_error(c))
		return myproxy_check(c, E_DENIED);
	(void)snprintf(id, sizeof id, "%u", c->greeting.connection_id);
	session_set_key(c->s, bytes_of(id));
	session_logged_in(c->s);
	return myproxy_activate_role(c);
}
