#ifndef TC_DOOR_HTTP_SERVER_TLS_H
#define TC_DOOR_HTTP_SERVER_TLS_H

/*
 * Certificates of the http door, by GnuTLS.
 *
 * Rules
 * -----
 *  - TLS 1.2 and 1.3, forward secrecy, no SHA-1.
 *  - The files are read at the start and by http_tls_reload(); a connection
 *    keeps what it began with. Files that cannot be taken leave the old ones
 *    in use.
 *  - The key's file must be nobody else's to read: of root or of who we are,
 *    nothing for others, at most reading for the group.
 *  - With a client CA: a client that shows a certificate must show one that
 *    the CA signed for clients and that is valid now; if it is required, one
 *    that shows none is refused, too. All of it within the handshake, before
 *    a byte of a request is read. It says nothing about who asks: it only
 *    admits to the door.
 */

#include "base/buf.h"

struct http_tls;
struct http_certs;

struct http_tls_config {
	const char *cert; /* PEM file, with its chain; empty or NULL: no TLS */
	const char *key;  /* PEM file, not encrypted */
	const char *client_ca; /* PEM file; empty or NULL: clients show none */
	bool client_required;
};

/* What GnuTLS is allowed to speak; for the library's options. */
#define HTTP_TLS_PRIORITIES                                                    \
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
MUST_CHECK int http_tls_new(struct http_tls **out, const struct mem *mem,
			    const struct http_tls_config *config,
			    struct buf *error);
/* NULL is fine. Connections must be gone. */
void http_tls_free(struct http_tls *tls);
/* Read them again; errors as above, then nothing has changed. */
MUST_CHECK int http_tls_reload(struct http_tls *tls, struct buf *error);

/* Of a new connection, before its handshake: use the present certificates.
 * `session` is a gnutls_session_t. To be given back when it is closed. NULL:
 * it could not be done, and the handshake will fail. */
struct http_certs *http_tls_begin(struct http_tls *tls, void *session);
void http_tls_end(struct http_tls *tls, struct http_certs *certs);

#endif
