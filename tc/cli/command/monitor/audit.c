#include "tc/cli/commands.h"

#include "tc/cli/client.h"
#include "tc/cli/options.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

/*
 * treaty audit: what operators did, newest first.
 */

static void print_audit(struct cli *c, const cJSON *answer)
{
	static const char *const heads[] = { "TIME",  "ACTOR",  "ACTION",
					     "XID",   "BRANCH", "OUTCOME",
					     "REASON" };
	const cJSON *entries = json_member(answer, "audit"), *e;
	struct table t;

	if (cJSON_GetArraySize(entries) == 0 && json_is_null(answer, "next")) {
		buf_put_text(&c->out, "no entries\n");
		return;
	}
	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(e, entries)
	{
		table_cell(&t, json_string(e, "at"));
		table_cell(&t, json_string(e, "actor"));
		table_cell(&t, json_string(e, "action"));
		table_cell(&t, json_string(e, "xid"));
		table_cell(&t, json_string(e, "branch"));
		table_cell(&t, json_string(e, "outcome"));
		table_cell(&t, json_string(e, "reason"));
		if (!json_flag(e, "done"))
			table_row_paint(&t, PAINT_YELLOW);
	}
	table_print(&t);
	print_next(c, answer, "before");
}

/* Each with what it changed, in the coordinator's words. */
static void print_changes(struct cli *c, const cJSON *answer)
{
	static const char *const members[] = { "at",    "actor",  "action",
					       "xid",   "branch", "outcome",
					       "reason" };
	const cJSON *e;

	cJSON_ArrayForEach(e, json_member(answer, "audit"))
	{
		const cJSON *change = json_member(e, "change");

		for (size_t i = 0; i < ARRAY_LEN(members); i++) {
			struct bytes text = json_string(e, members[i]);

			if (text.len > 0 && i > 0)
				buf_put_text(&c->out, "  ");
			put_safe(&c->out, text);
		}
		buf_put_char(&c->out, '\n');
		if (json_member(change, "changes")) {
			order_print(c, e);
		} else if (cJSON_IsObject(change)) {
			buf_put_text(&c->out, "  ");
			put_json_line(c, change);
		}
	}
	print_next(c, answer, "before");
}

int command_audit(struct cli *c, int argc, char **argv)
{
	const char *actor = NULL, *action = NULL, *xid = NULL;
	const char *before = NULL, *limit = NULL;
	bool changes = false;
	const struct option options[] = {
		{ "actor", 0, &actor, NULL },
		{ "action", 0, &action, NULL },
		{ "xid", 0, &xid, NULL },
		{ "before", 0, &before, NULL },
		{ "limit", 'n', &limit, NULL },
		{ "changes", 0, NULL, &changes },
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options) };
	struct url u;
	int rc;

	if (!args_begin(c, "audit", &a, &rc))
		return rc;
	url_init(&u, c, "/api/v1/audit");
	url_param(&u, "actor", actor);
	url_param(&u, "action", action);
	url_param(&u, "xid", xid);
	url_param(&u, "before", before);
	url_param(&u, "limit", limit);
	return show_answer(c, &u, changes ? print_changes : print_audit);
}
