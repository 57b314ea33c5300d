#include "base/credential.h"

#include "base/bytes.h"
#include "base/command.h"

#define NONE SIZE_MAX

/* How far the '@' may be from the start of a password. It keeps the work linear. */
#define PASSWORD_MAX 4096

/* ---- scanning ---- */

static bool is_one_of(uint8_t c, const char *set)
{
	return c != '\0' && strchr(set, c) != NULL;
}

static bool is_word_char(uint8_t c)
{
	return ascii_is_digit(c) || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') ||
	       c >= 0x80 || is_one_of(c, "_-.$");
}

static bool has_at(struct bytes t, size_t at, const char *word)
{
	size_t n = strlen(word);

	return at <= t.len && n <= t.len - at &&
	       memcmp(t.data + at, word, n) == 0;
}

/* Whether the lower-case `word`, in any case, ends just before t[end]. */
static bool ends_with(struct bytes t, size_t end, const char *word)
{
	size_t n = strlen(word);

	return n <= end && bytes_starts_nocase(bytes_from(t, end - n), word);
}

/* The first of `set` from t[at] on, or the end of the name: a sentence continues
 * after a name with ", ". */
static size_t scan_to(struct bytes t, size_t at, const char *set)
{
	while (at < t.len && !is_one_of(t.data[at], set) &&
	       !has_at(t, at, ", "))
		at++;
	return at;
}

static size_t last_at_sign(struct bytes t, size_t from, size_t end)
{
	const uint8_t *found = memrchr(t.data + from, '@', end - from);

	return found ? (size_t)(found - t.data) : NONE;
}

static struct bytes within_reach(struct bytes t, size_t at)
{
	if (t.len - at > PASSWORD_MAX)
		t.len = at + PASSWORD_MAX;
	return t;
}

/* ---- the forms; each returns the end of a secret that starts at t[at], or NONE ---- */

/* The last '@' that "tcp(address)/", "tcp/" or "/" follows, as in Go's driver. */
static size_t go_dsn_end(struct bytes t, size_t from)
{
	for (size_t at = last_at_sign(t, from, t.len); at != NONE;
	     at = last_at_sign(t, from, at)) {
		size_t i = at + 1;

		while (i < t.len && is_word_char(t.data[i]))
			i++;
		if (i > at + 1 && has_at(t, i, "("))
			return at;
		if (!has_at(t, at, "@/") && !has_at(t, at, "@tcp/") &&
		    !has_at(t, at, "@unix/"))
			continue;
		/* Only the database's name may follow. */
		for (i++; i < t.len && is_word_char(t.data[i]); i++)
			;
		if (i == t.len || is_one_of(t.data[i], "?, ") ||
		    has_at(t, i, ": "))
			return at;
	}
	return NONE;
}

/* `scheme_end` is the place of the "://". */
static size_t url_password_end(struct bytes t, size_t scheme_end, size_t at)
{
	bool http = ends_with(t, scheme_end, "http") ||
		    ends_with(t, scheme_end, "https");
	size_t end = last_at_sign(t, at, scan_to(t, at, http ? " " : ""));
	size_t i = at;

	if (end == NONE)
		return NONE;
	while (ascii_is_digit(t.data[i]))
		i++;
	/* A port, with an '@' further on: host:5432/db?user=me@example */
	if (i > at && i - at <= 5 && is_one_of(t.data[i], "/,;?: ") &&
	    (http || t.data[i] == ' ' || memchr(t.data + i, '=', end - i)))
		return NONE;
	return end;
}

/* Whether the text ends just before t[end] with `word`, and not with a longer word. */
static bool ends_with_word(struct bytes t, size_t end, const char *word)
{
	const size_t n = strlen(word);

	return ends_with(t, end, word) &&
	       (end == n || !is_word_char(t.data[end - n - 1]));
}

