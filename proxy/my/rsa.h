#ifndef PROXY_MY_RSA_H
#define PROXY_MY_RSA_H

/*
 * The RSA exchange of caching_sha2_password and sha256_password. Without TLS a
 * client XORs its password, NUL included, with the server's nonce, and encrypts it
 * with RSA-OAEP. This uses libcrypto, because GnuTLS has OAEP only from 3.8.4 on.
 *
 * Each function appends to *out and returns whether it succeeded. Thread-safe.
 */

#include "base/buf.h"

/* The proxy's public key as PEM. The key pair is generated at first use. */
bool myproxy_rsa_public_key(struct buf *out);
/* What a client has encrypted with that key. */
bool myproxy_rsa_decrypt(struct bytes nonce, struct bytes encrypted,
			 struct buf *out);
bool myproxy_rsa_encrypt(struct bytes pem, struct bytes nonce,
			 struct bytes password, struct buf *out);

#endif
