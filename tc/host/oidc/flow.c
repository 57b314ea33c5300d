#include "tc/host/oidc/flow.h"

#include "base/json.h"
#include "base/os/clock.h"
#include "base/url.h"
#include "tc/host/oidc/claims.h"
#include "tc/host/oidc/jws.h"

#include <sodium.h>

#define RESPONSE_MAX (1U << 20)

struct oidc_flow {
	struct oidc_client *client;
	const struct oidc_config *config;
	struct arena *arena;
	const struct oidc_request *request;
	struct bytes metadata; /* the discovery document */
	struct buf error;
};

/* One request to the provider. */
struct provider_call {
	const char *what; /* its name in messages */
	const char *url;
	const char *form;            /* NULL: GET */
	const char *user, *password; /* for HTTP Basic, or NULL */
	const char *bearer;          /* or NULL */
	long status;
	struct bytes response;
};

static int flow_fail(struct oidc_flow *f, int err, const char *fmt, ...)
	PRINTF_LIKE(3, 4);

static int flow_fail(struct oidc_flow *f, int err, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	buf_vprintf(&f->error, fmt, args);
	va_end(args);
	return err;
}

static struct buf flow_buf(struct oidc_flow *f)
{
	struct buf b;

	buf_init(&b, &f->arena->as_mem);
	return b;
}

/* ---- HTTP ---- */

static size_t append_response(char *data, size_t size, size_t n, void *ctx)
{
	struct buf *body = ctx;

	buf_put(body, (struct bytes){ (const uint8_t *)data, size * n });
	return buf_error(body) == OK ? size * n : 0;
}

/* Sets every option that differs between calls, because they share the handle. */
static CURLcode set_call_options(CURL *curl, const struct provider_call *call,
				 struct curl_slist *headers, struct buf *body)
{
	CURLcode rc = CURLE_OK;

#define SET(option, value)                                                     \
	do {                                                                   \
		if (rc == CURLE_OK)                                            \
			rc = curl_easy_setopt(curl, option, value);            \
	} while (0)
	SET(CURLOPT_URL, call->url);
	SET(CURLOPT_POSTFIELDS, call->form);
	SET(CURLOPT_HTTPGET, call->form ? 0L : 1L);
	SET(CURLOPT_HTTPAUTH, call->bearer ? CURLAUTH_BEARER : CURLAUTH_BASIC);
	SET(CURLOPT_USERNAME, call->user);
	SET(CURLOPT_PASSWORD, call->password);
	SET(CURLOPT_XOAUTH2_BEARER, call->bearer);
	SET(CURLOPT_HTTPHEADER, headers);
	SET(CURLOPT_WRITEFUNCTION, append_response);
	SET(CURLOPT_WRITEDATA, body);
#undef SET
	return rc;
}

/* OK: the response is 200 with a JSON object. */
static int call_provider(struct oidc_flow *f, struct provider_call *call)
{
	struct transfer *t = &f->client->transfer;
	struct curl_slist *headers =
		curl_slist_append(NULL, "Accept: application/json");
	struct buf body = flow_buf(f);
	struct bytes code;
	CURLcode rc;

	if (!headers)
		return E_NOMEM;
	body.limit = RESPONSE_MAX;
	rc = set_call_options(t->curl, call, headers, &body);
	if (rc == CURLE_OK)
		rc = transfer_perform(t);
	transfer_release(t);
	curl_slist_free_all(headers);
	if (rc == CURLE_OK)
		rc = curl_easy_getinfo(t->curl, CURLINFO_RESPONSE_CODE,
				       &call->status);
	if (rc != CURLE_OK)
		return flow_fail(f, E_IO, "the provider's %s at %s failed: %s",
				 call->what, call->url,
				 body.error == E_LIMIT
					 ? "the response exceeds 1 MiB"
					 : curl_easy_strerror(rc));
	if (jose_is_object(buf_bytes(&body)))
		call->response = buf_bytes(&body);
	if (call->status == 200 && call->response.len > 0)
		return OK;
	/* Only the error code is shown: a description might quote the request. */
	code = jose_text(f->arena, call->response, "error");
	if (code.len == 0 || code.len > 40 ||
	    strspn((const char *)code.data, "abcdefghijklmnopqrstuvwxyz_") !=
		    code.len)
		code = call->response.len ? BYTES("no error code")
					  : BYTES("no JSON object");
	return flow_fail(
		f, bytes_equal(code, BYTES("invalid_grant")) ? E_DENIED : E_IO,
		"the provider's %s at %s returned HTTP %ld (%s)%s", call->what,
		call->url, call->status, (const char *)code.data,
		bytes_equal(code, BYTES("invalid_client"))
			? "; check oidc_client_id and oidc_client_secret_file"
			: "");
}

