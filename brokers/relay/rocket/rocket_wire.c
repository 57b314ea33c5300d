#include "brokers/relay/rocket/rocket_wire.h"

#include "base/arena.h"
#include "base/decimal.h"
#include "base/json.h"
#include "base/utf8.h"

/* RocketMQ 5.0.0. From 4.9.4 on, a name server answers in standard JSON. */
#define VERSION       413
#define FORMAT_JSON   0
#define FORMAT_BINARY 1
#define FLAG_REPLY    1
#define PERM_WRITE    2
#define QUEUES_MAX    1000000 /* of a topic on one broker */

/* ---- JSON ---- */

/* Empty if the object lacks it, or is no object. */
static struct bytes member(struct bytes object, const char *name)
{
	struct bytes key, value;
	struct json_walk w;
	size_t len = strlen(name);

	if (object.len == 0)
		return object;
	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value))
		if (key.len == len + 2 && memcmp(key.data + 1, name, len) == 0)
			return value;
	return (struct bytes){ 0 };
}

static bool read_number(struct bytes digits, uint32_t max, uint32_t *out)
{
	uint64_t n = 0;

	if (digits.len > 0 && !decimal_read(digits, max, &n))
		return false;
	*out = (uint32_t)n;
	return digits.len > 0;
}

/* The text of a string, in the arena; empty for any other value. */
static struct bytes text_of(struct arena *arena, struct bytes value, int *rc)
{
	struct buf text;

	buf_init(&text, &arena->as_mem);
	if (value.len > 0 && json_type(value) == JSON_TEXT)
		json_get_text(&text, value);
	if (buf_error(&text) == OK)
		return buf_bytes(&text);
	*rc = E_NOMEM;
	return (struct bytes){ 0 };
}

/* ---- frames ---- */

void rocket_put_request(struct buf *out, enum rocket_request code,
			uint32_t opaque, const struct rocket_field fields[],
			size_t n, struct bytes body)
{
	const size_t start = out->len;
	struct json j;

	buf_put_u64(out, 0);
	json_init(&j, out);
	json_object(&j, NULL);
	json_number(&j, "code", code);
	json_number(&j, "flag", 0);
	json_text(&j, "language", BYTES("CPP"));
	json_number(&j, "opaque", opaque);
	json_number(&j, "version", VERSION);
	json_object(&j, "extFields");
	for (size_t i = 0; i < n; i++)
		json_text(&j, fields[i].name, bytes_of(fields[i].value));
	json_end(&j);
	json_end(&j);
	if (buf_error(out) != OK)
		return;
	buf_set_u32(out, start + 4, (uint32_t)(out->len - start - 8));
	buf_set_u32(out, start, (uint32_t)(out->len - start - 4 + body.len));
	buf_put(out, body);
}

/* A remark may continue with a stack trace. */
static void set_remark(struct rocket_frame *f, struct bytes text)
{
	size_t n = 0;

	while (n < text.len && n < sizeof f->remark - 1 && text.data[n] >= ' ')
		n++;
	if (n > 0)
		memcpy(f->remark, text.data, n);
	f->remark[n] = '\0';
}

static int read_json_header(struct rocket_frame *f, const struct mem *mem,
			    struct bytes header)
{
	struct arena arena;
	uint32_t flag;
	int rc = OK;

	if (!json_valid(header) ||
	    !read_number(member(header, "flag"), INT32_MAX, &flag))
		return E_INVALID;
	f->is_reply = flag & FLAG_REPLY;
	if (!f->is_reply)
		return OK;
	if (!read_number(member(header, "code"), INT32_MAX, &f->code) ||
	    !read_number(member(header, "opaque"), INT32_MAX, &f->opaque))
		return E_INVALID;
	arena_init(&arena, mem, 0);
	set_remark(f, text_of(&arena, member(header, "remark"), &rc));
	arena_fini(&arena);
	return rc;
}

static int read_binary_header(struct rocket_frame *f, struct bytes header)
{
	struct reader r = reader_of(header);

	f->code = read_u16(&r);
	(void)read_raw(&r, 3); /* language and version */
	f->opaque = read_u32(&r);
	f->is_reply = read_u32(&r) & FLAG_REPLY;
	set_remark(f, read_bytes(&r));
	return r.failed ? E_INVALID : OK;
}

