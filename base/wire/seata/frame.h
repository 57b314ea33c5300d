#ifndef WIRE_SEATA_FRAME_H
#define WIRE_SEATA_FRAME_H

/*
 * The frame around each message of Seata's protocol, versions 1 and 2:
 *
 *   u16 DADA, u8 version, u32 length of all, u16 length of the head, u8 kind,
 *   u8 codec, u8 compressor, u32 id, head map, body
 *
 * Rules
 * -----
 *  - An answer has the id, codec and version of its request. Each side counts
 *    its own requests.
 *  - The head map is passed over, but must be one: pairs of texts, each with a
 *    u16 length (65535: null).
 *  - A length is believed only up to `max`; nothing is reserved for it.
 *  - What begins otherwise is known from its first bytes, and *why says which
 *    setting of the client to change.
 *
 * Pure.
 */

#include "base/buf.h"

enum seata_kind {
	SEATA_REQUEST,
	SEATA_ANSWER,
	SEATA_ONE_WAY, /* merged messages come so, and are answered */
	SEATA_PING,
	SEATA_PONG,
	SEATA_KINDS, /* how many */
};

struct seata_frame {
	uint8_t version;
	enum seata_kind kind;
	uint8_t codec;
	uint8_t compressor;
	uint32_t id;
	struct bytes body; /* borrowed */
};

/*
 * Take the next frame off the front of `in`.
 *
 * OK         *used says how long it was
 * E_AGAIN    not all of it is there yet
 * E_INVALID  not this protocol, or damaged; *why says what is wrong
 * E_LIMIT    longer than `max`; *why says so
 */
MUST_CHECK int seata_frame_take(struct bytes in, size_t max, size_t *used,
				struct seata_frame *out, const char **why);

/* Begin a frame (.body is not looked at); what is appended until
 * seata_frame_end() is its body. Returns what that one wants. */
size_t seata_frame_begin(struct buf *out, const struct seata_frame *head);
void seata_frame_end(struct buf *out, size_t begin);

/*
 * If a Java client's phase two throws, the client sends only the header of its response,
 * with uninitialized lengths. Sets *used to the size of such a header, or to 0.
 * E_AGAIN: more input is needed to tell.
 */
MUST_CHECK int seata_frame_skip_aborted(struct bytes in, size_t *used);

#endif
