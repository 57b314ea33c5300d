#include "tc/host/oidc/jws.h"

#include "base/json.h"

#include <gnutls/abstract.h>
#include <gnutls/crypto.h>
#include <sodium.h>

#define RSA_BITS_MIN 2048

static const struct jws_algorithm {
	const char *name, *key_type, *curve_name;
	gnutls_sign_algorithm_t sign;
	gnutls_ecc_curve_t curve;
	size_t number_len; /* ECDSA: of r and of s */
} algorithms[] = {
	{ "RS256", "RSA", .sign = GNUTLS_SIGN_RSA_SHA256 },
	{ "RS384", "RSA", .sign = GNUTLS_SIGN_RSA_SHA384 },
	{ "RS512", "RSA", .sign = GNUTLS_SIGN_RSA_SHA512 },
	{ "PS256", "RSA", .sign = GNUTLS_SIGN_RSA_PSS_RSAE_SHA256 },
	{ "PS384", "RSA", .sign = GNUTLS_SIGN_RSA_PSS_RSAE_SHA384 },
	{ "PS512", "RSA", .sign = GNUTLS_SIGN_RSA_PSS_RSAE_SHA512 },
	{ "ES256", "EC", "P-256", GNUTLS_SIGN_ECDSA_SHA256,
	  GNUTLS_ECC_CURVE_SECP256R1, 32 },
	{ "ES384", "EC", "P-384", GNUTLS_SIGN_ECDSA_SHA384,
	  GNUTLS_ECC_CURVE_SECP384R1, 48 },
	{ "ES512", "EC", "P-521", GNUTLS_SIGN_ECDSA_SHA512,
	  GNUTLS_ECC_CURVE_SECP521R1, 66 },
	{ "EdDSA", "OKP", "Ed25519", GNUTLS_SIGN_EDDSA_ED25519,
	  GNUTLS_ECC_CURVE_ED25519, 0 },
	{ "Ed25519", "OKP", "Ed25519", GNUTLS_SIGN_EDDSA_ED25519,
	  GNUTLS_ECC_CURVE_ED25519, 0 },
};

static const struct bytes none = { 0 };

/* ---- JSON ---- */

bool jose_is_object(struct bytes document)
{
	return document.len > 0 && json_valid(document) &&
	       json_type(document) == JSON_OBJECT;
}

struct bytes jose_string(struct arena *arena, struct bytes value)
{
	struct buf text;

	if (value.len == 0 || json_type(value) != JSON_TEXT ||
	    !json_text_whole(value))
		return none;
	buf_init(&text, &arena->as_mem);
	json_get_text(&text, value);
	(void)buf_text(&text);
	return buf_error(&text) == OK ? buf_bytes(&text) : none;
}

struct bytes jose_member(struct arena *arena, struct bytes object,
			 struct bytes name)
{
	struct bytes key, value, found = none;
	struct json_walk walk;

	if (object.len == 0)
		return none;
	json_walk_init(&walk, object);
	while (json_walk(&walk, &key, &value))
		if (key.len > 0 && bytes_equal(jose_string(arena, key), name))
			found = json_type(value) == JSON_NULL ? none : value;
	return found;
}

struct bytes jose_text(struct arena *arena, struct bytes object,
		       const char *name)
{
	return jose_string(arena, jose_member(arena, object, bytes_of(name)));
}

/* ---- signatures ---- */

/* No bytes if it is not base64url. */
static struct bytes decode_base64url(struct arena *arena, struct bytes text)
{
	uint8_t *out = text.len > 0 ? arena_alloc(arena, text.len) : NULL;
	size_t len = 0;

	/* Some providers pad the numbers of their keys. */
	while (text.len > 0 && text.data[text.len - 1] == '=')
		text.len--;
	if (!out ||
	    sodium_base642bin(out, text.len, (const char *)text.data, text.len,
			      NULL, &len, NULL,
			      sodium_base64_VARIANT_URLSAFE_NO_PADDING) != 0)
		return none;
	return (struct bytes){ out, len };
}

/* GnuTLS only reads it. */
static gnutls_datum_t datum_of(struct bytes b)
{
	return (gnutls_datum_t){ (unsigned char *)b.data, (unsigned)b.len };
}

static gnutls_datum_t key_number(struct arena *arena, struct bytes key,
				 const char *name)
{
	return datum_of(decode_base64url(arena, jose_text(arena, key, name)));
}

static bool import_public_key(struct arena *arena, gnutls_pubkey_t out,
			      struct bytes key, const struct jws_algorithm *alg)
{
	bool rsa = !alg->curve_name;
	gnutls_datum_t a = key_number(arena, key, rsa ? "n" : "x");
	gnutls_datum_t b = key_number(arena, key, rsa ? "e" : "y");
	unsigned bits = 0;

