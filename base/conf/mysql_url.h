#ifndef BASE_MYSQL_URL_H
#define BASE_MYSQL_URL_H

/*
 * Parses the URL of a MariaDB or MySQL server, for agents and for the store:
 *
 *   mysql://USER:PASSWORD@HOST:PORT/DATABASE?socket=/path&ssl_ca=/path
 *
 * Every part is optional and may contain %XX. An unknown parameter is refused,
 * so that a misspelt TLS option cannot go unnoticed. Pure.
 */

#include "base/arena.h"

/* The TLS parameters, named as in Connector/C's option files:
 * X(name, index, whether the value is 1 or 0). */
#define MYSQL_URL_TLS(X)                                                       \
	X("ssl", MYSQL_URL_SSL, true)                                          \
	X("ssl_verify_server_cert", MYSQL_URL_VERIFY, true)                    \
	X("ssl_ca", MYSQL_URL_CA, false)                                       \
	X("ssl_capath", MYSQL_URL_CAPATH, false)                               \
	X("ssl_cert", MYSQL_URL_CERT, false)                                   \
	X("ssl_key", MYSQL_URL_KEY, false)                                     \
	X("ssl_cipher", MYSQL_URL_CIPHER, false)                               \
	X("ssl_crl", MYSQL_URL_CRL, false)                                     \
	X("ssl_crlpath", MYSQL_URL_CRLPATH, false)                             \
	X("tls_version", MYSQL_URL_VERSION, false)                             \
	X("tls_passphrase", MYSQL_URL_PASSPHRASE, false)                       \
	X("tls_peer_fp", MYSQL_URL_PEER_FP, false)                             \
	X("tls_peer_fp_list", MYSQL_URL_PEER_FP_LIST, false)
#define MYSQL_URL_INDEX(name, index, is_switch) index,
enum { MYSQL_URL_TLS(MYSQL_URL_INDEX) MYSQL_URL_TLS_COUNT };

struct mysql_url_tls {
	const char *name;
	bool is_switch;
};
extern const struct mysql_url_tls mysql_url_tls[MYSQL_URL_TLS_COUNT];

#define MYSQL_URL_HOSTS_MAX 16

/* A part that the URL does not give is NULL or 0. */
struct mysql_url {
	const char *user, *password, *database, *socket;
	struct mysql_url_host {
		const char *name;
		unsigned port;
	} hosts[MYSQL_URL_HOSTS_MAX];
	size_t n_hosts; /* at least 1 */
	const char
		*tls[MYSQL_URL_TLS_COUNT]; /* in the order of mysql_url_tls */
	bool has_secret; /* a password, or the passphrase of a key */
	bool wants_tls;  /* the connection must not go on without TLS */
	bool allow_replica; /* allow_replica=1, which only a store's URL may have */
};

enum mysql_url_use {
	/* One host; a repeated parameter is refused. */
	MYSQL_URL_AGENT,
	/* Hosts are separated by commas; the last of a repeated parameter counts. */
	MYSQL_URL_STORE,
};

/* The parts live in the arena. E_INVALID: *why (if not NULL) says what is
 * wrong, without quoting the URL. E_NOMEM. */
MUST_CHECK int mysql_url_parse(struct mysql_url *out, struct arena *arena,
			       const char *text, enum mysql_url_use use,
			       const char **why);

#endif
