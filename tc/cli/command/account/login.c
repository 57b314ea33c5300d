#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/say.h"
#include "tc/cli/secret.h"
#include "tc/cli/token.h"

/*
 * treaty login, password, logout, whoami: a session as a browser has one, kept in a file
 * of the user's own.
 */

/* ---- the file ---- */

static int no_home(void)
{
	complain("cannot save the session: set HOME or XDG_CONFIG_HOME");
	return EXIT_FAILED;
}

static int keep_session(struct cli *c)
{
	struct buf line;

	buf_init(&line, &c->arena.as_mem);
	if (c->cookie)
		buf_printf(&line, "%s session %s %s\n", c->server, c->cookie,
			   c->csrf);
	return replace_session(c, buf_text(&line));
}

/* ---- login ---- */

static int say(struct cli *c, struct url *u, const char *path,
	       const char *first, const char *a, const char *second,
	       const char *b, struct answer *answer)
{
	struct buf body;
	struct json j;
	int rc;

	buf_init(&body, &c->arena.as_mem);
	json_init(&j, &body);
	json_object(&j, NULL);
	json_text(&j, first, bytes_of(a));
	json_text(&j, second, bytes_of(b));
	json_end(&j);
	url_init(u, c, path);
	rc = ask(c, u, &body, answer);
	if (body.data)
		explicit_bzero(body.data, body.len);
	return rc;
}

static int choose_another(struct cli *c, const char *old)
{
	const char *new = read_new_password(c, "new password: ");
	struct answer answer;
	struct url u;
	int rc;

	if (!new)
		return EXIT_USAGE;
	rc = say(c, &u, "/api/v1/me/password", "old", old, "new", new, &answer);
	answer_free(&answer);
	return rc;
}

static int log_in(struct cli *c, const char *user, const char *password)
{
	struct answer a;
	struct url u;
	bool must_change = false;
	int rc;

	c->token = c->cookie = c->csrf = NULL;
	c->wants_cookie = true;
	rc = say(c, &u, "/api/v1/login", "user", user, "password", password,
		 &a);
	c->wants_cookie = false;
	if (rc == EXIT_OK) {
		c->cookie = a.cookie;
		c->csrf = arena_text(&c->arena, json_string(a.json, "csrf"));
		must_change = json_flag(a.json, "must_change");
	}
	if (rc == EXIT_OK && !c->cookie) {
		complain("%s set no cookie; is it a treatyd?", c->server);
		rc = EXIT_FAILED;
	}
	answer_free(&a);
	if (rc != EXIT_OK || !must_change)
		return rc;
	complain("this is a one-time password: choose a new one of at least 12 "
		 "bytes");
	return choose_another(c, password);
}

int command_login(struct cli *c, const struct args *a)
{
	const char *password;
	int rc;

	if (!sessions_path(c))
		return no_home();
	password = read_password(c, "password: ");
	if (!password)
		return EXIT_USAGE;
	rc = log_in(c, a->words[0], password);
	if (rc == EXIT_OK)
		rc = keep_session(c);
	if (rc == EXIT_OK)
		buf_printf(&c->out, "logged in at %s as %s\n", c->server,
			   a->words[0]);
	return rc;
}

/* The session that is kept, whatever other token there is. */
static int find_session(struct cli *c)
{
	if (!sessions_path(c))
		return no_home();
	c->token = c->cookie = NULL;
	use_session(c);
	if (c->cookie)
		return EXIT_OK;
	complain("not logged in at %s", c->server);
	return EXIT_NOT_FOUND;
}

/* ---- password ---- */

int command_password(struct cli *c, const struct args *)
{
	const char *old;
	int rc;

	rc = find_session(c);
	if (rc != EXIT_OK)
		return rc;
	old = read_password(c, "current password: ");
	if (!old)
		return EXIT_USAGE;
	rc = choose_another(c, old);
	if (rc == EXIT_OK)
		buf_put_text(&c->out, "password changed\n");
	return rc;
}

/* ---- logout ---- */

int command_logout(struct cli *c, const struct args *)
{
	struct answer answer;
	struct buf body;
	struct url u;
	int rc;

	rc = find_session(c);
	if (rc != EXIT_OK)
		return rc;
	buf_init(&body, &c->arena.as_mem);
	buf_put_text(&body, "{}");
	url_init(&u, c, "/api/v1/logout");
	rc = ask(c, &u, &body, &answer);
	if (rc == EXIT_OK)
		buf_printf(&c->out, "logged out at %s\n", c->server);
	/* A session that is over there is over here, too. */
	if (rc == EXIT_OK || answer.status == 401) {
		c->cookie = NULL;
		rc = keep_session(c);
	}
	answer_free(&answer);
	return rc;
}

/* ---- whoami ---- */

static void print_identity(struct cli *c, const cJSON *me)
{
	const struct bytes may = json_joined(c, me, "may", ", ");

	put_safe(&c->out, json_string(me, "kind"));
	buf_put_char(&c->out, ' ');
	put_safe(&c->out, json_string(me, "name"));
	if (json_member(me, "role")) {
		buf_put_text(&c->out, ", ");
		put_safe(&c->out, json_string(me, "role"));
	}
	buf_printf(&c->out, ", at %s\npermissions: ", c->server);
	put_safe(&c->out, may.len ? may : BYTES("none"));
	buf_put_char(&c->out, '\n');
}

int command_whoami(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/me", print_identity);
}
