#ifndef PROXY_METRICS_H
#define PROXY_METRICS_H

/*
 * The proxy's metrics and readiness, as the functions of a struct exporter_source.
 * `proxy` is a struct proxy. Thread-safe.
 */

#include "base/buf.h"

void proxy_put_metrics(void *proxy, struct buf *out);
void proxy_put_problems(void *proxy, struct buf *out);

#endif
