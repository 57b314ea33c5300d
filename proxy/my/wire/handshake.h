#ifndef PROXY_MY_WIRE_HANDSHAKE_H
#define PROXY_MY_WIRE_HANDSHAKE_H

/*
 * The messages that open a session: the server's greeting, the client's login,
 * and COM_CHANGE_USER. The proxy forwards them, and changes only capabilities.
 *
 * Pure.
 */

#include "proxy/my/wire/packet.h"

#define MYWIRE_NONCE 20
/* An SSLRequest is a login cut to this length. */
#define MYWIRE_SSL_REQUEST 32

/* What the proxy can follow: everything but compression, MariaDB's results for
 * each row of a bulk execution, and MariaDB's future extensions. */
#define MYWIRE_FOLLOWED                                                        \
	((0xffffffffull & ~(MYWIRE_COMPRESS | MYWIRE_ZSTD)) |                  \
	 MYWIRE_PROGRESS | MYWIRE_BULK | MYWIRE_EXTENDED_METADATA |            \
	 MYWIRE_CACHE_METADATA)

struct mywire_greeting {
	uint64_t capabilities;
	size_t capabilities_at;
	uint32_t connection_id;
	unsigned version; /* 101106 for 10.11.6 */
	bool mariadb;
	uint8_t nonce[MYWIRE_NONCE];
};

/* False for anything but protocol 4.1. */
bool mywire_read_greeting(struct bytes message, struct mywire_greeting *out);
void mywire_set_greeting_capabilities(uint8_t *message,
				      const struct mywire_greeting *greeting,
				      uint64_t capabilities);

struct mywire_login {
	uint64_t capabilities;
	bool is_ssl_request; /* then only .capabilities is set */
	struct bytes user, auth, database, plugin;
	struct bytes program; /* the connection attribute program_name */
	struct bytes driver;  /* and _client_name */
};

/* False for anything but protocol 4.1. */
bool mywire_read_login(uint64_t server_capabilities, struct bytes message,
		       struct mywire_login *out);
void mywire_set_login_capabilities(uint8_t *message,
				   uint64_t server_capabilities,
				   uint64_t capabilities);
bool mywire_read_change_user(uint64_t capabilities, struct bytes message,
			     struct mywire_login *out);

/* Whether the client's answers to this authentication plugin are known not to
 * contain the password. */
bool mywire_plugin_hides_password(struct bytes plugin);

#endif
