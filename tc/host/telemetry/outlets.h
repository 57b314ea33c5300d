#ifndef TC_HOST_TELEMETRY_OUTLETS_H
#define TC_HOST_TELEMETRY_OUTLETS_H

/*
 * What the loop tells to others than those who asked: traces to a collector
 * (otlp.h), incidents (incidents.h), and alerts to a webhook (webhook.h). Traces
 * and alerts may be off.
 *
 * Rules
 * -----
 *  - The core keeps the trace with which something was begun, since when a
 *    transaction hangs, and whether that was told (EV_TOLD). Nothing that it
 *    decides depends on any of it.
 *  - A receiver that is slow or gone costs spans, or makes an alert late. It
 *    never costs the loop time.
 *
 * One owner at a time: the loop's thread.
 */

#include "tc/host/telemetry/otlp.h"
#include "tc/host/telemetry/webhook.h"

struct outlets {
	struct otlp *otlp;          /* NULL: off */
	struct webhook *webhook;    /* NULL: off */
	struct incidents incidents; /* loaded and started before it opens */
};

struct outlets_config {
	struct otlp_config otlp;
	struct webhook_config webhook;
};

void outlets_config_default(struct outlets_config *config);

/* Without looking at any file. E_INVALID: *error says which setting is wrong. */
MUST_CHECK int outlets_check(const struct outlets_config *config,
			     struct buf *error);

/* The same of the files that are named. E_IO, E_INVALID, E_NOMEM. */
MUST_CHECK int outlets_check_files(const struct outlets_config *config,
				   const struct mem *mem, struct buf *error);

/* What is configured, and was checked, is opened; the core is ready. The configuration and the
 * port are borrowed. Errors of otlp_open() and webhook_open(). */
MUST_CHECK int outlets_open(struct outlets *o, const struct mem *mem,
			    const struct outlets_config *config,
			    const char *version, const struct door_port *port,
			    const struct webhook_host *host, struct buf *error);
void outlets_close(struct outlets *o);

/* A request is about to be handed to the core: what begins without a trace may
 * get one, written into `text`. */
void outlets_request(struct outlets *o, struct request *rq,
		     char text[TRACE_TEXT]);
/* The core took this event and did this. Times in microseconds since 1970. */
void outlets_step(struct outlets *o, const struct event *event,
		  const struct effects *fx, uint64_t wall_us);
/* This leaves now: its trace becomes that of the attempt. */
void outlets_command(struct outlets *o, struct command *c, uint64_t wall_us);

uint64_t outlets_deadline(const struct outlets *o);
void outlets_process(struct outlets *o, uint64_t now_ms);

#endif
