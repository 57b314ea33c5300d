#include "tc/core/parts/record.h"

#include "base/tagged.h"

enum gtx_tag {
	GTX_STATUS = 1,
	GTX_NAME = 2,
	GTX_APPLICATION = 3,
	GTX_TIMEOUT = 4,
	GTX_BEGAN = 5,
	GTX_N_BRANCHES = 6,
	GTX_ORDERED = 7,
	GTX_KIND = 8,
	GTX_CHECK = 9,
	GTX_PARTICIPANT = 10,
	GTX_CALL_TIMEOUT = 11,
	GTX_DECIDED = 12,
	GTX_KEY = 13,
	GTX_STOPPED = 14,
	GTX_TRACE = 20, /* trace id, span id, flags: 25 bytes */
	GTX_HUNG = 21,
	GTX_TOLD = 22,
	GTX_REQUEST_KEY = 23,
	GTX_CONTENT = 24,
	GTX_TURN = 25,
	GTX_ENGINE = 26,
	GTX_WAY = 27,
	GTX_GENERATED = 28,
	GTX_WATERMARK = 29,
	GTX_RESERVED_NUMBER = 30,
	GTX_RESERVED_TURN = 31,
	GTX_RESERVED_BRANCH = 32,
	GTX_LABEL = 33,
	GTX_WORK = 40,
	GTX_REST_CANCELLED = 34,
	GTX_NEEDS_RECEIPT = 35,
	GTX_OWNER = 36,
};

enum branch_tag {
	BR_MODE = 1,
	BR_STATUS = 2,
	BR_CLIENT_KEY = 3,
	BR_RESOURCE = 4,
	BR_APPLICATION = 5,
	BR_INSTANCE = 6,
	BR_DATA = 7,
	BR_ATTEMPTS = 8,
	BR_FAILURES = 9,
	BR_RESOLUTION = 10,
	BR_VALUES = 11,
	BR_ERROR = 12,
	BR_DETAIL = 13,
	BR_LOCK_KEY = 14, /* once for each, in order */
	BR_PARTICIPANT = 15,
	BR_CALL_TIMEOUT = 16,
	BR_DELIVER_AFTER = 17,
	BR_SCHEDULE = 18,
	BR_TOPIC = 19,
	BR_SUBSCRIBER = 20,
	BR_STOPPED = 21,
	BR_GIVEN_UP = 22,
	BR_RELEASED = 23, /* a lock key; as above */
	/* A lock key that is held shared. One that does not know of them skips
	 * it; among the others it could belong to one transaction only. */
	BR_SHARED_KEY = 24,
	BR_KEY = 25,
	BR_TURN = 26,
	BR_DISPATCHED = 27,
	BR_SQL = 28,
	BR_KEY_LABELS = 29,
	BR_NEEDS_RECEIPT = 30,
};

enum tombstone_tag {
	TOMB_STATUS = 1,
	TOMB_ENDED = 2,
	TOMB_MACHINE = 3,
	TOMB_KEY = 4,
	TOMB_MARK = 5,
	TOMB_ANSWERS = 6,
	TOMB_REQUEST_NAME = 7,
	TOMB_REQUEST_KEY = 8,
	TOMB_CONTENT = 9,
	TOMB_GENERATED = 10,
	TOMB_WATERMARK = 11,
	TOMB_DEFINITION = 12,
	TOMB_INPUT = 13,
	TOMB_DEPLOYED = 14,
	TOMB_REST_CANCELLED = 15,
	TOMB_OWNER = 16,
};

enum saga_tag {
	SAGA_MACHINE = 1,
	SAGA_STATE = 2,
	SAGA_PARTICIPANT = 3,
	SAGA_KEY = 4,
	SAGA_TASKS = 5,
	SAGA_PART = 6,
	SAGA_NOW = 7,
	SAGA_STARTER = 8,
	SAGA_DEFINITION = 9,
	SAGA_INPUT = 10,
	SAGA_DEPLOYED = 11,
	SAGA_NEEDS_RECEIPT = 12,
};

enum machine_tag {
	MACHINE_DOCUMENT = 1,
	MACHINE_ADDED = 2,
	MACHINE_EDITION = 3,
	MACHINE_IS_EDITION_3 = 4,
};

enum topic_tag {
	TOPIC_NAME = 1,
	TOPIC_SUBSCRIBER = 2,
	TOPIC_RESOURCE = 3,
	TOPIC_PARTICIPANT = 4,
	TOPIC_NEEDS_RECEIPT = 5,
	TOPIC_NO_RECEIPT = 6,
};

