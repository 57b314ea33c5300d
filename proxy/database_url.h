#ifndef PROXY_DATABASE_URL_H
#define PROXY_DATABASE_URL_H

/*
 * Reads a `database` URL as libpq or Connector/C does, so that clients' sessions
 * reach the same server as phase two, with the same TLS verification. It adds one
 * parameter, password_file.
 */

#include "proxy/upstream.h"
#include "tls/link.h"

struct database_url {
	struct upstream server; /* without .tls */
	struct tls_trust trust;
	const char *name;
	const char *user, *password; /* NULL if not given */
	const char *dsn;             /* for phase two, with the password */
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

#endif
