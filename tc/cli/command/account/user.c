#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/say.h"
#include "tc/cli/secret.h"
#include "tc/cli/table.h"

/*
 * treaty user list, add, set, remove: people who may log in.
 */

static void users_url(struct url *u, struct cli *c, const char *name)
{
	url_init(u, c, "/api/v1/users");
	if (name)
		url_segment(u, name);
}

/* ---- list ---- */

static void cell_state(struct table *t, const cJSON *user, const char *)
{
	if (json_flag(user, "disabled")) {
		table_cell(t, BYTES("disabled"));
		table_row_paint(t, PAINT_DIM);
	} else {
		table_cell(t, json_flag(user, "must_change")
				      ? BYTES("must change password")
				      : BYTES(""));
	}
}

static void print_users(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "NAME", "name", cell_text },
		{ "ROLE", "role", cell_text },
		{ "CREATED", "created_at", cell_text },
		{ "PASSWORD CHANGED", "password_changed_at", cell_text },
		{ "STATE", NULL, cell_state },
	};

	print_table(c, columns, ARRAY_LEN(columns),
		    json_member(answer, "users"), NULL);
}

int command_user_list(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/users", print_users);
}

/* ---- what came of an order ---- */

static int send(struct cli *c, struct url *u, const struct buf *body,
		const char *what)
{
	struct answer a;
	int rc = ask(c, u, body, &a);
	struct bytes once;

	if (rc == EXIT_OK && c->json) {
		answer_pass(c, &a);
	} else if (rc == EXIT_OK) {
		put_safe(&c->out, json_string(a.json, "name"));
		buf_printf(&c->out, " %s\n", what);
		once = json_string(a.json, "one_time_password");
		if (once.len > 0) {
			buf_put_text(&c->out, "one-time password: ");
			put_safe(&c->out, once);
			buf_put_char(&c->out, '\n');
		}
	}
	if (a.body.data)
		explicit_bzero(a.body.data, a.body.len);
	answer_free(&a);
	return rc;
}

/* ---- add ---- */

int command_user_add(struct cli *c, const struct args *a)
{
	const char *password = NULL, *reason = args_text(a, "reason");
	struct buf body;
	struct json j;
	struct url u;

	if (args_flag(a, "password")) {
		password = read_new_password(c, "password: ");
		if (!password)
			return EXIT_USAGE;
	}
	buf_init(&body, &c->arena.as_mem);
	json_init(&j, &body);
	json_object(&j, NULL);
	json_text(&j, "name", bytes_of(a->words[0]));
	json_text(&j, "role", bytes_of(args_text_or(a, "role", "viewer")));
	if (password)
		json_text(&j, "password", bytes_of(password));
	if (reason)
		json_text(&j, "reason", bytes_of(reason));
	json_end(&j);
	users_url(&u, c, NULL);
	return send(c, &u, &body, "created");
}

/* ---- set ---- */

struct change {
	const char *role, *reason;
	bool disable, enable, reset;
};

static int check(const struct change *o)
{
	if (o->disable && o->enable) {
		complain("use --disable or --enable, not both");
		return EXIT_USAGE;
	}
	if (!o->role && !o->disable && !o->enable && !o->reset) {
		complain("nothing to change; see treaty user set --help");
		return EXIT_USAGE;
	}
	return EXIT_OK;
}

static void put_change(struct buf *body, const struct change *o)
{
	struct json j;

	json_init(&j, body);
	json_object(&j, NULL);
	if (o->role)
		json_text(&j, "role", bytes_of(o->role));
	if (o->disable || o->enable)
		json_bool(&j, "disabled", o->disable);
	if (o->reset)
		json_bool(&j, "reset_password", true);
	if (o->reason)
		json_text(&j, "reason", bytes_of(o->reason));
	json_end(&j);
}

int command_user_set(struct cli *c, const struct args *a)
{
	const struct change o = { .role = args_text(a, "role"),
				  .reason = args_text(a, "reason"),
				  .disable = args_flag(a, "disable"),
				  .enable = args_flag(a, "enable"),
				  .reset = args_flag(a, "reset-password") };
	struct buf body;
	struct url u;
	int rc;

	rc = check(&o);
	if (rc != EXIT_OK)
		return rc;
	buf_init(&body, &c->arena.as_mem);
	put_change(&body, &o);
	users_url(&u, c, a->words[0]);
	return send(c, &u, &body, "updated");
}

int command_user_remove(struct cli *c, const struct args *a)
{
	struct url u;

	users_url(&u, c, a->words[0]);
	url_param(&u, "reason", args_text(a, "reason"));
	u.drop = true;
	return send(c, &u, NULL, "removed and logged out");
}
