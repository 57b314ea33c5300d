#include "base/wire/seata/msg.h"

/*
 * Each type is a list of fields; one loop reads them, another writes them.
 */

enum field_kind {
	END,
	U8,
	U16,
	U32,
	U64,
	TEXT,   /* u16 length */
	LONG,   /* u32 length */
	RESULT, /* .ok, and .text if it is not */
	REASON, /* the same, from version 2 on */
};

struct field {
	enum field_kind kind;
	size_t at;
};

#define FIELD(kind, member) { kind, offsetof(struct seata_msg, member) }
#define ANSWER              { RESULT, 0 }, FIELD(U8, code)

#define FIELDS_MAX 8

struct form {
	uint64_t type;
	uint64_t answer; /* of a request */
	struct field fields[FIELDS_MAX];
};

#define XID_AND_EXTRA FIELD(TEXT, xid), FIELD(TEXT, extra)
#define JOIN                                                                   \
	FIELD(TEXT, version), FIELD(TEXT, application), FIELD(TEXT, group),    \
		FIELD(TEXT, extra)
#define JOIN_DONE { REASON, 0 }, FIELD(U8, yes), FIELD(TEXT, version)
#define ROWS                                                                   \
	FIELD(TEXT, xid), FIELD(U8, mode), FIELD(TEXT, resource),              \
		FIELD(LONG, lock_keys), FIELD(LONG, application_data)
#define COMMAND                                                                \
	FIELD(TEXT, xid), FIELD(U64, branch), FIELD(U8, mode),                 \
		FIELD(TEXT, resource), FIELD(LONG, application_data)
#define COMMAND_DONE                                                           \
	ANSWER, FIELD(TEXT, xid), FIELD(U64, branch), FIELD(U8, status)

static const struct form forms[] = {
	{ SEATA_BEGIN,
	  SEATA_BEGIN_DONE,
	  { FIELD(U32, timeout_ms), FIELD(TEXT, name) } },
	{ SEATA_BEGIN_DONE, 0, { ANSWER, XID_AND_EXTRA } },
	{ SEATA_BRANCH_COMMIT, SEATA_BRANCH_COMMIT_DONE, { COMMAND } },
	{ SEATA_BRANCH_COMMIT_DONE, 0, { COMMAND_DONE } },
	{ SEATA_BRANCH_ROLLBACK, SEATA_BRANCH_ROLLBACK_DONE, { COMMAND } },
	{ SEATA_BRANCH_ROLLBACK_DONE, 0, { COMMAND_DONE } },
	{ SEATA_COMMIT, SEATA_COMMIT_DONE, { XID_AND_EXTRA } },
	{ SEATA_COMMIT_DONE, 0, { ANSWER, FIELD(U8, status) } },
	{ SEATA_ROLLBACK, SEATA_ROLLBACK_DONE, { XID_AND_EXTRA } },
	{ SEATA_ROLLBACK_DONE, 0, { ANSWER, FIELD(U8, status) } },
	{ SEATA_REGISTER, SEATA_REGISTER_DONE, { ROWS } },
	{ SEATA_REGISTER_DONE, 0, { ANSWER, FIELD(U64, branch) } },
	{ SEATA_REPORT,
	  SEATA_REPORT_DONE,
	  { FIELD(TEXT, xid), FIELD(U64, branch), FIELD(U8, status),
	    FIELD(TEXT, resource), FIELD(LONG, application_data),
	    FIELD(U8, mode) } },
	{ SEATA_REPORT_DONE, 0, { ANSWER } },
	{ SEATA_STATUS, SEATA_STATUS_DONE, { XID_AND_EXTRA } },
	{ SEATA_STATUS_DONE, 0, { ANSWER, FIELD(U8, status) } },
	{ SEATA_GLOBAL_REPORT,
	  SEATA_GLOBAL_REPORT_DONE,
	  { XID_AND_EXTRA, FIELD(U8, status) } },
	{ SEATA_GLOBAL_REPORT_DONE, 0, { ANSWER, FIELD(U8, status) } },
	{ SEATA_LOCK_QUERY, SEATA_LOCK_QUERY_DONE, { ROWS } },
	{ SEATA_LOCK_QUERY_DONE, 0, { ANSWER, FIELD(U16, yes) } },
	{ SEATA_JOIN_TM, SEATA_JOIN_TM_DONE, { JOIN } },
	{ SEATA_JOIN_TM_DONE, 0, { JOIN_DONE } },
	{ SEATA_JOIN_RM, SEATA_JOIN_RM_DONE, { JOIN, FIELD(LONG, resources) } },
	{ SEATA_JOIN_RM_DONE, 0, { JOIN_DONE } },
	{ SEATA_DELETE_UNDO_LOG,
	  0,
	  { FIELD(U8, mode), FIELD(TEXT, resource), FIELD(U16, days) } },
};

static const struct form *form_of(uint64_t type)
{
	for (size_t i = 0; i < ARRAY_LEN(forms); i++)
		if (forms[i].type == type)
			return &forms[i];
	return NULL;
}

uint64_t seata_answer_type(uint64_t type)
{
	const struct form *f = form_of(type);

	return f ? f->answer : 0;
}

static uint64_t *number_at(const struct seata_msg *m, const struct field *f)
{
	return (uint64_t *)(void *)((char *)(uintptr_t)m + f->at);
}

