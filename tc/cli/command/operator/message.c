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
	static const struct table_column columns[] = {
		{ "XID", "xid", cell_text },
		{ "BRANCH", "branch", cell_text },
		{ "DESTINATION", "resource", cell_text },
		{ "TOPIC", "topic", cell_text },
		{ "NAME", "name", cell_text },
		{ "ATTEMPTS", "attempts", cell_count },
		{ "LAST ERROR", "last_error", cell_text },
	};
	const cJSON *letters = json_member(answer, "dead_letters"), *l;
	struct table t;

	if (cJSON_GetArraySize(letters) == 0)
		buf_put_text(&c->out, "no dead letters\n");
	table_init_columns(&t, c, columns, ARRAY_LEN(columns));
	cJSON_ArrayForEach(l, letters) table_add_row(&t, l);
	if (t.n_cells > 0)
		table_print_transactions(&t);
	print_next(c, answer, "after");
}

int command_message_dead(struct cli *c, const struct args *a)
{
	struct url u;

	url_init(&u, c, "/api/v1/dead-letters");
	url_param(&u, "after", args_text(a, "after"));
	url_param(&u, "limit", args_text(a, "limit"));
	return show_answer(c, &u, print_letters);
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
