#include "proxy/my/wire/reply.h"

/* MariaDB reports progress as an error with this number. */
#define PROGRESS_NUMBER 0xffff
#define COLUMNS_MAX     0xffff

static enum mywire_reply_state first_state(uint8_t command)
{
	switch (command) {
	case MYWIRE_QUIT:
	case MYWIRE_STMT_CLOSE:
	case MYWIRE_STMT_LONG_DATA:
		return MYWIRE_REPLY_DONE;
	case MYWIRE_QUERY:
	case MYWIRE_PROCESS_INFO:
	case MYWIRE_STMT_EXECUTE:
	case MYWIRE_STMT_BULK_EXECUTE:
		return MYWIRE_REPLY_RESULT;
	case MYWIRE_STMT_PREPARE:
		return MYWIRE_REPLY_PREPARED;
	case MYWIRE_STMT_FETCH:
	case MYWIRE_FIELD_LIST:
	case MYWIRE_BINLOG_DUMP:
	case MYWIRE_BINLOG_DUMP_GTID:
		return MYWIRE_REPLY_ROWS;
	case MYWIRE_STATISTICS:
		return MYWIRE_REPLY_TEXT;
	default:
		return MYWIRE_REPLY_STATUS;
	}
}

void mywire_reply_init(struct mywire_reply *r, uint64_t capabilities,
		       uint8_t command, bool cursor)
{
	*r = (struct mywire_reply){ .capabilities = capabilities,
				    .state = first_state(command),
				    .command = command,
				    .cursor = cursor };
}

/* Leaves the states in which no message comes. */
static void skip_absent_parts(struct mywire_reply *r)
{
	bool has_eof = !(r->capabilities & MYWIRE_DEPRECATE_EOF);

	if (r->state == MYWIRE_REPLY_PARAMS && r->left == 0)
		r->state = MYWIRE_REPLY_PARAMS_END;
	if (r->state == MYWIRE_REPLY_PARAMS_END &&
	    (!has_eof || r->n_params == 0)) {
		r->state = MYWIRE_REPLY_COLUMNS;
		r->left = r->has_definitions ? r->n_columns : 0;
	}
	if (r->state == MYWIRE_REPLY_COLUMNS && r->left == 0)
		r->state = MYWIRE_REPLY_COLUMNS_END;
	if (r->state == MYWIRE_REPLY_COLUMNS_END &&
	    (!has_eof || r->n_columns == 0))
		r->state = r->command == MYWIRE_STMT_PREPARE
				   ? MYWIRE_REPLY_DONE
				   : MYWIRE_REPLY_ROWS;
}

static enum mywire_part take_ok(struct mywire_reply *r, struct bytes message)
{
	bool may_have_more = first_state(r->command) == MYWIRE_REPLY_RESULT;

	if (!mywire_read_ok(message, &r->ok))
		return MYWIRE_PART_BAD;
	r->state = may_have_more && r->ok.status & MYWIRE_MORE_RESULTS
			   ? MYWIRE_REPLY_RESULT
			   : MYWIRE_REPLY_DONE;
	return MYWIRE_PART_OK;
}

static enum mywire_part take_result(struct mywire_reply *r,
				    struct bytes message)
{
	struct reader in = reader_of(message);
	uint64_t n;

	r->n_rows = r->n_columns = 0;
	if (message.data[0] == MYWIRE_OK || message.data[0] == MYWIRE_EOF)
		return take_ok(r, message);
	if (message.data[0] == MYWIRE_NULL)
		return MYWIRE_PART_LOCAL_FILE;
	n = mywire_read_lenenc(&in);
	if (in.failed || n == 0 || n > COLUMNS_MAX)
		return MYWIRE_PART_BAD;
	r->n_columns = (size_t)n;
	r->has_definitions = reader_left(&in) == 0 || read_u8(&in) != 0;
	r->left = r->has_definitions ? r->n_columns : 0;
	r->state = MYWIRE_REPLY_COLUMNS;
	return MYWIRE_PART_RESULT_SET;
}

static enum mywire_part take_prepared(struct mywire_reply *r,
				      struct bytes message)
{
	struct reader in = reader_of(message);

