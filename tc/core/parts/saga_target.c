#include "tc/core/parts/saga_target.h"

#include "base/decimal.h"
#include "base/hash.h"
#include "base/json.h"
#include "base/xid.h"

#include <stddef.h>

enum target_bit { START = 1, COMPLETE = 2, REFUSE = 4 };

#define ANSWERS  (COMPLETE | REFUSE)
#define ANY_JSON JSON_NULL

struct payload_members {
	struct bytes machine, version, definition, business_key, input;
	struct bytes deadline_ms, application;
	struct bytes xid, step, task, result, error, reason;
};

#define MEMBER(name, type, targets)                                            \
	{ #name, offsetof(struct payload_members, name), type, targets }

static const struct {
	const char *name;
	size_t at;
	enum json_type type;
	unsigned targets;
} members[] = {
	MEMBER(machine, JSON_TEXT, START | ANSWERS),
	MEMBER(business_key, JSON_TEXT, START | ANSWERS),
	MEMBER(version, JSON_TEXT, START),
	MEMBER(definition, JSON_OBJECT, START),
	MEMBER(input, JSON_OBJECT, START),
	MEMBER(deadline_ms, JSON_NUMBER, START),
	MEMBER(application, JSON_TEXT, START),
	MEMBER(xid, JSON_TEXT, ANSWERS),
	MEMBER(step, JSON_TEXT, ANSWERS),
	MEMBER(task, JSON_NUMBER, ANSWERS),
	MEMBER(reason, JSON_TEXT, ANSWERS),
	MEMBER(result, ANY_JSON, COMPLETE),
	MEMBER(error, JSON_TEXT, REFUSE),
};

static unsigned target_bit(struct bytes resource)
{
	return bytes_equal(resource, BYTES(SAGA_TARGET_START))      ? START
	       : bytes_equal(resource, BYTES(SAGA_TARGET_COMPLETE)) ? COMPLETE
	       : bytes_equal(resource, BYTES(SAGA_TARGET_REFUSE))   ? REFUSE
								    : 0;
}

bool is_saga_target(struct bytes resource)
{
	return target_bit(resource) != 0;
}

static int refuse_payload(struct buf *why, const char *text)
{
	buf_put_text(why, text);
	return E_INVALID;
}

static int decode_text(struct bytes *out, struct arena *arena,
		       struct bytes json)
{
	struct buf text;

	buf_init(&text, &arena->as_mem);
	json_get_text(&text, json);
	*out = buf_bytes(&text);
	return buf_error(&text);
}

static int read_payload_member(struct payload_members *m, struct arena *arena,
			       unsigned target, struct bytes name,
			       struct bytes value, struct buf *why)
{
	for (size_t i = 0; i < ARRAY_LEN(members); i++) {
		const enum json_type type = members[i].type;
		struct bytes *out = (void *)((char *)m + members[i].at);

		if (!(members[i].targets & target) ||
		    !bytes_equal(name, bytes_of(members[i].name)))
			continue;
		if (json_type(value) == JSON_NULL)
			return OK;
		if ((type != ANY_JSON && type != json_type(value)) ||
		    (type == JSON_TEXT && !json_text_whole(value))) {
			buf_printf(
				why, "\"%s\" must be %s", members[i].name,
				type == JSON_OBJECT ? "an object"
				: type == JSON_NUMBER
					? "an integer"
					: "a string of valid Unicode, without NUL");
			return E_INVALID;
		}
		*out = value;
		return type == JSON_TEXT ? decode_text(out, arena, value) : OK;
	}
	buf_printf(why, "this target knows no member \"%.*s\"",
		   (int)(name.len < 100 ? name.len : 100),
		   (const char *)name.data);
	return E_INVALID;
}

/* *out is 0 if there are no digits. */
static bool read_whole_number(struct bytes digits, uint64_t max, uint64_t *out)
{
	*out = 0;
	return digits.len == 0 || decimal_read(digits, max, out);
}

static int make_start(struct request *out, const struct payload_members *m,
		      struct buf *why)
{
	*out = (struct request){ .type = RQ_SAGA_START,
				 .name = m->machine,
				 .version = m->version,
				 .text = m->definition,
				 .business_key = m->business_key,
				 .application = m->application,
				 .input = m->input };
	if (m->version.len > 0 && m->machine.len == 0)
		return refuse_payload(
			why, "\"version\" applies only with \"machine\"");
	if (!read_whole_number(m->deadline_ms, INT64_MAX, &out->timeout_ms))
		return refuse_payload(
			why, "\"deadline_ms\" must be a positive integer");
	return OK;
}

static int make_answer(struct request *out, const struct payload_members *m,
		       enum saga_move move, struct buf *why)
{
	uint64_t task;

	if ((m->xid.len > 0) == (m->business_key.len > 0) ||
	    (m->xid.len > 0 && m->machine.len > 0))
		return refuse_payload(
			why,
			"identify the saga either by \"xid\", or by \"business_key\" and optionally \"machine\"");
	if ((m->step.len > 0) == (m->task.len > 0) ||
	    !read_whole_number(m->task, TASK_ALL - 1, &task))
		return refuse_payload(
			why,
			"give either \"step\" or the number of a \"task\"");
	*out = (struct request){
		.type = RQ_SAGA_MOVE,
		.move = move,
		.xid = m->xid,
		.business_key = m->business_key,
		.name = m->step,
		.task = m->task.len > 0 ? (uint32_t)task : TASK_ALL,
		.input = m->result,
		.text = m->error,
		.reason = m->reason,
	};
	return OK;
}

int saga_payload_read(struct saga_payload *out, struct arena *arena,
		      struct bytes target, struct bytes data, struct buf *why)
{
	const unsigned bit = target_bit(target);
	struct payload_members m = { .machine = { 0 } };
	struct bytes key, name, value;
	struct json_walk walk;
	int rc = OK;

	REQUIRE(bit != 0);
	if (!json_valid(data) || json_type(data) != JSON_OBJECT)
		return refuse_payload(why, "the payload must be a JSON object");
	json_walk_init(&walk, data);
	while (rc == OK && json_walk(&walk, &key, &value)) {
		rc = decode_text(&name, arena, key);
		if (rc == OK)
			rc = read_payload_member(&m, arena, bit, name, value,
						 why);
	}
	if (rc != OK)
		return rc;
	out->machine = m.machine;
	if (bit == START)
		return make_start(&out->request, &m, why);
	return make_answer(&out->request, &m,
			   bit == COMPLETE ? MOVE_COMPLETE : MOVE_REFUSE, why);
}

uint64_t saga_subject_of_key(uint64_t seed, struct bytes business_key)
{
	return hash_bytes(seed, business_key) | UINT64_C(1) << 63;
}

uint64_t saga_subject_of_run(uint64_t seed, uint64_t number)
{
	return hash_u64(seed, number) | UINT64_C(1) << 63;
}

int saga_payload_subject(uint64_t *out, const struct mem *mem, uint64_t seed,
			 struct bytes target, struct bytes data)
{
	struct bytes coordinator;
	struct saga_payload p;
	struct arena arena;
	struct buf why;
	uint64_t number;
	int rc;

	*out = 0;
	arena_init(&arena, mem, 0);
	buf_init(&why, &arena.as_mem);
	rc = saga_payload_read(&p, &arena, target, data, &why);
	if (rc == OK && p.request.business_key.len > 0)
		*out = saga_subject_of_key(seed, p.request.business_key);
	else if (rc == OK && p.request.xid.len > 0 &&
		 xid_parse(p.request.xid, &coordinator, &number) == OK)
		*out = saga_subject_of_run(seed, number);
	arena_fini(&arena);
	return rc == E_NOMEM ? rc : OK;
}