static struct bytes *text_at(const struct seata_msg *m, const struct field *f)
{
	return (struct bytes *)(void *)((char *)(uintptr_t)m + f->at);
}

/* ---- reading ---- */

static void take_result(struct reader *r, struct seata_msg *m)
{
	m->ok = read_u8(r);
	if (!m->ok)
		m->text = read_raw(r, read_u16(r));
}

static void take_field(struct reader *r, uint8_t version, const struct field *f,
		       struct seata_msg *m)
{
	switch (f->kind) {
	case U8:
		*number_at(m, f) = read_u8(r);
		break;
	case U16:
		*number_at(m, f) = read_u16(r);
		break;
	case U32:
		*number_at(m, f) = read_u32(r);
		break;
	case U64:
		*number_at(m, f) = read_u64(r);
		break;
	case TEXT:
		*text_at(m, f) = read_raw(r, read_u16(r));
		break;
	case LONG:
		*text_at(m, f) = read_bytes(r);
		break;
	case REASON:
		m->ok = 1;
		if (version > 1)
			take_result(r, m);
		break;
	case RESULT:
		take_result(r, m);
		break;
	case END:
		break;
	}
}

int seata_msg_take(struct reader *r, uint8_t version, struct seata_msg *out)
{
	const struct form *form;

	*out = (struct seata_msg){ .type = read_u16(r) };
	form = form_of(out->type);
	if (r->failed)
		return E_INVALID;
	if (!form)
		return E_UNSUPPORTED;
	for (const struct field *f = form->fields; f->kind != END; f++)
		take_field(r, version, f, out);
	return r->failed ? E_INVALID : OK;
}

/* ---- writing ---- */

/* The beginning of it that clients can read, in whole characters. */
static struct bytes truncate_text(struct bytes text)
{
	if (text.len <= SEATA_TEXT_MAX)
		return text;
	text.len = SEATA_TEXT_MAX;
	while (text.len > 0 && (text.data[text.len] & 0xC0) == 0x80)
		text.len--;
	return text;
}

static int put_text(struct buf *out, struct bytes text)
{
	if (text.len > SEATA_TEXT_MAX)
		return E_LIMIT;
	buf_put_u16(out, (uint16_t)text.len);
	buf_put(out, text);
	return OK;
}

static int put_result(struct buf *out, const struct seata_msg *m)
{
	buf_put_u8(out, m->ok != 0);
	return m->ok ? OK : put_text(out, truncate_text(m->text));
}

static int put_field(struct buf *out, uint8_t version, const struct field *f,
		     const struct seata_msg *m)
{
	switch (f->kind) {
	case U8:
		buf_put_u8(out, (uint8_t)*number_at(m, f));
		return OK;
	case U16:
		buf_put_u16(out, (uint16_t)*number_at(m, f));
		return OK;
	case U32:
		buf_put_u32(out, (uint32_t)*number_at(m, f));
		return OK;
	case U64:
		buf_put_u64(out, *number_at(m, f));
		return OK;
	case TEXT:
		return put_text(out, *text_at(m, f));
	case LONG:
		buf_put_bytes(out, *text_at(m, f));
		return OK;
	case REASON:
		return version > 1 ? put_result(out, m) : OK;
	case RESULT:
		return put_result(out, m);
	default:
		return E_INVALID;
	}
}

int seata_msg_put(struct buf *out, uint8_t version, const struct seata_msg *m)
{
	const struct form *form = form_of(m->type);
	size_t begin = out->len;
	int rc = OK;

	if (!form)
		return E_INVALID;
	if ((m->type == SEATA_BRANCH_COMMIT ||
	     m->type == SEATA_BRANCH_ROLLBACK) &&
	    (m->xid.len == 0 || m->resource.len == 0))
		return E_INVALID;
	buf_put_u16(out, (uint16_t)m->type);
	for (const struct field *f = form->fields; f->kind != END && rc == OK;
	     f++)
		rc = put_field(out, version, f, m);
	if (rc != OK)
		out->len = begin;
	return rc == OK ? buf_error(out) : rc;
}

/* ---- some in one ---- */

int seata_merged_take(struct reader *r, uint8_t version,
		      struct seata_merged *out)
{
	uint32_t len = read_u32(r);
	struct reader in = reader_of(read_raw(r, len));
	struct seata_msg m;
	int rc = OK;

	*out = (struct seata_merged){ .n = read_u16(&in), .messages = in };
	if (r->failed || in.failed)
		return E_INVALID;
	if (out->n * sizeof(uint16_t) > reader_left(&in)) {
		out->n = 0; /* it has not even that many types */
		return E_INVALID;
	}
	for (size_t i = 0; i < out->n && rc == OK; i++)
		rc = seata_msg_take(&in, version, &m);
	out->ids = in;
	if (rc != OK || (reader_left(&in) > 0 &&
			 reader_left(&in) < out->n * sizeof(uint32_t)))
		return E_INVALID;
	return OK;
}

size_t seata_many_begin(struct buf *out, enum seata_type type, size_t n)
{
	size_t begin;

	buf_put_u16(out, (uint16_t)type);
	begin = out->len;
	buf_put_u32(out, 0);
	buf_put_u16(out, (uint16_t)n);
	return begin;
}

void seata_many_end(struct buf *out, size_t begin)
{
	buf_set_u32(out, begin,
		    (uint32_t)(out->len - begin - sizeof(uint32_t)));
}
