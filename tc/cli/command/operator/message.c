#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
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

int command_message_dead(struct cli *c, const struct args *a)
{
	int rc;
	struct answer answer;
	struct url u;

	url_init(&u, c, "/api/v1/dead-letters");
	url_param(&u, "after", args_text(a, "after"));
	url_param(&u, "limit", args_text(a, "limit"));
	rc = ask(c, &u, NULL, &answer);
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &answer);
	else if (rc == EXIT_OK)
		print_letters(c, answer.json);
	answer_free(&answer);
	return rc;
}

int command_message_cancel(struct cli *c, const struct args *a)
{
	const bool remaining = args_flag(a, "remaining");
	struct answer answer;
	struct buf body;
	struct json j;
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/messages");
	url_segment(&u, a->words[0]);
	url_segment(&u, "cancel");
	buf_init(&body, &c->arena.as_mem);
	json_init(&j, &body);
	json_object(&j, NULL);
	json_text_or_null(&j, "why", bytes_of(args_text(a, "reason")));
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
static int settle(struct cli *c, const struct args *a, enum care care)
{
	struct order o;

	order_begin(&o, c, a, care);
	order_path(&o, "dead-letters");
	order_path(&o, a->words[0]);
	order_path(&o, a->words[1]);
	order_path(&o, o.what);
	return order_run(&o);
}

int command_message_replay(struct cli *c, const struct args *a)
{
	return settle(c, a, CARE_NONE);
}

int command_message_give_up(struct cli *c, const struct args *a)
{
	return settle(c, a, CARE_SURE);
}