enum number_tag { NUMBER_VALUE = 1 };

/* No duration is longer; sums of them must not overflow. */
#define DURATION_MAX (UINT64_C(1) << 56)

/*
 * Which member of a record is which field, by its tag. What needs more than a place
 * (a trace, lists of lock keys) is written and read by functions.
 */
enum kind {
	NONE,
	TEXT,   /* struct bytes */
	NUMBER, /* uint64_t */
	CHOICE, /* an enum */
	FLAG,   /* bool */
};

struct member {
	enum kind kind;
	size_t at;
	uint64_t max; /* of what is not a text */
};

_Static_assert(sizeof(enum gtx_status) == sizeof(unsigned) &&
		       sizeof(enum branch_status) == sizeof(unsigned) &&
		       sizeof(enum branch_mode) == sizeof(unsigned) &&
		       sizeof(enum gtx_kind) == sizeof(unsigned) &&
		       sizeof(enum resolution) == sizeof(unsigned) &&
		       sizeof(enum end_mark) == sizeof(unsigned) &&
		       sizeof(enum saga_edition) == sizeof(unsigned),
	       "a choice is kept as an unsigned");

/* clang-format off: one line a member is what makes these tables. */
#define AT(member) offsetof(struct gtx_record, member)
static const struct member of_gtx[] = {
	[GTX_STATUS] = { CHOICE, AT(status), GTX_STATUSES - 1 },
	[GTX_NAME] = { TEXT, AT(name), 0 },
	[GTX_APPLICATION] = { TEXT, AT(application), 0 },
	[GTX_TIMEOUT] = { NUMBER, AT(timeout_ms), UINT64_MAX },
	[GTX_BEGAN] = { NUMBER, AT(began_wall_ms), UINT64_MAX },
	[GTX_N_BRANCHES] = { NUMBER, AT(n_branches), UINT32_MAX },
	[GTX_ORDERED] = { FLAG, AT(ordered), 1 },
	[GTX_KIND] = { CHOICE, AT(kind), KIND_SAGA },
	[GTX_CHECK] = { TEXT, AT(check), 0 },
	[GTX_PARTICIPANT] = { TEXT, AT(participant), 0 },
	[GTX_CALL_TIMEOUT] = { NUMBER, AT(call_timeout_ms), DURATION_MAX },
	[GTX_DECIDED] = { NUMBER, AT(decided_wall_ms), UINT64_MAX },
	[GTX_KEY] = { TEXT, AT(business_key), 0 },
	[GTX_HUNG] = { NUMBER, AT(hung_wall_ms), UINT64_MAX },
	[GTX_TOLD] = { FLAG, AT(told), 1 },
	[GTX_STOPPED] = { TEXT, AT(stopped), 0 },
	[GTX_REQUEST_KEY] = { TEXT, AT(request_key), 0 },
	[GTX_CONTENT] = { NUMBER, AT(content), UINT64_MAX },
	[GTX_TURN] = { NUMBER, AT(turn), INT64_MAX },
	[GTX_ENGINE] = { TEXT, AT(engine), 0 },
	[GTX_GENERATED] = { FLAG, AT(generated_key), 1 },
	[GTX_WAY] = { CHOICE, AT(way), GTX_STATUSES - 1 },
	[GTX_WATERMARK] = { NUMBER, AT(watermark), INT64_MAX },
	[GTX_RESERVED_NUMBER] = { NUMBER, AT(reserved_number), UINT64_MAX },
	[GTX_RESERVED_TURN] = { NUMBER, AT(reserved_turn), INT64_MAX },
	[GTX_RESERVED_BRANCH] = { NUMBER, AT(reserved_branch), INT64_MAX },
	[GTX_LABEL] = { TEXT, AT(label), 0 },
	[GTX_NEEDS_RECEIPT] = { FLAG, AT(needs_receipt), 1 },
	[GTX_OWNER] = { TEXT, AT(owner), 0 },
	[GTX_WORK] = { TEXT, AT(work), 0 },
	[GTX_REST_CANCELLED] = { FLAG, AT(rest_cancelled), 1 },
};
#undef AT

