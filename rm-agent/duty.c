#include "rm-agent/duty.h"

#include "base/log.h"
#include "base/os/clock.h"

#include <stdio.h>

/* Also the least time between two reports, because each change repeats the agent's hello. */
#define PATIENCE_MS 10000

void duty_note(struct duty *d, int rc)
{
	char text[1000];

	if (rc == OK) {
		if (d->reported && d->t)
			(void)!agent_set_problem(d->t, d, "");
		d->reported = false;
		d->report_due_ms = 0;
		return;
	}
	(void)snprintf(text, sizeof text, "%s keeps failing in %s: %s", d->what,
		       d->resource, treaty_last_error());
	/* The coordinator's own outage must not mark every agent as failing afterwards. */
	if (d->report_due_ms == 0 || (d->t && !treaty_connected(d->t)))
		d->report_due_ms = clock_ms() + PATIENCE_MS;
	if (clock_ms() < d->report_due_ms)
		return;
	if (!d->reported)
		LOG_WARN("a background duty keeps failing",
			 LOG_S("resource", d->resource), LOG_S("duty", d->what),
			 LOG_S("error", treaty_last_error()));
	d->reported = true;
	d->report_due_ms = clock_ms() + PATIENCE_MS;
	if (d->t)
		(void)!agent_set_problem(d->t, d, text);
}
