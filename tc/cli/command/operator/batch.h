#ifndef TC_CLI_COMMAND_OPERATOR_BATCH_H
#define TC_CLI_COMMAND_OPERATOR_BATCH_H

/*
 * The same order to all transactions that a filter finds. That is a job (job.h). For a
 * coordinator older than 0.3.0 it is one request each, for up to 1,000 transactions.
 *
 * Rules without jobs
 * ------------------
 *  - What was listed and shown is what is ordered, one by one, each with the
 *    revision that the list said: who changed since, or came later, is left
 *    alone.
 *  - It goes on after a refusal, and stops when the coordinator cannot be
 *    reached. Each has its line in the end.
 */

#include "tc/cli/filter.h"
#include "tc/cli/order.h"

/* EXIT_OK: all did; EXIT_PARTIAL: some were refused or left out; EXIT_FAILED: of some it is
 * not known; EXIT_UNREACHABLE: the last ones were not asked. */
MUST_CHECK int batch_run(struct order *o, const struct filter *filter);

#endif
