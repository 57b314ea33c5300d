#ifndef TC_HOST_TELEMETRY_INCIDENT_ROW_H
#define TC_HOST_TELEMETRY_INCIDENT_ROW_H

/*
 * The rows of incidents, all in ROW_META (tc/store/README.md).
 *
 *   3 << 60 up to META_HOLD   an incident. Version 0.2.0 skips these rows.
 *   above META_HOLD           resource.late or target.backlog was sent. Version 0.2.0
 *                             reads and writes these rows, too.
 *
 * A write that fails is not repeated, because the process ends then.
 */

#include "tc/host/telemetry/incidents.h"

bool incident_row_is(const struct row *row);
bool incident_row_is_late(const struct row *row);
uint64_t incident_row_id(const struct incident *incident);
uint64_t incident_row_late_id(struct bytes resource);
uint64_t incident_row_backlog_id(struct bytes target);

/* Fills a new incident. OK, E_NOMEM, E_CORRUPT; E_VERSION: of a later release. */
MUST_CHECK int incident_row_read(struct incident *out, uint64_t *salt,
				 const struct row *row);

void incident_row_put(const struct incidents *all,
		      const struct incident *incident);
void incident_row_put_late(const struct incidents *all,
			   const struct incident *incident);
void incident_row_delete(const struct incidents *all, uint64_t id);

#endif
