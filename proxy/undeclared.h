#ifndef PROXY_UNDECLARED_H
#define PROXY_UNDECLARED_H

/*
 * The part of --check-config that reads the databases' schemas.
 */

#include "proxy/proxy.h"

/* Appends the writes that are refused until they are declared, or why a database was not read. */
void undeclared_put_report(struct buf *out, const struct proxy *p);

#endif