#define AT(member) offsetof(struct branch_record, member)
static const struct member of_branch[] = {
	[BR_MODE] = { CHOICE, AT(mode), MODE_MSG },
	[BR_STATUS] = { CHOICE, AT(status), BRANCH_STATUSES - 1 },
	[BR_CLIENT_KEY] = { NUMBER, AT(client_key), UINT64_MAX },
	[BR_RESOURCE] = { TEXT, AT(resource), 0 },
	[BR_APPLICATION] = { TEXT, AT(application), 0 },
	[BR_INSTANCE] = { TEXT, AT(instance), 0 },
	[BR_DATA] = { TEXT, AT(application_data), 0 },
	[BR_PARTICIPANT] = { TEXT, AT(participant), 0 },
	[BR_CALL_TIMEOUT] = { NUMBER, AT(call_timeout_ms), DURATION_MAX },
	[BR_DELIVER_AFTER] = { NUMBER, AT(deliver_after_ms), DURATION_MAX },
	[BR_SCHEDULE] = { TEXT, AT(schedule), 0 },
	[BR_TOPIC] = { TEXT, AT(topic), 0 },
	[BR_SUBSCRIBER] = { TEXT, AT(subscriber), 0 },
	[BR_KEY] = { TEXT, AT(key), 0 },
	[BR_TURN] = { NUMBER, AT(turn), INT64_MAX },
	[BR_DISPATCHED] = { FLAG, AT(dispatched), 1 },
	[BR_ATTEMPTS] = { NUMBER, AT(attempts), UINT32_MAX },
	[BR_FAILURES] = { NUMBER, AT(failures), UINT32_MAX },
	[BR_RESOLUTION] = { CHOICE, AT(resolution), RESOLVE_VALUES },
	[BR_VALUES] = { TEXT, AT(values), 0 },
	[BR_ERROR] = { TEXT, AT(error), 0 },
	[BR_DETAIL] = { TEXT, AT(detail), 0 },
	[BR_STOPPED] = { TEXT, AT(stopped), 0 },
	[BR_GIVEN_UP] = { TEXT, AT(given_up), 0 },
	[BR_NEEDS_RECEIPT] = { FLAG, AT(needs_receipt), 1 },
	[BR_SQL] = { TEXT, AT(sql), 0 },
	[BR_KEY_LABELS] = { TEXT, AT(key_labels), 0 },
};
#undef AT

#define AT(member) offsetof(struct tombstone_record, member)
static const struct member of_tombstone[] = {
	[TOMB_STATUS] = { CHOICE, AT(status), GTX_STATUSES - 1 },
	[TOMB_ENDED] = { NUMBER, AT(ended_wall_ms), UINT64_MAX },
	[TOMB_MACHINE] = { TEXT, AT(machine), 0 },
	[TOMB_KEY] = { TEXT, AT(business_key), 0 },
	[TOMB_MARK] = { CHOICE, AT(mark), END_MARKS - 1 },
	[TOMB_ANSWERS] = { TEXT, AT(answers), 0 },
	[TOMB_REQUEST_NAME] = { TEXT, AT(request_name), 0 },
	[TOMB_REQUEST_KEY] = { TEXT, AT(request_key), 0 },
	[TOMB_CONTENT] = { NUMBER, AT(content), UINT64_MAX },
	[TOMB_WATERMARK] = { NUMBER, AT(watermark), INT64_MAX },
	[TOMB_GENERATED] = { FLAG, AT(generated_key), 1 },
	[TOMB_DEFINITION] = { NUMBER, AT(start.definition), UINT64_MAX },
	[TOMB_INPUT] = { NUMBER, AT(start.input), UINT64_MAX },
	[TOMB_DEPLOYED] = { FLAG, AT(start.deployed), 1 },
	[TOMB_OWNER] = { NUMBER, AT(owner), UINT64_MAX },
	[TOMB_REST_CANCELLED] = { FLAG, AT(rest_cancelled), 1 },
};
#undef AT

#define AT(member) offsetof(struct saga_record, member)
static const struct member of_saga[] = {
	[SAGA_MACHINE] = { NUMBER, AT(machine), UINT64_MAX },
	[SAGA_STATE] = { TEXT, AT(state), 0 },
	[SAGA_PARTICIPANT] = { TEXT, AT(participant), 0 },
	[SAGA_NEEDS_RECEIPT] = { FLAG, AT(needs_receipt), 1 },
	[SAGA_KEY] = { TEXT, AT(business_key), 0 },
	[SAGA_TASKS] = { NUMBER, AT(tasks), UINT32_MAX },
	[SAGA_PART] = { NUMBER, AT(part), UINT32_MAX },
	[SAGA_NOW] = { NUMBER, AT(now_ms), INT64_MAX },
	[SAGA_STARTER] = { TEXT, AT(starter), 0 },
	[SAGA_DEFINITION] = { NUMBER, AT(start.definition), UINT64_MAX },
	[SAGA_INPUT] = { NUMBER, AT(start.input), UINT64_MAX },
	[SAGA_DEPLOYED] = { FLAG, AT(start.deployed), 1 },
};
#undef AT

