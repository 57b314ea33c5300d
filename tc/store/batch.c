#include "tc/store/batch.h"

#include "base/os/clock.h"

#define RECORD_TYPICAL 150 /* bytes */

struct batch *batch_new(const struct mem *mem, uint64_t number,
			uint64_t wall_ms, size_t room)
{
	struct batch *b = mem_alloc(mem, sizeof *b);

	if (!b)
		return NULL;
	list_init(&b->link);
	b->number = number;
	b->wall_ms = wall_ms;
	buf_init(&b->bytes, mem);
	(void)buf_room(&b->bytes, BATCH_HEADER + room);
	if (buf_error(&b->bytes) == OK)
		b->bytes.len = BATCH_HEADER;
	return b;
}

void batch_free(struct batch *b)
{
	const struct mem *mem;

	if (!b)
		return;
	mem = b->bytes.mem;
	buf_fini(&b->bytes);
	mem_free(mem, b);
}

struct bytes batch_body(const struct batch *b)
{
	return (struct bytes){ b->bytes.data + BATCH_HEADER,
			       b->bytes.len - BATCH_HEADER };
}

/* The first byte of a record. These numbers are stored. */
enum {
	RECORD_PUT = 1,
	RECORD_DELETE = 2,
	RECORD_HISTORY = 3,
	RECORD_ARCHIVE = 4,
	RECORD_AUDIT = 5,
};

static void put_row(struct buf *b, const struct row *row)
{
	buf_put_u8(b, RECORD_PUT);
	buf_put_u8(b, (uint8_t)row->table);
	buf_put_u64(b, row->id);
	buf_put_u64(b, row->gtx);
	buf_put_u32(b, (uint32_t)row->status);
	buf_put_bytes(b, row->name);
	buf_put_bytes(b, row->body);
}

static void put_line(struct buf *b, const struct history *h, uint64_t line)
{
	buf_put_u8(b, RECORD_HISTORY);
	buf_put_u64(b, line);
	buf_put_u64(b, h->gtx);
	buf_put_u64(b, h->wall_ms);
	buf_put_u8(b, (uint8_t)h->kind);
	buf_put_u64(b, h->branch);
	buf_put_u32(b, h->task);
	buf_put_u32(b, h->attempt);
	buf_put_u8(b, (uint8_t)h->says);
	buf_put_u8(b, (uint8_t)h->code);
	buf_put_u32(b, h->number);
	buf_put_bytes(b, h->text);
}

static void put_archive(struct buf *b, const struct archive *a)
{
	buf_put_u8(b, RECORD_ARCHIVE);
	buf_put_u64(b, a->gtx);
	buf_put_u8(b, (uint8_t)a->status);
	buf_put_u8(b, (uint8_t)a->kind);
	buf_put_u8(b, (uint8_t)a->mark);
	buf_put_u32(b, a->n_branches);
	buf_put_u64(b, a->began_wall_ms);
	buf_put_u64(b, a->ended_wall_ms);
	buf_put_bytes(b, a->name);
	buf_put_bytes(b, a->application);
	buf_put_bytes(b, a->summary);
	buf_put_bytes(b, a->detail);
	buf_put_bytes(b, a->unconfirmed);
}

static void put_audit(struct buf *b, const struct audit *a)
{
	buf_put_u8(b, RECORD_AUDIT);
	buf_put_u64(b, a->id);
	buf_put_u64(b, a->wall_ms);
	buf_put_u64(b, a->branch);
	buf_put_u32(b, (uint32_t)a->err);
	buf_put_bytes(b, a->actor);
	buf_put_bytes(b, a->action);
	buf_put_bytes(b, a->xid);
	buf_put_bytes(b, a->reason);
	buf_put_bytes(b, a->detail);
}

void batch_put(struct buf *body, const struct effect *fx, uint64_t line)
{
	switch (fx->type) {
	case FX_PUT:
		put_row(body, &fx->row);
		break;
	case FX_DELETE:
		buf_put_u8(body, RECORD_DELETE);
		buf_put_u8(body, (uint8_t)fx->row.table);
		buf_put_u64(body, fx->row.id);
		break;
	case FX_HISTORY:
		put_line(body, &fx->history, line);
		break;
	case FX_ARCHIVE:
		put_archive(body, &fx->archive);
		break;
	case FX_AUDIT:
		put_audit(body, &fx->audit);
		break;
	case FX_REPLY:
	case FX_COMMAND:
		break;
	}
}

