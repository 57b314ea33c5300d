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

/*
 * The TLS parameters, named as in the client library's option files:
 * X(name, enum mysql_option, whether the value is 1 or 0). A macro, because
 * only the callers that connect include <mysql.h>.
 */
#define MYSQL_URL_TLS(X)                                                       \
	X("ssl", MYSQL_OPT_SSL_ENFORCE, true)                                  \
	X("ssl_verify_server_cert", MYSQL_OPT_SSL_VERIFY_SERVER_CERT, true)    \
	X("ssl_ca", MYSQL_OPT_SSL_CA, false)                                   \
	X("ssl_capath", MYSQL_OPT_SSL_CAPATH, false)                           \
	X("ssl_cert", MYSQL_OPT_SSL_CERT, false)                               \
	X("ssl_key", MYSQL_OPT_SSL_KEY, false)                                 \
	X("ssl_cipher", MYSQL_OPT_SSL_CIPHER, false)                           \
	X("ssl_crl", MYSQL_OPT_SSL_CRL, false)                                 \
	X("ssl_crlpath", MYSQL_OPT_SSL_CRLPATH, false)                         \
	X("tls_version", MARIADB_OPT_TLS_VERSION, false)                       \
	X("tls_passphrase", MARIADB_OPT_TLS_PASSPHRASE, false)                 \
	X("tls_peer_fp", MARIADB_OPT_TLS_PEER_FP, false)                       \
	X("tls_peer_fp_list", MARIADB_OPT_TLS_PEER_FP_LIST, false)
#define MYSQL_URL_TLS_COUNT 13
/* An X for an array of enum mysql_option. */
#define MYSQL_URL_OPTION(name, option, is_switch) option,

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
