#include "tc/cli/commands.h"

#include "tc/cli/command/operator/job.h"
#include "tc/cli/filter.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"

/*
 * treaty tx retry, stop, resume, commit, rollback, give-up, delete: of one
 * transaction, of one of its branches, or of all that match.
 */

static int about_one(struct order *o, const char *xid, const char *branch)
{
	order_path(o, "transactions");
	order_path(o, xid);
	if (branch) {
		order_path(o, "branches");
		order_path(o, branch);
	}
	order_path(o, o->what);
	return order_run(o);
}

static int usage(const struct order *o, const char *what)
{
	complain("%s; see treaty %s --help", what, o->command);
	return EXIT_USAGE;
}

static int operate(struct cli *c, const struct args *a, enum care care)
{
	const char *branch =
		args_has(a, "branch") ? args_text(a, "branch") : NULL;
	const bool all = args_flag(a, "all-matching");
	const struct filter filter = filter_of(a);
	struct order o;

	order_begin(&o, c, a, care);
	if (all == (a->n_words == 1))
		return usage(&o, "pass an XID, or --all-matching with filters");
	if (all && (branch || o.revision))
		return usage(&o, "--branch and --revision apply to a single "
				 "transaction");
	if (!all && filter_given(&filter))
		return usage(&o, "filters require --all-matching");
	return all ? job_run_all(&o, &filter)
		   : about_one(&o, a->words[0], branch);
}

/* retry, stop, resume */
int command_steer(struct cli *c, const struct args *a)
{
	return operate(c, a, CARE_NONE);
}

/* commit, rollback, give-up, delete */
int command_decide(struct cli *c, const struct args *a)
{
	return operate(c, a, CARE_SURE);
}
