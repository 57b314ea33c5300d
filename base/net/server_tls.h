#ifndef TLS_SERVER_TLS_H
#define TLS_SERVER_TLS_H

/*
 * The certificates of a listener of treatyd or the proxy, by GnuTLS. One thread at a time.
 *
 * Rules
 * -----
 *  - TLS 1.2 and 1.3, forward secrecy, no SHA-1.
 *  - The files are read at the start, by server_tls_reload(), and for a new
 *    connection if they have changed; a connection keeps what it began with.
 *    If the new files are unusable, the old certificates stay in use.
 *  - Other users must not be able to read the key (base/os/secret_access.h).
 *  - With a client CA, the handshake fails for a client certificate that the CA
 *    has not signed for client authentication, or that is not currently valid. A
 *    certificate only admits the connection; it does not identify the caller.
 */

#include "base/buf.h"

struct server_tls;
struct server_certs;

struct server_tls_config {
	const char *listener; /* its settings' prefix; NULL: "http" */
	const char *cert; /* PEM file, with its chain; empty or NULL: no TLS */
	const char *key;  /* PEM file, not encrypted */
	const char *client_ca; /* PEM file; empty or NULL: clients show none */
	bool client_required;
	/* The proxy's: its settings are tls_cert_file and tls_key_file, and a key that
	 * others can read only gets a warning. */
	bool for_proxy;
};

/* What GnuTLS is allowed to speak; for the library's options. */
#define SERVER_TLS_PRIORITIES                                                  \
	"NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-RSA:-SHA1"

/*
 * Read the files. The configuration's texts are borrowed for as long as it
 * lives.
 *
 * OK
 * E_INVALID   a file has not what it must have
 * E_DENIED    others could read the key
 * E_IO        a file cannot be read
 * E_NOMEM     *error says which file, and what to do
 */
MUST_CHECK int server_tls_new(struct server_tls **out, const struct mem *mem,
			      const struct server_tls_config *config,
			      struct buf *error);
/* NULL is fine. Connections must be gone. */
void server_tls_free(struct server_tls *tls);
/* Read them again; errors as above, then nothing has changed. */
MUST_CHECK int server_tls_reload(struct server_tls *tls, struct buf *error);

/* Of a new connection, before its handshake: use the present certificates.
 * `session` is a gnutls_session_t. To be given back when it is closed. NULL:
 * it could not be done, and the handshake will fail. */
struct server_certs *server_tls_begin(struct server_tls *tls, void *session);
void server_tls_end(struct server_tls *tls, struct server_certs *certs);

#endif
