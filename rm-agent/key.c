#include "rm-agent/key.h"

#include "base/os/secret_access.h"
#include "base/utf8.h"
#include "base/wire/seata/digest.h"

#include <errno.h>
#include <fcntl.h>
#include <sodium.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define FILE_MAX 4096
#define BASE64   sodium_base64_VARIANT_URLSAFE_NO_PADDING

struct key {
	char *path;
	char *application;
	struct buf why;
};

/* What was read; in locked memory, and wiped with it. */
struct secret {
	uint8_t bytes[crypto_auth_hmacsha256_KEYBYTES];
	char id[HELLO_KEY_ID_MAX + 1];
	bool has_id, has_bytes;
	size_t len;
	char text[FILE_MAX];
};

_Static_assert(crypto_auth_hmacsha256_BYTES == HELLO_MAC_LEN, "HMAC-SHA256");

static int refuse(const struct key *k, struct buf *why, int err,
		  const char *text)
{
	buf_clear(why);
	buf_printf(why, "the key file %s %s", k->path, text);
	return err;
}

/* ---- the file ---- */

static int check(const struct key *k, int fd, struct buf *why)
{
	enum secret_access access =
		secret_access_of(fd, k->path, SECRET_OWNER_ONLY);
	struct stat st;

	if (fstat(fd, &st) != 0)
		return refuse(k, why, E_IO, strerror(errno));
	if (!S_ISREG(st.st_mode))
		return refuse(k, why, E_INVALID, "is not a file");
	if (access == SECRET_EXPOSED)
		return refuse(k, why, E_DENIED,
			      "may be read or written by others: chmod 600 it. "
			      "If they could, make another key");
	if (access == SECRET_FOREIGN)
		return refuse(k, why, E_DENIED,
			      "belongs to another user: chown it");
	return OK;
}

static int read_all(const struct key *k, int fd, struct secret *s,
		    struct buf *why)
{
	while (s->len < sizeof s->text) {
		ssize_t n = read(fd, s->text + s->len, sizeof s->text - s->len);

		if (n == 0)
			return OK;
		if (n < 0 && errno != EINTR)
			return refuse(k, why, E_IO, strerror(errno));
		s->len += n > 0 ? (size_t)n : 0;
	}
	return refuse(k, why, E_INVALID, "is too long for one");
}

