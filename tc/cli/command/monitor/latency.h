#ifndef TC_CLI_COMMAND_MONITOR_LATENCY_H
#define TC_CLI_COMMAND_MONITOR_LATENCY_H

/*
 * How long requests, phase two and syncs take, since the coordinator started.
 */

#include "tc/cli/client.h"

/* Ask for it, and print a table. */
MUST_CHECK int print_latencies(struct cli *c);

#endif