#define AT(member) offsetof(struct machine_record, member)
static const struct member of_machine[] = {
	[MACHINE_DOCUMENT] = { TEXT, AT(document), 0 },
	[MACHINE_ADDED] = { NUMBER, AT(added_wall_ms), UINT64_MAX },
	[MACHINE_EDITION] = { CHOICE, AT(edition), SAGA_EDITION_2 },
};
#undef AT

#define AT(member) offsetof(struct topic_record, member)
static const struct member of_topic[] = {
	[TOPIC_NAME] = { TEXT, AT(topic), 0 },
	[TOPIC_SUBSCRIBER] = { TEXT, AT(subscriber), 0 },
	[TOPIC_RESOURCE] = { TEXT, AT(resource), 0 },
	[TOPIC_PARTICIPANT] = { TEXT, AT(participant), 0 },
	[TOPIC_NEEDS_RECEIPT] = { FLAG, AT(needs_receipt), 1 },
	[TOPIC_NO_RECEIPT] = { FLAG, AT(gives_no_receipt), 1 },
};
#undef AT
/* clang-format on */

/* ---- writing ---- */

static void put_member(struct buf *out, int tag, enum kind kind, const void *at)
{
	if (kind == TEXT)
		tagged_put_bytes(out, tag, *(const struct bytes *)at);
	else if (kind == NUMBER)
		tagged_put_number(out, tag, *(const uint64_t *)at);
	else if (kind == CHOICE)
		tagged_put_number(out, tag, *(const unsigned *)at);
	else if (kind == FLAG)
		tagged_put_number(out, tag, *(const bool *)at);
}

static void put(struct buf *out, int version, const struct member *members,
		size_t n, const void *record)
{
	tagged_begin(out, (uint8_t)version);
	for (size_t tag = 0; tag < n; tag++)
		put_member(out, (int)tag, members[tag].kind,
			   (const char *)record + members[tag].at);
}

static void put_trace(struct buf *out, const struct trace *t)
{
	uint8_t bytes[TRACE_ID_LEN + SPAN_ID_LEN + 1];

	if (trace_is_none(t))
		return;
	memcpy(bytes, t->trace_id, TRACE_ID_LEN);
	memcpy(bytes + TRACE_ID_LEN, t->span_id, SPAN_ID_LEN);
	bytes[TRACE_ID_LEN + SPAN_ID_LEN] = t->flags;
	tagged_put_bytes(out, GTX_TRACE, (struct bytes){ bytes, sizeof bytes });
}

void record_put_gtx(struct buf *out, const struct gtx_record *r)
{
	int version = r->engine.len > 0       ? 4
		      : r->stopped.len > 0    ? 3
		      : r->kind == KIND_PLAIN ? 1
					      : 2;

	put(out, version, of_gtx, ARRAY_LEN(of_gtx), r);
	put_trace(out, &r->trace);
}

void record_put_branch(struct buf *out, const struct branch_record *r)
{
	bool typed =
		r->mode == MODE_MSG && payload_is_typed(r->application_data);
	int version = typed ? 5 : r->stopped.len + r->given_up.len > 0 ? 3 : 1;

	put(out, version, of_branch, ARRAY_LEN(of_branch), r);
	for (size_t i = 0; i < r->n_lock_keys; i++)
		tagged_put_bytes(out,
				 i < r->n_lock_keys - r->n_shared_keys
					 ? BR_LOCK_KEY
					 : BR_SHARED_KEY,
				 r->lock_keys[i]);
	for (size_t i = 0; i < r->n_released; i++)
		tagged_put_bytes(out, BR_RELEASED, r->released[i]);
}

void record_put_tombstone(struct buf *out, const struct tombstone_record *r)
{
	put(out, 1, of_tombstone, ARRAY_LEN(of_tombstone), r);
}

void record_put_saga(struct buf *out, const struct saga_record *r)
{
	put(out, 1, of_saga, ARRAY_LEN(of_saga), r);
}

/* 0.9.0 takes an edition above 2 for damage, but skips a tag that it does not know. */
void record_put_machine(struct buf *out, const struct machine_record *r)
{
	struct machine_record readable = *r;

	if (r->edition == SAGA_EDITION_3)
		readable.edition = SAGA_EDITION_2;
	put(out, 1, of_machine, ARRAY_LEN(of_machine), &readable);
	tagged_put_number(out, MACHINE_IS_EDITION_3,
			  r->edition == SAGA_EDITION_3);
}