int rocket_read_frame(struct rocket_frame *out, const struct mem *mem,
		      struct bytes in)
{
	struct reader r = reader_of(in);
	const uint32_t rest = read_u32(&r), word = read_u32(&r);
	const uint32_t format = word >> 24, header_len = word & 0xffffff;
	struct rocket_frame f = { .size = (size_t)rest + 4 };
	struct bytes header;
	int rc;

	if (r.failed)
		return E_AGAIN;
	if (rest > ROCKET_FRAME_MAX || rest < header_len + 4 ||
	    format > FORMAT_BINARY)
		return E_INVALID;
	header = read_raw(&r, header_len);
	f.body = read_raw(&r, rest - 4 - header_len);
	if (r.failed)
		return E_AGAIN;
	rc = format == FORMAT_JSON ? read_json_header(&f, mem, header)
				   : read_binary_header(&f, header);
	if (rc == OK)
		*out = f;
	return rc;
}

/* ---- routes ---- */

void rocket_queues_fini(struct rocket_queues *q, const struct mem *mem)
{
	mem_free(mem, q->brokers);
	*q = (struct rocket_queues){ 0 };
}

static bool copy_text(char *out, size_t max, struct bytes text)
{
	if (text.len > max ||
	    (text.len > 0 && memchr(text.data, '\0', text.len)))
		return false;
	if (text.len > 0)
		memcpy(out, text.data, text.len);
	out[text.len] = '\0';
	return true;
}

/* Inserts a broker, at the end or sorted by name. E_INVALID: it is there already. */
static int add_broker(struct rocket_queues *q, const struct mem *mem,
		      const struct rocket_broker *b, bool sorted)
{
	struct rocket_broker *all;
	size_t at = 0;

	for (size_t i = 0; i < q->n; i++) {
		int order = strcmp(q->brokers[i].name, b->name);

		if (order == 0)
			return E_INVALID;
		at += !sorted || order < 0;
	}
	if (q->n == ROCKET_BROKERS_MAX || !b->name[0])
		return E_INVALID;
	all = mem_array(mem, q->n + 1, sizeof *all);
	if (!all)
		return E_NOMEM;
	for (size_t i = 0; i < q->n; i++)
		all[i + (i >= at)] = q->brokers[i];
	all[at] = *b;
	mem_free(mem, q->brokers);
	*q = (struct rocket_queues){ all, q->n + 1, q->total + b->queues };
	return OK;
}

int rocket_read_layout(struct rocket_queues *out, const struct mem *mem,
		       struct bytes text)
{
	struct rocket_queues q = { 0 };
	int rc = OK;

	for (size_t start = 0, end; start < text.len && rc == OK;
	     start = end + 1) {
		struct rocket_broker b = { 0 };
		size_t colon = start;

		for (end = start;
		     end < text.len && !strchr("; ,\t", text.data[end]); end++)
			if (text.data[end] == ':')
				colon = end;
		if (end == start)
			continue;
		if (colon > start &&
		    copy_text(b.name, ROCKET_NAME_MAX,
			      (struct bytes){ text.data + start,
					      colon - start }) &&
		    read_number((struct bytes){ text.data + colon + 1,
						end - colon - 1 },
				QUEUES_MAX, &b.queues) &&
		    b.queues > 0)
			rc = add_broker(&q, mem, &b, false);
		else
			rc = E_INVALID;
	}
	if (rc == OK && q.n == 0)
		rc = E_INVALID;
	if (rc == OK)
		*out = q;
	else
		rocket_queues_fini(&q, mem);
	return rc;
}

/* Name servers before 4.9.4 leave numeric keys unquoted: {0:"host:port"}. */
static void quote_numeric_keys(struct buf *out, struct bytes in)
{
	bool in_string = false;

	for (size_t i = 0, n; i < in.len; i += n) {
		const uint8_t *p = in.data + i;
		bool is_key;

		n = 0;
		while (!in_string && i + n < in.len &&
		       (p[n] == '-' || (p[n] >= '0' && p[n] <= '9')))
			n++;
		is_key = n > 0 && i + n < in.len && p[n] == ':';
		if (n == 0)
			n = in_string && *p == '\\' && i + 1 < in.len ? 2 : 1;
		in_string ^= *p == '"';
		buf_put_text(out, is_key ? "\"" : "");
		buf_put(out, (struct bytes){ p, n });
		buf_put_text(out, is_key ? "\"" : "");
	}
}