/* ---- discovery ---- */

static int discover_provider(struct oidc_flow *f)
{
	struct provider_call call = { .what = "discovery document" };
	const char *issuer = f->config->issuer;
	size_t len = strlen(issuer);
	struct buf url = flow_buf(f);
	struct bytes named;
	int rc;

	buf_printf(&url, "%.*s/.well-known/openid-configuration",
		   (int)(issuer[len - 1] == '/' ? len - 1 : len), issuer);
	call.url = buf_text(&url);
	rc = buf_error(&url) == OK ? call_provider(f, &call) : E_NOMEM;
	if (rc != OK)
		return rc;
	f->metadata = call.response;
	named = jose_text(f->arena, f->metadata, "issuer");
	if (bytes_equal(named, bytes_of(issuer)))
		return OK;
	return flow_fail(f, E_IO,
			 "the provider calls itself \"%.200s\"; oidc_issuer "
			 "must be exactly that",
			 named.len ? (const char *)named.data : "");
}

static int find_endpoint(struct oidc_flow *f, const char *name,
			 const char **url)
{
	struct bytes text = jose_text(f->arena, f->metadata, name);
	const char *why = text.len ? oidc_url_problem(text) : "it is missing";

	if (why)
		return flow_fail(f, E_IO, "the provider's %s is unusable: %s",
				 name, why);
	*url = (const char *)text.data;
	return OK;
}

static bool metadata_lists(struct oidc_flow *f, const char *name,
			   const char *entry)
{
	struct bytes list = jose_member(f->arena, f->metadata, bytes_of(name));
	struct bytes key, value;
	struct json_walk walk;

	if (list.len == 0)
		return false;
	json_walk_init(&walk, list);
	while (json_walk(&walk, &key, &value))
		if (bytes_equal(jose_string(f->arena, value), bytes_of(entry)))
			return true;
	return false;
}

/* ---- the authorization request ---- */

static int build_login_url(struct oidc_flow *f, struct oidc_result *result)
{
	struct buf url = flow_buf(f), scope = flow_buf(f);
	const struct oidc_request *r = f->request;
	uint8_t digest[crypto_hash_sha256_BYTES];
	char challenge[SECRET_TEXT_LEN + 1];
	const char *endpoint = NULL, *word = f->config->scopes;
	int rc = find_endpoint(f, "authorization_endpoint", &endpoint);

	if (rc != OK)
		return rc;
	buf_put_text(&scope, "openid");
	while (*(word += strspn(word, " \t"))) {
		size_t len = strcspn(word, " \t");

		if (len != 6 || strncmp(word, "openid", len) != 0)
			buf_printf(&scope, " %.*s", (int)len, word);
		word += len;
	}
	(void)crypto_hash_sha256(digest, (const uint8_t *)r->verifier,
				 SECRET_TEXT_LEN);
	secret_text(challenge, digest);
	buf_put_text(&url, endpoint);
	url_put_param(&url, "response_type", BYTES("code"));
	url_put_param(&url, "client_id", bytes_of(f->config->client_id));
	url_put_param(&url, "redirect_uri", bytes_of(f->client->redirect_uri));
	url_put_param(&url, "scope", buf_bytes(&scope));
	url_put_param(&url, "state", bytes_of(r->state));
	url_put_param(&url, "nonce", bytes_of(r->nonce));
	url_put_param(&url, "code_challenge", bytes_of(challenge));
	url_put_param(&url, "code_challenge_method", BYTES("S256"));
	result->url = buf_bytes(&url);
	return buf_error(&scope) == OK && buf_error(&url) == OK ? OK : E_NOMEM;
}

