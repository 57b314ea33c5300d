#include "base/wire/seata/frame.h"

#include "base/bytes.h"

#define MAGIC      0xDADA
#define HEAD_LEN   16
#define LENGTH_AT  3 /* where the length stands */
#define LENGTH_END 7
#define KIND_AT    9
#define NULL_TEXT  UINT16_MAX
#define NEWEST     2 /* what is newer is answered like this */

static int refuse_frame(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

/* Something else is at the other end. */
static int refuse_stranger(struct bytes in, const char **why)
{
	if (bytes_starts(in, "PR"))
		return refuse_frame(
			E_INVALID, why,
			"this client speaks gRPC: set transport.protocol = "
			"seata in its configuration");
	if (bytes_starts(in, "\x16\x03"))
		return refuse_frame(
			E_INVALID, why,
			"this client speaks TLS, and this door does not: "
			"switch it off in the client's configuration, and "
			"keep strangers out by the network");
	return refuse_frame(E_INVALID, why,
			    "not the protocol of Seata's clients");
}

static int check_start(struct bytes in, const char **why)
{
	if (in.len < 2)
		return E_AGAIN;
	if (in.data[0] != MAGIC >> 8 || in.data[1] != (MAGIC & 0xFF))
		return refuse_stranger(in, why);
	if (in.len > 2 && in.data[2] == 0)
		return refuse_frame(
			E_INVALID, why,
			"this client speaks the protocol of Seata before "
			"0.8: it needs a newer library");
	return in.len < LENGTH_END ? E_AGAIN : OK;
}

static bool is_head_map(struct bytes map)
{
	struct reader r = reader_of(map);
	size_t n = 0;

	for (; reader_left(&r) > 0 && !r.failed; n++) {
		uint16_t len = read_u16(&r);

		if (len != NULL_TEXT)
			(void)read_raw(&r, len);
	}
	return !r.failed && n % 2 == 0;
}

static int read_head(struct bytes all, struct seata_frame *out,
		     const char **why)
{
	struct reader r = reader_of(all);
	uint16_t head;
	uint8_t kind;

	(void)read_u16(&r);
	out->version = read_u8(&r);
	(void)read_u32(&r);
	head = read_u16(&r);
	kind = read_u8(&r);
	out->codec = read_u8(&r);
	out->compressor = read_u8(&r);
	out->id = read_u32(&r);
	if (out->version > NEWEST)
		out->version = NEWEST;
	if (kind >= SEATA_KINDS)
		return refuse_frame(E_INVALID, why,
				    "a frame of a kind that does not "
				    "exist");
	out->kind = (enum seata_kind)kind;
	if (head < HEAD_LEN || head > all.len ||
	    !is_head_map(read_raw(&r, head - HEAD_LEN)))
		return refuse_frame(E_INVALID, why,
				    "a frame whose head is damaged");
	out->body = read_raw(&r, reader_left(&r));
	return OK;
}

int seata_frame_skip_aborted(struct bytes in, size_t *used)
{
	struct reader r = reader_of(in);

	*used = 0;
	if (in.len < HEAD_LEN || read_u16(&r) != MAGIC ||
	    in.data[KIND_AT] != SEATA_ANSWER)
		return OK;
	/* No message type or compressed body starts with the magic number. */
	r = reader_of(bytes_from(in, HEAD_LEN));
	if (read_u16(&r) == MAGIC)
		*used = HEAD_LEN;
	return r.failed ? E_AGAIN : OK;
}

int seata_frame_take(struct bytes in, size_t max, size_t *used,
		     struct seata_frame *out, const char **why)
{
	struct reader r = reader_of(in);
	uint32_t len;
	int rc = check_start(in, why);

	*used = 0;
	if (rc != OK)
		return rc;
	(void)read_raw(&r, LENGTH_AT);
	len = read_u32(&r);
	if (len < HEAD_LEN)
		return refuse_frame(E_INVALID, why,
				    "a frame shorter than its head");
	if (len > max)
		return refuse_frame(E_LIMIT, why,
				    "a frame longer than allowed");
	if (in.len < len)
		return E_AGAIN;
	rc = read_head((struct bytes){ in.data, len }, out, why);
	if (rc == OK)
		*used = len;
	return rc;
}

size_t seata_frame_begin(struct buf *out, const struct seata_frame *head)
{
	size_t begin = out->len;

	buf_put_u16(out, MAGIC);
	buf_put_u8(out, head->version);
	buf_put_u32(out, 0);
	buf_put_u16(out, HEAD_LEN);
	buf_put_u8(out, (uint8_t)head->kind);
	buf_put_u8(out, head->codec);
	buf_put_u8(out, head->compressor);
	buf_put_u32(out, head->id);
	return begin;
}

void seata_frame_end(struct buf *out, size_t begin)
{
	buf_set_u32(out, begin + LENGTH_AT, (uint32_t)(out->len - begin));
}