	if (read_u8(&in) != MYWIRE_OK)
		return MYWIRE_PART_BAD;
	r->statement_id = (uint32_t)mywire_read_int(&in, 4);
	r->n_columns = (size_t)mywire_read_int(&in, 2);
	r->n_params = (size_t)mywire_read_int(&in, 2);
	(void)read_raw(&in, 3); /* filler, warnings */
	if (in.failed)
		return MYWIRE_PART_BAD;
	r->has_definitions = !(r->capabilities & MYWIRE_OPTIONAL_METADATA) ||
			     reader_left(&in) == 0 || read_u8(&in) != 0;
	r->left = r->has_definitions ? r->n_params : 0;
	r->state = MYWIRE_REPLY_PARAMS;
	return MYWIRE_PART_PREPARED;
}

/* The EOF packet behind definitions. */
static enum mywire_part take_separator(struct mywire_reply *r,
				       struct bytes message)
{
	if (!mywire_read_ok(message, &r->ok) || r->ok.first != MYWIRE_EOF)
		return MYWIRE_PART_BAD;
	if (r->state == MYWIRE_REPLY_PARAMS_END) {
		r->state = MYWIRE_REPLY_COLUMNS;
		r->left = r->has_definitions ? r->n_columns : 0;
	} else if (r->command == MYWIRE_STMT_PREPARE) {
		r->state = MYWIRE_REPLY_DONE;
	} else if (r->cursor && r->ok.status & MYWIRE_CURSOR_EXISTS &&
		   !(r->ok.status & MYWIRE_MORE_RESULTS)) {
		return take_ok(r, message);
	} else {
		r->state = MYWIRE_REPLY_ROWS;
	}
	return MYWIRE_PART_OTHER;
}

static enum mywire_part take_part(struct mywire_reply *r, struct bytes message)
{
	switch (r->state) {
	case MYWIRE_REPLY_STATUS:
		return take_ok(r, message);
	case MYWIRE_REPLY_TEXT:
		r->state = MYWIRE_REPLY_DONE;
		return MYWIRE_PART_OTHER;
	case MYWIRE_REPLY_RESULT:
		return take_result(r, message);
	case MYWIRE_REPLY_PREPARED:
		return take_prepared(r, message);
	case MYWIRE_REPLY_PARAMS:
		REQUIRE(r->left > 0);
		r->left--;
		return MYWIRE_PART_OTHER;
	case MYWIRE_REPLY_COLUMNS:
		REQUIRE(r->left > 0);
		r->left--;
		return MYWIRE_PART_COLUMN;
	case MYWIRE_REPLY_PARAMS_END:
	case MYWIRE_REPLY_COLUMNS_END:
		return take_separator(r, message);
	case MYWIRE_REPLY_ROWS:
		if (!mywire_reply_is_row(r, message.len, message.data[0]))
			return take_ok(r, message);
		r->n_rows++;
		return MYWIRE_PART_ROW;
	case MYWIRE_REPLY_DONE:
		break;
	}
	return MYWIRE_PART_BAD;
}

enum mywire_part mywire_reply_next(struct mywire_reply *r, struct bytes message)
{
	struct mywire_error error;
	enum mywire_part part;

	if (message.len == 0 || r->state == MYWIRE_REPLY_DONE)
		return MYWIRE_PART_BAD;
	if (message.data[0] == MYWIRE_ERROR) {
		if (!mywire_read_error(message, &error))
			return MYWIRE_PART_BAD;
		if (error.number == PROGRESS_NUMBER)
			return MYWIRE_PART_OTHER;
		r->state = MYWIRE_REPLY_DONE;
		return MYWIRE_PART_ERROR;
	}
	part = take_part(r, message);
	skip_absent_parts(r);
	return part;
}

size_t mywire_reply_take_rows(struct mywire_reply *r, struct bytes in,
			      uint8_t *seq)
{
	size_t at = 0;

	while (in.len - at > MYWIRE_HEADER) {
		const uint8_t *packet = in.data + at;
		size_t length = mywire_length(packet);

		if (!mywire_has_message(
			    (struct bytes){ packet, in.len - at }) ||
		    packet[3] != *seq ||
		    !mywire_reply_is_row(r, length, packet[MYWIRE_HEADER]))
			break;
		at += MYWIRE_HEADER + length;
		++*seq;
		r->n_rows++;
	}
	return at;
}
