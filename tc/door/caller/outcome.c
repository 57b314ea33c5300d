#include "tc/door/caller/outcome.h"

#include "base/json.h"
#include "base/refusal.h"
#include "base/utf8.h"

#define EXCERPT_MAX 200 /* bytes of a body in a sentence */
#define NAME_MAX    200
#define MESSAGE_MAX 1000

enum meaning { DONE, REFUSED, IN_PROGRESS, UNKNOWN };

static enum meaning meaning_of(int http)
{
	if (http >= 200 && http <= 299)
		return DONE;
	if (http == 409)
		return REFUSED;
	if (http == 425)
		return IN_PROGRESS;
	return UNKNOWN;
}

/* As this participant means it. */
static enum meaning meant(const struct caller_request *rq,
			  const struct caller_answer *a, struct arena *arena)
{
	enum meaning m = meaning_of(a->http);
	struct bytes body = a->cut ? (struct bytes){ 0 } : a->body;
	bool unreadable = a->cut || (a->compressed && a->body.len > 0);
	int refused;

	/* The list has only statuses, so no body is read and nothing can fail. */
	if (refusals_have(rq->done, a->http, BYTES(""), &arena->as_mem) == 1)
		return DONE;
	if (a->http == 0 || m == REFUSED)
		return m;
	refused = refusals_have(rq->refused, a->http, body, &arena->as_mem);
	if (refused == 1)
		return REFUSED;
	if (refused != 0 || (unreadable && refusals_read_bodies(rq->refused)))
		return UNKNOWN;
	return m;
}

static enum branch_status status_of(enum command_type type, enum meaning m)
{
	bool rollback = type == COMMAND_ROLLBACK;

	switch (m) {
	case DONE:
		return rollback ? BRANCH_ROLLBACKED : BRANCH_COMMITTED;
	case REFUSED:
		if (type == COMMAND_CHECK)
			return BRANCH_ROLLBACKED;
		return rollback ? BRANCH_ROLLBACK_UNRETRYABLE
				: BRANCH_COMMIT_UNRETRYABLE;
	case IN_PROGRESS:
	case UNKNOWN:
		break;
	}
	return rollback ? BRANCH_ROLLBACK_RETRYABLE : BRANCH_COMMIT_RETRYABLE;
}

/* ---- bodies ---- */

/* As much as fits, not ending in half a character. */
static struct bytes cut_text(struct bytes text, size_t max)
{
	size_t n = 0;

	while (n < text.len) {
		struct bytes rest = { text.data + n, text.len - n };
		uint32_t code;
		size_t len = utf8_decode(rest, &code);

		len = len ? len : 1;
		if (n + len > max)
			break;
		n += len;
	}
	return (struct bytes){ text.data, n };
}

static uint8_t lower(uint8_t c)
{
	return c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
}

static bool ends_in_json(struct bytes type)
{
	static const char json[] = "json";
	size_t n = sizeof json - 1;

	if (type.len <= n || !strchr("/+", type.data[type.len - n - 1]))
		return false;
	for (size_t i = 0; i < n; i++)
		if (lower(type.data[type.len - n + i]) != (uint8_t)json[i])
			return false;
	return true;
}

/* A Content-Type without its parameters. */
static struct bytes media_type(struct bytes type)
{
	size_t n = 0;

	while (n < type.len && type.data[n] != ';')
		n++;
	while (n > 0 && (type.data[n - 1] == ' ' || type.data[n - 1] == '\t'))
		n--;
	return (struct bytes){ type.data, n };
}

/* Go's net/http labels JSON as text/plain unless the handler sets a type. */
static bool has_output(const struct caller_answer *a)
{
	struct bytes type = media_type(a->type), plain = BYTES("text/plain");

	if (meaning_of(a->http) != DONE || a->body.len == 0)
		return false;
	if (ends_in_json(type))
		return true;
	if (type.len != 0 && type.len != plain.len)
		return false;
	for (size_t i = 0; i < type.len; i++)
		if (lower(type.data[i]) != plain.data[i])
			return false;
	return !a->cut && json_valid(a->body);
}

/* A key comes with its quotes. */
static bool is_key(struct bytes key, const char *name)
{
	size_t n = strlen(name);

	return key.len == n + 2 && memcmp(key.data + 1, name, n) == 0;
}

/* The text of a member, up to max bytes; none if there is no such text. */
static int member(struct arena *arena, const struct caller_answer *a,
		  const char *name, size_t max, struct bytes *out)
{
	struct json_walk walk;
	struct bytes key, value;
	struct buf text;

	*out = (struct bytes){ 0 };
	if (a->cut || !json_valid(a->body) || json_type(a->body) != JSON_OBJECT)
		return OK;
	json_walk_init(&walk, a->body);
	while (json_walk(&walk, &key, &value)) {
		if (!is_key(key, name) || json_type(value) != JSON_TEXT)
			continue;
		buf_init(&text, &arena->as_mem);
		json_get_text(&text, value);
		*out = cut_text(buf_bytes(&text), max);
		return buf_error(&text);
	}
	return OK;
}

/* The packages say so, or name the error of a replica with other code. A 4xx
 * rejects the request, unless it is a timeout or a gateway's own code. */
static bool shows_no_start(const struct caller_answer *a)
{
	struct json_walk walk;
	struct bytes key, value;

	if (a->http >= 400 && a->http <= 431)
		return a->http != 408;
	if (a->http != 500 || a->cut || !json_valid(a->body) ||
	    json_type(a->body) != JSON_OBJECT)
		return false;
	json_walk_init(&walk, a->body);
	while (json_walk(&walk, &key, &value))
		if ((is_key(key, "started") &&
		     bytes_equal(value, BYTES("false"))) ||
		    (is_key(key, "error") &&
		     bytes_equal(value, BYTES("\"CodeChanged\""))))
			return true;
	return false;
}

