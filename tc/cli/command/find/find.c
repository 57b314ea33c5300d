#include "tc/cli/commands.h"

#include "tc/cli/command/find/pages.h"
#include "tc/cli/options.h"
#include "tc/cli/table.h"
#include "tc/cli/terms.h"

/*
 * treaty find TEXT: active and completed transactions by xid, last digits, business key
 * or name.
 */

static void print_matches(struct cli *c, const cJSON *rows)
{
	static const char *const heads[] = { "XID",  "STATUS", "STARTED",
					     "NAME", "KEY",    "MATCHED" };
	static const char *const members[] = { "xid",          "status",
					       "began_at",     "name",
					       "business_key", "matched" };
	const cJSON *tx;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(tx, rows)
	{
		for (size_t i = 0; i < ARRAY_LEN(members); i++)
			if (strcmp(members[i], "status") == 0)
				table_noted(&t, json_string(tx, "status"),
					    bytes_of(terms_forced_end(tx)));
			else
				table_cell(&t, json_string(tx, members[i]));
		if (json_flag(tx, "hung"))
			table_row_paint(&t, PAINT_RED);
		else if (*terms_forced_end(tx))
			table_row_paint(&t, PAINT_YELLOW);
	}
	table_print_transactions(&t);
}

static int print_search(struct cli *c, const struct paged_list *list,
			const cJSON *answer, bool quiet)
{
	const cJSON *rows = json_member(answer, list->member), *tx;
	bool ended = json_is_null(answer, "next");
	bool found = cJSON_GetArraySize(rows) > 0;

	if (c->json) {
		put_json_line(c, answer);
	} else if (quiet) {
		cJSON_ArrayForEach(tx, rows)
		{
			put_safe(&c->out, json_string(tx, "xid"));
			buf_put_char(&c->out, '\n');
		}
		if (!ended)
			complain(
				"there may be more; raise --limit, or omit --quiet to see how to continue");
	} else {
		if (found)
			print_matches(c, rows);
		else if (ended)
			buf_put_text(&c->out, "no transaction matches\n");
		pages_print_end(c, list, answer);
	}
	return found ? EXIT_OK : ended ? EXIT_NOT_FOUND : EXIT_FAILED;
}

int command_find(struct cli *c, int argc, char **argv)
{
	struct paged_list list = { .member = "transactions",
				   .cursor = "after" };
	bool quiet = false;
	const struct option options[] = {
		{ "after", 0, &list.from, NULL },
		{ "limit", 'n', &list.limit, NULL },
		{ "quiet", 'q', NULL, &quiet },
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options),
			  .words_min = 1,
			  .words_max = 1 };
	struct answer answer;
	struct url u;
	int rc;

	if (!args_begin(c, "find", &a, &rc))
		return rc;
	url_init(&u, c, "/api/v1/search");
	url_param(&u, "q", a.words[0]);
	rc = pages_ask(c, &u, &list, &answer);
	if (rc == EXIT_OK)
		rc = print_search(c, &list, answer.json, quiet);
	answer_free(&answer);
	return rc;
}
