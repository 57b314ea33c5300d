#include "tc/door/seata/signature.h"

#include "base/decimal.h"
#include "base/wire/seata/digest.h"
#include "tc/door/keyless.h"

#define SKEW_MS UINT64_C(300000)

bool seata_auth_is_optional(const struct seata_auth *context,
			    struct bytes application)
{
	return !context->required &&
	       keyless_admits(context->keyless, context->auth, application);
}

/* Finds a value in "name=value" lines. Empty if it is missing. */
static struct bytes extra_value(struct bytes lines, const char *name)
{
	size_t len = strlen(name);

	while (lines.len > 0) {
		const uint8_t *end = memchr(lines.data, '\n', lines.len);
		size_t n = end ? (size_t)(end - lines.data) : lines.len;

		if (n > len && lines.data[len] == '=' &&
		    memcmp(lines.data, name, len) == 0)
			return (struct bytes){ lines.data + len + 1,
					       n - len - 1 };
		n += end != NULL;
		lines.data += n;
		lines.len -= n;
	}
	return (struct bytes){ 0 };
}

static uint64_t parse_timestamp(struct bytes text)
{
	uint64_t n;

	return text.len <= 18 && decimal_read(text, UINT64_MAX, &n) ? n : 0;
}

static int deny_registration(const char **why, const char *text)
{
	*why = text;
	return E_DENIED;
}

/* Computes the signature that this key gives for the registration's extra data. */
static void put_expected_digest(struct buf *out,
				const struct app_key_record *key,
				struct bytes extra, struct arena *arena)
{
	char secret[SECRET_TEXT_LEN + 1];
	struct buf text;

	buf_init(&text, &arena->as_mem);
	buf_put(&text, extra_value(extra, "vgroup"));
	buf_put_char(&text, ',');
	buf_put(&text, extra_value(extra, "ip"));
	buf_put_char(&text, ',');
	buf_put(&text, extra_value(extra, "timestamp"));
	secret_text(secret, key->secret.data);
	seata_digest_put(out, bytes_of(secret), buf_bytes(&text),
			 parse_timestamp(extra_value(extra, "timestamp")));
	secret_wipe(secret, sizeof secret);
	if (buf_error(&text) != OK)
		out->error = buf_error(&text);
}

int seata_auth_check(const struct seata_auth *context,
		     const struct seata_msg *m, struct agent_id *id,
		     const char **why)
{
	uint64_t signed_ms =
		parse_timestamp(extra_value(m->extra, "timestamp"));
	const struct book_entry *e = NULL;
	struct buf want;

	if (context->auth)
		e = book_key(context->auth->book, m->application,
			     extra_value(m->extra, "ak"));
	if (!e || app_key_over(&e->key, context->wall_ms))
		return deny_registration(
			why, "this application must sign: set seata.accesskey "
			     "to the id of one of its keys (treaty key "
			     "create) and seata.secretkey to its secret");
	if (signed_ms + SKEW_MS < context->wall_ms ||
	    signed_ms > context->wall_ms + SKEW_MS)
		return deny_registration(why,
					 "the clocks of the client and of the "
					 "coordinator differ by more than five "
					 "minutes");
	buf_init(&want, &context->arena->as_mem);
	put_expected_digest(&want, &e->key, m->extra, context->arena);
	if (buf_error(&want) != OK)
		return E_NOMEM;
	if (!secret_equal(buf_bytes(&want), extra_value(m->extra, "digest")))
		return deny_registration(
			why, "the registration is not signed with this key's "
			     "secret");
	return agent_id_take(id, e);
}
