#ifndef TC_CLI_FILTER_H
#define TC_CLI_FILTER_H

/*
 * Which transactions are meant: the options of lists, and of orders to many.
 */

#include "tc/cli/client.h"

#define TOTAL_MAX 100000 /* the coordinator counts no further */

struct filter {
	const char *status, *kind, *mode, *application, *resource, *name;
	const char *business_key, *text, *min_age, *max_age, *limit;
	const char *since, *until, *incident, *error;
	bool hung, late, attention, stopped, in_doubt;
};

#define FILTER_OPTIONS(f)                                                      \
	{ "status", 0, &(f)->status, NULL }, { "kind", 0, &(f)->kind, NULL },  \
		{ "mode", 0, &(f)->mode, NULL },                               \
		{ "application", 0, &(f)->application, NULL },                 \
		{ "resource", 0, &(f)->resource, NULL },                       \
		{ "name", 0, &(f)->name, NULL },                               \
		{ "business-key", 0, &(f)->business_key, NULL },               \
		{ "text", 0, &(f)->text, NULL },                               \
		{ "error", 0, &(f)->error, NULL },                             \
		{ "min-age", 0, &(f)->min_age, NULL },                         \
		{ "max-age", 0, &(f)->max_age, NULL },                         \
		{ "since", 0, &(f)->since, NULL },                             \
		{ "until", 0, &(f)->until, NULL },                             \
		{ "incident", 0, &(f)->incident, NULL },                       \
		{ "limit", 'n', &(f)->limit, NULL },                           \
		{ "hung", 0, NULL, &(f)->hung },                               \
		{ "attention", 0, NULL, &(f)->attention },                     \
		{ "in-doubt", 0, NULL, &(f)->in_doubt },                       \
		{ "late", 0, NULL, &(f)->late },                               \
	{                                                                      \
		"stopped", 0, NULL, &(f)->stopped                              \
	}

void filter_init(struct filter *f);
/* Something besides the limit. */
bool filter_given(const struct filter *f);
/* Everything but the limit, as the query of a list. EXIT_OK, or EXIT_USAGE
 * after saying what is wrong. */
MUST_CHECK int filter_put(struct url *u, const struct filter *f);

/* Which entries of the audit log are meant. */
struct audit_options {
	const char *actor, *action, *xid, *since, *until;
};

#define AUDIT_OPTIONS(f)                                                       \
	{ "actor", 0, &(f)->actor, NULL },                                     \
		{ "action", 0, &(f)->action, NULL },                           \
		{ "xid", 0, &(f)->xid, NULL },                                 \
		{ "since", 0, &(f)->since, NULL },                             \
	{                                                                      \
		"until", 0, &(f)->until, NULL                                  \
	}

/* As filter_put(). */
MUST_CHECK int filter_put_audit(struct url *u, const struct audit_options *f);

/* After an empty result: says how --since and --until were understood, if either is given.
 * It goes to standard error if a program reads the output, as in a pipe. */
void filter_report_range(struct cli *c, const char *since, const char *until,
			 bool for_program);

#endif
