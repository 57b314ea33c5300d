#include "tc/cli/commands.h"

#include "tc/cli/command/find/pages.h"
#include "tc/cli/table.h"
#include "tc/cli/terms.h"

/*
 * treaty find TEXT: active and completed transactions by xid, last digits, business key
 * or name, and the holders of locks by a row's key.
 */

static bool has_xid(const cJSON *rows, const cJSON *end, struct bytes xid)
{
	for (const cJSON *row = rows ? rows->child : NULL; row != end;
	     row = row->next)
		if (bytes_equal(json_string(row, "xid"), xid))
			return true;
	return false;
}

/* One row for each holder that is not among `rows`, with its first matching lock. */
static void put_holders(struct table *t, const cJSON *rows, const cJSON *locks)
{
	const cJSON *lock;

	cJSON_ArrayForEach(lock, locks)
	{
		const struct bytes xid = json_string(lock, "xid");
		struct buf matched;

		if (has_xid(rows, NULL, xid) || has_xid(locks, lock, xid))
			continue;
		buf_init(&matched, &t->cli->arena.as_mem);
		buf_put_text(&matched, "lock ");
		buf_put(&matched, json_string(lock, "key"));
		table_cell(t, xid);
		table_cell(t, json_string(lock, "status"));
		table_cell(t, BYTES(""));
		table_cell(t, json_string(lock, "name"));
		table_cell(t, json_string(lock, "business_key"));
		table_cell(t, buf_bytes(&matched));
		if (json_flag(lock, "hung"))
			table_row_paint(t, PAINT_RED);
	}
}

static void print_matches(struct cli *c, const cJSON *rows, const cJSON *locks)
{
	static const struct table_column columns[] = {
		{ "XID", "xid", cell_text },
		{ "STATUS", "status", cell_status },
		{ "STARTED", "began_at", cell_text },
		{ "NAME", "name", cell_text },
		{ "KEY", "business_key", cell_text },
		{ "MATCHED", "matched", cell_text },
	};
	const cJSON *tx;
	struct table t;

	table_init_columns(&t, c, columns, ARRAY_LEN(columns));
	cJSON_ArrayForEach(tx, rows)
	{
		table_add_row(&t, tx);
		if (json_flag(tx, "hung"))
			table_row_paint(&t, PAINT_RED);
		else if (*terms_forced_end(tx))
			table_row_paint(&t, PAINT_YELLOW);
	}
	put_holders(&t, rows, locks);
	table_print_transactions(&t);
}

static int print_search(struct cli *c, const struct paged_list *list,
			const cJSON *answer, const cJSON *held, bool quiet)
{
	const cJSON *locks = json_member(held, "locks");
	const cJSON *rows = json_member(answer, list->member), *tx;
	bool ended = json_is_null(answer, "next");
	bool found = cJSON_GetArraySize(rows) + cJSON_GetArraySize(locks) > 0;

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
			print_matches(c, rows, locks);
		else if (ended)
			buf_put_text(&c->out, "no transaction matches\n");
		pages_print_end(c, list, answer);
		if (held && !json_is_null(held, "next"))
			complain(
				"more locks may match; see treaty lock list --key");
	}
	return found ? EXIT_OK : ended ? EXIT_NOT_FOUND : EXIT_FAILED;
}

static int ask_for_locks(struct cli *c, const char *key, struct answer *out)
{
	const struct paged_list list = { .member = "locks", .cursor = "after" };
	struct url u;

	url_init(&u, c, "/api/v1/locks");
	url_param(&u, "key", key);
	return pages_ask(c, &u, &list, out);
}

int command_find(struct cli *c, const struct args *a)
{
	const struct paged_list list = { .member = "transactions",
					 .cursor = "after",
					 .from = args_text(a, "after"),
					 .limit = args_text(a, "limit") };
	const bool quiet = args_flag(a, "quiet");
	struct answer answer, held = { 0 };
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/search");
	url_param(&u, "q", a->words[0]);
	rc = pages_ask(c, &u, &list, &answer);
	/* A script may act on every xid, so it gets none that only holds a similar key. */
	if (rc == EXIT_OK && !quiet && !c->json && !list.from)
		rc = ask_for_locks(c, a->words[0], &held);
	if (rc == EXIT_OK)
		rc = print_search(c, &list, answer.json, held.json, quiet);
	answer_free(&held);
	answer_free(&answer);
	return rc;
}
