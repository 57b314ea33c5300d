#ifndef SAMPLES_CHECKOUT_EVENTS_PARCELS_H
#define SAMPLES_CHECKOUT_EVENTS_PARCELS_H

/*
 * What each way by which events come has in common: the work, in one local
 * transaction with the barrier, and a thread that waits for events.
 */

#include "samples/checkout/common/app.h"

extern const struct mode parcels_amqp, parcels_nats;

/*
 * Pack the parcel of the order in `payload`, once for each `id`, which is
 * treaty-relay's "XID/BRANCH/action". True: it is packed, now or earlier, and the
 * broker may be told. Tries until it works, or until the program ends: false.
 */
bool parcels_pack(struct app *app, const char *id, const char *payload,
		  size_t len);

/* If the events' URL begins with that scheme, have a thread call `take` again and
 * again until parcels_end(); it takes events for a moment, or connects anew. False
 * after printing why not. */
bool parcels_begin(struct app *app, const char *scheme,
		   void (*take)(struct app *app));
void parcels_end(void);
bool parcels_ending(void);
/* After something has gone wrong. */
void parcels_pause(void);

#endif
