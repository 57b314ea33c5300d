#include "tc/cli/commands.h"

#include "tc/cli/client.h"
#include "tc/cli/command/monitor/incident.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

/*
 * treaty lock list, waits, release.
 */

static void cell_mode(struct table *t, const cJSON *lock, const char *member)
{
	table_cell(t, json_flag(lock, member) ? BYTES("shared")
					      : BYTES("exclusive"));
}

static enum paint lock_paint(const cJSON *lock)
{
	if (json_flag(lock, "hung"))
		return PAINT_RED;
	return json_count(lock, "waiters") > 0 ? PAINT_YELLOW : PAINT_PLAIN;
}

static void print_locks(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "RESOURCE", "resource", cell_resource },
		{ "KEY", "key", cell_text },
		{ "HELD BY", "xid", cell_text },
		{ "BRANCH", "branch", cell_text },
		{ "STATUS", "status", cell_text },
		{ "HELD FOR", "age_ms", cell_span },
		{ "WAITERS", "waiters", cell_count },
		{ "MODE", "shared", cell_mode },
	};
	const cJSON *locks = json_member(answer, "locks");

	if (cJSON_GetArraySize(locks) == 0 && json_is_null(answer, "next")) {
		if (!print_orphan_count(c, answer))
			buf_put_text(&c->out, "no global locks\n");
		return;
	}
	print_table(c, columns, ARRAY_LEN(columns), locks, lock_paint);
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

/* The xid of the "waiter" or the "holder", with its label. */
static void cell_party(struct table *t, const cJSON *wait, const char *member)
{
	const bool waits = strcmp(member, "waiter") == 0;

	table_xid(t, json_string(wait, member),
		  json_string(wait, waits ? "waiter_label" : "holder_label"));
}

static void cell_blocker(struct table *t, const cJSON *edge, const char *)
{
	table_cell(t, !json_flag(edge, "held") ? BYTES("earlier waiter")
		      : json_count(edge, "holders") > 1 ? BYTES("shared holder")
							: BYTES("holder"));
}

static void cell_scope(struct table *t, const cJSON *session,
		       const char *member)
{
	table_cell(t, json_flag(session, member) ? BYTES("global")
						 : BYTES("local"));
}

static void cell_holder_session(struct table *t, const cJSON *wait,
				const char *member)
{
	table_cell(t,
		   bytes_of(cli_format(
			   t->cli, "%llu%s",
			   (unsigned long long)json_count(wait, member),
			   json_flag(wait, "holder_idle") ? " (idle)" : "")));
}

static const struct table_column edges[] = {
	{ "WAITER", "waiter", cell_party },
	{ "BLOCKED BY", "holder", cell_party },
	{ "BLOCKER", NULL, cell_blocker },
	{ "RESOURCE", "resource", cell_resource },
	{ "KEY", "key", cell_text },
	{ "WAITED", "waited_ms", cell_span },
	{ "TIME LEFT", "left_ms", cell_span },
};

static const struct table_column sessions[] = {
	{ "PID", "pid", cell_count },
	{ "USER", "user", cell_text },
	{ "APPLICATION", "application", cell_text },
	{ "TRANSACTION", "global", cell_scope },
	{ "BLOCKED BY", "holder", cell_party },
	{ "RESOURCE", "resource", cell_resource },
	{ "TABLE", "table", cell_text },
	{ "WAITED", "waited_ms", cell_span },
	{ "ROW", "key", cell_text },
};

static const struct table_column blocked[] = {
	{ "WAITER", "waiter", cell_party },
	{ "SESSION", "session", cell_count },
	{ "BLOCKED BY", "holder", cell_party },
	{ "ITS SESSION", "holder_session", cell_holder_session },
	{ "RESOURCE", "resource", cell_resource },
	{ "TABLE", "table", cell_text },
	{ "WAITED", "waited_ms", cell_span },
};

static void print_waits(struct cli *c, const cJSON *answer)
{
	static const struct {
		const char *member;
		const struct table_column *columns;
		size_t n;
	} tables[] = { { "edges", edges, ARRAY_LEN(edges) },
		       { "sessions", sessions, ARRAY_LEN(sessions) },
		       { "blocked", blocked, ARRAY_LEN(blocked) } };
	bool has_waits = false;

	for (size_t i = 0; i < ARRAY_LEN(tables); i++) {
		const cJSON *rows = json_member(answer, tables[i].member);

		if (cJSON_GetArraySize(rows) == 0)
			continue;
		if (has_waits)
			buf_put_char(&c->out, '\n');
		print_table(c, tables[i].columns, tables[i].n, rows, NULL);
		has_waits = true;
	}
	if (!print_unwatched(c, answer) && !has_waits)
		buf_put_text(&c->out, "no lock waits\n");
	if (json_flag(answer, "more"))
		buf_put_text(&c->out, "only the longest waits are shown\n");
}

int command_lock_waits(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/waits", print_waits);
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
