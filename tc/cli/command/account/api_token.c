#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/command/account/expiry.h"
#include "tc/cli/say.h"
#include "tc/cli/secret.h"
#include "tc/cli/send.h"
#include "tc/cli/table.h"

#include <stdio.h>

/*
 * treaty token list, create, set, revoke: tokens of programs that use the HTTP
 * interface.
 */

static void cell_scopes(struct table *t, const cJSON *token, const char *member)
{
	table_cell(t, json_joined(t->cli, token, member, " "));
}

static void cell_when(struct table *t, const cJSON *token, const char *member)
{
	table_cell(t, json_is_null(token, member) ? BYTES("never")
						  : json_string(token, member));
}

static void print_tokens(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "ID", "id", cell_text },
		{ "LABEL", "label", cell_text },
		{ "SCOPES", "scopes", cell_scopes },
		{ "EXPIRES", "expires_at", cell_expiry },
		{ "LAST USED", "used_at", cell_when },
		{ "CREATED BY", "created_by", cell_text },
	};
	const cJSON *tokens = json_member(answer, "tokens");

	if (cJSON_GetArraySize(tokens) == 0)
		buf_put_text(&c->out, "no API tokens\n");
	else
		print_table(c, columns, ARRAY_LEN(columns), tokens, NULL);
}

int command_token_list(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/tokens", print_tokens);
}

/* ---- create ---- */

struct order {
	const char *label, *scopes, *expires, *file, *reason;
};

static int put_order(struct buf *body, const struct order *o)
{
	uint64_t ms = 0;
	struct json j;

	if (!o->scopes) {
		complain(
			"--scope is required: service, backoffice, metrics, read, "
			"operate or admin, or a comma-separated list");
		return EXIT_USAGE;
	}
	if (o->expires && (!parse_span(o->expires, &ms) || ms == 0)) {
		complain("--expires must be a duration of at most a year, such "
			 "as 30d");
		return EXIT_USAGE;
	}
	json_init(&j, body);
	json_object(&j, NULL);
	if (o->label)
		json_text(&j, "label", bytes_of(o->label));
	put_list(&j, "scopes", o->scopes);
	if (ms > 0)
		json_number(&j, "expires_in_ms", ms);
	if (o->reason)
		json_text(&j, "reason", bytes_of(o->reason));
	json_end(&j);
	return EXIT_OK;
}

/* The token alone on standard output, so that it can go where it belongs; or in a file,
 * and then nowhere else. */
static int hand_out(struct cli *c, const struct order *o,
		    const struct answer *a)
{
	struct buf text;
	int rc = EXIT_OK;

	buf_init(&text, &c->arena.as_mem);
	put_safe(&text, json_string(a->json, "token"));
	buf_put_char(&text, '\n');
	if (!o->file)
		buf_put(&c->out, buf_bytes(&text));
	else
		rc = write_private(c, o->file, buf_bytes(&text));
	if (o->file && rc == EXIT_OK)
		buf_printf(&c->out, "token written to %s\n", o->file);
	else if (o->file)
		complain("the token was created but not saved; revoke it: "
			 "treaty token revoke %.*s",
			 (int)json_string(a->json, "id").len,
			 (const char *)json_string(a->json, "id").data);
	if (text.data)
		explicit_bzero(text.data, text.len);
	return rc;
}

int command_token_create(struct cli *c, const struct args *a)
{
	const struct order o = { .label = a->words[0],
				 .scopes = args_text(a, "scope"),
				 .expires = args_text(a, "expires"),
				 .file = args_text(a, "out"),
				 .reason = args_text(a, "reason") };
	struct answer answer;
	struct buf body;
	struct url u;
	int rc;

	buf_init(&body, &c->arena.as_mem);
	rc = put_order(&body, &o);
	if (rc != EXIT_OK)
		return rc;
	url_init(&u, c, "/api/v1/tokens");
	rc = ask(c, &u, &body, &answer);
	if (rc == EXIT_OK && c->json && !o.file)
		answer_pass(c, &answer);
	else if (rc == EXIT_OK)
		rc = hand_out(c, &o, &answer);
	if (answer.body.data)
		explicit_bzero(answer.body.data, answer.body.len);
	answer_free(&answer);
	return rc;
}

static void print_scopes(struct cli *c, const cJSON *token)
{
	buf_put_text(&c->out, "token ");
	put_safe(&c->out, json_string(token, "label"));
	buf_put_text(&c->out, " now has the scopes: ");
	put_safe(&c->out, json_joined(c, token, "scopes", " "));
	buf_put_char(&c->out, '\n');
}

int command_token_set(struct cli *c, const struct args *a)
{
	const struct order o = { .scopes = args_text(a, "scope"),
				 .reason = args_text(a, "reason") };
	struct buf body;
	struct url u;
	int rc;

	buf_init(&body, &c->arena.as_mem);
	rc = put_order(&body, &o);
	if (rc != EXIT_OK)
		return rc;
	url_init(&u, c, "/api/v1/tokens");
	url_segment(&u, a->words[0]);
	return show_result(c, &u, &body, print_scopes);
}

int command_token_revoke(struct cli *c, const struct args *a)
{
	struct answer answer;
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/tokens");
	url_segment(&u, a->words[0]);
	url_param(&u, "reason", args_text(a, "reason"));
	u.drop = true;
	rc = ask(c, &u, NULL, &answer);
	if (rc == EXIT_OK && c->json) {
		answer_pass(c, &answer);
	} else if (rc == EXIT_OK) {
		buf_put_text(&c->out, "token ");
		put_safe(&c->out, json_string(answer.json, "label"));
		buf_put_text(&c->out, " revoked\n");
	}
	answer_free(&answer);
	return rc;
}
