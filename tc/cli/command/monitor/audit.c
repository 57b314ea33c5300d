#include "tc/cli/commands.h"

#include "tc/cli/command/find/pages.h"
#include "tc/cli/filter.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

/*
 * treaty audit: what operators did, newest first.
 */

static void put_change_value(struct buf *out, const cJSON *value)
{
	const cJSON *item;

	if (cJSON_IsString(value))
		buf_put_text(out, cJSON_GetStringValue(value));
	else if (cJSON_IsBool(value))
		buf_put_text(out, cJSON_IsTrue(value) ? "yes" : "no");
	else if (cJSON_IsNumber(value))
		buf_printf(out, "%.0f", cJSON_GetNumberValue(value));
	else if (!cJSON_IsArray(value))
		buf_put_text(out, "none");
	cJSON_ArrayForEach(item, value)
	{
		buf_put_text(out, item == value->child ? "" : " ");
		buf_put(out, bytes_of(cJSON_GetStringValue(item)));
	}
}

/* `old` may be NULL. */
static void put_change_member(struct buf *out, const cJSON *old,
			      const cJSON *member)
{
	buf_printf(out, "%s%s: ", out->len ? ", " : "", member->string);
	if (old) {
		put_change_value(out, old);
		buf_put_text(out, " -> ");
	}
	put_change_value(out, member);
}

/* "role: viewer -> admin"; of something that was created or removed, all its members. */
static void cell_change(struct table *t, const cJSON *entry, const char *)
{
	static const char *const notes[] = { "key_id", "subscriber",
					     "password_reset", "unsigned",
					     "omitted" };
	const cJSON *change = json_member(entry, "change"), *member;
	const cJSON *before = json_member(change, "before");
	const cJSON *after = json_member(change, "after");
	const cJSON *shown = after ? after : before;
	struct buf text;

	buf_init(&text, &t->cli->arena.as_mem);
	for (size_t i = 0; i < ARRAY_LEN(notes); i++)
		if (json_member(change, notes[i]))
			put_change_member(&text, NULL,
					  json_member(change, notes[i]));
	cJSON_ArrayForEach(member, shown)
	{
		const cJSON *old =
			after ? json_member(before, member->string) : NULL;

		if (!cJSON_Compare(old, member, true))
			put_change_member(&text, old, member);
	}
	table_cell(t, buf_bytes(&text));
}

static void cell_action(struct table *t, const cJSON *entry, const char *member)
{
	table_noted(t, json_string(entry, member),
		    json_string(entry, "target"));
}

static void cell_xid(struct table *t, const cJSON *entry, const char *member)
{
	table_xid(t, json_string(entry, member),
		  json_string(entry, "business_key"));
}

static enum paint entry_paint(const cJSON *entry)
{
	return json_flag(entry, "done") ? PAINT_PLAIN : PAINT_YELLOW;
}

static void print_audit(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "TIME", "at", cell_text },
		{ "ACTOR", "actor", cell_text },
		{ "ACTION", "action", cell_action },
		{ "XID", "xid", cell_xid },
		{ "BRANCH", "branch", cell_text },
		{ "OUTCOME", "outcome", cell_text },
		{ "REASON", "reason", cell_text },
		{ "CHANGE", NULL, cell_change },
	};

	print_table(c, columns, ARRAY_LEN(columns),
		    json_member(answer, "audit"), entry_paint);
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
		if (json_member(change, "changes") &&
		    (!json_is_null(e, "xid") || !json_member(change, "name"))) {
			order_print(c, e);
		} else if (cJSON_IsObject(change)) {
			buf_put_text(&c->out, "  ");
			put_json_line(c, change);
		}
	}
}

static void print_audit_page(struct cli *c, const struct paged_list *list,
			     const cJSON *answer, bool changes)
{
	if (cJSON_GetArraySize(json_member(answer, "audit")) > 0)
		(changes ? print_changes : print_audit)(c, answer);
	else if (json_is_null(answer, "next"))
		buf_put_text(&c->out, "no entries\n");
	pages_print_end(c, list, answer);
}

int command_audit(struct cli *c, const struct args *a)
{
	const struct paged_list list = { .member = "audit",
					 .cursor = "before",
					 .from = args_text(a, "before"),
					 .limit = args_text(a, "limit") };
	struct answer answer;
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/audit");
	rc = filter_put_audit(&u, a);
	if (rc != EXIT_OK)
		return rc;
	if (c->json) {
		url_param(&u, "before", list.from);
		url_param(&u, "limit", list.limit);
	}
	rc = c->json ? ask(c, &u, NULL, &answer)
		     : pages_ask(c, &u, &list, &answer);
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &answer);
	else if (rc == EXIT_OK)
		print_audit_page(c, &list, answer.json,
				 args_flag(a, "changes"));
	if (rc == EXIT_OK &&
	    cJSON_GetArraySize(json_member(answer.json, "audit")) == 0)
		filter_report_range(c, args_text(a, "since"),
				    args_text(a, "until"), c->json);
	answer_free(&answer);
	return rc;
}
