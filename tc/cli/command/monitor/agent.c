#include "tc/cli/command/monitor/agent.h"

#include "base/bytes.h"
#include "tc/cli/client.h"
#include "tc/cli/commands.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

/*
 * treaty agent list, show: who is connected or has gone, and the origins that are called.
 */

static struct bytes shown_resource(struct cli *c, const cJSON *agent,
				   const cJSON *name)
{
	const struct bytes id = bytes_of(cJSON_GetStringValue(name));
	const cJSON *known;

	cJSON_ArrayForEach(known, json_member(agent, "databases"))
	{
		if (bytes_equal(json_string(known, "resource"), id))
			return json_resource(c, known);
	}
	return id;
}

/* "nine, ten, …" */
static void cell_resources(struct table *t, const cJSON *agent,
			   const char *member)
{
	struct cli *c = t->cli;
	const cJSON *list = json_member(agent, member), *name;
	const char *between = "";
	struct buf text;

	buf_init(&text, &c->arena.as_mem);
	cJSON_ArrayForEach(name, list)
	{
		buf_put_text(&text, between);
		buf_put(&text, shown_resource(c, agent, name));
		between = ", ";
	}
	table_cell(t, buf_bytes(&text));
}

static void cell_ago(struct table *t, const cJSON *agent, const char *member)
{
	if (json_is_null(agent, member))
		table_cell(t, BYTES("-"));
	else
		table_span(t, json_count(agent, member));
}

static bool is_ill(const cJSON *agent)
{
	return json_flag(agent, "suspect") ||
	       json_string(agent, "failing_since").len > 0;
}

static enum paint unserved_paint(const cJSON *resource)
{
	return json_count(resource, "waiting") > 0 ? PAINT_RED : PAINT_YELLOW;
}

static void print_unserved(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "NO AGENT CONNECTED", "resource", cell_resource },
		{ "WAITING", "waiting", cell_count },
		{ "OVERDUE", "late", cell_count },
		{ "APPLICATION", "application", cell_text },
		{ "SINCE", "since", cell_text },
	};
	const cJSON *all = json_member(answer, "unserved");

	if (cJSON_GetArraySize(all) == 0)
		return;
	buf_put_char(&c->out, '\n');
	print_table(c, columns, ARRAY_LEN(columns), all, unserved_paint);
}

static void print_gone(struct cli *c, const cJSON *gone)
{
	static const struct table_column columns[] = {
		{ "DISCONNECTED", "gone_at", cell_text },
		{ "APPLICATION", "application", cell_text },
		{ "INSTANCE", "instance", cell_text },
		{ "RESOURCES", "resources", cell_resources },
	};

	if (cJSON_GetArraySize(gone) == 0)
		return;
	buf_put_char(&c->out, '\n');
	print_table(c, columns, ARRAY_LEN(columns), gone, NULL);
}

static void print_trouble(struct cli *c, const cJSON *answer)
{
	const cJSON *a;
	size_t n = 0;

	cJSON_ArrayForEach(a, json_member(answer, "agents")) n += is_ill(a);
	if (n > 0) {
		paint(c, PAINT_RED);
		buf_printf(&c->out,
			   "%zu %s failing or unresponsive: treaty agent list",
			   n, n == 1 ? "participant is" : "participants are");
		paint(c, PAINT_PLAIN);
		buf_put_char(&c->out, '\n');
	}
	print_unserved(c, answer);
}

int print_agent_trouble(struct cli *c)
{
	return show_path(c, "/api/v1/agents", print_trouble);
}

static void cell_application(struct table *t, const cJSON *agent,
			     const char *member)
{
	table_cell(t, json_flag(agent, "url") ? BYTES("(HTTP)")
					      : json_string(agent, member));
}

static void cell_error(struct table *t, const cJSON *agent, const char *member)
{
	table_cell(t, json_string(agent, "failing_since").len > 0
			      ? json_string(agent, member)
			      : BYTES(""));
}

static enum paint agent_paint(const cJSON *agent)
{
	return is_ill(agent) ? PAINT_RED : PAINT_PLAIN;
}

static void print_agents(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "PEER", "peer", cell_text },
		{ "APPLICATION", "application", cell_application },
		{ "STATE", "health", cell_text },
		{ "ADDRESS", "address", cell_text },
		{ "VERSION", "version", cell_text },
		{ "CONNECTED", "connected_ms", cell_ago },
		{ "LAST SEEN", "last_heard_ms", cell_ago },
		{ "IN FLIGHT", "in_flight", cell_count },
		{ "QUEUED", "queued", cell_count },
		{ "WAITING", "waiting", cell_count },
		{ "KEY", "key_id", cell_text },
		{ "RESOURCES", "resources", cell_resources },
		{ "LAST ERROR", "last_error", cell_error },
	};
	const cJSON *agents = json_member(answer, "agents");

	if (cJSON_GetArraySize(agents) == 0)
		buf_put_text(&c->out, "no agents\n");
	else
		print_table(c, columns, ARRAY_LEN(columns), agents,
			    agent_paint);
	print_unserved(c, answer);
	print_gone(c, json_member(answer, "gone"));
}

