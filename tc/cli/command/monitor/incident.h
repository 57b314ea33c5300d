#ifndef TC_CLI_COMMAND_MONITOR_INCIDENT_H
#define TC_CLI_COMMAND_MONITOR_INCIDENT_H

/*
 * Incidents and blocking lock holders, as parts of other commands. Each prints
 * nothing if there are none.
 */

#include "tc/cli/client.h"

/* For treaty status. */
void print_incidents_of_server(struct cli *c);
/* For treaty tx show: whom this transaction blocks. */
void print_blocking_of(struct cli *c, const cJSON *tx);
/* Prints the databases whose waiters are unknown. Returns whether there are any. */
bool print_unwatched(struct cli *c, const cJSON *answer);

struct orphan_words {
	const char *name, *explanation;
};

/* Why an orphan's rows stay locked, by its member "reason". */
struct orphan_words orphan_words_of(const cJSON *orphan);
/* Mentions the answer's count "orphaned". Returns whether it is above 0. */
bool print_orphan_count(struct cli *c, const cJSON *answer);

#endif
