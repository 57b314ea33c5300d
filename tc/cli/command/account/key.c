#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/command/account/expiry.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/secret.h"
#include "tc/cli/send.h"
#include "tc/cli/table.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * treaty key list, create, revoke: by what agents prove which application they
 * are. The key file is what treaty_options.key_file and TREATY_KEY_FILE name.
 */

/* ---- list ---- */

static void print_applications(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "APPLICATION", "application", cell_text },
		{ "KEYS", "keys", cell_count },
		{ "AGENTS", "agents", cell_count },
	};
	const cJSON *applications = json_member(answer, "applications");

	if (cJSON_GetArraySize(applications) == 0)
		buf_put_text(
			&c->out,
			"no application has a key, and no agent is connected\n");
	else
		print_table(c, columns, ARRAY_LEN(columns), applications, NULL);
}

static void cell_resources(struct table *t, const cJSON *key,
			   const char *member)
{
	const struct bytes names = json_joined(t->cli, key, member, " ");

	table_cell(t, names.len ? names : BYTES("all"));
}

static void cell_reach(struct table *t, const cJSON *key, const char *member)
{
	table_cell(t, json_flag(key, member) ? BYTES("all (backoffice)")
					     : BYTES("own"));
}

static void print_keys(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "KEY", "key_id", cell_text },
		{ "CREATED", "created_at", cell_text },
		{ "CREATED BY", "created_by", cell_text },
		{ "EXPIRES", "expires_at", cell_expiry },
		{ "TRANSACTIONS", "backoffice", cell_reach },
		{ "RESOURCES", "resources", cell_resources },
	};
	const cJSON *keys = json_member(answer, "keys");

	if (cJSON_GetArraySize(keys) == 0)
		buf_put_text(&c->out, "no keys\n");
	else
		print_table(c, columns, ARRAY_LEN(columns), keys, NULL);
}

static void keys_url(struct url *u, struct cli *c, const char *application)
{
	url_init(u, c, "/api/v1/applications");
	if (!application)
		return;
	url_segment(u, application);
	url_segment(u, "keys");
}

int command_key_list(struct cli *c, const struct args *a)
{
	const char *application = a->n_words ? a->words[0] : NULL;
	struct url u;

	keys_url(&u, c, application);
	return show_answer(c, &u,
			   application ? print_keys : print_applications);
}

/* ---- create ---- */

struct key_order {
	const char *application, *resources, *expires, *reason, *file;
	bool backoffice, own, yes;
	bool refuse_unsigned; /* it is the first key, and that is confirmed */
};

static int bad_order(const char *what)
{
	complain("%s; see treaty key create --help", what);
	return EXIT_USAGE;
}

/* The list goes to stderr, because stdout may be the key file. */
static int confirm_first_key(struct cli *c, struct key_order *o)
{
	const cJSON *programs, *p;
	struct order question;
	struct answer a;
	struct buf list;
	struct url u;
	int rc;

	keys_url(&u, c, o->application);
	rc = ask(c, &u, NULL, &a);
	programs = json_member(a.json, "first_key_refuses");
	o->refuse_unsigned = rc == EXIT_OK && cJSON_GetArraySize(programs) > 0;
	if (o->refuse_unsigned) {
		buf_init(&list, &c->arena.as_mem);
		cJSON_ArrayForEach(p, programs)
		{
			buf_put_text(&list, "  ");
			put_safe(&list, json_string(p, "application"));
			buf_put_text(&list, " (");
			put_safe(&list, json_string(p, "instance"));
			buf_put_text(&list, ")\n");
		}
		complain(
			"after the first key, every program needs one. These are connected without a key, and will be refused when they next connect or add a resource:");
		(void)fputs(buf_text(&list), stderr);
		order_init(&question, c, "key create", CARE_SURE);
		question.yes = o->yes;
		rc = order_confirm(&question, "Create the first key?");
	}
	answer_free(&a);
	return rc;
}

static int make_body(struct cli *c, struct key_order *o, struct buf *body)
{
	uint64_t ms = 0;
	struct json j;
	int rc;

	if (o->expires && (!parse_span(o->expires, &ms) || ms == 0))
		return bad_order("--expires must be a duration of at most a "
				 "year, such as 30d");
	rc = confirm_first_key(c, o);
	if (rc != EXIT_OK)
		return rc;
	buf_init(body, &c->arena.as_mem);
	json_init(&j, body);
	json_object(&j, NULL);
	if (o->resources)
		put_list(&j, "resources", o->resources);
	if (o->own)
		json_bool(&j, "own_transactions", true);
	if (o->backoffice)
		json_bool(&j, "backoffice", true);
	if (o->refuse_unsigned)
		json_bool(&j, "refuse_unsigned", true);
	if (ms)
		json_number(&j, "expires_in_ms", ms);
	if (o->reason)
		json_text(&j, "reason", bytes_of(o->reason));
	json_end(&j);
	return EXIT_OK;
}