/* t[at - 1] is a colon. */
static size_t after_colon(struct bytes text, size_t at)
{
	struct bytes t = within_reach(text, at);
	const bool in_sentence = has_at(t, at, " ") || has_at(t, at, "//");
	size_t user = at - 1, end;
	const uint8_t *next_name;
	bool plain = true;

	for (; user > 0 && !is_one_of(t.data[user - 1], ":/[ "); user--)
		plain = plain && (is_word_char(t.data[user - 1]) ||
				  t.data[user - 1] == '@');
	if (ends_with(t, user, "://")) {
		end = url_password_end(t, user - 3, at);
		return end != NONE ? end : go_dsn_end(t, at);
	}
	if (ends_with(t, user, SEATA_PREFIX) && !has_at(t, user, "jdbc:")) {
		end = go_dsn_end(t, at);
		return end != NONE || !plain || in_sentence
			       ? end
			       : scan_to(text, at, "");
	}
	/* A DSN that an error text quotes, or an agent's resource. */
	if (in_sentence)
		return NONE;
	/* "seata:" is the prefix of a name, but also a common database user. Inside a text,
	 * "seata:x@tcp(…)" may be either, so x is masked. */
	if (ends_with_word(t, at, SEATA_PREFIX)) {
		end = at > strlen(SEATA_PREFIX) ? go_dsn_end(t, at) : NONE;
		return end != NONE && !memchr(t.data + at, ':', end - at)
			       ? end
			       : NONE;
	}
	next_name = memmem(t.data + at, t.len - at, " " SEATA_PREFIX,
			   strlen(" " SEATA_PREFIX));
	if (next_name)
		t.len = (size_t)(next_name - t.data);
	return go_dsn_end(t, at);
}

/* t[at - 1] is a slash. */
static size_t after_slash(struct bytes t, size_t at)
{
	size_t user = at - 1;

	while (user > 0 && is_word_char(t.data[user - 1]))
		user--;
	if (!ends_with(t, user, "oracle:thin:") &&
	    !ends_with(t, user, "oracle:oci:"))
		return NONE;
	return last_at_sign(t, at, scan_to(t, at, ""));
}

/* Behind libpq's '…' with backslashes, or SQL Server's {…} with doubled braces. */
static size_t quoted_end(struct bytes t, size_t at)
{
	const uint8_t close = t.data[at] == '{' ? '}' : t.data[at];

	for (at++; at < t.len; at++) {
		if (close == '}' ? has_at(t, at, "}}") : t.data[at] == '\\')
			at++;
		else if (t.data[at] == close)
			return at + 1;
	}
	return t.len;
}

/* t[at - 1] is an equals sign. */
static size_t after_equals(struct bytes t, size_t at)
{
	static const char *const names[] = { "password", "passwd", "pwd",
					     "secret", "token" };
	size_t name = at - 1, i = 0;
	uint8_t before;

	while (name > 0 &&
	       (t.data[name - 1] == ' ' || ascii_is_digit(t.data[name - 1])))
		name--;
	while (i < ARRAY_LEN(names) && !ends_with(t, name, names[i]))
		i++;
	if (i == ARRAY_LEN(names))
		return NONE;
	while (name > 0 && is_word_char(t.data[name - 1]))
		name--;
	before = name > 0 ? t.data[name - 1] : ' ';
	if (before == '?' || before == '&')
		return scan_to(t, at, "&");
	while (has_at(t, at, " "))
		at++;
	if (at < t.len && is_one_of(t.data[at], "'\"{"))
		at = quoted_end(t, at);
	if (before == ';')
		return scan_to(t, at, ";");
	if (before == '(' || before == ',')
		return scan_to(t, at, ")");
	while (at < t.len && t.data[at] != ' ')
		at += t.data[at] == '\\' && at + 1 < t.len ? 2 : 1;
	return at;
}

/* The end of the secret that starts at t[at]; `at` if none does. */
static size_t secret_end(struct bytes t, size_t at)
{
	size_t end = NONE;

	if (t.data[at - 1] == ':')
		end = after_colon(t, at);
	else if (t.data[at - 1] == '=')
		end = after_equals(t, at);
	else if (t.data[at - 1] == '/')
		end = after_slash(within_reach(t, at), at);
	return end == NONE ? at : end;
}

/* ---- walking ---- */

