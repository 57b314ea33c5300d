#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

/*
 * treaty topic list, subscribe, unsubscribe.
 */

static void cell_destination(struct table *t, const cJSON *subscriber,
			     const char *)
{
	const cJSON *participant = json_member(subscriber, "participant");

	if (cJSON_IsString(json_member(participant, "commit")))
		cell_text(t, participant, "commit");
	else
		cell_text(t, subscriber, "resource");
}

static void print_subscribers(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "TOPIC", "topic", cell_text },
		{ "SUBSCRIBER", "subscriber", cell_text },
		{ "DESTINATION", NULL, cell_destination },
	};
	const cJSON *subscribers = json_member(answer, "subscribers");

	if (cJSON_GetArraySize(subscribers) == 0)
		buf_put_text(&c->out, "no subscribers\n");
	else
		print_table(c, columns, ARRAY_LEN(columns), subscribers, NULL);
}

int command_topic_list(struct cli *c, const struct args *a)
{
	struct url u;

	url_init(&u, c, "/api/v1/topics");
	if (a->n_words == 1) {
		url_segment(&u, a->words[0]);
		url_segment(&u, "subscribers");
	}
	return show_answer(c, &u, print_subscribers);
}

/* POST or DELETE it, and say what was done. */
static int act(struct cli *c, struct url *u, const struct buf *body,
	       const char *what)
{
	struct answer a;
	int rc = ask(c, u, body, &a);

	if (rc == EXIT_OK && c->json) {
		answer_pass(c, &a);
	} else if (rc == EXIT_OK) {
		put_safe(&c->out, json_string(a.json, "subscriber"));
		buf_put_text(&c->out, what);
		put_safe(&c->out, json_string(a.json, "topic"));
		buf_put_char(&c->out, '\n');
	}
	answer_free(&a);
	return rc;
}

int command_topic_subscribe(struct cli *c, const struct args *a)
{
	struct buf body;
	struct json j;
	struct url u;

	url_init(&u, c, "/api/v1/topics");
	url_segment(&u, a->words[0]);
	url_segment(&u, "subscribers");
	buf_init(&body, &c->arena.as_mem);
	json_init(&j, &body);
	json_object(&j, NULL);
	json_text(&j, "subscriber", bytes_of(a->words[1]));
	json_text(&j, "to", bytes_of(a->words[2]));
	json_end(&j);
	return act(c, &u, &body, " subscribed to ");
}

int command_topic_unsubscribe(struct cli *c, const struct args *a)
{
	struct url u;

	url_init(&u, c, "/api/v1/topics");
	url_segment(&u, a->words[0]);
	url_segment(&u, "subscribers");
	url_segment(&u, a->words[1]);
	u.drop = true;
	return act(c, &u, NULL, " unsubscribed from ");
}
