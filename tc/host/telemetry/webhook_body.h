#ifndef TC_HOST_TELEMETRY_WEBHOOK_BODY_H
#define TC_HOST_TELEMETRY_WEBHOOK_BODY_H

/*
 * What a receiver is told, and how it is signed.
 *
 *   Treaty-Signature: t=1700000000,v1=…
 *
 * t is the time of sending, in seconds since 1970; v1 is the HMAC-SHA256, in
 * hexadecimal, of "t.body" under the secret. docs/operate/monitoring.md says how to check
 * it.
 */

#include "base/buf.h"
#include "tc/core/core_view.h"
#include "tc/host/telemetry/incidents.h"

/* "xid-since": what says that two are the same. */
void webhook_put_id(struct buf *out, struct bytes coordinator,
		    const struct gtx_view *gtx);

/* The document about a transaction that hangs. OK; E_STATE: it does not hang
 * any more, was stopped or told; E_NOTFOUND; E_NOMEM. */
MUST_CHECK int webhook_put_hung(struct buf *out, const struct core *core,
				uint64_t number, struct bytes coordinator,
				const char *console_url, uint64_t now_ms,
				uint64_t wall_ms, struct gtx_view *view);
/* The alert about an incident's state; with `late`, its resource.late or target.backlog. */
const char *webhook_incident_type(const struct incident *incident, bool late);
void webhook_put_incident_id(struct buf *out, struct bytes coordinator,
			     const struct incident *incident, bool late);
void webhook_put_incident(struct buf *out, const struct core *core,
			  const struct incident *incident, bool late,
			  struct bytes id, struct bytes coordinator,
			  const char *console_url, uint64_t wall_ms);
/* The one of a test. */
void webhook_put_test(struct buf *out, struct bytes coordinator,
		      struct bytes id, struct bytes actor, uint64_t wall_ms);

/* The whole header line. */
void webhook_put_signature(struct buf *out, struct bytes secret,
			   uint64_t seconds, struct bytes body);

#endif
