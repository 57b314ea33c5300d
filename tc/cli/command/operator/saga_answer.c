#include "tc/cli/commands.h"

#include "tc/cli/command/given.h"
#include "tc/cli/options.h"
#include "tc/cli/say.h"

/*
 * treaty saga complete, refuse: the answer to a step that waits for one.
 */

static int answer(struct cli *c, const char *command, const char *member,
		  int argc, char **argv)
{
	bool complete = strcmp(member, "result") == 0;
	const char *task = NULL, *given = NULL, *key = NULL, *machine = NULL;
	const char *step;
	struct order o;
	const struct option options[] = {
		ORDER_OPTIONS(&o),
		{ "task", 't', &task, NULL },
		{ member, 0, &given, NULL },
		{ "business-key", 0, &key, NULL },
		{ "machine", 0, &machine, NULL },
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options),
			  .words_min = 0,
			  .words_max = 2 };
	int rc;

	order_init(&o, c, command, CARE_SEEN);
	if (!args_begin(c, command, &a, &rc))
		return rc;
	if (key ? a.n_words > 1 : a.n_words == 0 || machine) {
		complain("specify the saga either by its xid or with "
			 "--business-key KEY [--machine NAME]; see treaty %s "
			 "--help",
			 command);
		return EXIT_USAGE;
	}
	step = a.n_words == (key ? 1 : 2) ? a.words[a.n_words - 1] : NULL;
	if (!step == !task) {
		complain("specify the step either by name or with --task N; "
			 "see treaty %s --help",
			 command);
		return EXIT_USAGE;
	}
	order_path(&o, "sagas");
	if (!key)
		order_path(&o, a.words[0]);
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

int command_saga_complete(struct cli *c, int argc, char **argv)
{
	return answer(c, "saga complete", "result", argc, argv);
}

int command_saga_refuse(struct cli *c, int argc, char **argv)
{
	return answer(c, "saga refuse", "error", argc, argv);
}
