#ifndef DAEMON_EXPORTER_H
#define DAEMON_EXPORTER_H

/*
 * The HTTP listener of a sidecar: GET /metrics in Prometheus' text format,
 * /healthz and /readyz. It runs on a thread of its own.
 *
 * It has no authentication, so metrics hold names and numbers only.
 */

#include "base/buf.h"

#include <pthread.h>

struct MHD_Daemon;

/* The functions are called on the exporter's thread. */
struct exporter_source {
	void (*metrics)(void *ctx, struct buf *out);
	/* Appends why the program is not ready, or nothing. NULL: no /readyz. */
	void (*problems)(void *ctx, struct buf *out);
	void *ctx;
};

struct exporter {
	pthread_mutex_t lock;
	struct exporter_source source;
	struct MHD_Daemon *daemon;
	char address[300]; /* where it listens; "": nowhere */
};

/* Whether this machine could listen there. A port that is in use passes, since the
 * program may be running. */
MUST_CHECK int exporter_check(const char *address, struct buf *why);

void exporter_init(struct exporter *m);
void exporter_fini(struct exporter *m);

/* Listen at host:port, everywhere (:port) or nowhere (""). E_INVALID, E_IO: *why says
 * why not, and it listens where it did. */
MUST_CHECK int exporter_listen(struct exporter *m, const char *address,
			       struct buf *why);

/* Replaces the source. The previous one may be freed afterwards. */
void exporter_show(struct exporter *m, struct exporter_source source);

#endif
