#ifndef TC_CLI_DOCTOR_SERVICE_URL_H
#define TC_CLI_DOCTOR_SERVICE_URL_H

/*
 * Translates a driver's URL, such as one for JDBC, SQLAlchemy or Prisma, into a DSN for db_open().
 *
 * A parameter about TLS that has no translation stays in the DSN, so that db_open() refuses it.
 */

#include "tc/cli/doctor/findings.h"

struct service_url {
	/* To try in turn: with TLS and without, or by TCP and by the Unix socket. */
	const char *dsns[2];
	size_t n_dsns;
	bool drops_tls; /* the second is not for a password that the server has rejected */
	/* Parameter names, or "". Show them only after a login: they may be parts of a password. */
	const char *ignored;
};

struct service_url service_url_read(struct doctor *d, const char *url);

#endif