/* A saga as code has failed on the answer to its wait, which can then be corrected. */
static bool blames_answer(struct arena *arena, const struct caller_answer *a)
{
	struct bytes name;

	return a->http == 500 &&
	       member(arena, a, "error", NAME_MAX, &name) == OK &&
	       bytes_equal(name, BYTES("BadAnswer"));
}

/* Tells the 425 of a package's barrier from that of a participant that works asynchronously. */
static bool shows_held_barrier(struct arena *arena,
			       const struct caller_answer *a)
{
	struct bytes message;

	return member(arena, a, "message", MESSAGE_MAX, &message) == OK &&
	       bytes_equal(
		       message,
		       BYTES("an earlier call for this branch is still running"));
}

/* ---- sentences ---- */

static const char *hint(int http, bool broken)
{
	if (broken)
		return "; the body is declared as JSON but is invalid or "
		       "too long";
	if (http >= 300 && http <= 399)
		return "; redirects are not followed";
	return "";
}

/* A body that has words for people is told by them: ours, or those of a problem
 * document (RFC 9457). */
static bool put_words(struct buf *out, struct arena *arena,
		      const struct caller_answer *a)
{
	static const char *const names[][2] = { { "error", "message" },
						{ "title", "detail" } };
	struct bytes name, message;

	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		if (member(arena, a, names[i][0], NAME_MAX, &name) != OK ||
		    member(arena, a, names[i][1], MESSAGE_MAX, &message) != OK)
			return false;
		if (message.len == 0)
			continue;
		buf_put_text(out, ": ");
		buf_put(out, name);
		buf_put_text(out, name.len > 0 ? ": " : "");
		buf_put(out, message);
		return true;
	}
	return false;
}

static void put_excerpt(struct buf *out, const struct caller_answer *a)
{
	struct bytes body = cut_text(a->body, EXCERPT_MAX);

	if (body.len == 0)
		return;
	buf_put_text(out, " ");
	json_put_text(out, body);
	if (body.len < a->body.len || a->cut)
		buf_put_text(out, "…");
}

static void put_sentence(struct buf *out, struct arena *arena,
			 const struct caller_request *rq,
			 const struct caller_answer *a, bool broken)
{
	buf_put(out, rq->display);
	if (a->http == 0) {
		buf_put_text(out, ": ");
		buf_put(out, a->why);
		return;
	}
	buf_printf(out, " answered %d", a->http);
	if (!put_words(out, arena, a))
		put_excerpt(out, a);
	buf_put_text(out, hint(a->http, broken));
}

static int read_refusal(struct branch_done *done, struct arena *arena,
			const struct caller_answer *a)
{
	struct bytes message;
	int rc = member(arena, a, "error", NAME_MAX, &done->error_name);

	if (rc == OK)
		rc = member(arena, a, "message", MESSAGE_MAX, &message);
	if (rc == OK && message.len > 0)
		done->error = message;
	return rc;
}

/* ---- outcomes ---- */

void caller_outcome(struct branch_done *done, struct arena *arena,
		    const struct caller_request *rq,
		    const struct caller_answer *answer)
{
	bool call = done->type == COMMAND_CALL;
	enum meaning m = meant(rq, answer, arena);
	bool unproven = m == DONE && meaning_of(answer->http) == DONE &&
			answer->lacks_receipt;
	bool output = call && m == DONE && !unproven && has_output(answer);
	bool broken = output && (answer->cut || !json_valid(answer->body));
	bool ambiguous = call && m == REFUSED && answer->resent;
	struct buf text;

	if (broken || ambiguous || unproven)
		m = UNKNOWN;
	done->status = status_of(done->type, m);
	done->output_cut = output && answer->cut;
	done->work_failed = call && answer->http == 500;
	done->not_started = call && m == UNKNOWN && !answer->resent &&
			    shows_no_start(answer);
	done->in_progress = m == IN_PROGRESS;
	done->barrier_held =
		call && m == IN_PROGRESS && shows_held_barrier(arena, answer);
	if (m == DONE) {
		if (output)
			done->detail = answer->body;
		return;
	}
	buf_init(&text, &arena->as_mem);
	put_sentence(&text, arena, rq, answer, broken);
	if (ambiguous)
		buf_put_text(
			&text,
			", but an earlier copy of the request got no response");
	if (unproven)
		buf_printf(
			&text,
			", but without a receipt, so the participant may not have run; look for a gateway, login check or exception handler in front of it. If it never sends \"TX-Receipt: participant\", %slist its URL in treatyd's no_receipt_targets, or give new work \"receipt\": false",
			answer->is_listed
				? "remove it from receipt_targets, and "
				: "");
	done->error = buf_bytes(&text);
	if (call && m == UNKNOWN && blames_answer(arena, answer))
		done->error_name = BYTES("BadAnswer");
	/* Refused for another reason than was said would be wrong. */
	if (call && m == REFUSED && read_refusal(done, arena, answer) != OK) {
		done->status = status_of(done->type, UNKNOWN);
		done->error_name = (struct bytes){ 0 };
	}
}

void caller_not_called(struct branch_done *done, bool for_ever,
		       struct bytes why)
{
	/* Never "refused" of a check: that would say it was rolled back. */
	bool hung = for_ever && done->type != COMMAND_CHECK;

	if (done->type == COMMAND_ROLLBACK)
		done->status = hung ? BRANCH_ROLLBACK_UNRETRYABLE
				    : BRANCH_ROLLBACK_RETRYABLE;
	else
		done->status = hung ? BRANCH_COMMIT_UNRETRYABLE
				    : BRANCH_COMMIT_RETRYABLE;
	done->error = why;
}
