#include "tc/door/seata/proof.h"

#include "base/wire/seata/digest.h"

#define SKEW_MS UINT64_C(300000)

bool seata_proof_free(const struct seata_proof *at, struct bytes application)
{
	return !at->required && !agent_has_key(at->auth, application);
}

/* Of lines "name=value"; empty if there is none. */
static struct bytes value_of(struct bytes lines, const char *name)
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

static uint64_t number_of(struct bytes text)
{
	uint64_t n = 0;

	if (text.len > 18)
		return 0;
	for (size_t i = 0; i < text.len; i++) {
		if (text.data[i] < '0' || text.data[i] > '9')
			return 0;
		n = n * 10 + (uint64_t)(text.data[i] - '0');
	}
	return n;
}

static int deny(const char **why, const char *text)
{
	*why = text;
	return E_DENIED;
}

/* What this key signs there. */
static void expect(struct buf *out, const struct app_key_record *key,
		   struct bytes extra, struct arena *arena)
{
	char secret[SECRET_TEXT_LEN + 1];
	struct buf text;

	buf_init(&text, &arena->as_mem);
	buf_put(&text, value_of(extra, "vgroup"));
	buf_put_char(&text, ',');
	buf_put(&text, value_of(extra, "ip"));
	buf_put_char(&text, ',');
	buf_put(&text, value_of(extra, "timestamp"));
	secret_text(secret, key->secret.data);
	seata_digest_put(out, bytes_of(secret), buf_bytes(&text),
			 number_of(value_of(extra, "timestamp")));
	secret_wipe(secret, sizeof secret);
	if (buf_error(&text) != OK)
		out->error = buf_error(&text);
}

int seata_proof_check(const struct seata_proof *at, const struct seata_msg *m,
		      struct agent_id *id, const char **why)
{
	uint64_t signed_ms = number_of(value_of(m->extra, "timestamp"));
	const struct book_entry *e = NULL;
	struct buf want;

	if (at->auth)
		e = book_key(at->auth->book, m->application,
			     value_of(m->extra, "ak"));
	if (!e || app_key_over(&e->key, at->wall_ms))
		return deny(why,
			    "this application must sign: set seata.accesskey "
			    "to the id of one of its keys (treaty key "
			    "create) and seata.secretkey to its secret");
	if (signed_ms + SKEW_MS < at->wall_ms ||
	    signed_ms > at->wall_ms + SKEW_MS)
		return deny(why, "the clocks of the client and of the "
				 "coordinator differ by more than five "
				 "minutes");
	buf_init(&want, &at->arena->as_mem);
	expect(&want, &e->key, m->extra, at->arena);
	if (buf_error(&want) != OK)
		return E_NOMEM;
	if (!secret_equal(buf_bytes(&want), value_of(m->extra, "digest")))
		return deny(why,
			    "the registration is not signed with this key's "
			    "secret");
	return agent_id_take(id, e);
}