/* ---- the callback ---- */

static void put_form_field(struct buf *form, const char *name,
			   struct bytes value)
{
	buf_printf(form, "%s%s=", form->len ? "&" : "", name);
	url_put_escaped(form, value);
}

/* Exchanges the code for the provider's tokens. */
static int redeem_code(struct oidc_flow *f, struct bytes *tokens)
{
	static const char methods[] = "token_endpoint_auth_methods_supported";
	struct provider_call call = { .what = "token endpoint" };
	struct buf form = flow_buf(f), secret = flow_buf(f);
	struct buf user = flow_buf(f), password = flow_buf(f);
	struct bytes client = bytes_of(f->config->client_id);
	int rc = find_endpoint(f, "token_endpoint", &call.url);

	if (rc != OK)
		return rc;
	if (oidc_read_secret(f->config, &secret, &f->error) != OK)
		return E_IO;
	put_form_field(&form, "grant_type", BYTES("authorization_code"));
	put_form_field(&form, "code", f->request->code);
	put_form_field(&form, "redirect_uri",
		       bytes_of(f->client->redirect_uri));
	put_form_field(&form, "code_verifier", bytes_of(f->request->verifier));
	if (secret.len == 0) {
		put_form_field(&form, "client_id", client);
	} else if (metadata_lists(f, methods, "client_secret_post") &&
		   !metadata_lists(f, methods, "client_secret_basic")) {
		put_form_field(&form, "client_id", client);
		put_form_field(&form, "client_secret", buf_bytes(&secret));
	} else { /* RFC 6749, 2.3.1: both are form-encoded first */
		url_put_escaped(&user, client);
		url_put_escaped(&password, buf_bytes(&secret));
		call.user = buf_text(&user);
		call.password = buf_text(&password);
	}
	call.form = buf_text(&form);
	if (buf_error(&form) != OK || buf_error(&user) != OK ||
	    buf_error(&password) != OK)
		return E_NOMEM;
	rc = call_provider(f, &call);
	*tokens = call.response;
	return rc;
}

static int validate_id_token(struct oidc_flow *f, struct bytes token,
			     struct bytes *claims)
{
	struct provider_call keys = { .what = "key set" };
	const char *why = "is missing from the provider's response";
	int rc = find_endpoint(f, "jwks_uri", &keys.url);

	if (rc == OK)
		rc = call_provider(f, &keys);
	if (rc != OK)
		return rc;
	if (token.len > 0 &&
	    jws_verify(f->arena, token, keys.response, claims, &why) == OK)
		why = claims_problem(f->arena, f->config, *claims,
				     f->request->nonce, clock_wall_ms() / 1000);
	return why ? flow_fail(f, E_DENIED, "the ID token %s", why) : OK;
}

/* *claims stays empty if the provider has no UserInfo endpoint. */
static int fetch_user_info(struct oidc_flow *f, struct bytes tokens,
			   struct bytes subject, struct bytes *claims)
{
	struct bytes access = jose_text(f->arena, tokens, "access_token");
	struct provider_call call = { .what = "UserInfo endpoint",
				      .bearer = (const char *)access.data };
	int rc;

	if (jose_text(f->arena, f->metadata, "userinfo_endpoint").len == 0)
		return OK;
	for (size_t i = 0; i < access.len; i++)
		if (access.data[i] <= ' ' || access.data[i] > '~')
			access.len = 0;
	if (access.len == 0)
		return flow_fail(f, E_DENIED,
				 "the provider sent no valid access token");
	rc = find_endpoint(f, "userinfo_endpoint", &call.url);
	if (rc == OK)
		rc = call_provider(f, &call);
	if (rc != OK)
		return rc;
	if (!bytes_equal(jose_text(f->arena, call.response, "sub"), subject))
		return flow_fail(f, E_DENIED,
				 "the provider's UserInfo is of another "
				 "subject (sub) than the ID token");
	*claims = call.response;
	return OK;
}

