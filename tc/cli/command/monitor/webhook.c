#include "tc/cli/commands.h"

#include "tc/cli/client.h"
#include "tc/cli/say.h"

/*
 * treaty webhook test.
 */

#define PATIENCE_MS 65000 /* a receiver may take a minute */

static void say(struct cli *c, const cJSON *test)
{
	const cJSON *http = json_member(test, "http");
	const cJSON *took = json_member(test, "took_ms");
	struct bytes answer = json_string(test, "answer");

	if (cJSON_IsNumber(http))
		buf_printf(&c->out, "%s: HTTP %d after %d ms\n",
			   cJSON_IsTrue(json_member(test, "ok"))
				   ? "delivered"
				   : "not delivered",
			   http->valueint, took ? took->valueint : 0);
	else {
		buf_put_text(&c->out, "not delivered: ");
		put_safe(&c->out, json_string(test, "error"));
		buf_put_char(&c->out, '\n');
	}
	if (answer.len > 0) {
		put_safe(&c->out, answer);
		buf_put_char(&c->out, '\n');
	}
}

int command_webhook_test(struct cli *c, const struct args *)
{
	int rc;
	struct answer answer;
	struct buf body;
	struct url u;

	url_init(&u, c, "/api/v1/webhook/test");
	buf_init(&body, &cli_mem);
	buf_put_text(&body, "{}");
	if (c->timeout_ms == 0)
		c->timeout_ms = PATIENCE_MS;
	rc = ask(c, &u, &body, &answer);
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &answer);
	else if (rc == EXIT_OK)
		say(c, answer.json);
	if (rc == EXIT_OK && !cJSON_IsTrue(json_member(answer.json, "ok")))
		rc = EXIT_FAILED;
	answer_free(&answer);
	buf_fini(&body);
	return rc;
}
