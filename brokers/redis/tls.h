#ifndef REDISCLIENT_TLS_H
#define REDISCLIENT_TLS_H

/*
 * TLS for connections to Redis, if the build has hiredis_ssl. The server's
 * certificate and its host name are always verified; hiredis' own
 * redisCreateSSLContext() would not check the name.
 */

#include "brokers/redis/options.h"

struct redisContext;
struct redis_tls;

/* Loads the files. E_INVALID: *why names the file, or says that this build has no
 * TLS. `o` must outlive the result. */
MUST_CHECK int redis_tls_new(struct redis_tls **out,
			     const struct redis_options *o, struct buf *why);
void redis_tls_free(struct redis_tls *tls); /* NULL is fine */

/* Runs the handshake on a new connection to `host`. False: redis->errstr says
 * why. */
bool redis_tls_start(const struct redis_tls *tls, struct redisContext *redis,
		     const char *host);

#endif