void record_put_topic(struct buf *out, const struct topic_record *r)
{
	put(out, 1, of_topic, ARRAY_LEN(of_topic), r);
}

void record_put_number(struct buf *out, uint64_t number)
{
	tagged_begin(out, 1);
	tagged_put_number(out, NUMBER_VALUE, number);
}

void record_put_numbers(struct buf *out, const uint64_t *numbers, size_t n)
{
	tagged_begin(out, 1);
	for (size_t i = 0; i < n; i++)
		tagged_put_number(out, NUMBER_VALUE, numbers[i]);
}

/* ---- reading ---- */

/* False: out of its range, or of another size. */
static bool get_member(void *at, const struct member *m, const struct tagged *t)
{
	uint64_t v;

	if (m->kind == TEXT) {
		*(struct bytes *)at = t->bytes;
		return true;
	}
	if (!tagged_number(t, m->max, &v))
		return false;
	if (m->kind == NUMBER)
		*(uint64_t *)at = v;
	else if (m->kind == CHOICE)
		*(unsigned *)at = (unsigned)v;
	else
		*(bool *)at = v != 0;
	return true;
}

/* `more` takes what is no plain member; a tag that it does not know either is of
 * a later version. */
static int get(void *record, const struct member *members, size_t n,
	       struct bytes body, bool (*more)(void *, const struct tagged *))
{
	static const struct member none;
	struct tagged t;
	struct reader r;
	int rc = tagged_open(&r, body, RECORD_VERSION);

	if (rc != OK)
		return rc;
	while (tagged_next(&r, &t)) {
		const struct member *m = t.tag < n ? &members[t.tag] : &none;

		if (m->kind != NONE ? !get_member((char *)record + m->at, m, &t)
				    : more && !more(record, &t))
			return E_CORRUPT;
	}
	return r.failed ? E_CORRUPT : OK;
}

static bool get_trace(void *record, const struct tagged *t)
{
	struct trace *out = &((struct gtx_record *)record)->trace;
	const uint8_t *from = t->bytes.data;

	if (t->tag != GTX_TRACE)
		return true;
	if (t->bytes.len != TRACE_ID_LEN + SPAN_ID_LEN + 1)
		return false;
	memcpy(out->trace_id, from, TRACE_ID_LEN);
	memcpy(out->span_id, from + TRACE_ID_LEN, SPAN_ID_LEN);
	out->flags = from[TRACE_ID_LEN + SPAN_ID_LEN];
	return !trace_is_none(out);
}

int record_get_gtx(struct gtx_record *out, struct bytes body)
{
	struct gtx_record record = { 0 };
	int rc = get(&record, of_gtx, ARRAY_LEN(of_gtx), body, get_trace);

	if (rc != OK)
		return rc;
	if (record.status == GTX_UNKNOWN ||
	    (record.kind != KIND_MESSAGE &&
	     (record.check.len > 0 || record.business_key.len > 0)))
		return E_CORRUPT;
	*out = record;
	return OK;
}

size_t record_schedule_len(struct bytes schedule)
{
	return schedule.len / 8;
}

uint64_t record_schedule(struct bytes schedule, size_t i)
{
	struct reader r = reader_of(
		(struct bytes){ schedule.data + 8 * i, schedule.len - 8 * i });

	return read_u64(&r);
}

static bool good_schedule(struct bytes schedule)
{
	if (schedule.len % 8 != 0)
		return false;
	for (size_t i = 0; i < record_schedule_len(schedule); i++)
		if (record_schedule(schedule, i) > DURATION_MAX)
			return false;
	return true;
}

/* While it is read. */
struct branch_body {
	struct branch_record record;
	struct bytes key; /* the last lock key */
};

static bool count_key(void *body, const struct tagged *t)
{
	struct branch_record *out = &((struct branch_body *)body)->record;
	bool is_key = t->tag == BR_LOCK_KEY || t->tag == BR_SHARED_KEY;

	if (is_key)
		((struct branch_body *)body)->key = t->bytes;
	out->n_lock_keys += is_key;
	out->n_shared_keys += t->tag == BR_SHARED_KEY;
	out->n_released += t->tag == BR_RELEASED;
	return t->bytes.len > 0 || !(is_key || t->tag == BR_RELEASED);
}

