#include "tc/door/http/archive.h"

#include "tc/door/http/value.h"

#define MODES (MODE_MSG + 1)

/* ---- documents ---- */

/* The value of a member as it stands there; empty: there is none. */
static struct bytes member(struct bytes object, const char *name)
{
	struct bytes key, value;
	struct json_walk walk;

	json_walk_init(&walk, object);
	while (json_walk(&walk, &key, &value))
		if (key.len == strlen(name) + 2 &&
		    memcmp(key.data + 1, name, key.len - 2) == 0)
			return value;
	return (struct bytes){ 0 };
}

struct bytes archive_member(const struct archive *gtx, const char *name)
{
	struct bytes value = { 0 };

	if (json_valid(gtx->summary))
		value = member(gtx->summary, name);
	return value.len > 0 ? value : BYTES("null");
}

/* ---- branches ---- */

struct past_reader {
	struct arena *arena;
	struct bytes object;
	int rc;
};

static struct bytes text(struct past_reader *r, const char *name)
{
	struct bytes value = member(r->object, name);
	struct buf out;

	if (value.len == 0 || json_type(value) != JSON_TEXT)
		return (struct bytes){ 0 };
	buf_init(&out, &r->arena->as_mem);
	json_get_text(&out, value);
	if (buf_error(&out) != OK)
		r->rc = E_NOMEM;
	return buf_bytes(&out);
}

int archive_owner(const struct archive *gtx, struct arena *arena, uint64_t *out)
{
	struct past_reader r = { arena, gtx->summary, OK };

	*out = json_valid(gtx->summary) ? owner_hash(text(&r, "owner")) : 0;
	return r.rc;
}

static int number_of(struct bytes name, const char *(*name_of)(int), int n)
{
	for (int i = 0; i < n; i++)
		if (bytes_equal(name, bytes_of(name_of(i))))
			return i;
	return 0;
}

static struct branch_view read_branch(struct past_reader *r)
{
	struct branch_view v = {
		.mode = (enum branch_mode)number_of(text(r, "mode"),
						    branch_mode_name, MODES),
		.status = (enum branch_status)number_of(
			text(r, "status"), branch_status_name, BRANCH_STATUSES),
		.resource = text(r, "resource"),
		.application = text(r, "application"),
		.topic = text(r, "topic"),
		.subscriber = text(r, "subscriber"),
		.key = text(r, "key"),
		.sql = text(r, "sql"),
		.next_due_ms = UINT64_MAX,
	};
	uint64_t attempts = 0;

	(void)http_number(text(r, "id"), UINT64_MAX, &v.id);
	(void)http_number(member(r->object, "attempts"), UINT32_MAX, &attempts);
	v.attempts = (uint32_t)attempts;
	v.given_up = v.status == BRANCH_UNKNOWN;
	return v;
}

int archive_branches(const struct archive *gtx, struct arena *arena,
		     void (*each)(void *ctx, struct branch_view), void *ctx)
{
	struct past_reader r = { .arena = arena, .rc = OK };
	struct json_walk walk;
	struct bytes none;

	json_walk_init(&walk, archive_member(gtx, "branches"));
	while (json_walk(&walk, &none, &r.object)) {
		struct branch_view v = read_branch(&r);

		if (r.rc != OK)
			return r.rc;
		each(ctx, v);
	}
	return OK;
}
