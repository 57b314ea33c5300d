#include "tc/host/oidc/settings.h"

#include "base/url.h"
#include "tc/host/secret/secret_file.h"

#include <errno.h>
#include <unistd.h>

void oidc_config_default(struct oidc_config *config)
{
	*config = (struct oidc_config){ .issuer = "",
					.client_id = "",
					.client_secret_file = "",
					.ca_file = "",
					.scopes = "profile",
					.audiences = "",
					.user_claim = "preferred_username",
					.groups_claim = "groups" };
	for (int role = 0; role < ROLES; role++)
		config->groups[role] = "";
}

const char *oidc_url_problem(struct bytes text)
{
	const char *why;
	struct url url;

	if (url_parse(&url, text, &why) != OK)
		return why;
	if (url.tls || bytes_equal(url.host, BYTES("localhost")) ||
	    bytes_equal(url.host, BYTES("::1")) ||
	    (url.v4 && bytes_has_prefix(url.host, BYTES("127."))))
		return NULL;
	return "the URL must use https, unless its host is the loopback";
}

int oidc_config_check(const struct oidc_config *c, const char *console_url,
		      struct buf *error)
{
	bool has_groups = c->groups[ROLE_VIEWER][0] ||
			  c->groups[ROLE_OPERATOR][0] ||
			  c->groups[ROLE_ADMIN][0];
	const char *why = NULL;

	if (!c->issuer[0]) {
		if (!c->client_id[0] && !has_groups)
			return OK;
		buf_put_text(error, "oidc_issuer: single sign-on needs the "
				    "provider's URL; set it, or remove the "
				    "other oidc_ settings");
		return E_INVALID;
	}
	why = strchr(c->issuer, '?') ? "the URL must have no query"
				     : oidc_url_problem(bytes_of(c->issuer));
	if (why) {
		buf_printf(error, "oidc_issuer: %s", why);
		return E_INVALID;
	}
	if (!c->client_id[0])
		why = "oidc_client_id, the id under which Treaty is registered at the provider";
	else if (!console_url[0] || strchr(console_url, '?'))
		why = "console_url, the URL at which browsers reach Treaty, without a query";
	else if (!has_groups)
		why = "a group in oidc_admin_groups, oidc_operator_groups or oidc_viewer_groups";
	else if (!c->user_claim[0] || !c->groups_claim[0])
		why = "the name of a claim in oidc_user_claim and in oidc_groups_claim";
	if (!why)
		return OK;
	buf_printf(error, "oidc_issuer needs %s", why);
	return E_INVALID;
}

int oidc_read_secret(const struct oidc_config *config, struct buf *secret,
		     struct buf *error)
{
	size_t before = error->len;
	int rc;

	if (!config->client_secret_file[0])
		return OK;
	buf_put_text(error, "oidc_client_secret_file ");
	rc = secret_file_read(secret, config->client_secret_file, error);
	if (rc == OK && secret->len == 0) {
		buf_printf(error, "%s: the file is empty",
			   config->client_secret_file);
		return E_INVALID;
	}
	if (rc == OK)
		error->len = before;
	return rc;
}

int oidc_check_files(const struct oidc_config *config, struct buf *error)
{
	struct buf secret;
	int rc;

	if (!config->issuer[0])
		return OK;
	if (config->ca_file[0] && access(config->ca_file, R_OK) != 0) {
		buf_printf(error, "oidc_ca_file %s: %s", config->ca_file,
			   strerror(errno));
		return E_IO;
	}
	buf_init(&secret, &mem_heap);
	rc = oidc_read_secret(config, &secret, error);
	secret_wipe(secret.data, secret.len);
	buf_fini(&secret);
	return rc;
}

void oidc_policy(const struct oidc_config *c, uint8_t out[SECRET_LEN])
{
	const char *const parts[] = { c->issuer,
				      c->client_id,
				      c->user_claim,
				      c->groups_claim,
				      c->groups[ROLE_VIEWER],
				      c->groups[ROLE_OPERATOR],
				      c->groups[ROLE_ADMIN] };
	uint8_t hashes[ARRAY_LEN(parts) * SECRET_LEN];

	for (size_t i = 0; i < ARRAY_LEN(parts); i++)
		secret_hash(hashes + i * SECRET_LEN, NULL, bytes_of(parts[i]));
	secret_hash(out, NULL, (struct bytes){ hashes, sizeof hashes });
}

static bool word_spells(const char *word, size_t len, struct bytes entry)
{
	size_t at = 0;

	for (size_t i = 0; i < entry.len; i++) {
		bool space = len - at >= 3 && memcmp(word + at, "%20", 3) == 0;

		if (at == len ||
		    entry.data[i] != (space ? ' ' : (uint8_t)word[at]))
			return false;
		at += space ? 3 : 1;
	}
	return at == len;
}

bool oidc_list_has(const char *list, struct bytes entry)
{
	while (*(list += strspn(list, " \t"))) {
		size_t len = strcspn(list, " \t");

		if (word_spells(list, len, entry))
			return true;
		list += len;
	}
	return false;
}
