#ifndef TC_CLI_FILTER_H
#define TC_CLI_FILTER_H

/*
 * Which transactions are meant: the options of lists, and of orders to many.
 */

#include "tc/cli/client.h"
#include "tc/cli/options.h"

#define TOTAL_MAX 100000 /* the coordinator counts no further */

struct filter {
	const char *status, *kind, *mode, *application, *resource, *name;
	const char *business_key, *text, *min_age, *max_age, *limit;
	const char *since, *until, *incident, *error;
	bool hung, late, attention, stopped, in_doubt;
};

/* From the options of FILTER_HELP, and --limit. */
struct filter filter_of(const struct args *a);
/* Something besides the limit. */
bool filter_given(const struct filter *f);
/* Everything but the limit, as the query of a list. EXIT_OK, or EXIT_USAGE
 * after saying what is wrong. */
MUST_CHECK int filter_put(struct url *u, const struct filter *f);

/* The same for the audit log, from the options of AUDIT_HELP. */
MUST_CHECK int filter_put_audit(struct url *u, const struct args *a);

/* After an empty result: says how --since and --until were understood, if either is given.
 * It goes to standard error if a program reads the output, as in a pipe. */
void filter_report_range(struct cli *c, const char *since, const char *until,
			 bool for_program);

#endif