struct batch_sequences batch_sequences_for(uint64_t epoch, uint64_t last_audit)
{
	return (struct batch_sequences){ epoch << 32, last_audit + 1 };
}

int batch_encode(struct batch **out, const struct mem *mem,
		 struct batch_sequences *sequences,
		 const struct effect *effects, size_t n, size_t record_max)
{
	struct batch *b =
		batch_new(mem, 0, clock_wall_ms(), n * RECORD_TYPICAL);
	int rc = b ? OK : E_NOMEM;

	for (size_t i = 0; i < n && rc == OK; i++) {
		size_t before = b->bytes.len;
		struct effect fx = effects[i];

		if (fx.type == FX_AUDIT)
			fx.audit.id = sequences->next_audit++;
		batch_put(&b->bytes, &fx,
			  fx.type == FX_HISTORY ? sequences->next_line++ : 0);
		b->records += b->bytes.len > before;
		if (b->bytes.len - before > record_max)
			rc = E_LIMIT;
	}
	if (rc == OK && buf_error(&b->bytes) != OK)
		rc = E_NOMEM;
	if (rc == OK)
		*out = b;
	else
		batch_free(b);
	return rc;
}

static enum row_table read_table(struct reader *r)
{
	uint8_t table = read_u8(r);

	r->failed |= table >= ROW_TABLES;
	return table < ROW_TABLES ? (enum row_table)table : ROW_META;
}

static struct row read_row(struct reader *r)
{
	struct row row = { .table = read_table(r) };

	row.id = read_u64(r);
	row.gtx = read_u64(r);
	row.status = (int)read_u32(r);
	row.name = read_bytes(r);
	row.body = read_bytes(r);
	return row;
}

static struct history read_line(struct reader *r, uint64_t *line)
{
	struct history h = { .gtx = 0 };

	*line = read_u64(r);
	h.gtx = read_u64(r);
	h.wall_ms = read_u64(r);
	h.kind = (enum history_kind)read_u8(r);
	h.branch = read_u64(r);
	h.task = read_u32(r);
	h.attempt = read_u32(r);
	h.says = (enum sentence)read_u8(r);
	h.code = read_u8(r);
	h.number = read_u32(r);
	h.text = read_bytes(r);
	return h;
}

static struct archive read_archive(struct reader *r)
{
	struct archive a = { .gtx = read_u64(r) };

	a.status = (enum gtx_status)read_u8(r);
	a.kind = (enum gtx_kind)read_u8(r);
	a.mark = (enum end_mark)read_u8(r);
	a.n_branches = read_u32(r);
	a.began_wall_ms = read_u64(r);
	a.ended_wall_ms = read_u64(r);
	a.name = read_bytes(r);
	a.application = read_bytes(r);
	a.summary = read_bytes(r);
	a.detail = read_bytes(r);
	a.unconfirmed = read_bytes(r);
	return a;
}

static struct audit read_audit(struct reader *r)
{
	struct audit a = { .id = read_u64(r) };

	a.wall_ms = read_u64(r);
	a.branch = read_u64(r);
	a.err = (int)read_u32(r);
	a.actor = read_bytes(r);
	a.action = read_bytes(r);
	a.xid = read_bytes(r);
	a.reason = read_bytes(r);
	a.detail = read_bytes(r);
	return a;
}

/* Sets only the members that the record has: clearing a whole effect takes longer than
 * decoding one. */
bool batch_next(struct reader *r, struct effect *fx, uint64_t *line)
{
	if (r->failed || reader_left(r) == 0)
		return false;
	fx->forced = false;
	switch (read_u8(r)) {
	case RECORD_PUT:
		fx->type = FX_PUT;
		fx->row = read_row(r);
		break;
	case RECORD_DELETE:
		fx->type = FX_DELETE;
		fx->row = (struct row){ .table = read_table(r) };
		fx->row.id = read_u64(r);
		break;
	case RECORD_HISTORY:
		fx->type = FX_HISTORY;
		fx->history = read_line(r, line);
		break;
	case RECORD_ARCHIVE:
		fx->type = FX_ARCHIVE;
		fx->archive = read_archive(r);
		break;
	case RECORD_AUDIT:
		fx->type = FX_AUDIT;
		fx->audit = read_audit(r);
		break;
	default:
		r->failed = true;
	}
	return !r->failed;
}
