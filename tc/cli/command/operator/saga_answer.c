#include "tc/cli/commands.h"

#include "tc/cli/command/given.h"
#include "tc/cli/say.h"

/*
 * treaty saga complete, refuse: the answer to a step that waits for one.
 */

static int answer(struct cli *c, const struct args *a, const char *member)
{
	bool complete = strcmp(member, "result") == 0;
	const char *task = args_text(a, "task");
	const char *given = args_text(a, member);
	const char *key = args_text(a, "business-key");
	const char *machine = args_text(a, "machine");
	const char *step;
	struct order o;
	int rc = EXIT_OK;

	order_begin(&o, c, a, CARE_SEEN);
	if (key ? a->n_words > 1 : a->n_words == 0 || machine) {
		complain("specify the saga either by its xid or with "
			 "--business-key KEY [--machine NAME]; see treaty %s "
			 "--help",
			 a->command);
		return EXIT_USAGE;
	}
	step = a->n_words == (key ? 1 : 2) ? a->words[a->n_words - 1] : NULL;
	if (!step == !task) {
		complain("specify the step either by name or with --task N; "
			 "see treaty %s --help",
			 a->command);
		return EXIT_USAGE;
	}
	order_path(&o, "sagas");
	if (!key)
		order_path(&o, a->words[0]);
	order_path(&o, o.what);
	if (key)
		order_text(&o, "business_key", key);
	if (machine)
		order_text(&o, "machine", machine);
	if (step)
		order_text(&o, "step", step);
	if (!give_task(&o, task))
		return EXIT_USAGE;
	if (complete)
		rc = give_json(&o, member, given);
	else if (given)
		order_text(&o, member, given);
	return rc == EXIT_OK ? order_run(&o) : rc;
}

int command_saga_complete(struct cli *c, const struct args *a)
{
	return answer(c, a, "result");
}

int command_saga_refuse(struct cli *c, const struct args *a)
{
	return answer(c, a, "error");
}
