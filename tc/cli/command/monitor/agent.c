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
static struct bytes resources(struct cli *c, const cJSON *agent)
{
	const cJSON *list = json_member(agent, "resources"), *name;
	const char *between = "";
	struct buf text;

	buf_init(&text, &c->arena.as_mem);
	cJSON_ArrayForEach(name, list)
	{
		buf_put_text(&text, between);
		buf_put(&text, shown_resource(c, agent, name));
		between = ", ";
	}
	if (buf_error(&text) != OK)
		c->out.error = E_NOMEM;
	return buf_bytes(&text);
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

static void print_unserved(struct cli *c, const cJSON *answer)
{
	static const char *const heads[] = { "NO AGENT CONNECTED", "WAITING",
					     "OVERDUE", "APPLICATION",
					     "SINCE" };
	const cJSON *all = json_member(answer, "unserved");
	const cJSON *one;
	struct table t;

	if (cJSON_GetArraySize(all) == 0)
		return;
	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(one, all)
	{
		table_noted(&t, json_string(one, "resource"),
			    json_string(one, "database"));
		table_count(&t, json_count(one, "waiting"));
		table_count(&t, json_count(one, "late"));
		table_cell(&t, json_string(one, "application"));
		table_cell(&t, json_string(one, "since"));
		table_row_paint(&t, json_count(one, "waiting") > 0
					    ? PAINT_RED
					    : PAINT_YELLOW);
	}
	buf_put_char(&c->out, '\n');
	table_print(&t);
}

static void print_gone(struct cli *c, const cJSON *gone)
{
	static const char *const heads[] = { "DISCONNECTED", "APPLICATION",
					     "INSTANCE", "RESOURCES" };
	const cJSON *a;
	struct table t;

	if (cJSON_GetArraySize(gone) == 0)
		return;
	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(a, gone)
	{
		table_cell(&t, json_string(a, "gone_at"));
		table_cell(&t, json_string(a, "application"));
		table_cell(&t, json_string(a, "instance"));
		table_cell(&t, resources(c, a));
	}
	buf_put_char(&c->out, '\n');
	table_print(&t);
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
	struct url u;

	url_init(&u, c, "/api/v1/agents");
	return show_answer(c, &u, print_trouble);
}

static void print_agents(struct cli *c, const cJSON *answer)
{
	static const char *const heads[] = {
		"PEER",      "APPLICATION", "STATE",      "ADDRESS", "VERSION",
		"CONNECTED", "LAST SEEN",   "IN FLIGHT",  "QUEUED",  "WAITING",
		"KEY",       "RESOURCES",   "LAST ERROR",
	};
	const cJSON *agents = json_member(answer, "agents"), *a;
	struct table t;

	if (cJSON_GetArraySize(agents) == 0) {
		buf_put_text(&c->out, "no agents\n");
		print_unserved(c, answer);
		print_gone(c, json_member(answer, "gone"));
		return;
	}
	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(a, agents)
	{
		table_cell(&t, json_string(a, "peer"));
		table_cell(&t, json_flag(a, "url")
				       ? BYTES("(HTTP)")
				       : json_string(a, "application"));
		table_cell(&t, json_string(a, "health"));
		table_cell(&t, json_string(a, "address"));
		table_cell(&t, json_string(a, "version"));
		cell_ago(&t, a, "connected_ms");
		cell_ago(&t, a, "last_heard_ms");
		table_count(&t, json_count(a, "in_flight"));
		table_count(&t, json_count(a, "queued"));
		table_count(&t, json_count(a, "waiting"));
		table_cell(&t, json_string(a, "key_id"));
		table_cell(&t, resources(c, a));
		table_cell(&t, json_string(a, "failing_since").len > 0
				       ? json_string(a, "last_error")
				       : BYTES(""));
		if (is_ill(a))
			table_row_paint(&t, PAINT_RED);
	}
	table_print(&t);
	print_unserved(c, answer);
	print_gone(c, json_member(answer, "gone"));
}

int command_agent_list(struct cli *c, const struct args *)
{
	struct url u;

	url_init(&u, c, "/api/v1/agents");
	return show_answer(c, &u, print_agents);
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
	if (!who)
		rc = EXIT_FAILED;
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
