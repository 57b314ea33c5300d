#include "base/wire/seata/digest.h"

#include "base/instant.h"

#include <sodium.h>

#define BASE64  sodium_base64_VARIANT_ORIGINAL
#define MAC_LEN crypto_auth_hmacsha256_BYTES

static void sign(uint8_t out[MAC_LEN], struct bytes key, struct bytes text)
{
	crypto_auth_hmacsha256_state s;

	(void)crypto_auth_hmacsha256_init(&s, key.data, key.len);
	(void)crypto_auth_hmacsha256_update(&s, text.data, text.len);
	(void)crypto_auth_hmacsha256_final(&s, out);
	sodium_memzero(&s, sizeof s);
}

/* "20261221" */
static void put_day(struct buf *out, uint64_t wall_ms)
{
	struct buf instant;
	const char *text;

	buf_init(&instant, out->mem);
	instant_put(&instant, wall_ms);
	text = buf_text(&instant);
	if (buf_error(&instant) == OK)
		buf_printf(out, "%.4s%.2s%.2s", text, text + 5, text + 8);
	else
		out->error = buf_error(&instant);
	buf_fini(&instant);
}

/* What signs comes wiped. */
static void sign_first(uint8_t out[MAC_LEN], struct buf *key,
		       struct bytes secret, struct bytes day)
{
	buf_put_text(key, "aliyun_v4");
	buf_put(key, secret);
	sign(out, buf_bytes(key), day);
	if (key->len)
		sodium_memzero(key->data, key->len);
}

/* Each step's signature is the key of the next. */
void seata_digest_put(struct buf *out, struct bytes secret, struct bytes text,
		      uint64_t wall_ms)
{
	char encoded[sodium_base64_ENCODED_LEN(MAC_LEN, BASE64)];
	uint8_t mac[MAC_LEN];
	struct buf day, key;

	buf_init(&day, out->mem);
	buf_init(&key, out->mem);
	put_day(&day, wall_ms);
	sign_first(mac, &key, secret, buf_bytes(&day));
	sign(mac, (struct bytes){ mac, sizeof mac }, BYTES("cn-beijing"));
	sign(mac, (struct bytes){ mac, sizeof mac }, BYTES("seata"));
	sign(mac, (struct bytes){ mac, sizeof mac },
	     BYTES("aliyun_v4_request"));
	sign(mac, (struct bytes){ mac, sizeof mac }, text);
	(void)sodium_bin2base64(encoded, sizeof encoded, mac, sizeof mac,
				BASE64);
	if (buf_error(&day) == OK && buf_error(&key) == OK)
		buf_put_text(out, encoded);
	else
		out->error = E_NOMEM;
	buf_fini(&day);
	buf_fini(&key);
	sodium_memzero(mac, sizeof mac);
}