bool credential_next(struct credential_walk *w, struct bytes *piece)
{
	const struct bytes t = w->text;
	const size_t from = w->at;

	if (w->secret_end) {
		/* Secrets that overlap are masked as one. */
		for (size_t i = from + 1; i < t.len && i <= w->secret_end;
		     i++) {
			size_t end =
				t.data[i - 1] == '=' ? secret_end(t, i) : i;

			if (end > w->secret_end)
				w->secret_end = end;
			i = end;
		}
		w->at = w->secret_end;
		w->secret_end = 0;
		*piece = BYTES(CREDENTIAL_MASK);
		return true;
	}
	if (from == t.len)
		return false;
	for (w->at = from + 1; w->at < t.len; w->at++) {
		size_t end = secret_end(t, w->at);

		if (end > w->at) {
			w->secret_end = end;
			break;
		}
	}
	*piece = (struct bytes){ t.data + from, w->at - from };
	return true;
}

void credential_put(struct buf *out, struct bytes text)
{
	struct credential_walk w = { .text = text };
	struct bytes piece;

	while (credential_next(&w, &piece))
		buf_put(out, piece);
}

bool credential_equal(struct bytes a, struct bytes b)
{
	struct credential_walk x = { .text = a }, y = { .text = b };
	struct bytes p = { 0 }, q = { 0 };

	for (;;) {
		bool more_a = p.len > 0 || credential_next(&x, &p);
		bool more_b = q.len > 0 || credential_next(&y, &q);
		size_t n = p.len < q.len ? p.len : q.len;

		if (!more_a || !more_b)
			return more_a == more_b;
		if (memcmp(p.data, q.data, n) != 0)
			return false;
		p = (struct bytes){ p.data + n, p.len - n };
		q = (struct bytes){ q.data + n, q.len - n };
	}
}

bool credential_starts(struct bytes text, struct bytes prefix)
{
	struct credential_walk w = { .text = text };
	struct bytes piece;

	while (prefix.len > 0 && credential_next(&w, &piece)) {
		size_t n = piece.len < prefix.len ? piece.len : prefix.len;

		if (memcmp(piece.data, prefix.data, n) != 0)
			return false;
		prefix.data += n;
		prefix.len -= n;
	}
	return prefix.len == 0;
}

/* ---- JSON ---- */

static bool has_secret(struct bytes text)
{
	struct credential_walk w = { .text = text };
	struct bytes piece;

	return credential_next(&w, &piece) && w.secret_end != 0;
}

void json_masked(struct json *j, const char *key, struct bytes text)
{
	struct buf masked;

	if (!has_secret(text)) {
		json_text(j, key, text);
		return;
	}
	buf_init(&masked, j->out->mem);
	credential_put(&masked, text);
	json_text(j, key, buf_bytes(&masked));
	if (buf_error(&masked) != OK)
		j->out->error = E_NOMEM;
	buf_fini(&masked);
}

void json_masked_or_null(struct json *j, const char *key, struct bytes text)
{
	if (text.len > 0)
		json_masked(j, key, text);
	else
		json_null(j, key);
}

/* One string of a document, with its quotes. */
static void put_string(struct buf *out, struct bytes quoted)
{
	struct buf text;
	struct json j;

	buf_init(&text, out->mem);
	json_get_text(&text, quoted);
	json_init(&j, out);
	if (buf_error(&text) != OK)
		out->error = E_NOMEM;
	else if (has_secret(buf_bytes(&text)))
		json_masked(&j, NULL, buf_bytes(&text));
	else
		buf_put(out, quoted);
	buf_fini(&text);
}

void json_masked_raw(struct json *j, const char *key, struct bytes document)
{
	json_raw(j, key, BYTES(""));
	for (size_t at = 0, end; at < document.len; at = end) {
		struct bytes part = { document.data + at, 0 };

		end = at;
		if (*part.data == '"')
			end = quoted_end(document, at);
		else
			while (end < document.len && document.data[end] != '"')
				end++;
		part.len = end - at;
		if (*part.data == '"')
			put_string(j->out, part);
		else
			buf_put(j->out, part);
	}
}
