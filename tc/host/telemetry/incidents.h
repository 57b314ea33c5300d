#ifndef TC_HOST_TELEMETRY_INCIDENTS_H
#define TC_HOST_TELEMETRY_INCIDENTS_H

/*
 * Groups stuck transactions into incidents, one for each cause (core_causes.h). The
 * HTTP API, the log, the metrics and the webhook all read these incidents.
 *
 *   suspected --- found by a second scan ---> open --- gone for a while ---> resolved
 *
 * Rules
 * -----
 *  - A scan visits all active transactions, a slice in each iteration of the event
 *    loop. Readers see the last complete scan.
 *  - An open incident has a row (incident_row.h), so a restart or a takeover neither
 *    announces it again nor loses its end. The row goes when the webhook has
 *    acknowledged the end.
 *  - The webhook hears of a change only when its row is durable.
 *  - Memory is bounded by INCIDENTS_PER_KIND, whatever the number of transactions.
 *
 * One owner at a time: the loop's thread.
 */

#include "base/map.h"
#include "tc/core/inspect/core_causes.h"
#include "tc/door/door.h"

#define INCIDENTS_PER_KIND 200
#define INCIDENTS_MAX      ((size_t)INCIDENTS_PER_KIND * CAUSE_KINDS)
#define INCIDENT_NAMES     8 /* distinct names that are counted */
#define INCIDENT_NAME_MAX  128
#define INCIDENT_SAMPLES   7 /* of the count, five seconds apart */
#define RESOLVED_SHOWN     20
#define RESOLVED_SHOWN_MS  UINT64_C(3600000)

enum incident_state { INCIDENT_SUSPECTED, INCIDENT_OPEN, INCIDENT_RESOLVED };

struct incident_name {
	size_t count, len;
	uint8_t text[INCIDENT_NAME_MAX];
};

/* What one scan found of a cause. */
struct incident_tally {
	size_t count;   /* transactions, young ones too */
	size_t n_stuck; /* those that are not young */
	size_t n_late;
	uint64_t last, last_stuck, last_late; /* the transaction counted last */
	uint64_t oldest;                      /* stuck, if any is */
	uint64_t since_wall_ms;               /* 0: not known */
	unsigned kinds;                       /* bits 1 << enum gtx_kind */
	bool no_agent, captured, prepared;
	struct buf error; /* masked */
	struct incident_name
		names[INCIDENT_NAMES]; /* largest first, once shown */
};

struct incident {
	struct map_node by_id;
	uint64_t id;  /* of the cause: a recurrence has the same one */
	uint64_t row; /* of this occurrence */
	enum cause_kind kind;
	enum incident_state state;
	struct buf resource; /* masked */
	struct buf database; /* core_database(), masked; not stored */
	uint64_t since_wall_ms, opened_wall_ms, resolved_wall_ms;
	size_t count, peak;
	struct incident_tally shown;   /* of the last scan that found any */
	struct incident_tally counted; /* of the scan under way */
	uint64_t changed_ms; /* when it was suspected, or last found stuck */
	bool loaded;         /* from its row, and not yet found stuck again */
	size_t samples[INCIDENT_SAMPLES]; /* a ring */
	size_t n_samples;
	uint64_t sample_due_ms;

	bool told; /* the webhook has acknowledged .state */
	bool news; /* incidents_take_news() has yet to give it out */
	/* The alert resource.late, or a backlog's target.backlog, and the id of its row. */
	bool late_due, late_told, late_news;
	uint64_t late_row;
};

struct incidents {
	const struct mem *mem;
	const struct door_port *port; /* NULL: not started */
	bool alerts;                  /* a webhook is configured */
	uint64_t salt;
	struct map by_id; /* of .tracked */
	struct incident
		*tracked[INCIDENTS_MAX]; /* largest first after a scan */
	struct incident *resolved[INCIDENTS_MAX]; /* oldest first */
	size_t n_tracked, n_resolved;
	size_t n_of_kind[CAUSE_KINDS];
	struct buf late_rows; /* ids that were loaded, until the first scan */

	/* Distinct stuck transactions, and those of them whose cause found no room. */
	size_t n_stuck, n_unlisted;
	uint64_t checked_wall_ms;

	struct incidents_scan {
		uint64_t after; /* the cursor; 0: between scans */
		size_t n_stuck, n_unlisted;
		uint64_t last_stuck, last_unlisted;
	} scan;
	uint64_t started_ms, due_ms;
	bool idle; /* nothing was there, and nothing has happened since */
	bool news;
	uint64_t news_kept; /* door_kept.all with the rows of the news */
};

/* OK or E_NOMEM. */
MUST_CHECK int incidents_init(struct incidents *all, const struct mem *mem);
void incidents_fini(struct incidents *all); /* fine on a zeroed one */

/* Takes a stored row. E_NOTFOUND: it is not an incident's. E_NOMEM, E_CORRUPT. */
MUST_CHECK int incidents_load(struct incidents *all, const struct row *row);
/* After the load. Salts the core's cause ids and makes the first scan. */
void incidents_start(struct incidents *all, struct core *core,
		     const struct door_port *port, bool alerts);

uint64_t incidents_deadline(const struct incidents *all);
/* Call it in every iteration of the event loop. */
void incidents_process(struct incidents *all);

/* ---- for the webhook ---- */

/* Calls `each` for every alert that has become due. With `again` also for those that
 * were given out before and are not acknowledged. `late`: see incident.late_due. */
void incidents_take_news(struct incidents *all, bool again,
			 void (*each)(void *ctx, uint64_t row, bool late),
			 void *ctx);
/* NULL if it is gone. */
struct incident *incidents_find_row(const struct incidents *all, uint64_t row);
/* The alert about this state was acknowledged. A later state stays due. */
void incidents_told(struct incidents *all, struct incident *incident,
		    enum incident_state state);
void incidents_told_late(struct incidents *all, struct incident *incident);

#endif
