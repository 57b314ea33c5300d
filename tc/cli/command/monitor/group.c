#include "base/os/clock.h"
#include "tc/cli/commands.h"

#include "base/json.h"

#include "tc/cli/client.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

/*
 * treaty group [list], move: the coordinators that share a store.
 */

#define MOVE_MS  30000 /* until the other one must lead */
#define AGAIN_MS 20
#define ASK_MS   1000

/* The API's state of a node, in the words of the console. */
static void cell_state(struct table *t, const cJSON *node, const char *member)
{
	struct bytes state = json_string(node, member);

	if (json_flag(node, "leads"))
		state = BYTES("leader");
	else if (bytes_equal(state, BYTES("silent")))
		state = BYTES("unresponsive");
	else if (bytes_equal(state, BYTES("misses turns")))
		state = BYTES("lagging");
	table_cell(t, state);
}

static enum paint node_paint(const cJSON *node)
{
	return json_flag(node, "leads") ? PAINT_BOLD : PAINT_PLAIN;
}

static void print_group(struct cli *c, const cJSON *group)
{
	static const struct table_column columns[] = {
		{ "NODE", "node", cell_text },
		{ "STATE", "state", cell_state },
		{ "LAST SEEN", "silent_ms", cell_span },
		{ "VERSION", "version", cell_text },
		{ "AGENTS", "agents", cell_text },
		{ "HTTP", "http", cell_text },
	};
	struct bytes error = json_string(group, "error");

	print_table(c, columns, ARRAY_LEN(columns), json_member(group, "nodes"),
		    node_paint);
	buf_put_text(&c->out, "epoch ");
	put_safe(&c->out, json_string(group, "epoch"));
	buf_put_text(&c->out, ", commit sequence ");
	put_safe(&c->out, json_string(group, "turn"));
	buf_put_text(&c->out, "; store replication: ");
	put_safe(&c->out, json_string(group, "replication"));
	buf_put_char(&c->out, '\n');
	if (json_count(group, "replica_wait_ms") > 0) {
		buf_put_text(
			&c->out,
			"commits have been waiting for a synchronous replica for ");
		put_span(&c->out, json_count(group, "replica_wait_ms"));
		buf_put_text(&c->out, "; bring one back, or promote one\n");
	}
	if (error.len == 0)
		return;
	buf_put_text(&c->out, "this node cannot query the store: ");
	put_safe(&c->out, error);
	buf_put_char(&c->out, '\n');
}

int command_group_list(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/group", print_group);
}

/* ---- move ---- */

/* Sets `http` to the node's HTTP address: "" if it has none, NULL if it is not listed. */
static int find_node(struct cli *c, const char *node, const char **http)
{
	struct answer answer;
	const cJSON *n;
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/group");
	rc = ask(c, &u, NULL, &answer);
	*http = NULL;
	cJSON_ArrayForEach(n, json_member(answer.json, "nodes"))
	{
		if (bytes_equal(json_string(n, "node"), bytes_of(node)))
			*http = arena_text(&c->arena, json_string(n, "http"));
	}
	answer_free(&answer);
	return rc;
}

static bool is_leader(struct cli *c, const char *http)
{
	struct answer answer;
	struct url u;
	int rc;

	cli_server(c, http);
	url_init(&u, c, "/readyz");
	rc = ask(c, &u, NULL, &answer);
	answer_free(&answer);
	return rc == EXIT_OK;
}

/* Asks the node itself, because only there is its leadership certain. `http` is NULL if
 * the node joined after we had read the list. */
static int await_lead(struct cli *c, const char *node, const char *http)
{
	uint64_t from = clock_ms();

	c->quiet = true;
	c->timeout_ms = ASK_MS;
	for (;;) {
		if (!http) /* the server may be stepping down, and fail */
			(void)find_node(c, node, &http);
		if (http && !*http)
			return EXIT_OK; /* it cannot be asked */
		if (http && is_leader(c, http))
			break;
		if (clock_ms() - from > MOVE_MS) {
			complain("%s has not become the leader yet; see treaty "
				 "group",
				 node);
			return EXIT_FAILED;
		}
		clock_sleep_ms(AGAIN_MS);
	}
	put_safe(&c->out, bytes_of(node));
	buf_put_text(&c->out, " became the leader after ");
	put_span(&c->out, clock_ms() - from);
	buf_put_char(&c->out, '\n');
	return EXIT_OK;
}

int command_group_move(struct cli *c, const struct args *a)
{
	struct answer answer;
	const char *http;
	struct buf body;
	struct json j;
	struct url u;
	int rc;

	rc = find_node(c, a->words[0], &http);
	if (rc != EXIT_OK)
		return rc;
	url_init(&u, c, "/api/v1/group/move");
	buf_init(&body, &c->arena.as_mem);
	json_init(&j, &body);
	json_object(&j, NULL);
	json_text(&j, "node", bytes_of(a->words[0]));
	json_end(&j);
	rc = ask(c, &u, &body, &answer);
	answer_free(&answer);
	return rc == EXIT_OK ? await_lead(c, a->words[0], http) : rc;
}
