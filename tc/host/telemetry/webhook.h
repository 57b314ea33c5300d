#ifndef TC_HOST_TELEMETRY_WEBHOOK_H
#define TC_HOST_TELEMETRY_WEBHOOK_H

/*
 * Posts an alert for each incident that is opened or resolved, and for each
 * transaction that becomes hung (docs/operate/monitoring.md).
 *
 * Rules
 * -----
 *  - At least once: a transaction's row says whether it was told, so what was
 *    not told before a restart is told after it. Its id, "xid-since", is the
 *    same each time. Only if the process dies between the receiver's answer
 *    and the row, it is told again.
 *  - What hangs again after an operator took it up is news, with another id.
 *    What was repaired or stopped before it could be told of is not told.
 *  - One after another, news first. What is not answered 2xx is sent again,
 *    with back-off, until it has been hanging for keep_ms; then it counts as
 *    told, and failed.
 *  - Incidents (incidents.h) follow the same rules. Of one that is resolved before
 *    its opening was acknowledged, only the end is sent.
 *  - The loop never waits for it.
 */

#include "base/buf.h"
#include "tc/door/door.h"
#include "tc/host/telemetry/incidents.h"

struct webhook;

struct webhook_config {
	const char *url;         /* empty: off */
	const char *secret_file; /* the key of the signature; must be given */
	const char *ca_file;     /* empty: the system's */
	const char *console_url; /* where people open the console; or empty */
	uint64_t timeout_ms;
	uint64_t keep_ms;
	bool incidents_only; /* no other types of alert */
};

void webhook_config_default(struct webhook_config *config);

struct webhook_stats {
	uint64_t sent;     /* alerts that were acknowledged */
	uint64_t failed;   /* given up */
	uint64_t attempts; /* requests, tests too */
	size_t waiting;    /* to be told of */
};

/* What the loop does for it. */
struct webhook_host {
	void *ctx;
	/* EV_TOLD. E_NOMEM: it is told again. */
	int (*told)(void *ctx, const struct hung_told *told);
	/* What a test brought: `text` for people, `detail` JSON. */
	void (*tested)(void *ctx, uint64_t id, int err, struct bytes text,
		       struct bytes detail);
};

/* The file with the secret. E_IO, E_INVALID: *error says what is wrong; E_NOMEM. */
MUST_CHECK int webhook_check(const struct webhook_config *config,
			     const struct mem *mem, struct buf *error);
/* The configuration, the port and the incidents are borrowed. OK, E_NOMEM, E_IO;
 * E_INVALID: *error says which setting is wrong. */
MUST_CHECK int webhook_open(struct webhook **out, const struct mem *mem,
			    const struct webhook_config *config,
			    const char *version, const struct door_port *port,
			    const struct webhook_host *host,
			    struct incidents *incidents, struct buf *error);
void webhook_close(struct webhook *w); /* NULL is fine */

/* This transaction became hung. */
void webhook_hangs(struct webhook *w, uint64_t gtx);
/* Send a test; .tested() hears of it. E_AGAIN: one is under way. E_NOMEM. */
MUST_CHECK int webhook_test(struct webhook *w, uint64_t id, struct bytes actor);

int webhook_fd(const struct webhook *w);
void webhook_collect(struct webhook *w);
uint64_t webhook_deadline(const struct webhook *w);
void webhook_process(struct webhook *w);
struct webhook_stats webhook_stats(const struct webhook *w);

#endif