/* Broker id 0 is the master. */
static struct bytes master_of(struct bytes broker_datas, struct bytes name)
{
	struct bytes none, data;
	struct json_walk w;

	json_walk_init(&w, broker_datas);
	while (json_walk(&w, &none, &data))
		if (bytes_equal(member(data, "brokerName"), name))
			return member(member(data, "brokerAddrs"), "0");
	return (struct bytes){ 0 };
}

static int read_brokers(struct rocket_queues *q, const struct mem *mem,
			struct arena *arena, struct bytes route)
{
	const struct bytes queue_datas = member(route, "queueDatas");
	const struct bytes broker_datas = member(route, "brokerDatas");
	struct bytes none, data;
	struct json_walk w;
	int rc = OK;

	if (queue_datas.len == 0 || broker_datas.len == 0)
		return E_INVALID;
	json_walk_init(&w, queue_datas);
	while (rc == OK && json_walk(&w, &none, &data)) {
		const struct bytes name = member(data, "brokerName");
		struct rocket_broker b = { 0 };
		uint32_t perm;

		if (!read_number(member(data, "writeQueueNums"), QUEUES_MAX,
				 &b.queues) ||
		    !read_number(member(data, "perm"), INT32_MAX, &perm))
			return E_INVALID;
		if (b.queues == 0)
			continue;
		b.writable = perm & PERM_WRITE;
		if (!copy_text(b.name, ROCKET_NAME_MAX,
			       text_of(arena, name, &rc)) ||
		    !copy_text(
			    b.address, ROCKET_ADDRESS_MAX,
			    text_of(arena, master_of(broker_datas, name), &rc)))
			return E_INVALID;
		if (rc == OK)
			rc = add_broker(q, mem, &b, true);
	}
	return rc;
}

static bool is_static_topic(struct bytes route)
{
	struct bytes key, value = member(route, "topicQueueMappingByBroker");
	struct json_walk w;

	if (value.len == 0)
		return false;
	json_walk_init(&w, value);
	return json_walk(&w, &key, &value);
}

int rocket_read_route(struct rocket_queues *route, struct rocket_queues *order,
		      const struct mem *mem, struct bytes body)
{
	struct rocket_queues brokers = { 0 }, layout = { 0 };
	struct bytes conf = { 0 };
	struct arena arena;
	struct buf json;
	int rc;

	arena_init(&arena, mem, 0);
	buf_init(&json, mem);
	quote_numeric_keys(&json, body);
	rc = buf_error(&json);
	if (rc == OK && !json_valid(buf_bytes(&json)))
		rc = E_INVALID;
	if (rc == OK && is_static_topic(buf_bytes(&json)))
		rc = E_UNSUPPORTED;
	if (rc == OK)
		rc = read_brokers(&brokers, mem, &arena, buf_bytes(&json));
	if (rc == OK)
		conf = text_of(&arena,
			       member(buf_bytes(&json), "orderTopicConf"), &rc);
	if (rc == OK && conf.len > 0)
		rc = rocket_read_layout(&layout, mem, conf);
	buf_fini(&json);
	arena_fini(&arena);
	if (rc != OK) {
		rocket_queues_fini(&brokers, mem);
		return rc;
	}
	*route = brokers;
	*order = layout;
	return OK;
}

uint32_t rocket_key_position(struct bytes key, uint32_t total)
{
	uint32_t hash = 0;

	/* String.hashCode() runs over UTF-16 units. */
	for (size_t i = 0, n; i < key.len; i += n) {
		uint32_t code;

		n = utf8_decode((struct bytes){ key.data + i, key.len - i },
				&code);
		if (n == 0) {
			n = 1;
			code = 0xfffd;
		}
		if (code > 0xffff) {
			hash = hash * 31 + 0xd800 + ((code - 0x10000) >> 10);
			code = 0xdc00 + (code & 0x3ff);
		}
		hash = hash * 31 + code;
	}
	return (hash > INT32_MAX ? 0 - hash : hash) % total;
}

const struct rocket_broker *rocket_queue_at(const struct rocket_queues *q,
					    uint32_t position, uint32_t *queue)
{
	const struct rocket_broker *b = q->brokers;

	REQUIRE(position < q->total);
	for (; position >= b->queues; b++)
		position -= b->queues;
	*queue = position;
	return b;
}