static int read_file(const struct key *k, struct secret *s, struct buf *why)
{
	int fd = open(k->path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
	int rc;

	if (fd < 0) {
		buf_clear(why);
		buf_printf(why, "the key file %s cannot be opened: %s", k->path,
			   strerror(errno));
		return E_IO;
	}
	rc = check(k, fd, why);
	if (rc == OK)
		rc = read_all(k, fd, s, why);
	(void)close(fd);
	return rc;
}

/* ---- its lines ---- */

static struct bytes trim(struct bytes b)
{
	while (b.len > 0 && (b.data[0] == ' ' || b.data[0] == '\t')) {
		b.data++;
		b.len--;
	}
	while (b.len > 0 &&
	       (b.data[b.len - 1] == ' ' || b.data[b.len - 1] == '\t' ||
		b.data[b.len - 1] == '\r'))
		b.len--;
	return b;
}

static int take_id(const struct key *k, struct secret *s, struct bytes value,
		   struct buf *why)
{
	if (value.len == 0 || value.len > HELLO_KEY_ID_MAX ||
	    memchr(value.data, '\0', value.len) || s->has_id)
		return refuse(k, why, E_INVALID, "has no good key_id");
	memcpy(s->id, value.data, value.len);
	s->has_id = true;
	return OK;
}

static int take_secret(const struct key *k, struct secret *s,
		       struct bytes value, struct buf *why)
{
	size_t len = 0;

	if (s->has_bytes ||
	    sodium_base642bin(s->bytes, sizeof s->bytes,
			      (const char *)value.data, value.len, NULL, &len,
			      NULL, BASE64) != 0 ||
	    len != sizeof s->bytes)
		return refuse(k, why, E_INVALID,
			      "has no good secret: 43 letters of base64url");
	s->has_bytes = true;
	return OK;
}

static int take_line(const struct key *k, struct secret *s, struct bytes line,
		     struct buf *why)
{
	const uint8_t *eq;
	struct bytes name, value;

	line = trim(line);
	if (line.len == 0 || line.data[0] == '#')
		return OK;
	eq = memchr(line.data, '=', line.len);
	if (!eq)
		return refuse(k, why, E_INVALID,
			      "has a line that is not name = value");
	name = trim((struct bytes){ line.data, (size_t)(eq - line.data) });
	value = trim((struct bytes){ eq + 1,
				     line.len - (size_t)(eq - line.data) - 1 });
	if (bytes_equal(name, BYTES("key_id")))
		return take_id(k, s, value, why);
	if (bytes_equal(name, BYTES("secret")))
		return take_secret(k, s, value, why);
	if (bytes_equal(name, BYTES("application")) &&
	    !bytes_equal(value, bytes_of(k->application)))
		return refuse(k, why, E_INVALID,
			      "is the key of another application");
	return OK; /* of a later version */
}

static int take_lines(const struct key *k, struct secret *s, struct buf *why)
{
	struct bytes rest = utf8_skip_mark(
		(struct bytes){ (const uint8_t *)s->text, s->len });
	int rc = OK;

	if (utf8_has_utf16_mark(rest))
		return refuse(k, why, E_INVALID, UTF8_NOT_UTF16);
	while (rc == OK && rest.len > 0) {
		const uint8_t *nl = memchr(rest.data, '\n', rest.len);
		size_t n = nl ? (size_t)(nl - rest.data) : rest.len;

		rc = take_line(k, s, (struct bytes){ rest.data, n }, why);
		n += nl != NULL;
		rest.data += n;
		rest.len -= n;
	}
	if (rc == OK && (!s->has_id || !s->has_bytes))
		return refuse(k, why, E_INVALID,
			      "must have a line key_id = … and one secret = …");
	return rc;
}

/* Give it back by sodium_free(), which wipes it. */
static int load(const struct key *k, struct secret **out, struct buf *why)
{
	struct secret *s;
	int rc;

	if (sodium_init() < 0)
		return refuse(
			k, why, E_IO,
			"is of no use: this machine has no random numbers");
	s = sodium_malloc(sizeof *s); /* locked; never in a core */
	if (!s)
		return E_NOMEM;
	memset(s, 0, sizeof *s);
	rc = read_file(k, s, why);
	if (rc == OK)
		rc = take_lines(k, s, why);
	if (rc == OK)
		*out = s;
	else
		sodium_free(s);
	return rc;
}

/* ---- signing ---- */

static int sign_as(const struct secret *s, const struct hello *h,
		   enum hello_side side, uint8_t out[HELLO_MAC_LEN])
{
	struct buf b;
	int rc;

	buf_init(&b, &mem_heap);
	rc = hello_transcript(&b, h, side);
	if (rc == OK)
		(void)crypto_auth_hmacsha256(out, b.data, b.len, s->bytes);
	buf_fini(&b);
	return rc;
}

static int sign(void *ctx, struct hello *h, struct proof_signed *out,
		const char **why)
{
	struct key *k = ctx;
	struct secret *s;
	int rc = load(k, &s, &k->why);

	if (rc != OK) {
		*why = buf_text(&k->why);
		return buf_error(&k->why) == OK ? rc : E_NOMEM;
	}
	memcpy(out->key_id, s->id, sizeof out->key_id);
	randombytes_buf(out->nonce, sizeof out->nonce);
	h->key_id = bytes_of(out->key_id);
	h->agent_nonce = (struct bytes){ out->nonce, sizeof out->nonce };
	rc = sign_as(s, h, HELLO_AGENT, out->ours);
	if (rc == OK)
		rc = sign_as(s, h, HELLO_COORDINATOR, out->theirs);
	sodium_free(s);
	return rc;
}

struct proof_signer key_signer(struct key *k)
{
	return k ? (struct proof_signer){ k, sign }
		 : (struct proof_signer){ 0 };
}

/* ---- as Seata's clients sign ---- */

/* Their secret is text: as it stands in the file. */
static void put_digest(struct buf *out, const struct secret *s,
		       struct bytes text, uint64_t wall_ms)
{
	char spelled[sodium_base64_ENCODED_LEN(sizeof s->bytes, BASE64)];

	(void)sodium_bin2base64(spelled, sizeof spelled, s->bytes,
				sizeof s->bytes, BASE64);
	buf_printf(out, "ak=%s\ndigest=", s->id);
	seata_digest_put(out, bytes_of(spelled), text, wall_ms);
	buf_printf(out, "\ntimestamp=%llu\nauthVersion=V4\n",
		   (unsigned long long)wall_ms);
	sodium_memzero(spelled, sizeof spelled);
}

static int sign_introduction(struct key *k, const char *group, const char *ip,
			     struct buf *out)
{
	struct timespec now;
	struct secret *s;
	struct buf text;
	uint64_t wall_ms;
	int rc = load(k, &s, &k->why);

	if (rc != OK)
		return rc;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	wall_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
	buf_init(&text, &mem_heap);
	buf_printf(&text, "%s,%s,%llu", group, ip, (unsigned long long)wall_ms);
	put_digest(out, s, buf_bytes(&text), wall_ms);
	rc = buf_error(&text);
	buf_fini(&text);
	sodium_free(s);
	return rc;
}

int key_introduce(struct key *k, const char *group, const char *ip,
		  struct buf *out, const char **why)
{
	int rc = k ? sign_introduction(k, group, ip, out) : OK;

	if (rc != OK)
		*why = buf_text(&k->why);
	buf_printf(out, "vgroup=%s\nip=%s\n", group, ip);
	return rc == OK ? buf_error(out) : rc;
}

/* ---- open and close ---- */

void key_close(struct key *k)
{
	if (!k)
		return;
	mem_free(&mem_heap, k->path);
	mem_free(&mem_heap, k->application);
	buf_fini(&k->why);
	mem_free(&mem_heap, k);
}

static int try(struct key *k, struct buf *why)
{
	struct secret *s;
	int rc = load(k, &s, why);

	if (rc == OK)
		sodium_free(s);
	return rc;
}

int key_open(struct key **out, const char *path, const char *application,
	     struct buf *why)
{
	struct key *k;
	int rc = E_NOMEM;

	*out = NULL;
	buf_clear(why);
	if (!path)
		path = getenv("TREATY_KEY_FILE");
	if (!path || !*path)
		return OK;
	k = mem_alloc(&mem_heap, sizeof *k);
	if (!k)
		return E_NOMEM;
	buf_init(&k->why, &mem_heap);
	k->path = mem_text(&mem_heap, bytes_of(path));
	k->application = mem_text(&mem_heap, bytes_of(application));
	if (k->path && k->application)
		rc = try(k, why);
	if (rc == OK)
		*out = k;
	else
		key_close(k);
	return rc;
}