/* `last` is the last lock key, and mostly the only one. */
static int list_keys(struct branch_record *out, const struct mem *mem,
		     struct bytes body, struct bytes last)
{
	struct reader r;
	struct tagged t;
	struct bytes *key, *shared, *released;

	if (out->n_lock_keys + out->n_released == 0)
		return OK;
	key = mem_array(mem, out->n_lock_keys + out->n_released, sizeof *key);
	if (!key)
		return E_NOMEM;
	out->lock_keys = key;
	out->released = released = key + out->n_lock_keys;
	shared = released - out->n_shared_keys;
	if (out->n_lock_keys == 1 && out->n_released == 0) {
		*key = last;
		return OK;
	}
	REQUIRE(tagged_open(&r, body, RECORD_VERSION) == OK);
	while (tagged_next(&r, &t))
		if (t.tag == BR_LOCK_KEY)
			*key++ = t.bytes;
		else if (t.tag == BR_SHARED_KEY)
			*shared++ = t.bytes;
		else if (t.tag == BR_RELEASED)
			*released++ = t.bytes;
	REQUIRE(shared == out->released &&
		released == out->released + out->n_released);
	return OK;
}

int record_get_branch(struct branch_record *out, const struct mem *mem,
		      struct bytes body)
{
	struct branch_body read = { 0 };
	struct branch_record *record = &read.record;
	int rc = get(&read, of_branch, ARRAY_LEN(of_branch), body, count_key);

	if (rc != OK)
		return rc;
	if (record->status == BRANCH_UNKNOWN ||
	    !good_schedule(record->schedule))
		return E_CORRUPT;
	rc = list_keys(record, mem, body, read.key);
	if (rc == OK)
		*out = *record;
	return rc;
}

int record_get_tombstone(struct tombstone_record *out, struct bytes body)
{
	struct tombstone_record record = { 0 };
	int rc =
		get(&record, of_tombstone, ARRAY_LEN(of_tombstone), body, NULL);

	if (rc != OK)
		return rc;
	if (!gtx_status_finished((int)record.status))
		return E_CORRUPT;
	*out = record;
	return OK;
}

int record_get_saga(struct saga_record *out, struct bytes body)
{
	struct saga_record record = { 0 };
	int rc = get(&record, of_saga, ARRAY_LEN(of_saga), body, NULL);

	if (rc != OK)
		return rc;
	if ((record.machine == 0) != (record.part > 0) || record.state.len == 0)
		return E_CORRUPT;
	*out = record;
	return OK;
}

static bool get_edition(void *record, const struct tagged *t)
{
	if (t->tag == MACHINE_IS_EDITION_3)
		((struct machine_record *)record)->edition = SAGA_EDITION_3;
	return true;
}

int record_get_machine(struct machine_record *out, struct bytes body)
{
	struct machine_record record = { 0 };
	int rc = get(&record, of_machine, ARRAY_LEN(of_machine), body,
		     get_edition);

	if (rc != OK)
		return rc;
	if (record.document.len == 0)
		return E_CORRUPT;
	*out = record;
	return OK;
}

int record_get_topic(struct topic_record *out, struct bytes body)
{
	struct topic_record record = { 0 };
	int rc = get(&record, of_topic, ARRAY_LEN(of_topic), body, NULL);

	if (rc != OK)
		return rc;
	if (record.topic.len == 0 || record.subscriber.len == 0 ||
	    record.resource.len == 0)
		return E_CORRUPT;
	*out = record;
	return OK;
}

static bool get_number(void *record, const struct tagged *t)
{
	return t->tag != NUMBER_VALUE || tagged_number(t, UINT64_MAX, record);
}

int record_get_number(uint64_t *out, struct bytes body)
{
	uint64_t number = 0;
	int rc = get(&number, NULL, 0, body, get_number);

	if (rc == OK)
		*out = number;
	return rc;
}

struct numbers {
	uint64_t *out;
	size_t n, max;
};

static bool get_next_number(void *record, const struct tagged *t)
{
	struct numbers *numbers = record;

	if (t->tag != NUMBER_VALUE)
		return true;
	return numbers->n < numbers->max &&
	       tagged_number(t, UINT64_MAX, &numbers->out[numbers->n++]);
}

int record_get_numbers(uint64_t *out, size_t n_max, size_t *n,
		       struct bytes body)
{
	struct numbers numbers = { .out = out, .max = n_max };
	int rc = get(&numbers, NULL, 0, body, get_next_number);

	if (rc == OK)
		*n = numbers.n;
	return rc;
}
