#include "tc/cli/commands.h"

#include "tc/cli/command/operator/job.h"
#include "tc/cli/filter.h"
#include "tc/cli/options.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"

/*
 * treaty tx retry, stop, resume, commit, rollback, give-up, delete: of one
 * transaction, of one of its branches, or of all that match.
 */

static const struct operation {
	const char *command;
	enum care care;
	bool branches; /* may be about one */
} operations[] = {
	{ "tx retry", CARE_NONE, true },     { "tx stop", CARE_NONE, true },
	{ "tx resume", CARE_NONE, true },    { "tx commit", CARE_SURE, false },
	{ "tx rollback", CARE_SURE, false }, { "tx give-up", CARE_SURE, true },
	{ "tx delete", CARE_SURE, false },
};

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

static int operate(struct cli *c, const struct operation *op, int argc,
		   char **argv)
{
	const char *branch = NULL;
	bool all = false;
	struct filter filter;
	struct order o;
	const struct option options[] = {
		ORDER_OPTIONS(&o),
		{ "all-matching", 0, NULL, &all },
		FILTER_OPTIONS(&filter),
		{ "branch", 'b', &branch, NULL }, /* the last one */
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options) - !op->branches,
			  .words_max = 1 };
	int rc;

	filter_init(&filter);
	order_init(&o, c, op->command, op->care);
	if (!args_begin(c, op->command, &a, &rc))
		return rc;
	if (all == (a.n_words == 1))
		return usage(&o, "pass an XID, or --all-matching with filters");
	if (all && (branch || o.revision))
		return usage(&o, "--branch and --revision apply to a single "
				 "transaction");
	if (!all && filter_given(&filter))
		return usage(&o, "filters require --all-matching");
	return all ? job_run_all(&o, &filter)
		   : about_one(&o, a.words[0], branch);
}

int command_retry(struct cli *c, int argc, char **argv)
{
	return operate(c, &operations[0], argc, argv);
}

int command_stop(struct cli *c, int argc, char **argv)
{
	return operate(c, &operations[1], argc, argv);
}

int command_resume(struct cli *c, int argc, char **argv)
{
	return operate(c, &operations[2], argc, argv);
}

int command_commit(struct cli *c, int argc, char **argv)
{
	return operate(c, &operations[3], argc, argv);
}

int command_rollback(struct cli *c, int argc, char **argv)
{
	return operate(c, &operations[4], argc, argv);
}

int command_give_up(struct cli *c, int argc, char **argv)
{
	return operate(c, &operations[5], argc, argv);
}

int command_delete(struct cli *c, int argc, char **argv)
{
	return operate(c, &operations[6], argc, argv);
}