/* Before the key is made: a secret that cannot be written would be lost. */
static int open_file(const char *path, int *fd)
{
	*fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC,
		   S_IRUSR | S_IWUSR);
	if (*fd >= 0)
		return EXIT_OK;
	complain("%s: %s%s", path, strerror(errno),
		 errno == EEXIST ? "; to replace a key, write the new one to "
				   "another file and mv it over the old one"
				 : "");
	return EXIT_FAILED;
}

static void put_file(struct buf *out, const cJSON *key)
{
	static const char *const names[] = { "application", "key_id",
					     "secret" };

	buf_put_text(out, "# This file authenticates as the application. Only "
			  "its agents should read it (mode 600).\n");
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		buf_printf(out, "%s = ", names[i]);
		buf_put(out, json_string(key, names[i]));
		buf_put_char(out, '\n');
	}
}

/* Forget what was in it, if the compiler lets us. */
static void wipe(struct buf *b)
{
	if (b->data)
		explicit_bzero(b->data, b->len);
}

static int keep(struct cli *c, const struct key_order *o, int fd,
		const struct answer *a)
{
	int rc = EXIT_OK;
	struct buf text;

	buf_init(&text, &c->arena.as_mem);
	put_file(&text, a->json);
	if (write_all(fd, buf_bytes(&text)) != 0) {
		complain("%s: cannot write the key: %s. The key was created; "
			 "revoke it: treaty key revoke %s %.*s",
			 o->file, strerror(errno), o->application,
			 (int)json_string(a->json, "key_id").len,
			 (const char *)json_string(a->json, "key_id").data);
		rc = EXIT_FAILED;
	} else {
		buf_put_text(&c->out, "key ");
		put_safe(&c->out, json_string(a->json, "key_id"));
		buf_printf(&c->out, " of %s written to %s\n", o->application,
			   o->file);
	}
	wipe(&text);
	return rc;
}

static int create(struct cli *c, const struct key_order *o,
		  const struct buf *body, int fd)
{
	struct answer a;
	struct url u;
	int rc;

	keys_url(&u, c, o->application);
	rc = ask(c, &u, body, &a);
	if (rc == EXIT_OK && fd >= 0)
		rc = keep(c, o, fd, &a);
	else if (rc == EXIT_OK && c->json)
		answer_pass(c, &a);
	else if (rc == EXIT_OK)
		put_file(&c->out, a.json);
	else if (fd >= 0)
		(void)unlink(o->file);
	if (rc == EXIT_OK && !c->json && json_member(a.json, "unsigned"))
		complain(
			"this is the first key of %s, so each of its programs needs it from now on: one without the key file is refused, at the latest when it next connects. "
			"To undo that: treaty key revoke %s %.*s --allow-unsigned",
			o->application, o->application,
			(int)json_string(a.json, "key_id").len,
			(const char *)json_string(a.json, "key_id").data);
	wipe(&a.body);
	answer_free(&a);
	return rc;
}

int command_key_create(struct cli *c, const struct args *a)
{
	struct key_order o = { .application = a->words[0],
			       .resources = args_text(a, "resources"),
			       .expires = args_text(a, "expires"),
			       .reason = args_text(a, "reason"),
			       .file = args_text(a, "out"),
			       .backoffice = args_flag(a, "backoffice"),
			       .own = args_flag(a, "own-transactions"),
			       .yes = args_flag(a, "yes") };
	struct buf body;
	int fd = -1, rc;

	rc = make_body(c, &o, &body);
	if (rc == EXIT_OK && o.file)
		rc = open_file(o.file, &fd);
	if (rc == EXIT_OK)
		rc = create(c, &o, &body, fd);
	if (fd >= 0)
		(void)close(fd);
	return rc;
}

/* ---- revoke ---- */

int command_key_revoke(struct cli *c, const struct args *a)
{
	struct answer answer;
	struct url u;
	int rc;

	keys_url(&u, c, a->words[0]);
	url_segment(&u, a->words[1]);
	url_param(&u, "allow_unsigned",
		  args_flag(a, "allow-unsigned") ? "1" : NULL);
	url_param(&u, "reason", args_text(a, "reason"));
	u.drop = true;
	rc = ask(c, &u, NULL, &answer);
	if (rc == EXIT_OK && c->json) {
		answer_pass(c, &answer);
	} else if (rc == EXIT_OK) {
		buf_put_text(&c->out, "key ");
		put_safe(&c->out, json_string(answer.json, "key_id"));
		buf_printf(&c->out,
			   " of %s revoked; agents that used it are "
			   "disconnected\n",
			   a->words[0]);
		if (json_member(answer.json, "unsigned"))
			buf_printf(
				&c->out,
				"any agent can now connect as %s without a key\n",
				a->words[0]);
	}
	answer_free(&answer);
	return rc;
}
