#ifndef TC_HOST_OIDC_SETTINGS_H
#define TC_HOST_OIDC_SETTINGS_H

/* The settings of login by OpenID Connect, and their checks. */

#include "base/buf.h"
#include "tc/auth/role.h"
#include "tc/auth/secret.h"

/* No text is NULL. Lists are separated by blanks, and "%20" is a space within an entry. */
struct oidc_config {
	const char *issuer; /* empty: OIDC is off */
	const char *client_id;
	const char *client_secret_file; /* empty: a public client */
	const char *ca_file;
	const char *scopes;    /* besides "openid" */
	const char *audiences; /* that an ID token may name besides client_id */
	const char *user_claim, *groups_claim;
	const char *groups[ROLES]; /* a list for each role */
};

void oidc_config_default(struct oidc_config *config);

/* E_INVALID: *error names the setting and what is allowed. */
MUST_CHECK int oidc_config_check(const struct oidc_config *config,
				 const char *console_url, struct buf *error);

/* Reads the client secret into an empty buffer, which stays empty for a public client.
 * E_INVALID, E_IO: *error says why. E_NOMEM. */
MUST_CHECK int oidc_read_secret(const struct oidc_config *config,
				struct buf *secret, struct buf *error);
/* Checks that the client secret and the CA file can be read; results likewise. */
MUST_CHECK int oidc_check_files(const struct oidc_config *config,
				struct buf *error);

/* A hash of the settings that determine a user's name and role. */
void oidc_policy(const struct oidc_config *config, uint8_t out[SECRET_LEN]);

/* NULL for an https URL, or an http URL of the loopback; else the reason to refuse it. */
const char *oidc_url_problem(struct bytes text);

bool oidc_list_has(const char *list, struct bytes entry);

#endif
