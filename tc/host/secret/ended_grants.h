#ifndef TC_HOST_SECRET_ENDED_GRANTS_H
#define TC_HOST_SECRET_ENDED_GRANTS_H

/*
 * Warns of the tokens and keys that were stored before work had owners.
 *
 * Up to release 0.10.0 they reached the work of every service. Now they reach only their own, so
 * a service that relied on that is refused. Each warning has the command that grants it again.
 * Nothing is stored, so every leader repeats the warning until the credential is set or replaced.
 */

#include "tc/door/door.h"

/* Call after the store's last row. */
void ended_grants_log(const struct door_port *port);

#endif
