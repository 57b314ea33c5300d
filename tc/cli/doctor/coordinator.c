#include "tc/cli/doctor/checks.h"

#include "base/wire/xa_gid.h"
#include "tc/cli/options.h"
#include "tc/cli/say.h"
#include "tc/cli/token.h"

#include <strings.h>

#define FIX_RELOAD "add this to treatyd's configuration, and send it SIGHUP"

static int get_path(struct cli *c, const char *path, struct answer *out)
{
	struct url u;

	url_init(&u, c, path);
	return ask(c, &u, NULL, out);
}

static void select_from_list(struct cli *c)
{
	const char *const *servers = args_split(c, c->server);
	int rc = EXIT_FAILED;

	if (!strchr(c->server, ','))
		return;
	for (; rc != EXIT_OK && *servers; servers++) {
		struct answer a;

		cli_server(c, *servers + strspn(*servers, " "));
		rc = get_path(c, "/healthz", &a);
		answer_free(&a);
	}
}

/* NULL if it is unset, or if --server replaces it. */
static const char *environment_server(const struct cli *c)
{
	return c->server_given ? NULL : server_of_environment();
}

void doctor_select_server(struct doctor *d)
{
	struct cli *c = d->cli;
	const char *server = environment_server(c);

	if (server)
		cli_server(c, server);
	d->servers = cli_format(d->cli, "%s", c->server);
	select_from_list(c);
	/* The directory's token must not go to another server. */
	if (server && c->data_dir && !data_dir_is_of_server(c)) {
		complain(
			"warning: --data-dir is ignored, because %s is not its address; if both are the same treatyd, use --token-file %s/token",
			server_variable(), c->data_dir);
		c->data_dir = NULL;
	}
}

void doctor_add_unanswered(struct doctor *d, enum finding_code code,
			   const char *scope, const struct answer *a)
{
	const bool is_denied = a->status == 401 || a->status == 403;

	d->needs_token |= is_denied && !d->ignored[code];
	if (is_denied)
		doctor_add(
			d, code, FOUND_UNCHECKED,
			"it needs a token of scope %s; add --token-file or --data-dir",
			scope);
	else if (a->status)
		doctor_add(d, code, FOUND_UNCHECKED,
			   "treatyd responded with HTTP %ld", a->status);
	else
		doctor_add(d, code, FOUND_UNCHECKED,
			   "treatyd does not respond");
}

/* An array of texts, with blanks between them. */
static const char *join_entries(struct doctor *d, const cJSON *setup,
				const char *member)
{
	const cJSON *entry;
	struct buf all;

	buf_init(&all, &d->cli->arena.as_mem);
	cJSON_ArrayForEach(entry, json_member(setup, member))
	{
		const struct bytes text = bytes_of(cJSON_GetStringValue(entry));

		buf_printf(&all, "%s%.*s", all.len > 0 ? " " : "", SPAN(text));
	}
	return buf_text(&all);
}

static void check_receipts(struct doctor *d, const cJSON *setup)
{
	const char *known = join_entries(d, setup, "unlisted_participants");
	const char *allowed =
		join_entries(d, setup, "targets_without_receipts");
	const char *unmatched =
		join_entries(d, setup, "unmatched_receipt_targets");

	if (*known) {
		doctor_add(
			d, DOCTOR_RECEIPT_TARGETS, FOUND_PROBLEM,
			"treatyd does not require the receipts that these participants send, so a gateway's 200 would count as their success: %s",
			known);
		doctor_fix(d, FIX_RELOAD,
			   cli_format(d->cli, "receipt_targets = %s", known));
	} else if (*allowed) {
		doctor_add(
			d, DOCTOR_RECEIPT_TARGETS, FOUND_OK,
			"participants must send a receipt, except at these URLs: %s",
			allowed);
	} else {
		doctor_add(
			d, DOCTOR_RECEIPT_TARGETS, FOUND_OK,
			"a participant must send a receipt, unless it is declared to give none");
	}
	if (*unmatched) {
		doctor_add(
			d, DOCTOR_UNMATCHED_RECEIPT_TARGET, FOUND_PROBLEM,
			"these entries of receipt_targets match no participant: %s",
			unmatched);
		doctor_fix(
			d,
			"give them the scheme, host and port of http_targets and a path without * or ;, and send treatyd SIGHUP",
			NULL);
	}
}

