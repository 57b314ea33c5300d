#ifndef PROXY_MY_WIRE_REPLY_H
#define PROXY_MY_WIRE_REPLY_H

/*
 * Follows the server's reply to one command, message by message. The protocol
 * does not label its messages: what one is, and where the reply ends, depends on
 * the command, the capabilities and the messages before it.
 *
 * Pure.
 */

#include "proxy/my/wire/packet.h"

enum mywire_part {
	MYWIRE_PART_BAD, /* not allowed here: the stream cannot be followed */
	MYWIRE_PART_OK,  /* OK, or the end of rows; see .ok */
	MYWIRE_PART_ERROR,
	MYWIRE_PART_PREPARED,   /* the first reply to COM_STMT_PREPARE */
	MYWIRE_PART_RESULT_SET, /* the count of columns */
	MYWIRE_PART_COLUMN,
	MYWIRE_PART_ROW,
	MYWIRE_PART_LOCAL_FILE, /* the client sends a file before the next part */
	MYWIRE_PART_OTHER, /* a parameter, a separator, progress, statistics */
};

enum mywire_reply_state {
	MYWIRE_REPLY_DONE,
	MYWIRE_REPLY_STATUS,
	MYWIRE_REPLY_TEXT,
	MYWIRE_REPLY_RESULT,
	MYWIRE_REPLY_PREPARED,
	MYWIRE_REPLY_PARAMS,
	MYWIRE_REPLY_PARAMS_END,
	MYWIRE_REPLY_COLUMNS,
	MYWIRE_REPLY_COLUMNS_END,
	MYWIRE_REPLY_ROWS,
};

struct mywire_reply {
	uint64_t capabilities;
	enum mywire_reply_state state;
	uint8_t command;
	bool cursor; /* the command asked for one, so no rows may follow */
	size_t left; /* definitions of parameters or columns */

	/* Of the last result or prepared statement. */
	bool has_definitions; /* false: the client is expected to know them */
	size_t n_params, n_columns;
	uint64_t n_rows;
	uint32_t statement_id;
	struct mywire_ok ok; /* borrows from the message */
};

/* The state is MYWIRE_REPLY_DONE at once for a command without a reply. */
void mywire_reply_init(struct mywire_reply *r, uint64_t capabilities,
		       uint8_t command, bool cursor);
enum mywire_part mywire_reply_next(struct mywire_reply *r,
				   struct bytes message);

/* A row needs no mywire_reply_next(), so it can be copied without being buffered.
 * Its first packet's length and first byte identify it. */
static inline bool mywire_reply_is_row(const struct mywire_reply *r,
				       size_t length, uint8_t first)
{
	return r->state == MYWIRE_REPLY_ROWS && length > 0 &&
	       first != MYWIRE_ERROR &&
	       (first != MYWIRE_EOF || length >= MYWIRE_PAYLOAD_MAX);
}

/* The length of the whole one-packet rows that `in` begins with, as long as they
 * are numbered from *seq on. Advances *seq and .n_rows. */
size_t mywire_reply_take_rows(struct mywire_reply *r, struct bytes in,
			      uint8_t *seq);

#endif
