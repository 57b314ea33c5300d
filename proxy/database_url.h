#ifndef PROXY_DATABASE_URL_H
#define PROXY_DATABASE_URL_H

/*
 * Reads a `database` URL as libpq or Connector/C does, so that clients' sessions
 * reach the same server as phase two, with the same TLS verification. It adds the
 * parameters password_file, resource and allow_replica, and host lists for MySQL.
 */

#include "base/net/link.h"
#include "proxy/upstream.h"

struct database_url {
	struct upstream server; /* without its hosts' .tls */
	struct tls_trust trust; /* without .host */
	const char *name;
	const char *user, *password; /* at startup; NULL if not given */
	const char *password_file;   /* or NULL */
	const char **host_dsns;      /* without the password from that file */
	const char *resource;        /* or NULL */
	const char *options;         /* libpq's parameter, or NULL */
	bool allow_replica;
	bool gss_without_tls; /* gssencmode=require, and a TCP host does not require TLS */
	const char *dsn; /* for db_open(); see primary_init() */
};

/* The dialect of a URL's scheme, and the text behind "://". NULL if it is no
 * scheme of ours. */
const char *database_url_scheme(const char *url, enum dialect *dialect);
/* "postgresql" or "mysql". */
const char *database_url_scheme_name(enum dialect dialect);

/* `password_file` ("": none) applies if the URL has no password. The parts live in
 * the arena. E_INVALID, E_IO: *why gets a reason that does not quote the URL. */
MUST_CHECK int database_url_parse(struct database_url *out, struct arena *arena,
				  const char *url, const char *password_file,
				  struct buf *why);

/* The DSN of one host, with the password that the file has now. The caller wipes
 * the arena. E_NOMEM; E_INVALID, E_IO with *why. */
MUST_CHECK int database_url_dsn(const struct database_url *u, size_t host,
				struct arena *arena, const char **out,
				struct buf *why);

#endif
