#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/help.h"
#include "tc/cli/options.h"
#include "tc/cli/order.h"
#include "tc/cli/table.h"

/*
 * treaty message dead, cancel, replay, give-up. (list and show are those of
 * transactions.)
 */

static void print_letters(struct cli *c, const cJSON *answer)
{
	static const char *const heads[] = { "XID",         "BRANCH",
					     "DESTINATION", "TOPIC",
					     "NAME",        "ATTEMPTS",
					     "LAST ERROR" };
	const cJSON *letters = json_member(answer, "dead_letters"), *l;
	struct table t;

	if (cJSON_GetArraySize(letters) == 0)
		buf_put_text(&c->out, "no dead letters\n");
	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(l, letters)
	{
		table_cell(&t, json_string(l, "xid"));
		table_cell(&t, json_string(l, "branch"));
		table_cell(&t, json_string(l, "resource"));
		table_cell(&t, json_string(l, "topic"));
		table_cell(&t, json_string(l, "name"));
		table_count(&t, json_count(l, "attempts"));
		table_cell(&t, json_string(l, "last_error"));
	}
	if (t.n_cells > 0)
		table_print_transactions(&t);
	print_next(c, answer, "after");
}

int command_message_dead(struct cli *c, int argc, char **argv)
{
	const char *after = NULL, *limit = NULL;
	const struct option options[] = {
		{ "after", 0, &after, NULL },
		{ "limit", 'n', &limit, NULL },
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options) };
	int rc = args_parse(c, "message dead", &a);
	struct answer answer;
	struct url u;

	if (rc != EXIT_OK)
		return rc;
	if (c->help) {
		print_help(c, "message dead");
		return EXIT_OK;
	}
	url_init(&u, c, "/api/v1/dead-letters");
	url_param(&u, "after", after);
	url_param(&u, "limit", limit);
	rc = ask(c, &u, NULL, &answer);
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &answer);
	else if (rc == EXIT_OK)
		print_letters(c, answer.json);
	answer_free(&answer);
	return rc;
}

int command_message_cancel(struct cli *c, int argc, char **argv)
{
	const char *reason = NULL;
	bool remaining = false;
	const struct option options[] = {
		{ "reason", 0, &reason, NULL },
		{ "remaining", 0, NULL, &remaining },
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options),
			  .words_min = 1,
			  .words_max = 1 };
	struct answer answer;
	struct buf body;
	struct json j;
	struct url u;
	int rc;

	if (!args_begin(c, "message cancel", &a, &rc))
		return rc;
	url_init(&u, c, "/api/v1/messages");
	url_segment(&u, a.words[0]);
	url_segment(&u, "cancel");
	buf_init(&body, &c->arena.as_mem);
	json_init(&j, &body);
	json_object(&j, NULL);
	json_text_or_null(&j, "why", bytes_of(reason));
	if (remaining)
		json_bool(&j, "remaining", true);
	json_end(&j);
	rc = ask(c, &u, &body, &answer);
	if (rc == EXIT_OK && c->json) {
		answer_pass(c, &answer);
	} else if (rc == EXIT_OK) {
		put_safe(&c->out, json_string(answer.json, "xid"));
		buf_put_text(&c->out,
			     remaining ? ": remaining deliveries cancelled\n"
				       : ": cancelled\n");
	}
	answer_free(&answer);
	return rc;
}

/* What is done about a dead letter. */
static int settle(struct cli *c, const char *command, enum care care, int argc,
		  char **argv)
{
	struct order o;
	const struct option options[] = { ORDER_OPTIONS(&o) };
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ORDER_OPTIONS_N,
			  .words_min = 2,
			  .words_max = 2 };
	int rc;

	order_init(&o, c, command, care);
	if (!args_begin(c, command, &a, &rc))
		return rc;
	order_path(&o, "dead-letters");
	order_path(&o, a.words[0]);
	order_path(&o, a.words[1]);
	order_path(&o, o.what);
	return order_run(&o);
}

int command_message_replay(struct cli *c, int argc, char **argv)
{
	return settle(c, "message replay", CARE_NONE, argc, argv);
}

int command_message_give_up(struct cli *c, int argc, char **argv)
{
	return settle(c, "message give-up", CARE_SURE, argc, argv);
}
