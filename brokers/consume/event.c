#include "brokers/consume/event.h"

#include "base/json.h"
#include "base/xid.h"

#include <sodium.h>
#include <stdio.h>

void consume_event_init(struct treaty_event *e, const char *group,
			const char *barrier_table)
{
	*e = (struct treaty_event){ .group = group,
				    .barrier_table = barrier_table };
	arena_init(&e->arena, &mem_heap, 0);
	consume_event_clear(e);
}

void consume_event_fini(struct treaty_event *e)
{
	arena_fini(&e->arena);
}

void consume_event_clear(struct treaty_event *e)
{
	arena_reset(&e->arena);
	e->id = e->payload = e->key = e->xid = e->traceparent = BYTES("");
	e->headers = BYTES("{}");
	e->content_type = e->position = BYTES("");
	e->tombstone = false;
	e->fields = NULL;
	e->n_fields = 0;
	e->digest[0] = e->gid[0] = e->op[0] = '\0';
	e->attempt = 1;
	e->error[0] = '\0';
}

int consume_event_set(struct treaty_event *e, struct bytes *text,
		      struct bytes value)
{
	struct bytes copy = arena_bytes(&e->arena, value);

	if (!copy.data)
		return E_NOMEM;
	*text = copy;
	return OK;
}

/* True if `id` has the form "XID/BRANCH/action". */
static bool is_delivery(struct bytes xid, struct bytes id)
{
	const char *text = (const char *)id.data;
	struct bytes coordinator;
	size_t n = xid.len + 1;
	uint64_t number;

	if (xid_parse(xid, &coordinator, &number) != OK || id.len <= n ||
	    memcmp(id.data, xid.data, xid.len) != 0 || text[xid.len] != '/' ||
	    text[n] < '1' || text[n] > '9')
		return false;
	while (text[n] >= '0' && text[n] <= '9')
		n++;
	return bytes_equal((struct bytes){ id.data + n, id.len - n },
			   BYTES("/action"));
}

int consume_event_identify(struct treaty_event *e, struct bytes xid,
			   struct bytes id, struct bytes fallback_id)
{
	int rc = consume_event_set(e, &e->xid, xid);

	if (rc == OK)
		rc = consume_event_set(e, &e->id, id);
	if (rc != OK || is_delivery(e->xid, e->id))
		return rc;
	e->xid = BYTES("");
	return consume_event_set(e, &e->id, fallback_id);
}

int consume_event_reserve_fields(struct treaty_event *e, size_t n)
{
	e->n_fields = 0;
	e->fields = arena_array(&e->arena, n + 1, sizeof *e->fields);
	return e->fields ? OK : E_NOMEM;
}

int consume_event_add_field(struct treaty_event *e, struct bytes name,
			    struct bytes value)
{
	struct event_field f = { 0 };
	int rc = consume_event_set(e, &f.name, name);

	if (rc == OK && value.data)
		rc = consume_event_set(e, &f.value, value);
	if (rc == OK)
		e->fields[e->n_fields++] = f;
	return rc;
}

/* ---- the content ---- */

/* Hashes "LENGTH:" and the bytes, leaving out the subrange `omit`. */
static void hash_part(crypto_hash_sha256_state *h, struct bytes b,
		      struct bytes omit)
{
	const size_t head = omit.len ? (size_t)(omit.data - b.data) : b.len;
	char length[24];
	int n = snprintf(length, sizeof length, "%zu:", b.len - omit.len);

	(void)crypto_hash_sha256_update(h, (const uint8_t *)length,
					(unsigned)n);
	(void)crypto_hash_sha256_update(h, b.data, head);
	(void)crypto_hash_sha256_update(h, b.data + head + omit.len,
					b.len - head - omit.len);
}

/* The relay writes the span of each attempt into a CloudEvent, so duplicates differ
 * in this attribute. Returns its value; nothing for other payloads. */
static struct bytes cloud_event_trace(struct bytes payload)
{
	const struct bytes start = BYTES("{\"specversion\":");
	struct bytes key, value;
	struct json_walk w;

	if (payload.len < start.len ||
	    memcmp(payload.data, start.data, start.len) != 0 ||
	    !json_valid(payload))
		return (struct bytes){ 0 };
	json_walk_init(&w, payload);
	while (json_walk(&w, &key, &value))
		if (bytes_equal(key, BYTES("\"traceparent\"")))
			return value;
	return (struct bytes){ 0 };
}

void consume_event_digest(struct treaty_event *e,
			  bool (*is_content)(struct bytes name))
{
	const struct bytes nothing = { 0 };
	uint8_t hash[crypto_hash_sha256_BYTES];
	crypto_hash_sha256_state h;

	(void)crypto_hash_sha256_init(&h);
	hash_part(&h, e->key, nothing);
	if (!e->tombstone)
		hash_part(&h, e->payload, cloud_event_trace(e->payload));
	for (size_t i = 0; is_content && i < e->n_fields; i++) {
		if (!is_content(e->fields[i].name))
			continue;
		hash_part(&h, e->fields[i].name, nothing);
		hash_part(&h, e->fields[i].value, nothing);
	}
	(void)crypto_hash_sha256_final(&h, hash);
	(void)sodium_bin2hex(e->digest, sizeof e->digest, hash,
			     EVENT_DIGEST_LEN / 2);
}

