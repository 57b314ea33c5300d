#ifndef PROXY_MY_WIRE_PACKET_H
#define PROXY_MY_WIRE_PACKET_H

/*
 * The framing, numbers and common packets of MySQL's client/server protocol 4.1,
 * with MariaDB's extensions.
 *
 * A packet is a 3-byte length, a sequence number and a payload. A message is one
 * or more packets: a payload of MYWIRE_PAYLOAD_MAX bytes continues in the next.
 * Integers are little-endian. Parsed structs borrow from the message.
 *
 * Pure.
 */

#include "base/buf.h"

#define MYWIRE_HEADER      4
#define MYWIRE_PAYLOAD_MAX 0xffffffu

/* Capabilities. MariaDB's own are the upper 32 bits. */
#define MYWIRE_NOT_MARIADB       (1ull << 0)
#define MYWIRE_FOUND_ROWS        (1ull << 1)
#define MYWIRE_CONNECT_WITH_DB   (1ull << 3)
#define MYWIRE_COMPRESS          (1ull << 5)
#define MYWIRE_PROTOCOL_41       (1ull << 9)
#define MYWIRE_SSL               (1ull << 11)
#define MYWIRE_SECURE_CONNECTION (1ull << 15)
#define MYWIRE_MULTI_STATEMENTS  (1ull << 16)
#define MYWIRE_PLUGIN_AUTH       (1ull << 19)
#define MYWIRE_CONNECT_ATTRS     (1ull << 20)
#define MYWIRE_LENENC_AUTH       (1ull << 21)
#define MYWIRE_DEPRECATE_EOF     (1ull << 24)
#define MYWIRE_OPTIONAL_METADATA (1ull << 25)
#define MYWIRE_ZSTD              (1ull << 26)
#define MYWIRE_QUERY_ATTRIBUTES  (1ull << 27)
#define MYWIRE_PROGRESS          (1ull << 32)
#define MYWIRE_BULK              (1ull << 34)
#define MYWIRE_EXTENDED_METADATA (1ull << 35)
#define MYWIRE_CACHE_METADATA    (1ull << 36)

/* Status flags of OK and EOF packets. */
enum {
	MYWIRE_IN_TRANSACTION = 0x1,
	MYWIRE_AUTOCOMMIT = 0x2,
	MYWIRE_MORE_RESULTS = 0x8,
	MYWIRE_CURSOR_EXISTS = 0x40,
	MYWIRE_NO_BACKSLASH_ESCAPES = 0x200,
	MYWIRE_IN_READ_ONLY = 0x2000,
	MYWIRE_STATE_CHANGED = 0x4000,
	MYWIRE_ANSI_QUOTES = 0x8000,
};

/* The first byte of a client's message. */
enum mywire_command {
	MYWIRE_QUIT = 0x01,
	MYWIRE_INIT_DB = 0x02,
	MYWIRE_QUERY = 0x03,
	MYWIRE_FIELD_LIST = 0x04,
	MYWIRE_STATISTICS = 0x09,
	MYWIRE_PROCESS_INFO = 0x0a,
	MYWIRE_PROCESS_KILL = 0x0c,
	MYWIRE_PING = 0x0e,
	MYWIRE_CHANGE_USER = 0x11,
	MYWIRE_BINLOG_DUMP = 0x12,
	MYWIRE_STMT_PREPARE = 0x16,
	MYWIRE_STMT_EXECUTE = 0x17,
	MYWIRE_STMT_LONG_DATA = 0x18,
	MYWIRE_STMT_CLOSE = 0x19,
	MYWIRE_STMT_RESET = 0x1a,
	MYWIRE_SET_OPTION = 0x1b,
	MYWIRE_STMT_FETCH = 0x1c,
	MYWIRE_BINLOG_DUMP_GTID = 0x1e,
	MYWIRE_RESET_CONNECTION = 0x1f,
	MYWIRE_STMT_BULK_EXECUTE = 0xfa,
};

/* The first byte of a server's message. */
enum {
	MYWIRE_OK = 0x00,
	MYWIRE_NULL = 0xfb, /* in a text row; else a request for a local file */
	MYWIRE_EOF = 0xfe,
	MYWIRE_ERROR = 0xff,
};

/* ---- numbers and strings ---- */

uint64_t mywire_read_int(struct reader *r, size_t n);
uint64_t mywire_read_lenenc(struct reader *r);
struct bytes mywire_read_string(struct reader *r); /* length-encoded */
/* Up to a NUL, which is skipped, or to the end. */
struct bytes mywire_read_cstring(struct reader *r);

void mywire_put_int(struct buf *out, uint64_t value, size_t n);
void mywire_put_lenenc(struct buf *out, uint64_t value);
void mywire_put_string(struct buf *out, struct bytes string);
/* Overwrites n bytes. */
void mywire_set_int(uint8_t *at, uint64_t value, size_t n);

/* ---- framing ---- */

static inline size_t mywire_length(const uint8_t *header)
{
	REQUIRE(header);
	return header[0] | (size_t)header[1] << 8 | (size_t)header[2] << 16;
}

/* Whether the input begins with a whole message of one packet. */
static inline bool mywire_has_message(struct bytes in)
{
	return in.len >= MYWIRE_HEADER &&
	       mywire_length(in.data) < MYWIRE_PAYLOAD_MAX &&
	       mywire_length(in.data) <= in.len - MYWIRE_HEADER;
}

/* Both take the next sequence numbers from *seq. */
void mywire_put_header(struct buf *out, uint8_t *seq, size_t length);
void mywire_put_message(struct buf *out, uint8_t *seq, struct bytes message);

/* ---- OK, EOF and ERR ---- */

struct mywire_ok {
	uint8_t first;  /* MYWIRE_OK, or MYWIRE_EOF behind rows */
	bool short_eof; /* the old EOF packet: only warnings and status */
	uint64_t affected, insert_id;
	uint16_t status, warnings;
	struct bytes info;
	struct bytes state; /* session state changes */
};

bool mywire_read_ok(struct bytes message, struct mywire_ok *out);
void mywire_put_ok(struct buf *out, const struct mywire_ok *ok);
/* Whether the server reports a new default database. */
bool mywire_ok_database(const struct mywire_ok *ok, struct bytes *name);

struct mywire_error {
	uint16_t number;
	char sqlstate[6]; /* "" before the handshake, which has none */
	struct bytes message;
};

bool mywire_read_error(struct bytes message, struct mywire_error *out);
void mywire_put_error(struct buf *out, const struct mywire_error *error);

/* ---- column definitions ---- */

struct mywire_column {
	struct bytes name;
	uint32_t length;
	uint16_t charset, flags;
	uint8_t type, decimals;
};

bool mywire_read_column(uint64_t capabilities, struct bytes message,
			struct mywire_column *out);
/* Describes a string parameter. */
void mywire_put_parameter_column(struct buf *out, uint64_t capabilities);

#endif
