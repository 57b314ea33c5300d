#ifndef TC_DOOR_SEATA_DECOMPRESS_H
#define TC_DOOR_SEATA_DECOMPRESS_H

/*
 * Decompresses message bodies. Each frame names its own compressor, so replies, which
 * are small, are sent uncompressed.
 *
 * LZ4 data is an LZ4 frame or, from clients before 2.6, a sequence of lz4-java blocks. A
 * block starts with "LZ4Block", u8 method, u32 compressed length, u32 original length
 * and u32 checksum, all little-endian. An empty block ends the sequence. The checksum is
 * ignored, since TCP has its own.
 *
 * Pure.
 */

#include "base/buf.h"

/* Numbers of Seata's CompressorType. */
enum seata_compressor {
	SEATA_PLAIN = 0,
	SEATA_GZIP = 1,
	SEATA_ZIP = 2, /* an archive with one file */
	SEATA_LZ4 = 5,
	SEATA_DEFLATE = 6,
	SEATA_ZSTD = 7,
};

/*
 * Appends the decompressed input to *out, at most `max` bytes.
 *
 * E_UNSUPPORTED  unknown compressor; *why names the setting to change
 * E_INVALID      corrupt input
 * E_LIMIT        more than `max` bytes
 * E_NOMEM
 */
MUST_CHECK int seata_decompress(struct buf *out, uint8_t compressor,
				struct bytes in, size_t max, const char **why);

#endif