int command_agent_list(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/agents", print_agents);
}

/* ---- show ---- */

/* By anything that the list shows of it. */
static bool is_meant(struct cli *c, const cJSON *agent, const char *who)
{
	static const char *const members[] = { "peer", "application",
					       "instance", "address" };
	const cJSON *name;

	for (size_t i = 0; i < ARRAY_LEN(members); i++)
		if (bytes_is_nocase(json_string(agent, members[i]), who))
			return true;
	cJSON_ArrayForEach(name, json_member(agent, "resources"))
	{
		if (bytes_is_nocase(bytes_of(cJSON_GetStringValue(name)),
				    who) ||
		    bytes_is_nocase(shown_resource(c, agent, name), who))
			return true;
	}
	cJSON_ArrayForEach(name, json_member(agent, "databases"))
	{
		if (bytes_is_nocase(json_string(name, "database"), who))
			return true;
	}
	return false;
}

static void line(struct cli *c, const char *name, struct bytes value)
{
	if (value.len == 0)
		return;
	paint(c, PAINT_DIM);
	buf_printf(&c->out, "%-14s", name);
	paint(c, PAINT_PLAIN);
	put_safe(&c->out, value);
	buf_put_char(&c->out, '\n');
}

static void line_span(struct cli *c, const char *name, const cJSON *agent,
		      const char *member)
{
	struct buf text;

	if (json_is_null(agent, member))
		return;
	buf_init(&text, &c->arena.as_mem);
	put_span(&text, json_count(agent, member));
	buf_put_text(&text, " ago");
	line(c, name, buf_bytes(&text));
}

static void print_connection(struct cli *c, const cJSON *agent)
{
	line(c, "state", json_string(agent, "health"));
	line(c, "address", json_string(agent, "address"));
	line(c, "version", json_string(agent, "version"));
	line(c, "key", json_string(agent, "key_id"));
	line_span(c, "connected", agent, "connected_ms");
	line_span(c, "last seen", agent, "last_heard_ms");
	buf_printf(&c->out, "%-14s%llu in flight, %llu queued%s\n", "commands",
		   (unsigned long long)json_count(agent, "in_flight"),
		   (unsigned long long)json_count(agent, "queued"),
		   json_flag(agent, "suspect")
			   ? "; unresponsive since a command timed out"
			   : "");
	buf_printf(&c->out, "%-14s%llu transactions\n", "waiting",
		   (unsigned long long)json_count(agent, "waiting"));
	line(c, "failing since", json_string(agent, "failing_since"));
	line(c, "last success", json_string(agent, "last_done_at"));
	line(c, "last failure", json_string(agent, "last_failed_at"));
	line(c, "last error", json_string(agent, "last_error"));
}

static void print_agent(struct cli *c, const cJSON *agent)
{
	const cJSON *name;

	line(c, "peer", json_string(agent, "peer"));
	line(c, "application", json_string(agent, "application"));
	line(c, "instance", json_string(agent, "instance"));
	line(c, "disconnected", json_string(agent, "gone_at"));
	if (!json_member(agent, "gone_at"))
		print_connection(c, agent);
	cJSON_ArrayForEach(name, json_member(agent, "resources"))
		line(c, "resource", shown_resource(c, agent, name));
}

static size_t show_meant(struct cli *c, const cJSON *agents, const char *who)
{
	const cJSON *agent;
	size_t n = 0;

	cJSON_ArrayForEach(agent, agents)
	{
		if (!is_meant(c, agent, who))
			continue;
		if (c->json) {
			put_json_line(c, agent);
		} else {
			buf_put_text(&c->out, n > 0 ? "\n" : "");
			print_agent(c, agent);
		}
		n++;
	}
	return n;
}

int command_agent_show(struct cli *c, const struct args *a)
{
	struct answer answer;
	struct bytes name;
	const char *who;
	size_t n = 0;
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/agents");
	rc = ask(c, &u, NULL, &answer);
	name = bytes_of(a->words[0] + strspn(a->words[0], " \t"));
	while (name.len > 0 && strchr(" \t", name.data[name.len - 1]))
		name.len--;
	who = arena_text(&c->arena, name);
	if (rc == EXIT_OK)
		n = show_meant(c, json_member(answer.json, "agents"), who);
	/* Scripts wait for an agent by the exit status, so one that has gone is no match. */
	if (rc == EXIT_OK && n == 0 && !c->json)
		(void)show_meant(c, json_member(answer.json, "gone"), who);
	answer_free(&answer);
	if (rc != EXIT_OK || n > 0)
		return rc;
	complain(
		"no connected agent or HTTP participant matches %s; see treaty agent "
		"list",
		a->words[0]);
	return EXIT_NOT_FOUND;
}
