#include "tc/cli/doctor/checks.h"

/* Finds the tokens and keys that still have the grant that they inherited from release 0.9.0. */

#define REACHES_ALL                                                            \
	"reads and steers the work of every service, as it did under 0.9.0"

#define FIX_GRANT                                                              \
	"once every node is upgraded, run this as treatyd's admin; if the service answers or decides the work of others, use the scope backoffice in place of service"

void doctor_add_own_grant(struct doctor *d)
{
	doctor_add(d, DOCTOR_INHERITED_GRANT, FOUND_PROBLEM,
		   "the service's token " REACHES_ALL);
	doctor_fix(d, FIX_GRANT,
		   "treaty token set \"$TOKEN_ID\" --scope service");
}

static size_t report_tokens(struct doctor *d, const cJSON *tokens)
{
	const cJSON *token;
	size_t n = 0;

	cJSON_ArrayForEach(token, tokens)
	{
		const cJSON *scope;
		struct buf scopes;

		if (!json_flag(token, "inherited_grant") ||
		    json_flag(token, "expired"))
			continue;
		n++;
		buf_init(&scopes, &d->cli->arena.as_mem);
		cJSON_ArrayForEach(scope, json_member(token, "scopes"))
		{
			buf_put_text(&scopes, scopes.len > 0 ? "," : "");
			buf_put(&scopes, bytes_of(cJSON_GetStringValue(scope)));
		}
		doctor_add(d, DOCTOR_INHERITED_GRANT, FOUND_PROBLEM,
			   "the token %s " REACHES_ALL,
			   doctor_shell_word(d, json_string(token, "label")));
		doctor_fix(
			d, FIX_GRANT,
			doctor_format(
				d, "treaty token set %s --scope %s",
				doctor_shell_word(d, json_string(token, "id")),
				doctor_shell_word(d, buf_bytes(&scopes))));
	}
	return n;
}

/* Counts an application whose keys cannot be read, too. */
static size_t report_keys(struct doctor *d, struct bytes application)
{
	const char *word = doctor_shell_word(d, application);
	const cJSON *key;
	struct answer a;
	struct url u;
	size_t n = 0;

	url_init(&u, d->cli, "/api/v1/applications");
	url_segment(&u, doctor_format(d, "%.*s", SPAN(application)));
	url_segment(&u, "keys");
	if (ask(d->cli, &u, NULL, &a) != EXIT_OK) {
		doctor_add_unanswered(d, DOCTOR_INHERITED_GRANT, "admin", &a);
		n++;
	}
	cJSON_ArrayForEach(key, json_member(a.json, "keys"))
	{
		if (!json_flag(key, "inherited_grant") ||
		    json_flag(key, "expired"))
			continue;
		n++;
		doctor_add(
			d, DOCTOR_INHERITED_GRANT, FOUND_PROBLEM,
			"the key %.*s of %s %s",
			SPAN(json_string(key, "key_id")), word,
			json_flag(key, "own_transactions")
				? "reaches all work that names its application, whoever began it"
				: REACHES_ALL);
		doctor_fix(
			d,
			"deploy a new key, with --backoffice if it answers or decides the work of others, and revoke this one",
			doctor_format(d, "treaty key create %s --out FILE",
				      word));
	}
	answer_free(&a);
	return n;
}

void doctor_check_grants(struct doctor *d)
{
	struct answer tokens, applications = { 0 };
	const cJSON *application;
	size_t n;

	if (doctor_get(d, DOCTOR_INHERITED_GRANT, "/api/v1/tokens", "admin",
		       &tokens) &&
	    doctor_get(d, DOCTOR_INHERITED_GRANT, "/api/v1/applications",
		       "admin", &applications)) {
		n = report_tokens(d, json_member(tokens.json, "tokens"));
		cJSON_ArrayForEach(application, json_member(applications.json,
							    "applications"))
		{
			n += report_keys(
				d, json_string(application, "application"));
		}
		if (n == 0)
			doctor_add_unused(
				d, DOCTOR_INHERITED_GRANT,
				"no token or key has the grant that 0.9.0 gave to all");
	}
	answer_free(&tokens);
	answer_free(&applications);
}