static void check_agent_keys(struct doctor *d, const cJSON *setup)
{
	const cJSON *keyless = json_member(setup, "keyless_applications");
	const cJSON *name;

	if (json_flag(setup, "agents_auth_required") ||
	    (json_flag(setup, "has_keys") &&
	     cJSON_GetArraySize(keyless) == 0)) {
		doctor_add(d, DOCTOR_AGENTS_AUTH, FOUND_OK,
			   "each agent needs a key");
		return;
	}
	if (!json_flag(setup, "has_keys")) {
		doctor_add(
			d, DOCTOR_AGENTS_AUTH, FOUND_WARNING,
			"a program that reaches the agents' port can impersonate an application that has no key");
		doctor_fix(
			d,
			"give each agent a key (treaty key create), and restart treatyd with",
			"agents_auth = required");
	}
	cJSON_ArrayForEach(name, keyless)
	{
		const char *word = doctor_shell_word(
			d, bytes_of(cJSON_GetStringValue(name)));

		doctor_add(
			d, DOCTOR_AGENTS_AUTH, FOUND_WARNING,
			"any program can connect as the application %s, which is admitted without a key",
			word);
		doctor_fix(d,
			   "restart its agents, if it has any, with the key of",
			   cli_format(d->cli, "treaty key create %s --out FILE",
				      word));
	}
}

static void check_settings(struct doctor *d)
{
	struct answer a;

	if (get_path(d->cli, "/api/v1/setup", &a) != EXIT_OK ||
	    !json_member(a.json, "targets_without_receipts")) {
		doctor_add_unanswered(d, DOCTOR_RECEIPT_TARGETS, "admin", &a);
		doctor_add_unanswered(d, DOCTOR_AGENTS_AUTH, "admin", &a);
		doctor_add_unanswered(d, DOCTOR_WEBHOOK, "admin", &a);
		answer_free(&a);
		return;
	}
	check_receipts(d, a.json);
	check_agent_keys(d, a.json);
	if (json_flag(a.json, "has_webhook")) {
		doctor_add(
			d, DOCTOR_WEBHOOK, FOUND_OK,
			"a webhook is set; \"treaty webhook test\" tries it");
	} else {
		doctor_add(d, DOCTOR_WEBHOOK, FOUND_WARNING,
			   "treatyd sends no alert about a hung transaction");
		doctor_fix(
			d,
			"set webhook_url and webhook_secret_file, or load the alert rules of docs/operate/monitoring.md",
			NULL);
	}
	answer_free(&a);
}

static void check_hold(struct doctor *d)
{
	struct answer a;

	if (get_path(d->cli, "/api/v1/hold", &a) != EXIT_OK ||
	    !json_member(a.json, "held")) {
		doctor_add_unanswered(d, DOCTOR_HOLD, "read", &a);
	} else if (json_flag(a.json, "held")) {
		doctor_add(
			d, DOCTOR_HOLD, FOUND_PROBLEM,
			"treatyd is on hold after a restore, so no transaction begins");
		doctor_fix(
			d,
			"settle the transactions in doubt, as docs/operate/backup.md says, and then run",
			"treaty hold release");
	} else {
		doctor_add_unused(d, DOCTOR_HOLD, "treatyd is not on hold");
	}
	answer_free(&a);
}

static void check_store(struct doctor *d)
{
	struct answer a;
	const int rc = get_path(d->cli, "/api/v1/group", &a);
	const struct bytes replication = json_string(a.json, "replication");

	/* A gateway's 404 has another body. */
	if (rc == EXIT_NOT_FOUND &&
	    bytes_equal(json_string(a.json, "code"), BYTES("not_found"))) {
		doctor_add(
			d, DOCTOR_STORE_REPLICATION, FOUND_OK,
			"treatyd keeps its state on a local disk, so no failover loses a decision; mirror that disk");
	} else if (rc != EXIT_OK) {
		doctor_add_unanswered(d, DOCTOR_STORE_REPLICATION, "read", &a);
	} else if (bytes_equal(replication, BYTES("synchronous"))) {
		doctor_add(d, DOCTOR_STORE_REPLICATION, FOUND_OK,
			   "the store replicates synchronously");
	} else if (bytes_equal(replication, BYTES("unknown"))) {
		doctor_add(d, DOCTOR_STORE_REPLICATION, FOUND_UNCHECKED,
			   "the store's database does not tell");
	} else {
		doctor_add(
			d, DOCTOR_STORE_REPLICATION, FOUND_WARNING,
			"the store has no synchronous replica, so its failover can lose decisions");
		doctor_fix(d, "see docs/operate/high-availability.md", NULL);
	}
	answer_free(&a);
}