/* The id, or its hash if it is too long or not visible ASCII: names of
 * streams, topics and hosts need not fit the barrier's column. */
static void barrier_gid(struct bytes id, char out[129])
{
	uint8_t hash[32];
	size_t n = 0;

	while (n < id.len && id.data[n] > ' ' && id.data[n] < 0x7f)
		n++;
	if (n == id.len && n <= 128) {
		memcpy(out, id.data, n);
		out[n] = '\0';
		return;
	}
	(void)crypto_generichash(hash, sizeof hash, id.data, id.len, NULL, 0);
	(void)sodium_bin2hex(out, 129, hash, sizeof hash);
}

void consume_event_complete(struct treaty_event *e)
{
	if (!e->digest[0])
		consume_event_digest(e, NULL);
	barrier_gid(e->id, e->gid);
	(void)snprintf(e->op, sizeof e->op, "event:%.32s", e->digest);
}

/* ---- accessors ---- */

static const char *text_of(struct bytes b, size_t *len)
{
	if (len)
		*len = b.len;
	return (const char *)b.data;
}

const char *treaty_event_payload(const struct treaty_event *e, size_t *len)
{
	return text_of(e->payload, len);
}

const char *treaty_event_key(const struct treaty_event *e, size_t *len)
{
	return text_of(e->key, len);
}

const char *treaty_event_id(const struct treaty_event *e)
{
	return text_of(e->id, NULL);
}

const char *treaty_event_digest(const struct treaty_event *e)
{
	return e->digest;
}

const char *treaty_event_content_type(const struct treaty_event *e)
{
	return text_of(e->content_type, NULL);
}

bool treaty_event_is_tombstone(const struct treaty_event *e)
{
	return e->tombstone;
}

const char *treaty_event_field(const struct treaty_event *e, const char *name,
			       size_t *len)
{
	for (size_t i = e->n_fields; i-- > 0;)
		if (bytes_equal(e->fields[i].name, bytes_of(name)))
			return text_of(e->fields[i].value, len);
	return text_of((struct bytes){ 0 }, len);
}

bool treaty_event_field_at(const struct treaty_event *e, size_t index,
			   const char **name, size_t *name_len,
			   const char **value, size_t *value_len)
{
	const char *name_text, *value_text;

	if (index >= e->n_fields)
		return false;
	name_text = text_of(e->fields[index].name, name_len);
	value_text = text_of(e->fields[index].value, value_len);
	if (name)
		*name = name_text;
	if (value)
		*value = value_text;
	return true;
}

const char *treaty_event_xid(const struct treaty_event *e)
{
	return text_of(e->xid, NULL);
}

const char *treaty_event_headers(const struct treaty_event *e)
{
	return text_of(e->headers, NULL);
}

const char *treaty_event_traceparent(const struct treaty_event *e)
{
	return text_of(e->traceparent, NULL);
}

uint64_t treaty_event_attempt(const struct treaty_event *e)
{
	return e->attempt;
}

void treaty_event_error(struct treaty_event *e, const char *text)
{
	size_t len = strlen(text);

	if (len > EVENT_ERROR_MAX) {
		len = EVENT_ERROR_MAX;
		/* not in the middle of a character */
		while (len > 0 && ((unsigned char)text[len] & 0xc0) == 0x80)
			len--;
	}
	memmove(e->error, text, len);
	e->error[len] = '\0';
}

/* ---- the barrier ---- */

/* The barrier row depends only on the event and the group, so a redelivery finds it too. */
static struct treaty_barrier barrier_of(const struct treaty_event *e)
{
	return (struct treaty_barrier){ .trans_type = "event",
					.gid = e->gid,
					.branch_id = e->group,
					.op = "event",
					.table = e->barrier_table };
}

struct treaty_barrier treaty_event_barrier(const struct treaty_event *e)
{
	struct treaty_barrier b = barrier_of(e);

	b.op = e->op;
	return b;
}

static int record_error(struct treaty_event *e, int rc)
{
	if (rc != TREATY_OK)
		treaty_event_error(e, treaty_last_error());
	return rc;
}

int treaty_event_barrier_pg(struct treaty_event *e, struct pg_conn *conn,
			    enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = barrier_of(e);

	return record_error(
		e, treaty_barrier_content_pg(conn, &b, e->digest, verdict));
}

int treaty_event_barrier_mysql(struct treaty_event *e, struct st_mysql *conn,
			       enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = barrier_of(e);

	return record_error(
		e, treaty_barrier_content_mysql(conn, &b, e->digest, verdict));
}

int treaty_event_barrier_sqlite(struct treaty_event *e, struct sqlite3 *conn,
				enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = barrier_of(e);

	return record_error(
		e, treaty_barrier_content_sqlite(conn, &b, e->digest, verdict));
}
