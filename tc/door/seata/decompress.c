#include "tc/door/seata/decompress.h"

#include <limits.h>
#include <lz4.h>
#include <lz4frame.h>
#include <zlib.h>
#include <zstd.h>

#define CHUNK_SIZE   16384
#define GZIP_OR_ZLIB (MAX_WBITS + 32)

static const char damaged[] = "a compressed message that is damaged";
static const char too_long[] = "a compressed message longer than allowed";

static int reject_body(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

/* ---- zlib ---- */

static void *zlib_alloc(void *ctx, unsigned n, unsigned size)
{
	return mem_array(ctx, n, size);
}

static void zlib_free(void *ctx, void *p)
{
	mem_free(ctx, p);
}

static int inflate_all(z_stream *z, struct buf *out, size_t end,
		       const char **why)
{
	uint8_t chunk[CHUNK_SIZE];
	int rc = Z_OK;

	while (rc == Z_OK) {
		z->next_out = chunk;
		z->avail_out = sizeof chunk;
		rc = inflate(z, Z_NO_FLUSH);
		buf_put(out,
			(struct bytes){ chunk, sizeof chunk - z->avail_out });
		if (out->len > end)
			return reject_body(E_LIMIT, why, too_long);
	}
	if (rc == Z_MEM_ERROR)
		return E_NOMEM;
	return rc == Z_STREAM_END ? OK : reject_body(E_INVALID, why, damaged);
}

static int unpack_zlib(struct buf *out, struct bytes in, int format, size_t max,
		       const char **why)
{
	z_stream z = { .next_in = (Bytef *)(uintptr_t)in.data,
		       .avail_in = (uInt)in.len,
		       .zalloc = zlib_alloc,
		       .zfree = zlib_free,
		       .opaque = (void *)(uintptr_t)out->mem };
	int rc;

	if (in.len > UINT_MAX)
		return reject_body(E_LIMIT, why, too_long);
	if (inflateInit2(&z, format) != Z_OK)
		return E_NOMEM;
	rc = inflate_all(&z, out, out->len + max, why);
	(void)inflateEnd(&z);
	return rc;
}

/* Skips the local file header. The size follows the data, but the deflate stream marks
 * its own end. */
static int unpack_zip(struct buf *out, struct bytes in, size_t max,
		      const char **why)
{
	static const uint8_t magic[] = { 'P', 'K', 3, 4 };
	const size_t head = 30;
	size_t skip;

	if (in.len < head || memcmp(in.data, magic, sizeof magic) != 0 ||
	    in.data[8] != Z_DEFLATED)
		return reject_body(E_INVALID, why, damaged);
	skip = head + in.data[26] + ((size_t)in.data[27] << 8) + in.data[28] +
	       ((size_t)in.data[29] << 8);
	if (skip > in.len)
		return reject_body(E_INVALID, why, damaged);
	in.data += skip;
	in.len -= skip;
	return unpack_zlib(out, in, -MAX_WBITS, max, why);
}

/* ---- libzstd ---- */

/* Clients write a single frame that states its content size. */
static int unpack_zstd(struct buf *out, struct bytes in, size_t max,
		       const char **why)
{
	unsigned long long len = ZSTD_getFrameContentSize(in.data, in.len);
	uint8_t *to;

	if (len == ZSTD_CONTENTSIZE_ERROR || len == ZSTD_CONTENTSIZE_UNKNOWN)
		return reject_body(E_INVALID, why, damaged);
	if (len > max)
		return reject_body(E_LIMIT, why, too_long);
	to = buf_room(out, (size_t)len);
	if (!to)
		return buf_error(out);
	if (ZSTD_decompress(to, (size_t)len, in.data, in.len) != len)
		return reject_body(E_INVALID, why, damaged);
	return OK;
}

/* ---- liblz4 ---- */

#define LZ4_MAGIC "LZ4Block"
#define LZ4_RAW   0x10 /* in the method's high nibble */

static uint32_t read_le32(struct reader *r)
{
	uint32_t v = read_u32(r);

	return v >> 24 | (v >> 8 & 0xFF00) | (v << 8 & 0xFF0000) | v << 24;
}

/* OK, or E_AGAIN at the end. */
static int unpack_block(struct buf *out, struct reader *r, size_t end,
			const char **why)
{
	struct bytes magic = read_raw(r, sizeof LZ4_MAGIC - 1);
	uint8_t method = read_u8(r) & 0xF0;
	uint32_t packed = read_le32(r), len = read_le32(r);
	struct bytes in;
	uint8_t *to;

	(void)read_u32(r);
	in = read_raw(r, packed);
	if (r->failed || !bytes_equal(magic, BYTES(LZ4_MAGIC)))
		return reject_body(E_INVALID, why, damaged);
	if (len == 0)
		return E_AGAIN;
	if (len > end - out->len)
		return reject_body(E_LIMIT, why, too_long);
	if (method == LZ4_RAW) {
		buf_put(out, in);
		return in.len == len ? OK
				     : reject_body(E_INVALID, why, damaged);
	}
	to = buf_room(out, len);
	if (!to)
		return buf_error(out);
	if (LZ4_decompress_safe((const char *)in.data, (char *)to, (int)in.len,
				(int)len) != (int)len)
		return reject_body(E_INVALID, why, damaged);
	return OK;
}

static int unpack_blocks(struct buf *out, struct bytes in, size_t end,
			 const char **why)
{
	struct reader r = reader_of(in);
	int rc;

	do
		rc = unpack_block(out, &r, end, why);
	while (rc == OK);
	return rc == E_AGAIN ? OK : rc;
}

static int unpack_frame(LZ4F_dctx *f, struct buf *out, struct bytes in,
			size_t end, const char **why)
{
	uint8_t chunk[CHUNK_SIZE];
	size_t wanted = 1;

	while (wanted > 0) {
		size_t n = sizeof chunk, used = in.len;

		wanted = LZ4F_decompress(f, chunk, &n, in.data, &used, NULL);
		if (LZ4F_isError(wanted) || (n == 0 && used == 0 && wanted > 0))
			return reject_body(E_INVALID, why, damaged);
		buf_put(out, (struct bytes){ chunk, n });
		if (out->len > end)
			return reject_body(E_LIMIT, why, too_long);
		in.data += used;
		in.len -= used;
	}
	return OK;
}

static int unpack_lz4(struct buf *out, struct bytes in, size_t max,
		      const char **why)
{
	size_t end = out->len + max;
	LZ4F_dctx *f;
	int rc;

	if (in.len > 0 && in.data[0] == LZ4_MAGIC[0])
		return unpack_blocks(out, in, end, why);
	if (LZ4F_isError(LZ4F_createDecompressionContext(&f, LZ4F_VERSION)))
		return E_NOMEM;
	rc = unpack_frame(f, out, in, end, why);
	(void)LZ4F_freeDecompressionContext(f);
	return rc;
}

int seata_decompress(struct buf *out, uint8_t compressor, struct bytes in,
		     size_t max, const char **why)
{
	int rc;

	switch (compressor) {
	case SEATA_GZIP:
	case SEATA_DEFLATE:
		rc = unpack_zlib(out, in, GZIP_OR_ZLIB, max, why);
		break;
	case SEATA_ZIP:
		rc = unpack_zip(out, in, max, why);
		break;
	case SEATA_ZSTD:
		rc = unpack_zstd(out, in, max, why);
		break;
	case SEATA_LZ4:
		rc = unpack_lz4(out, in, max, why);
		break;
	default:
		return reject_body(
			E_UNSUPPORTED, why,
			"this client compresses in a way that is not "
			"known here: set transport.compressor = none, "
			"gzip, zip, deflater, lz4 or zstd in its "
			"configuration");
	}
	return rc == OK ? buf_error(out) : rc;
}