static bool is_private_url(const char *url)
{
	static const char *const starts[] = {
		"https://",
		"http://127.0.0.1:", "http://localhost:", "http://[::1]:"
	};

	for (size_t i = 0; i < ARRAY_LEN(starts); i++)
		if (strncmp(url, starts[i], strlen(starts[i])) == 0)
			return true;
	return false;
}

static void check_tls(struct doctor *d)
{
	bool is_private = is_private_url(d->cli->server);

	/* A failover leads to the others. */
	for (const char *url = d->servers; strchr(d->servers, ',') && *url;
	     url += strcspn(url, ",")) {
		url += strspn(url, ", ");
		is_private &= !*url || is_private_url(url);
	}
	if (is_private) {
		doctor_add(d, DOCTOR_TLS, FOUND_OK,
			   "its URL uses HTTPS or loopback");
		return;
	}
	doctor_add(d, DOCTOR_TLS, FOUND_WARNING,
		   "tokens travel to treatyd unencrypted");
	doctor_fix(d, "serve HTTPS; see docs/operate/security.md", NULL);
}

/* The CLI completes such an address, but the packages reject it. */
static bool lacks_scheme(const struct doctor *d)
{
	bool lacks = false;

	if (!environment_server(d->cli))
		return false;
	for (const char *url = environment_server(d->cli);
	     *(url += strspn(url, ", ")); url += strcspn(url, ","))
		lacks |= strncasecmp(url, "http://", 7) != 0 &&
			 strncasecmp(url, "https://", 8) != 0;
	return lacks;
}

/* An agent learns that it lacks a right only from the branch of a program that has gone. */
static void check_abandoned_xa(struct doctor *d)
{
	const cJSON *tx;
	struct answer a;
	struct url u;

	url_init(&u, d->cli, "/api/v1/transactions");
	url_param(&u, "error", XA_STAND_IN_FAILS);
	url_param(&u, "limit", "1");
	tx = ask(d->cli, &u, NULL, &a) == EXIT_OK
		     ? cJSON_GetArrayItem(json_member(a.json, "transactions"),
					  0)
		     : NULL;
	if (tx && json_string(tx, "last_error").len > 0) {
		doctor_add(d, DOCTOR_AGENTS, FOUND_PROBLEM,
			   "an XA branch of %.*s keeps its locks: %.*s",
			   SPAN(json_string(tx, "xid")),
			   SPAN(json_string(tx, "last_error")));
		doctor_fix(d, "correct that, or start the program", NULL);
	}
	answer_free(&a);
}

void doctor_check_coordinator(struct doctor *d)
{
	struct answer a;
	const char *variable = server_variable();
	/* Unlike /readyz, a standby passes this request on to its leader. Any web server can send a 200. */
	const bool responds =
		get_path(d->cli, "/api/v1/login/methods", &a) == EXIT_OK &&
		json_member(a.json, "oidc");

	answer_free(&a);
	d->subject = "Coordinator";
	if (lacks_scheme(d)) {
		doctor_add(
			d, DOCTOR_COORDINATOR, FOUND_PROBLEM,
			"%s has an address without a scheme, which the packages reject",
			variable);
		doctor_fix(d, "put https:// or http:// in front of it", NULL);
		return;
	}
	if (!responds) {
		doctor_add(
			d, DOCTOR_COORDINATOR, FOUND_PROBLEM,
			"treatyd does not serve requests, so its settings were not checked");
		doctor_fix(
			d,
			cli_format(
				d->cli,
				"start it, or correct %s; this shows the error",
				variable),
			"treaty ping");
		return;
	}
	doctor_add(
		d, DOCTOR_COORDINATOR, FOUND_OK,
		environment_server(d->cli)
			? "treatyd responds at %s"
			: "treatyd responds, but this address is not from %s, so the service may use another",
		variable);
	check_tls(d);
	check_settings(d);
	check_hold(d);
	check_store(d);
	check_abandoned_xa(d);
}
