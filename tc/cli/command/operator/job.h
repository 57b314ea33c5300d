#ifndef TC_CLI_COMMAND_OPERATOR_JOB_H
#define TC_CLI_COMMAND_OPERATOR_JOB_H

/*
 * `--all-matching` as a job of the coordinator: a dry run, the confirmation, and then the
 * action on exactly the transactions that the dry run counted.
 */

#include "tc/cli/filter.h"
#include "tc/cli/order.h"

/* EXIT_PARTIAL: some were refused, or the job was cancelled.
 * EXIT_FAILED: its outcome is not known. */
MUST_CHECK int job_run_all(struct order *o, const struct filter *filter);

#endif
