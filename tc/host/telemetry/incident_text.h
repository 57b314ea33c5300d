#ifndef TC_HOST_TELEMETRY_INCIDENT_TEXT_H
#define TC_HOST_TELEMETRY_INCIDENT_TEXT_H

/*
 * Incidents as JSON, log lines and metrics. All three use the same names and the
 * same sentence, and none shows a password.
 */

#include "tc/host/telemetry/incidents.h"

/* The last error, or else what is known instead. Empty if nothing is. */
struct bytes incident_error(const struct incident *incident);

/* Adds the members of an incident to an open object. */
void incident_put_json(struct json *j, const struct incident *incident,
		       struct bytes coordinator, uint64_t wall_ms);
/* Logs that it was opened or resolved. */
void incident_log(const struct incident *incident, uint64_t wall_ms);

/* The response of GET /api/v1/incidents. */
void incidents_put_json(const struct incidents *all, struct bytes coordinator,
			uint64_t wall_ms, struct buf *out);
void incidents_put_metrics(const struct incidents *all, uint64_t wall_ms,
			   struct buf *out);

#endif
