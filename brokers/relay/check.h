#ifndef RELAY_CHECK_H
#define RELAY_CHECK_H

/*
 * Finds what is wrong with a configuration that has loaded: what would keep the
 * relay from starting, and what would make deliveries fail or wait for ever.
 */

#include "base/buf.h"

struct relay_config;

struct findings {
	const struct relay_config *config;
	/* Gets each as "FILE:LINE: what". A warning may be no mistake. */
	void (*report)(void *ctx, const char *text, bool warning);
	void *ctx;
	size_t n; /* without the warnings */
};

/* Line 0: the global settings. */
void finding(struct findings *f, int line, const char *fmt, ...)
	PRINTF_LIKE(3, 4);
void finding_warn(struct findings *f, int line, const char *text);

/* Sections with which the relay starts, but which cannot work as they are meant. */
void check_sections(struct findings *f);
/* That, and everything that a start needs. Asks no broker. */
void check_offline(struct findings *f);
/* Logs in to the coordinator and to each cluster, and looks for its topics. Neither
 * takes a delivery nor publishes anything. */
void check_online(struct findings *f);

#endif
