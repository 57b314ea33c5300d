#include "base/wire/seata/frame.h"
#include "base/wire/seata/msg.h"
#include "tc/door/seata/decompress.h"
#include "tests/fuzz/fuzz.h"

/*
 * A stream of Seata's protocol: its frames do not depend on how it is split, and
 * a message that can be read is the same after it was written and read again.
 *
 * Input: step u8, then the stream.
 */

enum { FRAME_MAX = 4096, BODY_MAX = 65536 };

/* ---- messages ---- */

static void check_same(const struct seata_msg *a, const struct seata_msg *b)
{
	REQUIRE(a->type == b->type && a->branch == b->branch);
	REQUIRE(a->timeout_ms == b->timeout_ms && a->mode == b->mode);
	REQUIRE(a->status == b->status && !a->ok == !b->ok);
	REQUIRE(a->code == b->code && a->days == b->days);
	REQUIRE(bytes_equal(a->xid, b->xid));
	REQUIRE(bytes_equal(a->resource, b->resource));
	REQUIRE(bytes_equal(a->resources, b->resources));
	REQUIRE(bytes_equal(a->lock_keys, b->lock_keys));
	REQUIRE(bytes_equal(a->application_data, b->application_data));
}

static void check_again(const struct seata_msg *m, uint8_t version)
{
	struct seata_msg again;
	struct reader r;
	struct buf b;
	int rc;

	buf_init(&b, &mem_heap);
	rc = seata_msg_put(&b, version, m);
	REQUIRE(rc == OK || ((rc == E_LIMIT || rc == E_INVALID) && b.len == 0));
	r = reader_of(buf_bytes(&b));
	if (rc == OK) {
		REQUIRE(seata_msg_take(&r, version, &again) == OK);
		REQUIRE(reader_done(&r));
		check_same(m, &again);
	}
	buf_fini(&b);
}

static void check_merged(struct reader *r, uint8_t version)
{
	struct seata_merged all;
	struct seata_msg m;
	int rc = seata_merged_take(r, version, &all);

	REQUIRE(rc == OK || rc == E_INVALID);
	for (size_t i = 0; i < all.n && rc == OK; i++) {
		REQUIRE(seata_msg_take(&all.messages, version, &m) == OK);
		check_again(&m, version);
	}
}

static void check_body(struct bytes body, uint8_t version)
{
	struct reader r = reader_of(body);
	struct seata_msg m;
	int rc = seata_msg_take(&r, version, &m);

	REQUIRE(rc == OK || rc == E_INVALID || rc == E_UNSUPPORTED);
	if (rc == OK)
		check_again(&m, version);
	else if (m.type == SEATA_MERGED)
		check_merged(&r, version);
}

static void check_frame(const struct seata_frame *f)
{
	const char *why = NULL;
	struct buf b;
	int rc;

	if (f->compressor == SEATA_PLAIN) {
		check_body(f->body, f->version);
		return;
	}
	buf_init(&b, &mem_heap);
	rc = seata_decompress(&b, f->compressor, f->body, BODY_MAX, &why);
	REQUIRE(rc == OK || why);
	if (rc == OK) {
		REQUIRE(b.len <= BODY_MAX);
		check_body(buf_bytes(&b), f->version);
	}
	buf_fini(&b);
}

/* ---- frames ---- */

struct seen {
	size_t n;
	size_t used;
	int rc;
	const char *why;
};

static void feed(struct seen *s, struct bytes in, size_t step, bool look)
{
	size_t end = 0;

	*s = (struct seen){ .rc = E_AGAIN };
	while (end < in.len && s->rc == E_AGAIN) {
		end = step < in.len - end ? end + step : in.len;
		do {
			struct bytes rest = { in.data + s->used,
					      end - s->used };
			struct seata_frame f;
			size_t used = 0;

			s->rc = seata_frame_take(rest, FRAME_MAX, &used, &f,
						 &s->why);
			REQUIRE(used <= rest.len && (s->rc == OK || used == 0));
			s->used += used;
			s->n += s->rc == OK;
			if (s->rc == OK && look)
				check_frame(&f);
		} while (s->rc == OK);
	}
	REQUIRE(s->rc == E_AGAIN || s->rc == E_INVALID || s->rc == E_LIMIT);
	REQUIRE(s->rc == E_AGAIN || (s->why && *s->why));
}

void fuzz_one(struct bytes in)
{
	struct reader r = reader_of(in);
	size_t step = (size_t)read_u8(&r) + 1;
	struct bytes stream = read_raw(&r, reader_left(&r));
	struct seen whole, pieces;

	feed(&whole, stream, SIZE_MAX, true);
	feed(&pieces, stream, step, false);
	REQUIRE(whole.rc == pieces.rc && whole.n == pieces.n);
	REQUIRE(whole.used == pieces.used);
}

/* ---- seeds ---- */

static struct seata_msg example(uint64_t type)
{
	return (struct seata_msg){
		.type = type,
		.version = BYTES("2.5.0"),
		.application = BYTES("shop"),
		.group = BYTES("g"),
		.resources = BYTES("r1,r2"),
		.xid = BYTES("tc:1:1"),
		.name = BYTES("n"),
		.branch = 2,
		.resource = BYTES("r1"),
		.lock_keys = BYTES("t:1,2"),
		.application_data = BYTES("{}"),
		.text = BYTES("why"),
	};
}

void fuzz_seeds(const struct fuzz_sink *sink)
{
	struct seata_frame head = { .version = 1, .codec = SEATA_CODEC };
	struct seata_msg m;
	struct buf b;
	size_t begin, many;

	buf_init(&b, &mem_heap);
	for (uint64_t type = 1; type < SEATA_BATCH_DONE; type++) {
		m = example(type);
		buf_put_u8(&b, (uint8_t)type);
		head.version = type % 2 ? 1 : 2;
		begin = seata_frame_begin(&b, &head);
		if (seata_msg_put(&b, head.version, &m) == OK) {
			seata_frame_end(&b, begin);
			fuzz_seed(sink, &b);
		}
		buf_clear(&b);
	}
	buf_put_u8(&b, 40);
	begin = seata_frame_begin(&b, &head);
	many = seata_many_begin(&b, SEATA_MERGED, 2);
	m = example(SEATA_REGISTER);
	REQUIRE(seata_msg_put(&b, 1, &m) == OK);
	m = example(SEATA_REPORT);
	REQUIRE(seata_msg_put(&b, 1, &m) == OK);
	buf_put_u64(&b, 7);
	seata_many_end(&b, many);
	seata_frame_end(&b, begin);
	fuzz_seed(sink, &b);
	buf_fini(&b);
}
