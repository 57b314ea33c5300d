/*
 * Login tokens and key sets. An input has up to three lines: a token's header as JSON, the rest
 * of that token, and a key set. Only the payload that was signed may pass with the true keys, and
 * each refusal has a reason. The private keys were thrown away.
 */

#include "base/bytes.h"
#include "tc/host/oidc/jws.h"
#include "tests/fuzz/fuzz.h"

#include <sodium.h>

static const char true_keys[] =
	"{\"keys\":[{\"kty\":\"RSA\",\"kid\":\"R\",\"e\":\"AQAB\",\"n\":\"xuMOe5oMjH2qtawIrBsAnU"
	"RvwjkC6yMSOkxWyDNGVWeFoPhl4NGwlnpgxKNgdNFfyQ3yeuwNRb9WYtmForE9tn4wuTtr"
	"RfbEPpfrvjuZKGyvSiQAw4iLFZOVkZF1FaPytG0O0PPMoB8VS8q_aR2TLeK5Lp839WMBCL"
	"n0N4LJNokBY6or_xvrB7pX9vpNMlXpf-JZFBFttR8sPF51ViHZPCo9cJMRCQOgQ7m8yVAO"
	"uceYuVES9JcBA6NMV_BeXk_xDamzwMNvEoC3mvj-EhbvJdbxLXikgw5N12vd-3dOIi-3yb"
	"GJq5smnhtVo78H0D-YNkaqnod35dR7hhWqHWHepw\"},{\"kty\":\"EC\",\"kid\":\"E\",\"crv\""
	":\"P-256\",\"x\":\"eiEiMqTldRNX7KyN6MvoNma34mRkB68A-q3Ung4l4cA\",\"y\":\"HW1dCL"
	"liuetiuyQ-_lm8KHM6hKEDhrOhhiBH_ihhc7A\"},{\"kty\":\"OKP\",\"kid\":\"O\",\"crv\":\""
	"Ed25519\",\"x\":\"lG1-9vxWaj7Up8K46EqUgldeVNqTuvjxEVVQK7AZC-I\"}]}";
static const char rsa_token[] =
	"{\"alg\":\"RS256\",\"kid\":\"R\"}\n.eyJzdWIiOiJhbm4ifQ.Uaut8X5eLeJDmgxnXbw_eTFx"
	"BAr3Ax09zDxRVUefbq2IHHQ7GHIWJRvKSnkTUuydN3IIl7Y0XINji7tlKy0qIrdmEdrNMG"
	"GDV9TZ_CRxMavEbu9la1txwqwI31z_gyj5W-1fo08m3DDFVseauT7njcXqI-TfxFJNhKJW"
	"sYOp2yeldAtpO8IkfkitkZEpPAPuGniTJhtDty4t3AM7JfIIHxI3lE0-et_QNDhx6U07us"
	"fAuM-oqNrgNc4A2obGIhHFIdyDXjJov3StQqlc_N7Z0mKhIuBZYOm1FrfsqgvtJiRUa8Bo"
	"KfUL7Hf11NIRJVIzcLdBn7y7pORF2CI9WJOM-g";
static const char ecdsa_token[] =
	"{\"alg\":\"ES256\",\"kid\":\"E\"}\n.eyJzdWIiOiJhbm4ifQ.a7cUbh-lhAz7Dq6SmQKHvZ14"
	"PWgb9GttNsTm9eeRGKBwZPy0qqPIBoZg4YG7MeH2iIHT-znZ67lCo75vBsrEug";
static const char eddsa_token[] =
	"{\"alg\":\"EdDSA\",\"kid\":\"O\"}\n.eyJzdWIiOiJhbm4ifQ.MXcFtaQYPyi6eYtdjR6guyEn"
	"OIqzDhTe_PD1y9ZcaM8SoxKCt1x229xE8lFS1zeAXUiTrqilWdIr_vXyM4HtCg";

static struct bytes take_line(struct bytes *rest)
{
	const uint8_t *end =
		rest->len ? memchr(rest->data, '\n', rest->len) : NULL;
	const struct bytes line = { rest->data, end ? (size_t)(end - rest->data)
						    : rest->len };

	*rest = end ? bytes_from(*rest, line.len + 1) : BYTES("");
	return line;
}

static bool passes(struct bytes in)
{
	const int variant = sodium_base64_VARIANT_URLSAFE_NO_PADDING;
	const struct bytes header = take_line(&in);
	const size_t size = sodium_base64_encoded_len(header.len, variant);
	const char *why = NULL;
	char *encoded;
	struct bytes payload;
	struct arena arena;
	struct buf token;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&token, &arena.as_mem);
	encoded = arena_alloc(&arena, size);
	REQUIRE(encoded);
	buf_put_text(&token, sodium_bin2base64(encoded, size, header.data,
					       header.len, variant));
	buf_put(&token, take_line(&in));
	REQUIRE(buf_error(&token) == OK);
	rc = jws_verify(&arena, buf_bytes(&token),
			in.len ? in : bytes_of(true_keys), &payload, &why);
	if (rc == OK)
		REQUIRE(in.len > 0 ||
			bytes_equal(payload, BYTES("{\"sub\":\"ann\"}")));
	else
		REQUIRE(rc == E_DENIED && why && *why);
	arena_fini(&arena);
	return rc == OK;
}

void fuzz_one(struct bytes in)
{
	(void)passes(in);
}

void fuzz_seeds(const struct fuzz_sink *sink)
{
	static const char *const tokens[] = { rsa_token, ecdsa_token,
					      eddsa_token };
	struct buf b;

	buf_init(&b, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(tokens); i++) {
		REQUIRE(passes(bytes_of(tokens[i])));
		sink->seed(sink->ctx, bytes_of(tokens[i]));
		buf_printf(&b, "%s\n%s", tokens[i], true_keys);
		fuzz_seed(sink, &b);
	}
	buf_printf(&b, "%s\n{\"keys\":5}", eddsa_token);
	fuzz_seed(sink, &b);
	buf_printf(&b, "%s\n{\"keys\":[5,\"a\",[],{}]}", eddsa_token);
	fuzz_seed(sink, &b);
	sink->seed(sink->ctx, BYTES("{\"alg\":\"none\"}\n.e30."));
	buf_fini(&b);
}