	if (a.size == 0 || (b.size == 0 && (rsa || alg->number_len > 0)))
		return false;
	if (!rsa)
		return gnutls_pubkey_import_ecc_raw(out, alg->curve, &a, &b) ==
		       0;
	return gnutls_pubkey_import_rsa_raw(out, &a, &b) == 0 &&
	       gnutls_pubkey_get_pk_algorithm(out, &bits) >= 0 &&
	       bits >= RSA_BITS_MIN;
}

static bool signature_matches(gnutls_pubkey_t key,
			      const struct jws_algorithm *alg,
			      struct bytes input, struct bytes signature)
{
	gnutls_datum_t data = datum_of(input), given = datum_of(signature);
	gnutls_datum_t der = { NULL, 0 };
	size_t n = alg->number_len;
	bool good;

	/* JWS writes ECDSA's r and s side by side, and GnuTLS wants DER. */
	if (n > 0) {
		gnutls_datum_t r, s;

		if (signature.len != 2 * n)
			return false;
		r = datum_of((struct bytes){ signature.data, n });
		s = datum_of((struct bytes){ signature.data + n, n });
		if (gnutls_encode_rs_value(&der, &r, &s) != 0)
			return false;
		given = der;
	}
	good = gnutls_pubkey_verify_data2(key, alg->sign, 0, &data, &given) >=
	       0;
	gnutls_free(der.data);
	return good;
}

static bool is_signed_by(struct arena *arena, struct bytes key,
			 const struct jws_algorithm *alg, struct bytes input,
			 struct bytes signature)
{
	gnutls_pubkey_t public_key;
	bool good;

	if (gnutls_pubkey_init(&public_key) != 0)
		return false;
	good = import_public_key(arena, public_key, key, alg) &&
	       signature_matches(public_key, alg, input, signature);
	gnutls_pubkey_deinit(public_key);
	return good;
}

static bool key_fits(struct arena *arena, struct bytes key,
		     const struct jws_algorithm *alg, struct bytes key_id)
{
	struct bytes use = jose_text(arena, key, "use");
	struct bytes its_alg = jose_text(arena, key, "alg");

	return bytes_equal(jose_text(arena, key, "kty"),
			   bytes_of(alg->key_type)) &&
	       (!alg->curve_name || bytes_equal(jose_text(arena, key, "crv"),
						bytes_of(alg->curve_name))) &&
	       (use.len == 0 || bytes_equal(use, BYTES("sig"))) &&
	       (its_alg.len == 0 ||
		bytes_equal(its_alg, bytes_of(alg->name))) &&
	       (key_id.len == 0 ||
		bytes_equal(jose_text(arena, key, "kid"), key_id));
}

static const struct jws_algorithm *find_algorithm(struct bytes name)
{
	for (size_t i = 0; i < ARRAY_LEN(algorithms); i++)
		if (bytes_equal(name, bytes_of(algorithms[i].name)))
			return &algorithms[i];
	return NULL;
}

/* False unless there are exactly three parts. */
static bool split_token(struct bytes token, struct bytes parts[3])
{
	size_t n = 0, from = 0;

	for (size_t i = 0; i <= token.len && token.len > 0; i++) {
		if (i < token.len && token.data[i] != '.')
			continue;
		if (n == 3)
			return false;
		parts[n++] = (struct bytes){ token.data + from, i - from };
		from = i + 1;
	}
	return n == 3;
}

int jws_verify(struct arena *arena, struct bytes token, struct bytes key_set,
	       struct bytes *payload, const char **why)
{
	struct bytes parts[3], header, input, signature, key_id, keys, key,
		name;
	const struct jws_algorithm *alg;
	struct json_walk walk;

	*why = "is malformed or encrypted";
	if (!split_token(token, parts))
		return E_DENIED;
	header = decode_base64url(arena, parts[0]);
	if (!jose_is_object(header))
		return E_DENIED;
	*why = "requires an unknown extension (crit)";
	if (jose_member(arena, header, BYTES("crit")).len > 0)
		return E_DENIED;
	*why = "is not signed with RSA, ECDSA or Ed25519";
	alg = find_algorithm(jose_text(arena, header, "alg"));
	if (!alg)
		return E_DENIED;
	*why = "is not signed by a key that the provider publishes (RSA keys need 2048 bits)";
	input = (struct bytes){ token.data, parts[0].len + 1 + parts[1].len };
	signature = decode_base64url(arena, parts[2]);
	key_id = jose_text(arena, header, "kid");
	if (!jose_is_object(key_set))
		return E_DENIED;
	keys = jose_member(arena, key_set, BYTES("keys"));
	if (signature.len == 0 || keys.len == 0)
		return E_DENIED;
	json_walk_init(&walk, keys);
	while (json_walk(&walk, &name, &key)) {
		if (key_fits(arena, key, alg, key_id) &&
		    is_signed_by(arena, key, alg, input, signature)) {
			*payload = decode_base64url(arena, parts[1]);
			return OK;
		}
	}
	return E_DENIED;
}
