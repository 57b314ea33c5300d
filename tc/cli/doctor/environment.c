#include "tc/cli/doctor/checks.h"

#include "tc/cli/token.h"

#include <stdlib.h>

static bool token_may(const cJSON *me, const char *action)
{
	const cJSON *each;

	cJSON_ArrayForEach(each, json_member(me, "may"))
	{
		if (bytes_equal(bytes_of(cJSON_GetStringValue(each)),
				bytes_of(action)))
			return true;
	}
	return false;
}

/* Asks with the service's token, whatever credentials the command has. */
static int ask_as(struct cli *c, const char *token, struct answer *out)
{
	const char *own = c->token;
	struct url u;
	int rc;

	c->token = token;
	url_init(&u, c, "/api/v1/me");
	rc = ask(c, &u, NULL, out);
	c->token = own;
	return rc;
}

static void check_token(struct doctor *d)
{
	const char *token = getenv("TREATY_TOKEN");
	const char *file = getenv("TREATY_TOKEN_FILE");
	enum finding_status status = FOUND_PROBLEM;
	struct answer a = { 0 };
	const char *what;

	if (!token || !*token)
		token = file && *file ? text_in_file(d->cli, file) : NULL;
	if (token)
		token = cli_format(d->cli, "%.*s", (int)strcspn(token, "\r\n"),
				   token);
	if (!token) {
		what = file && *file
			       ? "TREATY_TOKEN_FILE names a file that is empty or unreadable"
			       : "neither TREATY_TOKEN nor TREATY_TOKEN_FILE is set";
	} else if (ask_as(d->cli, token, &a) != EXIT_OK ||
		   !json_member(a.json, "may")) {
		status = a.status == 401 ? FOUND_PROBLEM : FOUND_UNCHECKED;
		what = a.status == 401
			       ? "treatyd rejects the service's token"
			       : "treatyd did not say whether it accepts the token";
	} else if (!token_may(a.json, "serve")) {
		what = "the service's token cannot begin a transaction";
	} else if (token_may(a.json, "operate")) {
		status = FOUND_WARNING;
		what = "the service's token also has an operator's rights";
	} else {
		status = FOUND_OK;
		what = "treatyd accepts the service's token";
	}
	doctor_add(d, DOCTOR_TOKEN, status, "%s", what);
	if (status == FOUND_PROBLEM || status == FOUND_WARNING)
		doctor_fix(
			d,
			"run this as treatyd's admin, and give the service the file in TREATY_TOKEN_FILE",
			"treaty token create \"$SERVICE\" --scope service --out service.token");
	answer_free(&a);
}

void doctor_check_environment(struct doctor *d)
{
	d->subject = "Environment";
	check_token(d);
	if (!bytes_equal(bytes_of(getenv("TREATY_OUTSIDE")), BYTES("yes"))) {
		doctor_add(d, DOCTOR_OUTSIDE, FOUND_OK,
			   "TREATY_OUTSIDE is off");
		return;
	}
	doctor_add(
		d, DOCTOR_OUTSIDE, FOUND_PROBLEM,
		"TREATY_OUTSIDE is yes, so a write that has lost its context stays after a rollback");
	doctor_fix(d, "keep it for migrations and workers; for a service, run",
		   "unset TREATY_OUTSIDE");
}
