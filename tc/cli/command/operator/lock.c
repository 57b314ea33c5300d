#include "tc/cli/commands.h"

#include "tc/cli/client.h"
#include "tc/cli/command/monitor/incident.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

/*
 * treaty lock list, waits, release.
 */

static void print_locks(struct cli *c, const cJSON *answer)
{
	static const char *const heads[] = { "RESOURCE", "KEY",    "HELD BY",
					     "BRANCH",   "STATUS", "HELD FOR",
					     "WAITERS",  "MODE" };
	const cJSON *locks = json_member(answer, "locks"), *l;
	struct table t;

	if (cJSON_GetArraySize(locks) == 0 && json_is_null(answer, "next")) {
		if (!print_orphan_count(c, answer))
			buf_put_text(&c->out, "no global locks\n");
		return;
	}
	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(l, locks)
	{
		table_noted(&t, json_string(l, "resource"),
			    json_string(l, "database"));
		table_cell(&t, json_string(l, "key"));
		table_cell(&t, json_string(l, "xid"));
		table_cell(&t, json_string(l, "branch"));
		table_cell(&t, json_string(l, "status"));
		table_span(&t, json_count(l, "age_ms"));
		table_count(&t, json_count(l, "waiters"));
		table_cell(&t, json_flag(l, "shared") ? BYTES("shared")
						      : BYTES("exclusive"));
		if (json_flag(l, "hung"))
			table_row_paint(&t, PAINT_RED);
		else if (json_count(l, "waiters") > 0)
			table_row_paint(&t, PAINT_YELLOW);
	}
	table_print(&t);
	print_next(c, answer, "after");
	(void)print_orphan_count(c, answer);
}

int command_lock_list(struct cli *c, const struct args *a)
{
	struct url u;

	url_init(&u, c, "/api/v1/locks");
	url_param(&u, "resource", args_text(a, "resource"));
	url_param(&u, "key", args_text(a, "key"));
	url_param(&u, "waited_for", args_flag(a, "waited-for") ? "true" : NULL);
	url_param(&u, "after", args_text(a, "after"));
	url_param(&u, "limit", args_text(a, "limit"));
	return show_answer(c, &u, print_locks);
}

static void print_edges(struct cli *c, const cJSON *edges)
{
	static const char *const heads[] = { "WAITER",   "BLOCKED BY",
					     "BLOCKER",  "RESOURCE",
					     "KEY",      "WAITED",
					     "TIME LEFT" };
	const cJSON *e;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(e, edges)
	{
		table_xid(&t, json_string(e, "waiter"),
			  json_string(e, "waiter_label"));
		table_xid(&t, json_string(e, "holder"),
			  json_string(e, "holder_label"));
		table_cell(&t, !json_flag(e, "held") ? BYTES("earlier waiter")
			       : json_count(e, "holders") > 1
				       ? BYTES("shared holder")
				       : BYTES("holder"));
		table_noted(&t, json_string(e, "resource"),
			    json_string(e, "database"));
		table_cell(&t, json_string(e, "key"));
		table_span(&t, json_count(e, "waited_ms"));
		table_span(&t, json_count(e, "left_ms"));
	}
	table_print(&t);
}

static void print_sessions(struct cli *c, const cJSON *sessions)
{
	static const char *const heads[] = {
		"PID",      "USER",  "APPLICATION", "TRANSACTION", "BLOCKED BY",
		"RESOURCE", "TABLE", "WAITED",      "ROW"
	};
	const cJSON *s;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(s, sessions)
	{
		table_count(&t, json_count(s, "pid"));
		table_cell(&t, json_string(s, "user"));
		table_cell(&t, json_string(s, "application"));
		table_cell(&t, json_flag(s, "global") ? BYTES("global")
						      : BYTES("local"));
		table_xid(&t, json_string(s, "holder"),
			  json_string(s, "holder_label"));
		table_noted(&t, json_string(s, "resource"),
			    json_string(s, "database"));
		table_cell(&t, json_string(s, "table"));
		table_span(&t, json_count(s, "waited_ms"));
		table_cell(&t, json_string(s, "key"));
	}
	table_print(&t);
}

static void print_blocked(struct cli *c, const cJSON *blocked)
{
	static const char *const heads[] = { "WAITER",     "SESSION",
					     "BLOCKED BY", "ITS SESSION",
					     "RESOURCE",   "TABLE",
					     "WAITED" };
	const cJSON *b;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(b, blocked)
	{
		struct buf holder;

		buf_init(&holder, &c->arena.as_mem);
		buf_printf(&holder, "%llu%s",
			   (unsigned long long)json_count(b, "holder_session"),
			   json_flag(b, "holder_idle") ? " (idle)" : "");
		table_xid(&t, json_string(b, "waiter"),
			  json_string(b, "waiter_label"));
		table_count(&t, json_count(b, "session"));
		table_xid(&t, json_string(b, "holder"),
			  json_string(b, "holder_label"));
		table_cell(&t, buf_bytes(&holder));
		table_noted(&t, json_string(b, "resource"),
			    json_string(b, "database"));
		table_cell(&t, json_string(b, "table"));
		table_span(&t, json_count(b, "waited_ms"));
	}
	table_print(&t);
}

static void print_waits(struct cli *c, const cJSON *answer)
{
	static const struct {
		const char *member;
		void (*print)(struct cli *c, const cJSON *rows);
	} tables[] = { { "edges", print_edges },
		       { "sessions", print_sessions },
		       { "blocked", print_blocked } };
	bool has_waits = false;

	for (size_t i = 0; i < ARRAY_LEN(tables); i++) {
		const cJSON *rows = json_member(answer, tables[i].member);

		if (cJSON_GetArraySize(rows) == 0)
			continue;
		if (has_waits)
			buf_put_char(&c->out, '\n');
		tables[i].print(c, rows);
		has_waits = true;
	}
	if (!print_unwatched(c, answer) && !has_waits)
		buf_put_text(&c->out, "no lock waits\n");
	if (json_flag(answer, "more"))
		buf_put_text(&c->out, "only the longest waits are shown\n");
}

int command_lock_waits(struct cli *c, const struct args *)
{
	struct url u;

	url_init(&u, c, "/api/v1/waits");
	return show_answer(c, &u, print_waits);
}

int command_lock_release(struct cli *c, const struct args *a)
{
	struct order o;

	order_begin(&o, c, a, CARE_SURE);
	order_path(&o, "transactions");
	order_path(&o, a->words[0]);
	order_path(&o, "branches");
	order_path(&o, a->words[1]);
	order_path(&o, "release");
	order_text(&o, "key", a->words[2]);
	return order_run(&o);
}