/* Takes name and groups from the ID token, and from UserInfo if it lacks one of them. */
/* Some providers send the flag as a string. Others, such as Entra ID, omit it. */
static bool email_is_unverified(struct oidc_flow *f, struct bytes claims)
{
	struct bytes flag = claims_find(f->arena, claims, "email_verified");

	return flag.len > 0 && !bytes_equal(flag, BYTES("true")) &&
	       !bytes_equal(flag, BYTES("\"true\""));
}

static int identify_user(struct oidc_flow *f, struct bytes tokens,
			 struct bytes claims, struct oidc_result *result)
{
	const struct oidc_config *c = f->config;
	struct bytes name = claims_find(f->arena, claims, c->user_claim);
	struct bytes groups = claims_find(f->arena, claims, c->groups_claim);
	struct bytes info = { 0 };
	struct buf user = flow_buf(f);
	int rc = OK;

	result->subject = jose_text(f->arena, claims, "sub");
	if (name.len == 0 || groups.len == 0)
		rc = fetch_user_info(f, tokens, result->subject, &info);
	if (rc != OK)
		return rc;
	if (name.len == 0)
		name = claims_find(f->arena, info, c->user_claim);
	if (groups.len == 0)
		groups = claims_find(f->arena, info, c->groups_claim);
	name = name.len > 0 ? jose_string(f->arena, name) : result->subject;
	if (!claims_name_is_valid(name))
		return flow_fail(f, E_DENIED,
				 "the claim %s is no string of 1 to 255 bytes "
				 "without control characters; check "
				 "oidc_user_claim",
				 c->user_claim);
	buf_put_text(&user, OIDC_USER_PREFIX);
	buf_put(&user, name);
	result->user = buf_bytes(&user);
	if ((strcmp(c->user_claim, "email") == 0 ||
	     strcmp(c->groups_claim, "email") == 0) &&
	    (email_is_unverified(f, claims) || email_is_unverified(f, info)))
		return flow_fail(
			f, E_DENIED,
			"the identity provider has not verified the e-mail address (email_verified); verify it there, then log in again");
	if (groups.len == 0 &&
	    claims_find(f->arena, claims_find(f->arena, claims, "_claim_names"),
			c->groups_claim)
			    .len > 0)
		return flow_fail(
			f, E_DENIED,
			"the identity provider sent a reference (_claim_names) in place of the claim %s, as Entra ID does for a user in over 200 groups; have it send only the groups assigned to the application, or use app roles",
			c->groups_claim);
	result->role = claims_role(f->arena, c, groups, &result->groups);
	return buf_error(&user);
}

static int complete_login(struct oidc_flow *f, struct oidc_result *result)
{
	struct bytes issuer = f->request->issuer, tokens = { 0 },
		     claims = { 0 };
	struct bytes promised = jose_member(
		f->arena, f->metadata,
		BYTES("authorization_response_iss_parameter_supported"));
	int rc;

	/* RFC 9207 */
	if ((issuer.len > 0 || bytes_equal(promised, BYTES("true"))) &&
	    !bytes_equal(issuer, bytes_of(f->config->issuer)))
		return flow_fail(f, E_DENIED,
				 "the authorization response is not from "
				 "oidc_issuer (iss)");
	rc = redeem_code(f, &tokens);
	if (rc == OK)
		rc = validate_id_token(
			f, jose_text(f->arena, tokens, "id_token"), &claims);
	return rc == OK ? identify_user(f, tokens, claims, result) : rc;
}

void oidc_flow_run(struct oidc_client *client, struct arena *arena,
		   const struct oidc_request *request,
		   struct oidc_result *result)
{
	struct oidc_flow f = { .client = client,
			       .config = client->config,
			       .arena = arena,
			       .request = request };
	int rc;

	f.error = flow_buf(&f);
	rc = discover_provider(&f);
	if (rc == OK)
		rc = request->code.len > 0 ? complete_login(&f, result)
					   : build_login_url(&f, result);
	result->err = buf_error(&f.error) == OK ? rc : E_NOMEM;
	result->error = buf_bytes(&f.error);
}
